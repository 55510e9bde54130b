//! Remembers which readers of light queues have passed a fence since the takeover.
//!
//! There can be a light queue for each device, so a reader has no fence of its own, and costs only a hash.

use std::collections::HashSet;
use std::hash::BuildHasher;

use parking_lot::Mutex;

use crate::state::catalog::light_offsets::Reader;
use rmq_protocol::names::PhysicalOffset;

/// Number of checked readers at which the checks end. The table of offsets holds fewer readers.
const MAX_READERS: usize = 3_000_000;

#[derive(Default)]
struct Checks {
    /// The end of the commit log at the takeover. `None` if no reader needs a check.
    log_end: Option<PhysicalOffset>,
    checked: HashSet<u64>,
}

impl Checks {
    fn hash_of(&self, reader: Reader<'_>) -> u64 {
        self.checked.hasher().hash_one((reader.queue, reader.group))
    }
}

#[derive(Default)]
pub struct LightChecks(Mutex<Checks>);

impl LightChecks {
    /// Checks all readers against `log_end` from now on, or none.
    pub fn take_over(&self, log_end: Option<PhysicalOffset>) {
        *self.0.lock() = Checks { log_end, ..Checks::default() };
    }

    /// The end of the commit log at the takeover, if `reader` has not been checked since.
    pub fn open_check(&self, reader: Reader<'_>) -> Option<PhysicalOffset> {
        let checks = self.0.lock();
        checks.log_end.filter(|_| !checks.checked.contains(&checks.hash_of(reader)))
    }

    pub fn mark_checked(&self, reader: Reader<'_>) {
        let mut checks = self.0.lock();
        let hash = checks.hash_of(reader);
        checks.checked.insert(hash);
        if checks.checked.len() >= MAX_READERS {
            *checks = Checks::default();
        }
    }
}
