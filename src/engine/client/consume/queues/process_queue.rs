//! Tracks one assigned queue: the messages that were pulled but are not consumed yet, and the
//! offset to commit.
//!
//! This state is kept in memory only. If it is lost, the messages are delivered again. Invariants:
//! the offset to commit is the lowest offset that is not consumed yet, or one past the last pulled
//! message if all messages are consumed; the offset to commit never moves backwards; each message
//! is held at most once; after the queue is dropped, the offset to commit does not change any more.
//! With orderly consumption, at most one message is being consumed at a time, and the lock is only
//! released while no message is being consumed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::Instant;

use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;

/// The queue is assigned to this member.
const ACTIVE: u8 = 0;
/// The queue is being released: only messages that are being consumed may still be committed.
const CLOSING: u8 = 1;
/// The queue belongs to another member.
const DROPPED: u8 = 2;

/// Limits for messages that are pulled but not consumed yet (`config.md` 6.7). Above any of them,
/// pulls of the queue pause.
#[derive(Clone, Copy, Debug)]
pub struct FlowLimits {
    /// Number of messages per queue (`pullThresholdForQueue`).
    pub messages: usize,
    /// Bytes of message bodies per queue (`pullThresholdSizeForQueue`, which is in MiB).
    pub bytes: usize,
    /// Distance between the first and the last offset (`consumeConcurrentlyMaxSpan`).
    pub span: i64,
}

impl Default for FlowLimits {
    fn default() -> Self {
        Self { messages: 1000, bytes: 100 * 1024 * 1024, span: 2000 }
    }
}

#[derive(Default)]
struct HeldMessages {
    /// Body length by offset.
    messages: BTreeMap<QueueOffset, usize>,
    bytes: usize,
    /// One past the highest offset pulled so far.
    end: Option<QueueOffset>,
    /// All messages before this offset are consumed or did not match the filter. `None` if there
    /// are no such messages yet.
    consumed: Option<QueueOffset>,
}

impl HeldMessages {
    fn advance(&mut self, to: Option<QueueOffset>) {
        self.consumed = self.consumed.max(to);
    }
}

/// Summary of the messages held for a queue.
pub struct HeldSummary {
    pub count: usize,
    /// Total length of the message bodies.
    pub bytes: usize,
    pub first: Option<QueueOffset>,
    pub last: Option<QueueOffset>,
}

/// The state of one assigned queue.
pub struct ProcessQueue {
    /// The queue.
    pub queue: MessageQueue,
    held: Mutex<HeldMessages>,
    state: AtomicU8,
    changed: Notify,
    /// Offset of the first message of the queue and one past the last message, from the last pull.
    ends: Mutex<(QueueOffset, QueueOffset)>,
    /// When the last pull ended, in ms; 0 if there was none.
    last_pull: AtomicI64,
    /// When a message was last consumed, in ms; 0 if there was none.
    last_consumption: AtomicI64,
    /// When the broker last confirmed that this member holds the lock.
    locked_at: Mutex<Instant>,
    /// Locked while a message is being consumed in order.
    consuming: Arc<tokio::sync::Mutex<()>>,
}

impl ProcessQueue {
    /// Creates the state for `queue`, without messages.
    pub fn new(queue: MessageQueue) -> Self {
        Self {
            queue,
            held: Mutex::default(),
            state: AtomicU8::new(ACTIVE),
            changed: Notify::new(),
            ends: Mutex::default(),
            last_pull: AtomicI64::new(0),
            last_consumption: AtomicI64::new(0),
            locked_at: Mutex::new(Instant::now()),
            consuming: Arc::default(),
        }
    }

    /// Creates the state for `queue`, of which all messages before `offset` are consumed.
    pub fn at(queue: MessageQueue, offset: QueueOffset) -> Self {
        let process = Self::new(queue);
        process.held.lock().consumed = Some(offset);
        process
    }

    /// Stores the minimum and maximum offset of the queue from a pull response.
    pub fn set_ends(&self, min: QueueOffset, max: QueueOffset) {
        *self.ends.lock() = (min, max);
        self.last_pull.store(TimestampMs::now().0, Ordering::Relaxed);
    }

