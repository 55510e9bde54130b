//! Puts entries on the disk of the leader before its witness learns of them.
//!
//! A leader that is alone flushes every entry, whatever `flushDiskType` says, and has recorded that in its
//! Raft log. After a power cut it therefore knows that it has lost nothing, and leads again by itself.

use std::io;
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::storage::Storage;
use crate::types::{LogId, Vote};
use rmq_store::FlushMode;

impl Storage {
    /// Returns an entry from `least` on that is on disk, if this member still leads with `vote`.
    pub(super) async fn flushed_entry(
        self: &Arc<Self>,
        vote: Vote,
        least: LogId,
        is_alone: bool,
    ) -> io::Result<LogId> {
        let (sender, result) = oneshot::channel();
        let storage = self.clone();
        self.flusher.run(Box::new(move || {
            let prepared = if is_alone { storage.begin_alone() } else { Ok(()) };
            drop(sender.send(prepared.and_then(|()| storage.flush_from(vote, least))));
        }));
        result.await.map_err(io::Error::other)?
    }

    /// Flushes the entries at least up to `least`, and returns the last flushed entry. Blocks.
    fn flush_from(&self, vote: Vote, least: LogId) -> io::Result<LogId> {
        let raft_log = self.raft_log.lock();
        let last = match raft_log.last() {
            Some(last) if raft_log.vote() == Some(vote) => last,
            _ => return Err(io::Error::other("this member no longer leads")),
        };
        if self.flush_mode(&raft_log) == FlushMode::Sync
            && let Some(flushed) = raft_log.confirmed().filter(|flushed| *flushed >= least)
        {
            return Ok(flushed);
        }

        let file = raft_log.last_file();
        drop(raft_log);
        self.flush_to(Some(last), file.as_deref())?;
        Ok(last)
    }

    /// Flushes both logs, and records that this member flushes every entry from now on. Blocks.
    fn begin_alone(&self) -> io::Result<()> {
        if self.raft_log.lock().is_alone() {
            return Ok(());
        }
        // Most of the work is done without the lock, for which heartbeats wait.
        self.log.flush()?;
        let mut raft_log = self.raft_log.lock();
        self.log.flush()?;
        raft_log.set_alone(true)
    }

    /// Returns to the configured flushes, without waiting for the disk.
    pub(super) fn end_alone(self: &Arc<Self>) {
        let storage = self.clone();
        self.flusher.run(Box::new(move || {
            if let Err(error) = storage.raft_log.lock().set_alone(false) {
                tracing::warn!(%error, "this member goes on flushing each entry");
            }
        }));
    }
}
