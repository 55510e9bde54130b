//! Detects that two members have different committed entries, and stops one of them permanently.
//!
//! Raft rules that out, unless a disk was restored while no server with newer entries was reachable
//! (`inquiry.rs`). Each log then has acknowledged messages that the other one lacks, and they cannot be
//! merged. The member that stops changes nothing in its commit log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Member;
use crate::network::disputes::Dispute;
use crate::pair::local_witness;
use crate::peers::Request;
use crate::raft_log::RaftLog;
use crate::types::{Entry, LogId, MemberId, Vote};

/// Why a member has stopped, and does not start again.
pub(super) const DIVERGED: &str = "the logs of this broker and of its group have diverged, because a store was restored from a backup. This store may have the only copy of acknowledged messages: do not delete it. Move it to another place, and start this broker with an empty store; `rmq explain member-diverged` says how to read the messages";

/// Pause between two comparisons of the same logs.
const PAUSE: Duration = Duration::from_millis(50);
/// Time within which a leader with the shorter log stops.
const LEADER_STOPS: Duration = Duration::from_secs(3);

impl Member {
    /// Whether the leader that sends `request` has another log than this member. The Raft library would
    /// remove committed entries, or confirm those of the leader without storing them.
    pub(super) fn contradicts(&self, request: &Request) -> bool {
        let vote = match request {
            Request::Append(rpc) => rpc.vote,
            Request::Start(vote, ..) => *vote,
            _ => return false,
        };
        let raft_log = self.storage.raft_log.lock();
        // The library itself rejects the leader of an earlier term.
        if raft_log.vote().is_some_and(|saved| saved > vote) {
            return false;
        }

        let is_of_other_log = |id: &LogId| self.is_of_other_log(&raft_log, *id);
        // An entry that cannot be read proves nothing, and the library reports the error.
        let differs = |entry: &Entry| {
            is_of_other_log(&entry.log_id) || raft_log.has_other_piece(entry).unwrap_or(false)
        };
        let has_other_entries = match request {
            Request::Append(rpc) => {
                [rpc.prev_log_id, rpc.leader_commit].iter().flatten().any(is_of_other_log)
                    || rpc.entries.iter().any(differs)
            }
            Request::Start(_, meta, _) => meta.last_log_id.is_some_and(|last| {
                is_of_other_log(&last) || self.was_committed_without_vote(&raft_log, last)
            }),
            _ => false,
        };
        let is_evidence = has_other_entries || is_second_leader(&raft_log, vote);
        // Once a request has shown another log, all later requests with the same vote are refused
        // too.
        self.disputes.judge_leader(vote, is_evidence)
    }

    /// Whether a log with the entry `id` lacks an entry that this member knows to be committed.
    fn is_of_other_log(&self, raft_log: &RaftLog, id: LogId) -> bool {
        let known = raft_log.committed.max(self.visible_at_start);
        let Some(committed) = known.max(raft_log.superseded_membership()) else { return false };
        // Within one log, ids have the same order as their indexes.
        if id.cmp(&committed) != id.index.cmp(&committed.index) {
            return true;
        }
        id.index <= committed.index && raft_log.has_other_id(id).unwrap_or(false)
    }

    /// Whether this member has led with its local witness, and lacks the committed entry `id`. Every
    /// majority contains such a member. Only this shows the other log when its older entries are deleted.
    fn was_committed_without_vote(&self, raft_log: &RaftLog, id: LogId) -> bool {
        let stored = raft_log.latest_membership();
        let [voters] = &stored.membership().get_joint_config()[..] else { return false };
        let own_id = Some(self.storage.member);
        voters.iter().any(|voter| local_witness::host_of(*voter) == own_id)
            && self.storage.led.load(Ordering::Acquire) > 0
            && Some(id) > raft_log.last()
    }

    /// The members whose logs have diverged from the log of this member.
    pub fn diverged_members(&self) -> Vec<MemberId> {
        let members = self.members();
        let disputed = self.disputes.all().into_iter().map(|dispute| dispute.member);
        disputed.filter(|id| members.contains_key(id)).collect()
    }

    /// Stops this member as soon as it has to yield to another log.
    pub(crate) async fn stop_if_diverged(&self) -> ! {
        loop {
            self.disputes.until_refusal().await;
            for dispute in self.disputes.all() {
                if self.must_yield(&dispute).await {
                    if let Err(error) = self.storage.raft_log.lock().set_diverged() {
                        tracing::error!(%error, "this member cannot save that its log has diverged");
                    }
                    self.dismiss(DIVERGED.to_owned());
                    std::future::pending::<!>().await;
                }
                if dispute.refused_for.is_some() {
                    self.abandon_inquiry();
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Whether this member, and not the other member of `dispute`, has to stop.
    async fn must_yield(&self, dispute: &Dispute) -> bool {
        let own_id = self.storage.member;
        let mut copies = self.voters();
        copies.extend([own_id, dispute.member]);
        // The leader of a larger group has a majority of the copies on its side.
        if copies.len() > 2 {
            return dispute.refused_for.is_some();
        }

        let Some(address) = self.recorded_members().remove(&dispute.member) else {
            return dispute.refused_for.is_some();
        };
        // Of two copies, the shorter one yields, so that fewer messages are set aside. Both logs can grow.
        // Each member reads its own end after the response, so they never both find themselves shorter.
        if let Some(other) = (self.fetch_progress)(dispute.member, &address).await
            && (self.storage.log.end(), other.member) < (other.log_end, own_id)
        {
            return true;
        }
        dispute.refused_for > Some(self.timing.scaled(LEADER_STOPS))
    }
}

/// Two leaders of one term give the same ids to different entries.
fn is_second_leader(raft_log: &RaftLog, vote: Vote) -> bool {
    let term = vote.leader_id.term;
    let is_other = |saved: Vote| saved.committed && saved.leader_id.term == term && saved != vote;
    raft_log.last().is_some_and(|last| last.leader_id.term == term)
        && raft_log.vote().is_some_and(is_other)
}
