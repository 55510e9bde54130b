//! Headers of requests that look up messages (12, 33 and 321).

use crate::names::{GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

header! {
    /// QUERY_MESSAGE (12).
    QueryMessageHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// A word of `KEYS`, or a unique message id.
        key: String = "key",
        /// Maximum number of messages.
        max_num: i32 = "maxNum",
        /// Earliest store time.
        begin_timestamp: TimestampMs = "beginTimestamp",
        /// Latest store time.
        end_timestamp: TimestampMs = "endTimestamp",
        /// Whether the key is a unique message id. Not part of Apache's header class.
        unique_key: Option<bool> = "_UNIQUE_KEY_QUERY",
    }
}

header! {
    /// Response to QUERY_MESSAGE.
    QueryMessageResponseHeader {
        /// Store time of the newest indexed message.
        index_last_update_timestamp: TimestampMs = "indexLastUpdateTimestamp",
        /// Commit log offset of the newest indexed message.
        index_last_update_physical_offset: PhysicalOffset = "indexLastUpdatePhyoffset",
    }
}

header! {
    /// VIEW_MESSAGE_BY_ID (33).
    ViewMessageHeader {
        /// Commit log offset of the message.
        offset: PhysicalOffset = "offset",
    }
}

header! {
    /// QUERY_CONSUME_QUEUE (321).
    QueryConsumeQueueHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
        /// Queue offset of the first unit.
        index: QueueOffset = "index",
        /// Maximum number of units.
        count: i32 = "count",
        /// Group whose filter is evaluated on each unit.
        consumer_group: Option<GroupName> = "consumerGroup",
    }
}
