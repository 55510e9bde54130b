//! Adjusts the voters of a group automatically: a group with two copies has a witness, and a group with
//! any other number of copies has none.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{BasicNode, ChangeMembers};
use tokio::time::Instant;

use super::{is_witness, local_witness};
use crate::member::Member;
use crate::types::MemberId;

/// Time within which a leader replaces its local witness after the other copy has returned.
const WITNESS_CHANGE: Duration = Duration::from_secs(2);

/// A witness, with the address of the controller that runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WitnessAt {
    pub member: MemberId,
    pub address: String,
}

impl WitnessAt {
    pub fn new(member: MemberId, address: String) -> Self {
        Self { member, address }
    }
}

/// What a leader knows about the failures that its group survives.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redundancy {
    /// The other members that have every acknowledged message, and get each new one before its sender
    /// is answered.
    pub in_sync: Vec<MemberId>,
    pub witness: Contact,
}

/// Whether the witness responds to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Contact {
    Answers,
    /// The leader or the witness is new. Either the first response is not overdue yet, or the other copy
    /// could not be elected with this witness yet.
    Awaited,
    /// No controller is the witness, or it has been silent for long.
    Missing,
}

impl Member {
    /// The address is empty if the witness runs in a broker that was alone.
    pub fn witness(&self) -> Option<WitnessAt> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let member = *members.get_joint_config().last()?.iter().find(|id| is_witness(**id))?;
        let address = self.addresses.current(member, members.get_node(&member)?.addr.clone());
        Some(WitnessAt { member, address })
    }

    /// `None` unless this member leads.
    pub fn redundancy(&self) -> Option<Redundancy> {
        let term = self.raft.as_leader().ok()?.term();
        let in_sync = self.copies.in_sync(term);
        let contact = |witness: WitnessAt| self.copies.contact(term, witness.member);
        let mut witness = self.witness_in_controller().map_or(Contact::Missing, contact);
        // During a change, a copy also needs the votes of the former voters.
        let is_changing = in_sync.iter().any(|id| !self.copies.knows_final_voters(term, *id));
        if witness == Contact::Answers && is_changing {
            witness = Contact::Awaited;
        }
        Some(Redundancy { in_sync, witness })
    }

    pub(crate) fn witness_in_controller(&self) -> Option<WitnessAt> {
        self.witness().filter(|witness| local_witness::host_of(witness.member).is_none())
    }

    /// The address of the controller whose witness votes. A leader that takes a local witness depends on
    /// that controller until the change is committed.
    pub fn needed_controller(&self) -> Option<String> {
        if let Some(witness) = self.witness_in_controller() {
            return Some(witness.address);
        }

        let committed =
            self.raft.server_metrics().borrow_watched().committed_membership_config.clone();
        let is_in_controller =
            |id: MemberId| is_witness(id) && local_witness::host_of(id).is_none();
        let (id, node) = committed.nodes().find(|(id, _)| is_in_controller(**id))?;
        Some(self.addresses.current(*id, node.addr.clone()))
    }

    /// Whether no other member can lead without this one.
    pub fn has_local_witness(&self) -> bool {
        self.all_voters().contains(&local_witness::of(self.storage.member).member)
    }

    /// Waits up to `WITNESS_CHANGE` while this leader has a local witness. Without a controller, the
    /// local witness stays.
    pub(crate) async fn wait_for_witness_in_controller(&self) {
        let end = Instant::now() + self.timing.scaled(WITNESS_CHANGE);
        while self.has_local_witness() && Instant::now() < end {
            tokio::time::sleep(self.timing.heartbeat / 4).await;
        }
    }

    /// Whether this member should replace its witness by a local one, and can do so.
    fn needs_local_witness(&self) -> bool {
        let Ok(leader) = self.raft.as_leader() else { return false };
        self.copies.is_alone_for_long(leader.term())
            && self.redundancy().is_some_and(|known| known.witness == Contact::Answers)
    }

    /// Lets `caught_up` vote, makes `wanted` the witness if the group then has two copies, and records
    /// the addresses of members that have moved. Without `wanted`, the present witness stays. A leader
    /// that is alone takes a local witness instead. Only the leader can do this.
    pub async fn keep_voters(
        &self,
        caught_up: Option<MemberId>,
        wanted: Option<WitnessAt>,
    ) -> io::Result<()> {
        let stored = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let [voters] = &stored.membership().get_joint_config()[..] else {
            return self.settle_members().await;
        };

        let mut copies: BTreeSet<MemberId> =
            voters.iter().copied().filter(|id| !is_witness(*id)).collect();
        copies.extend(caught_up);

        let in_sync = self.redundancy().map(|known| known.in_sync).unwrap_or_default();
        let is_alone = in_sync.is_empty() && copies.len() > 1 && caught_up.is_none();
        let witness = if !is_alone {
            wanted.or_else(|| self.witness())
        } else if self.needs_local_witness() {
            Some(local_witness::of(self.storage.member))
        } else {
            // Any other change could be neither finished nor undone.
            return Ok(());
        };

        // The new voters, and the addresses that differ from the recorded ones.
        let mut next = copies.clone();
        let mut addresses = self.members();
        if copies.len() == 2
            && let Some(witness) = witness
        {
            next.insert(witness.member);
            addresses.insert(witness.member, witness.address);
        }
        let recorded = self.recorded_members();
        addresses.retain(|id, address| recorded.get(id) != Some(address));
        if next == *voters && addresses.is_empty() {
            return Ok(());
        }

        tracing::info!(?next, ?addresses, "the voters of the group change");
        let nodes: BTreeMap<MemberId, BasicNode> =
            addresses.into_iter().map(|(id, addr)| (id, BasicNode { addr })).collect();
        self.change(ChangeMembers::Batch(vec![
            ChangeMembers::SetNodes(nodes),
            ChangeMembers::AddVoterIds(next.difference(voters).copied().collect()),
            ChangeMembers::RemoveVoters(voters.difference(&next).copied().collect()),
        ]))
        .await
    }

    /// Lets a new member copy the log. It votes only after it is passed to [`Member::keep_voters`].
    pub async fn add_learner(&self, id: MemberId, address: &str) -> io::Result<()> {
        self.change(ChangeMembers::AddNodes([(id, BasicNode::new(address))].into_iter().collect()))
            .await
    }
}
