//! Reads messages of a queue (`store.md` 3.6, `DefaultMessageStore.getMessage`).

pub mod query;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::config::StoreConfig;
use super::dispatch::dispatcher::unit_tag;
use super::error::StoreError;
use super::layout::{self, ExtUnit, UNIT_LEN, Unit};
use super::log::CommitLog;
use super::log::segments::Segment;
use super::queues::consume_queue::QueueFiles;
use super::queues::consume_queue::queue::Queue;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{PhysicalOffset, QueueOffset};

/// Limits of one read. The "disk" limits apply to messages that do not count as in memory
/// ([`StoreConfig::in_memory_bytes`]).
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// Number of messages requested.
    pub max_messages: usize,
    /// `maxTransferBytesOnMessageInMemory`.
    pub memory_bytes: usize,
    /// `maxTransferCountOnMessageInMemory`.
    pub memory_count: usize,
    /// `maxTransferBytesOnMessageInDisk`.
    pub disk_bytes: usize,
    /// `maxTransferCountOnMessageInDisk`.
    pub disk_count: usize,
}

impl Default for ReadLimits {
    fn default() -> Self {
        Self {
            max_messages: 32,
            memory_bytes: 262_144,
            memory_count: 32,
            disk_bytes: 65_536,
            disk_count: 8,
        }
    }
}

/// Outcome of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStatus {
    /// Found at least one message.
    Found,
    /// There are messages, but none matches the filter.
    NoMatchedMessage,
    /// The log no longer contains the messages.
    MessageWasRemoving,
    /// The queue file cannot be read.
    OffsetFoundNull,
    /// The offset is greater than the queue's end.
    OffsetOverflowBadly,
    /// The offset equals the queue's end: no new message yet.
    OffsetOverflowOne,
    /// The offset is less than that of the first message.
    OffsetTooSmall,
    /// The queue does not exist.
    NoMatchedLogicQueue,
    /// The queue is empty.
    NoMessageInQueue,
}

impl ReadStatus {
    /// The name in Apache's `GetMessageStatus`, which pull responses carry as their remark.
    pub fn name(self) -> &'static str {
        match self {
            Self::Found => "FOUND",
            Self::NoMatchedMessage => "NO_MATCHED_MESSAGE",
            Self::MessageWasRemoving => "MESSAGE_WAS_REMOVING",
            Self::OffsetFoundNull => "OFFSET_FOUND_NULL",
            Self::OffsetOverflowBadly => "OFFSET_OVERFLOW_BADLY",
            Self::OffsetOverflowOne => "OFFSET_OVERFLOW_ONE",
            Self::OffsetTooSmall => "OFFSET_TOO_SMALL",
            Self::NoMatchedLogicQueue => "NO_MATCHED_LOGIC_QUEUE",
            Self::NoMessageInQueue => "NO_MESSAGE_IN_QUEUE",
        }
    }
}

/// Filter for the messages of a read.
pub trait Wanted {
    /// Whether a message with this tags code may match.
    fn by_tags_code(&self, tags_code: i64) -> bool;
    /// Whether a message with this extension unit may match.
    fn by_extension(&self, unit: &ExtUnit) -> bool {
        self.by_tags_code(unit.tags_code)
    }
    /// Whether this record matches. Only called if the checks before it passed.
    fn by_record(&self, _record: &[u8]) -> bool {
        true
    }
}

impl<F: Fn(i64) -> bool> Wanted for F {
    fn by_tags_code(&self, tags_code: i64) -> bool {
        self(tags_code)
    }
}

/// Result of a read.
#[derive(Clone, Debug)]
pub struct ReadResult {
    /// Outcome of the read.
    pub status: ReadStatus,
    /// Offset for the next read, corrected if the requested one is out of range. On a slave with
    /// `offsetCheckInSlave` off, the broker replaces a corrected offset by the requested one.
    pub next_offset: QueueOffset,
    /// First offset of the queue.
    pub min_offset: QueueOffset,
    /// The offset after the last message of the queue.
    pub max_offset: QueueOffset,
    /// The records, as slices of the mapped log.
    pub records: Vec<Bytes>,
    /// Total size of the records in bytes.
    pub total_bytes: usize,
    /// Whether the reader is so far behind that it should read from a slave.
    pub slow_consumer: bool,
    /// Physical offset of the first record, to decide whether reading it may block on disk I/O.
    pub first_physical_offset: Option<PhysicalOffset>,
    /// End of the last record according to its queue unit. The offset in the record has no checksum.
    physical_end: PhysicalOffset,
}

/// Most bytes of the log that are loaded in advance for one reader.
const MOST_AHEAD: i64 = 4 << 20;
/// Most bytes for which the system is asked at once whether they are in memory.
const MOST_LOOKED_AT: usize = 512 << 10;
/// Number of queue units read at once.
const CHUNK_UNITS: usize = 64;
/// Bytes of queue units that one read may scan, or more if more messages are requested.
const SCAN_BYTES: usize = 16_000;
/// Number of old queue units that are loaded in advance for a reader.
const UNITS_AHEAD: usize = 2048;

