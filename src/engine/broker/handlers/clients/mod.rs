//! Handles requests about clients: heartbeats, unregistration, checks of subscriptions, and lists
//! of consumers and producers (request codes 34, 35, 38, 46, 203, 204 and 328).

pub mod order_lock;
pub mod relay;

use std::sync::Arc;
use std::time::Instant;

use crate::Broker;
use crate::filter::filters::compile;
use crate::operations::caller::Caller;
use crate::operations::presence;
use crate::operations::presence::SILENCE_LIMIT;
use crate::state::online::members::Member;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::connections::ProducerTable;
use rmq_protocol::bodies::groups::heartbeat::{CheckClientBody, HeartbeatData};
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::clients::{
    ConsumerGroupHeader, ProducerGroupHeader, UnregisterClientHeader,
};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// HEART_BEAT (34). Writes files if it creates a consumer group or its retry topic.
pub fn heartbeat(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let data = HeartbeatData::decode(request.body())?;
    data.check_names()?;
    let member = Member {
        connection: connection.clone(),
        client_id: data.client_id,
        access_key: Caller::of(&broker.acl, connection, request).account,
        language: request.language,
        version: request.version,
        last_seen: Instant::now(),
    };
    presence::join(broker, &member, data.consumer_data_set, &data.producer_data_set)?;
    Ok(Response::success())
}

/// UNREGISTER_CLIENT (35).
pub fn unregister(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: UnregisterClientHeader = request.header()?;
    if let Some(group) = header.producer_group {
        broker.producers.unregister(&group, connection.id());
    }
    if let Some(group) = header.consumer_group {
        let config = broker.config();
        let settings = broker.groups.get(&group);
        let notify = config.notify_consumer_ids_changed_enable
            && settings.is_none_or(|s| s.notify_consumer_ids_changed_enable);
        if broker.consumers.unregister(&group, connection.id(), notify) {
            broker.filters.unregister(&group, TimestampMs::now());
        }
    }
    Ok(Response::success().and_fields(FieldList::default()))
}

/// CHECK_CLIENT_CONFIG (46): checks whether the expression of a subscription is valid.
pub fn check_config(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    if request.body().is_empty() {
        return Ok(Response::success());
    }
    let subscription = CheckClientBody::decode(request.body())?.subscription_data;
    if subscription.is_tag() {
        return Ok(Response::success());
    }
    let kind = &subscription.expression_type;
    if !broker.config().enable_property_filter {
        let remark = format!("The broker does not support consumer to filter message by {kind}");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    compile(kind, &subscription.sub_string).map_err(|error| {
        let remark = format!("Invalid MessageSelector. {error}");
        Response::refuse(ResponseCode::SubscriptionParseFailed, remark)
    })?;
    Ok(Response::success())
}

/// GET_CONSUMER_LIST_BY_GROUP (38).
pub fn consumer_list(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ConsumerGroupHeader { consumer_group: group } = request.header()?;
    let mut consumer_id_list = broker.consumers.client_ids(&group);
    if let Some(place) = broker.group.get() {
        let listed = |id| place.cut_off.listed(&group, id, Instant::now());
        consumer_id_list = consumer_id_list.into_iter().map(listed).collect();
    }
    let reply = if consumer_id_list.is_empty() {
        tracing::debug!(%group, "no consumer for this group");
        let remark = format!("no consumer for this group, {group}");
        Response::refuse(ResponseCode::SystemError, remark)
    } else {
        Response::with_body(ConsumerList { consumer_id_list }.encode())
    };
    Ok(reply.and_fields(FieldList::default()))
}

/// GET_CONSUMER_CONNECTION_LIST (203).
pub fn consumer_connections(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ConsumerGroupHeader { consumer_group: group } = request.header()?;
    let connections = broker.consumers.connections(&group).ok_or_else(|| {
        let remark = format!("the consumer group[{group}] not online");
        Response::refuse(ResponseCode::ConsumerNotOnline, remark)
    })?;
    Ok(Response::with_body(connections.encode()))
}

/// GET_PRODUCER_CONNECTION_LIST (204).
pub fn producer_connections(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ProducerGroupHeader { producer_group: group } = request.header()?;
    let connections = broker.producers.connections(&group).ok_or_else(|| {
        let remark = format!("the producer group[{group}] not exist");
        Response::refuse(ResponseCode::SystemError, remark)
    })?;
    Ok(Response::with_body(connections.encode()))
}

/// GET_ALL_PRODUCER_INFO (328).
pub fn all_producers(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    Response::with_body(
        ProducerTable { data: broker.producers.all().into_iter().collect() }.encode(),
    )
}

/// Removes a closed connection from all groups.
pub fn closed(broker: &Broker, connection: &Arc<Connection>) {
    presence::disconnected(broker, connection);
}

/// Drops clients that sent no heartbeat in the two minutes before `now`.
pub fn expire(broker: &Broker, now: Instant) {
    for group in broker.consumers.expire(now, SILENCE_LIMIT) {
        broker.filters.unregister(&group, TimestampMs::now());
    }
    broker.producers.expire(now, SILENCE_LIMIT);
}
