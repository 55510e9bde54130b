//! Fetches the routes of topics from the name servers.
//!
//! The routes are cached and updated periodically. If an update fails, the client continues to use
//! the cached route.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLock;

use super::namesrv::NameServers;
use crate::error::{ClientError, Result};
use rmq_protocol::bodies::route::{BrokerData, MASTER_ID, QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, PERM_READ, PERM_WRITE};
use rmq_protocol::light::lite_parent;
use rmq_protocol::name_rules::AUTO_CREATE_TOPIC;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::forwarding::routes::route_request;

/// Number of queues that a producer requests when its message creates the topic
/// (`defaultTopicQueueNums`).
pub const DEFAULT_TOPIC_QUEUES: i32 = 4;
/// Maximum number of queues that a client uses of one topic, over all brokers: enough for 8 brokers
/// with [`MAX_QUEUES`] each.
const MAX_ROUTE_QUEUES: usize = 8 * MAX_QUEUES as usize;

/// The route of a topic and the queue lists derived from it.
#[derive(Debug)]
pub struct TopicRoute {
    /// The route as the name server returned it.
    pub data: TopicRouteData,
    /// Queues to send to, sorted by broker and id. For an order topic, these are the queues in its
    /// configuration, in the same order.
    pub writable: Vec<MessageQueue>,
    /// Queues to read from, sorted, so that all members of a consumer group use the same order.
    pub readable: Vec<MessageQueue>,
    /// Round-robin counter. Starts at random, so that short-lived producers use all queues.
    next: AtomicUsize,
}

impl TopicRoute {
    /// Derives the queue lists of `topic` from `data`.
    pub fn new(topic: &TopicName, data: TopicRouteData) -> Self {
        let writable = writable_queues(topic, &data);
        let readable = readable_queues(topic, &data);
        let next = AtomicUsize::new(rand::random_range(0..=u16::MAX.into()));
        Self { data, writable, readable, next }
    }

    /// Returns the next writable queue in round-robin order, if possible not on broker `not_on`.
    pub fn next_queue(&self, not_on: Option<&BrokerName>) -> Option<&MessageQueue> {
        let count = self.writable.len();
        if count == 0 {
            return None;
        }
        for _ in 0..count {
            let queue = self.writable.get(self.next.fetch_add(1, Ordering::Relaxed) % count)?;
            if Some(&queue.broker_name) != not_on {
                return Some(queue);
            }
        }
        self.writable.get(self.next.fetch_add(1, Ordering::Relaxed) % count)
    }

    /// All queues of `topic`, sorted, including those that are closed for reading or writing.
    pub fn all_queues(&self, topic: &TopicName) -> Vec<MessageQueue> {
        queues_by(topic, &self.data, |queues| queues.read_queue_nums.max(queues.write_queue_nums))
    }

    /// The queues among which a consumer group divides `topic`, also where the permission closes them.
    pub fn consumed_queues(&self, topic: &TopicName) -> Vec<MessageQueue> {
        queues_by(topic, &self.data, |queues| queues.read_queue_nums)
    }

    /// The addresses of a broker.
    pub fn broker(&self, name: &str) -> Option<&BrokerData> {
        self.data.broker(name)
    }
}

/// Lists the queues to send to, as Apache's `topicRouteData2TopicPublishInfo` does: queues with
/// write permission on brokers with a master, or the configured queues of an order topic.
fn writable_queues(topic: &TopicName, data: &TopicRouteData) -> Vec<MessageQueue> {
    let queue = |broker: &BrokerName, id| MessageQueue {
        topic: topic.clone(),
        broker_name: broker.clone(),
        queue_id: QueueId(id),
    };

    if let Some(order) = data.order_topic_conf.as_deref().filter(|text| !text.is_empty()) {
        // The configuration has the form `BROKER:COUNT;BROKER:COUNT`. Invalid parts are skipped.
        let parts = order.split(';').filter_map(|part| part.split_once(':'));
        return parts
            .filter_map(|(name, count)| Some((BrokerName::from(name), count.trim().parse().ok()?)))
            .flat_map(|(name, count)| (0..queue_count(count)).map(move |id| queue(&name, id)))
            .take(MAX_ROUTE_QUEUES)
            .collect();
    }

    let with_master = data.broker_datas.iter().filter(|broker| broker.master_addr().is_some());
    let with_master: HashSet<&BrokerName> = with_master.map(|broker| &broker.broker_name).collect();
    let mut by_broker: Vec<_> = data.queue_datas.iter().collect();
    by_broker.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
    by_broker
        .into_iter()
        .filter(|queue_data| {
            queue_data.perm & PERM_WRITE != 0 && with_master.contains(&queue_data.broker_name)
        })
        .flat_map(|queue_data| {
            (0..queue_count(queue_data.write_queue_nums)).map(move |id| (queue_data, id))
        })
        .map(|(queue_data, id)| queue(&queue_data.broker_name, id))
        .take(MAX_ROUTE_QUEUES)
        .collect()
}

