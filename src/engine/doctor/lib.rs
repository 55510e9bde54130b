//! Finds problems in a running cluster, explains them and suggests fixes.
//!
//! All facts are collected once and in parallel (`facts::ClusterFacts`). The rules (`catalog::RULES`)
//! are pure functions of these facts. The module has no state.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-admin` and the crates that it uses, but no server and no store.

pub mod catalog;
mod checks;
pub mod facts;
pub mod finding;
mod gather;
mod gather_groups;
pub mod route;
pub mod rule;

use std::collections::BTreeSet;

use catalog::RULES;
use facts::ClusterFacts;
use finding::Finding;
pub use gather_groups::Examiner;
use rule::ClusterRule;

use rmq_admin::Admin;
use rmq_admin::servers::BrokerAt;
use rmq_protocol::names::BrokerName;

use rmq_client::error::Result;
use rmq_client::session::config::ClientConfig;
use rmq_protocol::bodies::snapshots::AbsentBroker;

/// Result of an examination.
pub struct Examination {
    /// The problems found: the most severe first, then in the order of the rules.
    pub findings: Vec<Finding>,
    /// Numbers of examined name servers, brokers, topics and groups.
    pub counts: [usize; 4],
}

/// An examination, and the brokers that it has found.
pub struct Checkup {
    pub examination: Examination,
    pub vanished: Vec<AbsentBroker>,
    /// The masters that have stopped so recently that they may be restarting. They are not reported yet.
    pub restarting: BTreeSet<BrokerName>,
    /// The brokers to expect next time; none if the name servers remember them.
    pub seen: Vec<AbsentBroker>,
}

/// Examines a cluster with the rules that `wanted` selects. Fails if no name server responds.
/// `seen` is [`Checkup::seen`] of an earlier call, or the reason why that list cannot be read.
pub async fn check_up(
    config: ClientConfig,
    expected_masters: Option<usize>,
    wanted: impl Fn(&ClusterRule) -> bool,
    seen: std::result::Result<Vec<AbsentBroker>, String>,
    examiner: Examiner<'_>,
) -> Result<Checkup> {
    let (seen, unreadable) = match &seen {
        Ok(seen) => (seen.as_slice(), None),
        Err(cause) => (&[][..], Some(cause)),
    };

    let admin = Admin::for_examination(config);
    if let Examiner::Background { budget, .. } = examiner {
        admin.session().client.limit_to(budget.clone());
    }

    let mut facts = gather::gather(&admin, seen, examiner).await?;
    facts.expected_masters = expected_masters;
    // The list matters only behind name servers that remember no brokers.
    if !facts.is_remembered {
        facts.gaps.extend(unreadable.cloned());
    }

    let examination = Examination { findings: findings(&facts, wanted), counts: facts.counts() };
    let mut next_seen = Vec::new();
    if !facts.is_remembered {
        for (broker, report) in facts.reports() {
            let BrokerAt { cluster, name, id, address } = broker.at.clone();
            let (_, responded) = report.asked;
            next_seen.push(AbsentBroker { cluster, name, id, address, since: responded });
        }
        // If no broker is registered, `vanished` is empty, so the earlier list is kept.
        let absent = if facts.brokers.is_empty() { seen } else { &facts.vanished };
        next_seen.extend_from_slice(absent);
    }

    let mut restarting: BTreeSet<_> =
        facts.stopped_masters.into_iter().map(|master| master.name).collect();
    // `stopped_masters` has no limit of age, whereas `stopped` has only the recent stops.
    restarting.retain(|name| facts.stopped.iter().any(|node| node.name == *name));
    Ok(Checkup { examination, vanished: facts.vanished, restarting, seen: next_seen })
}

/// Applies the selected rules to `facts`.
fn findings(facts: &ClusterFacts, wanted: impl Fn(&ClusterRule) -> bool) -> Vec<Finding> {
    let mut found: Vec<Finding> = Vec::new();
    for rule in RULES.iter().filter(|rule| wanted(rule)) {
        let mut hits = (rule.check)(facts);

        hits.retain(|hit| !checks::groups::is_false_alarm(rule.code, hit, facts));
        hits.iter_mut().for_each(|hit| checks::absences::allow_for_restart(rule.code, hit, facts));
        checks::absences::allow_for_retirement(rule.code, &mut hits, facts);
        hits.sort_by(|a, b| (a.severity, &a.place).cmp(&(b.severity, &b.place)));
        found.extend(hits.into_iter().map(|hit| Finding::of(rule, hit)));
    }

    let mut found = without_consequences(found);
    found.sort_by_key(|finding| finding.severity);
    found
}

/// Removes the findings that another finding at the same place explains.
fn without_consequences(found: Vec<Finding>) -> Vec<Finding> {
    let is_explained = |finding: &Finding| {
        let mut rows = catalog::CONSEQUENCES.iter().filter(|(code, _)| *code == finding.code);
        rows.any(|(_, causes)| {
            found.iter().any(|other| {
                causes.contains(&other.code)
                    && other.place == finding.place
                    && other.severity <= finding.severity
            })
        })
    };
    found.iter().filter(|finding| !is_explained(finding)).cloned().collect()
}

#[cfg(test)]
mod tests;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
