//! Saves the heads of all light queues, so that a start reads only the end of the log.
//!
//! A snapshot is a series of parts with checksums, because it can be too large to be kept in memory twice.
//! A new one has a higher number, and replaces the old one when it is flushed.

use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::names::{Head, Heads, Names, UnitId};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StoreError};
use crate::layout::UNFINISHED;
use rmq_protocol::light::Digest;
use rmq_protocol::names::{PhysicalOffset, TopicName};

/// The digit is the version of the format.
const FILE_PREFIX: &str = "names1-";
const HEADS_IN_PART: usize = 4096;
/// Maximum number of bytes of an encoded head with its digest.
const HEAD_LEN: usize = 66;
/// Maximum number of bytes of a part without its heads.
const PART_OVERHEAD: usize = 2048;
/// A part begins with its length and its checksum.
const FRAME_LEN: usize = 8;

/// The part of the log and the units that a snapshot covers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Extent {
    pub covered: Range<PhysicalOffset>,
    pub units: Range<UnitId>,
    /// Whether the heads include the plain queues of the covered records.
    pub has_plain: bool,
    /// The newest covered record, which shows whether the log is still the same.
    pub last_record: PhysicalOffset,
    pub last_record_sum: u32,
}

#[derive(Serialize, Deserialize)]
enum Part {
    Heads(TopicName, Vec<(Digest, Head)>),
    End(Extent),
}

pub struct Snapshots {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
}

impl Snapshots {
    /// The numbers of the files, lowest first.
    fn numbers(&self) -> Result<Vec<u64>, StoreError> {
        let entries = self.disk.list(&self.dir).or_io("list", &self.dir)?;
        let number = |name: &str| name.strip_prefix(FILE_PREFIX)?.parse().ok();
        Ok(entries.iter().filter_map(|entry| number(&entry.name)).collect())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{FILE_PREFIX}{number:020}"))
    }

    /// Deletes all snapshots, durably: they must not be used with the units of another generation.
    pub fn remove_all(&self) -> Result<(), StoreError> {
        self.remove(&self.numbers()?)
    }

    fn remove(&self, numbers: &[u64]) -> Result<(), StoreError> {
        for path in numbers.iter().map(|number| self.path(*number)) {
            self.disk.remove_file(&path).or_io("remove", &path)?;
        }
        self.disk.sync_dir(&self.dir).or_io("flush", &self.dir)
    }

    /// Saves the heads, of which none may be added or changed meanwhile. Returns the size in bytes.
    pub fn save(&self, names: &Names, extent: Extent) -> Result<u64, StoreError> {
        let older = self.numbers()?;
        let path = self.path(older.last().map_or(0, |last| last.saturating_add(1)));
        let (parents, count) = {
            let table = names.lock();
            (table.parents(), table.count())
        };

        let parts = 1 + parents.len() + count / HEADS_IN_PART;
        let capacity = (count * HEAD_LEN + parts * PART_OVERHEAD) as u64;
        let scratch = self.dir.join(format!("{FILE_PREFIX}{UNFINISHED}"));
        let file = self.disk.create(&path, &scratch, capacity, false).or_io("create", &path)?;
        let mut writer = SnapshotWriter { file: &*file, path: &path, len: 0 };
        let written = writer.all(names, parents, extent);
        if written.is_err() {
            // Each attempt on a full disk would leave a file.
            self.disk.remove_file(&path).or_io("remove", &path)?;
        }
        written?;

        self.disk.sync_dir(&self.dir).or_io("flush", &self.dir)?;
        self.remove(&older)?;
        Ok(writer.len)
    }

    /// The newest snapshot that is intact. Deletes the others.
    pub fn load(&self) -> Result<Option<(Heads, Extent)>, StoreError> {
        let mut numbers = self.numbers()?;
        let mut loaded = None;
        for index in (0..numbers.len()).rev() {
            let path = self.path(numbers[index]);
            let file = self.disk.open_to_read(&path).or_io("open", &path)?;
            loaded = read(&*file);
            if loaded.is_some() {
                numbers.remove(index);
                break;
            }
        }
        self.remove(&numbers)?;
        Ok(loaded)
    }
}

