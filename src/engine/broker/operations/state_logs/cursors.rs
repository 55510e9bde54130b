//! Writes the changes of cursors to the topic `rmq_sys_pop_progress` every second, and loads them
//! when the broker becomes the master.
//!
//! From time to time, all cursors are written as a whole, so that a start reads little and old log
//! files can be deleted. If state records are missing, groups continue at their committed offsets,
//! which only repeats messages.

use std::collections::BTreeSet;
use std::time::Duration;

use super::records::{MissingRecord, StateLogQueue};
use super::{StateLog, losses};
use crate::Broker;
use crate::operations::progress::kinds::GroupProgress;
use crate::state::appends::{Appender, NotPut};
use crate::state::pop::Progress;
use crate::state::pop::state_log::{CursorKey, Replay, Replayed, StateRecord, Update, Written};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, pop_retry_topics};
use rmq_store::{Store, StoreError};

const QUEUE: StateLogQueue = StateLogQueue::Cursors;
/// Size in bytes at which a state record ends.
const MAX_RECORD_LEN: u64 = 256 << 10;
/// All cursors are written again when the changes are this many times as large, plus 1 MiB.
const GROWTH: usize = 4;
/// Longest time for which a rewrite of all cursors waits until the earlier state records are
/// dispatched.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Cursors;

impl StateLog for Cursors {
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord> {
        let records = QUEUE.offsets(&broker.store);
        let mut state = broker.state_logs.cursors.lock();
        let written = state.insert(Written {
            read_from: records.end,
            is_incomplete: !records.is_empty(),
            ..Written::default()
        });
        if records.is_empty() {
            return Ok(());
        }

        let newest = QUEUE.read(&broker.store, records.end.plus(-1), StateRecord::decode)?.content;
        written.read_from = newest.read_from.max(records.start);
        let mut replay = Replay::default();
        let mut result = replay_from(broker, written.read_from, &mut replay);
        for (key, replayed) in replay.0 {
            if let Err(error) = restore(broker, &key, replayed) {
                result = Err(error.into());
            }
        }
        result
    }

    /// A committed offset is never past an open message.
    fn fall_back(&self, _: &Broker) -> &'static str {
        "groups continue at their committed offsets"
    }

    fn save(&self, broker: &Broker) {
        save(broker, None);
    }

    /// The next leader may have deleted every log file but the newest, so cursors that begin in an older
    /// file are written again.
    fn hand_over(&self, broker: &Broker) {
        let store = &broker.store;
        let end = store.max_physical_offset();
        let newest_file = end.plus(-(end.0 % store.log_file_size() as i64));
        if let Some(written) = broker.state_logs.cursors.lock().as_mut() {
            written.is_incomplete |= QUEUE.is_before(store, written.read_from, newest_file);
        }
        save(broker, None);
    }

    fn close(&self, broker: &Broker) {
        *broker.state_logs.cursors.lock() = None;
        broker.pops.clear();
    }

    /// A slave has the committed offsets.
    fn follow(&self, _: &Broker) {}

    /// The next save notices the deletion, and writes all cursors again.
    fn before_deletion(&self, _: &Broker, _: PhysicalOffset) {}

    fn forget_topics(&self, broker: &Broker, topics: &BTreeSet<&str>) {
        for topic in topics {
            for group in broker.offsets.groups_of(topic) {
                for retries in pop_retry_topics(&group, topic) {
                    // The retry topic of another group can have the same name.
                    if broker.offsets.get(&group, &retries, QueueId(0)).is_some() {
                        let end = broker.store.max_offset(&retries, QueueId(0));
                        GroupProgress::of(broker, &group, &retries).move_to(QueueId(0), end);
                    }
                }
            }
            broker.pops.remove_topic(topic);
        }
    }

    fn forget_group(&self, broker: &Broker, group: &str) {
        broker.pops.remove_group(group);
    }
}

