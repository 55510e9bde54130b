//! The topics, groups and offsets of a cluster, or of some of its topics.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::state_records::{DEFAULT_NAME, Places, StateRecords};
use crate::for_all;
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::CopyError;
use crate::toolkit::transfer::light::LightContent;
use crate::toolkit::transfer::tables::queues_of;
use crate::topics::change::settings_in_route;
use crate::topics::tables::is_user_group;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{
    BrokerName, DEAD_LETTER_TOPIC_PREFIX, GroupName, MessageQueue, QueueOffset, TopicName, owner_of,
};
use rmq_util::text::escaping::quoted;

/// What a cluster has besides its messages. Backups contain it as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// The topics of users, with retry and dead-letter topics.
    pub(crate) topics: BTreeMap<TopicName, BTreeMap<BrokerName, TopicConfig>>,
    pub groups: BTreeMap<GroupName, SubscriptionGroupConfig>,
    /// The topics that groups must not read. The JSON of `groups` lacks them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    forbidden_topics: BTreeMap<GroupName, BTreeSet<TopicName>>,
    /// The queues of ordered topics, as the name servers have them.
    pub(crate) orders: BTreeMap<String, String>,
    pub offsets: Vec<GroupOffset>,
    /// For the topics that were copied into this cluster, where their queues came from.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) places: BTreeMap<String, Places>,
    /// The names that have offsets and are no consumer groups, with their topics. No copy has these offsets.
    #[serde(skip)]
    former_groups: BTreeMap<GroupName, BTreeSet<TopicName>>,
}

/// The next message that a group consumes in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub group: GroupName,
    pub queue: MessageQueue,
    pub(crate) offset: QueueOffset,
}

/// Messages of a cluster that no copy contains.
#[derive(Debug, Default)]
pub struct Unsettled {
    /// Their transactions are open.
    pub transactions: i64,
    /// Whether this account or release cannot read some of these.
    pub hides_transactions: bool,
    /// Apache 5 has moved the offsets of their groups past them.
    pub unacknowledged: i64,
    /// Unread messages in the queues that a topic has lost when it got fewer of them.
    pub in_removed_queues: i64,
    /// Descriptions of broker state that no request can read.
    pub hidden: Vec<String>,
    /// The brokers with light queues that a copy does not have.
    pub with_light_queues: Vec<BrokerName>,
    /// The brokers on which lite groups may have finished messages after their committed offsets.
    pub with_lite_progress: Vec<BrokerName>,
}

impl ClusterHandle {
    /// Finds what a copy of the topics in `catalog` would lack now. Empty through a proxy, which
    /// hides this state.
    pub(crate) async fn unsettled(&self, catalog: &Catalog) -> Result<Unsettled> {
        if self.is_behind_proxy {
            return Ok(Unsettled::default());
        }

        let in_removed_queues = self.unread_in_removed_queues(catalog).await?;
        let mut all = Unsettled { in_removed_queues, ..Unsettled::default() };
        // Transactions whose topic cannot be read have the empty name, and always count.
        let is_copied = |t: &str| t.is_empty() || catalog.topics.contains_key(t);
        for broker in self.brokers() {
            let open = self.open_transactions(&broker).await?;
            all.hides_transactions |= open.contains_key("");
            all.transactions += open
                .into_iter()
                .filter(|(topic, _)| is_copied(topic))
                .map(|(_, transactions)| transactions.count)
                .sum::<i64>();
            let popped = self.unacknowledged(&broker).await?.into_iter();
            all.unacknowledged += popped
                .filter(|((topic, _), _)| is_copied(topic))
                .map(|(_, count)| count)
                .sum::<i64>();

            let hidden = self.hidden_state(&broker).await?;
            all.hidden.extend(hidden.iter().map(|what| format!("{what} of {broker}")));
            let has_lite =
                catalog.topics.values().flat_map(BTreeMap::values).any(TopicConfig::is_lite);
            match self.light_content(&broker, has_lite).await? {
                LightContent::Unknown => all.with_light_queues.push(broker),
                LightContent::Known { plain, unfinished_names } => {
                    if plain.count > 0 {
                        all.with_light_queues.push(broker.clone());
                    }
                    if has_lite && unfinished_names > 0 {
                        all.with_lite_progress.push(broker);
                    }
                }
            }
        }
        Ok(all)
    }

