//! Checks what brokers report about damage in their stores.

use super::bytes;
use crate::engine::doctor::facts::{Facts, Figures};
use crate::engine::doctor::rule::{Hit, Severity};

/// A hit for each broker of which `describe` says something.
pub(super) fn hits(
    facts: &Facts,
    severity: Severity,
    describe: impl Fn(&Figures) -> Vec<Option<String>>,
) -> Vec<Hit> {
    let hits = facts.told().filter_map(|(broker, told)| {
        let found: Vec<String> = describe(&told.figures).into_iter().flatten().collect();
        (!found.is_empty()).then(|| {
            Hit::new(severity, broker.label(), found.join("; ")).with("BROKER", &broker.at.address)
        })
    });
    hits.collect()
}

fn positive(figures: &Figures, key: &str) -> Option<i64> {
    figures.number(key).filter(|number| *number > 0)
}

pub(in crate::engine::doctor) fn waiting(facts: &Facts) -> Vec<Hit> {
    hits(facts, Severity::Error, |figures| {
        vec![
            positive(figures, "damagedBytes")
                .map(|len| format!("{} of the commit log are damaged", bytes(len))),
        ]
    })
}

pub(in crate::engine::doctor) fn lost(facts: &Facts) -> Vec<Hit> {
    hits(facts, Severity::Error, |figures| {
        vec![
            positive(figures, "lostMessages").map(|count| format!("{count} lost")),
            figures.0.get("lostMessagesAt").cloned(),
        ]
    })
}

pub(in crate::engine::doctor) fn mended(facts: &Facts) -> Vec<Hit> {
    hits(facts, Severity::Warning, |figures| {
        vec![
            positive(figures, "repairedBytes")
                .map(|len| format!("{} of the commit log", bytes(len))),
            positive(figures, "rebuiltQueueEntries")
                .map(|count| format!("entries of consume queues: {count}")),
            figures.0.get("tablesMended").cloned(),
        ]
    })
}

pub(in crate::engine::doctor) fn tables(facts: &Facts) -> Vec<Hit> {
    hits(facts, Severity::Error, |figures| {
        vec![
            figures.0.get("tablesLost").map(|names| format!("lost: {names}")),
            figures.0.get("tablesUnsaved").map(|names| format!("not saved: {names}")),
        ]
    })
}
