//! Leads the group while this member is elected: proposes the pieces that the append thread writes,
//! and changed settings.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::local::{Confirmation, Scope, Work};
use super::member::Member;
use super::types::{EntryContent, MemberId, Piece, Types};

/// Number of proposals that wait for a majority at a time. Pieces that are written meanwhile become
/// one proposal. [`propose_all`] keeps the order of at most two.
const WINDOW: usize = 2;
/// Pause before the member repeats a proposal or tries to lead again, while no majority confirms it.
const RETRY: Duration = Duration::from_millis(10);
/// Time between checks whether a majority answers.
const MAJORITY_CHECK: Duration = Duration::from_millis(200);
/// Pause between checks whether dispatch has caught up.
const DISPATCH_CHECK: Duration = Duration::from_millis(2);
/// Time after its election within which a leader must be ready to serve.
const SLOW_START: Duration = Duration::from_secs(5);
/// The same time for a leader that only waits until a majority has copied its entries.
const SLOW_COPY: Duration = Duration::from_secs(60);

/// The work queue of the leader, oldest first.
pub type ToDo = mpsc::UnboundedReceiver<Work>;

/// Who leads the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<MemberId>,
    /// Whether this member leads and accepts messages.
    pub is_mine: bool,
}

/// Leads whenever this member is elected, until the Raft library stops.
pub async fn run(member: Arc<Member>, to_do: ToDo, leadership: watch::Sender<Leadership>) {
    tokio::select! {
        biased;
        _ = member.until_stopped() => {}
        () = lead_when_elected(&member, to_do, &leadership) => {}
        never = member.complete_interrupted_changes() => match never {},
        never = member.copies.watch() => match never {},
        never = member.stop_if_diverged() => match never {},
        never = member.take_over_on_request() => match never {},
    }

    member.storage.log.follow(u64::MAX);
    leadership.send_modify(|now| {
        now.leader = None;
        now.is_mine = false;
    });
    if let Some(failure) = member.failure() {
        tracing::error!("{failure}");
    }
}