struct SnapshotWriter<'f> {
    file: &'f dyn DiskFile,
    path: &'f Path,
    len: u64,
}

impl SnapshotWriter<'_> {
    fn all(
        &mut self,
        names: &Names,
        parents: Vec<TopicName>,
        extent: Extent,
    ) -> Result<(), StoreError> {
        for parent in parents {
            let mut after = None;
            loop {
                let heads = names.lock().page(&parent, after, HEADS_IN_PART);
                let Some((last, _)) = heads.last() else { break };
                after = Some(*last);
                self.part(&Part::Heads(parent.clone(), heads))?;
            }
        }
        self.part(&Part::End(extent))?;
        self.file.sync_data().or_io("flush", self.path)
    }

    fn part(&mut self, part: &Part) -> Result<(), StoreError> {
        let bytes = postcard::to_vec(part).expect("a vector takes names, numbers and lists");
        let frame = [bytes.len() as u32, checksum(self.len, &bytes)].map(u32::to_be_bytes);
        let mut slices = [IoSlice::new(frame.as_flattened()), IoSlice::new(&bytes)];
        self.file.write_at(&mut slices, self.len).or_io("write", self.path)?;
        self.len += (FRAME_LEN + bytes.len()) as u64;
        Ok(())
    }
}

fn checksum(position: u64, bytes: &[u8]) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&position.to_be_bytes());
    checksum.update(bytes);
    checksum.finalize()
}

/// Reads a snapshot. `None` if the file is incomplete or unreadable: the heads can then be rebuilt from
/// the log.
fn read(file: &dyn DiskFile) -> Option<(Heads, Extent)> {
    let mut heads = Heads::new();
    let mut position = 0;
    loop {
        let mut frame = [[0; 4]; 2];
        file.read_at(frame.as_flattened_mut(), position).ok()?;
        let [len, expected] = frame.map(u32::from_be_bytes);
        if len as usize > HEADS_IN_PART * HEAD_LEN + PART_OVERHEAD {
            return None;
        }
        let mut bytes = vec![0; len as usize];
        file.read_at(&mut bytes, position + FRAME_LEN as u64).ok()?;
        if checksum(position, &bytes) != expected {
            return None;
        }
        match postcard::from_bytes(&bytes).ok()? {
            Part::Heads(parent, page) => heads.entry(parent).or_default().extend(page),
            Part::End(extent) => return Some((heads, extent)),
        }
        position += (FRAME_LEN + bytes.len()) as u64;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{Extent, Head, Names, PhysicalOffset, Snapshots, UnitId, read};
    use crate::disk::OsDisk;
    use rmq_protocol::light::LightName;
    use rmq_protocol::names::QueueOffset;
    use rmq_util::clock::TimestampMs;

    #[test]
    fn a_snapshot_with_any_changed_byte_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots { disk: Arc::new(OsDisk), dir: dir.path().to_owned() };
        let names = Names::default();
        let head = Head {
            last_unit: UnitId(3),
            end: QueueOffset(3),
            first_at: PhysicalOffset(0),
            last_at: PhysicalOffset(3),
            last_stored: TimestampMs(1),
        };
        names.lock().set(LightName::lite("P", "a"), head);
        let extent = Extent {
            covered: PhysicalOffset(0)..PhysicalOffset(9),
            units: UnitId(1)..UnitId(4),
            has_plain: false,
            last_record: PhysicalOffset(3),
            last_record_sum: 7,
        };
        let len = snapshots.save(&names, extent).unwrap();
        assert!(snapshots.load().unwrap().is_some());
        let path = snapshots.path(0);
        let intact = std::fs::read(&path).unwrap();
        for at in 0..len as usize {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            assert!(read(&*snapshots.disk.open_to_read(&path).unwrap()).is_none(), "byte {at}");
        }
        assert!(snapshots.load().unwrap().is_none());
    }
}
