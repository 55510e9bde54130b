//! Translates the offsets of groups from the source to the target.
//!
//! An offset in the target moves forward only over messages that the group has consumed in the
//! source. It moves back to the first message that the group has not consumed in the source, unless
//! the group has migrated: it has members in the target, or only its offset in the target has
//! changed since the last translation. Each decision starts from the current offset in the target.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::alignment::{Alignment, Landmark};
use super::catalog::is_mark;
use super::origin::digest;
use super::state_records::{DEFAULT_NAME, Progress, StateRecords};
use crate::for_all;
use crate::groups::moving::OffsetChange;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use rmq_protocol::headers::rmq_only::{SAVE_ALL, SAVE_LATER};
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueOffset, TopicName};
use rmq_util::text::INPUT_LOG;

/// A new offset, with the last known message of its queue.
type Move<'r> = (&'r Reader, i64, Option<Landmark>);

/// A group and a queue of the target.
pub(crate) type Reader = (GroupName, MessageQueue);

/// Groups of the target, with the queues of the source whose copies they have consumed further.
pub(crate) type Ahead = BTreeMap<GroupName, BTreeSet<MessageQueue>>;

/// How far the groups are in the source. Groups and queues have the names of the target.
#[derive(Default)]
pub(crate) struct Consumed {
    pub(crate) groups: BTreeSet<GroupName>,
    pub(crate) offsets: BTreeMap<Reader, i64>,
    pub(crate) queues: BTreeMap<MessageQueue, Copied>,
    /// The names of these queues in the source.
    pub(crate) sources: BTreeMap<MessageQueue, MessageQueue>,
}

impl Consumed {
    /// The readers that have an offset in the source, or only one `in_target`.
    fn readers<'r>(&'r self, in_target: &'r BTreeMap<Reader, i64>) -> BTreeSet<&'r Reader> {
        let in_target = in_target
            .keys()
            .filter(|(group, queue)| self.groups.contains(group) || is_mark(group, queue));
        self.offsets.keys().chain(in_target).collect()
    }
}

/// A queue that was copied.
#[derive(Default)]
pub(crate) struct Copied {
    pub(crate) alignment: Arc<Mutex<Alignment>>,
    /// Whether the source is an earlier state of this very queue.
    pub(crate) is_outdated: bool,
}

/// The groups that do not simply continue in the target where they are in the source.
#[derive(Debug, Default)]
pub struct Carried {
    /// Groups that were left alone, because they have members in the target.
    pub online: BTreeSet<GroupName>,
    /// The online groups whose offsets in the target are behind those in the source.
    pub left_behind: BTreeSet<GroupName>,
    pub moved: Ahead,
    /// Numbers of consumed messages that follow an unconsumed one in the target.
    pub repeats: BTreeMap<(GroupName, TopicName), u64>,
}

/// What happens to one offset.
struct Decision {
    offset: i64,
    has_moved: bool,
    repeats: u64,
    progress: Progress,
}

impl Copied {
    /// Decides the offset of a group that is at `in_source` in the source, and at `current` in the
    /// target. `last` is the record of the previous translation, and `boot` is the start time of
    /// the target's broker.
    fn decide(&self, in_source: i64, current: i64, last: Option<Progress>, boot: i64) -> Decision {
        let alignment = self.alignment.lock();
        let undone = last.and_then(|last| last.undone);
        let limit = alignment.limit(in_source);

        // A broker that was killed can return to the offset from which the group was moved back.
        // That is no progress of the group.
        let has_returned = undone.is_some_and(|(from, then)| then != boot && current <= from);
        let is_idle = last.is_some_and(|last| last.at == in_source) && !has_returned;
        let has_moved = current > limit && (is_idle || self.is_outdated);

        let start = if has_moved { current } else { current.min(limit) };
        let (offset, repeats) = alignment.advance(start, in_source);

        // Remember the highest offset from which the group was moved back since the broker started.
        let mut undone = undone.filter(|(from, then)| *then == boot && offset <= *from);
        if offset < current {
            undone = undone.max(Some((current, boot)));
        }
        Decision { offset, has_moved, repeats, progress: Progress { at: in_source, undone } }
    }
}

fn record_name(MessageQueue { topic, broker_name, queue_id }: &MessageQueue) -> String {
    format!("{:x}", digest(&format!("{topic}\n{broker_name}\n{queue_id}")))
}

