//! Header of CONSUMER_SEND_MSG_BACK (36).

use crate::names::{GroupName, PhysicalOffset, TopicName};
use crate::request::header_macro::header;

header! {
    /// CONSUMER_SEND_MSG_BACK (36).
    SendMessageBackHeader {
        /// Commit log offset of the message.
        offset: PhysicalOffset = "offset",
        /// Group that failed to consume the message.
        group: GroupName = "group",
        /// Delay level of the next attempt. 0 lets the broker choose one; with a negative level,
        /// the message becomes a dead letter at once.
        delay_level: i32 = "delayLevel",
        /// Id of the message.
        origin_msg_id: Option<String> = "originMsgId",
        /// Topic of the message.
        origin_topic: Option<TopicName> = "originTopic",
        /// Whether the topic belongs to a deployment unit.
        unit_mode: bool = "unitMode",
        /// Attempts before the message becomes a dead letter. Ignored in requests of clients older
        /// than version 121 (V3_4_9).
        max_reconsume_times: Option<i32> = "maxReconsumeTimes",
    }
}
