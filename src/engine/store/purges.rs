//! Hides purged messages from readers (`format.md`, "Purges").
//!
//! A purge is a *purge record* in the commit log. It follows the messages that it purges, so every copy
//! of the log has it for as long as the copy has one of these messages, and it is never ahead of the
//! log. Queue files and index stay as they are. A purge record can be applied any number of times, and
//! in any order. The deletion of a topic is such a record too (`deletions.rs`).

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Unavailable;
use super::purge_reach::{PurgedQueue, Reach, reach};
use super::queues::deleted_topics::Deletion;
use super::queues::fit::{Target, UnitReader};
use super::{Queue, Store, StoreError};
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{PURGE_TOPIC, hides_messages};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName};

const FORMAT: u32 = 1;
/// Only this many of the newest purge records of retention are applied. Their writer repeats the
/// content of older records.
pub const RETENTION_RECORDS: i64 = 1024;
/// Longest wait until the messages before a purge record are in their queues.
const DISPATCH: Duration = Duration::from_millis(500);

/// Who purges. The number is the id of the queue with its purge records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purger {
    Operator = 0,
    Retention = 1,
}

impl Purger {
    const ALL: [Self; 2] = [Self::Operator, Self::Retention];

    pub fn queue(self) -> QueueId {
        QueueId(self as i32)
    }
}

/// A purge of some queues of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Purge {
    pub topic: TopicName,
    /// The new first offset of each queue.
    pub starts: Vec<(QueueId, QueueOffset)>,
    /// The hidden messages and retries of the topic before this log offset are purged too.
    pub waiting_before: PhysicalOffset,
    /// All purged records are before this log offset. It distinguishes a queue from a later queue with
    /// the same name.
    pub log_end: PhysicalOffset,
    /// Whether the topic is deleted. A version that does not know this key still hides the messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deletion: bool,
}

#[derive(Serialize, Deserialize)]
struct PurgeRecord {
    format: u32,
    purges: Vec<Purge>,
}

impl Purge {
    /// The body of a purge record.
    pub fn encode(purges: Vec<Self>) -> Vec<u8> {
        serde_json::to_vec(&PurgeRecord { format: FORMAT, purges }).expect("all keys are texts")
    }

    fn decode(body: &[u8], recorded_at: PhysicalOffset) -> Option<Vec<Self>> {
        let PurgeRecord { format, purges } = serde_json::from_slice(body).ok()?;
        let is_earlier = |purge: &Self| purge.log_end.max(purge.waiting_before) <= recorded_at;
        (format == FORMAT && purges.iter().all(is_earlier)).then_some(purges)
    }
}

/// The topic for which a hidden message waits, and the topic that a retry comes from.
pub fn topics_behind<'r>(record: &Record<'r>) -> [Option<&'r str>; 2] {
    let [real, retried] =
        property_values(record.properties, [property::REAL_TOPIC, property::RETRY_TOPIC]);
    let real = if hides_messages(record.topic) { real } else { None };
    let is_retry = real.unwrap_or(record.topic).starts_with(RETRY_TOPIC_PREFIX);
    [real, if is_retry { retried } else { None }]
}

impl Store {
    pub fn is_purged(&self, record: &Record<'_>) -> bool {
        let at = record.physical_offset;
        if at.0 >= self.queues.purged.end.load(Ordering::Acquire) {
            return false;
        }
        if record.queue_offset < self.purged_to(record.topic, record.queue_id) {
            return true;
        }
        topics_behind(record).into_iter().flatten().any(|topic| self.has_purged_waiting(topic, at))
    }

    /// Whether a purge has taken the hidden messages and retries of `topic` up to the log offset `at`.
    pub fn has_purged_waiting(&self, topic: &str, at: PhysicalOffset) -> bool {
        self.queues.purged.waiting.read().get(topic).is_some_and(|end| at < *end)
    }

    /// Like [`Store::record_at`], but `None` for a purged message.
    pub fn message_at(&self, offset: PhysicalOffset) -> Result<Option<Bytes>, StoreError> {
        Ok(self.record_at(offset, None)?.filter(|bytes| !self.holds_purged(bytes)))
    }

