//! The figures for Prometheus. Names and labels are those that RocketMQ 5 documents; names that begin with
//! `rmq` have no counterpart there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::broker::parts::catalog::Topics;
use crate::engine::broker::parts::online::consumers::Consumers;
use crate::engine::broker::parts::online::producers::Producers;
use crate::engine::broker::stats::Stats;
use crate::engine::broker::{Broker, Phase};
use crate::engine::protocol::bodies::topic_config::{TopicConfig, TopicType};
use crate::engine::protocol::name_rules::is_system_topic;
use crate::engine::protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, GroupName, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName,
};
use crate::engine::protocol::version::version_name;
use crate::engine::util::generics::SortIndirect;
use crate::engine::util::monitor::{Labels, Metrics, Monitored};

/// Longest time without a leader that counts as an election.
const ELECTION: Duration = Duration::from_secs(4);

impl Monitored for Broker {
    fn is_monitored(&self) -> bool {
        self.config().monitor_enable
    }

    fn labels(&self) -> Labels {
        let config = self.config();
        vec![
            ("cluster", config.broker_cluster_name.clone()),
            ("node_type", "broker".to_owned()),
            ("node_id", config.broker_name.clone()),
        ]
    }

    fn collect(&self, metrics: &mut Metrics) {
        traffic(&self.stats, &self.topics, metrics);
        progress(self, metrics);
        clients(&self.consumers, &self.producers, metrics);
        storage(self, metrics);
    }

    /// A broker is ready when clients can find it. Behind `groupAddress`, it must also know a leader.
    fn problem(&self) -> Option<String> {
        if *self.phase.borrow() != Phase::Serving {
            return Some("the broker is stopping".to_owned());
        }
        if self.config().group_address.is_some() {
            // Its clients need no name server to stay connected.
            let is_alone = self.group.get().is_none_or(|group| group.lacks_master_for(ELECTION));
            return is_alone.then(|| "this member knows no leader of its group".to_owned());
        }
        let servers = self.registration.status();
        let is_known = servers.is_empty() || servers.values().any(|knows| *knows);
        (!is_known).then(|| "not registered with any name server".to_owned())
    }
}

fn traffic(stats: &Stats, topics: &Topics, metrics: &mut Metrics) {
    let stored = stats.by_topic.stored_totals();
    let labels = |topic: &TopicName| {
        vec![
            ("topic", topic.to_string()),
            ("message_type", type_of(topic, topics.get(topic))),
            ("is_system", is_system_topic(topic).to_string()),
        ]
    };
    let values = stored.iter().map(|(topic, count)| (labels(topic), count.messages as f64));
    metrics.counters("rocketmq_messages_in", "Messages stored", values);
    let values = stored.iter().map(|(topic, count)| (labels(topic), count.bytes as f64));
    metrics.counters("rocketmq_throughput_in", "Bytes of stored messages", values);
    let dead = stored.iter().filter_map(|(topic, count)| {
        let group = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX)?;
        Some((vec![("consumer_group", group.to_owned())], count.messages as f64))
    });
    metrics.counters("rocketmq_send_to_dlq_messages", "Messages that became dead letters", dead);
    let handed_out = stats.by_topic.handed_out_totals();
    let values = handed_out
        .iter()
        .map(|(topic, group, count)| (of_group(topic, group), count.messages as f64));
    metrics.counters("rocketmq_messages_out", "Messages delivered to consumers", values);
    let values =
        handed_out.iter().map(|(topic, group, count)| (of_group(topic, group), count.bytes as f64));
    metrics.counters("rocketmq_throughput_out", "Bytes of delivered messages", values);
}

/// The type of the messages in a topic.
fn type_of(topic: &str, settings: Option<Arc<TopicConfig>>) -> String {
    let kind = match topic {
        "SCHEDULE_TOPIC_XXXX" | "rmq_sys_wheel_timer" => TopicType::Delay,
        "RMQ_SYS_TRANS_HALF_TOPIC" => TopicType::Transaction,
        _ => settings.and_then(|settings| settings.message_type()).unwrap_or_default(),
    };
    kind.name().to_lowercase()
}

fn of_group(topic: &TopicName, group: &GroupName) -> Labels {
    vec![
        ("topic", topic.to_string()),
        ("consumer_group", group.to_string()),
        ("is_system", is_system_topic(topic).to_string()),
    ]
}

