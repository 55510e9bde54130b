//! Lets a member that is in doubt (`doubt.rs`) vote again, as soon as it has caught up with the leader.
//!
//! A member that lost its vote first learns the current term. It asks so many members that at least one
//! of them took part in every election in which this member may have voted.
//!
//! If the members without doubt are no majority, because several machines lost power or the group is
//! new, nobody can be elected. Then the member with the most complete log may lead, as soon as all
//! members answer, except those that an operator has declared lost. A member whose commit log has
//! more committed messages than that log first copies them to it. If this member is damaged, and has
//! not just lost power, the group waits for the operator: confirmed settings can be lost with its entries.
//!
//! A member of a pair also waits for its witness, which may know of entries that both copies have lost.
//! It does not wait if its own disk is intact, or if the stores of all members were copied.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::raft::VoteRequest;
use tokio::time::Instant;

use super::copying::{copy_to, is_prefix};
use super::doubt::{Doubt, Progress};
use super::member::{Member, STORE_IS_COPY};
use super::network::STORE_TIMEOUT;
use super::network::addresses::{Locating, progress_of};
use super::pair::{is_witness, local_witness};
use super::peers::{Dial, Peer, Request, Response};
use super::types::{LogId, MemberId, Vote};
use rmq_util::tasks::join_all;

/// Pause between two rounds of requests.
const PAUSE: Duration = Duration::from_millis(100);
/// Time after which the votes that this member gave before it lost its disk are no longer in flight.
const OLD_VOTES: Duration = Duration::from_secs(2);

/// Connections to the other members, by their numbers and with their addresses.
type Peers<P> = BTreeMap<MemberId, (String, P)>;

/// Ends the doubt of `member` as soon as that is safe. Founds the group if it is new. `members` are
/// those in the configuration of this broker.
///
/// A member without doubt needs this too: it votes only after it has asked the others for their progress.
pub async fn run<D: Dial>(member: Arc<Member>, dial: D, members: BTreeMap<MemberId, String>) {
    member.addresses.configured.get_or_init(|| members.clone());
    futures_util::future::join(member.inquire(), end_doubt(&member, dial, members)).await;
}