    /// When the last pull ended; 0 if there was none.
    pub fn last_pull(&self) -> TimestampMs {
        TimestampMs(self.last_pull.load(Ordering::Relaxed))
    }

    /// When a message was last consumed; 0 if there was none.
    pub fn last_consumption(&self) -> TimestampMs {
        TimestampMs(self.last_consumption.load(Ordering::Relaxed))
    }

    /// Returns the minimum and maximum offset of the queue, from the last pull.
    pub fn ends(&self) -> (QueueOffset, QueueOffset) {
        *self.ends.lock()
    }

    /// Adds a message. Returns false if a message with this offset is already held.
    pub fn put(&self, offset: QueueOffset, body_len: usize) -> bool {
        let mut held = self.held.lock();
        if held.messages.contains_key(&offset) {
            return false;
        }
        held.messages.insert(offset, body_len);
        held.bytes += body_len;
        let end = offset.plus(1);
        held.end = Some(held.end.map_or(end, |old| old.max(end)));
        true
    }

    /// Removes a consumed message. Does nothing if the message is not held.
    pub fn remove(&self, offset: QueueOffset) {
        let mut held = self.held.lock();
        let Some(body_len) = held.messages.remove(&offset) else { return };
        held.bytes -= body_len;
        self.last_consumption.store(TimestampMs::now().0, Ordering::Relaxed);

        if self.may_commit() {
            let done = held.messages.keys().next().copied().or(held.end);
            held.advance(done);
        }
        drop(held);
        self.changed.notify_waiters();
    }

    /// Records that all messages before `next` were pulled. Those that were not added with
    /// [`ProcessQueue::put`] did not match the filter.
    pub fn advance(&self, next: QueueOffset) {
        let mut held = self.held.lock();
        held.end = held.end.max(Some(next));
        if held.messages.is_empty() && self.may_commit() {
            let end = held.end;
            held.advance(end);
        }
    }

    /// Returns the offset to commit: all messages before it are consumed. Returns `None` if this
    /// member has not consumed any message yet.
    pub fn consumed(&self) -> Option<QueueOffset> {
        self.held.lock().consumed
    }

    /// Returns a summary of the held messages.
    pub fn held(&self) -> HeldSummary {
        let held = self.held.lock();
        HeldSummary {
            count: held.messages.len(),
            bytes: held.bytes,
            first: held.messages.keys().next().copied(),
            last: held.messages.keys().next_back().copied(),
        }
    }

    /// Whether pulls must pause because a limit is exceeded.
    pub fn is_full(&self, limits: &FlowLimits) -> bool {
        let held = self.held.lock();
        let span = match (held.messages.first_key_value(), held.messages.last_key_value()) {
            (Some((first, _)), Some((last, _))) => last.since(*first),
            _ => 0,
        };
        held.messages.len() > limits.messages || held.bytes > limits.bytes || span > limits.span
    }

    /// Waits until pulls may continue or the queue is released.
    pub async fn until_below_limits(&self, limits: &FlowLimits) {
        self.until(|| self.is_dropped() || !self.is_full(limits)).await;
    }

    /// Waits until all pulled messages are consumed.
    pub async fn until_empty(&self) {
        self.until(|| self.held.lock().messages.is_empty()).await;
    }

