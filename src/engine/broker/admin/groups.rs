//! Handles the requests about the settings of consumer groups. Request code 200 creates or changes
//! a group, 207 deletes a group, 201 lists all groups, and 352 returns one.

use std::sync::Arc;

use super::{check_master, check_queues};
use crate::engine::broker::Broker;
use crate::engine::broker::operations::lifecycle;
use crate::engine::broker::parts::catalog::settings::Settings;
use crate::engine::broker::peers::group::settings::{confirm, share};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::headers::groups::{DeleteSubscriptionGroupHeader, GroupHeader};
use crate::engine::protocol::names::check_len;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};

/// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200).
pub fn update(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Reply, Reply> {
    check_master(broker)?;
    if request.body().is_empty() {
        return Ok(Reply::success());
    }
    let mut settings = SubscriptionGroupConfig::decode(request.body())?;
    if settings.group_name.is_empty() {
        return Err(Reply::refuse(ResponseCode::SystemError, "The specified group is blank."));
    }
    check_len(&settings.group_name)?;
    check_queues("retryQueueNums", settings.retry_queue_nums)?;
    if let Some(before) = broker.groups.get(&settings.group_name) {
        // Only the request 401 changes them.
        settings.pop_topics.clone_from(&before.pop_topics);
    }
    tracing::info!(group = %settings.group_name, from = %connection.peer(), "group created or changed");
    broker.groups.put(settings);
    confirm(broker)?;
    Ok(Reply::success())
}

/// DELETE_SUBSCRIPTIONGROUP (207).
pub fn delete(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Reply, Reply> {
    check_master(broker)?;
    let header: DeleteSubscriptionGroupHeader = request.header()?;
    let group = header.group_name;
    tracing::info!(%group, from = %connection.peer(), "group deleted");
    broker.groups.remove(&group);
    confirm(broker)?;
    // The tools of RocketMQ 5 use another name.
    if header.remove_offset
        || request.fields().get("cleanOffset")?.is_some_and(|clean| clean == "true")
    {
        lifecycle::forget_group(broker, &group);
        share(broker, |changed| changed.without_offsets.insert(group.to_string()))?;
    }
    if broker.config().auto_delete_unused_stats {
        broker.stats.forget_group(&group);
    }
    Ok(Reply::success())
}

/// GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201).
pub fn all(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Reply {
    Reply::with_body(SubscriptionGroupConfig::to_file(&broker.groups.snapshot()).encode())
}

/// GET_SUBSCRIPTIONGROUP_CONFIG (352) of RocketMQ 5.
pub fn get(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let GroupHeader { group } = request.header()?;
    let settings = broker.groups.find(&broker.config(), &group).ok_or_else(|| {
        let remark = format!("No group in this broker. group: {group}");
        Reply::refuse(ResponseCode::SubscriptionGroupNotExist, remark)
    })?;
    Ok(Reply::with_body(settings.encode()))
}
