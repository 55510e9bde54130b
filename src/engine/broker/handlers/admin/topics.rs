//! Handles the requests about topics. Request code 17 creates or changes a topic, 18 and 51134 several
//! topics, 215 deletes a topic, and 5002 several. 21 lists all topics, 305 lists the system topics, and
//! 351 returns the settings of one topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::policies::checks::{check_changes, check_deletion};
use super::{check_list_len, check_master, check_queues, not_saved};
use crate::Broker;
use crate::handlers::failover::settings::{confirm, share};
use crate::operations::caller::Caller;
use crate::operations::presence;
use crate::operations::{lifecycle, light};
use crate::state::catalog::Topics;
use crate::state::catalog::settings::{Settings, Snapshot};
use crate::state::catalog::topic_ages::TopicsWithAges;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::lite_settings::{EXPIRATION, LITE, check_expiration};
use rmq_protocol::bodies::five::static_topic::Mapping;
use rmq_protocol::bodies::growing::{AddedTopic, AddedTopics};
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::bodies::policy::{OwnerKind, is_policy};
use rmq_protocol::bodies::topic_config::{
    MESSAGE_TYPE, TopicConfig, TopicConfigList, TopicConfigTable, TopicFilterType, TopicType,
};
use rmq_protocol::frame::{Frame, MAX_FRAME_LEN, Response};
use rmq_protocol::headers::rmq_only::WITH_AGES;
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::light::{check_plain_name, has_light_queues, is_light_queue};
use rmq_protocol::names::TopicName;
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::{NO_REMARK, ResponseCode};
use rmq_remoting::connection::Connection;

/// Ends the names of the topics in which RocketMQ Streams regroups messages by key.
const SHUFFLE_SUFFIX: &str = "-shuffleTopic";
/// Bytes of a frame that a body with the ages of topics leaves free.
const HEADER_RESERVE: usize = 1024;

/// UPDATE_AND_CREATE_TOPIC (17). Responds after the name servers know the topic.
pub fn update(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: UpdateTopicHeader = request.header()?;
    let filter = header.topic_filter_type.as_deref().unwrap_or_default();
    let Some(topic_filter_type) = TopicFilterType::from_name(filter) else {
        let remark = format!("topicFilterType = [{filter}] value invalid");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    };
    check_master(broker)?;

    let topic = TopicConfig {
        topic_name: header.topic,
        read_queue_nums: header.read_queue_nums,
        write_queue_nums: header.write_queue_nums,
        perm: header.perm,
        topic_filter_type,
        topic_sys_flag: header.topic_sys_flag.unwrap_or_default(),
        // The header's `order` is ignored, as by Apache 4.9: the flag comes from the name server.
        order: false,
        attributes: BTreeMap::new(),
    };
    let changes = header.attributes.as_deref().unwrap_or_default().split(',');
    let topic = checked(broker, &Caller::of(&broker.acl, connection, request), topic, changes)?;

    tracing::info!(topic = %topic.topic_name, from = %connection.peer(), "topic created or changed");
    put(broker, vec![(topic.topic_name.clone(), topic)])?;
    // Apache responds with this initial remark, because it never sets another one.
    Ok(Response::refuse(ResponseCode::Success, NO_REMARK))
}

/// UPDATE_AND_CREATE_STATIC_TOPIC (513). RocketMQ Streams asks for its shuffle topics in this way, and
/// also works with ordinary ones. All other static topics are refused.
pub(crate) fn update_static(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let is_for_streams =
        request.fields().get("topic")?.is_some_and(|topic| topic.ends_with(SHUFFLE_SUFFIX));
    let has_moved_queue =
        |mapping: Mapping| mapping.hosted_queues.values().any(|segments| segments.len() > 1);
    if !is_for_streams || has_moved_queue(Mapping::decode(request.body())?) {
        let remark = "rmq has no static topics; use an ordinary topic";
        return Err(Response::refuse(ResponseCode::RequestCodeNotSupported, remark));
    }
    update(broker, connection, request)
}

