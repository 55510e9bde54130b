//! Reads the topics, groups, offsets and statistics of single brokers.

use std::collections::{BTreeMap, HashMap};

use super::cluster_handle::ClusterHandle;
use crate::for_many;
use crate::servers::BrokerAt;
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::offsets::{ConsumerOffsetTable, TOPIC_GROUP_SEPARATOR};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::snapshots::QueueOnBroker;
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, TopicConfig};
use rmq_protocol::frame::Request;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// Number of queues on one broker from which a snapshot of all its queues is cheaper than a request
/// for each.
const QUEUES_FOR_SNAPSHOT: usize = 128;

/// The committed offsets on one broker.
pub(crate) type Committed = BTreeMap<(TopicName, GroupName), BTreeMap<QueueId, QueueOffset>>;

/// The queues of `topic` on `broker` that can have messages.
pub fn queues_of(
    broker: &BrokerName,
    topic: &TopicConfig,
) -> impl Iterator<Item = MessageQueue> + use<> {
    let broker_name = broker.clone();
    let name = topic.topic_name.clone();
    (0..topic.read_queue_nums.max(topic.write_queue_nums).min(MAX_QUEUES)).map(move |id| {
        MessageQueue {
            topic: name.clone(),
            broker_name: broker_name.clone(),
            queue_id: QueueId(id),
        }
    })
}

impl ClusterHandle {
    /// Returns the runtime statistics of `broker`.
    pub async fn runtime_statistics(
        &self,
        broker: &BrokerName,
    ) -> Result<BTreeMap<String, String>> {
        let request = Request::of(RequestCode::GetBrokerRuntimeInfo);
        Ok(self.body::<KvTable>(broker, &request).await?.table)
    }

    /// Returns the offsets of all groups on `broker`.
    pub(crate) async fn committed(&self, broker: &BrokerName) -> Result<Committed> {
        let request = Request::of(RequestCode::GetAllConsumerOffset);
        let table: ConsumerOffsetTable = self.body(broker, &request).await?;
        let mut committed = Committed::new();
        for (key, mut offsets) in table.offset_table {
            // A negative offset counts as none.
            offsets.retain(|_, offset| offset.0 >= 0);
            if let Some((topic, group)) = key.split_once(TOPIC_GROUP_SEPARATOR) {
                committed.insert((topic.into(), group.into()), offsets);
            }
        }
        Ok(committed)
    }

    /// Returns the topics of users on `broker`, with retry and dead-letter topics.
    pub async fn topics(&self, broker: &BrokerName) -> Result<BTreeMap<TopicName, TopicConfig>> {
        let table = |at: String| async move { self.admin.user_topics(&at, true).await };
        Ok(self.with_retry(broker, table).await?.topic_config_table)
    }

    /// Returns the first offset and the end of each of `queues`, in their order.
    pub async fn all_ends(
        &self,
        queues: Vec<MessageQueue>,
    ) -> Result<Vec<(QueueOffset, QueueOffset)>> {
        let mut counts = HashMap::<BrokerName, usize>::new();
        for queue in &queues {
            *counts.entry(queue.broker_name.clone()).or_default() += 1;
        }
        counts.retain(|_, count| *count >= QUEUES_FOR_SNAPSHOT);
        let mut listed = HashMap::new();
        let snapshots = join_all(counts.keys().map(|broker| self.listed_ends(broker))).await;
        for (broker, snapshot) in counts.keys().zip(snapshots) {
            listed.extend(snapshot?.map(|ends| (broker, ends)));
        }

        let ends = for_many(queues, |queue| {
            let cluster = self.clone();
            // A queue that the snapshot lacks has never had a message. Light queues are always
            // asked singly.
            let known = match listed.get(&queue.broker_name) {
                Some(ends) if !is_light_queue(&queue.topic) => {
                    Some(ends.get(&queue).copied().unwrap_or_default())
                }
                _ => None,
            };
            async move {
                match known {
                    Some(ends) => Ok(ends),
                    None => Box::pin(cluster.ends(&queue)).await,
                }
            }
        });
        ends.await.into_iter().collect()
    }

    /// The ends of all queues on `broker` that have had a message. `None` if the broker does not list them.
    async fn listed_ends(
        &self,
        broker: &BrokerName,
    ) -> Result<Option<HashMap<MessageQueue, (QueueOffset, QueueOffset)>>> {
        let request = |address: String| async move {
            let at = BrokerAt { name: broker.clone(), ..BrokerAt::at(&address) };
            self.admin.optional_snapshot(&at, Request::of(RequestCode::SurveyQueues)).await
        };
        let Some(queues) = self.with_retry(broker, request).await? else { return Ok(None) };
        let mut ends = HashMap::new();
        for QueueOnBroker { topic, id, min, max } in queues {
            let min = min.max(QueueOffset(0));
            ends.insert(
                MessageQueue { topic, broker_name: broker.clone(), queue_id: id },
                (min, max.max(min)),
            );
        }
        Ok(Some(ends))
    }

    /// Returns the consumer groups of users on `broker`.
    pub(crate) async fn groups(
        &self,
        broker: &BrokerName,
    ) -> Result<BTreeMap<GroupName, SubscriptionGroupConfig>> {
        let table = |at: String| async move { self.admin.user_groups(&at).await };
        Ok(self.with_retry(broker, table).await?.subscription_group_table)
    }
}
