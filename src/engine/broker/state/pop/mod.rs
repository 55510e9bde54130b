//! The progress of groups that acknowledge messages one by one: a cursor for each topic, group and
//! queue.
//!
//! The committed offset of a group (`state/catalog/offsets.rs`) is its progress for every kind of client. A
//! cursor only adds which messages above that offset are open or acknowledged. Cursors exist on the
//! master only, and `operations/state_logs/cursors.rs` writes their changes to the commit log.
//!
//! Invariant: after each access, the committed offset equals the floor of the cursor. If a consumer
//! that pulls has committed another offset in between, the cursor follows it first.
//!
//! No lock of this module is held across I/O, except for the asynchronous [`Progress::search_lock`].

pub mod cursor;
pub mod member_filters;
pub mod standing;
pub mod state_log;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use self::cursor::Cursor;
use self::member_filters::MemberFilters;
use self::state_log::{CursorKey, Update};
use super::catalog::offsets::Offsets;
use crate::state::pop::standing::Repeats;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName};
use rmq_store::{Arrivals, Disk};
use rmq_util::clock::TimestampMs;

/// A cursor, and the offset that was last committed for it.
struct Tracked {
    cursor: Cursor,
    committed: QueueOffset,
}

impl Tracked {
    /// Moves the cursor to the committed offset. Returns whether that offset has moved forward.
    fn follow(&mut self, committed: QueueOffset) -> bool {
        let before = std::mem::replace(&mut self.committed, committed);
        if committed != before {
            self.cursor.follow(committed);
            debug_assert!(
                self.cursor.floor() >= committed,
                "invariant 12: no earlier message is open"
            );
        }
        committed > before
    }
}

/// The cursors of one group in one topic.
pub struct Progress {
    pub topic: TopicName,
    pub group: GroupName,
    cursors: Mutex<BTreeMap<QueueId, Tracked>>,
    /// Held by the request that takes messages, also while it reads them.
    pub search_lock: Arc<tokio::sync::Mutex<()>>,
    /// Wakes waiting requests when there may be a message for the group.
    pub news: Notify,
    pub repeats: Repeats,
    pub member_filters: MemberFilters,
    /// Requests that wait for a message of the group.
    pub waiting: Waiting,
}

/// Counts waiting requests.
#[derive(Default)]
pub struct Waiting(AtomicUsize);

/// A waiting request. It is counted until the value is dropped.
pub struct Counted<'w>(&'w Waiting);

