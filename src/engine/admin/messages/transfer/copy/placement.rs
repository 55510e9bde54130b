//! Chooses a queue of the target for each queue of the source, and creates missing topics and groups.
//!
//! Two queues never share one, because a group has only one offset in a queue. If the target has the
//! same queues, each keeps its broker and id. Otherwise the n-th queue of the source goes to the n-th
//! of the target, so that producers which choose queues by a hash keep their order.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::Catalog;
use super::names::Names;
use crate::engine::admin::messages::transfer::error::{CopyError, Result};
use crate::engine::admin::messages::transfer::site::Site;
use crate::engine::admin::namesrv::ORDER_TOPIC_CONFIG;
use crate::engine::admin::servers::Target;
use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::admin::topics::change::TopicSpec;
use crate::engine::protocol::bodies::groups::subscription_group::{
    PRIORITY_FACTOR, SubscriptionGroupConfig,
};
use crate::engine::protocol::bodies::topic_config::{
    MAX_QUEUES, MESSAGE_TYPE, PERM_READ, PERM_WRITE, TopicConfig,
};
use crate::engine::protocol::names::{BrokerName, MessageQueue, QueueId, TopicName};
use crate::engine::util::generics::CollectSorted;

/// Numbers of queues by broker.
type Counts = BTreeMap<BrokerName, i32>;

/// Where the messages go, and what the target lacks for them.
#[derive(Default)]
pub(crate) struct Placement {
    /// Queues of the target by those of the source.
    pub(crate) queues: BTreeMap<MessageQueue, MessageQueue>,
    /// The queues of the target that do not exist yet.
    pub(crate) new_queues: BTreeSet<MessageQueue>,
    topics: Vec<(BrokerName, TopicSpec)>,
    groups: Vec<(BrokerName, SubscriptionGroupConfig)>,
    orders: Vec<(String, String)>,
}

impl Placement {
    /// Compares `catalog` with `target`. Changes nothing.
    pub(crate) async fn new(target: &Site, catalog: &Catalog, names: &Names) -> Result<Self> {
        let (mut placement, masters) = (Self::default(), target.brokers());
        let mut tables = BTreeMap::new();
        for broker in &masters {
            tables.insert(broker.clone(), target.topics(broker).await?);
            let there = target.groups(broker).await?;
            for (name, group) in &catalog.groups {
                let group_name = names.group(name);
                let factor = group.attributes.get(PRIORITY_FACTOR);
                let attributes = factor.map(|value| (format!("+{PRIORITY_FACTOR}"), value.clone()));
                let attributes = attributes.into_iter().collect_sorted();
                if !there.contains_key(&group_name) {
                    let config =
                        SubscriptionGroupConfig { group_name, attributes, ..group.clone() };
                    placement.groups.push((broker.clone(), config));
                }
            }
        }
        for (name, parts) in &catalog.topics {
            let new_name = TopicName::from(names.topic(name));
            let there = tables
                .iter()
                .filter_map(|(broker, own)| Some((broker.clone(), own.get(&new_name)?.clone())));
            let there: BTreeMap<_, _> = there.collect_sorted();
            let (source, old) = (counts(parts), counts(&there));
            let new = grown(&source, &old, &masters, catalog.owner(name).is_some());
            for (broker, count) in
                new.iter().filter(|(broker, count)| old.get(*broker) != Some(count))
            {
                let like = there.get(broker).or(parts.get(broker)).or(parts.values().next());
                placement
                    .topics
                    .extend(like.map(|like| (broker.clone(), spec(&new_name, like, *count))));
            }
            let keeps_queues = contains(&new, &source);
            let to = queues(&new_name, if keeps_queues { &source } else { &new });
            let is_new = |queue: &MessageQueue| {
                old.get(&queue.broker_name).is_none_or(|n| queue.queue_id.0 >= *n)
            };
            placement.new_queues.extend(queues(&new_name, &new).filter(is_new));
            placement.queues.extend(queues(name, &source).zip(to));
            let order = catalog.orders.get(&**name).filter(|_| keeps_queues && old.is_empty());
            placement.orders.extend(order.map(|order| (new_name.to_string(), order.clone())));
        }
        Ok(placement)
    }

    /// Creates what is missing. Existing topics only get more queues, and existing groups stay.
    pub(crate) async fn create(&self, target: &Site) -> Result<()> {
        let check = |what: String, outcomes: Vec<Outcome>| {
            let failure = outcomes.into_iter().find_map(|outcome| outcome.error);
            failure.map_or(Ok(()), |failure| Err(CopyError::NotCreated { what, failure }))
        };
        for (topic, order) in &self.orders {
            let outcomes = target.admin.kv_put(ORDER_TOPIC_CONFIG, topic, order).await;
            check(format!("the order configuration of topic {topic}"), outcomes)?;
        }
        for (broker, group) in &self.groups {
            let outcomes =
                target.admin.group_update(&Target::Broker(target.address(broker)?), group).await?;
            check(format!("consumer group {} on {broker}", group.group_name), outcomes)?;
        }
        for (broker, spec) in &self.topics {
            let created =
                target.admin.topic_create(spec, &Target::Broker(target.address(broker)?)).await?;
            check(format!("topic {} on {broker}", spec.topic), created.brokers)?;
        }
        Ok(())
    }

