//! Drives a group into rare orders of events that the Raft library must handle, which
//! `docs/internals/slaves-and-raft.md` lists. All times are simulated.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::storage::SnapshotMeta;
use openraft::vote::leader_id_std::CommittedLeaderId;
use rmq_consensus::machine::LogStart;
use rmq_consensus::member::Member;
use rmq_consensus::peers::{Request, Response};
use rmq_consensus::types::{Entry, LogId, Vote};
use rmq_store::FlushMode;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::group::{Group, Machine, simulate};
use super::local::Files;
use super::network::HeldAnswer;
use crate::store::disk::Crash;
use crate::store::disk::faults::Calls;
use crate::support::runs::sized;

/// Enough for a few requests with their flushes, and much less than a heartbeat.
const MOMENT: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);

/// A group in which three members run.
struct Trio {
    group: Group,
    leader: u64,
    follower: u64,
    other: u64,
}

fn with_trio(size: u64, flush: FlushMode, history: impl AsyncFn(Trio)) {
    for seed in 0..sized(1, 10) {
        simulate(seed, size, async |mut group| {
            group.flush = flush;
            group.start(0..size).await.unwrap();
            group.settle().await.unwrap();
            let leader = group.leader().unwrap().log.member;
            for step in 3..size {
                group.stop((leader + step) % size, None).await;
            }
            let follower = (leader + 1) % size;
            let other = (leader + 2) % size;
            history(Trio { group, leader, follower, other }).await;
        });
    }
}

impl Trio {
    fn member(&self, id: u64) -> Arc<Member> {
        self.group.nodes[&id].member.clone()
    }

    fn vote(&self, id: u64) -> Vote {
        self.member(id).storage.raft_log.lock().vote().unwrap()
    }

    fn last(&self, id: u64) -> LogId {
        self.member(id).progress().last.unwrap()
    }

    /// The last entry of the follower, as far as the leader knows.
    fn matching(&self) -> Option<LogId> {
        let metrics = self.member(self.leader).raft.metrics();
        metrics.borrow_watched().replication.as_ref().unwrap()[&self.follower]
    }

    /// Without timers, only the test starts heartbeats and elections.
    async fn set_timers(&self, are_on: bool) {
        for node in self.group.nodes.values() {
            node.member.raft.runtime_config().tick(are_on);
            node.member.raft.runtime_config().elect(are_on);
        }
        sleep(MOMENT).await;
    }

    /// Sends a message that fills a file of the commit log.
    async fn send(&mut self) -> u64 {
        let id = self.group.next_message;
        self.group.next_message += 1;
        assert!(self.group.nodes[&self.leader].log.send(id, 1024));
        sleep(MOMENT).await;
        id
    }

    fn is_acknowledged(&self, message: u64) -> bool {
        self.group.model.lock().acked.contains(&message)
    }

    fn hold_next_answer(&self, from: u64) {
        self.group.net.lock().to_hold.insert(from, |request| !matches!(request, Request::Progress));
    }

    async fn held_answer(&self, from: u64) -> HeldAnswer {
        for _ in 0..1000 {
            if let Some(held) = self.group.net.lock().held.pop_if(|held| held.from == from) {
                return held;
            }
            sleep(Duration::from_millis(1)).await;
        }
        panic!("member {from} has got no request");
    }

    /// Loses the held answer of the follower. Returns the answer to the next request of the leader.
    async fn break_stream(&self) -> HeldAnswer {
        drop(self.held_answer(self.follower).await);
        self.hold_next_answer(self.follower);
        self.held_answer(self.follower).await
    }

    /// What a later power cut leaves of the follower if it flushes nothing more.
    fn flushed_follower(&mut self) -> Machine {
        let storage = &self.member(self.follower).storage;
        storage.log.flush().unwrap();
        storage.raft_log.lock().flush().unwrap();
        self.group.machines[&self.follower].after(Crash::PowerCut, &mut self.group.random)
    }

    /// Restarts the follower on `machine`, and lets a heartbeat find out that it has lost entries.
    async fn revert_follower(&mut self, machine: Machine) {
        self.group.stop(self.follower, Some(Crash::PowerCut)).await;
        self.group.machines.insert(self.follower, machine);
        self.group.start([self.follower]).await.unwrap();
        self.member(self.leader).raft.trigger().heartbeat().await.unwrap();
        sleep(MOMENT).await;
    }

