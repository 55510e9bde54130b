//! Summarizes each topic: its size, its rate, and the lag of its consumer groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::Serialize;

use crate::engine::admin::groups::survey::GroupState;
use crate::engine::admin::rows_are_answers;
use crate::engine::admin::servers::outcome::Failure;
use crate::engine::admin::servers::{BrokerAt, one_of_each_name};
use crate::engine::admin::topics::kind::TopicKind;
use crate::engine::admin::traffic::TOPIC_PUT_NUMS;
use crate::engine::admin::{Admin, for_all, for_many};
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::survey::{ConsumedQueue, TopicOnBroker};
use crate::engine::protocol::names::{GroupName, TopicName};
use crate::engine::protocol::request::kinds::RequestKind;
use crate::engine::remoting::frame::Request;
use crate::engine::util::generics::{CollectSorted, join_all};

/// Size, rate and lag of a topic.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TopicUsage {
    /// Name of the topic.
    pub(crate) topic: TopicName,
    /// Whether brokers have created the topic for their own purposes.
    pub(crate) internal: bool,
    /// Number of queues on all brokers.
    pub(crate) queues: usize,
    /// Number of stored messages.
    pub(crate) messages: i64,
    /// Messages stored per second, over the last minute.
    pub(crate) in_tps: f64,
    /// Number of consumer groups.
    pub(crate) groups: usize,
    /// Largest lag of a consumer group, in messages.
    pub(crate) largest_lag: i64,
    /// The consumer group with this lag; null if no group has a lag.
    pub(crate) slowest_group: Option<GroupName>,
    /// Why figures are missing.
    pub(crate) error: Option<Failure>,
}

rows_are_answers! { TopicUsage: topic, error; }

impl Admin {
    /// Returns the usage of the topics of users and, if `with_internal` is true, of all others.
    pub(crate) async fn topic_usage(&self, with_internal: bool) -> Result<Vec<TopicUsage>> {
        let brokers = self.view().await?.or_slaves().present();

        let rows = self.topic_names().await?.into_iter().map(|topic| TopicUsage {
            internal: TopicKind::of(&topic, &brokers) != TopicKind::User,
            topic,
            ..TopicUsage::default()
        });
        let mut rows: BTreeMap<_, _> = rows
            .filter(|row| with_internal || !row.internal)
            .map(|row| (row.topic.clone(), row))
            .collect_sorted();
        let wanted: Arc<[TopicName]> = rows.keys().cloned().collect();
        let parts = for_all(one_of_each_name(brokers.clone()), |broker| {
            let (admin, wanted) = (self.clone(), wanted.clone());
            async move { admin.topics_on(&broker, &wanted).await }
        });
        let (parts, mut survey) = tokio::join!(parts, self.survey_on(brokers, None));
        let mut error = survey.gaps.pop().map(|gap| gap.failure);
        for topic in parts
            .into_iter()
            .flat_map(|part| part.map_err(|own| error = Some(Failure::from(&own))))
            .flatten()
        {
            if let Some(row) = rows.get_mut(&topic.topic) {
                row.queues = row.queues.saturating_add(topic.queues);
                row.messages = row.messages.saturating_add(topic.messages);
                row.in_tps += topic.in_tps;
            }
        }
        survey.groups.iter().for_each(|(group, state)| add_group(&mut rows, group, state));
        Ok(rows
            .into_values()
            .map(|row| TopicUsage { error: error.clone().or(row.error), ..row })
            .collect())
    }

    /// Messages stored per second in each topic of users that has messages. A broker that fails is a gap.
    pub(crate) async fn topic_rates(&self) -> Result<BTreeMap<TopicName, f64>> {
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

    /// Those of `wanted` that `broker` has, and possibly others.
    async fn topics_on(
        &self,
        broker: &BrokerAt,
        wanted: &[TopicName],
    ) -> Result<Vec<TopicOnBroker>> {
        if let Some(topics) = self.survey_of(broker, Request::of(RequestKind::SurveyTopics)).await?
        {
            return Ok(topics);
        }
        let topics = for_many(wanted.to_vec(), |topic| {
            let (admin, address) = (self.clone(), broker.address.clone());
            async move {
                let Some(ends) = admin.topic_ends_at(&address, &topic).await? else {
                    return Ok(None);
                };
                let sizes = ends
                    .offset_table
                    .values()
                    .map(|queue| queue.max_offset.since(queue.min_offset));
                let (queues, messages) =
                    (ends.offset_table.len(), sizes.fold(0, i64::saturating_add));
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
        topics.await.into_iter().filter_map(Result::transpose).collect()
    }
}

fn add_group(rows: &mut BTreeMap<TopicName, TopicUsage>, group: &GroupName, state: &GroupState) {
    let subscribed =
        state.online().into_iter().flat_map(|(online, _)| online.subscription_table.keys());
    let mut lags: HashMap<_, i64> = subscribed.map(|topic| (topic, 0)).collect();
    for (_, own) in state.topics() {
        let lag = lags.entry(&own.topic).or_default();
        *lag = own.queues.iter().map(ConsumedQueue::lag).fold(*lag, i64::saturating_add);
    }
    for (topic, lag) in lags {
        let Some(row) = rows.get_mut(topic) else { continue };
        row.groups += 1;
        row.error = row.error.take().or(state.failure().cloned());
        if lag > row.largest_lag {
            (row.largest_lag, row.slowest_group) = (lag, Some(group.clone()));
        }
    }
}
