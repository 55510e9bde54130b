//! The file of the floor. The requests of all connections that are ready share one write.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::path::Path;
use std::task::Poll;

use bytes::Bytes;
use memmap2::Mmap;
use tokio::sync::Notify;

/// Length of the sparse file in bytes.
const CAPACITY: u64 = 64 << 30;

pub struct Log {
    file: File,
    map: Mmap,
    sync: bool,
    /// Requests that are not written yet, each with its number of messages.
    pending: RefCell<Vec<(Bytes, usize)>>,
    /// Position after the last pending request.
    end: Cell<usize>,
    /// Bytes and messages in the file.
    written: Cell<(usize, usize)>,
    pub grown: Notify,
}

impl Log {
    pub fn create(path: &Path, sync: bool) -> io::Result<Self> {
        let file = File::create_new(path)?;
        file.set_len(CAPACITY)?;
        // SAFETY: only this process writes the file, and it reads only bytes that no longer change.
        let map = unsafe { Mmap::map(&file)? };
        let (pending, end, written, grown) = Default::default();
        Ok(Self { file, map, sync, pending, end, written, grown })
    }

    pub fn messages(&self) -> usize {
        self.written.get().1
    }

    pub fn bytes(&self) -> &[u8] {
        &self.map[..self.written.get().0]
    }

    /// Returns the position of `bytes` when they are in the file.
    pub async fn append(&self, bytes: Bytes, messages: usize) -> io::Result<usize> {
        let position = self.end.replace(self.end.get() + bytes.len());
        self.pending.borrow_mut().push((bytes, messages));
        run_other_tasks().await;
        if self.written.get().0 <= position {
            self.write_pending()?;
        }
        Ok(position)
    }

    fn write_pending(&self) -> io::Result<()> {
        let mut pending = self.pending.borrow_mut();
        let mut slices: Vec<_> = pending.iter().map(|(bytes, _)| IoSlice::new(bytes)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            let len = (&self.file).write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, len);
        }
        if self.sync {
            self.file.sync_data()?;
        }
        let messages: usize = pending.drain(..).map(|(_, messages)| messages).sum();
        self.written.set((self.end.get(), self.messages() + messages));
        self.grown.notify_waiters();
        Ok(())
    }
}

/// Moves this task to the end of the run queue. Tokio's `yield_now` would add a system call.
async fn run_other_tasks() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
