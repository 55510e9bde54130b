//! Remembers the brokers that have left the routes, so that a cluster without them does not look complete.
//!
//! All masters, vanished brokers and retired names are saved next to the key-value configuration.
//! A broker has *stopped* if it has unregistered, and *vanished* if it has left without doing so.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use super::routes::Routes;
use super::shared_queues::SharedQueues;
use crate::config::keys::NamesrvConfig;
use parking_lot::Mutex;
use rmq_protocol::bodies::absence::{Absence, AbsentMaster};
use rmq_protocol::name_rules::hides_messages;
use serde::{Deserialize, Serialize};

use crate::routes::Registration;
use rmq_protocol::bodies::route::{ClusterInfo, MASTER_ID};
use rmq_protocol::bodies::snapshots::AbsentBroker;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfigTable};
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::text::versioned;

/// Maximum number of brokers in each list.
const MAX_BROKERS: usize = 1000;
/// Maximum number of topics remembered for all absent masters together. A master whose topics do
/// not fit is assumed to have every topic.
/// The limit bounds the memory that a name server keeps after its brokers have left.
const MAX_TOPICS: usize = 5_000;
/// How long a broker that has unregistered counts as restarting.
const RESTART_MS: i64 = 60_000;
/// How long a broker still counts as restarting after it has registered again.
const CATCH_UP_MS: i64 = 10_000;

/// How a broker has left the routes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Leaving {
    /// The broker has unregistered.
    Stopped,
    /// The broker's connection has closed, or its registration has expired.
    Vanished,
}

/// The lists that are saved in the file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Saved {
    vanished: Vec<AbsentBroker>,
    /// Masters that have unregistered. They miss the changes of operators until they return.
    #[serde(default)]
    stopped_masters: Vec<AbsentBroker>,
    /// Names of empty brokers that are about to be removed.
    #[serde(default)]
    retired: Vec<BrokerName>,
    /// Every master that has registered and is not forgotten, in the form in which its absence is reported.
    #[serde(default)]
    masters: BTreeMap<BrokerName, AbsentMaster>,
    #[serde(default, skip_serializing_if = "SharedQueues::is_empty")]
    shared_queues: SharedQueues,
}

impl Saved {
    /// Adds the masters that a file of version 0.1.2 has only in the other lists.
    fn complete_masters(&mut self) {
        let stopped = self.stopped_masters.iter().map(|node| node.as_master(Absence::Stopped));
        let vanished = self.vanished.iter().filter(|node| node.id == MASTER_ID);
        for master in stopped.chain(vanished.map(|node| node.as_master(Absence::Vanished))) {
            self.masters.entry(master.name.clone()).or_insert(master);
        }
    }

    fn record_registered_master(&mut self, who: &Registration) {
        if self.masters.len() >= MAX_BROKERS && !self.masters.contains_key(&who.broker) {
            return;
        }
        let master = self.masters.entry(who.broker.clone()).or_default();
        *master = AbsentMaster {
            cluster: who.cluster.clone(),
            name: who.broker.clone(),
            address: who.address.clone(),
            why: Absence::NotRegistered,
            is_drained: master.is_drained,
            topics: None,
        };
    }

    fn record_reason(&mut self, name: &BrokerName, why: Absence) {
        if let Some(master) = self.masters.get_mut(name) {
            master.why = why;
        }
    }

    fn record_stopped_master(&mut self, master: AbsentBroker) {
        self.record_reason(&master.name, Absence::Stopped);
        let is_known = self.stopped_masters.iter().any(|known| known.name == master.name);
        if !is_known && self.stopped_masters.len() < MAX_BROKERS {
            self.stopped_masters.push(AbsentBroker { id: MASTER_ID, ..master });
        }
    }
}

#[derive(Debug, Default)]
pub struct Absences {
    /// `None` for a name server without a fixed port.
    file: Option<PathBuf>,
    /// Whether the file was unreadable at the start. The list is then incomplete, which the doctor reports.
    pub has_forgotten: bool,
    current: Mutex<Saved>,
    /// The content of the file. Locked during a save.
    saved: Mutex<Saved>,
    /// Brokers that have unregistered, each with the time until which it counts as restarting.
    stopped: Mutex<Vec<(AbsentBroker, TimestampMs)>>,
}

impl Absences {
    /// Loads the saved lists. An unreadable file does not stop the start, because clients need the
    /// name server more than operators need the lists.
    pub fn load(config: &NamesrvConfig) -> Self {
        let port = config.listen_port;
        // The name has the port, so that name servers with the same folder have separate files.
        let file = match port {
            0 => None,
            _ => Some(config.kv_config_path.with_file_name(format!("vanished-{port}.json"))),
        };
        let loaded = file.as_ref().map_or(Ok(None), |file| versioned::load::<Saved>(file));

        let has_forgotten = loaded.is_err();
        let mut saved = match loaded {
            Ok(Some(saved)) => saved,
            Ok(None) => Saved::default(),
            Err(error) => {
                tracing::error!(%error, "the brokers that had vanished are forgotten");
                Saved::default()
            }
        };

        saved.complete_masters();
        Self {
            file,
            has_forgotten,
            current: saved.clone().into(),
            saved: saved.into(),
            stopped: Mutex::default(),
        }
    }

