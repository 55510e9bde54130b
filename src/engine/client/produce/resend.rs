//! Copies a received message to a new message that can be sent.

use super::outgoing::Message;
use rmq_protocol::message::properties::{RESENT_TO, property};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{GroupName, TopicName, retry_topic};

/// Properties that belong to one stored message and must not be copied to another.
const NOT_COPIED: [&str; 19] = [
    // Brokers store retries and dead letters with `WAIT=false`. A copy must wait for the disk and for slaves.
    property::WAIT,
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
            .with_system(property::RETRY_TOPIC, "")
            .with_system(property::PRODUCER_GROUP, &format!("{RESENT_TO}{group}"))
    }
}

#[cfg(test)]
mod tests {
    use rmq_protocol::message::record::Record;
    use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
    use rmq_util::clock::TimestampMs;

    use super::{Message, ReceivedMessage, property};

    #[test]
    fn the_copy_of_a_dead_letter_waits_until_it_is_safe() {
        let host = ([127, 0, 0, 1], 10911).into();
        let letter = ReceivedMessage::without_body(&Record {
            body_crc: 0,
            queue_id: QueueId(0),
            flag: 0,
            queue_offset: QueueOffset(0),
            physical_offset: PhysicalOffset(0),
            sys_flag: 0,
            born_timestamp: TimestampMs(0),
            born_host: host,
            store_timestamp: TimestampMs(0),
            store_host: host,
            reconsume_times: 17,
            prepared_transaction_offset: PhysicalOffset(0),
            body: b"",
            topic: "%DLQ%g",
            properties: "RETRY_TOPIC\u{1}T\u{2}WAIT\u{1}false\u{2}color\u{1}red\u{2}",
        });
        let group = "g".into();
        for copy in [
            Message::copy_of(&letter, "T".into()),
            Message::retry_of(&letter, &group),
            Message::lite_retry_of(&letter, &group),
        ] {
            assert_eq!(
                (copy.property(property::WAIT), copy.property("color")),
                (None, Some("red"))
            );
        }
    }
}
