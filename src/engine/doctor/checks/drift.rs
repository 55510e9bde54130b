//! Finds the settings in which masters differ, and the changes that a master has missed.

use std::collections::BTreeSet;

use super::listed;
use crate::facts::ClusterFacts;
use crate::rule::{Hit, Severity};
use rmq_admin::servers::setting_scope::has_failover;
use rmq_admin::toolkit::masters::drift::{Drift, Overdue};
use rmq_admin::toolkit::masters::missed::{Missed, Purge, PurgeEnd};
use rmq_admin::toolkit::masters::object::{Kind, SECRET};
use rmq_admin::toolkit::masters::{Master, Masters};
use rmq_util::config_keys::scope::belongs_to_node;

/// Settings in which masters often differ on purpose, because their machines differ.
const BY_CAPACITY: [&str; 4] = ["queues", "readQueues", "perm", "limits"];

/// The keys of the broker configuration whose differences clients notice.
const SHARED_KEYS: [(&str, Severity); 9] = [
    ("aclEnable", Severity::Warning),
    ("authenticationEnabled", Severity::Warning),
    ("authorizationEnabled", Severity::Warning),
    ("messageDelayLevel", Severity::Warning),
    ("autoCreateSubscriptionGroup", Severity::Note),
    ("autoCreateTopicEnable", Severity::Note),
    ("fileReservedTime", Severity::Note),
    ("maxMessageSize", Severity::Note),
    ("timerWheelEnable", Severity::Note),
];

const SET_KEY: &str = "`rmq broker config set <SETTING>` sets one value on all masters";

pub(crate) fn differences(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for masters in &facts.clusters {
        for drift in masters.drifts().iter().filter(|drift| drift.missed_by.is_empty()) {
            hits.extend(of_drift(masters, drift));
        }
        for (key, severity) in SHARED_KEYS {
            let is_missed = |overdue: &Overdue| overdue.change == Missed::Setting(key.to_owned());
            if !facts.overdue.iter().any(is_missed) {
                hits.extend(of_key(masters, key, severity));
            }
        }
    }
    hits
}

/// Finds the settings in which the followers of a failover group differ from its leader.
pub(crate) fn failover_changes(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (leader, of_leader) in facts.masters().filter(|(_, report)| has_failover(&report.config)) {
        let followers = facts.reports().filter(|(node, _)| node.at.name == leader.at.name);
        let followers = Vec::from_iter(followers.filter(|(node, _)| !node.is_master()));

        for (key, value) in of_leader.config.iter().filter(|(key, _)| is_same_in_group(key)) {
            let mut others = Vec::new();
            for (follower, report) in &followers {
                if report.config.get(key).is_some_and(|other| other != value) {
                    others.push(follower.at.address.clone());
                }
            }
            if others.is_empty() {
                continue;
            }

            let shared = SHARED_KEYS.iter().any(|(shared, _)| shared == key);
            let severity = if shared { Severity::Warning } else { Severity::Note };
            let found = format!("{key} has another value on {}", listed(&others));
            let hit = Hit::new(severity, &leader.at.name, found);
            let hit = hit.with("KEY", key).with("SETTING", format!("{key}=VALUE"));
            hits.push(hit.with("BROKER", &leader.at.name));
        }
    }
    hits
}

/// Whether all members of a failover group should show the same value of `key`.
fn is_same_in_group(key: &str) -> bool {
    // The defaults of these keys depend on the machine.
    let is_for_threads = key.contains("Thread");
    // Members learn these from each other, and other rules check them.
    let is_membership = ["dLegerPeers", "controllerAddr"].contains(&key);
    !belongs_to_node(key) && !is_for_threads && !is_membership
}

pub(crate) fn missed_changes(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for masters in &facts.clusters {
        for drift in masters.drifts().iter().filter(|drift| !drift.missed_by.is_empty()) {
            if drift.is_deleted {
                hits.extend(drift.missed_by.iter().map(|master| of_deletion(drift, master)));
            } else {
                let warning = |hit| Hit { severity: Severity::Warning, ..hit };
                hits.extend(of_drift(masters, drift).into_iter().map(warning));
            }
        }
    }
    hits.extend(facts.overdue.iter().filter_map(of_overdue));
    hits
}

