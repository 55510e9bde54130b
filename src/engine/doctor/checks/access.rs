//! Finds the clients that servers refuse as strangers or keep out of a namespace, and files that other users of a machine can read.

use crate::facts::ClusterFacts;
use crate::rule::{Hit, Severity};

pub(crate) fn strangers(facts: &ClusterFacts) -> Vec<Hit> {
    let of_brokers =
        facts.health().map(|(broker, health)| (broker.label(), health.refused_strangers));
    let of_name_servers = facts.refused_strangers.iter().cloned();
    let mut hits = Vec::new();
    for (server, addresses) in of_brokers.chain(of_name_servers) {
        if let Some(first) = addresses.first() {
            let found = format!("it has refused {}", super::listed(&addresses));
            hits.push(Hit::new(Severity::Warning, server, found).with("ADDRESS", first));
        }
    }
    hits
}

pub(crate) fn open_files(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, health) in facts.health() {
        for path in &health.open_paths {
            let found = format!("every user of its machine can read {path}");
            hits.push(Hit::new(Severity::Warning, broker.label(), found).with("PATH", path));
        }
    }
    hits
}

pub(crate) fn held_in_namespaces(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, health) in facts.health() {
        for (topic, group) in health.held_in_namespaces.iter().filter_map(|key| key.split_once('@'))
        {
            let found = format!("it has unread messages in {topic} on {}", broker.label());
            hits.push(
                Hit::new(Severity::Error, group, found).with("GROUP", group).with("TOPIC", topic),
            );
        }
    }
    hits
}
