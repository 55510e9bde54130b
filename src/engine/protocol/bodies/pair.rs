//! The JSON bodies that brokers of rmq in controller mode send to their controllers and to each other.
//!
//! Controllers check no signatures. A broker therefore takes the addresses in a [`AnnouncementResponse`] only as hints
//! where to send its [`Introduction`], which it signs.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::BodyError;
use super::five::controller::Epoch;
use crate::names::BrokerName;
use crate::request::ext::FieldList;

/// Request code at a controller: an [`Announcement`], whose response is an [`AnnouncementResponse`].
pub const ANNOUNCE: i32 = 51_150;
/// Request code at the port of a member: an [`Introduction`], whose response is a [`Welcome`].
pub const INTRODUCE: i32 = 51_151;

/// Fields of a request of consensus in controller mode. The first two name its receiver.
pub const GROUP_FIELD: &str = "group";
pub const MEMBER_FIELD: &str = "member";
/// Only for a witness.
pub const NAME_FIELD: &str = "brokerName";
/// Only for a witness: milliseconds after a heartbeat in which it votes for nobody.
pub const LEASE_FIELD: &str = "leaseMillis";
/// Field of a registration at a name server: the number of the group.
pub const REGISTERED_GROUP_FIELD: &str = "pairGroup";
/// Field of a refusal: the number with which the group of the caller has continued without it.
pub const RECOVERED_GROUP_FIELD: &str = "recoveredGroup";

/// A recovery raises the number of a group by at most this.
const LARGEST_STEP: u64 = 1 << 16;
/// Groups whose numbers differ by more are unrelated, because founders draw them at random.
const LARGEST_DISTANCE: u64 = 1 << 32;

/// Maximum length of one of these bodies in bytes.
const MAX_BODY_LEN: usize = 256 << 10;
/// Maximum number of members of a group, including those that do not vote.
pub const MAX_MEMBERS: usize = 8;

/// The number of `group` after a recovery. The step is `random`, so that two members that are both
/// recovered do not get the same number.
pub fn recovered_group(group: u64, random: u64) -> u64 {
    group.wrapping_add(1 + random % LARGEST_STEP)
}

/// Whether `later` has come from `earlier` by recoveries.
pub fn is_recovery_of(later: u64, earlier: u64) -> bool {
    (1..=LARGEST_DISTANCE).contains(&later.wrapping_sub(earlier))
}

/// The fields of the refusal for a member that the group `recovered` has left behind.
pub fn recovered_fields(recovered: u64) -> FieldList {
    let mut fields = FieldList::default();
    fields.set(RECOVERED_GROUP_FIELD, recovered.to_string());
    fields
}

pub fn encode(body: &impl Serialize) -> Vec<u8> {
    // These types have no value that JSON lacks.
    serde_json::to_vec(body).unwrap_or_default()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BodyError> {
    if bytes.len() > MAX_BODY_LEN {
        return Err(BodyError::new::<T>(format!("it is longer than {MAX_BODY_LEN} bytes")));
    }
    serde_json::from_slice(bytes).map_err(|error| BodyError::new::<T>(error.to_string()))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub broker_name: String,
    /// Where other members reach this broker. It identifies the broker at the controller.
    pub address: String,
    pub client_address: String,
    pub standing: Standing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The broker belongs to no group yet.
    New {
        /// `None` if it must not found the group.
        rank: Option<Rank>,
        /// The address of the broker that this one wants to found the group.
        supports: Option<String>,
    },
    Member {
        group: u64,
        member: u64,
        leading: Option<Leading>,
    },
}

/// The new broker with the highest rank founds the group. Earlier fields count more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// The last epoch of Apache's controller mode in its store; 0 for none.
    pub epoch: i32,
    pub log_end: i64,
    /// Whether its configuration file has the role of a master.
    pub was_master: bool,
    /// A slave has an older copy of the tables. So the number of topics and consumer groups distinguishes it
    /// from its master, and so does the sum of the consumer offsets.
    pub table_entries: usize,
    pub consumed: i64,
    /// The opposite of `brokerElectionPriority`.
    pub priority: i64,
}

/// What the leader knows about its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leading {
    pub epoch: i32,
    pub members: BTreeMap<u64, String>,
    /// Includes the leader.
    pub in_sync: Vec<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AnnouncementResponse {
    /// The other brokers of the name that are running.
    pub others: Vec<Announcement>,
    /// The witness that the controller keeps for the name.
    pub witness: Option<WitnessOf>,
    /// Only for the leader.
    pub wish: Option<OperatorRequest>,
    /// The addresses of all controllers, if the configuration of this one lists them.
    #[serde(default)]
    pub controllers: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessOf {
    pub group: u64,
    pub member: u64,
}

/// What an operator has asked of a controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperatorRequest {
    HandOver(u64),
    /// Applies only to members that do not respond to their leader.
    Remove(Vec<u64>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Introduction {
    pub broker_name: String,
    pub address: String,
    /// The number of voters that the group may have with this broker; `None` if it never votes.
    pub most_voters: Option<usize>,
    pub caller: Caller,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Caller {
    New {
        /// The number that matches its id in Apache's controller mode.
        former_number: Option<u64>,
        epoch: i32,
        log_end: i64,
    },
    Member {
        group: u64,
        member: u64,
        has_caught_up: bool,
        /// Its `controllerAddr`.
        controllers: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Welcome {
    pub group: u64,
    pub member: u64,
    pub members: BTreeMap<u64, String>,
    /// The epochs of Apache's controller mode in the log with which the group was founded.
    pub epochs: Vec<Epoch>,
    /// The current term, if no broker has been this member before.
    pub term: Option<u64>,
}

/// Body of NOTE_WAITING_BROKER (51152): a new broker that has no group yet, and serves no client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitingBroker {
    pub name: BrokerName,
    /// Its address for clients.
    pub address: String,
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::{is_recovery_of, recovered_group};

    #[test]
    fn only_a_later_number_of_the_same_group_is_a_recovery() {
        for founded in [0, 1 << 40, u64::MAX] {
            let first = recovered_group(founded, 0);
            let second = recovered_group(first, u64::MAX);
            assert!(is_recovery_of(first, founded));
            assert!(is_recovery_of(second, founded));
            assert!(!is_recovery_of(founded, first));
            assert!(!is_recovery_of(founded, founded));
            assert!(!is_recovery_of(founded ^ (1 << 50), founded));
        }
    }
}
