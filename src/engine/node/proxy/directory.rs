//! Finds the broker for a request, with answers of the name servers that are a few seconds old.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::engine::client::session::namesrv::NameServers;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::route::{BrokerData, ClusterInfo, TopicRouteData};
use crate::engine::protocol::headers::route::GetRouteInfoHeader;
use crate::engine::protocol::name_rules::check_topic;
use crate::engine::protocol::names::BrokerName;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

/// Time for which an answer of the name server is cached.
const FRESH: Duration = Duration::from_secs(5);
/// The shorter time that applies after a failed call, and if the answer was empty.
const DOUBTFUL: Duration = Duration::from_millis(200);
/// Age at which the route of a topic that nobody uses is forgotten.
const UNUSED: Duration = Duration::from_secs(120);
/// Most topics that are remembered.
const MAX_TOPICS: usize = 100_000;

/// A broker that can be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub broker: BrokerName,
    pub address: String,
}

impl Place {
    /// The first attempt goes to the master, further ones to the other members in turn.
    fn of(broker: &BrokerData, attempt: usize) -> Option<Self> {
        let address = broker.broker_addrs.values().cycle().nth(attempt)?.clone();
        Some(Self { broker: broker.broker_name.clone(), address })
    }
}

/// An answer with the time at which it was last asked for.
struct Known<T> {
    value: Option<Arc<T>>,
    asked: Instant,
}

impl<T> Known<T> {
    /// Returns the cached value, or `None` if it has expired and this caller must fetch a new one.
    /// During that fetch, other callers get the old value.
    fn unless_old(&mut self, is_doubted: bool) -> Option<Option<Arc<T>>> {
        let age = if is_doubted || self.value.is_none() { DOUBTFUL } else { FRESH };
        if self.asked.elapsed() <= age {
            return Some(self.value.clone());
        }
        self.asked = Instant::now();
        None
    }
}

/// The brokers and the routes of topics. While no name server answers, the last answers stay in use.
pub struct Directory {
    name_servers: NameServers,
    cluster: String,
    brokers: Mutex<Option<Known<ClusterInfo>>>,
    routes: Mutex<HashMap<String, Known<TopicRouteData>>>,
}

impl Directory {
    pub fn new(name_servers: NameServers, cluster: String) -> Self {
        Self { name_servers, cluster, brokers: Mutex::default(), routes: Mutex::default() }
    }

    /// `Ok(None)` if the name server does not know the topic.
    async fn fetch<T: Body>(&self, request: &Request) -> Result<Option<Arc<T>>, ()> {
        let failed = |error: &dyn std::fmt::Display| tracing::debug!(%error, "no route is fetched");
        let (answer, _) = self.name_servers.call(request).await.map_err(|error| failed(&error))?;
        match answer.response_code() {
            ResponseCode::TopicNotExist => Ok(None),
            _ => Ok(Some(Arc::new(T::decode(answer.body()).map_err(|error| failed(&error))?))),
        }
    }

    async fn brokers(&self, is_doubted: bool) -> Arc<ClusterInfo> {
        let known = self.brokers.lock().as_mut().and_then(|known| known.unless_old(is_doubted));
        if let Some(info) = known {
            return info.unwrap_or_default();
        }
        let fetched = self.fetch(&Request::bare(RequestCode::GetBrokerClusterInfo)).await;
        let mut known = self.brokers.lock();
        let value = fetched.unwrap_or_else(|()| known.take()?.value);
        *known = Some(Known { value: value.clone(), asked: Instant::now() });
        value.unwrap_or_default()
    }

    /// The route of `topic`; `None` if it has none.
    pub async fn route(&self, topic: &str, is_doubted: bool) -> Option<Arc<TopicRouteData>> {
        let known =
            self.routes.lock().get_mut(topic).and_then(|known| known.unless_old(is_doubted));
        if let Some(route) = known {
            return route;
        }
        check_topic(topic).ok()?;
        let header =
            GetRouteInfoHeader { topic: topic.into(), accept_standard_json_only: Some(true) };
        let fetched = self.fetch(&Request::new(RequestCode::GetRouteInfoByTopic, &header)).await;
        let mut routes = self.routes.lock();
        let value = fetched.unwrap_or_else(|()| routes.get(topic)?.value.clone());
        if routes.len() < MAX_TOPICS || routes.contains_key(topic) {
            routes.insert(topic.to_owned(), Known { value: value.clone(), asked: Instant::now() });
        }
        value
    }

    /// The broker `name`, for the attempt with this number.
    pub async fn named(&self, name: &str, attempt: usize) -> Option<Place> {
        self.find(name, attempt > 0, attempt).await
    }

    /// The master of the broker `name`, or a slave while it has none. `is_doubted` after a failure.
    pub async fn master(&self, name: &str, is_doubted: bool) -> Option<Place> {
        self.find(name, is_doubted, 0).await
    }

    async fn find(&self, name: &str, is_doubted: bool, attempt: usize) -> Option<Place> {
        let mut info = self.brokers(is_doubted).await;
        if !info.broker_addr_table.contains_key(name) {
            info = self.brokers(true).await;
        }
        Place::of(info.broker_addr_table.get(name)?, attempt)
    }

    /// The brokers of `topic`.
    pub async fn of_topic(&self, topic: &str, attempt: usize) -> Vec<Place> {
        let route = self.route(topic, attempt > 0).await;
        let brokers = route.iter().flat_map(|route| &route.broker_datas);
        brokers.filter_map(|broker| Place::of(broker, attempt)).collect()
    }

    /// The brokers of the configured cluster, or all if there is no such cluster.
    pub async fn of_cluster(&self, attempt: usize) -> Vec<Place> {
        let mut info = self.brokers(attempt > 0).await;
        if info.broker_addr_table.is_empty() {
            info = self.brokers(true).await;
        }
        let own = info.cluster_addr_table.get(self.cluster.as_str());
        let brokers = info.broker_addr_table.values();
        let brokers =
            brokers.filter(|broker| own.is_none_or(|own| own.contains(&broker.broker_name)));
        brokers.filter_map(|broker| Place::of(broker, attempt)).collect()
    }

    /// Forgets the routes that were not used for a while.
    pub fn expire(&self) {
        self.routes.lock().retain(|_, known| known.asked.elapsed() < UNUSED);
    }
}
