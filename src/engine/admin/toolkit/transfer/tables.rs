//! Reads the topics, groups, offsets and figures of single brokers.

use std::collections::BTreeMap;

use super::site::Site;
use crate::engine::admin::for_all;
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::groups::offsets::{
    ConsumerOffsetTable, TOPIC_GROUP_SEPARATOR,
};
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::bodies::lists::KvTable;
use crate::engine::protocol::bodies::topic_config::{MAX_QUEUES, TopicConfig};
use crate::engine::protocol::names::{
    BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName,
};
use crate::engine::protocol::request::kinds::RequestKind;
use crate::engine::remoting::frame::Request;

/// The committed offsets on one broker.
pub(crate) type Committed = BTreeMap<(TopicName, GroupName), BTreeMap<QueueId, QueueOffset>>;

/// The queues of `topic` on `broker` that can have messages.
pub(crate) fn queues_of(
    broker: &BrokerName,
    topic: &TopicConfig,
) -> impl Iterator<Item = MessageQueue> + use<> {
    let (broker_name, name) = (broker.clone(), topic.topic_name.clone());
    (0..topic.read_queue_nums.max(topic.write_queue_nums).min(MAX_QUEUES)).map(move |id| {
        MessageQueue {
            topic: name.clone(),
            broker_name: broker_name.clone(),
            queue_id: QueueId(id),
        }
    })
}

impl Site {
    /// Returns the runtime figures of `broker`.
    pub(crate) async fn figures(&self, broker: &BrokerName) -> Result<BTreeMap<String, String>> {
        let request = Request::of(RequestKind::GetBrokerRuntimeInfo);
        Ok(self.body::<KvTable>(broker, &request).await?.table)
    }

    /// Returns the offsets of all groups on `broker`.
    pub(crate) async fn committed(&self, broker: &BrokerName) -> Result<Committed> {
        let request = Request::of(RequestKind::GetAllConsumerOffset);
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
    pub(crate) async fn topics(
        &self,
        broker: &BrokerName,
    ) -> Result<BTreeMap<TopicName, TopicConfig>> {
        let table = |at: String| async move { self.admin.user_topics(&at, true).await };
        Ok(self.patiently(broker, table).await?.topic_config_table)
    }

    /// Returns the first offset and the end of each of `queues`, in their order.
    pub(crate) async fn all_ends(
        &self,
        queues: Vec<MessageQueue>,
    ) -> Result<Vec<(QueueOffset, QueueOffset)>> {
        let ends = for_all(queues, |queue| {
            let site = self.clone();
            async move { site.ends(&queue).await }
        });
        ends.await.into_iter().collect()
    }

    /// Returns the consumer groups of users on `broker`.
    pub(crate) async fn groups(
        &self,
        broker: &BrokerName,
    ) -> Result<BTreeMap<GroupName, SubscriptionGroupConfig>> {
        let table = |at: String| async move { self.admin.user_groups(&at).await };
        Ok(self.patiently(broker, table).await?.subscription_group_table)
    }
}
