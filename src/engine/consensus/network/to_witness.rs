//! Reports the end of the log to a witness, in place of the entries that the Raft library wants to send.

use std::time::Duration;

use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::{Result, STORE_TIMEOUT, accepted, unexpected, unreachable};
use crate::pair::copies::CopyTracker;
use crate::peers::{AppendResponse, Peer, Request, Response};
use crate::types::timing::Timing;
use crate::types::{MemberId, Types};

/// Returns when `witness` has recorded the last entry of `rpc`, or a later one. `heartbeat` is the time
/// that the library allows for a heartbeat.
pub(super) async fn report(
    copies: &CopyTracker,
    witness: MemberId,
    peer: &mut impl Peer,
    rpc: AppendEntriesRequest<Types>,
    heartbeat: Duration,
) -> Result<AppendResponse> {
    let vote = rpc.vote;
    let end = rpc.entries.last().map(RaftEntry::log_id).or(rpc.prev_log_id);
    let is_unrecorded = end > copies.recorded_by(witness, vote);
    let (last, timeout) = match end {
        Some(least) if is_unrecorded => {
            // Waits until another copy has the entry, or until all other copies are away. The
            // witness votes for no copy that lacks a reported entry.
            let next = copies.next_report(witness, vote, least).await;
            let next = next.map_err(|error| unreachable(&error))?;
            (Some(next), Timing::of_heartbeat(heartbeat).scaled(STORE_TIMEOUT))
        }
        _ if rpc.entries.is_empty() => (end, heartbeat),
        // An earlier report has covered these entries.
        _ => return Ok(AppendResponse::Success),
    };

    let report =
        AppendEntriesRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: None };
    let Response::Append(response) = accepted(peer.call(Request::Append(report), timeout).await)?
    else {
        return Err(unexpected());
    };
    if response.is_success() {
        copies.record_report(witness, vote, last);
    }
    Ok(response)
}