    /// Deletes old files of the leader, and lets it replace their entries by a snapshot.
    async fn clean_leader(&self) {
        let node = &self.group.nodes[&self.leader];
        let Files::Simple(log) = &node.log.files else { unreachable!() };
        log.delete_old_files(0).unwrap();
        node.log.settings.tables.save();
        node.member.clean(&node.log.to_do).await;
    }

    /// Gives the follower a moment for `request`, and returns the task that waits for the answer.
    async fn ask_follower(&self, request: Request) -> JoinHandle<Response> {
        let member = self.member(self.follower);
        let answering = tokio::spawn(async move { member.answer(request).await });
        sleep(MOMENT).await;
        answering
    }

    fn snapshot(&self, vote: Vote, last: LogId) -> Request {
        let storage = &self.member(self.follower).storage;
        let last_membership = storage.raft_log.lock().membership_at(Some(last));
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        Request::Start(vote, meta, LogStart(storage.log.end()))
    }

    /// Gives the follower three entries that are not committed. Its disk is then full while it installs
    /// a snapshot of the first one. Returns the vote of the new leader that has sent the snapshot.
    async fn block_follower_in_snapshot(&self) -> Vote {
        self.set_timers(false).await;
        let applied = self.last(self.follower);
        let ids = [1, 2, 3].map(|steps| later(applied, steps));
        let vote = Vote::new_committed(applied.leader_id.term + 1, self.other);
        for request in [append(self.vote(self.leader), applied, &ids), append(vote, applied, &[])] {
            let answer = self.member(self.follower).answer(request).await;
            assert!(matches!(answer, Response::Append(answer) if answer.is_success()));
        }
        self.group.machines[&self.follower].failing.begin(Calls::Writes, 1.0, 0);
        assert!(!self.ask_follower(self.snapshot(vote, ids[0])).await.is_finished());
        vote
    }

    fn removed(&self, id: u64) -> Option<LogId> {
        self.member(id).storage.raft_log.lock().removed()
    }
}

fn append(vote: Vote, previous: LogId, ids: &[LogId]) -> Request {
    let entries = ids.iter().copied().map(Entry::new_blank).collect();
    Request::Append(AppendEntriesRequest {
        vote,
        prev_log_id: Some(previous),
        entries,
        leader_commit: None,
    })
}

fn later(id: LogId, steps: u64) -> LogId {
    LogId { index: id.index + steps, ..id }
}

#[test]
fn a_late_confirmation_of_lost_entries_forms_no_majority() {
    with_trio(5, FlushMode::Async, async |mut trio| {
        trio.set_timers(false).await;
        let without_message = trio.flushed_follower();
        trio.hold_next_answer(trio.other);
        let message = trio.send().await;
        let third_confirmation = trio.held_answer(trio.other).await;
        trio.hold_next_answer(trio.follower);
        trio.send().await;
        let late_confirmation = trio.break_stream().await;
        trio.revert_follower(without_message).await;
        assert_eq!(trio.matching(), None);

        trio.group.net.lock().cut.insert((trio.leader, trio.follower));
        late_confirmation.deliver();
        third_confirmation.deliver();
        sleep(MOMENT).await;
        assert!(!trio.is_acknowledged(message), "two of five members have the message");

        trio.group.net.lock().cut.clear();
        trio.set_timers(true).await;
        trio.group.settle().await.unwrap();
    });
}

#[test]
fn a_snapshot_of_entries_that_a_member_has_is_confirmed_after_their_flush() {
    with_trio(3, FlushMode::Sync, async |mut trio| {
        let flushed = trio.matching();
        let paused = trio.group.nodes[&trio.follower].flusher.pause().await;
        trio.send().await;
        trio.send().await;
        trio.clean_leader().await;
        // The request with the first message times out, and the leader sends the snapshot instead.
        sleep(SECOND * 5).await;
        assert_eq!(trio.removed(trio.leader), Some(trio.last(trio.follower)));
        assert_eq!(trio.matching(), flushed);
        drop(paused);
        trio.group.settle().await.unwrap();
    });
}

