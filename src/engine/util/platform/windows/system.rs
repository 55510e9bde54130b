//! The functions of `linux.rs` for Windows; that file describes them.
//!
//! Other processes cannot read a locked byte. The lock of a file is therefore on a byte far after its end. Only a
//! store has its first byte locked instead, because Java locks that one.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use windows_sys::Win32::Foundation::ERROR_LOCK_VIOLATION;
use windows_sys::Win32::Storage::FileSystem::{LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY};
use windows_sys::Win32::System::Threading::{
    PROCESS_QUERY_LIMITED_INFORMATION, PROCESS_SYNCHRONIZE,
};

use super::calls;
pub use crate::platform::substitutes::{
    command, exchange, listener, next_data, opener, own_memory, reserve, resident_memory,
    sync_file_system, total_memory, will_need, zero,
};
pub use crate::platform::substitutes::{memory_limit, overwrites_in_place};
use crate::platform::{FoundLock, LockMode};

/// Names the owner of a port or lock in error messages.
pub const UNKNOWN_PROCESS: &str = "another process";

/// Changes in a writable mapping must be flushed before the file is flushed.
pub const FLUSHES_MAPPINGS: bool = true;

/// [`reserve`] has to write the range.
pub const RESERVES_BY_WRITING: bool = true;

/// Windows has no limit of open files.
pub const MAX_OPEN_FILES: Option<u64> = None;

pub(crate) const SHARES_PORTS: bool = true;

pub const PROCESS_CHECK_PAUSE: Duration = Duration::from_millis(3);

const FAR_BYTE: u64 = 1 << 62;
const JAVA_BYTE: u64 = 0;

/// The process of the kernel, which starts with the machine.
const SYSTEM_PID: u32 = 4;

fn try_lock_byte(file: &File, at: u64, mode: LockMode) -> io::Result<bool> {
    let flags = match mode {
        LockMode::Exclusive => LOCKFILE_FAIL_IMMEDIATELY | LOCKFILE_EXCLUSIVE_LOCK,
        LockMode::Shared => LOCKFILE_FAIL_IMMEDIATELY,
    };
    match calls::lock_byte(file, at, flags) {
        Err(error) if error.raw_os_error() == Some(ERROR_LOCK_VIOLATION as i32) => Ok(false),
        locked => locked.map(|()| true),
    }
}

/// Locks `file`. Returns false if another open file has a lock.
pub fn try_lock(file: &File) -> io::Result<bool> {
    try_lock_byte(file, FAR_BYTE, LockMode::Exclusive)
}

/// Like [`try_lock`], but does not conflict with other shared locks.
pub fn try_lock_shared(file: &File) -> io::Result<bool> {
    try_lock_byte(file, FAR_BYTE, LockMode::Shared)
}

/// Like [`try_lock`], but waits until no other open file has a lock.
pub fn lock(file: &File) -> io::Result<()> {
    calls::lock_byte(file, FAR_BYTE, LOCKFILE_EXCLUSIVE_LOCK)
}

/// Releases the lock of `file`.
pub fn unlock(file: &File) -> io::Result<()> {
    calls::unlock_byte(file, FAR_BYTE)
}

pub fn try_lock_store(file: &File, mode: LockMode) -> io::Result<bool> {
    try_lock_byte(file, JAVA_BYTE, mode)
}

pub fn unlock_store(file: &File) -> io::Result<()> {
    calls::unlock_byte(file, JAVA_BYTE)
}

/// Finds a lock of another open file, by locking `file` for a moment.
pub fn find_lock(file: &File) -> io::Result<Option<FoundLock>> {
    for at in [FAR_BYTE, JAVA_BYTE] {
        if !try_lock_byte(file, at, LockMode::Exclusive)? {
            return Ok(Some(FoundLock { pid: None }));
        }
        calls::unlock_byte(file, at)?;
    }
    Ok(None)
}

pub fn write_to_device(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub fn flush_device(_: &Path) -> io::Result<()> {
    Ok(())
}

/// The time at which the process `pid` was created. `None` if it has ended.
pub fn process_start(pid: u32) -> Option<u64> {
    let rights = PROCESS_QUERY_LIMITED_INFORMATION | PROCESS_SYNCHRONIZE;
    let process = calls::open_process(pid, rights).ok()?;
    // A process can be opened after its end, as long as somebody has a handle of it.
    if calls::wait(&process, 0) {
        return None;
    }
    // Programs that read JSON keep only 53 bits of a number, so the unit is a millisecond.
    Some(calls::process_times(&process).ok()?.created / 10_000)
}

pub fn is_frozen(_: u32) -> bool {
    false
}

/// Identifies the time since the machine was started. If it is unknown, returns a different text each time:
/// then no data in memory is trusted after a crash.
pub fn boot_id() -> io::Result<String> {
    let started = process_start(SYSTEM_PID).map(|start| format!("system-{start}"));
    Ok(started.unwrap_or_else(|| format!("unknown-{:016x}", rand::random::<u64>())))
}

/// Whether the network interface `name` belongs to a switch of Hyper-V, as those of WSL and Docker do.
pub fn is_bridge(name: &str) -> bool {
    name.starts_with("vEthernet")
}
