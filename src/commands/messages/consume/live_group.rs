//! Warns and asks before a command consumes with a consumer group that an application is using.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use rmq_admin::Admin;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_client::consume::membership::member_ids;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::Abilities;
use rmq_client::session::config::ClientConfig;
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::{MessageModel, SubscriptionData};
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, TopicName};

/// The end of the client id of a member that is `rmq consume`.
const OWN_MARK: &str = "@rmq-consume";

/// A unique instance name by which other runs of the command recognize this member.
pub(super) fn instance_name() -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{}#{}{OWN_MARK}", std::process::id(), now.as_nanos())
}

/// What a command does to the members of a group.
#[derive(Default)]
struct Disturbance {
    warnings: Vec<String>,
    members: Vec<ClientId>,
}

/// How a command takes part in a consumer group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Joins the group, and gets a share of the queues.
    Member,
    /// Joins the group in broadcasting mode.
    BroadcastMember,
    /// Stores offsets without joining the group.
    Committer,
}

/// Describes how a command is about to use a consumer group.
pub struct GroupUse<'a> {
    pub group: &'a str,
    pub role: Role,
    pub topics: Vec<TopicName>,
    pub filter: &'a Filter,
    /// Whether the command also commits messages that its `--where` does not match.
    pub commits_unmatched: bool,
}

impl GroupUse<'_> {
    /// Warns of the effects on the members that are online, and asks. If one of them is an application, a
    /// script needs `--yes`.
    pub async fn confirm(mut self, cli: &Cli, config: ClientConfig) -> CommandResult {
        let namespace = config.namespace.as_deref();
        let group = GroupName::from(with_namespace(namespace, self.group));
        for topic in &mut self.topics {
            *topic = with_namespace(namespace, topic).into();
        }

        let Disturbance { warnings, members } =
            match self.disturbance(&cli.side_admin(config), &group).await {
                Ok(disturbance) => disturbance,
                Err(error @ ClientError::NoNameServer { .. }) => return Err(error.into()),
                Err(error) => {
                    let question =
                        format!("whether an application is using consumer group `{group}`");
                    let warnings = vec![format!("cannot check {question}: {error}")];
                    Disturbance { warnings, members: Vec::new() }
                }
            };

        if warnings.is_empty() || members.iter().all(|id| id.ends_with(OWN_MARK)) {
            let action = format!("consumes as consumer group `{group}`");
            return cli.confirm_disturbance(&action, &warnings);
        }
        warnings.iter().for_each(|warning| cli.out.warn(warning));
        cli.confirm(&format!("Consume the messages of the application of consumer group {group}?"))
    }

    async fn disturbance(&self, admin: &Admin, group: &GroupName) -> Result<Disturbance> {
        match admin.group_connections(group).await {
            Ok(Some(online)) => {
                let members = online.connection_set.iter().map(|member| member.client_id.clone());
                Ok(Disturbance { warnings: self.effects_on(&online), members: members.collect() })
            }
            Ok(None) => Ok(Disturbance::default()),
            Err(error @ ClientError::NoNameServer { .. }) => Err(error),
            // The group is new, or the account may not read its subscriptions.
            Err(_) => {
                let members = member_ids(admin.session(), group, &self.topics).await?;
                let warnings = Vec::from_iter(members.first().map(|_| self.effect_of_role()));
                Ok(Disturbance { warnings, members })
            }
        }
    }

    /// Returns a warning for each way in which the command disturbs the `online` members of the
    /// group.
    fn effects_on(&self, online: &ConsumerConnection) -> Vec<String> {
        let mut warnings = Vec::new();
        let shares_a_topic = online.shared_topics().any(|topic| self.topics.contains(topic));
        if online.connection_set.is_empty() || (self.role == Role::Committer && !shares_a_topic) {
            return warnings;
        }

        let group = self.group;
        // In a broadcasting group, a further broadcasting member takes no messages from the others.
        if self.role != Role::BroadcastMember || online.message_model != MessageModel::Broadcasting
        {
            warnings.push(self.effect_of_role());
        }

        for topic in &self.topics {
            match online.subscription_table.get(topic) {
                Some(theirs) if !self.has_filter_of(theirs) => warnings.push(format!(
                    "the members of `{group}` filter topic `{topic}` with `{}`, and this command \
                     with `{}`: the group can skip messages that its members need",
                    theirs.sub_string,
                    self.filter.expression().1
                )),
                None if self.role != Role::Committer => warnings.push(format!(
                    "the members of `{group}` do not subscribe to topic `{topic}`: some queues of \
                     their topics may not be consumed while this command runs"
                )),
                _ => {}
            }
        }

        if self.commits_unmatched && shares_a_topic {
            warnings.push(format!("`{group}` also skips the messages that --where does not match"));
        }
        warnings
    }

    fn effect_of_role(&self) -> String {
        let effect = match self.role {
            Role::Member | Role::BroadcastMember => "takes queues and their messages from them",
            Role::Committer => "moves their offsets",
        };
        format!(
            "consumer group `{}` has members online, and this command {effect}; to only look at \
             messages, leave out --group",
            self.group
        )
    }

    fn has_filter_of(&self, theirs: &SubscriptionData) -> bool {
        let tags = match self.filter {
            Filter::Sql(expression) => return expression.trim() == theirs.sub_string.trim(),
            Filter::Tags(tags) => tags.as_slice(),
            Filter::All => &[],
        };
        match Filter::tags(&theirs.sub_string) {
            Ok(Filter::All) => tags.is_empty(),
            Ok(Filter::Tags(their_tags)) => {
                tags.iter().collect::<BTreeSet<_>>() == their_tags.iter().collect()
            }
            _ => false,
        }
    }
}

/// Keeps `consumer`, which only looks, from taking an offset reset away from the members of its group.
/// Apache 5 reports a reset once, in its response to the next pull of the group.
pub(super) async fn leave_resets(admin: &Admin, consumer: &PullConsumer, queues: &[MessageQueue]) {
    let by_broker = BTreeMap::from_iter(queues.iter().map(|queue| (&queue.broker_name, queue)));
    for queue in by_broker.into_values() {
        // A broker that cannot be asked fails the pulls too.
        let Ok(master) = consumer.session().master_of(queue).await else { continue };
        if admin.abilities(&master).await.is_ok_and(Abilities::holds_resets) {
            return consumer.pull_as_tools();
        }
    }
}
