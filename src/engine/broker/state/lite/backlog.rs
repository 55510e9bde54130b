//! The progress of one group in the lite topics of one parent.
//!
//! The group reads the queues of the parent in the order of the log, and remembers each name that has
//! unfinished messages. So a group that keeps up needs no memory for its names. While messages of a name
//! are delivered, the name has an ordered [`Cursor`], and gets no further delivery.
//!
//! Progress is counted in log offsets, also in the cursors: the offsets of a name begin again when it has
//! expired, and those of the log never do.
//!
//! This is a state machine without I/O. Invariants:
//! - A message before `next` of its queue is finished, unless it is between `from` and `last` of its name.
//! - A name with a cursor exists, and its `from` is the floor of the cursor.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::state::pop::cursor::{
    Cursor, CursorChange, Delivery, PlanRequest, Recipient, Selection, Stale,
};
use rmq_protocol::light::Digest;
use rmq_protocol::names::{ClientId, PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Maximum number of names of a group whose messages are delivered and not acknowledged.
const MAX_DELIVERED: usize = 20_000;
/// The key of all messages in a cursor, which keeps them in one order.
const ORDER_KEY: i32 = 0;

/// The progress in one queue of the parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueProgress {
    /// The offset that was last committed. All earlier messages are finished.
    pub committed: QueueOffset,
    /// The first message that the group has not scanned.
    pub next: QueueOffset,
}

pub type Queues = BTreeMap<QueueId, QueueProgress>;

/// Messages of a queue that are about to be deleted, and that the ledger has counted before the group has
/// read them. Their names would count them again, so the group does not add them to its backlog.
#[derive(Clone, Copy, Debug)]
pub struct Doomed {
    pub end: QueueOffset,
    /// If they still exist then, the deletion has failed, and the group gets them after all.
    pub until: Instant,
}

/// The unfinished messages of one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Name {
    /// No unfinished message is before this offset.
    pub from: PhysicalOffset,
    pub last: PhysicalOffset,
    /// The queue of the last message.
    pub queue: QueueId,
    pub count: u32,
    /// The first `repeated` messages were delivered `deliveries` times.
    pub repeated: u32,
    pub deliveries: i32,
}

impl Name {
    pub fn new(from: PhysicalOffset, last: PhysicalOffset, queue: QueueId, count: u32) -> Self {
        Self { from, last, queue, count, repeated: 0, deliveries: 0 }
    }

    /// How often the unfinished message with this index was delivered.
    pub fn deliveries_of(&self, index: usize) -> i32 {
        if index < self.repeated as usize { self.deliveries } else { 0 }
    }
}

/// A name as it is saved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedName {
    pub name: Name,
    pub cursor: Vec<CursorChange>,
    /// The open messages that are acknowledged, and wait for an earlier one.
    pub acknowledged: Vec<QueueOffset>,
}

/// Messages of one name that are delivered together.
pub struct Batch<'a> {
    pub messages: &'a [PhysicalOffset],
    /// No later message of the name is before this offset.
    pub next: PhysicalOffset,
    pub now: TimestampMs,
    pub invisible_ms: i64,
    pub recipient: &'a Recipient,
}

/// The result of an acknowledgement.
#[derive(Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// The name, if its next messages can be delivered now.
    pub freed: Option<Digest>,
    /// Whether a saved state lists the message as open.
    pub was_saved: bool,
    /// Number of messages that were counted, but did not exist when they were to be delivered.
    pub missing: u32,
}

struct Delivered {
    cursor: Cursor,
    messages: Vec<PhysicalOffset>,
    was_saved: bool,
    /// Since when members have held the first unfinished message, without the pauses between deliveries.
    since: TimestampMs,
}

/// The first unfinished message of a name, while a member has it.
pub struct HeldFront {
    pub name: Name,
    pub since: TimestampMs,
    pub deliveries: i32,
    pub owner: Option<ClientId>,
}

