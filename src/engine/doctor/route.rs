//! Finds out why clients get no route of a topic, by checking five possible causes in order.

use futures_util::future::BoxFuture;
use serde::Serialize;

use super::facts::NameServer;
use super::gather::name_servers;
use rmq_admin::servers::BrokerAt;
use rmq_admin::{Admin, for_all};
use rmq_client::error::ClientError;
use rmq_protocol::bodies::route::{MASTER_ID, TopicRouteData};
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE};
use rmq_protocol::name_rules::AUTO_CREATE_TOPIC;
use rmq_protocol::names::TopicName;
use rmq_util::addresses::advertised::Advertised;
use rmq_util::config_keys::ConfigValue;
use rmq_util::text::escaping::quoted;

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// The check succeeded.
    Ok,
    /// The check failed: this is why clients cannot use the topic.
    Cause,
    /// Not checked, because an earlier check failed.
    Unknown,
}

/// A check and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// What was checked.
    pub check: &'static str,
    /// Result of the check.
    pub verdict: Verdict,
    /// Details; empty if nothing was checked.
    pub found: String,
    /// How to solve the problem; null if there is none.
    pub fix: Option<String>,
}

/// The checks, in order.
const CHECKS: [&str; 5] = [
    "the name servers answer",
    "a broker is registered",
    "the topic has a route",
    "its queues can be read and written",
    "its brokers answer at their addresses",
];

/// Result of a check: a description of what was found, or the problem.
type CheckResult = Result<String, Problem>;

/// Why a check has failed, and how to fix it.
struct Problem {
    found: String,
    fix: String,
}

fn problem(found: impl Into<String>, fix: impl Into<String>) -> CheckResult {
    Err(Problem { found: found.into(), fix: fix.into() })
}

/// Checks all causes and returns one step for each. If a problem makes later checks impossible,
/// their verdict is [`Verdict::Unknown`].
///
/// # Errors
/// No name server responds.
pub async fn walk(admin: &Admin, topic: &TopicName) -> Result<Vec<Step>, ClientError> {
    let servers = name_servers(admin).await?;
    let has_brokers =
        |server: &NameServer| server.known.as_ref().is_ok_and(|known| !known.brokers.is_empty());
    let mut results = vec![responding(&servers), registered(&servers)];

    let routes = match routes(admin, &servers, topic).await {
        Ok(routes) => routes,
        Err(error) => {
            let fix = "if this name server has just started, wait a minute; otherwise read its log";
            results.push(problem(error.to_string(), fix));
            return Ok(steps(results));
        }
    };
    if servers.iter().any(has_brokers) {
        results.push(routed(admin, &servers, &routes, topic).await);
    }

    let found: Vec<&TopicRouteData> = routes.iter().filter_map(|(_, r)| r.as_ref()).collect();
    if let Some(route) = found.first() {
        if let Ok(view) = admin.view_of_topic(topic).await {
            for master in view.absent() {
                admin.warn(format!("{master}, so the route lacks its queues or their master"));
            }
        }
        results.push(permitted(route, topic));
        results.push(reachable(admin, &found).await);
    }
    Ok(steps(results))
}

/// Returns the steps for the case that no name server responds.
pub fn without_name_server(error: &ClientError) -> Vec<Step> {
    let fix =
        "start a name server (`rmq up`, `rmq namesrv`), or use another address (-n, NAMESRV_ADDR)";
    steps(vec![problem(error.to_string(), fix)])
}

fn steps(results: Vec<CheckResult>) -> Vec<Step> {
    let mut results = results.into_iter();
    let step = |check| match results.next() {
        Some(Ok(found)) => Step { check, verdict: Verdict::Ok, found, fix: None },
        Some(Err(Problem { found, fix })) => {
            Step { check, verdict: Verdict::Cause, found, fix: Some(fix) }
        }
        None => Step { check, verdict: Verdict::Unknown, found: String::new(), fix: None },
    };
    CHECKS.map(step).into()
}

/// The address of a name server, and its route if it has one.
type RouteOfServer = (String, Option<TopicRouteData>);

