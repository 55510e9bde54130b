//! Resets and reads the offsets of online consumers. On INVOKE_BROKER_TO_RESET_OFFSET (222), the
//! broker uses request 220 to send new offsets to the members of a group. On
//! INVOKE_BROKER_TO_GET_CONSUMER_STATUS (223), the broker uses request 221 to ask the members for
//! their current offsets (`remoting.md` 2.2). A master also moves the group itself, because members
//! that acknowledge each message keep no offsets. The tools of RocketMQ 5 expect the broker alone to
//! move the group, whether or not it is online. The commands of rmq list the new offsets in the body.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::Broker;

use crate::operations::lifecycle;
use crate::state::catalog::fences::fence::Stage;
use crate::state::online::consumers::Consumers;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::ConsumeType;
use rmq_protocol::bodies::groups::offsets::{ConsumerStatusBody, ResetOffsetBody};
use rmq_protocol::bodies::json::queue_map::QueueMap;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::clients::ConsumerStatusHeader;
use rmq_protocol::headers::offsets::{ResetOffsetHeader, ResetQueueHeader};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::{NO_REMARK, ResponseCode};
use rmq_protocol::version::Language;
use rmq_remoting::connection::Connection;
use rmq_store::Store;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{boxed, spawn};

/// The timestamp that stands for the end of the queue.
const END_OF_QUEUE: TimestampMs = TimestampMs(-1);
/// Timeout for a client to send its offsets.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// INVOKE_BROKER_TO_RESET_OFFSET (222). Responds with the new offset of each queue.
pub fn reset(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let header: ResetOffsetHeader = request.header()?;
    if is_light_queue(&header.topic) {
        let remark = "a group cannot be reset in a light queue; let its client commit the offset";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    if broadcasts(&broker.consumers, &header) && has_pull_consumer(&broker.consumers, &header) {
        let remark = format!(
            "the group {} broadcasts to pull consumers, whose offsets only the application can change",
            header.group
        );
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }

    // A request with a queue id, as from the tools of RocketMQ 5, is for the broker alone. The
    // offset -1 means that the time counts.
    if let ResetQueueHeader { queue_id: Some(queue), offset } = request.header()? {
        return reset_in_broker(broker, &header, queue, offset.filter(|offset| offset.0 != -1));
    }

    let is_listed = !request.body().is_empty();
    let offset_table = if is_listed {
        listed_targets(broker, &header, request)?
    } else {
        targets(broker, &header)?
    };
    if !is_listed && broker.consumers.members(&header.group).is_empty() {
        let remark = format!(
            "Consumer not online, so can not reset offset, Group: {} Topic: {} Timestamp: {}",
            header.group, header.topic, header.timestamp
        );
        return Err(Response::refuse(ResponseCode::ConsumerNotOnline, remark));
    }

    let body = ResetOffsetBody { offset_table };
    if !broker.config().is_slave() {
        let has_pull_consumer = has_pull_consumer(&broker.consumers, &header);
        let stage = if has_pull_consumer { Stage::NotNotified } else { Stage::Notified };
        move_group(broker, &header, &body, stage)?;
    }

    // Like Apache, forwards all fields except `isForce`.
    send_reset(&broker.consumers, &ResetOffsetHeader { is_force: false, ..header }, &body);
    // A success with the remark that Apache sends.
    let mut reply = Response::refuse(ResponseCode::Success, NO_REMARK);
    reply.body = body.encode().into();
    Ok(reply)
}

/// Whether a member of the group is a remoting client that pulls on demand. Such clients ignore request 220.
fn has_pull_consumer(consumers: &Consumers, header: &ResetOffsetHeader) -> bool {
    let members = consumers.members(&header.group);
    members.iter().filter(|member| !member.connection.is_in_process()).any(|member| {
        let known = consumers.member_on(&header.group, member.connection.id());
        known.is_some_and(|(_, kind)| kind == ConsumeType::Actively)
    })
}

/// Stores the new offsets of the group, and protects them against stale commits of its members. `stage` says
/// whether the members learn of the reset.
fn move_group(
    broker: &Broker,
    header: &ResetOffsetHeader,
    body: &ResetOffsetBody,
    stage: Stage,
) -> Result<(), Response> {
    let ResetOffsetHeader { topic, group, .. } = header;
    if broadcasts(&broker.consumers, header) {
        broker.offsets.shortening.record_move(topic, group);
    }
    // Broadcasting members commit no offsets.
    let has_committing_members = broker
        .consumers
        .subscription(group, topic)
        .is_some_and(|subscribed| !subscribed.broadcasting);

    for (queue, offset) in &body.offset_table.0 {
        let place = (&**group, &**topic, queue.queue_id);
        lifecycle::move_group(broker, place, *offset, has_committing_members.then_some(stage));
    }
    lifecycle::confirm_moves(broker, group, std::slice::from_ref(topic))
}

/// Sends new offsets to all members of a group (220), to each in the form that its client can read.
pub(super) fn send_reset(
    consumers: &Consumers,
    header: &ResetOffsetHeader,
    body: &ResetOffsetBody,
) {
    for member in consumers.members(&header.group) {
        tracing::info!(group = %header.group, topic = %header.topic, client = %member.client_id,
            "a member is told to reset its offsets");
        let body = match member.language {
            Language::Cpp => body.encode_list(),
            _ => body.encode(),
        };
        let request = Request::with_header(RequestCode::ResetConsumerClientOffset, header);
        member.connection.send_oneway(&request.with_body(body));
    }
}

fn broadcasts(consumers: &Consumers, header: &ResetOffsetHeader) -> bool {
    let subscribed = consumers.subscription(&header.group, &header.topic);
    subscribed.is_some_and(|subscribed| subscribed.broadcasting)
}

/// Moves the group in `queue`, or in all queues if that is negative.
fn reset_in_broker(
    broker: &Broker,
    header: &ResetOffsetHeader,
    queue: QueueId,
    offset: Option<QueueOffset>,
) -> Result<Response, Response> {
    let ResetOffsetHeader { topic, group, .. } = header;
    let config = broker.config();
    if config.is_slave() {
        return Err(Response::refuse(ResponseCode::SystemError, "offsets are reset on the master"));
    }

    let unknown = |code, what: &str, name: &str| {
        Response::refuse(code, format!("{what} {name} does not exist"))
    };
    let settings = broker.topics.get(topic);
    let settings = settings.ok_or_else(|| unknown(ResponseCode::TopicNotExist, "Topic", topic))?;
    if broker.groups.get(group).is_none() {
        return Err(unknown(ResponseCode::SubscriptionGroupNotExist, "Group", group));
    }

    let count = settings.read_queue_nums;
    let mut body = ResetOffsetBody::default();
    if queue.0 >= count {
        return Err(unknown(ResponseCode::SystemError, "Queue", &queue.to_string()));
    }
    for queue_id in (if queue.0 < 0 { 0..count } else { queue.0..queue.0 + 1 }).map(QueueId) {
        // An explicit offset applies only to a single queue.
        let offset = if queue.0 >= 0 { offset } else { None };
        let target = target_in(&broker.store, header, queue_id, offset)?;
        let broker_name = config.broker_name.as_str().into();
        let topic = topic.clone();
        body.offset_table.insert(MessageQueue { broker_name, queue_id, topic }, target);
    }

    move_group(broker, header, &body, Stage::NotNotified)?;
    if broadcasts(&broker.consumers, header) {
        // Each member has offsets of its own in every queue.
        send_reset(&broker.consumers, header, &body);
    }
    Ok(Response::with_body(body.encode()))
}

/// Checks `offset`, or finds the offset at the requested time.
fn target_in(
    store: &Store,
    ResetOffsetHeader { topic, timestamp, .. }: &ResetOffsetHeader,
    queue: QueueId,
    offset: Option<QueueOffset>,
) -> Result<QueueOffset, Response> {
    let min = store.min_offset(topic, queue);
    let max = store.max_offset(topic, queue);
    match offset {
        // Apache also accepts the offset after the end, which would skip the next message.
        Some(offset) if (min..=max.plus(1)).contains(&offset) => Ok(offset.min(max)),
        Some(offset) => {
            let remark =
                format!("the offset {offset} is outside the queue, which has {min} to {max}");
            Err(Response::refuse(ResponseCode::SystemError, remark))
        }
        None if timestamp.0 < 0 => Ok(max),
        None => Ok(store.first_stored_since((topic, queue), *timestamp)?),
    }
}

/// Checks the offsets in the body of `request`. An offset that is deleted meanwhile becomes the first one.
fn listed_targets(
    broker: &Broker,
    header: &ResetOffsetHeader,
    request: &Frame,
) -> Result<QueueMap<QueueOffset>, Response> {
    let refuse = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    let listed =
        ResetOffsetBody::decode(request.body()).map_err(|error| refuse(error.to_string()))?;
    let config = broker.config();
    if config.is_slave() {
        return Err(refuse("offsets are reset on the master".to_owned()));
    }
    let topic = &header.topic;
    if broker.groups.get(&header.group).is_none() {
        return Err(refuse(format!("Group {} does not exist", header.group)));
    }
    let count =
        broker.topics.get(topic).map_or(0, |it| it.read_queue_nums.max(it.write_queue_nums));

    let mut offsets = QueueMap::default();
    for (MessageQueue { queue_id, .. }, offset) in listed.offset_table {
        if !(0..count).contains(&queue_id.0) {
            return Err(refuse(format!("the topic {topic} has no queue {queue_id}")));
        }
        let offset = offset.max(broker.store.min_offset(topic, queue_id));
        let target = target_in(&broker.store, header, queue_id, Some(offset))?;
        let broker_name = config.broker_name.as_str().into();
        offsets.insert(MessageQueue { broker_name, queue_id, topic: topic.clone() }, target);
    }
    Ok(offsets)
}

/// The offset from which the group must continue, for each queue: the one at the requested time.
/// Without `isForce`, offsets only move back, never forward.
fn targets(broker: &Broker, header: &ResetOffsetHeader) -> Result<QueueMap<QueueOffset>, Response> {
    let topic = &header.topic;
    let group = &header.group;
    let refuse = |remark| Response::refuse(ResponseCode::SystemError, remark);
    let settings = broker.topics.get(topic).ok_or_else(|| {
        refuse(format!(
            "[reset-offset] reset offset failed, no topic in this broker. topic={topic}"
        ))
    })?;

    let broker_name = BrokerName::from(broker.config().broker_name.as_str());
    let mut offsets = QueueMap::default();
    let committed = broker.offsets.of_group(group, topic);
    // Broadcasting members commit no offsets.
    if committed.is_empty() && !broadcasts(&broker.consumers, header) {
        return Err(refuse(format!("THe consumer group <{group}> not exist")));
    }

    for queue_id in (0..settings.write_queue_nums.max(settings.read_queue_nums)).map(QueueId) {
        let first = || broker.store.min_offset(topic, queue_id);
        let current = committed.get(&queue_id).copied().unwrap_or_else(first);
        let requested = if header.timestamp == END_OF_QUEUE {
            broker.store.max_offset(topic, queue_id)
        } else {
            broker.store.offset_by_time(topic, queue_id, header.timestamp)?
        };
        let target = if header.is_force { requested } else { requested.min(current) };
        let broker_name = broker_name.clone();
        let topic = topic.clone();
        offsets.insert(MessageQueue { broker_name, queue_id, topic }, target);
    }
    Ok(offsets)
}

/// INVOKE_BROKER_TO_GET_CONSUMER_STATUS (223). Members that do not respond are left out.
pub fn status(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    if let Err(refusal) = ask_members(broker, connection, &request) {
        connection.reply(&request, &refusal);
    }
}

/// Requests the offsets of the members of a group. Responds when each member has responded or timed out.
fn ask_members(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<(), Response> {
    let header: ConsumerStatusHeader = request.header()?;
    let members = broker.consumers.members(&header.group);
    if members.is_empty() {
        let remark = format!("No Any Consumer online in the consumer group: [{}]", header.group);
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }

    let only = header.client_addr.clone().filter(|client| !client.trim().is_empty());
    let header = ConsumerStatusHeader { client_addr: None, ..header };
    let status_request =
        Arc::new(Request::with_header(RequestCode::GetConsumerStatusFromClient, &header));
    let mut calls = JoinSet::new();
    for member in members {
        if only.as_ref().is_none_or(|only| *only == member.client_id) {
            let status_request = status_request.clone();
            calls.spawn(boxed(async move {
                let response =
                    member.connection.call(&status_request, STATUS_TIMEOUT).await.ok()?;
                let body = ConsumerStatusBody::decode(response.body()).ok()?;
                if response.response_code() != ResponseCode::Success {
                    return None;
                }
                Some((member.client_id, body.message_queue_table))
            }));
        }
    }

    let connection = connection.clone();
    let request = request.for_response();
    spawn(async move {
        let responses = calls.join_all().await;
        let consumer_table: BTreeMap<_, _> = responses.into_iter().flatten().collect();
        let body = ConsumerStatusBody { consumer_table, ..ConsumerStatusBody::default() };
        // A success with the remark that Apache sends.
        let mut reply = Response::refuse(ResponseCode::Success, NO_REMARK);
        reply.body = body.encode().into();
        connection.reply(&request, &reply);
    });
    Ok(())
}
