//! Handles the requests for statistics. Request code 202 returns the offsets of a topic, 208 the
//! progress of a consumer group, 300 the consumer groups of a topic, and 315 the values of a
//! counter.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::handlers::pull::query::await_dispatch;
use crate::operations::light::read::OpenQueue;
use crate::operations::progress::kinds::{GroupProgress, Kind};
use crate::operations::progress::lag::{Lag, LightLag};
use crate::operations::progress::retry_topic_without_offset;
use crate::state::catalog::light_offsets::Reader;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::reports::FIELDS_OF_5;
use rmq_protocol::bodies::lists::GroupList;
use rmq_protocol::bodies::stats::{ConsumeStats, QueueProgress, TopicOffset, TopicStatsTable};
use rmq_protocol::frame::{Frame, MAX_FRAME_LEN, Response};
use rmq_protocol::headers::admin::ViewBrokerStatsHeader;
use rmq_protocol::headers::groups::GetConsumeStatsHeader;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::VERSION_5;
use rmq_remoting::connection::Connection;
use rmq_store::Store;
use rmq_util::clock::TimestampMs;

/// Maximum number of queues in one response. Each queue takes more than 64 bytes, so more would not fit into
/// a frame.
pub(super) const MAX_ROWS: usize = MAX_FRAME_LEN / 64;

/// GET_TOPIC_STATS_INFO (202): the offsets and the last store time of each write queue. Tools of
/// RocketMQ 5 and of rmq also get the rate of sends.
pub fn topic(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let TopicHeader { topic } = request.header()?;
    if is_light_queue(&topic) {
        return of_light_queue(broker, &topic);
    }
    let Some(settings) = broker.topics.get(&topic) else {
        let remark = format!("topic[{topic}] not exist");
        return Err(Response::refuse(ResponseCode::TopicNotExist, remark));
    };

    await_dispatch(&broker.store);
    // RocketMQ 4 leaves out the queues that are only readable.
    let readable = if reads_fields_of_5(request) { settings.read_queue_nums } else { 0 };
    let queues = queues_of(&broker.config(), &topic, settings.write_queue_nums.max(readable));
    let offset_table = queues.map(|queue| {
        let min_offset = broker.store.min_offset(&topic, queue.queue_id).max(QueueOffset(0));
        let max_offset = broker.store.max_offset(&topic, queue.queue_id).max(QueueOffset(0));
        let last_update_timestamp = last_store_time(&broker.store, &queue, max_offset);
        (queue, TopicOffset { last_update_timestamp, max_offset, min_offset })
    });
    let offset_table = offset_table.collect();

    if !reads_fields_of_5(request) {
        return Ok(Response::with_body(
            TopicStatsTable { offset_table, topic_put_tps: None }.encode(),
        ));
    }
    let puts =
        broker.stats.statistics(&broker.config().broker_cluster_name, "TOPIC_PUT_NUMS", &topic);
    let topic_put_tps = Some(puts.map_or(0.0, |puts| puts.stats_minute.tps));
    Ok(Response::with_body(TopicStatsTable { offset_table, topic_put_tps }.encode()))
}

fn of_light_queue(broker: &Broker, name: &TopicName) -> Result<Response, Response> {
    await_dispatch(&broker.store);
    let queue = OpenQueue::open(broker, name)?;
    let offsets = TopicOffset {
        last_update_timestamp: queue.head().map(|head| head.last_stored).unwrap_or_default(),
        max_offset: queue.end(),
        min_offset: queue.start()?,
    };
    let offset_table = queues_of(&broker.config(), name, 1).map(|queue| (queue, offsets)).collect();
    Ok(Response::with_body(TopicStatsTable { offset_table, topic_put_tps: None }.encode()))
}

fn progress_with(lag: &Lag, last_timestamp: TimestampMs) -> QueueProgress {
    QueueProgress {
        broker_offset: lag.offsets.end,
        consumer_offset: lag.offsets.start,
        last_timestamp,
        pull_offset: Some(lag.offsets.start),
        finished: Some(lag.finished()),
        unacknowledged: 0,
    }
}