    async fn unread_in_removed_queues(&self, catalog: &Catalog) -> Result<i64> {
        let copied = BTreeSet::from_iter(catalog.queues());
        let mut slowest = BTreeMap::new();
        for GroupOffset { queue, offset, .. } in &catalog.offsets {
            if !copied.contains(queue) {
                let lowest = slowest.entry(queue.clone()).or_insert(*offset);
                *lowest = *offset.min(lowest);
            }
        }
        let ends = self.all_ends(slowest.keys().cloned().collect()).await?;
        let unread = slowest.into_values().zip(ends);
        Ok(unread.map(|(offset, (min, max))| max.since(offset.max(min)).max(0)).sum())
    }

    /// Reads the catalog from all masters.
    pub(crate) async fn catalog(&self) -> Result<Catalog> {
        if self.is_behind_proxy {
            return self.catalog_from_routes().await;
        }

        let mut catalog = Catalog::default();
        for broker in self.brokers() {
            for (name, topic) in self.topics(&broker).await? {
                catalog.topics.entry(name).or_default().insert(broker.clone(), topic);
            }
            for (name, group) in self.groups(&broker).await? {
                catalog.add_group(name, group);
            }
        }

        catalog.orders =
            self.with_name_server_retry(|| self.admin.kv_list(ORDER_TOPIC_CONFIG)).await?;
        // If this cluster is itself a copy, these records let a copy back return each queue to the
        // queue that it came from.
        catalog.places = StateRecords::read(self, DEFAULT_NAME).await?.all;

        catalog.offsets = self.all_offsets().await?;
        for GroupOffset { group, queue, .. } in &catalog.offsets {
            if is_user_group(group) && !catalog.groups.contains_key(group) {
                catalog.former_groups.entry(group.clone()).or_default().insert(queue.topic.clone());
            }
        }
        catalog.drop_loose_offsets();
        self.lower_stale_marks(&mut catalog, &[]).await?;
        Ok(catalog)
    }

    /// Builds the catalog from the routes of the named topics. A route drops a dead broker, so this
    /// retries while a broker is in no route.
    async fn catalog_from_routes(&self) -> Result<Catalog> {
        self.with_name_server_retry(|| async {
            let brokers = self.brokers();
            let mut catalog = Catalog::default();
            for topic in self.admin.named_topics.iter() {
                let route = self.admin.for_auxiliary_query().topic_route(topic).await?;
                let parts =
                    route.queue_datas.iter().filter(|queues| brokers.contains(&queues.broker_name));
                let parts = parts
                    .map(|queues| (queues.broker_name.clone(), settings_in_route(topic, queues)));
                catalog.topics.insert(topic.clone(), parts.collect());
            }
            let is_routed = |broker: &BrokerName| {
                catalog.topics.values().any(|parts| parts.contains_key(broker))
            };
            match brokers.into_iter().find(|broker| !is_routed(broker)) {
                Some(broker) => Err(ClientError::NoBroker { broker }),
                None => Ok(catalog),
            }
        })
        .await
    }

    /// Reads the offsets of the groups and topics in `catalog`.
    pub(crate) async fn update_offsets(&self, catalog: &mut Catalog) -> Result<()> {
        if self.is_behind_proxy {
            return Ok(());
        }
        let before = std::mem::replace(&mut catalog.offsets, self.all_offsets().await?);
        catalog.drop_loose_offsets();
        self.lower_stale_marks(catalog, &before).await
    }

