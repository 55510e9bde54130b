//! Finds the files of one consume queue and the end of its units.
//!
//! The scan changes no files. It also keeps no file open, because tens of thousands of queues may
//! be scanned at a start.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ends::QueueEnd;
use crate::disk::foreign;
use crate::disk::restore_file;
use crate::disk::{Disk, DiskFile, data_len};
use crate::error::{IoContext, StoreError};
use crate::layout;
use crate::layout::{UNIT_LEN, Unit};
use rmq_protocol::names::PhysicalOffset;

/// Bytes of the first read in a file; most queues are shorter. A multiple of both the unit length
/// and the page size, since file systems report unwritten ranges in whole pages.
const FIRST_CHUNK: usize = 1024 * UNIT_LEN;
/// Smallest range that file systems report as written, in bytes.
const PAGE: usize = 4096;
/// Bytes of each further read.
const CHUNK: usize = 4 * FIRST_CHUNK;

/// Maximum number of files in a row that are restored. A longer gap comes from a file with a wrong name.
const MAX_MISSING: u64 = 10_000;

/// Result of a scan. Positions are in bytes, counted over all files of the queue.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Start of the first file.
    pub first: u64,
    /// End of the last file.
    pub files_end: u64,
    /// End of the last written unit; equals `first` if there is none.
    pub end: u64,
    /// The last written unit.
    pub last: Option<Unit>,
    /// The first unit whose record the log still contains; equals `end` if there is none.
    pub min: u64,
    /// Whether there may be non-zero bytes after `end`.
    pub leftovers: bool,
}

/// Shortens a truncated file of `len` bytes to whole units. Filled up with zeros, a torn unit could look
/// intact, but have the code of other tags.
fn drop_torn_unit(disk: &dyn Disk, path: &Path, len: u64) -> Result<(), StoreError> {
    match len % UNIT_LEN as u64 {
        0 => Ok(()),
        torn => disk.open(path).and_then(|file| file.set_len(len - torn)).or_io("shorten", path),
    }
}

/// A scan of one queue.
pub struct QueueScan<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    file_size: u64,
    open: Option<(u64, Arc<dyn DiskFile>)>,
    /// If short and missing files are to be restored and not reported: the folder for unfinished files.
    pub restores: Option<&'a Path>,
}

impl<'a> QueueScan<'a> {
    /// A scan of the files in `dir`, each of `file_size` bytes.
    pub fn new(disk: &'a dyn Disk, dir: &'a Path, file_size: u64) -> Self {
        Self { disk, dir, file_size, open: None, restores: None }
    }

    /// Finds the end of the queue and its first unit whose record is at or after `log_min`. With
    /// `thorough`, reads all units of the last three files, as Java does. Otherwise finds the end
    /// by binary search and does not check the units before it.
    pub fn run(&mut self, thorough: bool, log_min: PhysicalOffset) -> Result<Found, StoreError> {
        let (first, files_end) = self.list()?;
        if first == files_end {
            return Ok(Found::default());
        }
        self.read_files(first, files_end, thorough, log_min)
    }

    /// Like [`QueueScan::run`] after a clean stop, without listing the folder, which takes longer than
    /// the rest. `None` unless the queue still ends as `saved`, and before the end of its first file, so
    /// that it has no other one.
    pub fn as_saved(&mut self, saved: &QueueEnd, log_min: PhysicalOffset) -> Option<Found> {
        let end = u64::try_from(saved.max.0).ok()?.checked_mul(UNIT_LEN as u64)?;
        // A complete scan reports errors.
        if end >= self.file_size || self.file(0).ok()?.len().ok()? != self.file_size {
            return None;
        }
        let found = self.read_files(0, self.file_size, false, log_min).ok()?;
        let is_same = found.end == end && found.last?.end() == saved.physical_end;
        (is_same && !found.leftovers).then_some(found)
    }

    /// Implements [`QueueScan::run`] for the files between the bytes `first` and `files_end`.
    fn read_files(
        &mut self,
        first: u64,
        files_end: u64,
        thorough: bool,
        log_min: PhysicalOffset,
    ) -> Result<Found, StoreError> {
        let is_one_file = files_end == first + self.file_size && self.file_size > PAGE as u64;
        if is_one_file && !self.has_data(first + PAGE as u64)? {
            return self.read_short(first, log_min);
        }

        let back = if thorough { 3 * self.file_size } else { self.file_size };
        let mut start = first.max(files_end.saturating_sub(back));
        // The last files can be empty, so this goes back to a file that begins with a unit.
        while start > first && !self.unit_at(start)?.is_written() {
            start -= self.file_size;
        }
        if !thorough {
            start = self.last_written_chunk(start)?;
        }

        let (end, last, mut leftovers) = self.read_to_end(start, files_end)?;
        leftovers |= files_end > self.base_of(end) + self.file_size;
        let min = if last.is_some() { self.first_held(first, end, log_min)? } else { first };
        Ok(Found { first, files_end, end, last, min, leftovers })
    }

