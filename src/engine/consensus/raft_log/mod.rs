//! [`RaftLog`] stores the vote and the entries of this member on disk.
//!
//! An entry is a record of fixed length, because nearly all entries describe a piece of the commit
//! log. So an index leads directly to its record. Settings and memberships follow the records in the
//! same file, so that one flush covers both. `state.json` contains the vote and the last removed entry,
//! and `applied` has a copy of the record of an applied entry.
//!
//! A second folder, whose name ends in `-marks`, has a copy of `state.json`, and the last entry that this
//! member has confirmed. So a member can detect lost entries, even if the whole first folder is gone.
//!
//! Invariants:
//! - The vote is on disk before [`RaftLog::save_vote`] returns.
//! - A loss is saved before the evidence for it is removed.
//! - Removed entries are on disk as zeros before new entries replace them, so that no old entry can
//!   follow a new one after a power cut.

mod comparison;
mod flushing;
mod identity;
mod mark;
mod opening;
mod record;
mod state;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;

use self::flushing::Flushed;
pub use self::identity::PairIdentity;
use self::mark::{DoubleMark, Mark};
use self::record::{Kind, RECORD_LEN, Record};
pub use self::state::Complete;
use self::state::{RaftLogState, StateFiles};
use super::format::{HasForm, PayloadForm};
use super::types::{Entry, EntryContent, LogId, StoredMembership, Vote, bytes_of};
use rmq_protocol::names::PhysicalOffset;
use rmq_store::{Disk, DiskFile, FlushMode};

/// Number of the newest records that are also kept in memory.
const KEPT_IN_MEMORY: usize = 4096;
/// Number of records that are read at a time when the Raft log is opened.
const READ_STEP: u64 = 16_384;

/// An open Raft log.
pub struct RaftLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Number of records in a file.
    per_file: u64,
    /// The files by the index of their first record.
    files: BTreeMap<u64, Arc<dyn DiskFile>>,
    state: RaftLogState,
    state_files: StateFiles,
    last: Option<LogId>,
    /// End of the commit log after the last entry.
    log_end: PhysicalOffset,
    /// The newest records, without gaps up to the last one.
    newest: VecDeque<Record>,
    memberships: Vec<StoredMembership>,
    /// The settings on disk contain the entries up to this one, even if the Raft log has lost them.
    /// Kept twice, because an old entry that is applied again sets consumer groups back.
    applied: DoubleMark,
    /// The others may rely on the entries up to this one. With `SYNC_FLUSH`, they are on disk.
    confirmed: Mark,
    /// The last entry that is known to be committed.
    pub(super) committed: Option<LogId>,
    /// Whether an entry with all settings was applied since the last snapshot, perhaps only in memory.
    pub(super) has_all_settings: bool,
    flushed: Flushed,
}

impl RaftLog {
    fn remember(&mut self, entry: &Entry, record: Record) {
        assert_eq!(record.id.index, self.next_index(), "the journal has no gaps");
        if let EntryPayload::Membership(membership) = &entry.payload {
            let membership = StoredMembership::new(Some(entry.log_id()), membership.clone());
            self.memberships.push(membership);
        }
        self.flushed.lower_to(record.id.index);
        self.last = Some(record.id);
        self.log_end = record.end;
        self.newest.push_back(record);
        if self.newest.len() > KEPT_IN_MEMORY {
            self.newest.pop_front();
        }
    }

    /// Checks the invariants that [`RaftLog::record`] and [`RaftLog::read`] need after entries were
    /// removed.
    fn assert_consistent(&self) {
        debug_assert!(
            self.first_index() + self.newest.len() as u64 <= self.next_index(),
            "removed entries are not kept in memory"
        );
        if let Some(newest) = self.newest.back() {
            debug_assert_eq!(newest.id.index + 1, self.next_index(), "the last entry is in memory");
            debug_assert_eq!(newest.end, self.log_end, "the log ends with the last entry");
        }
    }

    fn first_index(&self) -> u64 {
        self.state.removed.map_or(0, |removed| removed.index + 1)
    }

    fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// Number of bytes at the start of a file that are for records.
    fn records_len(&self) -> u64 {
        self.per_file * RECORD_LEN as u64
    }

    fn file_of(&self, index: u64) -> Option<&Arc<dyn DiskFile>> {
        self.files.get(&(index - index % self.per_file))
    }

    /// Reads the records of `range`, which must be in one file.
    fn records(&self, range: Range<u64>) -> io::Result<Vec<Option<Record>>> {
        let file = self.file_of(range.start).ok_or(io::ErrorKind::NotFound)?;
        let count = usize::try_from(range.end - range.start).unwrap_or(0);
        let mut bytes = vec![0; count * RECORD_LEN];
        file.read_at(&mut bytes, range.start % self.per_file * RECORD_LEN as u64)?;
        Ok(bytes.as_chunks::<RECORD_LEN>().0.iter().map(|record| Record::decode(record)).collect())
    }

    /// The record with this index, which must be in the Raft log.
    fn record(&self, index: u64) -> io::Result<Record> {
        if index >= self.next_index() {
            return Err(io::Error::other(format!("the journal has no entry {index}")));
        }
        let in_memory = self.next_index() - self.newest.len() as u64;
        let record = match index.checked_sub(in_memory) {
            Some(place) => self.newest.get(usize::try_from(place).unwrap_or(usize::MAX)).copied(),
            None => self.records(index..index + 1)?.into_iter().flatten().next(),
        };
        record.filter(|record| record.id.index == index).ok_or_else(|| damaged(index))
    }

    /// The entry of `record`; `None` if its content is missing or damaged.
    fn entry(&self, record: &Record) -> io::Result<Option<Entry>> {
        let payload = match record.kind {
            Kind::Blank => EntryPayload::Blank,
            Kind::Piece => EntryPayload::Normal(EntryContent::Piece(record.piece())),
            Kind::Nothing => EntryPayload::Normal(EntryContent::Nothing),
            Kind::Content => {
                let file = self.file_of(record.id.index).ok_or(io::ErrorKind::NotFound)?;
                if !(record.len.into()..=file.len()?).contains(&record.content_end) {
                    return Ok(None);
                }
                let mut content = vec![0; record.len as usize];
                file.read_at(&mut content, record.content_end - u64::from(record.len))?;
                if crc32fast::hash(&content) != record.checksum {
                    return Ok(None);
                }
                let form: PayloadForm = postcard::from_bytes(&content).map_err(io::Error::other)?;
                EntryPayload::from_form(form).map_err(io::Error::other)?
            }
        };
        Ok(Some(Entry { log_id: record.id, payload }))
    }

    /// Whether this entry is in the Raft log.
    pub fn contains(&self, id: Option<LogId>) -> io::Result<bool> {
        let Some(id) = id else { return Ok(true) };
        let is_inside = (self.first_index()..self.next_index()).contains(&id.index);
        Ok(is_inside && self.record(id.index)?.id == id)
    }

    /// The last entry, or the last removed one if there is none.
    pub fn last(&self) -> Option<LogId> {
        self.last
    }

    /// The last entry that was removed from the start of the Raft log.
    pub fn removed(&self) -> Option<LogId> {
        self.state.removed
    }

    /// End of the commit log after the entry [`RaftLog::removed`].
    pub fn removed_end(&self) -> PhysicalOffset {
        self.state.removed_end
    }

    /// End of the commit log after the last entry.
    pub fn log_end(&self) -> PhysicalOffset {
        self.log_end
    }

    /// The saved vote; `None` before the first vote.
    pub fn vote(&self) -> Option<Vote> {
        self.state.vote
    }

