//! Keeps the queues of deleted topics, so that no offset of a queue is used twice, and removes them in the end.
//!
//! A deletion is a purge record (`purges.rs`). A consumer that has read the deleted topic then has a position
//! at or before the first message of a new topic with that name.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::queues::deleted_topics::Deletion;
use super::upkeep::QueueEnd;
use super::{Queue, Store, StoreError};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// How long the queues of a deleted topic stay.
pub const DELETED_QUEUES_STAY: Duration = Duration::from_hours(30 * 24);

impl Store {
    /// Whether `topic` was deleted after the record at `offset` was stored.
    pub fn is_deleted(&self, topic: &str, offset: PhysicalOffset) -> bool {
        self.queues.deleted_topics.is_deleted(topic, offset)
    }

    /// Whether the store still knows of a deletion of `topic`.
    pub fn was_deleted(&self, topic: &str) -> bool {
        self.queues.deleted_topics.with_deletion(topic, |_| ()).is_some()
    }

    /// Whether `topic` was deleted, and no message of a new topic with this name has been stored.
    pub fn is_vacant(&self, topic: &str) -> bool {
        let end = self.queues.deleted_topics.with_deletion(topic, |last| last.log_end);
        end.is_some_and(|end| self.queues_of(topic).all(|queue| queue.physical_end() <= end))
    }

    /// The offset of the first message of `topic` in a queue: 0, or where a deleted topic of this name ended.
    pub fn origin(&self, topic: &str, id: QueueId) -> QueueOffset {
        let end =
            self.queues.deleted_topics.with_deletion(topic, |last| last.ends.get(&id).copied());
        // If Apache has created the topic since, its offsets have begun at 0.
        end.flatten().filter(|end| *end <= self.min_offset(topic, id)).unwrap_or_default()
    }

    fn queues_of(&self, topic: &str) -> impl Iterator<Item = Arc<Queue>> {
        self.queue_ids(topic).into_iter().filter_map(move |id| self.find_queue(topic, id))
    }

    /// The last deletions of the topics in `ends`, for [`Store::adopt_deletions`] of another copy of the log.
    pub fn deletions_among(&self, ends: &[QueueEnd]) -> Vec<Deletion> {
        let topics = BTreeSet::from_iter(ends.iter().map(|(topic, ..)| topic));
        let list = &self.queues.deleted_topics;
        topics.into_iter().filter_map(|topic| list.with_deletion(topic, Deletion::clone)).collect()
    }

    /// Learns those `deletions` whose records are before the start of this copy of the log. Blocks.
    pub fn adopt_deletions(&self, deletions: Vec<Deletion>) -> Result<(), StoreError> {
        let list = &self.queues.deleted_topics;
        for deletion in deletions.into_iter().filter(|it| it.log_end <= self.log.min()) {
            list.add_deletion(deletion);
        }
        list.save()
    }

    /// The deletions that [`Store::end_deletions`] can end.
    pub fn old_deletions(&self) -> Vec<Deletion> {
        let now = self.trusted_now();
        let mut old = self.queues.deleted_topics.deletions_before(self.oldest_kept());
        old.retain(|deletion| {
            let age = u64::try_from(now.since(deletion.since)).unwrap_or(0);
            deletion.ends.is_empty() || Duration::from_millis(age) >= DELETED_QUEUES_STAY
        });
        old
    }

    /// Forgets the `old` deletions that have no effect any more, and removes the queues of those whose topic does
    /// not exist. Returns these topics. The caller must keep topics from being created meanwhile. Blocks.
    pub fn end_deletions(
        &self,
        old: &[Deletion],
        exists: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<TopicName>, StoreError> {
        let list = &self.queues.deleted_topics;
        let mut removed = Vec::new();
        for deletion @ Deletion { topic, ends, .. } in old {
            if exists(topic) {
                // The origin tells whether the new topic still has its first messages.
                let is_at_origin = |queue: Arc<Queue>| ends.get(&queue.id()) >= Some(&queue.min());
                if !self.queues_of(topic).any(is_at_origin) {
                    list.forget(deletion);
                }
            } else if self.remove_unless_in_log(topic)? {
                list.forget(deletion);
                removed.push(topic.clone());
            }
        }
        list.save()?;
        Ok(removed)
    }

    fn remove_unless_in_log(&self, topic: &str) -> Result<bool, StoreError> {
        // A slave can get the first message of a new topic before its settings.
        let _dispatcher = self.dispatch_thread.dispatcher.lock();
        if self.queues_of(topic).any(|queue| queue.physical_end() > self.log.min()) {
            return Ok(false);
        }
        self.queues.remove_files(topic).map(|()| true)
    }
}
