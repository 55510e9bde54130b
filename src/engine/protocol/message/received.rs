//! Messages as clients receive them, decoded from stored records.

use std::net::SocketAddr;

use bytes::Bytes;

use super::compression::{Compression, InflateError};
use super::properties::{properties, property, property_value};
use super::record::{Record, RecordError, offset_message_id};
use crate::names::topic_of_pop_retries;
use crate::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Maximum number of bytes that decompressing may add to the messages of one listing.
pub const MAX_LISTED_LEN: usize = 256 << 20;

/// A message with its position and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedMessage {
    /// Topic in which the message is stored.
    pub topic: TopicName,
    /// Queue of the message.
    pub queue_id: QueueId,
    /// Queue offset of the message.
    pub queue_offset: QueueOffset,
    /// Commit log offset of the message.
    pub physical_offset: PhysicalOffset,
    /// Size of the record in bytes.
    pub store_size: usize,
    /// Flag set by the application.
    pub flag: i32,
    /// Message flags (`remoting.md` 3.2).
    pub sys_flag: i32,
    /// When the producer created the message.
    pub born_timestamp: TimestampMs,
    /// The producer's address as the broker saw it.
    pub born_host: SocketAddr,
    /// When the broker stored it.
    pub store_timestamp: TimestampMs,
    /// The broker's advertised address.
    pub store_host: SocketAddr,
    /// CRC of the body as stored.
    pub body_crc: i32,
    /// Number of failed attempts to consume the message.
    pub reconsume_times: i32,
    /// Commit log offset of the half message, if the message was committed by a transaction;
    /// otherwise 0.
    pub prepared_transaction_offset: PhysicalOffset,
    /// Body, decompressed.
    pub body: Bytes,
    /// Properties text (`remoting.md` 3.3).
    pub properties: String,
}

/// Error returned when a record cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The bytes are not a record.
    #[error("undecodable record: {0}")]
    Record(#[from] RecordError),
    /// The body of a record cannot be decompressed.
    #[error("undecodable body: {reason}")]
    Body {
        /// Queue offset of the message.
        offset: QueueOffset,
        /// Error of the decompression.
        reason: InflateError,
    },
}

/// The keys in a value of the property `KEYS`.
#[doc(hidden)]
pub fn split_keys(value: &str) -> impl Iterator<Item = &str> {
    value.split(' ').filter(|key| !key.is_empty())
}

impl ReceivedMessage {
    /// The topic from which `group` first received this retry or dead letter.
    #[doc(hidden)]
    pub fn consumed_topic(&self, group: &str) -> &str {
        let topic = self.property(property::RETRY_TOPIC).unwrap_or(&self.topic);
        topic_of_pop_retries(group, topic).unwrap_or(topic)
    }

    /// Decodes the record at the start of `bytes`. An uncompressed body is not copied, but shares
    /// the memory of `bytes`.
    #[doc(hidden)]
    pub fn decode(bytes: &Bytes) -> Result<Self, ReceiveError> {
        let record = Record::decode(bytes)?;
        let undecodable = |reason| ReceiveError::Body { offset: record.queue_offset, reason };
        let body = match Compression::of(record.sys_flag).map_err(undecodable)? {
            Some(kind) => Bytes::from(kind.inflate(record.body).map_err(undecodable)?),
            None => bytes.slice_ref(record.body),
        };
        Ok(Self { body, ..Self::without_body(&record) })
    }

    /// The message of `record` with an empty body.
    #[doc(hidden)]
    pub fn without_body(record: &Record<'_>) -> Self {
        Self {
            topic: TopicName::from(record.topic),
            queue_id: record.queue_id,
            queue_offset: record.queue_offset,
            physical_offset: record.physical_offset,
            store_size: record.encoded_len(),
            flag: record.flag,
            sys_flag: record.sys_flag,
            born_timestamp: record.born_timestamp,
            born_host: record.born_host,
            store_timestamp: record.store_timestamp,
            store_host: record.store_host,
            body_crc: record.body_crc,
            reconsume_times: record.reconsume_times,
            prepared_transaction_offset: record.prepared_transaction_offset,
            body: Bytes::new(),
            properties: record.properties.to_owned(),
        }
    }

    /// Bytes by which the decompressed body is longer than the record.
    #[doc(hidden)]
    pub fn inflated_len(&self) -> usize {
        self.body.len().saturating_sub(self.store_size)
    }

    /// The value of a property.
    pub fn property(&self, name: &str) -> Option<&str> {
        property_value(&self.properties, name)
    }

    /// All properties, in the order of the text.
    pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        properties(&self.properties)
    }

    /// The tag.
    pub fn tags(&self) -> Option<&str> {
        self.property(property::TAGS)
    }

    /// The business keys, one by one.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        split_keys(self.property(property::KEYS).unwrap_or_default())
    }

    /// The message id that users see: the unique id from the producer or, without one, the offset
    /// message id.
    pub fn message_id(&self) -> String {
        self.property(property::UNIQUE_KEY)
            .map_or_else(|| self.offset_message_id(), ToOwned::to_owned)
    }

    /// The id that consists of the broker's address and the commit log offset.
    pub fn offset_message_id(&self) -> String {
        offset_message_id(self.store_host, self.physical_offset)
    }
}

/// Decodes consecutive records, as in the bodies of pull and query responses.
///
/// Stops at the first record that cannot be decoded, as Apache's clients do, and returns the error:
/// the start of the next record is unknown.
pub fn decode_records(mut bytes: Bytes) -> (Vec<ReceivedMessage>, Option<ReceiveError>) {
    decode_some(&mut bytes, usize::MAX)
}

/// Like [`decode_records`], but also stops when decompressing has added more than `limit` bytes.
/// Removes the decoded records from `bytes`.
pub fn decode_some(
    bytes: &mut Bytes,
    limit: usize,
) -> (Vec<ReceivedMessage>, Option<ReceiveError>) {
    let mut messages = Vec::new();
    let mut inflated = 0;
    while !bytes.is_empty() && inflated <= limit {
        match ReceivedMessage::decode(bytes) {
            Ok(message) => {
                *bytes = bytes.slice(message.store_size..);
                inflated += message.inflated_len();
                messages.push(message);
            }
            Err(error) => return (messages, Some(error)),
        }
    }
    (messages, None)
}
