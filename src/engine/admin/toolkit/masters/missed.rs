//! Keeps notes about the changes that absent masters miss.
//!
//! The notes are in the key-value configuration of the name servers (`format.md`). They name a change
//! and never contain a setting or a secret: what a master lacks follows from comparing it with the others.
//!
//! A name server that is down gets neither a new note nor its removal, so the notes are read from all name
//! servers. Invariant: a note only shrinks, so its shortest copy is the current one. A settled note stays as
//! an empty list until all name servers answer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::object::{Kind, Subject};
use crate::Admin;
use crate::servers::outcome::Outcome;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::headers::own::PurgeHeader;
use rmq_protocol::names::{BrokerName, GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// A key is `BROKER@TIME`, and a value is a list of [`Missed`] as JSON.
const NAMESPACE: &str = "RMQ_MISSED_CHANGES";

/// What has happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    /// It was put on all masters.
    Created,
    /// It was changed on the masters that had it.
    Changed,
    Deleted,
}

impl Event {
    /// The sum of two events.
    pub(super) fn followed_by(self, later: Self) -> Self {
        match (self, later) {
            (Self::Created, Self::Changed) => Self::Created,
            _ => later,
        }
    }
}

/// A change that has not reached a master.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Missed {
    Object {
        subject: Subject,
        event: Event,
    },
    Purge(Purge),
    /// The offsets of a group were moved.
    Offsets {
        group: GroupName,
        topic: TopicName,
    },
    /// A key of the broker configuration was set.
    Setting(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Purge {
    pub topic: TopicName,
    pub queue: Option<QueueId>,
    pub before: PurgeEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PurgeEnd {
    Time(TimestampMs),
    Offset(QueueOffset),
}

impl Purge {
    /// The purge that `header` asks for at this moment.
    pub fn of(header: &PurgeHeader) -> Self {
        let now = TimestampMs::now();
        let time = PurgeEnd::Time(header.timestamp.map_or(now, |time| time.min(now)));
        let before = header.offset.map_or(time, PurgeEnd::Offset);
        Self { topic: header.topic.clone(), queue: header.queue_id, before }
    }

    pub(super) fn header(&self) -> PurgeHeader {
        let (offset, timestamp) = match self.before {
            PurgeEnd::Time(time) => (None, Some(time)),
            PurgeEnd::Offset(offset) => (Some(offset), None),
        };
        PurgeHeader { topic: self.topic.clone(), queue_id: self.queue, offset, timestamp }
    }
}

impl Missed {
    pub fn created(subject: Subject) -> Self {
        Self::Object { subject, event: Event::Created }
    }

    pub fn changed(subject: Subject) -> Self {
        Self::Object { subject, event: Event::Changed }
    }

    pub fn deleted(subject: Subject) -> Self {
        Self::Object { subject, event: Event::Deleted }
    }

    /// The deletion of a topic. If the topic is created again, its old messages are still to go.
    pub fn topic_deleted(topic: &TopicName) -> [Self; 2] {
        let before = PurgeEnd::Time(TimestampMs::now());
        let purge = Purge { topic: topic.clone(), queue: None, before };
        [Self::deleted(Kind::Topic.named(topic)), Self::Purge(purge)]
    }

    /// Whether this change applies to `subject`, or to its messages or offsets.
    fn concerns(&self, subject: &Subject) -> bool {
        match self {
            Self::Object { subject: own, .. } => own == subject,
            Self::Purge(purge) => Kind::Topic.named(&purge.topic) == *subject,
            Self::Offsets { group, topic } => {
                [Kind::Group.named(group), Kind::Topic.named(topic)].contains(subject)
            }
            Self::Setting(_) => false,
        }
    }

    /// Whether a master that has made this change no longer needs the `earlier` one.
    fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            // The object can still differ, but the note no longer says which master is right.
            (Self::Object { subject, .. }, Self::Object { subject: old, .. }) => subject == old,
            (Self::Object { subject, event: Event::Deleted }, _) => earlier.concerns(subject),
            _ => self == earlier,
        }
    }
}

/// The changes of one command that one master has missed.
#[derive(Clone, Debug)]
pub struct Note {
    pub broker: BrokerName,
    pub time: TimestampMs,
    pub changes: Vec<Missed>,
}

