//! The progress of one group in one queue whose messages are acknowledged one by one.
//!
//! A cursor is a state machine without I/O: the caller passes the time and reads the messages.
//!
//! Invariants:
//! - Every message before `next` that is not open is acknowledged, is a dead letter, was deleted, or
//!   was rejected by the filters of all online members.
//! - Every open message is before `next`.
//! - A message that was delivered in order stays open while an earlier one with its key is open, even if it
//!   is acknowledged. It is repeated with the earlier one, so that the consumer handles them in order.
//! - After a reset, no message is delivered in order while its owner still works on a message with the
//!   same key from before the reset.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use rmq_protocol::names::{ClientId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Maximum number of messages of a queue that may be open. Above this number, the group receives no
/// new messages of the queue (`popInflightMessageThreshold` of Apache).
const MAX_OPEN: usize = 10_000;
/// Milliseconds by which the invisible time is extended while the owner of a message is online.
pub const RENEWAL_MS: i64 = 15_000;
/// Milliseconds after a delivery from which the invisible time is not extended: 3 hours, as in Apache.
const LONGEST_RENEWAL_MS: i64 = 3 * 60 * 60 * 1000;
/// Maximum length of the attempt id of a request. A longer id is not remembered.
pub const MAX_ATTEMPT_ID_LEN: usize = 256;
/// Maximum number of open messages in one [`CursorChange`], so that it fits into a small record.
const OPEN_IN_CHANGE: usize = 64;

/// A message that was delivered and not acknowledged, or that was read and postponed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Open {
    /// Time of the last delivery.
    pub popped: TimestampMs,
    /// When the message may be delivered again.
    pub visible: TimestampMs,
    /// Number of deliveries.
    pub deliveries: i32,
    /// Hash of the message group; in a retry topic, hash of the original topic. See [`Selection`].
    pub order_key: i32,
    #[serde(default)]
    pub recipient: Recipient,
    /// Milliseconds by which `visible` was moved back when it was loaded, because `popped` was in the
    /// future. It is saved without them, or each load would subtract them again.
    #[serde(skip)]
    moved_ms: i64,
    #[serde(skip)]
    order: Order,
    /// Whether `deliveries` lacks the last one.
    #[serde(skip)]
    is_suspended: bool,
    /// Known after a member has rejected the message. It is not saved: a loaded message is read again.
    #[serde(skip)]
    takers: Option<Box<Takers>>,
}

/// The filters that select a message, as positions in a roster (`member_filters.rs`).
#[derive(Clone, Debug, PartialEq)]
pub struct Takers {
    pub roster: u64,
    pub filters: Vec<usize>,
}

/// The filter of a consumer, as a position in a roster.
#[derive(Clone, Copy, Debug)]
pub struct FilterPlace {
    pub roster: u64,
    /// `None` if the consumer has just left.
    pub filter: Option<usize>,
}

/// The consumer for which a plan is made.
#[derive(Clone, Copy)]
pub struct PlanRequest<'a> {
    pub recipient: &'a Recipient,
    pub selection: Selection,
    /// `None` if all members have the same filter.
    pub place: Option<FilterPlace>,
}

/// The effect of an acknowledgement on an open message. It is not saved: a loaded message is
/// repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Order {
    /// The acknowledgement finishes the message.
    #[default]
    Free,
    /// The message was delivered in order.
    Kept,
    /// The message is acknowledged, and waits for an earlier message.
    Acknowledged,
}

/// The consumer that receives messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Recipient {
    /// If set, the messages stay invisible while this connection of a client lives.
    pub owner: Option<ClientId>,
    /// Names a request. A client repeats the request if the response was lost,
    /// and then receives the same messages at once.
    #[serde(skip)]
    pub attempt: Option<Arc<str>>,
}

/// How the keys of the messages restrict which messages a consumer receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    Any,
    /// A message waits until earlier messages with its key are acknowledged.
    InOrder,
    /// Messages with other keys are left for other consumers.
    OnlyKey(i32),
}

/// The delivery that a receipt handle names.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub offset: QueueOffset,
    pub popped: TimestampMs,
    /// When the handle expires.
    pub expires: TimestampMs,
}

impl Delivery {
    /// The delivery of the message at `offset` at the time `popped`, for `invisible_ms`.
    pub fn new(offset: QueueOffset, popped: TimestampMs, invisible_ms: i64) -> Self {
        let expires = TimestampMs(popped.0.saturating_add(invisible_ms));
        Self { offset, popped, expires }
    }
}

