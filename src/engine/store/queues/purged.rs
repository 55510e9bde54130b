//! What the store knows about purges besides the first offset of each queue. `store/purges.rs` derives it from the log.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::{Mutex, RwLock};

use rmq_protocol::names::{PhysicalOffset, TopicName};

#[derive(Default)]
pub struct Purged {
    /// For each topic, the log offset before which its hidden messages and retries are purged.
    pub waiting: RwLock<HashMap<TopicName, PhysicalOffset>>,
    /// No record from this log offset on is purged.
    pub end: AtomicI64,
    /// In each queue of notes, the offset of the first one that is not applied.
    pub next: [AtomicI64; 2],
    /// Whether the last attempt to apply them has failed.
    pub has_failed: AtomicBool,
    /// Where the newest note of `topic purge` is that is lost or has an unknown format. It is not read again.
    pub unreadable: Mutex<Option<PhysicalOffset>>,
    /// Held while notes are applied.
    pub following: Mutex<()>,
}

impl Purged {
    /// Records that are appended from `log_end` on must not count as purged.
    pub fn cut(&self, log_end: PhysicalOffset) {
        self.waiting.write().values_mut().for_each(|end| *end = log_end.min(*end));
        self.unreadable.lock().take_if(|at| *at >= log_end);
        self.next.iter().for_each(|next| next.store(0, Ordering::Release));
    }
}
