//! Lets a follower compare its last common piece with that of the leader, before it gets later entries.
//!
//! Raft assumes that two entries with the same term and index are equal. A leader whose disk was
//! restored can lead
//! a term a second time, and give the same ids to other messages. So the leader sends an entry that the
//! follower should have, without its bytes, and the follower compares offset, length and checksum.

use std::io;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use crate::peers::{AppendResponse, Peer, Request, Response};
use crate::storage::Storage;
use crate::types::{LogId, Vote};
use rmq_protocol::bodies::health::CONTRADICTION;

/// Returns `None` if entries may follow `previous`. Otherwise returns the response to use for those
/// entries.
pub(super) async fn compare(
    storage: &Storage,
    peer: &mut impl Peer,
    vote: Vote,
    previous: LogId,
    timeout: Duration,
) -> io::Result<Option<Response>> {
    let Some(piece) = storage.raft_log.lock().last_piece_up_to(previous)? else { return Ok(None) };
    let append = |prev_log_id, entries| {
        Request::Append(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None })
    };

    match peer.call(append(piece.previous, vec![piece.entry]), timeout).await? {
        Response::Append(AppendResponse::Success) => return Ok(None),
        Response::Failed(reason) if !reason.starts_with(CONTRADICTION) => {}
        other => return Ok(Some(other)),
    }

    // The follower lacks the piece, or refuses every request. Without the piece it has no later entry of
    // this log either, whatever the ids say.
    match peer.call(append(Some(previous), Vec::new()), timeout).await? {
        Response::Append(AppendResponse::Success) => {
            Ok(Some(Response::Append(AppendResponse::Conflict)))
        }
        other => Ok(Some(other)),
    }
}
