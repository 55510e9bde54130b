//! Finds the faults that a test has added and not cleared.

use crate::facts::ClusterFacts;
use crate::rule::{Hit, Severity};

pub(crate) fn active(facts: &ClusterFacts) -> Vec<Hit> {
    let of_brokers = facts.health().map(|(broker, health)| (broker.label(), health.active_faults));
    let mut hits = Vec::new();
    for (server, faults) in of_brokers.chain(facts.active_faults.iter().cloned()) {
        if !faults.is_empty() {
            let found = format!("it has these faults: {}", super::listed(&faults));
            hits.push(Hit::new(Severity::Warning, server, found));
        }
    }
    hits
}
