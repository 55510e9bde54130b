//! The in-memory state of one consume queue: its offsets and flags, without its files.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::unwritten::Unwritten;
use crate::layout;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// The handle of one consume queue, shared by all threads. Holds no open file.
pub struct Queue {
    topic: TopicName,
    id: QueueId,
    uid: u64,
    next: AtomicI64,
    max: AtomicI64,
    pub min: AtomicI64,
    /// The messages before this offset are purged. Changed while `files` is locked.
    pub(crate) purged: AtomicI64,
    physical_end: AtomicI64,
    pub flushed: AtomicI64,
    /// Units before this offset were written before the store was opened.
    cold_end: AtomicI64,
    /// Offsets before `cold_end` whose units a pull has loaded into the page cache.
    loaded: Mutex<Range<QueueOffset>>,
    round_place: AtomicU32,
    pub dirty: AtomicBool,
    pub retired: AtomicBool,
    /// Set when the offsets start at 0 again, because the master has created the topic again.
    pub has_restarted: AtomicBool,
    /// Locked by every thread that changes the queue's files or adds units.
    pub files: Mutex<FileRange>,
    /// The newest units. Locked only for a moment, after `files`.
    pub unwritten: Mutex<Unwritten>,
}

/// The range of the queue's files in bytes: start of the first one and end of the last one.
#[derive(Clone, Copy, Default)]
pub struct FileRange {
    pub first: u64,
    pub end: u64,
}

impl Queue {
    pub(crate) fn new(topic: TopicName, id: QueueId) -> Self {
        static UID: AtomicU64 = AtomicU64::new(0);
        // A topic whose name no folder can have never gets files.
        let retired = AtomicBool::new(!layout::is_folder_name(&topic));
        Self {
            retired,
            has_restarted: AtomicBool::new(false),
            topic,
            id,
            uid: UID.fetch_add(1, Ordering::Relaxed),
            next: AtomicI64::new(0),
            max: AtomicI64::new(0),
            min: AtomicI64::new(0),
            purged: AtomicI64::new(0),
            physical_end: AtomicI64::new(0),
            flushed: AtomicI64::new(0),
            cold_end: AtomicI64::new(0),
            loaded: Mutex::default(),
            round_place: AtomicU32::new(u32::MAX),
            dirty: AtomicBool::new(false),
            files: Mutex::new(FileRange::default()),
            unwritten: Mutex::default(),
        }
    }

    /// The topic.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// A number that is unique among all handles of this process.
    pub(crate) fn uid(&self) -> u64 {
        self.uid
    }

    /// The queue's id in its topic.
    pub fn id(&self) -> QueueId {
        self.id
    }

    /// Offset of the first message that still exists.
    pub fn min(&self) -> QueueOffset {
        QueueOffset(self.min.load(Ordering::Acquire))
    }

    /// Offset of the first message that readers get: [`Queue::min`], or a later one after a purge.
    pub fn start(&self) -> QueueOffset {
        self.min().max(self.purged_to())
    }

    pub fn purged_to(&self) -> QueueOffset {
        QueueOffset(self.purged.load(Ordering::Acquire)).min(self.max())
    }

    /// The offset after the last readable message.
    pub fn max(&self) -> QueueOffset {
        QueueOffset(self.max.load(Ordering::Acquire))
    }

    /// End of the newest record that has a unit in this queue.
    pub(crate) fn physical_end(&self) -> PhysicalOffset {
        PhysicalOffset(self.physical_end.load(Ordering::Acquire))
    }

    /// Assigns the next queue offset. Only for the append thread.
    pub(crate) fn take_next(&self) -> QueueOffset {
        let next = self.next.load(Ordering::Relaxed);
        self.next.store(next + 1, Ordering::Relaxed);
        QueueOffset(next)
    }

    /// Releases the queue offset assigned last. Only for the append thread.
    pub(crate) fn return_last(&self) {
        let next = self.next.load(Ordering::Relaxed);
        self.next.store(next - 1, Ordering::Relaxed);
    }

    /// Makes the next message follow the last unit. From now on, [`Queue::is_maybe_cold`] returns
    /// true for all existing units.
    pub(crate) fn resume_at_max(&self) {
        self.next.store(self.max().0, Ordering::Relaxed);
        self.cold_end.store(self.max().0, Ordering::Relaxed);
    }

    /// Whether reading the unit at `offset` may block on disk I/O.
    pub(crate) fn is_maybe_cold(&self, offset: QueueOffset) -> bool {
        offset < self.max()
            && offset.0 < self.cold_end.load(Ordering::Relaxed)
            && !self.loaded.lock().contains(&offset)
    }

    /// Records that the units at `offsets` are in the page cache. Replaces the previous range.
    pub(crate) fn set_loaded(&self, offsets: Range<QueueOffset>) {
        *self.loaded.lock() = offsets;
    }

    /// Index of the queue in the current dispatch round; `u32::MAX` if it is not part of it. Only
    /// for the dispatcher.
    pub(crate) fn round_place(&self) -> &AtomicU32 {
        &self.round_place
    }

    /// Marks the queue as unflushed. Returns whether it was flushed before.
    pub(crate) fn mark_dirty(&self) -> bool {
        !self.dirty.swap(true, Ordering::AcqRel)
    }

    /// Makes the units before `max` readable. `physical_end` is the end of the newest record.
    pub(crate) fn publish(&self, max: QueueOffset, physical_end: PhysicalOffset) {
        self.physical_end.store(physical_end.0, Ordering::Release);
        self.max.store(max.0, Ordering::Release);
    }

    /// Whether the topic was deleted, or has a name that no folder can have. Writes to such a queue
    /// do nothing.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Makes all later writes to the queue do nothing.
    pub(crate) fn set_retired(&self) {
        self.retired.store(true, Ordering::Release);
    }

    pub fn set_min(&self, min: QueueOffset) {
        self.min.store(min.0, Ordering::Release);
    }
}
