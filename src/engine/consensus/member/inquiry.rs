//! Asks the other members and the witnesses how far the log reaches, before a starting member trusts its disk.
//!
//! A store that was restored from a backup looks like the store of a member that was down. So each member
//! that starts with entries asks, and remembers the newest entry that it hears of. Until it has that entry,
//! it does not stand for election, and votes for no candidate that lacks the entry. A server that does not
//! answer is not waited for.
//!
//! The entry is *required* if it is committed, or if the group has at most two copies. A required entry is
//! saved in the Raft log. In a larger group, the other entries are only *preferred* for some seconds:
//! they may be uncommitted, and a majority must be able to elect a leader without the member that has
//! them.
//!
//! The inquiry ends when the member leads, or has caught up with a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::vote::leader_id_std::CommittedLeaderId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Member;
use crate::doubt::{Doubt, Progress};
use crate::network::dead_leader::end_lease;
use crate::pair::{is_witness, local_witness};
use crate::raft_log::RaftLog;
use crate::types::{LogId, MemberId, Vote};
use rmq_util::tasks::join_all;

/// Pause between two rounds of requests.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of rounds after which a server that has not answered counts as unreachable.
const ATTEMPTS: u32 = 3;
/// Time that the member with a preferred entry has to win an election.
const HEAD_START: Duration = Duration::from_secs(5);

/// The newest entries that other servers have reported to this member since its start.
pub(super) struct Inquiry {
    state: Mutex<InquiryState>,
    /// Wakes the requests that wait for the end of [`Phase::FirstRound`].
    first_round: Notify,
}

#[derive(Clone, Copy)]
struct InquiryState {
    phase: Phase,
    required: Option<LogId>,
    preferred: Option<Preferred>,
    /// The latest term whose leader has reported a commit of its own.
    reporting_term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The member takes no entries yet, because their sender may have been replaced as the leader.
    FirstRound,
    /// The member does not vote yet.
    Asking,
    /// Each server has answered or is unreachable.
    Answered,
    Over,
}

#[derive(Clone, Copy)]
struct Preferred {
    entry: LogId,
    until: Instant,
}

/// The servers of one round.
struct Sources {
    addresses: BTreeMap<MemberId, String>,
    /// The other members that vote and have a commit log.
    copies: BTreeSet<MemberId>,
}

impl Inquiry {
    /// A member without entries is in doubt, and has nothing to compare.
    pub(super) fn new(raft_log: &RaftLog) -> Self {
        let mut state =
            InquiryState { phase: Phase::Over, required: None, preferred: None, reporting_term: 0 };
        if raft_log.last().is_some() {
            state.phase = Phase::FirstRound;
            state.required = raft_log.required_entry();
        }
        Self { state: Mutex::new(state), first_round: Notify::new() }
    }

    fn get(&self) -> InquiryState {
        *self.state.lock()
    }

    pub(super) fn is_over(&self) -> bool {
        self.get().phase == Phase::Over
    }

    /// Whether this member may vote for a candidate whose last entry is `last`, or be that candidate.
    pub(super) fn allows(&self, last: Option<LogId>) -> bool {
        let state = self.get();
        state.phase >= Phase::Answered && last >= state.least_entry()
    }

    /// The entry that a candidate needs, if a log that ends with `last` lacks it.
    pub(super) fn missing_entry(&self, last: Option<LogId>) -> Option<LogId> {
        self.get().least_entry().filter(|least| Some(*least) > last)
    }

    pub(super) async fn until_first_round_has_ended(&self) {
        while self.get().phase == Phase::FirstRound {
            let ended = self.first_round.notified();
            if self.get().phase == Phase::FirstRound {
                ended.await;
            }
        }
    }

    /// Releases the waiting requests of a member that stops.
    pub(super) fn end_first_round(&self) {
        self.advance_to(Phase::Asking);
    }

    fn advance_to(&self, phase: Phase) {
        let mut state = self.state.lock();
        state.phase = state.phase.max(phase);
        if state.phase == Phase::Over {
            state.required = None;
            state.preferred = None;
        }
        self.first_round.notify_waiters();
    }
}

impl InquiryState {
    fn least_entry(self) -> Option<LogId> {
        let preferred = self.preferred.filter(|preferred| Instant::now() < preferred.until);
        self.required.max(preferred.map(|preferred| preferred.entry))
    }
}