/// State of a read.
struct Progress {
    result: ReadResult,
    newest_seen: PhysicalOffset,
    skip_below: Option<PhysicalOffset>,
    /// End of the part of the log that was last found in memory.
    loaded_to: PhysicalOffset,
    /// The file of the last record.
    segment: Option<Arc<Segment>>,
}

impl ReadResult {
    /// The result for a queue that does not exist.
    pub fn no_queue() -> Self {
        let zero = QueueOffset(0);
        Self::empty(ReadStatus::NoMatchedLogicQueue, zero, zero, zero)
    }

    fn empty(status: ReadStatus, next: QueueOffset, min: QueueOffset, max: QueueOffset) -> Self {
        Self {
            status,
            next_offset: next,
            min_offset: min,
            max_offset: max,
            records: Vec::new(),
            total_bytes: 0,
            slow_consumer: false,
            first_physical_offset: None,
            physical_end: PhysicalOffset(0),
        }
    }
}

/// Reads the messages of one queue.
pub struct QueueReader<'a> {
    /// Has the records.
    pub log: &'a CommitLog,
    /// Has the units of the queue.
    pub files: &'a QueueFiles,
    /// The queue.
    pub queue: &'a Queue,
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
    ) -> ReadResult {
        let (queue, zero) = (self.queue, QueueOffset(0));
        let (min, max) = (queue.min(), queue.max());
        let empty = |status, next| ReadResult::empty(status, next, min, max);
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
        match self.collect(offset, limits, in_memory, wanted) {
            Ok(result) => result,
            // Cleaning removed the file during the read.
            Err(_) if offset < queue.min() => {
                let (min, max) = (queue.min(), queue.max());
                ReadResult::empty(ReadStatus::OffsetTooSmall, min, min, max)
            }
            Err(error) => {
                tracing::warn!(%error, topic = %queue.topic(), queue = %queue.id(), "reading a queue");
                empty(ReadStatus::OffsetFoundNull, self.files.next_file(offset))
            }
        }
    }

    /// Loads the queue units from `offset` on into the page cache, if they may be on disk only. The
    /// next pulls then do not wait for the disk, and can run on a network thread.
    pub fn load_units(&self, offset: QueueOffset) {
        // With extensions, a pull also reads their files, which this does not load.
        if offset < self.queue.min() || !self.queue.is_maybe_cold(offset) || self.files.ext.is_on()
        {
            return;
        }
        let mut units = vec![0; UNITS_AHEAD * UNIT_LEN + SCAN_BYTES];
        // An error is not lost: the pull reads the same file next, and reports it.
        if let Ok(len) = self.files.read(self.queue, offset, &mut units) {
            self.queue.set_loaded(offset..offset.plus((len / UNIT_LEN).min(UNITS_AHEAD) as i64));
        }
    }

    fn collect(
        &self,
        offset: QueueOffset,
        limits: &ReadLimits,
        in_memory: i64,
        wanted: &dyn Wanted,
    ) -> Result<ReadResult, StoreError> {
        let log_end = self.log.written();
        let scan_units = SCAN_BYTES.max(limits.max_messages.saturating_mul(UNIT_LEN)) / UNIT_LEN;
        let (status, queue) = (ReadStatus::NoMatchedMessage, self.queue);
        let mut progress = Progress {
            result: ReadResult::empty(status, offset, queue.min(), queue.max()),
            newest_seen: PhysicalOffset(0),
            skip_below: None,
            loaded_to: PhysicalOffset(0),
            segment: None,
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
                Err(error) if scanned == 0 => return Err(error),
                Err(_) => break,
            };
            if len < UNIT_LEN {
                break;
            }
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
                progress.add(self, &unit, wanted);
                scanned += 1;
            }
        }
        let mut result = progress.result;
        result.next_offset = offset.plus(scanned as i64);
        result.slow_consumer = log_end.since(progress.newest_seen) > in_memory;
        Ok(result)
    }

    /// Whether the message of `unit` may match, judging by its queue unit and extension.
    fn may_be_wanted(&self, unit: &Unit, wanted: &dyn Wanted) -> bool {
        if layout::ext_offset(unit.tags_code).is_none() {
            return wanted.by_tags_code(unit.tags_code);
        }
        let extension = self.files.ext.get(self.queue, unit.tags_code);
        // Like Java: if the extension is lost, the consumer filters by tags itself.
        extension.is_none_or(|extension| wanted.by_extension(&extension))
    }

    /// Replaces the address of an extension unit in `unit` by the tags code of its message. If the
    /// extension is lost, the code is computed from the record.
    pub fn with_own_code(&self, unit: Unit, config: &StoreConfig) -> Unit {
        if layout::ext_offset(unit.tags_code).is_none() {
            return unit;
        }
        let in_extension = || Some(self.files.ext.get(self.queue, unit.tags_code)?.tags_code);
        let in_record = || {
            let bytes = self.log.slice(unit.physical_offset, usize::try_from(unit.size).ok()?)?;
            let Record { topic, properties, store_timestamp, .. } = Record::decode(&bytes).ok()?;
            Some(unit_tag(config, topic, properties).code(store_timestamp))
        };
        let tags_code = in_extension().or_else(in_record).unwrap_or(unit.tags_code);
        Unit { tags_code, ..unit }
    }
}

