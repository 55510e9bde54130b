//! A map with a value for each consumer group and queue. Lookups allocate nothing.

use std::collections::{BTreeMap, HashMap};

use super::losses::GroupQueue;
use rmq_protocol::names::{GroupName, QueueId, TopicName};

pub struct GroupQueueMap<T> {
    /// Contains no empty map.
    topics: HashMap<TopicName, HashMap<GroupName, BTreeMap<QueueId, T>>>,
}

impl<T> Default for GroupQueueMap<T> {
    fn default() -> Self {
        Self { topics: HashMap::new() }
    }
}

impl<T> GroupQueueMap<T> {
    pub fn get_mut(&mut self, place: GroupQueue<'_>) -> Option<&mut T> {
        let (group, topic, queue) = place;
        self.topics.get_mut(topic)?.get_mut(group)?.get_mut(&queue)
    }

    /// The values of `group` in all queues of `topic`.
    pub fn queues_mut(&mut self, group: &str, topic: &str) -> impl Iterator<Item = &mut T> {
        let queues = self.topics.get_mut(topic).and_then(|groups| groups.get_mut(group));
        queues.into_iter().flat_map(BTreeMap::values_mut)
    }

    pub fn insert(&mut self, place: GroupQueue<'_>, value: T) {
        let (group, topic, queue) = place;
        let groups = self.topics.entry(topic.into()).or_default();
        groups.entry(group.into()).or_default().insert(queue, value);
    }

    pub fn remove(&mut self, place: GroupQueue<'_>) -> Option<T> {
        let (group, topic, queue) = place;
        let groups = self.topics.get_mut(topic)?;
        let queues = groups.get_mut(group)?;
        let removed = queues.remove(&queue);

        if queues.is_empty() {
            groups.remove(group);
        }
        if groups.is_empty() {
            self.topics.remove(topic);
        }
        removed
    }

    pub fn retain(&mut self, is_kept: &mut dyn FnMut(GroupQueue<'_>, &mut T) -> bool) {
        self.topics.retain(|topic, groups| {
            groups.retain(|group, queues| {
                queues.retain(|queue, value| is_kept((group, topic, *queue), value));
                !queues.is_empty()
            });
            !groups.is_empty()
        });
    }

    /// Visits all values, in no particular order.
    pub fn for_each<'m>(&'m self, visit: &mut dyn FnMut(GroupQueue<'m>, &'m T)) {
        for (topic, groups) in &self.topics {
            for (group, queues) in groups {
                for (queue, value) in queues {
                    visit((group, topic, *queue), value);
                }
            }
        }
    }
}
