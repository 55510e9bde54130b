//! Headers of the requests that send messages (10, 310 and 320), and of their responses.

use std::borrow::Cow;

use crate::names::{QueueId, QueueOffset};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

header! {
    /// SEND_MESSAGE (10) with long field names; SEND_MESSAGE_V2 (310) and SEND_BATCH_MESSAGE (320)
    /// with short ones.
    SendMessageHeader<'a> {
        /// Group of the producer.
        producer_group: Cow<'a, str> = "producerGroup" / "a",
        /// Topic.
        topic: Cow<'a, str> = "topic" / "b",
        /// Topic whose settings a new topic inherits, `TBW102` by default.
        default_topic: Cow<'a, str> = "defaultTopic" / "c",
        /// Number of queues, if the broker creates the topic automatically.
        default_topic_queue_nums: i32 = "defaultTopicQueueNums" / "d",
        /// Queue. If negative, the broker selects one.
        queue_id: QueueId = "queueId" / "e",
        /// Message flags (`remoting.md` 3.2).
        sys_flag: i32 = "sysFlag" / "f",
        /// When the client created the message.
        born_timestamp: TimestampMs = "bornTimestamp" / "g",
        /// Flag set by the application.
        flag: i32 = "flag" / "h",
        /// Properties text (`remoting.md` 3.3).
        properties: Option<Cow<'a, str>> = "properties" / "i",
        /// Number of failed attempts to consume the message.
        reconsume_times: Option<i32> = "reconsumeTimes" / "j",
        /// Whether the topic belongs to a deployment unit.
        unit_mode: bool = "unitMode" / "k",
        /// Attempts before a retried message becomes a dead letter.
        max_reconsume_times: Option<i32> = "maxReconsumeTimes" / "l",
        /// Whether the body is a batch.
        batch: bool = "batch" / "m",
        /// Name of the broker to which the client sends the message (4.9.4 and later).
        broker_name: Option<Cow<'a, str>> = "bname" / "n",
    }
}

header! {
    /// Response to every send.
    SendMessageResponseHeader {
        /// Offset message id. For a batch: the ids of all messages, separated by commas.
        msg_id: String = "msgId",
        /// Queue of the message.
        queue_id: QueueId = "queueId",
        /// Queue offset of the message, or of the first message of a batch.
        queue_offset: QueueOffset = "queueOffset",
        /// Unused by 4.9 brokers.
        transaction_id: Option<String> = "transactionId",
        /// Region of the broker, always sent.
        region: Option<String> = "MSG_REGION",
        /// Whether clients may send traces. Always sent.
        trace_on: Option<String> = "TRACE_ON",
    }
}