    /// Records the brokers that are in `before`, but not in `after`.
    pub fn record_departures(
        &self,
        how: Leaving,
        before: &ClusterInfo,
        after: &ClusterInfo,
        now: TimestampMs,
    ) {
        let mut current = self.current.lock();
        let mut stopped = self.stopped.lock();
        stopped.retain(|(_, until)| *until > now);

        for (name, data) in &before.broker_addr_table {
            if current.retired.contains(name) {
                continue;
            }
            let remaining = after.broker_addr_table.get(name);
            let has_left = |id| remaining.is_none_or(|data| !data.broker_addrs.contains_key(id));
            for (id, address) in data.broker_addrs.iter().filter(|(id, _)| has_left(id)) {
                let absent = AbsentBroker {
                    cluster: data.cluster.clone(),
                    name: name.clone(),
                    id: *id,
                    address: address.clone(),
                    since: now,
                };
                // The last member of a failover group leaves as a follower.
                let is_last = remaining.is_none();
                if *id == MASTER_ID || is_last {
                    match how {
                        Leaving::Stopped => current.record_stopped_master(absent.clone()),
                        Leaving::Vanished => current.record_reason(name, Absence::Vanished),
                    }
                }

                if how == Leaving::Vanished && current.vanished.len() < MAX_BROKERS {
                    tracing::warn!(
                        broker = absent.label(),
                        address,
                        "a broker has vanished without unregistering"
                    );
                    stopped.retain(|(other, _)| other.name != *name);
                    current.vanished.push(absent);
                } else if how == Leaving::Stopped && stopped.len() < MAX_BROKERS {
                    stopped.push((absent, TimestampMs(now.0 + RESTART_MS)));
                }
            }
        }
    }

    /// Remembers the topics of brokers whose last node has left the routes.
    pub fn record_topics(&self, by_broker: BTreeMap<BrokerName, BTreeSet<TopicName>>) {
        let masters = &mut self.current.lock().masters;
        let remembered = masters.values().filter_map(|master| master.topics.as_ref());
        let mut budget = MAX_TOPICS.saturating_sub(remembered.map(BTreeSet::len).sum());
        for (name, topics) in by_broker {
            if let Some(master) = masters.get_mut(&name)
                && topics.len() <= budget
            {
                budget -= topics.len();
                master.topics = Some(topics);
            }
        }
    }

    /// Remembers the queues of the brokers in `routes`, for the time in which they are absent.
    pub fn record_queues(&self, routes: &Routes) {
        let Saved { shared_queues, retired, .. } = &mut *self.current.lock();
        shared_queues.record(routes);
        retired.iter().for_each(|name| shared_queues.forget_broker(name));
    }

    /// The writable queues of `topic` that its route lacks, because their brokers are away or wiped.
    pub fn absent_queues(&self, routes: &Routes, topic: &str) -> BTreeMap<BrokerName, Option<i32>> {
        let mut absent = self.current.lock().shared_queues.absent_from(routes, topic);
        for queues in routes.queues_of(topic) {
            if queues.perm & PERM_WRITE == 0 && routes.is_wiped(&queues.broker_name, topic) {
                absent.insert(queues.broker_name.clone(), Some(queues.write_queue_nums));
            }
        }
        absent
    }

    pub fn forget_topic(&self, topic: &str, cluster: Option<&str>) {
        self.current.lock().shared_queues.forget_topic(topic, cluster);
    }

    /// Returns the masters that are missing from `routes`. With a `topic`, returns only the masters
    /// that may have this topic, and leaves out their lists of topics.
    pub fn absent_masters(&self, routes: &Routes, topic: Option<&str>) -> Vec<AbsentMaster> {
        let current = self.current.lock();
        let mut absent = Vec::new();
        for master in current.masters.values() {
            if routes.members_of(&master.name).contains_key(&MASTER_ID)
                || current.retired.contains(&master.name)
            {
                continue;
            }

            let Some(topic) = topic else {
                absent.push(master.clone());
                continue;
            };
            let may_have_topic = match &master.topics {
                Some(topics) => topics.contains(topic),
                // Each broker has a topic with its own name. If the routes lack that topic, they
                // know nothing about the master's topics.
                // While a slave is left, the routes keep the topics of its master.
                None => {
                    routes.has_topic(&master.name, topic)
                        || !routes.has_topic(&master.name, &master.name)
                }
            };
            // Any master can have timer, delayed or half messages in an internal topic.
            if may_have_topic || hides_messages(topic) {
                absent.push(AbsentMaster { topics: None, ..master.clone() });
            }
        }
        absent
    }

