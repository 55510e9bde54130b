//! The limits, filter and result of a read in a queue (`store.md` 3.6, `DefaultMessageStore.getMessage`).

pub mod query;
pub mod queue_reader;

use std::ops::Range;

use bytes::Bytes;

use super::layout::ExtUnit;
use super::log::CommitLog;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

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
    /// The message cannot be read now, or waits for its repair. The reader must not skip it.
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
    /// Called when the read skips the message at `offset`, because no intact copy of it exists.
    fn misses(&self, _offset: QueueOffset) {}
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
    /// End of the last record according to its queue unit.
    physical_end: PhysicalOffset,
}

/// Maximum number of bytes of the log that are loaded in advance for one reader.
const MAX_AHEAD: i64 = 4 << 20;
/// Maximum number of bytes for which the system is asked at once whether they are in memory.
const MAX_LOOKED_AT: usize = 512 << 10;

impl ReadResult {
    /// The result for a queue that does not exist.
    pub fn no_queue() -> Self {
        let zero = QueueOffset(0);
        Self::empty(ReadStatus::NoMatchedLogicQueue, zero, zero, zero)
    }

    pub(super) fn empty(
        status: ReadStatus,
        next: QueueOffset,
        min: QueueOffset,
        max: QueueOffset,
    ) -> Self {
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

/// The part of the log that a reader of old messages probably reads after `result`, unless most of it
/// is in memory.
pub fn next_to_load(log: &CommitLog, result: &ReadResult) -> Option<Range<PhysicalOffset>> {
    let records = physical_range(result)?;
    // Between rare messages, most data belongs to other queues.
    let span =
        Some(records.end.since(records.start)).filter(|span| (0..MAX_AHEAD).contains(span))?;
    let ahead = (span * 16).min(MAX_AHEAD);
    let middle = records.end.plus(ahead / 2);
    let is_missing = middle < log.written() && log.loaded_until(middle, 1) == middle;
    if is_missing { Some(records.end..records.end.plus(ahead).min(log.written())) } else { None }
}

/// Whether the system has all records of `result` in memory. May be false for records that are far
/// apart.
pub fn is_loaded(log: &CommitLog, result: &ReadResult) -> bool {
    physical_range(result).is_none_or(|records| {
        let len = usize::try_from(records.end.since(records.start)).unwrap_or(0);
        log.loaded_until(records.start, len.min(MAX_LOOKED_AT)) == records.end
    })
}

fn physical_range(result: &ReadResult) -> Option<Range<PhysicalOffset>> {
    Some(result.first_physical_offset?..result.physical_end)
}
