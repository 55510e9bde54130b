//! Numbers the moves and deletions of offsets, so that older progress on a slave does not undo them.
//!
//! A slave learns the count with each copy of the offsets, and names it with the progress that it
//! reports. The history is saved with the offsets once a slave has copied them.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// Maximum number of moves that are remembered. A slave that has missed an older one loses all its
/// progress.
const MAX_RECENT: usize = 1000;

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Move {
    number: u64,
    /// The checksum of group and topic. If two are equal, a group only repeats messages.
    names: u32,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MoveHistory {
    count: u64,
    /// The number of the newest move that `recent` has dropped.
    dropped: u64,
    /// The last move of each group and topic. The newest one is last.
    recent: VecDeque<Move>,
    #[serde(skip)]
    count_at_start: u64,
    #[serde(skip)]
    has_slave: bool,
}

impl MoveHistory {
    pub fn from_saved(saved: Option<Self>) -> Self {
        let Some(saved) = saved else { return Self::default() };
        Self { count_at_start: saved.count, has_slave: true, ..saved }
    }

    pub fn to_saved(&self) -> Option<Self> {
        self.has_slave.then(|| self.clone())
    }

    /// An empty name stands for all. Returns whether the saved form has changed.
    pub fn record(&mut self, group: &str, topic: &str) -> bool {
        let names = checksum(group, topic);
        self.count = self.count.saturating_add(1);
        self.recent.retain(|earlier| earlier.names != names);
        self.recent.push_back(Move { number: self.count, names });

        if self.recent.len() > MAX_RECENT
            && let Some(oldest) = self.recent.pop_front()
        {
            self.dropped = oldest.number;
        }
        self.has_slave
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns whether the saved form has changed.
    pub fn record_slave(&mut self) -> bool {
        !std::mem::replace(&mut self.has_slave, true)
    }

    /// Whether `group` was moved in `topic` after a slave had `seen` that many moves.
    pub fn has_moved_since(&self, group: &str, topic: &str, seen: Option<u64>) -> bool {
        // The slave knows no number, or has counted the moves of another master.
        let seen = seen.filter(|seen| *seen <= self.count).unwrap_or(self.count_at_start);
        if seen < self.dropped {
            return true;
        }
        let affecting = [checksum(group, topic), checksum(group, ""), checksum("", topic)];
        self.recent.iter().any(|later| later.number > seen && affecting.contains(&later.names))
    }
}

fn checksum(group: &str, topic: &str) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(topic.as_bytes());
    hasher.update(b"@");
    hasher.update(group.as_bytes());
    hasher.finalize()
}
