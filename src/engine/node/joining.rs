//! Lets a new broker fetch the settings of its cluster by itself (`autoJoinCluster`).
//!
//! It makes the plan of `rmq broker join`, and sends the requests to its own address. In a failover
//! group, the member that leads does that.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::opening::{AwaitedGroup, ConsumerWait, DEFAULT_WAIT};
use rmq_admin::toolkit::masters::plan::listed;
use rmq_admin::toolkit::masters::{Detail, Masters};
use rmq_admin::toolkit::transfer::site::is_temporary;
use rmq_admin::{Admin, cluster};
use rmq_broker::Broker;
use rmq_client::error::ClientError;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_util::tasks::spawn;

/// Limits of the pause between two attempts. It is a tenth of the time since the start.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// How long masters that are stopped are waited for while others answer.
const ABSENT_MASTERS: Duration = Duration::from_secs(5);

/// Why an attempt has not ended the join.
enum NotJoined {
    /// Another attempt can succeed.
    Yet(String),
    /// An operator has to act.
    Ever(String),
}

impl From<ClientError> for NotJoined {
    fn from(error: ClientError) -> Self {
        if is_temporary(&error) {
            Self::Yet(error.to_string())
        } else {
            Self::Ever(error.to_string())
        }
    }
}

impl From<Failure> for NotJoined {
    fn from(failure: Failure) -> Self {
        if failure.is_temporary() {
            Self::Yet(failure.message)
        } else {
            Self::Ever(failure.message)
        }
    }
}

/// Starts a task that runs until `broker` has joined or has stopped.
pub(super) fn begin(broker: &Arc<Broker>) {
    if broker.topics.is_joining() {
        spawn(run(Arc::downgrade(broker)));
    }
}

async fn run(broker: Weak<Broker>) {
    let began = Instant::now();
    let mut logged = None;
    while let Some(broker) = broker.upgrade().filter(|broker| broker.is_joining()) {
        if !broker.settings().is_slave() {
            match attempt(&broker, began.elapsed()).await {
                Ok(()) => broker.end_join().await,
                Err(NotJoined::Ever(cause)) => {
                    tracing::error!(
                        cause,
                        "this broker has not joined its cluster; run `rmq broker join`"
                    );
                    broker.end_join().await;
                }
                Err(NotJoined::Yet(cause)) => {
                    if broker.is_joining()
                        && began.elapsed() > LONGEST_PAUSE
                        && logged.as_ref() != Some(&cause)
                    {
                        tracing::warn!(cause, "this broker cannot join its cluster yet");
                        logged = Some(cause);
                    }
                }
            }
        }
        drop(broker);
        tokio::time::sleep((began.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
    }
}

async fn attempt(broker: &Broker, waited: Duration) -> Result<(), NotJoined> {
    let config = broker.settings();
    let has_name_servers = config.fetch_namesrv_addr_by_address_server
        || config.namesrv_addr.as_ref().is_some_and(|list| !list.trim().is_empty());
    if !has_name_servers || !broker.settings().auto_join_cluster {
        return Ok(());
    }
    let mut name_servers = broker.registration.status();
    name_servers.retain(|_, is_registered| *is_registered);
    if name_servers.is_empty() {
        return Err(NotJoined::Yet("no name server has answered".to_owned()));
    }
    let admin = Admin::with_config(ClientConfig {
        credentials: broker.acl.as_ref().and_then(|acl| acl.own_credentials()),
        tls: broker.registration.tls(),
        ..ClientConfig::new(NamesrvAddrs::Listed(name_servers.into_keys().collect()))
    });
    let own = BrokerAt {
        cluster: config.broker_cluster_name.as_str().into(),
        name: config.broker_name.as_str().into(),
        id: MASTER_ID,
        address: config.broker_address(),
    };
    let result = tokio::select! {
        result = join(&admin, broker, own, waited) => result,
        () = until_not_joining(broker) => Err(NotJoined::Yet("the join was ended".to_owned())),
    };
    admin.shutdown().await;
    result
}

/// Returns when the broker stops, or an operator has finished its join.
async fn until_not_joining(broker: &Broker) {
    while broker.is_joining() {
        tokio::time::sleep(LONGEST_PAUSE).await;
    }
}

async fn join(
    admin: &Admin,
    broker: &Broker,
    own: BrokerAt,
    waited: Duration,
) -> Result<(), NotJoined> {
    let view = admin.for_side_question().view().await?;
    let mut absent = view.absent().to_vec();
    absent.retain(|master| master.cluster == own.cluster && master.name != own.name);
    let mut nodes = view.present();
    nodes.retain(|node| node.cluster == own.cluster);
    // The name servers can still have the address of a group, or the role of a follower.
    nodes
        .retain(|node| node.name != own.name || !(node.is_master() || node.address == own.address));
    let has_others = nodes.iter().any(BrokerAt::is_master);
    if let Some(master) = absent.first().filter(|_| !has_others || waited < ABSENT_MASTERS) {
        return Err(NotJoined::Yet(master.to_string()));
    }
    if !has_others {
        return Ok(());
    }
    if !broker.settings().enable_dleger_commit_log {
        refuse_beside_longer_slave(admin, broker, &own, &nodes).await?;
    }
    let name = own.name.clone();
    nodes.push(own);
    let mut masters = Masters::read(admin, nodes, Detail::WithRights).await?;
    masters.add_absent(admin, &absent).await?;
    if let Some(master) = absent.first().filter(|_| !masters.has_source_for(&name)) {
        return Err(NotJoined::Yet(master.to_string()));
    }
    let plan = masters.plan_join(&[name], &[])?;
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    let wait = ConsumerWait { limit: DEFAULT_WAIT, skipped: Vec::new() };
    let report = |awaited: &[AwaitedGroup]| {
        tracing::info!(
            groups = listed(awaited),
            "topics stay read-only until consumers read them here"
        );
    };
    let result = plan.carry_out_with_wait(admin, &masters, &wait, report).await;
    if !result.awaited.is_empty() {
        let groups = listed(&result.awaited);
        return Err(NotJoined::Ever(format!("these consumer groups do not read here: {groups}")));
    }
    if let Some(failure) = result.failures.into_iter().flatten().next() {
        return Err(failure.into());
    }
    if let changes @ 1.. = plan.differences().len() {
        tracing::info!(changes, "this broker has joined its cluster");
    }
    Ok(())
}

/// An empty store beside a slave with messages is a replaced disk. New messages would keep the operator
/// from restoring the store of the slave.
async fn refuse_beside_longer_slave(
    admin: &Admin,
    broker: &Broker,
    own: &BrokerAt,
    nodes: &[BrokerAt],
) -> Result<(), NotJoined> {
    for slave in nodes.iter().filter(|node| node.name == own.name) {
        let end = cluster::log_end(&admin.broker_runtime(&slave.address, None).await?);
        if end > Some(broker.store.max_physical_offset().0) {
            let cause = format!("its slave at {} has messages that it lacks", slave.address);
            return Err(NotJoined::Ever(cause));
        }
    }
    Ok(())
}
