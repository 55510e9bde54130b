//! A mark: a file with the record of one entry, which is overwritten within one sector.

use std::cmp::Ordering;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use super::record::{RECORD_LEN, Record};
use crate::types::LogId;
use rmq_store::durable_file::unless_bad_sector;
use rmq_store::{Disk, DiskFile};

pub(super) struct Mark {
    pub file: Arc<dyn DiskFile>,
    record: Option<Record>,
}

impl Mark {
    /// A file that is missing or damaged becomes an empty mark.
    pub fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let bytes = unless_bad_sector(|| disk.read(path))?.flatten().unwrap_or_default();
        let file = match bytes.len() {
            RECORD_LEN => disk.open(path)?,
            _ => disk.create(path, &path.with_extension("new"), RECORD_LEN as u64, true)?,
        };
        Ok(Self { file, record: Record::decode(&bytes) })
    }

    pub fn get(&self) -> Option<Record> {
        self.record
    }

    pub fn id(&self) -> Option<LogId> {
        self.record.map(|record| record.id)
    }

    /// Changes the mark, without a flush.
    pub fn set(&mut self, record: Option<Record>) -> io::Result<()> {
        let bytes = record.map_or([0; RECORD_LEN], |record| record.encode());
        self.file.write_at(&mut [IoSlice::new(&bytes)], 0)?;
        self.record = record;
        Ok(())
    }

    /// Changes the mark durably.
    pub fn save(&mut self, record: Option<Record>) -> io::Result<()> {
        let before = self.record;
        self.set(record)?;
        self.file.sync_data().inspect_err(|_| self.record = before)
    }
}

/// A mark that only moves forward, in the files `NAME` and `NAME.copy`. The later one counts.
pub(super) struct DoubleMark {
    copies: [Mark; 2],
    /// Whether one file had no record when it was opened, although the other had one.
    pub was_damaged: bool,
}

impl DoubleMark {
    pub fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let second_path = path.with_extension("copy");
        // Older releases write only the first file.
        let had_second = disk.exists(&second_path)?;
        let mut first = Mark::open(disk, path)?;
        let mut second = Mark::open(disk, &second_path)?;
        let was_damaged = had_second && first.id().is_some() != second.id().is_some();
        match first.id().cmp(&second.id()) {
            Ordering::Less => first.set(second.get())?,
            Ordering::Greater => second.set(first.get())?,
            Ordering::Equal => {}
        }
        Ok(Self { copies: [first, second], was_damaged })
    }

    pub fn get(&self) -> Option<Record> {
        self.copies[0].get()
    }

    pub fn id(&self) -> Option<LogId> {
        self.copies[0].id()
    }

    /// Changes the mark, without a flush.
    pub fn set(&mut self, record: Record) -> io::Result<()> {
        self.copies.iter_mut().try_for_each(|copy| copy.set(Some(record)))
    }
}
