//! Collects the facts that the rules of `rmq doctor` check, from name servers and brokers.
//!
//! All servers are asked in parallel, and a server that does not respond gets no further requests.
//! All such servers together therefore delay the result by only one timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::checks;
use super::facts::{
    Broker, BrokerReport, ClusterFacts, NameServer, NamesrvReport, Replica, RuntimeInfo,
};
use super::gather_groups::{self, Examiner};
use rmq_admin::cluster::{group_place, log_end};
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::{Detail, Masters};
use rmq_admin::{Admin, Gap, for_all};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::snapshots::AbsentBroker;
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::name_rules::CHECK_MAX_TIME_TOPIC;
use rmq_protocol::names::{BrokerName, DEAD_LETTER_TOPIC_PREFIX, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;

/// Number of further checks of servers that differ, and the pause before each check.
const RECHECKS: u32 = 2;
const RECHECK_PAUSE: Duration = Duration::from_millis(150);

/// Collects all facts. `seen` are the brokers to expect if no name server remembers any.
///
/// # Errors
/// No name server responds.
pub(super) fn gather<'a>(
    admin: &'a Admin,
    seen: &'a [AbsentBroker],
    examiner: Examiner<'a>,
) -> BoxFuture<'a, Result<ClusterFacts>> {
    Box::pin(async move {
        let mut name_servers = name_servers(admin).await?;
        let known = name_servers.iter().filter_map(|server| server.known.as_ref().ok());
        let brokers: BTreeSet<BrokerAt> = known.flat_map(|known| known.brokers.clone()).collect();
        let reports = for_all(brokers.iter().cloned(), |at| {
            let admin = admin.clone();
            async move {
                let report = broker(&admin, &at).await.map_err(|error| Failure::from(&error));
                Broker { at, told: report }
            }
        });

        let masters: Vec<BrokerName> =
            brokers.iter().filter(|at| at.is_master()).map(|at| at.name.clone()).collect();
        let groups = gather_groups::groups(admin, brokers.iter().cloned().collect(), examiner);
        let (mut brokers, (groups, snapshot), ()) =
            tokio::join!(reports, groups, permissions(admin, &mut name_servers, &masters));

        let replicas = replicas(admin, &brokers).await;
        for (at, replica) in replicas {
            for broker in brokers.iter_mut().filter(|broker| broker.at == at) {
                if let Ok(report) = &mut broker.told {
                    report.replica = Some(replica);
                }
            }
        }

        let mut facts = ClusterFacts {
            name_servers,
            brokers,
            groups,
            group_states: snapshot.groups,
            ..ClusterFacts::default()
        };

        add_new_routes(admin, &mut facts).await;
        let masters = Vec::from_iter(facts.masters().map(|(broker, _)| broker.at.clone()));
        facts.policies = admin.policies(&masters).await;
        facts.closed_masters = closed_masters(admin, &facts).await;
        add_clusters(admin, &mut facts, examiner).await;
        // Last, so that it includes a broker that was stopped during the examination.
        add_absences(admin, &mut facts, seen).await;

        // A gap is a part of the facts that could not be fetched. `admin` has recorded those of its
        // failed requests.
        let mut gaps = admin.take_gaps().gaps;
        gaps.extend(snapshot.gaps);
        gaps.extend(facts.group_states.values().filter_map(|group| group.gap.clone()));
        facts.gaps = gaps_to_report(&facts, gaps);
        Ok(facts)
    })
}

/// Asks the name servers again for the topics that they lacked. A consumer that starts during the
/// examination creates its retry topic between the responses of two servers.
async fn add_new_routes(admin: &Admin, facts: &mut ClusterFacts) {
    for _ in 0..RECHECKS {
        if checks::topics::unrouted(facts).is_empty()
            && checks::name_servers::topics_differ(facts).is_empty()
        {
            return;
        }
        tokio::time::sleep(RECHECK_PAUSE).await;
        let of_brokers = facts.masters().flat_map(|(_, report)| report.topics.keys());
        let of_name_servers = facts.known().flat_map(|(_, known)| &known.topics);
        let examined: BTreeSet<TopicName> = of_brokers.chain(of_name_servers).cloned().collect();
        for NameServer { address, known } in &mut facts.name_servers {
            let Ok(known) = known else { continue };
            let topics = admin.or_gap(admin.topics_at(address).await).into_iter().flatten();
            known.topics.extend(topics.filter(|topic| examined.contains(topic)));
        }
    }
}

