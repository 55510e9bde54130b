//! The changes that give masters what they lack.

use std::collections::{BTreeMap, BTreeSet};

use super::object::{Kind, Object, Subject};
use super::{Master, Masters};
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::BrokerAt;
use crate::toolkit::apply::plan::{Action, Difference};
use rmq_protocol::bodies::growing::Readers;
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::names::{GroupName, QueueId};

/// Maximum number of names in a sentence.
const MAX_NAMES: usize = 10;

#[derive(Debug, Default)]
pub struct Plan {
    pub(super) parts: Vec<Part>,
    /// New order configurations by topic. They are stored last.
    pub(super) orders: BTreeMap<String, String>,
    /// A sentence for each thing that stays as it is.
    pub warnings: Vec<String>,
}

/// The changes of one master, in the order of their kinds.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) master: BrokerAt,
    pub(super) copies: Vec<BrokerAt>,
    pub(super) changes: Vec<ObjectChange>,
    /// Whether the master stops joining by itself after these changes.
    pub(super) ends_join: bool,
}

#[derive(Clone, Debug)]
pub(super) struct ObjectChange {
    pub(super) subject: Subject,
    pub(super) old: Option<Object>,
    /// `None` for a deletion.
    pub(super) new: Option<Object>,
    /// For a topic: the queues in which groups begin at the first message.
    pub(super) starts: BTreeMap<GroupName, Vec<QueueId>>,
    pub(super) modes: MissingModes,
}

/// The groups whose consume mode in a topic other masters remember, and this master does not.
#[derive(Clone, Debug, Default)]
pub(super) struct MissingModes {
    pub(super) broadcast: BTreeSet<GroupName>,
    pub(super) in_order: BTreeSet<GroupName>,
}

/// Which groups get an offset in the queues of a master in which they have none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Starting {
    AllGroups,
    /// The groups that the master gets now, and all groups in a topic that gets new queues.
    WhatIsNew,
}

/// Collects the changes of one master.
pub(super) struct Draft<'m> {
    pub(super) master: &'m Master,
    /// `None` deletes the object.
    wanted: BTreeMap<Subject, Option<Object>>,
}

impl<'m> Draft<'m> {
    pub(super) fn of(master: &'m Master) -> Self {
        Self { master, wanted: BTreeMap::new() }
    }

    /// Does nothing if the master has this version.
    pub(super) fn put(&mut self, subject: &Subject, new: &Object) {
        if self.master.get(subject).is_none_or(|old| !old.is_like(new)) {
            self.wanted.insert(subject.clone(), Some(new.clone()));
        }
    }

    pub(super) fn delete(&mut self, subject: &Subject) {
        self.wanted.insert(subject.clone(), None);
    }

    /// Adds the offsets with which no group skips a message on this master.
    pub(super) fn finish(mut self, masters: &Masters, starting: Starting) -> Part {
        self.drop_pop_without_topic();
        let master = self.master;

        let mut starts = BTreeMap::new();
        for topic in masters.readers.keys() {
            let subject = Kind::Topic.named(topic);
            let in_topic = self.starts_in(masters, &subject, starting);
            if !in_topic.is_empty() {
                // Offsets belong to the change of their topic, so an unchanged topic needs one too.
                let unchanged = || master.get(&subject).cloned();
                self.wanted.entry(subject.clone()).or_insert_with(unchanged);
                starts.insert(subject, in_topic);
            }
        }
        let mut modes = BTreeMap::new();
        // Only a master with the requests of a retirement is told the consume modes.
        if starting == Starting::AllGroups && master.can_release_messages {
            modes = self.missing_modes(masters);
        }
        for subject in modes.keys() {
            self.wanted.entry(subject.clone()).or_insert_with(|| master.get(subject).cloned());
        }
        let changes = self.wanted.into_iter().map(|(subject, new)| ObjectChange {
            old: master.get(&subject).cloned(),
            new,
            starts: starts.remove(&subject).unwrap_or_default(),
            modes: modes.remove(&subject).unwrap_or_default(),
            subject,
        });
        Part {
            master: master.at.clone(),
            copies: master.copies.clone(),
            changes: changes.collect(),
            ends_join: false,
        }
    }

    /// A broker refuses the POP mode for a topic that it lacks, and does not need it.
    fn drop_pop_without_topic(&mut self) {
        let master = self.master;
        let changed: BTreeSet<_> = self.wanted.keys().cloned().collect();
        self.wanted.retain(|subject, new| {
            let Some(Object::Group(group)) = new else { return true };
            let old = master.group(&subject.name);
            group.pop_topics.retain(|topic| {
                master.topic(topic).is_some()
                    || changed.contains(&Kind::Topic.named(topic))
                    || old.is_some_and(|old| old.pop_topics.contains(topic))
            });
            let new = Object::Group(group.clone());
            master.get(subject).is_none_or(|old| !old.is_like(&new))
        });
    }