/// Lists the queues to read from, as Apache's `topicRouteData2TopicSubscribeInfo` does, but sorted.
fn readable_queues(topic: &TopicName, data: &TopicRouteData) -> Vec<MessageQueue> {
    queues_by(topic, data, |queue_data| {
        if queue_data.perm & PERM_READ == 0 { 0 } else { queue_data.read_queue_nums }
    })
}

/// Lists as many queues of each broker as `count` returns for it, sorted.
fn queues_by(
    topic: &TopicName,
    data: &TopicRouteData,
    count: fn(&QueueData) -> i32,
) -> Vec<MessageQueue> {
    let mut queues: Vec<MessageQueue> = data
        .queue_datas
        .iter()
        .flat_map(|queue_data| (0..queue_count(count(queue_data))).map(move |id| (queue_data, id)))
        .map(|(queue_data, id)| MessageQueue {
            topic: topic.clone(),
            broker_name: queue_data.broker_name.clone(),
            queue_id: QueueId(id),
        })
        .take(MAX_ROUTE_QUEUES)
        .collect();
    queues.sort();
    queues.dedup();
    queues
}

/// Limits the number of queues that a route declares for one broker to [`MAX_QUEUES`].
fn queue_count(declared: i32) -> i32 {
    declared.clamp(0, MAX_QUEUES)
}

/// Fetches the route of `topic` from all name servers.
///
/// # Errors
/// [`ClientError::NoRoute`] if none of them has a route for the topic.
pub async fn fetch_route(namesrv: &NameServers, topic: &TopicName) -> Result<TopicRouteData> {
    let responses = namesrv.call_all(&route_request(topic)).await?;
    if responses.all_have_code(ResponseCode::TopicNotExist) {
        return Err(ClientError::NoRoute { topic: topic.clone(), namesrv: responses.addresses() });
    }
    responses.body()
}

/// Cached routes by topic.
#[derive(Default)]
pub struct RouteTable {
    routes: RwLock<HashMap<TopicName, Arc<TopicRoute>>>,
    /// The latest addresses of each broker. Cached routes of other topics may contain older ones.
    brokers: RwLock<HashMap<BrokerName, BrokerData>>,
}

impl RouteTable {
    /// Returns the cached route of `topic`.
    pub fn known(&self, topic: &TopicName) -> Option<Arc<TopicRoute>> {
        self.routes.read().get(topic).cloned()
    }

    /// Returns the cached route of `topic`, or fetches it.
    pub async fn get(&self, namesrv: &NameServers, topic: &TopicName) -> Result<Arc<TopicRoute>> {
        match self.known(topic) {
            Some(route) => Ok(route),
            None => self.refresh(namesrv, topic).await,
        }
    }

    /// Fetches the route of `topic` and replaces the cached one.
    pub async fn refresh(
        &self,
        namesrv: &NameServers,
        topic: &TopicName,
    ) -> Result<Arc<TopicRoute>> {
        let routed = lite_parent(topic).unwrap_or(topic);
        Ok(self.adopt(topic, fetch_route(namesrv, &routed.into()).await?))
    }

    /// Caches `data` as the route of `topic`. For a lite topic, `data` is the route of its parent.
    pub fn adopt(&self, topic: &TopicName, mut data: TopicRouteData) -> Arc<TopicRoute> {
        if lite_parent(topic).is_some() {
            // Each broker of the parent can have the lite topic, as one queue.
            for queues in &mut data.queue_datas {
                queues.read_queue_nums = queues.read_queue_nums.min(1);
                queues.write_queue_nums = 0;
            }
        }
        self.put(topic, data)
    }

    /// Returns the route for sending to `topic`. If the topic has no route, returns the route of
    /// `TBW102` with the number of queues that the broker gives to the new topic.
    pub async fn get_for_sending(
        &self,
        namesrv: &NameServers,
        topic: &TopicName,
    ) -> Result<Arc<TopicRoute>> {
        let missing = match self.get(namesrv, topic).await {
            Err(error @ ClientError::NoRoute { .. }) => error,
            other => return other,
        };

        let mut data = match fetch_route(namesrv, &TopicName::from(AUTO_CREATE_TOPIC)).await {
            Err(ClientError::NoRoute { .. }) => return Err(missing),
            other => other?,
        };

        for queues in &mut data.queue_datas {
            queues.write_queue_nums = queues.write_queue_nums.min(DEFAULT_TOPIC_QUEUES);
            queues.read_queue_nums = queues.write_queue_nums;
        }
        Ok(self.put(topic, data))
    }

