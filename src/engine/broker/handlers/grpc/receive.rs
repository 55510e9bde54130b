//! Delivers messages to consumers.

use std::time::{Duration, Instant};

use hyper::header::HeaderValue;
use prost::Message as _;

use super::acknowledge::dead_letter_here;
use super::caller::Call;
use super::durations::{LONGEST_INVISIBLE, duration, ms};
use super::faults::CallFault;
use super::forward;
use super::forward::{RoutedCall, Target};
use super::gather::{ReceiveKind, WAIT_ONLY, gather};
use super::lite::member::{bound_group, client};
use super::lite::subscribe::welcome_back;
use super::message::{timestamp, translate};
use super::routes::names::topic_and_group;
use super::status::{ok, refused, status};
use crate::Phase;
use crate::operations::lite::receive as lite_receive;
use crate::operations::pop::receive;
use crate::operations::pop::receive::{ReceiveOptions, Subscription};
use crate::state::pop::cursor::{RENEWAL_MS, Recipient};
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::bodies::groups::heartbeat::{EXPRESSION_SQL92, SUBSCRIBE_ALL};
use rmq_protocol::bodies::topic_config::PERM_READ;
use rmq_protocol::grpc::calls::{ReceiveMessageRequest, ReceiveMessageResponse, Received};
use rmq_protocol::grpc::shared::{Code, FilterType, Resource, Status};
use rmq_protocol::headers::messages::pop::PopMessageResponseHeader;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::Record;
use rmq_protocol::version::version_number;
use rmq_util::clock::TimestampMs;

/// Time for a response to reach the client before the client times out.
const TRANSFER_TIME: Duration = Duration::from_millis(200);
/// Timeout for reaching a broker that has reported deliverable messages.
const TAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long to wait for a message: the requested time within the configured limits, and ending
/// before the deadline of the call. Fails if the client's deadline is too near for the shortest
/// wait.
fn polling_time(call: &Call, request: &ReceiveMessageRequest) -> Result<Duration, Status> {
    let remaining =
        call.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    // Older SDKs only set a deadline: the time to wait plus their timeout for requests.
    let by_deadline = || Some(remaining?.saturating_sub(*call.session.request_timeout.lock() / 2));
    let requested = request.long_polling_timeout.as_ref().map(duration).or_else(by_deadline);

    let (shortest, longest) = call.broker.config().polling_limits();
    // A broker that gathers messages has applied the limits to the call of the client.
    let shortest = if call.origin.is_placed { Duration::ZERO } else { shortest };
    let wait = requested.unwrap_or(longest).clamp(shortest, longest);

    match remaining {
        // A call that was forwarded has used a part of its time.
        Some(remaining) if remaining < shortest && call.origin.hops == 0 => {
            let reason =
                format!("{remaining:?} until the deadline are too short to wait for messages");
            let knows_code = !(version_number("5.0.0")..version_number("5.0.3"))
                .contains(&call.session.version());
            Err(status(
                if knows_code { Code::IllegalPollingTime } else { Code::BadRequest },
                reason,
            ))
        }
        Some(remaining) => Ok(wait.min(remaining.saturating_sub(TRANSFER_TIME))),
        None => Ok(wait),
    }
}

/// ReceiveMessage: the parts of the response.
pub async fn receive(
    call: Call,
    mut request: ReceiveMessageRequest,
) -> Result<Vec<ReceiveMessageResponse>, Status> {
    let wait = polling_time(&call, &request)?;
    request.long_polling_timeout = wait.try_into().ok();
    let until = Instant::now() + wait;
    let deadline = if call.origin.is_placed { call.deadline } else { Some(until + TRANSFER_TIME) };
    let call = Call { deadline, ..call };

    let queue = request.message_queue.as_ref();
    let topic = queue.and_then(|queue| queue.topic.as_ref());
    let (topic, group) = topic_and_group(&call, topic, request.group.as_ref()).await;
    call.caller.check_consumer(&topic, &group).map_err(refused)?;

    let size = request.encoded_len();
    let reservation = call.broker.long_polls.room_for(size);
    let _reservation =
        reservation.ok_or_else(|| status(Code::TooManyRequests, "too many consumers wait"))?;

    let routed = RoutedCall {
        name: forward::RECEIVE,
        request: &request,
        topic: &topic,
        target: Target::Named(named_broker(&request)),
    };
    let here = || receive_here(&call, &request, &topic, &group, until);
    let receiving = async {
        // Only push consumers set `auto_renew`, and wait on all brokers at once. A simple consumer asks
        // one broker, which gathers the messages of all brokers for it.
        let is_simple = !request.auto_renew && !call.origin.is_placed;
        if is_simple
            && let Some(received) =
                Box::pin(receive_from_all(&call, &request, &topic, &group, until)).await
        {
            return received;
        }
        forward::serve(&call, routed, here).await
    };

    let mut phase = call.broker.phase.subscribe();
    tokio::select! {
        biased;
        // A client that has left would not acknowledge a message, and it shuts down only when its calls have ended.
        _ = call.session.until_ended() => Ok(in_parts(nothing())),
        received = receiving => received,
        // The client asks again at once, and reaches another broker. After an error it would pause.
        _ = phase.wait_for(|phase| *phase == Phase::Closing) => Ok(in_parts(nothing())),
    }
}

