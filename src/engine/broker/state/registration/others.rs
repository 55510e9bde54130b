//! Asks other brokers for the settings and groups of topics and for their gRPC ports, and caches
//! the responses.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::timeout;

use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::lists::GroupList;
use rmq_protocol::bodies::route::{BrokerData, TopicRouteData};
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::groups::{GetConsumeStatsHeader, GroupHeader};
use rmq_protocol::headers::rmq_only::{CREATED_AGO, EXISTING_ONLY};
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::names::{BrokerName, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::client::Client;
use rmq_remoting::forwarding::last_known::{LastKnown, LookupResult, NoResponse, decoded};
use rmq_remoting::forwarding::link::Link;
use rmq_remoting::forwarding::liveness::Liveness;
use rmq_remoting::tls::ClientTls;

/// Timeout of one request to another broker.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

pub struct Others {
    pub liveness: Liveness,
    tls: Option<Arc<ClientTls>>,
    topics: LastKnown<(BrokerName, TopicName), TopicConfig>,
    /// By the address in routes.
    grpc_addresses: LastKnown<String, String>,
}

impl Others {
    pub fn new(tls: Option<Arc<ClientTls>>) -> Self {
        Self {
            liveness: Liveness::new(tls.clone()),
            tls,
            topics: LastKnown::default(),
            grpc_addresses: LastKnown::default(),
        }
    }

    /// The settings of `topic` on `broker`. `None` if the broker responds, but does not show them
    /// to this broker.
    pub async fn topic(
        &self,
        broker: &BrokerData,
        topic: &str,
        account: Option<Credentials>,
    ) -> LookupResult<TopicConfig> {
        let fetch = || {
            let client = Client::between_nodes(account, self.tls.clone());
            let addresses = broker.broker_addrs.clone();
            let request = Request::with_header(
                RequestCode::GetTopicConfig,
                &TopicHeader { topic: topic.into() },
            );
            async move {
                for address in addresses.values() {
                    if let Ok(response) = client.call(address, &request, REQUEST_TIMEOUT).await {
                        return decoded(&response).or(Ok(None));
                    }
                }
                Err(NoResponse)
            }
            .boxed()
        };
        self.topics.get((broker.broker_name.clone(), topic.into()), None, fetch).await
    }

    /// The settings of `group` on the broker at `address`. Not cached. Fails also if the group is missing.
    pub async fn group(
        &self,
        address: &str,
        group: &GroupName,
        account: Option<Credentials>,
    ) -> Result<Arc<SubscriptionGroupConfig>, NoResponse> {
        decoded(&self.ask_for_group(address, group, account).await?)?.ok_or(NoResponse)
    }

    /// The milliseconds since the broker at `address` has created `group`, if it tells that.
    pub async fn age_of_group(
        &self,
        address: &str,
        group: &GroupName,
        account: Option<Credentials>,
    ) -> Option<i64> {
        let response = self.ask_for_group(address, group, account).await.ok()?;
        response.fields().get(CREATED_AGO).ok()??.parse().ok()
    }

    async fn ask_for_group(
        &self,
        address: &str,
        group: &GroupName,
        account: Option<Credentials>,
    ) -> Result<Frame, NoResponse> {
        let header = GroupHeader { group: group.clone() };
        let mut request = Request::with_header(RequestCode::GetGroupConfig, &header);
        request.fields.set(EXISTING_ONLY, true.to_string());
        let client = Client::between_nodes(account, self.tls.clone());
        client.call(address, &request, REQUEST_TIMEOUT).await.or(Err(NoResponse))
    }

    /// The groups that have offsets in `topic` on the broker at `address`. Not cached.
    pub async fn groups_in(
        &self,
        address: &str,
        topic: &TopicName,
        account: Option<Credentials>,
    ) -> Result<Vec<GroupName>, NoResponse> {
        let client = Client::between_nodes(account, self.tls.clone());
        let mut found = Vec::new();
        let call = async |request| {
            client.call(address, &request, REQUEST_TIMEOUT).await.or(Err(NoResponse))
        };
        let header = TopicHeader { topic: topic.clone() };
        let response =
            call(Request::with_header(RequestCode::QueryTopicConsumeByWho, &header)).await?;
        // The list also has groups that broadcast.
        for group in &decoded::<GroupList>(&response)?.ok_or(NoResponse)?.group_list {
            let header = GetConsumeStatsHeader { consumer_group: group.clone(), topic: None };
            let response =
                call(Request::with_header(RequestCode::GetConsumeStats, &header)).await?;
            let stats = decoded::<ConsumeStats>(&response)?.ok_or(NoResponse)?;
            if stats.offset_table.keys().any(|queue| queue.topic == *topic) {
                found.push(group.clone());
            }
        }
        Ok(found)
    }

    /// Where the broker at `address` in `route` speaks gRPC. Apache does so only on the port of its local
    /// proxy, which is the same on all machines. `config` is the configuration of this broker.
    ///
    /// Returns `address` itself unless a probe finds gRPC on `grpcServerPort` of that host.
    pub async fn grpc_address(
        &self,
        route: &TopicRouteData,
        address: &str,
        config: &BrokerConfig,
    ) -> String {
        let port = config.grpc_server_port;
        let own_address = config.broker_address();
        let is_beside_this = address != own_address && host(address) == host(&own_address);
        let is_there = |broker: &&BrokerData| {
            broker.broker_addrs.values().any(|other| host(other) == host(address))
        };
        // On a shared host, the port may belong to another broker.
        if port == 0 || is_beside_this || route.broker_datas.iter().filter(is_there).count() > 1 {
            return address.to_owned();
        }

        let fetch = || {
            first_with_grpc(
                [format!("{}:{port}", host(address)), address.to_owned()],
                self.tls.clone(),
            )
            .boxed()
        };
        let known = self.grpc_addresses.get(address.to_owned(), None, fetch).await;
        known.ok().flatten().map_or_else(|| address.to_owned(), Arc::unwrap_or_clone)
    }

    /// Forgets the responses that were not used for a while.
    pub fn expire(&self) {
        self.topics.expire();
        self.liveness.expire();
        self.grpc_addresses.expire();
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

async fn first_with_grpc(
    addresses: [String; 2],
    tls: Option<Arc<ClientTls>>,
) -> LookupResult<String> {
    for address in addresses {
        let call = async { Link::open(&address, tls.clone()).await?.probe().await };
        if matches!(timeout(REQUEST_TIMEOUT, call).await, Ok(Ok(()))) {
            return Ok(Some(Arc::new(address)));
        }
    }
    Err(NoResponse)
}