/// Returns a hit for each setting of one object in which the masters differ, and one for the
/// masters that lack the object.
fn of_drift(masters: &Masters, drift: &Drift<'_>) -> Vec<Hit> {
    let subject = drift.subject;
    let mut hits = Vec::new();
    for key in &drift.keys {
        let is_usual = BY_CAPACITY.contains(&key.as_str());
        let severity = if is_usual { Severity::Note } else { Severity::Warning };
        let found = match key.as_str() {
            SECRET => "the secrets differ".to_owned(),
            key => format!("{key} differs: {}", drift.values(key)),
        };
        hits.push(Hit::new(severity, subject, found));
    }

    let mut lacking = Vec::from_iter(drift.lacking.iter().map(|master| master.name().to_string()));
    if subject.kind == Kind::Group && !lacking.is_empty() {
        // The rule `group-missing` reports the masters that refuse the group.
        for refusal in masters.refusals().iter().filter(|refusal| **refusal.group == *subject.name)
        {
            lacking.retain(|name| **name != **refusal.master);
        }
    }

    if !lacking.is_empty() {
        hits.push(Hit::new(Severity::Warning, subject, format!("missing on {}", listed(&lacking))));
    }
    hits
}

/// Compares the masters that have `key`.
fn of_key(masters: &Masters, key: &str, severity: Severity) -> Option<Hit> {
    let mut distinct = BTreeSet::new();
    let mut values = Vec::new();
    for master in &masters.all {
        if let Some(value) = master.config.get(key) {
            distinct.insert(value);
            values.push(format!("{}={value}", master.name()));
        }
    }
    if distinct.len() <= 1 {
        return None;
    }

    let found = format!("{key} differs: {}", listed(&values));
    let hit = Hit::new(severity, "cluster", found).with("SETTING", format!("{key}=VALUE"));
    Some(hit.with_fix(SET_KEY))
}

fn of_deletion(drift: &Drift<'_>, master: &Master) -> Hit {
    let subject = drift.subject;
    let hit = |severity| {
        let found = format!("deleted, but still on {}", master.name());
        Hit::new(severity, subject, found).with("BROKER", master.name())
    };
    match subject.kind {
        Kind::Topic => hit(Severity::Error)
            .with("TOPIC", &subject.name)
            .with_fix("Run `rmq topic delete <TOPIC>` again. That also deletes the messages that the broker has accepted since"),
        Kind::Group => hit(Severity::Warning)
            .with("GROUP", &subject.name)
            .with_fix("Run `rmq group delete <GROUP>` again"),
        _ => hit(Severity::Error),
    }
}

/// Describes a purge, offset reset or setting that a master has missed. Returns `None` for a
/// changed object, such as a topic, which [`missed_changes`] reports from the drifts.
fn of_overdue(overdue: &Overdue) -> Option<Hit> {
    let Overdue { broker, change } = overdue;
    let hit = match change {
        Missed::Object { .. } => return None,
        Missed::Purge(Purge { topic, queue, before }) => {
            let found = format!("{broker} still has purged messages");
            let before = match before {
                PurgeEnd::Time(time) => time.to_string(),
                PurgeEnd::Offset(offset) => format!("@{offset}"),
            };
            let hit = Hit::new(Severity::Error, Kind::Topic.named(topic), found)
                .with("TOPIC", topic)
                .with("PLACE", before);
            match queue {
                Some(id) => hit.with("QUEUE", id).with_fix(
                    "Run `rmq topic purge <TOPIC> --before <PLACE> --queue <QUEUE> --broker <BROKER>`",
                ),
                None => {
                    hit.with_fix("Run `rmq topic purge <TOPIC> --before <PLACE> --broker <BROKER>`")
                }
            }
        }
        Missed::Offsets { group, topic } => {
            let found = format!("{broker} still has the old offsets in {topic}");
            Hit::new(Severity::Warning, Kind::Group.named(group), found)
                .with("GROUP", group)
                .with("TOPIC", topic)
                .with_fix("Run `rmq offset reset <GROUP> <TOPIC> --broker <BROKER> --to <PLACE>` with the earlier place")
        }
        Missed::Setting(key) => {
            let found = format!("{broker} still has the old value of {key}");
            Hit::new(Severity::Warning, "cluster", found)
                .with("SETTING", format!("{key}=VALUE"))
                .with_fix(SET_KEY)
        }
    };
    Some(hit.with("BROKER", broker))
}
