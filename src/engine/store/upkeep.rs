//! The methods of [`Store`] with which the broker keeps its own state consistent with the log.

use std::time::Duration;

use super::error::{IoContext, Unavailable};
use super::repairs::Repairer;
use super::{Rescued, Store, StoreError, UNIT_LEN, Unit};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// Largest end of a queue that another broker may report. Its position in the files must not overflow.
const LARGEST_END: i64 = 1 << 56;

/// A queue, and the offset of its next message.
pub(super) type QueueEnd = (TopicName, QueueId, QueueOffset);

impl Store {
    /// Finds and repairs damage.
    pub fn repairer(&self) -> &Repairer {
        &self.repairer
    }

    /// At most `max` bytes of the log from `at` on, for the repair of another copy, which checks them. Empty
    /// if the log does not contain `at`. Blocks.
    pub fn unchecked_bytes(&self, at: PhysicalOffset, max: usize) -> Result<Vec<u8>, StoreError> {
        let Some(file) = self.log.segments.find(at) else { return Ok(Vec::new()) };
        let there = self.log.written().min(file.end()).since(at);
        let mut bytes = vec![0; max.min(usize::try_from(there).unwrap_or(0))];
        file.file.read_at(&mut bytes, file.position(at)).or_io("read", &file.path)?;
        Ok(bytes)
    }

    /// Whether the log waits for a repair at `at`.
    pub fn is_damaged(&self, at: PhysicalOffset) -> bool {
        self.log.damaged.contains(at)
    }

    /// The records that outlive their log files.
    pub fn rescued(&self) -> &Rescued {
        &self.rescued
    }

    /// Flushes the commit log on the calling thread. Returns whether all of it is on disk.
    pub fn flush_log(&self) -> bool {
        self.flusher.flush_whole_log()
    }

    /// Blocks until everything now in the log is dispatched, including uncommitted records of a group, or
    /// until `timeout` has passed.
    pub fn wait_for_whole_log(&self, timeout: Duration) -> bool {
        self.dispatched.wait_for(self.log.written(), timeout)
    }

    /// The log offset of the oldest record that may still be delivered, also from a rescued file.
    pub(super) fn oldest_kept(&self) -> PhysicalOffset {
        self.rescued.names().into_iter().fold(self.log.min(), PhysicalOffset::min)
    }

    /// Whether cleaning has taken no message of `topic` from the queue, and the first one counts as in memory.
    /// A topic that was created again need not be in memory: the deletion has taken the offsets of its groups.
    pub fn is_young(&self, topic: &str, id: QueueId) -> bool {
        self.find_queue(topic, id).is_none_or(|queue| {
            queue.min() <= self.origin(topic, id)
                && (!self.is_on_disk(topic, id, queue.start()) || self.was_deleted(topic))
        })
    }

    /// Whether the disk is so full that files are deleted before they expire, or that sends are refused.
    pub fn is_short_of_room(&self) -> bool {
        self.space.is_full() || self.config.load().cleaning.is_short_of_room(self.space.most_used())
    }

    /// Number of readable messages in all queues of `topic`.
    pub fn messages_in(&self, topic: &str) -> i64 {
        self.queue_ids(topic)
            .into_iter()
            .map(|id| self.max_offset(topic, id).since(self.min_offset(topic, id)))
            .sum()
    }

    /// Bytes of the readable records of a queue. Those of a long queue are estimated from samples. Blocks.
    pub fn bytes_in(&self, topic: &str, id: QueueId) -> Result<i64, StoreError> {
        const SAMPLES: i64 = 4;
        const SAMPLE_UNITS: i64 = 64;
        let Some(queue) = self.find_queue(topic, id) else { return Ok(0) };
        let start = queue.start();
        let end = queue.max();
        let step = (end.since(start) / SAMPLES).max(SAMPLE_UNITS) as usize;
        let mut sample = [0; SAMPLE_UNITS as usize * UNIT_LEN];
        let mut units = 0;
        let mut bytes = 0;
        for at in (start.0..end.0).step_by(step).map(QueueOffset) {
            let len = self.queues.files.read(&queue, at, &mut sample)?;
            for unit in Unit::decode_all(&sample[..len]).filter(|unit| !unit.is_blank()) {
                units += 1;
                bytes += i64::from(unit.size);
            }
        }
        Ok(bytes.saturating_mul(end.since(start)) / units.max(1))
    }

    /// The queues that `topic` has in the store, whatever its settings say.
    pub fn queue_ids(&self, topic: &str) -> Vec<QueueId> {
        self.queues.ids_of(topic)
    }

    /// The first offset that a queue will have when the log begins at `log_min`. Blocks.
    pub fn min_offset_after(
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
        if is_done {
            Ok(())
        } else {
            Err(Unavailable::Rebuilding.reading(self.queues.files.root()))
        }
    }

    /// The end of each queue that has ever had a message.
    pub fn queue_ends(&self) -> Vec<QueueEnd> {
        let queues = self.queues.all().into_iter().filter(|queue| queue.max() > QueueOffset(0));
        queues.map(|queue| (queue.topic().clone(), queue.id(), queue.max())).collect()
    }

    /// Continues queues at their `ends` if this copy of the log has never had their messages. The
    /// log must reach the point at which the ends were read. Blocks.
    pub fn continue_queues(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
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
}