impl Waiting {
    /// Counts one more request.
    pub fn add(&self) -> Counted<'_> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Counted(self)
    }

    /// Number of waiting requests.
    pub fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Progress {
    /// Adds `cursor` for queue `id`, unless the queue has one. If the group has a committed offset
    /// there, the cursor follows it. Returns whether the group had no offset.
    pub fn add(&self, offsets: &Offsets, id: QueueId, cursor: Cursor) -> bool {
        let mut cursors = self.cursors.lock();
        let committed = cursor.floor();
        let tracked = cursors.entry(id).or_insert(Tracked { cursor, committed });
        let is_new = self.committed(offsets, id).is_none();
        if is_new {
            offsets.commit(&self.group, &self.topic, id, tracked.committed);
        }
        is_new
    }

    /// The committed offset in queue `id`. A negative offset counts as none.
    pub fn committed(&self, offsets: &Offsets, id: QueueId) -> Option<QueueOffset> {
        offsets.get(&self.group, &self.topic, id).filter(|offset| offset.0 >= 0)
    }

    /// Runs `change` on the cursor of queue `id`, and commits its floor. `None` if the queue has no
    /// cursor or no committed offset.
    pub fn update<R>(
        &self,
        offsets: &Offsets,
        id: QueueId,
        change: impl FnOnce(&mut Cursor) -> R,
    ) -> Option<R> {
        let mut cursors = self.cursors.lock();
        let tracked = cursors.get_mut(&id)?;
        tracked.follow(self.committed(offsets, id)?);
        let result = change(&mut tracked.cursor);

        let before = tracked.committed;
        let floor = tracked.cursor.floor();
        if floor != before && offsets.exchange(&self.group, &self.topic, id, (before, floor)) {
            tracked.committed = floor;
        }
        Some(result)
    }

    /// Reads the cursor of queue `id`, unless a consumer that pulls has committed another offset
    /// since.
    pub fn inspect<R>(
        &self,
        offsets: &Offsets,
        id: QueueId,
        read: impl FnOnce(&Cursor) -> R,
    ) -> Option<R> {
        let cursors = self.cursors.lock();
        let tracked = cursors.get(&id)?;
        (self.committed(offsets, id)? == tracked.committed).then(|| read(&tracked.cursor))
    }

    /// Commits `offset`, so that the group receives every message from there on.
    pub fn move_to(&self, offsets: &Offsets, id: QueueId, offset: QueueOffset) {
        let mut cursors = self.cursors.lock();
        offsets.commit(&self.group, &self.topic, id, offset);
        if let Some(tracked) = cursors.get_mut(&id) {
            tracked.cursor.reset(offset);
            debug_assert_eq!(
                tracked.cursor.floor(),
                offset,
                "invariant 12: one offset for all kinds"
            );
            tracked.committed = offset;
        }
        self.news.notify_waiters();
    }

    /// The queues that have a cursor.
    pub fn queue_ids(&self) -> Vec<QueueId> {
        self.cursors.lock().keys().copied().collect()
    }

    /// The first offset of a queue that was never delivered, and the number of its unacknowledged messages.
    pub fn position_in(&self, id: QueueId) -> Option<(QueueOffset, usize)> {
        self.cursors
            .lock()
            .get(&id)
            .map(|tracked| (tracked.cursor.next(), tracked.cursor.in_flight()))
    }

    /// Adds the changes since the last call to `updates`, or the whole cursors. Deletes the cursors
    /// of queues that the group now pulls.
    pub fn take_changes(&self, offsets: &Offsets, whole: bool, updates: &mut Vec<Update>) {
        self.cursors.lock().retain(|id, tracked| {
            let committed = self.committed(offsets, *id);
            let is_obsolete = match committed {
                None => true,
                // A consumer that pulls has moved the offset forward, past all open messages.
                Some(offset) => tracked.follow(offset) && !tracked.cursor.has_open(),
            };
            if is_obsolete {
                updates.push((self.key(*id), None));
                return false;
            }

            if whole {
                tracked.cursor.forget_saved();
            }
            let changes = tracked.cursor.take_changes().into_iter();
            updates.extend(changes.map(|change| (self.key(*id), Some(change))));
            true
        });
    }

    /// Wakes a waiting request, or all of them if they want different messages: in the retry topic,
    /// which all topics of the group share, and if their filters differ.
    pub fn wake(&self) {
        if self.topic.starts_with(RETRY_TOPIC_PREFIX) || self.member_filters.differ() {
            self.news.notify_waiters()
        } else {
            self.news.notify_one()
        }
    }

    fn key(&self, queue: QueueId) -> CursorKey {
        CursorKey { topic: self.topic.clone(), group: self.group.clone(), queue }
    }
}

type Table = HashMap<TopicName, HashMap<GroupName, Arc<Progress>>>;

/// The cursors of all groups.
pub struct Pops {
    table: RwLock<Table>,
    /// Cursors that were deleted since the last save.
    deleted: Mutex<Vec<CursorKey>>,
    /// When this broker became the master without knowing the filters of the members.
    filters_lost_at: Mutex<Option<TimestampMs>>,
    /// All waiting requests. If there are none, arrivals are handled without locking `table`.
    pub waiting: Waiting,
    /// Whether this broker is the master and has loaded the cursors.
    pub is_ready: watch::Sender<bool>,
    /// When this process started: the time of the wall clock, and the same moment on the monotonic clock.
    start: (TimestampMs, Instant),
    clock: Arc<dyn Disk>,
}

impl Pops {
    /// Starts without cursors. `clock` provides the clocks.
    pub fn new(clock: Arc<dyn Disk>) -> Self {
        Self {
            table: RwLock::default(),
            deleted: Mutex::default(),
            filters_lost_at: Mutex::default(),
            waiting: Waiting::default(),
            is_ready: watch::Sender::new(false),
            start: (clock.now(), clock.instant()),
            clock,
        }
    }

    /// The time for deliveries. Changes of the wall clock have no effect on it while the process runs.
    pub fn now(&self) -> TimestampMs {
        let (wall, started) = self.start;
        let elapsed = self.clock.instant().saturating_duration_since(started);
        TimestampMs(wall.0.saturating_add(i64::try_from(elapsed.as_millis()).unwrap_or(0)))
    }

