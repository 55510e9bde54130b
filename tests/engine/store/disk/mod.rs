//! A simulated disk that can produce the image of a crash at any moment.
//!
//! Every file is a memory file behind the real [`DiskFile`], so that reads, writes, reservations
//! and mappings are real. The disk also records what is durable: content after
//! [`DiskFile::sync_data`], names after [`Disk::sync_dir`]. A [`Hook`] is called before every
//! operation. It can let the operation fail, and can take an [`Image`] of what a crash would leave.
//!
//! Content whose flush failed is lost as on Linux (`inode.rs`). Names are not lost, because a file
//! system that cannot write its journal becomes read-only until it is mounted again.

pub mod faults;
mod image;
mod inode;
mod names;

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_store::{
    DirEntry, Disk, DiskFile, DiskLock, DiskSpace, LockOutcome, Replacing, WritableRegion,
};
use rmq_util::clock::TimestampMs;
use rmq_util::text_file::backup_path;

pub use self::image::{Crash, Image};
use self::inode::Inode;
pub use self::inode::SECTOR;
use self::names::{Change, Names};

/// Error number of a failing device.
pub const EIO: i32 = nix::errno::Errno::EIO as i32;
/// Error number of a full disk.
pub const ENOSPC: i32 = nix::errno::Errno::ENOSPC as i32;

/// What happens to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operation succeeds.
    Go,
    /// The operation fails with this error number and has no effect. A failed flush loses pages.
    Fail(i32),
    /// A write fails with this error number after the given number of bytes. Other operations fail.
    Torn(usize, i32),
    /// Like `Torn`, but the write goes on to the end of that sector. A full disk refuses whole blocks.
    Short(usize, i32),
    /// A flush succeeds, but writes one page to a wrong position. Other operations succeed.
    Astray,
}

/// An operation on a disk, named after its method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Op {
    Open,
    Create,
    Read,
    Replace,
    Rename,
    List,
    Exists,
    CreateDir,
    RemoveFile,
    RemoveDir,
    SyncDir,
    Space,
    Lock,
    ReadAt,
    WriteAt,
    /// In the middle of a write. The operation cannot fail here.
    MidWrite,
    Reserve,
    Zero,
    NextData,
    SyncData,
    MapRead,
    MapWrite,
}

impl Op {
    /// Whether the operation can change the image of a crash.
    pub fn changes(self) -> bool {
        use Op::*;
        !matches!(
            self,
            Open | Read | List | Exists | Space | ReadAt | NextData | MapRead | MapWrite | Lock
        )
    }
}

/// Is called before each operation, on the thread that requests the operation.
pub trait Hook: Send + Sync {
    /// Decides what happens to `op` on `path`.
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict;
    /// Whether each write needs new disk space, as on btrfs.
    fn copies_on_write(&self) -> bool {
        false
    }
    /// Returns the free and used space of the disk.
    fn space(&self) -> DiskSpace {
        DiskSpace { used: 5 << 30, available: 95 << 30 }
    }
    /// Returns the time of the machine.
    fn now(&self) -> TimestampMs {
        TimestampMs::now()
    }
    /// Returns the time of its monotonic clock.
    fn instant(&self) -> Instant {
        Instant::now()
    }
}

/// Lets all operations succeed.
pub struct Works;

impl Hook for Works {
    fn before(&self, _: &MemDisk, _: Op, _: &Path) -> Verdict {
        Verdict::Go
    }
}

/// A simulated disk. Clones share the same content.
#[derive(Clone)]
pub struct MemDisk(Arc<Inner>);

struct Inner {
    hook: RwLock<Arc<dyn Hook>>,
    names: Mutex<Names<FileRef>>,
    locks: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// Locked for reading during a change, and for writing while an image is taken.
    gate: RwLock<()>,
    /// Where writes are split, and which pages a failed flush loses.
    splits: Mutex<StdRng>,
}

/// A reference to a file. Two references are equal if they have the same inode.
#[derive(Clone)]
struct FileRef(Arc<Inode>);

