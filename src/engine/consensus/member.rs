//! A member of a group: starts and stops the Raft library, and answers the other members.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::{Instant, WatchReceiver};
use openraft::impls::ProgressResponder;
use openraft::raft::{AppendEntriesRequest, ClientWriteResult, SnapshotResponse, VoteRequest};
use openraft::storage::{Snapshot, SnapshotMeta};
use openraft::type_config::alias::{OneshotReceiverOf, SnapshotMetaOf};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{BasicNode, Config, EntryPayload, Membership, Raft, ServerState, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::doubt::{Doubt, Progress};
use super::journal::Complete;
use super::local::{Scope, Work};
use super::machine::{LogStart, Machine};
use super::network::Network;
use super::peers::{Dial, Request, Response};
use super::storage::{LogStore, Storage};
use super::types::{Change, Entry, LogId, MemberId, StoredMembership, Types, Vote};
use crate::engine::store::FlushMode;
use crate::engine::util::generics::CollectSorted;

/// Longest time that the removal of old entries waits until the settings are committed.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// Why a member takes no messages of the group.
const OTHER_MESSAGES: &str =
    "this member has messages that the group does not have: give it an empty store";
/// Age of the last answers of a majority after which the others count as gone.
const MAJORITY_AGE: Duration = Duration::from_millis(800);

/// How fast a group notices that its leader is gone.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Time between signs of life of the leader.
    pub heartbeat: Duration,
    /// After the last sign of life of the leader, followers wait for twice this time, and then for
    /// once to twice this time, so that not all ask for votes at once.
    pub patience: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self::of_heartbeat(Duration::from_millis(70))
    }
}

impl Timing {
    pub(crate) fn of_heartbeat(heartbeat: Duration) -> Self {
        Self { heartbeat, patience: heartbeat * 22 / 7 }
    }
}

/// A running member.
pub struct Member {
    /// The Raft library.
    pub raft: Raft<Types, Machine>,
    /// Journal and commit log.
    pub storage: Arc<Storage>,
    doubt: Mutex<Doubt>,
    /// Members that an operator has declared lost: this member does not wait for them (`catch_up.rs`).
    pub lost: Mutex<BTreeSet<MemberId>>,
    /// The latest planned change of the leader: the term that it ends, and when it began (`members.rs`).
    pub(super) transfer: Mutex<Option<(u64, tokio::time::Instant)>>,
}

