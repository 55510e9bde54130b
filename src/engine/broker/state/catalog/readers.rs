//! Remembers when consumer groups have last read their topics, and how far broadcasting groups have read.
//!
//! Cleaning keeps the unread messages of *active* groups. The readers are saved and replicated with the
//! offsets. Only groups that have stopped reading have a saved time, so a group without an entry is active,
//! and a lost entry keeps more messages. This module does no I/O.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

const HOUR_MS: i64 = 3_600_000;
/// Time without a read after which a group is idle, and its last read is saved.
const IDLE_MS: i64 = HOUR_MS;
/// Time without a read after which a group is no longer active.
const ACTIVE_MS: i64 = 7 * 24 * HOUR_MS;

type Positions = BTreeMap<QueueId, QueueOffset>;

/// What a group does in a topic at the time of a sample.
pub enum Activity {
    /// It consumes, and the broker keeps its progress.
    Consumes,
    /// Its members broadcast. They have recently pulled these queues up to these offsets.
    Broadcasts(Positions),
    Absent,
}

pub struct Sample {
    pub topic: TopicName,
    pub group: GroupName,
    pub activity: Activity,
    /// The sum of its committed offsets. A change reveals a read between two samples.
    pub committed: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedReader {
    topic: TopicName,
    group: GroupName,
    #[serde(flatten)]
    saved: Saved,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Saved {
    /// The last read of an idle group; 0 for a group that broadcasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_since: Option<TimestampMs>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    broadcast_to: Vec<(QueueId, QueueOffset)>,
}

#[derive(Default)]
struct Reader {
    saved: Saved,
    /// The last read of a group that is not idle; `None` before its first sample.
    last_read: Option<TimestampMs>,
    committed: Option<i64>,
}

impl Reader {
    fn update(&mut self, activity: Activity, committed: i64, now: TimestampMs) {
        let has_moved = self.committed.replace(committed).is_some_and(|old| old != committed);
        let last_read = match activity {
            Activity::Broadcasts(pulled) => {
                let mut positions = Positions::from_iter(self.saved.broadcast_to.drain(..));
                positions.extend(pulled);
                self.saved.broadcast_to.extend(positions);
                TimestampMs(0)
            }
            Activity::Consumes => now,
            Activity::Absent if has_moved => now,
            Activity::Absent => self.saved.idle_since.or(self.last_read).unwrap_or(now),
        };
        self.last_read = Some(last_read);
        self.saved.idle_since = (now.since(last_read) >= IDLE_MS).then_some(last_read);
    }
}

#[derive(Default)]
pub struct Readers(Mutex<BTreeMap<(TopicName, GroupName), Reader>>);

impl Readers {
    /// Takes a sample of all groups and topics, and forgets the others. Returns whether the saved list
    /// has changed.
    pub fn record(&self, samples: Vec<Sample>, now: TimestampMs) -> bool {
        let mut readers = self.0.lock();
        let mut earlier = std::mem::take(&mut *readers);
        let mut is_changed = false;
        for Sample { topic, group, activity, committed } in samples {
            let key = (topic, group);
            let mut reader = earlier.remove(&key).unwrap_or_default();
            let before = reader.saved.clone();
            reader.update(activity, committed, now);
            is_changed |= reader.saved != before;
            readers.insert(key, reader);
        }
        is_changed || earlier.values().any(|reader| reader.saved != Saved::default())
    }

    /// Whether `group` has read `topic` within seven days, and does not broadcast.
    pub fn is_active(&self, topic: &TopicName, group: &GroupName, now: TimestampMs) -> bool {
        let readers = self.0.lock();
        let reader = readers.get(&(topic.clone(), group.clone()));
        let idle_since = reader.and_then(|reader| reader.saved.idle_since);
        idle_since.is_none_or(|since| now.since(since) < ACTIVE_MS)
    }

    /// The offset up to which a broadcasting group has pulled a queue.
    pub fn broadcast_to(&self, topic: &TopicName, queue: QueueId) -> Option<QueueOffset> {
        let readers = self.0.lock();
        let from = readers.range((topic.clone(), GroupName::default())..);
        let of_topic = from.take_while(|((name, _), _)| name == topic);
        let positions = of_topic.flat_map(|(_, reader)| &reader.saved.broadcast_to);
        positions.filter(|(id, _)| *id == queue).map(|(_, offset)| *offset).max()
    }

    /// Keeps the readers whose group and topic `is_kept` accepts.
    pub fn retain(&self, is_kept: &dyn Fn(&str, &str) -> bool) {
        self.0.lock().retain(|(topic, group), _| is_kept(group, topic));
    }

    pub fn to_list(&self) -> Vec<SavedReader> {
        let mut list = Vec::new();
        for ((topic, group), Reader { saved, .. }) in self.0.lock().iter() {
            if *saved != Saved::default() {
                let saved = saved.clone();
                list.push(SavedReader { topic: topic.clone(), group: group.clone(), saved });
            }
        }
        list
    }

    /// Replaces the readers by a saved `list`, or by that of the master. Returns whether they differ.
    pub fn replace(&self, list: Vec<SavedReader>) -> bool {
        let is_changed = self.to_list() != list;
        let readers = list.into_iter().map(|SavedReader { topic, group, saved }| {
            ((topic, group), Reader { saved, ..Reader::default() })
        });
        *self.0.lock() = readers.collect();
        is_changed
    }
}

#[cfg(test)]
mod tests {
    use super::Activity::{Absent, Broadcasts, Consumes};
    use super::{Activity, HOUR_MS, QueueId, QueueOffset, Readers, Sample, TimestampMs};

    fn day(day: i64) -> TimestampMs {
        TimestampMs((20_000 + day) * 24 * HOUR_MS)
    }

    /// Returns whether the group is active afterwards.
    fn sample(readers: &Readers, today: i64, activity: Activity, committed: i64) -> bool {
        let sample = Sample { topic: "T".into(), group: "g".into(), activity, committed };
        readers.record(vec![sample], day(today));
        readers.is_active(&"T".into(), &"g".into(), day(today))
    }

    fn restarted(readers: &Readers) -> Readers {
        let saved = serde_json::to_string(&readers.to_list()).unwrap();
        let restarted = Readers::default();
        restarted.replace(serde_json::from_str(&saved).unwrap());
        restarted
    }

    #[test]
    fn a_group_is_active_for_seven_days_after_its_last_read_also_across_restarts() {
        let readers = Readers::default();
        assert!(sample(&readers, 0, Consumes, 5));
        assert!(readers.to_list().is_empty());
        assert!(sample(&readers, 6, Absent, 5));

        let readers = restarted(&readers);
        assert!(!sample(&readers, 7, Absent, 5));
        assert!(sample(&readers, 8, Absent, 6), "it has read between two samples");
    }

    #[test]
    fn the_time_of_an_unknown_group_begins_with_its_first_sample() {
        let readers = Readers::default();
        assert!(sample(&readers, 100, Absent, 5));
        assert!(sample(&readers, 106, Absent, 5));
        assert!(!sample(&readers, 107, Absent, 5));
    }

    #[test]
    fn a_broadcasting_group_has_read_messages_and_needs_none() {
        let readers = Readers::default();
        for (queue, offset) in [(0, 7), (1, 3)] {
            let pulled = [(QueueId(queue), QueueOffset(offset))].into();
            assert!(!sample(&readers, 0, Broadcasts(pulled), 0));
        }

        let readers = restarted(&readers);
        assert!(!sample(&readers, 0, Absent, 0));
        assert_eq!(readers.broadcast_to(&"T".into(), QueueId(0)), Some(QueueOffset(7)));
        assert_eq!(readers.broadcast_to(&"U".into(), QueueId(0)), None);
        assert!(sample(&readers, 1, Consumes, 0));
    }
}
