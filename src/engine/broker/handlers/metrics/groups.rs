//! The metrics about consumer groups and clients.

use std::collections::BTreeMap;

use super::of_group;
use crate::Broker;
use crate::operations::progress::consumed_topics;
use crate::operations::progress::kinds::GroupProgress;
use crate::operations::progress::lag::{Lag, LightLag};
use crate::state::online::consumers::Consumers;
use crate::state::online::members::Member;
use crate::state::online::producers::Producers;
use rmq_protocol::bodies::groups::heartbeat::ConsumeType;
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::name_rules::is_system_group;
use rmq_protocol::names::{GroupName, QueueId, RETRY_TOPIC_PREFIX, TopicName};
use rmq_protocol::version::version_name;
use rmq_util::clock::TimestampMs;
use rmq_util::monitor::{Labels, Metrics};

/// How far a group is behind in a topic.
#[derive(Default)]
struct GroupLag {
    lag: i64,
    in_flight: i64,
    ready: i64,
    /// `None` for a group without members, whose old messages would have to be read from disk.
    ages: Option<Ages>,
}

/// The ages of the oldest messages that a group has not finished, in ms.
#[derive(Clone, Copy)]
struct Ages {
    unconsumed_ms: i64,
    undelivered_ms: i64,
}

impl GroupLag {
    /// Sums the lag of `group` over the first `queues` queues of `topic`.
    fn of(broker: &Broker, topic: &str, group: &str, queues: i32) -> Self {
        let store = &broker.store;
        let progress = GroupProgress::of(broker, group, topic);
        let is_online = broker.consumers.is_online(group);
        let mut total = Self::default();
        let mut oldest_unconsumed = None;
        let mut oldest_undelivered = None;

        for queue in (0..queues).map(QueueId) {
            let lag = Lag::of(broker, (group, topic, queue));
            let end = lag.offsets.end;
            let committed = lag.offsets.start.min(end);
            let open = progress.received(queue);
            let pull = broker.stats.by_topic.last_pull(group, topic, queue);
            let pulled = if is_online { pull.map(|pull| pull.next) } else { None };
            // The first offset that was not delivered yet: from the cursor of a group that
            // acknowledges each message, or from the last pull of a member.
            let next =
                open.map(|open| open.next).max(pulled).unwrap_or(committed).clamp(committed, end);

            total.lag += lag.messages;
            total.ready += end.0.saturating_sub(next.0);
            total.in_flight +=
                open.map_or(next.0.saturating_sub(committed.0), |open| open.in_flight as i64);

            if is_online && lag.messages > 0 {
                for (oldest, offset) in
                    [(&mut oldest_unconsumed, committed), (&mut oldest_undelivered, next)]
                {
                    if offset < end
                        && let Some(time) = store.store_time_at(topic, queue, offset)
                    {
                        *oldest = Some(oldest.map_or(time, |oldest: TimestampMs| oldest.min(time)));
                    }
                }
            }
        }

        let age = |time: Option<TimestampMs>| time.map_or(0, |time| store.now().since(time).max(0));
        // A lite group counts its delivered messages by lite topic, and not by queue.
        if let Some(reading) = broker.lite.get(topic, group) {
            total.in_flight = reading.backlog().in_flight() as i64;
            total.ready = (total.lag - total.in_flight).max(0);
        }
        if is_online {
            total.ages = Some(Ages {
                unconsumed_ms: age(oldest_unconsumed),
                undelivered_ms: age(oldest_undelivered),
            });
        }
        total
    }
}