/// Resets those `unused` records that are about the copied queues. They belong to a deleted topic
/// or group.
fn clear_unused(
    records: &mut StateRecords<Progress>,
    mut unused: BTreeSet<String>,
    source: &Consumed,
) {
    if unused.is_empty() {
        return;
    }
    let queues: BTreeSet<_> = source.queues.keys().map(record_name).collect();
    unused.retain(|name| name.split_once('@').is_some_and(|(queue, _)| queues.contains(queue)));
    for name in &unused {
        records.set(name, Progress::default());
    }
}

impl ClusterHandle {
    /// Returns the offsets of all groups on all brokers.
    pub(crate) async fn offsets(&self) -> Result<BTreeMap<Reader, i64>> {
        let mut all = BTreeMap::new();
        for broker in self.brokers() {
            for ((topic, group), offsets) in self.committed(&broker).await? {
                for (queue_id, offset) in offsets {
                    let queue = MessageQueue {
                        topic: topic.clone(),
                        broker_name: broker.clone(),
                        queue_id,
                    };
                    all.insert((group.clone(), queue), offset.0);
                }
            }
        }
        Ok(all)
    }

    /// Moves the groups that are beyond the end of one of `queues` to its start. Such an offset is
    /// from a deleted topic, and would look like progress once the copies are there.
    pub(crate) async fn reset_stale_offsets(&self, queues: BTreeSet<&MessageQueue>) -> Result<()> {
        if queues.is_empty() {
            return Ok(());
        }
        let mut offsets = self.offsets().await?;
        let mut groups = BTreeMap::new();
        for broker in self.brokers() {
            groups.append(&mut self.groups(&broker).await?);
        }

        offsets.retain(|(group, queue), offset| {
            let exists = groups.contains_key(group) || is_mark(group, queue);
            exists && *offset > 0 && queues.contains(queue)
        });

        let ends = self.all_ends(offsets.keys().map(|(_, queue)| queue.clone()).collect()).await?;
        for (((group, queue), offset), (min, max)) in offsets.into_iter().zip(ends) {
            if offset > max.0 {
                self.commit(group, queue, min.0, None).await?;
            }
        }
        Ok(())
    }

    /// Moves the groups in this target, for the `mirror` of this name or for a restore. Groups with
    /// members in the target are not moved. The name servers keep a record of the last translation
    /// of each offset.
    pub(crate) async fn carry_offsets(
        &self,
        mirror: Option<&str>,
        source: &Consumed,
    ) -> Result<Carried> {
        let mut records = StateRecords::read(self, mirror.unwrap_or(DEFAULT_NAME)).await?;
        let offsets = self.offsets().await?;
        // The start time of a broker shows whether a restart can have undone a move back.
        let boots = self.boot_times().await?;

        let mut carried = Carried::default();
        let mut last_checked = None;
        let mut backward_moves = Vec::new();
        let mut forward_moves = Vec::new();
        let mut rewound = BTreeSet::new();
        let mut unused: BTreeSet<String> = records.all.keys().cloned().collect();

        for reader @ (group, queue) in source.readers(&offsets) {
            let Some(copied) = source.queues.get(queue) else { continue };
            let MessageQueue { topic, broker_name, .. } = queue;
            let name = format!("{}@{group}", record_name(queue));
            unused.remove(&name);
            let current = offsets.get(reader).copied();
            let in_source = source.offsets.get(reader).copied();
            // A missing offset is no move in the source, even if the group has had one before a deletion.
            let last = match in_source {
                Some(_) => records.all.get(&name).copied(),
                None => Some(Progress::default()),
            };
            let boot = boots[broker_name];
            let Decision { offset, has_moved, repeats, progress } =
                copied.decide(in_source.unwrap_or(0), current.unwrap_or(0), last, boot);

            let differs = current != Some(offset) || has_moved || repeats > 0;
            // The readers are sorted by group, so each group is checked for members only once.
            if differs
                && last_checked.replace(group) != Some(group)
                && self.has_members(group).await?
            {
                carried.online.insert(group.clone());
            }
            if carried.online.contains(group) {
                if current.unwrap_or(0) < offset {
                    carried.left_behind.insert(group.clone());
                }
                // A restore that is repeated without the members has to set the offset.
                if mirror.is_some() {
                    records.set(&name, Progress { undone: None, ..progress });
                }
                continue;
            }

            records.set(&name, progress);
            if has_moved {
                let ahead = carried.moved.entry(group.clone()).or_default();
                ahead.extend(source.sources.get(queue).cloned());
            }
            if repeats > 0 {
                *carried.repeats.entry((group.clone(), topic.clone())).or_default() += repeats;
            }

            // The offset is set only if the queue still has its last known message, `tail`.
            let change = (reader, offset, copied.alignment.lock().tail);
            if current > Some(offset) {
                backward_moves.push(change);
                rewound.insert((group, topic));
            } else if current < Some(offset) {
                forward_moves.push(change);
            }
        }

        clear_unused(&mut records, unused, source);
        // Move back, save, then move forward: an interruption then leaves no offset ahead of its
        // record.
        self.commit_all(backward_moves, None).await?;
        for (group, topic) in rewound {
            tracing::warn!(target: INPUT_LOG, %group, %topic, "the group is moved back to its offset in the source");
        }
        records.save(self).await?;
        self.move_forward(forward_moves, |reader| !offsets.contains_key(reader)).await?;
        Ok(carried)
    }

