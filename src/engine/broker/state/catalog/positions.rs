//! Finds running consumers whose position in a queue belongs to messages that the log has lost.
//!
//! A log gets shorter in a recovery, a promotion, a restore or a power cut, and new messages then reuse
//! the offsets of the lost ones. A consumer that kept its position would skip them. Nothing in a restored
//! store shows the restore, so a master checks positions after every start: a position is *explained* if
//! the log had reached it at the takeover, or if this master has since delivered up to it or named it.
//!
//! Persisted with the offsets: the ends of the queues at the takeover, for each consumer
//! group that had offsets and has not pulled since. The check of such a group survives a restart and a
//! failover. All else is in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::group_queue_map::GroupQueueMap;
use super::losses::GroupQueue;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};

/// Maximum number of connections that are remembered as readers of one queue in one consumer group.
/// The others are checked again.
const MAX_READERS: usize = 8;
/// The limit after a loss, when a second check would rewind the members of a broadcast again.
const MAX_READERS_AFTER_LOSS: usize = 4096;
/// Maximum number of clients that are remembered for having asked for an offset of one queue.
const MAX_LOOKUPS: usize = 16;

/// A consumer group that has not pulled some queues of a topic since a takeover.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct UncheckedGroup {
    group: GroupName,
    topic: TopicName,
    /// The ends of these queues at the takeover.
    ends: Vec<(QueueId, QueueOffset)>,
}

/// A client that has asked for an offset of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum LookupClient {
    Connection(u64),
    /// Clients ask on the second port of the broker, but always pull on the first one.
    Host(IpAddr),
}

/// An offset that a consumer pulls or commits, with the state of its queue.
#[derive(Clone, Copy)]
pub struct Claim {
    pub offset: QueueOffset,
    pub connection: u64,
    pub host: IpAddr,
    /// The committed offset of the consumer group.
    pub committed: Option<QueueOffset>,
    pub queue_end: QueueOffset,
}

/// The result for a position that is not explained.
#[derive(Clone, Copy)]
pub struct Unexplained {
    /// The messages before this offset are the same in the log that the consumer has read.
    pub shared_end: QueueOffset,
    /// The consumer group has been sent all messages before this offset.
    pub delivered_to: QueueOffset,
}

/// The state of the check for one consumer group in one queue.
struct Position {
    /// See [`Unexplained::shared_end`].
    shared_end: QueueOffset,
    /// Whether the position is persisted, because the group had offsets and has not pulled.
    is_unchecked: bool,
    /// See [`Unexplained::delivered_to`].
    delivered_to: QueueOffset,
    /// The highest offset that was not explained. Other members probably have similar positions.
    lost_to: QueueOffset,
    /// The connections whose position was checked. They may seek freely.
    readers: BTreeSet<u64>,
}

impl Position {
    fn new(shared_end: QueueOffset) -> Self {
        Self {
            shared_end,
            is_unchecked: false,
            delivered_to: shared_end,
            lost_to: shared_end,
            readers: BTreeSet::new(),
        }
    }

    fn explains(&self, claim: &Claim) -> bool {
        if claim.offset <= self.shared_end || self.readers.contains(&claim.connection) {
            return true;
        }
        let is_delivered = claim.offset <= self.delivered_to;
        let is_committed = Some(claim.offset) <= claim.committed;
        if claim.offset <= self.lost_to {
            // Another member can have pulled this far without finishing the messages, and the
            // committed offset can stem from the lost log.
            return is_delivered && is_committed;
        }
        is_delivered || is_committed
    }

    fn has_lost(&self) -> bool {
        self.lost_to > self.shared_end
    }

    fn add_reader(&mut self, connection: u64) {
        self.readers.insert(connection);
        let limit = if self.has_lost() { MAX_READERS_AFTER_LOSS } else { MAX_READERS };
        if self.readers.len() > limit {
            // The lowest number is that of the oldest connection.
            self.readers.pop_first();
        }
    }
}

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
struct PositionTable {
    history: History,
    /// The ends of the queues at the takeover, for each topic that existed then. `None` after a
    /// takeover that has lost nothing: only the groups that the previous master left unchecked remain.
    ends: Option<HashMap<TopicName, BTreeMap<QueueId, QueueOffset>>>,
    /// Whether no queue had a message at that takeover.
    began_empty: bool,
    positions: GroupQueueMap<Position>,
    /// The newest one is last.
    lookups: HashMap<TopicName, BTreeMap<QueueId, VecDeque<LookupClient>>>,
}

impl PositionTable {
    /// Keeps only the checks that the next master must continue.
    fn end_term(&mut self) {
        self.ends = None;
        self.began_empty = false;
        self.lookups.clear();
        self.positions.retain(&mut |_, position| {
            position.readers.clear();
            position.is_unchecked
        });
    }

