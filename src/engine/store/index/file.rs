//! Reads and writes one index file. An index file is a hash table on disk that maps the hashes of
//! message keys to records (`store.md` 2.3).
//!
//! Index files are derived from the commit log. They are the only files that are written through a
//! memory mapping. Disk space is reserved before the mapped memory is written, so that a full disk
//! causes an error and not a signal that ends the process.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;

use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::store::config::StoreConfig;
use crate::engine::store::disk::DiskFile;
use crate::engine::store::disk::mmap::WritableRegion;
use crate::engine::store::error::{IoContext, StoreError};
use crate::engine::store::layout;
use crate::engine::store::layout::{INDEX_ENTRY_LEN, INDEX_HEADER_LEN, IndexEntry, IndexHeader};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::platform;

/// Number of entries for which disk space is reserved at once: 1.25 MiB.
const RESERVE_ENTRIES: u32 = 1 << 16;

/// A write through the mapping needs disk space for the whole part of the file that Linux caches as
/// one unit (a folio). Such a part has at most this many bytes.
const FOLIO: u64 = 2 << 20;

/// Number of slots that are read together before entries are added to them.
const TOUCHED_AHEAD: usize = 16;

/// The key of a record, to be added to the index.
#[derive(Clone, Copy, Debug)]
pub struct IndexedKey {
    /// Hash of topic and key, see [`layout::key_hash`].
    pub hash: i32,
    /// Physical offset of the record.
    pub offset: PhysicalOffset,
    /// Store time of the record.
    pub stored: TimestampMs,
}

/// Dimensions of an index file.
#[derive(Clone, Copy, Debug)]
pub struct IndexShape {
    /// Number of hash slots.
    pub slots: u32,
    /// Number of entries, including entry 0, which is never used.
    pub entries: u32,
}

impl IndexShape {
    /// The dimensions set in `config`.
    pub fn of(config: &StoreConfig) -> Self {
        Self { slots: config.max_hash_slot_num, entries: config.max_index_num }
    }

    /// File size in bytes.
    pub fn file_len(self) -> u64 {
        layout::index_file_len(self.slots, self.entries)
    }
}

/// An open index file.
pub struct IndexFile {
    path: PathBuf,
    shape: IndexShape,
    file: Arc<dyn DiskFile>,
    inner: RwLock<Inner>,
}

struct Inner {
    header: IndexHeader,
    region: Box<dyn WritableRegion>,
    /// First entry number without reserved disk space; 0 if the slots have none either.
    reserved: u32,
}

impl IndexFile {
    /// Maps `file`, which must have the given dimensions. If it has no entries, its header starts
    /// with the values of `inherited`.
    pub fn new(
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        shape: IndexShape,
        inherited: IndexHeader,
    ) -> Result<Self, StoreError> {
        let len = usize::try_from(shape.file_len()).unwrap_or(usize::MAX);
        let region = file.map_write(len).or_io("map", &path)?;
        // Not read through the mapping: on tmpfs, even that needs space.
        let mut bytes = [0; INDEX_HEADER_LEN];
        file.read_at(&mut bytes, 0).or_io("read", &path)?;
        let mut header = IndexHeader::decode(&bytes);
        if header.entry_count <= 0 {
            header = IndexHeader { slot_count: 0, entry_count: 1, ..inherited };
        }
        let inner = Inner { header, region, reserved: 0 };
        Ok(Self { path, shape, file, inner: RwLock::new(inner) })
    }

    /// Keeps only the entries before number `end`, all of which are flushed, and makes the hash slots
    /// again from them: a power cut may have destroyed slots and later entries. Returns whether the
    /// entries are intact; if not, the file is of no use.
    pub fn keep_before(&self, end: u32) -> bool {
        let mut inner = self.inner.write();
        let has_them = inner.header.entry_count.unsigned_abs() >= end && end <= self.shape.entries;
        if end <= 1 || !has_them || self.reserve(&mut inner, end - 1).is_err() {
            return false;
        }
        let Inner { header, region, .. } = &mut *inner;
        let region = region.bytes_mut();
        let Some(slots) = region.get_mut(layout::index_slot_at(0)..) else { return false };
        slots[..4 * self.shape.slots as usize].fill(0);
        (header.slot_count, header.end_offset) = (0, header.begin_offset);
        for number in 1..end {
            let at = layout::index_entry_at(self.shape.slots, number);
            let Some(entry) = region.get(at..).and_then(|bytes| bytes.first_chunk()) else {
                return false;
            };
            let entry = IndexEntry::decode(entry);
            if entry.physical_offset < header.end_offset || entry.previous >= number as i32 {
                return false;
            }
            let slot_at = self.slot_at(entry.key_hash);
            header.slot_count += i32::from(int_at(region, slot_at) == 0);
            put_at(region, slot_at, &(number as i32).to_be_bytes());
            header.end_offset = entry.physical_offset;
            // The entry has no milliseconds.
            let since = i64::from(entry.seconds) * 1000 + 999;
            header.end_timestamp = TimestampMs(header.begin_timestamp.0.saturating_add(since));
        }
        header.entry_count = end as i32;
        put_at(region, 0, &header.encode());
        true
    }

    /// Path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The current header.
    pub fn header(&self) -> IndexHeader {
        self.inner.read().header
    }

    /// Whether the file has no free entry.
    pub fn is_full(&self) -> bool {
        self.header().entry_count as u32 >= self.shape.entries
    }

