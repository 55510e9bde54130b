//! Simulates a file with its content in the page cache and on the device, according to the rules of
//! Linux.
//!
//! A flush writes only dirty pages. When a flush fails, the pages that did not reach the device
//! count as clean too: reads still return their content, and the next flush succeeds without
//! writing them. Their content is lost when the page cache drops these pages, unless they are
//! written again before.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use rmq_store::{Disk, DiskFile, OsDisk};

/// Size of a page in bytes. The page cache usually writes whole pages to the device.
const PAGE: usize = 4096;
/// Size of a sector in bytes. A device always writes whole sectors.
pub const SECTOR: usize = 512;

/// A file.
pub struct Inode {
    /// The page cache: the content that processes read, write and map.
    pub bytes: Arc<dyn DiskFile>,
    device: Mutex<Device>,
}

/// The state of a file on the device.
#[derive(Clone, Default)]
struct Device {
    /// The content that is certain to survive a power cut.
    stored: Vec<u8>,
    /// The page cache at the time when its pages last became clean. Differs from `stored` after a
    /// failed flush.
    clean: Vec<u8>,
    /// Pages that were written since then. Pages that changed through a mapping are found by
    /// comparing their content.
    written: BTreeSet<usize>,
}

/// A copy of a file for an image.
#[derive(Clone)]
pub struct Content {
    /// The content that processes read.
    pub live: Vec<u8>,
    device: Device,
}

impl Inode {
    /// Creates a file whose content is not on the device yet.
    pub fn new(content: &[u8]) -> Arc<Self> {
        Self::restore(&Content { live: content.to_owned(), device: Device::default() })
    }

    /// Creates a file whose content is on the device.
    pub fn stored(content: &[u8]) -> Arc<Self> {
        Self::restore(&Content::stored(content.to_owned()))
    }

    /// Creates the file of which `content` is a copy.
    pub fn restore(content: &Content) -> Arc<Self> {
        let live = &content.live;
        let bytes = nameless_file();
        bytes.set_len(live.len() as u64).unwrap();
        if *live != vec![0; live.len()] {
            bytes.write_at(&mut [IoSlice::new(live)], 0).unwrap();
        }
        Arc::new(Self { bytes, device: Mutex::new(content.device.clone()) })
    }

    /// Returns the content that processes read.
    pub fn live(&self) -> Vec<u8> {
        let mut content = vec![0; self.bytes.len().unwrap() as usize];
        self.bytes.read_at(&mut content, 0).unwrap();
        content
    }

    /// Marks the pages of a range as dirty, even if their content is the same.
    pub fn note_write(&self, at: u64, len: u64) {
        let end = (at + len).div_ceil(PAGE as u64);
        let pages = (at / PAGE as u64..end).map(|page| page as usize);
        self.device.lock().written.extend(pages);
    }

    /// Writes all dirty pages to the device.
    pub fn sync(&self) {
        let mut device = self.device.lock();
        let live = self.live();
        device.write_pages(&live, |_, old, new| old.copy_from_slice(new));
    }

    /// A failed flush: some dirty pages reach the device, some only in part, and all count as
    /// clean.
    pub fn sync_in_vain(&self, random: &mut StdRng) {
        let mut device = self.device.lock();
        let live = self.live();
        device.write_pages(&live, |_, old, new| match random.random_range(0..10) {
            0..7 => {}
            7..9 => old.copy_from_slice(new),
            _ => tear(old, new, random),
        });
    }

    /// A flush that succeeds although the device writes one dirty page to the position of the page
    /// before it.
    pub fn sync_astray(&self) {
        let mut device = self.device.lock();
        let live = self.live();
        let mut page = None;
        device.write_pages(&live, |number, old, new| {
            if page.is_none() && number > 0 && old != new {
                page = Some((number, new.to_owned()));
            } else {
                old.copy_from_slice(new);
            }
        });
        if let Some((number, bytes)) = page {
            let start = (number - 1) * PAGE;
            device.stored[start..start + bytes.len()].copy_from_slice(&bytes);
        }
    }

    /// Writes some dirty pages to the device, as the kernel does at any time.
    pub fn write_back(&self, random: &mut StdRng) {
        let mut device = self.device.lock();
        let live = self.live();
        for page in device.dirty(&live) {
            if random.random_bool(0.5) {
                let range = page * PAGE..live.len().min((page + 1) * PAGE);
                device.stored[range.clone()].copy_from_slice(&live[range.clone()]);
                device.clean[range.clone()].copy_from_slice(&live[range]);
                device.written.remove(&page);
            }
        }
    }

