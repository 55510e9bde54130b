//! Records the changes that absent masters miss.
//!
//! The records are in the key-value configuration of the name servers (`format.md`). They name a
//! change and never contain a setting or a secret: what a master lacks follows from comparing it
//! with the others.
//!
//! A name server that is down gets neither a new record nor its removal, so the records are read
//! from all name servers. Invariant: a record only shrinks, so its shortest copy is the current
//! one. A settled record stays as an empty list until all name servers respond.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::object::{Kind, Subject};
use crate::Admin;
use crate::servers::outcome::Outcome;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::headers::rmq_only::PurgeHeader;
use rmq_protocol::names::{BrokerName, GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// A key is `BROKER@TIME`, and a value is a list of [`Missed`] as JSON.
const NAMESPACE: &str = "RMQ_MISSED_CHANGES";

/// What has happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    /// The object was created on all masters.
    Created,
    /// The object was changed on the masters that had it.
    Changed,
    Deleted,
}

impl Event {
    /// The combined effect of this event and a `later` one.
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

    /// The deletion of a topic. If the topic is created again, its old messages must still be
    /// purged.
    pub fn topic_deleted(topic: &TopicName) -> [Self; 2] {
        let before = PurgeEnd::Time(TimestampMs::now());
        let purge = Purge { topic: topic.clone(), queue: None, before };
        [Self::deleted(Kind::Topic.named(topic)), Self::Purge(purge)]
    }

    /// Whether this change applies to `subject`, or to its messages or offsets.
    fn concerns(&self, subject: &Subject) -> bool {
        match self {
            Self::Object { subject: changed, .. } => changed == subject,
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
            // The object can still differ, but the record no longer says which master is right.
            (Self::Object { subject, .. }, Self::Object { subject: old, .. }) => subject == old,
            (Self::Object { subject, event: Event::Deleted }, _) => earlier.concerns(subject),
            _ => self == earlier,
        }
    }
}

/// The changes of one command that one master has missed.
#[derive(Clone, Debug)]
pub struct MissedChanges {
    pub broker: BrokerName,
    pub time: TimestampMs,
    pub changes: Vec<Missed>,
}

impl MissedChanges {
    fn key(&self) -> String {
        format!("{}@{}", self.broker, self.time)
    }

    fn parse(key: &str, value: &str) -> Result<Self> {
        let unreadable = || ClientError::ClusterState {
            problem: format!(
                "the record `{key}` in {NAMESPACE} cannot be read; remove it with `rmq kv delete`"
            ),
        };
        let (broker, time) = key.rsplit_once('@').ok_or_else(unreadable)?;
        let time = TimestampMs(time.parse().map_err(|_| unreadable())?);
        let changes = serde_json::from_str(value).map_err(|_| unreadable())?;
        Ok(Self { broker: broker.into(), time, changes })
    }
}

/// The records of the name servers that have responded.
struct StoredRecords {
    /// The oldest first, including the empty ones.
    records: Vec<MissedChanges>,
    have_all_responded: bool,
}

#[doc(hidden)]
impl Admin {
    /// All records, the oldest first.
    pub async fn missed_changes(&self) -> Result<Vec<MissedChanges>> {
        let mut records = self.stored_records().await?.records;
        records.retain(|record| !record.changes.is_empty());
        Ok(records)
    }

    /// Reads the records from all name servers. A record keeps only the changes that all its copies
    /// have. Fails if no name server responds, or a record cannot be parsed.
    async fn stored_records(&self) -> Result<StoredRecords> {
        let mut by_key = BTreeMap::<String, MissedChanges>::new();
        let mut has_response = false;
        let mut failure = None;
        for response in self.kv_list_of_each(NAMESPACE).await {
            let values = match response {
                Ok(values) => values,
                Err(error) => {
                    failure = Some(error);
                    continue;
                }
            };
            has_response = true;
            for (key, value) in values {
                let copy = MissedChanges::parse(&key, &value)?;
                let record = by_key.entry(key).or_insert_with(|| copy.clone());
                record.changes.retain(|change| copy.changes.contains(change));
            }
        }

        let have_all_responded = failure.is_none();
        if let Some(error) = failure
            && !has_response
        {
            return Err(error);
        }
        let mut records = Vec::from_iter(by_key.into_values());
        records.sort_by_key(|record| record.time);
        Ok(StoredRecords { records, have_all_responded })
    }

    /// Records on all name servers that `broker` has missed `changes`.
    pub async fn record_missed(
        &self,
        broker: &BrokerName,
        changes: &[Missed],
    ) -> Result<Vec<Outcome>> {
        let records = self.stored_records().await?.records;
        let newest = records.into_iter().rfind(|record| record.broker == *broker);
        if changes.is_empty() || newest.as_ref().is_some_and(|record| record.changes == changes) {
            return Ok(Vec::new());
        }

        // The order of the records must not depend on the clocks of the machines that run commands.
        let earliest = newest.map(|record| TimestampMs(record.time.0.saturating_add(1)));
        let time = TimestampMs::now().max(earliest.unwrap_or_default());
        Ok(self
            .store_record(&MissedChanges {
                broker: broker.clone(),
                time,
                changes: changes.to_vec(),
            })
            .await)
    }

    /// Removes what `brokers` have caught up with by making the changes `made`.
    pub async fn record_caught_up(
        &self,
        brokers: &[BrokerName],
        made: &[Missed],
    ) -> Result<Vec<Outcome>> {
        let is_made = |broker: &BrokerName, missed: &Missed| {
            brokers.contains(broker) && made.iter().any(|change| change.replaces(missed))
        };
        self.forget_missed(&is_made).await
    }

    /// Removes the recorded changes that `is_settled` selects.
    pub async fn forget_missed(
        &self,
        is_settled: &(dyn Fn(&BrokerName, &Missed) -> bool + Sync),
    ) -> Result<Vec<Outcome>> {
        let StoredRecords { records, have_all_responded } = self.stored_records().await?;
        let mut outcomes = Vec::new();
        for mut record in records {
            let before = record.changes.len();
            record.changes.retain(|change| !is_settled(&record.broker, change));
            if record.changes.is_empty() && have_all_responded {
                outcomes.extend(self.kv_delete(NAMESPACE, &record.key()).await);
            } else if record.changes.len() < before {
                outcomes.extend(self.store_record(&record).await);
            }
        }
        Ok(outcomes)
    }

    async fn store_record(&self, record: &MissedChanges) -> Vec<Outcome> {
        let value = serde_json::json!(record.changes).to_string();
        self.kv_put(NAMESPACE, &record.key(), &value).await
    }
}
