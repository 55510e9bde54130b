//! Provides a disk on which tests can block or fail calls to the commit log, and set the clock.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use rmq_store::{DirEntry, Disk, DiskFile, DiskSpace, LockOutcome, OsDisk, WritableRegion};
use rmq_util::clock::TimestampMs;

/// A failure of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Writes to the commit log fail if they contain this text.
    WritesOf(&'static str),
    /// Flushes of the commit log fail.
    Flushes,
    /// Files in the folder `rescued` cannot be written.
    Rescues,
    /// The disk reports that it is 99 % full.
    Full,
}

/// Blocks, releases and fails calls to the commit log, and sets the clock of the disk.
#[derive(Default)]
pub struct Gate {
    clock_ahead_ms: AtomicI64,
    skipped_ms: AtomicI64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_shut: bool,
    holds_flushes: bool,
    fault: Option<Fault>,
    waiting: usize,
    last_writer: Option<String>,
}

impl Gate {
    /// Lets `ms` milliseconds pass at once, on the wall clock and on the monotonic clock.
    pub fn skip(&self, ms: i64) {
        self.clock_ahead_ms.fetch_add(ms, Ordering::SeqCst);
        self.skipped_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Blocks writes until the result is dropped. A test that fails therefore does not hang.
    pub fn shut(&self) -> Shut<'_> {
        self.state.lock().is_shut = true;
        Shut(self)
    }

    /// Like [`Gate::shut`] for flushes.
    pub fn hold_flushes(&self) -> Shut<'_> {
        self.state.lock().holds_flushes = true;
        Shut(self)
    }

    /// Begins a fault, or ends the current fault.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().fault = fault;
    }

    /// Returns the number of blocked writes.
    pub fn waiting(&self) -> usize {
        self.state.lock().waiting
    }

    /// Sets how many milliseconds the clock for record timestamps is ahead of the machine's clock.
    /// Negative values set it back.
    pub fn set_clock_ahead(&self, ms: i64) {
        self.clock_ahead_ms.store(ms, Ordering::SeqCst);
    }

    /// Whether the newest write came from the append thread, and not from a helper.
    pub fn is_append_thread_writing(&self) -> bool {
        self.state.lock().last_writer.as_deref() == Some("store-append")
    }

    fn pass(&self) {
        let mut state = self.state.lock();
        state.last_writer = std::thread::current().name().map(str::to_owned);
        state.waiting += 1;
        while state.is_shut {
            self.changed.wait(&mut state);
        }
        state.waiting -= 1;
    }

    fn pass_flush(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| state.holds_flushes);
    }

    fn fault(&self) -> Option<Fault> {
        self.state.lock().fault
    }
}

fn io_error() -> io::Error {
    nix::errno::Errno::EIO.into()
}

/// Keeps a [`Gate`] shut.
#[must_use]
pub struct Shut<'a>(&'a Gate);

impl Drop for Shut<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_shut = false;
        state.holds_flushes = false;
        self.0.changed.notify_all();
    }
}

/// The machine's disk behind a [`Gate`].
pub struct GatedDisk {
    os: OsDisk,
    gate: Arc<Gate>,
}

impl GatedDisk {
    pub fn behind(gate: &Arc<Gate>) -> Arc<dyn Disk> {
        Arc::new(Self { os: OsDisk, gate: gate.clone() })
    }

    fn gated(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let is_log = path.parent().is_some_and(|dir| dir.ends_with("commitlog"));
        if is_log { Arc::new(GatedFile { file, gate: self.gate.clone() }) } else { file }
    }
}

impl Disk for GatedDisk {
    fn instant(&self) -> Instant {
        let skipped = self.gate.skipped_ms.load(Ordering::SeqCst);
        Instant::now() + Duration::from_millis(skipped.unsigned_abs())
    }

    fn now(&self) -> TimestampMs {
        TimestampMs(TimestampMs::now().0 + self.gate.clock_ahead_ms.load(Ordering::SeqCst))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.gated(path, self.os.open(path)?))
    }

    fn create(
        &self,
        path: &Path,
        scratch: &Path,
        len: u64,
        durable: bool,
    ) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.gated(path, self.os.create(path, scratch, len, durable)?))
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.os.read(path)
    }

    fn replace(&self, path: &Path, scratch: &Path, content: &[u8]) -> io::Result<()> {
        let is_rescue = path.parent().is_some_and(|dir| dir.ends_with("rescued"));
        if is_rescue && self.gate.fault() == Some(Fault::Rescues) {
            return Err(io_error());
        }
        self.os.replace(path, scratch, content)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.os.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.os.exists(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.os.create_dir(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.os.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.os.remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.os.sync_dir(path)
    }

    /// Does not depend on how full the disk of the machine is.
    fn space(&self, _: &Path) -> io::Result<DiskSpace> {
        let used: u64 = if self.gate.fault() == Some(Fault::Full) { 99 } else { 5 };
        Ok(DiskSpace { used: used << 30, available: (100 - used) << 30 })
    }

    fn lock(&self, path: &Path) -> io::Result<LockOutcome> {
        self.os.lock(path)
    }
}

struct GatedFile {
    file: Arc<dyn DiskFile>,
    gate: Arc<Gate>,
}

impl DiskFile for GatedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        self.file.modified()
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read_at(out, at)
    }

    fn write_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        self.gate.pass();
        if let Some(Fault::WritesOf(text)) = self.gate.fault()
            && parts.iter().any(|part| memchr::memmem::find(part, text.as_bytes()).is_some())
        {
            return Err(io_error());
        }
        self.file.write_at(parts, at)
    }

    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        self.file.reserve(at, len)
    }

    fn zero(&self, at: u64, len: u64) -> io::Result<()> {
        self.file.zero(at, len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn next_data(&self, at: u64) -> io::Result<Option<u64>> {
        self.file.next_data(at)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.gate.pass_flush();
        if self.gate.fault() == Some(Fault::Flushes) {
            return Err(io_error());
        }
        self.file.sync_data()
    }

    fn map_read(&self, len: usize) -> io::Result<Bytes> {
        self.file.map_read(len)
    }

    fn map_write(&self, len: usize) -> io::Result<Box<dyn WritableRegion>> {
        self.file.map_write(len)
    }
}
