//! The journal: vote and entries of this member on disk.
//!
//! An entry is a record of fixed length, because nearly all entries describe a piece of the commit
//! log. So an index leads directly to its record. Settings and memberships follow the records in the
//! same file, so that one flush covers both. `state.json` contains the vote and the last removed entry,
//! and `applied` has a copy of the record of an applied entry.
//!
//! Invariants:
//! - The vote is on disk before [`Journal::save_vote`] returns.
//! - Removed entries are on disk as zeros before new entries replace them, so that no old entry can
//!   follow a new one after a power cut.

mod record;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use serde::{Deserialize, Serialize};

use self::record::{Kind, RECORD_LEN, Record};
use super::types::{Change, Entry, LogId, StoredMembership, Vote};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::store::{Disk, DiskFile};

/// Version of the layout of the files.
const FORMAT: u32 = 1;
/// Number of the newest records that are also kept in memory.
const KEPT_IN_MEMORY: usize = 4096;
/// Number of records that are read at a time when the journal is opened.
const READ_STEP: u64 = 16_384;

/// Content of `state.json`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    #[serde(default)]
    format: u32,
    vote: Option<Vote>,
    /// The last entry that was removed from the start of the journal.
    removed: Option<LogId>,
    /// End of the commit log after that entry.
    removed_end: PhysicalOffset,
    /// Membership after that entry.
    membership: StoredMembership,
    complete: Complete,
    /// Whether the commit log has messages from before the group, and none of the group yet.
    has_older_messages: bool,
    /// Whether a snapshot has replaced entries that were not applied, and no entry with all settings
    /// has followed yet.
    #[serde(default)]
    lacks_settings: bool,
}

/// Whether this member has everything that it ever confirmed to the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Complete {
    /// Not known: the disk is new, or the member has not caught up since it lost entries.
    #[default]
    Unknown,
    /// As long as the machine is not restarted. The text identifies its last start.
    InMemory(String),
    /// Yes: everything was flushed when the member stopped.
    OnDisk,
}

/// An open journal.
pub struct Journal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Number of records in a file.
    per_file: u64,
    /// The files by the index of their first record.
    files: BTreeMap<u64, Arc<dyn DiskFile>>,
    state: State,
    last: Option<LogId>,
    /// End of the commit log after the last entry.
    log_end: PhysicalOffset,
    /// The newest records, without gaps up to the last one.
    newest: VecDeque<Record>,
    memberships: Vec<StoredMembership>,
    /// An entry that was applied. All entries up to it are committed.
    applied: Option<Record>,
    applied_file: Arc<dyn DiskFile>,
}

