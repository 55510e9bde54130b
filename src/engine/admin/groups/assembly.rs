//! Assembles the state of consumer groups from several requests, for a broker that has no snapshot
//! requests.
//!
//! The offsets are required. Ages and rates are optional, because an account or a proxy may not
//! allow their requests.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::counting::Counting;
use crate::servers::BrokerAt;
use crate::traffic::TOPIC_PUT_NUMS;
use crate::{Admin, for_many};
use rmq_client::error::{ClientError, Result, none_on};
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::bodies::groups::time_span::ConsumeTimeSpanBody;
use rmq_protocol::bodies::snapshots::{
    ConsumedQueue, ConsumedTopic, GroupOnBroker, Loss, LossCause,
};
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::QueryConsumeTimeSpanHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{
    GroupName, MessageQueue, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName,
};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

/// Collects the state of groups from one broker. Clones share a cache of topic statistics.
#[derive(Clone)]
pub(super) struct Assembly {
    admin: Admin,
    broker: BrokerAt,
    topics: Arc<Mutex<HashMap<TopicName, Arc<OnceCell<TopicStatistics>>>>>,
}

/// The statistics of a topic that all its consumer groups share.
#[derive(Clone, Default)]
struct TopicStatistics {
    first_offsets: BTreeMap<QueueId, QueueOffset>,
    in_tps: f64,
}

impl Assembly {
    pub(super) fn new(admin: &Admin, broker: &BrokerAt) -> Self {
        Self { admin: admin.clone(), broker: broker.clone(), topics: Arc::default() }
    }

    /// The state of all groups, or of the group `only`.
    pub(super) async fn groups(
        &self,
        only: Option<GroupName>,
        counting: &Counting,
    ) -> Result<Vec<GroupOnBroker>> {
        let progress = match only {
            Some(group) => vec![(group.clone(), vec![self.progress_of(&group).await?])],
            None => self.progress_of_all().await?,
        };

        let groups = for_many(progress, |(group, stats)| {
            let assembly = self.clone();
            let counting = counting.clone();
            async move {
                let Self { admin, broker, .. } = &assembly;
                let online = admin.group_connections_at(&group, &broker.address).await?;
                let is_counted = stats.iter().all(ConsumeStats::is_counted);
                let state = assembly.complete(group, stats).await?;
                let mut state = without_left_topics(GroupOnBroker { online, ..state });
                // Apache 5 leaves the unacknowledged messages out of its lag. The correction adds
                // them.
                if !is_counted && let Counting::Corrected(corrections) = counting {
                    corrections.correct_group_state(broker, &mut state).await;
                }
                Ok(state)
            }
        });
        groups.await.into_iter().collect()
    }

    async fn progress_of(&self, group: &GroupName) -> Result<ConsumeStats> {
        self.admin.group_stats_of(&self.broker.address, &self.broker.name, group, None).await
    }

    async fn progress_of_all(&self) -> Result<Vec<(GroupName, Vec<ConsumeStats>)>> {
        let address = &self.broker.address;
        let groups = match self.admin.all_group_stats_at(address, false).await {
            Ok(groups) => return Ok(groups),
            Err(error) if error.is_refused() => self.admin.groups_with_retry_topic().await?,
            // The response can be too long for a frame.
            Err(ClientError::Broker { .. } | ClientError::Unsupported { .. }) => self
                .admin
                .user_groups(address)
                .await?
                .subscription_group_table
                .into_keys()
                .collect(),
            Err(error) => return Err(error),
        };

        let mut progress = Vec::new();
        for group in groups {
            let stats = self.progress_of(&group).await?;
            progress.push((group, vec![stats]));
        }
        Ok(progress)
    }

    /// Builds the state of `group` from `stats`. For topics with a lag, further requests add ages,
    /// rates and losses.
    pub(super) async fn complete(
        &self,
        group: GroupName,
        stats: Vec<ConsumeStats>,
    ) -> Result<GroupOnBroker> {
        let mut state = GroupOnBroker { group, ..GroupOnBroker::default() };
        for ConsumeStats { consume_tps, offset_table } in stats {
            let mut topics = BTreeMap::<TopicName, Vec<ConsumedQueue>>::new();
            for (queue, progress) in offset_table {
                topics.entry(queue.topic).or_default().push(ConsumedQueue {
                    id: queue.queue_id,
                    next: progress.consumer_offset,
                    end: progress.broker_offset,
                    finished: progress.finished,
                    ..ConsumedQueue::default()
                });
            }
            // One rate is reported for all topics in the table, so each topic gets an equal share.
            let rate = consume_tps / topics.len() as f64;

            for (topic, queues) in topics {
                let mut topic = ConsumedTopic {
                    topic,
                    in_tps: rate,
                    finished_tps: rate,
                    queues,
                    ..ConsumedTopic::default()
                };
                if topic.queues.iter().any(|queue| queue.lag() > 0) {
                    Box::pin(self.add_lag_details(&mut state, &mut topic)).await?;
                }
                state.topics.push(topic);
            }
        }
        Ok(state)
    }

