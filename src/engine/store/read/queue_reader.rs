//! Reads the messages of one queue.
//!
//! Invariant: a read moves past an offset only if it has checked the record, if the filter rejects the
//! message, or if the message is lost or cleaned. Anything else is an [`Obstacle`].

use super::{MAX_LOOKED_AT, ReadLimits, ReadResult, ReadStatus, Wanted};
use crate::config::StoreConfig;
use crate::dispatch::dispatcher::tags_code_of;
use crate::error::StoreError;
use crate::layout::{self, UNIT_LEN, Unit};
use crate::log::CommitLog;
use crate::queues::consume_queue::QueueFiles;
use crate::queues::consume_queue::queue::Queue;
use crate::queues::fit::{Target, UnitReader, is_as_good};
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::TIMER_TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

/// Number of queue units read at once.
const CHUNK_UNITS: usize = 64;
/// Bytes of queue units that one read may scan, or more if more messages are requested.
const SCAN_BYTES: usize = 16_000;
/// Number of old queue units that are loaded in advance for a reader.
const UNITS_AHEAD: usize = 2048;

/// Why a read cannot continue.
pub enum Obstacle {
    /// A record is not in memory, and the reader must not wait for the disk.
    Cold,
    /// The record at this offset waits for its repair.
    Damaged(PhysicalOffset),
    /// The unit at this offset does not fit its record.
    Misfit(QueueOffset),
    /// The unit at this offset cannot be read.
    Unreadable(QueueOffset, StoreError),
}

/// State of a read.
struct ReadProgress<'a> {
    result: ReadResult,
    newest_seen: PhysicalOffset,
    /// End of the part of the log that was last found in memory.
    loaded_to: PhysicalOffset,
    /// End of the record of the last unit that was read from the queue.
    needed_to: PhysicalOffset,
    /// The records of the units before this offset are known to be cleaned.
    held_from: QueueOffset,
    /// Tags codes that the filter has rejected, and that [`ReadProgress::is_doubtful`] need not check
    /// again.
    rejected: [i64; 16],
    units: UnitReader<'a>,
}

/// Reads the messages of one queue.
pub struct QueueReader<'a> {
    /// The commit log, to which the units point.
    pub log: &'a CommitLog,
    /// Has the units of the queue.
    pub files: &'a QueueFiles,
    /// The queue.
    pub queue: &'a Queue,
    /// A record before this offset that is not in memory is an obstacle.
    pub cold_before: PhysicalOffset,
}

