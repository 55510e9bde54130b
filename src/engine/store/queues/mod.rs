//! Holds the table of all consume queues, by topic and queue id. The table is built from the files
//! of the queues at each start.

pub mod consume_queue;
pub mod deleted_topics;
pub mod ends;
pub mod extension;
pub mod fit;
pub mod last_units;
pub mod loading;
pub mod purged;
pub mod scan;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};

use self::consume_queue::QueueFiles;
use self::consume_queue::queue::Queue;
use self::deleted_topics::DeletedTopics;
use self::loading::Loading;
use self::purged::Purged;
use super::disk::Disk;
use super::error::{IoContext, StoreError};
use super::layout::{self, Unit};
use rmq_protocol::names::{PhysicalOffset, QueueId, TopicName};

/// A queue and the last unit in its files.
#[derive(Clone)]
pub struct LastUnit {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Its last unit.
    pub unit: Unit,
}

/// The table of queues.
pub struct Queues {
    /// The files of all queues.
    pub files: QueueFiles,
    pub deleted_topics: DeletedTopics,
    pub purged: Purged,
    /// Set while damage in the log keeps the recovery from completing the queues.
    pub are_incomplete: AtomicBool,
    /// See [`ends::awaited`].
    saved_ends: OnceLock<Vec<ends::QueueEnd>>,
    /// Number of missing or wrong units that were rebuilt since the start.
    pub rebuilt: AtomicU64,
    /// Queues that were written to since their last flush.
    unflushed: Mutex<Vec<Arc<Queue>>>,
    disk: Arc<dyn Disk>,
    table: RwLock<HashMap<TopicName, BTreeMap<QueueId, Arc<Queue>>>>,
}

impl Queues {
    /// Loads the queues in `files`. Also returns the last unit of each queue that has units.
    pub fn load(
        disk: Arc<dyn Disk>,
        files: QueueFiles,
        deleted_topics: DeletedTopics,
        loading: &Loading<'_>,
    ) -> Result<(Self, Vec<LastUnit>), StoreError> {
        let loaded = loading.run(&*disk, &files)?;
        let mut table: HashMap<TopicName, BTreeMap<QueueId, Arc<Queue>>> =
            HashMap::with_capacity(loaded.len());
        let mut last_units = Vec::with_capacity(loaded.len());
        for (queue, last) in loaded {
            last_units.extend(last.map(|unit| LastUnit { queue: queue.clone(), unit }));
            table.entry(queue.topic().clone()).or_default().insert(queue.id(), queue);
        }

        let unflushed = Mutex::default();
        let table = RwLock::new(table);
        let queues = Self {
            files,
            deleted_topics,
            purged: Purged::default(),
            are_incomplete: AtomicBool::new(false),
            saved_ends: OnceLock::new(),
            rebuilt: AtomicU64::new(0),
            unflushed,
            disk,
            table,
        };
        Ok((queues, last_units))
    }

    pub fn count_rebuilt(&self, units: u64) {
        self.rebuilt.fetch_add(units, Ordering::Relaxed);
    }

    /// The queue, if it exists.
    pub fn find(&self, topic: &str, id: QueueId) -> Option<Arc<Queue>> {
        self.table.read().get(topic)?.get(&id).cloned()
    }

    /// The queue, created if necessary.
    pub fn get(&self, topic: &TopicName, id: QueueId) -> Arc<Queue> {
        if let Some(queue) = self.find(topic, id) {
            return queue;
        }
        let mut table = self.table.write();
        let queues = table.entry(topic.clone()).or_default();
        queues.entry(id).or_insert_with(|| Arc::new(Queue::new(topic.clone(), id))).clone()
    }

    /// Empties those queues of a deleted topic that have only records before `end`, the end of the
    /// log when the topic was deleted. This is necessary because deleted files can reappear after a
    /// power cut.
    pub fn clear_older(&self, topic: &str, end: PhysicalOffset) -> Result<(), StoreError> {
        let queues: Vec<Arc<Queue>> = self
            .table
            .read()
            .get(topic)
            .into_iter()
            .flat_map(|ids| ids.values().cloned())
            .collect();
        queues
            .iter()
            .filter(|queue| queue.physical_end() <= end)
            .try_for_each(|queue| self.files.clear(queue))
    }

    /// Whether [`Queues::clear_older`] has messages to remove.
    pub fn has_older(&self, topic: &str, end: PhysicalOffset) -> bool {
        let is_older =
            |queue: &Arc<Queue>| queue.min() < queue.max() && queue.physical_end() <= end;
        self.table.read().get(topic).is_some_and(|queues| queues.values().any(is_older))
    }

