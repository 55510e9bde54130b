//! Encodes a message or a batch once, so that every attempt to send it uses the same data.

use bytes::Bytes;
use std::borrow::Cow;

use super::outgoing::{MAX_BODY_LEN, Message};
use crate::error::{ClientError, Result};
use crate::session::namespace::with_namespace;
use crate::session::route::DEFAULT_TOPIC_QUEUES;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::batch::{BatchBody, BatchMessage, decode_batch};
use rmq_protocol::message::compression::{DEFLATED_FLAGS, deflate};
use rmq_protocol::message::properties::{property, property_value, push_property};
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::AUTO_CREATE_TOPIC;
use rmq_protocol::names::{GroupName, MessageQueue, RETRY_TOPIC_PREFIX, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;

/// Value of the property `MSG_TYPE` in replies.
pub const REPLY: &str = "reply";

/// The parts of a send request that are the same in all attempts.
pub struct Prepared {
    pub topic: TopicName,
    /// Unique id. For a batch, all ids joined by commas.
    pub msg_id: String,
    code: RequestCode,
    body: Bytes,
    flag: i32,
    sys_flag: i32,
    properties: String,
    reconsume_times: i32,
    max_reconsume_times: Option<i32>,
}

impl Prepared {
    /// Encodes one message. Compresses bodies of at least `compress_from` bytes, unless that makes them
    /// longer: a body near the limit of the broker would then be refused.
    pub fn single(message: &Message, compress_from: usize, namespace: Option<&str>) -> Self {
        let mut body = message.body.clone();
        let mut sys_flag = 0;
        if body.len() >= compress_from {
            let compressed = deflate(&body);
            if compressed.len() <= body.len() {
                body = compressed.into();
                sys_flag = DEFLATED_FLAGS;
            }
        }
        if message.property(property::TRANSACTION_PREPARED) == Some("true") {
            sys_flag |= sys_flag::TRANSACTION_PREPARED;
        }

        // A message to a retry topic has its number of attempts in the header (`broker.md` 5.4).
        let is_retry = message.topic.starts_with(RETRY_TOPIC_PREFIX);
        let number = |name| {
            if !is_retry {
                return None;
            }
            message.property(name)?.parse().ok()
        };
        let code = match message.property(property::MESSAGE_TYPE) {
            Some(REPLY) => RequestCode::SendReplyMessageV2,
            _ => RequestCode::SendMessageV2,
        };

        Self {
            topic: topic_in(namespace, &message.topic),
            msg_id: message.unique_id().to_owned(),
            code,
            body,
            flag: message.flag,
            sys_flag,
            properties: properties_in(namespace, message),
            reconsume_times: number(property::RECONSUME_TIME).unwrap_or(0),
            max_reconsume_times: number(property::MAX_RECONSUME_TIMES),
        }
    }

    /// Encodes a batch of messages.
    pub fn batch(messages: &[Message], namespace: Option<&str>) -> Result<Self> {
        Self::batch_of(messages.iter(), false, namespace)
    }

    /// Like [`Prepared::batch`], for messages that are not in a slice.
    ///
    /// With `are_delayed`, each message may have its own delay, which only brokers of rmq accept in
    /// a batch.
    pub(super) fn batch_of<'m>(
        messages: impl Iterator<Item = &'m Message> + Clone,
        are_delayed: bool,
        namespace: Option<&str>,
    ) -> Result<Self> {
        let Some(first) = messages.clone().next() else {
            return Err(ClientError::IllegalMessage {
                topic: String::new(),
                problem: "a batch needs at least one message".to_owned(),
            });
        };
        let illegal = |problem: &str| ClientError::IllegalMessage {
            topic: first.topic.as_str().to_owned(),
            problem: problem.to_owned(),
        };

        for message in messages.clone() {
            message.check()?;
            if !are_delayed && let Some(obstacle) = message.batch_obstacle() {
                return Err(illegal(obstacle));
            }
            if message.topic != first.topic {
                return Err(illegal("all messages of a batch must have the same topic"));
            }
            if message.property(property::WAIT) != first.property(property::WAIT) {
                return Err(illegal("all messages of a batch must wait alike"));
            }
        }

        // The 128 bytes are an estimate for the properties and the other fields of a message.
        let mut body = BatchBody::with_capacity(
            messages.clone().map(|message| message.body.len() + 128).sum(),
        );
        for message in messages.clone() {
            let properties = properties_in(namespace, message);
            let entry =
                BatchMessage { flag: message.flag, body: &message.body, properties: &properties };
            body.push(entry).map_err(|problem| illegal(&problem.to_string()))?;
        }
        let body = body.into_bytes();
        if body.len() > MAX_BODY_LEN {
            return Err(illegal(&format!(
                "the batch has {} bytes, at most {MAX_BODY_LEN} fit",
                body.len()
            )));
        }

        let mut properties = String::new();
        if let Some(wait) = first.property(property::WAIT) {
            push_property(&mut properties, property::WAIT, wait);
        }
        if are_delayed {
            // A broker that would ignore the delays of the messages refuses a batch with a delay.
            push_property(&mut properties, property::DELAY, "1");
            push_property(&mut properties, property::OWN_DELAYS, "true");
        }

        let ids: Vec<&str> = messages.map(Message::unique_id).collect();
        Ok(Self {
            topic: topic_in(namespace, &first.topic),
            msg_id: ids.join(","),
            code: RequestCode::SendBatchMessage,
            body: body.into(),
            flag: 0,
            sys_flag: 0,
            properties,
            reconsume_times: 0,
            max_reconsume_times: None,
        })
    }

    /// The value of a property.
    pub fn property(&self, name: &str) -> Option<&str> {
        property_value(&self.properties, name)
    }

    /// The message, or the messages of a batch.
    pub(super) fn messages(&self) -> Vec<BatchMessage<'_>> {
        match self.code {
            // This process has encoded the batch, so it is valid.
            RequestCode::SendBatchMessage => decode_batch(&self.body).flatten().collect(),
            _ => vec![BatchMessage {
                flag: self.flag,
                body: &self.body,
                properties: &self.properties,
            }],
        }
    }

    /// Length of the encoded body in bytes.
    pub fn body_len(&self) -> usize {
        self.body.len()
    }

    /// Type of the message as in Java's `MessageType`: 0 normal, 1 half message, 3 delayed.
    pub fn kind(&self) -> u8 {
        if self.sys_flag & sys_flag::TRANSACTION_MASK == sys_flag::TRANSACTION_PREPARED {
            1
        } else if self.property(property::DELAY).is_some() {
            3
        } else {
            0
        }
    }

    /// Creates the request that sends the message to `queue`.
    pub fn request(&self, group: &GroupName, queue: &MessageQueue) -> Request {
        let (code, header, body) = self.parts(group, queue);
        Request::with_short_header(code, &header).with_body(body.clone())
    }

    /// Returns the code, the header and the body of the request that sends the message to `queue`.
    pub(super) fn parts<'p>(
        &'p self,
        group: &'p GroupName,
        queue: &'p MessageQueue,
    ) -> (RequestCode, SendMessageHeader<'p>, &'p Bytes) {
        let mut max_reconsume_times = self.max_reconsume_times;
        if self.reconsume_times == 0 && self.topic.starts_with(RETRY_TOPIC_PREFIX) {
            // Old brokers need the field in a retry topic. A first attempt is below every limit.
            max_reconsume_times.get_or_insert(i32::MAX);
        }

        let header = SendMessageHeader {
            producer_group: Cow::Borrowed(group),
            topic: Cow::Borrowed(&self.topic),
            // If the broker creates the topic, it uses this template and this number of queues.
            default_topic: Cow::Borrowed(AUTO_CREATE_TOPIC),
            default_topic_queue_nums: DEFAULT_TOPIC_QUEUES,
            queue_id: queue.queue_id,
            sys_flag: self.sys_flag,
            born_timestamp: TimestampMs::now(),
            flag: self.flag,
            properties: Some(Cow::Borrowed(&self.properties)),
            reconsume_times: Some(self.reconsume_times),
            // This client does not use the deployment units of Apache.
            unit_mode: false,
            max_reconsume_times,
            batch: self.code == RequestCode::SendBatchMessage,
            // A proxy forwards the request by this name.
            broker_name: Some(Cow::Borrowed(&queue.broker_name)),
        };
        (self.code, header, &self.body)
    }
}

pub(super) fn topic_in(namespace: Option<&str>, topic: &TopicName) -> TopicName {
    match namespace {
        Some(_) => with_namespace(namespace, topic).into(),
        None => topic.clone(),
    }
}

/// Encodes the properties for the wire, and adds the namespace as a property if there is one.
fn properties_in(namespace: Option<&str>, message: &Message) -> String {
    let mut text = message.properties_text();
    if let Some(namespace) = namespace {
        push_property(&mut text, property::INSTANCE_ID, namespace);
    }
    text
}
