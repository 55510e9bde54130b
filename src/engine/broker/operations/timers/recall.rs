//! Recalls a timer message that is not due yet.
//!
//! The broker stores a state record in the timer topic, which is due at the same time as the
//! message. When the time comes, the message is dropped.

use crate::Broker;
use crate::operations::caller::Refusal;
use crate::state::appends::hidden_messages::{INDEXING, records_with_id};
use crate::state::appends::{Appender, NotPut, Puts};
use crate::state::timers::records::{entry_of_record, recall_key};
use crate::state::timers::state::QUEUE;
use rmq_protocol::message::properties::{property, property_value, push_property};
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::TIMER_TOPIC;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

/// Recalls the message of `topic` that `handle` names. Returns its id. Blocks.
pub fn recall(broker: &Broker, topic: &str, handle: &str) -> Result<String, Refusal> {
    let refuse = |remark: &'static str| Refusal::new(ResponseCode::SystemError, remark);
    if broker.config().is_slave() {
        let remark = "messages are recalled on the master, this is a slave";
        return Err(Refusal::new(ResponseCode::ServiceNotAvailable, remark));
    }
    if TimestampMs::now().0 < broker.config().start_accept_send_request_time_stamp {
        let remark = "the broker accepts no recalls before startAcceptSendRequestTimeStamp";
        return Err(Refusal::new(ResponseCode::ServiceNotAvailable, remark));
    }

    let handle = RecallHandle::parse(handle).filter(|handle| handle.topic == topic);
    let handle = handle.ok_or_else(|| refuse("this is no recall handle of the topic"))?;
    if handle.due <= broker.store.now() {
        return Err(refuse("the message is delivered already"));
    }

    // Without the index, a state record for an unknown message is stored and has no effect.
    let find_due = || {
        if !broker.config().message_index_enable {
            return Ok(handle.due);
        }
        due_of(broker, &handle)?.ok_or_else(|| refuse("there is no such message"))
    };
    let due = find_due()?;
    if due <= broker.store.now() {
        return Err(refuse("the message is delivered already"));
    }

    let mut puts = broker.appender.flushed();
    let added = add_recall_marker(&broker.appender, &mut puts, topic, &handle.message_id, due);
    let added = added.and_then(|()| puts.submit());
    let stored = added.and_then(|outcome| outcome.first_blocking());
    stored.map_err(|error| Refusal::new(ResponseCode::SystemError, error.to_string()))?;

    // A round of deliveries reads the clock first, and then the state records that are dispatched.
    if !broker.store.wait_for_dispatch(INDEXING) || due <= broker.store.now() {
        return Err(refuse("the message was delivered in this moment"));
    }
    if broker.faults.check_allowed().is_ok() && find_due()? != due {
        return Err(refuse("a fast-forward has moved the message in this moment"));
    }
    Ok(handle.message_id)
}

/// Adds the state record that drops the message of `topic` with this unique id, which is due at
/// `due`.
pub fn add_recall_marker(
    appender: &Appender,
    puts: &mut Puts<'_>,
    topic: &str,
    id: &str,
    due: TimestampMs,
) -> Result<(), NotPut> {
    let mut properties = String::new();
    push_property(&mut properties, property::TIMER_OUT_MS, &due.to_string());
    push_property(&mut properties, property::TIMER_DELETED_KEY, &recall_key(topic, id));
    push_property(&mut properties, property::REAL_TOPIC, topic);
    // Lets the timeline of the message find the state record.
    push_property(&mut properties, property::KEYS, id);
    // The timers of Apache 5 stop at an overdue record without a queue.
    push_property(&mut properties, property::REAL_QUEUE_ID, "0");
    Ok(puts.add(&appender.record((TIMER_TOPIC, QUEUE), b"", &properties))?)
}

/// When the message of `handle` is due. Apache rounds this time down, so its handles name a later one. So does the
/// handle of a message that a fast-forward has appended again.
fn due_of(broker: &Broker, handle: &RecallHandle) -> Result<Option<TimestampMs>, Refusal> {
    let kept = broker.timers.state.lock().as_ref().map(|state| state.delivered().kept);
    let found = records_with_id(&broker.store, TIMER_TOPIC, &handle.message_id)?;
    let found = found.iter().filter_map(|bytes| Record::decode(bytes).ok());
    let of_topic = found
        .filter(|r| property_value(r.properties, property::REAL_TOPIC) == Some(&*handle.topic));
    let times = of_topic.map(|r| (Some(r.physical_offset) >= kept, entry_of_record(&r).due));
    let possible = Vec::from_iter(times.filter(|(_, due)| *due <= handle.due));
    let current = possible.iter().filter(|(is_current, _)| *is_current).map(|(_, due)| *due).max();
    // If all are from before the last fast-forward, the earliest time is that of the delivery.
    Ok(current.or_else(|| possible.iter().map(|(_, due)| *due).min()))
}
