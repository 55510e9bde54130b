//! Header of the request PUSH_REPLY_MESSAGE_TO_CLIENT (326), with which a broker forwards a reply
//! to the client that waits for it. The requests that send a reply to the broker (324 and 325) have
//! a `send::SendMessageHeader`.

use crate::names::{GroupName, QueueId, TopicName};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

header! {
    /// PUSH_REPLY_MESSAGE_TO_CLIENT (326).
    ReplyMessageHeader {
        /// Producer group of the client that replies.
        producer_group: GroupName = "producerGroup",
        /// Reply topic.
        topic: TopicName = "topic",
        /// Copied from the reply.
        default_topic: TopicName = "defaultTopic",
        /// Copied from the reply.
        default_topic_queue_nums: i32 = "defaultTopicQueueNums",
        /// Copied from the reply.
        queue_id: QueueId = "queueId",
        /// Message flags (`remoting.md` 3.2).
        sys_flag: i32 = "sysFlag",
        /// When the client created the reply.
        born_timestamp: TimestampMs = "bornTimestamp",
        /// Flag set by the application.
        flag: i32 = "flag",
        /// Properties text (`remoting.md` 3.3), which includes `CORRELATION_ID`.
        properties: Option<String> = "properties",
        /// Copied from the reply.
        reconsume_times: Option<i32> = "reconsumeTimes",
        /// Copied from the reply.
        unit_mode: bool = "unitMode",
        /// Address of the client that replies, `ip:port`.
        born_host: String = "bornHost",
        /// Address of the broker, `ip:port`.
        store_host: String = "storeHost",
        /// When the broker received the reply.
        store_timestamp: TimestampMs = "storeTimestamp",
    }
}
