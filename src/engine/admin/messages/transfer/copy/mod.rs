//! Writes the messages of one cluster into another, and translates the offsets of groups.
//!
//! Each queue of the source gets a queue of its own in the target (`placement.rs`). Each copy names
//! its original in a property (`origin.rs`). The target is therefore the only state: a copy continues
//! after the last message that the target has (`writer.rs`), and the offset of a group moves only
//! over copies of messages that the group has consumed (`offsets.rs`).

pub(crate) mod catalog;
pub(crate) mod names;
pub(super) mod offsets;
pub(crate) mod origin;
pub(super) mod placement;
mod send;
pub(super) mod timers;
pub(super) mod writer;

use std::sync::atomic::{AtomicU64, Ordering};

/// How much of a job is done, for a progress bar.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    done: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// Returns what is done, and the total.
    pub(crate) fn read(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }

    pub(crate) fn start(&self, total: u64) {
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, done: u64) {
        self.done.fetch_add(done, Ordering::Relaxed);
    }
}
