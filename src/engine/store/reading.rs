//! The reads of a [`Store`]. A read that meets damage repairs it if that needs no other copy, and otherwise
//! fails without moving the reader.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::error::Unavailable;
use super::log::read_ahead::prefetch;
use super::log::records::{Records, Stored, is_lost_record};
use super::read::queue_reader::{Obstacle, QueueReader};
use super::read::{self, query};
use super::{
    IndexQuery, Queue, ReadLimits, ReadResult, ReadStatus, Store, StoreError, Unit, Wanted,
};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Maximum number of obstacles that one read removes. The next read continues.
const MAX_OBSTACLES: usize = 16;

impl Store {
    /// Reads and checks messages of a queue, starting at `offset`. May block on disk I/O.
    pub fn read(
        &self,
        topic: &str,
        id: QueueId,
        offset: QueueOffset,
        limits: &ReadLimits,
        wanted: &dyn Wanted,
    ) -> ReadResult {
        self.try_read((topic, id, offset), limits, wanted).unwrap_or_else(|error| {
            tracing::debug!(%error, topic, queue = %id, %offset, "a reader has to wait");
            ReadResult::empty(
                ReadStatus::OffsetFoundNull,
                offset,
                self.min_offset(topic, id),
                self.max_offset(topic, id),
            )
        })
    }

    /// Like [`Store::read`], with the cause of a failure.
    pub fn try_read(
        &self,
        (topic, id, offset): (&str, QueueId, QueueOffset),
        limits: &ReadLimits,
        wanted: &dyn Wanted,
    ) -> Result<ReadResult, StoreError> {
        if self.queues.are_incomplete.load(Ordering::Acquire) && offset > self.max_offset(topic, id)
        {
            return Err(Unavailable::Rebuilding.reading(self.queues.files.root()));
        }
        let Some(queue) = self.find_queue(topic, id) else { return Ok(ReadResult::no_queue()) };
        let mut result = self.read_with_repair(&queue, |reader| {
            reader.read(offset, limits, self.in_memory_bytes(), wanted)
        })?;
        self.check_cold(&mut result);
        Ok(result)
    }

    /// Like [`Store::read`] for a thread that must not block. `None` if the read needs the disk.
    pub fn read_in_memory(
        &self,
        (topic, id, offset): (&str, QueueId, QueueOffset),
        limits: &ReadLimits,
        wanted: &dyn Wanted,
    ) -> Option<ReadResult> {
        if self.queues.are_incomplete.load(Ordering::Acquire) {
            return None;
        }
        let Some(queue) = self.find_queue(topic, id) else { return Some(ReadResult::no_queue()) };
        if queue.is_maybe_cold(offset) {
            return None;
        }
        let reader = QueueReader { cold_before: self.cold_before(), ..self.reader(&queue) };
        // The blocking read meets the same obstacle, and handles it.
        reader
            .read(offset, limits, self.in_memory_bytes(), wanted)
            .ok()
            .filter(|result| self.next_to_load(result).is_none())
    }

    fn reader<'a>(&'a self, queue: &'a Queue) -> QueueReader<'a> {
        QueueReader {
            log: &self.log,
            files: &self.queues.files,
            queue,
            cold_before: PhysicalOffset(i64::MIN),
        }
    }

