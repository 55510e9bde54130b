//! Finds messages by physical offset, key and time.

use bytes::Bytes;

use super::QueueReader;
use crate::engine::protocol::message::record::{MIN_RECORD_LEN, Record, is_message_magic};
use crate::engine::protocol::names::{PhysicalOffset, QueueOffset};
use crate::engine::store::error::StoreError;
use crate::engine::store::index::Index;
use crate::engine::store::layout;
use crate::engine::store::log::CommitLog;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::SortIndirect;

/// Result of a search by key.
#[derive(Clone, Debug, Default)]
pub struct IndexQuery {
    /// The records, ordered by physical offset. Some may have another key with the same hash.
    pub records: Vec<Bytes>,
    /// Store time of the newest entry in the index.
    pub last_update_timestamp: TimestampMs,
    /// Physical offset of the newest entry's record.
    pub last_update_offset: PhysicalOffset,
}

/// Number of searches, each further back in time, while none of the found records exists any more.
const QUERY_ROUNDS: usize = 3;

/// The record at `offset`. Fails if there is no intact record; `None` if the log does not contain
/// the offset. Without `size`, the length is taken from the record.
pub fn record_at(
    log: &CommitLog,
    offset: PhysicalOffset,
    size: Option<u32>,
) -> Result<Option<Bytes>, StoreError> {
    let Some(bytes) = bytes_at(log, offset, size)? else { return Ok(None) };
    match Record::decode(&bytes).and_then(|record| record.check_body()) {
        Ok(()) => Ok(Some(bytes)),
        Err(error) => Err(StoreError::Record { offset, what: error.to_string() }),
    }
}

/// Like [`record_at`], but without checking the body.
fn bytes_at(
    log: &CommitLog,
    offset: PhysicalOffset,
    size: Option<u32>,
) -> Result<Option<Bytes>, StoreError> {
    let Some(head) = log.slice(offset, 8) else { return Ok(None) };
    let [s0, s1, s2, s3, m0, m1, m2, m3] = *head.first_chunk::<8>().unwrap_or(&[0; 8]);
    let len = i32::from_be_bytes([s0, s1, s2, s3]);
    let magic = i32::from_be_bytes([m0, m1, m2, m3]);
    let bad = |what: String| Err(StoreError::Record { offset, what });
    if !is_message_magic(magic) {
        return bad(format!("magic {magic:#010x}, expected 0xdaa320a7"));
    }
    if size.is_some_and(|size| i64::from(size) != i64::from(len)) {
        return bad(format!("a record of {len} bytes, expected {}", size.unwrap_or_default()));
    }
    match usize::try_from(len).ok().filter(|len| *len >= MIN_RECORD_LEN) {
        Some(len) => Ok(log.slice(offset, len)),
        None => bad(format!("a record of {len} bytes")),
    }
}

/// Store time of the record at `offset`; `None` if there is no readable record.
pub fn store_time(log: &CommitLog, offset: PhysicalOffset) -> Option<TimestampMs> {
    let bytes = bytes_at(log, offset, None).ok()??;
    Record::decode(&bytes).ok().map(|record| record.store_timestamp)
}

/// Finds at most `max` messages of `topic` with `key`, stored between `begin` and `end`
/// (`DefaultMessageStore.queryMessage`).
pub fn by_key(
    log: &CommitLog,
    index: &Index,
    (topic, key): (&str, &str),
    max: usize,
    begin: TimestampMs,
    end: TimestampMs,
) -> IndexQuery {
    let mut query = IndexQuery::default();
    let hash = layout::key_hash(topic, key);
    let mut end = end;
    for _ in 0..QUERY_ROUNDS {
        let mut found = index.find(hash, max, begin, end);
        query.last_update_timestamp = found.last_timestamp;
        query.last_update_offset = found.last_offset;
        found.offsets.order();
        found.offsets.dedup();
        for (at, offset) in found.offsets.iter().enumerate() {
            let Ok(Some(bytes)) = record_at(log, *offset, None) else { continue };
            let Ok(record) = Record::decode(&bytes) else { continue };
            if at == 0 {
                end = record.store_timestamp;
            }
            // The index only has hashes, which other topics and keys may share.
            if record.topic == topic {
                query.records.push(bytes);
            }
        }
        if found.offsets.is_empty() || !query.records.is_empty() || end < begin {
            break;
        }
    }
    query
}

/// The offset of the message stored closest to `time`; of two equally close ones the earlier
/// (`ConsumeQueue.getOffsetInQueueByTime`). Searches the whole queue.
pub fn offset_by_time(reader: &QueueReader<'_>, time: TimestampMs) -> QueueOffset {
    let &QueueReader { log, files, queue } = reader;
    let time_at = |offset: QueueOffset| {
        let unit = files.unit_at(queue, offset).ok()??;
        store_time(log, unit.physical_offset)
    };
    let (first, end) = (queue.min().0, queue.max().0);
    let (mut low, mut high) = (first, end);
    while low < high {
        let middle = low + (high - low) / 2;
        match time_at(QueueOffset(middle)) {
            Some(stored) if stored >= time => high = middle,
            _ => low = middle + 1,
        }
    }
    if low == first {
        return QueueOffset(first);
    }
    let before = QueueOffset(low - 1);
    if low == end {
        return before;
    }
    let distance = |offset| time_at(offset).map_or(i64::MAX, |stored| stored.since(time).abs());
    let at = QueueOffset(low);
    if distance(at) < distance(before) { at } else { before }
}
