//! Returns data of all topics in one paged request, for which Apache's brokers need a request per topic or queue.

use std::sync::Arc;

use super::snapshots::page_of;
use super::stats::groups_of;
use crate::Broker;
use crate::acl::Actions;
use crate::handlers::pull::query::await_dispatch;
use crate::operations::caller::Caller;
use rmq_protocol::bodies::snapshots::{MessageFlow, QueueOnBroker, TrafficOnBroker};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::KeySearchHeader;
use rmq_protocol::names::{TopicName, is_group_topic};
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// SURVEY_QUEUES (51137). Leaves out light queues, and the queues that have never had a message.
pub fn queues(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    await_dispatch(&broker.store);
    let mut ends = broker.store.queue_ends();
    ends.retain(|(topic, ..)| broker.topics.get(topic).is_some() || !broker.store.is_vacant(topic));
    let queues = ends.into_iter().map(|(topic, id, max)| {
        let name = format!("{topic} {id}");
        let min = broker.store.min_offset(&topic, id);
        (name, QueueOnBroker { topic, id, min, max })
    });
    page_of(request, queues, Ok)
}

/// SURVEY_TRAFFIC (51138).
pub fn traffic(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let flow = |name: &str, key: &str| {
        MessageFlow::of(broker.stats.by_topic.statistics(name, key).as_ref())
    };
    page_of(request, named_topics(broker), |topic| {
        let delivered = groups_of(broker, &topic).into_iter().map(|group| {
            let flow = flow("GROUP_GET_NUMS", &format!("{topic}@{group}"));
            (group, flow)
        });
        let delivered = delivered.collect();
        Ok(TrafficOnBroker { stored: flow("TOPIC_PUT_NUMS", &topic), delivered, topic })
    })
}

/// SURVEY_KEY (51139): the topics that may contain a key. These include every topic in which the search fails
/// or is forbidden, so the response reveals nothing about messages that the caller may not read.
pub fn key(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let KeySearchHeader { key } = request.header()?;
    let caller = Caller::of(&broker.acl, connection, request);
    let may_have_key = |topic: &TopicName| {
        if caller.check(topic, Actions::SUB).is_err() {
            return true;
        }
        let (found, failure) =
            broker.store.query_index(topic, &key, 1, TimestampMs(0), TimestampMs(i64::MAX));
        !found.records.is_empty() || failure.is_some()
    };
    page_of(request, named_topics(broker).filter(|(_, topic)| may_have_key(topic)), Ok)
}

/// The topics apart from retries and dead letters, each with its name for a page.
fn named_topics(broker: &Broker) -> impl Iterator<Item = (String, TopicName)> + use<> {
    let topics = broker.topics.snapshot().entries.into_keys();
    topics.filter(|topic| !is_group_topic(topic)).map(|topic| (topic.to_string(), topic))
}