/// Error for a receipt handle that does not name the current delivery of an open message.
#[derive(Debug, PartialEq, Eq)]
pub struct Stale;

/// The messages that a consumer can receive from a queue. The caller reads them without a lock, and
/// then checks the plan with [`Cursor::allows`].
#[derive(Debug, Default)]
pub struct Plan {
    /// Open messages that are visible, oldest first.
    pub again: Vec<QueueOffset>,
    /// Offset of the next new message.
    pub next: QueueOffset,
    /// Number of new messages that may become open.
    pub capacity: usize,
    /// With [`Selection::InOrder`]: keys of the open messages that are not in `again`.
    pub blocked: HashSet<i32>,
    /// When the next open message becomes visible.
    pub next_visible: Option<TimestampMs>,
    moves: u64,
}

impl Plan {
    /// Leaves an open message for a later plan.
    fn leave(&mut self, open: &Open, selection: Selection) {
        self.next_visible = self.next_visible.into_iter().chain([open.visible]).min();
        self.block(open, selection);
    }

    /// Lets the later messages with the key of `open` wait, if the order demands it.
    fn block(&mut self, open: &Open, selection: Selection) {
        if selection == Selection::InOrder {
            self.blocked.insert(open.order_key);
        }
    }
}

/// A difference between two states of a cursor, as it is saved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CursorChange {
    /// Whether the change starts from an empty cursor.
    pub is_whole: bool,
    pub next: QueueOffset,
    pub open: Vec<(QueueOffset, Open)>,
    pub closed: Vec<QueueOffset>,
}

/// The progress in one queue.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    /// Offset of the next message that the group has not read yet.
    next: QueueOffset,
    open: BTreeMap<QueueOffset, Open>,
    /// Messages that their owners received in order before a reset, and still work on. They are not
    /// saved.
    from_before_reset: BTreeMap<QueueOffset, Open>,
    /// No open message becomes visible before this time.
    earliest: TimestampMs,
    /// Counts the moves by operators and by consumers that pull.
    moves: u64,
    /// `next` at the last save; `None` if the next save must contain the whole cursor.
    saved: Option<QueueOffset>,
    /// Offsets whose entry in `open` differs from the last save.
    unsaved: BTreeSet<QueueOffset>,
}

impl Cursor {
    /// Starts at `next`.
    pub fn at(next: QueueOffset) -> Self {
        Self { next, ..Self::default() }
    }

    /// Offset of the next message that the group has not read yet.
    pub fn next(&self) -> QueueOffset {
        self.next
    }

    /// The offset to commit: all messages before it are finished.
    pub fn floor(&self) -> QueueOffset {
        debug_assert!(self.open.last_key_value().is_none_or(|(last, _)| *last < self.next));
        self.open.first_key_value().map_or(self.next, |(first, _)| *first)
    }

    /// The open messages, oldest first.
    pub fn open(&self) -> &BTreeMap<QueueOffset, Open> {
        &self.open
    }

    /// Whether messages are open.
    pub fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Number of messages that were delivered and not acknowledged.
    pub fn in_flight(&self) -> usize {
        self.open.values().filter(|open| open.is_in_flight()).count()
    }

    /// The messages at `offsets` that were delivered and not acknowledged, oldest first.
    pub fn in_flight_in(
        &self,
        offsets: Range<QueueOffset>,
    ) -> impl Iterator<Item = (QueueOffset, &Open)> {
        let from_start = self.open.range(offsets.start..).map(|(offset, open)| (*offset, open));
        from_start
            .take_while(move |(offset, _)| *offset < offsets.end)
            .filter(|(_, open)| open.is_in_flight())
    }

    /// A lower bound of the time at which an open message becomes visible.
    pub fn earliest(&self) -> Option<TimestampMs> {
        self.has_open().then_some(self.earliest)
    }

    /// When the first delivered message without an owner becomes visible again.
    pub fn first_expiry(&self) -> Option<TimestampMs> {
        let expiring = |open: &&Open| open.is_in_flight() && open.recipient.owner.is_none();
        self.open.values().filter(expiring).map(|open| open.visible).min()
    }

