//! Converts errors of clients into errors of commands, with exit code and hint.

use super::error::{CommandError, Kind, MissingTopic};
use rmq_client::error::{ClientError, Obstacle};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::name_rules::{TOOLS_GROUP, TRACE_TOPIC};
use rmq_protocol::names::GroupName;
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::CallError;
use rmq_remoting::dial::other_protocol::OtherProtocol;
use rmq_util::text::elapsed_text;
use rmq_util::text::escaping::quoted;

/// Hint for a request that access control refused.
pub const WHO_SIGNS: &str =
    "--access-key and --secret-key, or RMQ_ACCESS_KEY and RMQ_SECRET_KEY, say who signs";
/// Hint for a broker that did not respond.
pub const WHO_ANSWERS: &str = "`rmq cluster list` shows which brokers answer";
/// Hint for a change in a read-only context.
pub(crate) const READ_ONLY: &str =
    "--dry-run shows a change; to make it, select another context with --context";

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> Self {
        let kind = kind(&error);
        let hint = hint(&error);
        let text = error.to_string();

        let (headline, cause) = match &error {
            ClientError::NoNameServer { tried } => {
                let addresses: Vec<&str> =
                    tried.iter().map(|(address, _)| address.as_str()).collect();
                let causes: Vec<String> =
                    tried.iter().map(|(_, error)| error.to_string()).collect();
                let headline = format!("no name server answered at {}", addresses.join(", "));
                (headline, Some(causes.join("\n")))
            }
            ClientError::SendFailed { topic, attempts, elapsed } => {
                let causes: Vec<String> = attempts
                    .iter()
                    .map(|a| {
                        format!("{} queue {}: {}", a.queue.broker_name, a.queue.queue_id, a.error)
                    })
                    .collect();
                let headline = format!(
                    "a message to topic {topic} could not be sent in {}",
                    elapsed_text(*elapsed)
                );
                (headline, Some(causes.join("\n")))
            }
            _ => (text, None),
        };
        let missing_topic = match error {
            ClientError::NoRoute { topic, namesrv } => {
                Some(Box::new(MissingTopic { name: topic.to_string(), name_servers: namesrv }))
            }
            _ => None,
        };
        Self { kind, headline, cause, hint, missing_topic }
    }
}

/// Returns the kind of `error`, which determines the exit code.
fn kind(error: &ClientError) -> Kind {
    if error.is_unreachable() {
        return Kind::Unreachable;
    }
    if error.is_refused() {
        return Kind::Refused;
    }

    match (error, error.response_code()) {
        (_, Some(ResponseCode::SubscriptionParseFailed)) => Kind::Usage,
        (
            _,
            Some(
                ResponseCode::TopicNotExist
                | ResponseCode::QueryNotFound
                | ResponseCode::SubscriptionGroupNotExist,
            ),
        ) => Kind::NotFound,
        (
            ClientError::NoRoute { .. }
            | ClientError::NoCluster { .. }
            | ClientError::NoBroker { .. }
            | ClientError::NoSuchQueue { .. },
            _,
        ) => Kind::NotFound,
        (
            ClientError::Illegal { .. } | ClientError::IllegalMessage { .. } | ClientError::Name(_),
            _,
        ) => Kind::Usage,
        _ => Kind::Failed,
    }
}

