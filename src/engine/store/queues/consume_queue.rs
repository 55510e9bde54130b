//! Reads and writes the files of the consume queues. For each message of a queue, these files
//! contain one unit with the position of the message in the commit log (`store.md` 2.1).
//!
//! Consume queues are derived from the commit log. Unit `n` starts at byte `20 * n`, counted over
//! all files of the queue. Units before the offset `max` are readable; the newest ones may still be
//! in memory only (`consume_queue/unwritten.rs`). The offset
//! `next` is assigned to the next appended message. Recovery sets `max` and `next` at a start.
//! After that, only dispatch changes `max`, and only appends change `next`.

mod front;
pub mod queue;
mod removal;
mod rewrite;
mod unwritten;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use self::queue::{FileRange, Queue};
use self::removal::Removal;
use self::unwritten::Unwritten;
use super::extension::ExtFiles;
use super::scan::{Found, QueueScan};
use crate::disk::open_files::OpenFiles;
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StoreError};
use crate::layout;
use crate::layout::{ExtUnit, UNIT_LEN, Unit};
use rmq_protocol::names::{PhysicalOffset, QueueOffset};
use rmq_util::platform;

/// If at least this number of queues must be flushed, the whole file system is flushed instead.
/// This is faster: 32,000 single flushes take seconds.
const MANY_DIRTY: usize = 1024;
/// Maximum number of blank units that are written at once.
const BLANKS_AT_ONCE: usize = 4096;

/// The units of a queue are written when this many bytes of them are in memory.
const MAX_UNWRITTEN: usize = 4096;
/// Units are written at once when all queues together have this many bytes in memory.
const MAX_UNWRITTEN_IN_ALL: usize = 16 << 20;

/// The files of all queues.
pub struct QueueFiles {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    scratch: PathBuf,
    file_size: u64,
    open: OpenFiles,
    /// Folders that contain new files or folders whose names are not flushed yet.
    new_names: Mutex<BTreeSet<PathBuf>>,
    /// Bytes of all units that are only in memory.
    unwritten: AtomicUsize,
    /// The extensions of the queues.
    pub ext: ExtFiles,
    /// The topic whose folders are being removed.
    pub removal: Removal,
}

impl QueueFiles {
    /// Manages the files below the folder `root`. New files are created in the folder `scratch` and
    /// then moved to their place.
    pub fn new(
        disk: Arc<dyn Disk>,
        root: PathBuf,
        scratch: PathBuf,
        file_size: u64,
        max_open: usize,
        ext: ExtFiles,
    ) -> Self {
        let open = OpenFiles::new(max_open);
        let new_names = Mutex::default();
        let removal = Removal::default();
        let unwritten = AtomicUsize::new(0);
        Self { disk, root, scratch, file_size, open, new_names, unwritten, ext, removal }
    }

    /// The folder that contains all queues.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Folder of a topic.
    pub fn topic_dir(&self, topic: &str) -> PathBuf {
        platform::folder_for(&self.root, topic)
    }

    fn dir(&self, queue: &Queue) -> PathBuf {
        self.topic_dir(queue.topic()).join(queue.id().to_string())
    }

    fn path(&self, queue: &Queue, base: u64) -> PathBuf {
        self.dir(queue).join(layout::offset_file_name(base))
    }

    fn base_of(&self, byte: u64) -> u64 {
        byte - byte % self.file_size
    }