fn named_broker(request: &ReceiveMessageRequest) -> &str {
    let queue = request.message_queue.as_ref();
    queue.and_then(|queue| queue.broker.as_ref()).map_or("", |broker| &broker.name)
}

fn is_lite(call: &Call, group: &str) -> bool {
    call.broker.groups.get(group).is_some_and(|group| group.lite_parent().is_some())
}

/// Receives from any broker of `topic`. Returns `None` unless the topic is readable and has several.
async fn receive_from_all(
    call: &Call,
    request: &ReceiveMessageRequest,
    topic: &str,
    group: &str,
    until: Instant,
) -> Option<Result<Vec<ReceiveMessageResponse>, Status>> {
    let route = call.broker.announcer().known_route(topic, None).await.ok()??;
    let is_readable = route.queue_datas.iter().any(|queues| queues.perm & PERM_READ != 0);
    if route.broker_datas.len() < 2 || !is_readable {
        return None;
    }
    // The SDKs name the brokers in turn. For lite topics they always name the same one.
    let named = route.broker(named_broker(request)).filter(|_| !is_lite(call, group));
    let liveness = &call.broker.registration.others.liveness;
    let first = named.or_else(|| liveness.any_master(&route, PERM_READ, ""));
    let first = first.map(|broker| &broker.broker_name);
    let gathered = gather(&route, first, until, &|broker, request_kind| {
        Box::pin(receive_from(call, request, topic, group, broker, request_kind))
    })
    .await;
    Some(gathered.map(|parts| parts.unwrap_or_else(|| in_parts(nothing()))))
}

/// Sends one request of [`gather`] to `broker`, which can be this broker. The call is marked as
/// placed, so that `broker` does not gather again.
async fn receive_from(
    call: &Call,
    request: &ReceiveMessageRequest,
    topic: &str,
    group: &str,
    broker: &str,
    request_kind: ReceiveKind,
) -> Result<Vec<ReceiveMessageResponse>, Status> {
    let mut call = call.placed();
    let now = Instant::now();
    let until = match request_kind {
        ReceiveKind::Wait(until) => {
            call.headers.insert(WAIT_ONLY, HeaderValue::from_static("true"));
            until
        }
        ReceiveKind::Take => {
            call.deadline = Some(now + TAKE_TIMEOUT);
            now
        }
    };

    let mut request = request.clone();
    request.long_polling_timeout = until.saturating_duration_since(now).try_into().ok();
    let queue = request.message_queue.get_or_insert_default();
    broker.clone_into(&mut queue.broker.get_or_insert_default().name);
    let routed = RoutedCall {
        name: forward::RECEIVE,
        request: &request,
        topic,
        target: Target::Named(broker),
    };
    forward::serve(&call, routed, || receive_here(&call, &request, topic, group, until)).await
}

fn nothing() -> Vec<Received> {
    vec![Received::Status(status(Code::MessageNotFound, "no new message"))]
}

pub fn refusal(status: Status) -> Vec<ReceiveMessageResponse> {
    in_parts(vec![Received::Status(status)])
}

fn in_parts(mut parts: Vec<Received>) -> Vec<ReceiveMessageResponse> {
    parts.push(Received::DeliveryTimestamp(timestamp(TimestampMs::now())));
    parts.into_iter().map(|part| ReceiveMessageResponse { content: Some(part) }).collect()
}

/// Takes messages from this broker, and waits for them until `deadline`.
async fn receive_here(
    call: &Call,
    request: &ReceiveMessageRequest,
    topic: &str,
    group: &str,
    deadline: Instant,
) -> Result<Vec<ReceiveMessageResponse>, Status> {
    let shortest = Duration::from_millis(call.broker.config().min_invisible_time_mills_for_recv);
    let invisible_time = match &request.invisible_duration {
        // A push consumer names no time. The broker renews the time while the consumer's path, the
        // `owner` below, is alive.
        _ if request.auto_renew => RENEWAL_MS,
        Some(time) if (shortest..=LONGEST_INVISIBLE).contains(&duration(time)) => {
            ms(duration(time))
        }
        _ => {
            let reason = format!("the invisible duration must be between {shortest:?} and 12 h");
            return Err(status(Code::IllegalInvisibleTime, reason));
        }
    };

    let filter = request.filter_expression.clone().unwrap_or_default();
    let is_sql = filter.r#type == i32::from(FilterType::Sql);
    let subscription = Subscription {
        topic,
        group,
        only: None,
        filter: (is_sql.then_some(EXPRESSION_SQL92), Some(&filter.expression)),
        peer: call.caller.peer,
    };
    let options = ReceiveOptions {
        account: call.caller.account.clone(),
        max: request.batch_size,
        invisible_ms: invisible_time,
        // The setting of the consumer group decides about the order.
        in_order: None,
        starts_at_first: false,
        recipient: Recipient {
            owner: if request.auto_renew { call.path.clone() } else { None },
            attempt: request.attempt_id.as_deref().map(Into::into),
        },
        arrived: call.arrived,
        deadline,
    };

    // When the client cancels its call, this future is dropped.
    let received = if is_lite(call, group) {
        welcome_back(call, request, topic, group);
        Box::pin(receive_lite(call, subscription, options)).await
    } else {
        receive_shared(call, subscription, options).await
    };

    let resource = request.message_queue.as_ref().and_then(|queue| queue.topic.as_ref());
    Ok(in_parts(match received {
        Ok(Some(batch)) => delivered(call, batch, Names { topic, group, resource }).await?,
        Ok(None) => nothing(),
        Err(refusal) => vec![Received::Status(refusal)],
    }))
}