/// UPDATE_AND_CREATE_TOPIC_LIST (18). Changes all topics or none.
pub(crate) fn update_all(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let requested = TopicConfigList::decode(request.body())?.topic_config_list;
    check_list_len(requested.len())?;
    let mut topics = Vec::with_capacity(requested.len());

    for topic in requested {
        // The body has the attributes as a map. `checked` takes them as `+name=value` or `-name`.
        let change = |(name, value): (&String, &String)| {
            if name.starts_with('-') {
                name.clone()
            } else {
                format!("+{}={value}", name.trim_start_matches('+'))
            }
        };
        let changes: Vec<String> = topic.attributes.iter().map(change).collect();
        let topic = checked(
            broker,
            &Caller::of(&broker.acl, connection, request),
            topic,
            changes.iter().map(String::as_str),
        )?;
        topics.push((topic.topic_name.clone(), topic));
    }

    tracing::info!(topics = topics.len(), from = %connection.peer(), "topics created or changed");
    put(broker, topics).map(|()| Response::success())
}

/// ADD_TOPICS (51134). The consumer groups get their offsets first, so that a crash cannot leave a
/// topic without them.
pub(crate) fn add_with_readers(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let AddedTopics { topics: requested, readers, modes, ends_join } =
        Body::decode(request.body())?;
    check_list_len(requested.len().max(readers.len()))?;

    let caller = Caller::of(&broker.acl, connection, request);
    let mut topics = BTreeMap::new();
    for AddedTopic { settings, changes } in requested {
        let topic = checked(broker, &caller, settings, changes.split(','))?;
        topics.insert(topic.topic_name.clone(), topic);
    }

    let queues_of = |name: &TopicName| match topics.get(name) {
        Some(new) => new.read_queue_nums,
        None => broker.topics.get(name).map_or(0, |old| old.read_queue_nums),
    };
    lifecycle::new_queues::begin_readers(broker, &readers, &queues_of);
    confirm(broker)?;

    tracing::info!(topics = topics.len(), from = %connection.peer(), "topics created or changed");
    let changed = store(broker, topics.into_iter().collect())?;
    // `modes` says how the groups read these topics on other masters, for example by broadcast.
    presence::adopt_modes(broker, &modes);
    // A broker that joins its cluster has all settings of the cluster after this request.
    if ends_join {
        broker.topics.set_joining(false);
    }
    confirm(broker)?;
    // Waits for the name servers, so that the topics have routes when the response arrives.
    broker.announcer().announce(&changed, Duration::MAX);
    Ok(Response::success())
}

fn put(broker: &Arc<Broker>, topics: Vec<(TopicName, TopicConfig)>) -> Result<(), Response> {
    let queues_of =
        |name: &str| broker.topics.get(name).map_or(0, |old| old.read_queue_nums.max(0));
    let added = topics
        .iter()
        .map(|(name, new)| (name.clone(), queues_of(name)..new.read_queue_nums))
        .collect();

    let changed = store(broker, topics)?;
    lifecycle::new_queues::begin(broker, added);
    confirm(broker)?;
    broker.announcer().announce(&changed, Duration::MAX);
    Ok(())
}

/// Saves the settings of `topics`, and returns them with the new version of the table.
fn store(
    broker: &Broker,
    topics: Vec<(TopicName, TopicConfig)>,
) -> Result<Snapshot<TopicConfig>, Response> {
    lifecycle::removals::make_room_for(
        broker,
        &Vec::from_iter(topics.iter().map(|(name, _)| name)),
    )?;
    let mut folders = broker.topics.folders();
    if let Some(folders) = &mut folders {
        let claimed = topics.iter().try_for_each(|(name, _)| folders.claim(name));
        claimed.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
    }

    let has_parent = topics.iter().any(|(_, topic)| topic.is_lite());
    let mut created = Vec::from_iter(topics.iter().map(|(name, _)| name.clone()));
    created.retain(|name| broker.topics.get(name).is_none());
    let changed = broker.topics.table().try_put(topics).map_err(not_saved)?;
    broker.topics.ages.record(created.iter(), true);
    drop(folders);

    if has_parent {
        light::index::keep_and_wait(broker);
    }
    Ok(changed)
}

