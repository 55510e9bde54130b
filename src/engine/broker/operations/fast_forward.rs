//! Advances everything that waits on a master by a time, for tests. No clock moves.
//!
//! Hidden messages are appended again with earlier due times, as rescued ones are (`rescue.rs`). The advance therefore
//! survives a restart and a failover. If a kill interrupts it, a message can come at both times, but at no other.

use std::time::Duration;

use super::lite::acknowledge::LiteDeliveries;
use super::rescue::due_time;
use super::state_logs::{backlogs, cursors};
use super::timers::apache::without_dropped;
use crate::Broker;
use crate::state::appends::NotPut;
use crate::state::appends::hidden_messages::real_topic;
use crate::state::timers::records::entry_of_record;
use crate::state::timers::schedule::Entry;
use crate::state::timers::state::{BATCH_BYTES, NotDelivered, State};
use rmq_protocol::bodies::faults::FastForwarded;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{PhysicalOffset, RETRY_TOPIC_PREFIX};
use rmq_util::clock::TimestampMs;

/// Longest wait until appended records are in their queues.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Advances hidden and invisible messages by `ms`, and returns when the due ones can be received. Blocks.
pub fn advance(broker: &Broker, ms: i64, counts: &mut FastForwarded) -> Result<(), NotDelivered> {
    // No round of deliveries runs while this is locked.
    let mut state = broker.timers.state.lock();
    if !*broker.pops.is_ready.borrow() {
        return Err(NotPut::Unknown.into());
    }
    let state = state.get_or_insert_with(|| broker.load_timers());
    broker.rescue().restore(state)?;
    // Invisible messages come first: a consumer can receive a delayed message as soon as it is delivered.
    advance_invisible(broker, ms, counts)?;

    let now = broker.store.now();
    let copied = advance_hidden(broker, state, ms, now, counts);
    // The timetable still has the originals.
    state.read_again();
    copied?;

    while state.deliver_due(&broker.appender)?.is_some_and(|next| next <= now) {}
    state.save(&broker.appender, &broker.delay)?;
    broker.timers.publish(&broker.store, Some(state));
    // The task that delivers may be sleeping until the former time of the next message.
    broker.timers.news.notify_one();
    until_dispatched(broker)
}

fn advance_invisible(broker: &Broker, ms: i64, counts: &mut FastForwarded) -> Result<(), NotPut> {
    let now = broker.pops.now();
    let mut count = |visible: TimestampMs| {
        let counter = if visible <= now { &mut counts.visible } else { &mut counts.waiting };
        *counter += 1;
    };

    let all = broker.pops.all();
    for progress in &all {
        for id in progress.queue_ids() {
            progress.update(&broker.offsets, id, |cursor| cursor.advance(now, ms, &mut count));
        }
    }
    for reading in broker.lite.all() {
        if let Some(mut backlog) = reading.live_backlog() {
            backlog.advance(now, ms, &mut count);
        }
        LiteDeliveries { broker, reading }.release_due();
    }
    all.iter().for_each(|progress| progress.news.notify_waiters());

    if cursors::save(broker, None) && backlogs::save(broker) {
        Ok(())
    } else {
        Err(NotPut::Unknown)
    }
}

/// Appends the hidden messages again, with due times that are `ms` earlier. Counts those that are due at `now`.
fn advance_hidden(
    broker: &Broker,
    state: &mut State,
    ms: i64,
    now: TimestampMs,
    counts: &mut FastForwarded,
) -> Result<(), NotDelivered> {
    let store = &*broker.store;
    until_dispatched(broker)?;
    let end = store.dispatched_to();
    let mut entries = waiting_before(broker, state, end)?.into_iter().peekable();
    let mut has_transactions = false;

    while entries.peek().is_some() {
        let mut batch = Vec::new();
        let mut len = 0;
        while len < BATCH_BYTES
            && let Some(entry) = entries.next()
        {
            batch.extend(store.record_at(entry.offset, Some(entry.size))?);
            len += entry.size as usize;
        }

        for record in broker.rescue().append_again(state, &batch, ms)? {
            match due_time(store, &record) {
                _ if record.topic == HALF_TOPIC => has_transactions = true,
                due if due.since(now) > ms => counts.waiting += 1,
                _ if real_topic(&record).starts_with(RETRY_TOPIC_PREFIX) => counts.retries += 1,
                _ => counts.delayed += 1,
            }
            if record.topic == SCHEDULE_TOPIC {
                let level = record.queue_id.0.saturating_add(1);
                broker.delay.delivered_to(level, record.queue_offset.plus(1));
            }
        }
    }

    // Recalled messages and their recalls have no copies, and end here.
    state.keep_before(end);
    state.save(&broker.appender, &broker.delay)?;
    broker.transactions.checks.advance_ages(has_transactions.then_some(end), ms);
    until_dispatched(broker)
}

/// The hidden messages before `end` in the log that wait and are not recalled, in the order of the log.
fn waiting_before(
    broker: &Broker,
    state: &State,
    end: PhysicalOffset,
) -> Result<Vec<Entry>, NotDelivered> {
    let mut timers = Vec::new();
    let mut others = Vec::new();
    broker.rescue().visit_waiting(state.delivered(), end, |record: &Record<'_>| {
        let list = if record.topic == TIMER_TOPIC { &mut timers } else { &mut others };
        list.push(entry_of_record(record));
    })?;
    others.extend(without_dropped(&broker.store, timers));
    others.sort_by_key(|entry| entry.offset);
    Ok(others)
}

fn until_dispatched(broker: &Broker) -> Result<(), NotDelivered> {
    if broker.store.flush_log() && broker.store.wait_for_dispatch(DISPATCH_TIMEOUT) {
        Ok(())
    } else {
        Err(NotPut::Unknown.into())
    }
}
