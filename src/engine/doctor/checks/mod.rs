//! Contains one check for each rule of `rmq doctor`. Every check is a pure function of the
//! collected facts.

pub(super) mod absences;
pub(super) mod access;
pub(super) mod backlogs;
pub(super) mod brokers;
pub(super) mod damage;
pub(super) mod drift;
pub(super) mod faults;
pub(super) mod groups;
pub(super) mod losses;
pub(super) mod masters;
pub(super) mod members;
pub(super) mod name_servers;
pub(super) mod policies;
pub(super) mod replication;
pub(super) mod stalls;
pub(super) mod topics;

use crate::rule::{Hit, Severity};
use rmq_protocol::names::MessageQueue;
use rmq_util::text::{duration_text, size_text as bytes};

const MS_PER_HOUR: i64 = 3_600_000;
/// Messages younger than this are probably being consumed.
const NOTABLE_AGE_MS: i64 = 30_000;

/// Maximum number of names in a finding.
const MAX_NAMES: usize = 5;

/// A hit that is about a consumer group.
fn group_hit(severity: Severity, group: &str, found: impl Into<String>) -> Hit {
    Hit::new(severity, group, found).with("GROUP", group)
}

/// Formats a queue: `Orders broker-a:0`.
fn queue_name(queue: &MessageQueue) -> String {
    format!("{} {}:{}", queue.topic, queue.broker_name, queue.queue_id)
}

/// Joins names: `a, b, c and 4 more`.
fn listed(names: &[String]) -> String {
    match names.get(MAX_NAMES..) {
        Some(rest) if !rest.is_empty() => {
            let shown: Vec<&str> = names.iter().take(MAX_NAMES).map(String::as_str).collect();
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}