    /// Plans to deliver at most `max` messages to `recipient`. Extends the invisible time of
    /// messages whose owner `is_online`.
    pub fn plan(
        &mut self,
        now: TimestampMs,
        max: usize,
        asker: PlanRequest<'_>,
        is_online: &dyn Fn(&ClientId) -> bool,
    ) -> Plan {
        let PlanRequest { recipient, selection, place } = asker;
        let capacity = MAX_OPEN.saturating_sub(self.open.len());
        let mut plan = Plan { next: self.next, capacity, moves: self.moves, ..Plan::default() };
        // No open message is visible yet. The other selections still scan them for their keys.
        if selection == Selection::Any && now < self.earliest {
            plan.next_visible = self.earliest();
            return plan;
        }

        // Invisible messages first: with `InOrder`, they block the visible messages with their keys.
        self.earliest = TimestampMs(i64::MAX);
        let is_wanted =
            |open: &Open| !matches!(selection, Selection::OnlyKey(key) if key != open.order_key);
        for open in self.open.values_mut() {
            open.renew(now, recipient, is_online);
            self.earliest = self.earliest.min(open.visible);
            if open.visible > now && is_wanted(open) {
                plan.leave(open, selection);
            }
        }
        self.from_before_reset.retain(|_, open| {
            open.renew(now, recipient, is_online);
            open.visible > now && open.recipient.owner.as_ref().is_some_and(is_online)
        });
        for open in self.from_before_reset.values() {
            plan.leave(open, selection);
        }

        for (offset, open) in &self.open {
            if open.visible > now || !is_wanted(open) || plan.blocked.contains(&open.order_key) {
                continue;
            }
            if open.is_for_others(place) {
                plan.block(open, selection);
            } else if plan.again.len() < max {
                plan.again.push(*offset);
            } else {
                plan.leave(open, selection);
            }
        }
        plan
    }

    /// Makes the messages visible that were sent in a lost response to the request `attempt`. Their
    /// owner does not know of them, and would otherwise keep them for hours.
    pub fn take_back(&mut self, attempt: &str, now: TimestampMs) {
        for open in self.open.values_mut().chain(self.from_before_reset.values_mut()) {
            if open.recipient.attempt.as_deref() == Some(attempt) {
                open.take_back(now);
                self.earliest = self.earliest.min(now);
            }
        }
    }

    /// Whether `plan` can still be carried out at `now`.
    pub fn allows(&self, plan: &Plan, now: TimestampMs) -> bool {
        let is_visible = |offset| self.open.get(offset).is_some_and(|open| open.visible <= now);
        (self.moves, self.next) == (plan.moves, plan.next) && plan.again.iter().all(is_visible)
    }

    /// Moves past the new messages before `next`. Call it before they are delivered or postponed.
    pub fn read_to(&mut self, next: QueueOffset) {
        debug_assert!(next >= self.next);
        self.next = next;
    }

    /// Records that `recipient` receives a message at `now`. `message` is its offset and its order
    /// key.
    pub fn deliver(
        &mut self,
        message: (QueueOffset, i32),
        now: TimestampMs,
        invisible_ms: i64,
        recipient: Recipient,
    ) {
        let (offset, order_key) = message;
        let visible = TimestampMs(now.0.saturating_add(invisible_ms));
        let deliveries = self.deliveries(offset).saturating_add(1);
        self.set(
            offset,
            Open { popped: now, visible, deliveries, order_key, recipient, ..Open::default() },
        );
    }

    /// Records that the messages at the sorted `offsets` were just delivered together, in order.
    /// Later open messages of the same message groups get a delivery count of 0 again, as with
    /// Apache.
    pub fn keep_order(&mut self, offsets: &[QueueOffset]) {
        let mut keys = HashSet::new();
        let mut left = Vec::new();
        for (offset, open) in &mut self.open {
            if offsets.binary_search(offset).is_ok() {
                open.order = Order::Kept;
                keys.insert(open.order_key);
            } else if open.deliveries > 0 && keys.contains(&open.order_key) {
                left.push((*offset, open.order_key));
            }
        }
        for (offset, key) in left {
            self.postpone(offset, key);
        }
    }

    /// Whether the open message at `offset` is only repeated because of an earlier one.
    pub fn is_acknowledged(&self, offset: QueueOffset) -> bool {
        self.open.get(&offset).is_some_and(|open| open.order == Order::Acknowledged)
    }

    /// Restores [`Cursor::is_acknowledged`] for these open messages of a loaded cursor.
    pub(crate) fn mark_acknowledged(&mut self, offsets: &[QueueOffset]) {
        for offset in offsets {
            self.open.entry(*offset).and_modify(|open| open.order = Order::Acknowledged);
        }
    }

    /// Keeps the new message at `offset` open without delivering it.
    pub fn postpone(&mut self, offset: QueueOffset, order_key: i32) {
        self.set(offset, Open { order_key, ..Open::default() });
    }

