//! What the broker needs from the store to keep its own state in line with the log.

use std::time::Duration;

use super::error::{Fault, IoContext};
use super::mending::Mender;
use super::{AppendStatus, Rescued, Store, StoreError};
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// Largest end of a queue that another broker may report. Its position in the files must not overflow.
const LARGEST_END: i64 = 1 << 56;

/// A queue, and the offset of its next message.
type QueueEnd = (TopicName, QueueId, QueueOffset);

impl Store {
    /// Finds and mends damage.
    pub(crate) fn mender(&self) -> &Mender {
        &self.mender
    }

    /// At most `max` bytes of the log from `at` on, for the repair of another copy, which checks them. Empty
    /// if the log does not contain `at`. Blocks.
    pub(crate) fn unchecked_bytes(
        &self,
        at: PhysicalOffset,
        max: usize,
    ) -> Result<Vec<u8>, StoreError> {
        let Some(file) = self.log.segments.find(at) else { return Ok(Vec::new()) };
        let there = self.log.written().min(file.end()).since(at);
        let mut bytes = vec![0; max.min(usize::try_from(there).unwrap_or(0))];
        file.file.read_at(&mut bytes, file.position(at)).or_io("read", &file.path)?;
        Ok(bytes)
    }

    /// Whether the log waits for a repair at `at`.
    pub(crate) fn is_damaged(&self, at: PhysicalOffset) -> bool {
        self.log.damaged.contains(at)
    }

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

    /// Whether the queue still has its first message, and that message counts as in memory.
    pub(crate) fn is_young(&self, topic: &str, queue: QueueId) -> bool {
        let first = QueueOffset(0);
        self.min_offset(topic, queue) <= first && !self.is_on_disk(topic, queue, first)
    }

    /// The queues that `topic` has in the store, whatever its settings say.
    pub(crate) fn queue_ids(&self, topic: &str) -> Vec<QueueId> {
        self.queues.ids_of(topic)
    }

    /// The first offset that a queue will have when the log begins at `log_min`. Blocks.
    pub(crate) fn min_offset_after(
        &self,
        topic: &str,
        id: QueueId,
        log_min: PhysicalOffset,
    ) -> Result<QueueOffset, StoreError> {
        let Some(queue) = self.find_queue(topic, id) else { return Ok(QueueOffset(0)) };
        let files = queue.files.lock();
        self.queues.files.first_held(&queue, files.first, log_min)
    }

    /// Blocks until the queues have all messages that are in the log now. Fails if dispatch is stuck.
    pub(super) fn await_queues(&self) -> Result<(), StoreError> {
        let is_done = !self.is_damaged(self.dispatched_to())
            && self.wait_for_dispatch(Duration::from_secs(60));
        if is_done { Ok(()) } else { Err(Fault::Rebuilding.reading(self.queues.files.root())) }
    }

    /// The end of each queue that has ever had a message.
    pub(crate) fn queue_ends(&self) -> Vec<QueueEnd> {
        let queues = self.queues.all().into_iter().filter(|queue| queue.max() > QueueOffset(0));
        queues.map(|queue| (queue.topic().clone(), queue.id(), queue.max())).collect()
    }

    /// Lets the queues whose messages this copy of the log has never had continue at their `ends`. The
    /// log must reach the point at which the ends were read. Blocks.
    pub(crate) fn continue_queues(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
        let is_behind = |(topic, id, end): &&QueueEnd| {
            self.max_offset(topic, *id) < *end && end.0 <= LARGEST_END && id.0 >= 0
        };
        let mut behind = ends.iter().filter(is_behind).peekable();
        if behind.peek().is_none() {
            return Ok(());
        }
        self.await_queues()?;
        for (topic, id, end) in behind {
            let queue = self.queues.get(topic, *id);
            if queue.max() < *end && queue.physical_end() <= self.log.min() {
                self.queues.files.continue_at(&queue, *end)?;
                self.queues.mark_unflushed(&queue);
            }
        }
        self.queues.flush()
    }

    /// Whether `topic` was deleted after the record at `offset` was stored.
    pub(crate) fn is_deleted(&self, topic: &str, offset: PhysicalOffset) -> bool {
        self.queues.deleted_topics.covers(topic, offset)
    }
}
