//! Keeps the timer files of Apache 5 in step with the progress of rmq.
//!
//! While a master runs, the files only name the oldest message that still waits. After a
//! kill, Apache therefore repeats later messages, but loses none. A master that stops lists exactly
//! the waiting messages.

use std::collections::HashMap;
use std::io;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::state::appends::hidden_messages::{INDEXING, units_from};
use crate::state::timers::apache_files::{Checkpoint, Waiting, replace};
use crate::state::timers::records::{copy_of, entries_of};
use crate::state::timers::schedule::{Delivered, Entry};
use crate::state::timers::state::{QUEUE, load_delivered};
use rmq_protocol::name_rules::TIMER_TOPIC;
use rmq_protocol::names::QueueOffset;
use rmq_store::{Store, Unit};
use rmq_util::clock::TimestampMs;

/// Maximum number of waiting messages that are listed, so that a stop stays short. The list has 52
/// bytes for each.
const MAX_LISTED: usize = 1 << 20;

/// Whether Apache could continue with the timers of this broker.
fn is_usable_by_apache(store: &Store, config: &BrokerConfig) -> bool {
    !config.is_slave()
        && !config.enable_dleger_commit_log
        && store.find_queue(TIMER_TOPIC, QUEUE).is_some()
}

/// Saves the progress of Apache in the log, and replaces its files, which would become outdated. Call
/// it before timer messages are delivered.
pub fn take_over(broker: &Broker) {
    let store = &*broker.store;
    let config = broker.config();
    if !is_usable_by_apache(store, &config) {
        return;
    }
    let mut state = broker.timers.state.lock();
    let state = state.get_or_insert_with(|| broker.load_timers());
    let saved = state.save(&broker.appender, &broker.delay).map_err(io::Error::other);
    let replaced = saved.and_then(|()| write_files(store, &config, state.delivered(), 0));
    if let Err(error) = replaced {
        tracing::warn!(%error, "the timer files for Apache 5 are outdated");
    }
}

/// A checkpoint that names the oldest waiting timer message, if the saved one names an earlier message.
pub fn advanced(broker: &Broker) -> Option<Checkpoint> {
    let store = &*broker.store;
    let config = broker.config();
    let delivered = broker.timers.state.lock().as_ref()?.delivered().clone();

    // Apache replaces a time that is too old for its wheel.
    let first = (Checkpoint { read_time: TimestampMs(0), next: QueueOffset(0) }, true);
    let (saved, is_from_rmq) = Checkpoint::read(config.root()).unwrap_or(first);
    if !is_from_rmq || !is_usable_by_apache(store, &config) {
        return None;
    }

    let from = saved.next.max(store.min_offset(TIMER_TOPIC, QUEUE));
    let is_done = |unit: &Unit| {
        entries_of(store, unit).is_ok_and(|mut all| all.all(|entry| delivered.covers(&entry)))
    };
    let units = units_from(store, (TIMER_TOPIC, QUEUE), from).map_while(Result::ok);
    let next = from.plus(units.take_while(is_done).count() as i64);
    (next > saved.next).then_some(Checkpoint { next, ..saved })
}

/// Writes the result of [`advanced`]. Call it when the log is flushed as far as it was then.
pub fn save(broker: &Broker, checkpoint: Checkpoint) {
    // If this overwrites the checkpoint of a stop, Apache repeats messages but loses none.
    if let Err(error) = checkpoint.write(broker.config().root()) {
        tracing::warn!(%error, "the timer files for Apache 5 are outdated");
    }
}

/// Lists the waiting messages for Apache. Call it when nothing is appended any more.
pub fn hand_over(broker: &Broker) {
    let store = &*broker.store;
    let config = broker.config();
    if !is_usable_by_apache(store, &config) {
        return;
    }
    store.wait_for_dispatch(INDEXING);
    let delivered = load_delivered(store, &broker.delay);
    if let Err(error) = write_files(store, &config, &delivered, MAX_LISTED) {
        tracing::warn!(%error, "Apache 5 would deliver timer messages of this store again");
    }
}

/// Writes Apache's timer checkpoint. If at most `max_listed` records wait, also lists them in its
/// timer log.
fn write_files(
    store: &Store,
    config: &BrokerConfig,
    delivered: &Delivered,
    max_listed: usize,
) -> io::Result<()> {
    // The deliveries must outlive the files that count them.
    if !store.flush_log() {
        return Err(io::Error::other("the commit log cannot be flushed"));
    }

    let mut end = store.min_offset(TIMER_TOPIC, QUEUE);
    let mut first = None;
    let mut last = None;
    let mut open = Vec::new();
    for unit in units_from(store, (TIMER_TOPIC, QUEUE), end) {
        let unit = unit.map_err(io::Error::other)?;
        open.extend(
            entries_of(store, &unit)
                .map_err(io::Error::other)?
                .filter(|entry| !delivered.covers(entry)),
        );
        if first.is_none() && !open.is_empty() {
            first = Some(end);
        }
        last = Some(unit);
        end = end.plus(1);
        if open.len() > max_listed {
            return replace(config, store.now(), first.unwrap_or(QueueOffset(0)), None);
        }
    }

    let messages = without_dropped(store, open);
    let first = if messages.is_empty() { end } else { first.unwrap_or(end) };
    let waiting = last.map(|unit| {
        let offset = unit.physical_offset;
        let size = unit.size.unsigned_abs();
        // Apache continues after the last record in its timer log, so the last record of the topic
        // is always listed. Its due time is not used.
        let last = Entry { due: TimestampMs(0), is_message: true, offset, size };
        Waiting { messages, last, end }
    });
    replace(config, store.now(), first, waiting.as_ref())
}

/// The messages among `entries` that are not recalled and have no later copy. Unreadable messages
/// are included.
pub fn without_dropped(store: &Store, mut entries: Vec<Entry>) -> Vec<Entry> {
    // By due time and key: the number of the oldest copy that is still valid.
    let mut first_valid: HashMap<TimestampMs, HashMap<String, u32>> = HashMap::new();
    for marker in entries.iter().filter(|entry| !entry.is_message) {
        if let Ok(Some((key, number))) = copy_of(store, marker) {
            let known = first_valid.entry(marker.due).or_default().entry(key).or_default();
            *known = number.max(*known);
        }
    }

    let is_dropped = |entry: &Entry| {
        let keys = first_valid.get(&entry.due)?;
        let (key, number) = copy_of(store, entry).ok()??;
        Some(number < *keys.get(&key)?)
    };
    entries.retain(|entry| entry.is_message && is_dropped(entry) != Some(true));
    entries
}
