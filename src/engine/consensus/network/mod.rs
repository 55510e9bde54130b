//! Connects the transport between the members ([`Dial`] and [`Peer`]) with the Raft library.

pub(super) mod addresses;
mod ask_first;
pub mod dead_leader;
pub(super) mod disputes;
mod overlap;
pub mod pace;
pub(super) mod probes;
mod to_witness;

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use tokio::time::Instant;

use self::ask_first::AskFirst;
use self::disputes::Disputes;
use self::pace::Paced;
use super::copying::copy_to;
use super::machine::LogStart;
use super::pair::copies::CopyTracker;
use super::pair::is_witness;
use super::peers::{AppendResponse, Dial, Peer, Request, Response};
use super::storage::Storage;
use super::types::timing::Timing;
use super::types::{LogId, MemberId, Types, Vote};
use rmq_store::FlushMode;

/// While entries follow each other closely, the commit index is sent to a member only this often. The
/// member then dispatches many messages at a time.
const COMMIT_PERIOD: Duration = Duration::from_millis(10);
/// Pause after a member has stored entries that a majority had before. The member then gets many
/// entries in one request. If a faster member fails, sends wait for this long once.
const SPARE_PAUSE: Duration = Duration::from_millis(2);
/// A member that lacks more bytes than this catches up without pauses.
const SPARE_LAG: i64 = 256 << 10;
/// Longest time that a member may need to store entries.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects [`Dial`] with the Raft library.
pub(super) struct Network<D> {
    /// Creates the connections.
    pub dial: D,
    /// Raft log and commit log of this member, from which entries are sent.
    pub storage: Arc<Storage>,
    pub copies: Arc<CopyTracker>,
    pub disputes: Arc<Disputes>,
    pub timing: Timing,
}

/// Connects [`Peer`] with the Raft library.
pub(super) struct Link<P> {
    target: MemberId,
    /// Records the responses of a copy, and decides which entries are reported to a witness.
    copies: Arc<CopyTracker>,
    disputes: Arc<Disputes>,
    /// Up to this entry, the member has shown that it has the pieces of this log (`overlap.rs`).
    compared: Option<LogId>,
    paced: Paced<AskFirst<P>>,
    timing: Timing,
    storage: Arc<Storage>,
    last_commit: Option<SentCommit>,
}

/// The committed entry that was last sent to a member.
#[derive(Clone, Copy)]
struct SentCommit {
    entry: Option<LogId>,
    at: Instant,
}

impl<D: Dial> RaftNetworkFactory<Types> for Network<D> {
    type Network = Link<D::Peer>;

    async fn new_client(&mut self, target: MemberId, node: &BasicNode) -> Self::Network {
        let peer = self.dial.dial(target, &node.addr);
        Link {
            target,
            copies: self.copies.clone(),
            disputes: self.disputes.clone(),
            compared: None,
            paced: Paced::new(AskFirst::new(peer)),
            timing: self.timing,
            storage: self.storage.clone(),
            last_commit: None,
        }
    }
}

type Result<T> = std::result::Result<T, RPCError<Types>>;

impl<P: Peer> Link<P> {
    /// Whether the entry `last` was committed without this member, and the member is not far behind.
    /// Never with `SYNC_FLUSH`, where the fastest disk changes from entry to entry.
    fn is_spare(&self, last: LogId) -> bool {
        let storage = &self.storage;
        let is_near = |end| storage.log.end().since(end) < SPARE_LAG;
        storage.flush == FlushMode::Async
            && storage.applied.load(Ordering::Relaxed) >= last.index
            && storage.raft_log.lock().end_after(last.index).is_ok_and(is_near)
    }

    async fn call(&mut self, request: Request, timeout: Duration) -> Result<Response> {
        accepted(self.paced.peer.call(request, timeout).await)
    }

    /// Ignores the library's timeout of one heartbeat, which is too little for a slow link or disk.
    async fn append(&mut self, mut rpc: AppendEntriesRequest<Types>) -> Result<AppendResponse> {
        if is_witness(self.target) {
            return self.report_to_witness(rpc).await;
        }

        // A slow link gets fewer entries. `PartialSuccess` then makes the library send the rest.
        let wanted = rpc.entries.len();
        rpc.entries.truncate(self.paced.fitting(&rpc.entries));
        let count = rpc.entries.len();
        let last = rpc.entries.last().map(RaftEntry::log_id);
        // A request with entries repeats the previous commit index during `COMMIT_PERIOD`.
        let now = Instant::now();
        match self.last_commit {
            Some(sent) if last.is_some() && now - sent.at < COMMIT_PERIOD => {
                rpc.leader_commit = sent.entry
            }
            _ => self.last_commit = Some(SentCommit { entry: rpc.leader_commit, at: now }),
        }

        let end = last.or(rpc.prev_log_id);
        let sent = self.copies.sending(self.target, rpc.vote, end);
        let response = match last {
            None => self.paced.peer.call(Request::Append(rpc), self.timing.response()).await,
            Some(last) => {
                let timeout = self.timing.scaled(STORE_TIMEOUT);
                let response = self.send_entries(rpc, last, timeout).await;
                // The member may have refused a piece that is damaged in this log, which must then
                // be repaired.
                if matches!(response, Ok(Response::Failed(_))) {
                    self.storage.check_pieces(last.index + 1 - count as u64..last.index + 1);
                }
                response
            }
        };

        self.disputes.record_response(self.target, &response);
        self.copies.record_response(&sent, &response);

        match accepted(response)? {
            Response::Append(response) if response.is_success() && count < wanted => {
                Ok(AppendResponse::PartialSuccess(last))
            }
            Response::Append(response) => {
                if response.is_success() && last.is_some_and(|last| self.is_spare(last)) {
                    tokio::time::sleep(SPARE_PAUSE).await;
                }
                Ok(response)
            }
            _ => Err(unexpected()),
        }
    }

