//! The faults that a test adds to a server, and the result of a fast-forward.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Body, impl_body};
use crate::names::{GroupName, TopicName};
use crate::request::responses::ResponseCode;
use rmq_util::text::elapsed_text;

/// The value of [`Fault::share_ppm`] for all requests.
pub const ALL_REQUESTS: u32 = 1_000_000;
/// Longest delay of a response, which the server keeps in memory meanwhile.
const LONGEST_DELAY: Duration = Duration::from_hours(1);

/// The requests that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Operation {
    Send,
    Deliver,
    Ack,
    Route,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Send => "send",
            Self::Deliver => "deliver",
            Self::Ack => "ack",
            Self::Route => "route",
        }
    }
}

/// What happens to a request that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "value")]
pub enum Effect {
    /// The response has this code. The request is not carried out, unless the code [`means_stored`].
    Error(i32),
    /// The request is carried out, and its response is held for this many milliseconds.
    Delay(u64),
    /// The request is carried out, and gets no response.
    LoseResponse,
    /// The response has each message twice.
    Duplicate,
    /// The connection is closed, and the request is not carried out.
    Close,
}

/// Whether a producer takes `code` for a stored message that lacks its flush or its copy.
pub fn means_stored(code: i32) -> bool {
    use ResponseCode::{FlushDiskTimeout, FlushSlaveTimeout, SlaveNotAvailable};
    matches!(code.into(), FlushDiskTimeout | FlushSlaveTimeout | SlaveNotAvailable)
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Error(code) => match ResponseCode::from(code) {
                ResponseCode::Unknown(_) => write!(f, "error {code}"),
                known => write!(f, "error {}", known.name()),
            },
            Self::Delay(ms) => write!(f, "delay {}", elapsed_text(Duration::from_millis(ms))),
            Self::LoseResponse => f.write_str("lose-response"),
            Self::Duplicate => f.write_str("duplicate"),
            Self::Close => f.write_str("close"),
        }
    }
}

/// A fault. It ends at the first of its limits, and lasts until it is cleared if it has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    pub operation: Operation,
    pub effect: Effect,
    pub topic: Option<TopicName>,
    /// The consumer group, or for a send the producer group.
    pub group: Option<GroupName>,
    /// Number of strikes on one server.
    pub count: Option<u64>,
    pub duration_ms: Option<u64>,
    /// How many of [`ALL_REQUESTS`] matching requests are struck.
    pub share_ppm: u32,
    /// Selects the requests of that share.
    pub seed: u64,
}

impl Fault {
    /// A short name that follows from the fields, so that servers and parallel tests need not agree on it.
    pub fn id(&self) -> String {
        format!("{:06x}", crc32fast::hash(&self.encode()) >> 8)
    }

    /// Fails with the reason if the fault is impossible, or could never strike.
    pub fn check(&self) -> Result<(), &'static str> {
        match (self.operation, self.effect) {
            (Operation::Route, _) if self.group.is_some() => Err("a route query names no group"),
            (_, Effect::Error(0)) => Err("the code 0 means success"),
            (operation, Effect::Error(code))
                if means_stored(code) && operation != Operation::Send =>
            {
                Err("only a send can get this code")
            }
            (operation, Effect::Duplicate) if operation != Operation::Deliver => {
                Err("only `deliver` can be duplicated")
            }
            (_, Effect::Delay(ms)) if Duration::from_millis(ms) > LONGEST_DELAY => {
                Err("a response is delayed for at most 1 h")
            }
            _ if !(1..=ALL_REQUESTS).contains(&self.share_ppm) => {
                Err("the share must be between 0.0001% and 100%")
            }
            _ if self.count == Some(0) || self.duration_ms == Some(0) => {
                Err("it would end before its first strike")
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.operation.name(), self.effect)?;
        if let Some(topic) = &self.topic {
            write!(f, " topic {topic}")?;
        }
        if let Some(group) = &self.group {
            write!(f, " group {group}")?;
        }
        Ok(())
    }
}

/// The body of CHANGE_FAULTS (51142) and CHANGE_ROUTE_FAULTS (51143).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "value")]
pub enum FaultChange {
    /// Adds a fault, or begins it anew.
    Add(Fault),
    Clear(Vec<Fault>),
}

/// A fault on one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultState {
    pub fault: Fault,
    pub struck: u64,
    /// Whether it can strike again.
    pub is_active: bool,
}

/// The response to the requests that survey or change faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FaultList {
    /// Whether the server accepts faults and fast-forwards.
    pub are_allowed: bool,
    pub faults: Vec<FaultState>,
}

/// What a fast-forward has made due on one broker: the response to FAST_FORWARD (51146).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub struct FastForwarded {
    /// Delayed messages that have reached their queues.
    pub delayed: u64,
    /// Retries that have reached their queues.
    pub retries: u64,
    /// Received messages whose invisible time has ended. These are the retries of gRPC and POP consumers.
    pub visible: u64,
    /// Transactions about which a producer was asked.
    pub checked: u64,
    /// Delayed messages, retries and invisible messages that still wait.
    pub waiting: u64,
}

impl_body!(Fault, FaultChange, FaultList, FastForwarded);