    /// Whether `bytes` are the record of a purged message.
    pub(crate) fn holds_purged(&self, bytes: &[u8]) -> bool {
        Record::decode(bytes).is_ok_and(|record| self.is_purged(&record))
    }

    /// The offset before which a queue is purged.
    pub fn purged_to(&self, topic: &str, id: QueueId) -> QueueOffset {
        self.find_queue(topic, id).map(|queue| queue.purged_to()).unwrap_or_default()
    }

    /// Whether the log has a purge record that could not be applied, so that purged messages may be
    /// readable.
    pub fn misses_purges(&self) -> bool {
        let purged = &self.queues.purged;
        let oldest = self.min_physical_offset();
        let has_failed = purged.has_failed.load(Ordering::Acquire) && self.has_new_purges();
        has_failed || purged.unreadable.lock().is_some_and(|at| at >= oldest)
    }

    pub fn has_new_purges(&self) -> bool {
        Purger::ALL.into_iter().any(|purger| !self.new_records(purger).is_empty())
    }

    fn new_records(&self, purger: Purger) -> Range<i64> {
        let Some(records) = self.find_queue(PURGE_TOPIC, purger.queue()) else { return 0..0 };
        let next = self.queues.purged.next[purger as usize].load(Ordering::Acquire);
        let end = records.max().0;
        let oldest = if purger == Purger::Retention { end - RETENTION_RECORDS } else { 0 };
        next.max(oldest).max(records.min().0)..end
    }

    /// Applies the new purge records. Calls `before` with the part of each record that is about to take
    /// effect. A record that fails does not hold up later records, and is retried by the next call.
    /// Blocks.
    pub fn follow_purges(&self, before: &dyn Fn(Purger, &[Purge])) -> Result<(), StoreError> {
        let _following = self.queues.purged.following.lock();
        let mut result = Ok(());
        for purger in Purger::ALL {
            let records = self.new_records(purger);
            if !records.is_empty() && !self.queues_reach_records(purger) {
                result = Err(Unavailable::QueuesBehind.reading(self.queues.files.root()));
            }
            // Newest first: the newest record leaves little to do for the older records.
            for offset in records.clone().rev().map(QueueOffset) {
                result = result.and(self.follow_record(purger, offset, before));
            }
            result = result.and(self.queues.deleted_topics.save());
            if result.is_ok() {
                self.queues.purged.next[purger as usize].store(records.end, Ordering::Release);
            }
        }
        self.queues.purged.has_failed.store(result.is_err(), Ordering::Release);
        result
    }

    /// Whether all messages before the readable purge records are in their queues. The dispatcher
    /// writes the queues of a round one by one, and continues when one of them fails. Blocks.
    fn queues_reach_records(&self, purger: Purger) -> bool {
        let records = self.find_queue(PURGE_TOPIC, purger.queue());
        !self.queues.are_incomplete.load(Ordering::Acquire)
            && records
                .is_none_or(|records| self.dispatched.wait_for(records.physical_end(), DISPATCH))
    }

    /// Applies the purge record at `offset` in the queue of `purger`. A record that is lost or
    /// cannot be decoded is logged, and is not an error.
    fn follow_record(
        &self,
        purger: Purger,
        offset: QueueOffset,
        before: &dyn Fn(Purger, &[Purge]),
    ) -> Result<(), StoreError> {
        let Some(unit) = self.units(PURGE_TOPIC, purger.queue(), offset, 1)?.pop() else {
            return Ok(());
        };

        let decode =
            |bytes: Bytes| Purge::decode(Record::decode(&bytes).ok()?.body, unit.physical_offset);
        let Some(mut purges) = self.record_of(&unit)?.and_then(decode) else {
            tracing::error!(at = %unit.physical_offset, "a note about a purge is unreadable, so purged messages can return");
            // The next round of retention repeats its purge record.
            if purger == Purger::Operator {
                let mut newest = self.queues.purged.unreadable.lock();
                *newest = (*newest).max(Some(unit.physical_offset));
            }
            return Ok(());
        };

        let deletions = Vec::from_iter(purges.iter().filter_map(|purge| self.deletion_in(purge)));
        for Purge { topic, starts, log_end, .. } in &mut purges {
            starts.retain(|(id, start)| {
                self.find_queue(topic, *id)
                    .is_some_and(|queue| self.purges_messages(&queue, *start, *log_end))
            });
        }
        before(purger, &purges);
        for purge in &purges {
            self.apply(purge);
        }
        for deletion in deletions {
            self.queues.deleted_topics.add_deletion(deletion);
        }
        Ok(())
    }

