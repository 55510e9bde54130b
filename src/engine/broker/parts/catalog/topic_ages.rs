//! Remembers since when this broker has each topic.
//!
//! A joining broker needs that to tell a topic that was placed on some masters from one that is older than
//! another new master. Nothing is persisted, and a topic that was copied from another node has no age.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::engine::protocol::bodies::growing::TopicAge;
use crate::engine::protocol::names::{TopicName, is_group_topic};
use crate::engine::util::clock::TimestampMs;

#[derive(Default)]
pub struct TopicAges(Mutex<HashMap<TopicName, TopicAge>>);

impl TopicAges {
    /// Notes that `topics` exist now. With `are_new`, they did not exist before.
    pub fn note<'t>(&self, topics: impl Iterator<Item = &'t TopicName>, are_new: bool) {
        let age = TopicAge { since: TimestampMs::now(), is_exact: are_new };
        let topics = topics.filter(|topic| !is_group_topic(topic));
        self.0.lock().extend(topics.map(|topic| (topic.clone(), age)));
    }

    pub fn get(&self, topic: &str) -> Option<TopicAge> {
        self.0.lock().get(topic).copied()
    }

    pub fn remove(&self, topic: &str) {
        self.0.lock().remove(topic);
    }
}
