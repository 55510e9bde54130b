//! Defines how commands print received messages.

use std::collections::BTreeMap;

use serde::Serialize;

use super::message_format::Fields;
use rmq_cli::output::view::{AnyRow, Column, View};
use rmq_cli::values::body_start;
use rmq_cli::values::{local_time, or_dash};
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{
    BrokerName, MessageQueue, PhysicalOffset, QueueId, QueueOffset, TopicName,
};
use rmq_util::clock::TimestampMs;

/// A message. A body that is not UTF-8 is in `bodyHex` instead of `body`.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessageView {
    /// The topic.
    pub topic: TopicName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset in the queue.
    pub queue_offset: QueueOffset,
    /// Message id that the producer assigned.
    pub msg_id: String,
    /// Offset id: the broker's address and the offset in its commit log.
    pub offset_msg_id: String,
    /// The tag.
    pub tag: Option<String>,
    /// The message keys.
    pub keys: Vec<String>,
    /// Properties that the sender set, except tag and keys.
    pub properties: BTreeMap<String, String>,
    /// The body; null if it is not UTF-8.
    pub body: Option<String>,
    /// The body in hexadecimal digits if it is not UTF-8, otherwise null.
    pub body_hex: Option<String>,
    /// Size of the body in bytes.
    pub body_size: usize,
    /// When the producer created the message.
    pub(crate) born_timestamp: TimestampMs,
    /// When the broker stored the message.
    pub store_timestamp: TimestampMs,
    /// Address of the producer, `ip:port`.
    pub(crate) born_host: String,
    /// Address of the broker that stored the message, `ip:port`.
    pub(crate) store_host: String,
    /// Offset in the commit log.
    pub(crate) commit_log_offset: PhysicalOffset,
    /// Number of retries so far.
    pub reconsume_times: i32,
    /// The text that people see in place of the body, because their context remembers its decoder.
    #[serde(skip)]
    pub(crate) displayed: Option<String>,
}

/// Returns the properties that the sender set, except tag and keys.
pub(crate) fn user_properties(message: &ReceivedMessage) -> impl Iterator<Item = (&str, &str)> {
    let is_user_property =
        |name: &str| name != property::COPY_ORIGIN && !property::RESERVED.contains(&name);
    message.properties().filter(move |(name, _)| is_user_property(name))
}

impl MessageView {
    /// Creates the view of `message`, which was read from `queue`.
    pub fn new(message: &ReceivedMessage, queue: &MessageQueue) -> Self {
        let body = std::str::from_utf8(&message.body).ok().map(str::to_owned);
        let body_hex = if body.is_none() { Some(hex::encode(&message.body)) } else { None };
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        Self {
            topic: message.topic.clone(),
            broker_name: queue.broker_name.clone(),
            queue_id: message.queue_id,
            queue_offset: message.queue_offset,
            msg_id: message.message_id(),
            offset_msg_id: message.offset_message_id(),
            tag: message.tags().map(str::to_owned),
            keys: message.keys().map(str::to_owned).collect(),
            properties: user_properties(message).map(owned).collect(),
            body,
            body_hex,
            body_size: message.body.len(),
            born_timestamp: message.born_timestamp,
            store_timestamp: message.store_timestamp,
            born_host: message.born_host.to_string(),
            store_host: message.store_host.to_string(),
            commit_log_offset: message.physical_offset,
            reconsume_times: message.reconsume_times,
            displayed: None,
        }
    }
}

impl MessageView {
    pub fn lite_topic(&self) -> Option<&str> {
        self.properties.get(property::LITE_TOPIC).map(String::as_str)
    }

    /// The body for display, if it is text in UTF-8.
    pub fn text(&self) -> Option<&str> {
        self.displayed.as_deref().or(self.body.as_deref())
    }

    pub(super) fn keys_text(&self) -> String {
        or_dash(Some(self.keys.join(" ")).filter(|keys| !keys.is_empty()))
    }

    pub(super) fn body_start(&self) -> String {
        body_start(self.text(), self.body_size)
    }
}

/// Calls `with` with the values of `message` for a format string. `number` is the position of the
/// message in the output, counted from 1.
pub fn with_fields<R>(
    message: &ReceivedMessage,
    queue: &MessageQueue,
    number: u64,
    with: impl FnOnce(&Fields<'_>) -> R,
) -> R {
    let id = message.message_id();
    with(&Fields {
        topic: &message.topic,
        tag: message.tags().unwrap_or_default(),
        keys: message.property(property::KEYS).unwrap_or_default(),
        body: &message.body,
        properties: user_properties(message).collect(),
        message_id: &id,
        broker: &queue.broker_name,
        queue_id: message.queue_id.0,
        queue_offset: message.queue_offset.0,
        stored: message.store_timestamp,
        number,
    })
}

impl View for MessageView {
    const SPARE: &'static [&'static str] = &["TOPIC", "BROKER", "QUEUE", "OFFSET"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("STORED", |v: &Self| local_time(v.store_timestamp)),
            Column::text("TOPIC", |v| v.topic.to_string()),
            Column::text("BROKER", |v| v.broker_name.to_string()),
            Column::number("QUEUE", |v| v.queue_id.to_string()),
            Column::number("OFFSET", |v| v.queue_offset.to_string()),
            Column::text("ID", |v| v.msg_id.clone()),
            Column::text("TAG", |v: &Self| or_dash(v.tag.as_ref())),
            Column::text("KEYS", Self::keys_text),
            Column::text("BODY", Self::body_start),
            Column::text("LITE TOPIC", |v: &Self| or_dash(v.lite_topic())).wide(),
        ]
    }

    fn name(&self) -> String {
        self.msg_id.clone()
    }

    fn for_console(&self) -> Option<AnyRow> {
        Some(Box::new(self.clone()))
    }
}

/// Whether `message` has `key`. Without a key, any message has it.
pub(crate) fn has_key(message: &ReceivedMessage, key: Option<&str>) -> bool {
    key.is_none_or(|key| message.keys().any(|message_key| message_key == key))
}
