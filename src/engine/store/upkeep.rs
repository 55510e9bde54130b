//! What the broker needs from the store to keep its own state in line with the log.

use std::time::Duration;

use super::{AppendStatus, Rescued, Store};
use crate::engine::protocol::names::PhysicalOffset;

impl Store {
    /// The records that outlive their log files.
    pub(crate) fn rescued(&self) -> &Rescued {
        &self.rescued
    }

    /// Flushes the commit log on the calling thread. Returns whether all of it is on disk.
    pub(crate) fn flush_log(&self) -> bool {
        self.refusals.poisoned().is_none() && self.flusher.flush_log() == AppendStatus::Stored
    }

    /// Blocks until everything now in the log is dispatched, also what a group has yet to commit, or
    /// until `patience` has passed.
    pub(crate) fn wait_for_whole_log(&self, patience: Duration) -> bool {
        self.dispatched.wait_for(self.log.written(), patience)
    }

    /// The log offset of the oldest record that may still be delivered, also from a rescued file.
    pub(super) fn oldest_kept(&self) -> PhysicalOffset {
        self.rescued.names().into_iter().fold(self.log.min(), PhysicalOffset::min)
    }

    /// Whether `topic` was deleted after the record at `offset` was stored.
    pub(crate) fn is_deleted(&self, topic: &str, offset: PhysicalOffset) -> bool {
        self.queues.deleted_topics.covers(topic, offset)
    }
}
