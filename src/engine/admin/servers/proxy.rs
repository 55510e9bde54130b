//! Serves queries about named topics and groups with client requests, because a proxy supports no
//! others.
//!
//! In the routes of a proxy, all brokers have its address, so each request must name its broker.

use futures_util::future::try_join_all;

use crate::Admin;
use crate::servers::outcome::{Failure, Lack};
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::Abilities;
use rmq_protocol::bodies::stats::{ConsumeStats, QueueProgress, TopicStatsTable};
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, TopicName, retry_topic};
use rmq_protocol::request::codes::RequestCode;

#[doc(hidden)]
impl Admin {
    /// The same client for a command about `topics`.
    pub fn about_topics(&self, topics: &[TopicName]) -> Self {
        Self { named_topics: topics.into(), ..self.clone() }
    }

    /// The topics of `group` as far as the proxy at `address` shows them: the named ones, those of the
    /// members that use this proxy, and the retry topic.
    pub(super) async fn topics_through_proxy(
        &self,
        address: &str,
        group: &GroupName,
    ) -> Result<Vec<TopicName>> {
        let mut topics = self.named_topics.to_vec();
        if topics.is_empty() {
            let Some(online) = self.group_connections_at(group, address).await? else {
                let reason = format!(
                    "a proxy cannot list the topics of consumer group {group}; name them with --topic"
                );
                return Err(ClientError::unsupported(
                    RequestCode::GetConsumeStats,
                    address,
                    reason,
                ));
            };
            topics.extend(online.subscription_table.into_keys());
        }
        topics.push(retry_topic(group));
        Ok(topics)
    }

    /// Why a group can have members that the server at `address` does not list.
    pub async fn hidden_members(&self, address: &str) -> Option<Failure> {
        if !self.abilities(address).await.is_ok_and(Abilities::is_proxy_of_apache) {
            return None;
        }
        Some(Failure {
            lack: Some(Lack::Request),
            ..Failure::because("a proxy does not see the members that connect to brokers directly")
        })
    }

    /// The readable queues of `topic` on `broker`; none if the topic has no route.
    async fn queues_on(&self, broker: &BrokerName, topic: &TopicName) -> Result<Vec<MessageQueue>> {
        let route = match self.session.routes.get(&self.session.namesrv, topic).await {
            Err(ClientError::NoRoute { .. }) => return Ok(Vec::new()),
            route => route?,
        };
        Ok(route.readable.iter().filter(|queue| queue.broker_name == *broker).cloned().collect())
    }

    /// The ends of the queues of `topic` on `broker`, without times.
    pub(crate) async fn ends_through_proxy(
        &self,
        broker: &BrokerName,
        topic: &TopicName,
    ) -> Result<TopicStatsTable> {
        let mut stats = TopicStatsTable::default();
        stats.offset_table.extend(self.ends_of_queues(self.queues_on(broker, topic).await?).await?);
        Ok(stats)
    }

    /// The progress of `group` on `broker` in `only`, or in those of its topics in which it has an offset.
    pub(crate) async fn progress_through_proxy(
        &self,
        address: &str,
        broker: &BrokerName,
        group: &GroupName,
        only: Option<&TopicName>,
    ) -> Result<ConsumeStats> {
        self.warn(
            "a proxy shows no rates, and no unacknowledged messages of gRPC consumers".to_owned(),
        );

        let topics = match only {
            Some(topic) => vec![topic.clone()],
            None => self.topics_through_proxy(address, group).await?,
        };

        let mut stats = ConsumeStats::default();
        for topic in &topics {
            let queues = self.ends_through_proxy(broker, topic).await?.offset_table;
            let offsets = Vec::from_iter(
                queues.keys().map(|queue| self.stored_offset_at(address, group, queue)),
            );
            let offsets = try_join_all(offsets).await?;
            if only.is_none() && offsets.iter().all(Option::is_none) {
                continue;
            }

            for ((queue, ends), offset) in queues.into_iter().zip(offsets) {
                let consumer_offset = offset.unwrap_or_default();
                // Deleted messages count as finished, which subtracts them from the lag.
                let deleted = ends.min_offset.since(consumer_offset).max(0);
                let progress = QueueProgress {
                    broker_offset: ends.max_offset,
                    consumer_offset,
                    finished: Some(deleted),
                    ..QueueProgress::default()
                };
                stats.offset_table.insert(queue, progress);
            }
        }
        Ok(stats)
    }
}
