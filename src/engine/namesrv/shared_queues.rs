//! Remembers the writable queues of the topics that several brokers share.
//!
//! The queue of a message group depends on all queues of its topic. Without those of a broker that is away,
//! message groups would move to other queues, and overtake their earlier messages. This module does no I/O;
//! `absences.rs` saves its content.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::routes::Routes;
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};

/// Maximum number of topics for all brokers together. It bounds the memory and the file.
const MAX_TOPICS: usize = 50_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct QueuesOfBroker {
    cluster: ClusterName,
    /// The number of writable queues by topic; `None` if the topics are too many.
    topics: Option<BTreeMap<TopicName, i32>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SharedQueues(BTreeMap<BrokerName, QueuesOfBroker>);

impl SharedQueues {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the queues of the brokers that `routes` knows the topics of, and keeps those of the others.
    pub fn record(&mut self, routes: &Routes) {
        self.0.retain(|name, _| !routes.knows_topics_of(name));
        let remembered = self.0.values().filter_map(|broker| broker.topics.as_ref());
        let mut budget = MAX_TOPICS.saturating_sub(remembered.map(BTreeMap::len).sum());

        let mut present = BTreeMap::new();
        for (topic, brokers) in routes.write_queues() {
            if brokers.len() < 2 && !self.may_have(topic) {
                continue;
            }
            for (name, queues) in brokers {
                let Some(cluster) = routes.cluster_of(name) else { continue };
                let broker = present.entry(name).or_insert_with(|| QueuesOfBroker {
                    cluster: cluster.clone(),
                    topics: Some(BTreeMap::new()),
                });
                match &mut broker.topics {
                    Some(topics) if budget > 0 => {
                        topics.insert(topic.clone(), queues);
                        budget -= 1;
                    }
                    topics => *topics = None,
                }
            }
        }
        self.0.extend(present.into_iter().map(|(name, broker)| (name.clone(), broker)));
    }

    fn may_have(&self, topic: &str) -> bool {
        let mut lists = self.0.values().map(|broker| broker.topics.as_ref());
        lists.any(|topics| topics.is_none_or(|topics| topics.contains_key(topic)))
    }

    /// The queues of `topic` on the brokers that are missing from `routes`.
    pub fn absent_from(&self, routes: &Routes, topic: &str) -> BTreeMap<BrokerName, Option<i32>> {
        let is_in_cluster = |cluster: &ClusterName| {
            let mut brokers = routes.queues_of(topic).iter();
            brokers.any(|queues| routes.cluster_of(&queues.broker_name) == Some(cluster))
        };
        let mut absent = BTreeMap::new();
        for (name, QueuesOfBroker { cluster, topics }) in &self.0 {
            if routes.knows_topics_of(name) {
                continue;
            }
            let queues = match topics {
                Some(topics) => topics.get(topic).copied().map(Some),
                None if is_in_cluster(cluster) => Some(None),
                None => None,
            };
            absent.extend(queues.map(|queues| (name.clone(), queues)));
        }
        absent
    }

    pub fn forget_broker(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Forgets `topic`, or only its queues in `cluster`.
    pub fn forget_topic(&mut self, topic: &str, cluster: Option<&str>) {
        for broker in self.0.values_mut() {
            if let Some(topics) = &mut broker.topics
                && cluster.is_none_or(|cluster| *broker.cluster == *cluster)
            {
                topics.remove(topic);
            }
        }
    }
}