    /// The progress of `group` in `topic`, if there is any.
    pub fn get(&self, topic: &str, group: &str) -> Option<Arc<Progress>> {
        self.table.read().get(topic)?.get(group).cloned()
    }

    /// The progress of `group` in `topic`, created on first use.
    pub fn of(&self, topic: &str, group: &str) -> Arc<Progress> {
        if let Some(known) = self.get(topic, group) {
            return known;
        }

        let topic = TopicName::from(topic);
        let group = GroupName::from(group);
        let mut table = self.table.write();
        let groups = table.entry(topic.clone()).or_default();
        let new = || {
            let member_filters = MemberFilters::default();
            // This master does not know the filters of members that have not connected yet, so no
            // message may be skipped until they have had time for that.
            if let Some(since) = *self.filters_lost_at.lock() {
                member_filters.expect_any_since(&topic, since);
            }
            Arc::new(Progress {
                topic,
                group: group.clone(),
                cursors: Mutex::default(),
                search_lock: Arc::default(),
                repeats: Repeats::default(),
                member_filters,
                news: Notify::new(),
                waiting: Waiting::default(),
            })
        };
        groups.entry(group.clone()).or_insert_with(new).clone()
    }

    /// Keeps all groups from skipping the messages that a filter rejects, until all their members
    /// have had time to connect.
    pub fn expect_any_filter(&self) {
        *self.filters_lost_at.lock() = Some(self.now());
        for progress in self.all() {
            progress.member_filters.expect_any(&progress.topic);
        }
    }

    /// Whether `progress` has not been deleted.
    pub fn contains(&self, progress: &Arc<Progress>) -> bool {
        self.get(&progress.topic, &progress.group)
            .is_some_and(|current| Arc::ptr_eq(&current, progress))
    }

    /// All groups and topics.
    pub fn all(&self) -> Vec<Arc<Progress>> {
        self.table.read().values().flat_map(HashMap::values).cloned().collect()
    }

    /// The progress of all groups in `topic`.
    pub fn of_topic(&self, topic: &str) -> Vec<Arc<Progress>> {
        self.table.read().get(topic).into_iter().flat_map(HashMap::values).cloned().collect()
    }

    /// Deletes the cursors of all groups in `topic`.
    pub fn remove_topic(&self, topic: &str) {
        let removed = self.table.write().remove(topic);
        for progress in removed.unwrap_or_default().into_values() {
            self.retire(&progress);
        }
    }

    /// Deletes the cursors of `group` in all topics.
    pub fn remove_group(&self, group: &str) {
        self.table.write().retain(|_, groups| {
            if let Some(progress) = groups.remove(group) {
                self.retire(&progress);
            }
            !groups.is_empty()
        });
    }

    fn retire(&self, progress: &Progress) {
        let cursors = std::mem::take(&mut *progress.cursors.lock());
        self.deleted.lock().extend(cursors.into_keys().map(|id| progress.key(id)));
        progress.news.notify_waiters();
    }

    /// Returns the deletions since the last call. Save them before the changes of other cursors.
    pub fn take_deletions(&self) -> Vec<Update> {
        let deleted = std::mem::take(&mut *self.deleted.lock());
        for key in &deleted {
            // A new cursor with this name may be saved already, and the deletion would hide it.
            if let Some(progress) = self.get(&key.topic, &key.group)
                && let Some(tracked) = progress.cursors.lock().get_mut(&key.queue)
            {
                tracked.cursor.forget_saved();
            }
        }
        deleted.into_iter().map(|key| (key, None)).collect()
    }

    /// Forgets everything, because this broker is not the master any more.
    pub fn clear(&self) {
        let table = std::mem::take(&mut *self.table.write());
        for progress in table.values().flat_map(HashMap::values) {
            progress.cursors.lock().clear();
        }
        self.deleted.lock().clear();
    }

    /// Wakes a consumer of each group that waits for one of `arrivals`.
    pub fn arrived(&self, arrivals: &[Arrivals]) {
        if self.waiting.count() == 0 {
            return;
        }
        let table = self.table.read();
        for topic in arrivals.iter().map(|arrivals| arrivals.queue().topic()) {
            for progress in table.get(topic).into_iter().flat_map(HashMap::values) {
                progress.wake();
            }
        }
    }
}