#[derive(Default)]
pub struct Backlog {
    pub queues: Queues,
    /// The group has scanned all messages before this offset.
    pub read_to: PhysicalOffset,
    /// Where the queues began when all names had last passed their deleted messages.
    pub checked_starts: BTreeMap<QueueId, QueueOffset>,
    /// Whether a name has moved back, so that the committed offsets may do so too.
    pub is_rewound: bool,
    pub doomed: BTreeMap<QueueId, Doomed>,
    names: BTreeMap<Digest, Name>,
    delivered: BTreeMap<Digest, Delivered>,
    /// The names of the messages in `delivered`.
    owners: BTreeMap<PhysicalOffset, Digest>,
    /// For the names whose first message has failed and is deliverable again: for how many ms members
    /// have held it. It is not saved.
    failing_ms: BTreeMap<Digest, i64>,
    /// Since when the names whose first message was delivered have been deliverable again. It is not
    /// saved.
    due_since: BTreeMap<Digest, TimestampMs>,
    /// The sums of the counts of `names`.
    unfinished: BTreeMap<QueueId, i64>,
    /// The lowest `from` of `names`; `None` if it has to be searched.
    known_floor: Option<PhysicalOffset>,
    unsaved: BTreeSet<Digest>,
    /// The name that a member of a wildcard group has taken last.
    last_taken: Option<Digest>,
}

/// A log offset as a cursor counts it.
pub fn in_cursor(at: PhysicalOffset) -> QueueOffset {
    QueueOffset(at.0)
}

fn in_log(offset: QueueOffset) -> PhysicalOffset {
    PhysicalOffset(offset.0)
}

