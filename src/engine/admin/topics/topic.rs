//! Requests about topics: names, routes, queues, clusters and consumer groups.

use std::collections::{BTreeMap, BTreeSet};

use super::tables::TABLE_TIMEOUT;
use crate::servers::outcome::{Failure, Outcome};
use crate::view::{QueueRow, TopicRow, TopicStatus};
use crate::{Admin, for_all};
use rmq_client::error::{ClientError, Result, unreadable_body};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::consume_queue::ConsumeQueueBody;
use rmq_protocol::bodies::lists::{GroupList, TopicList};
use rmq_protocol::bodies::route::{BrokerData, TopicRouteData};
use rmq_protocol::bodies::stats::TopicOffset;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::query::QueryConsumeQueueHeader;
use rmq_protocol::headers::route::GetTopicsByClusterHeader;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::names::{ClusterName, GroupName, MessageQueue, TopicName, is_group_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

impl Admin {
    /// Returns the settings of `topic` on the broker at `address`; `None` if the broker does not have the topic.
    pub(crate) async fn topic_config_at(
        &self,
        address: &str,
        topic: &TopicName,
    ) -> Result<Option<TopicConfig>> {
        Ok(self.topic_configs_at(address, std::slice::from_ref(topic)).await?.remove(topic))
    }

    /// Returns the settings of those of `topics` that the broker at `address` has, and possibly of
    /// others. Unless `topics` has exactly one name, the whole table of the broker is returned.
    #[doc(hidden)]
    pub async fn topic_configs_at(
        &self,
        address: &str,
        topics: &[TopicName],
    ) -> Result<BTreeMap<TopicName, TopicConfig>> {
        if let [topic] = topics
            && self.abilities(address).await?.shows_single_topics()
        {
            let request = Request::with_header(
                RequestCode::GetTopicConfig,
                &TopicHeader { topic: topic.clone() },
            );
            match self.body_of(address, None, &request, self.timeout()).await {
                Ok(config) => return Ok([(topic.clone(), config)].into_iter().collect()),
                Err(ClientError::Broker { code: ResponseCode::TopicNotExist, .. }) => {
                    return Ok(BTreeMap::new());
                }
                Err(error) if error.is_unsupported() => {}
                Err(error) => return Err(error),
            }
        }

        let request = Request::of(RequestCode::GetAllTopicConfig);
        let table: TopicConfigTable = self.body_of(address, None, &request, TABLE_TIMEOUT).await?;
        Ok(table.topic_config_table)
    }

    /// Like [`Admin::topic_config_at`], for a caller that only shows attributes. Returns `None` if they cannot be read.
    #[doc(hidden)]
    pub async fn topic_with_attributes(
        &self,
        address: &str,
        topic: &TopicName,
    ) -> Option<TopicConfig> {
        if !self.abilities(address).await.ok()?.has_settings_of_5() {
            return None;
        }
        self.topic_config_at(address, topic).await.ok()?
    }

    /// Returns all topics that the name server knows, sorted, including retry and dead-letter
    /// topics.
    pub async fn topic_names(&self) -> Result<Vec<TopicName>> {
        self.whole(|admin| async move {
            let request = Request::of(RequestCode::GetAllTopicListFromNameserver);
            let response = admin.ask_with_absent(request).await?;
            let mut topics = response.responses.body::<TopicList>()?.topic_list;
            topics.sort();
            topics.dedup();

            let is_listed =
                |topic: &str| topics.binary_search_by(|listed| listed.as_str().cmp(topic)).is_ok();
            // A broker has a topic with its own name, which stays in the list while a slave is left.
            for master in response.absent.iter().filter(|master| !is_listed(&master.name)) {
                admin.record_absent(master);
            }
            Ok(topics)
        })
        .await
    }

    /// Returns the topics of the registered brokers of `cluster`.
    #[doc(hidden)]
    pub async fn topics_in(&self, cluster: &str) -> Result<Vec<TopicName>> {
        let request = Request::with_header(
            RequestCode::GetTopicsByCluster,
            &GetTopicsByClusterHeader { cluster: cluster.into() },
        );
        Ok(self.body_of_name_servers::<TopicList>(&request).await?.topic_list)
    }

    /// Returns all topics with their clusters and consumer groups. Retry and dead-letter topics are
    /// left out, as in `mqadmin topicList -c`.
    pub async fn topic_list_with_groups(&self) -> Result<Vec<TopicRow>> {
        self.whole(|admin| async move {
            let topics: Vec<TopicName> = admin
                .topic_names()
                .await?
                .into_iter()
                .filter(|topic| !is_group_topic(topic))
                .collect();
            let rows = for_all(topics, |topic| {
                let admin = admin.clone();
                async move {
                    let mut row = TopicRow {
                        topic,
                        message_type: None,
                        clusters: vec![],
                        groups: vec![],
                        error: None,
                    };
                    if let Err(error) = admin.fill_topic_row(&mut row).await {
                        row.error = Some(Failure::from(&error));
                    }
                    row
                }
            });

            let (mut rows, known) = tokio::join!(rows, admin.known_groups());
            // Brokers also list deleted groups that have left offsets.
            for row in &mut rows {
                row.groups.retain(|group| known.has(group));
            }
            Ok(rows)
        })
        .await
    }

    async fn fill_topic_row(&self, row: &mut TopicRow) -> Result<()> {
        let route = self.topic_route(&row.topic).await?;
        row.clusters = clusters(&route);
        if let Some(address) = route.broker_datas.first().and_then(BrokerData::any_addr) {
            row.message_type = self
                .topic_with_attributes(address, &row.topic)
                .await
                .and_then(|config| config.type_name());
        }

        let mut groups: BTreeSet<GroupName> = BTreeSet::new();
        let mut failed = None;
        for broker in &route.broker_datas {
            match self.groups_of_topic(broker, &row.topic).await {
                Ok(found) => groups.extend(found),
                Err(error) => failed = Some(error),
            }
        }
        row.groups = groups.into_iter().collect();
        failed.map_or(Ok(()), Err)
    }

    /// Returns the groups of `topic` on `broker`: those with a stored offset and those that are
    /// online (request code 300).
    #[doc(hidden)]
    pub async fn groups_of_topic(
        &self,
        broker: &BrokerData,
        topic: &TopicName,
    ) -> Result<Vec<GroupName>> {
        let Some(address) = broker.any_addr() else { return Ok(Vec::new()) };
        let header = TopicHeader { topic: topic.clone() };
        let request = Request::with_header(RequestCode::QueryTopicConsumeByWho, &header);
        let list: GroupList =
            self.body_of(address, Some(&broker.broker_name), &request, self.timeout()).await?;
        Ok(list.group_list)
    }

    /// Returns the clusters that have `topic`, sorted.
    pub async fn topic_clusters(&self, topic: &TopicName) -> Result<Vec<ClusterName>> {
        self.whole(|admin| async move { Ok(clusters(&admin.topic_route(topic).await?)) }).await
    }

    /// Returns the first and last offset of every queue of `topic`, from every broker in its route.
    ///
    /// # Errors
    /// The topic has no route. If no broker responds, there is no error, but the result contains
    /// only failures.
    pub async fn topic_status(&self, topic: &TopicName) -> Result<TopicStatus> {
        let query = |admin: Self| async move { admin.ends_on_all_brokers(topic).await };
        self.with_failures(query, |status| &mut status.failures).await
    }

    async fn ends_on_all_brokers(&self, topic: &TopicName) -> Result<TopicStatus> {
        let view = self.view_of_topic(topic).await?.or_slaves();
        let absent = view.absent_outcomes();
        let ((mut stats, mut failures), further) = tokio::join!(
            self.topic_stats_on(view.present_by_name(), topic),
            Box::pin(self.ends_beyond_write_queues(topic))
        );

        for (queue, ends) in self.or_gap(further).unwrap_or_default() {
            stats.offset_table.entry(queue).or_insert(ends);
        }
        failures.extend(absent);

        let mut queues =
            Vec::from_iter(stats.offset_table.into_iter().map(|(queue, ends)| QueueRow {
                broker_name: queue.broker_name,
                queue_id: queue.queue_id,
                min_offset: ends.min_offset,
                max_offset: ends.max_offset,
                last_updated: Some(ends.last_update_timestamp).filter(|at| at.0 > 0),
            }));
        queues.sort_by(|a, b| (&a.broker_name, a.queue_id).cmp(&(&b.broker_name, b.queue_id)));
        Ok(TopicStatus { topic: topic.clone(), queues, failures })
    }

    /// The ends of the queues that are only read. Brokers leave them out of the statistics of a topic.
    pub(super) async fn ends_beyond_write_queues(
        &self,
        topic: &TopicName,
    ) -> Result<Vec<(MessageQueue, TopicOffset)>> {
        if self.is_like_mqadmin {
            return Ok(Vec::new());
        }
        let route = match self.for_auxiliary_query().route_with_queues(topic).await {
            Err(ClientError::NoRoute { .. }) => return Ok(Vec::new()),
            route => route?,
        };

        let is_only_read = |queue: &MessageQueue| {
            let mut parts = route.data.queue_datas.iter();
            parts.any(|part| {
                part.broker_name == queue.broker_name && queue.queue_id.0 >= part.write_queue_nums
            })
        };
        self.ends_of_queues(route.consumed_queues(topic).into_iter().filter(is_only_read).collect())
            .await
    }

    /// The ends of `queues`, without times.
    pub(crate) async fn ends_of_queues(
        &self,
        queues: Vec<MessageQueue>,
    ) -> Result<Vec<(MessageQueue, TopicOffset)>> {
        let ends = for_all(queues, |queue| {
            let session = self.session.clone();
            async move {
                let min_offset = session.min_offset(&queue).await?;
                let max_offset = session.max_offset(&queue).await?;
                Ok((queue, TopicOffset { min_offset, max_offset, ..TopicOffset::default() }))
            }
        });
        ends.await.into_iter().collect()
    }

    /// Returns entries of a consume queue on the broker at `address` (request code 321), or `None`
    /// if there are none.
    #[doc(hidden)]
    pub async fn consume_queue_units(
        &self,
        address: &str,
        header: &QueryConsumeQueueHeader,
    ) -> Result<Option<ConsumeQueueBody>> {
        let code = RequestCode::QueryConsumeQueue;
        let request = Request::with_header(code, header);
        let response = self.session().ask(address, None, &request).await?;
        if response.body().is_empty() {
            return Ok(None);
        }
        let body = ConsumeQueueBody::decode(response.body());
        Ok(Some(body.map_err(unreadable_body(code, address))?))
    }
}

fn clusters(route: &TopicRouteData) -> Vec<ClusterName> {
    let names: BTreeSet<ClusterName> =
        route.broker_datas.iter().map(|broker| broker.cluster.clone()).collect();
    names.into_iter().collect()
}

/// Creates the outcome of a broker that failed.
pub fn failed(broker: &BrokerData, error: &ClientError) -> Outcome {
    Outcome {
        address: broker.any_addr().unwrap_or_default().to_owned(),
        broker_name: Some(broker.broker_name.clone()),
        error: Some(Failure::from(error)),
    }
}
