//! Writes the messages of one cluster into another, and translates the offsets of groups.
//!
//! Each queue of the source gets a queue of its own in the target (`placement.rs`). A message and
//! its copies have one identity (`origin.rs`). `target_queue.rs` finds which messages the target
//! queue has, and where (`alignment.rs`). `writer.rs` sends the others, and `offsets.rs` moves the
//! groups. All state is in the target: in its messages, and in two kinds of state record
//! (`state_records.rs`).

pub(super) mod alignment;
pub mod catalog;
mod creation;
pub(crate) mod halves;
mod index;
pub(super) mod merge;
pub mod names;
pub mod offsets;
pub mod origin;
pub(super) mod placement;
pub mod retries;
pub(super) mod send;
pub mod state_records;
pub(super) mod target_queue;
pub(super) mod timers;
pub(super) mod writer;

use std::sync::atomic::{AtomicU64, Ordering};

/// How much of a job is done, for a progress bar.
#[derive(Debug, Default)]
pub struct Meter {
    done: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// Returns what is done, and the total.
    pub fn read(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }

    pub fn start(&self, total: u64) {
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, done: u64) {
        self.done.fetch_add(done, Ordering::Relaxed);
    }
}