    /// `last` is the last entry of `rpc`.
    async fn send_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        last: LogId,
        timeout: Duration,
    ) -> io::Result<Response> {
        if let Some(previous) = rpc.prev_log_id.filter(|previous| Some(*previous) > self.compared) {
            let peer = &mut self.paced.peer;
            let refusal =
                overlap::compare(&self.storage, peer, rpc.vote, previous, timeout).await?;
            if let Some(refusal) = refusal {
                return Ok(refusal);
            }
            self.compared = Some(previous);
        }

        let response = self.paced.call(Request::Append(rpc), timeout).await?;
        if matches!(&response, Response::Append(response) if response.is_success()) {
            self.compared = self.compared.max(Some(last));
            self.disputes.settle(self.target);
        }
        Ok(response)
    }
}

fn accepted(result: io::Result<Response>) -> Result<Response> {
    match result {
        Ok(Response::Failed(error)) => Err(unreachable(&io::Error::other(error))),
        Ok(response) => Ok(response),
        Err(error) => Err(unreachable(&error)),
    }
}

fn unreachable(error: &io::Error) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(error))
}

fn unexpected() -> RPCError<Types> {
    unreachable(&io::Error::new(io::ErrorKind::InvalidData, "an answer to another request"))
}

impl<P: Peer> RaftNetworkV2<Types> for Link<P> {
    type SnapshotData = LogStart;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>> {
        let previous = rpc.prev_log_id;
        let end = rpc.entries.last().map(RaftEntry::log_id).or(previous);
        let response = self.append(rpc).await?;
        response.into_result(previous, end).map_err(|error| unreachable(&error))
    }

    /// Leaves out the requests that only report a commit, which are half of all. The member learns of
    /// the commit with the next entries, or with the next heartbeat.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        // The first request can be a heartbeat, or ask where the log of the member ends.
        let mut is_first = true;
        let needed = requests
            .filter(move |rpc| ready(std::mem::take(&mut is_first) || !rpc.entries.is_empty()));
        stream_append_sequential(self, needed, option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::Vote(rpc), option.hard_ttl()).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::PreVote(rpc), option.hard_ttl()).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::type_config::alias::SnapshotOf<Types, LogStart>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> std::result::Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let end = snapshot.snapshot.0;
        let timeout = option.hard_ttl();
        let sending = async {
            // A witness stores no messages, so it only records the last entry of the snapshot.
            if is_witness(self.target) {
                let prev_log_id = snapshot.meta.last_log_id;
                let entries = Vec::new();
                let rpc = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
                return match self.report_to_witness(rpc).await.map_err(io::Error::other)? {
                    AppendResponse::HigherVote(vote) => Ok(SnapshotResponse { vote }),
                    _ => Ok(SnapshotResponse { vote }),
                };
            }

            // Later snapshots only replace messages that are deleted.
            if snapshot.meta.last_log_id.is_some_and(|last| last.index == 0) {
                copy_to(timeout * 3, &mut self.paced, &self.storage, vote, end).await?;
            }

            let request = Request::Start(vote, snapshot.meta, snapshot.snapshot);
            let response = self.paced.call(request, timeout).await;
            self.disputes.record_response(self.target, &response);
            match response? {
                Response::Start(response) => Ok(response),
                Response::Failed(reason) => Err(io::Error::other(reason)),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        };

        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = sending => sent,
        };
        sent.map_err(|error| {
            tracing::warn!(%error, "a member does not get the start of the commit log");
            StreamingError::Unreachable(Unreachable::new(&error))
        })
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>> {
        let mut response = self.call(Request::Transfer(rpc.clone()), option.hard_ttl()).await;
        if response.is_err() {
            // The library sends this request once, and nobody leads until an election if it is lost. A
            // member that has just restarted can still count as unreachable from an earlier attempt.
            self.paced.peer.disconnect().await;
            response = self.call(Request::Transfer(rpc), option.hard_ttl()).await;
        }
        match response? {
            Response::Transfer(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }
}
