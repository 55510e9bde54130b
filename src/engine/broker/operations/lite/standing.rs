//! Reports the progress of a lite group in the queues of its parent, for the ledger and for
//! operators.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::Broker;
use crate::state::catalog::losses::GroupQueue;
use crate::state::lite::backlog::Doomed;
use rmq_protocol::bodies::snapshots::LossCause;
use rmq_protocol::light;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::QueueOffset;

/// Longest time from the entry of messages in the ledger to their deletion.
const DELETION: Duration = Duration::from_secs(5);

/// The progress of a lite group in one queue.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// The first message that the group has not scanned.
    next: QueueOffset,
    /// Number of earlier messages that the group has not finished.
    unfinished: i64,
}

impl Standing {
    /// `None` unless the group has a backlog in this topic, and its committed offset is that of the backlog.
    pub fn of(broker: &Broker, place: GroupQueue<'_>) -> Option<Self> {
        Self::with_doomed(broker, place, None)
    }

    /// Like [`Standing::of`], for a caller that enters the messages before `end` into the ledger. Of deleted
    /// messages, it counts those that the group has not scanned; the names count the others when they skip them.
    pub fn before_loss(
        broker: &Broker,
        place: GroupQueue<'_>,
        cause: LossCause,
        end: QueueOffset,
    ) -> Option<Self> {
        let doomed = is_deletion(cause).then(|| Doomed { end, until: Instant::now() + DELETION });
        Self::with_doomed(broker, place, doomed)
    }

    fn with_doomed(
        broker: &Broker,
        (group, topic, queue): GroupQueue<'_>,
        doomed: Option<Doomed>,
    ) -> Option<Self> {
        if !broker.store.light().is_kept() {
            return None;
        }

        let reading = broker.lite.get(topic, group)?;
        let mut backlog = reading.backlog();
        let progress = *backlog.queues.get(&queue)?;
        if let Some(doomed) = doomed.filter(|doomed| doomed.end > progress.next) {
            backlog.doomed.insert(queue, doomed);
        }

        let is_current = broker.offsets.get(group, topic, queue) == Some(progress.committed);
        is_current.then(|| Self { next: progress.next, unfinished: backlog.unfinished_in(queue) })
    }

    /// The number of unfinished messages at `offsets`. It is an upper bound unless they include all.
    pub fn unfinished_in(self, offsets: Range<QueueOffset>) -> i64 {
        let scanned = offsets.end.min(self.next).since(offsets.start).max(0);
        self.unseen_in(&offsets) + scanned.min(self.unfinished)
    }

    fn unseen_in(self, offsets: &Range<QueueOffset>) -> i64 {
        offsets.end.since(offsets.start.max(self.next)).max(0)
    }

    /// The part of `offsets` that an entry in the ledger covers. If it covered the messages that the
    /// names count later, a master without the state records would take them as counted.
    pub fn covered(self, offsets: Range<QueueOffset>, cause: LossCause) -> Range<QueueOffset> {
        if !is_deletion(cause) {
            return offsets;
        }
        self.next.max(offsets.start).min(offsets.end)..offsets.end
    }

    /// The number of messages to enter into the ledger when the group loses those at `offsets`.
    pub fn lost_in(self, offsets: Range<QueueOffset>, cause: LossCause) -> i64 {
        match cause {
            // A lite group reads all queues.
            LossCause::Stranded => 0,
            // The backlog ends, and cannot count later.
            LossCause::Skipped | LossCause::Deleted => self.unfinished_in(offsets),
            // Each name counts its own messages when it passes them.
            _ => self.unseen_in(&offsets),
        }
    }
}

/// Whether the oldest messages of a queue are deleted, while the backlog stays.
fn is_deletion(cause: LossCause) -> bool {
    matches!(cause, LossCause::Expired | LossCause::Purged)
}

/// Whether a lite group has finished a message of its parent. `None` for other groups, and if the message
/// cannot be read. Blocks.
pub fn has_finished(
    broker: &Broker,
    place @ (group, topic, queue): GroupQueue<'_>,
    offset: QueueOffset,
) -> Option<bool> {
    if offset >= Standing::of(broker, place)?.next {
        return Some(false);
    }
    let unit = broker.store.units(topic, queue, offset, 1).ok()?.pop()?;
    let bytes = broker.store.record_of(&unit).ok()??;
    let digest = light::lite_place(&Record::decode(&bytes).ok()?)?.name.digest;
    let name = broker.lite.get(topic, group)?.backlog().name(digest);
    Some(name.is_none_or(|name| unit.physical_offset < name.from))
}
