//! The identity of a member whose group is not listed in a configuration file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::MemberId;
use rmq_protocol::bodies::five::controller::Epoch;

/// Is saved in the state of the Raft log before a member in controller mode first starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairIdentity {
    pub broker_name: String,
    /// A random number that the founder picks and each recovery raises. It distinguishes groups of the
    /// same name.
    pub group: u64,
    pub member: MemberId,
    /// The members when this one joined. They count until the Raft log has an entry with members.
    pub first_members: BTreeMap<MemberId, String>,
    /// The epochs of Apache's controller mode in the log with which the group was founded.
    pub epochs: Vec<Epoch>,
    /// Whether the group was recovered without this member, which must then never serve again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_left_behind: bool,
}