impl Journal {
    /// Opens the journal in `dir`, or creates it. Files have `per_file` records.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, per_file: u64) -> io::Result<Self> {
        disk.create_dir(&dir)?;
        let state = match disk.read(&dir.join("state.json"))? {
            Some(bytes) => serde_json::from_slice(&bytes)?,
            None => State { format: FORMAT, ..State::default() },
        };
        if state.format != FORMAT {
            let (dir, found) = (dir.display(), state.format);
            let problem = format!("the journal in {dir} has format {found}, expected {FORMAT}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        let (applied_file, applied) = open_applied(&*disk, &dir)?;
        let mut files = BTreeMap::new();
        for entry in disk.list(&dir)? {
            if let Some(first) = entry.name.strip_prefix("entries-").and_then(|n| n.parse().ok()) {
                files.insert(first, disk.open(&dir.join(&entry.name))?);
            }
        }
        let (last, log_end) = (state.removed, state.removed_end);
        let memberships = vec![state.membership.clone()];
        let newest = VecDeque::new();
        let mut journal = Self {
            disk,
            dir,
            per_file,
            files,
            state,
            last,
            log_end,
            newest,
            memberships,
            applied,
            applied_file,
        };
        journal.load()?;
        // A power cut can spare records after a lost one, and a killed process has not flushed its own.
        journal.truncate_after(journal.last)?;
        Ok(journal)
    }

    /// Finds the last entry, and loads the newest records and all memberships.
    fn load(&mut self) -> io::Result<()> {
        let mut next = self.first_index();
        'files: while self.file_of(next).is_some() {
            let last_in_file = (next / self.per_file + 1) * self.per_file;
            while next < last_in_file {
                let records = self.records(next..last_in_file.min(next + READ_STEP))?;
                for record in &records {
                    let Some(record) = record.filter(|record| {
                        record.id.index == next
                            && self
                                .last
                                .is_none_or(|last| last.leader_id.term <= record.id.leader_id.term)
                    }) else {
                        break 'files;
                    };
                    let Some(entry) = self.entry(&record)? else { break 'files };
                    self.remember(&entry, record);
                    next += 1;
                }
            }
        }
        Ok(())
    }

    fn remember(&mut self, entry: &Entry, record: Record) {
        if let EntryPayload::Membership(membership) = &entry.payload {
            let membership = StoredMembership::new(Some(entry.log_id()), membership.clone());
            self.memberships.push(membership);
        }
        self.last = Some(record.id);
        self.log_end = record.end;
        self.newest.push_back(record);
        if self.newest.len() > KEPT_IN_MEMORY {
            self.newest.pop_front();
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
        Ok(bytes.chunks_exact(RECORD_LEN).map(Record::decode).collect())
    }

    /// The record with this index, which must be in the journal.
    fn record(&self, index: u64) -> io::Result<Record> {
        let in_memory = self.next_index() - self.newest.len() as u64;
        let record = match index.checked_sub(in_memory) {
            Some(place) => self.newest.get(usize::try_from(place).unwrap_or(usize::MAX)).copied(),
            None => self.records(index..index + 1)?.into_iter().flatten().next(),
        };
        record.ok_or_else(|| damaged(index))
    }

    /// The entry of `record`; `None` if its content is missing or damaged.
    fn entry(&self, record: &Record) -> io::Result<Option<Entry>> {
        let payload = match record.kind {
            Kind::Blank => EntryPayload::Blank,
            Kind::Piece => EntryPayload::Normal(Change::Piece(record.piece())),
            Kind::Nothing => EntryPayload::Normal(Change::Nothing),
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
                postcard::from_bytes(&content).map_err(io::Error::other)?
            }
        };
        Ok(Some(Entry { log_id: record.id, payload }))
    }

    /// Whether this entry is in the journal.
    pub fn contains(&self, id: Option<LogId>) -> io::Result<bool> {
        let Some(id) = id else { return Ok(true) };
        let found = self.read(id.index..id.index + 1, 0)?;
        Ok(found.first().is_some_and(|entry| entry.log_id() == id))
    }

    /// The last entry, or the last removed one if there is none.
    pub fn last(&self) -> Option<LogId> {
        self.last
    }

    /// The last entry that was removed from the start of the journal.
    pub fn removed(&self) -> Option<LogId> {
        self.state.removed
    }

    /// End of the commit log after that entry.
    pub fn removed_end(&self) -> PhysicalOffset {
        self.state.removed_end
    }

    /// End of the commit log after the last entry.
    pub fn log_end(&self) -> PhysicalOffset {
        self.log_end
    }

    /// The vote.
    pub fn vote(&self) -> Option<Vote> {
        self.state.vote
    }

    /// Saves the vote durably.
    pub fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        self.save(State { vote: Some(vote), ..self.state.clone() })
    }

    fn save(&mut self, state: State) -> io::Result<()> {
        let content = serde_json::to_vec_pretty(&state)?;
        let path = self.dir.join("state.json");
        self.disk.replace(&path, &self.dir.join("state.json.new"), &content)?;
        self.state = state;
        Ok(())
    }

    /// Whether the commit log has messages from before the group, and none of the group yet.
    pub fn has_older_messages(&self) -> bool {
        self.state.has_older_messages
    }