/// Polls the other members until the doubt of `member` has ended. In each round, the member learns
/// the term, helps to elect the most complete log, or checks whether it has caught up with the
/// leader.
async fn end_doubt<D: Dial>(member: &Member, dial: D, mut members: BTreeMap<MemberId, String>) {
    let began = Instant::now();
    let own_id = member.storage.member;
    let dial = Locating { dial, addresses: member.addresses.clone() };

    // The members according to the Raft log are newer than those in the configuration.
    let known = member.storage.raft_log.lock().latest_membership();
    if known.log_id().is_some() {
        members = known.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
    }

    let mut peers = Peers::new();
    let mut goal = None;
    let mut waiting_since = began;
    let mut copied = CopiedStores::default();

    while member.doubt() != Doubt::None {
        peers.retain(|id, (address, _)| members.get(id) == Some(address));
        for (id, address) in members.iter().filter(|(id, _)| should_ask(**id, own_id)) {
            let connect = || (address.clone(), dial.dial(*id, address));
            peers.entry(*id).or_insert_with(connect);
        }
        let mut responses = ask_all(member, &mut peers).await;

        // The configuration may be older than the last change of the members.
        let newest = responses
            .iter()
            .filter(|other| !other.members.is_empty() && other.last >= *known.log_id());
        if let Some(newest) = newest.max_by_key(|other| other.last)
            && newest.members != members
        {
            members = newest.members.clone();
            continue;
        }

        let has_responded = |id: &MemberId| responses.iter().any(|response| response.member == *id);
        // An operator who accepts a loss also overrules the witness.
        let is_overruled = |id: MemberId| is_witness(id) && member.is_recovering();
        copied.record(member, &mut peers, &responses).await;
        let needs_no_witness = has_intact_disk(member) || copied.are_all(member);
        let is_optional = |id: MemberId| is_overruled(id) || (is_witness(id) && needs_no_witness);
        let have_all_responded = peers
            .keys()
            .all(|id| has_responded(id) || member.lost.lock().contains(id) || is_optional(*id));

        let has_leader = responses.iter().any(|response| response.leads);
        if has_leader {
            waiting_since = Instant::now();
        }
        let expects_election = waiting_since.elapsed() < member.timing.failover();
        let without_doubt = count_without_doubt(&responses, expects_election);

        let result = if member.doubt() == Doubt::LostVote {
            // Each majority that contains this member must also contain a member that has responded.
            // While a witness is replaced, the new one cannot speak for the old one.
            let lacks_witness = peers.keys().any(|id| is_witness(*id) && !has_responded(id));
            let are_many = responses.len() >= members.len().div_ceil(2) && !lacks_witness;
            let are_enough = are_many || have_all_responded;
            let is_new_group =
                have_all_responded && responses.iter().all(|peer| peer.doubt != Doubt::None);
            if is_new_group || (are_enough && began.elapsed() > member.timing.scaled(OLD_VOTES)) {
                learn_term(member, &responses).await
            } else {
                Ok(())
            }
        } else if have_all_responded && without_doubt <= members.len() / 2 && !has_leader {
            responses.retain(|response| !is_overruled(response.member));
            lead_if_most_complete(member, &responses, &members, &mut peers).await
        } else {
            end_if_caught_up(member, &responses, &mut goal)
        };

        if let Err(error) = result {
            tracing::warn!(%error, "this member cannot vote yet");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Whether to send requests to `id`. The local witness of another member is skipped, because its host
/// responds for it. The local witness of this member is asked, and never responds.
fn should_ask(id: MemberId, own_id: MemberId) -> bool {
    id != own_id && local_witness::host_of(id).is_none_or(|host| host == own_id)
}

/// Finds out whether all stores of a pair were copied, as in a move to new disks. The witness was then
/// probably copied too, and is gone.
#[derive(Default)]
struct CopiedStores {
    /// The other members that have answered that their stores are copies.
    seen: BTreeSet<MemberId>,
    /// When the last of them was seen.
    all_since: Option<Instant>,
}

impl CopiedStores {
    /// Records which of the members that have responded have a copied store.
    async fn record<P: Peer>(
        &mut self,
        member: &Member,
        peers: &mut Peers<P>,
        responses: &[Progress],
    ) {
        if !member.is_copy() {
            return;
        }
        for other in responses.iter().filter(|other| other.doubt != Doubt::None) {
            let Some((_, peer)) = peers.get_mut(&other.member) else { continue };
            if !self.seen.contains(&other.member) && is_copy(member, other, peer).await {
                self.seen.insert(other.member);
            }
        }

        let mut others = peers.keys().filter(|id| !is_witness(**id));
        if others.all(|id| self.seen.contains(id)) {
            self.all_since.get_or_insert_with(Instant::now);
        } else {
            self.all_since = None;
        }
    }

    /// Whether all stores are copies. The pause gives a witness that still exists time to respond.
    fn are_all(&self, member: &Member) -> bool {
        let pause = member.timing.scaled(OLD_VOTES);
        member.is_copy() && self.all_since.is_some_and(|since| since.elapsed() > pause)
    }
}

/// Whether the store of the member that has answered with `other` is a copy. Once it has learned the term,
/// only its refusal of a pre-vote shows that. A pre-vote changes nothing.
async fn is_copy(member: &Member, other: &Progress, peer: &mut impl Peer) -> bool {
    if other.doubt == Doubt::LostVote {
        return other.last.is_some();
    }
    let request = Request::PreVote(VoteRequest::new(Vote::new(0, member.storage.member), None));
    let response = peer.call(request, member.timing.response()).await;
    matches!(response, Ok(Response::Failed(reason)) if reason == STORE_IS_COPY)
}

/// Whether this member has lost at most its unflushed entries. It then has every entry that it has
/// reported to a witness.
fn has_intact_disk(member: &Member) -> bool {
    let raft_log = member.storage.raft_log.lock();
    raft_log.loss().is_none() && !raft_log.is_vote_lost() && raft_log.last().is_some()
}

/// The number of members that can help to elect one of themselves. A witness counts only at first: it
/// refuses a copy that lacks entries, and its vote does not count while it is being added.
fn count_without_doubt(responses: &[Progress], expects_election: bool) -> usize {
    let counts = |response: &&Progress| expects_election || !is_witness(response.member);
    responses.iter().filter(counts).filter(|response| response.doubt == Doubt::None).count()
}

async fn ask_all<P: Peer>(member: &Member, peers: &mut Peers<P>) -> Vec<Progress> {
    let mut requests = Vec::new();
    for (id, (_, peer)) in peers {
        requests.push(async move {
            let response = progress_of(*id, peer, member.timing.response()).await;
            // Probes only go to the members that the entries name.
            if response.is_none() && !member.recorded_members().contains_key(id) {
                peer.disconnect().await;
            }
            response
        });
    }
    join_all(requests).await.into_iter().flatten().collect()
}

async fn learn_term(member: &Member, others: &[Progress]) -> io::Result<()> {
    let term = others.iter().map(|response| response.term).max().unwrap_or(0);
    // A new group has no term.
    if term > 0 {
        member.skip_terms_to(term).await?;
        tracing::info!(term, "this member has lost its vote, and learned the term of the others");
    }
    member.set_doubt(Doubt::MayLack);
    Ok(())
}

fn end_if_caught_up(
    member: &Member,
    responses: &[Progress],
    goal: &mut Option<LogId>,
) -> io::Result<()> {
    if !member.has_caught_up(responses, goal) {
        return Ok(());
    }

    let now = member.progress();
    if !now.leads {
        member.storage.trim_log(&member.storage.raft_log.lock())?;
        member.has_orphans.store(false, Ordering::Relaxed);
        member.end_recovery();
    }
    tracing::info!(term = now.term, "this member has caught up and votes again");
    member.set_doubt(Doubt::None);
    Ok(())
}

/// Starts an election if no member has more entries than this one. If there are no entries yet, the
/// member with the most messages founds the group.
async fn lead_if_most_complete<P: Peer>(
    member: &Member,
    others: &[Progress],
    members: &BTreeMap<MemberId, String>,
    peers: &mut Peers<P>,
) -> io::Result<()> {
    let now = member.progress();
    if now.leads {
        member.set_doubt(Doubt::None);
        return Ok(());
    }

    // A member that has lost its vote would not vote yet.
    if others.iter().any(|other| other.doubt == Doubt::LostVote) {
        return Ok(());
    }

    // Among members with equal logs, the member with the lowest number leads.
    let rank = |peer: &Progress| (peer.last, peer.log_end, u64::MAX - peer.member);
    let best =
        others.iter().fold(&now, |best, other| if rank(other) > rank(best) { other } else { best });

    // A damaged member objects if the best log lacks its committed messages. Members with longer commit
    // logs agree first, so that an objection holds the other members back.
    let is_damaged = member.storage.raft_log.lock().loss().is_some();
    let objects =
        is_damaged && member.storage.committed_end() > best.log_end && !member.is_recovering();
    let may_object = |other: &Progress| {
        other.doubt == Doubt::MayLack
            && other.log_end > best.log_end.max(now.log_end)
            && !member.lost.lock().contains(&other.member)
    };
    if objects || others.iter().any(may_object) {
        return Ok(());
    }

    if now.doubt != Doubt::VotesFrom(best.last) {
        give_orphans(member, &now, others, peers).await?;
        tracing::info!(
            best = best.member,
            last_entry = best.last.map(|id| id.index),
            "too few members are sure of their log: the most complete may lead"
        );
        member.set_doubt(Doubt::VotesFrom(best.last));
    }

    if best.member != now.member || !member.has_all_known_entries() {
        return Ok(());
    }
    if best.last.is_none() {
        member.found(members).await?;
    }
    member.campaign().await;

    // While it is in doubt, this member would start another election in the next round, and
    // thereby depose the new leader.
    if member
        .raft
        .wait(Some(member.timing.response()))
        .state(ServerState::Leader, "campaign")
        .await
        .is_ok()
    {
        member.set_doubt(Doubt::None);
    }
    Ok(())
}

/// Gives this member's newest messages to each copy that can win the election: those with the most entries.
/// If one has other messages at these offsets and wins, this member sets its own aside.
async fn give_orphans<P: Peer>(
    member: &Member,
    now: &Progress,
    others: &[Progress],
    peers: &mut Peers<P>,
) -> io::Result<()> {
    let storage = &member.storage;
    let copies = others.iter().filter(|other| !is_witness(other.member));
    let most_entries = copies.clone().map(|other| other.last).fold(now.last, Option::max);
    let timeout = member.timing.scaled(STORE_TIMEOUT);

    // A kill can come before acknowledged messages count as committed in the store. Without their entries,
    // this member cannot tell them from others, so it gives all, unless another copy contradicts them.
    let mut gives_all = storage.raft_log.lock().loss().is_some();
    for other in copies.clone() {
        if gives_all && let Some((_, peer)) = peers.get_mut(&other.member) {
            gives_all = is_prefix(timeout, peer, storage).await?;
        }
    }
    let end = if gives_all { storage.log.end() } else { storage.committed_end() };

    // Without any entry, the member with the most messages founds the group.
    for candidate in copies.filter(|other| other.last.is_some() && other.last == most_entries) {
        let Some((_, peer)) = peers.get_mut(&candidate.member) else { continue };
        if candidate.log_end >= end {
            continue;
        }
        let vote = Vote::new(candidate.term, storage.member);
        match copy_to(timeout, peer, storage, vote, end).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "the group cannot keep the newest messages of this member");
            }
            result => result?,
        }
    }
    Ok(())
}
