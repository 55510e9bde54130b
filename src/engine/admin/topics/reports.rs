//! Reads the route and the queues of a topic as the tools of RocketMQ 5 do: with their further figures,
//! and from a choice of brokers.

use super::topic::failed;
use crate::engine::admin::servers::maintenance::with_field;
use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::five::lite::LIGHT_QUEUE_PREFIX;
use crate::engine::protocol::bodies::five::reports::{
    ConsumeStats5, FIELDS_OF_5, Route5, TopicStats5,
};
use crate::engine::protocol::bodies::route::BrokerData;
use crate::engine::protocol::headers::groups::GetConsumeStatsHeader;
use crate::engine::protocol::headers::route::GetRouteInfoHeader;
use crate::engine::protocol::headers::topics::TopicHeader;
use crate::engine::protocol::name_rules::hides_messages;
use crate::engine::protocol::names::{GroupName, TopicName};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

impl Admin {
    /// Like [`Admin::topic_route`], with the fields of RocketMQ 5.
    pub(crate) async fn route_of_5(&self, topic: &TopicName) -> Result<Route5> {
        let header =
            GetRouteInfoHeader { topic: topic.clone(), accept_standard_json_only: Some(true) };
        self.body_of_namesrv(&Request::new(RequestCode::GetRouteInfoByTopic, &header)).await
    }

    /// Returns the brokers that have `topic`. `place` is a cluster to which they must belong. For a
    /// topic without a route of its own, such as a light queue, it can also be the parent topic.
    pub(crate) async fn brokers_with(
        &self,
        topic: &TopicName,
        place: Option<&str>,
    ) -> Result<Vec<BrokerData>> {
        let Some(place) = place else { return Ok(self.topic_route(topic).await?.broker_datas) };
        if topic.starts_with(LIGHT_QUEUE_PREFIX) || hides_messages(topic) {
            // Every broker has a topic with the name of its cluster.
            return Ok(self.topic_route(&place.into()).await?.broker_datas);
        }
        let brokers = self.topic_route(topic).await?.broker_datas.into_iter();
        let (inside, outside): (Vec<_>, _) = brokers.partition(|b| b.cluster.as_str() == place);
        if inside.is_empty() {
            let mut known: Vec<_> = outside.iter().map(|b| b.cluster.to_string()).collect();
            known.dedup();
            return Err(ClientError::NoCluster { cluster: place.to_owned(), known });
        }
        Ok(inside)
    }

    /// Returns the ends of the queues of `topic` on `brokers`, and the brokers that failed.
    pub(crate) async fn topic_stats_on(
        &self,
        brokers: Vec<BrokerData>,
        topic: &TopicName,
    ) -> (TopicStats5, Vec<Outcome>) {
        let header = TopicHeader { topic: topic.clone() };
        let request = Request::new(RequestCode::GetTopicStatsInfo, &header);
        self.sum_of(brokers, request, |sum: &mut TopicStats5, part| {
            sum.topic_put_tps += part.topic_put_tps;
            sum.offset_table.extend(part.offset_table);
        })
        .await
    }

    /// Returns the progress of `group` on `brokers`, and the brokers that failed.
    pub(crate) async fn progress_of_5(
        &self,
        brokers: Vec<BrokerData>,
        group: &GroupName,
        topic: Option<&TopicName>,
    ) -> (ConsumeStats5, Vec<Outcome>) {
        let header = GetConsumeStatsHeader { consumer_group: group.clone(), topic: topic.cloned() };
        let request = Request::new(RequestCode::GetConsumeStats, &header);
        self.sum_of(brokers, request, |sum: &mut ConsumeStats5, part| {
            sum.consume_tps += part.consume_tps;
            sum.offset_table.extend(part.offset_table);
        })
        .await
    }

    async fn sum_of<B: Body + Default + Send + 'static>(
        &self,
        brokers: Vec<BrokerData>,
        request: Request,
        add: impl Fn(&mut B, B),
    ) -> (B, Vec<Outcome>) {
        let request = with_field(request, FIELDS_OF_5, true);
        let parts = for_all(brokers, |broker| {
            let (admin, request) = (self.clone(), request.clone());
            async move {
                let address = broker.any_addr().unwrap_or_default();
                // The broker reads its commit log for the answer.
                let part = admin.body_of(address, None, &request, admin.timeout() * 3).await;
                part.map_err(|error| failed(&broker, &error))
            }
        });
        let (mut sum, mut failures) = (B::default(), Vec::new());
        for part in parts.await {
            part.map_or_else(|failure| failures.push(failure), |part| add(&mut sum, part));
        }
        (sum, failures)
    }
}
