//! Finds problems in a running cluster, explains them and suggests fixes.
//!
//! All facts are collected once and in parallel ([`facts::Facts`]). The rules ([`rules::RULES`])
//! are pure functions of these facts. The module has no state.

mod checks;
pub mod facts;
pub mod finding;
mod gather;
mod gather_groups;
pub mod route;
pub mod rule;
pub mod rules;

use crate::engine::admin::Admin;
use crate::engine::client::error::Result;
use facts::Facts;
use finding::Finding;
use rule::Rule;
use rules::RULES;

use crate::engine::util::generics::SortIndirect;

/// Result of an examination.
pub struct Examination {
    /// The problems found: the most severe first, then in the order of the rules.
    pub findings: Vec<Finding>,
    /// Numbers of examined name servers, brokers, topics and groups.
    pub counts: [usize; 4],
}

/// Examines the cluster behind `admin` with the rules that `wanted` selects.
///
/// # Errors
/// No name server answers.
pub async fn examine(admin: &Admin, wanted: impl Fn(&Rule) -> bool) -> Result<Examination> {
    let facts = gather::gather(admin).await?;
    let findings = findings(&facts, wanted);
    Ok(Examination { findings, counts: facts.counts() })
}

/// Applies the selected rules to `facts`.
fn findings(facts: &Facts, wanted: impl Fn(&Rule) -> bool) -> Vec<Finding> {
    let mut found: Vec<Finding> = Vec::new();
    for rule in RULES.iter().filter(|rule| wanted(rule)) {
        let mut hits = (rule.check)(facts);
        hits.order_by(|a, b| (a.severity, &a.place).cmp(&(b.severity, &b.place)));
        found.extend(hits.into_iter().map(|hit| Finding::new(rule, hit)));
    }
    found.order_by_key(|finding| finding.severity);
    found
}

#[cfg(test)]
mod tests;