    /// Adds entries for `keys` until the file is full. Returns the number of added entries.
    pub fn put(&self, keys: &[IndexedKey]) -> Result<usize, StoreError> {
        let mut inner = self.inner.write();
        let room = (self.shape.entries as usize).saturating_sub(inner.header.entry_count as usize);
        let keys = &keys[..keys.len().min(room)];
        if keys.is_empty() {
            return Ok(0);
        }
        // Before header and slots are touched.
        let first = inner.header.entry_count as u32;
        self.reserve(&mut inner, first)?;
        let result = keys.chunks(TOUCHED_AHEAD).try_for_each(|some| {
            // The slots are spread over the whole file: reading several in a row lets their cache
            // misses overlap.
            let slots = some.iter().map(|key| int_at(inner.region.bytes(), self.slot_at(key.hash)));
            std::hint::black_box(slots.fold(0, |all, slot| all ^ slot));
            some.iter().try_for_each(|key| self.put_one(&mut inner, key))
        });
        let header = inner.header.encode();
        put_at(inner.region.bytes_mut(), 0, &header);
        result.map(|()| keys.len())
    }

    fn slot_at(&self, key_hash: i32) -> usize {
        layout::index_slot_at(key_hash.unsigned_abs() % self.shape.slots)
    }

    /// Adds one entry. The caller writes the changed header to the file.
    fn put_one(&self, inner: &mut Inner, key: &IndexedKey) -> Result<(), StoreError> {
        let number = inner.header.entry_count as u32;
        self.reserve(inner, number)?;
        let header = &mut inner.header;
        if number <= 1 {
            header.begin_offset = key.offset;
            header.begin_timestamp = key.stored;
        }
        let slot_at = self.slot_at(key.hash);
        let previous = int_at(inner.region.bytes(), slot_at);
        let previous = if previous > 0 && previous < header.entry_count { previous } else { 0 };
        let seconds = key.stored.since(header.begin_timestamp) / 1000;
        let entry = IndexEntry {
            key_hash: key.hash,
            physical_offset: key.offset,
            seconds: seconds.clamp(0, i64::from(i32::MAX)) as i32,
            previous,
        };
        if previous == 0 {
            header.slot_count += 1;
        }
        header.entry_count += 1;
        header.end_offset = key.offset;
        header.end_timestamp = key.stored;
        let entry_at = layout::index_entry_at(self.shape.slots, number);
        let region = inner.region.bytes_mut();
        put_at(region, entry_at, &entry.encode());
        put_at(region, slot_at, &(number as i32).to_be_bytes());
        Ok(())
    }

    /// Reserves disk space for the slots and for entry `number` before they are written.
    fn reserve(&self, inner: &mut Inner, number: u32) -> Result<(), StoreError> {
        if number < inner.reserved {
            return Ok(());
        }
        let reserve = |from: usize, to: usize| {
            let from = from as u64 / FOLIO * FOLIO;
            let to = (to as u64).next_multiple_of(FOLIO).min(self.shape.file_len());
            self.file.reserve(from, to - from).or_io("reserve room in", &self.path)
        };
        if inner.reserved == 0 {
            reserve(0, layout::index_slot_at(self.shape.slots))?;
        }
        let end = number.saturating_add(RESERVE_ENTRIES).min(self.shape.entries);
        let entry_at = |number| layout::index_entry_at(self.shape.slots, number);
        reserve(entry_at(number), entry_at(end))?;
        inner.reserved = end;
        Ok(())
    }

    /// Appends to `found` the records with `key_hash` stored between `begin` and `end`, newest
    /// first, until it has `max` elements (`IndexFile.selectPhyOffset`).
    pub fn select(
        &self,
        key_hash: i32,
        max: usize,
        (begin, end): (TimestampMs, TimestampMs),
        found: &mut Vec<PhysicalOffset>,
    ) {
        let inner = self.inner.read();
        let count = inner.header.entry_count;
        if count <= 1 {
            // The slots may have no disk space yet.
            return;
        }
        let bytes = inner.region.bytes();
        let slot = key_hash.unsigned_abs() % self.shape.slots;
        let mut number = int_at(bytes, layout::index_slot_at(slot));
        // Entry numbers must decrease along a chain, so that a damaged chain ends too.
        while number > 0 && number < count && found.len() < max {
            let at = layout::index_entry_at(self.shape.slots, number as u32);
            let Some(entry) = bytes.get(at..).and_then(|b| b.first_chunk::<INDEX_ENTRY_LEN>())
            else {
                return;
            };
            let entry = IndexEntry::decode(entry);
            if entry.seconds < 0 {
                return;
            }
            let stored =
                inner.header.begin_timestamp.0.saturating_add(i64::from(entry.seconds) * 1000);
            if entry.key_hash == key_hash && stored >= begin.0 && stored <= end.0 {
                found.push(entry.physical_offset);
            }
            if stored < begin.0 || entry.previous >= number {
                return;
            }
            number = entry.previous;
        }
    }

    /// Whether this file has an entry for `key_hash` and the record at `offset`.
    pub fn holds(&self, key_hash: i32, offset: PhysicalOffset) -> bool {
        let mut found = Vec::new();
        let ever = (TimestampMs(0), TimestampMs(i64::MAX));
        self.select(key_hash, usize::MAX, ever, &mut found);
        found.contains(&offset)
    }

    /// Flushes the file to disk.
    pub fn sync(&self) -> Result<(), StoreError> {
        if platform::FLUSHES_MAPPINGS {
            self.inner.read().region.flush().or_io("flush", &self.path)?;
        }
        // Flushes the file instead of the mapping, so that entries can be added in the meantime.
        self.file.sync_data().or_io("flush", &self.path)
    }
}

fn int_at(bytes: &[u8], at: usize) -> i32 {
    bytes.get(at..).and_then(|b| b.first_chunk()).map_or(0, |word| i32::from_be_bytes(*word))
}

fn put_at(region: &mut [u8], at: usize, value: &[u8]) {
    if let Some(place) = region.get_mut(at..at + value.len()) {
        place.copy_from_slice(value);
    }
}
