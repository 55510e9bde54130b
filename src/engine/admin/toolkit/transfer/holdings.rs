//! Finds what would be lost if a broker were removed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;

use super::cluster_handle::ClusterHandle;
use super::tables::Committed;
use super::tables::queues_of;
use super::uncommitted::{Consumers, ReaderKind};
use crate::topics::kind::TopicKind;
use crate::topics::reports::group_stats_request;
use rmq_client::error::Result;
use rmq_protocol::bodies::policy::kept_by_name;
use rmq_protocol::bodies::stats::{ConsumeStats, QueueProgress};
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::names::{
    BrokerName, DEAD_LETTER_TOPIC_PREFIX, GroupName, MessageQueue, QueueId, QueueOffset,
    RETRY_TOPIC_PREFIX, TopicName, owner_of,
};

/// Why messages are still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Reason {
    /// A consumer group has not consumed them.
    Lag,
    /// They are not due yet.
    Delay,
    /// Their transactions are open.
    Transaction,
    /// They are dead letters that were neither resent nor discarded.
    DeadLetter,
    /// Apache 5 has delivered them, and waits for their acknowledgement.
    Unacknowledged,
    /// An online member of a group that broadcasts has not consumed them.
    Broadcast,
    /// No consumer group has read their topic, or the group that broadcasts it is offline.
    Unread,
}

impl Reason {
    pub fn words(self) -> &'static str {
        match self {
            Self::Lag => "unconsumed messages",
            Self::Delay => "delayed messages",
            Self::Transaction => "open transactions",
            Self::DeadLetter => "dead letters",
            Self::Unacknowledged => "unacknowledged messages",
            Self::Broadcast => "broadcast messages",
            Self::Unread => "unread messages",
        }
    }
}

/// Messages that are still needed.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Holding {
    /// Why they are needed.
    pub reason: Reason,
    /// Number of messages.
    pub messages: i64,
    /// The consumer group that needs them; null if they are not for one group.
    pub group: Option<GroupName>,
    /// Their topic; null for delayed messages and transactions.
    pub topic: Option<TopicName>,
}

/// A topic on the broker whose holdings are counted.
struct StoredTopic<'c> {
    name: TopicName,
    kind: TopicKind,
    queues: Vec<MessageQueue>,
    /// The groups that have offsets on any master, or a mark, with their offsets on this one.
    groups: BTreeMap<GroupName, Option<&'c BTreeMap<QueueId, QueueOffset>>>,
}

impl ClusterHandle {
    /// Counts the messages in the queues `ids` of `topic` that a group has not consumed; without a
    /// group, all of them.
    pub async fn unconsumed(
        &self,
        broker: &BrokerName,
        topic: &TopicName,
        ids: Range<i32>,
    ) -> Result<i64> {
        let committed = self.committed_by_groups(broker).await?;
        self.unconsumed_at(broker, topic, ids, &committed).await
    }

    /// The offsets on `broker`, without those of deleted groups and of the system.
    pub(crate) async fn committed_by_groups(&self, broker: &BrokerName) -> Result<Committed> {
        let mut committed = self.committed(broker).await?;
        let groups = self.groups(broker).await?;
        committed.retain(|(_, group), _| groups.contains_key(group));
        Ok(committed)
    }

