//! Flushes the entries of the Raft log, also after a flush has failed.
//!
//! Linux reports a failed flush once, and does not write the same pages again unless they change. A later
//! flush would succeed without them. So the entries since the last good flush are first written again.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::RaftLog;
use super::record::{Kind, RECORD_LEN};
use crate::types::LogId;
use rmq_store::{DiskFile, FlushMode};

/// Which entries are on disk. The fields change only under the lock of the Raft log.
pub(super) struct Flushed {
    /// Index of the first entry that may not be on disk.
    end: AtomicU64,
    has_failed: AtomicBool,
}

impl Flushed {
    /// The state at a start. The last process may have ended because of a failed flush.
    pub fn unknown() -> Self {
        Self { end: 0.into(), has_failed: true.into() }
    }

    pub fn begin_after(&self, last: Option<LogId>) {
        self.end.store(last.map_or(0, |last| last.index + 1), Ordering::Relaxed);
    }

    /// Records that the entries from `index` on may not be on disk.
    pub fn lower_to(&self, index: u64) {
        self.end.fetch_min(index, Ordering::Relaxed);
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

/// A flush that runs without the lock of the Raft log, and for which nobody waits.
pub(crate) struct PeriodicFlush {
    file: Arc<dyn DiskFile>,
    /// The last entry that it covers.
    last: Option<LogId>,
    /// [`Flushed::end`] before this flush. Another flush can succeed while this one gets the error.
    end_before: u64,
}

impl PeriodicFlush {
    /// Blocks.
    pub(crate) fn run(self, raft_log: &Mutex<RaftLog>) -> io::Result<()> {
        let result = self.file.sync_data();
        let raft_log = raft_log.lock();
        if result.is_err() {
            raft_log.flushed.lower_to(self.end_before);
        }
        raft_log.record_flush(self.last, result)
    }
}

impl RaftLog {
    /// Flushes all entries to disk.
    pub fn flush(&self) -> io::Result<()> {
        let Some(file) = self.last_file() else { return Ok(()) };
        if self.flushed.has_failed() {
            self.rewrite_unflushed(&*file)?;
        }
        self.sync(&*file)?;
        self.flushed.has_failed.store(false, Ordering::Relaxed);
        self.flushed.begin_after(self.last);
        Ok(())
    }

    /// Prepares the flush of the file that `mode` does not flush with each entry.
    pub(crate) fn begin_periodic_flush(&self, mode: FlushMode) -> Option<PeriodicFlush> {
        let (file, last) = match mode {
            FlushMode::Sync => (self.confirmed.file.clone(), None),
            FlushMode::Async => (self.last_file()?, self.last),
        };
        Some(PeriodicFlush { file, last, end_before: self.flushed.end.load(Ordering::Relaxed) })
    }

    /// Records and returns the `result` of a flush that has begun when `last` was the last entry.
    pub(crate) fn record_flush(
        &self,
        last: Option<LogId>,
        result: io::Result<()>,
    ) -> io::Result<()> {
        result.inspect_err(|_| self.flushed.has_failed.store(true, Ordering::Relaxed))?;
        // Another leader may have removed the entry during its flush.
        if let Some(last) = last
            && !self.flushed.has_failed()
            && self.contains(Some(last))?
        {
            self.flushed.end.fetch_max(last.index + 1, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(super) fn sync(&self, file: &dyn DiskFile) -> io::Result<()> {
        self.record_flush(None, file.sync_data())
    }

    /// Writes the entries again that may not be on disk. `file` is the last one; earlier files were flushed
    /// before it began.
    fn rewrite_unflushed(&self, file: &dyn DiskFile) -> io::Result<()> {
        let last_index = self.next_index().saturating_sub(1);
        let first_in_file = (last_index - last_index % self.per_file).max(self.first_index());
        let first = self.flushed.end.load(Ordering::Relaxed).max(first_in_file);
        for index in first..self.next_index() {
            let record = self.record(index)?;
            let at = index % self.per_file * RECORD_LEN as u64;
            file.write_at(&mut [IoSlice::new(&record.encode())], at)?;
            if record.kind == Kind::Content {
                let mut content = vec![0; record.len as usize];
                let at = record.content_end - u64::from(record.len);
                file.read_at(&mut content, at)?;
                file.write_at(&mut [IoSlice::new(&content)], at)?;
            }
        }
        Ok(())
    }
}