impl Member {
    /// Starts the member. Cuts bytes off the commit log that belong to no entry, and entries off the
    /// journal whose bytes are missing.
    pub async fn start(storage: Storage, dial: impl Dial, timing: Timing) -> io::Result<Self> {
        reconcile(&storage)?;
        let doubt = first_doubt(&storage)?;
        let storage = Arc::new(storage);
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "rmq".to_owned(),
            heartbeat_interval: ms(timing.heartbeat),
            election_timeout_min: ms(timing.patience),
            election_timeout_max: ms(timing.patience * 2),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: 0,
            purge_batch_size: 1,
            max_payload_entries: 1024,
            // A follower continues to store entries while it saves large settings.
            state_machine_channel_size: Some(1 << 16),
            broadcast_submitted_on_append: Some(true),
            enable_pre_vote: Some(true),
            enable_elect: doubt == Doubt::None,
            // A member that lost entries gets them again (`doubt.rs`).
            allow_log_reversion: Some(true),
            enable_leader_restore: Some(false),
            backoff: "50ms 100ms ...300ms".to_owned(),
            ..Config::default()
        };
        let config = Arc::new(config.validate().map_err(io::Error::other)?);
        let machine = Machine::new(storage.clone())?;
        let log = LogStore(storage.clone());
        let network = Network { dial, storage: storage.clone() };
        let raft = Raft::new(storage.member, config, network, log, machine).await;
        Ok(Self {
            raft: raft.map_err(io::Error::other)?,
            storage,
            doubt: Mutex::new(doubt),
            lost: Mutex::default(),
            transfer: Mutex::default(),
        })
    }

    /// Whether this member may vote.
    pub fn doubt(&self) -> Doubt {
        *self.doubt.lock()
    }

    /// Changes whether this member may vote.
    pub fn set_doubt(&self, doubt: Doubt) {
        if doubt == Doubt::None {
            let complete = Complete::InMemory(self.storage.boot.clone());
            if let Err(error) = self.storage.journal.lock().set_complete(complete) {
                tracing::error!(%error, "this member cannot vote yet");
                return;
            }
            self.raft.runtime_config().elect(true);
        }
        *self.doubt.lock() = doubt;
    }

    /// Asks the others for their votes now.
    pub async fn campaign(&self) {
        if let Err(error) = self.raft.trigger().elect(false).await {
            tracing::warn!(%error, "no election");
        }
    }

    /// What this member answers to one that is in doubt.
    pub fn progress(&self) -> Progress {
        let metrics = self.raft.server_metrics();
        // State and term belong together: both come from the same version of the metrics.
        let (leads, term) = {
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader, metrics.vote.leader_id.term)
        };
        let last = self.storage.journal.lock().last();
        Progress {
            member: self.storage.member,
            members: self.members(),
            log_end: self.storage.log.end(),
            last,
            term,
            leads,
            doubt: self.doubt(),
        }
    }

    /// Votes for nobody in `term` and earlier terms, and confirms no entries of earlier leaders.
    pub async fn skip_terms_to(&self, term: u64) -> io::Result<()> {
        // A vote for itself is one that no other member gets.
        let vote = Vote::new(term, self.storage.member);
        let last = self.storage.journal.lock().last();
        self.raft.vote(VoteRequest::new(vote, last)).await.map_err(io::Error::other)?;
        Ok(())
    }

    /// Whether this member leads and a majority has answered lately.
    pub fn has_majority(&self) -> bool {
        if self.voters().len() == 1 {
            return self.raft.is_leader();
        }
        let leader = self.raft.as_leader();
        let acked = leader.ok().and_then(|leader| leader.last_quorum_acked());
        acked.is_some_and(|acked| acked.elapsed() < MAJORITY_AGE)
    }

    /// Proposes a change in `term`, which this member leads. Returns its future result.
    pub async fn propose(
        &self,
        term: u64,
        change: Change,
    ) -> io::Result<OneshotReceiverOf<Types, ClientWriteResult<Types>>> {
        let (responder, result) = ProgressResponder::complete_only();
        let request = self.raft.write(change).responder(responder);
        let request = request.with_leader(CommittedLeaderId { term });
        request.await.map_err(io::Error::other)?;
        Ok(result)
    }

    /// Removes the entries of deleted commit log files from the journal. `to_do` is the work of this
    /// member as a leader.
    pub async fn clean(&self, to_do: &mpsc::UnboundedSender<Work>) {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        let start = self.storage.log.start();
        let has_old = {
            let mut journal = self.storage.journal.lock();
            // A restart applies only what follows.
            if let Some(applied) = applied
                && let Err(error) = journal.set_applied(applied)
            {
                tracing::warn!(%error, "the journal cannot be written");
            }
            start > journal.removed_end()
                && journal.last_removable(start, applied).is_ok_and(|last| last.is_some())
        };
        if has_old && let Err(error) = self.remove_old(to_do).await {
            tracing::warn!(%error, "old entries stay in the journal");
        }
    }

    /// Flushes the journal, without waiting for the disk.
    pub fn flush_journal(&self) {
        let Some(file) = self.storage.journal.lock().last_file() else { return };
        self.storage.flusher.run(Box::new(move || {
            if let Err(error) = file.sync_data() {
                tracing::warn!(%error, "the journal is not flushed");
            }
        }));
    }

    async fn remove_old(&self, to_do: &mpsc::UnboundedSender<Work>) -> io::Result<()> {
        if self.raft.is_leader() {
            // New members only get the entries that stay.
            let (sender, confirmed) = oneshot::channel();
            drop(to_do.send(Work::Settings(Scope::All)));
            drop(to_do.send(Work::Confirm(Box::new(move || _ = sender.send(())))));
            // No confirmation comes while the majority needs a member that waits for the snapshot.
            drop(tokio::time::timeout(CONFIRMATION, confirmed).await);
        }
        self.raft.trigger().snapshot().await.map_err(io::Error::other)
    }

    /// Founds the group: gives this member, which has no entries, the first one. Messages that it has
    /// already become the snapshot with which the log of the group begins.
    ///
    /// The library's `initialize` refuses a member that has voted. A founder that lost its first entry
    /// in a power cut could then never try again.
    pub async fn found(&self, members: &BTreeMap<MemberId, String>) -> io::Result<()> {
        let first = LogId { leader_id: CommittedLeaderId { term: 0 }, index: 0 };
        let nodes: BTreeMap<MemberId, BasicNode> =
            members.iter().map(|(id, address)| (*id, BasicNode::new(address))).collect_sorted();
        let voters: BTreeSet<MemberId> = members.keys().copied().collect_sorted();
        let membership = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
        // The entry comes from a leader that does not exist: no member has this number.
        let term = self.storage.journal.lock().vote().map_or(0, |vote| vote.leader_id.term + 1);
        let vote = Vote::new_committed(term, MemberId::MAX);
        if self.storage.has_older_messages() {
            let last_membership = StoredMembership::new(Some(first), membership);
            let meta = SnapshotMeta { last_log_id: Some(first), last_membership };
            self.install(vote, meta, LogStart(self.storage.log.end())).await?;
        } else {
            let entries =
                vec![Entry { log_id: first, payload: EntryPayload::Membership(membership) }];
            let request =
                AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
            self.raft.append_entries(request).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn install(
        &self,
        vote: Vote,
        meta: SnapshotMetaOf<Types>,
        start: LogStart,
    ) -> io::Result<SnapshotResponse<Types>> {
        self.storage.journal.lock().know_membership(meta.last_membership.clone());
        let snapshot = Snapshot { meta, snapshot: start };
        self.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)
    }

    /// Answers another member.
    pub async fn answer(&self, request: Request) -> Response {
        let failed = |error: &dyn std::error::Error| Response::Failed(error.to_string());
        match request {
            Request::Progress => Response::Progress(self.progress()),
            _ if self.doubt() == Doubt::LostVote => {
                Response::Failed("this member does not know the current term yet".to_owned())
            }
            Request::Append(rpc) if !rpc.entries.iter().all(|entry| self.can_take(entry)) => {
                Response::Failed("a piece of the commit log was changed on its way".to_owned())
            }
            // The first entry would replace these messages.
            Request::Append(rpc)
                if rpc.prev_log_id.is_none()
                    && !rpc.entries.is_empty()
                    && self.storage.has_older_messages() =>
            {
                Response::Failed(OTHER_MESSAGES.to_owned())
            }
            Request::Append(rpc) => match self.raft.append_entries(rpc).await {
                Ok(answer) => Response::Append(answer),
                Err(error) => failed(&error),
            },
            Request::Vote(rpc) | Request::PreVote(rpc) if !self.doubt().allows(rpc.last_log_id) => {
                Response::Failed("this member may lack entries, and does not vote yet".to_owned())
            }
            Request::Vote(rpc) => match self.raft.vote(rpc).await {
                Ok(answer) => Response::Vote(answer),
                Err(error) => failed(&error),
            },
            Request::PreVote(rpc) => match self.raft.pre_vote(rpc).await {
                Ok(answer) => Response::Vote(answer),
                Err(error) => failed(&error),
            },
            Request::Start(_, _, start)
                if self.storage.has_older_messages() && self.storage.log.end() != start.0 =>
            {
                Response::Failed(OTHER_MESSAGES.to_owned())
            }
            Request::Start(vote, meta, start) => match self.install(vote, meta, start).await {
                Ok(answer) => Response::Start(answer),
                Err(error) => failed(&error),
            },
            Request::Older => Response::Older(self.storage.older_messages()),
            Request::Copy(vote, piece) => match self.storage.take_copy(vote, &piece) {
                Ok(()) => Response::Copied,
                Err(error) => failed(&error),
            },
            Request::Transfer(rpc) => {
                self.note_transfer(rpc.from_leader().leader_id.term);
                match self.raft.handle_transfer_leader(rpc).await {
                    Ok(answer) => Response::Transfer(answer),
                    Err(error) => failed(&error),
                }
            }
        }
    }

    /// Whether `entry` is intact, or this member has it already. A new leader finds out where the logs
    /// of the others end by sending old entries, also those whose bytes it has deleted.
    fn can_take(&self, entry: &Entry) -> bool {
        is_intact(entry) || {
            let (journal, id) = (self.storage.journal.lock(), Some(entry.log_id));
            id <= journal.removed() || journal.contains(id).unwrap_or(false)
        }
    }

    /// Notes that the commit log is closed, and that all of it is on disk.
    pub fn closed(&self) {
        let mut journal = self.storage.journal.lock();
        if self.doubt() == Doubt::None
            && let Err(error) =
                journal.flush().and_then(|()| journal.set_complete(Complete::OnDisk))
        {
            tracing::warn!(%error, "the journal did not close well");
        }
    }

    /// Stops the member.
    pub async fn stop(&self) {
        self.storage.closing.store(true, Ordering::Release);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not stop properly");
        }
        self.storage.log.follow(u64::MAX);
    }
}

