//! Remembers that a new broker has yet to get the settings of its cluster (`autoJoinCluster`).
//!
//! The state is an attribute of a built-in topic, so it is saved and replicated with the topics. A
//! broker that is killed continues at its next start, and a new member of a failover group takes
//! over the state of its group. `node/joining.rs` does the work.

use std::sync::atomic::Ordering;

use super::Topics;
use rmq_protocol::bodies::growing::JOINING;
use rmq_protocol::name_rules::SELF_TEST_TOPIC;

impl Topics {
    pub fn is_joining(&self) -> bool {
        self.get(SELF_TEST_TOPIC).is_some_and(|topic| topic.attributes.contains_key(JOINING))
    }

    /// Begins or ends the join. Blocks.
    pub(crate) fn set_joining(&self, is_joining: bool) {
        let Some(topic) = self.get(SELF_TEST_TOPIC) else { return };
        if self.is_joining() == is_joining {
            return;
        }
        let mut topic = (*topic).clone();
        if is_joining {
            topic.attributes.insert(JOINING.to_owned(), true.to_string());
        } else {
            topic.attributes.remove(JOINING);
        }
        self.put(topic);
        self.registration.wake();
    }

    /// Whether the broker is read-only in all routes, and creates no topic for a send.
    pub(crate) fn keeps_producers_away(&self) -> bool {
        self.waits_for_join.load(Ordering::Relaxed) && self.is_joining()
    }

    /// Refuses producers until the join has ended. Call it at the start. A join that the broker
    /// copies from its master later refuses no producers.
    pub(crate) fn close_while_joining(&self) {
        self.waits_for_join.store(self.is_joining(), Ordering::Relaxed);
    }

    /// Accepts producers although the join has not ended. Blocks.
    pub(crate) fn open_while_joining(&self) {
        self.waits_for_join.store(false, Ordering::Relaxed);
        // Name servers ignore topics whose version they know.
        self.touch();
    }
}
