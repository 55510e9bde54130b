//! Requests between the members of a group, and the traits for their transport.

use std::future::Future;
use std::io;
use std::time::Duration;

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotMetaOf;
use serde::{Deserialize, Serialize};

use super::doubt::Progress;
use super::format;
use super::machine::LogStart;
use super::types::{LogId, MemberId, Piece, Types, Vote, bytes_of};
use rmq_protocol::names::PhysicalOffset;

/// The end of the commit log of a member that gets a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OlderMessages {
    /// The end of its log.
    pub end: PhysicalOffset,
    /// The last bytes before this end; `None` if the log is empty.
    pub last: Option<Piece>,
}

/// A request to another member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Entries with the bytes of their pieces. A request without entries is a heartbeat.
    Append(#[serde(with = "format")] AppendEntriesRequest<Types>),
    /// Asks for a vote.
    Vote(#[serde(with = "format")] VoteRequest<Types>),
    /// Asks whether the member would vote for the candidate.
    PreVote(#[serde(with = "format")] VoteRequest<Types>),
    /// The start of the commit log, for a member that lacks removed entries.
    Start(
        #[serde(with = "format")] Vote,
        #[serde(with = "format")] SnapshotMetaOf<Types>,
        LogStart,
    ),
    /// Makes the receiver, or another member, the leader.
    Transfer(#[serde(with = "format")] TransferLeaderRequest<Types>),
    /// Requests the [`Progress`] of the member.
    Progress,
    /// Asks where the commit log of the member ends, before a copy (`copying.rs`).
    Older,
    /// Sends the next piece of the messages without entries. The vote is that of a leader, or an
    /// uncommitted one if the sender has lost the entries.
    Copy(#[serde(with = "format")] Vote, Piece),
}

impl Request {
    /// Number of bytes of its pieces and settings.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(rpc) => rpc.entries.iter().map(bytes_of).sum(),
            Self::Copy(_, piece) => piece.len as usize,
            _ => 0,
        }
    }
}

/// The response to a [`Request`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Response {
    /// To [`Request::Append`].
    Append(AppendResponse),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Vote(#[serde(with = "format")] VoteResponse<Types>),
    /// To [`Request::Start`].
    Start(#[serde(with = "format")] SnapshotResponse<Types>),
    /// To [`Request::Transfer`].
    Transfer(#[serde(with = "format")] TransferLeaderResponse<Types>),
    /// To [`Request::Progress`].
    Progress(Progress),
    /// To [`Request::Older`].
    Older(OlderMessages),
    /// To [`Request::Copy`].
    Copied,
    /// The member cannot answer, for example because its disk fails.
    Failed(String),
}

/// The response to entries or a heartbeat. The order of the variants is part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendResponse {
    Success,
    /// The member has stored the log only up to this entry.
    PartialSuccess(#[serde(with = "format")] Option<LogId>),
    /// The member lacks the entry that precedes the entries of the request.
    Conflict,
    HigherVote(#[serde(with = "format")] Vote),
}

impl AppendResponse {
    pub fn is_success(self) -> bool {
        self == Self::Success
    }

    /// The result for the Raft library, if the entries of the request follow `previous` and end with `end`.
    pub(crate) fn into_result(
        self,
        previous: Option<LogId>,
        end: Option<LogId>,
    ) -> io::Result<AppendResult<Types>> {
        Ok(match self {
            Self::Success => Ok(end),
            Self::PartialSuccess(last) => Ok(last),
            Self::Conflict => {
                let problem =
                    || io::Error::other("the member reports a conflict with an empty log");
                Err(AppendError::Conflict { log_id: previous.ok_or_else(problem)?, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

impl From<AppendResult<Types>> for AppendResponse {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

/// Creates connections to other members.
pub trait Dial: Clone + Send + Sync + 'static {
    /// A connection.
    type Peer: Peer;

    /// Returns a connection to `member` at `address`, which is opened with the first request.
    fn dial(&self, member: MemberId, address: &str) -> Self::Peer;
}

/// A connection to another member.
pub trait Peer: Send + Sync + 'static {
    /// Sends a request and waits for the response.
    fn call(
        &mut self,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = io::Result<Response>> + Send;

    /// Drops the connections to the member. The next request resolves its name and connects again.
    fn disconnect(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns when the process of the member seems to have ended: an open connection has closed, and a
    /// new one is refused. A transport that cannot tell never returns.
    fn until_dead(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}
