//! Delivers messages to consumers, and handles their acknowledgements.

use std::time::{Duration, Instant};

use super::caller::Call;
use super::message::{timestamp, translate};
use super::routes::full_name;
use super::status::{of, of_receipt, of_reply, ok, overall, status};
use crate::engine::broker::acl::Permission;
use crate::engine::broker::operations::receive::{self, Receipt, Subscription, Wish};
use crate::engine::broker::progress::cursor::{RENEWAL_MS, Recipient};
use crate::engine::protocol::bodies::groups::heartbeat::EXPRESSION_SQL92;
use crate::engine::protocol::grpc::definition::{Code, FilterType, Resource, Status};
use crate::engine::protocol::grpc::service::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, AckMessageResultEntry,
    ChangeInvisibleDurationRequest, ChangeInvisibleDurationResponse,
    ForwardMessageToDeadLetterQueueRequest, ReceiveMessageRequest, Received, StatusResponse,
};
use crate::engine::protocol::headers::messages::pop::{
    AckMessageHeader, ChangeInvisibleTimeHeader, ChangeInvisibleTimeReply, PopMessageReply,
};
use crate::engine::protocol::headers::messages::send_back::SendMessageBackHeader;
use crate::engine::protocol::message::receipt_handle::ReceiptHandle;
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::names::{GroupName, TopicName, retry_topic};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;
use crate::engine::util::clock::TimestampMs;

/// Limits for the time that a consumer waits for a message (Apache's limits).
const SHORTEST_POLLING: Duration = Duration::from_secs(5);
const LONGEST_POLLING: Duration = Duration::from_secs(20);
/// Time for an answer to reach the client before it gives up.
const TRANSFER: Duration = Duration::from_millis(200);
/// Limits for the time that a message is invisible (Apache's limits).
const SHORTEST_INVISIBLE: Duration = Duration::from_secs(10);
const LONGEST_INVISIBLE: Duration = Duration::from_secs(12 * 60 * 60);
/// Milliseconds for which a message is invisible while it becomes a dead letter.
const BURIAL_MS: i64 = 30_000;

fn duration(given: &prost_types::Duration) -> Duration {
    let nanos = u32::try_from(given.nanos).unwrap_or(0).min(999_999_999);
    Duration::new(u64::try_from(given.seconds).unwrap_or(0), nanos)
}

