//! Holds the [`Fence`] of each consumer group and queue.
//!
//! A log gets shorter in a recovery, a promotion, a restore or a power cut. Nothing in a restored store
//! shows the restore, so a master checks positions after every start.

pub mod fence;
mod light;
pub mod lookups;
pub mod saved;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use parking_lot::Mutex;

use self::fence::{Fence, Move, Takeover};
use self::light::LightChecks;
use self::lookups::Lookups;
use super::group_queue_map::GroupQueueMap;
use super::groups::is_built_in;
use super::losses::GroupQueue;
use super::slave_progress::{QueueKey, queue_key};
use rmq_protocol::names::{QueueId, QueueOffset, TopicName};

/// The ends of the queues, for each topic that exists.
pub type QueueEnds = HashMap<TopicName, BTreeMap<QueueId, QueueOffset>>;

/// The history of this broker since the consumers were last checked against its log.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum History {
    /// The process has started, perhaps with a restored store or after a power cut.
    #[default]
    Started,
    /// An operator has begun a recovery.
    Recovered,
    /// This broker has been the only master.
    Led,
    /// This broker has followed another master, which has checked the consumers.
    Followed,
}

#[derive(Default)]
struct Table {
    history: History,
    /// The ends at the takeover. `None` after a takeover that has lost nothing: only the checks that the
    /// previous master left open remain.
    ends: Option<QueueEnds>,
    /// See [`Takeover::was_empty`].
    was_empty: bool,
    /// Contains no empty fence.
    fences: GroupQueueMap<Fence>,
    /// Whether the saved form has changed.
    is_changed: bool,
}

impl Table {
    fn change<R>(&mut self, place: GroupQueue<'_>, work: impl FnOnce(&mut Fence) -> R) -> R {
        let mut new = Fence::default();
        let fence = self.fences.get_mut(place).unwrap_or(&mut new);
        let was_empty = fence.is_empty();
        let before = fence.lasting();
        let result = work(fence);
        self.is_changed |= fence.lasting() != before;

        match (was_empty, fence.is_empty()) {
            (true, false) => self.fences.insert(place, new),
            (false, true) => drop(self.fences.remove(place)),
            _ => {}
        }
        result
    }

    fn change_all(&mut self, work: &mut dyn FnMut(GroupQueue<'_>, &mut Fence)) {
        self.fences.retain(&mut |place, fence| {
            let before = fence.lasting();
            work(place, fence);
            self.is_changed |= fence.lasting() != before;
            !fence.is_empty()
        });
    }

    fn end_term(&mut self) {
        self.ends = None;
        self.was_empty = false;
        self.change_all(&mut |_, fence| fence.end_term());
    }

    /// `None` if a group without a check needs none.
    fn takeover(&self, place: GroupQueue<'_>, committed: Option<QueueOffset>) -> Option<Takeover> {
        let (group, topic, queue) = place;
        let queues = self.ends.as_ref().filter(|_| !is_built_in(group))?.get(topic);
        let end = queues.and_then(|queues| queues.get(&queue)).copied();
        // Before the first contact with a member, only an operator can have set the committed offset.
        let shared_end = end.max(committed).unwrap_or_default();
        Some(Takeover { shared_end, had_topic: queues.is_some(), was_empty: self.was_empty })
    }
}

#[derive(Default)]
pub struct Fences {
    table: Mutex<Table>,
    pub light: LightChecks,
    pub lookups: Lookups,
}

/// The fences.
impl Fences {
    /// Runs `work` on the fence at `place`, or on an empty one.
    pub fn change<R>(&self, place: GroupQueue<'_>, work: impl FnOnce(&mut Fence) -> R) -> R {
        self.table.lock().change(place, work)
    }

    /// Like [`Fences::change`], for a consumer whose group has the offset `committed`. Its first contact begins
    /// the check.
    pub fn check<R>(
        &self,
        place: GroupQueue<'_>,
        committed: Option<QueueOffset>,
        work: impl FnOnce(&mut Fence) -> R,
    ) -> R {
        let mut table = self.table.lock();
        let takeover = table.takeover(place, committed);
        table.change(place, |fence| {
            if let Some(takeover) = takeover {
                fence.taken_over(takeover);
            }
            work(fence)
        })
    }

