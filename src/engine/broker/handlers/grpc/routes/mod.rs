//! Returns the brokers that have the queues of a topic, and the queues that a client consumes.

mod addresses;
pub mod names;

use std::sync::Arc;

use self::addresses::{accepts_address_lists, add_next_broker, members};
use self::names::{topic_and_group, topic_name};
use super::caller::Call;
use super::forward::rule::Rule;
use super::status::{ok, refused, status};
use crate::acl::Actions;
use crate::state::registration::routes::own_route;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::bodies::route::{QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE, TopicConfig, TopicType};
use rmq_protocol::grpc::calls::{
    QueryAssignmentRequest, QueryAssignmentResponse, QueryRouteRequest, QueryRouteResponse,
};
use rmq_protocol::grpc::shared::{
    Address, Assignment, Broker as BrokerPlace, Code, Endpoints, MessageQueue, MessageType,
    Permission, Resource, Status,
};
use rmq_protocol::headers::messages::pop::ALL_QUEUES;
use rmq_protocol::name_rules::check_topic;
use rmq_protocol::names::retry_topic;
use rmq_util::tasks::join_all;

/// QueryRoute.
pub async fn query_route(
    call: Call,
    request: QueryRouteRequest,
) -> Result<QueryRouteResponse, Status> {
    let topic = topic_name(&call, request.topic.as_ref()).await;
    call.caller.check_policy(&topic, Actions::PUB.or(Actions::SUB)).map_err(refused)?;
    call.fault(Operation::Route, &topic, "").await?.before_response().await?;

    let route = Route::of(&call, request.topic, request.endpoints).await?;
    let queues = route.queues.iter().flat_map(|(data, broker)| {
        let count = data.write_queue_nums.max(data.read_queue_nums);
        (0..count).map(|id| route.queue(data, broker, id))
    });
    Ok(QueryRouteResponse { message_queues: queues.collect(), status: Some(ok()) })
}

/// QueryAssignment: all members of a group share the queues of each broker. A group that consumes in
/// order gets each queue separately, unless it is a lite group.
pub async fn query_assignment(
    call: Call,
    request: QueryAssignmentRequest,
) -> Result<QueryAssignmentResponse, Status> {
    let (topic, group) =
        topic_and_group(&call, request.topic.as_ref(), request.group.as_ref()).await;
    for name in [&*retry_topic(&group), &topic] {
        call.caller.check_policy(name, Actions::SUB).map_err(refused)?;
    }

    let route = Route::of(&call, request.topic, request.endpoints).await?;
    let group = call.broker.groups.get(&group);
    let in_order =
        group.is_some_and(|group| group.consume_message_orderly && group.lite_parent().is_none());
    let readable = route.queues.iter().filter(|(data, _)| data.perm & PERM_READ != 0);
    let queues = readable.flat_map(|(data, broker)| {
        let ids = if in_order { 0..data.read_queue_nums } else { ALL_QUEUES.0..0 };
        ids.map(|id| Assignment { message_queue: Some(route.queue(data, broker, id)) })
    });
    Ok(QueryAssignmentResponse { assignments: queues.collect(), status: Some(ok()) })
}

/// The queues of a topic on each master.
struct Route {
    topic: Option<Resource>,
    accepted: Vec<i32>,
    queues: Vec<(QueueData, BrokerPlace)>,
}

impl Route {
    /// Asks a name server for the route of `topic`. `requested` is the address that the client uses.
    async fn of(
        call: &Call,
        topic: Option<Resource>,
        requested: Option<Endpoints>,
    ) -> Result<Self, Status> {
        let name = topic_name(call, topic.as_ref()).await;
        check_topic(&name).map_err(|error| status(Code::IllegalTopic, error.to_string()))?;

        let local_topic = call.broker.topics.get(&name);
        let route = match (
            call.broker.announcer().route_for(&name, call.origin.ends).await,
            &local_topic,
        ) {
            (Ok(Some(route)), _) => route,
            // The name servers do not know the topic or do not respond, but this broker has it.
            (_, Some(topic)) => own_route(&call.broker.config(), topic).into(),
            (Ok(None), None) => {
                return Err(status(
                    Code::TopicNotFound,
                    format!("the topic {name} does not exist"),
                ));
            }
            (Err(_), None) => return Err(status(Code::ProxyTimeout, "no name server answers")),
        };

        let settings = settings_of(call, &name, local_topic.as_ref(), &route).await;
        let accepted = accepted_types(settings.as_deref());
        let is_lite = settings.is_some_and(|settings| settings.is_lite());
        let route = for_local_proxy(call, local_topic.as_ref(), route).await?;

        let config = call.broker.config();
        let is_alone = route.broker_datas.len() == 1;
        let accepts_address_lists = accepts_address_lists(&call.session);
        let lists_members = accepts_address_lists && config.group_address.is_none();
        let group = if lists_members { call.broker.group.get() } else { None };
        let queues = route.queue_datas.iter().filter_map(|data| {
            let broker = route.broker(&data.broker_name)?;
            let is_this_broker = *broker.broker_name == *config.broker_name;
            let members = members(broker, group.is_some());

            // Clients reach a single broker at the address that they already know, also behind a gateway.
            // Clients that know a member of its failover group, even a dead member, get all live members.
            let is_member = |known: &Address| {
                let is_live = members.as_ref().is_some_and(|live| live.addresses.contains(known));
                group.is_some_and(|group| {
                    is_live || known.host.parse().is_ok_and(|ip| group.addresses.has(ip))
                })
            };
            let known = requested.clone().filter(|known| {
                (is_alone || is_lite)
                    && is_this_broker
                    && !known.addresses.is_empty()
                    && !known.addresses.iter().any(is_member)
            });

            let mut endpoints = known.or(members);
            if is_lite
                && accepts_address_lists
                && let Some(endpoints) = &mut endpoints
            {
                add_next_broker(endpoints, &route, broker);
            }
            let name = broker.broker_name.to_string();
            Some((data.clone(), BrokerPlace { name, id: 0, endpoints }))
        });

        let mut queues = Vec::from_iter(queues);
        // A simple consumer of lite topics uses only the first queue, which should depend on no other node.
        if is_lite
            && call.origin.hops == 0
            && let Some(index) =
                queues.iter().position(|(_, broker)| broker.name == config.broker_name)
        {
            queues.rotate_left(index);
        }
        Ok(Self { topic, accepted, queues })
    }