fn progress_in_light_queue(broker: &Broker, reader: Reader<'_>) -> Result<QueueProgress, Response> {
    let queue = OpenQueue::open(broker, reader.queue)?;
    let committed = broker.offsets.light.get(reader).unwrap_or_default();
    let start = queue.start()?;
    let last = if committed > start { queue.store_time(committed.plus(-1))? } else { None };
    Ok(progress_with(&Lag::all(committed.max(start)..queue.end()), last.unwrap_or_default()))
}

/// Progress of `group` in its light queues. One row named `%LMQ%` stands for those that are not listed.
pub(super) fn light_stats(
    broker: &Broker,
    group: &GroupName,
    lag: &LightLag,
) -> Result<ConsumeStats, Response> {
    let mut stats = consume_stats(broker, group, &lag.listed)?;
    if lag.unlisted_messages > 0 {
        let rest = Lag::all(QueueOffset(0)..QueueOffset(lag.unlisted_messages));
        for queue in queues_of(&broker.config(), &LIGHT_QUEUE_PREFIX.into(), 1) {
            stats.offset_table.insert(queue, progress_with(&rest, TimestampMs(0)));
        }
    }
    Ok(stats)
}

/// GET_CONSUME_STATS (208).
pub fn consume(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: GetConsumeStatsHeader = request.header()?;
    let group = header.consumer_group;
    let listed = request.fields().get("topicList")?.filter(|list| !list.trim().is_empty());

    await_dispatch(&broker.store);
    let stats = match (listed, header.topic) {
        (Some(list), _) => {
            let known = list.split(';').filter(|topic| broker.topics.get(topic).is_some());
            let topics = Vec::from_iter(known.map(TopicName::from).collect::<BTreeSet<_>>());
            consume_stats(broker, &group, &topics)?
        }
        (None, Some(topic)) if !topic.trim().is_empty() => consume_stats(broker, &group, &[topic])?,
        _ => stats_in_all_topics(broker, &group)?,
    };

    if is_from_rmq(request) {
        return Ok(Response::with_body(stats.encode()));
    }
    if reads_fields_of_5(request) {
        return Ok(Response::with_body(stats.for_apache_tools().encode()));
    }
    Ok(Response::with_body(stats.for_rocketmq_4().encode()))
}

fn stats_in_all_topics(broker: &Broker, group: &GroupName) -> Result<ConsumeStats, Response> {
    let mut topics = broker.offsets.topics_of(group);
    if !topics.is_empty() {
        topics.extend(retry_topic_without_offset(broker, group));
    }
    if let Some(settings) = broker.groups.get(group)
        && let Some(parent) = settings.lite_parent().map(TopicName::from)
        && !topics.contains(&parent)
    {
        topics.push(parent);
    }
    let mut stats = consume_stats(broker, group, &topics)?;
    if let Some(lag) = LightLag::of_groups(broker, &|name| name == group.as_str())?.get(group) {
        stats.offset_table.extend(light_stats(broker, group, lag)?.offset_table);
    }
    Ok(stats)
}

/// Whether `request` is from a tool of rmq, which reads [`QueueProgress::finished`].
pub(super) fn is_from_rmq(request: &Frame) -> bool {
    matches!(request.fields().get(FIELDS_OF_5), Ok(Some(_)))
}

/// Whether the sender of `request` reads the fields that RocketMQ 5 has added to the response.
pub(super) fn reads_fields_of_5(request: &Frame) -> bool {
    request.version >= VERSION_5 || is_from_rmq(request)
}

/// The refusal of a request whose response would have more than [`MAX_ROWS`] queues.
pub(super) fn too_many_rows() -> Response {
    let remark = format!("the answer would have more than {MAX_ROWS} queues: ask for one topic");
    Response::refuse(ResponseCode::SystemError, remark)
}