    /// Notes durably that the commit log has messages from before the group.
    pub fn set_older_messages(&mut self) -> io::Result<()> {
        if self.state.has_older_messages {
            return Ok(());
        }
        self.save(State { has_older_messages: true, ..self.state.clone() })
    }

    /// Whether this member may have missed changes of the settings.
    pub(super) fn lacks_settings(&self) -> bool {
        self.state.lacks_settings
    }

    /// Sets [`Journal::lacks_settings`] durably.
    pub(super) fn set_lacks_settings(&mut self, lacks_settings: bool) -> io::Result<()> {
        self.save(State { lacks_settings, ..self.state.clone() })
    }

    /// Whether this member has never belonged to a group.
    pub fn is_new(&self) -> io::Result<bool> {
        Ok(!self.disk.exists(&self.dir.join("state.json"))?)
    }

    /// The last entry that is known to be applied, and the end of the commit log after it.
    pub fn applied(&self) -> (Option<LogId>, PhysicalOffset) {
        match self.applied.filter(|applied| Some(applied.id) > self.state.removed) {
            Some(applied) => (Some(applied.id), applied.end),
            None => (self.state.removed, self.state.removed_end),
        }
    }

    /// Notes that all entries up to `last` are applied, without a flush: if the note is lost, entries
    /// are only applied again.
    pub fn set_applied(&mut self, last: LogId) -> io::Result<()> {
        if Some(last) <= self.applied().0 {
            return Ok(());
        }
        self.write_applied(Some(self.record(last.index)?))
    }

    fn write_applied(&mut self, applied: Option<Record>) -> io::Result<()> {
        let bytes = applied.map_or([0; RECORD_LEN], |record| record.encode());
        self.applied_file.write_at(&mut [IoSlice::new(&bytes)], 0)?;
        self.applied = applied;
        Ok(())
    }

    /// Whether this member has everything that it ever confirmed.
    pub fn complete(&self) -> &Complete {
        &self.state.complete
    }

    /// Sets [`Journal::complete`] durably.
    pub fn set_complete(&mut self, complete: Complete) -> io::Result<()> {
        if self.state.complete == complete {
            return Ok(());
        }
        self.save(State { complete, ..self.state.clone() })
    }