    /// Lowers each mark of handled dead letters to the first pending letter. A mark can be left from
    /// a deleted topic. The marks among the `checked` offsets are known to be right.
    async fn lower_stale_marks(
        &self,
        catalog: &mut Catalog,
        checked: &[GroupOffset],
    ) -> Result<()> {
        let checked = checked.iter().filter(|offset| is_mark(&offset.group, &offset.queue));
        let checked = BTreeMap::from_iter(checked.map(|mark| (&mark.queue, mark.offset)));
        let marks = Vec::from_iter(catalog.offsets.iter_mut().filter(|offset| {
            is_mark(&offset.group, &offset.queue)
                && checked.get(&offset.queue) != Some(&offset.offset)
        }));

        let queues = Vec::from_iter(marks.iter().map(|mark| mark.queue.clone()));
        let first_pending = for_all(queues, |queue| {
            let cluster = self.clone();
            async move { cluster.first_pending_letter(&queue).await }
        });
        for (mark, first_pending) in marks.into_iter().zip(first_pending.await) {
            mark.offset = mark.offset.min(first_pending?);
        }
        Ok(())
    }

    async fn first_pending_letter(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        let (min, max) = self.ends(queue).await?;
        if min == max {
            return Ok(max);
        }
        let handled = |_| self.admin.handled_letters(queue, (min, max));
        Ok(self.with_retry(&queue.broker_name, handled).await?.first_pending())
    }

    async fn all_offsets(&self) -> Result<Vec<GroupOffset>> {
        let mut all = Vec::new();
        for broker in self.brokers() {
            for ((topic, group), offsets) in self.committed(&broker).await? {
                all.extend(offsets.into_iter().map(|(queue_id, offset)| GroupOffset {
                    group: group.clone(),
                    queue: MessageQueue {
                        topic: topic.clone(),
                        broker_name: broker.clone(),
                        queue_id,
                    },
                    offset,
                }));
            }
        }
        Ok(all)
    }
}

impl Catalog {
    /// Adds a group as one broker has it. The first broker decides its settings, and a topic is
    /// forbidden if any broker forbids it.
    pub(crate) fn add_group(&mut self, name: GroupName, mut group: SubscriptionGroupConfig) {
        if !group.forbidden_topics.is_empty() {
            let forbidden = self.forbidden_topics.entry(name.clone()).or_default();
            forbidden.append(&mut group.forbidden_topics);
        }
        self.groups.entry(name).or_insert(group);
    }

    /// The settings of the group `name`, with its forbidden topics.
    pub(crate) fn group_settings(&self, name: &str) -> Option<SubscriptionGroupConfig> {
        let forbidden_topics = self.forbidden_topics.get(name).cloned().unwrap_or_default();
        Some(SubscriptionGroupConfig { forbidden_topics, ..self.groups.get(name)?.clone() })
    }

    /// A warning for each name whose offsets in the selected topics are left out.
    pub(crate) fn offsets_left_out(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (group, topics) in &self.former_groups {
            if topics.iter().any(|topic| self.topics.contains_key(topic)) {
                warnings.push(format!(
                    "the offsets of {group} are left out, because no such consumer group exists; \
                     `rmq group create {}` includes them",
                    quoted(group)
                ));
            }
        }
        warnings
    }

    /// All queues, sorted.
    pub(crate) fn queues(&self) -> Vec<MessageQueue> {
        let parts = self.topics.values().flatten();
        parts.flat_map(|(broker, topic)| queues_of(broker, topic)).collect()
    }

