//! Finds the broker for a request, using responses of the name servers that are a few seconds old.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;

use rmq_client::session::config::NamesrvAddrs;
use rmq_client::session::namesrv::NameServers;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::absence::ABSENT_MASTERS;
use rmq_protocol::bodies::route::{BrokerData, ClusterInfo, TopicRouteData};
use rmq_protocol::frame::Request;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::forwarding::last_known::{LastKnown, LookupResult, NoResponse, decoded};
use rmq_remoting::forwarding::liveness::Liveness;
use rmq_remoting::forwarding::routes::{Routes, route_request};

/// After a failed call, cached data that is older than this is fetched again.
const REFRESH_AGE: Duration = Duration::from_millis(200);

/// The name and one address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    pub broker: BrokerName,
    pub address: String,
}

impl BrokerAddress {
    fn of(broker: &BrokerData, attempt: usize) -> Option<Self> {
        let address = broker.address_for(attempt)?.to_owned();
        Some(Self { broker: broker.broker_name.clone(), address })
    }
}

/// Caches the brokers and the routes of topics. While no name server responds, the cached data stays
/// in use.
pub struct Directory {
    name_servers: ArcSwap<NameServers>,
    cluster: String,
    brokers: LastKnown<(), ClusterInfo>,
    routes: Routes,
    pub liveness: Liveness,
    /// Whether the last request to the name servers got a response.
    is_reachable: Arc<AtomicBool>,
}

impl Directory {
    pub fn new(name_servers: NameServers, cluster: String, liveness: Liveness) -> Self {
        Self {
            name_servers: ArcSwap::from_pointee(name_servers),
            cluster,
            brokers: LastKnown::default(),
            routes: Routes::default(),
            liveness,
            is_reachable: Arc::default(),
        }
    }

    pub fn use_name_servers(&self, addresses: NamesrvAddrs) {
        self.name_servers.store(Arc::new(self.name_servers.load().at(addresses)));
    }

    fn fetch<T: Body + 'static>(&self, request: Request) -> BoxFuture<'static, LookupResult<T>> {
        let name_servers = self.name_servers.load_full();
        let is_reachable = self.is_reachable.clone();
        Box::pin(async move {
            let response = name_servers.call(&request).await;
            is_reachable.store(response.is_ok(), Ordering::Relaxed);
            let response =
                response.inspect_err(|error| tracing::debug!(%error, "no route is fetched"));
            let (response, _) = response.or(Err(NoResponse))?;
            decoded(&response)
        })
    }

    /// All brokers. They are fetched first if the cached list is older than `max_age`.
    async fn brokers(&self, max_age: Option<Duration>) -> Arc<ClusterInfo> {
        let fetch = || self.fetch(Request::of(RequestCode::GetBrokerClusterInfo));
        let known = self.brokers.get((), max_age, fetch).await;
        known.ok().flatten().unwrap_or_default()
    }

    pub async fn route(&self, topic: &str, refresh: bool) -> LookupResult<TopicRouteData> {
        self.routes
            .of(topic, None, refresh.then_some(REFRESH_AGE), |request| self.fetch(request))
            .await
    }

    /// The absent masters of `topic`, as a name server of rmq writes them into its response. Only
    /// tools ask for them, so they are not cached.
    pub async fn absent_masters(&self, topic: &str) -> Option<String> {
        let mut request = route_request(topic);
        request.fields.set(ABSENT_MASTERS, true.to_string());
        let (response, _) = self.name_servers.load_full().call(&request).await.ok()?;
        Some(response.fields().get(ABSENT_MASTERS).ok()??.into_owned())
    }

    /// The broker `name`, for the attempt with this number.
    pub async fn named(&self, name: &str, attempt: usize) -> Option<BrokerAddress> {
        let info = self.brokers_with(name, attempt > 0).await;
        let broker = info.broker_addr_table.get(name)?;
        let address = self.liveness.member_of(broker, attempt)?.to_owned();
        Some(BrokerAddress { broker: broker.broker_name.clone(), address })
    }

    /// The master of the broker `name`, or a slave while there is no master. Set `refresh` after a
    /// failure.
    pub async fn master(&self, name: &str, refresh: bool) -> Option<BrokerAddress> {
        BrokerAddress::of(self.brokers_with(name, refresh).await.broker_addr_table.get(name)?, 0)
    }

    /// All brokers. They are fetched again if `name` is not among them.
    async fn brokers_with(&self, name: &str, refresh: bool) -> Arc<ClusterInfo> {
        let mut info = self.brokers(refresh.then_some(REFRESH_AGE)).await;
        // A client can know a broker that has just registered. The first round may only wait for a
        // fetch that began before the registration.
        for _ in 0..2 {
            if info.broker_addr_table.contains_key(name) {
                break;
            }
            info = self.brokers(Some(Duration::ZERO)).await;
        }
        info
    }

    /// The brokers of `topic`.
    pub async fn of_topic(&self, topic: &str, attempt: usize) -> Vec<BrokerAddress> {
        let route = self.route(topic, attempt > 0).await;
        let brokers = route.iter().flatten().flat_map(|route| &route.broker_datas);
        brokers.filter_map(|broker| BrokerAddress::of(broker, attempt)).collect()
    }

    /// The brokers of the configured cluster, or all if there is no such cluster.
    pub async fn of_cluster(&self, attempt: usize) -> Vec<BrokerAddress> {
        let mut info = self.brokers((attempt > 0).then_some(REFRESH_AGE)).await;
        if info.broker_addr_table.is_empty() {
            info = self.brokers(Some(Duration::ZERO)).await;
        }
        let members = info.cluster_addr_table.get(self.cluster.as_str());
        let brokers = info.broker_addr_table.values();
        let brokers = brokers
            .filter(|broker| members.is_none_or(|members| members.contains(&broker.broker_name)));
        brokers.filter_map(|broker| BrokerAddress::of(broker, attempt)).collect()
    }

    /// Forgets the routes that were not used for a while, if they can be fetched again.
    pub fn expire(&self) {
        self.liveness.expire();
        if self.is_reachable.load(Ordering::Relaxed) {
            self.routes.expire();
        }
    }
}
