//! Maps files into memory, and calls functions of the C library for which there is no safe interface.
//! Outside Windows, this module contains the only unsafe code of rmq.
//!
//! The store never truncates a mapped file, and a removed file stays mapped. If a sector is unreadable or
//! another program truncates the file, the system sends SIGBUS to the reader. The page then reads as
//! zeros, so the reader finds a wrong checksum and the process continues. On Windows, the process ends.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;

use bytes::Bytes;
use memmap2::{Mmap, MmapMut, MmapOptions};

pub use self::pages::loaded_len;

/// A writable mapping of a file. `DiskFile::sync_data` flushes changes to disk.
pub trait WritableRegion: Send + Sync {
    /// The mapped bytes.
    fn bytes(&self) -> &[u8];
    /// The mapped bytes, for writing.
    fn bytes_mut(&mut self) -> &mut [u8];
    /// Writes changes to the file. Only needed where `platform::FLUSHES_MAPPINGS` is true.
    fn flush(&self) -> io::Result<()>;
}

/// Maps the first `len` bytes of `file` for reading. Later writes to the file are visible.
pub fn map_read(file: &File, len: usize) -> io::Result<Bytes> {
    // SAFETY: every page stays readable (see above). Bytes change only after the published end of the
    // log, which readers never pass, and in damaged records, which are only fed to a checksum or to the
    // decoder, with checked bounds.
    let map: Mmap = unsafe { MmapOptions::new().len(len).map(file)? };
    Ok(Bytes::from_owner(Guarded::new(map)?))
}

/// Maps the first `len` bytes of `file` for writing. Changes go to the file.
pub fn map_write(file: &File, len: usize) -> io::Result<Box<dyn WritableRegion>> {
    // SAFETY: every page stays writable (see above). The lock on the store excludes other processes,
    // and within this process the region has one owner, behind a lock.
    let map = unsafe { MmapOptions::new().len(len).map_mut(file)? };
    Ok(Box::new(Guarded::new(map)?))
}

/// Returns free memory of the C library's heaps to the system. By itself, the library only releases
/// memory at the end of a heap, so that one small allocation can retain hundreds of megabytes.
/// Locks each heap while it is trimmed.
pub fn release_free_memory() {
    // SAFETY: the function takes a number and only touches unused memory.
    #[cfg(all(unix, target_env = "gnu"))]
    unsafe {
        nix::libc::malloc_trim(0);
    }
}

/// Resolves names of machines with `/etc/hosts` and DNS only. Must be called before the first name is
/// resolved.
///
/// For other sources in `/etc/nsswitch.conf`, such as `resolve` and `mymachines`, the C library loads
/// plug-ins. These need the C library of the machine, and crash a program that contains another one.
/// Programs that are not linked statically keep all sources.
pub fn resolve_without_plugins() {
    #[cfg(all(unix, target_env = "gnu", target_feature = "crt-static"))]
    {
        use std::ffi::{c_char, c_int};
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both texts are constants that end with a zero byte, and glibc copies what it needs.
        unsafe {
            __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr());
        }
    }
}

/// A mapping whose unreadable pages become zeros.
struct Guarded<M> {
    _listed: pages::Listed,
    map: M,
}

impl<M: AsRef<[u8]>> Guarded<M> {
    fn new(map: M) -> io::Result<Self> {
        Ok(Self { _listed: pages::guard(map.as_ref())?, map })
    }
}

impl AsRef<[u8]> for Guarded<Mmap> {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl WritableRegion for Guarded<MmapMut> {
    fn bytes(&self) -> &[u8] {
        &self.map
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.map
    }

    fn flush(&self) -> io::Result<()> {
        self.map.flush()
    }
}

#[cfg(unix)]
mod pages {
    use std::io;
    use std::sync::OnceLock;

    use nix::errno::Errno;
    use nix::libc;
    use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
    use nix::unistd::{SysconfVar, sysconf};

    use crate::disk::mapped_ranges;
    pub(super) use crate::disk::mapped_ranges::Listed;

    /// Number of bytes at the start of `mapped` that are in memory, so that reading them does not wait for
    /// the disk. 0 if the system does not say it.
    pub fn loaded_len(mapped: &[u8]) -> usize {
        let Ok(Some(page)) = sysconf(SysconfVar::PAGE_SIZE) else { return 0 };
        let page = page as usize;
        let start = mapped.as_ptr() as usize;
        let before = start % page;
        let len = before + mapped.len();
        let mut pages = vec![0_u8; len.div_ceil(page)];
        // SAFETY: the pages of a borrowed slice stay mapped, and the vector has one byte for each. The
        // function only writes to the vector.
        let result = unsafe {
            nix::libc::mincore((start - before) as *mut _, len, pages.as_mut_ptr().cast())
        };
        let loaded = pages.iter().take_while(|loaded| **loaded & 1 != 0).count();
        if result == 0 { (loaded * page).saturating_sub(before).min(mapped.len()) } else { 0 }
    }

    /// The action for SIGBUS before [`on_bus_error`], and the size of a page.
    static BUS_ERRORS: OnceLock<nix::Result<(SigAction, usize)>> = OnceLock::new();

    /// Until the result is dropped, unreadable pages of `mapped` become zeros.
    pub(super) fn guard(mapped: &[u8]) -> io::Result<Listed> {
        (*BUS_ERRORS.get_or_init(|| {
            let page = sysconf(SysconfVar::PAGE_SIZE)?.ok_or(Errno::ENOSYS)? as usize;
            let action = SigAction::new(
                SigHandler::SigAction(on_bus_error),
                SaFlags::SA_ONSTACK,
                SigSet::empty(),
            );
            // SAFETY: the handler only reads atomics and makes system calls.
            Ok((unsafe { sigaction(Signal::SIGBUS, &action) }?, page))
        }))?;
        Ok(mapped_ranges::list(mapped))
    }

    /// Puts a page of zeros at the faulting address of a store file. For any other address, restores the
    /// earlier action, which gets the signal when the access is repeated.
    extern "C" fn on_bus_error(_: libc::c_int, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
        let Some(Ok((earlier, page))) = BUS_ERRORS.get() else { return };
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the system passes a valid `info`. The faulting thread borrows the mapping, so the page
        // still belongs to the mapping, and is unmapped with it.
        unsafe {
            let start = (*info).si_addr().map_addr(|address| address - address % page);
            if !mapped_ranges::contains(start.addr())
                || libc::mmap(start, *page, access, kind, -1, 0) == libc::MAP_FAILED
            {
                sigaction(Signal::SIGBUS, earlier).unwrap_or_else(|_| std::process::abort());
            }
        }
    }
}

#[cfg(windows)]
mod pages {
    pub(super) struct Listed;

    pub(super) fn guard(_: &[u8]) -> std::io::Result<Listed> {
        Ok(Listed)
    }

    /// Returns 0: Windows does not say which pages of a file are in memory.
    pub fn loaded_len(_: &[u8]) -> usize {
        0
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn only_what_was_written_or_read_is_loaded() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 20).unwrap();
        file.write_all_at(&[1; 100_000], 0).unwrap();
        let mapped = map_read(&file, 1 << 20).unwrap();
        assert!((99_990..200_000).contains(&loaded_len(&mapped[10..])));
        assert_eq!(loaded_len(&mapped[500_000..]), 0);
    }
}
