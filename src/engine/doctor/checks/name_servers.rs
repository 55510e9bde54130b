//! Checks whether the name servers respond and know the same brokers and topics.

use std::collections::BTreeSet;

use super::listed;
use crate::facts::{ClusterFacts, NamesrvReport};
use crate::rule::{Hit, Severity};

pub(crate) fn silent(facts: &ClusterFacts) -> Vec<Hit> {
    let failed = facts.name_servers.iter().filter_map(|server| {
        let failure = server.known.as_ref().err()?;
        Some(Hit::new(Severity::Error, &server.address, &*failure.message))
    });
    failed.collect()
}

/// Finds the name servers at which brokers of rmq cannot register.
pub(crate) fn unreached(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, health) in facts.health() {
        for address in
            health.unreached_name_servers.iter().filter(|address| !facts.has_failed(address))
        {
            let found = format!("broker {} cannot register there", broker.label());
            hits.push(
                Hit::new(Severity::Warning, address, found).with("ADDRESS", &broker.at.address),
            );
        }
    }
    hits
}

pub(crate) fn no_broker(facts: &ClusterFacts) -> Vec<Hit> {
    // If only some name servers know no broker, `brokers_differ` reports it.
    if !facts.brokers.is_empty() {
        return Vec::new();
    }
    let empty = facts.known().filter(|(_, known)| known.brokers.is_empty());
    empty
        .map(|(address, _)| Hit::new(Severity::Error, address, "no broker is registered"))
        .collect()
}

pub(crate) fn brokers_differ(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (address, known) in facts.known() {
        for broker in facts.brokers.iter().filter(|broker| !known.brokers.contains(&broker.at)) {
            let found =
                format!("broker {} at {} is not registered", broker.label(), broker.at.address);
            let hit = Hit::new(Severity::Error, address, found);
            hits.push(hit.with("ADDRESS", &broker.at.address));
        }
    }
    hits
}

pub(crate) fn topics_differ(facts: &ClusterFacts) -> Vec<Hit> {
    let names = |known: &NamesrvReport| -> BTreeSet<String> {
        known.topics.iter().map(ToString::to_string).collect()
    };
    let all: BTreeSet<String> = facts.known().flat_map(|(_, known)| names(known)).collect();
    let mut hits = Vec::new();
    for (address, known) in facts.known() {
        let missing: Vec<String> = all.difference(&names(known)).cloned().collect();
        if let Some(first) = missing.first() {
            let found = format!("unknown topics: {}", listed(&missing));
            hits.push(Hit::new(Severity::Error, address, found).with("TOPIC", first));
        }
    }
    hits
}
