//! Changes the members of a group, and completes the changes that were interrupted.
//!
//! Raft adds or removes one voter with one entry. The replacement of a voter, such as the witness of a pair,
//! has two entries, and so has each change that rmq 0.1.4 has begun. Between them the configuration is
//! *joint*: the group needs a majority of the former voters and one of the new voters. A change is *open*
//! until its last entry is committed. Every leader completes an open change, whoever has begun it.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::{BasicNode, ChangeMembers, ServerState};

use super::Member;
use crate::members::not_now;
use crate::pair::is_witness;
use crate::types::{MemberId, Types};

/// Longest wait for a change. The operator's request has a timeout of 3 s.
const CONFIRMATION: Duration = Duration::from_millis(2500);
/// Pause before the leader tries again to complete a change.
const RETRY: Duration = Duration::from_millis(20);

impl Member {
    /// Makes a change, after it has completed an open one. Only the leader can do this.
    pub(crate) async fn change(
        &self,
        change: ChangeMembers<MemberId, BasicNode>,
    ) -> io::Result<()> {
        self.in_time(async {
            self.complete_change().await?;
            let Err(error) = self.raft.change_membership(change, false).await else {
                return Ok(());
            };
            if self.is_joint().await? {
                return self.complete_change().await;
            }
            Err(match error {
                RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                    not_now("this member does not lead, or the others do not answer")
                }
                RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::UncommittedLeaderLog(_),
                )) => not_now("the leader has not committed its first entry yet"),
                error => io::Error::other(error),
            })
        })
        .await
    }

    /// Waits until no change is open. Only the leader can do this.
    pub(crate) async fn settle_members(&self) -> io::Result<()> {
        self.in_time(self.complete_change()).await
    }

    /// Completes each joint configuration that this member finds as the leader.
    pub(crate) async fn complete_interrupted_changes(&self) -> ! {
        let is_due = |now: &RaftServerMetrics<Types>| {
            now.state == ServerState::Leader
                && now.membership_config.membership().get_joint_config().len() > 1
        };
        let mut metrics = self.raft.server_metrics();
        loop {
            if metrics.wait_until(is_due).await.is_ok()
                && let Err(error) = self.settle_members().await
            {
                tracing::debug!(%error, "the voters of the group are still changing");
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// While the configuration is joint: the former voters, except witnesses.
    pub fn former_voters(&self) -> Vec<MemberId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        match &metrics.membership_config.membership().get_joint_config()[..] {
            [former, _] => former.iter().copied().filter(|id| !is_witness(*id)).collect(),
            _ => Vec::new(),
        }
    }

    /// Runs `changing` while no other change runs. The library continues with the entries that it has
    /// when the time is over.
    async fn in_time(&self, changing: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let alone = async {
            let _guard = self.changing.lock().await;
            changing.await
        };
        tokio::time::timeout(self.timing.scaled(CONFIRMATION), alone).await.unwrap_or_else(|_| {
            Err(not_now(
                "a change of the members is open: the leader completes it as soon as a majority of the former members and of the new members answers",
            ))
        })
    }

    async fn complete_change(&self) -> io::Result<()> {
        loop {
            if !self.raft.is_leader() {
                return Err(not_now("this member does not lead"));
            }
            if self.is_joint().await? {
                // Any change of the voters ends a joint configuration.
                let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
                match self.raft.change_membership(nothing, false).await {
                    Ok(_) => return Ok(()),
                    Err(error) => tracing::debug!(%error, "the change of the voters stays open"),
                }
            } else if self.are_members_committed().await? {
                return Ok(());
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Asks the library, because its metrics can lack the latest entry.
    async fn is_joint(&self) -> io::Result<bool> {
        let voter_sets = self.raft.with_raft_state(|state| {
            state.membership_state.effective().membership().get_joint_config().len()
        });
        Ok(voter_sets.await.map_err(io::Error::other)? > 1)
    }

    async fn are_members_committed(&self) -> io::Result<bool> {
        let are_committed = self.raft.with_raft_state(|state| {
            let members = &state.membership_state;
            members.committed().log_id() == members.effective().log_id()
        });
        are_committed.await.map_err(io::Error::other)
    }
}