#[test]
fn applying_does_not_overtake_a_snapshot() {
    with_trio(3, FlushMode::Sync, async |trio| {
        let applied = trio.last(trio.follower);
        let vote = trio.block_follower_in_snapshot().await;
        // These confirm entries that the second snapshot replaces.
        trio.ask_follower(append(vote, later(applied, 2), &[])).await;
        trio.ask_follower(append(vote, later(applied, 3), &[])).await;
        let installing = trio.ask_follower(trio.snapshot(vote, later(applied, 9))).await;
        trio.group.machines[&trio.follower].heal();
        let answer = installing.await.unwrap();
        assert!(matches!(answer, Response::Start(_)), "{answer:?}");
        assert_eq!(trio.removed(trio.follower), Some(later(applied, 9)));
    });
}

#[test]
fn a_slow_flush_of_a_follower_does_not_cost_the_leader_its_lease() {
    with_trio(5, FlushMode::Sync, async |mut trio| {
        // Each flush has its own time limit.
        for _ in 0..3 {
            let paused = trio.group.nodes[&trio.follower].flusher.pause().await;
            let message = trio.send().await;
            sleep(SECOND * 2).await;
            assert!(trio.member(trio.leader).has_majority());
            assert!(!trio.is_acknowledged(message));
            drop(paused);
            sleep(MOMENT).await;
            assert!(trio.is_acknowledged(message));
        }
    });
}

#[test]
fn a_follower_whose_flush_hangs_becomes_silent() {
    with_trio(3, FlushMode::Sync, async |mut trio| {
        let _paused = trio.group.nodes[&trio.follower].flusher.pause().await;
        trio.send().await;
        sleep(SECOND * 5).await;
        assert_eq!(trio.member(trio.leader).silent_members(), [trio.follower]);
    });
}

#[test]
fn a_heartbeat_confirms_no_entry_before_its_flush() {
    with_trio(3, FlushMode::Sync, async |mut trio| {
        let _paused = trio.group.nodes[&trio.follower].flusher.pause().await;
        trio.send().await;
        let heartbeat = append(trio.vote(trio.leader), trio.last(trio.follower), &[]);
        assert!(!trio.ask_follower(heartbeat).await.is_finished());
    });
}

#[test]
fn a_heartbeat_confirms_neither_an_unsaved_vote_nor_a_replaced_one() {
    with_trio(3, FlushMode::Sync, async |trio| {
        let flushed = trio.last(trio.follower);
        let replaced = trio.block_follower_in_snapshot().await;
        let unsaved = Vote::new_committed(replaced.leader_id.term + 1, trio.leader);
        for vote in [unsaved, replaced] {
            assert!(!trio.ask_follower(append(vote, flushed, &[])).await.is_finished(), "{vote}");
        }
    });
}

#[test]
fn one_refused_pre_vote_does_not_cancel_the_round() {
    with_trio(3, FlushMode::Sync, async |trio| {
        trio.set_timers(false).await;
        // The other member is elected, but its voters never learn that.
        trio.group.net.lock().muted_leader = Some(trio.other);
        trio.member(trio.leader).raft.trigger().transfer_leader(trio.other).await.unwrap();
        sleep(MOMENT).await;
        assert_eq!(trio.vote(trio.other), Vote { committed: true, ..trio.vote(trio.follower) });

        trio.hold_next_answer(trio.leader);
        trio.member(trio.follower).raft.trigger().elect(true).await.unwrap();
        // The refusal of the elected member arrives first.
        sleep(MOMENT).await;
        trio.held_answer(trio.leader).await.deliver();
        sleep(MOMENT).await;
        assert!(trio.member(trio.follower).raft.is_leader());
    });
}

