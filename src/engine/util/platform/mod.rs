//! Functions that need a different implementation on each operating system.
//!
//! `linux.rs` is used on Linux, and `portable.rs` on all other systems. To test `portable.rs` on
//! Linux, build with the cargo feature `portable`. Both files have the same public functions. Code
//! that is the same on all Unix systems does not belong here.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod cgroups;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
mod system;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
#[path = "portable.rs"]
mod system;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use nix::libc;

pub use self::system::{
    FLUSHES_MAPPINGS, MAX_OPEN_FILES, RESERVES_BY_WRITING, UNKNOWN_PROCESS, boot_id, command,
    exchange, find_lock, is_bridge, listener, lock, next_data, opener, own_memory, process_start,
    reserve, resident_memory, sync_file_system, total_memory, try_lock, try_lock_shared, unlock,
    will_need, zero,
};
pub(crate) use self::system::{is_frozen, memory_limit, overwrites_in_place};

/// When the file was created, in milliseconds. A copy of it has another time. `None` if the file system
/// does not record it.
pub(crate) fn creation_time(file: &std::path::Path) -> io::Result<Option<u64>> {
    let created = file.metadata()?.created().ok();
    let age = created.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    Ok(age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)))
}

/// A lock that another open file has, in this process or another one.
#[derive(Clone, Copy, Debug)]
pub struct FoundLock {
    /// The process that has the lock, if the system knows it.
    pub pid: Option<u32>,
}

impl FoundLock {
    /// The lock that `F_GETLK` or `F_OFD_GETLK` has written to `range`, if it has found one.
    fn of(range: libc::flock) -> Option<Self> {
        // The process is -1 for locks that belong to an open file and not to a process.
        let pid = u32::try_from(range.l_pid).ok().filter(|pid| *pid > 0);
        (range.l_type != libc::F_UNLCK as libc::c_short).then_some(Self { pid })
    }
}

/// Describes a lock on the first byte, which Java's `FileChannel` locks too.
fn first_byte(kind: impl Into<libc::c_int>) -> libc::flock {
    libc::flock {
        l_type: kind.into() as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 1,
        l_pid: 0,
    }
}

/// Size in bytes of the `blocks` that `statvfs` reports. The type of their number differs.
pub fn bytes_of(blocks: impl Into<u64>, block_len: u64) -> u64 {
    blocks.into().saturating_mul(block_len)
}

/// Bytes per read or write in the functions below.
const CHUNK: u64 = 1 << 16;

/// Reserves disk space for a range by rewriting its content.
fn rewrite(file: &File, at: u64, len: u64) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK as usize];
    let mut done = 0;
    while done < len {
        let part = &mut chunk[..(len - done).min(CHUNK) as usize];
        file.read_exact_at(part, at + done)?;
        file.write_all_at(part, at + done)?;
        done += part.len() as u64;
    }
    Ok(())
}

fn write_zeros(file: &File, at: u64, len: u64) -> io::Result<()> {
    let zeros = vec![0; CHUNK as usize];
    let mut done = 0;
    while done < len {
        let part = &zeros[..(len - done).min(CHUNK) as usize];
        file.write_all_at(part, at + done)?;
        done += part.len() as u64;
    }
    Ok(())
}
