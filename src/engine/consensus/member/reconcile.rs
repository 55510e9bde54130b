//! Compares Raft log and commit log at the start, and finds out whether the member may vote.

use std::io;

use crate::doubt::Doubt;
use crate::raft_log::{Complete, RaftLog};
use crate::storage::Storage;
use crate::types::{LogId, piece_of};
use rmq_store::FlushMode;

/// Reconciles both logs, and returns the doubt with which the member starts.
///
/// Removes the entries whose bytes are missing. Bytes without an entry are removed only if no entry is lost.
pub(super) fn run(storage: &Storage) -> io::Result<Doubt> {
    let mut raft_log = storage.raft_log.lock();
    if raft_log.is_new()? && storage.log.end() > storage.log.start() {
        raft_log.set_older_messages()?;
    }
    // After a restart of the machine, entries that were confirmed without a flush may be gone.
    raft_log.record_boot(&storage.boot)?;
    if !raft_log.has_older_messages() {
        fit_raft_log_to_log(storage, &mut raft_log)?;
    }

    // The member has every entry that it has confirmed, so it may vote at once.
    if *raft_log.complete() != Complete::Unknown {
        // The disk may be too full to set them aside.
        if let Err(error) = storage.trim_log(&raft_log) {
            tracing::warn!(%error, "bytes without an entry stay until others replace them");
        }
        save_complete(storage, &mut raft_log)?;
        return Ok(Doubt::None);
    }

    // The Raft library assumes that all entries are flushed.
    storage.log.flush()?;
    raft_log.set_complete(Complete::Unknown)?;
    if let Some(loss) = raft_log.loss() {
        tracing::error!(
            loss,
            "this member is damaged: it does not vote until it has caught up with the group"
        );
    } else if raft_log.vote().is_some() {
        tracing::warn!("this member may lack entries: it first catches up with the group");
    }
    Ok(if raft_log.is_vote_lost() { Doubt::LostVote } else { Doubt::MayLack })
}

/// Saves that this member has every entry that it has ever confirmed.
pub(super) fn save_complete(storage: &Storage, raft_log: &mut RaftLog) -> io::Result<()> {
    if storage.flush_mode(raft_log) == FlushMode::Sync {
        storage.log.flush()?;
    }
    raft_log.set_complete_with(Complete::InMemory(storage.boot.clone()), storage.flush)
}

/// Removes the entries whose pieces the commit log lacks. Records a loss if confirmed entries are
/// among them, or if the commit log has committed messages without entries.
fn fit_raft_log_to_log(storage: &Storage, raft_log: &mut RaftLog) -> io::Result<()> {
    let end = storage.log.end();
    let removed = raft_log.removed();
    if end < raft_log.removed_end() {
        raft_log.record_loss(format!("the commit log ends at {end}, before the journal begins"))?;
        if removed.is_some_and(|removed| removed.index == 0) {
            // Messages from before the group are only copied to a member without entries.
            return raft_log.begin_again();
        }
        raft_log.truncate_after(removed)?;
        return storage.log.restart_at(raft_log.removed_end());
    }

    let last = last_stored(storage, raft_log)?;
    if last != raft_log.last() {
        tracing::warn!(log_end = %end, last_entry = last.map(|id| id.index), "the commit log lacks the newest entries");
        raft_log.keep_up_to(last, "the commit log")?;
    }

    let known = raft_log.log_end();
    if known < storage.committed_end() {
        raft_log
            .record_loss(format!("the journal has lost the entries from log offset {known} on"))?;
    }
    Ok(())
}

/// The last entry up to which the commit log has all pieces. Damaged pieces that are committed stay,
/// and the store repairs them. Committed pieces are compared only where the store has no checksums of
/// its own.
fn last_stored(storage: &Storage, raft_log: &RaftLog) -> io::Result<Option<LogId>> {
    let committed = storage.committed_end().max(raft_log.applied().1).min(storage.log.end());
    let from = storage.log.unverified_from().map_or(committed, |from| from.min(committed));
    let mut last = raft_log.last_before(from)?.map(|(id, _)| id).or(raft_log.removed());
    while last != raft_log.last() {
        let next = last.map_or(0, |last| last.index + 1);
        for entry in raft_log.read(next..u64::MAX, 1 << 20)? {
            if let Some(piece) = piece_of(&entry)
                && storage
                    .log
                    .read(piece.start, piece.len)
                    .is_none_or(|stored| !piece.describes(&stored))
            {
                if piece.start.plus(piece.len.into()) > committed {
                    return Ok(last);
                }
                storage.log.suspect(piece.start, piece.len, piece.checksum);
            }
            last = Some(entry.log_id);
        }
    }
    Ok(last)
}
