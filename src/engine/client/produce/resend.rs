//! Copies a received message to a new message that can be sent.

use super::outgoing::Message;
use rmq_protocol::message::properties::{RESENT_TO, property};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{GroupName, TopicName, retry_topic};

/// Properties that belong to one stored message and must not be copied to another.
const NOT_COPIED: [&str; 18] = [
    property::COPY_ORIGIN,
    property::DELAY,
    property::RETRY_TOPIC,
    property::REAL_TOPIC,
    property::REAL_QUEUE_ID,
    property::TRANSACTION_PREPARED,
    property::PRODUCER_GROUP,
    property::ORIGIN_MESSAGE_ID,
    property::RECONSUME_TIME,
    property::MAX_RECONSUME_TIMES,
    property::CLUSTER,
    property::MIN_OFFSET,
    property::MAX_OFFSET,
    property::CONSUME_START_TIME,
    property::PREPARED_QUEUE_OFFSET,
    property::TRANSACTION_CHECK_TIMES,
    property::INNER_MULTI_DISPATCH,
    property::INNER_MULTI_QUEUE_OFFSET,
];

impl Message {
    /// Copies `received` to a new message for `topic` with a new unique id.
    pub fn copy_of(received: &ReceivedMessage, topic: TopicName) -> Self {
        let mut copy = Self::new(topic, received.body.clone());
        copy.flag = received.flag;
        for (name, value) in received.properties() {
            if name != property::UNIQUE_KEY && !NOT_COPIED.contains(&name) {
                copy = copy.with_system(name, value);
            }
        }
        copy
    }

    /// Creates a message that delivers `received` to `group` again, but to no other group. It keeps
    /// the message id, and consumers see the original topic (`broker.md` 5.4).
    pub fn retry_of(received: &ReceivedMessage, group: &GroupName) -> Self {
        let kept = |name| received.property(name);
        let topic = received.consumed_topic(group);
        let id = received.message_id();
        let origin = kept(property::ORIGIN_MESSAGE_ID).unwrap_or(&id);
        Self::copy_of(received, retry_topic(group))
            .with_system(property::UNIQUE_KEY, &id)
            .with_system(property::ORIGIN_MESSAGE_ID, origin)
            .with_system(property::RETRY_TOPIC, topic)
    }

    /// Like [`Message::retry_of`] for a lite group, which reads no retry topic. The message returns to
    /// the end of its lite topic.
    #[doc(hidden)]
    pub fn lite_retry_of(received: &ReceivedMessage, group: &GroupName) -> Self {
        let mut retry = Self::retry_of(received, group);
        retry.topic = received.consumed_topic(group).into();
        retry
            .with_wait(true)
            .with_system(property::RETRY_TOPIC, "")
            .with_system(property::PRODUCER_GROUP, &format!("{RESENT_TO}{group}"))
    }
}