    /// Opens the message at `offset`, which was delivered `deliveries` times without this cursor.
    pub fn reopen(&mut self, offset: QueueOffset, deliveries: i32) {
        self.set(offset, Open { deliveries, ..Open::default() });
    }

    /// Keeps the new or open message at `offset` for the members with the filters of `takers`.
    pub fn leave_for(&mut self, offset: QueueOffset, order_key: i32, takers: Takers) {
        let takers = Some(Box::new(takers));
        match self.open.get_mut(&offset) {
            Some(open) => open.takers = takers,
            None => self.set(offset, Open { order_key, takers, ..Open::default() }),
        }
    }

    /// Lets every member read the open messages before `end` again, whomever they were left for.
    pub fn forget_takers_before(&mut self, end: QueueOffset) {
        for (_, open) in self.open.range_mut(..end) {
            open.takers = None;
        }
    }

    fn set(&mut self, offset: QueueOffset, open: Open) {
        debug_assert!(offset < self.next);
        self.earliest = self.earliest.min(open.visible);
        self.open.insert(offset, open);
        if self.saved.is_some() {
            self.unsaved.insert(offset);
        }
    }

    /// Number of deliveries of an open message.
    pub fn deliveries(&self, offset: QueueOffset) -> i32 {
        self.open.get(&offset).map_or(0, |open| open.deliveries)
    }

    /// Finishes an open message.
    pub fn close(&mut self, offset: QueueOffset) {
        self.open.remove(&offset);
        // A message that was opened after the last save needs no entry in the next one.
        match self.saved {
            Some(saved) if offset < saved => self.unsaved.insert(offset),
            _ => self.unsaved.remove(&offset),
        };
    }

    /// Finishes an open message if its last delivery is still that of the time `popped`.
    pub fn close_unless_taken(&mut self, offset: QueueOffset, popped: TimestampMs) {
        if self.open.get(&offset).is_some_and(|open| open.popped == popped) {
            self.close(offset);
        }
    }

    /// The open message of `delivery`. `None` if the message is acknowledged already.
    fn find(&self, delivery: Delivery, now: TimestampMs) -> Result<Option<&Open>, Stale> {
        let Delivery { offset, popped, expires } = delivery;
        let Some(open) = self.open.get(&offset).filter(|open| open.order != Order::Acknowledged)
        else {
            return if offset < self.next && now < expires { Ok(None) } else { Err(Stale) };
        };
        let is_held = open.recipient.owner.is_some() || now < open.visible;
        if open.popped == popped && is_held { Ok(Some(open)) } else { Err(Stale) }
    }

    /// Records that the owner no longer works on `delivery`. Returns whether it is from before a reset.
    fn end_from_before_reset(&mut self, delivery: Delivery) -> bool {
        let held = self.from_before_reset.get(&delivery.offset);
        if held.is_none_or(|open| open.popped != delivery.popped) {
            return false;
        }
        self.from_before_reset.remove(&delivery.offset);
        true
    }

    /// Acknowledges the message of `delivery`.
    pub fn acknowledge(&mut self, delivery: Delivery, now: TimestampMs) -> Result<(), Stale> {
        if self.end_from_before_reset(delivery) {
            return Ok(());
        }
        let Some(open) = self.find(delivery, now)? else { return Ok(()) };
        if open.order == Order::Free {
            self.close(delivery.offset);
            return Ok(());
        }

        // A message that was delivered in order stays open until all earlier messages with its key
        // are acknowledged.
        let order_key = open.order_key;
        let deliveries = open.deliveries;
        let popped = open.popped;
        let recipient = Recipient { owner: None, attempt: open.recipient.attempt.clone() };
        self.set(
            delivery.offset,
            Open {
                order_key,
                deliveries,
                popped,
                recipient,
                order: Order::Acknowledged,
                ..Open::default()
            },
        );

        let of_key = self
            .open
            .iter()
            .filter(|(_, open)| open.order_key == order_key && open.order != Order::Free);
        let done: Vec<_> = of_key
            .map_while(|(offset, open)| (open.order == Order::Acknowledged).then_some(*offset))
            .collect();
        for offset in done {
            self.close(offset);
        }
        Ok(())
    }

