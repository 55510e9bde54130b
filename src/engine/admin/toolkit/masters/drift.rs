//! Finds the differences between the masters of a cluster. A topic that only some of them have is no
//! difference, because users place topics on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::missed::{Event, Missed, Purge};
use super::object::{Kind, Object, POP_TOPICS, Subject};
use super::{Master, Masters};
use crate::Admin;
use rmq_client::error::{Result, none_if_unsupported};
use rmq_protocol::bodies::topic_config::PERM_READ;
use rmq_protocol::names::{BrokerName, GroupName};

/// A master, and its version of an object.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'m> {
    pub master: &'m Master,
    pub(crate) object: &'m Object,
}

/// An object in which masters differ.
#[derive(Debug)]
pub struct Drift<'m> {
    pub subject: &'m Subject,
    /// Not empty.
    pub holders: Vec<Holder<'m>>,
    /// The masters that need the object and lack it.
    pub lacking: Vec<&'m Master>,
    /// The settings in which the holders differ.
    pub keys: BTreeSet<String>,
    /// The masters that were absent when the object was changed.
    pub missed_by: Vec<&'m Master>,
    /// Whether all holders were absent when the object was deleted.
    pub is_deleted: bool,
}

/// A consumer group that cannot read its messages on a master.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal<'m> {
    pub group: &'m GroupName,
    pub master: &'m BrokerName,
}

/// A missed change that is not about an object, and that a master has not caught up with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overdue {
    pub broker: BrokerName,
    pub change: Missed,
}

impl fmt::Display for Overdue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has missed ", self.broker)?;
        match &self.change {
            Missed::Object { subject, .. } => write!(f, "a change of {subject}"),
            Missed::Purge(purge) => write!(f, "a purge of {}", purge.topic),
            Missed::Offsets { group, topic } => write!(f, "new offsets of {group} in {topic}"),
            Missed::Setting(key) => write!(f, "a new value of {key}"),
        }
    }
}

impl Drift<'_> {
    /// The values of a setting: `broker-a=4, broker-b=8`.
    pub fn values(&self, key: &str) -> String {
        let value =
            |holder: &Holder<'_>| format!("{}={}", holder.master.name(), holder.object.value(key));
        Vec::from_iter(self.holders.iter().map(value)).join(", ")
    }

    pub fn was_missed_by(&self, master: &Master) -> bool {
        self.missed_by.iter().any(|other| other.name() == master.name())
    }
}

pub(super) fn holders_of<'m>(masters: &[&'m Master], subject: &Subject) -> Vec<Holder<'m>> {
    let holder = |master: &&'m Master| Some(Holder { master, object: master.get(subject)? });
    masters.iter().filter_map(holder).collect()
}