    /// Stops the delivery of messages. Those being consumed may still be finished and committed.
    pub fn close(&self) {
        self.state.fetch_max(CLOSING, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Marks the queue as belonging to another member. Nothing is committed any more.
    pub fn drop_queue(&self) {
        self.state.store(DROPPED, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Whether the queue was released or is being released.
    pub fn is_dropped(&self) -> bool {
        self.state.load(Ordering::Acquire) != ACTIVE
    }

    fn may_commit(&self) -> bool {
        self.state.load(Ordering::Acquire) != DROPPED
    }

    /// Records that the broker has just confirmed the lock.
    pub fn renew_lock(&self) {
        *self.locked_at.lock() = Instant::now();
    }

    /// Whether the lock was renewed less than `life` ago.
    pub fn is_locked(&self, life: Duration) -> bool {
        self.locked_at.lock().elapsed() < life
    }

    /// Locks the queue for one message that is being consumed. Returns `None` if another message is
    /// being consumed or the queue is being released.
    pub fn start_consuming(&self) -> Option<OwnedMutexGuard<()>> {
        self.consuming.clone().try_lock_owned().ok()
    }

    /// Waits until no message is being consumed. While the guard exists, none can be started.
    pub async fn until_idle(&self) -> OwnedMutexGuard<()> {
        self.consuming.clone().lock_owned().await
    }

    /// Waits until the queue is released.
    pub async fn until_dropped(&self) {
        self.until(|| self.is_dropped()).await;
    }

    async fn until(&self, is_reached: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if is_reached() {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{FlowLimits, ProcessQueue};
    use rmq_protocol::names::{MessageQueue, QueueOffset};

    fn queue() -> ProcessQueue {
        ProcessQueue::new(MessageQueue::default())
    }

    #[test]
    fn the_lowest_unfinished_offset_is_committed() {
        let queue = queue();
        for offset in [5, 6, 9] {
            assert!(queue.put(QueueOffset(offset), 1));
        }
        assert!(!queue.put(QueueOffset(6), 1), "held already");
        assert_eq!(queue.consumed(), None);
        for (done, expected) in [(6, 5), (5, 9), (5, 9), (9, 10)] {
            queue.remove(QueueOffset(done));
            assert_eq!(queue.consumed(), Some(QueueOffset(expected)), "after {done}");
        }
        assert_eq!(queue.held().count, 0);
    }

    #[test]
    fn an_older_message_does_not_move_the_offset_backwards() {
        let queue = ProcessQueue::at(MessageQueue::default(), QueueOffset(7));
        queue.put(QueueOffset(3), 1);
        queue.remove(QueueOffset(3));
        assert_eq!(queue.consumed(), Some(QueueOffset(7)));
        queue.advance(QueueOffset(9));
        queue.put(QueueOffset(5), 1);
        queue.put(QueueOffset(6), 1);
        queue.remove(QueueOffset(6));
        assert_eq!(queue.consumed(), Some(QueueOffset(9)));
    }

    #[test]
    fn nothing_is_committed_for_a_dropped_queue() {
        let queue = queue();
        queue.put(QueueOffset(0), 1);
        queue.drop_queue();
        queue.remove(QueueOffset(0));
        assert_eq!(queue.consumed(), None);
    }

    #[test]
    fn messages_being_consumed_are_committed_while_the_queue_is_released() {
        let queue = queue();
        queue.put(QueueOffset(0), 1);
        queue.close();
        assert!(queue.is_dropped());
        queue.remove(QueueOffset(0));
        assert_eq!(queue.consumed(), Some(QueueOffset(1)));
        queue.drop_queue();
        queue.close();
        queue.advance(QueueOffset(5));
        assert_eq!(queue.consumed(), Some(QueueOffset(1)), "a dropped queue stays dropped");
    }

    #[test]
    fn each_limit_stops_the_pulling() {
        let limits = FlowLimits { messages: 3, bytes: 100, span: 50 };
        let count = queue();
        let bytes = queue();
        let span = queue();
        for offset in 0..4 {
            assert!(!count.is_full(&limits));
            count.put(QueueOffset(offset), 0);
        }
        assert!(count.is_full(&limits), "4 messages");
        count.remove(QueueOffset(0));
        assert!(!count.is_full(&limits));

        bytes.put(QueueOffset(0), 60);
        assert!(!bytes.is_full(&limits));
        bytes.put(QueueOffset(1), 60);
        assert!(bytes.is_full(&limits), "120 bytes");

        span.put(QueueOffset(0), 0);
        span.put(QueueOffset(51), 0);
        assert!(span.is_full(&limits), "span 51");
        span.remove(QueueOffset(0));
        assert!(!span.is_full(&limits));
    }

    #[tokio::test]
    async fn a_full_queue_wakes_up_when_a_message_is_done() {
        let limits = FlowLimits { messages: 0, ..FlowLimits::default() };
        let queue = Arc::new(queue());
        queue.put(QueueOffset(0), 0);
        let waiter = tokio::spawn({
            let queue = queue.clone();
            async move { queue.until_below_limits(&limits).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        queue.remove(QueueOffset(0));
        waiter.await.expect("the waiter ends");
    }
}
