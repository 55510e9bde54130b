//! Changes the checkpoint in the image of a crash, so that recovery takes each of its ways.

use std::ops::Range;
use std::path::Path;

use rand::{RngExt, rngs::StdRng};
use rmq_util::clock::TimestampMs;

use crate::store::disk::MemDisk;

/// The seal, which ends with [`CHECKSUM`].
const SEAL: Range<usize> = 4024..4048;
/// The CRC-32 of all other bytes, or 0.
const CHECKSUM: Range<usize> = 4040..4048;
/// The offsets up to which queues, index and log are flushed.
const OFFSETS: Range<usize> = 4048..4088;
/// Recovery uses the offsets only if this word is the complement of the first time.
const WITNESS: Range<usize> = 4088..4096;

/// Milliseconds by which the times are moved forward.
const AHEAD_MS: i64 = 2999;

/// The checkpoint that a recovery finds.
#[derive(Clone, Copy, Debug)]
pub enum Checkpoint {
    Intact,
    /// As version 0.1.0 writes it.
    Unsealed,
    /// As Apache writes it.
    OnlyTimes,
    Damaged,
}

impl Checkpoint {
    pub const ALL: [Self; 4] = [Self::Intact, Self::Unsealed, Self::OnlyTimes, Self::Damaged];

    pub fn random(random: &mut StdRng) -> Self {
        match random.random_range(0..6) {
            0 => Self::Unsealed,
            1 => Self::OnlyTimes,
            2 => Self::Damaged,
            _ => Self::Intact,
        }
    }
}

/// Makes the checkpoint of the store in `root` one of this `kind`. Returns the time up to which the
/// log is flushed according to it.
///
/// Recovery trusts a time only for data that is three seconds older. The times are moved forward,
/// so that one millisecond is enough. `moved` contains the times that were moved already.
pub fn prepare(disk: &MemDisk, root: &Path, kind: Checkpoint, moved: &mut [i64; 2]) -> TimestampMs {
    let path = root.join("checkpoint");
    let Some(mut content) = disk.content(&path) else { return TimestampMs(0) };
    move_times(&mut content, moved);
    match kind {
        Checkpoint::Intact => {}
        Checkpoint::Unsealed => content[SEAL].fill(0),
        Checkpoint::OnlyTimes => {
            for part in [SEAL, OFFSETS, WITNESS] {
                content[part].fill(0);
            }
        }
        Checkpoint::Damaged => content[CHECKSUM].fill(0xff),
    }
    disk.put(&path, &content);
    TimestampMs(moved[0] - AHEAD_MS)
}

/// A valid witness and a valid checksum stay valid.
fn move_times(content: &mut [u8], moved: &mut [i64; 2]) {
    let has_witness = content[WITNESS] == witness(content);
    let has_checksum = content[CHECKSUM] == checksum(content);
    for (word, moved) in content.as_chunks_mut::<8>().0.iter_mut().zip(moved) {
        let time = i64::from_be_bytes(*word);
        if time > 0 && time != *moved {
            *moved = time + AHEAD_MS;
            *word = moved.to_be_bytes();
        }
    }
    if has_witness {
        let witness = witness(content);
        content[WITNESS].copy_from_slice(&witness);
    }
    if has_checksum {
        let checksum = checksum(content);
        content[CHECKSUM].copy_from_slice(&checksum);
    }
}

fn witness(content: &[u8]) -> [u8; 8] {
    std::array::from_fn(|at| !content[at])
}

fn checksum(content: &[u8]) -> [u8; 8] {
    let covered = [&content[..CHECKSUM.start], &content[CHECKSUM.end..]].concat();
    i64::from(crc32fast::hash(&covered)).to_be_bytes()
}
