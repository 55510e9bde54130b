//! Keeps the order configuration of a topic, such as `broker-a:4;broker-b:4`, in step with its queues.
//!
//! Producers take their queues from that configuration, and not from the route.

use std::collections::BTreeMap;

use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::{Admin, ResultSummary};
use rmq_protocol::names::{BrokerName, TopicName};

/// How the queues for writing have changed on one master.
pub(super) struct QueueChange<'c> {
    pub(super) topic: &'c TopicName,
    pub(super) broker: &'c BrokerName,
    pub(super) before: i32,
    /// `None` if the topic is deleted there.
    pub(super) after: Option<i32>,
}

impl Admin {
    /// Changes the order configurations that name the brokers of `changes`. A failure is a gap.
    pub(super) async fn follow_in_orders(&self, changes: Vec<QueueChange<'_>>) {
        if changes.is_empty() {
            return;
        }
        let orders = self.kv_list(ORDER_TOPIC_CONFIG).await;
        let orders = self.or_gap(self.if_available("the order configurations", orders));
        let orders = orders.flatten().unwrap_or_default();

        let mut changed = BTreeMap::new();
        for change in changes {
            if let Some(order) = orders.get(change.topic.as_str()) {
                let order = changed.entry(change.topic).or_insert_with(|| order.clone());
                *order = change.applied_to(order);
            }
        }
        for (topic, order) in changed {
            let outcomes = match order.as_str() {
                "" => self.kv_delete(ORDER_TOPIC_CONFIG, topic).await,
                order if order == orders[topic.as_str()] => continue,
                order => self.kv_put(ORDER_TOPIC_CONFIG, topic, order).await,
            };
            for gap in ResultSummary::of(&outcomes).gaps {
                self.record_gap(&format!(
                    "the order configuration of {topic} is outdated: {}",
                    gap.failure.message
                ));
            }
        }
    }
}

impl QueueChange<'_> {
    /// A configuration that has used only some of the queues keeps its number while the topic has them.
    fn applied_to(&self, order: &str) -> String {
        let parts = order.split(';').filter_map(|part| {
            let own = part.split_once(':').filter(|(broker, _)| *broker == self.broker.as_str());
            let Some(count) = own.and_then(|(_, count)| count.parse::<i32>().ok()) else {
                return Some(part.to_owned());
            };
            let after = self.after?;
            let count = if count < self.before { count.min(after) } else { after };
            Some(format!("{}:{count}", self.broker))
        });
        Vec::from_iter(parts).join(";")
    }
}

#[cfg(test)]
mod tests {
    use super::QueueChange;

    #[test]
    fn an_order_offers_the_queues_that_its_topic_has() {
        let (topic, broker) = (&"T".into(), &"a".into());
        for (order, after, expected) in [
            ("a:4;b:4", Some(2), "a:2;b:4"),
            ("a:4;b:4", Some(8), "a:8;b:4"),
            ("a:3", Some(8), "a:3"),
            ("a:3", Some(2), "a:2"),
            ("a:4;b:4", None, "b:4"),
            ("ab:4", None, "ab:4"),
        ] {
            assert_eq!(QueueChange { topic, broker, before: 4, after }.applied_to(order), expected);
        }
    }
}
