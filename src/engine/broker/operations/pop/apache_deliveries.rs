//! Opens the messages that Apache 5 has delivered to POP consumers and that are not acknowledged.
//!
//! Apache commits the offset of a group past these messages. It records deliveries and
//! acknowledgements in the revive topic, as timer messages that are due when the invisible time
//! ends.

use std::cell::Cell;

use bytes::Bytes;

use super::receive_modes;
use crate::Broker;
use crate::state::appends::hidden_messages::{real_topic, units_from};
use crate::state::pop::cursor::Cursor;
use crate::state::pop::state_log::CursorKey;
use crate::state::timers::records::entry_of_record;
use crate::state::timers::state::{QUEUE, load_delivered};
use rmq_protocol::bodies::five::pop_records::{Deliveries, Ledger, REVIVE_GROUP};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{REVIVE_TOPIC_PREFIX, TIMER_TOPIC};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::Store;

/// Takes over the open deliveries and the receive modes, if Apache 5 was the last master. Call it
/// after the cursors are loaded.
pub fn take_over(broker: &Broker) {
    let store = &*broker.store;
    let offsets = &broker.offsets;
    let config = broker.config();
    // Apache drops this flag when it writes the offsets, so it is set only if rmq was the last
    // master.
    if offsets.agrees_with_cursors() {
        return;
    }

    // The name of the cluster and the number of queues may have changed since the state records
    // were written.
    let topics =
        broker.topics.table().select(|topic| topic.topic_name.starts_with(REVIVE_TOPIC_PREFIX));
    if topics.is_empty() {
        return;
    }
    let mut queues = Vec::new();
    for topic in &topics {
        let name = topic.topic_name.as_str();
        queues.extend(store.queue_ids(name).into_iter().map(|id| (name, id)));
    }

    receive_modes::take_over(&broker.groups, &config);

    // Apache has not processed these entries of the revive topics yet.
    let mut ledger = Ledger::default();
    let has_failed = Cell::new(false);
    for &(revive, queue) in &queues {
        // In a revive topic, Apache commits the last handled offset, not the next one.
        let from = offsets.get(REVIVE_GROUP, revive, queue).map(|handled| handled.plus(1));
        for bytes in records(store, (revive, queue), from.unwrap_or_default(), &has_failed) {
            if let Ok(record) = Record::decode(&bytes) {
                ledger.read(&record);
            }
        }
    }

    // Further entries still wait in the timer topic.
    let delivered = load_delivered(store, &broker.delay);
    for bytes in records(store, (TIMER_TOPIC, QUEUE), QueueOffset(0), &has_failed) {
        if let Ok(record) = Record::decode(&bytes)
            && real_topic(&record).starts_with(REVIVE_TOPIC_PREFIX)
            && !delivered.covers(&entry_of_record(&record))
        {
            ledger.read(&record);
        }
    }

    for ((topic, group, queue), deliveries) in ledger.0 {
        reopen(broker, &CursorKey { topic, group, queue }, &deliveries);
    }
    // The revive offsets and the flag stay as they are, because some entries were not read.
    if has_failed.get() {
        return;
    }
    // Otherwise Apache would deliver these messages again if it gets the store back.
    for (revive, queue) in queues {
        let end = store.max_offset(revive, queue);
        if end.0 > 0 {
            offsets.commit(REVIVE_GROUP, revive, queue, end.plus(-1));
        }
    }
    // With cursors, their first save sets the flag.
    offsets.set_agrees_with_cursors(broker.pops.all().is_empty());
    offsets.save_behind(store);
}

fn records<'s>(
    store: &'s Store,
    queue: (&'s str, QueueId),
    from: QueueOffset,
    has_failed: &'s Cell<bool>,
) -> impl Iterator<Item = Bytes> + 's {
    units_from(store, queue, from).filter_map(|unit| {
    match unit.and_then(|unit| store.record_of(&unit)) {
    Ok(record) => record,
    Err(error) => {
    tracing::error!(%error, "notes of Apache 5 cannot be read: reset the groups that use POP, or their unacknowledged messages may be missing");
    has_failed.set(true);
    None
    }
    }
    })
}

fn reopen(broker: &Broker, key: &CursorKey, deliveries: &Deliveries) {
    let CursorKey { topic, group, queue } = key;
    let offsets = &broker.offsets;
    let Some(((first, _), _)) = deliveries.open.first_key_value() else { return };
    if broker.topics.get(topic).is_none() || broker.groups.get(group).is_none() {
        return;
    }

    let progress = broker.pops.of(topic, group);
    let end = broker.store.max_offset(topic, *queue);
    // After a kill, Apache may not have saved an offset yet.
    let next = progress.committed(offsets, *queue).unwrap_or(*first).clamp(QueueOffset(0), end);
    progress.add(offsets, *queue, Cursor::at(next));
    progress.update(offsets, *queue, |cursor| {
        for (&(offset, popped), &invisible_ms) in &deliveries.open {
            if (QueueOffset(0)..cursor.next()).contains(&offset) {
                cursor.deliver((offset, 0), popped, invisible_ms, Default::default());
            }
        }
    });
    let messages = deliveries.open.len();
    tracing::info!(%topic, %group, %queue, messages, "unacknowledged messages of Apache 5 are open");
}
