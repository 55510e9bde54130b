//! Light queues: any number of small queues, without a file, a task or a timer of their own.
//!
//! Like consume queues, they are derived from the commit log: a record names its light queue and its
//! offset there (`protocol/light.rs`). All share one index, which has
//! - a head for each queue in memory (`names.rs`), with a snapshot on disk (`snapshot.rs`), and
//! - a unit for each message on disk, which links to earlier ones of its queue (`units.rs`).
//!
//! One thread follows the log and keeps the index (`follower.rs`). A store that was never asked for light
//! queues has neither the thread nor the files.

pub(super) mod apache_folders;
mod follower;
mod index;
pub(super) mod names;
mod snapshot;
mod units;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::follower::Follower;
pub use self::index::{LightIndex, LightQueue};
pub use self::names::Head;
use self::snapshot::Snapshots;
pub use self::units::LightMessage;
use super::threads::wakeup::Wakeup;
use super::{Store, StoreError};
use rmq_protocol::names::PhysicalOffset;

impl Store {
    pub fn light(&self) -> &LightIndex {
        &self.light
    }

    /// Keeps the light queues of the records from `from` on, until the store is closed.
    pub fn keep_light_queues(&self, from: PhysicalOffset) -> Result<(), StoreError> {
        let mut running = self.running.lock();
        let running = running.as_mut().ok_or(StoreError::Closed)?;
        let earlier = *self.light.wanted_from.lock();
        *self.light.wanted_from.lock() = Some(earlier.map_or(from, |earlier| earlier.min(from)));
        if self.light.is_kept() {
            self.light.names.lock().require_from(from.max(self.log.min()));
            return Ok(());
        }
        let follower = Follower {
            index: self.light.clone(),
            snapshots: Snapshots { disk: self.disk.clone(), dir: self.light.dir.clone() },
            dispatched: self.dispatched.clone(),
            flusher: self.flusher.clone(),
            repairer: self.repairer.clone(),
        };
        let wakeup = Arc::new(Wakeup::default());
        running
            .threads
            .start("light", &wakeup, Wakeup::stop, move |wakeup| follower.run(wakeup))?;
        self.light.is_kept.store(true, Ordering::Release);
        Ok(())
    }
}
