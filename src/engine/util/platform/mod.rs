//! Functions that need a different implementation on each operating system.
//!
//! Two modules are chosen at compile time, and each has the same functions in all its forms:
//!
//! - `family` is `unix.rs` or `windows/family.rs`: signals, child processes, permissions, folders of the user.
//! - `system` is `linux.rs`, `portable.rs` for macOS, or `windows/system.rs`: locks, disk space, other processes.
//!
//! To test `portable.rs` on Linux, build with the cargo feature `portable`.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod cgroups;
#[cfg(any(windows, test))]
#[path = "windows/held_files.rs"]
mod held_files;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(any(windows, test))]
#[path = "windows/programs.rs"]
mod programs;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod substitutes;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
#[path = "unix.rs"]
mod family;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
mod system;
#[cfg(all(unix, any(not(target_os = "linux"), feature = "portable")))]
#[path = "portable.rs"]
mod system;

use std::fs::File;
use std::io;
use std::net::IpAddr;

pub(crate) use self::family::{HAS_DRIVES, REUSES_ADDRESSES, cpu_time, is_same_file};
pub use self::family::{
    SCRIPT_KIND, Signal, SignalListener, closed_file_options, closed_folder_builder, detach,
    device_error, exit_code, folder_for, has_reached_children, home_folder, host_name, interfaces,
    is_device_error, is_open_to_others, is_out_of_descriptors, make_executable, make_sparse,
    name_of_folder, open_files_limit, prepare_terminal, private_file_options,
    private_folder_builder, raise_open_files_limit, read_exact_at, real_path, rename_over,
    replace_process, restrict_file, restrict_path, send_signal, set_program_name, standard_input,
    sync_directory, temporary_state_folder, user_folder, volume_space, write_all_at,
    write_parts_at,
};
pub use self::family::{find_program, is_port_unavailable, remove_file, remove_folder};
pub(crate) use self::system::SHARES_PORTS;
pub use self::system::{
    FLUSHES_MAPPINGS, MAX_OPEN_FILES, RESERVES_BY_WRITING, UNKNOWN_PROCESS, boot_id, command,
    exchange, find_lock, is_bridge, listener, lock, next_data, opener, own_memory, process_start,
    reserve, resident_memory, sync_file_system, total_memory, try_lock, try_lock_shared, unlock,
    will_need, zero,
};
pub use self::system::{
    PROCESS_CHECK_PAUSE, flush_device, is_frozen, memory_limit, overwrites_in_place,
    try_lock_store, unlock_store, write_to_device,
};
#[cfg(windows)]
use self::windows::{family, system};

/// The size of a file system, in bytes.
pub struct VolumeSpace {
    pub total: u64,
    pub free: u64,
    /// The part of `free` that this user may fill.
    pub available: u64,
}

/// An address of a network interface of this machine.
pub struct Interface {
    pub name: String,
    pub ip: IpAddr,
}

/// The purposes for which a system gives each program a folder of the user.
#[derive(Clone, Copy)]
pub enum UserFolder {
    Config,
    State,
    Cache,
}

pub enum ScriptKind {
    Shell,
    Batch,
}

/// The lock of a store can be shared by readers.
#[derive(Clone, Copy)]
pub enum LockMode {
    Exclusive,
    Shared,
}

/// When the file was created, in milliseconds. A copy of it has another time. `None` if the file system
/// does not record it.
pub fn creation_time(file: &std::path::Path) -> io::Result<Option<u64>> {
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
        read_exact_at(file, part, at + done)?;
        write_all_at(file, part, at + done)?;
        done += part.len() as u64;
    }
    Ok(())
}

fn write_zeros(file: &File, at: u64, len: u64) -> io::Result<()> {
    let zeros = vec![0; CHUNK as usize];
    let mut done = 0;
    while done < len {
        let part = &zeros[..(len - done).min(CHUNK) as usize];
        write_all_at(file, part, at + done)?;
        done += part.len() as u64;
    }
    Ok(())
}
