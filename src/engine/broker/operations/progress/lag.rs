//! Counts the messages that a consumer group has not finished, for every kind of consumer and queue.
//!
//! Statistics, snapshots, metrics and previews take their lags from this module.

use std::collections::BTreeMap;
use std::ops::Range;

use super::kinds::GroupProgress;
use super::waiting_offsets;
use crate::Broker;
use crate::operations::light::read::{OpenQueue, await_index, settings};
use crate::operations::lite::find::store_time;
use crate::state::catalog::light_offsets::Reader;
use crate::state::catalog::losses::GroupQueue;
use rmq_protocol::light::{is_light_queue, lite_parent};
use rmq_protocol::names::{GroupName, QueueOffset, TopicName};
use rmq_store::{LightMessage, StoreError};

/// Maximum number of light queues of a group that are listed by name. There can be one for each
/// device.
const LISTED_LIGHT_QUEUES: usize = 1000;

/// The lag of a group in one queue.
pub struct Lag {
    /// From the oldest unfinished message to the end of the queue.
    pub offsets: Range<QueueOffset>,
    /// Number of unfinished messages at these offsets, whether they are delivered or not.
    pub messages: i64,
}

impl Lag {
    pub fn of(broker: &Broker, place: GroupQueue<'_>) -> Self {
        Self::within(broker, place, waiting_offsets(&broker.offsets, &broker.store, place))
    }

    /// The lag in a part of the [`waiting_offsets`]. For a lite group, it is an upper bound unless
    /// the part has all of them. Locks the cursors or the backlog of the group.
    pub fn within(broker: &Broker, place: GroupQueue<'_>, offsets: Range<QueueOffset>) -> Self {
        let (group, topic, queue) = place;
        let progress = GroupProgress::of(broker, group, topic);
        Self { messages: progress.unfinished_in(queue, offsets.clone()), offsets }
    }

    /// The lag of a group that pulls, and has finished none of the messages at `offsets`.
    pub fn all(offsets: Range<QueueOffset>) -> Self {
        Self { messages: offsets.end.since(offsets.start).max(0), offsets }
    }

    /// Number of messages at the offsets that the group has finished.
    pub fn finished(&self) -> i64 {
        self.offsets.end.since(self.offsets.start).max(0) - self.messages
    }
}

/// The lag of a group in all light queues that it pulls.
#[derive(Default)]
pub struct LightLag {
    pub messages: i64,
    /// Up to [`LISTED_LIGHT_QUEUES`] of the queues.
    pub listed: Vec<TopicName>,
    /// The part of `messages` that is in the other queues.
    pub unlisted_messages: i64,
    oldest: Option<LightMessage>,
}

impl LightLag {
    /// Returns the lags of the wanted groups that have an offset in a light queue, or subscribe to one.
    /// Blocks.
    pub fn of_groups(
        broker: &Broker,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<BTreeMap<GroupName, Self>, StoreError> {
        let mut lags = BTreeMap::<GroupName, Self>::new();
        if !broker.store.light().is_kept() {
            return Ok(lags);
        }

        let mut add = |reader: Reader<'_>, offset| {
            if !is_wanted(reader.group) || !pulls_light_queue(broker, reader) {
                return Ok(());
            }
            // Waits for the index once, and only if there is a lag to count.
            if lags.is_empty() {
                await_index(broker);
            }
            lags.entry(reader.group.into()).or_default().add(broker, reader.queue, offset)
        };
        broker.offsets.light.for_each(&mut add)?;

        // A subscribed queue without an offset counts from its first message.
        for group in broker.consumers.online_groups().iter().filter(|group| is_wanted(group)) {
            let Some(online) = broker.consumers.connections(group) else { continue };
            for queue in online.shared_topics().filter(|topic| is_light_queue(topic)) {
                let reader = Reader { queue, group };
                if broker.offsets.light.get(reader).is_none() {
                    add(reader, QueueOffset(0))?;
                }
            }
        }
        Ok(lags)
    }

    fn add(
        &mut self,
        broker: &Broker,
        name: &str,
        committed: QueueOffset,
    ) -> Result<(), StoreError> {
        let queue = OpenQueue::as_indexed(broker, name)?;
        let first = if committed < queue.end() { queue.first_from(committed)? } else { None };
        let messages = first.map_or(0, |first| Lag::all(first.offset..queue.end()).messages);
        self.messages += messages;
        self.oldest = self.oldest.into_iter().chain(first).min_by_key(|message| message.at);
        if self.listed.len() < LISTED_LIGHT_QUEUES {
            self.listed.push(name.into());
        } else {
            self.unlisted_messages += messages;
        }
        Ok(())
    }

    /// The age of the oldest unfinished message. `None` if there is none, or it is unreadable. Blocks.
    pub fn age_ms(&self, broker: &Broker) -> Option<i64> {
        let stored = store_time(broker, self.oldest?).ok()??;
        Some(broker.store.now().since(stored).max(0))
    }
}

/// A lite group has its lag in the queues of the parent, even if Apache has left offsets in single names.
fn pulls_light_queue(broker: &Broker, reader: Reader<'_>) -> bool {
    let is_lite_group = lite_parent(reader.queue).is_some_and(|parent| {
        broker.groups.get(reader.group).is_some_and(|group| group.is_bound_to(parent))
    });
    !is_lite_group && settings(broker, reader.queue).is_ok()
}
