//! Handles further requests about the progress of consumer groups (request codes 43, 303, 308, 314
//! and 317). The most common requests about progress are in `stats.rs`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::stats::{MAX_ROWS, consume_stats, is_from_rmq, light_stats, queues_of, too_many_rows};
use crate::Broker;
use crate::handlers::offsets::check_room;
use crate::handlers::peers::{queue_ends, report};
use crate::handlers::pull::query::await_dispatch;
use crate::operations::lifecycle;
use crate::operations::progress::lag::LightLag;
use crate::operations::progress::{begun_topics, consumed_topics, lite_bindings};
use crate::state::catalog::offsets::Offsets;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::CorrectionOffsetBody;
use rmq_protocol::bodies::groups::time_span::{ConsumeTimeSpanBody, QueueTimeSpan};
use rmq_protocol::bodies::stats::ConsumeStatsList;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::groups::{
    CloneGroupOffsetHeader, GetBrokerConsumeStatsHeader, QueryConsumeTimeSpanHeader,
    QueryCorrectionOffsetHeader,
};
use rmq_protocol::names::{GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::Store;
use rmq_util::clock::TimestampMs;

/// Value for an unknown time.
const NO_TIME: TimestampMs = TimestampMs(-1);

/// QUERY_CONSUME_TIME_SPAN (303): for each queue, the store times of the first message, the last
/// message and the last consumed message, and the delay of the group in ms.
pub fn time_span(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let QueryConsumeTimeSpanHeader { topic, group } = request.header()?;
    let Some(settings) = broker.topics.get(&topic) else {
        let remark = format!("topic[{topic}] not exist");
        return Err(Response::refuse(ResponseCode::TopicNotExist, remark));
    };
    let queues = queues_of(&broker.config(), &topic, settings.write_queue_nums);
    let spans = queues.map(|queue| span(&broker.store, &broker.offsets, queue, &group));
    Ok(Response::with_body(ConsumeTimeSpanBody { consume_time_span_set: spans.collect() }.encode()))
}

fn span(store: &Store, offsets: &Offsets, queue: MessageQueue, group: &GroupName) -> QueueTimeSpan {
    let topic = &queue.topic;
    let id = queue.queue_id;
    let time = |at: QueueOffset| store.store_time_at(topic, id, at).unwrap_or(NO_TIME);
    let end = store.max_offset(topic, id);
    let first = store.earliest_store_time_of(topic, id).unwrap_or(NO_TIME);
    let next = offsets.get(group, topic, id).unwrap_or(QueueOffset(-1));
    let consumed = if next.0 > 0 { time(next.plus(-1)) } else { first };
    let behind = if next < end { TimestampMs::now().since(time(next)) } else { 0 };
    let times = [first, time(end.plus(-1)), consumed];
    QueueTimeSpan::new(queue, times, behind)
}

/// GET_BROKER_CONSUME_STATS (317): progress of all consumer groups.
pub fn all_groups(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let GetBrokerConsumeStatsHeader { is_order } = request.header()?;
    await_dispatch(&broker.store);
    if is_from_rmq(request) {
        let pairs = consumed_topics(broker);
        return Ok(Response::with_body(stats_of_all_groups(broker, pairs, is_order)?.encode()));
    }

    let mut pairs = begun_topics(broker);
    pairs.extend(lite_bindings(&broker.groups));
    let all = stats_of_all_groups(broker, pairs, is_order)?;

    let broker_addr = broker.config().broker_address();
    let mut list = ConsumeStatsList { broker_addr, ..ConsumeStatsList::default() };
    for (group, topics) in all.consume_stats_list.into_iter().flatten() {
        let mut by_topic = Vec::new();
        for stats in topics {
            let stats = stats.for_rocketmq_4();
            list.total_diff = list.total_diff.saturating_add(stats.total_diff());
            by_topic.push(stats);
        }
        list.consume_stats_list.push([(group, by_topic)].into_iter().collect());
    }
    Ok(Response::with_body(list.encode()))
}

/// Progress of all groups in the topics that `pairs` names for them, and in their light queues.
fn stats_of_all_groups(
    broker: &Broker,
    pairs: Vec<(TopicName, GroupName)>,
    only_ordered: bool,
) -> Result<ConsumeStatsList, Response> {
    let mut groups: Vec<GroupName> = broker.groups.snapshot().entries.into_keys().collect();
    groups.sort();
    let mut topics = HashMap::<GroupName, BTreeSet<TopicName>>::new();
    for (topic, group) in pairs {
        if broker.topics.get(&topic).is_some_and(|topic| topic.order || !only_ordered) {
            topics.entry(group).or_default().insert(topic);
        }
    }

    let light_lags =
        LightLag::of_groups(broker, &|group| !only_ordered && broker.groups.get(group).is_some())?;

    let mut all = ConsumeStatsList::default();
    let mut rows = 0;
    for group in groups {
        let consumed = topics.remove(&group).unwrap_or_default();
        let in_topics = consumed.into_iter().map(|topic| consume_stats(broker, &group, &[topic]));
        let in_light_queues = light_lags.get(&group).map(|lag| light_stats(broker, &group, lag));
        let mut by_topic = Vec::new();
        for stats in in_topics.chain(in_light_queues) {
            let stats = stats?;
            rows += stats.offset_table.len();
            if rows > MAX_ROWS {
                return Err(too_many_rows());
            }
            if !stats.offset_table.is_empty() {
                by_topic.push(stats);
            }
        }
        all.consume_stats_list.push([(group, by_topic)].into_iter().collect());
    }
    Ok(all)
}

/// CLONE_GROUP_OFFSET (314): copies the offsets of a group to another group.
pub fn clone_offsets(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: CloneGroupOffsetHeader = request.header()?;
    let topics = match header.topic {
        Some(topic) if !topic.trim().is_empty() => vec![topic],
        _ => broker.offsets.topics_of(&header.src_group),
    };

    // While the source group is online, only the topics that it subscribes to are copied, unless
    // the request has `offline`.
    let subscribed =
        broker.consumers.topics_of(&header.src_group).filter(|topics| !topics.is_empty());
    for topic in topics.iter().filter(|topic| broker.topics.get(topic).is_some()) {
        let is_unsubscribed = subscribed.as_ref().is_some_and(|topics| !topics.contains(topic));
        if is_unsubscribed && !header.offline {
            continue;
        }
        for (queue, offset) in broker.offsets.of_group(&header.src_group, topic) {
            let place = (&*header.dest_group, &**topic, queue);
            check_room(broker, place)?;
            lifecycle::move_group(broker, place, offset, None);
        }
    }

    lifecycle::confirm_moves(broker, &header.dest_group, &topics)?;
    Ok(Response::success())
}

/// QUERY_CORRECTION_OFFSET (308): for each queue, the lowest offset of all groups except
/// `filterGroups`. If the offset of the group to compare with is even lower, the result is the
/// largest 64-bit integer instead.
pub fn correction(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: QueryCorrectionOffsetHeader = request.header()?;
    let excluded: BTreeSet<&str> =
        header.filter_groups.as_deref().unwrap_or_default().split(',').collect();
    let mut least: BTreeMap<QueueId, QueueOffset> = BTreeMap::new();
    for group in broker.offsets.groups_of(&header.topic) {
        if excluded.contains(&*group) {
            continue;
        }
        for (queue, offset) in broker.offsets.of_group(&group, &header.topic) {
            if offset >= broker.store.min_offset(&header.topic, queue) {
                least
                    .entry(queue)
                    .and_modify(|least| *least = offset.min(*least))
                    .or_insert(offset);
            }
        }
    }

    for (queue, offset) in broker.offsets.of_group(&header.compare_group, &header.topic) {
        if let Some(least) = least.get_mut(&queue).filter(|least| **least > offset) {
            *least = QueueOffset(i64::MAX);
        }
    }
    Ok(Response::with_body(CorrectionOffsetBody { correction_offsets: least }.encode()))
}

/// GET_ALL_CONSUMER_OFFSET (43).
pub fn all_offsets(broker: &Broker, connection: &Arc<Connection>, request: &Frame) -> Response {
    if !request.body().is_empty() {
        return report::handle(broker, connection, request).into();
    }
    let from = request.fields().get(queue_ends::FIELD).ok().flatten();
    Response::with_body(match from.and_then(|from| from.parse().ok()) {
        Some(from) => queue_ends::Page::of(&broker.store, from).encode(),
        None => broker.offsets.to_response_body(),
    })
}