    /// `None` if the position is not checked.
    fn position(
        &mut self,
        place: GroupQueue<'_>,
        committed: Option<QueueOffset>,
    ) -> Option<&mut Position> {
        let Some(ends) = &self.ends else { return self.positions.get_mut(place) };
        let (_, topic, queue) = place;
        let end = ends.get(topic).and_then(|queues| queues.get(&queue)).copied();
        // Before the first contact with a member, only an operator can have set the committed offset.
        let shared_end = end.max(committed).unwrap_or_default();
        Some(self.positions.get_or_insert(place, Position::new(shared_end)))
    }

    fn has_lookup(&self, topic: &str, queue: QueueId, claim: &Claim) -> bool {
        let Some(askers) = self.lookups.get(topic).and_then(|queues| queues.get(&queue)) else {
            return false;
        };
        askers.contains(&LookupClient::Connection(claim.connection))
            || askers.contains(&LookupClient::Host(claim.host))
    }

    fn unchecked(&self, is_wanted: &dyn Fn(GroupQueue<'_>) -> bool) -> Vec<UncheckedGroup> {
        let mut sorted: BTreeMap<(&str, &str), Vec<_>> = BTreeMap::new();
        self.positions.for_each(&mut |place, position| {
            let (group, topic, queue) = place;
            if position.is_unchecked && is_wanted(place) {
                sorted.entry((group, topic)).or_default().push((queue, position.shared_end));
            }
        });

        let mut groups = Vec::new();
        for ((group, topic), ends) in sorted {
            groups.push(UncheckedGroup { group: group.into(), topic: topic.into(), ends });
        }
        groups
    }
}

#[derive(Default)]
pub struct Positions {
    table: Mutex<PositionTable>,
    /// Whether the saved form may have changed.
    changed: AtomicBool,
}

impl Positions {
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
    /// [`Positions::check_all`]. `committed` reads the offset of a consumer group.
    pub fn take_over(&self, committed: &dyn Fn(GroupQueue<'_>) -> Option<QueueOffset>) -> History {
        let mut table = self.table.lock();
        let history = std::mem::replace(&mut table.history, History::Led);
        if history == History::Led {
            return history;
        }

        table.end_term();
        // A higher offset shows that the group has consumed on another broker. After the deletion of its
        // topic, a group has no offset.
        table.positions.retain(&mut |place, position| {
            committed(place).is_none_or(|offset| offset <= position.shared_end)
        });
        history
    }

    /// Checks all positions from now on, against these `ends` of the queues.
    pub fn check_all(&self, ends: HashMap<TopicName, BTreeMap<QueueId, QueueOffset>>) {
        let mut table = self.table.lock();
        table.began_empty = ends.values().all(BTreeMap::is_empty);
        table.ends = Some(ends);
    }

    /// Checks the position of a group with offsets against `end`, also after a restart or a failover.
    /// An earlier check that is still open stays, because its end can be lower.
    pub fn keep_checking(&self, place: GroupQueue<'_>, end: QueueOffset, committed: QueueOffset) {
        let mut table = self.table.lock();
        let earlier_end = table.positions.get_mut(place).map(|position| position.shared_end);
        let shared_end = earlier_end.map_or(end, |earlier| earlier.min(end));
        let position = Position {
            is_unchecked: true,
            lost_to: shared_end.max(committed),
            ..Position::new(shared_end)
        };
        table.positions.insert(place, position);
        self.changed.fetch_or(earlier_end != Some(shared_end), Ordering::AcqRel);
    }

    /// Whether this broker was the last master. That stays so while a leader waits for its majority.
    pub fn has_led(&self) -> bool {
        self.table.lock().history == History::Led
    }

    /// Whether the group can have read messages in `place` that the log no longer has: its topic existed
    /// at the takeover, or an earlier master has left its check open.
    pub fn can_be_outdated(&self, place: GroupQueue<'_>) -> bool {
        let (_, topic, _) = place;
        let mut table = self.table.lock();
        if table.ends.as_ref().is_none_or(|ends| ends.contains_key(topic)) {
            return true;
        }
        let position = table.positions.get_mut(place);
        position.is_some_and(|position| position.is_unchecked)
    }

    /// Whether the store is new, and no commit in `place` has hinted at an earlier one.
    pub fn lacks_history(&self, place: GroupQueue<'_>) -> bool {
        let mut table = self.table.lock();
        let has_hint = table.positions.get_mut(place).is_some_and(|position| position.has_lost());
        table.began_empty && !has_hint
    }

    /// Whether the pulls and commits of `connection` need no check.
    pub fn is_trusted(&self, place: GroupQueue<'_>, connection: u64) -> bool {
        let mut table = self.table.lock();
        let checks_all = table.ends.is_some();
        match table.positions.get_mut(place) {
            Some(position) => position.readers.contains(&connection),
            None => !checks_all,
        }
    }

    /// Checks a claim, and remembers one that is not explained.
    pub fn check(&self, place: GroupQueue<'_>, claim: &Claim) -> Result<(), Unexplained> {
        let (_, topic, queue) = place;
        let mut table = self.table.lock();
        let is_seek = claim.offset <= claim.queue_end && table.has_lookup(topic, queue, claim);
        let Some(position) = table.position(place, claim.committed) else { return Ok(()) };
        if is_seek || position.explains(claim) {
            return Ok(());
        }

        position.lost_to = position.lost_to.max(claim.offset);
        Err(Unexplained { shared_end: position.shared_end, delivered_to: position.delivered_to })
    }

    /// Records that the position of `connection` was checked, and corrected if necessary.
    pub fn trust(&self, place: GroupQueue<'_>, connection: u64, committed: Option<QueueOffset>) {
        if let Some(position) = self.table.lock().position(place, committed) {
            position.add_reader(connection);
        }
    }

    /// Records that `connection` was sent the committed offset, from which a new member begins.
    pub fn record_offset_sent(&self, place: GroupQueue<'_>, connection: u64) {
        if let Some(position) = self.table.lock().positions.get_mut(place) {
            position.add_reader(connection);
        }
    }

    /// Records that a client has asked for an offset of a queue, as it does before a seek. The
    /// queue must exist.
    pub fn record_lookup(&self, topic: &str, queue: QueueId, asker: LookupClient) {
        let mut table = self.table.lock();
        let askers = table.lookups.entry(topic.into()).or_default().entry(queue).or_default();
        askers.retain(|known| *known != asker);
        if askers.len() == MAX_LOOKUPS {
            askers.pop_front();
        }
        askers.push_back(asker);
    }

    /// Records the offsets that a pull has read.
    pub fn record_read(&self, place: GroupQueue<'_>, read: Range<QueueOffset>) {
        let mut table = self.table.lock();
        let has_led = table.history == History::Led;
        let Some(position) = table.positions.get_mut(place) else { return };
        // Only a master has checked where the pull begins.
        if has_led || read.start <= position.delivered_to {
            position.delivered_to = position.delivered_to.max(read.end);
        }
        if has_led && position.is_unchecked {
            position.is_unchecked = false;
            self.changed.store(true, Ordering::Release);
        }
    }

    /// Call it when the offsets of `group` are deleted. Members that stay online continue where they are.
    pub fn forget_group(&self, group: &str, is_online: bool) {
        self.table.lock().positions.retain(&mut |(name, _, _), position| {
            if name != group {
                return true;
            }
            self.changed.fetch_or(position.is_unchecked, Ordering::AcqRel);
            is_online && !position.is_unchecked
        });
    }

    /// Call it when the queues of topics are removed, so that their offsets begin at 0 again.
    pub fn forget_topics(&self, is_deleted: &dyn Fn(&str) -> bool) {
        let mut table = self.table.lock();
        table.lookups.retain(|topic, _| !is_deleted(topic));
        if let Some(ends) = &mut table.ends {
            ends.retain(|topic, _| !is_deleted(topic));
        }
        table.positions.retain(&mut |(_, topic, _), position| {
            self.changed.fetch_or(is_deleted(topic) && position.is_unchecked, Ordering::AcqRel);
            !is_deleted(topic)
        });
    }

    pub fn to_saved(&self) -> Vec<UncheckedGroup> {
        self.table.lock().unchecked(&|_| true)
    }

    /// Replaces the positions whose place `is_covered` accepts, or whose group and topic are in `saved`,
    /// by `saved`.
    pub fn adopt(&self, saved: Vec<UncheckedGroup>, is_covered: &dyn Fn(GroupQueue<'_>) -> bool) {
        let named = BTreeSet::from_iter(saved.iter().map(|check| (&*check.group, &*check.topic)));
        let is_replaced = |place: GroupQueue<'_>| {
            let (group, topic, _) = place;
            is_covered(place) || named.contains(&(group, topic))
        };
        let mut table = self.table.lock();
        if table.unchecked(&is_replaced) == saved {
            return;
        }

        table.positions.retain(&mut |place, _| !is_replaced(place));
        for UncheckedGroup { group, topic, ends } in saved {
            for (queue, end) in ends {
                let position = Position { is_unchecked: true, ..Position::new(end) };
                table.positions.insert((&group, &topic, queue), position);
            }
        }
        self.changed.store(true, Ordering::Release);
    }

    pub fn has_changed(&self) -> bool {
        self.changed.load(Ordering::Acquire)
    }

    /// Whether the saved form has changed since the last call.
    pub fn take_changed(&self) -> bool {
        self.changed.swap(false, Ordering::AcqRel)
    }
}
