//! The figures about rate limits, and about groups that keep their unread messages.

use super::of_group;
use crate::Broker;
use crate::operations::policies::keeping::{hold, kept_topics};
use crate::operations::policies::limits::{all_policies, report};
use rmq_protocol::bodies::policy::{Limit, Rate};
use rmq_util::monitor::Metrics;

pub fn limits(broker: &Broker, metrics: &mut Metrics) {
    let all = Vec::from_iter(
        all_policies(broker).keys().flat_map(|own| report(broker, own.kind, &own.name, Rate::ALL)),
    );
    let labels = |own: &Limit| {
        vec![
            ("kind", own.owner.kind.name().to_owned()),
            ("name", own.owner.name.clone()),
            ("rate", own.rate.name().to_owned()),
        ]
    };
    let values =
        |value: fn(&Limit) -> u64| all.iter().map(move |own| (labels(own), value(own) as f64));
    metrics.gauges("rmq_limit_per_second", "Rate limits", values(|own| own.limit));
    metrics.counters(
        "rmq_limit_slowed",
        "Waits of requests for a rate limit",
        values(|own| own.slowed),
    );
    metrics.counters(
        "rmq_limit_refused",
        "Sends that a rate limit has refused",
        values(|own| own.refused),
    );
    metrics.counters(
        "rmq_limit_dropped",
        "One-way sends that were dropped because of a rate limit",
        values(|own| own.dropped),
    );
}

pub fn holds(broker: &Broker, metrics: &mut Metrics) {
    let kept = kept_topics(broker);
    let values = kept.iter().filter_map(|(topic, group)| {
        Some((of_group(topic, group), hold(broker, topic, group)?.log_bytes as f64))
    });
    metrics.gauges(
        "rmq_kept_log_bytes",
        "Bytes of the commit log that stay for the unread messages of a group",
        values,
    );
}
