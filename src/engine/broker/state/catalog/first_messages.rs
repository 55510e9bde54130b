//! The store time of the first message of each queue with a retention. Without it, every round of the
//! retention would read the files of all these queues.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;

use rmq_protocol::names::{QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

#[derive(Clone, Copy)]
pub struct FirstMessage {
    pub offset: QueueOffset,
    pub stored: TimestampMs,
}

pub type FirstByQueue = BTreeMap<QueueId, FirstMessage>;
type FirstByTopic = HashMap<TopicName, FirstByQueue>;

#[derive(Default)]
pub struct FirstMessages(Mutex<FirstByTopic>);

impl FirstMessages {
    /// Takes what the last round has found. A round that runs at the same time gets nothing, and reads.
    pub fn take(&self) -> FirstByTopic {
        std::mem::take(&mut self.0.lock())
    }

    pub fn set(&self, found: FirstByTopic) {
        *self.0.lock() = found;
    }
}