/// How far the consumer groups are behind. Only masters report it, so that a sum counts each message once.
/// Unlike Apache's broker, rmq also shows groups without members, so that operators notice them and an
/// autoscaler can start a first member.
pub fn progress(broker: &Broker, metrics: &mut Metrics) {
    let all = if broker.config().is_slave() { Vec::new() } else { all_groups(broker) };
    let mut gauges = |name: &str, help, value: fn(&GroupLag) -> Option<i64>| {
        let values =
            all.iter().filter_map(|(labels, total)| Some((labels.clone(), value(total)? as f64)));
        metrics.gauges(&format!("rocketmq_consumer_{name}"), help, values);
    };

    gauges("lag_messages", "Messages that a consumer group has not consumed yet", |group| {
        Some(group.lag)
    });
    let help = "Messages that a consumer group has received and not acknowledged yet";
    gauges("inflight_messages", help, |group| Some(group.in_flight));
    gauges("ready_messages", "Messages that a consumer group has not received yet", |group| {
        Some(group.ready)
    });
    let help = "Age in ms of the oldest message that a consumer group has not consumed yet";
    for name in ["lag_latency", "lag_latency_milliseconds"] {
        gauges(name, help, |group| Some(group.ages?.unconsumed_ms));
    }
    let help = "Age in ms of the oldest message that a consumer group has not received yet";
    for name in ["queueing_latency", "queueing_latency_milliseconds"] {
        gauges(name, help, |group| Some(group.ages?.undelivered_ms));
    }
    paused_groups(broker, metrics);
}

fn paused_groups(broker: &Broker, metrics: &mut Metrics) {
    let mut paused = Vec::new();
    if !broker.config().is_slave() {
        for (group, settings) in broker.groups.snapshot().entries {
            if !settings.consume_enable {
                paused.push((vec![("consumer_group", group.to_string())], 1.0));
            }
        }
    }
    metrics.gauges("rmq_consumer_group_paused", "1 for each consumer group that is paused", paused);
}

/// The lag of each existing group in each topic that it consumes. All light queues of a group count
/// as one topic, `%LMQ%`.
fn all_groups(broker: &Broker) -> Vec<(Labels, GroupLag)> {
    let labels = |topic: &TopicName, group: &GroupName| {
        let mut labels = of_group(topic, group);
        labels.push(("is_retry", topic.starts_with(RETRY_TOPIC_PREFIX).to_string()));
        labels
    };

    let mut all = Vec::new();
    for (topic, group) in consumed_topics(broker) {
        let Some(settings) = broker.topics.get(&topic) else { continue };
        // A deleted group can have left its offsets behind.
        if broker.groups.get(&group).is_none() {
            continue;
        }
        let total = GroupLag::of(broker, &topic, &group, settings.read_queue_nums);
        all.push((labels(&topic, &group), total));
    }

    match LightLag::of_groups(broker, &|group| broker.groups.get(group).is_some()) {
        Ok(lags) => {
            for (group, lag) in lags {
                let total =
                    GroupLag { lag: lag.messages, ready: lag.messages, ..GroupLag::default() };
                all.push((labels(&LIGHT_QUEUE_PREFIX.into(), &group), total));
            }
        }
        Err(error) => tracing::warn!(%error, "the metrics lack the lag in light queues"),
    }
    all
}

pub fn clients(online: &Consumers, producing: &Producers, metrics: &mut Metrics) {
    let consumers = online.online_groups().into_iter().flat_map(|group| {
        let mode = match online.connections(&group).map(|all| all.consume_type) {
            Some(ConsumeType::Actively) => "pull",
            Some(ConsumeType::Passively) | None => "push",
        };
        let group_labels = [
            ("consumer_group", group.to_string()),
            ("consume_mode", mode.to_owned()),
            ("is_system", is_system_group(&group).to_string()),
        ];
        online
            .members(&group)
            .into_iter()
            .map(move |member| [of_client(&member), group_labels.to_vec()].concat())
    });
    metrics.gauges("rocketmq_consumer_connections", "Connected consumers", counted(consumers));

    let producers = producing.members();
    metrics.gauges(
        "rocketmq_producer_connections",
        "Connected producers",
        counted(producers.iter().map(of_client)),
    );
}

fn counted(clients: impl Iterator<Item = Labels>) -> BTreeMap<Labels, f64> {
    let mut counts = BTreeMap::new();
    clients.for_each(|labels| *counts.entry(labels).or_default() += 1.0);
    counts
}

fn of_client(member: &Member) -> Labels {
    let protocol = if member.is_grpc() { "grpc" } else { "remoting" };
    vec![
        ("language", member.language.name().to_lowercase()),
        ("version", version_name(member.version).to_lowercase()),
        ("protocol_type", protocol.to_owned()),
    ]
}
