//! Answers the other members, and keeps requests from the Raft library that it must not follow.

use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;

use super::Member;
use crate::engine::consensus::doubt::Doubt;
use crate::engine::consensus::peers::{Request, Response};
use crate::engine::consensus::types::{Entry, LogId, Piece, Types, piece_of};

/// Why a member takes no messages of the group.
const OTHER_MESSAGES: &str =
    "this member has messages that the group does not have: give it an empty store";
/// Why a member does not follow its leader.
pub(super) const CONTRADICTION: &str = "this member has committed entries that the leader lacks, and does not follow it: keep a copy of its store, then give it an empty one";

impl Member {
    /// Answers another member.
    pub async fn answer(&self, request: Request) -> Response {
        let failed = |error: &dyn std::error::Error| Response::Failed(error.to_string());
        match request {
            Request::Progress => {
                self.failure().map_or_else(|| Response::Progress(self.progress()), Response::Failed)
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
            Request::Append(rpc) => match self.append(rpc).await {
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
            Request::Start(vote, meta, start) => {
                match self.install_after_flush(vote, meta, start).await {
                    Ok(answer) => Response::Start(answer),
                    Err(error) => failed(&error),
                }
            }
            Request::Older => Response::Older(self.storage.older_messages()),
            Request::Copy(vote, piece) => match self.storage.take_copy(vote, &piece) {
                Ok(()) => Response::Copied,
                Err(error) => failed(&error),
            },
            // A member in doubt may take over too: the library first waits for all entries of the leader.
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
        piece_of(entry).is_none_or(Piece::is_intact) || {
            let (journal, id) = (self.storage.journal.lock(), Some(entry.log_id));
            id <= journal.removed() || journal.contains(id).unwrap_or(false)
        }
    }

    /// Whether the leader that sends `request` lacks an entry that this member knows to be committed, or
    /// is the second leader of its term. Such a leader can only be elected by a member whose disk was
    /// restored unnoticed. The Raft library would mistake its entries for those that this member has,
    /// and confirm them without storing them.
    fn contradicts(&self, request: &Request) -> bool {
        let (vote, named, entries) = match request {
            Request::Append(rpc) => {
                (rpc.vote, [rpc.prev_log_id, rpc.leader_commit], &rpc.entries[..])
            }
            Request::Start(vote, meta, _) => (*vote, [meta.last_log_id, None], &[][..]),
            _ => return false,
        };
        let journal = self.storage.journal.lock();
        // The library tells the leader of an earlier term that it is replaced.
        let is_replaced = journal.vote().is_some_and(|own| own > vote);
        if is_replaced {
            return false;
        }
        // Two leaders of one term give the same ids to different entries.
        let (term, committed) = (vote.leader_id.term, journal.committed);
        let is_second = journal.last().is_some_and(|last| last.leader_id.term == term)
            && journal
                .vote()
                .is_some_and(|own| own.committed && own.leader_id.term == term && own != vote);
        // Within one log, ids have the same order as their indexes.
        let is_of_other_log =
            |id: LogId| committed.is_some_and(|own| id.cmp(&own) != id.index.cmp(&own.index));
        let mut refused = self.refused_leader.lock();
        if *refused != Some(vote) {
            let mut ids =
                named.into_iter().flatten().chain(entries.iter().map(|entry| entry.log_id));
            *refused = (is_second || ids.any(is_of_other_log)).then_some(vote);
            refused.inspect(|leader| tracing::error!(%leader, ?committed, "{CONTRADICTION}"));
        }
        refused.is_some()
    }
}

/// The Raft library and the journal rely on this order. A leader of an earlier release can leave a gap
/// after it has removed old entries.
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
