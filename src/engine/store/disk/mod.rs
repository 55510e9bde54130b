//! File access of the store, behind a trait so that tests can simulate failing disks.
//!
//! [`OsDisk`] is the file system of the operating system. What differs between systems is in
//! `util/platform/`.

pub mod durable_file;
pub mod envelope;
pub(crate) mod foreign;
#[cfg(unix)]
mod mapped_ranges;
pub mod mmap;
pub mod newest_copy;
pub mod open_files;
pub mod sealed;
pub mod two_copies;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;

use self::mmap::WritableRegion;
use super::layout;
use rmq_util::clock::TimestampMs;
use rmq_util::platform::{self, LockMode};
use rmq_util::text_file::Replacement;

/// A file or folder in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// Name without the path. Bytes that are not UTF-8 are replaced.
    pub name: String,
    /// Size of a file in bytes.
    pub len: u64,
    /// Whether it is a folder.
    pub is_dir: bool,
}

/// Disk space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// In use.
    pub used: u64,
    /// Available to this process.
    pub available: u64,
}

impl DiskSpace {
    /// Used and available bytes together.
    pub fn total(&self) -> u64 {
        self.used.saturating_add(self.available)
    }

    /// Used share, 0 to 1, rounded up to hundredths like
    /// `UtilAll.getDiskPartitionSpaceUsedPercent`. `None` if the disk reports no size.
    pub fn used_ratio(&self) -> Option<f64> {
        let total = u128::from(self.total());
        (total > 0).then(|| (u128::from(self.used) * 100).div_ceil(total) as f64 / 100.0)
    }

    /// Bytes that can be written before the used share exceeds `ratio`; unlimited if the disk
    /// reports no size.
    pub fn left_below(&self, ratio: f64) -> u64 {
        if self.total() == 0 {
            return u64::MAX;
        }
        // An `f64` is exact for disks of up to 8 PiB.
        let limit = (self.total() as f64 * ratio) as u64;
        limit.saturating_sub(self.used).min(self.available)
    }
}

/// One open file.
pub trait DiskFile: Send + Sync {
    /// File size in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file size is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Time of the last write.
    fn modified(&self) -> io::Result<TimestampMs>;

    /// Sets the time of the last write, if the file system can.
    fn set_modified(&self, _time: TimestampMs) -> io::Result<()> {
        Ok(())
    }
    /// Fills `out` from position `at`. Fails with `UnexpectedEof` if the file is too short.
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()>;
    /// Writes all `parts` one after the other, starting at position `at`.
    fn write_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()>;
    /// Reserves disk space for a range, without changing content or file size. Later writes to the range
    /// can still need space, unless [`DiskFile::overwrites_in_place`] is true.
    fn reserve(&self, at: u64, len: u64) -> io::Result<()>;
    /// Whether writes to a reserved range never need further disk space. If not, a write through a
    /// mapping can kill the process when the disk is full.
    fn overwrites_in_place(&self) -> bool {
        true
    }
    /// Fills a range with zeros. May release its disk space.
    fn zero(&self, at: u64, len: u64) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// First position from `at` on that may contain data; `None` if there are only zeros up to the
    /// end. Depends on what the file system reports.
    fn next_data(&self, at: u64) -> io::Result<Option<u64>>;
    /// Asks the system to read a range into memory in advance. Errors are reported by the actual
    /// read.
    fn will_need(&self, _at: u64, _len: u64) {}
    /// Flushes everything written to the file to disk.
    fn sync_data(&self) -> io::Result<()>;
    /// Like [`DiskFile::sync_data`], but the data may stay in the cache of the device until [`Disk::flush_device`].
    fn write_to_device(&self) -> io::Result<()> {
        self.sync_data()
    }
    /// Maps the first `len` bytes for reading. Later writes are visible in the mapping.
    fn map_read(&self, len: usize) -> io::Result<Bytes>;
    /// Maps the first `len` bytes for writing. Reserve their disk space before writing to them.
    fn map_write(&self, len: usize) -> io::Result<Box<dyn WritableRegion>>;
}

/// A lock on a file, released when dropped.
pub trait DiskLock: Send + Sync {}

