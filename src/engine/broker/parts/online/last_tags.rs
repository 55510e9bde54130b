//! Remembers the tags to which consumer groups have subscribed last. Messages with other tags are no
//! reason to warn of a group that is offline.
//!
//! Nothing is persisted, and the table is bounded. A subscription that it lacks wants every message.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::filter::subscription::Subscription;
use rmq_protocol::bodies::groups::heartbeat::EXPRESSION_TAG;
use rmq_protocol::names::{GroupName, TopicName};

const MOST_GROUPS: usize = 1000;
const MOST_TOPICS: usize = 16;
const MOST_TAGS: usize = 16;

struct TopicTags {
    topic: TopicName,
    /// Java hash codes of the tags.
    codes: Vec<i32>,
}

#[derive(Default)]
pub struct LastTags(Mutex<HashMap<GroupName, Vec<TopicTags>>>);

impl LastTags {
    /// Replaces what is known about `group`.
    pub fn note(&self, group: &GroupName, subscriptions: &HashMap<TopicName, Arc<Subscription>>) {
        let has_few_tags = |own: &&Arc<Subscription>| {
            own.data.expression_type == EXPRESSION_TAG
                && !own.wants_all()
                && (1..=MOST_TAGS).contains(&own.codes.len())
        };
        let chosen = subscriptions.values().filter(has_few_tags).take(MOST_TOPICS);
        let tags = Vec::from_iter(
            chosen.map(|own| TopicTags { topic: own.data.topic.clone(), codes: own.codes.clone() }),
        );
        let mut groups = self.0.lock();
        groups.remove(group);
        if !tags.is_empty() && groups.len() < MOST_GROUPS {
            groups.insert(group.clone(), tags);
        }
    }

    /// Hash codes of the tags that `group` wants in `topic`; `None` if it may want any.
    pub fn of(&self, group: &str, topic: &str) -> Option<Vec<i32>> {
        let groups = self.0.lock();
        groups.get(group)?.iter().find(|own| *own.topic == *topic).map(|own| own.codes.clone())
    }
}