/// Checks the settings in a request. The result has the current attributes with `changes`.
fn checked<'c>(
    broker: &Broker,
    caller: &Caller,
    topic: TopicConfig,
    changes: impl Iterator<Item = &'c str>,
) -> Result<TopicConfig, Response> {
    check_name(&broker.topics, &topic.topic_name)?;
    check_queues("readQueueNums", topic.read_queue_nums)?;
    check_queues("writeQueueNums", topic.write_queue_nums)?;

    let before = broker
        .topics
        .get(&topic.topic_name)
        .map(|before| before.attributes.clone())
        .unwrap_or_default();
    let mut attributes = before.clone();
    for change in changes.map(str::trim).filter(|change| !change.is_empty()) {
        change_attribute(&mut attributes, change)
            .map_err(|remark| Response::refuse(ResponseCode::SystemError, remark))?;
    }

    // Checks the changed attributes that are policies, such as the retention.
    check_changes(broker, caller, OwnerKind::Topic, &before, &attributes)?;
    let topic = TopicConfig { attributes, ..topic };
    if topic.is_lite() && !has_light_queues(&topic.topic_name) {
        let remark = format!("{} cannot be a parent of lite topics", topic.topic_name);
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(topic)
}

/// Applies a change such as `+message.type=FIFO` or `-reserve.time`.
fn change_attribute(attributes: &mut BTreeMap<String, String>, change: &str) -> Result<(), String> {
    if let Some(name) = change.strip_prefix('-')
        && ([MESSAGE_TYPE, EXPIRATION].contains(&name)
            || is_policy(name)
            || attributes.contains_key(name))
    {
        attributes.remove(name);
        return Ok(());
    }

    let unsupported = |name| {
        format!("the attribute {name:?} is not supported, only {MESSAGE_TYPE} and {EXPIRATION}")
    };
    let Some((name, value)) = change.strip_prefix('+').and_then(|set| set.split_once('=')) else {
        return Err(match change.strip_prefix('-') {
            Some(name) => unsupported(name),
            None => format!("the attribute must be +name=value or -name: {change}"),
        });
    };

    // The caller checks the values of policies. An attribute that keeps its value is always
    // accepted.
    match (name, value) {
        _ if is_policy(name) || attributes.get(name).is_some_and(|known| known == value) => {}
        (MESSAGE_TYPE, _) if TopicType::from_name(value).is_some() => {}
        (MESSAGE_TYPE, LITE) => {}
        (EXPIRATION, _) => check_expiration(value)?,
        // Every topic without a type behaves like this.
        (MESSAGE_TYPE, "MIXED" | "UNSPECIFIED")
        | ("queue.type", "SimpleCQ")
        | ("cleanup.policy", "DELETE") => {}
        (MESSAGE_TYPE, _) => {
            let known = "NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE or MIXED";
            return Err(format!("{MESSAGE_TYPE} must be {known}, found {value:?}"));
        }
        _ => return Err(unsupported(name)),
    }

    attributes.insert(name.to_owned(), value.to_owned());
    Ok(())
}

/// DELETE_TOPIC_IN_BROKER (215).
pub fn delete(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let TopicHeader { topic } = request.header()?;
    check_master(broker)?;
    if is_light_queue(&topic) {
        light::read::settings(broker, &topic)?;
        check_plain_name(&topic)
            .map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
    } else {
        check_name(&broker.topics, &topic)?;
    }

    check_removal(broker, &Caller::of(&broker.acl, connection, request), &topic)?;
    remove(broker, connection, &[topic]).map(|()| Response::success())
}

/// DELETE_TOPIC_IN_BROKER_LIST (5002). A list with an invalid name is refused.
pub(crate) fn delete_all(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let topics = TopicList::decode(request.body())?.topic_list;
    check_list_len(topics.len())?;
    if topics.is_empty() {
        return Err(Response::refuse(ResponseCode::INVALID_PARAMETER, "the list names no topic"));
    }
    let checked = topics.iter().try_for_each(|topic| check_name(&broker.topics, topic));
    checked.map_err(|refusal| Response { code: ResponseCode::INVALID_PARAMETER, ..refusal })?;

    let caller = Caller::of(&broker.acl, connection, request);
    topics.iter().try_for_each(|topic| check_removal(broker, &caller, topic))?;
    remove(broker, connection, &topics)?;
    Ok(Response::success())
}

fn check_removal(broker: &Broker, caller: &Caller, topic: &str) -> Result<(), Response> {
    let Some(settings) = broker.topics.get(topic) else { return Ok(()) };
    check_deletion(caller, &OwnerKind::Topic.named(topic), &settings.attributes)
}

/// Deletes `topics` with their offsets and their messages. In a failover group, waits until a
/// majority has the deletion.
fn remove(broker: &Broker, connection: &Connection, topics: &[TopicName]) -> Result<(), Response> {
    let names = Vec::from_iter(topics.iter().map(TopicName::as_str));
    for topic in topics {
        tracing::info!(%topic, from = %connection.peer(), "topic deleted");
    }
    broker.topics.remove_all(&names);
    confirm(broker)?;

    let deleted = lifecycle::deletions::delete(broker, topics);
    share(broker, |changed| changed.topics.extend(topics.iter().map(ToString::to_string)))?;
    deleted
}

/// Refuses to create or delete topics with reserved or invalid names.
pub(super) fn check_name(topics: &Topics, topic: &str) -> Result<(), Response> {
    let checked = topics.system().check(topic);
    checked.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))
}

