//! Flushes the consume queues and the index, and saves in the checkpoint how much of the log, the
//! queues and the index is flushed.

use std::sync::Arc;

use parking_lot::Mutex;

use super::checkpoint::Checkpoint;
use super::recover::RecoveryReport;
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::store::append::refusals::Refusals;
use crate::engine::store::dispatch::progress::DispatchProgress;
use crate::engine::store::error::StoreError;
use crate::engine::store::index::Index;
use crate::engine::store::log::CommitLog;
use crate::engine::store::queues::Queues;
use crate::engine::util::clock::TimestampMs;

/// Saves the checkpoint of an open store, after it has flushed what the checkpoint describes.
pub struct Checkpointer {
    pub checkpoint: Arc<Checkpoint>,
    pub queues: Arc<Queues>,
    pub index: Option<Arc<Index>>,
    pub dispatched: Arc<DispatchProgress>,
    pub refusals: Arc<Refusals>,
    /// Log bytes after which the index is flushed again.
    pub interval: i64,
    /// Locked during a flush, so that no caller relies on one that is still running.
    flushing: Mutex<()>,
}

impl Checkpointer {
    pub fn new(
        checkpoint: &Arc<Checkpoint>,
        queues: &Arc<Queues>,
        index: &Option<Arc<Index>>,
        dispatched: &Arc<DispatchProgress>,
        refusals: &Arc<Refusals>,
        interval: i64,
    ) -> Self {
        let (checkpoint, queues, index) = (checkpoint.clone(), queues.clone(), index.clone());
        let (dispatched, refusals) = (dispatched.clone(), refusals.clone());
        Self { checkpoint, queues, index, dispatched, refusals, interval, flushing: Mutex::new(()) }
    }

    /// Flushes queues and index, then saves the checkpoint. The newest index file is only flushed if
    /// the log has grown much, since its changes are spread over many pages. If a flush fails, the
    /// store refuses messages until it is restarted: the kernel may have dropped the data, and a
    /// later flush would succeed without it.
    pub fn flush_and_save(&self) -> Result<(), StoreError> {
        let _flushing = self.flushing.lock();
        if self.refusals.poisoned().is_some() {
            return Ok(());
        }
        // Read before the flush: all units up to there are already in the queues.
        let dispatched = (self.dispatched.to(), self.dispatched.timestamp());
        let flushed =
            flush_derived(&self.queues, self.index.as_deref(), dispatched, &self.checkpoint)
                .and_then(|()| self.flush_part(dispatched.0));
        if let Err(error) = flushed {
            if !error.is_failed_flush() {
                return Err(error);
            }
            let reason = error.to_string();
            self.refusals.poison(error);
            return Err(StoreError::Poisoned { reason });
        }
        self.checkpoint.save()
    }

    /// Flushes the newest index file if the log has grown by `interval` since the last time.
    fn flush_part(&self, dispatched: PhysicalOffset) -> Result<(), StoreError> {
        let Some(index) = &self.index else { return Ok(()) };
        let grown = dispatched.since(self.checkpoint.times().indexed.to);
        // A failed write would leave a gap before `dispatched`.
        if grown >= self.interval && !index.is_behind() {
            self.checkpoint.set_indexed(index.flush_part(dispatched)?);
        }
        Ok(())
    }
}

/// After recovery, before the store accepts messages: flushes what recovery wrote, and saves in the
/// checkpoint up to where the log is flushed.
pub fn save_recovered(
    log: &CommitLog,
    queues: &Queues,
    index: Option<&Index>,
    checkpoint: &Checkpoint,
    report: &RecoveryReport,
) -> Result<(), StoreError> {
    let (end, newest) = log.flush()?;
    checkpoint.set_log(end, newest);
    checkpoint.cut(end);
    if !report.clean || report.replayed_from.is_some() {
        queues.mark_all_unflushed();
        flush_derived(queues, index, (log.committed().min(end), report.newest), checkpoint)?;
    }
    let saved = checkpoint.saved();
    match checkpoint.save() {
        // The older offsets in the file are still valid, and a store on a full disk must open for
        // reading.
        Err(error) if saved.flushed_to.is_some() && saved.cut(end) == saved => {
            tracing::warn!(%error, "the checkpoint is not saved");
            Ok(())
        }
        saved => saved,
    }
}

/// Flushes queues and full index files, whose entries are complete for all records up to the offset
/// and the store time `dispatched`. Notes in `checkpoint` how far they are flushed.
fn flush_derived(
    queues: &Queues,
    index: Option<&Index>,
    dispatched: (PhysicalOffset, TimestampMs),
    checkpoint: &Checkpoint,
) -> Result<(), StoreError> {
    queues.flush()?;
    checkpoint.set_queues(dispatched.0, dispatched.1);
    if let Some(index) = index
        && let Some(reached) = index.flush_full()?
    {
        checkpoint.set_index(reached);
    }
    Ok(())
}
