//! Requests to a particular name server or broker.

use super::{BrokerAt, brokers_in};
use crate::Admin;
use crate::topics::reports::{group_stats_request, topic_stats_request};
use rmq_client::error::{Result, none_on};
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::bodies::route::{ClusterInfo, TopicRouteData};
use rmq_protocol::bodies::stats::{ConsumeStats, TopicStatsTable};
use rmq_protocol::frame::Request;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::forwarding::routes::route_request;

#[doc(hidden)]
impl Admin {
    /// Returns the addresses of the name servers: the configured ones, or those from the address
    /// server.
    pub async fn name_servers(&self) -> Result<Vec<String>> {
        Ok(self.session().namesrv.addresses().await?.to_vec())
    }

    /// Returns all brokers that the name server at `address` knows (request code 106).
    pub async fn brokers_at(&self, address: &str) -> Result<Vec<BrokerAt>> {
        let request = Request::of(RequestCode::GetBrokerClusterInfo);
        let info: ClusterInfo = self.body_of(address, None, &request, self.timeout()).await?;
        Ok(brokers_in(&info))
    }

    /// Returns all topics that the name server at `address` knows (request code 206).
    pub async fn topics_at(&self, address: &str) -> Result<Vec<TopicName>> {
        let request = Request::of(RequestCode::GetAllTopicListFromNameserver);
        let list: TopicList = self.body_of(address, None, &request, self.timeout()).await?;
        Ok(list.topic_list)
    }

    /// Returns the route of `topic` from the name server at `address` (request code 105), or `None`
    /// if it has none.
    pub async fn route_at(
        &self,
        address: &str,
        topic: &TopicName,
    ) -> Result<Option<TopicRouteData>> {
        let route = self.body_of(address, None, &route_request(topic), self.timeout()).await;
        none_on(ResponseCode::TopicNotExist, route)
    }

    /// Returns the first and last offsets of the queues of `topic` on the broker at `address`
    /// (request code 202). Returns `None` if the broker does not have the topic.
    pub async fn topic_ends_at(
        &self,
        address: &str,
        topic: &TopicName,
    ) -> Result<Option<TopicStatsTable>> {
        let request = topic_stats_request(topic);
        let stats = self.body_of(address, None, &request, self.timeout()).await;
        none_on(ResponseCode::TopicNotExist, stats)
    }

    /// Returns the progress of `group` on the broker at `address` (request code 208).
    pub async fn group_stats_at(&self, address: &str, group: &GroupName) -> Result<ConsumeStats> {
        let request = group_stats_request(group, None);
        self.body_of(address, None, &request, self.timeout()).await
    }
}