/// Result of an attempt to lock.
pub enum LockOutcome {
    /// This process has the lock now.
    Taken(Box<dyn DiskLock>),
    /// Another process has the lock. The system knows its id if it is a JVM.
    HeldBy(Option<u32>),
}

/// Options of [`Disk::replace_as`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replacing {
    /// Whether the old file gets the suffix `.bak`, after the new content is flushed.
    pub keeps_backup: bool,
    /// Whether only the owner may read the file and its backup.
    pub is_secret: bool,
}

/// A file system, and the clock used for store times and file dates.
pub trait Disk: Send + Sync {
    /// The wall-clock time.
    fn now(&self) -> TimestampMs {
        TimestampMs::now()
    }
    /// The time of the monotonic clock.
    fn instant(&self) -> std::time::Instant {
        std::time::Instant::now()
    }
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading only.
    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }
    /// Creates a file of `len` zero bytes. It is created as `scratch` and then renamed, so that no
    /// file at `path` has another size. With `durable`, file and name are flushed to disk.
    fn create(
        &self,
        path: &Path,
        scratch: &Path,
        len: u64,
        durable: bool,
    ) -> io::Result<Arc<dyn DiskFile>>;
    /// Reads a small file as a whole; `None` if it does not exist.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;
    /// Replaces a small file atomically and durably.
    fn replace(&self, path: &Path, scratch: &Path, content: &[u8]) -> io::Result<()>;
    /// Files and folders in `path`, sorted by name; empty if `path` does not exist.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Whether there is a file or folder at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Creates a folder and its missing parents.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Removes a file, if it exists.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a folder with its content, if it exists.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Exchanges two files or folders, atomically if the file system supports it. If `old` does not
    /// exist, `new` is renamed to it.
    fn exchange(&self, _old: &Path, _new: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Flushes the names in a folder to disk.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Flushes the whole file system that contains `path`. Returns `false` if that is not
    /// supported.
    fn sync_all(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Completes [`DiskFile::write_to_device`] for all files on the device that has the folder `path`.
    fn flush_device(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Disk space of the file system that contains `path`.
    fn space(&self, path: &Path) -> io::Result<DiskSpace>;
    /// Locks byte 0 of the file at `path`, which is created if necessary. Compatible with the locks
    /// of Java's `FileChannel`.
    fn lock(&self, path: &Path) -> io::Result<LockOutcome>;
    /// Takes a shared lock on the same byte of an existing file. It conflicts with [`Disk::lock`],
    /// but not with other shared locks.
    fn lock_to_read(&self, path: &Path) -> io::Result<LockOutcome> {
        self.lock(path)
    }
    /// The disk on which a broker keeps its tables. That disk must support the three methods below.
    fn for_tables(&self) -> Arc<dyn Disk> {
        Arc::new(OsDisk)
    }
    /// Like [`Disk::replace`], with options.
    fn replace_as(
        &self,
        path: &Path,
        scratch: &Path,
        content: &[u8],
        how: Replacing,
    ) -> io::Result<()> {
        if how != Replacing::default() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.replace(path, scratch, content)
    }
    /// Renames a file, and replaces a file that has the new name.
    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Like [`Disk::create_dir`]. Only their owner can enter the new folders.
    fn create_private_dir(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Creates a folder and its missing parents, and flushes their names to disk.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let above = || path.ancestors().filter(|above| !above.as_os_str().is_empty());
    let mut existing = 0;
    for (at, dir) in above().enumerate() {
        if disk.exists(dir)? {
            existing = at;
            break;
        }
        existing = at + 1;
    }

    // Flush the name of each folder in its parent.
    disk.create_dir(path)?;
    for (at, dir) in above().enumerate() {
        let Some(parent) = dir.parent() else { break };
        let is_here = parent.as_os_str().is_empty();
        let synced = disk.sync_dir(if is_here { Path::new(".") } else { parent });
        // Folders that existed before may belong to another user, so errors are ignored there. They
        // are flushed because the process that created them may have been killed before it did so.
        if at < existing {
            synced?;
        }
    }
    Ok(())
}

/// Opens a file that must have `len` bytes. Creates a missing file and lengthens a short one, with zeros
/// that readers recognize as damage. `scratch_dir` is a folder on the same file system.
pub fn restore_file(
    disk: &dyn Disk,
    path: &Path,
    scratch_dir: &Path,
    len: u64,
) -> io::Result<Arc<dyn DiskFile>> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            tracing::error!(path = %path.display(), "a file of the store is missing");
            // The hash of the path gives files of the same name different scratch files.
            let id = crc32fast::hash(path.as_os_str().as_encoded_bytes());
            create_dir_durably(disk, path.parent().unwrap_or(path))?;
            return disk.create(
                path,
                &scratch_dir.join(format!("{id:x}{}", layout::UNFINISHED)),
                len,
                true,
            );
        }
        file => file?,
    };
    let found = file.len()?;
    if found < len {
        tracing::error!(path = %path.display(), found, expected = len, "a file of the store is truncated");
        file.set_len(len)?;
    }
    Ok(file)
}

