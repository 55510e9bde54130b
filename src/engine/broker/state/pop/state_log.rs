//! Encodes the changes of cursors as state records for the topic `rmq_sys_pop_progress`, and
//! replays them (`format.md`, "Progress of groups").
//!
//! A state record follows the messages that it refers to in the commit log. It can therefore never
//! be ahead of the log, and every copy of the log has it.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use serde::{Deserialize, Serialize};

use super::cursor::{Cursor, CursorChange, Open};
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName, check_len};
use rmq_util::clock::TimestampMs;

/// First byte of a state record.
const FORMAT: u8 = 2;
/// Approximate bytes of an encoded open message, without its owner.
const OPEN_LEN: usize = 24;

/// The position and size of the state log of the cursors.
#[derive(Default)]
pub struct Written {
    /// Offset in the topic from which on the state records describe all cursors.
    pub read_from: QueueOffset,
    /// Bytes of the last rewrite of all cursors, and of the changes since.
    pub whole_len: usize,
    pub changes_len: usize,
    /// Whether the state records lack a change, so that all cursors must be written.
    pub is_incomplete: bool,
}

/// Names a cursor.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CursorKey {
    pub topic: TopicName,
    pub group: GroupName,
    pub queue: QueueId,
}

/// A change of a cursor; `None` deletes the cursor.
pub type Update = (CursorKey, Option<CursorChange>);

/// The body of one message in the topic.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StateRecord {
    /// Offset in the topic from which on the state records describe all cursors.
    pub read_from: QueueOffset,
    pub updates: Vec<Update>,
    /// Whether the state record has format 1. With that format, the committed offset passed open
    /// messages.
    #[serde(skip)]
    is_format_1: bool,
}

/// A state record of format 1: one whole cursor as JSON.
#[derive(Deserialize)]
struct Format1 {
    topic: TopicName,
    group: GroupName,
    queue: QueueId,
    cursor: Format1Cursor,
    read_from: QueueOffset,
}

#[derive(Deserialize)]
struct Format1Cursor {
    next: QueueOffset,
    open: BTreeMap<QueueOffset, Open>,
}

impl StateRecord {
    /// Divides `updates` into state records of about `max_len` bytes. Returns at least one state
    /// record.
    pub fn pack(updates: Vec<Update>, max_len: usize) -> Vec<Self> {
        let mut records = Vec::new();
        let mut last = Self::default();
        let mut len = 0;
        for update in updates {
            let added = approximate_len(&update);
            if len > 0 && len + added > max_len {
                records.push(std::mem::take(&mut last));
                len = 0;
            }
            len += added;
            last.updates.push(update);
        }
        records.push(last);
        records
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut body = vec![FORMAT];
        postcard::to_extend(self, &mut body).expect("a vector takes names, numbers and lists");
        body
    }

    /// Returns `None` if `body` is damaged or has an unknown format.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let record: Self = match body.split_first()? {
            (&FORMAT, rest) => postcard::from_bytes(rest).ok()?,
            _ => {
                let Format1 { topic, group, queue, cursor, read_from } =
                    serde_json::from_slice(body).ok()?;
                let key = CursorKey { topic, group, queue };
                let next = cursor.next;
                let open = cursor.open.into_iter().collect();
                let change = CursorChange { is_whole: true, next, open, closed: Vec::new() };
                Self { read_from, updates: vec![(key, Some(change))], is_format_1: true }
            }
        };
        let is_valid = |(key, _): &Update| check_len(&key.topic).and(check_len(&key.group)).is_ok();
        record.updates.iter().all(is_valid).then_some(record)
    }
}

fn approximate_len(update: &Update) -> usize {
    let (key, change) = update;
    let of_open = |(_, open): &(_, Open)| {
        OPEN_LEN + open.recipient.owner.as_ref().map_or(0, |owner| owner.len())
    };
    let of_change = |change: &CursorChange| {
        change.open.iter().map(of_open).sum::<usize>() + 8 * change.closed.len()
    };
    key.topic.len() + key.group.len() + OPEN_LEN + change.as_ref().map_or(0, of_change)
}

/// A cursor as the state records describe it.
pub struct Replayed {
    pub cursor: Cursor,
    /// Log offset of the last state record about the cursor.
    pub recorded_at: PhysicalOffset,
    /// Whether that state record has format 1.
    pub is_format_1: bool,
}

/// The cursors that a sequence of state records describes.
#[derive(Default)]
pub struct Replay(pub HashMap<CursorKey, Replayed>);

impl Replay {
    /// Applies the next state record, which is stored at `recorded_at`. Ignores changes of a cursor
    /// whose beginning is missing.
    pub fn apply(&mut self, record: StateRecord, recorded_at: PhysicalOffset, now: TimestampMs) {
        for (key, change) in record.updates {
            let known = self.0.remove(&key).map(|known| known.cursor);
            let Some(change) = change else { continue };
            let base = if change.is_whole { Some(Cursor::default()) } else { known };
            if let Some(mut cursor) = base {
                cursor.apply(change, now);
                self.0
                    .insert(key, Replayed { cursor, recorded_at, is_format_1: record.is_format_1 });
            }
        }
    }

    /// Forgets all cursors because a state record is unreadable: later changes would skip the
    /// messages that it has opened.
    pub fn gap(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::{CursorChange, CursorKey, Replay, StateRecord};
    use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
    use rmq_util::clock::TimestampMs;

    fn key() -> CursorKey {
        CursorKey { topic: "T".into(), group: "G".into(), queue: QueueId(3) }
    }

    fn floor_after(replay: &mut Replay, body: &[u8]) -> Option<i64> {
        replay.apply(StateRecord::decode(body).unwrap(), PhysicalOffset(0), TimestampMs(9));
        replay.0.get(&key()).map(|replayed| replayed.cursor.floor().0)
    }

    fn record(change: Option<(bool, i64)>) -> Vec<u8> {
        let change = change.map(|(is_whole, next)| CursorChange {
            is_whole,
            next: QueueOffset(next),
            ..CursorChange::default()
        });
        StateRecord::pack(vec![(key(), change)], 1000)[0].encode()
    }

    #[test]
    fn a_change_counts_only_after_the_whole_cursor() {
        let mut replay = Replay::default();
        assert_eq!(floor_after(&mut replay, &record(Some((false, 4)))), None);
        assert_eq!(floor_after(&mut replay, &record(Some((true, 5)))), Some(5));
        assert_eq!(floor_after(&mut replay, &record(Some((false, 6)))), Some(6));
        assert_eq!(floor_after(&mut replay, &record(Some((true, 2)))), Some(2));
        assert_eq!(floor_after(&mut replay, &record(None)), None);
    }

    #[test]
    fn a_record_of_format_1_is_a_whole_cursor() {
        let body = br#"{"topic":"T","group":"G","queue":3,"read_from":0,"cursor":{"next":10,
            "open":{"7":{"popped":1,"visible":2,"deliveries":1,"order_key":0}}}}"#;
        assert_eq!(floor_after(&mut Replay::default(), body), Some(7));
        assert!(StateRecord::decode(&[3, 0, 0]).is_none());
    }
}
