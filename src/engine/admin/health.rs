//! Checks whether masters accept messages and slaves are up to date.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::cluster::{group_place, log_end};
use crate::servers::BrokerAt;
use crate::view::GroupPlace;
use crate::{Admin, for_all};
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::absence::{Absence, AbsentMaster};
use rmq_protocol::bodies::health::{HealthReport, PairHealth};
use rmq_protocol::bodies::route::{MASTER_ID, TopicRouteData};
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};
use rmq_util::properties;

/// Maximum time for a slave to receive what its master has stored.
const STEP: Duration = Duration::from_secs(1);
/// Pause between two checks of a slave.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The setting with the per cent of the disk from which a broker rejects messages.
const DISK_LIMIT: &str = "diskSpaceWarningLevelRatio";
/// The limit of Apache 4.9, which does not have this setting, and the highest limit of Apache 5.
const USUAL_DISK_LIMIT: f64 = 90.0;

/// Health of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerHealth {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the broker; 0 is the master.
    pub broker_id: i64,
    /// Address of the broker, `ip:port`.
    pub address: String,
    /// For slaves: bytes of the commit log that the master had a moment ago and the slave lacks.
    /// Null for masters.
    pub behind_bytes: Option<i64>,
    /// Place of the broker in a group with automatic failover; null for other brokers.
    pub group: Option<GroupPlace>,
    /// The problem; null if the broker is healthy.
    pub problem: Option<String>,
    /// For the leader of a pair: a machine that has a broker and the witness.
    #[serde(skip)]
    pub shared_machine: Option<String>,
    /// The members of its group, in the form of `dLegerPeers`.
    #[serde(skip)]
    peers: String,
}

impl From<&AbsentMaster> for BrokerHealth {
    fn from(master: &AbsentMaster) -> Self {
        let state = match master.why {
            Absence::Stopped => "is stopped",
            Absence::Vanished => "has vanished",
            _ => "is absent",
        };
        let problem = if master.is_unknown() {
            master.to_string()
        } else {
            format!("it {state}, and no copy is registered")
        };
        Self {
            cluster: master.cluster.clone(),
            broker_name: master.name.clone(),
            broker_id: MASTER_ID,
            address: master.address.clone(),
            behind_bytes: None,
            group: None,
            problem: Some(problem),
            shared_machine: None,
            peers: String::new(),
        }
    }
}

type Statistics = BTreeMap<String, String>;

impl Admin {
    /// Checks each of `brokers`. Keeps their order. A broker that does not respond is a row with
    /// this problem, not an error, and so is a member of a group that no name server knows.
    pub async fn health_of(&self, brokers: Vec<BrokerAt>) -> Vec<BrokerHealth> {
        // Read the log ends of the masters first, so that each slave has a fixed end to reach.
        let masters: BTreeMap<BrokerName, Option<i64>> =
            for_all(brokers.iter().filter(|broker| broker.is_master()).cloned(), |broker| {
                let admin = self.clone();
                async move {
                    let statistics =
                        admin.broker_runtime(&broker.address, Some(&broker.name)).await;
                    (broker.name, statistics.ok().as_ref().and_then(log_end))
                }
            })
            .await
            .into_iter()
            .collect();

        let rows = for_all(brokers, |broker| {
            let admin = self.clone();
            let master = masters.get(&broker.name).copied();
            async move { admin.health(broker, master).await }
        });
        let mut checked = rows.await;

        // Add the members of failover groups that do not respond to their leaders.
        for member in Vec::from_iter(checked.iter().flat_map(silent_members)) {
            let of_group = |row: &BrokerHealth| row.broker_name == member.broker_name;
            match checked.iter_mut().find(|row| of_group(row) && row.broker_id == member.broker_id)
            {
                Some(row) => row.problem = row.problem.take().or(member.problem),
                None => {
                    let before = checked
                        .iter()
                        .rposition(|row| of_group(row) && row.broker_id < member.broker_id);
                    checked.insert(before.map_or(0, |at| at + 1), member);
                }
            }
        }
        checked
    }

    /// Checks one broker. `master` is the end of its master's commit log. It is `None` if there is
    /// no master, and `Some(None)` if the master does not respond.
    async fn health(&self, broker: BrokerAt, master: Option<Option<i64>>) -> BrokerHealth {
        let statistics = self.broker_runtime(&broker.address, None).await;
        let group = statistics.as_ref().ok().and_then(group_place);
        let peers =
            statistics.as_ref().ok().and_then(|statistics| statistics.get("groupPeers").cloned());
        // An invalid statistic is the problem of the row.
        let pair = statistics
            .as_ref()
            .ok()
            .and_then(|statistics| PairHealth::from_runtime_info(statistics).ok()?);
        let shared_machine = pair.and_then(|pair| pair.shared_machine);

        let (behind_bytes, problem) = match statistics {
            Err(error) => (None, Some(error.to_string())),
            Ok(statistics) if broker.is_master() => {
                (None, self.why_not_written(&broker, &statistics).await)
            }
            Ok(statistics) => match master {
                None => (None, Some("its master is not registered".to_owned())),
                Some(None) => (None, Some("its master does not answer".to_owned())),
                Some(Some(end)) => {
                    let stopped = why_not_replicating(&statistics);
                    let behind = self.behind(&broker, statistics, end).await;
                    let lag = (behind > 0).then(|| format!("{behind} bytes behind its master"));
                    (Some(behind), stopped.or(lag))
                }
            },
        };

        BrokerHealth {
            cluster: broker.cluster,
            broker_name: broker.name,
            broker_id: broker.id,
            address: broker.address,
            behind_bytes,
            group,
            problem,
            shared_machine,
            peers: peers.unwrap_or_default(),
        }
    }