    /// Changes the bytes in which `damaged` differs from `intact`, in the cache and on the device.
    pub fn rot(&self, intact: &[u8], damaged: &[u8]) {
        let mut device = self.device.lock();
        device.set_len(intact.len());
        for at in (0..intact.len()).filter(|at| intact[*at] != damaged[*at]) {
            self.bytes.write_at(&mut [IoSlice::new(&damaged[at..=at])], at as u64).unwrap();
            device.stored[at] = damaged[at];
            device.clean[at] = damaged[at];
        }
    }

    /// Drops clean pages from the page cache: reads now return the content of the device.
    pub fn drop_cache(&self) {
        let mut device = self.device.lock();
        let live = self.live();
        let dirty = device.dirty(&live);
        let Device { stored, clean, .. } = &mut *device;
        let pages = stored.chunks(PAGE).zip(clean.chunks_mut(PAGE)).enumerate();
        for (page, (stored, clean)) in pages {
            if !dirty.contains(&page) && *stored != *clean {
                self.bytes.write_at(&mut [IoSlice::new(stored)], (page * PAGE) as u64).unwrap();
                clean.copy_from_slice(stored);
            }
        }
    }

    /// Returns the file after its process was killed: all content remains, and is as durable as
    /// before.
    pub fn after_kill(&self) -> Content {
        let device = self.device.lock().clone();
        Content { live: self.live(), device }
    }

    /// Returns the file after a power cut: the content of the device, where each dirty page is old,
    /// new, or a mixture of old and new sectors.
    pub fn after_power_cut(&self, random: &mut StdRng) -> Content {
        let mut device = self.device.lock().clone();
        let live = self.live();
        let all_old = random.random_bool(0.1);
        device.write_pages(&live, |_, old, new| match random.random_range(0..10) {
            _ if all_old => {}
            0..4 => {}
            4..8 => old.copy_from_slice(new),
            _ => tear(old, new, random),
        });
        Content::stored(device.stored)
    }
}

/// Replaces some sectors of a page by new ones: either the first ones, or a random selection.
fn tear(old: &mut [u8], new: &[u8], random: &mut impl RngExt) {
    let first = random.random_range(0..=PAGE / SECTOR);
    let in_order = random.random_bool(0.5);
    for (at, (old, new)) in old.chunks_mut(SECTOR).zip(new.chunks(SECTOR)).enumerate() {
        let is_new = if in_order { at < first } else { random.random_bool(0.5) };
        if is_new {
            old.copy_from_slice(new);
        }
    }
}

impl Content {
    fn stored(bytes: Vec<u8>) -> Self {
        let stored = bytes.clone();
        let clean = bytes.clone();
        let written = BTreeSet::new();
        Self { live: bytes, device: Device { stored, clean, written } }
    }
}

impl Device {
    /// Cuts the file, or fills it with zeros. Unoptimised, `Vec::resize` would write byte by byte.
    fn set_len(&mut self, len: usize) {
        for bytes in [&mut self.stored, &mut self.clean] {
            bytes.truncate(len);
            bytes.extend_from_slice(&vec![0; len - bytes.len()]);
        }
    }

    /// Returns the dirty pages of a file whose page cache contains `live`.
    fn dirty(&mut self, live: &[u8]) -> BTreeSet<usize> {
        // If the name of a file is durable, so is its length: journals keep this order.
        self.set_len(live.len());
        let pages = live.chunks(PAGE).zip(self.clean.chunks(PAGE)).enumerate();
        let dirty = pages.filter(|(page, (new, old))| new != old || self.written.contains(page));
        dirty.map(|(page, _)| page).collect()
    }

    /// Calls `write` for each dirty page with its number, the content on the device, and the new
    /// content. Afterwards all pages are clean.
    fn write_pages(&mut self, live: &[u8], mut write: impl FnMut(usize, &mut [u8], &[u8])) {
        for page in self.dirty(live) {
            let range = page * PAGE..live.len().min((page + 1) * PAGE);
            write(page, &mut self.stored[range.clone()], &live[range]);
        }
        self.clean.copy_from_slice(live);
        self.written.clear();
    }
}

/// A file in memory, which is much faster to create than one on a disk.
#[cfg(target_os = "linux")]
fn nameless_file() -> Arc<dyn DiskFile> {
    use std::os::fd::AsRawFd;

    use nix::sys::memfd::{MFdFlags, memfd_create};

    let file = memfd_create("file", MFdFlags::MFD_CLOEXEC).unwrap();
    OsDisk.open(format!("/proc/self/fd/{}", file.as_raw_fd()).as_ref()).unwrap()
}

#[cfg(not(target_os = "linux"))]
fn nameless_file() -> Arc<dyn DiskFile> {
    OsDisk.open(tempfile::NamedTempFile::new().unwrap().path()).unwrap()
}