    /// Like [`ClusterHandle::unconsumed`], with the result of [`ClusterHandle::committed_by_groups`].
    pub(crate) async fn unconsumed_at(
        &self,
        broker: &BrokerName,
        topic: &TopicName,
        ids: Range<i32>,
        committed: &Committed,
    ) -> Result<i64> {
        let from_topic = committed.range((topic.clone(), GroupName::default())..);
        let committed = Vec::from_iter(from_topic.take_while(|((other, _), _)| other == topic));
        let ids = ids.take(MAX_QUEUES as usize).map(QueueId);
        let queue =
            |queue_id| MessageQueue { topic: topic.clone(), broker_name: broker.clone(), queue_id };
        let queues: Vec<MessageQueue> = ids.map(queue).collect();
        let ends = self.all_ends(queues.clone()).await?;
        if committed.is_empty() {
            return Ok(ends.iter().map(|(min, max)| max.since(*min)).fold(0, i64::saturating_add));
        }

        // In each queue, the lag of the slowest group includes the messages that the others need.
        let mut largest = vec![0; queues.len()];
        for ((_, group), offsets) in committed {
            let lags = self.lags(group, &queues, &ends, Some(offsets)).await?;
            for (largest, lag) in largest.iter_mut().zip(lags) {
                *largest = lag.max(*largest);
            }
        }
        Ok(largest.into_iter().fold(0, i64::saturating_add))
    }

    /// The lag of `group` in each of `queues`, which belong to one topic and broker, at the time of the
    /// offsets `committed`. It leaves out the messages of [`ClusterHandle::unacknowledged`].
    async fn lags(
        &self,
        group: &GroupName,
        queues: &[MessageQueue],
        ends: &[(QueueOffset, QueueOffset)],
        committed: Option<&BTreeMap<QueueId, QueueOffset>>,
    ) -> Result<Vec<i64>> {
        let mut all = Vec::new();
        for (queue, (min, max)) in queues.iter().zip(ends) {
            let offset = committed.and_then(|offsets| offsets.get(&queue.queue_id)).unwrap_or(min);
            all.push(QueueProgress {
                broker_offset: *max,
                consumer_offset: *offset.max(min),
                ..QueueProgress::default()
            });
        }

        // Offsets alone also count messages that a group has finished out of order. A broker of rmq
        // leaves those out.
        if let Some(first) = queues.first()
            && all.iter().any(|progress| progress.lag() > 0)
        {
            let request = group_stats_request(group, Some(&first.topic));
            let stats: ConsumeStats = self.body(&first.broker_name, &request).await?;
            for (queue, progress) in queues.iter().zip(&mut all) {
                // If the group has advanced meanwhile, it can have left retries that the caller has
                // not seen. So the broker's count is only used for an unchanged offset.
                if let Some(current) = stats.offset_table.get(queue)
                    && current.consumer_offset == progress.consumer_offset
                {
                    *progress = *current;
                }
            }
        }
        Ok(all.iter().map(QueueProgress::lag).collect())
    }

    /// Returns the messages on `broker` that are still needed.
    pub async fn holdings(&self, broker: &BrokerName) -> Result<Vec<Holding>> {
        // A consumer that commits an offset can leave a delayed or an unacknowledged message, which
        // later moves to a queue. Messages are counted in this order, so that none is missed.
        let committed = self.committed(broker).await?;
        let open = self.open_transactions(broker).await?.values().map(|open| open.count).sum();
        let general = |reason, messages| Holding { reason, messages, group: None, topic: None };
        let mut held = vec![general(Reason::Transaction, open)];
        held.push(general(Reason::Delay, self.backlog(broker).await?.count().await?));
        for ((topic, group), messages) in self.unacknowledged(broker).await? {
            held.push(Holding {
                reason: Reason::Unacknowledged,
                messages,
                group: Some(group),
                topic: Some(topic),
            });
        }

        // A message that has just left an internal topic may not be in its queue yet.
        self.until_dispatched(broker).await?;
        let groups = self.groups(broker).await?;
        let topics = self.topics(broker).await?;

        // A group needs the messages of its topics even if it has no offset on this broker yet.
        let mut pairs: BTreeSet<_> = BTreeSet::new();
        pairs.extend(committed.keys().filter(|(_, group)| groups.contains_key(group)).cloned());
        for (name, group) in &groups {
            pairs.extend(kept_by_name(&group.attributes).map(|topic| (topic.into(), name.clone())));
        }
        for other in self.brokers().iter().filter(|other| *other != broker) {
            let groups = self.groups(other).await?;
            let on_other = self.committed(other).await?.into_keys();
            pairs.extend(on_other.filter(|(_, group)| groups.contains_key(group)));
        }
        // A group also needs its own retry topics.
        for name in topics.keys().filter(|name| name.starts_with(RETRY_TOPIC_PREFIX)) {
            let is_group = |name: &str| groups.contains_key(name);
            let owner = owner_of(name, is_group, |name| topics.contains_key(name));
            if let Some((group, _)) = owner
                && is_group(group)
            {
                pairs.insert((name.clone(), group.into()));
            }
        }

        let reserved = self
            .with_retry(broker, |at| async move { self.admin.system_topics(&at).await })
            .await?;
        let mut consumers = Consumers::of(self, broker).await?;
        for (name, topic) in topics {
            let of_topic = pairs
                .range((name.clone(), GroupName::default())..)
                .take_while(|(topic, _)| *topic == name);
            let stored = StoredTopic {
                kind: TopicKind::given(&name, reserved.contains(&name)),
                queues: queues_of(broker, &topic).collect(),
                groups: of_topic.map(|pair| (pair.1.clone(), committed.get(pair))).collect(),
                name,
            };
            held.extend(self.holdings_in(&stored, &mut consumers).await?);
        }

        held.retain(|holding| holding.messages > 0);
        held.sort_by_key(|holding| holding.reason);
        Ok(held)
    }

