//! Removes old units and files from the start of a consume queue, and old files of the
//! extension queue that belongs to it.
//!
//! The queue's first offset is increased before a file is removed. A reader that does not find the
//! file therefore also sees that the requested offset is below the first offset.

use super::unwritten::Unwritten;
use super::{Queue, QueueFiles, bytes, units};
use crate::engine::protocol::names::{PhysicalOffset, QueueOffset};
use crate::engine::store::error::{IoContext, StoreError};
use crate::engine::store::layout::Unit;

impl QueueFiles {
    /// Makes the queue start at the first record that the log still contains; `log_min` is the
    /// start of the log. Removes files without such records, but never the last file
    /// (`ConsumeQueue.deleteExpiredFile`). Returns the number of removed files, without those of
    /// the extension.
    pub fn clean(&self, queue: &Queue, log_min: PhysicalOffset) -> Result<usize, StoreError> {
        let mut range = queue.files.lock();
        if range.first == range.end {
            return Ok(0);
        }
        let mut min = queue.min();
        if !self.is_held(queue, min, range.first, log_min)? {
            min = self.first_held(queue, range.first, log_min)?;
            queue.set_min(min);
        }
        let mut removed = 0;
        // Never removes the last file, even if all of its units have expired.
        while range.first + self.file_size <= bytes(min) && range.first + self.file_size < range.end
        {
            let path = self.path(queue, range.first);
            self.disk.remove_file(&path).or_io("remove", &path)?;
            range.first += self.file_size;
            removed += 1;
            self.open.forget(queue.uid());
            if range.first + self.file_size <= bytes(min) {
                // Flushed before the next file is removed: a power cut must not leave a gap.
                self.sync_dir(queue)?;
            }
        }
        self.remove_old_extensions(queue)?;
        Ok(removed)
    }

    /// Empties a queue that has no readable message, and lets its next message have the offset `end`.
    pub fn continue_at(&self, queue: &Queue, end: QueueOffset) -> Result<(), StoreError> {
        if queue.max() > QueueOffset(0) {
            self.clear(queue)?;
        }
        let mut range = queue.files.lock();
        // On a slave, dispatch may have added the next message meanwhile.
        if range.first < range.end || !self.may_write(queue, &range) {
            return Ok(());
        }
        self.write_units(queue, &mut range, end.plus(-1), &Unit::BLANK.encode())?;
        queue.set_min(end);
        queue.publish(end, PhysicalOffset(0));
        Ok(())
    }

    /// Removes the extension files that end before the extension of the queue's first message
    /// (`ConsumeQueueExt.truncateByMinAddress`).
    pub(super) fn remove_old_extensions(&self, queue: &Queue) -> Result<(), StoreError> {
        let first = if self.ext.is_on() { self.unit_at(queue, queue.min())? } else { None };
        match first {
            Some(first) => self.ext.remove_before(queue, first.tags_code),
            None => Ok(()),
        }
    }

    /// Whether the log still contains the record of the unit at `min`, the current start of the
    /// queue.
    fn is_held(
        &self,
        queue: &Queue,
        min: QueueOffset,
        first: u64,
        log_min: PhysicalOffset,
    ) -> Result<bool, StoreError> {
        if min >= queue.max() || bytes(min) < first {
            return Ok(false);
        }
        let unit = self.unit_in(queue, bytes(min))?;
        Ok(!unit.is_blank() && unit.physical_offset >= log_min)
    }

    /// The first offset, from byte `first` on, whose record the log still contains. The end of the
    /// queue if there is none.
    fn first_held(
        &self,
        queue: &Queue,
        first: u64,
        log_min: PhysicalOffset,
    ) -> Result<QueueOffset, StoreError> {
        let (mut low, mut high) = (units(first).0, queue.max().0);
        while low < high {
            let middle = low + (high - low) / 2;
            let unit = self.unit_in(queue, bytes(QueueOffset(middle)))?;
            if !unit.is_blank() && unit.physical_offset >= log_min {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(QueueOffset(low))
    }

    /// Removes all files of a queue whose records are all before `log_min`
    /// (`DefaultMessageStore.cleanExpiredConsumerQueue`). The empty queue stays, and new messages
    /// continue its offsets. Returns whether the files were removed.
    pub fn remove_expired(
        &self,
        queue: &Queue,
        log_min: PhysicalOffset,
    ) -> Result<bool, StoreError> {
        let mut range = queue.files.lock();
        let (max, behind) = (queue.max(), bytes(queue.max()));
        if range.first == range.end || max.0 == 0 || queue.physical_end() > log_min {
            return Ok(false);
        }
        // Dispatch has written a unit that is not readable yet.
        if behind < range.end && self.unit_in(queue, behind)?.is_written() {
            return Ok(false);
        }
        queue.set_min(max);
        while range.first < range.end {
            let last = range.end - self.file_size;
            let path = self.path(queue, last);
            self.disk.remove_file(&path).or_io("remove", &path)?;
            range.end = last;
        }
        *range = Default::default();
        self.change_unwritten(queue, Unwritten::clear);
        self.open.forget(queue.uid());
        let dir = self.dir(queue);
        self.disk.remove_dir(&dir).or_io("remove", &dir)?;
        self.ext.clear(queue)?;
        Ok(true)
    }
}
