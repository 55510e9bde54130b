//! Asks the name servers for routes, and remembers the last ones.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join, select_ok};

use super::announcer::Announcer;
use super::timeout_of;
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::route::{BrokerData, QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::names::BrokerName;
use rmq_remoting::forwarding::last_known::{LookupResult, NoResponse, decoded};
use rmq_remoting::forwarding::routes::route_request;
use rmq_util::addresses::Ends;

/// Time without a response after which the next name server is asked too.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(200);
/// Longest time for which a request waits for the first registration.
const FIRST_REGISTRATION: Duration = Duration::from_secs(1);

/// The route of a topic that no name server knows, because the broker has none.
pub fn own_route(config: &BrokerConfig, topic: &TopicConfig) -> TopicRouteData {
    let broker_name = BrokerName::from(config.broker_name.as_str());
    let queues = QueueData {
        broker_name: broker_name.clone(),
        perm: topic.perm,
        read_queue_nums: topic.read_queue_nums,
        topic_sys_flag: topic.topic_sys_flag,
        write_queue_nums: topic.write_queue_nums,
    };
    let broker_addrs = [(0, config.broker_address())].into_iter().collect();
    let broker = BrokerData { broker_addrs, broker_name, ..BrokerData::default() };
    TopicRouteData {
        broker_datas: vec![broker],
        queue_datas: vec![queues],
        ..TopicRouteData::default()
    }
}

impl Announcer<'_> {
    /// Asks for the route of `topic`. `None` if no name server names one.
    pub async fn route(&self, topic: &str) -> Option<TopicRouteData> {
        self.current_route(topic).await.ok()?.map(Arc::unwrap_or_clone)
    }

    /// Like [`Announcer::route`], but fails if no name server responds.
    pub async fn current_route(&self, topic: &str) -> LookupResult<TopicRouteData> {
        self.fetch_route(&route_request(topic)).await
    }

    /// The last known route of `topic`. If that is older than `max_age`, waits a moment for a new one.
    pub async fn known_route(
        &self,
        topic: &str,
        max_age: Option<Duration>,
    ) -> LookupResult<TopicRouteData> {
        self.registration
            .routes
            .of(topic, None, max_age, |request| self.fetch_route(&request))
            .await
    }

    /// Like [`Announcer::known_route`] at any age. Also fails while this broker has name servers,
    /// but does not know their addresses yet.
    pub async fn certain_route(&self, topic: &str) -> LookupResult<TopicRouteData> {
        let config = self.config.current();
        let is_named = config.namesrv_addr.as_deref().is_some_and(|list| !list.trim().is_empty());
        let has_name_servers = is_named || config.fetch_namesrv_addr_by_address_server;
        if has_name_servers {
            self.await_first_registration().await;
        }
        match self.known_route(topic, None).await? {
            None if has_name_servers && self.registration.status().is_empty() => Err(NoResponse),
            route => Ok(route),
        }
    }

    /// Clients can return to a broker some milliseconds before a name server knows it again.
    async fn await_first_registration(&self) {
        let attempted = self.registration.attempted.notified();
        if self.registration.is_beginning() {
            drop(tokio::time::timeout(FIRST_REGISTRATION, attempted).await);
        }
    }

    /// The current route of `topic`, or else the last known one, with the broker addresses that the
    /// `advertise` rules select for `client`. A client that is new during an outage gets the default addresses.
    pub async fn route_for(&self, topic: &str, client: Ends) -> LookupResult<TopicRouteData> {
        let fetch = |request| self.fetch_route(&request);
        let for_client =
            self.registration.routes.of(topic, Some(client), Some(Duration::ZERO), fetch);
        let (for_client, common) = join(for_client, self.known_route(topic, None)).await;
        // Sends must not be placed by an older route than the client has.
        if let (Ok(Some(for_client)), Ok(common)) = (&for_client, &common)
            && common.as_ref().is_none_or(|common| common.queue_datas != for_client.queue_datas)
        {
            drop(self.known_route(topic, Some(Duration::ZERO)).await);
        }
        for_client.or(common)
    }

    /// Forgets the unused routes, if they can be fetched again.
    pub fn expire_routes(&self) {
        self.registration.others.expire();
        let servers = self.registration.status();
        if servers.is_empty() || servers.values().any(|knows| *knows) {
            self.registration.routes.expire();
        }
    }

    /// Asks the name servers that know this broker. The others have just started, and their routes
    /// are incomplete.
    fn fetch_route(&self, request: &Request) -> BoxFuture<'static, LookupResult<TopicRouteData>> {
        let servers = self.registration.status();
        let timeout = timeout_of(&self.config.current());
        let has_servers = !servers.is_empty();
        let known = servers.into_iter().filter(|(_, knows)| *knows).zip(0..);
        let calls = Vec::from_iter(known.map(|((server, _), index)| {
            let client = self.registration.client.clone();
            let request = request.clone();
            Box::pin(async move {
                if index > 0 {
                    tokio::time::sleep(NEXT_SERVER_DELAY * index).await;
                }
                decoded(&client.call(&server, &request, timeout).await.or(Err(NoResponse))?)
            })
        }));
        Box::pin(async move {
            if calls.is_empty() {
                return if has_servers { Err(NoResponse) } else { Ok(None) };
            }
            select_ok(calls).await.map(|(route, _)| route)
        })
    }
}
