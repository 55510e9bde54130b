//! Handles the requests of RocketMQ 5 about the topics of a consumer group. Request code 343 lists
//! them, 345 returns a subscription, and 353 forbids or allows a group to read a topic.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::check_master;
use crate::Broker;
use crate::handlers::failover::settings::confirm;
use crate::operations::send::checks::group_not_exist;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::SubscriptionData;
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::groups::{GroupHeader, GroupTopicHeader};
use rmq_protocol::name_rules::check_topic;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// Body of the responses to 345 and 353.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupInTopic {
    group: GroupName,
    #[serde(skip_serializing_if = "Option::is_none")]
    readable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription_data: Option<SubscriptionData>,
    topic: TopicName,
}

impl Body for GroupInTopic {}

/// QUERY_TOPICS_BY_CONSUMER (343): the topics in which the group has offsets.
pub fn topics(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let GroupHeader { group } = request.header()?;
    let broker_addr = Some(broker.config().broker_address());
    let list = TopicList { broker_addr, topic_list: broker.offsets.topics_of(&group) };
    Ok(Response::with_body(list.encode()))
}

/// QUERY_SUBSCRIPTION_BY_CONSUMER (345). The response has no subscription if the group is offline.
pub fn one(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let GroupTopicHeader { group, topic, .. } = request.header()?;
    let subscribed = broker.consumers.subscription(&group, &topic);
    let subscription_data = subscribed.map(|found| found.subscription.data.clone());
    Ok(Response::with_body(
        GroupInTopic { group, readable: None, subscription_data, topic }.encode(),
    ))
}

/// UPDATE_AND_GET_GROUP_FORBIDDEN (353). Without the field `readable`, changes nothing.
pub fn forbid(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let GroupTopicHeader { group, topic, readable } = request.header()?;
    if let Some(readable) = readable {
        check_master(broker)?;
        check_topic(&topic)
            .map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
        broker
            .groups
            .get_or_create(&broker.config(), &group)
            .ok_or_else(|| group_not_exist(&group))?;
        broker.groups.set_readable(&group, &topic, readable);
        tracing::info!(%group, %topic, readable, from = %connection.peer(), "permission changed");
        confirm(broker)?;
    }

    let settings = broker.groups.get(&group);
    let readable = Some(settings.is_none_or(|group| !group.forbidden_topics.contains(&topic)));
    Ok(Response::with_body(
        GroupInTopic { group, readable, subscription_data: None, topic }.encode(),
    ))
}
