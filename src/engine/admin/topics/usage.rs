//! Summarizes each topic: its size, its rate, and the lag of its consumer groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::Serialize;

use crate::groups::snapshot::GroupState;
use crate::impl_result_row;
use crate::servers::outcome::Failure;
use crate::servers::{BrokerAt, one_of_each_name};
use crate::topics::kind::TopicKind;
use crate::traffic::TOPIC_PUT_NUMS;
use crate::{Admin, for_all, for_many};
use rmq_client::error::Result;
use rmq_protocol::bodies::snapshots::{ConsumedQueue, TopicOnBroker};
use rmq_protocol::frame::Request;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// Size, rate and lag of a topic.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicUsage {
    /// Name of the topic.
    pub topic: TopicName,
    /// Whether brokers have created the topic for their own purposes.
    pub internal: bool,
    /// Number of queues on all brokers.
    pub queues: usize,
    /// Number of stored messages.
    pub messages: i64,
    /// Messages stored per second, over the last minute.
    pub in_tps: f64,
    /// Number of consumer groups.
    pub groups: usize,
    /// Largest lag of a consumer group, in messages.
    pub largest_lag: i64,
    /// The consumer group with this lag; null if no group has a lag.
    pub slowest_group: Option<GroupName>,
    /// Why figures are missing.
    pub(crate) error: Option<Failure>,
}

impl_result_row! { TopicUsage: topic, error; }

#[doc(hidden)]
impl Admin {
    /// Returns the usage of the topics of users and, if `with_internal` is true, of all others. If
    /// a broker fails, every row has its error, because the values of any topic can be incomplete.
    pub async fn topic_usage(&self, with_internal: bool) -> Result<Vec<TopicUsage>> {
        let brokers = self.view().await?.or_slaves().present();

        let rows = self.topic_names().await?.into_iter().map(|topic| TopicUsage {
            internal: TopicKind::of(&topic, &brokers) != TopicKind::User,
            topic,
            ..TopicUsage::default()
        });
        let mut rows: BTreeMap<_, _> = rows
            .filter(|row| with_internal || !row.internal)
            .map(|row| (row.topic.clone(), row))
            .collect();

        let wanted: Arc<[TopicName]> = rows.keys().cloned().collect();
        let parts = for_all(one_of_each_name(brokers.clone()), |broker| {
            let admin = self.clone();
            let wanted = wanted.clone();
            async move { admin.topics_on(&broker, &wanted).await }
        });

        let (parts, mut snapshot) = tokio::join!(parts, self.group_snapshot_on(brokers, None));
        let mut error = snapshot.gaps.pop().map(|gap| gap.failure);
        let mut topics = Vec::new();
        for part in parts {
            match part {
                Ok(on_broker) => topics.extend(on_broker),
                Err(failed) => error = Some(Failure::from(&failed)),
            }
        }
        for topic in topics {
            if let Some(row) = rows.get_mut(&topic.topic) {
                row.queues = row.queues.saturating_add(topic.queues);
                row.messages = row.messages.saturating_add(topic.messages);
                row.in_tps += topic.in_tps;
            }
        }

        for (group, state) in &snapshot.groups {
            add_group(&mut rows, group, state);
        }
        Ok(rows
            .into_values()
            .map(|row| TopicUsage { error: error.clone().or(row.error), ..row })
            .collect())
    }

    /// Messages stored per second in each topic of users that has messages. A broker that fails is a gap.
    pub async fn topic_rates(&self) -> Result<BTreeMap<TopicName, f64>> {
        let masters = self.view().await?.masters().present();
        let mut wanted = self.topic_names().await?;
        wanted.retain(|topic| TopicKind::of(topic, &masters) == TopicKind::User);
        let mut rates = BTreeMap::new();
        for part in join_all(masters.iter().map(|master| self.topics_on(master, &wanted))).await {
            for found in self.or_gap(part).into_iter().flatten() {
                if found.messages > 0 && wanted.binary_search(&found.topic).is_ok() {
                    *rates.entry(found.topic).or_default() += found.in_tps;
                }
            }
        }
        Ok(rates)
    }

    /// The sizes and rates of those `wanted` topics that `broker` has, and possibly of others.
    async fn topics_on(
        &self,
        broker: &BrokerAt,
        wanted: &[TopicName],
    ) -> Result<Vec<TopicOnBroker>> {
        if let Some(topics) =
            self.snapshot_of(broker, Request::of(RequestCode::SurveyTopics)).await?
        {
            return Ok(topics);
        }

        // Apache has no snapshot, so each topic takes its own requests.
        let topics = for_many(wanted.to_vec(), |topic| {
            let admin = self.clone();
            let address = broker.address.clone();
            async move {
                let Some(ends) = admin.topic_ends_at(&address, &topic).await? else {
                    return Ok(None);
                };
                let sizes = ends
                    .offset_table
                    .values()
                    .map(|queue| queue.max_offset.since(queue.min_offset));
                let queues = ends.offset_table.len();
                let messages = sizes.fold(0, i64::saturating_add);
                let in_tps = admin
                    .statistic(&address, TOPIC_PUT_NUMS, &topic)
                    .await?
                    .map_or(0.0, |puts| puts.stats_minute.tps);
                Ok(Some(TopicOnBroker {
                    topic,
                    queues,
                    messages,
                    in_tps,
                    ..TopicOnBroker::default()
                }))
            }
        });
        let (topics, settings) = tokio::join!(topics, self.topic_configs_at(&broker.address, &[]));
        let mut topics: Vec<TopicOnBroker> =
            topics.into_iter().filter_map(Result::transpose).collect::<Result<_>>()?;

        let settings = self.if_available("the queues that are only read", settings)?;
        let settings = settings.unwrap_or_default();
        // The statistics of a topic can lack the queues that are only read. Add their messages.
        for found in &mut topics {
            let Some(config) = settings.get(&found.topic) else { continue };
            // Newer releases of Apache report all queues.
            if usize::try_from(config.read_queue_nums).is_ok_and(|read| read <= found.queues) {
                continue;
            }
            for (queue, ends) in self.ends_beyond_write_queues(&found.topic).await? {
                if queue.broker_name == broker.name {
                    let messages = ends.max_offset.since(ends.min_offset);
                    found.messages = found.messages.saturating_add(messages);
                }
            }
        }
        Ok(topics)
    }
}

fn add_group(rows: &mut BTreeMap<TopicName, TopicUsage>, group: &GroupName, state: &GroupState) {
    let subscribed =
        state.online().into_iter().flat_map(|(online, _)| online.subscription_table.keys());
    let mut lags: HashMap<_, i64> = subscribed.map(|topic| (topic, 0)).collect();
    for (_, consumed) in state.topics() {
        let lag = lags.entry(&consumed.topic).or_default();
        *lag = consumed.queues.iter().map(ConsumedQueue::lag).fold(*lag, i64::saturating_add);
    }

    for (topic, lag) in lags {
        let Some(row) = rows.get_mut(topic) else { continue };
        row.groups += 1;
        row.error = row.error.take().or(state.failure().cloned());
        if lag > row.largest_lag {
            row.largest_lag = lag;
            row.slowest_group = Some(group.clone());
        }
    }
}
