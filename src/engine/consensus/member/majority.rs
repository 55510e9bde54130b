//! Tells whether a majority responds to the leader, also while the voters change.
//!
//! A change can need a new voter for the majority, as when a lone leader takes a local witness. Until that
//! voter has responded, the Raft library knows no majority and refuses entries.

use std::time::Duration;

use openraft::async_runtime::Instant as _;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::Member;

/// Age of the last responses of a majority after which the others count as gone.
const MAJORITY_AGE: Duration = Duration::from_millis(800);

/// The last responses of a majority before a change of the voters.
#[derive(Clone, Copy)]
pub(super) struct FormerMajority {
    term: u64,
    responded: Instant,
}

impl Member {
    /// Whether this member leads and a majority has answered lately.
    pub fn has_majority(&self) -> bool {
        self.majority_age().is_some_and(|age| age < self.timing.scaled(MAJORITY_AGE))
    }

    /// The time since a majority has responded. `None` unless this member leads.
    fn majority_age(&self) -> Option<Duration> {
        if self.all_voters().len() == 1 {
            return self.raft.is_leader().then_some(Duration::ZERO);
        }

        let leader = self.raft.as_leader().ok()?;
        let current = leader.last_quorum_acked().map(|acked| acked.elapsed());
        let former = self.former_majority.lock().filter(|former| former.term == leader.term());
        let former = former.map(|former| former.responded.elapsed());
        current.into_iter().chain(former).min()
    }

    /// Call it before a change of the members. Proposals wait until the result is dropped, and the present
    /// majority still counts meanwhile.
    pub(crate) async fn pause_proposals(&self) -> MutexGuard<'_, ()> {
        let paused = self.proposing.lock().await;
        let responded = self.majority_age().and_then(|age| Instant::now().checked_sub(age));
        if let (Ok(leader), Some(responded)) = (self.raft.as_leader(), responded) {
            *self.former_majority.lock() = Some(FormerMajority { term: leader.term(), responded });
        }
        paused
    }
}