    /// The queue for a delayed message to `queue`; `None` if its topic is not copied.
    pub(super) fn for_delayed(&self, queue: &MessageQueue) -> Option<&MessageQueue> {
        let first = MessageQueue { topic: queue.topic.clone(), ..MessageQueue::default() };
        let of_topic =
            || self.queues.range(first..).next().filter(|(own, _)| own.topic == queue.topic);
        self.queues.get(queue).or_else(|| of_topic().map(|(_, to)| to))
    }
}

fn count(topic: &TopicConfig) -> i32 {
    topic.read_queue_nums.max(topic.write_queue_nums).clamp(0, MAX_QUEUES)
}

fn counts(parts: &BTreeMap<BrokerName, TopicConfig>) -> Counts {
    parts.iter().map(|(broker, topic)| (broker.clone(), count(topic))).collect_sorted()
}

fn contains(target: &Counts, source: &Counts) -> bool {
    source.iter().all(|(broker, count)| target.get(broker).is_some_and(|own| own >= count))
}

fn queues<'q>(topic: &'q TopicName, counts: &'q Counts) -> impl Iterator<Item = MessageQueue> + 'q {
    counts.iter().flat_map(move |(broker, count)| {
        (0..*count).map(move |id| MessageQueue {
            topic: topic.clone(),
            broker_name: broker.clone(),
            queue_id: QueueId(id),
        })
    })
}

/// Returns the queues that the target needs. Brokers create a topic that `is_on_demand` by themselves,
/// which would change the order of its queues later.
fn grown(source: &Counts, old: &Counts, masters: &[BrokerName], is_on_demand: bool) -> Counts {
    let total = |counts: &Counts| counts.values().map(|count| *count as usize).sum::<usize>();
    let mut new = old.clone();
    let mut raise = |broker: &BrokerName, count: i32| {
        let own = new.entry(broker.clone()).or_default();
        *own = count.max(*own);
    };
    let is_enough = total(old) >= total(source) && !old.is_empty() && !is_on_demand;
    if is_enough {
        return old.clone();
    }
    if source.keys().all(|broker| masters.contains(broker)) {
        source.iter().for_each(|(broker, count)| raise(broker, *count));
        return new;
    }
    let (each, rest) = (total(source) / masters.len().max(1), total(source) % masters.len().max(1));
    for (at, broker) in masters.iter().enumerate() {
        let count = (each + usize::from(at < rest)).max(usize::from(is_on_demand));
        if count > 0 {
            raise(broker, i32::try_from(count).unwrap_or(i32::MAX));
        }
    }
    new
}

/// The settings of `like` with `queues` queues.
fn spec(name: &TopicName, like: &TopicConfig, queues: i32) -> TopicSpec {
    let is_same = count(like) == queues;
    TopicSpec {
        read_queues: if is_same { like.read_queue_nums } else { queues },
        write_queues: if is_same { like.write_queue_nums } else { queues },
        perm: like.perm & (PERM_READ | PERM_WRITE),
        order: like.order,
        sys_flag: like.topic_sys_flag,
        attributes: like.message_type().map(|kind| format!("+{MESSAGE_TYPE}={}", kind.name())),
        ..TopicSpec::new(name.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::{BrokerName, Counts, grown};

    fn counts(text: &str) -> Counts {
        let pair = |word: &str| (word[..1].into(), word[1..].parse().expect("a number"));
        text.split_whitespace().map(pair).collect()
    }

    #[test]
    fn the_target_gets_a_queue_for_each_queue_and_then_stays() {
        for (source, old, masters, expected) in [
            ("a4 b4", "", "abc", "a4 b4"),
            ("a4 b4", "", "a", "a8"),
            ("a5", "", "xy", "x3 y2"),
            ("a1", "", "xy", "x1"),
            ("a4", "x2 y2", "xy", "x2 y2"),
            ("a8", "a4", "a", "a8"),
            ("a4 b4", "x6", "xy", "x6 y4"),
        ] {
            let masters: Vec<BrokerName> = masters.chars().map(|c| c.to_string().into()).collect();
            let new = grown(&counts(source), &counts(old), &masters, false);
            assert_eq!(new, counts(expected), "{source}");
            assert_eq!(grown(&counts(source), &new, &masters, false), new);
        }
        let retries = grown(&counts("a1"), &counts("y1"), &["x".into(), "y".into()], true);
        assert_eq!(retries, counts("x1 y1"));
    }
}