impl PartialEq for FileRef {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// An open file of a [`MemDisk`].
struct MemFile {
    disk: MemDisk,
    path: PathBuf,
    inode: Arc<Inode>,
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl MemDisk {
    /// Creates an empty disk. If `strict` is set, each directory becomes durable on its own and in
    /// any order, as POSIX allows. Otherwise changes of names become durable in their original
    /// order, as with a journal.
    pub fn new(strict: bool) -> Self {
        Self::with(Names::new(strict))
    }

    fn with(names: Names<FileRef>) -> Self {
        Self(Arc::new(Inner {
            hook: RwLock::new(Arc::new(Works)),
            names: Mutex::new(names),
            locks: Arc::default(),
            gate: RwLock::new(()),
            splits: Mutex::new(StdRng::seed_from_u64(0)),
        }))
    }

    /// Replaces the hook.
    pub fn set_hook(&self, hook: Arc<dyn Hook>) {
        *self.0.hook.write() = hook;
    }

    /// Makes the disk repeatable.
    #[allow(dead_code, reason = "only the simulated groups are repeatable")]
    pub fn seed(&self, seed: u64) {
        *self.0.splits.lock() = StdRng::seed_from_u64(seed);
    }

    fn ask(&self, op: Op, path: &Path) -> io::Result<()> {
        let hook = self.0.hook.read().clone();
        match hook.before(self, op, path) {
            Verdict::Go | Verdict::Astray => Ok(()),
            Verdict::Fail(errno) | Verdict::Torn(_, errno) | Verdict::Short(_, errno) => {
                Err(io::Error::from_raw_os_error(errno))
            }
        }
    }

    fn file(&self, path: &Path) -> Option<Arc<Inode>> {
        self.0.names.lock().live.get(path)?.as_ref().map(|FileRef(inode)| inode.clone())
    }

    fn handle(&self, path: &Path, inode: Arc<Inode>) -> Arc<dyn DiskFile> {
        Arc::new(MemFile { disk: self.clone(), path: path.to_owned(), inode })
    }

    fn link(&self, path: &Path, inode: Arc<Inode>) -> io::Result<()> {
        let _gate = self.0.gate.read();
        self.0.names.lock().change(Change::Link(path.to_owned(), FileRef(inode)))
    }

    /// Creates a durable file.
    pub fn put(&self, path: &Path, content: &[u8]) {
        let file = FileRef(Inode::stored(content));
        let mut names = self.0.names.lock();
        names.live.insert(path.to_owned(), Some(file.clone()));
        names.durable.insert(path.to_owned(), Some(file));
    }

    /// Returns all files below `path`.
    pub fn files(&self, path: &Path) -> Vec<PathBuf> {
        let names = self.0.names.lock();
        let below = names.live.iter().filter(|(at, file)| at.starts_with(path) && file.is_some());
        below.map(|(at, _)| at.clone()).collect()
    }

    /// Drops all clean pages from the page cache.
    pub fn drop_cache(&self) {
        let _gate = self.0.gate.write();
        for FileRef(inode) in self.0.names.lock().live.values().flatten() {
            inode.drop_cache();
        }
    }

    /// Returns the content of a file, or `None` if it does not exist.
    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        self.file(path).map(|inode| inode.live())
    }
}

impl Disk for MemDisk {
    fn now(&self) -> TimestampMs {
        self.0.hook.read().now()
    }

    fn instant(&self) -> Instant {
        self.0.hook.read().instant()
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.ask(Op::Open, path)?;
        Ok(self.handle(path, self.file(path).ok_or_else(not_found)?))
    }

    fn create(
        &self,
        path: &Path,
        scratch: &Path,
        len: u64,
        durable: bool,
    ) -> io::Result<Arc<dyn DiskFile>> {
        self.ask(Op::Create, path)?;
        let inode = Inode::new(&vec![0; len as usize]);
        {
            let _gate = self.0.gate.read();
            let mut names = self.0.names.lock();
            names.change(Change::Link(scratch.to_owned(), FileRef(inode.clone())))?;
            if durable {
                inode.sync();
            }
            let file = FileRef(inode.clone());
            names.change(Change::Rename(scratch.to_owned(), path.to_owned(), file))?;
        }
        if durable && let Some(parent) = path.parent() {
            self.sync_dir(parent)?;
        }
        Ok(self.handle(path, inode))
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.ask(Op::Read, path)?;
        Ok(self.content(path))
    }