/// Progress of `group` in `topics`. Skips topics that no longer exist and, if the group is online,
/// topics that it does not subscribe to. Refuses more than [`MAX_ROWS`] queues. Light queues are
/// exempt from these rules.
pub fn consume_stats(
    broker: &Broker,
    group: &GroupName,
    topics: &[TopicName],
) -> Result<ConsumeStats, Response> {
    let subscribed = broker.consumers.topics_of(group).filter(|topics| !topics.is_empty());
    let mut stats = ConsumeStats::default();
    for topic in topics {
        if is_light_queue(topic) {
            let progress = progress_in_light_queue(broker, Reader { queue: topic, group })?;
            for queue in queues_of(&broker.config(), topic, 1) {
                stats.offset_table.insert(queue, progress);
            }
        }

        let Some(settings) = broker.topics.get(topic) else { continue };
        if subscribed.as_ref().is_some_and(|subscribed| !subscribed.contains(topic)) {
            continue;
        }
        let queues = usize::try_from(settings.read_queue_nums).unwrap_or(0);
        if stats.offset_table.len() + queues > MAX_ROWS {
            return Err(too_many_rows());
        }

        let of_group = GroupProgress::of(broker, group, topic);
        for queue in queues_of(&broker.config(), topic, settings.read_queue_nums) {
            let lag = Lag::of(broker, (group, topic, queue.queue_id));
            let last_timestamp = last_store_time(&broker.store, &queue, lag.offsets.start);
            let mut progress = progress_with(&lag, last_timestamp);
            // A group that acknowledges each message shows its unacknowledged messages as the
            // distance between the two offsets.
            if let Kind::Cursors(_) = of_group.kind {
                let in_flight = of_group.received(queue.queue_id).map_or(0, |own| own.in_flight);
                progress.pull_offset = Some(lag.offsets.start.plus(in_flight as i64));
            }
            stats.offset_table.insert(queue, progress);
        }
        stats.consume_tps += broker.stats.consume_tps(group, topic);
    }
    Ok(stats)
}

/// QUERY_TOPIC_CONSUME_BY_WHO (300): the consumer groups of a topic.
pub fn consumed_by_whom(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let TopicHeader { topic } = request.header()?;
    let group_list = groups_of(broker, &topic).into_iter().collect();
    Ok(Response::with_body(GroupList { group_list }.encode()))
}

/// The groups that subscribe to `topic`, have offsets in it, or are bound to it.
pub(super) fn groups_of(broker: &Broker, topic: &str) -> BTreeSet<GroupName> {
    let mut groups: BTreeSet<GroupName> = broker.consumers.groups_of(topic).into_iter().collect();
    groups.extend(broker.offsets.groups_of(topic));
    if broker.topics.get(topic).is_none_or(|settings| settings.is_lite()) {
        groups.extend(super::lite::groups_of(broker, topic));
    }
    groups
}

/// VIEW_BROKER_STATS_DATA (315).
pub fn statistics(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ViewBrokerStatsHeader { stats_name: name, stats_key: key } = request.header()?;
    let statistics = broker.stats.statistics(&broker.config().broker_cluster_name, &name, &key);
    let statistics = statistics.ok_or_else(|| {
        let remark = format!("The stats <{name}> <{key}> not exist");
        Response::refuse(ResponseCode::SystemError, remark)
    })?;
    Ok(Response::with_body(statistics.encode()))
}

/// The first `count` queues of a topic on this broker.
pub(super) fn queues_of(
    config: &BrokerConfig,
    topic: &TopicName,
    count: i32,
) -> impl Iterator<Item = MessageQueue> + use<> {
    let broker_name = BrokerName::from(config.broker_name.as_str());
    let topic = topic.clone();
    (0..count).map(move |id| MessageQueue {
        broker_name: broker_name.clone(),
        queue_id: QueueId(id),
        topic: topic.clone(),
    })
}

/// Store time of the message before `end`; 0 if it is unknown.
fn last_store_time(store: &Store, queue: &MessageQueue, end: QueueOffset) -> TimestampMs {
    let last = end.plus(-1);
    if last.0 < 0 {
        return TimestampMs::default();
    }
    store.store_time_at(&queue.topic, queue.queue_id, last).unwrap_or_default()
}
