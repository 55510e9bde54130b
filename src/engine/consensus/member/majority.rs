//! Tells whether a majority responds to the leader.
//!
//! The member remembers the last response of a majority, because the Raft library knows none while a new
//! voter that the majority needs has not responded, as when a lone leader takes a local witness.

use std::time::Duration;

use openraft::async_runtime::Instant as _;
use tokio::time::Instant;

use super::Member;

impl Member {
    /// Whether this member leads and a majority has responded so lately that it votes for nobody else.
    pub fn has_majority(&self) -> bool {
        self.majority_age().is_some_and(|age| age < self.timing.lease())
    }

    /// Whether this member leads, and a majority has not been silent for as long as a failover takes.
    pub fn expects_majority(&self) -> bool {
        self.majority_age().is_some_and(|age| age < self.timing.failover())
    }

    /// The time since a majority has responded in this term. `None` unless this member leads.
    fn majority_age(&self) -> Option<Duration> {
        let leader = self.raft.as_leader().ok()?;
        let age = if self.all_voters().len() == 1 {
            Some(Duration::ZERO)
        } else {
            leader.last_quorum_acked().map(|acked| acked.elapsed())
        };

        let mut latest = self.majority_response.lock();
        if let Some(responded) = age.and_then(|age| Instant::now().checked_sub(age)) {
            *latest = latest.max(Some((leader.term(), responded)));
        }
        let (term, responded) = (*latest)?;
        (term == leader.term()).then(|| responded.elapsed())
    }
}