    /// Makes a delivered message visible `invisible_ms` after `now`. A negative time makes it
    /// visible at once, and the delivery does not count.
    pub fn change(
        &mut self,
        delivery: Delivery,
        now: TimestampMs,
        invisible_ms: i64,
    ) -> Result<(), Stale> {
        if self.end_from_before_reset(delivery) {
            return Err(Stale);
        }
        let open = self.find(delivery, now)?.ok_or(Stale)?;
        let changed = Open {
            popped: now,
            visible: TimestampMs(now.0.saturating_add(invisible_ms.max(0))),
            deliveries: (open.deliveries - i32::from(invisible_ms < 0)).max(0),
            order_key: open.order_key,
            order: open.order,
            ..Open::default()
        };
        self.set(delivery.offset, changed);
        Ok(())
    }

    /// Like [`Cursor::change`] for a time that is not negative, but the delivery does not count.
    pub fn suspend(
        &mut self,
        delivery: Delivery,
        now: TimestampMs,
        invisible_ms: i64,
    ) -> Result<(), Stale> {
        let counts = self.find(delivery, now)?.is_some_and(|open| !open.is_suspended);
        self.change(delivery, now, invisible_ms)?;
        if let Some(open) = self.open.get_mut(&delivery.offset) {
            open.deliveries = (open.deliveries - i32::from(counts)).max(0);
            open.is_suspended = true;
        }
        Ok(())
    }

    /// Makes the invisible messages visible `ms` earlier, and passes their new times to `advanced`. A message with an
    /// owner does not wait for a time.
    pub fn advance(&mut self, now: TimestampMs, ms: i64, advanced: &mut dyn FnMut(TimestampMs)) {
        let waiting = self
            .open
            .iter()
            .filter(|(_, open)| open.visible > now && open.recipient.owner.is_none());
        for (offset, open) in Vec::from_iter(waiting.map(|(offset, open)| (*offset, open.clone())))
        {
            let visible = TimestampMs(open.visible.0.saturating_sub(ms));
            self.set(offset, Open { visible, ..open });
            advanced(visible);
        }
    }

    /// Continues at `next`, and forgets all open and acknowledged messages.
    ///
    /// A push consumer works on two batches with the same key at the same time, so the messages that
    /// it has in order keep their keys blocked. Those before `next` do not: an operator skips a
    /// message to get past a listener that hangs.
    pub fn reset(&mut self, next: QueueOffset) {
        let mut from_before_reset = self.from_before_reset.split_off(&next);
        for (offset, open) in self.open.split_off(&next) {
            if open.order == Order::Kept && open.recipient.owner.is_some() {
                from_before_reset.insert(offset, open);
            }
        }
        *self = Self { moves: self.moves + 1, from_before_reset, ..Self::at(next) };
    }

    /// Follows an offset that a consumer which pulls has committed.
    pub fn follow(&mut self, committed: QueueOffset) {
        if committed < self.floor() {
            return self.reset(committed);
        }
        while let Some((&first, _)) = self.open.first_key_value().filter(|(at, _)| **at < committed)
        {
            self.close(first);
        }
        self.next = self.next.max(committed);
        self.moves += 1;
    }

    /// Returns the changes since the last call, in parts. After any number of the parts, a
    /// loaded cursor repeats messages at worst.
    pub fn take_changes(&mut self) -> Vec<CursorChange> {
        let saved = self.saved.replace(self.next);
        let unsaved = std::mem::take(&mut self.unsaved);
        if saved == Some(self.next) && unsaved.is_empty() {
            return Vec::new();
        }

        let mut open = Vec::new();
        let mut closed = Vec::new();
        if saved.is_none() {
            open.extend(self.open.iter().map(|(offset, open)| (*offset, open.to_save())));
        }
        for offset in unsaved {
            match self.open.get(&offset) {
                Some(entry) => open.push((offset, entry.to_save())),
                None => closed.push(offset),
            }
        }

        let mut parts = Vec::new();
        let mut rest = &open[..];
        while parts.is_empty() || !rest.is_empty() {
            let (part, later) = rest.split_at(rest.len().min(OPEN_IN_CHANGE));
            // A part must not move `next` past an open message that only a later part lists.
            let next = later.first().map_or(self.next, |(offset, _)| *offset);
            let next = saved.map_or(next, |saved| next.max(saved));
            let is_whole = saved.is_none() && parts.is_empty();
            parts.push(CursorChange { is_whole, next, open: part.to_vec(), closed: Vec::new() });
            rest = later;
        }

        // A closed message is only an offset, so a part can list more of them than of open
        // messages.
        let closing = closed.chunks(16 * OPEN_IN_CHANGE).map(<[_]>::to_vec);
        parts.extend(closing.map(|closed| CursorChange {
            next: self.next,
            closed,
            ..CursorChange::default()
        }));
        parts
    }