/// Adds what the name servers remember about brokers.
async fn add_absences(admin: &Admin, facts: &mut ClusterFacts, seen: &[AbsentBroker]) {
    let mut vanished = Vec::new();
    for (address, response) in admin.name_server_snapshots().await {
        // The name servers of Apache return no state.
        let Some(state) = admin.or_gap(response).flatten() else { continue };
        facts.is_remembered = true;
        if state.has_forgotten {
            admin.record_gap(&forgotten_by(&address));
        }
        vanished.extend(state.vanished);
        facts.stopped.extend(state.stopped);
        facts.stopped_masters.extend(state.stopped_masters);
        facts.retired.extend(state.retired);
        facts.shared_names.extend(state.shared_names);
        facts.waiting.extend(state.waiting.into_iter().map(|new| (new.address.clone(), new)));
        facts.active_faults.push((address.clone(), state.active_faults));
        facts.refused_strangers.push((address.clone(), state.refused_strangers));
        facts.certificates.extend(state.certificate_expires.map(|time| (address, time)));
    }

    if !facts.is_remembered {
        // These name servers remember no brokers, so the previous examination is the reference.
        let is_of_cluster = |old: &&AbsentBroker| {
            facts.brokers.iter().any(|broker| broker.at.cluster == old.cluster)
        };
        vanished = seen.iter().filter(is_of_cluster).cloned().collect();
    }

    vanished.retain(|absent| {
        !facts.reports().any(|(Broker { at, .. }, report)| {
            // A failover group tracks its own members.
            absent.is_replaced_by(&at.name, at.id, &at.address)
                || (at.name == absent.name && group_place(&report.figures.0).is_some())
        })
    });

    vanished.sort_by_key(AbsentBroker::label);
    vanished.dedup_by_key(|absent| absent.label());
    facts.vanished = vanished;
}

/// Reads the settings of the masters of each cluster for a comparison, and adds the changes that a
/// master has missed. Skips a cluster with one master, unless that master has missed a change.
async fn add_clusters(admin: &Admin, facts: &mut ClusterFacts, examiner: Examiner<'_>) {
    let detail = match examiner {
        Examiner::Command => Detail::WithRights,
        // The console examines the cluster continuously, so it fetches no secrets.
        Examiner::Console(_) | Examiner::Background { .. } => Detail::Settings,
    };
    let mut clusters = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (Broker { at, .. }, _) in facts.masters() {
        clusters.entry(at.cluster.clone()).or_default().insert(at.name.clone(), at.clone());
    }

    let records = admin.or_gap(admin.missed_changes().await).unwrap_or_default();
    for masters in clusters.into_values() {
        if masters.len() == 1 && !records.iter().any(|record| masters.contains_key(&record.broker))
        {
            continue;
        }
        let nodes = Vec::from_iter(masters.into_values());
        let reading = match Masters::read(admin, nodes.clone(), detail).await {
            // Only administrators see accounts and users.
            Err(error) if error.is_refused() => Masters::read(admin, nodes, Detail::Settings).await,
            reading => reading,
        };
        if let Some(masters) = admin.or_gap(reading) {
            facts.overdue.extend(admin.or_gap(masters.overdue(admin).await).into_iter().flatten());
            facts.clusters.push(masters);
        }
    }
}

/// See [`ClusterFacts::closed_masters`].
async fn closed_masters(
    admin: &Admin,
    facts: &ClusterFacts,
) -> Vec<(BrokerAt, BTreeSet<GroupName>)> {
    let mut closed = Vec::new();
    for (Broker { at, .. }, report) in facts.masters() {
        if report.config.get("autoCreateSubscriptionGroup").is_some_and(|value| value == "false")
            && let Some(table) = admin.or_gap(admin.user_groups(&at.address).await)
        {
            closed.push((at.clone(), table.subscription_group_table.into_keys().collect()));
        }
    }
    closed
}