impl QueueReader<'_> {
    /// Reads messages from `offset` on. Records at most `in_memory` bytes before the end of the log
    /// count as in memory.
    pub fn read(
        &self,
        offset: QueueOffset,
        limits: &ReadLimits,
        in_memory: i64,
        wanted: &dyn Wanted,
    ) -> Result<ReadResult, Obstacle> {
        let queue = self.queue;
        let zero = QueueOffset(0);
        let min = queue.start();
        let max = queue.max();
        let empty = |status, next| Ok(ReadResult::empty(status, next, min, max));
        if max == zero {
            return empty(ReadStatus::NoMessageInQueue, zero);
        }
        if offset < min {
            return empty(ReadStatus::OffsetTooSmall, min);
        }
        if offset == max {
            return empty(ReadStatus::OffsetOverflowOne, offset);
        }
        if offset > max {
            return empty(ReadStatus::OffsetOverflowBadly, max);
        }
        self.collect(offset, limits, in_memory, wanted)
    }

    /// Reads at most `max` units from `offset` on, all from one file. Each fits its record, unless the
    /// record is cleaned or marked as lost. Empty if the queue has no unit at `offset`.
    pub fn units(
        &self,
        offset: QueueOffset,
        max: usize,
        config: &StoreConfig,
    ) -> Result<Vec<Unit>, Obstacle> {
        let there = usize::try_from(self.queue.max().since(offset)).unwrap_or(0);
        if offset < self.queue.start() || there == 0 {
            return Ok(Vec::new());
        }
        let mut bytes = vec![0; max.min(there) * UNIT_LEN];
        let len = self
            .files
            .read(self.queue, offset, &mut bytes)
            .map_err(|error| Obstacle::Unreadable(offset, error))?;

        let mut reader = UnitReader::new(self.log, self.queue);
        let mut held_from = offset;
        let check = |(at, unit): (QueueOffset, Unit)| {
            let unit = self.with_tags_code(unit, config);
            // The saved checksums can confirm a unit without a read of the log.
            if reader.has_sum_of(at, &unit) {
                return Ok(unit);
            }
            // In the timer topic, the tags code must be the due time of the record, or else a hash of
            // the tags, which Apache writes there.
            let has_due_time = |record: Record<'_>| {
                let tags_code = tags_code_of(config, &record);
                record.topic != TIMER_TOPIC
                    || is_as_good(TIMER_TOPIC, &unit, &Unit { tags_code, ..unit })
            };
            match reader.follow(at, &unit) {
                Target::Message(bytes) if Record::decode(&bytes).is_ok_and(has_due_time) => {
                    Ok(unit)
                }
                Target::Lost => Ok(unit),
                Target::Damaged => Err(Obstacle::Damaged(unit.physical_offset)),
                Target::Message(_) | Target::Misfit => {
                    self.expect_cleaned(at, &unit, &mut held_from).map(|()| unit)
                }
            }
        };
        (offset.0..).map(QueueOffset).zip(Unit::decode_all(&bytes[..len])).map(check).collect()
    }

    /// Fails unless cleaning has removed the record of `unit`, and has yet to move the start of the queue.
    /// `held_from` keeps the future start for later calls.
    fn expect_cleaned(
        &self,
        offset: QueueOffset,
        unit: &Unit,
        held_from: &mut QueueOffset,
    ) -> Result<(), Obstacle> {
        let log_min = self.log.min();
        if offset >= *held_from && unit.physical_offset < log_min {
            let range = self.queue.files.lock();
            *held_from = self
                .files
                .first_held(self.queue, range.first, log_min)
                .map_err(|error| Obstacle::Unreadable(offset, error))?;
        }
        if offset < *held_from { Ok(()) } else { Err(Obstacle::Misfit(offset)) }
    }

    /// Loads the queue units from `offset` on into the page cache, if they may be on disk only. The
    /// next pulls then do not wait for the disk, and can run on a network thread.
    pub fn load_units(&self, offset: QueueOffset) {
        // With extensions, a pull also reads their files, which this does not load.
        if offset < self.queue.start()
            || !self.queue.is_maybe_cold(offset)
            || self.files.ext.is_on()
        {
            return;
        }
        let mut units = vec![0; UNITS_AHEAD * UNIT_LEN + SCAN_BYTES];
        // An error is not lost: the pull reads the same file next, and reports it.
        if let Ok(len) = self.files.read(self.queue, offset, &mut units) {
            self.queue.set_loaded(offset..offset.plus((len / UNIT_LEN).min(UNITS_AHEAD) as i64));
        }
    }

    /// Reads the matching messages from `offset` on, which must be in the queue, up to `limits`.
    /// After the first message, only [`Obstacle::Cold`] is an error: any other obstacle ends the
    /// result, and the next read meets it again.
    fn collect(
        &self,
        offset: QueueOffset,
        limits: &ReadLimits,
        in_memory: i64,
        wanted: &dyn Wanted,
    ) -> Result<ReadResult, Obstacle> {
        let log_end = self.log.written();
        let scan_units = SCAN_BYTES.max(limits.max_messages.saturating_mul(UNIT_LEN)) / UNIT_LEN;
        let status = ReadStatus::NoMatchedMessage;
        let queue = self.queue;
        let mut progress = ReadProgress {
            result: ReadResult::empty(status, offset, queue.start(), queue.max()),
            newest_seen: PhysicalOffset(0),
            held_from: offset,
            rejected: [0; 16],
            loaded_to: PhysicalOffset(0),
            needed_to: PhysicalOffset(0),
            units: UnitReader::new(self.log, queue),
        };

        let mut chunk = [0; CHUNK_UNITS * UNIT_LEN];
        let mut scanned = 0;
        // Like Java, one read covers a single queue file.
        let file_end = self.files.next_file(offset);
        'units: while scanned < scan_units && offset.plus(scanned as i64) < file_end {
            let want = (scan_units - scanned).min(CHUNK_UNITS);
            // The first chunk is only as large as needed if all messages match.
            let want = if scanned == 0 { want.min(limits.max_messages.max(1) + 1) } else { want };
            let at = offset.plus(scanned as i64);
            let len = match self.files.read(queue, at, &mut chunk[..want * UNIT_LEN]) {
                Ok(len) => len,
                Err(error) if scanned == 0 => return Err(Obstacle::Unreadable(at, error)),
                // The next read begins here, and reports the error.
                Err(_) => break,
            };
            let Some(last) = chunk[..len].as_chunks().0.last() else { break };
            progress.needed_to = Unit::decode(last).end();
            if scanned == 0 {
                progress.result.records.reserve(len / UNIT_LEN);
            }

            for unit in Unit::decode_all(&chunk[..len]) {
                let is_cold = log_end.since(unit.physical_offset) > in_memory
                    && (in_memory == 0 || !progress.is_loaded(self.log, &unit));
                progress.newest_seen = unit.physical_offset;
                if progress.is_full(&unit, limits, is_cold) {
                    break 'units;
                }
                match progress.add(self, offset.plus(scanned as i64), &unit, wanted) {
                    Ok(()) => scanned += 1,
                    Err(obstacle)
                        if progress.result.records.is_empty()
                            || matches!(obstacle, Obstacle::Cold) =>
                    {
                        return Err(obstacle);
                    }
                    Err(_) => break 'units,
                }
            }
        }

        let mut result = progress.result;
        result.next_offset = offset.plus(scanned as i64);
        result.slow_consumer = log_end.since(progress.newest_seen) > in_memory;
        Ok(result)
    }

    /// The tags code of the message if the filter rejects its queue unit or extension.
    fn rejected_code(&self, unit: &Unit, wanted: &dyn Wanted) -> Option<i64> {
        if layout::ext_offset(unit.tags_code).is_none() {
            return Some(unit.tags_code).filter(|code| !wanted.by_tags_code(*code));
        }
        // Like Java: if the extension is lost, the consumer filters by tags itself.
        let extension = self.files.ext.get(self.queue, unit.tags_code)?;
        if wanted.by_extension(&extension) { None } else { Some(extension.tags_code) }
    }

    /// Replaces the address of an extension unit in `unit` by the tags code of its message. If the
    /// extension is lost, the code is computed from the record.
    fn with_tags_code(&self, unit: Unit, config: &StoreConfig) -> Unit {
        if layout::ext_offset(unit.tags_code).is_none() {
            return unit;
        }
        let in_extension = || Some(self.files.ext.get(self.queue, unit.tags_code)?.tags_code);
        let in_record = || {
            let bytes = self.log.slice(unit.physical_offset, usize::try_from(unit.size).ok()?)?;
            Some(tags_code_of(config, &Record::decode(&bytes).ok()?))
        };
        let tags_code = in_extension().or_else(in_record).unwrap_or(unit.tags_code);
        Unit { tags_code, ..unit }
    }
}