fn following(after: Option<Digest>) -> (Bound<Digest>, Bound<Digest>) {
    (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

impl Backlog {
    pub fn name(&self, digest: Digest) -> Option<Name> {
        self.names.get(&digest).copied()
    }

    /// The names with unfinished messages that follow the digest `after`.
    pub fn names_after(&self, after: Option<Digest>) -> impl Iterator<Item = (Digest, Name)> {
        self.names.range(following(after)).map(|(digest, name)| (*digest, *name))
    }

    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// Number of messages in a queue that the group has scanned and not finished.
    pub fn unfinished_in(&self, queue: QueueId) -> i64 {
        self.unfinished.get(&queue).copied().unwrap_or(0)
    }

    pub fn is_doomed(&self, queue: QueueId, offset: QueueOffset, now: Instant) -> bool {
        self.doomed.get(&queue).is_some_and(|doomed| offset < doomed.end && now < doomed.until)
    }

    /// Number of messages that are delivered and not acknowledged.
    pub fn in_flight(&self) -> usize {
        self.delivered.values().map(|delivered| delivered.cursor.in_flight()).sum()
    }

    /// Number of names that have delivered messages.
    pub fn delivered_names(&self) -> usize {
        self.delivered.len()
    }

    /// The names whose first message is delivered.
    pub fn held_fronts(&self) -> impl Iterator<Item = HeldFront> {
        self.delivered.iter().filter_map(|(digest, Delivered { cursor, since, .. })| {
            let deliveries = cursor.deliveries(cursor.floor());
            Some(HeldFront {
                name: self.name(*digest)?,
                since: *since,
                deliveries,
                owner: cursor.first_owner(),
            })
        })
    }

    /// No unfinished message that the group has scanned is before this offset. `None` if there is
    /// none.
    pub fn floor(&mut self) -> Option<PhysicalOffset> {
        self.known_floor =
            self.known_floor.or_else(|| self.names.values().map(|name| name.from).min());
        self.known_floor
    }

    /// The first message that a member has received and not finished. A message that has been
    /// deliverable again since the time `abandoned` does not count.
    pub fn first_awaited(&self, abandoned: TimestampMs) -> Option<PhysicalOffset> {
        let due = self.due_since.iter().filter(|(_, since)| **since > abandoned);
        let awaited = self.delivered.keys().chain(due.map(|(digest, _)| digest));
        awaited.filter_map(|digest| self.name(*digest)).map(|name| name.from).min()
    }

    /// Whether further names can be delivered.
    pub fn has_capacity(&self) -> bool {
        self.delivered.len() < MAX_DELIVERED
    }

    /// The name, if it has messages that can be delivered now.
    pub fn deliverable(&self, digest: Digest) -> Option<Name> {
        if self.delivered.contains_key(&digest) {
            return None;
        }
        self.name(digest)
    }

    pub fn has_deliverable(&self) -> bool {
        self.names.len() > self.delivered.len()
    }

    /// Returns the deliverable names in round-robin order.
    pub fn next_deliverable(&mut self) -> Option<Digest> {
        let round = self.names.range(following(self.last_taken)).chain(&self.names);
        let mut digests = round.map(|(digest, _)| *digest);
        self.last_taken = digests.find(|digest| !self.delivered.contains_key(digest));
        self.last_taken
    }

    /// Changes the entry of a name, and leaves its cursor alone.
    fn set(&mut self, digest: Digest, name: Option<Name>) {
        let before = match name {
            Some(name) => self.names.insert(digest, name),
            None => self.names.remove(&digest),
        };
        // The cached floor stays valid only if the name was and is above it.
        if before.map(|name| name.from) != name.map(|name| name.from) {
            let is_above = |name: Option<Name>, floor| name.is_none_or(|name| name.from > floor);
            self.known_floor =
                self.known_floor.filter(|floor| is_above(before, *floor) && is_above(name, *floor));
        }

        for (name, sign) in [(before, -1), (name, 1)] {
            if let Some(Name { queue, count, .. }) = name {
                *self.unfinished.entry(queue).or_default() += sign * i64::from(count);
            }
        }
        self.unsaved.insert(digest);
    }

    /// Replaces the unfinished messages of a name. The handles of its delivered messages become
    /// stale.
    pub fn replace(&mut self, digest: Digest, name: Option<Name>) {
        self.end_delivery(digest);
        self.failing_ms.remove(&digest);
        self.due_since.remove(&digest);
        self.set(digest, name.filter(|name| name.from <= name.last));
    }

    fn end_delivery(&mut self, digest: Digest) -> Option<Cursor> {
        let Delivered { cursor, messages, .. } = self.delivered.remove(&digest)?;
        for at in &messages {
            self.owners.remove(at);
        }
        Some(cursor)
    }

    /// Adds the next message of the log. Returns whether it is the only unfinished message of its
    /// name.
    pub fn add(&mut self, digest: Digest, queue: QueueId, at: PhysicalOffset) -> bool {
        let known = self.name(digest);
        let name = match known {
            None => Name::new(at, at, queue, 1),
            // The name was saved later than the queues.
            Some(name) if at <= name.last => return false,
            Some(name) => Name { last: at, queue, count: name.count.saturating_add(1), ..name },
        };
        self.set(digest, Some(name));
        known.is_none()
    }

    /// The name, if it is deliverable and has only got new messages since it was `seen`.
    pub fn still(&self, digest: Digest, seen: &Name) -> Option<Name> {
        self.deliverable(digest)
            .filter(|now| now.from == seen.from && now.deliveries == seen.deliveries)
    }

    /// Skips the first `count` messages of a deliverable name, which are before `to`.
    pub fn pass(&mut self, digest: Digest, to: PhysicalOffset, count: u32) {
        let Some(name) = self.deliverable(digest) else { return };
        let left = name.count.saturating_sub(count);
        let repeated = name.repeated.saturating_sub(count);
        self.replace(digest, Some(Name { from: to, count: left, repeated, ..name }));
    }

    /// Delivers the first messages of a deliverable name.
    pub fn deliver(&mut self, digest: Digest, batch: &Batch<'_>) {
        let Some(name) = self.deliverable(digest) else { return };

        let mut cursor = Cursor::at(in_cursor(batch.next));
        let offsets = Vec::from_iter(batch.messages.iter().copied().map(in_cursor));
        for (index, offset) in offsets.iter().enumerate() {
            cursor.reopen(*offset, name.deliveries_of(index));
            let recipient = batch.recipient.clone();
            cursor.deliver((*offset, ORDER_KEY), batch.now, batch.invisible_ms, recipient);
        }
        cursor.keep_order(&offsets);

        let from = in_log(cursor.floor());
        self.set(digest, Some(Name { from, repeated: 0, deliveries: 0, ..name }));
        let since = TimestampMs(batch.now.0 - self.failing_ms.remove(&digest).unwrap_or(0));
        self.begin_delivery(digest, cursor, false, since);
    }

    fn begin_delivery(
        &mut self,
        digest: Digest,
        cursor: Cursor,
        was_saved: bool,
        since: TimestampMs,
    ) {
        let messages = Vec::from_iter(cursor.open().keys().copied().map(in_log));
        self.owners.extend(messages.iter().map(|at| (*at, digest)));
        self.delivered.insert(digest, Delivered { cursor, messages, was_saved, since });
    }

    fn delivery_of(&mut self, delivery: Delivery) -> Option<(Digest, &mut Delivered)> {
        let digest = *self.owners.get(&in_log(delivery.offset))?;
        Some((digest, self.delivered.get_mut(&digest)?))
    }

    /// Acknowledges one delivered message. After the last open message of a name, the name becomes
    /// deliverable again or is finished. Fails if `delivery` is outdated.
    pub fn acknowledge(
        &mut self,
        delivery: Delivery,
        now: TimestampMs,
    ) -> Result<Acknowledged, Stale> {
        let mut done = Acknowledged { freed: None, was_saved: false, missing: 0 };
        let Some((digest, Delivered { cursor, was_saved, since, .. })) = self.delivery_of(delivery)
        else {
            // A repeated acknowledgement is no error until the handle expires.
            return if now < delivery.expires { Ok(done) } else { Err(Stale) };
        };

        let open_before = cursor.open().len();
        cursor.acknowledge(delivery, now)?;
        done.was_saved = *was_saved;
        let closed = (open_before - cursor.open().len()) as u32;
        if closed > 0 {
            *since = now;
        }

        let from = in_log(cursor.floor());
        let has_open = cursor.has_open();
        let name = self.name(digest).ok_or(Stale)?;
        let name = Name { from, count: name.count.saturating_sub(closed), ..name };
        if has_open {
            self.set(digest, Some(name));
            return Ok(done);
        }

        // `replace` removes a name that has passed its last message. A remaining count then stands
        // for messages that did not exist.
        self.replace(digest, Some(name));
        match self.name(digest) {
            Some(_) => done.freed = Some(digest),
            None => done.missing = name.count,
        }
        Ok(done)
    }

    /// Runs `change` on the cursor that has the message of `delivery`, and returns its name.
    pub fn change(
        &mut self,
        delivery: Delivery,
        change: impl FnOnce(&mut Cursor) -> Result<(), Stale>,
    ) -> Result<Digest, Stale> {
        let (digest, delivered) = self.delivery_of(delivery).ok_or(Stale)?;
        change(&mut delivered.cursor)?;
        self.unsaved.insert(digest);
        Ok(digest)
    }

    /// Calls [`Cursor::advance`] for all delivered names.
    pub fn advance(&mut self, now: TimestampMs, ms: i64, advanced: &mut dyn FnMut(TimestampMs)) {
        for (digest, delivered) in &mut self.delivered {
            delivered.cursor.advance(now, ms, advanced);
            self.unsaved.insert(*digest);
        }
    }

    /// The names with a message whose invisible time may have ended.
    pub fn due(&self, now: TimestampMs) -> Vec<Digest> {
        let is_due =
            |delivered: &Delivered| delivered.cursor.earliest().is_some_and(|at| at <= now);
        self.delivered
            .iter()
            .filter(|(_, delivered)| is_due(delivered))
            .map(|(digest, _)| *digest)
            .collect()
    }

    /// Makes a name deliverable again if all its open messages are visible for `recipient`. Returns
    /// whether they are.
    pub fn release(
        &mut self,
        digest: Digest,
        now: TimestampMs,
        recipient: &Recipient,
        is_online: &dyn Fn(&ClientId) -> bool,
    ) -> bool {
        let Some(Delivered { cursor, since, .. }) = self.delivered.get_mut(&digest) else {
            return false;
        };

        let asker = PlanRequest { recipient, selection: Selection::InOrder, place: None };
        // The plan only serves as a test. It also extends the invisible time while the owner is
        // online.
        if cursor.plan(now, usize::MAX, asker, is_online).again.is_empty() {
            return false;
        }

        let deliveries = cursor.deliveries(cursor.floor());
        let as_often = cursor.open().values().take_while(|open| open.deliveries == deliveries);
        let repeated = as_often.count() as u32;
        // A message whose owner has left, or has suspended it, has not failed.
        let has_failed = deliveries > 0 && cursor.first_owner().is_none();
        let held_ms = now.since(*since);
        let name = self.name(digest).map(|name| Name { repeated, deliveries, ..name });
        self.replace(digest, name);
        self.due_since.insert(digest, now);
        if has_failed {
            self.failing_ms.insert(digest, held_ms);
        }
        true
    }

    /// Returns the names that have changed since the last call.
    pub fn take_unsaved(&mut self) -> BTreeSet<Digest> {
        std::mem::take(&mut self.unsaved)
    }

    /// The saved form of a name; `None` if it is finished.
    pub fn save(&mut self, digest: Digest) -> Option<SavedName> {
        let name = self.name(digest)?;
        let Some(Delivered { cursor, was_saved, .. }) = self.delivered.get_mut(&digest) else {
            return Some(SavedName { name, cursor: Vec::new(), acknowledged: Vec::new() });
        };
        *was_saved = true;
        let open = cursor.open().keys().copied();
        let acknowledged = open.filter(|offset| cursor.is_acknowledged(*offset)).collect();
        cursor.forget_saved();
        Some(SavedName { name, cursor: cursor.take_changes(), acknowledged })
    }

    /// Applies a result of [`Backlog::save`]. `now` is the time of loading.
    pub fn load(&mut self, digest: Digest, saved: Option<SavedName>, now: TimestampMs) {
        self.replace(digest, saved.as_ref().map(|saved| saved.name));
        if self.name(digest).is_some_and(|name| name.deliveries > 0) {
            self.due_since.insert(digest, now);
        }
        self.unsaved.clear();
        let Some(saved) = saved else { return };

        let mut cursor = Cursor::default();
        for change in saved.cursor {
            cursor.apply(change, now);
        }
        if cursor.has_open() && self.names.contains_key(&digest) {
            let offsets = Vec::from_iter(cursor.open().keys().copied());
            cursor.keep_order(&offsets);
            cursor.mark_acknowledged(&saved.acknowledged);
            self.begin_delivery(digest, cursor, true, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rmq_protocol::light::LightName;

    const QUEUE: QueueId = QueueId(0);

    fn digest(name: &str) -> Digest {
        LightName::lite("P", name).digest
    }

    /// The name `x` with messages at 10, 20 and 30, of which the first two are delivered at time 0 for 5 ms.
    fn delivered() -> Backlog {
        let mut backlog = Backlog::default();
        let is_first = [10, 20, 30].map(|at| backlog.add(digest("x"), QUEUE, PhysicalOffset(at)));
        assert_eq!(is_first, [true, false, false]);
        deliver(&mut backlog, &[10, 20], 30);
        backlog
    }

    fn deliver(backlog: &mut Backlog, messages: &[i64], next: i64) {
        let messages = &Vec::from_iter(messages.iter().copied().map(PhysicalOffset));
        let next = PhysicalOffset(next);
        let now = TimestampMs(0);
        let recipient = &Recipient::default();
        backlog.deliver(digest("x"), &Batch { messages, next, now, invisible_ms: 5, recipient });
    }

    fn acknowledge(backlog: &mut Backlog, at: i64) -> Acknowledged {
        let delivery = Delivery::new(QueueOffset(at), TimestampMs(0), 5);
        backlog.acknowledge(delivery, TimestampMs(1)).unwrap()
    }

    fn release(backlog: &mut Backlog, now: i64) -> bool {
        backlog.release(digest("x"), TimestampMs(now), &Recipient::default(), &|_| false)
    }

    #[test]
    fn a_name_is_blocked_until_its_messages_are_acknowledged_and_blocks_no_other() {
        let mut backlog = delivered();
        backlog.add(digest("y"), QUEUE, PhysicalOffset(40));
        assert_eq!(
            [backlog.next_deliverable(), backlog.next_deliverable()],
            [Some(digest("y")); 2]
        );
        assert_eq!(acknowledge(&mut backlog, 20).freed, None);
        assert_eq!((backlog.floor(), backlog.unfinished_in(QUEUE)), (Some(PhysicalOffset(10)), 4));
        assert_eq!(acknowledge(&mut backlog, 10).freed, Some(digest("x")));
        assert_eq!((backlog.floor(), backlog.unfinished_in(QUEUE)), (Some(PhysicalOffset(30)), 2));
    }

    #[test]
    fn a_finished_name_takes_no_memory() {
        let mut backlog = delivered();
        acknowledge(&mut backlog, 10);
        acknowledge(&mut backlog, 20);
        deliver(&mut backlog, &[30], 31);
        assert_eq!(acknowledge(&mut backlog, 30).missing, 0);
        assert!(
            backlog.names.is_empty() && backlog.delivered.is_empty() && backlog.owners.is_empty()
        );
    }

    #[test]
    fn attempts_outlast_the_cursor() {
        let mut backlog = delivered();
        assert_eq!([release(&mut backlog, 4), release(&mut backlog, 5)], [false, true]);
        deliver(&mut backlog, &[10, 20, 30], 31);
        assert!(release(&mut backlog, 5));
        let name = backlog.deliverable(digest("x")).unwrap();
        assert_eq!([0, 1, 2].map(|index| name.deliveries_of(index)), [2, 2, 0]);
    }

    #[test]
    fn a_loaded_name_knows_which_messages_were_acknowledged_early() {
        let mut backlog = delivered();
        acknowledge(&mut backlog, 20);
        let mut loaded = Backlog::default();
        loaded.load(digest("x"), backlog.save(digest("x")), TimestampMs(1));
        assert_eq!(acknowledge(&mut loaded, 10).freed, Some(digest("x")));
        assert_eq!(loaded.floor(), Some(PhysicalOffset(30)));
    }

    #[test]
    fn a_loaded_name_keeps_its_open_messages_and_their_order() {
        let mut loaded = Backlog::default();
        loaded.load(digest("x"), delivered().save(digest("x")), TimestampMs(1));
        assert!(!loaded.has_deliverable() && !loaded.add(digest("x"), QUEUE, PhysicalOffset(30)));
        assert!(acknowledge(&mut loaded, 20).was_saved);
        assert!(release(&mut loaded, 5));
        assert_eq!((loaded.floor(), loaded.unfinished_in(QUEUE)), (Some(PhysicalOffset(10)), 3));
    }

    #[test]
    fn a_name_that_has_changed_since_it_was_read_is_not_delivered() {
        let mut backlog = Backlog::default();
        backlog.add(digest("x"), QUEUE, PhysicalOffset(10));
        let seen = backlog.name(digest("x")).unwrap();
        backlog.add(digest("x"), QUEUE, PhysicalOffset(20));
        assert!(backlog.still(digest("x"), &seen).is_some());
        deliver(&mut backlog, &[10], 20);
        assert!(backlog.still(digest("x"), &seen).is_none());
        acknowledge(&mut backlog, 10);
        assert!(backlog.still(digest("x"), &seen).is_none());
    }
}