    /// Scans a queue that has data only in the first page of its only file, like most queues of a broker
    /// with very many. Longer reads would fill the page cache with zeros.
    fn read_short(&mut self, first: u64, log_min: PhysicalOffset) -> Result<Found, StoreError> {
        let mut page = [0; PAGE.next_multiple_of(UNIT_LEN)];
        self.read(first, &mut page[..PAGE])?;
        let units = || Unit::decode_all(&page).take_while(Unit::is_written);
        let written = units().count() * UNIT_LEN;
        let unit_at = |at: i64| Ok(Unit::decode(&page.as_chunks().0[at as usize]));
        let gone =
            first_held(0..(written / UNIT_LEN) as i64, 0, log_min, unit_at)? as usize * UNIT_LEN;
        Ok(Found {
            first,
            files_end: first + self.file_size,
            end: first + written as u64,
            last: units().last(),
            min: first + gone as u64,
            leftovers: data_len(&page[written..]) > 0,
        })
    }

    /// Start of the first file and end of the last one. Fails if a file has a wrong name or size,
    /// or if one is missing.
    ///
    /// With `restores`, first fills short and missing files with zeros.
    fn list(&self) -> Result<(u64, u64), StoreError> {
        let mut range: Option<(u64, u64)> = None;
        // The list omits folders, empty files and unfinished files whose names are no offsets.
        for entry in foreign::list_files(self.disk, self.dir).or_io("list", self.dir)? {
            let path = self.dir.join(&entry.name);
            let base = layout::parse_offset_file_name(&entry.name).filter(|base| {
                !entry.is_dir && base % self.file_size == 0 && *base <= i64::MAX as u64
            });
            let Some(base) = base else {
                return Err(StoreError::Stray {
                    path,
                    expected: "only files named by their start offset, 20 digits, \
                               a multiple of mappedFileSizeConsumeQueue",
                });
            };

            let (_, end) = range.get_or_insert((base, base));
            if let Some(scratch) = self.restores
                && entry.len <= self.file_size
                && (entry.len < self.file_size || *end < base)
                && (base - *end) / self.file_size <= MAX_MISSING
            {
                drop_torn_unit(self.disk, &path, entry.len)?;
                for path in
                    (*end..=base).step_by(self.file_size as usize).map(|base| self.path(base))
                {
                    restore_file(self.disk, &path, scratch, self.file_size)
                        .or_io("restore", &path)?;
                }
                *end = base;
            } else if entry.len != self.file_size {
                return Err(StoreError::FileSize {
                    path,
                    expected: self.file_size,
                    found: entry.len,
                    hint: "mappedFileSizeConsumeQueue must be what the files were made with; \
                           a consume queue that is removed is made again from the commit log",
                });
            }

            if *end != base {
                return Err(StoreError::Gap { expected: self.path(*end), found: path });
            }
            *end += self.file_size;
        }
        Ok(range.unwrap_or_default())
    }

    /// Start of the last chunk in the file at `base` whose first unit is written. Uses binary
    /// search, since there are no gaps between written units.
    fn last_written_chunk(&mut self, base: u64) -> Result<u64, StoreError> {
        let at = |chunk: u64| base + chunk * FIRST_CHUNK as u64;
        let chunks = self.file_size.div_ceil(FIRST_CHUNK as u64);
        if chunks < 2 || !self.unit_at(at(1))?.is_written() {
            return Ok(base);
        }
        let mut written = 1;
        let mut unwritten = chunks;
        while unwritten - written > 1 {
            let middle = written + (unwritten - written) / 2;
            if self.unit_at(at(middle))?.is_written() {
                written = middle;
            } else {
                unwritten = middle;
            }
        }
        Ok(at(written))
    }