/// Saves the changes of all cursors, or only those of `only`. Returns whether the log has them. A
/// failure is logged, and the next call tries again. Blocks.
pub fn save(broker: &Broker, only: Option<&Progress>) -> bool {
    let mut state_log = broker.state_logs.cursors.lock();
    let Some(written) = state_log.as_mut() else { return false };

    // All cursors are written after a failed save, after many changes, or if cleaning has deleted
    // state records that a start would need.
    let is_whole = written.is_incomplete
        || written.changes_len > GROWTH * written.whole_len + (1 << 20)
        || QUEUE.offsets(&broker.store).start > written.read_from;

    let mut updates = broker.pops.take_deletions();
    let mut take =
        |progress: &Progress| progress.take_changes(&broker.offsets, is_whole, &mut updates);
    match only {
        Some(progress) if !is_whole => take(progress),
        _ => broker.pops.all().iter().for_each(|progress| take(progress)),
    }
    if updates.is_empty() && !is_whole {
        return true;
    }

    // The cursors may have passed lost messages, which the next master must know.
    let replicated = losses::replicate(broker);
    let result = replicated.and_then(|()| append(&broker.appender, written, updates, is_whole));
    match &result {
        Ok(()) => broker.offsets.set_agrees_with_cursors(true),
        Err(_) if written.is_incomplete => {}
        Err(error) => tracing::warn!(%error, "the progress of groups is not saved, trying again"),
    }
    written.is_incomplete = result.is_err();
    result.is_ok()
}

/// Appends `updates` as state records, and updates `written`. With `is_whole`, they contain all
/// cursors, so a start needs no earlier state record.
fn append(
    appender: &Appender,
    written: &mut Written,
    updates: Vec<Update>,
    is_whole: bool,
) -> Result<(), NotPut> {
    let store = &appender.store;
    let mut read_from = written.read_from;
    if is_whole {
        store.wait_for_dispatch(DISPATCH_TIMEOUT);
        read_from = QUEUE.offsets(store).end;
    }

    let records =
        StateRecord::pack(updates, MAX_RECORD_LEN.min(store.log_file_size() / 4) as usize);
    let count = records.len();
    let mut len = 0;
    // One at a time, so that no state record is stored after a missing one.
    for (mut record, number) in records.into_iter().zip(1..) {
        // Only the last state record names the new start, so an interrupted rewrite leaves the
        // earlier state records valid.
        record.read_from = if number == count { read_from } else { written.read_from };
        let body = record.encode();
        QUEUE.append(appender, &body)?;
        len += body.len();
    }

    written.changes_len += len;
    if is_whole {
        *written = Written { read_from, whole_len: len, ..Written::default() };
    }
    Ok(())
}

/// Gives a group its saved cursor, if that fits the log.
fn restore(broker: &Broker, key: &CursorKey, replayed: Replayed) -> Result<(), StoreError> {
    let Broker { store, offsets, .. } = broker;
    let CursorKey { topic, group, queue } = key;
    let floor = replayed.cursor.floor();
    if !fits_queue(store, key, &replayed)? {
        tracing::warn!(%topic, %group, %queue, "the saved progress is of a deleted queue");
        if offsets
            .get(group, topic, *queue)
            .is_some_and(|at| at == floor || at == replayed.cursor.next())
        {
            offsets.commit(group, topic, *queue, store.min_offset(topic, *queue));
        }
        return Ok(());
    }

    // Otherwise Apache has written the offsets, and the cursor follows them.
    if offsets.agrees_with_cursors() || replayed.is_format_1 {
        offsets.commit(group, topic, *queue, floor);
    }
    broker.pops.of(topic, group).add(offsets, *queue, replayed.cursor);
    Ok(())
}

/// Applies the state records from `read_from` on. After a missing one, only cursors that are
/// written again count.
fn replay_from(
    broker: &Broker,
    read_from: QueueOffset,
    replay: &mut Replay,
) -> Result<(), MissingRecord> {
    let end = QUEUE.offsets(&broker.store).end;
    let mut result = Ok(());
    for offset in (read_from.0..end.0).map(QueueOffset) {
        match QUEUE.read(&broker.store, offset, StateRecord::decode) {
            Ok(stored) => replay.apply(stored.content, stored.at, broker.pops.now()),
            Err(missing) => {
                replay.gap();
                result = Err(missing);
            }
        }
    }
    tracing::info!(cursors = replay.0.len(), %read_from, %end, "progress of groups loaded");
    result
}

/// Whether the queue still has the messages that the cursor has read. It does not if it was deleted
/// after the state record, or if its numbering starts again on this copy.
fn fits_queue(store: &Store, key: &CursorKey, replayed: &Replayed) -> Result<bool, StoreError> {
    let next = replayed.cursor.next();
    if next > store.max_offset(&key.topic, key.queue) {
        return Ok(false);
    }
    let last_read = store.units(&key.topic, key.queue, next.plus(-1), 1)?;
    Ok(last_read.iter().all(|unit| unit.physical_offset < replayed.recorded_at))
}