/// Returns the route of the topic from each name server that responds. Fails if one of them does
/// not say whether it has a route.
fn routes<'a>(
    admin: &'a Admin,
    servers: &'a [NameServer],
    topic: &'a TopicName,
) -> BoxFuture<'a, Result<Vec<RouteOfServer>, ClientError>> {
    Box::pin(async move {
        let responding = servers.iter().filter(|server| server.known.is_ok());
        let addresses: Vec<String> = responding.map(|server| server.address.clone()).collect();
        let routes = for_all(addresses, |address| {
            let admin = admin.clone();
            let topic = topic.clone();
            async move {
                let route = admin.route_at(&address, &topic).await?;
                Ok((address, route))
            }
        });
        routes.await.into_iter().collect()
    })
}

fn responding(servers: &[NameServer]) -> CheckResult {
    let silent: Vec<&str> = servers
        .iter()
        .filter_map(|server| Some(server.known.as_ref().err()?.message.as_str()))
        .collect();
    if silent.is_empty() {
        let addresses: Vec<&str> = servers.iter().map(|server| server.address.as_str()).collect();
        return Ok(addresses.join(", "));
    }
    let fix = "start it, or remove it from namesrvAddr and NAMESRV_ADDR of all brokers and clients";
    problem(silent.join("; "), fix)
}

fn registered(servers: &[NameServer]) -> CheckResult {
    let known = servers
        .iter()
        .filter_map(|server| Some((server.address.as_str(), server.known.as_ref().ok()?)));
    let empty: Vec<&str> = known
        .clone()
        .filter(|(_, known)| known.brokers.is_empty())
        .map(|(address, _)| address)
        .collect();
    if empty.is_empty() {
        let count = known.map(|(_, known)| known.brokers.len()).max().unwrap_or_default();
        return Ok(format!("{count} registered"));
    }
    let fix = format!(
        "start a broker (`rmq broker -n {}`), or correct namesrvAddr of the running brokers",
        quoted(&empty.join(";"))
    );
    problem(format!("no broker is registered at {}", empty.join(", ")), fix)
}

/// Checks whether every responding name server has a route for `topic`. If none has, finds the
/// cause.
fn routed<'a>(
    admin: &'a Admin,
    servers: &'a [NameServer],
    routes: &'a [RouteOfServer],
    topic: &'a TopicName,
) -> BoxFuture<'a, CheckResult> {
    Box::pin(async move {
        let without: Vec<&str> =
            routes.iter().filter(|(_, r)| r.is_none()).map(|(at, _)| at.as_str()).collect();
        if without.is_empty() {
            return Ok("known at all name servers that answer".to_owned());
        }
        if without.len() < routes.len() {
            let found =
                format!("unknown at {}, known at the other name servers", without.join(", "));
            let fix = "add all name servers to namesrvAddr of the brokers; `rmq doctor` shows which broker";
            return problem(found, fix);
        }

        // No name server has a route. Either a master with the topic is absent, or it has not
        // registered the topic, or the topic does not exist. `side` collects the absent masters
        // apart from the gaps that the command reports.
        let side = admin.for_auxiliary_query();
        if side.topic_route(topic).await.is_err()
            && let Some(master) = side.take_gaps().absent.pop()
        {
            let found = format!("{master}, and may have the topic");
            return problem(found, format!("start {}", master.name));
        }

        let holders = holders(admin, servers, topic).await;
        if !holders.is_empty() {
            let found = format!("{} has the topic, but has not registered it", holders.join(", "));
            let fix = "check `rmq broker config get namesrvAddr` and the log of the broker";
            return problem(found, fix);
        }

        // This template topic has a route if a broker creates topics automatically.
        let found = match admin.route_at(without[0], &TopicName::from(AUTO_CREATE_TOPIC)).await {
            Ok(Some(_)) => {
                "the topic does not exist; the first message creates it, but a consumer does not"
            }
            Err(_) => "the topic does not exist",
            Ok(None) => {
                "the topic does not exist, and brokers do not create topics automatically \
                 (autoCreateTopicEnable=false)"
            }
        };
        problem(found, format!("`rmq topic create {}`", quoted(topic)))
    })
}

