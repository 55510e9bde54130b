//! Compares the masters of a cluster, and gives each what it lacks (`docs/scaling.md`).
//!
//! Each master has its own topics, consumer groups and rights. [`Masters`] is a snapshot of them.
//! `drift.rs` finds the differences, and `source.rs` decides which master is right. `join.rs` and
//! `align.rs` turn that into a [`plan::Plan`]. `opening.rs` keeps producers away from new queues
//! until consumers read them. The only state is in the name servers: records of the changes that a
//! master has missed (`missed.rs`).

pub mod added_queues;
pub mod align;
mod consumers;
pub mod drift;
pub mod join;
pub mod missed;
pub mod object;
pub mod opening;
pub mod plan;
mod reading;
pub(super) mod requests;
mod source;
pub mod wait;

use std::collections::{BTreeMap, BTreeSet};

use self::missed::{Event, Missed, MissedChanges};
use self::object::{Kind, NO_LIMITS, Object, Subject};
use super::transfer::tables::Committed;
use crate::servers::BrokerAt;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::growing::{GroupModes, Readers, TopicAge};
use rmq_protocol::bodies::policy::kept_by_name;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig};
use rmq_protocol::names::{BrokerName, GroupName, TopicName};

/// What [`Masters::read`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Topics, consumer groups and limits.
    Settings,
    /// Also accounts and users, with their secrets.
    WithRights,
}

/// The masters of one cluster, sorted by name.
#[derive(Debug, Default)]
pub struct Masters {
    pub all: Vec<Master>,
    /// The changes that these masters have missed, the oldest first.
    pub notes: Vec<MissedChanges>,
    /// The combined event that each master has missed for each object.
    missed: BTreeMap<BrokerName, BTreeMap<Subject, Event>>,
    /// The groups that have offsets in each topic, on any master.
    readers: Readers,
    /// The order configuration of the name servers, by topic.
    orders: BTreeMap<String, String>,
    /// The topics that an absent master is known to lack, although it has not missed their creation.
    lacked_by_absent: BTreeSet<Subject>,
}

#[derive(Debug)]
pub struct Master {
    pub at: BrokerAt,
    /// Its slaves or followers. Each node has its own accounts.
    pub(crate) copies: Vec<BrokerAt>,
    /// The configuration of the broker.
    pub config: BTreeMap<String, String>,
    /// Without the topics of the system, and without retry and dead-letter topics.
    pub objects: BTreeMap<Subject, Object>,
    /// Its retry and dead-letter topics.
    pub(crate) group_topics: BTreeMap<TopicName, TopicConfig>,
    /// The kinds of object that the broker can have and that were read.
    pub kinds: BTreeSet<Kind>,
    pub committed: Committed,
    /// Number of stored messages by topic. Empty for a broker of Apache.
    pub stored: BTreeMap<TopicName, i64>,
    /// Topics in which a consumer has locked a queue. Empty for a broker of Apache.
    pub(crate) locked: BTreeSet<TopicName>,
    /// Empty for a broker of Apache.
    pub(crate) modes: GroupModes,
    /// Empty for a broker of Apache.
    pub(crate) ages: BTreeMap<TopicName, TopicAge>,
    /// Static topics of Apache 5, whose queues are assigned to brokers by a table of their own.
    pub(crate) mapped: BTreeSet<TopicName>,
    /// Whether the broker is new, and is fetching the settings of the others (`autoJoinCluster`).
    pub(crate) is_joining: bool,
    /// Whether the master has the requests with which a retirement moves messages.
    pub(crate) can_release_messages: bool,
}

impl Master {
    pub fn name(&self) -> &BrokerName {
        &self.at.name
    }

    /// Every account has limits, which may be empty.
    pub(crate) fn get(&self, subject: &Subject) -> Option<&Object> {
        let has_limits = subject.kind == Kind::AccountLimits && self.kinds.contains(&subject.kind);
        match self.objects.get(subject) {
            None if has_limits => Some(&NO_LIMITS),
            found => found,
        }
    }

    pub fn topic(&self, name: &str) -> Option<&TopicConfig> {
        match self.objects.get(&Kind::Topic.named(name)) {
            Some(Object::Topic(topic)) => Some(topic),
            _ => None,
        }
    }

    pub fn group(&self, name: &str) -> Option<&SubscriptionGroupConfig> {
        match self.objects.get(&Kind::Group.named(name)) {
            Some(Object::Group(group)) => Some(group),
            _ => None,
        }
    }

    pub(crate) fn is_set(&self, key: &str, value: &str) -> bool {
        self.config.get(key).is_some_and(|actual| actual == value)
    }

