//! Finds messages that are stuck, such as dead letters, open transactions and delayed messages.

use super::duration_text;
use crate::facts::{BrokerReport, ClusterFacts};
use crate::rule::{Hit, Severity};
use rmq_protocol::name_rules::CHECK_MAX_TIME_TOPIC;
use rmq_protocol::names::DEAD_LETTER_TOPIC_PREFIX;
use rmq_util::clock::TimestampMs;
use rmq_util::text::counted;

/// A half message is stuck if it was not checked for this number of intervals.
const ROUNDS: i64 = 3;
/// A delayed message that is later than this is a warning, or an error.
const LATE_WARNING_MS: i64 = 5000;
const LATE_ERROR_MS: i64 = 60_000;

/// The time on the broker's clock, for comparison with timestamps that the broker wrote.
fn broker_time(report: &BrokerReport) -> TimestampMs {
    let (_, responded) = report.asked;
    report.figures.clock().unwrap_or(responded)
}

/// How long a half message may wait for its next check.
fn check_timeout_ms(report: &BrokerReport) -> i64 {
    let interval = report.setting("transactionCheckInterval", 60_000);
    let timeout = report.setting("transactionTimeOut", 6000);
    interval.saturating_mul(ROUNDS).saturating_add(timeout)
}

pub(crate) fn dead_letters(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        for (topic, messages) in &report.stranded {
            let Some(group) = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) else { continue };
            let found = format!("{} on {}", counted(messages, "message"), broker.at.name);
            hits.push(Hit::new(Severity::Warning, topic, found).with("GROUP", group));
        }
    }
    hits
}

pub(crate) fn discarded(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        if let Some(messages) = report.stranded.get(CHECK_MAX_TIME_TOPIC) {
            let found = format!("{} in {CHECK_MAX_TIME_TOPIC}", counted(messages, "message"));
            hits.push(Hit::new(Severity::Warning, broker.label(), found));
        }
    }
    hits
}

pub(crate) fn checks_stuck(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        let Some(half) = &report.half else { continue };
        let age_ms = broker_time(report).since(half.stored);
        if age_ms > check_timeout_ms(report) {
            let found = format!(
                "the oldest of {} half messages was checked {} times, last {} ago",
                half.waiting,
                half.checks,
                duration_text(age_ms)
            );
            hits.push(Hit::new(Severity::Error, broker.label(), found));
        }
    }
    hits
}

pub(crate) fn undecided(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        let Some(half) = &report.half else { continue };
        let now = broker_time(report);
        let age_ms = now.since(half.born);
        let timeout_ms = check_timeout_ms(report);
        if age_ms > timeout_ms && now.since(half.stored) <= timeout_ms {
            let found = format!(
                "a half message sent {} ago was checked {} times without a decision",
                duration_text(age_ms),
                half.checks
            );
            let hit = Hit::new(Severity::Warning, broker.label(), found);
            hits.push(hit.with("BROKER", &broker.at.address));
        }
    }
    hits
}

/// Finds the delay levels whose next message is overdue, or whose next offset is beyond the end of
/// their queue.
pub(crate) fn delay_stuck(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        for delay in &report.delays {
            let level = delay.level;
            let next = delay.next;
            let max = delay.max;
            let late_ms = delay.due.map(|due| broker_time(report).since(due));
            let (severity, found) = match late_ms {
                _ if next > max => {
                    let found = format!(
                        "delay level {level} continues at offset {next}, but its queue ends at {max}"
                    );
                    (Severity::Error, found)
                }
                Some(late_ms @ LATE_WARNING_MS..) => {
                    let found = format!(
                        "delay level {level}: {} from offset {next} on, the first one due {} ago",
                        counted(max.since(next), "message"),
                        duration_text(late_ms)
                    );
                    let is_late = late_ms >= LATE_ERROR_MS;
                    (if is_late { Severity::Error } else { Severity::Warning }, found)
                }
                _ => continue,
            };

            let hit = Hit::new(severity, broker.label(), found).with("LEVEL", level);
            hits.push(hit.with("BROKER", &broker.at.address));
        }
    }
    hits
}