    /// Repeats `read` while its obstacles can be removed at once.
    fn read_with_repair<T>(
        &self,
        queue: &Arc<Queue>,
        read: impl Fn(QueueReader<'_>) -> Result<T, Obstacle>,
    ) -> Result<T, StoreError> {
        for _ in 0..MAX_OBSTACLES {
            match read(self.reader(queue)) {
                Ok(result) => return Ok(result),
                Err(Obstacle::Cold) => {}
                Err(Obstacle::Damaged(at)) => self.repairer.repair.for_reader(at)?,
                // Cleaning or a deletion removed the file during the read.
                Err(Obstacle::Unreadable(offset, _))
                    if !(queue.min()..queue.max()).contains(&offset) => {}
                Err(Obstacle::Unreadable(_, error)) if !error.is_damaged_file() => {
                    return Err(error);
                }
                Err(Obstacle::Misfit(offset) | Obstacle::Unreadable(offset, _)) => {
                    self.repairer.rebuild_for_reader(queue, offset)?
                }
            }
        }
        Err(Unavailable::Rebuilding.reading(self.queues.files.root()))
    }

    /// Reads and checks at most `max` units of a queue from `offset` on, all from one file. Empty if the queue
    /// does not exist or has no unit at `offset`. Addresses of extension units are replaced by the
    /// tags codes of their messages.
    pub fn units(
        &self,
        topic: &str,
        id: QueueId,
        offset: QueueOffset,
        max: usize,
    ) -> Result<Vec<Unit>, StoreError> {
        let Some(queue) = self.find_queue(topic, id) else { return Ok(Vec::new()) };
        self.read_with_repair(&queue, |reader| reader.units(offset, max, &self.config.load()))
    }

    /// The record at a physical offset; `None` if the log does not contain that offset, or if the message is
    /// lost. Fails if there is no intact record, or if it does not have the given `size`.
    pub fn record_at(
        &self,
        offset: PhysicalOffset,
        size: Option<u32>,
    ) -> Result<Option<Bytes>, StoreError> {
        let mut stored = Records::new(&self.log).get(offset);
        if matches!(stored, Stored::Damaged) {
            self.repairer.repair.for_reader(offset)?;
            stored = Records::new(&self.log).get(offset);
        }
        match (stored, size) {
            (Stored::Outside, _) => Ok(None),
            (Stored::Record(bytes), _) if is_lost_record(&bytes) => Ok(None),
            (Stored::Record(bytes), Some(size)) if size as usize != bytes.len() => {
                Err(StoreError::Record {
                    offset,
                    what: format!("a record of {} bytes, expected {size}", bytes.len()),
                })
            }
            (Stored::Record(bytes), _) => Ok(Some(bytes)),
            (Stored::Unclear(what), _) => Err(StoreError::Record { offset, what }),
            (Stored::Damaged, _) => {
                Err(Unavailable::AwaitsRepair(offset).reading(self.log.segments.dir()))
            }
        }
    }

    /// Like [`Store::record_at`] for a thread that must not block. `None` unless an intact record is in memory.
    pub fn record_in_memory(&self, offset: PhysicalOffset) -> Option<Bytes> {
        if self.is_maybe_cold(offset) {
            return None;
        }
        match Records::new(&self.log).get(offset) {
            Stored::Record(bytes) if !is_lost_record(&bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The record of `unit`, like [`Store::record_at`].
    pub fn record_of(&self, unit: &Unit) -> Result<Option<Bytes>, StoreError> {
        if unit.is_blank() {
            return Ok(None);
        }
        self.record_at(unit.physical_offset, u32::try_from(unit.size).ok())
    }

    /// Finds at most `max` intact records of `topic` with `key`, stored between `begin` and `end`.
    /// Also returns why the result is incomplete, if it is.
    pub fn query_index(
        &self,
        topic: &str,
        key: &str,
        max: usize,
        begin: TimestampMs,
        end: TimestampMs,
    ) -> (IndexQuery, Option<StoreError>) {
        let Some(index) = &self.index else { return Default::default() };
        let failure = Cell::new(None);
        let record_at = |offset| {
            // Unlike `record_at`, this hides purged messages.
            self.message_at(offset).unwrap_or_else(|error| {
                // An entry that leads to no record is left to the scrubber.
                if !matches!(error, StoreError::Record { .. }) {
                    failure.set(Some(error));
                }
                None
            })
        };
        match query::by_key(record_at, index, topic, key, max, begin, end) {
            Ok(found) if max > 0 && found.records.is_empty() && index.is_behind() => {
                (found, Some(Unavailable::IndexBehind.reading(&self.config().root_dir)))
            }
            Ok(found) => (found, failure.into_inner()),
            Err(error) => (IndexQuery::default(), Some(error)),
        }
    }

    /// The offset of the message stored closest to `time`; 0 if the queue does not exist.
    pub fn offset_by_time(
        &self,
        topic: &str,
        id: QueueId,
        time: TimestampMs,
    ) -> Result<QueueOffset, StoreError> {
        query::offset_by_time(
            self.min_offset(topic, id)..self.max_offset(topic, id),
            time,
            |offset| self.time_at(topic, id, offset),
        )
    }

    /// The offset of the first message that was stored at `time` or later, or the end of the queue. Blocks.
    pub fn first_stored_since(
        &self,
        (topic, id): (&str, QueueId),
        time: TimestampMs,
    ) -> Result<QueueOffset, StoreError> {
        let closest = self.offset_by_time(topic, id, time)?;
        let is_earlier = self.time_at(topic, id, closest)?.is_some_and(|stored| stored < time);
        Ok(closest.plus(is_earlier.into()))
    }

    /// Store time of the message at an offset of a queue; `None` if there is no such message.
    pub fn time_at(
        &self,
        topic: &str,
        id: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<TimestampMs>, StoreError> {
        let Some(unit) = self.units(topic, id, offset, 1)?.pop() else { return Ok(None) };
        Ok(self.record_of(&unit)?.and_then(store_time))
    }

    /// Store time of the message at an offset of a queue, for statistics; `None` if it is unknown.
    pub fn store_time_at(
        &self,
        topic: &str,
        id: QueueId,
        offset: QueueOffset,
    ) -> Option<TimestampMs> {
        self.time_at(topic, id, offset).ok()?
    }

    /// Store time of a queue's first message.
    pub fn earliest_store_time_of(&self, topic: &str, id: QueueId) -> Option<TimestampMs> {
        self.store_time_at(topic, id, self.min_offset(topic, id))
    }

    /// Store time of the log's first message; `None` if it is unknown.
    pub fn earliest_store_time(&self) -> Option<TimestampMs> {
        store_time(self.record_at(self.min_physical_offset(), None).ok()??)
    }

    /// Whether reading the queue unit at `offset` may block on disk I/O: true for units written
    /// before the store was opened, except those that [`Store::load_queue`] has last loaded.
    pub fn is_queue_maybe_cold(&self, topic: &str, id: QueueId, offset: QueueOffset) -> bool {
        self.find_queue(topic, id).is_some_and(|queue| queue.is_maybe_cold(offset))
    }

    /// Loads the queue units from `offset` on into the page cache, if they may be on disk only.
    /// Blocks on disk I/O.
    pub fn load_queue(&self, topic: &str, id: QueueId, offset: QueueOffset) {
        if let Some(queue) = self.find_queue(topic, id) {
            self.reader(&queue).load_units(offset);
        }
    }

    fn in_memory_bytes(&self) -> i64 {
        self.config.load().in_memory_bytes
    }

    /// Whether reading the log at `offset` may block on disk I/O: true for records written before
    /// the store was opened, and for those too far from the end of the log to be in memory.
    pub fn is_maybe_cold(&self, offset: PhysicalOffset) -> bool {
        offset < self.cold_before()
    }

    fn cold_before(&self) -> PhysicalOffset {
        self.report
            .log_end
            .max(self.max_physical_offset().plus(self.in_memory_bytes().saturating_neg()))
    }

    /// Whether the message is so far from the end of the log that it counts as on disk
    /// (`DefaultMessageStore.checkInDiskByConsumeOffset`); false if the message does not exist.
    pub fn is_on_disk(&self, topic: &str, id: QueueId, offset: QueueOffset) -> bool {
        let end = self.max_physical_offset();
        let in_memory = self.in_memory_bytes();
        // Most logs fit into memory as a whole: then no queue unit has to be read.
        if end.since(self.min_physical_offset()) <= in_memory {
            return false;
        }
        let Some(queue) = self.find_queue(topic, id) else { return false };
        let unit = self.queues.files.unit_at(&queue, offset).ok().flatten();
        unit.is_some_and(|unit| end.since(unit.physical_offset) > in_memory)
    }

    /// Asks the system to load what a reader of old messages reads after `result`. [`Store::read`] does
    /// this itself, and has checked the records.
    pub fn check_cold(&self, result: &mut ReadResult) {
        if let Some(next) = self.next_to_load(result) {
            prefetch(&self.log, next.start, next.end);
        }
    }

    fn next_to_load(&self, result: &ReadResult) -> Option<Range<PhysicalOffset>> {
        if !self.is_maybe_cold(result.first_physical_offset?) {
            return None;
        }
        read::next_to_load(&self.log, result)
    }

    /// Whether [`Store::check_cold`] need not wait for the disk.
    pub fn is_loaded(&self, result: &ReadResult) -> bool {
        read::is_loaded(&self.log, result) && read::next_to_load(&self.log, result).is_none()
    }
}

fn store_time(record: Bytes) -> Option<TimestampMs> {
    Record::decode(&record).ok().map(|record| record.store_timestamp)
}