    /// Without these modes, a later retirement would not know of a group that is offline until then.
    fn missing_modes(&self, masters: &Masters) -> BTreeMap<Subject, MissingModes> {
        let known = &self.master.modes;
        let mut missing = BTreeMap::<Subject, MissingModes>::new();
        for other in &masters.all {
            for (topic, group) in self.unknown_readers(&other.modes.broadcast, &known.broadcast) {
                missing.entry(topic).or_default().broadcast.insert(group);
            }
            for (topic, group) in self.unknown_readers(&other.modes.in_order, &known.in_order) {
                missing.entry(topic).or_default().in_order.insert(group);
            }
        }
        missing
    }

    /// The `readers` that are not `known`, as far as the master will have their topics and groups.
    fn unknown_readers(&self, readers: &Readers, known: &Readers) -> Vec<(Subject, GroupName)> {
        let will_have = |subject: &Subject| {
            self.master.get(subject).is_some() || self.wanted.contains_key(subject)
        };
        let mut unknown = Vec::new();
        for (topic, groups) in readers {
            let subject = Kind::Topic.named(topic);
            for group in groups {
                let is_known = known.get(topic).is_some_and(|known| known.contains(group));
                if !is_known && will_have(&subject) && will_have(&Kind::Group.named(group)) {
                    unknown.push((subject.clone(), group.clone()));
                }
            }
        }
        unknown
    }

    /// For each group that reads `topic` on any master, the queues on this master in which it needs
    /// a first offset. Skips the groups that this master neither has nor gets.
    fn starts_in(
        &self,
        masters: &Masters,
        topic: &Subject,
        starting: Starting,
    ) -> BTreeMap<GroupName, Vec<QueueId>> {
        let queues_of = |object: Option<&Object>| match object {
            Some(Object::Topic(topic)) => topic.read_queue_nums.min(MAX_QUEUES),
            _ => 0,
        };
        let before = queues_of(self.master.get(topic));
        let after = self.wanted.get(topic).map_or(before, |new| queues_of(new.as_ref()));

        let mut starts = BTreeMap::new();
        for group in masters.readers_of(&topic.name) {
            let first = match (self.master.group(group), starting) {
                (None, _) if !self.wanted.contains_key(&Kind::Group.named(group)) => continue,
                (Some(_), Starting::WhatIsNew) => before,
                _ => 0,
            };
            let known = self.master.committed.get(&(topic.name.as_str().into(), group.clone()));
            let mut ids = Vec::from_iter((first..after).map(QueueId));
            ids.retain(|id| known.is_none_or(|known| !known.contains_key(id)));
            if !ids.is_empty() {
                starts.insert(group.clone(), ids);
            }
        }
        starts
    }
}

impl ObjectChange {
    pub(super) fn changes_settings(&self) -> bool {
        match (&self.old, &self.new) {
            (Some(old), Some(new)) => !old.is_like(new),
            _ => true,
        }
    }

    /// Whether producers get new queues by this change.
    pub(super) fn opens_topic(&self) -> bool {
        let is_writable =
            |version: &Option<Object>| version.as_ref().is_some_and(Object::is_writable_topic);
        is_writable(&self.new) && !is_writable(&self.old)
    }

    fn difference(&self, master: &BrokerAt) -> Difference {
        let action = match (&self.old, &self.new) {
            (_, None) => Action::Delete,
            (None, _) => Action::Create,
            _ => Action::Change,
        };
        let described = self.new.as_ref().map(|new| new.describe_from(self.old.as_ref()));
        let mut settings = described.unwrap_or_default();
        if !self.starts.is_empty() {
            settings.push(format!("offsets for {}", listed(self.starts.keys())));
        }
        let MissingModes { broadcast, in_order } = &self.modes;
        if !broadcast.is_empty() || !in_order.is_empty() {
            settings.push(format!("reading modes of {}", listed(broadcast.union(in_order))));
        }
        Difference {
            action,
            kind: self.subject.kind.name(),
            name: self.subject.name.clone(),
            broker_name: Some(master.name.to_string()),
            settings,
        }
    }
}

impl Plan {
    /// One for each change, in the order in which [`Plan::carry_out`] reports them.
    pub fn differences(&self) -> Vec<Difference> {
        let mut differences = Vec::new();
        for Part { master, changes, .. } in &self.parts {
            differences.extend(changes.iter().map(|change| change.difference(master)));
        }
        differences.extend(self.orders.iter().map(|(topic, order)| Difference {
            action: Action::Change,
            kind: "kv",
            name: format!("{}/{topic}", ORDER_TOPIC_CONFIG),
            broker_name: None,
            settings: vec![order.clone()],
        }));
        differences
    }

    /// The topics in which producers get the queues of a further master.
    pub fn new_topics(&self) -> BTreeSet<&str> {
        let changes = self.parts.iter().flat_map(|part| &part.changes);
        let new = changes.filter(|change| change.opens_topic());
        let mut topics = BTreeSet::new();
        topics.extend(new.map(|change| change.subject.name.as_str()));
        topics
    }
}

/// Joins the first [`MAX_NAMES`] names with commas, and counts the rest.
pub fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
    let rest = names.len().saturating_sub(MAX_NAMES);
    names.truncate(MAX_NAMES);
    let shown = names.join(", ");
    if rest == 0 { shown } else { format!("{shown} and {rest} more") }
}
