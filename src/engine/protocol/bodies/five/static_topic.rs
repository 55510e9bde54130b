//! Bodies that describe Apache's static topics (requests 351 and 513).
//!
//! A static topic has a fixed number of logical queues, which can move between brokers. A logical
//! queue is a chain of segments. Each segment is an ordinary queue of one broker, and only the last
//! segment receives messages.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::bodies::topic_config::TopicConfig;
use crate::names::{BrokerName, MessageQueue, QueueId, QueueOffset, TopicName};

/// The scope of topics that the tools create.
pub const GLOBAL_SCOPE: &str = "__global__";
/// Value of an offset or a time that is not known yet.
pub const UNDECIDED: i64 = -1;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ChangeKind {
    #[default]
    CreateOrUpdate,
    Remapping,
}

/// Body of the response to GET_TOPIC_CONFIG (351) with the header field `lo`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MappedTopic {
    #[serde(flatten)]
    pub config: TopicConfig,
    /// An ordinary topic has the default, which names no broker.
    #[serde(default)]
    pub mapping_detail: Mapping,
}

/// What one broker knows about a static topic: body of UPDATE_AND_CREATE_STATIC_TOPIC (513).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Mapping {
    pub bname: BrokerName,
    pub dirty: bool,
    /// Version of the mapping. A broker refuses a lower one.
    pub epoch: i64,
    /// The logical queues of which this broker has a segment.
    pub hosted_queues: BTreeMap<i32, Vec<Segment>>,
    pub scope: String,
    pub topic: TopicName,
    pub total_queues: i32,
}

/// The summary of a [`Mapping`] in a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RouteMapping {
    pub bname: BrokerName,
    /// The queue of this broker for each logical queue that ends on it.
    pub curr_id_map: BTreeMap<i32, i32>,
    pub dirty: bool,
    pub epoch: i64,
    pub scope: String,
    pub topic: TopicName,
    pub total_queues: i32,
}

/// A part of a logical queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Segment {
    pub bname: BrokerName,
    pub end_offset: i64,
    /// Position in the chain.
    #[serde(rename = "gen")]
    pub generation: i32,
    /// Logical offset of the first message, or [`UNDECIDED`].
    pub logic_offset: i64,
    pub queue_id: QueueId,
    pub start_offset: i64,
    pub time_of_end: i64,
    pub time_of_start: i64,
}

impl Segment {
    /// The queue that holds the messages.
    pub fn queue(&self, topic: &TopicName) -> MessageQueue {
        let topic = topic.clone();
        let broker_name = self.bname.clone();
        MessageQueue { topic, broker_name, queue_id: self.queue_id }
    }

    /// Converts an offset in [`Segment::queue`] to an offset in the logical queue.
    pub fn logical(&self, offset: QueueOffset) -> QueueOffset {
        QueueOffset(self.logic_offset).plus(offset.since(QueueOffset(self.start_offset)).max(0))
    }
}

impl_body!(MappedTopic, Mapping);