    /// Whether [`Fence::pull`] would neither redirect `connection` nor remember its pull.
    pub fn lets_through(&self, place: GroupQueue<'_>, connection: u64) -> bool {
        let (group, _, _) = place;
        let mut table = self.table.lock();
        let checks_all = table.ends.is_some();
        let fence = table.fences.get_mut(place);
        if fence.as_ref().is_some_and(|fence| fence.lasting().moved.is_some()) {
            return false;
        }
        let has_checked = fence.and_then(|fence| fence.has_checked(connection));
        has_checked.unwrap_or_else(|| !checks_all || is_built_in(group))
    }

    /// Records the offsets that a pull has read.
    pub fn record_read(&self, place: GroupQueue<'_>, read: &Range<QueueOffset>) {
        let mut table = self.table.lock();
        let is_master = table.history == History::Led;
        table.change(place, |fence| fence.read(read, is_master));
    }

    /// Records that `group` reads `topic` through cursors.
    pub fn record_cursors(&self, group: &str, topic: &str) {
        let Table { fences, is_changed, .. } = &mut *self.table.lock();
        for fence in fences.queues_mut(group, topic) {
            *is_changed |= fence.is_pending();
            fence.read_by_cursor();
        }
    }

    /// Ends the guards of the moves that `has_ended` accepts, and returns their places.
    pub fn end_moves(&self, has_ended: &dyn Fn(GroupQueue<'_>, Move) -> bool) -> Vec<QueueKey> {
        let mut ended = Vec::new();
        self.table.lock().change_all(&mut |place, fence| {
            if fence.end_move(|moved| has_ended(place, moved)) {
                ended.push(queue_key(place));
            }
        });
        ended
    }

    /// Ends the checks that `has_ended` accepts. That function also learns whether a check is open.
    pub fn end_checks(&self, has_ended: &dyn Fn(GroupQueue<'_>, bool) -> bool) {
        self.table.lock().change_all(&mut |place, fence| {
            if has_ended(place, fence.lasting().open_check.is_some()) {
                fence.end_check();
            }
        });
    }

    /// Call it when the queues of topics are removed, so that their offsets begin at 0 again.
    pub fn forget_queues(&self, is_removed: &dyn Fn(&str) -> bool) {
        if let Some(ends) = &mut self.table.lock().ends {
            ends.retain(|topic, _| !is_removed(topic));
        }
        self.end_checks(&|(_, topic, _), _| is_removed(topic));
    }

    pub fn has_changed(&self) -> bool {
        self.table.lock().is_changed
    }

    /// Whether the saved form has changed since the last call.
    pub fn take_changed(&self) -> bool {
        std::mem::take(&mut self.table.lock().is_changed)
    }
}

/// The terms of this broker.
impl Fences {
    /// Call it before a recovery, in which this member can take over without all messages.
    pub fn record_recovery(&self) {
        self.table.lock().history = History::Recovered;
    }

    /// Call it when this broker has copied the offsets of a master.
    pub fn record_master(&self) {
        let mut table = self.table.lock();
        if table.history != History::Followed {
            table.history = History::Followed;
            table.end_term();
        }
    }

    /// Begins a term as the master. If the log may have lost messages, continue with
    /// [`Fences::check_all`]. `committed` reads the offset of a consumer group.
    pub fn take_over(&self, committed: &dyn Fn(GroupQueue<'_>) -> Option<QueueOffset>) -> History {
        let mut table = self.table.lock();
        let history = std::mem::replace(&mut table.history, History::Led);
        if history != History::Led {
            table.end_term();
            // A higher offset shows that the group has consumed on another broker.
            table.change_all(&mut |place, fence| {
                if committed(place) > fence.lasting().open_check {
                    fence.end_check();
                }
            });
        }
        history
    }

    /// Checks all positions from now on, against these `ends`.
    pub fn check_all(&self, ends: QueueEnds) {
        let mut table = self.table.lock();
        table.was_empty = ends.values().all(BTreeMap::is_empty);
        table.ends = Some(ends);
    }

    /// Checks a group with offsets against `end`, also after a restart or a failover.
    pub fn open_check(&self, place: GroupQueue<'_>, end: QueueOffset, committed: QueueOffset) {
        let mut table = self.table.lock();
        let takeover = Takeover { shared_end: end, had_topic: true, was_empty: table.was_empty };
        table.change(place, |fence| fence.open_check(takeover, committed));
    }

    /// Whether this broker was the last master. That stays so while a leader waits for its majority.
    pub fn has_led(&self) -> bool {
        self.table.lock().history == History::Led
    }
}
