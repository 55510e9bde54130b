//! Implementation for macOS and other Unix systems, with the functions that all of them have.
//! Information that these systems do not provide is unknown.
//!
//! File locks are `flock` locks of the whole file. On macOS and the BSDs, they conflict with the
//! POSIX locks that Java's `FileChannel` takes, so that no Apache broker can open the store of a
//! running rmq broker, and vice versa. POSIX locks would have the same effect, but a process loses
//! them as soon as it closes any descriptor of the file, and they do not conflict with other locks
//! of the same process. On Linux, `flock` locks and POSIX locks ignore each other: there, an
//! Apache broker can open the store of an rmq broker with this file.

use std::fs::{File, TryLockError};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::resource::rlim_t;

use super::{CHUNK, FoundLock, first_byte, rewrite, write_zeros};
use crate::engine::util::java_hash::string_hash;

/// Names the owner of a port or lock in error messages if its process is not found.
pub const UNKNOWN_PROCESS: &str = "another process";

/// Whether changes in a writable mapping must be flushed before the file is flushed. POSIX requires
/// it.
pub const FLUSHES_MAPPINGS: bool = true;

/// Whether [`reserve`] has to write the range, because the platform has no `fallocate`.
pub const RESERVES_BY_WRITING: bool = true;

/// Highest limit of open files that the system accepts for a process, if `getrlimit` does not tell it. On macOS, this is `OPEN_MAX`,
/// although `getrlimit` reports that there is no limit (`setrlimit(2)`).
pub const MAX_OPEN_FILES: Option<rlim_t> = Some(10_240);

/// Locks `file`. Returns false if another open file has a lock.
pub fn try_lock(file: &File) -> io::Result<bool> {
    is_locked(file.try_lock())
}

/// Like [`try_lock`], but does not conflict with other shared locks.
pub fn try_lock_shared(file: &File) -> io::Result<bool> {
    is_locked(file.try_lock_shared())
}

fn is_locked(result: Result<(), TryLockError>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Like [`try_lock`], but waits until no other open file has a lock.
pub fn lock(file: &File) -> io::Result<()> {
    loop {
        match file.lock() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Releases the lock of `file`.
pub fn unlock(file: &File) -> io::Result<()> {
    file.unlock()
}

/// Finds a lock of another open file. `file` must not be locked.
pub fn find_lock(file: &File) -> io::Result<Option<FoundLock>> {
    let mut range = first_byte(libc::F_WRLCK);
    fcntl(file, FcntlArg::F_GETLK(&mut range))?;
    let found = FoundLock::of(range);
    // On Linux, `F_GETLK` finds no `flock` locks. There, `file` is locked for a moment instead.
    if found.is_none() && cfg!(target_os = "linux") {
        if !try_lock_shared(file)? {
            return Ok(Some(FoundLock { pid: None }));
        }
        unlock(file)?;
    }
    Ok(found)
}

/// Reserves disk space for a range of `file`, without changing content or file size.
pub fn reserve(file: &File, at: u64, len: u64) -> io::Result<()> {
    rewrite(file, at, len)
}

/// Whether the file system is known to need no further space for writes to a reserved range. That is
/// never known here, and APFS copies on write.
pub(crate) fn overwrites_in_place(_: &File) -> bool {
    false
}

/// Fills a range of `file` with zeros. Does not write where the file has zeros already: this would
/// need disk space for holes, and most of a log file is a hole.
pub fn zero(file: &File, mut at: u64, len: u64) -> io::Result<()> {
    let end = at + len;
    while let Some(data) = next_data(file, at)?.filter(|data| *data < end) {
        at = end.min(data + CHUNK);
        write_zeros(file, data, at - data)?;
    }
    Ok(())
}

/// First position from `at` on that contains data; `None` if there are only zeros up to the end.
/// Reads the file, because `SEEK_DATA` skips data on macOS if `at` is not at its beginning.
pub fn next_data(file: &File, mut at: u64) -> io::Result<Option<u64>> {
    let zeros = vec![0; CHUNK as usize];
    let mut chunk = zeros.clone();
    loop {
        let len = match file.read_at(&mut chunk, at) {
            Ok(0) => return Ok(None),
            Ok(len) => len,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        // Comparing slices is many times faster than searching, and a log file has up to 1 GiB of zeros.
        if chunk[..len] != zeros[..len]
            && let Some(found) = chunk[..len].iter().position(|byte| *byte != 0)
        {
            return Ok(Some(at + found as u64));
        }
        at += len as u64;
    }
}

/// Does nothing: reads are correct without this hint.
pub fn will_need(_: &File, _: u64, _: u64) {}

/// Returns false: flushing a whole file system is not supported.
pub fn sync_file_system(_: &Path) -> io::Result<bool> {
    Ok(false)
}

/// Returns false: exchanging two files atomically is not supported.
pub fn exchange(_: &Path, _: &Path) -> io::Result<bool> {
    Ok(false)
}

/// A number that depends on the start time of the process `pid`. `None` if it has ended. A zombie
/// has ended.
pub fn process_start(pid: u32) -> Option<u64> {
    // POSIX has no function for the start time, but `ps` prints it on macOS, the BSDs and Linux.
    // The environment makes the text independent of the user's settings.
    let output = Command::new("ps")
        .args(["-o", "stat=", "-o", "lstart=", "-p", &pid.to_string()])
        .envs([("LC_ALL", "C"), ("TZ", "UTC0")])
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let (state, start) = text.trim().split_once(' ')?;
    (!state.starts_with('Z')).then(|| u64::from(string_hash(start.trim()).unsigned_abs()))
}

/// Whether a signal has suspended the process `pid`.
pub(crate) fn is_frozen(pid: u32) -> bool {
    let output = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output();
    output.is_ok_and(|output| output.stdout.trim_ascii_start().starts_with(b"T"))
}

/// Returns `None`: other processes are unknown.
pub fn command(_: u32) -> Option<Vec<String>> {
    None
}

/// Returns `None`: the owner of a port is unknown.
pub fn listener(_: SocketAddr) -> Option<u32> {
    None
}

/// Returns `None`: it is unknown who has a file open.
pub fn opener(_: &Path) -> Option<u32> {
    None
}

/// Returns `None`: the memory of this process is unknown.
pub fn resident_memory() -> Option<u64> {
    None
}

/// Returns `None`: the memory of this process is unknown.
pub fn own_memory() -> Option<u64> {
    None
}

/// Returns `None`: the memory of this machine is unknown.
pub fn total_memory() -> Option<u64> {
    None
}

/// Returns `None`: there are no containers.
pub(crate) fn memory_limit() -> Option<u64> {
    None
}

/// Identifies the time since the machine was started, by the start time of the first process. If it
/// is unknown, returns a different text each time: then no data in memory is trusted after a crash.
pub fn boot_id() -> io::Result<String> {
    let started = process_start(1).map(|start| format!("init-{start}"));
    Ok(started.unwrap_or_else(|| format!("unknown-{:016x}", rand::random::<u64>())))
}

/// Whether the network interface `name` is a bridge: macOS calls them `bridge0`, `bridge100`.
pub fn is_bridge(name: &str) -> bool {
    name.starts_with("bridge")
}