/// Returns the advice for `error`. Without specific advice, refers to `rmq explain` if the error
/// has a response code, and otherwise returns `None`.
fn hint(error: &ClientError) -> Option<String> {
    if let Some(protocol) = other_protocol(error) {
        return Some(protocol_hint(protocol).to_owned());
    }
    if let Some(obstacle) = error.obstacle() {
        return Some(obstacle_hint(error, obstacle).to_owned());
    }

    match error {
        ClientError::Remoting(CallError::ReadOnly { .. }) => Some(READ_ONLY.to_owned()),
        ClientError::NoNameServer { .. } | ClientError::AddressServer(_) => {
            Some("-n names another name server; `rmq up` starts a local cluster".to_owned())
        }
        ClientError::NoRoute { topic, .. } if is_light_queue(topic) => Some(format!(
            "a light queue has no route; read it with `rmq mqadmin printMsg -t {} -l TOPIC`",
            quoted(topic)
        )),
        ClientError::NoRoute { topic, .. } if **topic == *TRACE_TOPIC => Some(
            "traces need a broker with traceTopicEnable=true; Apache has them from 4.4.0 on"
                .to_owned(),
        ),
        ClientError::NoRoute { topic, .. } => Some(match topic.strip_prefix(RETRY_TOPIC_PREFIX) {
            Some(group) => format!(
                "no consumer of group {group} has been there; `rmq group list` shows the groups"
            ),
            None => format!("`rmq topic list`, or `rmq topic create {}`", quoted(topic)),
        }),
        ClientError::NoCluster { .. } => Some("rmq cluster list".to_owned()),
        ClientError::NoQueue { topic, .. } | ClientError::NoSuchQueue { topic, .. } => {
            Some(format!("rmq topic route {}", quoted(topic)))
        }
        ClientError::Broker { remark, .. }
            if error.is_refused() && remark.contains(TOOLS_GROUP) =>
        {
            Some(format!(
                "the account needs the right to consume as group {TOOLS_GROUP}; or read with \
             `rmq consume TOPIC --group OWN_GROUP --pull --no-commit`"
            ))
        }
        error if error.is_unreachable() => Some(WHO_ANSWERS.to_owned()),
        error
            if error.is_refused() && error.response_code() != Some(ResponseCode::NoPermission) =>
        {
            Some(WHO_SIGNS.to_owned())
        }
        error if error.response_code() == Some(ResponseCode::SubscriptionParseFailed) => {
            let example = "a > 5 AND (color = 'red' OR size IS NULL)";
            Some(format!("an expression compares properties: --sql \"{example}\""))
        }
        error => Some(format!("rmq explain {}", error.response_code()?.code())),
    }
}

fn obstacle_hint(error: &ClientError, obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Handshake if format!("{error:?}").contains("UnsupportedCertVersion") => {
            "the server's certificate has X.509 version 1; issue it again with an extension, such as \
             subjectAltName, which makes it version 3"
        }
        Obstacle::Handshake => {
            "--ca FILE names the authority that signed the servers' certificates; --insecure \
             checks nothing"
        }
        Obstacle::Closed if matches!(error, ClientError::Remoting(_)) => {
            "the server may have stopped or failed: see `rmq cluster health`, and run the command \
             again. A server that closes every connection may require TLS"
        }
        Obstacle::Closed => {
            "the server may require TLS: try --tls. If this is the gRPC port of a proxy, use its \
             remoting port (8080 by default)"
        }
    }
}

/// The protocol of a server that `error` is about, if it is not the remoting protocol.
fn other_protocol(error: &ClientError) -> Option<OtherProtocol> {
    let of_call = |error: &CallError| match error {
        CallError::Connect { source, .. } => source.get_ref()?.downcast_ref().copied(),
        _ => None,
    };
    match error {
        ClientError::NoNameServer { tried } => tried.iter().find_map(|(_, error)| of_call(error)),
        ClientError::Remoting(error) => of_call(error),
        _ => None,
    }
}

fn protocol_hint(protocol: OtherProtocol) -> &'static str {
    match protocol {
        OtherProtocol::Grpc => {
            "use the remoting port of the proxy (8080 by default), or a name server (9876)"
        }
        OtherProtocol::Http => {
            "name servers listen on port 9876 by default; an address server is named with http://"
        }
        OtherProtocol::Ssh => "`rmq help context add` shows how to reach a cluster through SSH",
    }
}

/// Converts the error for a missing retry topic: such a group has never been online. Other errors
/// keep their text.
pub fn never_online(group: &GroupName, error: ClientError) -> CommandError {
    match error {
        ClientError::NoRoute { namesrv, .. } => {
            CommandError::not_found(format!("consumer group `{group}` has never been online"))
                .because(format!("name server {namesrv} has no route for its retry topic"))
                .hint("rmq group list")
        }
        error => error.into(),
    }
}
