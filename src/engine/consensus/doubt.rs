//! Whether a member may vote for a leader.
//!
//! A member that confirmed entries must still have them when it votes. Otherwise it could help to elect
//! a leader that lacks these entries. Three things break this promise:
//! - With `ASYNC_FLUSH`, an entry counts as stored in the memory of a majority, and the machine is
//!   restarted.
//! - Files are damaged or missing (`raft_log/opening.rs`).
//! - The disk is replaced, or restored from a copy. Then the vote is gone, too.
//!
//! Such a member is in doubt until it has caught up (`catch_up.rs`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::format;
use super::types::{LogId, MemberId};
use rmq_protocol::names::PhysicalOffset;

/// Whether a member may vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// It has everything that it ever confirmed.
    #[default]
    None,
    /// It does not know in which terms it has voted. It also confirms no entries, because the leader
    /// that sends them may have been replaced with the help of this member.
    LostVote,
    /// It may lack entries, and votes for nobody.
    MayLack,
    /// So many members may lack entries that the others are no majority. It only votes for a member
    /// that has at least this entry, the last one that any member has.
    VotesFrom(#[serde(with = "format")] Option<LogId>),
}

impl Doubt {
    /// Whether the member may vote for a candidate whose last entry is `last`.
    pub fn allows(self, last: Option<LogId>) -> bool {
        match self {
            Self::None => true,
            Self::LostVote | Self::MayLack => false,
            Self::VotesFrom(least) => last >= least,
        }
    }
}

/// The state of a member's log and vote, as reported to other members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub member: MemberId,
    /// All members with their addresses, if it belongs to a group.
    pub members: BTreeMap<MemberId, String>,
    /// The end of the member's commit log.
    pub log_end: PhysicalOffset,
    /// The last entry of the member.
    #[serde(with = "format")]
    pub last: Option<LogId>,
    /// The latest term in which it has voted or followed a leader.
    pub term: u64,
    /// Whether it leads the group in this term.
    pub leads: bool,
    /// Whether it is in doubt itself.
    pub doubt: Doubt,
}
