//! The retry policy of a consumer group (RocketMQ 5). All times are in milliseconds.

use serde::{Deserialize, Serialize};

/// The pauses between the attempts to consume a message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupRetryPolicy {
    /// The pauses for the type `CUSTOMIZED`. Default: the 18 default delay levels.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub customized_retry_policy: Option<CustomizedPauses>,
    /// The pauses for the type `EXPONENTIAL`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exponential_retry_policy: Option<ExponentialPauses>,
    /// `CUSTOMIZED` or `EXPONENTIAL`.
    #[serde(rename = "type")]
    pub kind: RetryPolicyType,
}

/// Which pauses of a policy count.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize,
)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum RetryPolicyType {
    /// Each pause is a multiple of the previous one.
    Exponential,
    /// The pauses are listed.
    #[default]
    Customized,
}

/// A list of pauses. The last one is repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct CustomizedPauses {
    /// The pauses in milliseconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub next: Vec<i64>,
}

/// Pauses that grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExponentialPauses {
    /// The first pause in milliseconds.
    pub initial: i64,
    /// The longest pause in milliseconds.
    pub max: i64,
    /// Factor from one pause to the next.
    pub multiplier: i64,
}

impl Default for ExponentialPauses {
    /// The defaults of Apache's class.
    fn default() -> Self {
        Self { initial: 5000, max: 2 * 60 * 60 * 1000, multiplier: 2 }
    }
}
