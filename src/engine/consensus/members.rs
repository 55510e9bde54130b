//! Planned changes of the leader and of the members.
//!
//! An error of the kind `ResourceBusy` means that the same change may succeed a moment later, for
//! example after an election.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use openraft::async_runtime::{Instant, WatchReceiver};
use openraft::{BasicNode, ChangeMembers};
use tokio::time::timeout;

use super::doubt::Doubt;
use super::local::Scope;
use super::member::Member;
use super::pair::{is_witness, member_name};
use super::peers::{Peer, Request, Response};
use super::types::{EntryContent, MemberId};

/// Maximum number of entries that a follower may lack to become the leader in a planned change.
const MAX_LAG: u64 = 1000;
/// Longest time for which requests are held back in each of the two steps of a planned change: the commit
/// of the leader's state, and the election of the next leader.
const HAND_OVER: Duration = Duration::from_secs(2);
/// Pause between checks whether the written messages are proposed.
const PROPOSAL_CHECK: Duration = Duration::from_millis(1);

/// The progress of a change of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The change is made.
    Done,
    /// The new member still copies messages. It lacks this number of bytes.
    Copying(i64),
    /// The member that is to be removed has led the group: now another one does.
    Moved,
}

impl Member {
    /// All members except witnesses, with their addresses; empty before the group is founded.
    pub fn members(&self) -> BTreeMap<MemberId, String> {
        let recorded = self.recorded_members().into_iter().filter(|(id, _)| !is_witness(*id));
        recorded.map(|(id, address)| (id, self.addresses.current(id, address))).collect()
    }

