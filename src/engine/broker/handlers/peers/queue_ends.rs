//! Sends a slave the end offsets of its master's queues.
//!
//! A new slave gets only the log files that its master still has. After its promotion, it would number
//! the messages of a queue that has no message in these files from 0, and consumers would skip them.

use serde::{Deserialize, Serialize};

use rmq_protocol::bodies::Body;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_store::{Deletion, Store};

/// Field of GET_ALL_CONSUMER_OFFSET (43) that asks for a [`Page`], with the number of its first queue.
/// Other brokers ignore the field.
pub const FIELD: &str = "queueEndsFrom";
/// Maximum number of queues in one response.
const PAGE_LEN: usize = 50_000;

/// The ends of some queues.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Page {
    pub queue_ends: Vec<(TopicName, QueueId, QueueOffset)>,
    /// Where the deleted namesakes of these topics ended.
    pub deletions: Vec<Deletion>,
    /// A position in the commit log after all messages that `queue_ends` counts.
    pub log_end: PhysicalOffset,
    pub has_more: bool,
}

impl Body for Page {}

impl Page {
    /// The page that begins with the queue number `from`.
    pub fn of(store: &Store, from: usize) -> Self {
        let mut all = store.queue_ends();
        all.sort();
        let has_more = all.len().saturating_sub(from) > PAGE_LEN;
        let queue_ends = Vec::from_iter(all.into_iter().skip(from).take(PAGE_LEN));
        let deletions = store.deletions_among(&queue_ends);
        Self { queue_ends, deletions, log_end: store.max_physical_offset(), has_more }
    }
}
