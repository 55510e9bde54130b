//! Remembers which clients have lately asked for an offset of a queue, as a consumer does before a seek.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;

use parking_lot::Mutex;

use rmq_protocol::names::QueueId;

/// At least this many of the latest lookups are remembered, and at most twice as many.
const REMEMBERED: usize = 65_536;

#[derive(Clone, Copy, Hash)]
pub enum Asker {
    Connection(u64),
    /// Clients ask on the second port of the broker, but always pull on the first one.
    Host(IpAddr),
}

#[derive(Default)]
pub struct Lookups {
    /// The newer set is first.
    hashes: Mutex<[HashSet<u64>; 2]>,
    hasher: RandomState,
}

impl Lookups {
    pub fn record(&self, queue: (&str, QueueId), asker: Asker) {
        let [newer, older] = &mut *self.hashes.lock();
        if newer.len() == REMEMBERED {
            *older = std::mem::take(newer);
        }
        newer.insert(self.hasher.hash_one((queue, asker)));
    }

    pub fn contains(&self, queue: (&str, QueueId), asker: Asker) -> bool {
        let hash = self.hasher.hash_one((queue, asker));
        self.hashes.lock().iter().any(|hashes| hashes.contains(&hash))
    }

    pub fn clear(&self) {
        *self.hashes.lock() = Default::default();
    }
}
