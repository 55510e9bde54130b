//! Derives the time limits of a group from the time between its heartbeats.
//!
//! The limits are multiples of a *tick*, which is 250 ms unless the heartbeat is longer. They let a group
//! ride out a stall of 2 s, and work with round trips of 300 ms. Only a frozen or cut-off leader is found
//! by them: followers see at once that a process has ended (`network/dead_leader.rs`).

use std::time::Duration;

/// A shorter heartbeat shortens no limit, because it makes no machine, disk or link faster.
const SHORTEST_TICK: Duration = Duration::from_millis(250);

/// The heartbeat of a group, and the time limits that follow from it.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
}

impl Default for Timing {
    /// Followers of version 0.1.4 begin an election after 660 ms, so the heartbeat is much shorter than a
    /// tick.
    fn default() -> Self {
        Self { heartbeat: Duration::from_millis(70) }
    }
}

impl Timing {
    fn tick(self) -> Duration {
        self.heartbeat.max(SHORTEST_TICK)
    }

    /// Timeout of a small request to another member: 1 s.
    pub fn response(self) -> Duration {
        self.tick() * 4
    }

    /// The longest round trip at which a connection with TLS opens and responds within
    /// [`Timing::response`]: 333 ms.
    pub fn longest_round_trip(self) -> Duration {
        self.response() / 3
    }

    /// How long a member votes for nobody after the last heartbeat of its leader: 1.5 s. A follower then
    /// waits for a random time between [`Timing::response`] and this one before it asks for votes.
    pub fn lease(self) -> Duration {
        self.tick() * 6
    }

    /// The time after the last heartbeat at which every follower has asked for votes: 3 s.
    pub fn failover(self) -> Duration {
        self.lease() * 2
    }

    /// Stretches a time limit that suits the shortest tick.
    pub fn scaled(self, limit: Duration) -> Duration {
        limit.mul_f64(self.tick().div_duration_f64(SHORTEST_TICK))
    }
}