    /// Updates all cached routes. If a topic has no route any more, its cached route stays, as in
    /// Apache's client.
    pub async fn refresh_all(&self, namesrv: &NameServers) {
        let topics: Vec<TopicName> = self.routes.read().keys().cloned().collect();
        for topic in topics {
            if let Err(error) = self.refresh(namesrv, &topic).await {
                tracing::debug!(%topic, %error, "route not refreshed");
            }
        }
    }

    fn put(&self, topic: &TopicName, data: TopicRouteData) -> Arc<TopicRoute> {
        {
            let mut brokers = self.brokers.write();
            for broker in &data.broker_datas {
                brokers.insert(broker.broker_name.clone(), broker.clone());
            }
        }

        let mut routes = self.routes.write();
        if let Some(old) = routes.get(topic).filter(|old| old.data == data) {
            return old.clone();
        }

        let mut route = TopicRoute::new(topic, data);
        if let Some(old) = routes.get(topic) {
            route.next = AtomicUsize::new(old.next.load(Ordering::Relaxed));
        }
        let route = Arc::new(route);
        routes.insert(topic.clone(), route.clone());
        route
    }

    /// The address of broker `name` with id `id`.
    pub fn broker_address(&self, name: &BrokerName, id: i64) -> Option<String> {
        self.brokers.read().get(name)?.broker_addrs.get(&id).cloned()
    }

    /// The address of the master of broker `name`.
    pub fn master_address(&self, name: &BrokerName) -> Result<String> {
        self.broker_address(name, MASTER_ID)
            .ok_or_else(|| ClientError::NoBroker { broker: name.clone() })
    }

    /// Returns address and id of a broker to pull from: `preferred`, or else the lowest known id.
    pub fn reading_address(&self, name: &BrokerName, preferred: i64) -> Result<(String, i64)> {
        let brokers = self.brokers.read();
        let addresses = brokers.get(name).map(|broker| &broker.broker_addrs);
        addresses
            .and_then(|all| all.get_key_value(&preferred).or_else(|| all.first_key_value()))
            .map(|(id, address)| (address.clone(), *id))
            .ok_or_else(|| ClientError::NoBroker { broker: name.clone() })
    }

    /// The addresses of broker `name`, the master's first.
    pub fn addresses_of(&self, name: &BrokerName) -> Vec<String> {
        let brokers = self.brokers.read();
        let broker = brokers.get(name);
        broker.map(|broker| broker.broker_addrs.values().cloned().collect()).unwrap_or_default()
    }

    /// Returns the broker id to try after `failed`: the next higher id, or else the lowest.
    pub fn next_id(&self, name: &BrokerName, failed: i64) -> i64 {
        let brokers = self.brokers.read();
        let Some(broker) = brokers.get(name) else { return MASTER_ID };
        let mut higher = broker.broker_addrs.range(failed.saturating_add(1)..);
        let next = higher.next().or_else(|| broker.broker_addrs.first_key_value());
        next.map_or(MASTER_ID, |(id, _)| *id)
    }

    /// Returns the addresses of all known masters, and also of slaves if `with_slaves` is set.
    pub fn broker_addresses(&self, with_slaves: bool) -> BTreeSet<String> {
        let brokers = self.brokers.read();
        brokers
            .values()
            .flat_map(|broker| &broker.broker_addrs)
            .filter(|(id, _)| with_slaves || **id == MASTER_ID)
            .map(|(_, address)| address.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rmq_protocol::bodies::Body;

    fn four_queues(address: &str) -> TopicRouteData {
        let route = serde_json::json!({
            "brokerDatas": [{"brokerName": "a", "cluster": "c", "brokerAddrs": {"0": address}}],
            "queueDatas": [{"brokerName": "a", "perm": 6, "readQueueNums": 4, "writeQueueNums": 4}],
        });
        TopicRouteData::decode(route.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn round_robin_continues_when_the_route_changes() {
        let table = RouteTable::default();
        let mut sent = [0; 4];
        for port in 1..=100 {
            let route = table.put(&"t".into(), four_queues(&format!("127.0.0.1:{port}")));
            sent[route.next_queue(None).unwrap().queue_id.0 as usize] += 1;
        }
        assert_eq!(sent, [25; 4]);
    }
}
