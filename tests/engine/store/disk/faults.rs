//! Lets the calls of a simulated disk fail, and damages its files.

use std::path::Path;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{EIO, ENOSPC, Hook, Image, MemDisk, Op, Verdict};
use crate::support::damage::Damage;

/// The calls that fail together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Calls {
    /// Those that need a file descriptor.
    Opens,
    Reads,
    /// Those that need disk space.
    Writes,
    Flushes,
}

impl Calls {
    pub const ALL: [Self; 4] = [Self::Opens, Self::Reads, Self::Writes, Self::Flushes];

    fn error_of(self, op: Op) -> Option<i32> {
        use Op::*;
        match (self, op) {
            (Self::Opens, Open | Create | Read | Replace | List | SyncDir) => {
                Some(nix::errno::Errno::EMFILE as i32)
            }
            (Self::Reads, Read | ReadAt | List | Exists | NextData | MapRead) => Some(EIO),
            (Self::Writes, Create | Replace | Rename | CreateDir | WriteAt | Reserve | Zero) => {
                Some(ENOSPC)
            }
            (Self::Flushes, SyncData | SyncDir | Replace) => Some(EIO),
            _ => None,
        }
    }
}

/// A hook that lets a share of the calls fail.
#[derive(Default)]
pub struct Failing(Mutex<Option<(Calls, f64, StdRng)>>);

impl Failing {
    pub fn begin(&self, calls: Calls, share: f64, seed: u64) {
        *self.0.lock() = Some((calls, share, StdRng::seed_from_u64(seed)));
    }

    pub fn end(&self) {
        *self.0.lock() = None;
    }
}

impl Hook for Failing {
    fn before(&self, _: &MemDisk, op: Op, _: &Path) -> Verdict {
        let mut state = self.0.lock();
        let Some((calls, share, random)) = &mut *state else { return Verdict::Go };
        match calls.error_of(op).filter(|_| random.random_bool(*share)) {
            None => Verdict::Go,
            Some(errno) if random.random_bool(0.5) => Verdict::Fail(errno),
            Some(errno) => Verdict::Short(random.random_range(0..600), errno),
        }
    }
}

impl MemDisk {
    /// Damages a file durably, and returns whether it has changed. [`Damage::OldCopy`] restores the
    /// file of `old`. Flips and zeros also reach the open files and mappings of a running store.
    pub fn damage(&self, path: &Path, damage: Damage, old: &Image, random: &mut StdRng) -> bool {
        let _gate = self.0.gate.write();
        let Some(inode) = self.file(path) else { return false };
        let intact = inode.live();
        match damage.apply(&intact, old.content(path), random) {
            Some(damaged) if damaged == intact => return false,
            Some(damaged) if damaged.len() == intact.len() => inode.rot(&intact, &damaged),
            Some(damaged) => {
                self.lose(path);
                self.put(path, &damaged);
            }
            None => self.lose(path),
        }
        true
    }

    /// Removes a file, or a folder with its content, durably.
    pub fn lose(&self, path: &Path) {
        self.0.names.lock().lose(path);
    }
}
