//! Handles the requests about topics. Request code 17 creates or changes a topic, and 215 deletes a
//! topic. 21 lists all topics, 305 lists the system topics, and 351 returns the settings of one
//! topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{check_master, check_queues};
use crate::engine::broker::Broker;
use crate::engine::broker::operations::lifecycle;
use crate::engine::broker::parts::catalog::Topics;
use crate::engine::broker::parts::catalog::settings::Settings;
use crate::engine::broker::peers::group::settings::{confirm, share};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::lists::TopicList;
use crate::engine::protocol::bodies::topic_config::{
    MESSAGE_TYPE, TopicConfig, TopicFilterType, TopicType,
};
use crate::engine::protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use crate::engine::protocol::request::ext::FieldList;
use crate::engine::protocol::request::responses::{NO_REMARK, ResponseCode};
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::util::generics::SortIndirect;

/// UPDATE_AND_CREATE_TOPIC (17). Answers after the name servers know the topic.
pub fn update(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Reply, Reply> {
    let header: UpdateTopicHeader = request.header()?;
    let filter = header.topic_filter_type.as_deref().unwrap_or_default();
    let Some(topic_filter_type) = TopicFilterType::from_name(filter) else {
        let remark = format!("topicFilterType = [{filter}] value invalid");
        return Err(Reply::refuse(ResponseCode::SystemError, remark));
    };
    check_master(broker)?;
    check_name(&broker.topics, &header.topic)?;
    check_queues("readQueueNums", header.read_queue_nums)?;
    check_queues("writeQueueNums", header.write_queue_nums)?;
    let before = broker.topics.get(&header.topic).map(|topic| topic.attributes.clone());
    let attributes = changed_attributes(before.unwrap_or_default(), header.attributes.as_deref())?;
    tracing::info!(topic = %header.topic, from = %connection.peer(), "topic created or changed");
    let topic = TopicConfig {
        topic_name: header.topic,
        read_queue_nums: header.read_queue_nums,
        write_queue_nums: header.write_queue_nums,
        perm: header.perm,
        topic_filter_type,
        topic_sys_flag: header.topic_sys_flag.unwrap_or_default(),
        order: false,
        attributes,
    };
    let changed = broker.topics.put(topic);
    confirm(broker)?;
    broker.announcer().announce(&changed, Duration::MAX);
    // Apache answers with this initial remark, because it never sets another one.
    Ok(Reply::refuse(ResponseCode::Success, NO_REMARK))
}

/// Applies changes such as `+message.type=FIFO,-other` to the attributes of a topic.
fn changed_attributes(
    mut attributes: BTreeMap<String, String>,
    changes: Option<&str>,
) -> Result<BTreeMap<String, String>, Reply> {
    let refuse = |remark: String| Err(Reply::refuse(ResponseCode::SystemError, remark));
    let changes = changes.unwrap_or_default().split(',').map(str::trim);
    for change in changes.filter(|change| !change.is_empty()) {
        let name = change.trim_start_matches(['+', '-']).split('=').next().unwrap_or_default();
        if name != MESSAGE_TYPE {
            return refuse(format!("the attribute {name:?} is not supported, only {MESSAGE_TYPE}"));
        }
        match change.strip_prefix('+').and_then(|change| change.split_once('=')) {
            Some((_, value)) if TopicType::from_name(value).is_some() => {
                attributes.insert(name.to_owned(), value.to_owned());
            }
            Some((_, value)) => {
                let known = "NORMAL, FIFO, DELAY or TRANSACTION";
                return refuse(format!("{MESSAGE_TYPE} must be {known}, found {value:?}"));
            }
            None if change == format!("-{name}") => drop(attributes.remove(name)),
            None => return refuse(format!("the attribute must be +name=value or -name: {change}")),
        }
    }
    Ok(attributes)
}

/// DELETE_TOPIC_IN_BROKER (215).
pub fn delete(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Reply, Reply> {
    let TopicHeader { topic } = request.header()?;
    check_master(broker)?;
    check_name(&broker.topics, &topic)?;
    tracing::info!(%topic, from = %connection.peer(), "topic deleted");
    broker.topics.remove(&topic);
    confirm(broker)?;
    lifecycle::forget_topic(broker, &topic);
    if let Err(error) = broker.store.delete_topic(&topic) {
        tracing::error!(%topic, %error, "the queues of a deleted topic are still there");
    }
    share(broker, |changed| changed.topics.insert(topic.to_string()))?;
    if broker.config().auto_delete_unused_stats {
        broker.stats.forget_topic(&topic);
    }
    Ok(Reply::success())
}

/// Refuses to create or delete topics with reserved or invalid names.
fn check_name(topics: &Topics, topic: &str) -> Result<(), Reply> {
    let checked = topics.system().check(topic);
    checked.map_err(|error| Reply::refuse(ResponseCode::SystemError, error.to_string()))
}

/// GET_ALL_TOPIC_CONFIG (21).
pub fn all(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Reply {
    let table = TopicConfig::to_file(&broker.topics.snapshot());
    Reply::with_body(table.encode()).and_fields(FieldList::default())
}

/// GET_TOPIC_CONFIG (351). This request is from RocketMQ 5, whose dashboard sends it to brokers of
/// every version.
pub fn get(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let TopicHeader { topic } = request.header()?;
    let settings = broker.topics.get(&topic).ok_or_else(|| {
        let remark = format!("No topic in this broker. topic: {topic}");
        Reply::refuse(ResponseCode::TopicNotExist, remark)
    })?;
    Ok(Reply::with_body(settings.encode()))
}

/// GET_SYSTEM_TOPIC_LIST_FROM_BROKER (305).
pub fn system(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Reply {
    let mut topic_list: Vec<_> = broker.topics.system().names().cloned().collect();
    topic_list.order();
    Reply::with_body(TopicList { broker_addr: None, topic_list }.encode())
}
