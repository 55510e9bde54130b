//! The property with which a copy names its original: `RMQ_ORIGIN=LOG@OFFSET`.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::engine::protocol::message::properties::{property, property_values};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{MessageQueue, QueueOffset};

/// Identifies one queue of one source: 16 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LogId(String);

impl LogId {
    /// The id of `queue` in the backup or the mirror `job`.
    pub(crate) fn new(job: &str, queue: &MessageQueue) -> Self {
        let MessageQueue { topic, broker_name, queue_id } = queue;
        Self(format!("{:016x}", digest(&format!("{job}\n{topic}\n{broker_name}\n{queue_id}"))))
    }

    /// The offset of the original, if `record` is a copy from this log.
    pub(super) fn offset_of(&self, record: &Record<'_>) -> Option<QueueOffset> {
        let [origin, delayed] =
            property_values(record.properties, [property::COPY_ORIGIN, property::REAL_TOPIC]);
        // A retry of a copy keeps its properties, and reaches its queue after a delay.
        let origin = origin.filter(|_| delayed.is_none())?;
        origin.strip_prefix(&self.0)?.strip_prefix('@')?.parse().ok().map(QueueOffset)
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The first 64 bits of the SHA-256 of `text`.
pub(crate) fn digest(text: &str) -> u64 {
    Sha256::digest(text).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}