    /// Whether a saved change may list the message at `offset` as open.
    pub fn may_be_saved(&self, offset: QueueOffset) -> bool {
        self.saved.is_none() || self.unsaved.contains(&offset)
    }

    /// Makes the next [`Cursor::take_changes`] return the whole cursor.
    pub fn forget_saved(&mut self) {
        self.saved = None;
        self.unsaved.clear();
    }

    /// Applies a saved change. `now` is the time of loading.
    pub fn apply(&mut self, change: CursorChange, now: TimestampMs) {
        self.next = self.next.max(change.next);
        for (offset, mut open) in change.open.into_iter().filter(|(at, _)| *at < change.next) {
            // The clock was set back, or the clock of the previous master was ahead.
            open.moved_ms = open.popped.since(now).max(0);
            open.visible = TimestampMs(open.visible.0.saturating_sub(open.moved_ms));
            if open.recipient.owner.is_some() {
                // The owner needs time to connect again.
                open.visible = TimestampMs(now.0 + RENEWAL_MS);
            }
            self.set(offset, open);
        }
        for offset in change.closed {
            self.close(offset);
        }
    }
}

impl Open {
    pub fn is_in_order(&self) -> bool {
        self.order != Order::Free
    }

    /// Whether the message is known to wait for members with another filter than that at `place`.
    fn is_for_others(&self, place: Option<FilterPlace>) -> bool {
        let (Some(takers), Some(place)) = (&self.takers, place) else { return false };
        takers.roster == place.roster
            && place.filter.is_none_or(|filter| !takers.filters.contains(&filter))
    }

    fn is_in_flight(&self) -> bool {
        self.deliveries > 0 && self.order != Order::Acknowledged
    }

    /// A copy with both times on the clock of the delivery.
    fn to_save(&self) -> Self {
        let visible = TimestampMs(self.visible.0.saturating_add(self.moved_ms));
        Self { visible, moved_ms: 0, ..self.clone() }
    }

    /// The response was lost, so the delivery does not count.
    fn take_back(&mut self, now: TimestampMs) {
        self.visible = now;
        self.deliveries = (self.deliveries - 1).max(0);
        self.recipient = Recipient::default();
    }

