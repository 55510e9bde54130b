//! The facts about a cluster that the rules check. Servers that did not respond are included with
//! their error.

use std::collections::{BTreeMap, BTreeSet};

use rmq_admin::groups::snapshot::GroupState;
use rmq_admin::messages::waiting::{Delay, Half};
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::Masters;
use rmq_admin::toolkit::masters::drift::Overdue;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::running_info::ConsumerRunningInfo;
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::pair::WaitingBroker;
use rmq_protocol::bodies::policy::PoliciesOnBroker;
use rmq_protocol::bodies::snapshots::{AbsentBroker, SharedName};
use rmq_protocol::bodies::stats::{ConsumeStats, QueueProgress};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{BrokerName, ClientId, GroupName, MessageQueue, TopicName};
use rmq_util::clock::TimestampMs;

/// State of a cluster.
#[derive(Debug, Default)]
pub struct ClusterFacts {
    /// The name servers, in the order given.
    pub name_servers: Vec<NameServer>,
    /// All brokers that any name server knows, sorted by cluster, name and id.
    pub brokers: Vec<Broker>,
    /// All consumer groups of users.
    pub groups: Vec<Group>,
    /// The progress, losses and members of each consumer group.
    pub group_states: BTreeMap<GroupName, GroupState>,
    pub policies: Vec<(BrokerAt, PoliciesOnBroker)>,
    /// Brokers that are gone without unregistering.
    pub vanished: Vec<AbsentBroker>,
    /// Brokers that have unregistered a moment ago.
    pub stopped: Vec<AbsentBroker>,
    /// Masters that have unregistered, however long ago.
    pub stopped_masters: Vec<AbsentBroker>,
    /// Brokers that are empty and about to be removed.
    pub retired: Vec<BrokerName>,
    /// Whether a name server remembers vanished, stopped and retired brokers. Apache's do not.
    pub is_remembered: bool,
    /// The number of masters that the context states.
    pub expected_masters: Option<usize>,
    /// Names that several running brokers use. They come from all name servers, so one can be repeated.
    pub shared_names: Vec<SharedName>,
    /// New brokers that have no group yet, by address.
    pub waiting: BTreeMap<String, WaitingBroker>,
    /// The masters that do not create consumer groups automatically, each with the groups that it has.
    pub closed_masters: Vec<(BrokerAt, BTreeSet<GroupName>)>,
    /// The masters of each cluster that has several masters, or whose only master has missed a change.
    pub clusters: Vec<Masters>,
    /// Changes that a master has missed and still lacks.
    pub overdue: Vec<Overdue>,
    /// When the certificates of the name servers expire, by address.
    pub certificates: Vec<(String, TimestampMs)>,
    /// The strangers that each name server has refused recently.
    pub refused_strangers: Vec<(String, Vec<String>)>,
    /// The active faults of each name server.
    pub active_faults: Vec<(String, Vec<String>)>,
    /// Why some facts could not be collected from servers that respond.
    pub gaps: BTreeSet<String>,
}

/// One name server.
#[derive(Clone, Debug)]
pub struct NameServer {
    /// `host:port` as given.
    pub address: String,
    /// What the name server knows, or why it did not respond.
    pub known: Result<NamesrvReport, Failure>,
}

/// What a name server knows.
#[derive(Clone, Debug, Default)]
pub struct NamesrvReport {
    /// Whether the address of the name server is a loopback address.
    pub is_here: bool,
    /// Brokers.
    pub brokers: BTreeSet<BrokerAt>,
    /// Topics.
    pub topics: BTreeSet<TopicName>,
    /// Brokers whose own topic is not writable according to this name server.
    pub unwritable: BTreeSet<BrokerName>,
}

/// One broker.
#[derive(Clone, Debug)]
pub struct Broker {
    /// Cluster, name, id and address.
    pub at: BrokerAt,
    /// What the broker returned, or why it did not respond.
    pub told: Result<BrokerReport, Failure>,
}

/// The report of a broker: what it returned. Data that it refused to return is empty.
#[derive(Clone, Debug, Default)]
pub struct BrokerReport {
    /// Runtime information (request code 28).
    pub figures: RuntimeInfo,
    /// Time of the request for `figures` and time of its response, on the local clock.
    pub asked: (TimestampMs, TimestampMs),
    /// Configuration (request code 26).
    pub config: BTreeMap<String, String>,
    /// Topics of users (request code 21), with retry and dead-letter topics. Only for masters.
    pub topics: BTreeMap<TopicName, TopicConfig>,
    /// Not collected; see [`Facts::groups`].
    pub groups: BTreeSet<GroupName>,
    /// Not collected; see [`Group::queues`].
    pub progress: BTreeMap<GroupName, Vec<ConsumeStats>>,
    /// Number of dead letters and of transactions that were discarded, by topic (request code 202).
    pub stranded: BTreeMap<TopicName, i64>,
    /// The half message that the broker checks next.
    pub half: Option<Half>,
    /// Delay levels with messages that are not delivered yet.
    pub delays: Vec<Delay>,
    /// For a slave: the ends of both logs, if they differ.
    pub replica: Option<Replica>,
}

/// Runtime information with Apache's names as keys.
#[derive(Clone, Debug, Default)]
pub struct RuntimeInfo(pub BTreeMap<String, String>);