    /// All members with the addresses at which they have joined.
    pub(super) fn recorded_members(&self) -> BTreeMap<MemberId, String> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(id, node)| (*id, node.addr.clone())).collect()
    }

    /// The members that vote, except witnesses.
    pub fn voters(&self) -> BTreeSet<MemberId> {
        let mut voters = self.all_voters();
        voters.retain(|id| !is_witness(*id));
        voters
    }

    pub(super) fn all_voters(&self) -> BTreeSet<MemberId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// If this member leads: the others that do not answer, except witnesses.
    pub fn silent_members(&self) -> Vec<MemberId> {
        let mut silent = self.all_silent();
        silent.retain(|id| !is_witness(*id));
        silent
    }

    fn all_silent(&self) -> Vec<MemberId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.iter().flatten();
        let silent = others.filter(|(id, last)| {
            let is_gone = last.as_ref().is_none_or(|last| last.elapsed() > self.timing.lease());
            **id != self.storage.member && is_gone
        });
        silent.map(|(id, _)| *id).collect()
    }

    /// If this member leads: the voting follower that has the most entries and lacks at most
    /// [`MAX_LAG`] of them. With `among`, only these members count.
    pub fn most_complete_follower(&self, among: Option<&[MemberId]>) -> Option<MemberId> {
        let mut voters = self.voters();
        // While few messages arrive, a dead member lacks no entries.
        for id in self.silent_members() {
            voters.remove(&id);
        }

        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or_default();
        let followers = metrics.replication.as_ref()?.iter();
        let eligible = followers.filter_map(|(id, matching)| {
            let is_candidate = voters.contains(id) && among.is_none_or(|among| among.contains(id));
            let index = matching.as_ref()?.index;
            let is_eligible = *id != self.storage.member && is_candidate && index + MAX_LAG >= last;
            is_eligible.then_some((index, *id))
        });
        eligible.max().map(|(_, id)| id)
    }

    /// Lets another member lead, with the latest progress of consumers and delayed messages. With
    /// `among`, it must be one of these. Returns the new leader.
    pub async fn hand_over(&self, among: Option<&[MemberId]>) -> io::Result<MemberId> {
        if !self.has_majority() {
            return Err(not_now("this member does not lead, or the others do not answer"));
        }
        if among.is_some_and(|among| among.contains(&self.storage.member)) {
            return Ok(self.storage.member);
        }
        if among.is_some_and(|among| !self.voters().iter().any(|id| among.contains(id))) {
            return Err(io::Error::other("no such member votes"));
        }
        let next = self.most_complete_follower(among);
        let next = next.ok_or_else(|| {
            not_now("the next leader does not answer, or lacks more than a few messages")
        })?;

        // The next leader must be able to continue when this member stops.
        self.wait_for_witness_in_controller().await;
        let term = self.progress().term;
        self.record_transfer(term);
        let committed = timeout(self.timing.scaled(HAND_OVER), self.commit_progress()).await;
        committed.map_err(|_| not_now("the followers are too slow; the leader stays"))??;

        self.record_transfer(term);
        self.resign(next).await?;
        match self.successor(term).await {
            Some(leader) if leader == next => Ok(next),
            Some(leader) => Err(not_now(format!("n{next} has not taken over; n{leader} leads"))),
            None => Err(not_now(format!("n{next} has not taken over in time"))),
        }
    }

    /// Commits the written messages, and then the progress of consumers. New sends must be held back.
    async fn commit_progress(&self) -> io::Result<()> {
        let settings = EntryContent::Settings(self.storage.settings.encode(Scope::Progress).await);
        let written = self.storage.log.end();
        while self.storage.raft_log.lock().log_end() < written {
            tokio::time::sleep(PROPOSAL_CHECK).await;
        }
        self.raft.client_write(settings).await.map(drop).map_err(not_now)
    }

    /// Waits for the leader after `term`. A resignation cannot be taken back, so this lasts as long as the
    /// election does on slow disks, or as the one that follows if it fails.
    async fn successor(&self, term: u64) -> Option<MemberId> {
        let limit = self.timing.scaled(HAND_OVER) + self.timing.failover() * 2;
        let wait = self.raft.wait(Some(limit));
        let elected = wait.metrics(
            |now| now.current_term > term && now.current_leader.is_some(),
            "the next leader",
        );
        elected.await.ok()?.current_leader
    }

    /// Asks `next` to lead. This member then proposes nothing more in its term, and sends no heartbeats.
    pub async fn resign(&self, next: MemberId) -> io::Result<()> {
        let term = self.progress().term;
        self.raft.trigger().transfer_leader(next).await.map_err(io::Error::other)?;
        let mut resignation = self.resignation.lock();
        if resignation.is_none_or(|(earlier, _)| earlier != term) {
            *resignation = Some((term, tokio::time::Instant::now()));
        }
        Ok(())
    }

    /// Whether this member has resigned in `term`, and its successor has had time to take over. The library
    /// calls it the leader until an election is possible, but members in doubt must not wait for it.
    pub(super) fn has_resigned(&self, term: u64) -> bool {
        self.resignation.lock().is_some_and(|(resigned, at)| {
            resigned == term && at.elapsed() > self.timing.scaled(HAND_OVER)
        })
    }

    /// Records that the leader of `term` begins to hand over.
    pub(super) fn record_transfer(&self, term: u64) {
        *self.transfer.lock() = Some((term, tokio::time::Instant::now()));
    }

    /// The term whose leader has begun to hand over, until the time for that is over.
    pub fn transferred_term(&self) -> Option<u64> {
        let mut transfer = self.transfer.lock();
        transfer.take_if(|(_, began)| began.elapsed() > self.timing.scaled(HAND_OVER));
        transfer.map(|(term, _)| term)
    }

    /// Adds a member, which `peer` connects to. It votes as soon as it has all messages: call this
    /// again until then.
    pub async fn add(&self, id: MemberId, address: &str, peer: &mut impl Peer) -> io::Result<Step> {
        self.settle_members().await?;
        let known = self.recorded_members().remove(&id).filter(|recorded| recorded == address);
        let known = known.or_else(|| self.members().remove(&id));
        if let Some(other) = known.as_ref().filter(|known| *known != address) {
            return Err(io::Error::other(format!("n{id} is already a member, at {other}")));
        }
        if self.voters().contains(&id) {
            return Ok(Step::Done);
        }

        let theirs = match peer.call(Request::Progress, self.timing.response()).await {
            Ok(Response::Progress(theirs)) => theirs,
            Ok(_) => return Err(io::ErrorKind::InvalidData.into()),
            Err(error) => {
                peer.disconnect().await;
                let problem = format!("n{id} does not answer at {address}: {error}");
                return Err(io::Error::other(problem));
            }
        };
        if theirs.member != id {
            let found = theirs.member;
            return Err(io::Error::other(format!(
                "the member at {address} is n{found}, not n{id}"
            )));
        }

        // A member that is catching up knows only earlier members, and a former member knows outdated
        // ones. So one common member is enough.
        let ours = self.recorded_members();
        let is_common =
            |(other, at): (&MemberId, &String)| *other != id && ours.get(other) == Some(at);
        let is_of_others =
            known.is_none() && !theirs.members.is_empty() && !theirs.members.iter().any(is_common);
        if is_of_others {
            return Err(io::Error::other(format!(
                "n{id} belongs to another group: move its store to a safe place, give it an empty one, and list all members in its dLegerPeers"
            )));
        }

        if known.is_none() {
            let nodes = [(id, BasicNode::new(address))].into_iter().collect();
            self.change(ChangeMembers::AddNodes(nodes)).await?;
        }
        // A new member is in doubt until it has caught up with the leader.
        if theirs.doubt != Doubt::None {
            return Ok(Step::Copying(self.storage.log.end().since(theirs.log_end).max(0)));
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await?;
        self.await_first_response(id).await;
        Ok(Step::Done)
    }

    /// The other voters can confirm a new one before it has responded to the leader. Until then it counts
    /// as silent, and the removal of the member that it replaces would be refused.
    async fn await_first_response(&self, id: MemberId) {
        const POLL: Duration = Duration::from_millis(20);
        let responded = async {
            while self.all_silent().contains(&id) {
                tokio::time::sleep(POLL).await;
            }
        };
        if timeout(self.timing.response(), responded).await.is_err() {
            tracing::warn!(member = id, "the new member has not responded yet");
        }
    }

    /// Removes a member. If it is this one, another member leads first.
    pub async fn remove(&self, id: MemberId) -> io::Result<Step> {
        self.settle_members().await?;
        let members = self.members();
        if !members.contains_key(&id) {
            return Err(io::Error::other(format!("n{id} is not a member")));
        }
        if members.len() == 1 {
            return Err(io::Error::other(format!("n{id} is the only member")));
        }
        self.check_majority_without(id)?;
        if id == self.storage.member {
            return self.hand_over(None).await.map(|_| Step::Moved);
        }

        let ids = BTreeSet::from([id]);
        let change = if self.voters().contains(&id) {
            ChangeMembers::RemoveVoters(ids)
        } else {
            ChangeMembers::RemoveNodes(ids)
        };
        self.change(change).await?;
        Ok(Step::Done)
    }

    /// Fails if too few of the other voters answer: the group could neither finish the removal of `id`
    /// nor undo it.
    fn check_majority_without(&self, id: MemberId) -> io::Result<()> {
        let mut voters = self.all_voters();
        if !voters.remove(&id) {
            return Ok(());
        }

        let silent = self.all_silent().into_iter().filter(|other| voters.contains(other));
        let silent: Vec<String> = silent.map(member_name).collect();
        if voters.len() - silent.len() > voters.len() / 2 {
            return Ok(());
        }
        let silent = silent.join(", ");
        Err(io::Error::other(format!(
            "the group needs n{id} for a majority while {silent} does not answer: start or remove {silent} first"
        )))
    }
}

pub(crate) fn not_now(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, reason.to_string())
}
