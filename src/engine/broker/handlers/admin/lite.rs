//! Handles the requests 200074 to 200079, with which tools inspect lite topics. The size of a response does
//! not grow with the number of lite topics.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use crate::Broker;
use crate::operations::light::plain;
use crate::operations::lite::find::{ReadBudget, find, store_time};
use crate::operations::lite::subscribe::position;
use crate::operations::progress::lag::Lag;
use crate::state::lite::Reading;
use crate::state::lite::backlog::Name;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::lite::{
    LiteBroker, LiteClient, LiteGroup, LiteLag, LiteTopic, ParentTopic, Subscriber,
};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::stats::{QueueProgress, TopicOffset};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::five::LiteHeader;
use rmq_protocol::light::{Digest, LightName, lite_queue};
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::StoreError;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn_and_wait;

/// Maximum number of lite topics in a list.
const MAX_LISTED: usize = 1000;
/// The time of a message that does not exist.
const NEVER: TimestampMs = TimestampMs(-1);

fn invalid(remark: String) -> Response {
    Response::refuse(ResponseCode::INVALID_PARAMETER, remark)
}

fn parent_named(broker: &Broker, name: Option<&TopicName>) -> Result<Arc<TopicConfig>, Response> {
    let name = name.map_or("", TopicName::as_str);
    let missing =
        || Response::refuse(ResponseCode::TopicNotExist, format!("Topic [{name}] not exist."));
    let topic = broker.topics.get(name).ok_or_else(missing)?;
    if topic.is_lite() {
        Ok(topic)
    } else {
        Err(invalid(format!("Topic [{name}] type not match.")))
    }
}

/// The settings of a lite group, and its parent.
fn group_named(
    broker: &Broker,
    name: Option<&GroupName>,
) -> Result<(Arc<SubscriptionGroupConfig>, TopicName), Response> {
    let name = name.map_or("", GroupName::as_str);
    let missing = || {
        Response::refuse(
            ResponseCode::SubscriptionGroupNotExist,
            format!("Group [{name}] not exist."),
        )
    };
    let group = broker.groups.get(name).ok_or_else(missing)?;
    let parent = group
        .lite_parent()
        .ok_or_else(|| invalid(format!("Group [{name}] is not a LITE group.")))?;
    Ok((group.clone(), parent.into()))
}

pub(super) fn groups_of(broker: &Broker, parent: &str) -> Vec<GroupName> {
    let bound = broker.groups.table().select(|group| group.is_bound_to(parent));
    bound.iter().map(|group| group.group_name.clone()).collect()
}