/// Returns the masters that have the topic, even if no name server knows this.
fn holders<'a>(
    admin: &'a Admin,
    servers: &'a [NameServer],
    topic: &'a TopicName,
) -> BoxFuture<'a, Vec<String>> {
    Box::pin(async move {
        let known = servers.iter().filter_map(|server| server.known.as_ref().ok());
        let masters: std::collections::BTreeSet<BrokerAt> =
            known.flat_map(|k| k.brokers.iter().filter(|b| b.is_master()).cloned()).collect();
        let results = for_all(masters, |master| {
            let admin = admin.clone();
            let topic = topic.clone();
            async move {
                let ends = admin.topic_ends_at(&master.address, &topic).await;
                if matches!(ends, Ok(Some(_))) { Some(master.name.to_string()) } else { None }
            }
        });
        results.await.into_iter().flatten().collect()
    })
}

/// Checks whether the route has queues, and whether each of its brokers allows both reading and
/// writing.
fn permitted(route: &TopicRouteData, topic: &TopicName) -> CheckResult {
    let can = |bit: i32, count: i32, perm: i32| perm & bit != 0 && count > 0;
    let mut open = Vec::new();
    let mut closed = Vec::new();
    for queues in &route.queue_datas {
        let reads = can(PERM_READ, queues.read_queue_nums, queues.perm);
        let writes = can(PERM_WRITE, queues.write_queue_nums, queues.perm);
        let lack = match (reads, writes) {
            (true, true) => {
                open.push(queues.broker_name.to_string());
                continue;
            }
            (true, false) => "not writable",
            (false, true) => "not readable",
            (false, false) => "neither readable nor writable",
        };
        closed.push((&queues.broker_name, lack));
    }

    let Some((first, _)) = closed.first() else {
        if open.is_empty() {
            let fix = format!("`rmq topic create {} --update`", quoted(topic));
            return problem("the route has no queues", fix);
        }
        return Ok(format!("on {}", open.join(", ")));
    };

    let topic = quoted(topic);
    let first = quoted(first);
    let fix = format!(
        "`rmq topic update {topic} --perm rw`, or `rmq broker add-write {first}` if the whole broker \
         is not writable"
    );
    let closed: Vec<String> =
        closed.iter().map(|(name, lack)| format!("{name} is {lack}")).collect();
    problem(closed.join(", "), fix)
}

/// Checks whether this machine reaches the brokers in the routes, including slaves.
fn reachable<'a>(admin: &'a Admin, routes: &'a [&'a TopicRouteData]) -> BoxFuture<'a, CheckResult> {
    Box::pin(async move {
        let mut addresses: Vec<String> = routes
            .iter()
            .flat_map(|route| &route.broker_datas)
            .flat_map(|broker| broker.broker_addrs.values().cloned())
            .collect();
        addresses.sort();
        addresses.dedup();

        let results = for_all(addresses.clone(), |address| {
            let admin = admin.clone();
            async move {
                let failed = admin.broker_runtime(&address, None).await.err();
                // A broker that rejects the request is still reachable.
                failed.filter(ClientError::is_unreachable)
            }
        });

        let failed: Vec<String> =
            results.await.into_iter().flatten().map(|error| error.to_string()).collect();
        if failed.is_empty() {
            return Ok(explained(admin, addresses).await.join(", "));
        }
        let fix = "start the broker, or set its address to one that can be reached from here \
               (brokerIP1, --advertise, or a rule in the key advertise)";
        problem(failed.join("; "), fix)
    })
}

/// Adds to each address the rule of the broker that selected it for this machine.
async fn explained(admin: &Admin, addresses: Vec<String>) -> Vec<String> {
    let brokers = addresses.into_iter().map(|address| {
        // Only the address is used here.
        BrokerAt { cluster: "".into(), name: "".into(), id: MASTER_ID, address }
    });
    let configs = admin.configs_of(brokers.collect()).await;
    let explained = configs.into_iter().map(|broker| {
        let rules = broker.config.iter().find(|(key, _)| key == "advertise");
        let rules = rules.and_then(|(_, rules)| Advertised::parse(rules));
        match rules.as_ref().and_then(|rules| rules.rule_for(&broker.address)) {
            Some(rule) => format!("{} (rule `{rule}` of advertise)", broker.address),
            None => broker.address,
        }
    });
    explained.collect()
}