    fn replace(&self, path: &Path, scratch: &Path, content: &[u8]) -> io::Result<()> {
        self.ask(Op::Replace, path)?;
        let inode = Inode::new(content);
        {
            let _gate = self.0.gate.read();
            let mut names = self.0.names.lock();
            names.change(Change::Link(scratch.to_owned(), FileRef(inode.clone())))?;
            inode.sync();
            let file = FileRef(inode);
            names.change(Change::Rename(scratch.to_owned(), path.to_owned(), file))?;
        }
        path.parent().map_or(Ok(()), |parent| self.sync_dir(parent))
    }

    fn for_tables(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    /// This disk has no permissions.
    fn replace_as(
        &self,
        path: &Path,
        scratch: &Path,
        content: &[u8],
        how: Replacing,
    ) -> io::Result<()> {
        let Some(old) = self.file(path).filter(|_| how.keeps_backup) else {
            return self.replace(path, scratch, content);
        };
        self.ask(Op::Replace, path)?;
        let new = Inode::new(content);
        new.sync();
        self.link(scratch, new)?;
        self.ask(Op::Rename, path)?;
        self.link(&backup_path(path), old)?;
        self.rename(scratch, path)?;
        path.parent().map_or(Ok(()), |parent| self.sync_dir(parent))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.ask(Op::Rename, from)?;
        let file = FileRef(self.file(from).ok_or_else(not_found)?);
        let _gate = self.0.gate.read();
        self.0.names.lock().change(Change::Rename(from.to_owned(), to.to_owned(), file))
    }

    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        self.create_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.ask(Op::List, path)?;
        let names = self.0.names.lock();
        let inside = names.live.iter().filter(|(at, _)| at.parent() == Some(path));
        let entry = |(at, node): (&PathBuf, &Option<FileRef>)| {
            let (len, is_dir) = match node {
                None => (0, true),
                Some(FileRef(inode)) => (inode.bytes.len()?, false),
            };
            let name = at.file_name().unwrap_or_default().to_string_lossy().into_owned();
            Ok(DirEntry { name, len, is_dir })
        };
        inside.map(entry).collect()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.ask(Op::Exists, path)?;
        Ok(self.0.names.lock().live.contains_key(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.ask(Op::CreateDir, path)?;
        let _gate = self.0.gate.read();
        self.0.names.lock().make_dirs(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.ask(Op::RemoveFile, path)?;
        let _gate = self.0.gate.read();
        let mut names = self.0.names.lock();
        if names.live.contains_key(path) {
            names.change(Change::Unlink(path.to_owned()))?;
        }
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.ask(Op::RemoveDir, path)?;
        let _gate = self.0.gate.read();
        self.0.names.lock().remove_below(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.ask(Op::SyncDir, path)?;
        let _gate = self.0.gate.read();
        self.0.names.lock().sync_dir(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.ask(Op::Space, path)?;
        Ok(self.0.hook.read().space())
    }

    fn lock(&self, path: &Path) -> io::Result<LockOutcome> {
        self.ask(Op::Lock, path)?;
        if self.file(path).is_none() {
            let file = FileRef(Inode::new(b"lock"));
            let _gate = self.0.gate.read();
            self.0.names.lock().change(Change::Link(path.to_owned(), file))?;
        }
        if !self.0.locks.lock().insert(path.to_owned()) {
            return Ok(LockOutcome::HeldBy(None));
        }
        let lock = MemLock { path: path.to_owned(), locks: self.0.locks.clone() };
        Ok(LockOutcome::Taken(Box::new(lock)))
    }
}

struct MemLock {
    path: PathBuf,
    locks: Arc<Mutex<BTreeSet<PathBuf>>>,
}

impl DiskLock for MemLock {}

impl Drop for MemLock {
    fn drop(&mut self) {
        self.locks.lock().remove(&self.path);
    }
}

impl MemFile {
    fn ask(&self, op: Op) -> io::Result<()> {
        self.disk.ask(op, &self.path)
    }
}

impl DiskFile for MemFile {
    fn len(&self) -> io::Result<u64> {
        self.inode.bytes.len()
    }

    /// Files on this disk never expire.
    fn modified(&self) -> io::Result<TimestampMs> {
        Ok(TimestampMs::now())
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.ask(Op::ReadAt)?;
        self.inode.bytes.read_at(out, at)
    }

    fn write_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        let all: Vec<u8> = parts.iter().flat_map(|part| part.to_vec()).collect();
        let put = |bytes: &[u8]| -> io::Result<()> {
            let _gate = self.disk.0.gate.read();
            self.inode.bytes.write_at(&mut [IoSlice::new(bytes)], at)?;
            self.inode.note_write(at, bytes.len() as u64);
            Ok(())
        };
        let hook = self.disk.0.hook.read().clone();
        match hook.before(&self.disk, Op::WriteAt, &self.path) {
            Verdict::Go | Verdict::Astray => {}
            Verdict::Fail(errno) => return Err(io::Error::from_raw_os_error(errno)),
            Verdict::Short(len, errno) => {
                let len = (at as usize + len).next_multiple_of(SECTOR) - at as usize;
                put(&all[..len.min(all.len())])?;
                return Err(io::Error::from_raw_os_error(errno));
            }
            Verdict::Torn(len, errno) => {
                put(&all[..len.min(all.len())])?;
                return Err(io::Error::from_raw_os_error(errno));
            }
        }
        // Splits the write, because the kernel copies page by page and a device writes sector by
        // sector.
        let split = self.disk.0.splits.lock().random_range(0..=all.len() as u64);
        let whole = (at + split) / SECTOR as u64 * SECTOR as u64;
        put(&all[..all.len().min(whole.saturating_sub(at) as usize)])?;
        hook.before(&self.disk, Op::MidWrite, &self.path);
        put(&all)
    }

    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        self.ask(Op::Reserve)?;
        self.inode.bytes.reserve(at, len)
    }

    fn overwrites_in_place(&self) -> bool {
        !self.disk.0.hook.read().copies_on_write()
    }

    fn zero(&self, at: u64, len: u64) -> io::Result<()> {
        self.ask(Op::Zero)?;
        let _gate = self.disk.0.gate.read();
        self.inode.bytes.zero(at, len)?;
        self.inode.note_write(at, len);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.ask(Op::Reserve)?;
        let _gate = self.disk.0.gate.read();
        self.inode.bytes.set_len(len)
    }

    fn next_data(&self, at: u64) -> io::Result<Option<u64>> {
        self.ask(Op::NextData)?;
        self.inode.bytes.next_data(at)
    }

    fn sync_data(&self) -> io::Result<()> {
        let hook = self.disk.0.hook.read().clone();
        let verdict = hook.before(&self.disk, Op::SyncData, &self.path);
        let _gate = self.disk.0.gate.read();
        match verdict {
            Verdict::Go => self.inode.sync(),
            Verdict::Astray => self.inode.sync_astray(),
            Verdict::Fail(errno) | Verdict::Torn(_, errno) | Verdict::Short(_, errno) => {
                self.inode.sync_in_vain(&mut self.disk.0.splits.lock());
                return Err(io::Error::from_raw_os_error(errno));
            }
        }
        Ok(())
    }

    fn map_read(&self, len: usize) -> io::Result<Bytes> {
        self.ask(Op::MapRead)?;
        self.inode.bytes.map_read(len)
    }

    fn map_write(&self, len: usize) -> io::Result<Box<dyn WritableRegion>> {
        self.ask(Op::MapWrite)?;
        self.inode.bytes.map_write(len)
    }
}