/// How far the consumer groups are behind. Unlike Apache's broker, this one also shows groups without
/// members, so that somebody notices them and an autoscaler can start a first member. Their delay in
/// time is left out, because their old messages would have to be read from disk.
fn progress(broker: &Broker, metrics: &mut Metrics) {
    let (mut lags, mut delays, mut in_flight) = (Vec::new(), Vec::new(), Vec::new());
    for (topic, group) in consumed_topics(broker) {
        let Some(settings) = broker.topics.get(&topic) else { continue };
        let is_online = broker.consumers.is_online(&group);
        let (mut lag, mut oldest) = (0, None);
        for queue in (0..settings.read_queue_nums).map(QueueId) {
            let next = broker.offsets.get(&group, &topic, queue);
            let next = next.unwrap_or_else(|| broker.store.min_offset(&topic, queue));
            let behind = broker.store.max_offset(&topic, queue).0.saturating_sub(next.0);
            if behind > 0 {
                lag += behind;
                let first = next.max(broker.store.min_offset(&topic, queue)).max(QueueOffset(0));
                let time = || broker.store.store_time_at(&topic, queue, first);
                oldest = is_online.then(time).flatten().into_iter().chain(oldest).min();
            }
        }
        let delay = oldest.map_or(0, |time| broker.store.now().since(time).max(0));
        let mut labels = of_group(&topic, &group);
        labels.push(("is_retry", topic.starts_with(RETRY_TOPIC_PREFIX).to_string()));
        if is_online {
            delays.push((labels.clone(), delay as f64));
        }
        if let Some(progress) = broker.pops.get(&topic, &group) {
            in_flight.push((labels.clone(), progress.in_flight() as f64));
        }
        lags.push((labels, lag as f64));
    }
    let help = "Messages that a consumer group has not consumed yet";
    metrics.gauges("rocketmq_consumer_lag_messages", help, lags);
    let help = "Messages that a consumer group has received and not acknowledged yet";
    metrics.gauges("rocketmq_consumer_inflight_messages", help, in_flight);
    let help = "Age in ms of the oldest message that a consumer group has not consumed yet";
    metrics.gauges("rocketmq_consumer_lag_latency", help, delays);
}

/// The topics and groups that have a lag: those with offsets or, while a group is online, those that
/// its members subscribe to and share.
fn consumed_topics(broker: &Broker) -> Vec<(TopicName, GroupName)> {
    let mut pairs = broker.offsets.pairs();
    pairs.retain(|(topic, group)| {
        broker.consumers.topics_of(group).is_none_or(|own| own.is_empty() || own.contains(topic))
    });
    for group in broker.consumers.online_groups() {
        let online = broker.consumers.connections(&group);
        let topics = online.iter().flat_map(|online| online.shared_topics());
        pairs.extend(topics.map(|topic| (topic.clone(), group.clone())));
    }
    pairs.order();
    pairs.dedup();
    pairs
}

fn clients(online: &Consumers, producing: &Producers, metrics: &mut Metrics) {
    let mut consumers = BTreeMap::<_, u32>::new();
    for group in online.online_groups() {
        let Some(connections) = online.connections(&group) else { continue };
        for member in connections.connection_set {
            let kind = (group.clone(), member.language.name(), member.version);
            *consumers.entry(kind).or_default() += 1;
        }
    }
    let values = consumers.into_iter().map(|((group, language, version), count)| {
        let mut labels = of_client(language, version);
        labels.push(("consumer_group", group.to_string()));
        (labels, f64::from(count))
    });
    metrics.gauges("rocketmq_consumer_connections", "Connected consumers", values);
    let mut producers = BTreeMap::<_, u32>::new();
    for producer in producing.all().into_iter().flat_map(|(_, producers)| producers) {
        *producers.entry((producer.language.name(), producer.version)).or_default() += 1;
    }
    let values = producers
        .into_iter()
        .map(|((language, version), count)| (of_client(language, version), f64::from(count)));
    metrics.gauges("rocketmq_producer_connections", "Connected producers", values);
}

fn of_client(language: &str, version: i32) -> Labels {
    let version = version_name(version).to_lowercase();
    vec![("language", language.to_lowercase()), ("version", version)]
}

fn storage(broker: &Broker, metrics: &mut Metrics) {
    let (store, config) = (&broker.store, broker.config());
    let mut gauge = |name, help, value| metrics.gauge(name, help, value);
    let permission = "Permission of the broker: 4 read, 2 write, 6 both";
    gauge("rocketmq_broker_permission", permission, f64::from(config.broker_permission));
    gauge("rocketmq_topic_number", "Topics", broker.topics.snapshot().entries.len() as f64);
    let groups = broker.groups.snapshot().entries.len();
    gauge("rocketmq_consumer_group_number", "Consumer groups", groups as f64);
    if let Ok(space) = store.commit_log_space() {
        let help = "Used bytes of the disk with the commit log";
        gauge("rocketmq_storage_size_bytes", help, space.used as f64);
        let help = "Bytes of this disk that the broker can still use";
        gauge("rmq_storage_available_bytes", help, space.available as f64);
    }
    let unflushed = store.max_physical_offset().since(store.flushed_to()).max(0);
    let help = "Bytes of the commit log that are not flushed to disk yet";
    gauge("rocketmq_storage_flush_behind_bytes", help, unflushed as f64);
    let help = "Bytes of the commit log that consumers cannot see yet";
    gauge("rocketmq_storage_dispatch_behind_bytes", help, store.dispatch_behind_bytes() as f64);
    let age = store.earliest_store_time().map_or(0, |time| store.now().since(time).max(0));
    let help = "Age in ms of the oldest message";
    gauge("rocketmq_storage_message_reserve_time", help, age as f64);
    let help = "Messages that wait for their delivery time";
    gauge("rocketmq_timing_messages", help, broker.timers.waiting() as f64);
    let slaves = broker.acknowledged.connected();
    gauge("rmq_connected_slaves", "Slaves that replicate this broker", slaves as f64);
    if slaves > 0 {
        let behind = store.max_physical_offset().since(broker.acknowledged.furthest()).max(0);
        let help = "Bytes of the commit log that no slave has yet";
        gauge("rmq_replication_behind_bytes", help, behind as f64);
    }
}