    /// Whether producers are meant to use the broker. A drained one is read-only.
    pub fn is_writable(&self) -> bool {
        let bits = self.config.get("brokerPermission").and_then(|bits| bits.parse::<i32>().ok());
        bits.is_none_or(|bits| bits & PERM_WRITE != 0)
    }

    /// Whether `subject` is in the state in which a join leaves it until consumers read it: empty,
    /// and like `wanted` except that it is read-only.
    fn has_yet_to_open(&self, subject: &Subject, wanted: &Object) -> bool {
        let Some(current) = self.get(subject) else { return false };
        let is_empty = self.stored.get(subject.name.as_str()).is_none_or(|count| *count == 0);
        is_empty && wanted.is_writable_topic() && current.is_like(&wanted.read_only())
    }

    fn has_topics(&self) -> bool {
        self.objects.last_key_value().is_some_and(|(subject, _)| subject.kind == Kind::Topic)
    }
}

impl Masters {
    /// Builds the snapshot. `notes` must have the oldest record first, because the events that a
    /// master has missed for one object are combined in that order.
    pub fn new(
        all: Vec<Master>,
        notes: Vec<MissedChanges>,
        orders: BTreeMap<String, String>,
    ) -> Self {
        let mut readers = Readers::new();
        for master in &all {
            for (topic, group) in master.committed.keys() {
                // A deleted group can have left its offsets behind.
                if master.group(group).is_some() {
                    readers.entry(topic.clone()).or_default().insert(group.clone());
                }
            }
        }

        let mut missed = BTreeMap::<_, BTreeMap<_, Event>>::new();
        for MissedChanges { broker, changes, .. } in &notes {
            for change in changes {
                if let Missed::Object { subject, event } = change {
                    let of_master = missed.entry(broker.clone()).or_default();
                    let sum = of_master.entry(subject.clone()).or_insert(*event);
                    *sum = sum.followed_by(*event);
                }
            }
        }
        Self { all, notes, missed, readers, orders, lacked_by_absent: BTreeSet::new() }
    }

    pub fn named(&self, name: &BrokerName) -> Result<&Master> {
        let found = self.all.iter().find(|master| master.name() == name);
        found.ok_or_else(|| ClientError::NoBroker { broker: name.clone() })
    }

    /// The objects that any master has.
    fn subjects(&self) -> BTreeSet<&Subject> {
        let mut subjects = BTreeSet::new();
        subjects.extend(self.all.iter().flat_map(|master| master.objects.keys()));
        subjects
    }

    pub fn readers_of(&self, topic: &str) -> impl Iterator<Item = &GroupName> + use<'_> {
        self.readers.get(topic).into_iter().flatten()
    }

    /// The groups that have read `topic` in broadcast mode, on any master.
    pub fn broadcasters_of(&self, topic: &str) -> BTreeSet<&GroupName> {
        self.all.iter().filter_map(|master| master.modes.broadcast.get(topic)).flatten().collect()
    }

    /// The topics in which each group has offsets, or which its mark names.
    fn topics_by_group(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut topics = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (topic, groups) in &self.readers {
            for group in groups {
                topics.entry(group).or_default().insert(topic);
            }
        }
        for object in self.all.iter().flat_map(|master| master.objects.values()) {
            if let Object::Group(group) = object {
                let kept = kept_by_name(&group.attributes);
                topics.entry(&group.group_name).or_default().extend(kept);
            }
        }
        topics
    }

    /// Whether anything shows that the order of the messages in `topic` matters.
    pub fn is_ordered(&self, topic: &str) -> bool {
        let is_ordered_on = |master: &Master| {
            let reads_in_order = |group: &GroupName| {
                master.group(group).is_some_and(|group| group.consume_message_orderly)
            };
            master.locked.contains(topic) || self.readers_of(topic).any(reads_in_order)
        };
        self.has_ordered_messages(topic) || self.all.iter().any(is_ordered_on)
    }

    /// Whether the settings of `topic` show that its producers send in order.
    pub(crate) fn has_ordered_messages(&self, topic: &str) -> bool {
        let mut settings = self.all.iter().filter_map(|master| master.topic(topic));
        self.orders.contains_key(topic) || settings.any(TopicConfig::has_ordered_messages)
    }

    /// How `subject` has changed while `master` was absent.
    fn missed_by(&self, master: &Master, subject: &Subject) -> Option<Event> {
        self.missed.get(master.name())?.get(subject).copied()
    }
}

/// Keeps only the preferred `masters`. If none is preferred, keeps all.
pub(super) fn prefer(masters: &mut Vec<&Master>, is_preferred: &dyn Fn(&Master) -> bool) {
    if masters.iter().any(|master| is_preferred(master)) {
        masters.retain(|master| is_preferred(master));
    }
}

#[cfg(test)]
mod tests;
