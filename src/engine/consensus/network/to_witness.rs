//! Reports the end of the log to a witness, in place of the entries that the Raft library wants to send.

use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::{Link, Result, STORE_TIMEOUT, unexpected, unreachable};
use crate::peers::{AppendResponse, Peer, Request, Response};
use crate::types::Types;

impl<P: Peer> Link<P> {
    /// Returns when the witness has recorded the last entry of `rpc`, or a later one.
    pub(super) async fn report_to_witness(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
    ) -> Result<AppendResponse> {
        let witness = self.target;
        let vote = rpc.vote;
        let end = rpc.entries.last().map(RaftEntry::log_id).or(rpc.prev_log_id);
        let is_unrecorded = end > self.copies.recorded_by(witness, vote);
        let (last, timeout) = match end {
            Some(least) if is_unrecorded => {
                // Waits until another copy has the entry, or until all other copies are away. The
                // witness votes for no copy that lacks a reported entry.
                let next = self.copies.next_report(witness, vote, least).await;
                let next = next.map_err(|error| unreachable(&error))?;
                (Some(next), self.timing.scaled(STORE_TIMEOUT))
            }
            _ if rpc.entries.is_empty() => (end, self.timing.response()),
            // An earlier report has covered these entries.
            _ => return Ok(AppendResponse::Success),
        };

        let report = AppendEntriesRequest {
            vote,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: None,
        };
        let Response::Append(response) = self.call(Request::Append(report), timeout).await? else {
            return Err(unexpected());
        };
        if response.is_success() {
            self.copies.record_report(witness, vote, last);
        }
        Ok(response)
    }
}