fn is_intact(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Normal(Change::Piece(piece)) => piece.is_intact(),
        _ => true,
    }
}

/// Finds out whether this member still has everything that it confirmed earlier.
fn first_doubt(storage: &Storage) -> io::Result<Doubt> {
    let mut journal = storage.journal.lock();
    let has_all = match journal.complete() {
        Complete::Unknown => false,
        Complete::OnDisk => true,
        Complete::InMemory(boot) => *boot == storage.boot || storage.flush == FlushMode::Sync,
    };
    if has_all {
        journal.set_complete(Complete::InMemory(storage.boot.clone()))?;
        return Ok(Doubt::None);
    }
    journal.set_complete(Complete::Unknown)?;
    if journal.vote().is_none() {
        return Ok(Doubt::LostVote);
    }
    tracing::warn!("this member may lack entries: it first catches up with the group");
    Ok(Doubt::MayLack)
}

/// Makes journal and commit log end at the same entry, after a crash has cut one of them.
fn reconcile(storage: &Storage) -> io::Result<()> {
    let mut journal = storage.journal.lock();
    let end = storage.log.end();
    if journal.is_new()? && end > storage.log.start() {
        journal.set_older_messages()?;
    }
    if journal.has_older_messages() {
        return Ok(());
    }
    if end < journal.removed_end() || journal.log_end() < storage.log.start() {
        // A snapshot was being installed, or somebody has deleted the commit log, or a power cut has
        // taken the entries of a file that was deleted right after it was written.
        let removed = journal.removed();
        if removed.is_some_and(|removed| removed.index == 0) {
            // The group does not send them again to a member that it knows.
            let problem = "messages from before the group are missing in the commit log: restore it, or start this member with an empty store";
            return Err(io::Error::other(problem));
        }
        journal.truncate_after(removed)?;
        journal.set_complete(Complete::Unknown)?;
        return storage.log.restart_at(journal.removed_end());
    }
    if journal.log_end() > end {
        let last = journal.last_before(end)?.map(|(id, _)| id).or(journal.removed());
        tracing::warn!(log_end = %end, ?last, "the commit log lacks the newest entries");
        journal.truncate_after(last)?;
    }
    storage.log.cut(journal.log_end())
}