    /// The group whose retries or dead letters are in `topic`. For the retries of a POP group, also
    /// returns the rest of the name: a separator and the topic that the group consumes.
    pub(crate) fn owner<'t>(&self, topic: &'t str) -> Option<(&'t str, &'t str)> {
        owner_of(
            topic,
            |name| self.groups.contains_key(name),
            |name| self.topics.contains_key(name),
        )
    }

    /// Fails if no topic matches one of `patterns`.
    pub(crate) fn check_patterns(&self, patterns: &[String]) -> Result<(), CopyError> {
        match patterns
            .iter()
            .find(|pattern| !self.topics.keys().any(|topic| matches(pattern, topic)))
        {
            Some(pattern) => Err(CopyError::Unknown { what: "topic", name: pattern.clone() }),
            None => Ok(()),
        }
    }

    /// Keeps the topics that match one of `patterns`, and the groups that consume them with their
    /// retries and dead letters. Without patterns, keeps everything.
    pub(crate) fn select(&mut self, patterns: &[String]) {
        if patterns.is_empty() {
            return;
        }

        let is_named = |topic: &str| patterns.iter().any(|pattern| matches(pattern, topic));
        let consuming = self.offsets.iter().filter(|offset| is_named(&offset.queue.topic));
        let groups: BTreeSet<GroupName> = consuming.map(|offset| offset.group.clone()).collect();
        let belongs_to_groups = |(group, rest): (&str, &str)| {
            groups.contains(group) && rest.get(1..).is_none_or(is_named)
        };
        let kept = self
            .topics
            .keys()
            .filter(|t| is_named(t) || self.owner(t).is_some_and(belongs_to_groups));
        let kept: BTreeSet<TopicName> = kept.cloned().collect();

        self.topics.retain(|topic, _| kept.contains(topic));
        self.places.retain(|topic, _| kept.contains(topic.as_str()));
        self.groups.retain(|group, _| groups.contains(group));
        self.forbidden_topics.retain(|group, _| groups.contains(group));
        self.drop_loose_offsets();
    }

    /// Drops the offsets of deleted groups and topics, and of the groups of the system.
    pub(super) fn drop_loose_offsets(&mut self) {
        self.offsets.retain(|GroupOffset { group, queue, .. }| {
            self.topics.contains_key(&queue.topic)
                && (is_mark(group, queue) || self.groups.contains_key(group))
        });
    }
}

/// Whether the offset of `group` in `queue` says which dead letters are handled.
pub(super) fn is_mark(group: &str, queue: &MessageQueue) -> bool {
    group == TOOLS_GROUP && queue.topic.starts_with(DEAD_LETTER_TOPIC_PREFIX)
}

/// Whether `name` matches `pattern`, in which `*` stands for any text.
pub fn matches(pattern: &str, name: &str) -> bool {
    // NUL is the wildcard for one character, so that `?` has no special meaning.
    wildmatch::WildMatchPattern::<'*', '\0'>::new(pattern).matches(name)
}

#[cfg(test)]
pub(super) mod tests {
    use super::{Catalog, GroupOffset, matches};
    use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
    use rmq_protocol::bodies::topic_config::TopicConfig;
    use rmq_protocol::names::{MessageQueue, QueueOffset};

    /// The group `g` consumes the topic `A`, and `g_x` consumes `B`.
    pub(in crate::toolkit::copy) fn sample() -> Catalog {
        let mut catalog = Catalog::default();
        for topic in ["A", "B", "%DLQ%g", "%RETRY%g", "%RETRY%g_A", "%RETRY%g_B", "%RETRY%g_x"] {
            catalog.topics.insert(topic.into(), [("a".into(), TopicConfig::new(topic, 1))].into());
        }
        for (group, topic) in [("g", "A"), ("g_x", "B")] {
            catalog.groups.insert(group.into(), SubscriptionGroupConfig::new(group));
            let queue = MessageQueue { topic: topic.into(), ..MessageQueue::default() };
            catalog.offsets.push(GroupOffset {
                group: group.into(),
                queue,
                offset: QueueOffset(1),
            });
        }
        catalog
    }

    #[test]
    fn a_topic_brings_its_groups_with_their_retries() {
        let mut catalog = sample();
        catalog.select(&["A".to_owned()]);
        let topics: Vec<&str> = catalog.topics.keys().map(|topic| &**topic).collect();
        assert_eq!(topics, ["%DLQ%g", "%RETRY%g", "%RETRY%g_A", "A"]);
        assert_eq!((catalog.groups.len(), catalog.offsets.len()), (1, 1));
    }

    #[test]
    fn a_star_is_any_text() {
        for pattern in ["shop-eu", "*", "shop*", "*eu", "s*-*u", "shop-eu*"] {
            assert!(matches(pattern, "shop-eu"), "{pattern}");
        }
        for pattern in ["shop", "*shop", "shop-e*eu", "s*e*-*u"] {
            assert!(!matches(pattern, "shop-eu"), "{pattern}");
        }
    }
}
