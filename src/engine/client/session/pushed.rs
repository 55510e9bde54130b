//! Handles the requests that brokers send to clients (`remoting.md` 2.3).

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;

use super::listeners::Listeners;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::{ConsumerStatusBody, ResetOffsetBody};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::clients::{
    ConsumeMessageDirectlyHeader, ConsumerGroupHeader, ConsumerRunningInfoHeader,
    ConsumerStatusHeader,
};
use rmq_protocol::headers::messages::reply_message::ReplyMessageHeader;
use rmq_protocol::headers::messages::transaction::CheckTransactionStateHeader;
use rmq_protocol::headers::offsets::ResetOffsetHeader;
use rmq_protocol::message::compression::{Compression, InflateError};
use rmq_protocol::message::properties::{property, with_properties};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::body_crc;
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn;

/// Returns the decoded part of a request. If it could not be decoded, ends the function with an
/// error response.
macro_rules! decoded {
    ($part:expr) => {
        match $part {
            Ok(part) => part,
            Err(error) => {
                return Some(Response::refuse(ResponseCode::SystemError, error.to_string()));
            }
        }
    };
}

/// NOTIFY_CONSUMER_IDS_CHANGED (40): the members of a group changed. Starts a rebalance.
pub fn ids_changed(
    listeners: &Listeners,
    _: &Arc<Connection>,
    request: &Frame,
) -> Option<Response> {
    let header: ConsumerGroupHeader = decoded!(request.header());
    if let Some(consumer) = listeners.consumer(&header.consumer_group) {
        consumer.members_changed();
    }
    Some(Response::success())
}

/// CHECK_TRANSACTION_STATE (39): the broker asks for the outcome of the transaction of a half
/// message. The client responds with a request of its own (37).
pub fn check_transaction(
    listeners: &Listeners,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Option<Response> {
    let header: CheckTransactionStateHeader = decoded!(request.header());
    let message = match ReceivedMessage::decode(&request.body_bytes()) {
        Ok(message) => message,
        Err(error) => {
            tracing::warn!(%error, "asked about a half message that cannot be read");
            return None;
        }
    };

    let group = message.property(property::PRODUCER_GROUP).unwrap_or_default();
    match listeners.transactions(group) {
        Some(producer) => {
            let address = connection.server_address();
            spawn(producer.check(address, header, message));
        }
        None => tracing::debug!(group, "asked about a half message of a group that is not here"),
    }
    None
}

/// PUSH_REPLY_MESSAGE_TO_CLIENT (326): delivers the reply to a request-reply message.
pub fn reply(listeners: &Listeners, _: &Arc<Connection>, request: &Frame) -> Option<Response> {
    let header: ReplyMessageHeader = decoded!(request.header());
    let reply = decoded!(received_reply(header, request.body_bytes()));
    let correlation_id = reply.property(property::CORRELATION_ID).unwrap_or_default().to_owned();
    if !listeners.replied(&correlation_id, reply) {
        tracing::warn!(correlation_id, "nobody waits for this reply any more");
    }
    Some(Response::success())
}

/// RESET_CONSUMER_CLIENT_OFFSET (220): moves queues of a consumer to other offsets.
pub fn reset_offsets(
    listeners: &Listeners,
    _: &Arc<Connection>,
    request: &Frame,
) -> Option<Response> {
    let header: ResetOffsetHeader = decoded!(request.header());
    let body = decoded!(ResetOffsetBody::decode(request.body()));
    if let Some(consumer) = listeners.consumer(&header.group) {
        let targets = body.offset_table.iter().map(|(queue, offset)| (queue.clone(), *offset));
        spawn(consumer.reset_offsets(targets.collect()));
    }
    Some(Response::success())
}

/// GET_CONSUMER_STATUS_FROM_CLIENT (221): returns the consumer's offset in each queue of a topic.
pub fn offsets(listeners: &Listeners, _: &Arc<Connection>, request: &Frame) -> Option<Response> {
    let header: ConsumerStatusHeader = decoded!(request.header());
    let body = ConsumerStatusBody {
        message_queue_table: match listeners.consumer(&header.group) {
            Some(consumer) => consumer.offsets(&header.topic),
            None => Default::default(),
        },
        ..ConsumerStatusBody::default()
    };
    Some(Response::with_body(body.encode()))
}

/// GET_CONSUMER_RUNNING_INFO (307): returns settings and state of the consumer.
pub fn running_info(
    listeners: &Listeners,
    _: &Arc<Connection>,
    request: &Frame,
) -> Option<Response> {
    let header: ConsumerRunningInfoHeader = decoded!(request.header());
    Some(match listeners.consumer(&header.consumer_group) {
        Some(consumer) => Response::with_body(consumer.running_info().encode()),
        None => no_such_group(&header.consumer_group),
    })
}

/// CONSUME_MESSAGE_DIRECTLY (309): consumes one message at once, outside the order of its queue.
pub fn consume_directly(
    listeners: &Listeners,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Option<Response> {
    let header: ConsumeMessageDirectlyHeader = decoded!(request.header());
    let Some(consumer) = listeners.consumer(&header.consumer_group) else {
        return Some(no_such_group(&header.consumer_group));
    };
    let message = decoded!(ReceivedMessage::decode(&request.body_bytes()));

    let connection = connection.clone();
    let request = request.for_response();
    let result = consumer.consume_directly(message, header.broker_name.unwrap_or_default());
    spawn(async move {
        connection.reply(&request, &Response::with_body(result.await.encode()));
    });
    None
}

fn no_such_group(group: &GroupName) -> Response {
    let remark = format!("The Consumer Group <{group}> not exist in this consumer");
    Response::refuse(ResponseCode::SystemError, remark)
}

/// Creates the message from a reply that a broker forwarded (request code 326).
///
/// The request has no offsets and no record size, so these are 0. A host that cannot be parsed
/// becomes `0.0.0.0:0`. Fails if the body cannot be decompressed.
fn received_reply(
    header: ReplyMessageHeader,
    body: Bytes,
) -> Result<ReceivedMessage, InflateError> {
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let arrived = TimestampMs::now().to_string();
    let sent = header.properties.unwrap_or_default();
    // As in a stored record, the CRC covers the body before decompression.
    let crc = body_crc(&body);
    let body = match Compression::of(header.sys_flag)? {
        Some(kind) => Bytes::from(kind.inflate(&body)?),
        None => body,
    };

    Ok(ReceivedMessage {
        topic: header.topic,
        queue_id: header.queue_id,
        queue_offset: QueueOffset::default(),
        physical_offset: PhysicalOffset::default(),
        store_size: 0,
        flag: header.flag,
        sys_flag: header.sys_flag,
        born_timestamp: header.born_timestamp,
        born_host: header.born_host.parse().unwrap_or(nowhere),
        store_timestamp: header.store_timestamp,
        store_host: header.store_host.parse().unwrap_or(nowhere),
        body_crc: crc,
        reconsume_times: header.reconsume_times.unwrap_or(0),
        prepared_transaction_offset: PhysicalOffset::default(),
        body,
        properties: with_properties(&sent, &[(property::REPLY_ARRIVE_TIME, Some(&arrived))]),
    })
}