impl ReadProgress<'_> {
    /// Whether the system has the record of `unit` in memory.
    fn is_loaded(&mut self, log: &CommitLog, unit: &Unit) -> bool {
        let end = unit.physical_offset.plus(unit.size.into());
        if end > self.loaded_to {
            let needed = self.needed_to.max(end).since(unit.physical_offset);
            let looked_at = usize::try_from(needed).unwrap_or(0).min(MAX_LOOKED_AT);
            self.loaded_to = log.loaded_until(unit.physical_offset, looked_at);
        }
        end <= self.loaded_to
    }

    /// Whether the record of `unit` would exceed the limits.
    fn is_full(&self, unit: &Unit, limits: &ReadLimits, is_cold: bool) -> bool {
        let count = self.result.records.len();
        let bytes = self.result.total_bytes;
        if count == 0 {
            return false;
        }
        let (max_bytes, max_count) = if is_cold {
            (limits.disk_bytes, limits.disk_count)
        } else {
            (limits.memory_bytes, limits.memory_count)
        };
        let size = usize::try_from(unit.size).unwrap_or(0);
        count >= limits.max_messages || count >= max_count || bytes + size > max_bytes
    }

    /// Whether a rejected tags code may be the damaged code of a wanted message: it is zero, no hash, or
    /// one bit away from a wanted code. To read the records of all rejected units would defeat the filter.
    fn is_doubtful(&mut self, code: i64, wanted: &dyn Wanted) -> bool {
        let known = &mut self.rejected[code as usize % 16];
        let is_near = || (0..32).any(|bit| wanted.by_tags_code(code ^ (1 << bit)));
        let is_doubtful =
            code == 0 || (*known != code && (i32::try_from(code).is_err() || is_near()));
        if !is_doubtful {
            *known = code;
        }
        is_doubtful
    }

    /// Records why a message is skipped. The status only counts while no message is found.
    fn skip(&mut self, why: ReadStatus) {
        if self.result.records.is_empty() {
            self.result.status = why;
        }
    }

    /// Adds the record of `unit`, which is at `offset`, if it matches and still exists.
    fn add(
        &mut self,
        reader: &QueueReader<'_>,
        offset: QueueOffset,
        unit: &Unit,
        wanted: &dyn Wanted,
    ) -> Result<(), Obstacle> {
        let rejected = reader.rejected_code(unit, wanted);
        if rejected.is_some_and(|code| unit.is_written() && !self.is_doubtful(code, wanted)) {
            self.skip(ReadStatus::NoMatchedMessage);
            return Ok(());
        }

        if unit.physical_offset < reader.cold_before && !self.is_loaded(reader.log, unit) {
            return Err(Obstacle::Cold);
        }
        // A doubtful code is accepted only if the tags in the record show that the code is damaged.
        let is_wanted = |bytes: &[u8]| {
            let real_code = || {
                Record::decode(bytes).map(|record| {
                    layout::tags_hash(property_value(record.properties, property::TAGS))
                })
            };
            rejected.is_none_or(|code| {
                real_code().is_ok_and(|real| real != code && wanted.by_tags_code(real))
            }) && wanted.by_record(bytes)
        };

        match self.units.follow(offset, unit) {
            Target::Message(record) if is_wanted(&record) => {
                self.result.status = ReadStatus::Found;
                self.result.first_physical_offset.get_or_insert(unit.physical_offset);
                self.result.physical_end = unit.end();
                self.result.total_bytes += record.len();
                self.result.records.push(record);
            }
            Target::Message(_) => self.skip(ReadStatus::NoMatchedMessage),
            Target::Lost => {
                // Notifies the caller that this message is skipped because no intact copy exists.
                wanted.misses(offset);
                self.skip(ReadStatus::MessageWasRemoving);
            }
            Target::Damaged => return Err(Obstacle::Damaged(unit.physical_offset)),
            Target::Misfit => {
                reader.expect_cleaned(offset, unit, &mut self.held_from)?;
                self.skip(ReadStatus::MessageWasRemoving);
            }
        }
        Ok(())
    }
}