    /// Saves the vote durably.
    pub fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        self.save(RaftLogState { vote: Some(vote), ..self.state.clone() })
    }

    fn save(&mut self, state: RaftLogState) -> io::Result<()> {
        self.state_files.save(&state)?;
        self.state = state;
        Ok(())
    }

    /// Whether the commit log has messages from before the group, and none of the group yet.
    pub fn has_older_messages(&self) -> bool {
        self.state.has_older_messages
    }

    /// Records durably that the commit log has messages from before the group.
    pub fn set_older_messages(&mut self) -> io::Result<()> {
        if self.state.has_older_messages {
            return Ok(());
        }
        self.save(RaftLogState { has_older_messages: true, ..self.state.clone() })
    }

    /// `None` unless this member is in controller mode.
    pub fn pair(&self) -> Option<&PairIdentity> {
        self.state.pair.as_ref()
    }

    /// Saves `identity`. A member whose number is new to its group has voted in no term, and passes the
    /// current one as `term`: it then need not learn the term from all others.
    pub fn enrol(
        &mut self,
        identity: PairIdentity,
        term: Option<u64>,
        has_messages: bool,
    ) -> io::Result<()> {
        let mut state = self.state.clone();
        if self.is_new()? {
            state.has_older_messages = has_messages;
            state.vote = term.map(|term| Vote::new(term, identity.member));
        }
        self.save(RaftLogState { pair: Some(identity), ..state })
    }

    /// Replaces the identity of a member durably.
    pub fn save_pair(&mut self, identity: PairIdentity) -> io::Result<()> {
        self.save(RaftLogState { pair: Some(identity), ..self.state.clone() })
    }

    /// The latest terms that have entries, at most `most`, each with the offset in the commit log at
    /// which it begins. The oldest comes first.
    pub fn term_starts(&self, most: usize) -> io::Result<Vec<(u64, PhysicalOffset)>> {
        let mut starts = VecDeque::new();
        let mut end = self.next_index();
        while end > self.first_index() && starts.len() < most {
            let term = self.record(end - 1)?.id.leader_id.term;
            end = self.first_index_where(|record| record.id.leader_id.term >= term)?;
            let is_first = end == self.first_index();
            let start = if is_first { self.removed_end() } else { self.end_after(end - 1)? };
            starts.push_front((term, start));
        }
        Ok(starts.into())
    }

    /// Binary search for the first entry for which `holds` is true. `holds` must also be true for all
    /// later entries.
    fn first_index_where(&self, holds: impl Fn(&Record) -> bool) -> io::Result<u64> {
        let mut low = self.first_index();
        let mut high = self.next_index();
        while low < high {
            let middle = low + (high - low) / 2;
            if holds(&self.record(middle)?) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    /// Whether this member flushes all entries because it may be the only copy (`pair/flushing.rs`).
    pub fn is_alone(&self) -> bool {
        self.state.is_alone
    }

    /// Sets [`RaftLog::is_alone`] durably. Before it becomes true, the commit log must be flushed.
    pub(super) fn set_alone(&mut self, is_alone: bool) -> io::Result<()> {
        if is_alone == self.state.is_alone {
            return Ok(());
        }
        if is_alone {
            self.flush()?;
            self.confirmed.save(self.last.map(Record::blank))?;
        }
        self.save(RaftLogState { is_alone, ..self.state.clone() })
    }

    /// The last entry on which the others may rely.
    pub(super) fn confirmed(&self) -> Option<LogId> {
        self.confirmed.id()
    }

    /// Whether this member may have missed changes of the settings.
    pub(super) fn lacks_settings(&self) -> bool {
        self.state.lacks_settings && !self.has_all_settings
    }

    /// Records durably that the entries up to `last` will not be applied.
    pub(super) fn skip_settings_to(&mut self, last: LogId) -> io::Result<()> {
        // The first entry contains no settings.
        if last.index == 0 || self.has_settings_of(last) {
            return Ok(());
        }
        self.has_all_settings = false;
        self.save(RaftLogState { lacks_settings: true, ..self.state.clone() })
    }

    /// Whether the committed entry `id` was applied to the settings on disk.
    pub(super) fn has_settings_of(&self, id: LogId) -> bool {
        Some(id) <= self.applied.id()
    }

    /// Whether this member has never belonged to a group.
    pub fn is_new(&self) -> io::Result<bool> {
        Ok(self.state_files.is_new())
    }

    /// The last entry that is known to be applied, and the end of the commit log after it.
    pub fn applied(&self) -> (Option<LogId>, PhysicalOffset) {
        // If the mark cannot be verified, all entries are applied again.
        match self.applied.get().filter(|mark| self.contains(Some(mark.id)).unwrap_or(false)) {
            Some(applied) => (Some(applied.id), applied.end),
            None => (self.state.removed, self.state.removed_end),
        }
    }

    /// Records that all entries up to `last` are applied and their settings saved, without a flush: if the
    /// mark is lost, entries are only applied again.
    pub fn set_applied(&mut self, last: LogId) -> io::Result<()> {
        if self.state.lacks_settings && self.has_all_settings {
            self.save(RaftLogState { lacks_settings: false, ..self.state.clone() })?;
        }
        if Some(last) <= self.applied.id().max(self.state.removed) {
            return Ok(());
        }
        self.applied.set(self.record(last.index)?)
    }

    /// Records, without a flush, that this member is about to confirm the entries up to `last` to others.
    pub(super) fn confirm(&mut self, last: Option<LogId>) -> io::Result<()> {
        if self.flushed.has_failed() {
            self.flush()?;
        }
        // Another leader may have removed the entry during its flush.
        if last > self.confirmed.id() && self.contains(last)? {
            self.confirmed.set(last.map(Record::blank))
        } else {
            Ok(())
        }
    }

    /// Whether this member has everything that it ever confirmed.
    pub fn complete(&self) -> &Complete {
        if self.state.loss.is_some() { &Complete::Unknown } else { &self.state.complete }
    }

    /// Sets [`RaftLog::complete`] durably.
    pub fn set_complete(&mut self, complete: Complete) -> io::Result<()> {
        self.set_complete_with(complete, FlushMode::Async)
    }

    /// Like [`RaftLog::set_complete`], for a member that confirms further entries according to `flush`.
    pub(super) fn set_complete_with(
        &mut self,
        complete: Complete,
        flush: FlushMode,
    ) -> io::Result<()> {
        let is_flushed = flush == FlushMode::Sync;
        let mut state = RaftLogState { complete, is_flushed, ..self.state.clone() };
        if state.complete != Complete::Unknown {
            self.flush()?;
            self.confirmed.save(self.last.map(Record::blank))?;
            state.loss = None;
            state.is_vote_lost = false;
        }

        let is_current = self.state_files.is_new() || self.state_files.keeps_marks();
        if is_current && state == self.state { Ok(()) } else { self.save(state) }
    }

    /// The latest membership that this member has had, even if the Raft log has lost its entry.
    pub(super) fn latest_membership(&self) -> StoredMembership {
        if *self.state.latest_membership.log_id() > self.last {
            self.state.latest_membership.clone()
        } else {
            self.membership_at(self.last)
        }
    }

    /// Adds the membership of a snapshot, whose entry this member will not receive.
    pub fn know_membership(&mut self, membership: StoredMembership) {
        if self.memberships.iter().all(|known| known.log_id() < membership.log_id()) {
            self.memberships.push(membership);
        }
    }

    /// The membership that was in effect at the entry `at`.
    pub fn membership_at(&self, at: Option<LogId>) -> StoredMembership {
        let known = self.memberships.iter().rev();
        known.clone().find(|known| *known.log_id() <= at).cloned().unwrap_or_default()
    }

    /// Returns the entries of `range` that exist, without the bytes of their pieces. Returns fewer,
    /// but at least one, if pieces and settings have more than `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let range = range.start.max(self.first_index())..range.end.min(self.next_index());
        let mut entries = Vec::new();
        let mut total = 0;

        let in_memory = self.next_index() - self.newest.len() as u64;
        let mut at = range.start;
        while at < range.end {
            let records = if at < in_memory {
                let file_end = (at / self.per_file + 1) * self.per_file;
                self.records(at..file_end.min(range.end).min(in_memory).min(at + READ_STEP))?
            } else {
                let skipped = usize::try_from(at - in_memory).unwrap_or(usize::MAX);
                let count = usize::try_from(range.end - at).unwrap_or(0);
                self.newest.iter().skip(skipped).take(count).copied().map(Some).collect()
            };

            for record in records {
                let record = record.filter(|record| record.id.index == at);
                let entry = self.entry(&record.ok_or_else(|| damaged(at))?)?;
                let entry = entry.ok_or_else(|| damaged(at))?;
                total += bytes_of(&entry);
                if total > max_bytes && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
                at += 1;
            }
        }
        Ok(entries)
    }

    /// Appends an entry. A piece that does not begin at [`RaftLog::log_end`] is replaced by
    /// [`EntryContent::Nothing`]. Not on disk before [`RaftLog::flush`].
    pub fn append(&mut self, entry: &Entry) -> io::Result<()> {
        let id = entry.log_id();
        // A new membership is also saved in `state.json`, so that a member that loses its entries
        // still knows whom to ask.
        if let EntryPayload::Membership(membership) = &entry.payload
            && Some(id) > *self.state.latest_membership.log_id()
        {
            let latest_membership = StoredMembership::new(Some(id), membership.clone());
            self.save(RaftLogState { latest_membership, ..self.state.clone() })?;
        }

        // Content is appended after the records of the file, behind the content of the previous entry.
        let file = self.file_for(id.index)?;
        let content_end =
            if id.index.is_multiple_of(self.per_file) || id.index == self.first_index() {
                self.records_len()
            } else {
                self.record(id.index - 1)?.content_end
            };
        let mut record =
            Record { id, end: self.log_end, content_end, len: 0, checksum: 0, kind: Kind::Blank };
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(EntryContent::Piece(piece)) if piece.start == self.log_end => {
                let len = piece.len;
                let checksum = piece.checksum;
                record = Record { end: piece.end(), len, checksum, kind: Kind::Piece, ..record };
            }
            EntryPayload::Normal(EntryContent::Piece(_) | EntryContent::Nothing) => {
                record.kind = Kind::Nothing
            }
            EntryPayload::Normal(EntryContent::Settings(_)) | EntryPayload::Membership(_) => {
                let content =
                    postcard::to_vec(&entry.payload.to_form()).map_err(io::Error::other)?;
                file.write_at(&mut [IoSlice::new(&content)], content_end)?;
                record.len = u32::try_from(content.len()).map_err(io::Error::other)?;
                record.content_end += u64::from(record.len);
                record.checksum = crc32fast::hash(&content);
                record.kind = Kind::Content;
            }
        }

        let at = id.index % self.per_file * RECORD_LEN as u64;
        file.write_at(&mut [IoSlice::new(&record.encode())], at)?;
        self.remember(entry, record);
        Ok(())
    }

    /// The file for a new entry, created if necessary.
    fn file_for(&mut self, index: u64) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.file_of(index) {
            return Ok(file.clone());
        }
        // Later flushes only reach the new file.
        self.flush()?;
        let first = index - index % self.per_file;
        let path = self.dir.join(file_name(first));
        let len = self.records_len();
        let file = self.disk.create(&path, &self.dir.join("entries.new"), len, true)?;
        // Entries must also fit on a disk that becomes full.
        file.reserve(0, len)?;
        self.files.insert(first, file.clone());
        Ok(file)
    }

    /// The file with the last entry, for a flush without a lock on the Raft log.
    pub fn last_file(&self) -> Option<Arc<dyn DiskFile>> {
        self.file_of(self.last?.index).cloned()
    }

    /// Removes all entries after `last`, durably.
    pub fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let next = last.map_or(0, |last| last.index + 1).max(self.first_index());
        let kept = if next > self.first_index() { Some(self.record(next - 1)?) } else { None };

        // The mark is lowered first. A mark beyond the last entry would count as a loss after a crash.
        if self.confirmed.id().is_some_and(|confirmed| confirmed.index >= next) {
            self.confirmed.save(last.max(self.state.removed).map(Record::blank))?;
        }

        // Delete the later files, newest first, then zero the rest of the file with the entry `next`.
        let first_kept = next - next % self.per_file;
        while let Some(file) = self.files.last_entry().filter(|file| *file.key() > first_kept) {
            let path = self.dir.join(file_name(*file.key()));
            self.disk.remove_file(&path)?;
            self.disk.sync_dir(&self.dir)?;
            file.remove();
        }
        if let Some(file) = self.file_of(next) {
            let at = next % self.per_file * RECORD_LEN as u64;
            file.zero(at, self.records_len() - at)?;
            // On a full disk, a later append reports the error.
            drop(file.reserve(at, self.records_len() - at));
            self.sync(&**file)?;
        }

        // Update the state in memory.
        let removed = usize::try_from(self.next_index() - next).unwrap_or(usize::MAX);
        self.newest.truncate(self.newest.len().saturating_sub(removed));
        self.last = last.max(self.state.removed);
        self.memberships.retain(|membership| *membership.log_id() <= last);
        if self.memberships.is_empty() {
            self.memberships.push(self.state.membership.clone());
        }
        self.log_end = kept.map_or(self.state.removed_end, |kept| kept.end);
        self.assert_consistent();

        // The last entry can be in the file before.
        self.flush()
    }

    /// End of the commit log after the entry with this index.
    pub fn end_after(&self, index: u64) -> io::Result<PhysicalOffset> {
        Ok(self.record(index)?.end)
    }

    /// Removes the entries up to `last`, after which the commit log ends at `removed_end`. They need not
    /// exist.
    pub fn remove_to(&mut self, last: LogId, removed_end: PhysicalOffset) -> io::Result<()> {
        if self.state.removed >= Some(last) {
            return Ok(());
        }

        let membership = self.membership_at(Some(last));
        let is_all = last.index >= self.next_index();
        let removed = Some(last);
        self.save(RaftLogState {
            removed,
            removed_end,
            membership: membership.clone(),
            has_older_messages: false,
            ..self.state.clone()
        })?;

        if is_all {
            self.newest.clear();
            self.last = removed;
            self.log_end = removed_end;
        }
        let left = usize::try_from(self.next_index() - self.first_index()).unwrap_or(usize::MAX);
        while self.newest.len() > left {
            self.newest.pop_front();
        }
        self.memberships.retain(|membership| *membership.log_id() > removed);
        self.memberships.insert(0, membership);
        self.assert_consistent();

        // Files that remain after a failure are deleted by the next call.
        let per_file = self.per_file;
        while let Some(file) =
            self.files.first_entry().filter(|file| file.key() + per_file <= last.index + 1)
        {
            self.disk.remove_file(&self.dir.join(file_name(*file.key())))?;
            file.remove();
        }
        Ok(())
    }

    /// The newest entry after which the commit log ends at or before `offset`, and that end.
    pub fn last_before(
        &self,
        offset: PhysicalOffset,
    ) -> io::Result<Option<(LogId, PhysicalOffset)>> {
        let after = self.first_index_where(|record| record.end > offset)?;
        let Some(index) = after.checked_sub(1).filter(|index| *index >= self.first_index()) else {
            return Ok(None);
        };
        self.record(index).map(|record| Some((record.id, record.end)))
    }

    /// The last entry that can be removed now: it is not after `applied`, and its messages are before
    /// `start`, where the commit log begins. `None` if there is nothing to remove.
    pub(super) fn last_removable(
        &self,
        start: PhysicalOffset,
        applied: Option<LogId>,
    ) -> io::Result<Option<LogId>> {
        let deleted = self.last_before(start)?.map(|(last, _)| last);
        Ok(deleted.min(applied).filter(|last| Some(*last) > self.removed()))
    }
}

fn damaged(index: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("entry {index} of the journal is damaged"))
}

/// The name of the file that begins with the entry `first`.
fn file_name(first: u64) -> String {
    format!("entries-{first:020}")
}
