//! Opens the Raft log, and distinguishes damage from the incomplete end that a crash leaves.
//!
//! The Raft log is whole if it has the entries of both marks, and only zeros follow its last entry.
//! Everything else is a *loss*: the member may have confirmed entries that it no longer has.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use super::flushing::Flushed;
use super::mark::{DoubleMark, Mark};
use super::record::{RECORD_LEN, Record};
use super::state::{Complete, FORMAT, RaftLogState, StateFiles};
use super::{READ_STEP, RaftLog};
use crate::types::{LogId, MemberId, StoredMembership, Vote};
use rmq_protocol::names::PhysicalOffset;
use rmq_store::durable_file::unless_bad_sector;
use rmq_store::{Disk, data_len};

impl RaftLog {
    /// Opens the Raft log in `dir`, or creates it. Files have `per_file` records.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, per_file: u64) -> io::Result<Self> {
        let mut marks = dir.clone();
        marks.as_mut_os_string().push("-marks");
        disk.create_dir(&dir)?;
        disk.create_dir(&marks)?;
        if let Some(parent) = dir.parent()
            && !parent.as_os_str().is_empty()
        {
            disk.sync_dir(parent)?;
        }

        let mut files = BTreeMap::new();
        for entry in disk.list(&dir)? {
            if let Some(first) = entry.name.strip_prefix("entries-").and_then(|n| n.parse().ok()) {
                files.insert(first, disk.open(&dir.join(&entry.name))?);
            }
        }

        let (state_files, state) = StateFiles::load(&disk, [&dir, &marks])?;
        let is_state_lost = state.is_none() && !(state_files.is_new() && files.is_empty());
        let state = state.unwrap_or(RaftLogState { format: FORMAT, ..RaftLogState::default() });
        let mut raft_log = Self {
            applied: DoubleMark::open(&*disk, &dir.join("applied"))?,
            confirmed: Mark::open(&*disk, &marks.join("confirmed"))?,
            last: state.removed,
            log_end: state.removed_end,
            memberships: vec![state.membership.clone()],
            newest: VecDeque::new(),
            committed: None,
            has_all_settings: false,
            flushed: Flushed::unknown(),
            disk,
            dir,
            per_file,
            files,
            state,
            state_files,
        };

        // A loss is saved before `keep_up_to` zeroes the damaged records.
        let damage = raft_log.load()?;
        raft_log.flushed.begin_after(raft_log.confirmed.id());
        if is_state_lost {
            raft_log.lose_vote("both copies of state.json are damaged or missing")?;
        } else if let Some(damage) = damage {
            raft_log.record_loss(damage)?;
        }
        // Zeroes everything after the last intact entry, and records a loss if a mark names a later
        // entry.
        raft_log.keep_up_to(raft_log.last, "the journal")?;
        raft_log.state.latest_membership = raft_log.latest_membership();

        if raft_log.state.complete == Complete::OnDisk {
            if raft_log.applied.id().is_none() {
                tracing::warn!(
                    "the mark of applied entries is damaged or missing: they are applied again"
                );
            } else if raft_log.applied.was_damaged {
                tracing::warn!("one copy of the mark of applied entries is damaged or missing");
            }
        }
        Ok(raft_log)
    }

    /// Loads the entries up to the first one that is missing or damaged. Returns a description of the
    /// damage.
    ///
    /// An incomplete last record counts as damage too. `record_loss` ignores it if this member has
    /// to catch up anyway.
    fn load(&mut self) -> io::Result<Option<String>> {
        while let Some(file) = self.file_of(self.next_index()).cloned() {
            if file.len()? < self.records_len() {
                self.record_loss("a file of the journal is truncated".to_owned())?;
                // Extends the file with zeros to its full length.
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
            // `data_len` leaves out trailing zeros. If only zeros follow, the Raft log ends here.
            if data_len(rest) > 0 {
                return Ok(Some(super::damaged(self.next_index()).to_string()));
            } else if !rest.is_empty() {
                break;
            }
        }

        let lacks_mark = self.state_files.keeps_marks() && self.confirmed.id().is_none();
        Ok(lacks_mark.then(|| "the mark of confirmed entries is damaged or missing".to_owned()))
    }

    /// Returns false unless `bytes` begin with the record of an intact entry that follows the last one.
    fn load_next(&mut self, bytes: &[u8]) -> io::Result<bool> {
        let follows =
            |next: &Record| next.id.index == self.next_index() && Some(next.id) > self.last;
        let Some(record) = Record::decode(bytes).filter(follows) else { return Ok(false) };
        let Some(entry) = unless_bad_sector(|| self.entry(&record))?.flatten() else {
            return Ok(false);
        };
        self.remember(&entry, record);
        Ok(true)
    }

    /// Removes the entries after `last`, which `place` lacks. That is a loss if a mark names one of them.
    pub(crate) fn keep_up_to(&mut self, last: Option<LogId>, place: &str) -> io::Result<()> {
        let confirmed = self.confirmed.id();
        let applied = self.applied.id();
        if confirmed.max(applied) > last
            || (confirmed > self.removed() && !self.contains(confirmed)?)
        {
            let first = last.map_or(0, |last| last.index + 1);
            self.record_loss(format!("{place} has lost confirmed entries from entry {first} on"))?;
        }
        self.truncate_after(last)
    }

    /// Removes all entries and the snapshot. The messages in the commit log then count as older than
    /// the group.
    pub(crate) fn begin_again(&mut self) -> io::Result<()> {
        self.truncate_after(self.removed())?;
        self.save(RaftLogState {
            removed: None,
            removed_end: PhysicalOffset::default(),
            membership: StoredMembership::default(),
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
    pub(crate) fn record_loss(&mut self, loss: String) -> io::Result<()> {
        if *self.complete() == Complete::Unknown {
            return Ok(());
        }
        self.save(RaftLogState { loss: Some(loss), ..self.state.clone() })
    }

    /// If the machine was restarted while entries were confirmed without a flush, some may be gone,
    /// and that is no damage.
    pub(crate) fn record_boot(&mut self, boot: &str) -> io::Result<()> {
        let was_flushed = self.state.is_flushed || self.state.is_alone;
        match &self.state.complete {
            Complete::InMemory(then) if then != boot && !was_flushed => self.save(RaftLogState {
                complete: Complete::Unknown,
                loss: None,
                ..self.state.clone()
            }),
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

    /// The member that the store belongs to. A store without one gets `member`, with the next save.
    pub fn owner_or(&mut self, member: MemberId) -> MemberId {
        *self.state.member.get_or_insert(member)
    }

    /// Whether this member may have voted in later terms than it knows.
    pub fn is_vote_lost(&self) -> bool {
        self.state.is_vote_lost || self.state.vote.is_none()
    }

    fn lose_vote(&mut self, loss: &str) -> io::Result<()> {
        let newest = self.last.max(self.confirmed.id()).max(self.applied.id());
        // No member has the number `MemberId::MAX`, so this is a vote for nobody.
        let vote = self.vote().or(newest.map(|id| Vote::new(id.leader_id.term, MemberId::MAX)));
        self.save(RaftLogState {
            vote,
            is_vote_lost: true,
            loss: Some(self.loss().unwrap_or(loss).to_owned()),
            ..self.state.clone()
        })
    }
}
