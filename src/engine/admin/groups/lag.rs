//! Completes the progress of a consumer group with the queues in which it has no offset yet.
//!
//! A broker reports only the topics in which a group has an offset on that broker. The messages of
//! these topics on other brokers, and those of subscribed topics, wait for the group too. Every
//! command that shows a lag uses this module, so that all show the same number.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Admin;
use crate::servers::maintenance::with_field;
use crate::topics::reports::{Part, group_stats_request};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::five::reports::FIELDS_OF_5;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::bodies::stats::{ConsumeStats, ConsumeStatsList};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::GetBrokerConsumeStatsHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{GroupName, MessageQueue, TopicName};
use rmq_protocol::request::codes::RequestCode;

impl Admin {
    /// Like [`Admin::consume_stats_of`], with all fields of the response, and always for the read queues.
    #[doc(hidden)]
    pub async fn all_group_stats_at(
        &self,
        address: &str,
        ordered_only: bool,
    ) -> Result<Vec<(GroupName, Vec<ConsumeStats>)>> {
        let header = GetBrokerConsumeStatsHeader { is_order: ordered_only };
        let request = Request::with_header(RequestCode::GetBrokerConsumeStats, &header);
        // With this field, a broker of rmq counts the lag itself. Apache ignores the field.
        let request = with_field(request, FIELDS_OF_5, true);
        // The broker reads its commit log for the response.
        let (all, topics) = tokio::join!(
            self.body_of::<ConsumeStatsList>(address, None, &request, self.timeout() * 3),
            Box::pin(self.topic_configs_at(address, &[]))
        );
        let mut groups = Vec::from_iter(all?.consume_stats_list.into_iter().flatten());
        // Keep the topics whose numbers of read queues and write queues differ.
        let mut uneven = match topics {
            Err(error) if error.is_beyond_account_or_version() => return Ok(groups),
            topics => topics?,
        };
        uneven.retain(|_, topic| topic.read_queue_nums != topic.write_queue_nums);

        // Apache reports the write queues here, and the read queues for a single group.
        for (group, parts) in &mut groups {
            for stats in parts.iter_mut().filter(|stats| !stats.is_counted()) {
                self.replace_progress(address, group, stats, &uneven).await?;
            }
        }
        Ok(groups)
    }

    /// Asks again for the progress of `group` in those of `topics` that `stats` has.
    async fn replace_progress(
        &self,
        address: &str,
        group: &GroupName,
        stats: &mut ConsumeStats,
        topics: &BTreeMap<TopicName, TopicConfig>,
    ) -> Result<()> {
        let mut wanted =
            BTreeSet::from_iter(stats.offset_table.keys().map(|queue| queue.topic.clone()));
        wanted.retain(|topic| topics.contains_key(topic));
        for topic in wanted {
            let request = group_stats_request(group, Some(&topic));
            let new: ConsumeStats = self.body_of(address, None, &request, self.timeout()).await?;
            stats.offset_table.retain(|queue, _| queue.topic != topic);
            stats.offset_table.extend(new.offset_table);
        }
        Ok(())
    }
}

/// Finds the missing queues of groups. Remembers the routes of their topics.
#[derive(Clone)]
pub struct MissingQueues {
    admin: Admin,
    /// Number of broker names. A topic that all of them have reported needs no route.
    brokers: usize,
    routes: Arc<Mutex<HashMap<TopicName, Vec<BrokerData>>>>,
}

impl MissingQueues {
    pub fn new(admin: &Admin, brokers: usize) -> Self {
        Self { admin: admin.clone(), brokers, routes: Arc::default() }
    }

    /// Returns the progress of `group` in the queues that `reported` lacks, for each topic and
    /// broker. `online` has the subscriptions of the group.
    pub async fn of(
        &self,
        group: &GroupName,
        reported: &[MessageQueue],
        online: Option<&ConsumerConnection>,
    ) -> Vec<Part> {
        let mut brokers_by_topic = HashMap::<_, HashSet<_>>::new();
        for queue in reported {
            brokers_by_topic.entry(&queue.topic).or_default().insert(&queue.broker_name);
        }
        let subscribed = online.into_iter().flat_map(ConsumerConnection::shared_topics);
        let topics: BTreeSet<&TopicName> =
            brokers_by_topic.keys().copied().chain(subscribed).collect();
        let mut missing = Vec::new();
        for topic in topics {
            let known = brokers_by_topic.remove(topic).unwrap_or_default();
            if known.len() >= self.brokers || is_light_queue(topic) {
                continue;
            }
            let mut brokers = self.brokers_in_route(topic).await;
            brokers.retain(|broker| !known.contains(&broker.broker_name));
            missing.extend(self.admin.group_stats_on(brokers, group, Some(topic)).await);
        }
        missing
    }

    /// The brokers of `topic`; none if it has no route.
    async fn brokers_in_route(&self, topic: &TopicName) -> Vec<BrokerData> {
        if let Some(brokers) = self.routes.lock().get(topic) {
            return brokers.clone();
        }
        let brokers = match self.admin.for_auxiliary_query().topic_route(topic).await {
            Err(ClientError::NoRoute { .. }) => Vec::new(),
            route => self.admin.or_gap(route).map(|route| route.broker_datas).unwrap_or_default(),
        };
        self.routes.lock().insert(topic.clone(), brokers.clone());
        brokers
    }
}