    /// The holdings in one topic: its pending dead letters, and what each reader has not consumed.
    /// A user topic without readers is unread as a whole. A holding can have 0 messages.
    async fn holdings_in(
        &self,
        topic: &StoredTopic<'_>,
        consumers: &mut Consumers<'_>,
    ) -> Result<Vec<Holding>> {
        let StoredTopic { name, kind, queues, groups } = topic;
        let ends = self.all_ends(queues.clone()).await?;
        let stored = ends.iter().map(|(min, max)| max.since(*min)).fold(0, i64::saturating_add);
        let of = |reason, messages, group| Holding {
            reason,
            messages,
            group,
            topic: Some(name.clone()),
        };

        let mut held = Vec::new();
        if let Some(group) = name.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) {
            let mut pending = 0;
            for (queue, ends) in queues.iter().zip(&ends) {
                pending += self.admin.pending_letters(queue, *ends).await?;
            }
            held.push(of(Reason::DeadLetter, pending, Some(group.into())));
        }

        let mut readers: BTreeMap<_, _> =
            groups.keys().map(|group| (group.clone(), ReaderKind::Sharing)).collect();
        if *kind == TopicKind::User && stored > 0 {
            readers.extend(consumers.readers_of(name).await?);
            if readers.is_empty() {
                held.push(of(Reason::Unread, stored, None));
            }
        }

        let mut readers = Vec::from_iter(readers);
        // An offline group that has used both message models can return with either.
        let has_also_shared = |(group, reader): &&(GroupName, ReaderKind)| {
            matches!(reader, ReaderKind::OfflineBroadcast) && groups.contains_key(group)
        };
        let sharing =
            Vec::from_iter(readers.iter().filter(has_also_shared).map(|(group, _)| group.clone()));
        readers.extend(sharing.into_iter().map(|group| (group, ReaderKind::Sharing)));

        for (group, reader) in readers {
            held.push(match reader {
                ReaderKind::Sharing => {
                    let lags = self
                        .lags(&group, queues, &ends, groups.get(&group).copied().flatten())
                        .await?;
                    of(Reason::Lag, lags.into_iter().fold(0, i64::saturating_add), Some(group))
                }
                ReaderKind::Broadcasting(members) => {
                    let count =
                        consumers.unconsumed_broadcast(&group, &members, queues, &ends).await?;
                    of(Reason::Broadcast, count, Some(group))
                }
                ReaderKind::OfflineBroadcast => of(Reason::Unread, stored, Some(group)),
            });
        }
        Ok(held)
    }
}