/// The causes of `gaps`, and the health reports that cannot be read. A server that has failed
/// altogether is a finding of its own, so its gaps are left out.
pub(super) fn gaps_to_report(facts: &ClusterFacts, gaps: Vec<Gap>) -> BTreeSet<String> {
    let mut causes = BTreeSet::new();
    for Gap { subject, failure } in gaps {
        if !subject.is_some_and(|address| facts.has_failed(&address)) {
            causes.insert(failure.message);
        }
    }

    for (broker, report) in facts.reports() {
        if let Err(error) = HealthReport::from_runtime_info(&report.figures.0) {
            let code = RequestCode::GetBrokerRuntimeInfo;
            causes.insert(
                ClientError::bad_response(code, &broker.at.address, error.reason).to_string(),
            );
        }
    }
    causes
}

/// Fetches the brokers and topics from each name server. Fails if all name servers fail.
pub(super) fn name_servers(admin: &Admin) -> BoxFuture<'_, Result<Vec<NameServer>>> {
    Box::pin(async move {
        let responses = for_all(admin.name_servers().await?, |address| {
            let admin = admin.clone();
            async move {
                let is_here = async { Ok(is_loopback(&admin, &address).await) };
                let brokers = admin.brokers_at(&address);
                let topics = admin.topics_at(&address);
                let known = tokio::try_join!(is_here, brokers, topics);
                (address, known)
            }
        });

        let responses = responses.await;
        if responses.iter().all(|(_, known)| known.is_err()) {
            return Err(no_name_server(responses.into_iter().map(|(at, known)| (at, known.err()))));
        }

        let servers = responses.into_iter().map(|(address, known)| {
            let known = known.map(|(is_here, brokers, topics)| NamesrvReport {
                is_here,
                brokers: brokers.into_iter().collect(),
                topics: topics.into_iter().collect(),
                unwritable: BTreeSet::new(),
            });
            NameServer { address, known: known.map_err(|error| Failure::from(&error)) }
        });
        Ok(servers.collect())
    })
}

/// Whether `address` (`host:port`) resolves to a loopback address.
async fn is_loopback(admin: &Admin, address: &str) -> bool {
    admin.dialer().resolve(address).await.iter().any(|resolved| resolved.ip().is_loopback())
}

/// Creates the error for the case that all name servers failed.
fn no_name_server(failures: impl Iterator<Item = (String, Option<ClientError>)>) -> ClientError {
    let mut tried = Vec::new();
    for (address, error) in failures {
        match error {
            Some(ClientError::Remoting(error)) => tried.push((address, error)),
            Some(other) => return other,
            None => {}
        }
    }
    ClientError::NoNameServer { tried }
}

/// Asks each name server whether the masters' own topics are writable. `wipeWritePerm` removes the
/// write permission at name servers only, not at the broker.
async fn permissions(admin: &Admin, servers: &mut [NameServer], masters: &[BrokerName]) {
    let responding = servers.iter().filter(|server| server.known.is_ok());
    let requests: Vec<(String, BrokerName)> = responding
        .flat_map(|server| masters.iter().map(|name| (server.address.clone(), name.clone())))
        .collect();

    let responses = for_all(requests, |(address, broker)| {
        let admin = admin.clone();
        async move {
            // The own topic of a broker has the name of the broker.
            let route = admin.route_at(&address, &TopicName::from(broker.as_str())).await;
            let queues =
                admin.or_gap(route).flatten().map(|route| route.queue_datas).unwrap_or_default();
            let mut on_broker = queues.iter().filter(|queues| queues.broker_name == broker);
            let is_wiped = on_broker.any(|queues| queues.perm & PERM_WRITE == 0);
            if is_wiped { Some((address, broker)) } else { None }
        }
    });

    for (address, broker) in responses.await.into_iter().flatten() {
        for server in servers.iter_mut().filter(|server| server.address == address) {
            if let Ok(known) = &mut server.known {
                known.unwritable.insert(broker.clone());
            }
        }
    }
}

/// Collects the facts of the broker at `at`. Stops if its runtime information does not arrive.
async fn broker(admin: &Admin, at: &BrokerAt) -> Result<BrokerReport> {
    let address = at.address.as_str();
    let runtime = async {
        let requested = TimestampMs::now();
        let statistics = admin.broker_runtime(address, None).await?;
        Ok((RuntimeInfo(statistics), (requested, TimestampMs::now())))
    };
    let rest = async { Ok::<_, ClientError>(tables(admin, at).await) };
    let ((figures, asked), report) = tokio::try_join!(runtime, rest)?;
    let report = BrokerReport { figures, asked, ..report };

    if !at.is_master() {
        return Ok(report);
    }

    let (half, delays, stranded) = tokio::join!(
        admin.half_messages(address),
        admin.delays(address, &report.figures.0),
        stranded(admin, address, stranded_topics(&report)),
    );
    Ok(BrokerReport { half, delays, stranded, ..report })
}

