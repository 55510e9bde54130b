//! Limits how many clusters of processes run at a time.
//!
//! Many tests run at once, because most of them only wait. A cluster also needs the processor, and its servers
//! have the time limits that rmq is shipped with.

use std::thread::{self, ThreadId};

use parking_lot::{Condvar, Mutex};

const CLUSTERS_PER_CORE: usize = 4;

/// For each running cluster, the thread that has started it.
static OWNERS: Mutex<Vec<ThreadId>> = Mutex::new(Vec::new());
static FREED: Condvar = Condvar::new();

/// The permission to run one cluster, until the value is dropped.
pub struct ClusterSlot(ThreadId);

impl ClusterSlot {
    /// Waits for a free slot. A thread that has one already does not wait, so tests with two clusters
    /// cannot block each other.
    pub fn take() -> Self {
        let limit = CLUSTERS_PER_CORE * thread::available_parallelism().map_or(1, usize::from);
        let owner = thread::current().id();
        let mut owners = OWNERS.lock();
        FREED.wait_while(&mut owners, |owners| owners.len() >= limit && !owners.contains(&owner));
        owners.push(owner);
        Self(owner)
    }
}

impl Drop for ClusterSlot {
    fn drop(&mut self) {
        let mut owners = OWNERS.lock();
        let index = owners.iter().position(|owner| *owner == self.0).unwrap();
        owners.swap_remove(index);
        FREED.notify_one();
    }
}
