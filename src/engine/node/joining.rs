//! Lets a new broker fetch the settings of its cluster by itself (`autoJoinCluster`).
//!
//! The broker makes the same plan as `rmq broker join`, and sends the requests to its own address. In
//! a failover group, only the leader does this.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::plan::listed;
use rmq_admin::toolkit::masters::wait::{AwaitedGroup, ConsumerWait, DEFAULT_WAIT};
use rmq_admin::toolkit::masters::{Detail, Masters};
use rmq_admin::toolkit::transfer::cluster_handle::is_temporary;
use rmq_admin::{Admin, cluster};
use rmq_broker::Broker;
use rmq_client::error::ClientError;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_util::tasks::spawn;

/// Limits of the pause between two attempts. It is a tenth of the time since the start.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// How long to wait for absent masters if other masters respond.
const ABSENT_MASTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why an attempt to join has failed.
enum JoinError {
    /// Another attempt can succeed.
    Temporary(String),
    /// An operator has to act.
    Permanent(String),
}

impl From<ClientError> for JoinError {
    fn from(error: ClientError) -> Self {
        if is_temporary(&error) {
            Self::Temporary(error.to_string())
        } else {
            Self::Permanent(error.to_string())
        }
    }
}

impl From<Failure> for JoinError {
    fn from(failure: Failure) -> Self {
        if failure.is_temporary() {
            Self::Temporary(failure.message)
        } else {
            Self::Permanent(failure.message)
        }
    }
}

/// Starts a task that runs until `broker` has joined or has stopped.
pub(super) fn begin(broker: &Arc<Broker>) {
    if broker.topics().is_joining() {
        spawn(run(Arc::downgrade(broker)));
    }
}

/// Repeats the attempt to join until it succeeds or fails permanently, or until the broker has
/// stopped. Makes no attempt while the broker is a slave or a follower.
async fn run(broker: Weak<Broker>) {
    let began = Instant::now();
    let mut logged = None;
    while let Some(broker) = broker.upgrade().filter(|broker| broker.is_joining()) {
        if !broker.config().is_slave() {
            match attempt(&broker, began.elapsed()).await {
                Ok(()) => broker.end_join().await,
                Err(JoinError::Permanent(cause)) => {
                    tracing::error!(
                        cause,
                        "this broker has not joined its cluster; run `rmq broker join`"
                    );
                    broker.end_join().await;
                }
                Err(JoinError::Temporary(cause)) => {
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

/// Makes one attempt to join. Succeeds at once if the broker has no name servers, or
/// `autoJoinCluster` is off. `waited` is the time since the first attempt.
async fn attempt(broker: &Broker, waited: Duration) -> Result<(), JoinError> {
    let config = broker.config();
    let has_name_servers = config.fetch_namesrv_addr_by_address_server
        || config.namesrv_addr.as_ref().is_some_and(|list| !list.trim().is_empty());
    if !has_name_servers || !broker.config().auto_join_cluster {
        return Ok(());
    }

    let mut name_servers = broker.registration().status();
    name_servers.retain(|_, is_registered| *is_registered);
    if name_servers.is_empty() {
        return Err(JoinError::Temporary("no name server has answered".to_owned()));
    }

    let admin = Admin::with_config(ClientConfig {
        credentials: broker.acl().and_then(|acl| acl.own_credentials()),
        tls: broker.registration().tls(),
        ..ClientConfig::new(NamesrvAddrs::Listed(name_servers.into_keys().collect()))
    });
    let this_broker = BrokerAt {
        cluster: config.broker_cluster_name.as_str().into(),
        name: config.broker_name.as_str().into(),
        id: MASTER_ID,
        address: config.broker_address(),
    };

    let result = tokio::select! {
        result = join(&admin, broker, this_broker, waited) => result,
        () = until_not_joining(broker) => Err(JoinError::Temporary("the join was ended".to_owned())),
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

/// Copies the topics, groups and rights of the other masters of the cluster to `this_broker`. Fails
/// temporarily while an absent master is still awaited, or is the only source of the settings.
async fn join(
    admin: &Admin,
    broker: &Broker,
    this_broker: BrokerAt,
    waited: Duration,
) -> Result<(), JoinError> {
    let view = admin.for_auxiliary_query().view().await?;
    let mut absent = view.absent().to_vec();
    absent
        .retain(|master| master.cluster == this_broker.cluster && master.name != this_broker.name);
    let mut nodes = view.present();
    nodes.retain(|node| node.cluster == this_broker.cluster);
    // The name servers can still have the address of a group, or the role of a follower.
    let is_this_broker = |node: &BrokerAt| {
        node.name == this_broker.name && (node.is_master() || node.address == this_broker.address)
    };
    nodes.retain(|node| !is_this_broker(node));

    let has_others = nodes.iter().any(BrokerAt::is_master);
    let waits_for_absent = !has_others || waited < ABSENT_MASTER_TIMEOUT;
    if waits_for_absent && let Some(master) = absent.first() {
        return Err(JoinError::Temporary(master.to_string()));
    }

    if !has_others {
        // The first master of a cluster has nothing to fetch.
        return Ok(());
    }
    if !broker.config().enable_dleger_commit_log {
        refuse_beside_longer_slave(admin, broker, &this_broker, &nodes).await?;
    }

    let name = this_broker.name.clone();
    nodes.push(this_broker);
    let mut masters = Masters::read(admin, nodes, Detail::WithRights).await?;
    masters.add_absent(admin, &absent).await?;
    if let Some(master) = absent.first()
        && !masters.has_source_for(&name)
    {
        return Err(JoinError::Temporary(master.to_string()));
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
        return Err(JoinError::Permanent(format!(
            "these consumer groups do not read here: {groups}"
        )));
    }
    if let Some(failure) = result.failures.into_iter().flatten().next() {
        return Err(failure.into());
    }
    let changes = plan.differences().len();
    if changes > 0 {
        tracing::info!(changes, "this broker has joined its cluster");
    }
    Ok(())
}

/// Fails if a slave of this broker has a longer log. The disk of the master was then replaced, and
/// new messages would prevent the operator from restoring the store from the slave.
async fn refuse_beside_longer_slave(
    admin: &Admin,
    broker: &Broker,
    this_broker: &BrokerAt,
    nodes: &[BrokerAt],
) -> Result<(), JoinError> {
    for slave in nodes.iter().filter(|node| node.name == this_broker.name) {
        let end = cluster::log_end(&admin.broker_runtime(&slave.address, None).await?);
        if end > Some(broker.store().max_physical_offset().0) {
            let cause = format!("its slave at {} has messages that it lacks", slave.address);
            return Err(JoinError::Permanent(cause));
        }
    }
    Ok(())
}
