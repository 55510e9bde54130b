//! Finds the groups that hold a disk, the rate limits that are reached, and policies without effect.

use std::collections::{BTreeMap, BTreeSet};

use super::{MS_AN_HOUR, NOTABLE_AGE_MS, bytes, damage, span};
use crate::facts::ClusterFacts;
use crate::rule::{Hit, Severity};
use rmq_admin::servers::BrokerAt;
use rmq_protocol::bodies::policy::{
    Hold, KEEP_UNREAD, Limit, OwnerKind, PoliciesOnBroker, check, kept_by_name,
};
use rmq_protocol::names::{RETRY_TOPIC_PREFIX, TopicName};

/// A disk that is full within this time is reported, so that a weekend can pass before somebody looks.
const WARNING_MS: i64 = 72 * MS_AN_HOUR;

pub(super) fn of<'f>(
    facts: &'f ClusterFacts,
    broker: &BrokerAt,
    kind: OwnerKind,
    name: &str,
) -> Option<&'f PoliciesOnBroker> {
    let mut all = facts.policies.iter().filter(|(at, _)| at == broker).map(|(_, own)| own);
    all.find(|own| own.owner.kind == kind && own.owner.name == name)
}

pub(crate) fn holds(facts: &ClusterFacts) -> Vec<Hit> {
    let hits = facts.policies.iter().filter_map(|(at, PoliciesOnBroker { owner, holds, .. })| {
        let Hold { topic, messages, log_bytes, age_ms, left_ms } =
            holds.iter().max_by_key(|hold| hold.log_bytes)?;
        let (_, told) = facts.told().find(|(broker, _)| broker.at == *at)?;
        let is_overdue = age_ms / MS_AN_HOUR >= told.setting("fileReservedTime", 72);
        let is_soon = left_ms.is_some_and(|left| left < WARNING_MS) && *age_ms >= NOTABLE_AGE_MS;
        let kept = format!(
            "{messages} unread messages of {topic} keep {} of the log of {}",
            bytes(*log_bytes),
            at.name
        );
        let (severity, found) = match left_ms {
            Some(0) => (Severity::Error, format!("{kept}; its disk is full")),
            _ if !is_overdue && !is_soon => return None,
            Some(left) => {
                (Severity::Warning, format!("{kept}; its disk is full in {}", span(*left)))
            }
            None => (Severity::Warning, kept),
        };
        Some(
            Hit::new(severity, &owner.name, found)
                .with("GROUP", &owner.name)
                .with("BROKER", &at.name),
        )
    });
    hits.collect()
}

/// A topic counts as covered if any broker has it.
pub(crate) fn empty_marks(facts: &ClusterFacts) -> Vec<Hit> {
    let mut by_group: BTreeMap<&str, Vec<&PoliciesOnBroker>> = BTreeMap::new();
    for (_, own) in facts.policies.iter().filter(|(_, own)| own.policies.contains_key(KEEP_UNREAD))
    {
        by_group.entry(&own.owner.name).or_default().push(own);
    }
    let mut hits = Vec::new();
    for (group, parts) in by_group {
        let Some(covered) =
            parts.iter().map(|own| own.covered.as_ref()).collect::<Option<Vec<_>>>()
        else {
            continue;
        };
        let covered = Vec::from_iter(covered.into_iter().flatten().map(TopicName::as_str));
        let named: BTreeSet<_> = parts.iter().flat_map(|own| kept_by_name(&own.policies)).collect();
        let mut found = Vec::new();
        for topic in named.iter().filter(|topic| !covered.contains(topic)) {
            found.push(format!("its mark names the topic {topic}, which does not exist"));
        }
        if named.is_empty() && covered.iter().all(|topic| topic.starts_with(RETRY_TOPIC_PREFIX)) {
            found.push("it has consumed no topic that exists".to_owned());
        }
        hits.extend(
            found
                .into_iter()
                .map(|found| Hit::new(Severity::Warning, group, found).with("GROUP", group)),
        );
    }
    hits
}

pub(crate) fn limits(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (at, own) in &facts.policies {
        for limit @ Limit { owner, rate, refused, dropped, reached, .. } in &own.limits {
            let name = format!("{}={}", rate.name(), limit.amount());
            let is_reached = format!("{name} is reached on {}", at.name);
            let has_dropped = format!("{dropped} one-way sends were dropped");
            let (severity, found) = match (reached, refused, dropped) {
                (false, _, 0) => continue,
                // Their producers cannot know of the loss, so it is also reported later.
                (false, _, 1..) => {
                    (Severity::Warning, format!("{name} on {}: {has_dropped}", at.name))
                }
                (true, _, 1..) => (Severity::Error, format!("{is_reached}; {has_dropped}")),
                (true, 1.., 0) => {
                    (Severity::Warning, format!("{is_reached}; {refused} sends were refused"))
                }
                (true, 0, 0) => (Severity::Note, is_reached),
            };
            hits.push(Hit::new(severity, owner, found));
        }
    }
    hits
}

pub(crate) fn without_effect(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = damage::hits(facts, Severity::Warning, |health| {
        vec![health.misses_purges.then(|| "a purge could not be read".to_owned())]
    });
    for (at, PoliciesOnBroker { owner, policies, .. }) in &facts.policies {
        let invalid =
            policies.iter().filter(|(name, value)| check(owner.kind, name, value).is_err());
        hits.extend(invalid.map(|(name, value)| {
            Hit::new(
                Severity::Error,
                &at.name,
                format!("{owner} has the invalid value {name}={value}"),
            )
        }));
    }
    hits
}