/// Whether `group` has the same consume mode on all `holders` that have the topic.
fn agree_on_pop(holders: &[Holder<'_>], group: &str) -> bool {
    let groups = holders.iter().filter_map(|holder| holder.master.group(group));
    groups.flat_map(|settings| &settings.pop_topics).all(|topic| {
        let pops = |master: &Master| {
            master.group(group).is_some_and(|config| config.pop_topics.contains(topic))
        };
        holders.iter().all(|holder| holder.master.topic(topic).is_none() || pops(holder.master))
    })
}

impl Masters {
    /// The differences between the masters that are not joining.
    pub fn drifts(&self) -> Vec<Drift<'_>> {
        self.drifts_among(&Vec::from_iter(self.all.iter().filter(|master| !master.is_joining)))
    }

    pub(super) fn drifts_among<'m>(&'m self, masters: &[&'m Master]) -> Vec<Drift<'m>> {
        let topics_by_group = self.topics_by_group();
        let subjects = self.subjects().into_iter();
        subjects.filter_map(|subject| self.drift(masters, subject, &topics_by_group)).collect()
    }

    /// How `masters` differ in `subject`. `None` if none has the object, or if the holders agree,
    /// no other master needs the object, and not all holders have missed its deletion.
    fn drift<'m>(
        &self,
        masters: &[&'m Master],
        subject: &'m Subject,
        topics_by_group: &BTreeMap<&str, BTreeSet<&str>>,
    ) -> Option<Drift<'m>> {
        let holders = holders_of(masters, subject);
        let (first, others) = holders.split_first()?;
        let mut keys = BTreeSet::new();
        for other in others.iter().filter(|other| !other.object.is_like(first.object)) {
            keys.extend(other.object.differences(first.object));
        }
        // A master that lacks a topic cannot have the POP mode for it. That is no difference.
        if keys.contains(POP_TOPICS) && agree_on_pop(&holders, &subject.name) {
            keys.remove(POP_TOPICS);
        }
        let event = |master: &Master| self.missed_by(master, subject);
        let is_deleted = holders.iter().all(|holder| event(holder.master) == Some(Event::Deleted));

        let needs_object = |master: &Master| match subject.kind {
            _ if is_deleted || !master.kinds.contains(&subject.kind) => false,
            _ if event(master) == Some(Event::Created) => true,
            Kind::Topic => false,
            Kind::Group => {
                let mut topics = topics_by_group.get(&*subject.name).into_iter().flatten();
                // Other brokers create a group by themselves, with the default settings.
                let would_differ = !keys.is_empty() || !first.object.is_default_group();
                (master.refuses_new_groups() || would_differ)
                    && topics.any(|topic| master.serves(topic))
            }
            Kind::Account | Kind::WhiteList | Kind::User | Kind::AccountLimits => true,
        };

        let mut lacking = masters.to_vec();
        lacking.retain(|master| master.get(subject).is_none() && needs_object(master));
        if keys.is_empty() && lacking.is_empty() && !is_deleted {
            return None;
        }

        let mut missed_by = lacking.clone();
        missed_by.extend(holders.iter().map(|holder| holder.master));
        missed_by.retain(|master| event(master).is_some());
        Some(Drift { subject, holders, lacking, keys, missed_by, is_deleted })
    }

    /// The groups that have offsets in a topic, and that another master with this topic would refuse.
    pub fn refusals(&self) -> Vec<Refusal<'_>> {
        let mut refusals = Vec::new();
        for master in self.all.iter().filter(|master| master.refuses_new_groups()) {
            let mut groups = BTreeSet::new();
            for (_, readers) in self.readers.iter().filter(|(topic, _)| master.serves(topic)) {
                groups.extend(readers.iter().filter(|group| master.group(group).is_none()));
            }
            refusals
                .extend(groups.into_iter().map(|group| Refusal { group, master: master.name() }));
        }
        refusals
    }

    /// Checks the missed purges, offsets and settings against the masters as they are now.
    pub async fn overdue(&self, admin: &Admin) -> Result<Vec<Overdue>> {
        let mut found = Vec::new();
        for record in &self.notes {
            let master = self.named(&record.broker)?;
            for change in &record.changes {
                let is_overdue = match change {
                    Missed::Object { .. } => false,
                    Missed::Purge(purge) => self.lacks_purge(admin, master, purge).await?,
                    Missed::Offsets { group, topic } => {
                        master.committed.contains_key(&(topic.clone(), group.clone()))
                            && self.all.iter().any(|other| other.group(group).is_some())
                    }
                    Missed::Setting(key) => {
                        self.all.iter().any(|other| other.config.get(key) != master.config.get(key))
                    }
                };
                let overdue = Overdue { broker: record.broker.clone(), change: change.clone() };
                if is_overdue && !found.contains(&overdue) {
                    found.push(overdue);
                }
            }
        }
        Ok(found)
    }

    async fn lacks_purge(&self, admin: &Admin, master: &Master, purge: &Purge) -> Result<bool> {
        let subject = Kind::Topic.named(&purge.topic);
        let is_wanted = |other: &Master| {
            other.get(&subject).is_some() && self.missed_by(other, &subject) != Some(Event::Deleted)
        };
        // The deletion of the topic is reported as a separate difference, and also deletes the
        // messages.
        if master.get(&subject).is_none() || !self.all.iter().any(is_wanted) {
            return Ok(false);
        }
        let preview = admin.preview_purge(&master.at, &purge.header()).await;
        let effect = none_if_unsupported(preview)?;
        Ok(effect.is_some_and(|effect| effect.purged > 0 || effect.waiting > 0))
    }
}

impl Master {
    fn refuses_new_groups(&self) -> bool {
        self.is_set("autoCreateSubscriptionGroup", "false")
    }

    /// Whether consumers can read `topic` on this master.
    pub(crate) fn serves(&self, topic: &str) -> bool {
        self.topic(topic).is_some_and(|topic| topic.perm & PERM_READ != 0)
    }
}