    /// Adds the rate of the topic and the age of each lag to `consumed`, and the messages that
    /// expired before they were consumed to `state`.
    async fn add_lag_details(
        &self,
        state: &mut GroupOnBroker,
        consumed: &mut ConsumedTopic,
    ) -> Result<()> {
        let Self { admin, broker, .. } = self;
        let header = QueryConsumeTimeSpanHeader {
            topic: consumed.topic.clone(),
            group: state.group.clone(),
        };
        let request = Request::with_header(RequestCode::QueryConsumeTimeSpan, &header);
        let spans = match admin
            .body_of::<ConsumeTimeSpanBody>(&broker.address, None, &request, admin.timeout())
            .await
        {
            // A proxy does not support the request, so the ages come from the messages themselves.
            Err(error) if error.is_from_proxy() => {
                self.add_ages_by_pulling(consumed).await;
                return Ok(());
            }
            spans => none_on(ResponseCode::TopicNotExist, spans),
        };
        let spans = admin
            .if_available("the age of the lag", spans)?
            .flatten()
            .unwrap_or_default()
            .consume_time_span_set;

        let statistics = self.statistics_of(&consumed.topic).await?;
        let now = TimestampMs::now();
        consumed.in_tps = statistics.in_tps;

        for queue in &mut consumed.queues {
            let min = statistics.first_offsets.get(&queue.id).copied().unwrap_or_default();
            // Apache also reports 0 for a queue without an offset.
            if (1..min.0).contains(&queue.next.0) {
                let loss = Loss {
                    cause: LossCause::Expired,
                    offsets: queue.next..min,
                    messages: min.since(queue.next),
                    time: now,
                    acknowledged: false,
                };
                state.losses.push((consumed.topic.clone(), queue.id, loss));
            }
            queue.next = queue.next.max(min);

            if queue.lag() == 0 {
                continue;
            }

            let span = spans.iter().find(|span| span.message_queue.queue_id == queue.id);
            let age = span.map(|span| {
                if queue.next == min { now.since(span.min_time_stamp) } else { span.delay_time }
            });
            // An unknown store time is -1, which gives the age of the epoch.
            queue.behind_ms = age.filter(|age| *age < now.0 / 2).map(|age| age.max(0));
        }
        Ok(())
    }

    async fn add_ages_by_pulling(&self, consumed: &mut ConsumedTopic) {
        for progress in consumed.queues.iter_mut().filter(|queue| queue.lag() > 0) {
            let queue = MessageQueue {
                topic: consumed.topic.clone(),
                broker_name: self.broker.name.clone(),
                queue_id: progress.id,
            };
            let oldest = progress.end.plus(-progress.lag());
            progress.behind_ms = self.admin.age_ms(&self.broker, &queue, oldest).await;
        }
    }

    async fn statistics_of(&self, topic: &TopicName) -> Result<TopicStatistics> {
        let cell = self.topics.lock().entry(topic.clone()).or_default().clone();
        cell.get_or_try_init(|| self.read_statistics(topic)).await.cloned()
    }

    async fn read_statistics(&self, topic: &TopicName) -> Result<TopicStatistics> {
        let Self { admin, broker, .. } = self;
        let (ends, puts) = tokio::join!(
            admin.topic_ends_at(&broker.address, topic),
            admin.statistic(&broker.address, TOPIC_PUT_NUMS, topic)
        );

        let ends = admin
            .if_available("which messages of the lag are deleted", ends)?
            .flatten()
            .unwrap_or_default();
        let puts = admin
            .or_gap(admin.if_available("the rates of topics", puts).map(Option::flatten))
            .flatten();

        Ok(TopicStatistics {
            first_offsets: ends
                .offset_table
                .iter()
                .map(|(queue, ends)| (queue.queue_id, ends.min_offset))
                .collect(),
            in_tps: puts.map_or(0.0, |puts| puts.stats_minute.tps),
        })
    }
}

/// Removes the topics in which no online member commits offsets, because the group broadcasts or
/// subscribes to other topics.
fn without_left_topics(mut state: GroupOnBroker) -> GroupOnBroker {
    let Some(online) = &state.online else { return state };
    let subscribed = &online.subscription_table;
    let is_consumed = |topic: &TopicName| {
        online.message_model == MessageModel::Clustering
            && (subscribed.is_empty()
                || subscribed.contains_key(topic)
                || is_light_queue(topic)
                || topic.starts_with(RETRY_TOPIC_PREFIX))
    };

    state.topics.retain(|consumed| is_consumed(&consumed.topic));
    state.losses.retain(|(topic, ..)| is_consumed(topic));
    state
}