    /// Adjusts the time at which the message is visible before `recipient` looks for messages.
    fn renew(
        &mut self,
        now: TimestampMs,
        recipient: &Recipient,
        is_online: &dyn Fn(&ClientId) -> bool,
    ) {
        let Recipient { owner, attempt } = &self.recipient;
        if attempt.is_some() && *attempt == recipient.attempt {
            self.take_back(now);
        } else if self.visible <= now
            && now.since(self.popped) < LONGEST_RENEWAL_MS
            && owner.as_ref().is_some_and(is_online)
        {
            self.visible = TimestampMs(now.0 + RENEWAL_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Cursor, Delivery, FilterPlace, LONGEST_RENEWAL_MS, PlanRequest, Recipient, Selection,
        Stale, Takers,
    };
    use rmq_protocol::names::{ClientId, QueueOffset};
    use rmq_util::clock::TimestampMs;

    const fn at(time: i64) -> TimestampMs {
        TimestampMs(time)
    }

    /// The delivery of message `offset` at time `popped`, for 10 ms.
    fn delivery(offset: i64, popped: i64) -> Delivery {
        Delivery::new(QueueOffset(offset), at(popped), 10)
    }

    fn read_one(cursor: &mut Cursor) -> QueueOffset {
        let offset = cursor.next();
        cursor.read_to(offset.plus(1));
        offset
    }

    /// Delivers new messages with these keys to `recipient`, at time 0 for 10 ms.
    fn deliver(cursor: &mut Cursor, keys: &[i32], recipient: &Recipient) {
        for key in keys {
            let offset = read_one(cursor);
            cursor.deliver((offset, *key), at(0), 10, recipient.clone());
        }
    }

    fn delivered(keys: &[i32]) -> Cursor {
        let mut cursor = Cursor::default();
        deliver(&mut cursor, keys, &Recipient::default());
        cursor
    }

    fn asker(recipient: &Recipient, selection: Selection) -> PlanRequest<'_> {
        PlanRequest { recipient, selection, place: None }
    }

    fn offsets(cursor: &mut Cursor, now: i64, selection: Selection) -> Vec<i64> {
        let plan = cursor.plan(at(now), 999, asker(&Recipient::default(), selection), &|_| true);
        plan.again.into_iter().map(|offset| offset.0).collect()
    }

    #[test]
    fn restarts_after_the_clock_was_set_back_keep_the_invisible_time() {
        let mut cursor = delivered(&[0]);
        for _ in 0..3 {
            cursor.forget_saved();
            let changes = std::mem::take(&mut cursor).take_changes();
            changes.into_iter().for_each(|change| cursor.apply(change, at(-4)));
            assert!(offsets(&mut cursor, 5, Selection::Any).is_empty());
            assert_eq!(offsets(&mut cursor, 6, Selection::Any), [0]);
        }
    }

    #[test]
    fn unacknowledged_messages_become_visible_again_and_hold_the_floor() {
        let mut cursor = delivered(&[0, 0, 0]);
        assert_eq!(cursor.acknowledge(delivery(1, 0), at(9)), Ok(()));
        assert!(offsets(&mut cursor, 9, Selection::Any).is_empty());
        assert_eq!(offsets(&mut cursor, 10, Selection::Any), [0, 2]);
        cursor.deliver((QueueOffset(0), 0), at(10), 10, Recipient::default());
        assert_eq!((cursor.deliveries(QueueOffset(0)), cursor.floor()), (2, QueueOffset(0)));
        assert_eq!(offsets(&mut cursor, 12, Selection::Any), [2]);
        assert_eq!(cursor.acknowledge(delivery(0, 10), at(13)), Ok(()));
        assert_eq!((cursor.floor(), cursor.in_flight()), (QueueOffset(2), 1));
    }

    #[test]
    fn a_handle_is_valid_for_its_delivery_only() {
        let mut cursor = delivered(&[0]);
        assert_eq!(cursor.acknowledge(delivery(0, 0), at(10)), Err(Stale));
        assert_eq!(cursor.change(delivery(0, 0), at(5), 20), Ok(()));
        assert_eq!(cursor.acknowledge(delivery(0, 0), at(6)), Err(Stale));
        assert_eq!(cursor.acknowledge(delivery(0, 5), at(24)), Ok(()));
        assert!(!cursor.has_open());
        // A repeated acknowledgement is no error until the handle expires.
        assert_eq!(cursor.acknowledge(delivery(0, 5), at(14)), Ok(()));
        assert_eq!(cursor.acknowledge(delivery(0, 5), at(15)), Err(Stale));
    }

    #[test]
    fn a_reset_ends_handles_and_plans() {
        let mut cursor = delivered(&[0, 0]);
        let plan = cursor.plan(at(1), 9, asker(&Recipient::default(), Selection::Any), &|_| false);
        assert!(cursor.allows(&plan, at(1)));
        cursor.reset(QueueOffset(0));
        assert_eq!(cursor.acknowledge(delivery(0, 0), at(2)), Err(Stale));
        cursor.read_to(QueueOffset(2));
        assert!(!cursor.allows(&plan, at(2)));
    }

    #[test]
    fn after_a_reset_a_key_waits_for_the_owner_that_still_works_on_it() {
        let owner = Recipient { owner: Some(ClientId::from("member")), attempt: None };
        let mut cursor = Cursor::default();
        deliver(&mut cursor, &[7, 8, 9, 9], &owner);
        cursor.keep_order(&[0, 1, 2, 3].map(QueueOffset));
        let blocked = |cursor: &mut Cursor, is_online: bool| {
            let plan = cursor.plan(at(50), 9, asker(&owner, Selection::InOrder), &|_| is_online);
            let mut keys = Vec::from_iter(plan.blocked);
            keys.sort_unstable();
            keys
        };

        // The message with the key 7 is skipped.
        cursor.reset(QueueOffset(1));
        cursor.reset(QueueOffset(1));
        assert_eq!(blocked(&mut cursor, true), [8, 9]);
        assert_eq!(cursor.acknowledge(delivery(2, 0), at(50)), Ok(()));
        assert_eq!(blocked(&mut cursor, true), [8, 9]);
        assert_eq!(cursor.acknowledge(delivery(3, 0), at(50)), Ok(()));
        assert_eq!((blocked(&mut cursor, true), cursor.floor()), (vec![8], QueueOffset(1)));
        assert!(blocked(&mut cursor, false).is_empty());
    }

    #[test]
    fn a_commit_of_a_pulling_consumer_finishes_only_earlier_messages() {
        let mut cursor = delivered(&[0, 0, 0]);
        cursor.follow(QueueOffset(2));
        assert_eq!(offsets(&mut cursor, 10, Selection::Any), [2]);
        cursor.follow(QueueOffset(1));
        assert_eq!((cursor.next(), cursor.has_open()), (QueueOffset(1), false));
    }

    #[test]
    fn an_earlier_message_of_the_message_group_blocks_later_ones() {
        let mut cursor = delivered(&[7, 8]);
        for key in [7, 8, 9] {
            let offset = read_one(&mut cursor);
            cursor.postpone(offset, key);
        }
        assert_eq!(offsets(&mut cursor, 5, Selection::InOrder), [4]);
        cursor.acknowledge(delivery(1, 0), at(6)).unwrap();
        assert_eq!(offsets(&mut cursor, 6, Selection::InOrder), [3, 4]);
        assert_eq!(offsets(&mut cursor, 10, Selection::InOrder), [0, 2, 3, 4]);
        assert_eq!(offsets(&mut cursor, 10, Selection::OnlyKey(7)), [0, 2]);
    }

    #[test]
    fn a_message_for_another_filter_blocks_only_the_later_ones_of_its_message_group() {
        let mut cursor = Cursor::default();
        for (key, filter) in [(7, 0), (7, 1), (7, 0), (8, 0)] {
            let offset = read_one(&mut cursor);
            cursor.leave_for(offset, key, Takers { roster: 1, filters: vec![filter] });
        }
        let mut planned = |selection, roster, filter| {
            let place = Some(FilterPlace { roster, filter: Some(filter) });
            let asker = PlanRequest { recipient: &Recipient::default(), selection, place };
            Vec::from_iter(cursor.plan(at(0), 9, asker, &|_| true).again.iter().map(|at| at.0))
        };
        assert_eq!(planned(Selection::Any, 1, 0), [0, 2, 3]);
        assert_eq!(planned(Selection::InOrder, 1, 0), [0, 3]);
        assert!(planned(Selection::InOrder, 1, 1).is_empty());
        assert_eq!(planned(Selection::InOrder, 2, 1), [0, 1, 2, 3], "the filters have changed");
    }

    #[test]
    fn messages_of_an_online_consumer_stay_invisible_for_three_hours() {
        let mut cursor = Cursor::default();
        deliver(
            &mut cursor,
            &[0, 0],
            &Recipient { owner: Some(ClientId::from("c")), attempt: None },
        );
        assert!(offsets(&mut cursor, 10, Selection::Any).is_empty());
        assert_eq!(cursor.acknowledge(delivery(0, 0), at(99_999)), Ok(()));
        assert_eq!(offsets(&mut cursor, LONGEST_RENEWAL_MS, Selection::Any), [1]);
    }

    #[test]
    fn a_repeated_attempt_receives_the_same_messages() {
        let mut cursor = Cursor::default();
        let first = Recipient { owner: None, attempt: Some("a".into()) };
        deliver(&mut cursor, &[7], &first);
        let offset = read_one(&mut cursor);
        cursor.postpone(offset, 7);
        assert!(offsets(&mut cursor, 5, Selection::InOrder).is_empty());
        let plan = cursor.plan(at(5), 9, asker(&first, Selection::InOrder), &|_| false);
        assert_eq!(plan.again, [QueueOffset(0), QueueOffset(1)]);
    }

    #[test]
    fn a_message_given_back_counts_no_delivery() {
        let mut cursor = delivered(&[0]);
        cursor.change(delivery(0, 0), at(1), -1).unwrap();
        assert_eq!(offsets(&mut cursor, 1, Selection::Any), [0]);
        assert_eq!(cursor.deliveries(QueueOffset(0)), 0);
    }

    #[test]
    fn every_prefix_of_the_saved_changes_keeps_all_open_messages() {
        let mut cursor = Cursor::default();
        let mut loaded = Cursor::default();
        for round in 0..3 {
            deliver(&mut cursor, &[0; 200], &Recipient::default());
            for offset in (round..cursor.next().0).step_by(7) {
                cursor.acknowledge(delivery(offset, 0), at(1)).unwrap();
            }
            for change in cursor.take_changes() {
                loaded.apply(change, at(1));
                let is_kept = |at: &QueueOffset| *at >= loaded.next || loaded.open.contains_key(at);
                assert!(cursor.open.keys().all(is_kept));
            }
            assert_eq!((loaded.next, &loaded.open), (cursor.next, &cursor.open));
            assert_eq!(cursor.take_changes(), []);
        }
        cursor.acknowledge(delivery(3, 0), at(1)).unwrap();
        assert!(cursor.take_changes().iter().all(|change| change.open.is_empty()));
    }
}
