//! Connects journal and commit log with the Raft library: both together are its log.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;

use super::journal::Journal;
use super::local::{LocalLog, LocalSettings};
use super::types::{Change, Entry, LogId, MemberId, Types, Vote};
use crate::engine::store::{DiskFile, FlushMode};

/// Most bytes of the commit log that are sent with one request, unless a single piece is larger.
const MAX_BYTES: usize = 4 << 20;

/// Number of entries that are read at a time to apply them.
const STEP: u64 = 4096;

/// Pause after a failed write.
const RETRY: Duration = Duration::from_millis(200);

/// Journal and commit log of this member.
pub struct Storage {
    /// This member.
    pub member: MemberId,
    /// Vote and entries.
    pub journal: Mutex<Journal>,
    /// The commit log.
    pub log: Arc<dyn LocalLog>,
    /// The settings.
    pub settings: Arc<dyn LocalSettings>,
    /// The latest term in which this member was elected since its start.
    pub led: AtomicU64,
    /// Index of the last entry that was applied since the start.
    pub applied: AtomicU64,
    /// Set when this member stops, so that it no longer waits for its disk.
    pub closing: AtomicBool,
    /// When an entry counts as stored.
    pub flush: FlushMode,
    /// Runs flushes.
    pub flusher: Arc<dyn FlushWork>,
    /// Identifies the time since the machine was started.
    pub boot: String,
}

/// Runs work that waits for the disk.
pub trait FlushWork: Send + Sync + 'static {
    /// Runs `work` on another thread, after earlier work.
    fn run(&self, work: Box<dyn FnOnce() + Send>);
}

/// The handle that the Raft library gets.
#[derive(Clone)]
pub struct LogStore(pub Arc<Storage>);

impl Storage {
    /// Writes the bytes of an entry to the commit log, unless this member has proposed it, and adds
    /// the entry to the journal.
    fn append(&self, journal: &mut Journal, entry: &Entry) -> io::Result<()> {
        if let EntryPayload::Normal(Change::Piece(piece)) = &entry.payload
            && piece.start == journal.log_end()
        {
            if !piece.bytes.is_empty() {
                self.log.replicate(piece.start, &piece.bytes)?;
            } else if self.log.end() < piece.end() {
                // This member has stopped leading since it proposed the piece, and has cut it off.
                let payload = EntryPayload::Normal(Change::Nothing);
                return journal.append(&Entry { payload, ..entry.clone() });
            }
        }
        journal.append(entry)
    }

    /// Adds those of `entries` that are not in the journal yet. Returns the file with the last one.
    fn append_all(&self, entries: &[Entry]) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let mut journal = self.journal.lock();
        for entry in entries {
            if journal.last() < Some(entry.log_id()) {
                self.append(&mut journal, entry)?;
            }
        }
        Ok(journal.last_file())
    }

    /// Adds the bytes of pieces to entries that are sent to a follower. A piece whose file was
    /// deleted is sent without its bytes. A follower that lacks it refuses it, and gets a snapshot as
    /// soon as the entry is deleted too. An error here would stop the Raft library.
    fn with_bytes(&self, mut entries: Vec<Entry>) -> Vec<Entry> {
        for entry in &mut entries {
            if let EntryPayload::Normal(Change::Piece(piece)) = &mut entry.payload {
                piece.bytes = self.log.read(piece.start, piece.len).unwrap_or_default();
            }
        }
        entries
    }

    /// Whether the commit log has messages from before this member belonged to a group.
    pub fn has_older_messages(&self) -> bool {
        self.journal.lock().has_older_messages()
    }

    /// Notes that this member was elected in `term`.
    pub fn elected(&self, term: u64) {
        self.led.fetch_max(term, Ordering::AcqRel);
    }
}

fn plain_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.0.journal.lock().read(plain_range(&range), usize::MAX)
    }

    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        // After a restart, this can be all entries of several days.
        let next = |(storage, range): (Arc<Storage>, Range<u64>)| async move {
            let step = range.start..range.end.min(range.start.saturating_add(STEP));
            let read = storage.journal.lock().read(step, MAX_BYTES);
            let (entries, rest) = match read {
                Ok(entries) if entries.is_empty() => return None,
                Ok(entries) => {
                    let rest = range.start + entries.len() as u64..range.end;
                    (entries.into_iter().map(Ok).collect(), rest)
                }
                Err(error) => (vec![Err(error)], range.end..range.end),
            };
            Some((stream::iter(entries), (storage, rest)))
        };
        Box::pin(stream::unfold((self.0.clone(), plain_range(&range)), next).flatten())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let entries = self.0.journal.lock().read(start..end, MAX_BYTES)?;
        Ok(self.0.with_bytes(entries))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.journal.lock().vote())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let journal = self.0.journal.lock();
        Ok(LogState { last_purged_log_id: journal.removed(), last_log_id: journal.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.0.until_done("saving the vote", || self.0.journal.lock().save_vote(*vote)).await?;
        if vote.leader_id.voted_for != self.0.member || !vote.committed {
            self.0.log.follow(vote.leader_id.term);
        }
        Ok(())
    }

    /// Only committed pieces are deleted. After a restart, their entries are applied at once, so that a
    /// snapshot can replace them even if the majority needs a member that waits for this snapshot.
    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let (journal, start) = (self.0.journal.lock(), self.0.log.start());
        if start <= journal.removed_end() {
            return Ok(None);
        }
        let before = journal.last_before(start.plus(-1))?.map(|(id, _)| id).or(journal.removed());
        let last_piece = before.map_or(0, |id| id.index + 1);
        Ok(journal.read(last_piece..last_piece + 1, 0)?.first().map(RaftEntry::log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let file = self.0.until_done("storing entries", || self.0.append_all(&entries)).await?;
        if self.0.flush == FlushMode::Async {
            callback.io_completed(Ok(()));
            return Ok(());
        }
        let log = self.0.log.clone();
        self.0.flusher.run(Box::new(move || {
            let journal_flushed = || file.map_or(Ok(()), |file| file.sync_data());
            callback.io_completed(log.flush().and_then(|()| journal_flushed()));
        }));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let remove = || {
            let mut journal = self.0.journal.lock();
            journal.truncate_after(last)?;
            self.0.log.cut(journal.log_end())
        };
        self.0.until_done("removing entries", remove).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let remove = || {
            let mut journal = self.0.journal.lock();
            if journal.removed() >= Some(log_id) {
                return Ok(());
            }
            let end = journal.end_after(log_id.index)?;
            journal.remove_to(log_id, end)
        };
        self.0.until_done("removing old entries", remove).await
    }
}

impl Storage {
    /// Repeats `work` until it succeeds. After an error, the Raft library would stop for good, although
    /// the disk may only be full for a while. Meanwhile this member does not answer the others.
    async fn until_done<T>(
        &self,
        what: &str,
        mut work: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut is_told = false;
        loop {
            match work() {
                Err(error) if self.closing.load(Ordering::Acquire) => return Err(error),
                Err(error) if !is_told => {
                    tracing::error!(%error, what, "this member of the group waits for its disk");
                    is_told = true;
                }
                Err(_) => {}
                done => return done,
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}