    pub fn is_drained(&self, name: &BrokerName) -> bool {
        self.current.lock().masters.get(name).is_some_and(|master| master.is_drained)
    }

    pub fn set_drained(&self, name: &BrokerName, is_drained: bool) {
        if let Some(master) = self.current.lock().masters.get_mut(name) {
            master.is_drained = is_drained;
        }
    }

    /// Records that the broker `who` has registered, so it is no longer absent.
    pub fn record_registration(&self, who: &Registration, now: TimestampMs) {
        let mut current = self.current.lock();
        current.vanished.retain(|absent| !absent.is_replaced_by(&who.broker, who.id, &who.address));
        if who.id == MASTER_ID {
            current.stopped_masters.retain(|absent| absent.name != who.broker);
            current.record_registered_master(who);
        }
        drop(current);

        for (_, until) in
            self.stopped.lock().iter_mut().filter(|(absent, _)| absent.address == who.address)
        {
            *until = TimestampMs(until.0.min(now.0 + CATCH_UP_MS));
        }
    }

    /// Forgets the masters whose address and store now belong to `who`, and returns their names.
    ///
    /// Each broker adds a topic with its own name to its store, so `topics` show the names under which
    /// the store has run.
    pub(super) fn forget_former_names(
        &self,
        who: &Registration,
        topics: &TopicConfigTable,
    ) -> Vec<BrokerName> {
        if who.id != MASTER_ID {
            return Vec::new();
        }
        let is_former = |master: &&AbsentMaster| {
            master.address == who.address
                && master.name != who.broker
                && topics.topic_config_table.contains_key(master.name.as_str())
        };
        let current = self.current.lock();
        let former = current.masters.values().filter(is_former);
        let names = Vec::from_iter(former.map(|master| master.name.clone()));
        drop(current);

        names.iter().for_each(|name| self.forget(name));
        names
    }

    /// Records that the broker at `address` has unregistered. If its connection closed first, the
    /// broker was counted as vanished, which this corrects.
    pub fn unregistered(&self, address: &str) {
        let mut current = self.current.lock();
        let stopped =
            Vec::from_iter(current.vanished.extract_if(.., |node| node.address == address));
        for master in stopped.into_iter().filter(|node| node.id == MASTER_ID) {
            current.record_stopped_master(master);
        }
    }

    /// Forgets the broker with this [`AbsentBroker::label`].
    pub fn forget(&self, label: &str) {
        let mut current = self.current.lock();
        current.vanished.retain(|absent| absent.label() != label);
        current.stopped_masters.retain(|absent| absent.label() != label);
        current.masters.remove(label);
        current.shared_queues.forget_broker(label);
    }

    /// Sets whether the nodes called `name` can leave without being remembered.
    pub fn set_retired(&self, name: &BrokerName, is_retired: bool) {
        let retired = &mut self.current.lock().retired;
        retired.retain(|known| known != name);
        if is_retired {
            retired.truncate(MAX_BROKERS - 1);
            retired.insert(0, name.clone());
        }
    }

    pub fn is_retired(&self, name: &BrokerName) -> bool {
        self.current.lock().retired.contains(name)
    }

    pub fn retired(&self) -> Vec<BrokerName> {
        self.current.lock().retired.clone()
    }

    pub fn stopped_masters(&self) -> Vec<AbsentBroker> {
        self.current.lock().stopped_masters.clone()
    }

    /// The brokers that have vanished, and those that may be restarting.
    pub fn vanished_and_restarting(
        &self,
        now: TimestampMs,
    ) -> (Vec<AbsentBroker>, Vec<AbsentBroker>) {
        let vanished = self.current.lock().vanished.clone();
        let stopped = self.stopped.lock().clone();
        let restarting = stopped.into_iter().filter(|(_, until)| *until > now);
        (vanished, restarting.map(|(absent, _)| absent).collect())
    }

    /// Whether there are unsaved changes. Returns `false` while a save is running.
    pub fn is_unsaved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved != *self.current.lock())
    }

    /// Writes the lists to the file if they have changed. Blocks the thread.
    pub fn save(&self) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let current = self.current.lock().clone();
        if current != *saved
            && let Some(file) = &self.file
        {
            versioned::save_large(file, &current)?;
        }
        *saved = current;
        Ok(())
    }

    pub fn save_or_warn(&self) {
        self.save()
            .unwrap_or_else(|error| tracing::warn!(%error, "the vanished brokers are not saved"));
    }
}
