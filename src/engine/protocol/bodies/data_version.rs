//! The version of a table, `DataVersion`. Two nodes compare their versions to find out whether
//! their copies of the table are equal.

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use rmq_util::clock::TimestampMs;

/// Version of a table. Two are the same when both fields are.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize,
)]
#[serde(default, rename_all = "camelCase")]
pub struct DataVersion {
    /// Number of changes.
    pub counter: i64,
    /// Time of the last change.
    pub timestamp: TimestampMs,
}

impl DataVersion {
    /// The first version of a new table.
    pub fn start() -> Self {
        Self { counter: 0, timestamp: TimestampMs::now() }
    }

    /// The version after one more change, with the current time.
    pub fn next(self) -> Self {
        Self { counter: self.counter.saturating_add(1), timestamp: TimestampMs::now() }
    }
}

impl_body!(DataVersion);
