//! Writes the changes of cursors to the topic `rmq_sys_pop_progress` every second, and loads them
//! when the broker becomes the master.
//!
//! From time to time, all cursors are written as a whole, so that a start reads little and old log
//! files can be deleted. If notes are missing, groups continue at their committed offsets, which
//! only repeats messages.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::filter_notes;
use crate::engine::broker::Broker;
use crate::engine::broker::operations::lifecycle::loss_notes;
use crate::engine::broker::parts::appends::{Appender, NotPut};
use crate::engine::broker::parts::pop::Progress;
use crate::engine::broker::parts::pop::journal::{
    CursorKey, Note, Replay, Replayed, Update, Written,
};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::name_rules::POP_PROGRESS_TOPIC as TOPIC;
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use crate::engine::store::Store;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::spawn_blocking;

const QUEUE: QueueId = QueueId(0);
/// Pause between two saves.
const PERIOD: Duration = Duration::from_secs(1);
/// Size in bytes at which a note ends.
const NOTE_LEN: u64 = 256 << 10;
/// All cursors are written again when the changes are this many times as large, plus 1 MiB.
const GROWTH: usize = 4;
/// Most time that a rewrite of all cursors waits until the earlier notes are dispatched.
const DISPATCH: Duration = Duration::from_secs(1);

/// Saves changes until `stop` is true. Only for a master.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut is_running = true;
    while is_running {
        is_running = tokio::time::timeout(PERIOD, stop.wait_for(|stop| *stop)).await.is_err();
        if !is_running {
            broker.pops.is_ready.send_replace(false);
        }
        let saver = broker.clone();
        // A panic is already reported.
        drop(spawn_blocking(move || save(&saver, None)).await);
    }
    let closing = spawn_blocking(move || {
        *broker.journal.0.lock() = None;
        broker.pops.clear();
    });
    drop(closing.await);
}

/// Saves the changes of all cursors, or of those in `only`. Returns whether the log has them. A
/// failure is logged, and the next call tries again. Blocks.
pub fn save(broker: &Broker, only: Option<&Progress>) -> bool {
    let mut journal = broker.journal.0.lock();
    let Some(written) = journal.as_mut() else { return false };
    if only.is_none()
        && let Err(error) = filter_notes::save(broker, written)
    {
        tracing::debug!(%error, "the filters of consumer groups are not saved, trying again");
    }
    let is_whole = written.is_incomplete
        || written.changes_len > GROWTH * written.whole_len + (1 << 20)
        || broker.store.min_offset(TOPIC, QUEUE) > written.read_from;
    let mut updates = broker.pops.take_deletions();
    let mut take =
        |progress: &Progress| progress.take_changes(&broker.offsets, is_whole, &mut updates);
    match only.filter(|_| !is_whole) {
        Some(progress) => take(progress),
        None => broker.pops.all().iter().for_each(|progress| take(progress)),
    }
    if updates.is_empty() && !is_whole {
        return true;
    }
    // The cursors may have passed lost messages, which the next master must know.
    let replicated = loss_notes::replicate(broker);
    let result = replicated.and_then(|()| append(&broker.appender, written, updates, is_whole));
    match &result {
        Ok(()) => broker.offsets.set_agrees_with_cursors(true),
        Err(_) if written.is_incomplete => {}
        Err(error) => tracing::warn!(%error, "the progress of groups is not saved, trying again"),
    }
    written.is_incomplete = result.is_err();
    result.is_ok()
}

/// Like [`save`], before a planned change of the leader. The next one may have deleted every log file but
/// the newest, so cursors that begin in an older file are written again.
pub fn hand_over(broker: &Broker) {
    let store = &broker.store;
    let file_of = |at: PhysicalOffset| at.0 / store.log_file_size() as i64;
    if let Some(written) = broker.journal.0.lock().as_mut()
        && let Some((_, first)) = note_at(store, written.read_from)
    {
        written.is_incomplete |= file_of(first) < file_of(store.max_physical_offset());
    }
    save(broker, None);
}