/// GET_ALL_TOPIC_CONFIG (21).
pub fn all(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Response {
    let table = TopicConfig::to_file(&broker.topics.snapshot());
    let wants_ages = matches!(request.fields().get(WITH_AGES), Ok(Some(_)));
    let body = if wants_ages { encode_for_slave(broker, table) } else { table.encode() };
    Response::with_body(body).and_fields(FieldList::default())
}

/// Adds the ages and the deletions of topics, unless they do not fit into the frame.
fn encode_for_slave(broker: &Broker, table: TopicConfigTable) -> Vec<u8> {
    let TopicConfigTable { data_version, topic_config_table } = table;
    let topic_ages = broker.topics.ages.for_copy(topic_config_table.keys());
    let deleted_topics = broker.store.removed_topics().into_iter().collect();
    let all = TopicsWithAges { data_version, topic_config_table, topic_ages, deleted_topics };
    let body = all.encode();
    if body.len() <= MAX_FRAME_LEN - HEADER_RESERVE {
        return body;
    }
    TopicConfigTable { data_version, topic_config_table: all.topic_config_table }.encode()
}

/// GET_TOPIC_CONFIG (351). This request is from RocketMQ 5, whose dashboard sends it to brokers of
/// every version.
pub fn get(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let TopicHeader { topic } = request.header()?;
    let settings = broker.topics.get(&topic).ok_or_else(|| {
        let remark = format!("No topic in this broker. topic: {topic}");
        Response::refuse(ResponseCode::TopicNotExist, remark)
    })?;
    Ok(Response::with_body(settings.encode()))
}

/// GET_SYSTEM_TOPIC_LIST_FROM_BROKER (305).
pub fn system(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    let mut topic_list: Vec<_> = broker.topics.system().names().cloned().collect();
    topic_list.sort();
    Response::with_body(TopicList { broker_addr: None, topic_list }.encode())
}
