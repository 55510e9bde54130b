//! Remembers which queues existed when each broadcasting member subscribed.
//!
//! Such a member keeps its own offsets, and begins a queue without one at its end. It learns of a new queue only
//! with its next route, and would skip what was stored until then. Nothing is persisted.

use std::collections::{BTreeSet, HashMap};

use parking_lot::RwLock;

use crate::state::catalog::losses::GroupQueue;
use rmq_protocol::names::{GroupName, QueueId, TopicName};

/// The queues of a topic in which a member chooses its position itself.
pub struct KnownQueues {
    /// The number of queues when the member subscribed.
    pub at_start: i32,
    /// The queues from which the member has pulled, among those that were added after its subscription.
    pub begun: BTreeSet<QueueId>,
    /// What the member brings to each further queue.
    pub position: Position,
}

/// Where a member is before its first pull from a new queue.
#[derive(Clone, Copy)]
pub enum Position {
    /// It has no offset.
    Missing,
    /// It has saved an offset of another topic under the same name.
    Foreign,
}

pub type Subscriptions = HashMap<GroupName, HashMap<TopicName, KnownQueues>>;

/// The subscriptions of the members on each connection.
#[derive(Default)]
pub struct Broadcasters(RwLock<HashMap<u64, Subscriptions>>);

impl Broadcasters {
    /// Adopts the subscriptions in a heartbeat. Those that the previous heartbeat had too keep their queues.
    pub fn record(&self, connection: u64, mut new: Subscriptions) {
        if new.is_empty() {
            return self.forget(connection);
        }
        let mut all = self.0.write();
        for (group, topics) in all.remove(&connection).unwrap_or_default() {
            let Some(current) = new.get_mut(&group) else { continue };
            for (topic, queues) in topics {
                current.entry(topic).and_modify(|known| *known = queues);
            }
        }
        all.insert(connection, new);
    }

    pub fn forget(&self, connection: u64) {
        self.0.write().remove(&connection);
    }

    /// Records a pull. Returns `None` unless it is the first one of a member from a queue that is new to it.
    pub fn begin(&self, connection: u64, (group, topic, id): GroupQueue<'_>) -> Option<Position> {
        {
            let all = self.0.read();
            let known = all.get(&connection)?.get(group)?.get(topic)?;
            if id.0 < known.at_start || known.begun.contains(&id) {
                return None;
            }
        }
        let mut all = self.0.write();
        let known = all.get_mut(&connection)?.get_mut(group)?.get_mut(topic)?;
        known.begun.insert(id).then_some(known.position)
    }
}
