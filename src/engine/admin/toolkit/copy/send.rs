//! Builds and sends the requests that store copies.

use std::borrow::Cow;
use std::time::Duration;

use super::names::Names;
use crate::toolkit::transfer::cluster_handle::{ClusterHandle, PRODUCER_GROUP};
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::message::batch::BatchBody;
use rmq_protocol::message::properties::{RESENT_TO, properties, property, push_property};
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::AUTO_CREATE_TOPIC;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// Timeout of a send, unless the retry timeout of the cluster handle is shorter. A message that is
/// stored after the timeout can be duplicated.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of messages in a request. No more can be repeated in a queue after a failure.
const BATCH_COUNT: usize = 1024;
/// Maximum number of bytes of records in a request, unless it has only one.
pub(super) const BATCH_LEN: usize = 512 << 10;
/// A batch has one born time, which differs by less than this from that of its messages.
const BORN_SPREAD_MS: u64 = 1000;

/// Whether a copy drops the property: it is an instruction to the source broker, or was added by
/// that broker.
fn is_left_behind(name: &str) -> bool {
    matches!(
        name,
        property::COPY_ORIGIN
            | property::CLUSTER
            | property::WAIT
            | property::DELAY
            | property::REAL_TOPIC
            | property::REAL_QUEUE_ID
            | property::TRANSACTION_PREPARED
            | property::INNER_MULTI_DISPATCH
            | property::INNER_MULTI_QUEUE_OFFSET
            | property::TIMER_DELAY_SECONDS
            | property::TIMER_DELAY_MS
            | property::TIMER_DELIVER_MS
            | property::TIMER_OUT_MS
            | property::TIMER_ROLL_TIMES
            | "TIMER_ENQUEUE_MS"
            | "TIMER_DEQUEUE_MS"
    )
}

/// Replaces `text` by the properties of a copy of `record`. The caller appends the value of the last
/// one, `RMQ_ORIGIN`.
pub(crate) fn write_properties(text: &mut String, record: &Record<'_>, names: &Names) {
    text.clear();
    let mut has_id = false;
    for (name, value) in properties(record.properties).filter(|(name, _)| !is_left_behind(name)) {
        has_id |= name == property::UNIQUE_KEY;
        match (name, value.strip_prefix(RESENT_TO)) {
            (property::RETRY_TOPIC, _) => push_property(text, name, names.topic(value)),
            (property::PRODUCER_GROUP, Some(group)) => {
                push_property(text, name, &format!("{RESENT_TO}{}", names.group(group)))
            }
            _ => push_property(text, name, value),
        }
    }
    if !has_id {
        push_property(text, property::UNIQUE_KEY, &record.offset_message_id());
    }
    push_property(text, property::COPY_ORIGIN, "");
}

/// The flags that describe the body of `record`.
fn body_flags(record: &Record<'_>) -> i32 {
    record.sys_flag & (sys_flag::COMPRESSED | sys_flag::COMPRESSION_MASK)
}

/// What a request contains besides the fields of its first record.
pub(crate) enum Content<'c> {
    /// The properties of the only message.
    Single(&'c str),
    /// The properties of the only message, which begins a transaction.
    Half(&'c str),
    /// The encoded messages.
    Batch(BatchBody),
    /// Encoded messages with a delay of their own each. Only brokers of rmq accept them.
    DelayedBatch(BatchBody),
}

/// How many of `records`, from the first on, can share a request. At least 1.
pub(crate) fn batch_len<'a, 'r: 'a>(mut records: impl Iterator<Item = &'a Record<'r>>) -> usize {
    let Some(first) = records.next() else { return 1 };
    let mut len = first.encoded_len();
    let joins = |record: &&Record<'_>| {
        len += record.encoded_len();
        len <= BATCH_LEN
            && body_flags(record) == body_flags(first)
            && record.reconsume_times == first.reconsume_times
            && record.born_timestamp.since(first.born_timestamp).unsigned_abs() < BORN_SPREAD_MS
    };
    1 + records.take(BATCH_COUNT - 1).take_while(joins).count()
}

/// The request that stores `content` in `queue`. The header has the flags, the born time and the
/// number of retries of `first`, which apply to all messages of a batch.
pub(crate) fn request(queue: &MessageQueue, first: &Record<'_>, content: Content<'_>) -> Request {
    let mut marks = String::new();
    let transaction =
        if matches!(content, Content::Half(_)) { sys_flag::TRANSACTION_PREPARED } else { 0 };
    let (code, properties, body) = match content {
        Content::Single(properties) | Content::Half(properties) => {
            (RequestCode::SendMessageV2, properties, first.body.to_vec())
        }
        Content::Batch(body) => (RequestCode::SendBatchMessage, "", body.into_bytes()),
        Content::DelayedBatch(body) => {
            // rmq ignores this level. Other brokers refuse a batch with a level, so that none
            // delivers the messages early.
            push_property(&mut marks, property::DELAY, "1");
            push_property(&mut marks, property::OWN_DELAYS, "true");
            (RequestCode::SendBatchMessage, marks.as_str(), body.into_bytes())
        }
    };
    let header = SendMessageHeader {
        producer_group: Cow::Borrowed(PRODUCER_GROUP),
        topic: Cow::Borrowed(&queue.topic),
        default_topic: Cow::Borrowed(AUTO_CREATE_TOPIC),
        default_topic_queue_nums: 1,
        queue_id: queue.queue_id,
        sys_flag: body_flags(first) | transaction,
        born_timestamp: first.born_timestamp,
        flag: first.flag,
        properties: Some(Cow::Borrowed(properties)),
        reconsume_times: Some(first.reconsume_times),
        unit_mode: false,
        // A copy for a retry topic must not become a dead letter.
        max_reconsume_times: Some(i32::MAX),
        batch: code == RequestCode::SendBatchMessage,
        broker_name: Some(Cow::Borrowed(&queue.broker_name)),
    };
    Request::with_short_header(code, &header).with_body(body)
}

/// Sends once. Returns the offset of the first message.
pub(crate) async fn send(
    cluster: &ClusterHandle,
    address: &str,
    request: &Request,
) -> Result<QueueOffset> {
    let session = cluster.admin.session();
    let response = session
        .client
        .call(address, request, session.config.call_timeout.max(SEND_TIMEOUT.min(cluster.patience)))
        .await?;
    match response.response_code() {
        // With these codes, the broker has stored the messages.
        ResponseCode::Success
        | ResponseCode::FlushDiskTimeout
        | ResponseCode::FlushSlaveTimeout
        | ResponseCode::SlaveNotAvailable => {
            let header: SendMessageResponseHeader =
                response.header().map_err(unreadable(request.code, address))?;
            Ok(header.queue_offset)
        }
        _ => Err(ClientError::refused(request.code, &response, address, None)),
    }
}