/// A transfer starts an election in the next term. That term has its one leader already.
#[test]
fn a_late_transfer_of_an_old_leader_deposes_nobody() {
    with_trio(3, FlushMode::Sync, async |mut trio| {
        let old_vote = trio.vote(trio.leader);
        let transfer = TransferLeaderRequest::new(old_vote, trio.follower, None);
        trio.group
            .net
            .lock()
            .cut
            .extend([(trio.leader, trio.follower), (trio.other, trio.follower)]);
        trio.member(trio.leader).hand_over(Some(&[trio.other])).await.unwrap();
        trio.group.acknowledge("an acknowledgement by the next leader").await.unwrap();
        let vote = trio.vote(trio.other);
        for id in 0..3 {
            trio.member(id).answer(Request::Transfer(transfer.clone())).await;
        }
        sleep(MOMENT).await;
        assert_eq!(trio.vote(trio.follower), Vote::new(vote.leader_id.term, trio.follower));

        // Not even a complete log would help the candidate, and the lease still holds for later terms.
        let last_log_id = Some(trio.last(trio.other));
        let late = VoteRequest {
            vote: trio.vote(trio.follower),
            last_log_id,
            leadership_transfer_from: Some(old_vote),
        };
        let next = VoteRequest::new(Vote::new(vote.leader_id.term + 1, trio.follower), last_log_id);
        for request in [late, next] {
            let answer = trio.member(trio.leader).answer(Request::Vote(request)).await;
            assert!(matches!(answer, Response::Vote(answer) if !answer.vote_granted));
        }
        trio.group.net.lock().cut.clear();
        trio.group.settle().await.unwrap();
        assert_eq!(trio.vote(trio.other), vote);
    });
}

#[test]
fn a_member_catches_up_after_the_entries_of_its_abandoned_stream_are_removed() {
    with_trio(3, FlushMode::Async, async |mut trio| {
        trio.set_timers(false).await;
        let without_messages = trio.flushed_follower();
        trio.send().await;
        trio.hold_next_answer(trio.follower);
        trio.send().await;
        trio.send().await;
        // The stream waits for this answer, and keeps the leader from removing its entries.
        let answer = trio.break_stream().await;
        let stream_start = trio.matching();
        trio.clean_leader().await;
        // The leader abandons the stream, which can still read entries until it ends.
        trio.revert_follower(without_messages).await;
        assert_eq!(trio.matching(), None);
        assert!(trio.removed(trio.leader) <= stream_start);

        answer.deliver();
        trio.set_timers(true).await;
        trio.group.settle().await.unwrap();
        assert!(trio.removed(trio.leader) > stream_start);
        assert!(trio.removed(trio.follower) > stream_start);
    });
}

#[test]
fn entries_with_a_gap_or_a_falling_term_are_refused() {
    with_trio(3, FlushMode::Sync, async |mut trio| {
        let last = trio.last(trio.follower);
        let next_term = LogId { leader_id: CommittedLeaderId { term: u64::MAX }, ..last };
        for ids in [
            [later(last, 2), later(last, 3)],
            [later(last, 1), later(last, 3)],
            [later(next_term, 1), later(last, 2)],
        ] {
            let request = append(trio.vote(trio.leader), last, &ids);
            let answer = trio.member(trio.follower).answer(request).await;
            assert!(
                matches!(answer, Response::Failed(reason) if reason.contains("follow each other"))
            );
        }
        trio.group.settle().await.unwrap();
    });
}

/// A leader passes on the commit that it has heard of as a follower, also if a recovery has given it up.
#[test]
fn a_commit_in_another_log_commits_no_entry_of_this_one() {
    with_trio(3, FlushMode::Sync, async |trio| {
        trio.set_timers(false).await;
        let follower = trio.member(trio.follower);
        let applied = trio.last(trio.follower);
        let term = applied.leader_id.term + 1;
        let first = LogId { leader_id: CommittedLeaderId::new(term), ..later(applied, 1) };

        // Heartbeats come before and after the first entry of the leader.
        for entries in [Vec::new(), vec![Entry::new_blank(first)], Vec::new()] {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(term, trio.other),
                prev_log_id: Some(applied),
                entries,
                leader_commit: Some(later(applied, 9)),
            };
            let answer = follower.answer(Request::Append(request)).await;
            assert!(matches!(answer, Response::Append(answer) if answer.is_success()));
            sleep(MOMENT).await;
            assert_eq!(follower.raft.metrics().borrow_watched().last_applied, Some(applied));
        }
    });
}
