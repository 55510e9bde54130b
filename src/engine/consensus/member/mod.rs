//! A member of a group: starts and stops the Raft library.

mod changes;
mod divergence;
mod inquiry;
mod majority;
mod reconcile;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::impls::ProgressResponder;
use openraft::raft::{AppendEntriesRequest, ClientWriteResult, SnapshotResponse, VoteRequest};
use openraft::storage::{Snapshot, SnapshotMeta};
use openraft::type_config::alias::{OneshotReceiverOf, SnapshotMetaOf};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{BasicNode, Config, EntryPayload, Membership, Raft, ServerState, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;

use self::inquiry::Inquiry;
pub(super) use self::requests::STORE_IS_COPY;
use super::doubt::{Doubt, Progress};
use super::local::{Scope, Work};
use super::machine::{LogStart, Machine};
use super::network::addresses::{Addresses, Locating, progress_of};
use super::network::dead_leader::Watcher;
use super::network::disputes::Disputes;
use super::network::probes::{self, RoundTrips};
use super::network::{Network, STORE_TIMEOUT};
use super::pair::copies::{AloneRules, CopyTracker};
use super::peers::Dial;
use super::raft_log::Complete;
use super::storage::{LogStore, Storage};
use super::types::timing::Timing;
use super::types::{Entry, EntryContent, LogId, MemberId, StoredMembership, Types, Vote};
use rmq_protocol::bodies::health::CONTRADICTION;
use rmq_util::tasks::{boxed, spawn};

/// Longest time that the removal of old entries waits until the settings are committed.
const CONFIRMATION: Duration = Duration::from_secs(3);

/// Why a member that has no leader does not stand for election.
const LACKS_KNOWN_ENTRIES: &str = "it lacks entries that another server knows of; it was down, or may have been restored from a backup";

/// Requests the progress of the member or witness with this number and recorded address.
type FetchProgress =
    Box<dyn Fn(MemberId, &str) -> BoxFuture<'static, Option<Progress>> + Send + Sync>;

/// A running member.
pub struct Member {
    /// The Raft library.
    pub raft: Raft<Types, Machine>,
    /// Raft log and commit log.
    pub storage: Arc<Storage>,
    doubt: Mutex<Doubt>,
    inquiry: Inquiry,
    /// Whether the doubt and the inquiry allow this member to begin an election.
    may_stand: Arc<AtomicBool>,
    fetch_progress: FetchProgress,
    /// Members that an operator has declared lost: this member does not wait for them (`catch_up.rs`).
    pub lost: Mutex<BTreeSet<MemberId>>,
    /// The latest planned change of the leader: the term that it ends, and when it began (`members.rs`).
    pub(super) transfer: Mutex<Option<(u64, tokio::time::Instant)>>,
    /// The latest term in which this member has asked another one to lead, and when (`members.rs`).
    pub(super) resignation: Mutex<Option<(u64, tokio::time::Instant)>>,
    /// Held during a change of the members (`changes.rs`).
    changing: tokio::sync::Mutex<()>,
    pub timing: Timing,
    round_trips: Arc<RoundTrips>,
    pub(super) addresses: Arc<Addresses>,
    pub(super) copies: Arc<CopyTracker>,
    /// Whether an operator lets the group continue with the entries of the running members.
    accepts_loss: AtomicBool,
    /// Asks this member to become the only voter (`pair/takeover.rs`).
    pub(super) takeover: Notify,
    /// Why this member has stopped the Raft library permanently.
    dismissal: OnceLock<String>,
    /// Whether the commit log may end in acknowledged messages whose entries the Raft log has lost.
    pub(super) has_orphans: AtomicBool,
    disputes: Arc<Disputes>,
    /// An entry that was committed before the start (`divergence.rs`).
    visible_at_start: Option<LogId>,
    /// The term and the time of the last response of a majority to this member (`majority.rs`).
    majority_response: Mutex<Option<(u64, tokio::time::Instant)>>,
    /// Watches the leader. It ends with the member, because it keeps the Raft library alive.
    _watcher: JoinSet<()>,
}

impl Member {
    /// Makes the Raft log and the commit log consistent with each other, and starts the member.
    pub async fn start(storage: Storage, dial: impl Dial, timing: Timing) -> io::Result<Self> {
        if storage.raft_log.lock().has_diverged() {
            return Err(io::Error::other(divergence::DIVERGED));
        }

        let doubt = reconcile::run(&storage)?;
        let inquiry = Inquiry::new(&storage.raft_log.lock());
        let visible_at_start = storage.last_visible_entry()?;
        let has_orphans = storage.raft_log.lock().loss().is_some().into();
        let storage = Arc::new(storage);

        let config = Arc::new(raft_config(timing)?);
        let machine = Machine::new(storage.clone())?;
        let log = LogStore(storage.clone());
        let addresses = Arc::new(Addresses::of(storage.clone()));
        // In controller mode, members announce their addresses, and configured addresses must not
        // apply.
        if storage.raft_log.lock().pair().is_some() {
            addresses.configured.get_or_init(BTreeMap::new);
        }
        let dial = Locating { dial, addresses: addresses.clone() };
        let copies = Arc::new(CopyTracker::new(storage.clone(), timing));
        let disputes = Arc::<Disputes>::default();
        let network = Network {
            dial: dial.clone(),
            storage: storage.clone(),
            copies: copies.clone(),
            disputes: disputes.clone(),
            timing,
        };
        let raft = Raft::new(storage.member, config, network, log, machine).await;
        let raft = raft.map_err(io::Error::other)?;

        let round_trips = Arc::<RoundTrips>::default();
        let probe_timeout = timing.scaled(STORE_TIMEOUT);
        spawn(probes::run(raft.server_metrics(), dial.clone(), probe_timeout, round_trips.clone()));
        let fetch_progress = progress_fetcher(dial.clone(), timing.response());
        let may_stand = Arc::<AtomicBool>::default();
        let mut watcher = JoinSet::new();
        watcher.spawn(boxed(
            Watcher { raft: raft.clone(), dial, may_stand: may_stand.clone(), timing }.run(),
        ));

        Ok(Self {
            raft,
            storage,
            doubt: Mutex::new(doubt),
            inquiry,
            may_stand,
            fetch_progress,
            lost: Mutex::default(),
            transfer: Mutex::default(),
            resignation: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            timing,
            round_trips,
            addresses,
            copies,
            accepts_loss: false.into(),
            takeover: Notify::new(),
            majority_response: Mutex::default(),
            dismissal: OnceLock::new(),
            has_orphans,
            disputes,
            visible_at_start,
            _watcher: watcher,
        })
    }

    /// Waits until the Raft library has stopped, and returns why.
    pub async fn until_stopped(&self) -> String {
        let mut metrics = self.raft.server_metrics();
        while metrics.changed().await.is_ok() {}
        if let Some(reason) = self.dismissal.get() {
            return reason.clone();
        }
        let state = self.raft.metrics().borrow_watched().running_state.clone();
        let cause = state.err().map_or_else(|| "a panic".to_owned(), |fatal| fatal.to_string());
        format!("this member has left its group until it is restarted: {cause}")
    }

    /// Stops this member at once, because its group has continued without it. That counts as a failure.
    pub fn dismiss(&self, reason: String) {
        self.dismissal.get_or_init(|| reason);
        self.storage.log.follow(u64::MAX);
        // The end of the library can cancel the caller. If that cancelled the shutdown too, each later
        // call to the library would panic.
        let raft = self.raft.clone();
        spawn(async move {
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "consensus did not stop properly");
            }
        });
    }

    /// Why the Raft library has stopped by itself; `None` while it runs.
    pub fn failure(&self) -> Option<String> {
        let reason = self.until_stopped().now_or_never()?;
        if self.storage.closing.load(Ordering::Acquire) { None } else { Some(reason) }
    }

    /// Why the group cannot count on this member; `None` if it can.
    pub fn abstention(&self) -> Option<String> {
        if self.disputes.refuses_leader() && !self.raft.is_leader() {
            return Some(CONTRADICTION.to_owned());
        }

        // The Raft log is locked while the disk hangs.
        let raft_log = self.storage.raft_log.try_lock_for(self.timing.heartbeat);
        let lacks_settings = raft_log.as_ref().is_some_and(|raft_log| raft_log.lacks_settings());
        let missing =
            raft_log.as_ref().and_then(|raft_log| self.inquiry.missing_entry(raft_log.last()));
        let has_leader = self.raft.server_metrics().borrow_watched().current_leader.is_some();

        let reason = match raft_log.as_ref().and_then(|raft_log| raft_log.loss()) {
            None if self.doubt() != Doubt::None => Some("it is new, or may have lost entries"),
            None if missing.is_some() && !has_leader => Some(LACKS_KNOWN_ENTRIES),
            None if lacks_settings || !self.storage.settings.is_complete() => {
                Some("it lacks settings")
            }
            loss => loss,
        };
        self.failure().or(reason.map(str::to_owned))
    }

    /// The members and witnesses that are too far away for the time limits, each with its round trip.
    pub fn slow_links(&self) -> BTreeMap<MemberId, Duration> {
        self.round_trips.longer_than(self.timing.longest_round_trip())
    }

    /// Lets the group continue with the entries of its running members, without waiting for `lost`. If this
    /// member takes over as the last copy of a pair, it first calls `before_takeover`.
    pub fn recover_after<E>(
        &self,
        lost: BTreeSet<MemberId>,
        before_takeover: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        if self.is_last_copy(&lost) {
            before_takeover()?;
            self.takeover.notify_one();
        }
        *self.lost.lock() = lost;
        self.accepts_loss.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.accepts_loss.load(Ordering::Relaxed) || !self.lost.lock().is_empty()
    }

    /// Called when a leader serves: the decision of the operator holds for one outage.
    pub fn end_recovery(&self) {
        self.lost.lock().clear();
        self.accepts_loss.store(false, Ordering::Relaxed);
    }

    /// Sets how long this member waits for another copy as the leader, and whether it then refuses
    /// messages.
    pub fn set_rules_for_one_copy(&self, longest_wait: Option<Duration>, refuses_messages: bool) {
        *self.copies.rules.lock() = AloneRules { longest_wait, refuses_messages };
    }

    /// Records that the member `id` is now at `address`.
    pub fn note_address(&self, id: MemberId, address: String) {
        self.addresses.announced.lock().insert(id, address);
    }

    /// Whether this member may vote.
    pub fn doubt(&self) -> Doubt {
        *self.doubt.lock()
    }

    /// Changes whether this member may vote.
    pub fn set_doubt(&self, doubt: Doubt) {
        if doubt == Doubt::None
            && let Err(error) =
                reconcile::save_complete(&self.storage, &mut self.storage.raft_log.lock())
        {
            tracing::error!(%error, "this member cannot vote yet");
            return;
        }
        *self.doubt.lock() = doubt;
        self.update_elections();
    }

    /// Whether this member has entries, and has not caught up since it found its files to be copies.
    pub(super) fn is_copy(&self) -> bool {
        let raft_log = self.storage.raft_log.lock();
        raft_log.is_vote_lost() && raft_log.last().is_some()
    }

    /// Asks the others for their votes now.
    pub async fn campaign(&self) {
        if let Err(error) = self.raft.trigger().elect(false).await {
            tracing::warn!(%error, "no election");
        }
    }

    /// The state of this member's log and vote, as reported to other members.
    pub fn progress(&self) -> Progress {
        let metrics = self.raft.server_metrics();
        // State and term belong together: both come from the same version of the metrics.
        let (leads, term) = {
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader, metrics.vote.leader_id.term)
        };

        let last = self.storage.raft_log.lock().last();
        let doubt = match (self.doubt(), self.inquiry.missing_entry(last)) {
            // A member in doubt that has this entry must not wait for an election among the others.
            (Doubt::None, Some(entry)) => Doubt::VotesFrom(Some(entry)),
            (doubt, _) => doubt,
        };

        Progress {
            member: self.storage.member,
            members: self.recorded_members(),
            log_end: self.storage.log.end(),
            last,
            term,
            leads: leads && !self.has_resigned(term),
            doubt,
        }
    }

    /// Votes for nobody in `term` and earlier terms, and confirms no entries of earlier leaders.
    pub async fn skip_terms_to(&self, term: u64) -> io::Result<()> {
        // A vote for itself is one that no other member gets.
        let vote = Vote::new(term, self.storage.member);
        let request = {
            let raft_log = self.storage.raft_log.lock();
            // Ignores the lease of the saved leader, which the library renews at each start.
            VoteRequest {
                vote,
                last_log_id: raft_log.last(),
                leadership_transfer_from: raft_log.vote(),
            }
        };
        self.raft.vote(request).await.map_err(io::Error::other)?;
        Ok(())
    }

    /// Proposes a change in `term`, which this member leads. Returns its future result.
    pub async fn propose(
        &self,
        term: u64,
        change: EntryContent,
    ) -> io::Result<OneshotReceiverOf<Types, ClientWriteResult<Types>>> {
        let (responder, result) = ProgressResponder::complete_only();
        let request = self.raft.write(change).responder(responder);
        let request = request.with_leader(CommittedLeaderId { term });
        request.await.map_err(io::Error::other)?;
        Ok(result)
    }

    /// Removes the entries of deleted commit log files from the Raft log. `to_do` is the work of this
    /// member as a leader.
    pub async fn clean(&self, to_do: &mpsc::UnboundedSender<Work>) {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        let start = self.storage.log.start();
        if let Some(applied) = applied {
            self.storage.record_applied(applied);
        }

        let has_old = {
            let raft_log = self.storage.raft_log.lock();
            start > raft_log.removed_end()
                && raft_log.last_removable(start, applied).map_or(true, |last| last.is_some())
        };
        if has_old && let Err(error) = self.remove_old(to_do).await {
            tracing::warn!(%error, "old entries stay in the journal");
        }
    }

    /// Flushes the Raft log, without waiting for the disk.
    pub fn flush_raft_log(&self) {
        let raft_log = self.storage.raft_log.lock();
        let Some(flush) = raft_log.begin_periodic_flush(self.storage.flush_mode(&raft_log)) else {
            return;
        };
        drop(raft_log);
        let storage = self.storage.clone();
        self.storage.flusher.run(Box::new(move || {
            if let Err(error) = flush.run(&storage.raft_log) {
                tracing::warn!(%error, "the journal is not flushed");
            }
        }));
    }

    async fn remove_old(&self, to_do: &mpsc::UnboundedSender<Work>) -> io::Result<()> {
        if self.raft.is_leader() {
            // New members only get the entries that stay.
            let (sender, confirmed) = oneshot::channel();
            drop(to_do.send(Work::Settings(Scope::All)));
            let confirm = move || {
                // The receiver is gone after the timeout.
                let _ = sender.send(());
            };
            drop(to_do.send(Work::Confirm(Box::new(confirm))));
            // No confirmation comes while the majority needs a member that waits for the snapshot.
            drop(tokio::time::timeout(self.timing.scaled(CONFIRMATION), confirmed).await);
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
            members.iter().map(|(id, address)| (*id, BasicNode::new(address))).collect();
        let voters: BTreeSet<MemberId> = members.keys().copied().collect();
        let membership = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;

        // The entry comes from a leader that does not exist: no member has this number.
        let term = self.storage.raft_log.lock().vote().map_or(0, |vote| vote.leader_id.term + 1);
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
            let response = self.raft.append_entries(request).await.map_err(io::Error::other)?;
            if let Err(refusal) = response {
                tracing::debug!(%refusal, "a leader has reached this member first");
            }
        }
        Ok(())
    }

    async fn install(
        &self,
        vote: Vote,
        meta: SnapshotMetaOf<Types>,
        start: LogStart,
    ) -> io::Result<SnapshotResponse<Types>> {
        self.storage.raft_log.lock().know_membership(meta.last_membership.clone());
        let snapshot = Snapshot { meta, snapshot: start };
        self.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)
    }

    /// Records that the commit log is closed, and that all of it is on disk.
    pub fn closed(&self) {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        if let Some(applied) = applied {
            self.storage.record_applied(applied);
        }

        let mut raft_log = self.storage.raft_log.lock();
        if self.doubt() == Doubt::None
            && let Err(error) = raft_log.set_complete(Complete::OnDisk)
        {
            tracing::warn!(%error, "the journal did not close well");
        }
    }

    /// Stops the member.
    pub async fn stop(&self) {
        self.storage.closing.store(true, Ordering::Release);
        self.inquiry.end_first_round();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not stop properly");
        }
        self.storage.log.follow(u64::MAX);
    }
}