    /// Calls [`Queues::clear_older`] for all deleted topics.
    pub fn clear_deleted(&self) -> Result<(), StoreError> {
        self.deleted_topics
            .removals()
            .iter()
            .try_for_each(|(topic, end)| self.clear_older(topic, *end))
    }

    /// Every queue.
    pub fn all(&self) -> Vec<Arc<Queue>> {
        self.table.read().values().flat_map(|queues| queues.values().cloned()).collect()
    }

    pub fn ids_of(&self, topic: &str) -> Vec<QueueId> {
        self.table.read().get(topic).map(|ids| ids.keys().copied().collect()).unwrap_or_default()
    }

    /// All topics that have queues, with their queue ids.
    pub fn topics(&self) -> Vec<(TopicName, Vec<QueueId>)> {
        let table = self.table.read();
        table.iter().map(|(topic, ids)| (topic.clone(), ids.keys().copied().collect())).collect()
    }

    /// Removes the queues of a topic from the table. Later lookups create new queues, and pending
    /// writes to the old ones are dropped.
    fn take_out(&self, topic: &str) -> Option<BTreeMap<QueueId, Arc<Queue>>> {
        let queues = self.table.write().remove(topic)?;
        for queue in queues.values() {
            queue.set_retired();
        }
        self.files.removal.wake();
        Some(queues)
    }

    /// Removes the queues of topics and their files. `log` is the range of the commit log.
    /// Messages may be sent to a topic in the meantime: the files of its new queues are created
    /// after the old files are removed.
    pub fn remove_topics(
        &self,
        topics: &[&str],
        log: Range<PhysicalOffset>,
    ) -> Result<(), StoreError> {
        // Saved first: after a crash, recovery must not rebuild the deleted queues.
        let deletions = Vec::from_iter(topics.iter().map(|topic| (*topic, log.end)));
        self.deleted_topics.add_removals(&deletions, log.start)?;
        // The list covers all topics, so a failure must not leave the queues of the others.
        let results = Vec::from_iter(topics.iter().map(|topic| self.remove_files(topic)));
        results.into_iter().collect()
    }

    /// Removes the queues of a topic. A replay of its records would restore them.
    pub fn remove_files(&self, topic: &str) -> Result<(), StoreError> {
        let _removal = self.files.removal.begin(topic);
        let Some(queues) = self.take_out(topic) else { return Ok(()) };
        for queue in queues.values() {
            self.files.retire(queue);
        }
        if !layout::is_folder_name(topic) {
            return Ok(());
        }
        let dir = self.files.topic_dir(topic);
        self.disk.remove_dir(&dir).or_io("remove", &dir)?;
        self.files.ext.remove_topic(topic)
    }

    /// Removes all units whose records are at or after `log_end`.
    pub fn cut(&self, log_end: PhysicalOffset) -> Result<(), StoreError> {
        self.purged.cut(log_end);
        self.all().iter().try_for_each(|queue| self.files.cut(queue, log_end))
    }

    /// Makes the next message of each queue follow the last unit of the queue.
    pub fn resume(&self) {
        let table = self.table.read();
        for queue in table.values().flat_map(BTreeMap::values) {
            queue.resume_at_max();
        }
    }

    /// Makes the next [`Queues::flush`] include `queue`.
    pub fn mark_unflushed(&self, queue: &Arc<Queue>) {
        if queue.mark_dirty() {
            self.unflushed.lock().push(queue.clone());
        }
    }

    /// Makes the next [`Queues::flush`] flush all queues as a whole, since data left by a killed
    /// process may not be on disk.
    pub fn mark_all_unflushed(&self) {
        for queue in self.all() {
            self.files.mark_unflushed(&queue);
            self.mark_unflushed(&queue);
        }
    }

    /// Flushes what was written to the queues since the last flush.
    pub fn flush(&self) -> Result<(), StoreError> {
        let unflushed = std::mem::take(&mut *self.unflushed.lock());
        if let Err(error) = self.files.flush_all(&unflushed) {
            // Some queues are marked as flushed by now. Queues that were written to since are then
            // listed twice.
            for queue in &unflushed {
                queue.mark_dirty();
            }
            self.unflushed.lock().extend(unflushed);
            return Err(error);
        }
        self.files.flush_names()
    }

    /// End of the newest record that has a queue unit.
    pub fn physical_end(&self) -> PhysicalOffset {
        let table = self.table.read();
        let queues = table.values().flat_map(BTreeMap::values);
        queues.map(|queue| queue.physical_end()).max().unwrap_or_default()
    }
}