    /// Opens the files of `queue` with `scan`, and zeroes the bytes after its end. Returns the last unit.
    pub fn load(
        &self,
        queue: &Queue,
        scan: impl FnOnce(QueueScan<'_>) -> Result<Found, StoreError>,
    ) -> Result<Option<Unit>, StoreError> {
        let found = scan(QueueScan::new(&*self.disk, &self.dir(queue), self.file_size))?;
        *queue.files.lock() = FileRange { first: found.first, end: found.files_end };
        let Some(last) = found.last else {
            self.clear(queue)?;
            return Ok(None);
        };

        let physical_end = if last.is_blank() { PhysicalOffset(0) } else { last.end() };
        queue.publish(units(found.end), physical_end);
        queue.flushed.store(units(found.end).0, Ordering::Relaxed);
        queue.set_min(units(found.min));
        if found.leftovers {
            self.cut_files(queue, found.end)?;
        }
        Ok(Some(last))
    }

    fn file(&self, queue: &Queue, base: u64) -> Result<Arc<dyn DiskFile>, StoreError> {
        let open = || self.disk.open(&self.path(queue, base));
        self.open.get((queue.uid(), base), open).or_io("open", &self.path(queue, base))
    }

    /// Reads bytes that all belong to one file.
    fn read_bytes(&self, queue: &Queue, at: u64, out: &mut [u8]) -> Result<(), StoreError> {
        let in_file = queue.unwritten.lock().copy_to(at, out);
        if in_file == 0 {
            return Ok(());
        }
        let out = &mut out[..in_file];
        let base = self.base_of(at);
        let file = self.open.get((queue.uid(), base), || self.disk.open(&self.path(queue, base)));
        let result = file.and_then(|file| file.read_at(out, at - base));
        result.map_err(|source| StoreError::Io {
            what: "read",
            path: self.path(queue, base),
            source,
        })
    }

    fn unit_in(&self, queue: &Queue, byte: u64) -> Result<Unit, StoreError> {
        let mut bytes = [0; UNIT_LEN];
        self.read_bytes(queue, byte, &mut bytes)?;
        Ok(Unit::decode(&bytes))
    }

    /// Reads units from `offset` on into `out`, up to the end of the queue or of the file. Returns
    /// the number of bytes read.
    pub fn read(
        &self,
        queue: &Queue,
        offset: QueueOffset,
        out: &mut [u8],
    ) -> Result<usize, StoreError> {
        let at = bytes(offset);
        let end = bytes(queue.max());
        let in_file = self.base_of(at) + self.file_size - at;
        let len = (out.len() as u64).min(in_file).min(end.saturating_sub(at)) as usize;
        self.read_bytes(queue, at, &mut out[..len])?;
        Ok(len)
    }

    /// The unit at `offset`; `None` if it is not readable.
    pub fn unit_at(&self, queue: &Queue, offset: QueueOffset) -> Result<Option<Unit>, StoreError> {
        if offset < queue.min() || offset >= queue.max() {
            return Ok(None);
        }
        self.unit_in(queue, bytes(offset)).map(Some)
    }

    /// First offset of the file after the one that contains `offset`.
    pub fn next_file(&self, offset: QueueOffset) -> QueueOffset {
        units(self.base_of(bytes(offset)) + self.file_size)
    }

    /// Adds the units in `run`, the first one at `first`, and creates files as needed. The units
    /// are not readable until [`Queue::publish`]. Does nothing for a deleted queue.
    pub fn write(&self, queue: &Queue, first: QueueOffset, run: &[u8]) -> Result<(), StoreError> {
        // Held during the whole write, so that the topic cannot be deleted in the middle of it.
        let mut range = queue.files.lock();
        if !self.may_write(queue, &range) {
            return Ok(());
        }
        self.add_units(queue, &mut range, first, run)
    }

    /// Like [`QueueFiles::write`], but also writes extension units, each given with the index of
    /// its unit in `run`. If that fails, the units keep their tags codes.
    pub fn write_extended(
        &self,
        queue: &Queue,
        first: QueueOffset,
        run: &[u8],
        extensions: &[(usize, ExtUnit)],
    ) -> Result<(), StoreError> {
        let mut range = queue.files.lock();
        if !self.may_write(queue, &range) {
            return Ok(());
        }

        let last = if first.0 > 0 && bytes(first) > range.first && range.first < range.end {
            Some(self.unit_in(queue, bytes(first) - UNIT_LEN as u64)?)
        } else {
            None
        };
        let mut run = run.to_vec();
        if let Err(error) = self.ext.extend(queue, last, &mut run, extensions) {
            tracing::warn!(%error, topic = %queue.topic(), queue = %queue.id(), "units stay short");
        }
        self.add_units(queue, &mut range, first, &run)
    }

    /// Whether the queue still exists. Before its first file is created, waits until a deleted
    /// topic of the same name is completely removed.
    fn may_write(&self, queue: &Queue, range: &FileRange) -> bool {
        if range.first == range.end {
            self.removal.wait(queue);
        }
        !queue.is_retired()
    }

    /// Keeps `run` in memory if its file exists and the limits allow that. Otherwise writes it.
    fn add_units(
        &self,
        queue: &Queue,
        range: &mut FileRange,
        first: QueueOffset,
        run: &[u8],
    ) -> Result<(), StoreError> {
        let at = bytes(first);
        let len = run.len();
        let has_file = range.first < range.end && at + len as u64 <= range.end;
        if has_file && self.change_unwritten(queue, |unwritten| unwritten.add(at, run)) {
            let is_enough = queue.unwritten.lock().len() >= MAX_UNWRITTEN
                || self.unwritten.load(Ordering::Relaxed) >= MAX_UNWRITTEN_IN_ALL;
            return if is_enough { self.write_out(queue, range) } else { Ok(()) };
        }
        self.write_out(queue, range)?;
        self.write_units(queue, range, first, run)
    }

    fn change_unwritten<T>(&self, queue: &Queue, change: impl FnOnce(&mut Unwritten) -> T) -> T {
        let mut unwritten = queue.unwritten.lock();
        let before = unwritten.len();
        let result = change(&mut unwritten);
        self.unwritten.fetch_add(unwritten.len(), Ordering::Relaxed);
        self.unwritten.fetch_sub(before, Ordering::Relaxed);
        result
    }

    /// Writes the units that are only in memory. Meanwhile, they can be read there.
    fn write_out(&self, queue: &Queue, range: &mut FileRange) -> Result<(), StoreError> {
        let (at, run) = {
            let unwritten = queue.unwritten.lock();
            let (at, run) = unwritten.parts();
            (at, run.to_vec())
        };
        if !run.is_empty() {
            self.write_units(queue, range, units(at), &run)?;
            self.change_unwritten(queue, Unwritten::clear);
        }
        Ok(())
    }

    fn write_units(
        &self,
        queue: &Queue,
        range: &mut FileRange,
        first: QueueOffset,
        run: &[u8],
    ) -> Result<(), StoreError> {
        if range.first == range.end && first.0 > 0 {
            self.start_later(queue, range, first)?;
        }

        let mut at = bytes(first);
        let mut rest = run;
        while !rest.is_empty() {
            let base = self.base_of(at);
            let len = rest.len().min((base + self.file_size - at) as usize);
            let (part, behind) = rest.split_at(len);
            let file = self.file_for_write(queue, range, base)?;
            let mut parts = [std::io::IoSlice::new(part)];
            file.write_at(&mut parts, at - base).or_io("write", &self.path(queue, base))?;
            at += len as u64;
            rest = behind;
        }
        Ok(())
    }

    /// Moves the end of the queue back to `offset`, whose record starts at `physical_end`. The
    /// units after it stay in the files until they are overwritten. Returns `false` if the queue
    /// has no unit at `offset`.
    pub fn rewind(&self, queue: &Queue, offset: QueueOffset, physical_end: PhysicalOffset) -> bool {
        if bytes(offset) < queue.files.lock().first || offset >= queue.max() {
            return false;
        }
        self.change_unwritten(queue, |unwritten| unwritten.cut(bytes(offset)));
        queue.publish(offset, physical_end);
        queue.flushed.fetch_min(offset.0, Ordering::AcqRel);
        true
    }

    /// Creates the first file of a queue that does not start at offset 0, with blank units before
    /// the first message (`ConsumeQueue.putMessagePositionInfo`).
    fn start_later(
        &self,
        queue: &Queue,
        range: &mut FileRange,
        first: QueueOffset,
    ) -> Result<(), StoreError> {
        let base = self.base_of(bytes(first));
        range.first = base;
        range.end = base;
        let file = self.file_for_write(queue, range, base)?;
        let missing = (bytes(first) - base) as usize / UNIT_LEN;
        let blanks = Unit::BLANK.encode().repeat(missing.min(BLANKS_AT_ONCE));
        for done in (0..missing).step_by(BLANKS_AT_ONCE) {
            let len = (missing - done).min(BLANKS_AT_ONCE) * UNIT_LEN;
            let mut parts = [std::io::IoSlice::new(&blanks[..len])];
            let at = (done * UNIT_LEN) as u64;
            file.write_at(&mut parts, at).or_io("write", &self.path(queue, base))?;
        }
        queue.set_min(first);
        Ok(())
    }

    /// Returns the file that starts at byte `base`. Restores it if it is in `range` but missing.
    /// Creates it if it is after `range`, and extends `range`.
    fn file_for_write(
        &self,
        queue: &Queue,
        range: &mut FileRange,
        base: u64,
    ) -> Result<Arc<dyn DiskFile>, StoreError> {
        if base < range.end {
            return match self.file(queue, base) {
                Err(error) if error.is_damaged_file() => self.restored_file(queue, base),
                file => file,
            };
        }

        let path = self.path(queue, base);
        let dir = self.dir(queue);
        self.disk.create_dir(&dir).or_io("create", &dir)?;
        let name = format!("queue-{}-{base}{}", queue.uid(), layout::UNFINISHED);
        let scratch = self.scratch.join(name);
        // Not flushed: the file system's journal persists the file size before the name, and after
        // a power cut the units are restored from the log.
        let create = || self.disk.create(&path, &scratch, self.file_size, false);
        let file = self.open.get((queue.uid(), base), create).or_io("create", &path)?;
        self.record_new_names(queue, range.first == range.end);
        range.end = base + self.file_size;
        Ok(file)
    }

    fn record_new_names(&self, queue: &Queue, is_first: bool) {
        let mut new_names = self.new_names.lock();
        new_names.insert(self.dir(queue));
        if is_first {
            new_names.extend([self.root.clone(), self.topic_dir(queue.topic())]);
        }
    }

    /// Marks the whole queue as unflushed.
    pub fn mark_unflushed(&self, queue: &Queue) {
        queue.flushed.store(0, Ordering::Release);
        self.record_new_names(queue, true);
    }

    /// Flushes the names of new files and folders to disk.
    pub fn flush_names(&self) -> Result<(), StoreError> {
        let dirs = std::mem::take(&mut *self.new_names.lock());
        for dir in &dirs {
            match self.disk.sync_dir(dir) {
                // The topic was deleted.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Ok(()) => {}
                Err(error) => {
                    // The next call flushes all these folders again.
                    self.new_names.lock().extend(dirs.clone());
                    return Err(error).or_io("flush", dir);
                }
            }
        }
        Ok(())
    }

    /// Removes the units whose records are at or after `log_end`.
    pub fn cut(&self, queue: &Queue, log_end: PhysicalOffset) -> Result<(), StoreError> {
        if queue.physical_end() <= log_end {
            return Ok(());
        }
        let end =
            self.first_where(queue, |unit| !unit.is_blank() && unit.physical_offset >= log_end)?;
        self.cut_at(queue, end)
    }

    /// Removes all units from `end` on.
    pub fn cut_at(&self, queue: &Queue, end: QueueOffset) -> Result<(), StoreError> {
        let first = units(queue.files.lock().first);
        let last = if end > first {
            Some(self.unit_in(queue, bytes(end) - UNIT_LEN as u64)?)
        } else {
            None
        };
        let last = last.filter(|unit| !unit.is_blank());

        self.cut_files(queue, bytes(end))?;
        match last {
            Some(last) => queue.publish(end, last.end()),
            None => self.clear(queue)?,
        }
        queue.flushed.fetch_min(queue.max().0, Ordering::AcqRel);
        queue.min.fetch_min(queue.max().0, Ordering::AcqRel);
        queue.purged.fetch_min(queue.max().0, Ordering::AcqRel);
        Ok(())
    }

    /// Removes all files. The queue restarts at offset 0.
    pub fn clear(&self, queue: &Queue) -> Result<(), StoreError> {
        let mut range = queue.files.lock();
        while range.end > range.first {
            let path = self.path(queue, range.end - self.file_size);
            self.disk.remove_file(&path).or_io("remove", &path)?;
            range.end -= self.file_size;
        }
        if range.end > 0 {
            self.sync_dir(queue)?;
        }

        *range = FileRange::default();
        self.change_unwritten(queue, Unwritten::clear);
        self.open.forget(queue.uid());
        queue.purged.store(0, Ordering::Release);
        queue.set_min(QueueOffset(0));
        queue.publish(QueueOffset(0), PhysicalOffset(0));
        self.ext.clear(queue)
    }

    fn sync_dir(&self, queue: &Queue) -> Result<(), StoreError> {
        let dir = self.dir(queue);
        self.disk.sync_dir(&dir).or_io("flush", &dir)
    }

    /// Removes the files after byte `end` and zeroes the rest of the file that contains it. Flushes
    /// both, so that old units do not reappear after a power cut.
    fn cut_files(&self, queue: &Queue, end: u64) -> Result<(), StoreError> {
        let mut range = queue.files.lock();
        self.change_unwritten(queue, |unwritten| unwritten.cut(end));
        while range.end > range.first && range.end - self.file_size > end {
            let path = self.path(queue, range.end - self.file_size);
            self.disk.remove_file(&path).or_io("remove", &path)?;
            range.end -= self.file_size;
        }
        self.open.forget(queue.uid());

        if end < range.end {
            let base = self.base_of(end);
            let file = self.file(queue, base)?;
            let path = self.path(queue, base);
            file.zero(end - base, base + self.file_size - end).or_io("zero the end of", &path)?;
            file.sync_data().or_io("flush", &path)?;
        }
        self.sync_dir(queue)
    }

    /// Finds the first unit with `property` by binary search over all files; returns the end of the
    /// queue if there is none. All units after the first match must match too.
    pub fn first_where(
        &self,
        queue: &Queue,
        property: impl Fn(&Unit) -> bool,
    ) -> Result<QueueOffset, StoreError> {
        let mut low = units(queue.files.lock().first).0;
        let mut high = queue.max().0;
        while low < high {
            let middle = low + (high - low) / 2;
            if property(&self.unit_in(queue, bytes(QueueOffset(middle)))?) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(QueueOffset(low))
    }

    /// Sets the start of the queue to the first unit whose record the log still contains.
    pub fn correct_min(&self, queue: &Queue, log_min: PhysicalOffset) -> Result<(), StoreError> {
        let range = queue.files.lock();
        queue.set_min(self.first_held(queue, range.first, log_min)?);
        self.remove_old_extensions(queue)
    }

    /// Writes all units of the queue. Returns the range of its files.
    fn written_range(&self, queue: &Queue) -> Result<FileRange, StoreError> {
        let mut range = queue.files.lock();
        self.write_out(queue, &mut range)?;
        Ok(*range)
    }

    /// Flushes what was written to the queue since its last flush.
    pub fn flush(&self, queue: &Queue) -> Result<(), StoreError> {
        self.write_to_device(queue)?;
        self.disk.flush_device(&self.root).or_io("flush", &self.root)
    }

    fn flush_each(&self, queues: &[Arc<Queue>]) -> Result<(), StoreError> {
        let Some((last, others)) = queues.split_last() else { return Ok(()) };
        for queue in others {
            self.write_to_device(queue)?;
        }
        self.flush(last)
    }

    fn write_to_device(&self, queue: &Queue) -> Result<(), StoreError> {
        queue.dirty.store(false, Ordering::Release);
        let max = queue.max();
        let range = self.written_range(queue)?;

        let mut base = self.base_of(bytes(QueueOffset(queue.flushed.load(Ordering::Acquire))));
        base = base.max(range.first);
        while base < range.end && base < bytes(max) {
            let path = self.path(queue, base);
            match self.file(queue, base).map(|file| file.write_to_device()) {
                Ok(result) => result.or_io("flush", &path)?,
                Err(_) if queue.is_retired() => return Ok(()),
                // The file was deleted by cleaning in the meantime.
                Err(_) if base < queue.files.lock().first => {}
                Err(error) => return Err(error),
            }
            base += self.file_size;
        }

        match self.ext.flush(queue) {
            Err(error) if !queue.is_retired() => return Err(error),
            _ => queue.flushed.store(max.0, Ordering::Release),
        }
        Ok(())
    }

    /// Flushes what was written to `queues` since their last flush. If there are very many, flushes
    /// the whole file system instead, including the names of new files.
    pub fn flush_all(&self, queues: &[Arc<Queue>]) -> Result<(), StoreError> {
        if queues.len() < MANY_DIRTY {
            return self.flush_each(queues);
        }

        let mut reached = Vec::with_capacity(queues.len());
        for queue in queues {
            queue.dirty.store(false, Ordering::Release);
            reached.push(queue.max().0);
            // Writes the units that are only in memory.
            self.written_range(queue)?;
        }

        let names = std::mem::take(&mut *self.new_names.lock());
        let synced = self.disk.sync_all(&self.root);
        if !matches!(synced, Ok(true)) {
            self.new_names.lock().extend(names);
        }
        // The platform cannot flush a whole file system.
        if !synced.or_io("flush", &self.root)? {
            return self.flush_each(queues);
        }
        for (queue, max) in queues.iter().zip(reached) {
            // The queue may have become shorter in the meantime.
            queue.flushed.store(max.min(queue.max().0), Ordering::Release);
        }
        Ok(())
    }

    /// Closes the files of a deleted queue. Later writes to it do nothing.
    pub fn retire(&self, queue: &Queue) {
        let mut range = queue.files.lock();
        queue.set_retired();
        *range = FileRange::default();
        self.change_unwritten(queue, Unwritten::clear);
        self.open.forget(queue.uid());
        self.ext.forget(queue);
        queue.publish(QueueOffset(0), PhysicalOffset(0));
        queue.set_min(QueueOffset(0));
    }
}

fn bytes(offset: QueueOffset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0).saturating_mul(UNIT_LEN as u64)
}

fn units(byte: u64) -> QueueOffset {
    QueueOffset((byte / UNIT_LEN as u64) as i64)
}
