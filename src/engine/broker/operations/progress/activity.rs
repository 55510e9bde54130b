//! Finds out which consumer groups are active, and how far anybody has read a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{begun_topics, consumed_topics, is_of_users};
use crate::Broker;
use crate::state::catalog::readers::{Activity, Sample};
use crate::state::catalog::reading_modes::ReadingMode;
use crate::state::online::consumers::Interest;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};

/// A pull counts for this time, which covers the pause between two samples.
const RECENT: Duration = Duration::from_secs(15);

/// The topics and the groups of applications that have offsets or members there.
fn all_readers(broker: &Broker) -> BTreeSet<(TopicName, GroupName)> {
    let pairs = begun_topics(broker).into_iter().chain(consumed_topics(broker));
    pairs.filter(|(_, group)| is_of_users(&broker.groups, group)).collect()
}

/// Records what each group does in its topics.
pub fn sample_readers(broker: &Broker) {
    let Broker { offsets, store, consumers, stats, .. } = broker;
    let modes = offsets.modes.to_list().into_iter();
    let broadcasts = modes.filter(|seen| seen.mode == ReadingMode::Broadcast);
    let broadcasts = BTreeSet::from_iter(broadcasts.map(|seen| (seen.topic, seen.group)));
    let now = Instant::now();

    let mut samples = Vec::new();
    for pair @ (topic, group) in all_readers(broker).union(&broadcasts) {
        let mut pulled = BTreeMap::new();
        for (queue, pull) in stats.by_topic.last_pulls(group, topic) {
            if now.duration_since(pull.time) < RECENT {
                pulled.insert(queue, pull.next);
            }
        }
        let committed = offsets.of_group(group, topic);
        let activity = match consumers.interest(group, topic) {
            Interest::Consumes => Activity::Consumes,
            Interest::Ignores if broadcasts.contains(pair) => Activity::Broadcasts(pulled),
            // Its members have left since the last sample.
            Interest::Offline if broadcasts.contains(pair) && committed.is_empty() => {
                Activity::Broadcasts(pulled)
            }
            Interest::Ignores | Interest::Offline if pulled.is_empty() => Activity::Absent,
            Interest::Ignores | Interest::Offline => Activity::Consumes,
        };
        let committed = committed.values().fold(0, |sum: i64, offset| sum.wrapping_add(offset.0));
        samples.push(Sample { topic: topic.clone(), group: group.clone(), activity, committed });
    }

    if offsets.readers.record(samples, store.trusted_now()) {
        offsets.touch();
    }
}

/// The topics with the groups that exist, do not broadcast, and have read them within seven days.
pub fn active_readers(broker: &Broker) -> BTreeSet<(TopicName, GroupName)> {
    sample_readers(broker);
    let now = broker.store.trusted_now();
    let mut readers = all_readers(broker);
    readers.retain(|(topic, group)| broker.offsets.readers.is_active(topic, group, now));
    readers
}

/// The first offset of a queue that no consumer group or tool has passed.
pub fn first_unread(broker: &Broker, topic: &TopicName, queue: QueueId) -> QueueOffset {
    let offsets = &broker.offsets;
    let groups = offsets.groups_of(topic);
    let committed = groups.iter().filter_map(|group| offsets.get(group, topic, queue));
    let passed = committed.chain(offsets.readers.broadcast_to(topic, queue));
    passed.fold(broker.store.min_offset(topic, queue), QueueOffset::max)
}
