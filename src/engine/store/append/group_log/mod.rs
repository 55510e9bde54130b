//! The commit log of a broker in a failover group. The group decides which records belong to the log,
//! and this module appends, truncates and commits accordingly.
//!
//! Invariants:
//! - Only one side writes at a time, under the lock of the writer: the append thread while this
//!   broker leads, and the group while another broker leads.
//! - Records are cut off only before they are committed, unless the group has lost them. Those that
//!   may have been acknowledged are set aside first.

pub mod uncommitted;

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use self::uncommitted::Uncommitted;
use super::flush::Flusher;
use super::group::{AppendStatus, RefusedReason};
use super::refusals::Refusals;
use super::writer::LogWriter;
use crate::disk::Disk;
use crate::dispatch::progress::DispatchProgress;
use crate::dispatch::waiting_rounds::WaitingRounds;
use crate::error::StoreError;
use crate::index::Index;
use crate::log::CommitLog;
use crate::log::cut::AtDamage;
use crate::log::scan::Scan;
use crate::queues::Queues;
use crate::recovery::checkpoint::Checkpoint;
use crate::recovery::set_aside::set_aside;
use rmq_protocol::message::record::{Record, RecordHead, is_message_magic};
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

/// Maximum size of a piece in bytes, unless a single record is longer.
const MAX_PIECE: usize = 1 << 20;

/// Why the group cannot change the log.
#[derive(Debug, thiserror::Error)]
pub enum GroupLogError {
    /// Writing failed.
    #[error("the commit log cannot be written: {0:?}")]
    NotWritten(AppendStatus),
    /// Removing data failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The piece does not begin at the end of the log, or it does not fit into the file.
    #[error(
        "a piece at {0} does not fit the commit log: mappedFileSizeCommitLog must be the same on all members"
    )]
    Misplaced(PhysicalOffset),
    /// A later term has begun.
    #[error("term {0} has ended")]
    OldTerm(u64),
}

/// The interface through which the failover group changes the commit log.
pub struct GroupLog {
    pub(crate) log: Arc<CommitLog>,
    pub(crate) writer: Arc<Mutex<LogWriter>>,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) uncommitted: Arc<Uncommitted>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) dispatch: Arc<WaitingRounds>,
    pub(crate) dispatched: Arc<DispatchProgress>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) index: Option<Arc<Index>>,
    pub(crate) checkpoint: Arc<Checkpoint>,
    pub(crate) disk: Arc<dyn Disk>,
    /// End of the bytes of the previous process, which may have acknowledged them just before it ended.
    pub(crate) inherited: Mutex<PhysicalOffset>,
    /// After a crash: the offset from which recovery may have computed checksums from unverified bytes.
    pub recovered_from: Option<PhysicalOffset>,
    /// The latest term. Locked before the writer.
    pub(crate) term: Mutex<u64>,
}

impl GroupLog {
    /// Calls `listener` with each piece that the append thread writes while this broker leads.
    pub fn on_written(&self, listener: impl Fn(Range<PhysicalOffset>) + Send + Sync + 'static) {
        self.uncommitted.on_written(Box::new(listener));
    }

    /// The offset after the last byte.
    pub fn end(&self) -> PhysicalOffset {
        self.log.written()
    }

    /// First offset that the log still contains.
    pub fn start(&self) -> PhysicalOffset {
        self.log.min()
    }

    /// End of the part of the log that consumers can see.
    pub fn committed(&self) -> PhysicalOffset {
        self.log.readable_end()
    }

    /// Why this broker would refuse messages as the leader.
    pub fn obstacle(&self) -> Option<RefusedReason> {
        /// How long a failure counts if no other append shows whether the disk has recovered.
        const REMEMBERED: Duration = Duration::from_secs(30);
        let has_failed = self.log.failed_append.lock().is_some_and(|at| at.elapsed() < REMEMBERED);
        match self.refusals.obstacle() {
            None if has_failed => Some(RefusedReason::Stuck),
            obstacle => obstacle,
        }
    }

