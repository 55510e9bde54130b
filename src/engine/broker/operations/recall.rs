//! Takes back a timer message that is not due yet.
//!
//! The broker stores a note in the timer topic, which is due at the same time as the message. When the
//! time comes, the message is dropped.

use super::caller::Refusal;
use crate::engine::broker::Broker;
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::broker::parts::appends::hidden_messages::{INDEXING, records_with_id};
use crate::engine::broker::parts::delayed::timer_state::{QUEUE, recall_key};
use crate::engine::protocol::message::properties::{property, property_value, push_property};
use crate::engine::protocol::message::recall_handle::RecallHandle;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::name_rules::TIMER_TOPIC;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::store::Store;

/// Recalls the message of `topic` that `handle` names. Returns its id. Blocks.
pub fn recall(broker: &Broker, topic: &str, handle: &str) -> Result<String, Refusal> {
    let refuse = |remark: &'static str| Refusal::new(ResponseCode::SystemError, remark);
    if broker.config().is_slave() {
        let remark = "messages are recalled on the master, this is a slave";
        return Err(Refusal::new(ResponseCode::ServiceNotAvailable, remark));
    }
    let handle = RecallHandle::parse(handle).filter(|handle| handle.topic == topic);
    let handle = handle.ok_or_else(|| refuse("this is no recall handle of the topic"))?;
    if handle.due <= broker.store.now() {
        return Err(refuse("the message is delivered already"));
    }
    // Without the index, a note for an unknown message is stored and has no effect.
    if broker.config().message_index_enable && !is_there(&broker.store, &handle) {
        return Err(refuse("there is no such message"));
    }
    let due = handle.due.to_string();
    let mut properties = String::new();
    push_property(&mut properties, property::TIMER_OUT_MS, &due);
    let key = recall_key(&handle.topic, &handle.message_id);
    push_property(&mut properties, property::TIMER_DELETED_KEY, &key);
    push_property(&mut properties, property::REAL_TOPIC, &handle.topic);
    let mut puts = broker.appender.flushed();
    let note = broker.appender.record((TIMER_TOPIC, QUEUE), b"", &properties);
    let added = puts.add(&note).map_err(NotPut::from).and_then(|()| puts.submit());
    let stored = added.and_then(|outcome| outcome.first_blocking());
    stored.map_err(|error| Refusal::new(ResponseCode::SystemError, error.to_string()))?;
    // A round of deliveries reads the clock first, and then the notes that are dispatched.
    if !broker.store.wait_for_dispatch(INDEXING) || handle.due <= broker.store.now() {
        return Err(refuse("the message was delivered in this moment"));
    }
    Ok(handle.message_id)
}

/// Whether the message waits for its time.
fn is_there(store: &Store, handle: &RecallHandle) -> bool {
    let found = records_with_id(store, TIMER_TOPIC, &handle.message_id);
    let mut found = found.iter().filter_map(|bytes| Record::decode(bytes).ok());
    found.any(|r| property_value(r.properties, property::REAL_TOPIC) == Some(&*handle.topic))
}