/// The part of the log that a reader of old messages probably reads after `result`, unless most of it
/// is in memory.
pub fn next_to_load(log: &CommitLog, result: &ReadResult) -> Option<Range<PhysicalOffset>> {
    let records = physical_range(result)?;
    // Between rare messages, most data belongs to other queues.
    let span =
        Some(records.end.since(records.start)).filter(|span| (0..MOST_AHEAD).contains(span))?;
    let ahead = (span * 16).min(MOST_AHEAD);
    let middle = records.end.plus(ahead / 2);
    let is_missing = middle < log.written() && log.loaded_until(middle, 1) == middle;
    is_missing.then(|| records.end..records.end.plus(ahead).min(log.written()))
}

/// Whether the system has all records of `result` in memory. May be false for records that are far
/// apart.
pub fn is_loaded(log: &CommitLog, result: &ReadResult) -> bool {
    physical_range(result).is_none_or(|records| {
        let len = usize::try_from(records.end.since(records.start)).unwrap_or(0);
        log.loaded_until(records.start, len.min(MOST_LOOKED_AT)) == records.end
    })
}

fn physical_range(result: &ReadResult) -> Option<Range<PhysicalOffset>> {
    Some(result.first_physical_offset?..result.physical_end)
}

/// Removes records whose body does not match its stored CRC. The check loads the bodies into
/// memory. Readers skip damaged messages like removed ones.
pub fn drop_damaged(result: &mut ReadResult) {
    let mut dropped = 0;
    result.records.retain(|bytes| {
        let is_good = is_undamaged(bytes);
        dropped += if is_good { 0 } else { bytes.len() };
        is_good
    });
    result.total_bytes -= dropped;
    if result.records.is_empty() && result.status == ReadStatus::Found {
        result.status = ReadStatus::MessageWasRemoving;
    }
}

fn is_undamaged(bytes: &[u8]) -> bool {
    let problem = match Record::decode(bytes) {
        Ok(record) => match record.check_body() {
            Ok(()) => return true,
            Err(problem) => {
                let Record { topic, queue_id, queue_offset, physical_offset, .. } = record;
                tracing::error!(topic, queue = %queue_id, offset = %queue_offset,
                    at = %physical_offset, %problem, "a damaged message is not served");
                return false;
            }
        },
        Err(problem) => problem,
    };
    tracing::error!(%problem, "a damaged message is not served");
    false
}

impl Progress {
    /// Whether the system has the record of `unit` in memory.
    fn is_loaded(&mut self, log: &CommitLog, unit: &Unit) -> bool {
        let end = unit.physical_offset.plus(unit.size.into());
        if end > self.loaded_to {
            self.loaded_to = log.loaded_until(unit.physical_offset, MOST_LOOKED_AT);
        }
        end <= self.loaded_to
    }

    /// Whether the record of `unit` would exceed the limits.
    fn is_full(&self, unit: &Unit, limits: &ReadLimits, is_cold: bool) -> bool {
        let (count, bytes) = (self.result.records.len(), self.result.total_bytes);
        if count == 0 || self.skip_below.is_some_and(|below| unit.physical_offset < below) {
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

    /// Adds the record of `unit` if it matches and still exists.
    fn add(&mut self, reader: &QueueReader<'_>, unit: &Unit, wanted: &dyn Wanted) {
        let found_none = self.result.records.is_empty();
        if self.skip_below.is_some_and(|below| unit.physical_offset < below) {
            return;
        }
        if !reader.may_be_wanted(unit, wanted) {
            if found_none {
                self.result.status = ReadStatus::NoMatchedMessage;
            }
            return;
        }
        let size = usize::try_from(unit.size).unwrap_or(0);
        let record = reader.log.slice_near(&mut self.segment, unit.physical_offset, size);
        let Some(record) = record.filter(|_| size > 0) else {
            if found_none {
                self.result.status = ReadStatus::MessageWasRemoving;
            }
            // A blank unit stands for one missing message. In all other cases the whole log file is
            // gone, and the remaining units of that file are skipped.
            if !unit.is_blank() {
                let segments = &reader.log.segments;
                let base = segments.base_of(unit.physical_offset);
                self.skip_below = Some(base.plus(segments.file_size() as i64));
            }
            return;
        };
        if !wanted.by_record(&record) {
            if found_none {
                self.result.status = ReadStatus::NoMatchedMessage;
            }
            return;
        }
        self.result.status = ReadStatus::Found;
        self.skip_below = None;
        self.result.first_physical_offset.get_or_insert(unit.physical_offset);
        self.result.physical_end = unit.end();
        self.result.total_bytes += record.len();
        self.result.records.push(record);
    }
}
