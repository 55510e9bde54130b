//! Decides whether a message goes to a lite topic or to plain light queues, and gives it the properties for that.

use crate::Broker;
use crate::state::waiting::busy::busy;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Response;
use rmq_protocol::light::{self, LightName, check_lite_name, has_light_queues, lite_queue};
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{DEAD_LETTER_TOPIC_PREFIX, RETRY_TOPIC_PREFIX};
use rmq_protocol::request::responses::ResponseCode;

const CATCHING_UP: &str = "the index of the light queues is catching up with the commit log";

fn illegal(remark: impl Into<String>) -> Response {
    Response::refuse(ResponseCode::MessageIllegal, remark.into())
}

/// The refusal of a lite message that would have to be redirected to an internal topic.
pub fn refuse_redirect() -> Response {
    illegal("a message for a lite topic has no delay and no transaction")
}

/// The `properties` of a message for `parent`, with its place in its lite topic.
pub fn in_lite_topic(
    broker: &Broker,
    parent: &TopicConfig,
    properties: &str,
    flags: i32,
) -> Result<String, Response> {
    let parent = &parent.topic_name;
    let Some(name) = property_value(properties, property::LITE_TOPIC) else {
        return Err(illegal(format!(
            "{parent} is a parent of lite topics, and the message names none"
        )));
    };
    if !has_light_queues(parent) {
        return Err(illegal(format!("{parent} cannot be a parent of lite topics")));
    }
    if !sys_flag::is_queued(flags) {
        return Err(refuse_redirect());
    }

    let config = broker.config();
    check_lite_name(name, config.max_lite_topic_size)
        .map_err(|error| illegal(error.to_string()))?;
    check_capacity(broker, LightName::lite(parent, name))?;
    Ok(light::with_places(properties, &[&lite_queue(parent, name)]))
}

/// The `properties` of a message for an ordinary topic, with its places in the light queues that they list.
/// Offsets from the producer are dropped, because they could end a queue.
pub fn in_listed_queues(broker: &Broker, properties: &str) -> Result<String, Response> {
    let config = broker.config();
    if !config.enable_multi_dispatch {
        return Ok(light::with_places(properties, &[]));
    }

    let queues = light::listed_queues(properties).map_err(|error| illegal(error.to_string()))?;
    if !queues.is_empty() && !config.enable_lmq {
        return Err(illegal("light queues need enableLmq beside enableMultiDispatch"));
    }
    if !queues.is_empty() && !broker.store.light().takes_plain() {
        return Err(busy(CATCHING_UP));
    }

    let mut names = queues.iter().filter_map(|queue| LightName::parse(queue));
    names.try_for_each(|name| check_capacity(broker, name))?;
    Ok(light::with_places(properties, &queues))
}

/// Refuses a message while the index of light queues is catching up, or if its queue would exceed
/// the limit.
fn check_capacity(broker: &Broker, name: LightName<'_>) -> Result<(), Response> {
    let index = broker.store.light();
    if !index.is_current() {
        return Err(busy(CATCHING_UP));
    }
    let (key, limit) = broker.config().light_queue_limit();
    if index.would_exceed(name, limit) {
        let remark = format!("the broker has {limit} light queues and lite topics ({key})");
        return Err(Response::refuse(ResponseCode::LIGHT_QUEUE_QUOTA, remark));
    }
    Ok(())
}

/// Checks a message that names a lite topic although `topic` is no parent. Only retries and dead
/// letters may.
pub fn check_copy(broker: &Broker, topic: &str) -> Result<(), Response> {
    let retried = topic.strip_prefix(RETRY_TOPIC_PREFIX);
    let lite_group = retried
        .and_then(|group| broker.groups.get(group))
        .filter(|group| group.lite_parent().is_some());
    match (retried, lite_group) {
        (_, Some(group)) => Err(illegal(format!(
            "{} is a lite group, which reads no retries; send the message to its parent topic again",
            group.group_name
        ))),
        (Some(_), None) => Ok(()),
        (None, _) if topic.starts_with(DEAD_LETTER_TOPIC_PREFIX) => Ok(()),
        (None, _) => Err(illegal(not_a_parent(topic))),
    }
}

pub fn not_a_parent(topic: &str) -> String {
    format!("{topic} is no parent of lite topics: create one with `rmq topic create --type lite`")
}