/// Returns the configuration, and for a master also the topics. A failed request is recorded as a gap.
async fn tables(admin: &Admin, at: &BrokerAt) -> BrokerReport {
    let topics = async {
        if at.is_master() { admin.or_gap(admin.user_topics(&at.address, true).await) } else { None }
    };
    let (settings, topics) = tokio::join!(admin.settings_at(&at.address), topics);
    let config = admin
        .or_gap(settings)
        .into_iter()
        .flatten()
        .map(|setting| (setting.key, setting.value))
        .collect();
    BrokerReport {
        config,
        topics: topics.unwrap_or_default().topic_config_table,
        ..BrokerReport::default()
    }
}

/// Topics of a broker that should contain no messages.
fn stranded_topics(report: &BrokerReport) -> Vec<TopicName> {
    let dead = report.topics.keys().filter(|topic| topic.starts_with(DEAD_LETTER_TOPIC_PREFIX));
    dead.cloned().chain([TopicName::from(CHECK_MAX_TIME_TOPIC)]).collect()
}

/// Counts the pending messages in dead-letter topics, and the transactions that were discarded.
async fn stranded(
    admin: &Admin,
    address: &str,
    topics: Vec<TopicName>,
) -> BTreeMap<TopicName, i64> {
    let counts = for_all(topics, |topic| {
        let admin = admin.clone();
        let address = address.to_owned();
        async move {
            let ends = admin.or_gap(admin.topic_ends_at(&address, &topic).await).flatten();
            let mut count = 0;
            for (queue, ends) in ends.unwrap_or_default().offset_table.0 {
                let all = ends.max_offset.since(ends.min_offset);
                let ends = (ends.min_offset, ends.max_offset);
                count += admin.pending_letters(&queue, ends).await.unwrap_or(all);
            }
            (topic, count)
        }
    });
    counts.await.into_iter().filter(|(_, messages)| *messages > 0).collect()
}

/// Returns the log ends of slaves that differ from their masters. Differences that disappear after
/// a short time are ignored: while messages arrive, every slave is a little behind.
async fn replicas(admin: &Admin, brokers: &[Broker]) -> Vec<(BrokerAt, Replica)> {
    let mut pairs = Vec::new();
    for broker in brokers.iter().filter(|broker| !broker.is_master()) {
        let master =
            brokers.iter().find(|other| other.is_master() && other.at.name == broker.at.name);
        let Some(master) = master else { continue };
        let end = |broker: &Broker| {
            broker.told.as_ref().ok().and_then(|report| log_end(&report.figures.0))
        };
        if let (Some(master_end), Some(slave_end)) = (end(master), end(broker))
            && master_end != slave_end
        {
            let replica = Replica { master: master_end, slave: slave_end };
            pairs.push((broker.at.clone(), master.at.clone(), replica));
        }
    }

    let rechecked = for_all(pairs, |(slave, master, first)| {
        let admin = admin.clone();
        async move { Some((slave.clone(), recheck_log_ends(&admin, &slave, &master, first).await?)) }
    });
    rechecked.await.into_iter().flatten().collect()
}

/// Checks the shorter log again. Returns `None` if it has reached the old end of the longer one.
async fn recheck_log_ends(
    admin: &Admin,
    slave: &BrokerAt,
    master: &BrokerAt,
    first: Replica,
) -> Option<Replica> {
    let mut found = first;
    for _ in 0..RECHECKS {
        tokio::time::sleep(RECHECK_PAUSE).await;
        let behind = if found.slave < found.master { slave } else { master };
        let statistics = admin.or_gap(admin.broker_runtime(&behind.address, None).await)?;
        let end = log_end(&statistics)?;
        if behind == slave {
            found.slave = end.min(found.master);
        } else {
            found.master = end.min(found.slave);
        }
        if found.slave == found.master {
            return None;
        }
    }
    Some(found)
}

/// The gap for a name server whose list of vanished brokers was unreadable.
fn forgotten_by(name_server: &str) -> String {
    format!(
        "{name_server} cannot read its list of vanished brokers; remove the file that its log names, and restart it"
    )
}