fn append(
    appender: &Appender,
    written: &mut Written,
    updates: Vec<Update>,
    is_whole: bool,
) -> Result<(), NotPut> {
    let store = &appender.store;
    let mut read_from = written.read_from;
    if is_whole {
        store.wait_for_dispatch(DISPATCH);
        read_from = store.max_offset(TOPIC, QUEUE);
    }
    let notes = Note::pack(updates, NOTE_LEN.min(store.log_file_size() / 4) as usize);
    let (count, mut len) = (notes.len(), 0);
    // One at a time, so that no note is stored after a missing one.
    for (mut note, number) in notes.into_iter().zip(1..) {
        note.read_from = if number == count { read_from } else { written.read_from };
        let body = note.encode();
        appender.store_note((TOPIC, QUEUE), &body)?;
        len += body.len();
    }
    written.changes_len += len;
    if is_whole {
        let filters = std::mem::take(&mut written.filters);
        *written = Written { read_from, whole_len: len, filters, ..Written::default() };
    }
    Ok(())
}

/// Loads the cursors and checks them against the log. Afterwards, consumers are served. Blocks.
pub fn load(broker: &Broker) {
    let (store, offsets) = (&broker.store, &broker.offsets);
    let (read_from, replay) = replay(store, broker.pops.now());
    let notes_are_newer = offsets.agrees_with_cursors();
    for (key, replayed) in replay.0 {
        let CursorKey { topic, group, queue } = &key;
        let (floor, next) = (replayed.cursor.floor(), replayed.cursor.next());
        if !fits_queue(store, &key, &replayed) {
            tracing::warn!(%topic, %group, %queue, "the saved progress is of a deleted queue");
            if offsets.get(group, topic, *queue).is_some_and(|at| at == floor || at == next) {
                offsets.commit(group, topic, *queue, store.min_offset(topic, *queue));
            }
            continue;
        }
        // Otherwise Apache has written the offsets, and the cursor follows them.
        if notes_are_newer || replayed.is_format_1 {
            offsets.commit(group, topic, *queue, floor);
        }
        broker.pops.of(topic, group).add(offsets, *queue, replayed.cursor);
    }
    let is_incomplete = store.max_offset(TOPIC, QUEUE) > store.min_offset(TOPIC, QUEUE);
    let read_from = read_from.max(store.min_offset(TOPIC, QUEUE));
    let filters = filter_notes::load(broker);
    *broker.journal.0.lock() =
        Some(Written { read_from, is_incomplete, filters, ..Written::default() });
    broker.pops.is_ready.send_replace(true);
}

/// Replays the notes. Also returns the offset of the first one that counts.
fn replay(store: &Store, now: TimestampMs) -> (QueueOffset, Replay) {
    let (first, end) = (store.min_offset(TOPIC, QUEUE), store.max_offset(TOPIC, QUEUE));
    let mut replay = Replay::default();
    let Some((newest, _)) = note_at(store, end.plus(-1)) else { return (end, replay) };
    let read_from = newest.read_from.max(first);
    for offset in (read_from.0..end.0).map(QueueOffset) {
        match note_at(store, offset) {
            Some((note, noted_at)) => replay.apply(note, noted_at, now),
            None => replay.gap(),
        }
    }
    tracing::info!(cursors = replay.0.len(), %read_from, %end, "progress of groups loaded");
    (read_from, replay)
}

fn note_at(store: &Store, offset: QueueOffset) -> Option<(Note, PhysicalOffset)> {
    let unit = store.units(TOPIC, QUEUE, offset, 1).ok()?.pop()?;
    let bytes = store.record_of(&unit).ok()??;
    Some((Note::decode(Record::decode(&bytes).ok()?.body)?, unit.physical_offset))
}

/// Whether the queue still has the messages that the cursor has read. It does not if it was deleted
/// after the note, or if its numbering starts again on this copy.
fn fits_queue(store: &Store, key: &CursorKey, replayed: &Replayed) -> bool {
    let next = replayed.cursor.next();
    let last_read = store.units(&key.topic, key.queue, next.plus(-1), 1);
    next <= store.max_offset(&key.topic, key.queue)
        && last_read.is_ok_and(|last| last.iter().all(|at| at.physical_offset < replayed.noted_at))
}