    /// Reads units from byte `start` up to the first unwritten one. Returns the end of the last
    /// written unit, that unit, and whether its file may contain non-zero bytes after it.
    fn read_to_end(
        &mut self,
        start: u64,
        files_end: u64,
    ) -> Result<(u64, Option<Unit>, bool), StoreError> {
        let mut last = None;
        let mut at = start;
        let mut chunk = vec![0; FIRST_CHUNK];
        while at < files_end {
            let in_file = self.base_of(at) + self.file_size - at;
            let len = in_file.min(chunk.len() as u64) as usize;
            self.read(at, &mut chunk[..len])?;
            let mut written = 0;
            for unit in Unit::decode_all(&chunk[..len]).take_while(Unit::is_written) {
                last = Some(unit);
                written += UNIT_LEN;
            }
            if written < len {
                let leftovers =
                    data_len(&chunk[written..len]) > 0 || self.has_data(at + len as u64)?;
                return Ok((at + written as u64, last, leftovers));
            }
            at += len as u64;
            chunk.resize(CHUNK, 0);
        }
        Ok((at, last, false))
    }

    /// Whether the file that contains byte `at - 1` has data from `at` on.
    fn has_data(&mut self, at: u64) -> Result<bool, StoreError> {
        let base = self.base_of(at - 1);
        if at == base + self.file_size {
            return Ok(false);
        }
        let data = self.file(base)?.next_data(at - base);
        Ok(data.map_err(|source| self.read_error(base, source))?.is_some())
    }

    /// The first unit between the bytes `first` and `end` whose record is at or after `log_min`.
    fn first_held(
        &mut self,
        first: u64,
        end: u64,
        log_min: PhysicalOffset,
    ) -> Result<u64, StoreError> {
        let [first, end] = [first, end].map(|byte| (byte / UNIT_LEN as u64) as i64);
        let held =
            first_held(first..end, first, log_min, |at| self.unit_at(at as u64 * UNIT_LEN as u64))?;
        Ok(held as u64 * UNIT_LEN as u64)
    }

    fn unit_at(&mut self, byte: u64) -> Result<Unit, StoreError> {
        let mut bytes = [0; UNIT_LEN];
        self.read(byte, &mut bytes)?;
        Ok(Unit::decode(&bytes))
    }

    /// Reads bytes that are all in one file.
    fn read(&mut self, at: u64, out: &mut [u8]) -> Result<(), StoreError> {
        let base = self.base_of(at);
        let file = self.file(base)?;
        file.read_at(out, at - base).map_err(|source| self.read_error(base, source))
    }

    fn file(&mut self, base: u64) -> Result<Arc<dyn DiskFile>, StoreError> {
        if let Some((_, file)) = self.open.as_ref().filter(|(open, _)| *open == base) {
            return Ok(file.clone());
        }
        let path = self.path(base);
        let file = self.disk.open(&path).or_io("open", &path)?;
        self.open = Some((base, file.clone()));
        Ok(file)
    }

    fn read_error(&self, base: u64, source: std::io::Error) -> StoreError {
        StoreError::Io { what: "read", path: self.path(base), source }
    }

    fn path(&self, base: u64) -> PathBuf {
        self.dir.join(layout::offset_file_name(base))
    }

    fn base_of(&self, byte: u64) -> u64 {
        byte - byte % self.file_size
    }
}

/// The first offset in `searched` whose record a log that begins at `log_min` may contain. The files of the
/// queue begin at the offset `first`.
///
/// A message counts as cleaned only if the unit before it agrees. Otherwise one blank or damaged unit in
/// the middle of a queue could hide all earlier messages.
pub fn first_held(
    searched: Range<i64>,
    first: i64,
    log_min: PhysicalOffset,
    mut unit_at: impl FnMut(i64) -> Result<Unit, StoreError>,
) -> Result<i64, StoreError> {
    let mut is_cleaned = |offset: i64| -> Result<bool, StoreError> {
        let mut at = offset;
        let mut later_record = None;
        loop {
            let unit = unit_at(at)?;
            if !unit.is_blank() {
                let is_before =
                    unit.is_written() && unit.physical_offset < later_record.unwrap_or(log_min);
                if !is_before || later_record.is_some() {
                    return Ok(is_before);
                }
                later_record = Some(unit.physical_offset);
            }
            if at <= first {
                return Ok(true);
            }
            // A queue can begin with a whole file of blank units.
            at = first.max(at - 1 - (offset - at) / 4);
        }
    };

    let mut low = searched.start;
    let mut middle = searched.start;
    let mut high = searched.end;
    while low < high {
        if is_cleaned(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
        middle = low + (high - low) / 2;
    }
    Ok(low)
}