    /// Returns the number of bytes that the slave lacks up to `end`. Waits at most [`STEP`] for the
    /// slave to receive them.
    async fn behind(&self, slave: &BrokerAt, statistics: Statistics, end: i64) -> i64 {
        let deadline = Instant::now() + STEP;
        let mut behind = end.saturating_sub(log_end(&statistics).unwrap_or_default());
        while behind > 0 && Instant::now() < deadline {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if let Ok(statistics) = self.broker_runtime(&slave.address, None).await {
                behind = end.saturating_sub(log_end(&statistics).unwrap_or_default());
            }
        }
        behind.max(0)
    }

    /// Returns why sends to `master` would fail, if they would.
    async fn why_not_written(&self, master: &BrokerAt, statistics: &Statistics) -> Option<String> {
        if let Some(problem) = self.why_full(master, statistics).await {
            return Some(problem);
        }

        // In controller mode, the statistics also have the state of the failover group.
        let members = group_place(statistics).map(|place| place.members).unwrap_or_default();
        match PairHealth::from_runtime_info(statistics).map(|pair| pair?.problem(&members)) {
            Ok(None) => {}
            Ok(Some(problem)) => return Some(problem),
            Err(error) => return Some(error.to_string()),
        }

        // Every broker has a topic with its own name.
        match self.for_auxiliary_query().topic_route(&TopicName::from(master.name.as_str())).await {
            Ok(route) if is_writable(&route, &master.name) => {
                let has_slave =
                    route.broker(&master.name).is_some_and(|broker| broker.broker_addrs.len() > 1);
                if has_slave || group_place(statistics).is_some() {
                    return None;
                }
                self.why_slave_is_needed(master).await
            }
            Ok(_) => Some("its topics are not writable".to_owned()),
            Err(error) => Some(format!("cannot check whether its topics are writable: {error}")),
        }
    }

    /// Checks the role of a master that has no slave.
    async fn why_slave_is_needed(&self, master: &BrokerAt) -> Option<String> {
        match self.settings_at(&master.address).await {
            Ok(settings) => (properties::value(&settings, "brokerRole") == Some("SYNC_MASTER"))
                .then(|| "it is a SYNC_MASTER without a slave, so sends fail".to_owned()),
            // An account can have the permission to read the statistics, but not the settings.
            Err(error) if error.is_refused() => None,
            Err(error) => Some(format!("cannot check whether it needs a slave: {error}")),
        }
    }

    /// Returns the problem if the used share of the disk has reached the limit of `master`.
    async fn why_full(&self, master: &BrokerAt, statistics: &Statistics) -> Option<String> {
        // A broker of rmq sets this key if so many bytes are free that the share does not count.
        if statistics.contains_key("diskSpaceAmple") {
            return None;
        }
        let percent = statistics.get("commitLogDiskRatio")?.parse::<f64>().ok()? * 100.0;
        let full = format!("its disk is {percent:.0} % full");

        if percent >= USUAL_DISK_LIMIT
            && self
                .abilities(&master.address)
                .await
                .is_ok_and(|server| server.kind == ServerKind::Apache5)
        {
            return Some(full);
        }

        match self.settings_at(&master.address).await {
            Ok(settings) => {
                let limit = properties::value(&settings, DISK_LIMIT);
                let limit = limit.and_then(|text| text.trim().parse().ok());
                (percent >= limit.unwrap_or(USUAL_DISK_LIMIT)).then_some(full)
            }
            // An account can have the permission to read the statistics, but not the settings.
            Err(error) => (percent >= USUAL_DISK_LIMIT)
                .then(|| format!("{full}, and its limit cannot be read: {error}")),
        }
    }
}

/// A slave that has stopped replicating can be ahead of its master, and then has no lag.
fn why_not_replicating(statistics: &Statistics) -> Option<String> {
    match HealthReport::from_runtime_info(statistics) {
        Ok(report) if report.has_stopped_replicating => {
            Some("it has stopped replicating: its log does not match the master's".to_owned())
        }
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    }
}

/// A row for each member that does not respond to `leader`. Its address is the one that the leader knows.
fn silent_members(leader: &BrokerHealth) -> Vec<BrokerHealth> {
    if leader.broker_id != MASTER_ID {
        return Vec::new();
    }
    let Some(group) = &leader.group else { return Vec::new() };

    let row = |member: &String| {
        let mut peers = leader.peers.split(';').filter_map(|peer| peer.split_once('-'));
        let address = peers.find(|(name, _)| name == member).map(|(_, address)| address);
        Some(BrokerHealth {
            broker_id: member.strip_prefix('n')?.parse::<i64>().ok()?.checked_add(1)?,
            address: address.unwrap_or_default().to_owned(),
            behind_bytes: None,
            group: Some(GroupPlace { member: member.clone(), silent: Vec::new(), ..group.clone() }),
            problem: Some(format!("{member} does not answer the leader of its group")),
            shared_machine: None,
            ..leader.clone()
        })
    };
    group.silent.iter().filter_map(row).collect()
}

fn is_writable(route: &TopicRouteData, broker: &BrokerName) -> bool {
    let mut of_broker = route.queue_datas.iter().filter(|queues| queues.broker_name == *broker);
    of_broker.any(|queues| queues.perm & PERM_WRITE != 0)
}
