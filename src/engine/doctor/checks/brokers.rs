//! Checks each broker, for example its address, its clock and its disk.

use std::collections::BTreeSet;

use super::{bytes, duration_text, listed, losses, policies};
use crate::facts::{Broker, BrokerReport, ClusterFacts};
use crate::rule::{Hit, Severity};
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::policy::LogHolder;
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::names::BrokerName;
use rmq_util::addresses::odd_address::OddAddress;
use rmq_util::clock::TimestampMs;

/// Clock differences above these values are a warning, or an error.
const SKEW_WARNING_MS: i64 = 2000;
const SKEW_ERROR_MS: i64 = 60_000;
/// Default limits of disk usage in percent, for brokers that do not return theirs
/// (`config.md` 6.5).
const CLEANING_MARK: i64 = 75;
const FORCIBLE_MARK: i64 = 85;
const REFUSING_MARK: i64 = 90;
/// From this number of undispatched bytes in the commit log on, the finding is a warning, or an error.
const DISPATCH_WARNING: i64 = 16 << 20;
const DISPATCH_ERROR: i64 = 256 << 20;

const HELD_BY_GROUP: &str = "Start the consumers of <GROUP>, or free or enlarge the disk. To give up the unread messages, run `rmq offset reset <GROUP> <TOPIC> --to last`";
const HELD_WITHOUT_READER: &str = "Consume <TOPIC>, or free or enlarge the disk. To give up the messages, run `rmq topic purge <TOPIC>`";
/// Replaces the advice to delete messages earlier if other findings advise keeping them longer.
const KEEP_UNREAD: &str = "Enlarge the disk, or remove other files from it. Deleting log files would lose messages that consumer groups have not read";

pub(crate) fn silent(facts: &ClusterFacts) -> Vec<Hit> {
    failed(facts, true)
}

pub(crate) fn refuses(facts: &ClusterFacts) -> Vec<Hit> {
    failed(facts, false)
}

/// Finds the brokers that failed because they are `unreachable`, or for any other reason.
fn failed(facts: &ClusterFacts, unreachable: bool) -> Vec<Hit> {
    let failed = facts.brokers.iter().filter_map(|broker| {
        let failure = broker.told.as_ref().err()?;
        if failure.unreachable != unreachable {
            return None;
        }
        let code = failure.code.map_or_else(|| "1".to_owned(), |code| code.to_string());
        Some(Hit::new(Severity::Error, broker.label(), &*failure.message).with("CODE", code))
    });
    failed.collect()
}

/// Finds brokers with an address that other machines cannot use.
pub(crate) fn address(facts: &ClusterFacts) -> Vec<Hit> {
    let is_local = facts.known().all(|(_, known)| known.is_here);
    let mut hits = Vec::new();
    for broker in &facts.brokers {
        let Some((host, _)) = broker.at.address.rsplit_once(':') else { continue };
        let Some((kind, severity)) = oddity(host, is_local) else { continue };
        let severity = if broker.told.is_err() { Severity::Error } else { severity };
        let found = format!("{host} is {kind}{}", origin(broker, host));
        hits.push(Hit::new(severity, broker.label(), found));
    }
    hits
}

/// Returns what is wrong with an address. Loopback is fine if all name servers are on this machine.
fn oddity(host: &str, is_local: bool) -> Option<(OddAddress, Severity)> {
    let odd = OddAddress::of(host)?;
    match odd {
        OddAddress::Loopback if is_local => None,
        // Containers on the same bridge can reach each other.
        OddAddress::DockerBridge => Some((odd, Severity::Warning)),
        _ => Some((odd, Severity::Error)),
    }
}

/// Finds brokers of rmq that check rights, but not for requests that list topics or groups.
pub(crate) fn open_lists(facts: &ClusterFacts) -> Vec<Hit> {
    let open = facts.reports().filter(|(_, report)| {
        report.is_set("strictAuthorization", "false")
            && ["aclEnable", "authorizationEnabled"].iter().any(|key| report.is_set(key, "true"))
    });
    open.map(|(broker, _)| Hit::new(Severity::Note, broker.label(), "strictAuthorization is off"))
        .collect()
}

/// Describes why the broker has this address, as far as its settings show it.
fn origin(broker: &Broker, host: &str) -> String {
    let Ok(report) = &broker.told else { return String::new() };
    match (report.config.get("brokerIP1"), report.config.get("brokerIP2")) {
        (Some(first), Some(second)) if first == host && first == second => {
            "; brokerIP2 is the same, so the broker has probably chosen the address itself"
                .to_owned()
        }
        (Some(first), Some(second)) if first == host => {
            format!("; it was probably set, because brokerIP2 is {second}")
        }
        _ => String::new(),
    }
}

pub(crate) fn no_master(facts: &ClusterFacts) -> Vec<Hit> {
    let with_master: BTreeSet<&BrokerName> =
        facts.brokers.iter().filter(|b| b.is_master()).map(|b| &b.at.name).collect();
    let without: BTreeSet<&BrokerName> = facts
        .brokers
        .iter()
        .map(|b| &b.at.name)
        .filter(|name| !with_master.contains(name))
        .collect();
    let hit = |name: &BrokerName| {
        Hit::new(Severity::Error, name, "only slaves are registered").with("BROKER", name)
    };
    without.into_iter().map(hit).collect()
}