/// The settings of the Raft library for these timeouts.
fn raft_config(timing: Timing) -> io::Result<Config> {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "rmq".to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        election_timeout_min: ms(timing.response()),
        election_timeout_max: ms(timing.lease()),
        install_snapshot_timeout: ms(timing.scaled(STORE_TIMEOUT)),
        // `Member::clean` requests a snapshot after commit log files were deleted. All entries in
        // the snapshot are then removed at once.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        purge_batch_size: 1,
        max_payload_entries: 1024,
        // A follower continues to store entries while it saves large settings.
        state_machine_channel_size: Some(1 << 16),
        // Entries are sent to the followers as soon as they are appended.
        broadcast_submitted_on_append: Some(true),
        enable_pre_vote: Some(true),
        // Until the other members were asked (`inquiry.rs`).
        enable_elect: false,
        // A member that lost entries gets them again (`doubt.rs`).
        allow_log_reversion: Some(true),
        // A leader that restarts must be elected again.
        enable_leader_restore: Some(false),
        backoff: Some("50ms 100ms ...300ms".to_owned()),
        ..Config::default()
    };
    config.validate().map_err(io::Error::other)
}

fn progress_fetcher(dial: impl Dial, timeout: Duration) -> FetchProgress {
    Box::new(move |id, address| {
        let mut peer = dial.dial(id, address);
        Box::pin(async move { progress_of(id, &mut peer, timeout).await })
    })
}
