//! The metrics about timer messages and transactions.

use super::of_storage;
use crate::Broker;
use crate::handlers::admin::pending_counts;
use crate::stats::events::{DELAY_BOUNDS_S, OfTopic};
use rmq_protocol::names::TopicName;
use rmq_util::monitor::{Labels, Metrics};

/// The times in seconds up to which `rocketmq_timer_message_snapshot` counts, as in Apache.
const SNAPSHOT_BOUNDS_S: [i64; 8] = [5, 60, 300, 900, 3600, 14_400, 28_800, 86_400];

fn of_topic(topic: &str, labels: Labels) -> Labels {
    [labels, vec![("topic", topic.to_owned())]].concat()
}

/// The value of `total` for each topic in which it is above zero.
fn totals<'e>(
    events: &'e [(TopicName, OfTopic)],
    labels: fn() -> Labels,
    total: fn(&OfTopic) -> u64,
) -> impl Iterator<Item = (Labels, f64)> + 'e {
    let counted = events.iter().filter(move |(_, totals)| total(totals) > 0);
    counted.map(move |(topic, totals)| (of_topic(topic, labels()), total(totals) as f64))
}

/// Adds the metrics of waiting timer messages. Blocks. Only a limited number of messages is read, so the
/// series with an empty topic has the rest, and the counts by due time can be too low.
pub fn timers(broker: &Broker, events: &[(TopicName, OfTopic)], metrics: &mut Metrics) {
    let mut waiting = pending_counts::timers(broker);
    let now = broker.store.now();
    waiting.by_topic.entry(String::new()).or_default();
    let counts = waiting
        .by_topic
        .iter()
        .map(|(topic, count)| (of_topic(topic, of_storage()), *count as f64));
    metrics.gauges(
        "rocketmq_timing_messages",
        "Messages that wait for their delivery time",
        counts,
    );

    let due_within = |ms: std::ops::Range<i64>| {
        waiting.due.iter().filter(|due| ms.contains(&due.since(now))).count()
    };
    // The first bucket includes overdue messages. Its bound is in seconds, and must not overflow in
    // milliseconds.
    let lower = [i64::MIN / 1000].into_iter().chain(SNAPSHOT_BOUNDS_S);
    let counts = lower.zip(SNAPSHOT_BOUNDS_S).map(|(lower, upper)| {
        let labels = [of_storage(), vec![("timer_bound_s", upper.to_string())]].concat();
        (labels, due_within(lower * 1000..upper * 1000) as f64)
    });
    let help = "Waiting messages that are due between the previous bound and this one";
    metrics.gauges("rocketmq_timer_message_snapshot", help, counts);

    let late = waiting.due.iter().map(|due| now.since(*due)).max().unwrap_or(0).max(0);
    for (name, help, value) in [
        ("enqueue_lag", "Timer messages that are not sorted by time yet", waiting.unread),
        ("enqueue_latency_milliseconds", "Age of the oldest of them", waiting.unread_ms),
        (
            "dequeue_lag",
            "Timer messages that are due and not delivered",
            due_within(i64::MIN..0) as i64,
        ),
        ("dequeue_latency_milliseconds", "Time since the oldest of them was due", late),
    ] {
        metrics.gauges(&format!("rocketmq_timer_{name}"), help, [(of_storage(), value as f64)]);
    }

    let sent = totals(events, of_storage, |totals| totals.delays.count());
    metrics.counters("rocketmq_timer_enqueue", "Timer messages sent", sent);
    let delivered = totals(events, of_storage, |totals| totals.timers_delivered);
    metrics.counters("rocketmq_timer_dequeue", "Timer messages delivered", delivered);
    let delays = events.iter().filter(|(_, totals)| totals.delays.count() > 0);
    let delays = delays.map(|(topic, totals)| (of_topic(topic, of_storage()), totals.delays));
    let help = "Delays of the timer messages that were sent";
    metrics.histograms(
        "rocketmq_delay_message_latency_seconds",
        help,
        &DELAY_BOUNDS_S,
        delays.collect(),
    );
}

pub fn transactions(broker: &Broker, events: &[(TopicName, OfTopic)], metrics: &mut Metrics) {
    let mut open = if broker.config().is_slave() {
        Default::default()
    } else {
        pending_counts::open_transactions(broker)
    };
    open.entry(String::new()).or_default();
    let open = open.iter().map(|(topic, count)| (of_topic(topic, Vec::new()), *count as f64));
    metrics.gauges("rocketmq_half_messages", "Transactions that are not decided yet", open);

    let none = || [(Vec::new(), 0.0)];
    let commits = totals(events, Vec::new, |totals| totals.commits).chain(none());
    metrics.counters("rocketmq_commit_messages", "Transactions committed", commits);
    let rollbacks = totals(events, Vec::new, |totals| totals.rollbacks).chain(none());
    metrics.counters("rocketmq_rollback_messages", "Transactions rolled back", rollbacks);
}