    /// A broker writes all its offsets to save the first one of a queue. So it is asked to save only once for
    /// each group, at the end.
    async fn move_forward(
        &self,
        moves: Vec<Move<'_>>,
        is_first: impl Fn(&Reader) -> bool,
    ) -> Result<()> {
        let (first, others): (Vec<_>, Vec<_>) =
            moves.into_iter().partition(|(reader, ..)| is_first(reader));
        let mut repeated = BTreeMap::new();
        for change @ ((group, queue), ..) in &first {
            repeated.insert((group, &queue.broker_name), *change);
        }
        let repeated = Vec::from_iter(repeated.into_values());

        self.commit_all(others, None).await?;
        self.commit_all(first, Some(SAVE_LATER)).await?;
        self.commit_all(repeated, Some(SAVE_ALL)).await
    }

    /// Whether members of `group` are connected to any broker.
    pub(crate) async fn has_members(&self, group: &GroupName) -> Result<bool> {
        for broker in self.brokers() {
            let request = |at: String| async move { self.admin.members_at(group, &at).await };
            let online = self.with_retry(&broker, request).await?;
            if online.is_some_and(|online| !online.connection_set.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn boot_times(&self) -> Result<BTreeMap<BrokerName, i64>> {
        let mut boots = BTreeMap::new();
        for broker in self.brokers() {
            boots.insert(broker.clone(), self.boot_time(&broker).await?);
        }
        Ok(boots)
    }

    /// The start time of `broker`; 0 if this account may not read it.
    async fn boot_time(&self, broker: &BrokerName) -> Result<i64> {
        match self.runtime_statistics(broker).await {
            Err(error) if error.is_refused() => Ok(0),
            statistics => {
                Ok(statistics?.get("bootTimestamp").and_then(|n| n.parse().ok()).unwrap_or(0))
            }
        }
    }

    /// Sets offsets, each only if its queue still has the landmark.
    async fn commit_all(&self, changes: Vec<Move<'_>>, saving: Option<&'static str>) -> Result<()> {
        if !changes.is_empty() {
            self.until_all_dispatched().await?;
        }
        let commits = for_all(changes, |(reader, offset, tail)| {
            let cluster = self.clone();
            let (group, queue) = reader.clone();
            async move {
                if let Some(tail) = tail
                    && tail.confirm(&cluster, &queue).await?.is_none()
                {
                    return Err(CopyError::Lost(queue));
                }
                cluster.commit(group, queue, offset, saving).await
            }
        });
        commits.await.into_iter().collect()
    }

    async fn commit(
        &self,
        group: GroupName,
        queue: MessageQueue,
        offset: i64,
        saving: Option<&'static str>,
    ) -> Result<()> {
        let change = &OffsetChange { queue, before: None, after: QueueOffset(offset) };
        let group = &group;
        let commit = |address: String| async move {
            self.admin.move_offset_at(&address, group, change, saving).await
        };
        Ok(self.with_retry(&change.queue.broker_name, commit).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::{Copied, Progress};

    #[test]
    fn a_group_is_moved_back_unless_it_has_consumed_in_the_target() {
        let copied = Copied::default();
        copied.alignment.lock().add(100, 0, 900);
        let record = |at| Some(Progress { at, undone: None });
        let offset = |current, record, boot| copied.decide(400, current, record, boot).offset;
        assert_eq!(
            [None, record(990), record(400)].map(|record| offset(890, record, 1)),
            [300, 300, 890]
        );
        assert_eq!(offset(0, record(400), 1), 300);
        // Only a restart can bring back the offset from before.
        let rewound = Some(copied.decide(400, 890, record(990), 1).progress);
        let later = [(890, 1), (890, 2), (891, 2)].map(|(at, boot)| offset(at, rewound, boot));
        assert_eq!(later, [890, 300, 891]);
    }
}