impl Note {
    fn key(&self) -> String {
        format!("{}@{}", self.broker, self.time)
    }

    fn parse(key: &str, value: &str) -> Result<Self> {
        let unreadable = || ClientError::Illegal {
            what: "note",
            value: key.to_owned(),
            problem: format!("in {NAMESPACE} cannot be read; remove it with `rmq kv delete`"),
        };
        let (broker, time) = key.rsplit_once('@').ok_or_else(unreadable)?;
        let time = TimestampMs(time.parse().map_err(|_| unreadable())?);
        let changes = serde_json::from_str(value).map_err(|_| unreadable())?;
        Ok(Self { broker: broker.into(), time, changes })
    }
}

/// The notes of the name servers that have answered.
struct StoredNotes {
    /// The oldest first, including the empty ones.
    notes: Vec<Note>,
    have_all_answered: bool,
}

#[doc(hidden)]
impl Admin {
    /// All notes, the oldest first.
    pub async fn missed_changes(&self) -> Result<Vec<Note>> {
        let mut notes = self.stored_notes().await?.notes;
        notes.retain(|note| !note.changes.is_empty());
        Ok(notes)
    }

    /// Fails if no name server answers.
    async fn stored_notes(&self) -> Result<StoredNotes> {
        let mut by_key = BTreeMap::<String, Note>::new();
        let mut has_answer = false;
        let mut failure = None;
        for answer in self.kv_list_of_each(NAMESPACE).await {
            let values = match answer {
                Ok(values) => values,
                Err(error) => {
                    failure = Some(error);
                    continue;
                }
            };
            has_answer = true;
            for (key, value) in values {
                let copy = Note::parse(&key, &value)?;
                let note = by_key.entry(key).or_insert_with(|| copy.clone());
                note.changes.retain(|change| copy.changes.contains(change));
            }
        }

        let have_all_answered = failure.is_none();
        if let Some(error) = failure
            && !has_answer
        {
            return Err(error);
        }
        let mut notes = Vec::from_iter(by_key.into_values());
        notes.sort_by_key(|note| note.time);
        Ok(StoredNotes { notes, have_all_answered })
    }

    /// Notes on all name servers that `broker` has missed `changes`.
    pub async fn note_missed(
        &self,
        broker: &BrokerName,
        changes: &[Missed],
    ) -> Result<Vec<Outcome>> {
        let notes = self.stored_notes().await?.notes;
        let newest = notes.into_iter().rfind(|note| note.broker == *broker);
        if changes.is_empty() || newest.as_ref().is_some_and(|note| note.changes == changes) {
            return Ok(Vec::new());
        }
        // The order of the notes must not depend on the clocks of the machines that run commands.
        let earliest = newest.map(|note| TimestampMs(note.time.0.saturating_add(1)));
        let time = TimestampMs::now().max(earliest.unwrap_or_default());
        Ok(self.store_note(&Note { broker: broker.clone(), time, changes: changes.to_vec() }).await)
    }

    /// Removes what `brokers` have caught up with by making the changes `made`.
    pub async fn note_made(&self, brokers: &[BrokerName], made: &[Missed]) -> Result<Vec<Outcome>> {
        let is_made = |broker: &BrokerName, missed: &Missed| {
            brokers.contains(broker) && made.iter().any(|change| change.replaces(missed))
        };
        self.forget_missed(&is_made).await
    }

    /// Removes the noted changes that `is_settled` selects.
    pub async fn forget_missed(
        &self,
        is_settled: &(dyn Fn(&BrokerName, &Missed) -> bool + Sync),
    ) -> Result<Vec<Outcome>> {
        let StoredNotes { notes, have_all_answered } = self.stored_notes().await?;
        let mut outcomes = Vec::new();
        for mut note in notes {
            let before = note.changes.len();
            note.changes.retain(|change| !is_settled(&note.broker, change));
            if note.changes.is_empty() && have_all_answered {
                outcomes.extend(self.kv_delete(NAMESPACE, &note.key()).await);
            } else if note.changes.len() < before {
                outcomes.extend(self.store_note(&note).await);
            }
        }
        Ok(outcomes)
    }

    async fn store_note(&self, note: &Note) -> Vec<Outcome> {
        let value = serde_json::json!(note.changes).to_string();
        self.kv_put(NAMESPACE, &note.key(), &value).await
    }
}
