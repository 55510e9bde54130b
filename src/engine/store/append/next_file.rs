//! Creates the next commit log file in advance on a separate thread, so that the append thread does
//! not have to wait when a file is full.
//!
//! While the log grows, this thread also reserves the disk space of the whole next file. To allocate
//! space, a file system may have to read from a disk that is busy with flushes. On the append thread,
//! that takes long enough for waiting sends to be refused as busy.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::space::{FreeSpace, RESERVE_STEP};
use crate::error::StoreError;
use crate::log::CommitLog;
use crate::log::segments::Segment;
use rmq_protocol::names::PhysicalOffset;

/// Disk space for the next file is reserved in advance only if there is more than this many times
/// as much.
const AMPLE: u64 = 8;

/// The next commit log file.
pub struct NextFile {
    log: Arc<CommitLog>,
    space: Arc<FreeSpace>,
    inner: Mutex<Inner>,
    changed: Condvar,
}

#[derive(Default)]
struct Inner {
    wanted: Option<PhysicalOffset>,
    /// Whether the space of the whole `ready` file is to be reserved.
    wants_space: bool,
    making: bool,
    ready: Option<Arc<Segment>>,
    stop: bool,
}

impl NextFile {
    /// Creates files for `log`, as far as there is `space`.
    pub fn new(log: Arc<CommitLog>, space: Arc<FreeSpace>) -> Self {
        Self { log, space, inner: Mutex::default(), changed: Condvar::new() }
    }

    /// Returns the file that starts at `base`, and creates it if that has not happened in advance.
    /// Blocks while the file is being created.
    pub fn take(&self, base: PhysicalOffset) -> Result<Arc<Segment>, StoreError> {
        let mut inner = self.inner.lock();
        while inner.making || inner.wanted == Some(base) {
            if inner.stop {
                inner.wanted = None;
                break;
            }
            self.changed.wait(&mut inner);
        }
        if let Some(ready) = inner.ready.take_if(|ready| ready.base == base) {
            return Ok(ready);
        }
        drop(inner);
        self.log.segments.make(base)
    }

    /// Requests the file that starts at `base`, without blocking.
    pub fn request(&self, base: PhysicalOffset) {
        self.inner.lock().wanted = Some(base);
        self.changed.notify_all();
    }

    /// Requests disk space for the whole next file, without blocking.
    pub fn request_space(&self) {
        self.inner.lock().wants_space = true;
        self.changed.notify_all();
    }

    /// Creates requested files until [`NextFile::stop`] is called.
    pub fn run(&self) {
        let mut inner = self.inner.lock();
        while !inner.stop {
            inner.making = true;
            if let Some(base) = inner.wanted.take() {
                inner.ready = MutexGuard::unlocked(&mut inner, || self.make(base));
            } else if std::mem::take(&mut inner.wants_space)
                && let Some(ready) = inner.ready.clone()
            {
                MutexGuard::unlocked(&mut inner, || self.reserve(&ready, ready.len));
            } else {
                inner.making = false;
                self.changed.notify_all();
                self.changed.wait(&mut inner);
            }
        }
        inner.making = false;
        self.changed.notify_all();
    }

    fn make(&self, base: PhysicalOffset) -> Option<Arc<Segment>> {
        let made = self.log.segments.make(base);
        made.inspect(|segment| self.reserve(segment, RESERVE_STEP))
            .inspect_err(|error| tracing::warn!(%error, "making the next commit log file"))
            .ok()
    }

    /// Reserves the first `len` bytes of `segment`, if the disk has ample space.
    fn reserve(&self, segment: &Segment, len: u64) {
        if self.space.left_for_log(segment.dir()) / AMPLE > len {
            // Errors are ignored: the append thread reserves the space again when it needs it.
            let _ = segment.file.reserve(0, len.min(segment.len));
        }
    }

    /// Releases the disk space reserved for the next file: the queue units of written messages need
    /// it more.
    pub fn release_space(&self) {
        if let Some(ready) = &self.inner.lock().ready
            && let Err(error) = ready.file.zero(0, ready.len)
        {
            tracing::warn!(%error, path = %ready.path.display(), "releasing reserved disk space");
        }
    }

    /// Ends [`NextFile::run`].
    pub fn stop(&self) {
        self.inner.lock().stop = true;
        self.changed.notify_all();
    }

    /// Removes the file that was created in advance, because the log continues elsewhere. Waits while
    /// it is being created.
    pub fn forget(&self) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        inner.wanted = None;
        while inner.making {
            self.changed.wait(&mut inner);
        }
        drop(inner);
        self.discard()
    }

    /// Removes the file created in advance, if it was not used.
    pub fn discard(&self) -> Result<(), StoreError> {
        match self.inner.lock().ready.take() {
            Some(unused) => self.log.segments.remove(&unused),
            None => Ok(()),
        }
    }
}