    fn queue(&self, data: &QueueData, broker: &BrokerPlace, id: i32) -> MessageQueue {
        let is_readable = data.perm & PERM_READ != 0 && id < data.read_queue_nums;
        let is_writable = data.perm & PERM_WRITE != 0 && id < data.write_queue_nums;
        let permission = match (is_readable, is_writable) {
            (true, true) => Permission::ReadWrite,
            (true, false) => Permission::Read,
            (false, true) => Permission::Write,
            (false, false) => Permission::None,
        };
        MessageQueue {
            topic: self.topic.clone(),
            id,
            permission: permission.into(),
            broker: Some(broker.clone()),
            accept_message_types: self.accepted.clone(),
        }
    }
}

/// The settings of a topic. If no broker returns them, the broker that stores a message checks its type.
async fn settings_of(
    call: &Call,
    topic: &str,
    local_topic: Option<&Arc<TopicConfig>>,
    route: &TopicRouteData,
) -> Option<Arc<TopicConfig>> {
    if local_topic.is_some() {
        return local_topic.cloned();
    }
    let account = call.broker.acl.as_ref().and_then(|acl| acl.own_credentials());
    let others = &call.broker.registration.others;
    let broker = others.liveness.any_master(route, PERM_READ, "").or(route.broker_datas.first())?;
    others.topic(broker, topic, account).await.ok()?
}

/// On `grpcServerPort`, gives a route the order and the ports that it has at Apache's local proxy. SDKs
/// choose the broker of a message group by this order.
async fn for_local_proxy(
    call: &Call,
    local_topic: Option<&Arc<TopicConfig>>,
    route: Arc<TopicRouteData>,
) -> Result<Arc<TopicRouteData>, Status> {
    let broker = &call.broker;
    let port = call.broker.config().grpc_server_port;
    if call.origin.hops > 0 || port == 0 || (local_topic.is_some() && route.broker_datas.len() == 1)
    {
        return Ok(route);
    }

    let rule = match local_topic
        .filter(|local_topic| matches!(local_topic.message_type(), None | Some(TopicType::Fifo)))
    {
        Some(local_topic) => {
            call.sessions.rules.here(broker, local_topic).await.map_err(refused)?
        }
        None => None,
    };
    let mut changed = TopicRouteData::clone(&route);
    // A topic that keeps the placement rule of version 0.1.0 keeps the order of its brokers too.
    if rule != Some(Rule::Early) {
        changed.order_like_apache();
    }

    if call.origin.ends.local.port() == port && broker.group.get().is_none() {
        let route = &*route;
        let others = &broker.registration.others;
        let config = &Arc::clone(&broker.config());
        let masters = changed
            .broker_datas
            .iter_mut()
            .filter_map(|data| data.broker_addrs.values_mut().next());
        let masters: Vec<_> = masters
            .map(|address| async move {
                *address = others.grpc_address(route, address, config).await;
            })
            .collect();
        join_all(masters).await;
    }
    Ok(changed.into())
}

/// The types that clients may send. A topic without a type accepts all but priorities and lite messages.
fn accepted_types(topic: Option<&TopicConfig>) -> Vec<i32> {
    if topic.is_some_and(TopicConfig::is_lite) {
        return vec![MessageType::Lite.into()];
    }
    let accepted: &[MessageType] = match topic.and_then(TopicConfig::message_type) {
        None => {
            &[MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction]
        }
        Some(TopicType::Normal) => &[MessageType::Normal],
        Some(TopicType::Fifo) => &[MessageType::Fifo],
        Some(TopicType::Delay) => &[MessageType::Delay],
        Some(TopicType::Transaction) => &[MessageType::Transaction],
        Some(TopicType::Priority) => &[MessageType::Priority],
    };
    accepted.iter().map(|kind| (*kind).into()).collect()
}
