//! Puts purged messages out of reach (`format.md`, "Purges").
//!
//! A purge is a note in the commit log. The note follows the records that it purges, so every copy of the
//! log has it for as long as it has one of them, and it is never ahead of the log. Queue files and index
//! stay as they are. A note can be applied any number of times, and in any order.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Unavailable;
use super::purge_reach::{NotedQueue, Reach, reach};
use super::queues::fit::{Target, UnitReader};
use super::{Queue, Store, StoreError};
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{PURGE_TOPIC, hides_messages};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName};

const FORMAT: u32 = 1;
/// Of the notes of retention, only this many count. Their writer repeats what older ones say.
pub const RETENTION_NOTES: i64 = 1024;
/// Longest wait until the records before a note are in their queues.
const DISPATCH: Duration = Duration::from_millis(500);

/// Who purges. The number is the queue of the notes.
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
    /// All purged records are before this log offset. It tells a queue from a later one with the same name.
    pub log_end: PhysicalOffset,
}

#[derive(Serialize, Deserialize)]
struct Note {
    format: u32,
    purges: Vec<Purge>,
}

impl Purge {
    /// The body of a note.
    pub fn encode(purges: Vec<Self>) -> Vec<u8> {
        serde_json::to_vec(&Note { format: FORMAT, purges }).expect("all keys are texts")
    }

    fn decode(body: &[u8], noted_at: PhysicalOffset) -> Option<Vec<Self>> {
        let Note { format, purges } = serde_json::from_slice(body).ok()?;
        let is_earlier = |purge: &Self| purge.log_end.max(purge.waiting_before) <= noted_at;
        (format == FORMAT && purges.iter().all(is_earlier)).then_some(purges)
    }
}

/// The topic for which a hidden message waits, and the topic that a retry comes from.
pub fn topics_behind<'r>(record: &Record<'r>) -> [Option<&'r str>; 2] {
    let [real, retried] =
        property_values(record.properties, [property::REAL_TOPIC, property::RETRY_TOPIC]);
    let real = real.filter(|_| hides_messages(record.topic));
    let is_retry = real.unwrap_or(record.topic).starts_with(RETRY_TOPIC_PREFIX);
    [real, retried.filter(|_| is_retry)]
}

#[doc(hidden)]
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

    /// Whether the log has a note that could not be applied, so that purged messages may be readable.
    pub fn misses_purges(&self) -> bool {
        let purged = &self.queues.purged;
        let oldest = self.min_physical_offset();
        let has_failed = purged.has_failed.load(Ordering::Acquire) && self.has_new_purges();
        has_failed || purged.unreadable.lock().is_some_and(|at| at >= oldest)
    }

    pub fn has_new_purges(&self) -> bool {
        Purger::ALL.into_iter().any(|purger| !self.new_notes(purger).is_empty())
    }

    fn new_notes(&self, purger: Purger) -> Range<i64> {
        let Some(notes) = self.find_queue(PURGE_TOPIC, purger.queue()) else { return 0..0 };
        let next = self.queues.purged.next[purger as usize].load(Ordering::Acquire);
        let end = notes.max().0;
        let oldest = if purger == Purger::Retention { end - RETENTION_NOTES } else { 0 };
        next.max(oldest).max(notes.min().0)..end
    }

    /// Applies the new notes. Calls `before` with the part of each that is about to take effect. A note
    /// that fails does not hold up later ones, and is tried again by the next call. Blocks.
    pub fn follow_purges(&self, before: &dyn Fn(Purger, &[Purge])) -> Result<(), StoreError> {
        let _following = self.queues.purged.following.lock();
        let mut result = Ok(());
        for purger in Purger::ALL {
            let notes = self.new_notes(purger);
            if !notes.is_empty() && !self.queues_reach_notes(purger) {
                result = Err(Unavailable::QueuesBehind.reading(self.queues.files.root()));
            }
            // The newest note leaves little to do for the older ones.
            for offset in notes.clone().rev().map(QueueOffset) {
                result = result.and(self.follow_note(purger, offset, before));
            }
            if result.is_ok() {
                self.queues.purged.next[purger as usize].store(notes.end, Ordering::Release);
            }
        }
        self.queues.purged.has_failed.store(result.is_err(), Ordering::Release);
        result
    }

    /// Whether all records before the readable notes are in their queues. The dispatcher writes the queues
    /// of a round one by one, and goes on when one of them fails. Blocks.
    fn queues_reach_notes(&self, purger: Purger) -> bool {
        let notes = self.find_queue(PURGE_TOPIC, purger.queue());
        !self.queues.are_incomplete.load(Ordering::Acquire)
            && notes.is_none_or(|notes| self.dispatched.wait_for(notes.physical_end(), DISPATCH))
    }

    fn follow_note(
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
            // The next round of a retention repeats its note.
            if purger == Purger::Operator {
                let mut newest = self.queues.purged.unreadable.lock();
                *newest = (*newest).max(Some(unit.physical_offset));
            }
            return Ok(());
        };
        for Purge { topic, starts, log_end, .. } in &mut purges {
            starts.retain(|(id, start)| {
                self.find_queue(topic, *id)
                    .is_some_and(|queue| self.takes_messages(&queue, *start, *log_end))
            });
        }
        before(purger, &purges);
        purges.iter().for_each(|purge| self.apply(purge));
        Ok(())
    }

    /// Whether a purge up to `start`, made when the log ended at `log_end`, takes messages from `queue`.
    fn takes_messages(&self, queue: &Queue, start: QueueOffset, log_end: PhysicalOffset) -> bool {
        let purged_to = queue.purged_to();
        let end = queue.max();
        // Most notes are applied already, and need no read from the disk.
        let is_new = start > purged_to;
        let noted = NotedQueue {
            start,
            purged_to,
            end,
            is_growing: self.queues.are_incomplete.load(Ordering::Acquire),
            was_deleted: self.is_deleted(queue.topic(), log_end.plus(-1)),
            has_later_message: is_new
                && self.is_stored_after(queue, start.min(end).plus(-1), log_end),
        };
        reach(noted) == Reach::Takes
    }

    /// Whether a checked record proves that the message at `offset` begins at `log_end` or later.
    fn is_stored_after(&self, queue: &Queue, offset: QueueOffset, log_end: PhysicalOffset) -> bool {
        let Ok(Some(unit)) = self.queues.files.unit_at(queue, offset) else { return false };
        let mut reader = UnitReader::new(&self.log, queue);
        unit.physical_offset >= log_end
            && matches!(reader.follow(offset, &unit), Target::Message(_))
    }

    fn apply(&self, purge: &Purge) {
        let Purge { topic, starts, waiting_before, log_end } = purge;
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
            if self.takes_messages(&queue, *start, *log_end) {
                queue.purged.store(start.0, Ordering::Release);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{PhysicalOffset, Purge, QueueId, QueueOffset};

    #[test]
    fn a_note_of_format_1_reaches_only_backwards() {
        let note = br#"{"format":1,"purges":[{"topic":"T","starts":[[2,7]],"waitingBefore":0,"logEnd":900}]}"#;
        let purges = Purge::decode(note, PhysicalOffset(900)).unwrap();
        assert_eq!(purges[0].starts, [(QueueId(2), QueueOffset(7))]);
        assert_eq!(Purge::encode(purges), note);
        assert_eq!(Purge::decode(note, PhysicalOffset(899)), None);
    }
}