    /// The bytes of the first piece of `range`: complete records in one file, at most [`MAX_PIECE`]
    /// unless a single record is longer.
    pub fn first_piece(&self, range: &Range<PhysicalOffset>) -> Option<Bytes> {
        let segments = &self.log.segments;
        let file_end = segments.base_of(range.start).plus(segments.file_size() as i64);
        let len = range.end.min(file_end).min(self.end()).since(range.start);
        let bytes = self.read(range.start, u32::try_from(len).ok()?)?;
        if bytes.len() <= MAX_PIECE {
            return Some(bytes);
        }

        // End the piece after the last complete record that fits.
        let mut end = 0;
        while let Some(head) = RecordHead::read(&bytes[end..]).filter(|h| is_message_magic(h.magic))
        {
            let next = end + usize::try_from(head.size).ok().filter(|len| *len > 0)?;
            if next > bytes.len() || (next > MAX_PIECE && end > 0) {
                break;
            }
            end = next;
        }
        // The rest of a file after its last record is a piece too.
        Some(if end == 0 { bytes } else { bytes.slice(..end) })
    }

    /// The bytes of a piece, committed or not; `None` if the log does not contain all of them.
    pub fn read(&self, at: PhysicalOffset, len: u32) -> Option<Bytes> {
        let end = at.plus(len.into());
        let len = usize::try_from(len).ok()?;
        self.log.checked_slice(self.end().min(end), at, len).filter(|bytes| bytes.len() == len)
    }

    /// Requests the repair of a piece that does not have the `checksum` of its entry.
    pub fn suspect(&self, start: PhysicalOffset, len: u32, checksum: u32) {
        let damaged = &self.log.damaged;
        let end = start.plus(len.into());
        if self.read(start, len).is_none_or(|bytes| crc32fast::hash(&bytes) == checksum) {
            return;
        }

        // A scan finds the damaged record, unless it has no checksum and its body is intact.
        let scanned = Scan::new(&self.log, end, true)
            .at_damage(AtDamage::Search)
            .run(start, &mut |_| Ok(true));
        if scanned.is_ok() && damaged.first_in(start..end).is_none() {
            damaged.pieces.lock().insert(start, (end, checksum));
            damaged.add(start..end, "the bytes do not match the journal of the group");
        }
    }

    /// Removes everything from `at` on, and appends `bytes` there. They must be in one file.
    pub fn replicate(&self, at: PhysicalOffset, bytes: &Bytes) -> Result<(), GroupLogError> {
        let mut writer = self.writer.lock();
        self.cut_with(&mut writer, at)?;
        let file = writer.file().map_err(GroupLogError::NotWritten)?;
        let end = at.plus(i64::try_from(bytes.len()).unwrap_or(i64::MAX));
        if writer.position() != at || end > file.end() {
            return Err(GroupLogError::Misplaced(at));
        }

        let parts = &mut [IoSlice::new(bytes)];
        writer.write(&file, at..end, parts).map_err(GroupLogError::NotWritten)?;
        let newest = newest_time(bytes).unwrap_or_else(|| self.log.last_store_timestamp());
        writer.advance(end, newest);
        Ok(())
    }

    /// Removes everything from `end` on.
    pub fn cut(&self, end: PhysicalOffset) -> Result<(), GroupLogError> {
        self.cut_with(&mut self.writer.lock(), end)
    }

    /// Truncates the log at `end`. If committed records are removed, also truncates the queues and the
    /// index.
    fn cut_with(
        &self,
        writer: &mut MutexGuard<'_, LogWriter>,
        end: PhysicalOffset,
    ) -> Result<(), GroupLogError> {
        if end < writer.position() {
            self.set_aside_from(end)?;
            tracing::warn!(from = %end, to = %writer.position(), "records that the group did not commit are removed");
            // The checkpoint changes first. Otherwise the next start would mistake the missing bytes
            // for damage.
            if end < self.log.committed() {
                self.forget_flushes(end)?;
            }
            writer.cut(end)?;
        }

        if end < self.log.committed() {
            // After a power cut, queues and index can have more than the log of the group.
            self.forget_flushes(end)?;
            self.queues.cut(end)?;
            if let Some(index) = &self.index
                && let Some(from) = index.cut(end)?.filter(|from| *from < end)
            {
                // The index removes whole files, so it must add the records before `end` again.
                index.fall_behind(from, end.plus(-1));
            }
            self.log.commit(end);
            self.dispatched.set(end, self.dispatched.timestamp());
        }
        Ok(())
    }

