//! The local witness: the second vote of a leader that is alone, so that it needs no controller.
//!
//! The leader replaces its witness by this one in an ordinary change of the voters. The former witness
//! confirms that change, and then knows an entry that the other copy lacks, so it elects nobody else.
//!
//! A local witness stores nothing. It answers only its *host*, the member that it runs in, so its vote
//! and its log are those of the host. Every majority therefore contains the host.

use std::io;

use openraft::raft::VoteResponse;

use super::{FIRST_WITNESS, WitnessAt};
use crate::peers::{AppendResponse, Request, Response};
use crate::types::MemberId;

/// The numbers of witnesses in controllers end here. The local witness of member N has this number + N.
const FIRST: MemberId = FIRST_WITNESS + (1 << 32);

/// The local witness of `host`. It has no address.
pub(super) fn of(host: MemberId) -> WitnessAt {
    WitnessAt::new(FIRST + host, String::new())
}

/// `None` unless `member` is a local witness.
pub(crate) fn host_of(member: MemberId) -> Option<MemberId> {
    member.checked_sub(FIRST)
}

/// The response of the local witness of `host` to the member `sender`.
pub(crate) fn answer(host: MemberId, sender: MemberId, request: &Request) -> io::Result<Response> {
    if sender != host {
        return Err(io::Error::other(format!("this witness answers only n{host}")));
    }
    match request {
        Request::Append(_) => Ok(Response::Append(AppendResponse::Success)),
        Request::Vote(rpc) | Request::PreVote(rpc) => {
            Ok(Response::Vote(VoteResponse::new(rpc.vote, rpc.last_log_id, true)))
        }
        Request::Transfer(_) => Ok(Response::Transfer(Ok(()))),
        // A local witness cannot report the former end of the log to a host that has lost entries.
        Request::Progress | Request::Start(..) | Request::Older | Request::Copy(..) => {
            Err(io::Error::other("a local witness has no log of its own"))
        }
    }
}