    /// Adds a membership whose entry this member gets no more.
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
        let (mut entries, mut total) = (Vec::new(), 0);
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
                total += match &entry.payload {
                    EntryPayload::Normal(Change::Piece(piece)) => piece.len as usize,
                    EntryPayload::Normal(Change::Settings(content)) => content.len(),
                    _ => 0,
                };
                if total > max_bytes && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
                at += 1;
            }
        }
        Ok(entries)
    }

    /// Appends an entry. A piece that does not begin at [`Journal::log_end`] is replaced by
    /// [`Change::Nothing`]. Not on disk before [`Journal::flush`].
    pub fn append(&mut self, entry: &Entry) -> io::Result<()> {
        let id = entry.log_id();
        let file = self.file_for(id.index)?;
        let content_end =
            match id.index.is_multiple_of(self.per_file) || id.index == self.first_index() {
                true => self.records_len(),
                false => self.record(id.index - 1)?.content_end,
            };
        let mut record =
            Record { id, end: self.log_end, content_end, len: 0, checksum: 0, kind: Kind::Blank };
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(Change::Piece(piece)) if piece.start == self.log_end => {
                let (len, checksum) = (piece.len, piece.checksum);
                record = Record { end: piece.end(), len, checksum, kind: Kind::Piece, ..record };
            }
            EntryPayload::Normal(Change::Piece(_) | Change::Nothing) => record.kind = Kind::Nothing,
            EntryPayload::Normal(Change::Settings(_)) | EntryPayload::Membership(_) => {
                let content = postcard::to_allocvec(&entry.payload).map_err(io::Error::other)?;
                file.write_at(&mut [IoSlice::new(&content)], content_end)?;
                record.len = u32::try_from(content.len()).map_err(io::Error::other)?;
                record.content_end += u64::from(record.len);
                (record.checksum, record.kind) = (crc32fast::hash(&content), Kind::Content);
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
        let path = self.dir.join(format!("entries-{first:020}"));
        let len = self.records_len();
        let file = self.disk.create(&path, &self.dir.join("entries.new"), len, true)?;
        // Entries must also fit on a disk that becomes full.
        file.reserve(0, len)?;
        self.files.insert(first, file.clone());
        Ok(file)
    }

    /// The file with the last entry, for a flush without a lock on the journal.
    pub fn last_file(&self) -> Option<Arc<dyn DiskFile>> {
        self.file_of(self.last?.index).cloned()
    }

    /// Removes all entries after `last`, durably.
    pub fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let next = last.map_or(0, |last| last.index + 1).max(self.first_index());
        let kept = (next > self.first_index()).then(|| self.record(next - 1)).transpose()?;
        if self.applied.is_some_and(|applied| applied.id.index >= next) {
            // Committed entries are lost, to a power cut or to a damaged file.
            self.set_complete(Complete::Unknown)?;
            self.write_applied(kept)?;
            self.applied_file.sync_data()?;
        }
        let first_kept = next - next % self.per_file;
        while let Some(file) = self.files.last_entry().filter(|file| *file.key() > first_kept) {
            let path = self.dir.join(format!("entries-{:020}", file.key()));
            self.disk.remove_file(&path)?;
            file.remove();
            self.disk.sync_dir(&self.dir)?;
        }
        if let Some(file) = self.file_of(next) {
            let at = next % self.per_file * RECORD_LEN as u64;
            file.zero(at, self.records_len() - at)?;
            // On a full disk, a later append reports the error.
            drop(file.reserve(at, self.records_len() - at));
            file.sync_data()?;
        }
        let removed = usize::try_from(self.next_index() - next).unwrap_or(usize::MAX);
        self.newest.truncate(self.newest.len().saturating_sub(removed));
        self.last = last.max(self.state.removed);
        self.memberships.retain(|membership| *membership.log_id() <= last);
        if self.memberships.is_empty() {
            self.memberships.push(self.state.membership.clone());
        }
        self.log_end = kept.map_or(self.state.removed_end, |kept| kept.end);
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
        self.save(State {
            removed,
            removed_end,
            membership: membership.clone(),
            has_older_messages: false,
            ..self.state.clone()
        })?;
        let gone: Vec<u64> = self
            .files
            .keys()
            .copied()
            .filter(|first| first + self.per_file <= last.index + 1)
            .collect();
        for first in gone {
            self.disk.remove_file(&self.dir.join(format!("entries-{first:020}")))?;
            self.files.remove(&first);
        }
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
        Ok(())
    }

    /// The newest entry after which the commit log ends at or before `offset`, and that end.
    pub fn last_before(
        &self,
        offset: PhysicalOffset,
    ) -> io::Result<Option<(LogId, PhysicalOffset)>> {
        let (mut low, mut high) = (self.first_index(), self.next_index());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.end_after(middle)? <= offset {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        let Some(index) = low.checked_sub(1).filter(|index| *index >= self.first_index()) else {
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

    /// Flushes all entries to disk.
    pub fn flush(&self) -> io::Result<()> {
        self.last_file().map_or(Ok(()), |file| file.sync_data())
    }
}

/// Opens or creates the file `applied`, and reads its record.
fn open_applied(disk: &dyn Disk, dir: &Path) -> io::Result<(Arc<dyn DiskFile>, Option<Record>)> {
    let path = dir.join("applied");
    match disk.read(&path)? {
        Some(bytes) => Ok((disk.open(&path)?, Record::decode(&bytes))),
        None => Ok((disk.create(&path, &dir.join("applied.new"), RECORD_LEN as u64, true)?, None)),
    }
}

fn damaged(index: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("entry {index} of the journal is damaged"))
}
