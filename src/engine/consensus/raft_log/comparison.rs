//! Compares the Raft log with the logs of other members, and saves what such a comparison has shown.

use std::io;

use super::RaftLog;
use super::record::Kind;
use super::state::RaftLogState;
use crate::types::{Entry, LogId, piece_of};
use rmq_protocol::names::PhysicalOffset;

/// An entry with a piece, without its bytes.
pub(crate) struct StoredPiece {
    pub previous: Option<LogId>,
    pub entry: Entry,
}

impl RaftLog {
    /// Whether the Raft log has an entry of another term at the index of `id`.
    pub(crate) fn has_other_id(&self, id: LogId) -> io::Result<bool> {
        let is_inside = (self.first_index()..self.next_index()).contains(&id.index);
        Ok(is_inside && self.record(id.index)?.id != id)
    }

    /// Whether the Raft log has an entry with the id of `entry` that adds other bytes to the commit log.
    pub(crate) fn has_other_piece(&self, entry: &Entry) -> io::Result<bool> {
        if !self.contains(Some(entry.log_id))? {
            return Ok(false);
        }
        let stored = self.record(entry.log_id.index)?;
        let is_piece = matches!(stored.kind, Kind::Piece);
        let Some(theirs) = piece_of(entry) else { return Ok(is_piece) };
        let is_equal = stored.end == theirs.end()
            && stored.len == theirs.len
            && stored.checksum == theirs.checksum;
        Ok(!is_piece || !is_equal)
    }

    /// The entry of the membership before the latest one. A leader proposes a membership only after the
    /// previous one is committed.
    pub(crate) fn superseded_membership(&self) -> Option<LogId> {
        let [.., previous, latest] = &self.memberships[..] else { return None };
        // The membership of a snapshot says nothing about the entries that the snapshot replaces.
        if !self.contains(*latest.log_id()).unwrap_or(false) {
            return None;
        }
        *previous.log_id()
    }

    /// The piece that contains the byte before `end`; `None` if the Raft log has no such entry.
    pub(crate) fn piece_reaching(&self, end: PhysicalOffset) -> io::Result<Option<StoredPiece>> {
        if end <= self.removed_end() {
            return Ok(None);
        }
        let index = self.first_index_where(|record| record.end >= end)?;
        let Some(entry) = self.read(index..index + 1, 0)?.pop() else { return Ok(None) };
        let mut previous = self.removed();
        if index > self.first_index() {
            previous = Some(self.record(index - 1)?.id);
        }
        Ok(Some(StoredPiece { previous, entry }))
    }

    /// The last piece that is not after the entry `id`.
    pub(crate) fn last_piece_up_to(&self, id: LogId) -> io::Result<Option<StoredPiece>> {
        if !self.contains(Some(id))? {
            return Ok(None);
        }
        self.piece_reaching(self.end_after(id.index)?)
    }

    /// An entry that this member has heard of, and may have confirmed before its disk was restored.
    pub(crate) fn required_entry(&self) -> Option<LogId> {
        self.state.required_entry
    }

    /// Sets [`RaftLog::required_entry`] durably.
    pub(crate) fn set_required_entry(&mut self, required_entry: Option<LogId>) -> io::Result<()> {
        if required_entry == self.state.required_entry {
            return Ok(());
        }
        self.save(RaftLogState { required_entry, ..self.state.clone() })
    }

    /// Whether the group continues with another log, so that this member must never run again.
    pub(crate) fn has_diverged(&self) -> bool {
        self.state.has_diverged
    }

    /// Sets [`RaftLog::has_diverged`] durably.
    pub(crate) fn set_diverged(&mut self) -> io::Result<()> {
        self.save(RaftLogState { has_diverged: true, ..self.state.clone() })
    }
}