fn ms(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// How long to wait for a message.
fn polling_time(call: &Call, request: &ReceiveMessageRequest) -> Result<Duration, Status> {
    let left = call.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    let asked = request.long_polling_timeout.as_ref().map(duration).or(left);
    let wait = asked.unwrap_or(LONGEST_POLLING).clamp(SHORTEST_POLLING, LONGEST_POLLING);
    match left {
        Some(left) if left < SHORTEST_POLLING => {
            let reason = format!("{left:?} until the deadline are too short to wait for messages");
            Err(status(Code::IllegalPollingTime, reason))
        }
        Some(left) => Ok(wait.min(left - TRANSFER)),
        None => Ok(wait),
    }
}

/// ReceiveMessage: the parts of the answer.
pub async fn receive(call: Call, request: ReceiveMessageRequest) -> Result<Vec<Received>, Status> {
    let polling = polling_time(&call, &request)?;
    let queue = request.message_queue.unwrap_or_default();
    let (topic, group) = (full_name(queue.topic.as_ref()), full_name(request.group.as_ref()));
    let invisible_time = match &request.invisible_duration {
        _ if request.auto_renew => RENEWAL_MS,
        Some(time) if (SHORTEST_INVISIBLE..=LONGEST_INVISIBLE).contains(&duration(time)) => {
            ms(duration(time))
        }
        _ => {
            let reason = "the invisible duration must be between 10 s and 12 h";
            return Err(status(Code::IllegalInvisibleTime, reason));
        }
    };
    let filter = request.filter_expression.unwrap_or_default();
    let is_sql = filter.r#type == i32::from(FilterType::Sql);
    let subscription = Subscription {
        topic: &topic,
        group: &group,
        only: None,
        filter: (is_sql.then_some(EXPRESSION_SQL92), Some(&filter.expression)),
        peer: call.session.peer(),
    };
    call.check_right(&topic, Permission::SUB)?;
    call.check_right(&retry_topic(&group), Permission::SUB)?;
    let wish = Wish {
        max: request.batch_size,
        invisible_ms: invisible_time,
        in_order: None,
        recipient: Recipient {
            owner: request.auto_renew.then(|| call.session.client.clone()),
            attempt: request.attempt_id.as_deref().map(Into::into),
        },
        deadline: Instant::now() + polling,
    };
    let size = filter.expression.len() + request.attempt_id.as_ref().map_or(0, String::len);
    let room = call.broker.long_polls.room_for(size);
    let _room = room.ok_or_else(|| status(Code::TooManyRequests, "too many consumers wait"))?;
    // When the client cancels its call, this future is dropped.
    let received = receive::receive(&call.broker, subscription, wish, &|| false).await;
    let mut parts = match received {
        Ok(Some(receipt)) => delivered(&call, receipt, queue.topic.as_ref()),
        Ok(None) => vec![Received::Status(status(Code::MessageNotFound, "no new message"))],
        Err(refusal) => vec![Received::Status(of_reply(&refusal))],
    };
    parts.push(Received::DeliveryTimestamp(timestamp(TimestampMs::now())));
    Ok(parts)
}

/// The status and the messages of an answer. `topic` is the name that the consumer uses.
fn delivered(call: &Call, mut receipt: Receipt, topic: Option<&Resource>) -> Vec<Received> {
    let (pop_time, invisible_time) = (receipt.popped, receipt.invisible_ms);
    let delivery = PopMessageReply { pop_time, invisible_time, ..PopMessageReply::default() };
    let mut parts = vec![Received::Status(ok())];
    for taken in receipt.hand_over() {
        let message = match ReceivedMessage::decode(&taken.counted_record()) {
            Ok(message) => message,
            Err(error) => {
                // It becomes a dead letter, like any message that is never acknowledged.
                tracing::error!(%error, "a message cannot be delivered to a gRPC client");
                continue;
            }
        };
        let handle = delivery.handle_of(&message, &call.broker.config().broker_name);
        let mut translated = translate(&message, topic.cloned());
        if let Some(properties) = &mut translated.system_properties {
            properties.receipt_handle = Some(handle.to_string());
            let (seconds, nanos) = (invisible_time / 1000, 0);
            properties.invisible_duration = Some(prost_types::Duration { seconds, nanos });
        }
        parts.push(Received::Message(Box::new(translated)));
    }
    parts
}

fn change_request((topic, group): (&str, &str), handle: &ReceiptHandle, ms: i64) -> Request {
    let header = ChangeInvisibleTimeHeader {
        consumer_group: GroupName::from(group),
        topic: TopicName::from(topic),
        queue_id: handle.queue_id,
        extra_info: handle.to_string(),
        offset: handle.queue_offset,
        invisible_time: ms,
    };
    Request::new(RequestCode::ChangeInvisibleTime, &header)
}

fn ack_request((topic, group): (&str, &str), handle: &ReceiptHandle) -> Request {
    let header = AckMessageHeader {
        consumer_group: GroupName::from(group),
        topic: TopicName::from(topic),
        queue_id: handle.queue_id,
        extra_info: handle.to_string(),
        offset: handle.queue_offset,
    };
    Request::new(RequestCode::AckMessage, &header)
}

fn parse(handle: &str) -> Result<ReceiptHandle, Status> {
    let invalid = || status(Code::InvalidReceiptHandle, "the text is not a receipt handle");
    ReceiptHandle::parse(handle).ok_or_else(invalid)
}

/// AckMessage.
pub async fn acknowledge(
    call: Call,
    request: AckMessageRequest,
) -> Result<AckMessageResponse, Status> {
    let (topic, group) = (full_name(request.topic.as_ref()), full_name(request.group.as_ref()));
    let handles = request.entries.iter().map(|entry| parse(&entry.receipt_handle));
    let handles: Vec<_> = handles.collect();
    let valid = handles.iter().flatten().map(|handle| ack_request((&topic, &group), handle));
    let mut answers = call.session.call_all(valid.collect()).await.into_iter();
    let mut entries = Vec::with_capacity(handles.len());
    for (AckMessageEntry { message_id, receipt_handle }, handle) in
        request.entries.into_iter().zip(handles)
    {
        let mut answer =
            || answers.next().unwrap_or_else(|| Err(status(Code::InternalServerError, "")));
        let status = match handle.and_then(|_| answer()) {
            Ok(answer) => of_receipt(&answer),
            Err(refusal) => refusal,
        };
        entries.push(AckMessageResultEntry { message_id, receipt_handle, status: Some(status) });
    }
    let status = Some(overall(entries.iter().map(|entry| &entry.status)));
    Ok(AckMessageResponse { status, entries })
}

/// Hides a delivered message for `ms` milliseconds from now. Returns its new handle.
async fn hide(
    call: &Call,
    place: (&str, &str),
    handle: ReceiptHandle,
    ms: i64,
) -> Result<ReceiptHandle, Status> {
    let answer = call.session.call(change_request(place, &handle, ms)).await?;
    if answer.response_code() != ResponseCode::Success {
        return Err(of_receipt(&answer));
    }
    let reply: ChangeInvisibleTimeReply = answer.header().unwrap_or_default();
    Ok(ReceiptHandle { pop_time: reply.pop_time, invisible_ms: reply.invisible_time, ..handle })
}

/// ChangeInvisibleDuration.
pub async fn change_invisible(
    call: Call,
    request: ChangeInvisibleDurationRequest,
) -> Result<ChangeInvisibleDurationResponse, Status> {
    let (topic, group) = (full_name(request.topic.as_ref()), full_name(request.group.as_ref()));
    let time = request.invisible_duration.as_ref().map(duration).unwrap_or_default();
    if time > LONGEST_INVISIBLE {
        let reason = "the invisible duration must not be longer than 12 h";
        return Err(status(Code::IllegalInvisibleTime, reason));
    }
    let handle = hide(&call, (&topic, &group), parse(&request.receipt_handle)?, ms(time)).await?;
    Ok(ChangeInvisibleDurationResponse { status: Some(ok()), receipt_handle: handle.to_string() })
}

/// ForwardMessageToDeadLetterQueue.
pub async fn bury(
    call: Call,
    request: ForwardMessageToDeadLetterQueueRequest,
) -> Result<StatusResponse, Status> {
    let (topic, group) = (full_name(request.topic.as_ref()), full_name(request.group.as_ref()));
    let place = (topic.as_str(), group.as_str());
    // Only the current delivery of a message may end it.
    let handle = hide(&call, place, parse(&request.receipt_handle)?, BURIAL_MS).await?;
    let header = SendMessageBackHeader {
        offset: handle.physical_offset.unwrap_or_default(),
        group: GroupName::from(group.as_str()),
        delay_level: -1,
        origin_msg_id: Some(request.message_id),
        origin_topic: Some(TopicName::from(topic.as_str())),
        ..SendMessageBackHeader::default()
    };
    let answer = call.session.call(Request::new(RequestCode::ConsumerSendMsgBack, &header)).await?;
    if answer.response_code() != ResponseCode::Success {
        return Err(of(&answer));
    }
    let answer = call.session.call(ack_request(place, &handle)).await?;
    Ok(StatusResponse { status: Some(of_receipt(&answer)) })
}
