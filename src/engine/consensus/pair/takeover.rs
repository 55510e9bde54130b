//! Makes the last copy of a pair its only voter, after an operator has declared the others lost.
//!
//! No majority agrees to this change, so Raft does not protect it from a member that returns. The broker
//! first gives the group a new number (`broker/handlers/failover/pair/recovery.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::raft::AppendEntriesRequest;
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{BasicNode, EntryPayload, Membership};

use crate::doubt::Doubt;
use crate::member::Member;
use crate::types::{Entry, LogId, MemberId, Types, Vote};

impl Member {
    /// Whether this member of a pair is the only one that can lead without the members `lost`.
    pub(crate) fn is_last_copy(&self, lost: &BTreeSet<MemberId>) -> bool {
        let is_pair = self.witness().is_some() || self.storage.raft_log.lock().pair().is_some();
        if !is_pair {
            return false;
        }
        let own_id = self.storage.member;
        let mut others = self.voters();
        if !others.remove(&own_id) {
            // Two members without a vote must not both take over.
            others.extend(self.members().into_keys().filter(|id| *id != own_id));
        }
        !others.is_empty() && others.is_subset(lost)
    }

    /// Takes over each time that an operator asks for it.
    pub(crate) async fn take_over_on_request(&self) -> ! {
        loop {
            self.takeover.notified().await;
            if let Err(error) = self.take_over().await {
                tracing::error!(%error, "this member cannot continue without the others");
            }
        }
    }

    /// The other members stay as members without a vote, until the operator removes them.
    async fn take_over(&self) -> io::Result<()> {
        let own_id = self.storage.member;
        let nodes: BTreeMap<MemberId, BasicNode> =
            self.members().into_iter().map(|(id, addr)| (id, BasicNode { addr })).collect();
        if !nodes.contains_key(&own_id) {
            return Err(io::Error::other("it has not copied the entry that made it a member"));
        }

        let voters = BTreeSet::from([own_id]);
        let membership = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
        let response = self.raft.append_entries(self.forced(membership)).await;
        if response.map_err(io::Error::other)?.is_err() {
            return Err(io::Error::other("an election has begun meanwhile"));
        }

        tracing::warn!("this member continues as the only voter of its group");
        self.set_doubt(Doubt::None);
        self.campaign().await;
        Ok(())
    }

    /// A request that appends `membership`, from a leader that does not exist.
    fn forced(&self, membership: Membership<MemberId, BasicNode>) -> AppendEntriesRequest<Types> {
        let raft_log = self.storage.raft_log.lock();
        let voted = raft_log.vote().map_or(0, |vote| vote.leader_id.term);
        // A damaged Raft log can remember a membership whose entry it has lost.
        let changed = raft_log.latest_membership().log_id().map_or(0, |id| id.leader_id.term);
        let term = voted.max(changed) + 1;
        let index = raft_log.last().map_or(0, |last| last.index + 1);
        let log_id = LogId { leader_id: CommittedLeaderId { term }, index };
        AppendEntriesRequest {
            vote: Vote::new_committed(term, MemberId::MAX),
            prev_log_id: raft_log.last(),
            entries: vec![Entry { log_id, payload: EntryPayload::Membership(membership) }],
            leader_commit: None,
        }
    }
}