    fn deletion_in(&self, purge: &Purge) -> Option<Deletion> {
        let Purge { topic, starts, log_end, is_deletion, .. } = purge;
        let is_current = *is_deletion && !self.is_removed_after(topic, *log_end);
        is_current.then(|| Deletion {
            topic: topic.clone(),
            log_end: *log_end,
            since: self.now(),
            ends: starts.iter().copied().collect(),
        })
    }

    /// Whether the queues of `topic` were removed when the log ended at `log_end` or later.
    fn is_removed_after(&self, topic: &str, log_end: PhysicalOffset) -> bool {
        self.queues.deleted_topics.is_removed(topic, log_end.plus(-1))
    }

    /// Whether a purge up to `start`, made when the log ended at `log_end`, takes messages from `queue`.
    fn purges_messages(&self, queue: &Queue, start: QueueOffset, log_end: PhysicalOffset) -> bool {
        let purged_to = queue.purged_to();
        let end = queue.max();
        // Most purge records are applied already, and need no read from the disk.
        let is_new = start > purged_to;
        let purged_queue = PurgedQueue {
            start,
            purged_to,
            end,
            is_growing: self.queues.are_incomplete.load(Ordering::Acquire),
            was_removed: self.is_removed_after(queue.topic(), log_end),
            has_later_message: is_new
                && self.is_stored_after(queue, start.min(end).plus(-1), log_end),
        };
        reach(purged_queue) == Reach::Applies
    }

    /// Whether a checked record proves that the message at `offset` begins at `log_end` or later.
    fn is_stored_after(&self, queue: &Queue, offset: QueueOffset, log_end: PhysicalOffset) -> bool {
        let Ok(Some(unit)) = self.queues.files.unit_at(queue, offset) else { return false };
        let mut reader = UnitReader::new(&self.log, queue);
        unit.physical_offset >= log_end
            && matches!(reader.follow(offset, &unit), Target::Message(_))
    }

    fn apply(&self, purge: &Purge) {
        let Purge { topic, starts, waiting_before, log_end, .. } = purge;
        let purged = &self.queues.purged;
        purged.end.fetch_max(log_end.0, Ordering::AcqRel);
        if waiting_before.0 > 0 {
            let oldest = self.oldest_kept();
            let mut waiting = purged.waiting.write();
            waiting.retain(|_, end| *end > oldest);
            let end = waiting.entry(topic.clone()).or_default();
            *end = (*end).max(*waiting_before);
        }

        for (id, start) in starts {
            let Some(queue) = self.find_queue(topic, *id) else { continue };
            // The queue of a slave can begin at 0 again at any time, but not while it is locked.
            let _files = queue.files.lock();
            if self.purges_messages(&queue, *start, *log_end) {
                queue.purged.store(start.0, Ordering::Release);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{PhysicalOffset, Purge, QueueId, QueueOffset};

    #[test]
    fn a_purge_record_of_format_1_covers_only_earlier_messages() {
        let record = br#"{"format":1,"purges":[{"topic":"T","starts":[[2,7]],"waitingBefore":0,"logEnd":900}]}"#;
        let purges = Purge::decode(record, PhysicalOffset(900)).unwrap();
        assert_eq!(purges[0].starts, [(QueueId(2), QueueOffset(7))]);
        assert_eq!(Purge::encode(purges), record);
        assert_eq!(Purge::decode(record, PhysicalOffset(899)), None);
    }

    #[test]
    fn a_deletion_is_a_purge_record_with_one_more_key() {
        let record = br#"{"format":1,"purges":[{"topic":"T","starts":[[2,7]],"waitingBefore":0,"logEnd":900,"isDeletion":true}]}"#;
        let purges = Purge::decode(record, PhysicalOffset(900)).unwrap();
        assert!(purges[0].is_deletion);
        assert_eq!(Purge::encode(purges), record);
    }
}
