//! Finds the groups that hold a disk, the rate limits that are reached, and policies without effect.

use super::{MS_AN_HOUR, NOTABLE_AGE_MS, bytes, damage, span};
use crate::engine::admin::servers::BrokerAt;
use crate::engine::doctor::facts::{Facts, Further};
use crate::engine::doctor::rule::{Hit, Severity};
use crate::engine::protocol::bodies::policy::{Hold, Limit, OwnerKind, PoliciesOnBroker, check};

/// A disk that is full within this time is reported, so that a weekend can pass before somebody looks.
const WARNING_MS: i64 = 72 * MS_AN_HOUR;

pub(super) fn of<'f>(
    further: &'f Further,
    broker: &BrokerAt,
    kind: OwnerKind,
    name: &str,
) -> Option<&'f PoliciesOnBroker> {
    let mut all = further.policies.iter().filter(|(at, _)| at == broker).map(|(_, own)| own);
    all.find(|own| own.owner.kind == kind && own.owner.name == name)
}

pub(in crate::engine::doctor) fn holds(facts: &Facts, further: &Further) -> Vec<Hit> {
    let hits = further.policies.iter().filter_map(|(at, PoliciesOnBroker { owner, holds, .. })| {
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
        Some(Hit::new(severity, &owner.name, found).with("GROUP", &owner.name))
    });
    hits.collect()
}

pub(in crate::engine::doctor) fn limits(_: &Facts, further: &Further) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (at, own) in &further.policies {
        for limit @ Limit { owner, rate, refused, .. } in
            own.limits.iter().filter(|limit| limit.reached)
        {
            let found = format!("{}={} is reached on {}", rate.name(), limit.amount(), at.name);
            hits.push(match refused {
                0 => Hit::new(Severity::Note, owner, found),
                _ => Hit::new(
                    Severity::Warning,
                    owner,
                    format!("{found}; {refused} sends were refused"),
                ),
            });
        }
    }
    hits
}

pub(in crate::engine::doctor) fn without_effect(facts: &Facts, further: &Further) -> Vec<Hit> {
    let mut hits = damage::hits(facts, Severity::Warning, |figures| {
        vec![figures.0.contains_key("purgesMissed").then(|| "a purge could not be read".to_owned())]
    });
    for (at, PoliciesOnBroker { owner, policies, .. }) in &further.policies {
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
