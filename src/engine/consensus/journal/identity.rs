//! What a member knows about itself if no configuration file lists its group.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::MemberId;
use rmq_protocol::bodies::five::controller::Epoch;

/// Is saved in the state of the journal before a member in controller mode first starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairIdentity {
    pub broker_name: String,
    /// Drawn by the founder, and raised by each recovery. It tells groups of the same name apart.
    pub group: u64,
    pub member: MemberId,
    /// The members when this one joined. They count until the journal has an entry with members.
    pub first_members: BTreeMap<MemberId, String>,
    /// The epochs of Apache's controller mode in the log with which the group was founded.
    pub epochs: Vec<Epoch>,
    /// Whether the group was recovered without this member, which must then never serve again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_left_behind: bool,
}
