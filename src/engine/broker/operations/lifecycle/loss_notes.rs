//! Replicates the changes of the ledger ahead of the progress that passes the lost messages.
//!
//! A slave copies the ledger every 10 s, but gets cursors and purges at once with the commit log. A master
//! therefore appends each change of the ledger as a note, and a new master replays the notes that its saved
//! ledger lacks. A failover group has the ledger in its entries, and uses no notes.

use super::notes::LOSSES as QUEUE;
use crate::engine::broker::Broker;
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::broker::parts::catalog::losses::VersionedLosses;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::names::QueueOffset;
use crate::engine::store::Store;

/// Size in bytes at which a note ends.
const NOTE_LEN: u64 = 256 << 10;

/// Sends the changes of the ledger to the other copies, ahead of all records that are appended later.
/// After a failure, the next call tries again. Blocks.
pub fn replicate(broker: &Broker) -> Result<(), NotPut> {
    let losses = &broker.offsets.losses;
    let _noting = losses.noting.lock();
    if let Some(place) = broker.group.get() {
        if losses.take_unnoted() {
            place.changes.note_progress(|changed| changed.losses = true);
        }
        return Ok(());
    }
    if broker.settings().is_slave() {
        return Ok(());
    }
    let len = NOTE_LEN.min(broker.store.log_file_size() / 4) as usize;
    while let Some(note) = losses.take_note(len) {
        QUEUE.append(&broker.appender, &note.encode()).inspect_err(|_| losses.return_note(note))?;
    }
    Ok(())
}

/// Applies the notes that the ledger lacks. For a new master, and for a slave before it deletes a log
/// file. Blocks.
pub fn replay(broker: &Broker) {
    if broker.settings().enable_dleger_commit_log {
        return;
    }
    let losses = &broker.offsets.losses;
    let _noting = losses.noting.lock();
    let known = losses.version();
    let stored = QUEUE.offsets(&broker.store);
    let mut notes = Vec::new();
    for offset in (stored.start.0..stored.end.0).rev().map(QueueOffset) {
        match note_at(&broker.store, offset) {
            Some(note) if note.version <= known => break,
            Some(note) => notes.push(note),
            None => tracing::warn!(%offset, "a note of the ledger of losses is unreadable"),
        }
    }
    notes.reverse();
    losses.replay(notes);
}

fn note_at(store: &Store, offset: QueueOffset) -> Option<VersionedLosses> {
    VersionedLosses::decode(&QUEUE.body_at(store, offset)?).ok()
}