impl Member {
    /// Polls the other servers until the inquiry is over.
    pub(crate) async fn inquire(&self) {
        let term_at_start = self.saved_term();
        let vote_at_start = self.storage.raft_log.lock().vote();
        let mut latest: BTreeMap<MemberId, Progress> = BTreeMap::new();
        let mut goal = None;
        let mut rounds = 0;
        self.update_elections();

        while !self.inquiry.is_over() {
            let sources = self.sources();
            let required_before = self.inquiry.get().required;
            let requests = sources.addresses.iter().map(|(id, at)| (self.fetch_progress)(*id, at));
            let responses = Vec::from_iter(join_all(requests).await.into_iter().flatten());
            let is_unchanged = self.inquiry.get().required == required_before;

            // Entries that this member has lost are older than its start, so the first response of each
            // server is enough.
            for response in &responses {
                if latest.insert(response.member, response.clone()).is_none() {
                    self.record_first_response(response, &sources, term_at_start);
                }
            }
            // An entry that became required during this round can be newer than the responses, and
            // must not count as lost.
            if is_unchanged {
                self.stop_waiting_for_lost_entries(&sources, &responses, &latest);
            }
            self.skip_past_terms().await;

            rounds += 1;
            let have_all_responded = sources.addresses.keys().all(|id| latest.contains_key(id));
            let phase = if rounds < ATTEMPTS && !have_all_responded {
                Phase::Asking
            } else if self.has_caught_up(&responses, &mut goal) {
                Phase::Over
            } else {
                Phase::Answered
            };
            self.inquiry.advance_to(phase);
            self.save_required_entry();
            self.update_elections();
            if let Some(vote) = vote_at_start {
                self.elect_after_restart(vote, &responses).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Spares a group that has restarted the timeouts for a frozen leader. The former leader stands again,
    /// and the others stop waiting for it as soon as it says that it does not lead. `vote` is the vote with
    /// which this member has started.
    async fn elect_after_restart(&self, vote: Vote, responses: &[Progress]) {
        let is_unchanged = self.storage.raft_log.lock().vote() == Some(vote);
        if !vote.committed || !is_unchanged || responses.iter().any(|response| response.leads) {
            return;
        }
        let former_leader = vote.leader_id.voted_for;
        if responses.iter().any(|response| response.member == former_leader) {
            end_lease(&self.raft, vote).await;
        } else if former_leader == self.storage.member
            && self.may_stand.load(Ordering::Relaxed)
            && let Err(error) = self.raft.trigger().elect(true).await
        {
            tracing::warn!(%error, "no election");
        }
    }

    /// Ends the inquiry, because this member will never get the entries that it has heard of.
    pub(super) fn abandon_inquiry(&self) {
        self.inquiry.advance_to(Phase::Over);
        self.save_required_entry();
        self.update_elections();
    }

    /// Records that a leader serves in `term`, and has therefore committed some entry of that term.
    pub fn record_serving_term(&self, term: u64) {
        self.require(LogId { leader_id: CommittedLeaderId { term }, index: 0 });
    }

    /// Records that the leader of the term of `entry` has committed it.
    pub(super) fn record_committed(&self, entry: LogId) {
        let term = entry.leader_id.term;
        let mut state = self.inquiry.state.lock();
        // Each change is flushed, so only the first report of a term counts.
        if term > state.reporting_term {
            state.reporting_term = term;
            drop(state);
            self.require(entry);
        }
    }

    fn require(&self, entry: LogId) {
        let mut state = self.inquiry.state.lock();
        if state.phase == Phase::Over {
            return;
        }
        state.required = state.required.max(Some(entry));
        drop(state);
        self.save_required_entry();
        self.update_elections();
    }

    /// Whether the inquiry allows this member to stand for election.
    pub(crate) fn has_all_known_entries(&self) -> bool {
        self.inquiry.is_over() || self.inquiry.allows(self.storage.raft_log.lock().last())
    }

    /// Lets the Raft library begin elections, or forbids that.
    pub(super) fn update_elections(&self) {
        let may_stand = self.doubt() == Doubt::None && self.has_all_known_entries();
        self.may_stand.store(may_stand, Ordering::Relaxed);
        self.raft.runtime_config().elect(may_stand);
    }

    fn saved_term(&self) -> u64 {
        self.storage.raft_log.lock().vote().map_or(0, |vote| vote.leader_id.term)
    }

    /// The members, and the witnesses of all controllers: the group may have had any of them since.
    fn sources(&self) -> Sources {
        let own_id = self.storage.member;
        let stored = self.storage.raft_log.lock().latest_membership();
        let mut addresses: BTreeMap<MemberId, String> =
            stored.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
        for (id, address) in self.addresses.announced.lock().iter() {
            if is_witness(*id) {
                addresses.insert(*id, address.clone());
            }
        }
        addresses.retain(|id, _| *id != own_id && local_witness::host_of(*id).is_none());
        let copies = stored.voter_ids().filter(|id| *id != own_id && !is_witness(*id));
        Sources { addresses, copies: copies.collect() }
    }

    fn record_first_response(&self, response: &Progress, sources: &Sources, term_at_start: u64) {
        let own_last = self.storage.raft_log.lock().last();
        let Some(entry) = response.last.filter(|last| Some(*last) > own_last) else { return };
        tracing::info!(
            source = response.member,
            %entry,
            "another server knows entries that this member lacks"
        );

        // A member without a vote cannot be elected, but it may have become a voter in a later term.
        let may_vote = is_witness(response.member)
            || sources.copies.contains(&response.member)
            || entry.leader_id.term > term_at_start;
        let mut state = self.inquiry.state.lock();
        if sources.copies.len() <= 1 && may_vote {
            state.required = state.required.max(Some(entry));
        } else if state.preferred.is_none_or(|preferred| preferred.entry < entry) {
            let until = Instant::now() + self.timing.scaled(HEAD_START);
            state.preferred = Some(Preferred { entry, until });
        }
    }

    /// Stops waiting for entries that no copy has any more, as after a power cut. If a witness knows of
    /// them, they were acknowledged, and only an operator can accept their loss.
    fn stop_waiting_for_lost_entries(
        &self,
        sources: &Sources,
        responses: &[Progress],
        latest: &BTreeMap<MemberId, Progress>,
    ) {
        let is_recovering = self.is_recovering();
        let has_responded = |id: &MemberId| responses.iter().any(|response| response.member == *id);
        let have_all_responded =
            !sources.copies.is_empty() && sources.copies.iter().all(has_responded);
        if !have_all_responded && !is_recovering {
            return;
        }

        // A leader that was alone needs no vote, so it waits until a copy with a longer commit log has
        // given it the committed messages (`catch_up.rs`).
        let lost = self.lost.lock().clone();
        let may_give_messages = |copy: &Progress| {
            matches!(copy.doubt, Doubt::LostVote | Doubt::MayLack)
                && copy.log_end > self.storage.log.end()
                && !lost.contains(&copy.member)
        };
        if is_recovering && responses.iter().any(may_give_messages) {
            return;
        }

        let mut newest = self.storage.raft_log.lock().last();
        for (id, response) in latest {
            let is_kept_copy = sources.copies.contains(id) && !lost.contains(id);
            if is_kept_copy || (is_witness(*id) && !is_recovering) {
                newest = newest.max(response.last);
            }
        }
        let mut state = self.inquiry.state.lock();
        state.required = state.required.min(newest);
        state.preferred.take_if(|preferred| Some(preferred.entry) > newest);
    }

    /// Keeps this member from following an earlier leader, and from leading a term that had a leader.
    async fn skip_past_terms(&self) {
        let Some(entry) = self.inquiry.get().least_entry() else { return };
        let term = entry.leader_id.term;
        if term > self.saved_term()
            && self.doubt() != Doubt::LostVote
            && let Err(error) = self.skip_terms_to(term).await
        {
            tracing::warn!(%error, term, "this member cannot save the term of the others");
        }
    }

    /// Whether this member leads or has reached `goal`. The goal is set once, to the last entry of the
    /// first leader that responds: under load, this member may never have the newest entry.
    pub(crate) fn has_caught_up(&self, responses: &[Progress], goal: &mut Option<LogId>) -> bool {
        let now = self.progress();
        // The leader of an earlier term may lack entries that this member confirmed to a later one.
        let leader = responses.iter().find(|response| response.leads && response.term >= now.term);
        if goal.is_none()
            && let Some(leader) = leader
        {
            *goal = leader.last.filter(|last| last.leader_id.term == leader.term);
        }
        now.leads || (goal.is_some() && now.last >= *goal)
    }

    /// Saves the required entry while this member lacks it. The next round repeats a save that has failed.
    fn save_required_entry(&self) {
        let mut raft_log = self.storage.raft_log.lock();
        let required = self.inquiry.get().required.filter(|entry| Some(*entry) > raft_log.last());
        if let Err(error) = raft_log.set_required_entry(required) {
            tracing::warn!(%error, "this member cannot save which entries it lacks");
        }
    }
}