/// Ends of the commit logs of a master and its slave, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// End of the master's log.
    pub master: i64,
    /// End of the slave's log.
    pub slave: i64,
}

/// One consumer group.
#[derive(Clone, Debug)]
pub struct Group {
    /// Name of the group.
    pub group: GroupName,
    /// The members that a broker knows (request code 203), or `None` if no member is online.
    pub online: Option<ConsumerConnection>,
    /// Running information of the members (request code 307). Empty if the data of the brokers is enough.
    pub members: BTreeMap<ClientId, Result<ConsumerRunningInfo, Failure>>,
    /// Offsets in each queue, over all brokers.
    pub queues: BTreeMap<MessageQueue, QueueProgress>,
}

impl RuntimeInfo {
    /// Returns the value of `key` as a number.
    pub fn number(&self, key: &str) -> Option<i64> {
        self.0.get(key)?.trim().parse().ok()
    }

    /// Returns the value of `key` as a ratio from 0 to 1, or `None` if the broker does not know it.
    pub fn ratio(&self, key: &str) -> Option<f64> {
        let ratio: f64 = self.0.get(key)?.trim().parse().ok()?;
        if ratio >= 0.0 { Some(ratio) } else { None }
    }

    /// The used share of a disk; `None` while the broker judges the disk by its free bytes instead.
    pub(super) fn disk_use(&self, key: &str) -> Option<f64> {
        if self.number("diskSpaceAmple").is_some() {
            return None;
        }
        self.ratio(key)
    }

    /// Returns the time on the broker's clock, accurate to one second. It is the start time plus
    /// the running time, which the broker returns in whole seconds (Apache's `StoreStatsService`).
    pub fn clock(&self) -> Option<TimestampMs> {
        const UNITS_S: [i64; 4] = [86_400, 3600, 60, 1];
        let started = self.number("bootTimestamp")?;
        let text = self.0.get("runtime")?;
        let number = |part: &str| -> Option<i64> {
            // After a step of its clock, the running time of Apache can be negative.
            let digits: String = part.chars().filter(|c| c.is_ascii_digit() || *c == '-').collect();
            digits.parse().ok()
        };
        let parts: Vec<i64> = text.split(", ").filter_map(number).collect();
        if parts.len() != UNITS_S.len() {
            return None;
        }

        let seconds = parts.iter().zip(UNITS_S).try_fold(0_i64, |sum, (count, unit)| {
            count.checked_mul(unit).and_then(|part| sum.checked_add(part))
        })?;
        seconds.checked_mul(1000).and_then(|ms| started.checked_add(ms)).map(TimestampMs)
    }
}

impl BrokerReport {
    /// Returns the setting `key` as a number, or `default` if the broker did not return it.
    pub fn setting(&self, key: &str, default: i64) -> i64 {
        self.config.get(key).and_then(|text| text.trim().parse().ok()).unwrap_or(default)
    }

    /// Whether the setting `key` has this value.
    pub fn is_set(&self, key: &str, value: &str) -> bool {
        self.config.get(key).is_some_and(|text| text == value)
    }
}

impl Broker {
    /// Whether the broker is a master.
    pub fn is_master(&self) -> bool {
        self.at.is_master()
    }

    /// `broker-a` for a master, `broker-a:1` for a slave.
    pub fn label(&self) -> String {
        if self.is_master() {
            self.at.name.to_string()
        } else {
            format!("{}:{}", self.at.name, self.at.id)
        }
    }
}

impl ClusterFacts {
    /// The brokers that responded, with what they returned.
    pub fn reports(&self) -> impl Iterator<Item = (&Broker, &BrokerReport)> {
        self.brokers.iter().filter_map(|broker| Some((broker, broker.told.as_ref().ok()?)))
    }

    /// The masters that responded, with what they returned.
    pub fn masters(&self) -> impl Iterator<Item = (&Broker, &BrokerReport)> {
        self.reports().filter(|(broker, _)| broker.is_master())
    }

    /// The brokers that responded, with their health. An unreadable report is a gap ([`ClusterFacts::gaps`]).
    pub(super) fn health(&self) -> impl Iterator<Item = (&Broker, HealthReport)> {
        self.reports().filter_map(|(broker, report)| {
            Some((broker, HealthReport::from_runtime_info(&report.figures.0).ok()?))
        })
    }

    /// Whether the broker or name server at `address` did not respond.
    pub(super) fn has_failed(&self, address: &str) -> bool {
        let is_broker = |broker: &Broker| broker.at.address == address && broker.told.is_err();
        let is_name_server =
            |server: &NameServer| server.address == address && server.known.is_err();
        self.brokers.iter().any(is_broker) || self.name_servers.iter().any(is_name_server)
    }

    /// The name servers that responded.
    pub fn known(&self) -> impl Iterator<Item = (&str, &NamesrvReport)> {
        let servers = self.name_servers.iter();
        servers.filter_map(|server| Some((server.address.as_str(), server.known.as_ref().ok()?)))
    }

    /// Returns the numbers of name servers, brokers, topics and groups.
    pub(super) fn counts(&self) -> [usize; 4] {
        let topics: BTreeSet<&TopicName> =
            self.masters().flat_map(|(_, report)| report.topics.keys()).collect();
        [self.name_servers.len(), self.brokers.len(), topics.len(), self.groups.len()]
    }
}
