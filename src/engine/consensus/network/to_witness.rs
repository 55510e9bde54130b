//! Tells a witness how far the log reaches, in place of the entries that the Raft library wants to send.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use openraft::vote::leader_id_std::CommittedLeaderId;

use super::{Result, STORE_TIMEOUT, accepted, unexpected, unreachable};
use crate::engine::consensus::pair::copies::CopyTracker;
use crate::engine::consensus::peers::{Peer, Request, Response};
use crate::engine::consensus::types::timing::Timing;
use crate::engine::consensus::types::{LogId, MemberId, Types};

/// Returns when `witness` has recorded the last entry of `rpc`, or a later one. `heartbeat` is the time
/// that the library allows for a heartbeat.
pub(super) async fn report(
    copies: &CopyTracker,
    witness: MemberId,
    peer: &mut impl Peer,
    rpc: AppendEntriesRequest<Types>,
    heartbeat: Duration,
) -> Result<AppendEntriesResponse<Types>> {
    let vote = rpc.vote;
    let end = rpc.entries.last().map(RaftEntry::log_id).or(rpc.prev_log_id);
    let (last, timeout) = match end.filter(|_| end > copies.recorded_by(witness, vote)) {
        Some(least) => {
            let next = copies.next_report(witness, vote, least).await;
            let next = next.map_err(|error| unreachable(&error))?;
            (Some(next), Timing::of_heartbeat(heartbeat).scaled(STORE_TIMEOUT))
        }
        None if rpc.entries.is_empty() => (end, heartbeat),
        // An earlier report has covered these entries.
        None => return Ok(AppendEntriesResponse::Success),
    };
    let report =
        AppendEntriesRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: None };
    let Response::Append(answer) = accepted(peer.call(Request::Append(report), timeout).await)?
    else {
        return Err(unexpected());
    };
    if answer.is_success() {
        copies.note_recorded(witness, vote, last);
    }
    Ok(answer)
}

/// The request for the vote of a witness. After an operator has given up the other copies, it claims
/// a log that is newer than theirs.
pub(super) fn candidacy(copies: &CopyTracker, mut rpc: VoteRequest<Types>) -> VoteRequest<Types> {
    if copies.is_last_copy.load(Ordering::Relaxed) {
        let leader_id = CommittedLeaderId { term: rpc.vote.leader_id.term };
        rpc.last_log_id = Some(LogId { leader_id, index: 0 });
    }
    rpc
}