/// Messages that are delivered, with what their receipt handles have in common.
#[derive(Default)]
struct Batch {
    delivery: PopMessageResponseHeader,
    messages: Vec<receive::Message>,
    fault: CallFault,
}

async fn receive_shared(
    call: &Call,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
) -> Result<Option<Batch>, Status> {
    let connection = call.session.connection();
    if call.headers.contains_key(WAIT_ONLY) {
        let waiting = receive::until_deliverable(&call.broker, subscription, options, connection);
        return Ok(Box::pin(waiting).await.map_err(refused)?.map(|()| Batch::default()));
    }
    let received = receive::receive(&call.broker, subscription, options, connection).await;
    let Some(mut receipt) = received.map_err(refused)? else { return Ok(None) };
    let fault = call.fault(Operation::Deliver, subscription.topic, subscription.group).await?;
    let delivery = PopMessageResponseHeader {
        pop_time: receipt.popped,
        invisible_time: receipt.invisible_ms,
        revive_qid: receipt.source(),
        ..PopMessageResponseHeader::default()
    };
    Ok(Some(Batch { delivery, messages: receipt.hand_over(), fault }))
}

async fn receive_lite(
    call: &Call,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
) -> Result<Option<Batch>, Status> {
    bound_group(call, subscription.topic, subscription.group)?;
    if !matches!(subscription.filter, (None, None | Some("" | SUBSCRIBE_ALL))) {
        return Err(status(Code::IllegalFilterExpression, "a lite consumer has no filter"));
    }
    if call.headers.contains_key(WAIT_ONLY) {
        let waiting =
            lite_receive::until_deliverable(&call.broker, subscription, options, client(call));
        return Ok(waiting.await.map_err(refused)?.map(|()| Batch::default()));
    }
    let received = lite_receive::receive(&call.broker, subscription, options, client(call)).await;
    let Some(mut receipt) = received.map_err(refused)? else { return Ok(None) };
    let fault = call.fault(Operation::Deliver, subscription.topic, subscription.group).await?;
    let delivery = PopMessageResponseHeader {
        pop_time: receipt.popped,
        invisible_time: receipt.invisible_ms,
        ..PopMessageResponseHeader::default()
    };
    Ok(Some(Batch { delivery, messages: receipt.hand_over(), fault }))
}

/// The names in a receive call.
struct Names<'n> {
    topic: &'n str,
    group: &'n str,
    /// The topic as the consumer calls it.
    resource: Option<&'n Resource>,
}

/// The status and the messages of a response.
async fn delivered(
    call: &Call,
    Batch { delivery, messages, fault }: Batch,
    names: Names<'_>,
) -> Result<Vec<Received>, Status> {
    let mut parts = vec![Received::Status(ok())];
    for taken in messages {
        // In the counted record, `reconsumeTimes` includes the earlier deliveries.
        let record = taken.counted_record();
        let message = match ReceivedMessage::decode(&record) {
            Ok(message) => message,
            Err(error) => {
                tracing::error!(%error, "a message cannot be delivered to a gRPC client");
                Box::pin(dead_letter_undecodable(call, &names, &delivery, &record)).await;
                continue;
            }
        };
        let handle = delivery.handle_of(&message, &call.broker.config().broker_name);
        let mut translated = translate(&message, names.resource.cloned());
        if let Some(properties) = &mut translated.system_properties {
            properties.receipt_handle = Some(handle.to_string());
            let seconds = delivery.invisible_time / 1000;
            let nanos = (delivery.invisible_time % 1000) as i32 * 1_000_000;
            properties.invisible_duration = Some(prost_types::Duration { seconds, nanos });
        }
        parts.push(Received::Message(Box::new(translated)));
    }

    if fault.has_messages_twice() {
        parts.extend_from_within(1..);
    }
    fault.before_response().await.map(|()| parts)
}

/// Makes a dead letter of a message whose body cannot be decompressed. No consumer could acknowledge
/// it, so it would hold up its message group. After a failure, its next delivery tries again.
async fn dead_letter_undecodable(
    call: &Call,
    names: &Names<'_>,
    delivery: &PopMessageResponseHeader,
    record: &[u8],
) {
    let Ok(record) = Record::decode(record) else { return };
    let message = ReceivedMessage::without_body(&record);
    let handle = delivery.handle_of(&message, &call.broker.config().broker_name);
    if let Err(status) = dead_letter_here(call, names.topic, names.group, &handle).await {
        tracing::warn!(reason = status.message, "the message has not become a dead letter");
    }
}
