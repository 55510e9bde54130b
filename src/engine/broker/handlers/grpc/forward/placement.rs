//! Chooses the broker and the queue of a message group or lite topic, whose messages must be in one queue.
//!
//! By Apache's rule, a local proxy keeps the broker that the SDK has chosen, and hashes over its own
//! queues. Every other node hashes over the queues of all brokers, so that all SDKs agree. Topics that
//! version 0.1.0 has written keep its rule (`rule.rs`).

use std::sync::Arc;
use std::time::Duration;

use super::rule::{self, Rule};
use super::search::Target;
use crate::handlers::grpc::caller::Call;
use crate::handlers::grpc::status::{refused, status};
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig};
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_protocol::message::properties::push_property;
use rmq_protocol::names::BrokerName;
use rmq_remoting::forwarding::origin::Entrance;
use rmq_util::java_hash::{jump_hash, string_hash};

/// Age at which a route with an absent broker is fetched again, because that broker may have returned.
const RECHECK_OF_ABSENT: Duration = Duration::from_millis(200);

/// How the messages of one call are placed.
#[derive(Default)]
pub struct Placement {
    rule: Rule,
    /// The name of this broker and the route, if other brokers count.
    cluster_route: Option<(BrokerName, Arc<TopicRouteData>)>,
    /// Whether another broker has chosen this one.
    is_placed: bool,
}

impl Placement {
    /// The master that places the messages of a call. Any master can, unless the SDK's choice of the broker counts.
    pub async fn first_target(
        call: &Call,
        topic: &str,
        is_ordered: bool,
    ) -> Result<Target<'static>, Status> {
        const ANY: Target<'_> = Target::AnyMaster(PERM_WRITE);
        if !is_ordered {
            return Ok(ANY);
        }
        let settings = call.broker.topics.get(topic);
        let rule = match &settings {
            Some(settings) if settings.is_lite() => return Ok(ANY),
            Some(settings) => {
                Box::pin(call.sessions.rules.here(&call.broker, settings)).await.map_err(refused)?
            }
            None => None,
        };
        if call.origin.entrance == Entrance::LocalProxy || rule == Some(Rule::Early) {
            return Ok(Target::OwnMaster);
        }
        Ok(ANY)
    }

    /// The placement for messages with a message group or lite topic. Call it on the master. Fails
    /// with `ProxyTimeout` if the rule or the route is needed and cannot be found out now.
    pub async fn of(call: &Call, topic: &str) -> Result<Self, Status> {
        let broker = &call.broker;
        let settings = broker.topics.get(topic);
        // SDKs send the messages of a lite topic to all brokers in turn, so a local proxy must choose too.
        let is_lite = settings.as_ref().is_some_and(|settings| settings.is_lite());
        let entrance = if is_lite { Entrance::Broker } else { call.origin.entrance };
        let is_placed = call.origin.is_placed;
        let local_name = BrokerName::from(broker.config().broker_name.as_str());

        let mut route = broker.announcer().certain_route(topic).await;
        if matches!(&route, Ok(Some(route)) if !route.absent_queues.is_empty()) {
            route = broker.announcer().known_route(topic, Some(RECHECK_OF_ABSENT)).await;
        }
        let is_route_unknown = route.is_err();
        let route = route.ok().flatten().filter(|route| {
            route.order_topic_conf.is_some()
                || !route.absent_queues.is_empty()
                || route.queue_datas.iter().any(|data| data.broker_name != local_name)
        });

        // The rule that this broker knows counts. Otherwise the rule of the other brokers does.
        let known = match &settings {
            Some(settings) => call.sessions.rules.here(broker, settings).await.map_err(refused)?,
            None => None,
        };
        let rule = match (known, &route) {
            (None, Some(route)) => match rule::elsewhere(broker, topic, route).await {
                // Local proxies need not reach each other.
                Err(_) if entrance == Entrance::LocalProxy => Rule::Apache,
                rule => rule.map_err(|_| {
                    status(Code::ProxyTimeout, "another broker of the topic does not answer")
                })?,
            },
            _ => known.unwrap_or_default(),
        };

        let needs_route = rule == Rule::Early || entrance != Entrance::LocalProxy;
        if is_route_unknown && needs_route && settings.is_some() {
            // The earlier messages of the message group can be on another broker, or in another queue.
            let reason = format!(
                "no name server has sent the route of {topic}, so the queue of a message group is unknown"
            );
            return Err(status(Code::ProxyTimeout, reason));
        }

        // Whether the queues of other brokers are candidates too.
        let others_count = match (settings, rule) {
            (None, _) => true,
            (Some(settings), Rule::Apache) => {
                rule::keep_apache(broker, &settings).await.map_err(refused)?;
                entrance != Entrance::LocalProxy
            }
            (Some(settings), Rule::Early) => {
                route.is_some()
                    && (rule::begin_to_spread(broker, settings).await
                        || entrance == Entrance::Proxy)
            }
        };

        let cluster_route = match route {
            Some(route) if others_count => Some((local_name, route)),
            _ => None,
        };
        Ok(Self { rule, cluster_route, is_placed })
    }

    /// The broker that should store the messages; `None` for this one. Fails if that broker is
    /// down.
    pub fn other_broker(&self, key: &str) -> Result<Option<BrokerName>, Status> {
        if self.is_placed {
            return Ok(None);
        }
        let Some((local_name, route)) = &self.cluster_route else { return Ok(None) };

        let chosen = match self.rule {
            Rule::Apache => route.queue_for(key).map(|(broker, _)| broker),
            Rule::Early => route.writable_broker_for(key).cloned(),
        };
        match chosen {
            Some(other) if other == *local_name => Ok(None),
            Some(other) if route.broker(&other).is_none() => Err(Self::is_down(&other)),
            other => Ok(other),
        }
    }

    /// The answer to messages whose broker has left the route.
    pub fn is_down(broker: &str) -> Status {
        let reason = format!(
            "{broker} is down, and its message groups stay there to keep their order. If it will not return, run `rmq broker forget {broker}`"
        );
        status(Code::ProxyTimeout, reason)
    }

    /// The queue of a message group on this broker.
    pub fn queue(&self, group: &str, topic: &TopicConfig) -> i32 {
        let queues = topic.write_queue_nums.max(1);
        if self.rule == Rule::Early {
            return (string_hash(group) % queues).abs();
        }
        let in_route = self.cluster_route.as_ref().and_then(|(local_name, route)| {
            route.queue_for(group).filter(|(broker, queue)| broker == local_name && *queue < queues)
        });
        in_route.map_or_else(|| jump_hash(group, queues), |(_, queue)| queue)
    }

    /// Records the rule in the properties of a message with a message group.
    pub fn mark(&self, properties: &mut String, topic: &TopicConfig) {
        if self.rule == Rule::Apache {
            push_property(properties, rule::MARK, &topic.topic_name);
        }
    }
}