    /// Sets the bytes from `from` on aside, unless they were surely never acknowledged.
    fn set_aside_from(&self, from: PhysicalOffset) -> Result<(), StoreError> {
        let mut inherited = self.inherited.lock();
        let is_committed = from < self.committed();
        if (is_committed || from < *inherited)
            && let Some(folder) = set_aside(&*self.disk, &self.log, from)?
        {
            tracing::warn!(%from, is_committed, folder = %folder.display(), "records that the group does not have are set aside");
        }
        *inherited = from.min(*inherited);
        Ok(())
    }

    /// Removes the whole log with everything derived from it. The next piece begins at `start`, where
    /// a file begins.
    pub fn restart_at(&self, start: PhysicalOffset) -> Result<(), GroupLogError> {
        let mut writer = self.writer.lock();
        // The group has deleted the bytes before `start` as expired.
        self.set_aside_from(start)?;

        // The checkpoint and the derived files are reset before the log, so that none of them refers to
        // missing records after a crash.
        self.forget_flushes(PhysicalOffset(0))?;
        self.queues.cut(PhysicalOffset(0))?;
        if let Some(index) = &self.index {
            index.cut(PhysicalOffset(0))?;
        }

        writer.begin_at(start).map_err(GroupLogError::NotWritten)?;
        self.log.commit(start);
        self.dispatched.set(start, TimestampMs(0));
        Ok(())
    }

    /// Saves that nothing is flushed from `end` on.
    fn forget_flushes(&self, end: PhysicalOffset) -> Result<(), StoreError> {
        self.checkpoint.cut(end);
        self.checkpoint.save()
    }

    /// Flushes the log to disk. A failure makes the store refuse messages.
    pub fn flush(&self) -> Result<(), GroupLogError> {
        match self.flusher.flush_log() {
            // The system reports a failure only once, perhaps to the flush thread.
            _ if self.refusals.poisoned().is_some() => {
                Err(GroupLogError::NotWritten(AppendStatus::FlushFailed))
            }
            AppendStatus::Stored => Ok(()),
            status => Err(GroupLogError::NotWritten(status)),
        }
    }

    /// Makes everything before `end` visible to consumers, and acknowledges these messages to their
    /// producers.
    pub fn commit(&self, end: PhysicalOffset) {
        if end <= self.log.committed() {
            return;
        }
        self.log.commit(end);
        if !self.uncommitted.commit(end) {
            self.dispatch.start_scanning();
        }
    }

    /// Whether consumers can see everything that is committed.
    pub fn is_dispatched(&self) -> bool {
        self.dispatched.to() >= self.log.committed().min(self.end())
    }

    /// Accepts messages of clients in `term`. The whole log must be committed and dispatched.
    pub fn lead(&self, term: u64) -> Result<(), GroupLogError> {
        let mut latest = self.term.lock();
        if *latest > term {
            return Err(GroupLogError::OldTerm(term));
        }
        *latest = term;
        let _writer = self.writer.lock();
        self.queues.resume();
        self.refusals.set_replica(false);
        Ok(())
    }

    /// While `are_too_few`, refuses messages. Uncommitted messages get [`AppendStatus::NotCommitted`],
    /// although they may still be committed.
    pub fn set_too_few_copies(&self, are_too_few: bool) {
        let were_too_few = self.refusals.set_too_few_copies(are_too_few);
        if are_too_few && !were_too_few {
            // Waits for the current round of the append thread.
            drop(self.writer.lock());
            self.uncommitted.expire(Duration::ZERO);
        }
    }

    /// Refuses messages of clients from now on, and fails the uncommitted messages. `term` is
    /// the current term.
    pub fn follow(&self, term: u64) {
        let mut latest = self.term.lock();
        *latest = term.max(*latest);
        self.refusals.set_replica(true);
        // Waits for the current round of the append thread.
        drop(self.writer.lock());
        self.uncommitted.fail_all();
        if !self.is_dispatched() {
            // A part of a round was committed, and nobody else dispatches it.
            self.dispatch.start_scanning();
        }
    }
}

/// Store time of the last record in a piece.
fn newest_time(piece: &[u8]) -> Option<TimestampMs> {
    let mut rest = piece;
    let mut last = None;
    while let Some(head) = RecordHead::read(rest).filter(|head| is_message_magic(head.magic)) {
        let len = usize::try_from(head.size).ok().filter(|len| *len > 0)?;
        let Some((record, after)) = rest.split_at_checked(len) else { break };
        last = Some(record);
        rest = after;
    }
    Record::decode(last?).ok().map(|record| record.store_timestamp)
}
