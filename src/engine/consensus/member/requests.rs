//! Handles the requests of other members, and rejects those that must not reach the Raft library.

use openraft::LogIdOptionExt;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};

use super::Member;
use crate::doubt::Doubt;
use crate::network::STORE_TIMEOUT;
use crate::peers::{AppendResponse, Request, Response};
use crate::types::{Entry, LogId, Piece, Types, piece_of};
use rmq_protocol::bodies::health::CONTRADICTION;

/// The error of a member that refuses the messages of the group because it has other messages.
const OTHER_MESSAGES: &str = "this member has messages that the group does not have: move its store to a safe place, and give it an empty one";
/// How a member refuses a pre-vote while its store is a copy. Other members compare the text.
pub(crate) const STORE_IS_COPY: &str =
    "the store of this member is a copy, and it does not vote yet";

impl Member {
    /// Handles a request of another member.
    pub async fn answer(&self, request: Request) -> Response {
        let failed = |error: &dyn std::error::Error| Response::Failed(error.to_string());
        // A starting member first asks whether the sender has been replaced as the leader. Requests
        // for the progress do not wait, because the inquiries of other members consist of them.
        if !matches!(request, Request::Progress) {
            self.inquiry.until_first_round_has_ended().await;
        }

        match request {
            Request::Progress => {
                self.failure().map_or_else(|| Response::Progress(self.progress()), Response::Failed)
            }
            Request::PreVote(rpc) if !self.doubt().allows(rpc.last_log_id) && self.is_copy() => {
                Response::Failed(STORE_IS_COPY.to_owned())
            }
            _ if self.doubt() == Doubt::LostVote => {
                Response::Failed("this member does not know the current term yet".to_owned())
            }
            _ if self.contradicts(&request) => Response::Failed(CONTRADICTION.to_owned()),
            Request::Append(rpc) if !rpc.entries.iter().all(|entry| self.can_take(entry)) => {
                Response::Failed("a piece of the commit log was changed on its way".to_owned())
            }
            Request::Append(rpc) if !is_consecutive(&rpc) => {
                Response::Failed("the entries do not follow each other".to_owned())
            }
            // The first entry would replace these messages.
            Request::Append(rpc)
                if rpc.prev_log_id.is_none()
                    && !rpc.entries.is_empty()
                    && self.storage.has_older_messages() =>
            {
                Response::Failed(OTHER_MESSAGES.to_owned())
            }
            Request::Append(rpc) => match self.follow(rpc).await {
                Ok(AppendResponse::Success) if self.has_hanging_flush() => {
                    Response::Failed("the disk of this member does not finish a flush".to_owned())
                }
                Ok(response) => Response::Append(response),
                Err(error) => failed(&error),
            },
            Request::Vote(rpc) | Request::PreVote(rpc) if !self.may_vote_for(rpc.last_log_id) => {
                Response::Failed("this member may lack entries, and does not vote yet".to_owned())
            }
            Request::Vote(rpc) => match self.raft.vote(self.with_former_leader(rpc)).await {
                Ok(response) => Response::Vote(response),
                Err(error) => failed(&error),
            },
            Request::PreVote(rpc) => match self.raft.pre_vote(rpc).await {
                Ok(response) => Response::Vote(response),
                Err(error) => failed(&error),
            },
            Request::Start(_, _, start)
                if self.storage.has_older_messages() && self.storage.log.end() != start.0 =>
            {
                Response::Failed(OTHER_MESSAGES.to_owned())
            }
            Request::Start(vote, meta, start) => match self.install(vote, meta, start).await {
                Ok(response) => Response::Start(response),
                Err(error) => failed(&error),
            },
            Request::Older => Response::Older(self.storage.older_messages()),
            Request::Copy(vote, piece) => match self.storage.take_copy(vote, &piece) {
                Ok(()) => Response::Copied,
                Err(error) => failed(&error),
            },
            Request::Transfer(rpc) => self.handle_transfer(rpc).await,
        }
    }

    /// A member in doubt may take over too: the library first waits for all entries of the leader.
    async fn handle_transfer(&self, rpc: TransferLeaderRequest<Types>) -> Response {
        self.record_transfer(rpc.from_leader().leader_id.term);
        match self.raft.handle_transfer_leader(rpc).await {
            Ok(response) => Response::Transfer(response),
            Err(error) => Response::Failed(error.to_string()),
        }
    }

    /// Names the leader that has asked the candidate to take over, so that the library ignores the lease
    /// of that leader. The candidate stands in the next term, and a term has only one leader.
    fn with_former_leader(&self, mut rpc: VoteRequest<Types>) -> VoteRequest<Types> {
        if let Some(former) = &mut rpc.leadership_transfer_from
            && let Some(saved) = self.storage.raft_log.lock().vote()
            && saved.leader_id.term == former.leader_id.term
        {
            *former = saved;
        }
        rpc
    }

    /// The library answers heartbeats without the disk. A member whose disk hangs refuses them, so that
    /// its leader stops counting on it.
    fn has_hanging_flush(&self) -> bool {
        let oldest = self.storage.pending_flushes.lock().front().copied();
        oldest.is_some_and(|queued| queued.elapsed() >= self.timing.scaled(STORE_TIMEOUT))
    }

    fn may_vote_for(&self, last: Option<LogId>) -> bool {
        self.doubt().allows(last) && self.inquiry.allows(last)
    }

    /// Handles entries or a heartbeat of a leader.
    async fn follow(
        &self,
        mut rpc: AppendEntriesRequest<Types>,
    ) -> Result<AppendResponse, RaftError<Types>> {
        let leader = rpc.vote.leader_id;
        let has_entries = !rpc.entries.is_empty();
        // A new leader passes on the commit that it has heard of as a follower. After a recovery or a
        // restore, its log can lack that entry, and the library would commit others up to the same index.
        rpc.leader_commit = rpc.leader_commit.filter(|id| id.leader_id.term == leader.term);
        if let Some(committed) = rpc.leader_commit {
            self.record_committed(committed);
        }

        let response = AppendResponse::from(self.raft.append_entries(rpc).await?);
        if has_entries && response.is_success() {
            self.disputes.settle(leader.voted_for);
            if !self.inquiry.is_over() {
                self.update_elections();
            }
        }
        Ok(response)
    }

    /// Whether `entry` is intact, or this member has it already. A new leader finds out where the logs
    /// of the others end by sending old entries, also those whose bytes it has deleted.
    fn can_take(&self, entry: &Entry) -> bool {
        if piece_of(entry).is_none_or(Piece::is_intact) {
            return true;
        }
        let raft_log = self.storage.raft_log.lock();
        let id = Some(entry.log_id);
        id <= raft_log.removed() || raft_log.contains(id).unwrap_or(false)
    }
}

/// The Raft library and the Raft log rely on this order, and do not check it.
fn is_consecutive(rpc: &AppendEntriesRequest<Types>) -> bool {
    let mut previous = rpc.prev_log_id;
    for entry in &rpc.entries {
        let id = entry.log_id;
        if id.index.checked_sub(1) != previous.index() || Some(id) < previous {
            return false;
        }
        previous = Some(id);
    }
    true
}
