//! Asks for the route of a topic, for the ends of its queues, and for the progress of groups in them.

use futures_util::future::BoxFuture;

use super::topic::failed;
use crate::Admin;
use crate::servers::cluster_view::ClusterView;
use crate::servers::maintenance::with_field;
use crate::servers::outcome::Outcome;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::five::reports::FIELDS_OF_5;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::bodies::stats::{ConsumeStats, TopicStatsTable};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::GetConsumeStatsHeader;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::{BrokerName, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

#[doc(hidden)]
impl Admin {
    /// Returns the brokers that have `topic`. `place` is a cluster to which they must belong. For a
    /// topic without a route of its own, such as a light queue, it can also be the parent topic.
    pub async fn brokers_with(
        &self,
        topic: &TopicName,
        place: Option<&str>,
    ) -> Result<ClusterView> {
        let Some(place) = place else { return self.view_of_topic(topic).await };
        if topic.starts_with(LIGHT_QUEUE_PREFIX) || hides_messages(topic) {
            // Every broker has a topic with the name of its cluster.
            return self.view_of_topic(&place.into()).await;
        }
        self.view_of_topic(topic).await?.in_cluster(place)
    }

    /// Returns the ends of the queues of `topic` on `brokers`, and the brokers that failed.
    pub async fn topic_stats_on(
        &self,
        brokers: Vec<BrokerData>,
        topic: &TopicName,
    ) -> (TopicStatsTable, Vec<Outcome>) {
        let parts = parts_from(&brokers, |address, name| {
            Box::pin(async move {
                match self
                    .body_of(address, Some(name), &topic_stats_request(topic), self.timeout())
                    .await
                {
                    Err(error) if error.is_from_proxy() => {
                        self.ends_through_proxy(name, topic).await
                    }
                    stats => stats,
                }
            })
        })
        .await;
        summed(parts, |sum: &mut TopicStatsTable, part| {
            if let Some(rate) = part.topic_put_tps {
                *sum.topic_put_tps.get_or_insert(0.0) += rate;
            }
            sum.offset_table.extend(part.offset_table);
        })
    }

    /// Returns the progress of `group` on each of `brokers`, in `topic` or in all its topics.
    pub async fn group_stats_on(
        &self,
        brokers: Vec<BrokerData>,
        group: &GroupName,
        topic: Option<&TopicName>,
    ) -> Vec<Part> {
        parts_from(&brokers, |address, name| {
            Box::pin(self.group_stats_of(address, name, group, topic))
        })
        .await
    }

    /// Like [`Admin::group_stats_on`] for one broker.
    pub async fn group_stats_of(
        &self,
        address: &str,
        broker: &BrokerName,
        group: &GroupName,
        topic: Option<&TopicName>,
    ) -> Result<ConsumeStats> {
        // The broker reads its commit log for the response. Apache's tools also wait three times as
        // long as usual.
        match self
            .body_of(address, Some(broker), &group_stats_request(group, topic), self.timeout() * 3)
            .await
        {
            Err(error) if error.is_from_proxy() => {
                Box::pin(self.progress_through_proxy(address, broker, group, topic)).await
            }
            stats => stats,
        }
    }
}

/// Calls `ask` with the address and the name of each of `brokers`, for all at the same time.
async fn parts_from<'b, B: Send>(
    brokers: &'b [BrokerData],
    ask: impl Fn(&'b str, &'b BrokerName) -> BoxFuture<'b, Result<B>>,
) -> Vec<Part<B>> {
    let mut parts = Vec::new();
    for broker in brokers {
        let name = &broker.broker_name;
        let response = broker.any_addr().map(|address| ask(address, name));
        parts.push(async move {
            let part = match response {
                Some(response) => response.await,
                None => Err(ClientError::NoBroker { broker: name.clone() }),
            };
            part.map_err(|error| failed(broker, &error))
        });
    }
    join_all(parts).await
}

/// The response of one broker, or its failure.
pub(crate) type Part<B = ConsumeStats> = Result<B, Outcome>;

/// The progress of a group on all brokers, and the brokers that failed.
pub fn total(parts: Vec<Part>) -> (ConsumeStats, Vec<Outcome>) {
    summed(parts, |sum, part| {
        sum.consume_tps += part.consume_tps;
        sum.offset_table.extend(part.offset_table);
    })
}

fn summed<B: Default>(parts: Vec<Part<B>>, add: fn(&mut B, B)) -> (B, Vec<Outcome>) {
    let mut sum = B::default();
    let mut failures = Vec::new();
    for part in parts {
        match part {
            Ok(part) => add(&mut sum, part),
            Err(failure) => failures.push(failure),
        }
    }
    (sum, failures)
}

pub(crate) fn topic_stats_request(topic: &TopicName) -> Request {
    let header = TopicHeader { topic: topic.clone() };
    with_field(Request::with_header(RequestCode::GetTopicStatsInfo, &header), FIELDS_OF_5, true)
}

pub(crate) fn group_stats_request(group: &GroupName, topic: Option<&TopicName>) -> Request {
    let header = GetConsumeStatsHeader { consumer_group: group.clone(), topic: topic.cloned() };
    with_field(Request::with_header(RequestCode::GetConsumeStats, &header), FIELDS_OF_5, true)
}