/// Publishes each change of term or leader in `leadership`, and leads whenever this member is
/// elected. Returns when the Raft library has stopped.
async fn lead_when_elected(
    member: &Member,
    mut to_do: ToDo,
    leadership: &watch::Sender<Leadership>,
) {
    let own_id = member.storage.member;
    let mut metrics = member.raft.server_metrics();
    loop {
        let (term, leader) = {
            let metrics = metrics.borrow_and_update();
            let is_leader = metrics.state == ServerState::Leader;
            let leader = metrics.current_leader.filter(|id| is_leader || *id != own_id);
            (metrics.vote.leader_id.term, leader)
        };
        let now = Leadership { term, leader, is_mine: false };
        leadership.send_if_modified(|old| std::mem::replace(old, now) != now);

        if leader == Some(own_id) {
            if let Err(error) = lead(member, term, &mut to_do, leadership).await {
                tracing::warn!(%error, term, "this member stops leading");
            }
            leadership.send_if_modified(|old| std::mem::replace(&mut old.is_mine, false));
            tokio::time::sleep(RETRY).await;
            continue;
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// A proposal that waits for a majority.
struct Proposal {
    change: EntryContent,
    result: openraft::type_config::alias::OneshotReceiverOf<Types, ClientWriteResult<Types>>,
    confirm: Option<Confirmation>,
}

impl Proposal {
    /// Waits until the library has appended or refused the entry. Returns whether it has a result already,
    /// which a refused proposal always has.
    async fn has_result(&mut self, member: &Member) -> io::Result<bool> {
        // The library handles its calls in order.
        member.raft.with_raft_state(|_| ()).await.map_err(io::Error::other)?;
        Ok(!self.result.is_empty())
    }
}

/// Accepts messages, and proposes what is written, until another member leads or the others do not
/// answer in time.
async fn lead(
    member: &Member,
    term: u64,
    to_do: &mut ToDo,
    leadership: &watch::Sender<Leadership>,
) -> io::Result<()> {
    member.storage.elected(term);
    let is_ready = tokio::select! {
        biased;
        is_ready = catch_up(member, term, to_do) => is_ready,
        () = until_replaced(member, term) => false,
        never = offer_leadership(member) => match never {},
    };
    if !is_ready {
        return Ok(());
    }

    let log = member.storage.log.clone();
    cut_unproposed(member, term)?;
    // Before the first message: the rules can forbid messages that would have only one copy.
    member.copies.apply_rules(term);
    log.lead(term)?;
    leadership.send_modify(|now| now.is_mine = true);
    tracing::info!(term, "this member leads");

    let result = tokio::select! {
        // The order makes simulations repeatable.
        biased;
        result = propose_all(member, term, to_do) => result,
        () = until_replaced(member, term) => Ok(()),
        () = until_alone(member) => Err(io::Error::other("a majority of the members is silent")),
    };

    // Messages that were not proposed are removed, and their producers get an error and retry.
    member.storage.log.follow(term);
    cut_unproposed(member, term)?;
    result
}

/// Waits until this member has applied and dispatched all entries of earlier leaders. Returns false if it
/// does not lead.
async fn catch_up(member: &Member, term: u64, to_do: &mut ToDo) -> bool {
    // When this entry is applied, all earlier ones are.
    commit_blank_entry(member, term).await;
    if let Err(error) = propose_orphans(member, term).await {
        tracing::warn!(%error, term, "this member does not lead yet");
        return false;
    }
    // Pieces of an earlier leadership were cut off, and its settings will be proposed.
    while to_do.try_recv().is_ok() {}
    while !member.storage.log.is_dispatched() || waits_for_settings(member) {
        tokio::time::sleep(DISPATCH_CHECK).await;
    }
    true
}

/// The library refuses entries without a majority, and after it has asked another member to lead.
async fn commit_blank_entry(member: &Member, term: u64) {
    while let Err(error) = member.raft.write_blank().await {
        tracing::debug!(%error, term, "this member does not lead yet");
        tokio::time::sleep(RETRY).await;
    }
}

/// Proposes new entries for the orphans: messages at the end of the commit log whose entries all
/// members have lost.
async fn propose_orphans(member: &Member, term: u64) -> io::Result<()> {
    let storage = &member.storage;
    let log = &member.storage.log;
    let mut start = storage.raft_log.lock().log_end();
    let has_orphans = member.has_orphans.load(Ordering::Relaxed) || start < storage.committed_end();
    while has_orphans && start < log.end() {
        let piece = if start < log.start() {
            // A placeholder for the deleted files, until a snapshot replaces it.
            let len = u32::try_from(log.start().since(start)).unwrap_or(u32::MAX);
            Piece { len, ..Piece::new(start, Bytes::new()) }
        } else if let Some(bytes) = log.first_piece(&(start..log.end())) {
            Piece { bytes: Bytes::new(), ..Piece::new(start, bytes) }
        } else {
            // The store repairs these bytes.
            tokio::time::sleep(RETRY).await;
            continue;
        };
        start = piece.end();
        let result = member.propose(term, EntryContent::Piece(piece)).await?;
        result.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
    }
    member.has_orphans.store(false, Ordering::Relaxed);
    Ok(())
}

/// Whether another member must lead first, because this one would replace the settings of the group
/// with outdated settings. A sole member does not wait, and neither does a member whose operator has
/// accepted the loss of the missing members.
fn waits_for_settings(member: &Member) -> bool {
    let lacks_settings =
        member.storage.raft_log.lock().lacks_settings() || !member.storage.settings.is_complete();
    lacks_settings && member.voters().len() > 1 && !member.is_recovering()
}

/// Whether this leader has stored its last entry, and a majority answers but does not have it yet.
fn waits_for_copies(member: &Member) -> bool {
    if !member.has_majority() {
        return false;
    }
    let metrics = member.raft.metrics();
    let metrics = metrics.borrow_watched();
    let stored = metrics.replication.as_ref().and_then(|all| *all.get(&member.storage.member)?);
    let has_stored_all = stored.map(|id| id.index) == metrics.last_log_index;
    has_stored_all && metrics.local_committed < stored
}

/// Asks another member to lead while this one is elected and cannot serve, as with a disk that hangs.
/// Its heartbeats would prevent an election.
async fn offer_leadership(member: &Member) -> ! {
    let elected = Instant::now();
    loop {
        let lacks_settings = waits_for_settings(member);
        let limit = if lacks_settings { SLOW_START / 10 } else { SLOW_START };
        tokio::time::sleep(member.timing.scaled(limit)).await;

        // The next leader would begin a large entry again, and have to find the speed of the link anew.
        let may_copy = elected.elapsed() < member.timing.scaled(SLOW_COPY);
        if may_copy && waits_for_copies(member) {
            continue;
        }

        // Start after this member, so that the leadership rotates: the next member may not be ready either.
        let voters = member.voters();
        let own_id = member.storage.member;
        let mut others = voters.range(own_id..).chain(voters.range(..own_id));
        if let Some(next) = others.find_map(|id| member.most_complete_follower(Some(&[*id]))) {
            tracing::warn!(
                next,
                lacks_settings,
                "this member is elected, but not ready; another one should lead"
            );
            drop(member.resign(next).await);
        }
    }
}

/// Removes what this member has written, but not proposed. In a later term, that is up to the next
/// leader, which can be this member again.
fn cut_unproposed(member: &Member, term: u64) -> io::Result<()> {
    let raft_log = member.storage.raft_log.lock();
    let is_current = raft_log.vote().is_some_and(|vote| vote.leader_id.term == term);
    if is_current { member.storage.trim_log(&raft_log) } else { Ok(()) }
}

/// Waits until a majority has been silent for longer than a stall. This member would wait forever for its
/// proposals, and the name servers would know two leaders if the others elect a new one.
async fn until_alone(member: &Member) {
    while member.expects_majority() {
        tokio::time::sleep(MAJORITY_CHECK).await;
    }
}

/// Waits until this member no longer leads in `term`.
async fn until_replaced(member: &Member, term: u64) {
    let mut metrics = member.raft.server_metrics();
    loop {
        let leads = {
            let metrics = metrics.borrow_and_update();
            metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term
        };
        if !leads || metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Proposes the work in `to_do` in order, with at most [`WINDOW`] proposals open. Returns only with
/// an error: a proposal has failed, or the store was closed.
///
/// The library refuses entries while its lease has expired, and accepts them again when a majority
/// responds. A refused proposal is repeated. The next one is not made before the library has accepted it,
/// so only the newest proposal can be refused, and none overtakes another.
async fn propose_all(member: &Member, term: u64, to_do: &mut ToDo) -> io::Result<()> {
    let mut proposals: VecDeque<Proposal> = VecDeque::new();
    // Each leadership begins with all settings, because `catch_up` has dropped the queued changes.
    let mut waiting = VecDeque::from([Work::Settings(Scope::All)]);
    loop {
        let has_capacity = proposals.len() < WINDOW;
        tokio::select! {
            biased;
            Some((mut proposal, result)) = take_finished(&mut proposals) => {
                if is_committed(result?)? {
                    if let Some(confirm) = proposal.confirm {
                        confirm();
                    }
                } else {
                    assert!(proposals.is_empty(), "no proposal follows a refused one");
                    tokio::time::sleep(RETRY).await;
                    proposal.result = member.propose(term, proposal.change.clone()).await?;
                    proposals.push_back(proposal);
                }
            }
            work = to_do.recv(), if waiting.is_empty() => {
                waiting.push_back(work.ok_or_else(|| io::Error::other("the store was closed"))?);
            }
            () = std::future::ready(()), if has_capacity && !waiting.is_empty() => {
                if let Some(open) = proposals.front_mut()
                    && open.has_result(member).await?
                {
                    continue;
                }
                while let Ok(work) = to_do.try_recv() {
                    add(&mut waiting, work);
                }
                if let Some(work) = waiting.pop_front() {
                    proposals.push_back(propose(member, term, work, &mut waiting).await?);
                }
            }
        }
    }
}

/// Queues `work`. Consecutive written ranges are merged.
fn add(waiting: &mut VecDeque<Work>, work: Work) {
    match (waiting.back_mut(), work) {
        (Some(Work::Written(last)), Work::Written(more)) => last.end = more.end,
        (_, work) => waiting.push_back(work),
    }
}

/// Waits for the result of the oldest proposal, and then removes it. `None` if there is no proposal.
async fn take_finished(
    proposals: &mut VecDeque<Proposal>,
) -> Option<(Proposal, io::Result<ClientWriteResult<Types>>)> {
    let result = (&mut proposals.front_mut()?.result).await;
    let result = result.map_err(|_| io::Error::other("the Raft library has stopped"));
    Some((proposals.pop_front()?, result))
}

/// False if the library has not appended the entry because its lease has expired. Every other failure ends
/// the leadership.
fn is_committed(result: ClientWriteResult<Types>) -> io::Result<bool> {
    match result {
        Ok(_) => Ok(true),
        Err(ClientWriteError::ForwardToLeader(refusal))
            if refusal.reason == ForwardReason::LeaseExpired =>
        {
            Ok(false)
        }
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Proposes `work`. If a written range is longer than one piece, the rest returns to the front of
/// `waiting`.
async fn propose(
    member: &Member,
    term: u64,
    work: Work,
    waiting: &mut VecDeque<Work>,
) -> io::Result<Proposal> {
    let mut confirm = None;
    let change = match work {
        Work::Written(range) => {
            let bytes = member.storage.log.first_piece(&range);
            let bytes = bytes.ok_or_else(|| io::Error::other("a written piece cannot be read"))?;
            // The bytes are read again when they are sent.
            let piece = Piece { bytes: Bytes::new(), ..Piece::new(range.start, bytes) };
            if piece.end() < range.end {
                waiting.push_front(Work::Written(piece.end()..range.end));
            }
            EntryContent::Piece(piece)
        }
        Work::Settings(scope) => {
            EntryContent::Settings(member.storage.settings.encode(scope).await)
        }
        Work::Confirm(report) => {
            // An empty entry is committed only after all earlier entries, which is what `report`
            // waits for.
            confirm = Some(report);
            EntryContent::Nothing
        }
    };
    let result = member.propose(term, change.clone()).await?;
    Ok(Proposal { change, result, confirm })
}