pub(crate) fn not_writable(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.masters() {
        let name = &broker.at.name;
        let hit = |reason| {
            let found = format!("{reason}; {}", remaining(facts, name, report));
            Hit::new(Severity::Error, name, found).with("BROKER", name)
        };
        let permission = report.setting("brokerPermission", 6);
        if permission & i64::from(PERM_WRITE) == 0 {
            hits.push(hit(format!("brokerPermission is {permission}")));
        }

        // The name servers show a wiped permission on the broker's own topic, if it has one.
        if report.is_set("brokerTopicEnable", "false") {
            continue;
        }
        for (address, _) in facts.known().filter(|(_, known)| known.unwritable.contains(name)) {
            hits.push(hit(format!("its topics are not writable at name server {address}")));
        }
    }
    hits
}

/// Describes what consumers would miss if the broker were removed now.
fn remaining(facts: &ClusterFacts, name: &BrokerName, report: &BrokerReport) -> String {
    let unconsumed = facts.groups.iter().map(|group| {
        let on_broker = group.backlog().filter(|(queue, _)| queue.broker_name == *name);
        (on_broker.map(|(_, lag)| lag).fold(0, i64::saturating_add), format!("for {}", group.group))
    });
    let delayed = report.delays.iter().map(|delay| delay.max.since(delay.next).max(0));
    let timers =
        ["timerMessages", "timerCongestNum"].iter().find_map(|key| report.figures.number(key));

    let waiting = [
        (delayed.fold(0, i64::saturating_add), "with a delay level".to_owned()),
        (timers.unwrap_or(0), "with a delivery time".to_owned()),
        (report.half.as_ref().map_or(0, |half| half.waiting), "in transactions".to_owned()),
    ];

    let counts = waiting.into_iter().chain(unconsumed).filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts.map(|(count, kind)| format!("{count} {kind}")).collect();
    if counts.is_empty() {
        "no group was found to be behind".to_owned()
    } else {
        format!("it still holds messages: {}", listed(&counts))
    }
}

pub(crate) fn clock_skew(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        let Some(clock) = report.figures.clock() else { continue };
        // The broker read its clock between these two moments and returned whole seconds.
        let (requested, responded) = report.asked;
        let ahead_ms = clock.since(responded);
        let behind_ms = requested.since(TimestampMs(clock.0.saturating_add(1000)));
        let skew_ms = ahead_ms.max(behind_ms);
        let direction = if ahead_ms > behind_ms { "ahead of" } else { "behind" };

        if skew_ms > SKEW_WARNING_MS {
            let severity =
                if skew_ms > SKEW_ERROR_MS { Severity::Error } else { Severity::Warning };
            let found = format!(
                "its clock is {} {direction} the one of this machine",
                duration_text(skew_ms)
            );
            hits.push(Hit::new(severity, broker.label(), found));
        }
    }
    hits
}

/// Finds the brokers whose disk usage has reached a limit for deleting files or for rejecting
/// messages.
pub(crate) fn disk(facts: &ClusterFacts) -> Vec<Hit> {
    // These two rules find the brokers with unread messages that an earlier deletion would lose.
    let mut unread = losses::expiring(facts);
    unread.extend(policies::holds(facts));
    let has_unread = |name: &BrokerName| {
        let mut names = unread.iter().flat_map(|hit| &hit.names);
        names.any(|(word, value)| *word == "BROKER" && **value == **name)
    };

    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        let refusing = report.setting("diskSpaceWarningLevelRatio", REFUSING_MARK);
        let forcible = report.setting("diskSpaceCleanForciblyRatio", FORCIBLE_MARK);
        let cleaning = report.setting("diskMaxUsedSpaceRatio", CLEANING_MARK);

        let health = HealthReport::from_runtime_info(&report.figures.0);
        let holder = health.ok().and_then(|health| health.log_holder);

        let mut reported = None;
        for (key, what) in
            [("commitLogDiskRatio", "commit log"), ("consumeQueueDiskRatio", "consume queues")]
        {
            let Some(used) = report.figures.disk_use(key) else { continue };
            let percent = used * 100.0;
            let reaches = |mark: i64| percent >= mark as f64;
            let (severity, effect) = if reaches(refusing) {
                (Severity::Error, format!("the broker rejects messages from {refusing} % on"))
            } else if holder.is_some() {
                (Severity::Warning, format!("the broker will reject messages at {refusing} %"))
            } else if reaches(forcible) {
                (Severity::Warning, format!("the broker deletes files early from {forcible} % on"))
            } else if reaches(cleaning) {
                let effect =
                    format!("the broker deletes expired files at any hour from {cleaning} % on");
                (Severity::Note, effect)
            } else {
                continue;
            };

            // Both may be on the same disk, which is reported only once.
            if reported.replace(severity) == Some(severity) {
                continue;
            }

            let mut found = format!("the disk of the {what} is {percent:.0} % full; {effect}");
            if let Some(holder) = &holder {
                found = format!("{found}; {holder}");
            }
            let hit = Hit::new(severity, broker.label(), found).with("BROKER", &broker.at.address);
            hits.push(match &holder {
                Some(LogHolder { topic, group: Some(group) }) => {
                    hit.with("TOPIC", topic).with("GROUP", group).with_fix(HELD_BY_GROUP)
                }
                Some(LogHolder { topic, group: None }) => {
                    hit.with("TOPIC", topic).with_fix(HELD_WITHOUT_READER)
                }
                None if has_unread(&broker.at.name) => hit.with_fix(KEEP_UNREAD),
                None => hit,
            });
        }
    }
    hits
}

pub(crate) fn dispatch(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        let behind = report.figures.number("dispatchBehindBytes").unwrap_or_default();
        let severity = match behind {
            DISPATCH_ERROR.. => Severity::Error,
            DISPATCH_WARNING.. => Severity::Warning,
            _ => continue,
        };
        let found = format!("{} of the commit log are not in queues and index yet", bytes(behind));
        hits.push(Hit::new(severity, broker.label(), found).with("BROKER", &broker.at.address));
    }
    hits
}
