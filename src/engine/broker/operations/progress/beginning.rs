//! Chooses where a group begins a topic if its clients leave that to the broker, as those with POP and gRPC do.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::begins_at_first;
use crate::Broker;
use crate::operations::lifecycle::new_queues;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::names::{
    GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName, is_group_topic,
};
use rmq_store::Store;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{join_all, spawn_and_wait};

/// Timeout of each question to other servers. The first receive of a group waits for the answers.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Where a group begins the queues of a topic in which it has no offset.
#[derive(Clone, Copy)]
pub enum Beginning {
    First,
    /// The group has never read, and begins with the messages that came after its creation.
    Creation {
        here: PhysicalOffset,
        /// When the first of the other masters has created the group. This master may have missed that.
        elsewhere: Option<TimestampMs>,
    },
    /// At the newest message, unless the queue is young.
    Last,
}

impl Beginning {
    pub fn of(broker: &Broker, group: &str, topic: &str) -> Self {
        // A group with offsets in the topic begins a queue that was added later.
        if begins_at_first(broker, group, topic)
            || !broker.offsets.of_group(group, topic).is_empty()
        {
            return Self::First;
        }
        let has_read = || broker.offsets.topics_of(group).iter().any(|own| !is_group_topic(own));
        let is_starting = || broker.offsets.starts.lacks_subscriptions(group, broker.store.now());
        match broker.groups.get(group).and_then(|settings| settings.creation) {
            Some(creation) if !has_read() || is_starting() => {
                Self::Creation { here: creation.log_end, elsewhere: None }
            }
            Some(_) | None => Self::Last,
        }
    }

    /// Takes into account when the other masters of `topic` have created `group`. Blocks.
    pub fn in_cluster(self, broker: &Arc<Broker>, group: &GroupName, topic: &TopicName) -> Self {
        let Self::Creation { here, .. } = self else { return self };
        let now = broker.store.now();
        let age = spawn_and_wait(age_elsewhere(broker.clone(), group.clone(), topic.clone()));
        let elsewhere = age.flatten().map(|ms| TimestampMs(now.0.saturating_sub(ms)));
        Self::Creation { here, elsewhere }
    }

    /// Blocks.
    pub fn offset_in(self, store: &Store, topic: &str, id: QueueId) -> QueueOffset {
        let first = store.min_offset(topic, id);
        let last = store.max_offset(topic, id).plus(-1);
        let offset = match self {
            Self::First => first,
            Self::Creation { .. } | Self::Last if store.is_young(topic, id) => first,
            Self::Creation { here, elsewhere } => {
                let by_time = elsewhere.map(|time| store.first_stored_since((topic, id), time));
                let found = by_time.into_iter().chain([store.min_offset_after(topic, id, here)]);
                // A queue that cannot be searched is read from its start.
                found.map(|offset| offset.unwrap_or(first)).fold(last, QueueOffset::min)
            }
            Self::Last => last,
        };
        offset.max(first)
    }

    /// Call it when `group` has begun `topic`. Its members ask for their other topics one by one, and would
    /// count as having subscribed to them later. Blocks.
    pub fn extend_to_other_topics(self, broker: &Broker, group: &GroupName, topic: &TopicName) {
        let Self::Creation { .. } = self else { return };
        let online = broker.consumers.connections(group);
        // Some clients receive before they name their subscriptions.
        let unknown_since = online.is_none().then(|| broker.store.now());
        broker.offsets.starts.set_lacks_subscriptions(group, unknown_since);
        let Some(online) = online else { return };
        let others = online.shared_topics().filter(|other| *other != topic);
        let mut is_changed = false;
        for other in others.filter_map(|other| broker.topics.get(other)) {
            let name = &other.topic_name;
            let beginning = if begins_at_first(broker, group, name) { Self::First } else { self };
            let start = |id| beginning.offset_in(&broker.store, name, id);
            new_queues::begin_group(broker, group, name, 0..other.read_queue_nums, &start);
            is_changed = true;
        }
        if is_changed {
            broker.offsets.save_behind(&broker.store);
        }
    }
}

/// The highest age in milliseconds that `group` has on the other brokers of `topic` that respond.
async fn age_elsewhere(broker: Arc<Broker>, group: GroupName, topic: TopicName) -> Option<i64> {
    let route = timeout(QUERY_TIMEOUT, broker.announcer().current_route(&topic)).await;
    let route = route.ok()?.ok()??;
    let config = broker.config();
    let others =
        route.broker_datas.iter().filter(|other| *other.broker_name != *config.broker_name);
    let ages = others.filter_map(BrokerData::any_addr).map(|address| {
        let account = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        timeout(QUERY_TIMEOUT, broker.registration.others.age_of_group(address, &group, account))
    });
    join_all(ages).await.into_iter().filter_map(|age| age.ok()?).max()
}
