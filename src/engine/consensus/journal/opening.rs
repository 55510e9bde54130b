//! Opens a journal, and tells damage from the end that a crash leaves.
//!
//! The journal is whole if it has the entries of both marks, and only zeros follow its last entry.
//! Everything else is a *loss*: the member may have confirmed entries that it no longer has.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use super::mark::{DoubleMark, Mark};
use super::record::{RECORD_LEN, Record};
use super::state::{Complete, FORMAT, State, StateFiles};
use super::{Journal, READ_STEP};
use crate::types::{LogId, MemberId, Vote};
use rmq_store::durable_file::unless_bad_sector;
use rmq_store::{Disk, data_len};

impl Journal {
    /// Opens the journal in `dir`, or creates it. Files have `per_file` records.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, per_file: u64) -> io::Result<Self> {
        let mut marks = dir.clone();
        marks.as_mut_os_string().push("-marks");
        disk.create_dir(&dir)?;
        disk.create_dir(&marks)?;
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        parent.map_or(Ok(()), |parent| disk.sync_dir(parent))?;
        let mut files = BTreeMap::new();
        for entry in disk.list(&dir)? {
            if let Some(first) = entry.name.strip_prefix("entries-").and_then(|n| n.parse().ok()) {
                files.insert(first, disk.open(&dir.join(&entry.name))?);
            }
        }
        let (state_files, state) = StateFiles::load(&disk, [&dir, &marks])?;
        let is_state_lost = state.is_none() && !(state_files.is_new() && files.is_empty());
        let state = state.unwrap_or(State { format: FORMAT, ..State::default() });
        let mut journal = Self {
            applied: DoubleMark::open(&*disk, &dir.join("applied"))?,
            confirmed: Mark::open(&*disk, &marks.join("confirmed"))?,
            last: state.removed,
            log_end: state.removed_end,
            memberships: vec![state.membership.clone()],
            newest: VecDeque::new(),
            committed: None,
            has_all_settings: false,
            // The last process may have ended because of a failed flush.
            must_rewrite: true.into(),
            disk,
            dir,
            per_file,
            files,
            state,
            state_files,
        };
        let damage = journal.load()?;
        if is_state_lost {
            journal.lose_vote("both copies of state.json are damaged or missing")?;
        } else if let Some(damage) = damage {
            journal.note_loss(damage)?;
        }
        journal.keep_up_to(journal.last, "the journal")?;
        journal.state.latest_membership = journal.latest_membership();
        if journal.state.complete == Complete::OnDisk {
            if journal.applied.id().is_none() {
                tracing::warn!(
                    "the mark of applied entries is damaged or missing: they are applied again"
                );
            } else if journal.applied.was_damaged {
                tracing::warn!("one copy of the mark of applied entries is damaged or missing");
            }
        }
        Ok(journal)
    }

    /// Loads the entries up to the first that is missing or damaged. Returns what is damaged.
    fn load(&mut self) -> io::Result<Option<String>> {
        while let Some(file) = self.file_of(self.next_index()).cloned() {
            if file.len()? < self.records_len() {
                self.note_loss("a file of the journal is truncated".to_owned())?;
                file.write_at(&mut [IoSlice::new(&[0])], self.records_len() - 1)?;
            }
            let place = self.next_index() % self.per_file;
            let mut bytes = vec![0; READ_STEP.min(self.per_file - place) as usize * RECORD_LEN];
            if unless_bad_sector(|| file.read_at(&mut bytes, place * RECORD_LEN as u64))?.is_none()
            {
                return Ok(Some(format!(
                    "the journal is unreadable from entry {}",
                    self.next_index()
                )));
            }
            let mut rest = &bytes[..];
            while self.load_next(rest)? {
                rest = &rest[RECORD_LEN..];
            }
            if data_len(rest) > 0 {
                return Ok(Some(super::damaged(self.next_index()).to_string()));
            } else if !rest.is_empty() {
                break;
            }
        }
        let lacks_mark = self.state_files.is_sealed() && self.confirmed.id().is_none();
        Ok(lacks_mark.then(|| "the mark of confirmed entries is damaged or missing".to_owned()))
    }

    /// Returns false unless `bytes` begin with the record of an intact entry that follows the last one.
    fn load_next(&mut self, bytes: &[u8]) -> io::Result<bool> {
        let follows =
            |next: &Record| next.id.index == self.next_index() && Some(next.id) > self.last;
        let Some(record) = Record::decode(bytes).filter(follows) else { return Ok(false) };
        let entry = unless_bad_sector(|| self.entry(&record))?.flatten();
        Ok(entry.map(|entry| self.remember(&entry, record)).is_some())
    }

    /// Removes the entries after `last`, which `place` lacks. That is a loss if a mark names one of them.
    pub(crate) fn keep_up_to(&mut self, last: Option<LogId>, place: &str) -> io::Result<()> {
        let confirmed = self.confirmed.id();
        let applied = self.applied.id();
        if confirmed.max(applied) > last
            || (confirmed > self.removed() && !self.contains(confirmed)?)
        {
            let first = last.map_or(0, |last| last.index + 1);
            self.note_loss(format!("{place} has lost confirmed entries from entry {first} on"))?;
        }
        self.truncate_after(last)
    }

    /// Removes all entries and the snapshot. What the commit log has counts as older than the group.
    pub(crate) fn begin_again(&mut self) -> io::Result<()> {
        self.truncate_after(self.removed())?;
        let (removed, removed_end, membership) = Default::default();
        self.save(State {
            removed,
            removed_end,
            membership,
            has_older_messages: true,
            ..self.state.clone()
        })?;
        self.truncate_after(None)
    }

    /// The damage from which this member has not recovered yet.
    pub(crate) fn loss(&self) -> Option<&str> {
        self.state.loss.as_deref()
    }

    /// Saves that confirmed entries may be gone, unless this member catches up anyway.
    pub(crate) fn note_loss(&mut self, loss: String) -> io::Result<()> {
        if *self.complete() == Complete::Unknown {
            return Ok(());
        }
        self.save(State { loss: Some(loss), ..self.state.clone() })
    }

    /// If the machine was restarted while entries were confirmed without a flush, some may be gone,
    /// and that is no damage.
    pub(crate) fn note_boot(&mut self, boot: &str) -> io::Result<()> {
        let was_flushed = self.state.is_flushed || self.state.is_alone;
        match &self.state.complete {
            Complete::InMemory(then) if then != boot && !was_flushed => {
                self.save(State { complete: Complete::Unknown, loss: None, ..self.state.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Compares `identity`, which is different for each copy of the files, with the saved one. The
    /// content of a copy does not reveal that the member has run since.
    pub fn note_identity(&mut self, identity: u64) -> io::Result<()> {
        match self.state.identity.replace(identity) {
            Some(saved) if saved != identity => {
                self.lose_vote("the store is a copy, and may be old")
            }
            _ => Ok(()),
        }
    }

    /// Whether this member may have voted in later terms than it knows.
    #[doc(hidden)]
    pub fn is_vote_lost(&self) -> bool {
        self.state.is_vote_lost || self.state.vote.is_none()
    }

    fn lose_vote(&mut self, loss: &str) -> io::Result<()> {
        // No member has this number.
        let newest = self.last.max(self.confirmed.id()).max(self.applied.id());
        let vote = self.vote().or(newest.map(|id| Vote::new(id.leader_id.term, MemberId::MAX)));
        self.save(State {
            vote,
            is_vote_lost: true,
            loss: Some(self.loss().unwrap_or(loss).to_owned()),
            ..self.state.clone()
        })
    }
}
