//! Handles the requests about deliveries: ACK_MESSAGE (200051), BATCH_ACK_MESSAGE (200151) and
//! CHANGE_MESSAGE_INVISIBLETIME (200053).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::engine::broker::Broker;
use crate::engine::broker::operations::receive::LONGEST_INVISIBLE_MS;
use crate::engine::broker::progress::cursor::{Cursor, Delivery, Stale};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::groups::batch_ack::BatchAckBody;
use crate::engine::protocol::headers::messages::pop::{
    AckMessageHeader, ChangeInvisibleTimeHeader, ChangeInvisibleTimeReply,
};
use crate::engine::protocol::message::receipt_handle::ReceiptHandle;
use crate::engine::protocol::names::{QueueId, QueueOffset, retry_topic};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};

/// The queue of a delivery, as a client names it.
struct Place<'a> {
    topic: &'a str,
    group: &'a str,
    queue: QueueId,
    /// Whether the message came from the retry topic of the group, whatever `topic` says.
    is_retry: bool,
}

/// The field of a batch that says for each of its parts whether the messages were retries.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct BatchRetries {
    acks: Vec<BatchRetry>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct BatchRetry {
    r: String,
}

impl Body for BatchRetries {}

/// ACK_MESSAGE (200051).
pub fn ack(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let AckMessageHeader { consumer_group, topic, queue_id, extra_info, offset } =
        request.header()?;
    let (delivery, is_retry) = delivery(offset, &extra_info)?;
    let place = Place { topic: &topic, group: &consumer_group, queue: queue_id, is_retry };
    let now = broker.pops.now();
    with_cursor(broker, &place, |cursor| cursor.acknowledge(delivery, now))?.map_err(stale)?;
    Ok(Reply::success())
}

/// BATCH_ACK_MESSAGE (200151). As with Apache, a message that is delivered again already is no error.
pub fn ack_all(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let (now, retries) = (broker.pops.now(), BatchRetries::decode(request.body())?.acks);
    for (ack, retry) in BatchAckBody::decode(request.body())?.acks.iter().zip(retries) {
        let offsets = ack.offsets().ok_or_else(|| illegal("not a set of offsets"))?;
        let is_retry = !matches!(&*retry.r, "" | "0");
        let place = Place { topic: &ack.topic, group: &ack.group, queue: ack.queue_id, is_retry };
        let _: Result<(), Stale> = with_cursor(broker, &place, |cursor| {
            let deliveries =
                offsets.into_iter().map(|at| Delivery::new(at, ack.pop_time, ack.invisible_ms));
            deliveries.map(|delivery| cursor.acknowledge(delivery, now)).fold(Ok(()), Result::and)
        })?;
    }
    Ok(Reply::success())
}

/// CHANGE_MESSAGE_INVISIBLETIME (200053).
pub fn change(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let header: ChangeInvisibleTimeHeader = request.header()?;
    let (delivery, is_retry) = delivery(header.offset, &header.extra_info)?;
    let (topic, group) = (&*header.topic, &*header.consumer_group);
    let place = Place { topic, group, queue: header.queue_id, is_retry };
    let (now, invisible_time) =
        (broker.pops.now(), header.invisible_time.clamp(-1, LONGEST_INVISIBLE_MS));
    with_cursor(broker, &place, |cursor| cursor.change(delivery, now, invisible_time))?
        .map_err(stale)?;
    Ok(Reply::with_header(&ChangeInvisibleTimeReply {
        pop_time: now,
        invisible_time,
        revive_qid: 0,
    }))
}

fn illegal(remark: &'static str) -> Reply {
    Reply::refuse(ResponseCode::MessageIllegal, remark)
}

fn stale(_: Stale) -> Reply {
    illegal("the message is delivered again, or was given back")
}

/// The delivery of the message at `offset` that `handle` names, and whether it was a retry.
fn delivery(offset: QueueOffset, handle: &str) -> Result<(Delivery, bool), Reply> {
    let handle = ReceiptHandle::parse(handle).ok_or_else(|| illegal("not a receipt handle"))?;
    Ok((Delivery::new(offset, handle.pop_time, handle.invisible_ms), handle.retry != 0))
}

/// Runs `change` on the cursor of `place`, and wakes the consumers that it concerns.
fn with_cursor(
    broker: &Broker,
    place: &Place<'_>,
    change: impl FnOnce(&mut Cursor) -> Result<(), Stale>,
) -> Result<Result<(), Stale>, Reply> {
    if !*broker.pops.is_ready.borrow() {
        let remark = "the broker is starting or stopping, or it is a slave";
        return Err(Reply::refuse(ResponseCode::ServiceNotAvailable, remark));
    }
    let retries = place.is_retry.then(|| retry_topic(place.group));
    let Some(progress) = broker.pops.get(retries.as_deref().unwrap_or(place.topic), place.group)
    else {
        return Ok(Err(Stale));
    };
    let changed = progress.update(&broker.offsets, place.queue, |cursor| {
        let before = cursor.earliest();
        (change(cursor), before, cursor.earliest())
    });
    let Some((result, before, after)) = changed else { return Ok(Err(Stale)) };
    match after {
        // Messages may be visible that were not before.
        Some(visible) if visible <= broker.pops.now() => progress.wake(),
        // All waiting members would look for messages too late.
        Some(_) if after < before => progress.news.notify_waiters(),
        _ => {}
    }
    Ok(result)
}
