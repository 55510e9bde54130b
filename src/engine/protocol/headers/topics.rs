//! Headers of requests to a broker about topics (17, 202, 215, 300 and 351).

use crate::names::TopicName;
use crate::request::header_macro::header;

header! {
    /// UPDATE_AND_CREATE_TOPIC (17).
    UpdateTopicHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Unused by 4.9 brokers; clients send `TBW102`.
        default_topic: TopicName = "defaultTopic",
        /// Number of read queues.
        read_queue_nums: i32 = "readQueueNums",
        /// Number of write queues.
        write_queue_nums: i32 = "writeQueueNums",
        /// Permission bits: 4 read, 2 write, 1 inherit.
        perm: i32 = "perm",
        /// `SINGLE_TAG` or `MULTI_TAG`. Other values are rejected.
        topic_filter_type: Option<String> = "topicFilterType",
        /// Unit flags of the topic.
        topic_sys_flag: Option<i32> = "topicSysFlag",
        /// Ignored by 4.9 brokers: the order flag comes from the name server.
        order: bool = "order",
        /// Changes of attributes (RocketMQ 5), such as `+message.type=FIFO`, separated by commas.
        attributes: Option<String> = "attributes",
    }
}

header! {
    /// GET_TOPIC_STATS_INFO (202), DELETE_TOPIC_IN_BROKER (215), QUERY_TOPIC_CONSUME_BY_WHO (300),
    /// GET_TOPIC_CONFIG (351).
    TopicHeader {
        /// Topic.
        topic: TopicName = "topic",
    }
}
