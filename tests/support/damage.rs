//! The ways in which a disk or an operator damages a file, on real and on simulated disks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rand::{RngExt, rngs::StdRng};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_store::{Disk, OsDisk};

use super::waiting::until_ok;

const SECTOR: usize = 512;
pub const RECORD_MAGIC: [u8; 4] = [0xda, 0xa3, 0x20, 0xa7];
/// Real files can be large and sparse, so they are copied in chunks. Damage begins in the first one.
const CHUNK: u64 = 128 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Flips one bit.
    Flip,
    Truncation,
    /// Fills one sector with zeros.
    Zeros,
    Deletion,
    /// Restores an earlier version.
    OldCopy,
}

impl Damage {
    pub const ALL: [Self; 5] =
        [Self::Flip, Self::Truncation, Self::Zeros, Self::Deletion, Self::OldCopy];

    /// Returns the damaged `content`. `None` is a missing file, also in `old`. The damage never
    /// begins in the zeros at the end of a file, where it would rarely matter.
    pub fn apply(self, content: &[u8], old: Option<&[u8]>, random: &mut StdRng) -> Option<Vec<u8>> {
        let last = content.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let at = random.random_range(0..=last);
        let mut bytes = content.to_owned();
        match self {
            Self::Deletion => return None,
            Self::OldCopy => return old.map(<[u8]>::to_vec),
            _ if content.is_empty() => {}
            Self::Flip => bytes[at] ^= 1u8 << random.random_range(0..8u8),
            Self::Truncation => bytes.truncate(at),
            Self::Zeros => bytes.chunks_mut(SECTOR).nth(at / SECTOR).unwrap().fill(0),
        }
        Some(bytes)
    }

    /// Damages a real file, if it exists. Flips and zeros also reach a process that has it open.
    pub fn inflict(self, path: &Path, old: &Files, random: &mut StdRng) {
        let opened = File::options().write(true).open(path);
        let (Ok(file), Ok(Content(intact, ..))) = (opened, Content::read(path)) else { return };
        match (self.apply(&intact, None, random), old.0.get(path)) {
            (None, Some(old)) if self == Self::OldCopy => old.write(path),
            (None, _) => fs::remove_file(path).unwrap(),
            (Some(short), _) if self == Self::Truncation => {
                file.set_len(short.len() as u64).unwrap()
            }
            (Some(damaged), _) => (0..intact.len())
                .filter(|at| intact[*at] != damaged[*at])
                .for_each(|at| file.write_all_at(&damaged[at..=at], at as u64).unwrap()),
        }
    }
}

/// A copy of the real files below a folder.
#[derive(Clone, Default, PartialEq)]
pub struct Files(BTreeMap<PathBuf, Content>);

/// The first chunk of a file, the later ones that have data with their positions, and its length.
#[derive(Clone, PartialEq)]
struct Content(Vec<u8>, Vec<(u64, Vec<u8>)>, u64);

impl Content {
    fn read(path: &Path) -> io::Result<Self> {
        let file = OsDisk.open_to_read(path)?;
        let len = file.len()?;
        let mut later = Vec::new();
        let mut next = CHUNK;
        let chunk = |at: u64| {
            let mut bytes = vec![0; CHUNK.min(len - at) as usize];
            file.read_at(&mut bytes, at).map(|()| bytes)
        };
        while next < len
            && let Some(data) = file.next_data(next)?.filter(|data| *data < len)
        {
            let at = data - data % CHUNK;
            later.push((at, chunk(at)?));
            next = at + CHUNK;
        }
        later.retain(|(_, bytes)| *bytes != vec![0; bytes.len()]);
        Ok(Self(chunk(0)?, later, len))
    }

    fn write(&self, path: &Path) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let file = File::create(path).unwrap();
        file.set_len(self.2).unwrap();
        file.write_all_at(&self.0, 0).unwrap();
        self.1.iter().for_each(|(at, bytes)| file.write_all_at(bytes, *at).unwrap());
    }
}

impl Files {
    /// Copies the files as they are at one moment.
    pub fn of(folder: &Path) -> Self {
        until_ok(|| match (Self::read(folder)?, Self::read(folder)?) {
            (first, second) if first == second => Ok(first),
            _ => Err(io::Error::other("the files keep changing")),
        })
    }

    fn read(folder: &Path) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            match entry?.path() {
                path if path.is_dir() => files.extend(Self::read(&path)?.0),
                path => drop(files.insert(path.clone(), Content::read(&path)?)),
            }
        }
        Ok(Self(files))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Path, &[u8])> {
        self.0.iter().map(|(path, content)| (&**path, &*content.0))
    }

    /// Replaces the content of `folder`, of which this is a copy. Files are overwritten in place,
    /// because a member of a group takes new files for a restored backup.
    pub fn restore(&self, folder: &Path) {
        self.remove_others(folder);
        self.0.iter().for_each(|(path, content)| content.write(path));
    }

    fn remove_others(&self, folder: &Path) {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            match (path.is_dir(), self.0.keys().any(|kept| kept.starts_with(&path))) {
                (true, true) => self.remove_others(&path),
                (true, false) => fs::remove_dir_all(path).unwrap(),
                (false, true) => {}
                (false, false) => fs::remove_file(path).unwrap(),
            }
        }
    }
}

/// The messages in a file of the commit log whose bytes differ in `damaged`.
pub fn damaged_messages(before: &[u8], damaged: &[u8]) -> Vec<ReceivedMessage> {
    // Records are found by their magic code, because `before` may have older damage.
    let starts = before.windows(8).enumerate().filter(|(_, head)| head[4..] == RECORD_MAGIC);
    let records = starts.filter_map(|(at, head)| {
        let range = at..at + u32::from_be_bytes(head[..4].try_into().unwrap()) as usize;
        before.get(range.clone()).filter(|record| damaged.get(range) != Some(record))
    });
    records.filter_map(|record| ReceivedMessage::decode(&record.to_vec().into()).ok()).collect()
}
