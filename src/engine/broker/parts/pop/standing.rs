//! What operators learn about a cursor: what it has not finished, what holds it up, and what it has repeated.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::Mutex;

use super::cursor::Cursor;
use rmq_protocol::names::{ClientId, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Repeated deliveries that are remembered for a group in a topic.
const MOST_REPEATS: usize = 512;

impl Cursor {
    /// The number of messages at `offsets` that are open or not read yet.
    pub fn unfinished_in(&self, offsets: Range<QueueOffset>) -> i64 {
        let unread = offsets.end.since(offsets.start.max(self.next())).max(0);
        unread
            + self.open().range(offsets).filter(|(at, _)| !self.is_acknowledged(**at)).count()
                as i64
    }

    /// The lowest offset from which every message is open or unread.
    pub fn unfinished_from(&self) -> QueueOffset {
        let newest_first = self.open().keys().rev().zip(1..);
        let without_gap = newest_first.take_while(|(at, behind)| at.plus(*behind) == self.next());
        without_gap.last().map_or(self.next(), |(at, _)| *at)
    }

    /// The connection for which the oldest open message stays invisible.
    pub fn first_owner(&self) -> Option<ClientId> {
        self.open().first_key_value()?.1.recipient.owner.clone()
    }

    /// Whether messages wait until the oldest open one is acknowledged.
    pub fn holds_back(&self) -> bool {
        let mut all = self.open().values();
        all.next().is_some_and(|first| {
            first.deliveries > 0
                && first.is_in_order()
                && all.any(|later| later.order_key == first.order_key)
        })
    }
}

/// The latest deliveries of messages that were not acknowledged the first time.
#[derive(Default)]
pub struct Repeats(Mutex<VecDeque<(QueueId, QueueOffset, TimestampMs, i32)>>);

impl Repeats {
    pub fn note(
        &self,
        queue: QueueId,
        offset: QueueOffset,
        time: TimestampMs,
        earlier_deliveries: i32,
    ) {
        let mut repeats = self.0.lock();
        if repeats.len() == MOST_REPEATS {
            repeats.pop_front();
        }
        repeats.push_back((queue, offset, time, earlier_deliveries));
    }

    pub fn of(&self, queue: QueueId, offset: QueueOffset) -> Vec<(TimestampMs, i32)> {
        let repeats = self.0.lock();
        let own = repeats.iter().filter(|(id, at, ..)| (*id, *at) == (queue, offset));
        own.map(|(.., time, earlier)| (*time, *earlier)).collect()
    }
}
