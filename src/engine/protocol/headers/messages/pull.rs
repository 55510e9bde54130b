//! Headers of PULL_MESSAGE (11).

use std::borrow::Cow;

use crate::names::{QueueId, QueueOffset};
use crate::request::header_macro::header;

header! {
    /// PULL_MESSAGE (11).
    PullMessageHeader<'a> {
        /// Consumer group.
        consumer_group: Cow<'a, str> = "consumerGroup",
        /// Topic.
        topic: Cow<'a, str> = "topic",
        /// Queue.
        queue_id: QueueId = "queueId",
        /// Offset of the first message.
        queue_offset: QueueOffset = "queueOffset",
        /// Maximum number of messages.
        max_msg_nums: i32 = "maxMsgNums",
        /// Pull flags (`remoting.md` 3.2).
        sys_flag: i32 = "sysFlag",
        /// Offset to commit for the group, if `sys_flag` requests it.
        commit_offset: QueueOffset = "commitOffset",
        /// How long to hold the request if there is no new message, in milliseconds.
        suspend_timeout_millis: i64 = "suspendTimeoutMillis",
        /// Filter expression, if `sys_flag` says that the header contains one.
        subscription: Option<Cow<'a, str>> = "subscription",
        /// Version of the client's subscription.
        sub_version: i64 = "subVersion",
        /// Type of the filter expression: `TAG` (default) or `SQL92`.
        expression_type: Option<Cow<'a, str>> = "expressionType",
    }
}

header! {
    /// Response to PULL_MESSAGE.
    PullMessageResponseHeader {
        /// Id of the broker to pull from next.
        suggest_which_broker_id: i64 = "suggestWhichBrokerId",
        /// Offset for the next pull.
        next_begin_offset: QueueOffset = "nextBeginOffset",
        /// First offset of the queue.
        min_offset: QueueOffset = "minOffset",
        /// Offset after the last message of the queue.
        max_offset: QueueOffset = "maxOffset",
    }
}
