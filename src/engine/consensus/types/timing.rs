//! Derives the time limits of a group from the time between its heartbeats.

use std::time::Duration;

/// How fast a group notices that its leader is gone.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// The base of the election timeout. After the last heartbeat, followers wait for twice this time,
    /// and then for once to twice this time, so that not all ask for votes at once.
    pub patience: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self::of_heartbeat(Duration::from_millis(70))
    }
}

impl Timing {
    pub fn of_heartbeat(heartbeat: Duration) -> Self {
        Self { heartbeat, patience: heartbeat * 22 / 7 }
    }

    /// How long a member votes for nobody after the last heartbeat of its leader.
    pub fn lease(self) -> Duration {
        self.patience * 2
    }

    /// Stretches a time limit that suits the default heartbeat. A shorter heartbeat shortens only
    /// elections, since it makes no disk faster.
    pub fn scaled(self, limit: Duration) -> Duration {
        limit.mul_f64(self.heartbeat.div_duration_f64(Self::default().heartbeat).max(1.0))
    }
}