/// Length of `bytes` without the zeros at its end.
pub fn data_len(bytes: &[u8]) -> usize {
    // Comparing slices is many times faster than a search byte by byte.
    static ZEROS: [u8; 4096] = [0; 4096];
    let zeros = bytes.rchunks(ZEROS.len()).take_while(|part| **part == ZEROS[..part.len()]);
    let rest = &bytes[..bytes.len() - zeros.map(<[u8]>::len).sum::<usize>()];
    rest.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// The file system of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisk;

struct OsFile(File);

struct OsLock(File);

impl Drop for OsLock {
    fn drop(&mut self) {
        // Closing the file is not enough: the lock belongs to the open file, which a child process
        // shares until it executes its program.
        if let Err(error) = platform::unlock_store(&self.0) {
            tracing::warn!(%error, "a lock was not given back");
        }
    }
}

impl DiskLock for OsLock {}

impl Disk for OsDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OsFile(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OsFile(File::open(path)?)))
    }

    fn create(
        &self,
        path: &Path,
        scratch: &Path,
        len: u64,
        durable: bool,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let file = match create_through(path, scratch, len, durable) {
            // The folder of `path` is a disk of its own, or the only one that this user may write.
            Err(error) if needs_own_folder(&error) && scratch.parent() != path.parent() => {
                let beside = path.with_file_name(scratch.file_name().ok_or(error)?);
                create_through(path, &beside, len, durable)?
            }
            file => file?,
        };
        if durable && let Some(parent) = path.parent() {
            self.sync_dir(parent)?;
        }
        Ok(Arc::new(OsFile(file)))
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match fs::read(path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn replace(&self, path: &Path, scratch: &Path, content: &[u8]) -> io::Result<()> {
        self.replace_as(path, scratch, content, Replacing::default())
    }

    fn replace_as(
        &self,
        path: &Path,
        scratch: &Path,
        content: &[u8],
        how: Replacing,
    ) -> io::Result<()> {
        let mut replacement = Replacement::begin_with(path, scratch.to_owned())?;
        if how.is_secret {
            replacement = replacement.owner_only()?;
        }
        if how.keeps_backup {
            replacement.finish_encoded(content)
        } else {
            replacement.finish_without_backup(content)
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        platform::rename_over(from, to)
    }

    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        platform::private_folder_builder().recursive(true).create(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let entries = match fs::read_dir(path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };

        let mut list = Vec::new();
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Folders need no further call to the system. Links are followed.
            let meta = match entry.file_type()? {
                kind if kind.is_dir() => Ok(None),
                kind if kind.is_symlink() => fs::metadata(entry.path()).map(Some),
                _ => entry.metadata().map(Some),
            };
            let meta = match meta {
                Ok(meta) => meta,
                // A link to a file of the store can be broken because its disk is not mounted.
                Err(error) if layout::parse_offset_file_name(&name).is_some() => return Err(error),
                Err(error) if is_broken_link(&entry, &error) => continue,
                Err(error) => return Err(error),
            };
            list.push(DirEntry {
                name,
                len: meta.as_ref().map_or(0, fs::Metadata::len),
                is_dir: meta.is_none_or(|meta| meta.is_dir()),
            });
        }

        list.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(list)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        platform::closed_folder_builder().recursive(true).create(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        ignore_not_found(platform::remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        ignore_not_found(platform::remove_folder(path))
    }

    fn exchange(&self, old: &Path, new: &Path) -> io::Result<()> {
        if !old.try_exists()? {
            return fs::rename(new, old);
        }
        if platform::exchange(old, new)? {
            return Ok(());
        }
        let mut aside = new.as_os_str().to_owned();
        aside.push(".old");
        fs::rename(old, &aside)?;
        fs::rename(new, old)?;
        fs::rename(&aside, new)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        platform::sync_directory(path)
    }

    fn flush_device(&self, path: &Path) -> io::Result<()> {
        platform::flush_device(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<bool> {
        platform::sync_file_system(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let space = platform::volume_space(path)?;
        Ok(DiskSpace { used: space.total.saturating_sub(space.free), available: space.available })
    }

    fn lock(&self, path: &Path) -> io::Result<LockOutcome> {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        if !platform::try_lock_store(&file, LockMode::Exclusive)? {
            return held(&file);
        }
        platform::write_all_at(&file, layout::LOCK_CONTENT, 0)?;
        Ok(LockOutcome::Taken(Box::new(OsLock(file))))
    }

    fn lock_to_read(&self, path: &Path) -> io::Result<LockOutcome> {
        let file = File::open(path)?;
        if platform::try_lock_store(&file, LockMode::Shared)? {
            Ok(LockOutcome::Taken(Box::new(OsLock(file))))
        } else {
            held(&file)
        }
    }
}

/// Result for a file that another process has locked.
fn held(file: &File) -> io::Result<LockOutcome> {
    Ok(LockOutcome::HeldBy(platform::find_lock(file)?.and_then(|lock| lock.pid)))
}

impl DiskFile for OsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        Ok(self.0.metadata()?.modified()?.into())
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.0.set_modified(UNIX_EPOCH + Duration::from_millis(time.0.max(0).unsigned_abs()))
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        platform::read_exact_at(&self.0, out, at)
    }

    fn write_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        platform::write_parts_at(&self.0, parts, at)
    }

    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        platform::reserve(&self.0, at, len)
    }

    fn overwrites_in_place(&self) -> bool {
        platform::overwrites_in_place(&self.0)
    }

    fn zero(&self, at: u64, len: u64) -> io::Result<()> {
        platform::zero(&self.0, at, len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn next_data(&self, at: u64) -> io::Result<Option<u64>> {
        platform::next_data(&self.0, at)
    }

    fn will_need(&self, at: u64, len: u64) {
        platform::will_need(&self.0, at, len);
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write_to_device(&self) -> io::Result<()> {
        platform::write_to_device(&self.0)
    }

    fn map_read(&self, len: usize) -> io::Result<Bytes> {
        mmap::map_read(&self.0, len)
    }

    fn map_write(&self, len: usize) -> io::Result<Box<dyn WritableRegion>> {
        mmap::map_write(&self.0, len)
    }
}

/// Whether `error` means that `entry` leads nowhere, or that another program has just removed it.
fn is_broken_link(entry: &fs::DirEntry, error: &io::Error) -> bool {
    let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
    error.kind() == io::ErrorKind::NotFound
        || (is_link && error.kind() == io::ErrorKind::PermissionDenied)
}

/// Creates the file `scratch`, and renames it to `path` when it has its length.
fn create_through(path: &Path, scratch: &Path, len: u64, durable: bool) -> io::Result<File> {
    let file = platform::closed_file_options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(scratch)?;
    platform::make_sparse(&file);
    remove_on_error(scratch, file.set_len(len))?;
    if durable {
        remove_on_error(scratch, file.sync_all())?;
    }
    remove_on_error(scratch, platform::rename_over(scratch, path))?;
    Ok(file)
}

fn needs_own_folder(error: &io::Error) -> bool {
    use io::ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem};
    matches!(error.kind(), CrossesDevices | PermissionDenied | ReadOnlyFilesystem)
}

/// If `result` is an error, removes the file at `scratch`: it may occupy space on a full disk.
fn remove_on_error<T>(scratch: &Path, result: io::Result<T>) -> io::Result<T> {
    if result.is_err() {
        let _ = fs::remove_file(scratch);
    }
    result
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
