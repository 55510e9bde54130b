//! Header of RECALL_MESSAGE (370), with which a producer takes back a delayed message.

use std::borrow::Cow;

use crate::request::header_macro::header;

header! {
    /// RECALL_MESSAGE (370).
    RecallMessageHeader<'a> {
        /// Group of the producer.
        producer_group: Cow<'a, str> = "producerGroup",
        /// Topic.
        topic: Cow<'a, str> = "topic",
        /// Handle from the response to the send.
        recall_handle: String = "recallHandle",
    }
}

header! {
    /// Response to RECALL_MESSAGE.
    RecallMessageResponseHeader {
        /// Unique id of the recalled message.
        msg_id: String = "msgId",
    }
}
