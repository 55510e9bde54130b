//! The notes of Apache 5 about deliveries to POP consumers, and about their acknowledgements.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};

use crate::bodies::Body;
use crate::bodies::impl_body;
use crate::message::properties::{property, property_value};
use crate::message::record::Record;
use crate::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// The group whose offsets are the last notes that Apache has handled.
pub const REVIVE_GROUP: &str = "CID_RMQ_SYS_REVIVE_GROUP";
/// Most messages of a delivery: the width of its bit map.
const MAX_MESSAGES: usize = 32;

/// The body of a note about a delivery (tag `ck`) or about acknowledgements (`ack`, `bAck`).
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Note {
    #[serde(rename = "t")]
    topic: TopicName,
    #[serde(rename = "c")]
    group: GroupName,
    #[serde(rename = "q")]
    queue: QueueId,
    #[serde(rename = "pt")]
    popped: TimestampMs,
    #[serde(rename = "it")]
    invisible_ms: i64,
    #[serde(rename = "so")]
    first: QueueOffset,
    #[serde(rename = "n")]
    count: i32,
    /// Distances of the messages from `first`. If they are missing, the messages follow each other.
    #[serde(rename = "d")]
    distances: Option<Vec<i64>>,
    /// A bit for each message that is acknowledged already.
    #[serde(rename = "bm")]
    acknowledged_bits: i32,
    #[serde(rename = "ao")]
    acknowledged: Option<QueueOffset>,
    #[serde(rename = "aol")]
    all_acknowledged: Option<Vec<QueueOffset>>,
}

impl_body!(Note);

impl Note {
    /// The messages of a delivery that were not acknowledged when the note was written.
    fn open_offsets(&self) -> Vec<QueueOffset> {
        let in_a_row = || (0..i64::from(self.count)).take(MAX_MESSAGES).collect();
        let distances = self.distances.clone().filter(|all| !all.is_empty());
        let is_open = |at: usize| at >= MAX_MESSAGES || self.acknowledged_bits >> at & 1 == 0;
        let distances = distances.unwrap_or_else(in_a_row).into_iter().enumerate();
        distances.filter(|(at, _)| is_open(*at)).map(|(_, far)| self.first.plus(far)).collect()
    }
}

/// The deliveries in one queue, each named by the offset of the message and its time.
#[derive(Default)]
pub struct Deliveries {
    /// Unacknowledged deliveries, with their invisible times in milliseconds.
    pub open: BTreeMap<(QueueOffset, TimestampMs), i64>,
    /// Acknowledgements that were read before their deliveries.
    early: HashSet<(QueueOffset, TimestampMs)>,
}

/// The deliveries in all queues. Notes can be read in any order.
#[derive(Default)]
pub struct Ledger(pub BTreeMap<(TopicName, GroupName, QueueId), Deliveries>);

impl Ledger {
    pub fn read(&mut self, record: &Record<'_>) {
        let Ok(note) = Note::decode(record.body) else {
            return tracing::warn!(at = %record.physical_offset, "a note of Apache 5 is unreadable");
        };
        let key = (note.topic.clone(), note.group.clone(), note.queue);
        let Deliveries { open, early } = self.0.entry(key).or_default();
        let acknowledged = match property_value(record.properties, property::TAGS) {
            Some("ck") => {
                let delivered = note.open_offsets().into_iter().map(|at| (at, note.popped));
                let unacknowledged = delivered.filter(|delivery| !early.contains(delivery));
                return open.extend(unacknowledged.map(|delivery| (delivery, note.invisible_ms)));
            }
            Some("ack") => Vec::from_iter(note.acknowledged),
            Some("bAck") => note.all_acknowledged.unwrap_or_default(),
            _ => return,
        };
        for delivery in acknowledged.into_iter().map(|at| (at, note.popped)) {
            if open.remove(&delivery).is_none() {
                early.insert(delivery);
            }
        }
    }
}
