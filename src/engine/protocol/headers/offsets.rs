//! Headers of requests about offsets:
//! - offsets of consumer groups (14 and 15)
//! - offsets and store times of queues (29 to 32)
//! - resets of consumer groups to another offset (220 and 222)

use crate::names::{GroupName, QueueId, QueueOffset, TopicName};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

header! {
    /// QUERY_CONSUMER_OFFSET (14).
    QueryConsumerOffsetHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
        /// Topic.
        topic: TopicName = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
    }
}

header! {
    /// UPDATE_CONSUMER_OFFSET (15).
    UpdateConsumerOffsetHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
        /// Topic.
        topic: TopicName = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
        /// Next offset that the group consumes. May be lower than the previous one.
        commit_offset: QueueOffset = "commitOffset",
    }
}

header! {
    /// SEARCH_OFFSET_BY_TIMESTAMP (29).
    SearchOffsetHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
        /// Store time to look for.
        timestamp: TimestampMs = "timestamp",
    }
}

header! {
    /// GET_MAX_OFFSET (30), GET_MIN_OFFSET (31), GET_EARLIEST_MSG_STORETIME (32).
    TopicQueueHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
    }
}

header! {
    /// Response to 14, 29, 30 and 31. Apache omits the offset when it rejects the request.
    OffsetResponseHeader {
        /// The requested offset.
        offset: Option<QueueOffset> = "offset",
    }
}

header! {
    /// Response to GET_EARLIEST_MSG_STORETIME.
    EarliestStoreTimeResponseHeader {
        /// Store time of the queue's first message, -1 when it has none.
        timestamp: TimestampMs = "timestamp",
    }
}

header! {
    /// INVOKE_BROKER_TO_RESET_OFFSET (222) and RESET_CONSUMER_CLIENT_OFFSET (220).
    ResetOffsetHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Group.
        group: GroupName = "group",
        /// Store time to which the group is reset. -1 means the end of the queue.
        timestamp: TimestampMs = "timestamp",
        /// Whether offsets may also increase.
        is_force: bool = "isForce",
    }
}

header! {
    /// The further fields of INVOKE_BROKER_TO_RESET_OFFSET (222) from the tools of RocketMQ 5.
    ResetQueueHeader {
        /// The only queue to reset. Negative for all queues.
        queue_id: Option<QueueId> = "queueId",
        /// The new offset in that queue. If it is absent or -1, the time counts.
        offset: Option<QueueOffset> = "offset",
    }
}