/// GET_BROKER_LITE_INFO (200074).
pub fn broker(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Result<Response, Response> {
    let (_, limit) = broker.config().light_queue_limit();
    let mut info = LiteBroker {
        store_type: "default".to_owned(),
        plain_queues: plain::count(broker)?,
        max_lmq_num: limit as i64,
        current_lmq_num: broker.store.light().count() as i64,
        cq_table_size: broker.store.topics().len() as i64,
        lite_subscription_count: broker.lite.members.lock().subscriptions() as i64,
        ..LiteBroker::default()
    };

    for reading in broker.lite.all() {
        let backlog = reading.backlog();
        info.offset_table_size += backlog.len() as i64;
        info.order_info_count += backlog.delivered_names() as i64;
    }
    for parent in broker.topics.table().select(TopicConfig::is_lite) {
        let name = &parent.topic_name;
        info.topic_meta.insert(name.clone(), parent.lite_expiry_minutes().unwrap_or(-1));
        info.group_meta.insert(name.clone(), groups_of(broker, name));
    }
    info.group_meta.retain(|_, groups| !groups.is_empty());
    Ok(Response::with_body(info.encode()))
}

/// GET_PARENT_TOPIC_INFO (200075).
pub fn parent(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let header: LiteHeader = request.header()?;
    let parent = parent_named(broker, header.topic.as_ref())?;
    let topic = parent.topic_name.clone();
    let index = broker.store.light();
    let info = ParentTopic {
        groups: Some(groups_of(broker, &topic)),
        lite_topic_count: index.count_in(&topic) as i64,
        lmq_num: index.count() as i64,
        ttl: parent.lite_expiry_minutes().unwrap_or(-1),
        topic,
    };
    Ok(Response::with_body(info.encode()))
}

/// GET_LITE_TOPIC_INFO (200076): the offsets and the subscribers of one lite topic.
pub fn topic(
    broker: &Arc<Broker>,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: LiteHeader = request.header()?;
    let parent_topic = parent_named(broker, header.parent_topic.as_ref())?.topic_name.clone();
    let lite_topic = header.lite_topic.unwrap_or_default();
    let name = LightName::lite(&parent_topic, &lite_topic);

    let mut topic_offset = TopicOffset::default();
    if let Some(queue) = broker.store.light().current_queue(name)? {
        topic_offset = TopicOffset {
            min_offset: queue.first(|_| true)?.map_or(queue.head.end, |first| first.offset),
            max_offset: queue.head.end,
            last_update_timestamp: queue.head.last_stored,
        };
    }

    let mut subscriber = Vec::new();
    for (group, members) in broker.lite.members.lock().groups() {
        let clients = members.subscribers(name.digest).map(|member| member.client.id.clone());
        subscriber.extend(clients.map(|client_id| Subscriber { client_id, group: group.clone() }));
    }

    // `sharding_to_broker` says whether new messages of this lite topic are placed on this broker.
    // Without a route, they are.
    let route = route_of(broker.clone(), parent_topic.clone())?;
    let chosen = route.and_then(|route| Some(route.queue_for(&lite_topic)?.0));
    let sharding_to_broker = chosen.is_none_or(|chosen| *chosen == *broker.config().broker_name);
    let info = LiteTopic { lite_topic, parent_topic, sharding_to_broker, subscriber, topic_offset };
    Ok(Response::with_body(info.encode()))
}

/// The route of `topic`, if it has one. Blocks.
fn route_of(
    broker: Arc<Broker>,
    topic: TopicName,
) -> Result<Option<Arc<TopicRouteData>>, Response> {
    let refuse = |remark| Response::refuse(ResponseCode::ServiceNotAvailable, remark);
    match spawn_and_wait(async move { broker.announcer().certain_route(&topic).await }) {
        Some(Ok(route)) => Ok(route),
        Some(Err(_)) => Err(refuse("no name server answers, so the route of the topic is unknown")),
        None => Err(refuse("the broker is stopping")),
    }
}

/// GET_LITE_CLIENT_INFO (200077): the lite topics to which one client subscribes. For a client that
/// is no member of the group, the count and the times are -1.
pub fn client(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let header: LiteHeader = request.header()?;
    let parent_topic = parent_named(broker, header.parent_topic.as_ref())?.topic_name.clone();
    let (group, bound) = group_named(broker, header.group.as_ref())?;
    let group = group.group_name.clone();
    let client_id = header.client_id.unwrap_or_default();
    if bound != parent_topic {
        return Err(invalid(format!("Subscription [{group}]-[{parent_topic}] not match.")));
    }

    let limit =
        header.max_count.and_then(|count| usize::try_from(count).ok()).unwrap_or(MAX_LISTED);
    let mut info = LiteClient {
        last_access_time: NEVER,
        last_consume_time: NEVER,
        lite_topic_count: -1,
        lite_topic_set: None,
        client_id,
        group,
        parent_topic,
    };

    let mut all = broker.lite.members.lock();
    let mut members = all.get(&info.group).into_iter().flat_map(|members| members.members());
    if let Some(member) = members.find(|member| member.client.id == info.client_id) {
        let names = member.names.values().take(limit);
        info.lite_topic_set =
            Some(names.map(|name| lite_queue(&info.parent_topic, name)).collect());
        info.lite_topic_count = member.names.len() as i64;
        info.last_access_time = member.last_access;
        info.last_consume_time = member.last_consume;
    }
    Ok(Response::with_body(info.encode()))
}

/// GET_LITE_GROUP_INFO (200078): the lag of a group, or its position in one name.
pub fn group(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let header: LiteHeader = request.header()?;
    let (group, parent_topic) = group_named(broker, header.group.as_ref())?;
    let mut info = LiteGroup {
        group: group.group_name.clone(),
        parent_topic,
        lite_topic: header.lite_topic.filter(|name| !name.is_empty()),
        earliest_unconsumed_timestamp: NEVER,
        ..LiteGroup::default()
    };

    let limit = header.top.and_then(|top| usize::try_from(top).ok()).unwrap_or(0).min(MAX_LISTED);
    match (broker.lite.get(&info.parent_topic, &info.group), info.lite_topic.clone()) {
        (Some(reading), Some(name)) => add_position(broker, &reading, &name, &mut info)?,
        (Some(reading), None) => add_lags(broker, &reading, limit, &mut info)?,
        // The group has not started consuming, so its lag comes from the queues of the parent.
        (None, None) => {
            for queue in broker.store.queue_ids(&info.parent_topic) {
                info.total_lag_count +=
                    Lag::of(broker, (&info.group, &info.parent_topic, queue)).messages;
            }
        }
        (None, Some(_)) => {}
    }
    Ok(Response::with_body(info.encode()))
}

/// Adds the position and the lag of a group in the lite topic `name` to `info`. The lag is -1 if
/// the lite topic has no queue.
fn add_position(
    broker: &Broker,
    reading: &Reading,
    name: &str,
    info: &mut LiteGroup,
) -> Result<(), StoreError> {
    let light = LightName::lite(&reading.parent, name);
    let Some(queue) = broker.store.light().current_queue(light)? else {
        info.total_lag_count = -1;
        return Ok(());
    };

    let unfinished = reading.backlog().name(light.digest);
    let consumer_offset = position(&queue, unfinished)?;
    let time_of = |offset| match queue.first(|message| message.offset >= offset)? {
        Some(message) if message.offset == offset => store_time(broker, message),
        _ => Ok(None),
    };

    info.lite_topic_offset_wrapper = Some(QueueProgress {
        broker_offset: queue.head.end,
        consumer_offset,
        last_timestamp: time_of(consumer_offset.plus(-1))?.unwrap_or_default(),
        ..QueueProgress::default()
    });
    info.total_lag_count = queue.head.end.since(consumer_offset);
    info.earliest_unconsumed_timestamp = time_of(consumer_offset)?.unwrap_or(NEVER);
    Ok(())
}

fn add_lags(
    broker: &Broker,
    reading: &Reading,
    limit: usize,
    info: &mut LiteGroup,
) -> Result<(), StoreError> {
    let backlog = reading.backlog();
    info.total_lag_count = backlog.names_after(None).map(|(_, name)| i64::from(name.count)).sum();
    let longest = lowest(backlog.names_after(None), limit, |name| Reverse(name.count));
    let oldest = lowest(backlog.names_after(None), limit.max(1), |name| name.from);
    drop(backlog);

    let lags = |names: Vec<Digest>| -> Result<Vec<LiteLag>, StoreError> {
        names.into_iter().filter_map(|digest| lag_of(broker, reading, digest).transpose()).collect()
    };
    info.lag_count_top_k = lags(longest)?;
    info.lag_timestamp_top_k = lags(oldest)?;
    if let Some(oldest) = info.lag_timestamp_top_k.first() {
        info.earliest_unconsumed_timestamp = oldest.earliest_unconsumed_timestamp;
    }
    info.lag_timestamp_top_k.truncate(limit);
    Ok(())
}

/// The `limit` names with the lowest keys, in order.
fn lowest<K: Ord>(
    names: impl Iterator<Item = (Digest, Name)>,
    limit: usize,
    key: fn(&Name) -> K,
) -> Vec<Digest> {
    let mut kept = BinaryHeap::new();
    for (digest, name) in names {
        kept.push((key(&name), digest));
        if kept.len() > limit {
            kept.pop();
        }
    }
    let mut kept = kept.into_vec();
    kept.sort();
    kept.into_iter().map(|(_, digest)| digest).collect()
}

/// The lag in one lite topic. The index has only the digest of its name, so the name is read from a message.
fn lag_of(
    broker: &Broker,
    reading: &Reading,
    digest: Digest,
) -> Result<Option<LiteLag>, StoreError> {
    let Some(name) = reading.backlog().name(digest) else { return Ok(None) };
    let found =
        find(broker, LightName { parent: &reading.parent, digest }, &name, ReadBudget::ONE)?;
    let record = found.messages.first().and_then(|first| Record::decode(&first.record).ok());
    Ok(record.map(|record| LiteLag {
        earliest_unconsumed_timestamp: record.store_timestamp,
        lag_count: (name.count - found.gone.count).into(),
        lite_topic: property_value(record.properties, property::LITE_TOPIC)
            .unwrap_or_default()
            .to_owned(),
    }))
}

/// TRIGGER_LITE_DISPATCH (200079): makes the members of a group check all their lite topics for messages.
pub fn dispatch(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: LiteHeader = request.header()?;
    let (group, _) = group_named(broker, header.group.as_ref())?;
    broker.lite.offer_all(&group.group_name);
    Ok(Response::success())
}
