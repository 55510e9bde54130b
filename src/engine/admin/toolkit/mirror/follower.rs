//! Copies one queue, as long as it gets messages or up to an end.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::sequencer::Sequencer;
use crate::toolkit::copy::Meter;
use crate::toolkit::copy::alignment::{Alignment, Landmark};
use crate::toolkit::copy::merge::{has_keys, len_before};
use crate::toolkit::copy::origin::LogId;
use crate::toolkit::copy::writer::Writer;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::reading::{Walk, records};
use rmq_protocol::message::properties::{PLACED_BY_TOOL, property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;
use rmq_util::text::INPUT_LOG;

/// Queues that copy at the same time. This limits the memory.
pub(super) const QUEUES_AT_ONCE: u32 = 16;
/// While there is no message, the source holds a pull for this number of pauses. The pause grows
/// with the number of queues, so the rate of idle pulls does not.
const PAUSES_PER_PULL: u32 = 15;

/// What all followers of a mirror share.
pub(super) struct MirrorContext {
    pub(super) source: ClusterHandle,
    pub(super) target: ClusterHandle,
    /// A follower has a permit while it writes, and while it reads a backlog.
    pub(super) permits: Semaphore,
    pub(super) copied: Meter,
    /// When a producer or a consumer was last seen to work in the source.
    pub(super) last_activity: Mutex<Instant>,
    /// The time between two steps of the mirror.
    pub(super) pause: Mutex<Duration>,
}

/// How far a follower is in its queue of the source.
#[derive(Clone, Debug)]
pub(super) struct Position {
    /// All messages before this offset are copied.
    pub(super) next: QueueOffset,
    pub(super) max: QueueOffset,
    /// Store time of the newest message that this follower has read.
    pub(super) stored: Option<TimestampMs>,
    pub(super) alignment: Arc<Mutex<Alignment>>,
}

/// What a follower knows of its two queues. It stays valid if the task is aborted.
pub(super) struct FollowerState {
    pub(super) writer: Writer,
    pub(super) position: Position,
    /// The last message that was read in the source.
    last: Option<Landmark>,
}

pub(super) struct Follower {
    pub(super) shared: Arc<MirrorContext>,
    pub(super) from: MessageQueue,
    pub(super) to: MessageQueue,
    pub(super) log: LogId,
    /// Shared by the followers of a topic.
    pub(super) sequencer: Arc<Sequencer>,
    /// The lowest offset of a group in the source.
    pub(super) slowest: AtomicI64,
    /// `None` until the queues are compared, and after a failure.
    pub(super) state: tokio::sync::Mutex<Option<FollowerState>>,
    /// The position in `state`, for other tasks.
    pub(super) position: Mutex<Option<Position>>,
}

impl Follower {
    /// Copies the messages before `end` that the target lacks.
    pub(super) async fn run(self: Arc<Self>, end: QueueOffset) -> Result<()> {
        let mut state = self.state.lock().await;
        let outcome = match &mut *state {
            Some(state) => self.copy(state, end).await,
            None => self.copy(state.insert(Box::pin(self.open(false)).await?), end).await,
        };
        if outcome.is_err() {
            *state = None;
            self.sequencer.reset(&self.from);
        }
        outcome
    }

    /// Copies chunk by chunk until the position reaches `end`. With `NO_END`, returns only on an
    /// error. Waits for messages most of the time, so the large futures are boxed.
    async fn copy(&self, state: &mut FollowerState, end: QueueOffset) -> Result<()> {
        let MirrorContext { source, permits, pause, .. } = &*self.shared;
        // Whether the last chunk had a message group or a lite topic.
        let mut is_ordered = false;
        loop {
            let position = &mut state.position;
            // Skip the messages that the target already has.
            position.next.0 = position.alignment.lock().to_target.gap(position.next.0).start;
            *self.position.lock() = Some(position.clone());
            self.sequencer.advance(&self.from, position.next..end);
            if position.next >= end {
                return Ok(());
            }

            let is_behind = position.next < position.max;
            // The offset up to which no other queue of the topic has an earlier ordered message.
            let mut cleared = None;
            if is_ordered && is_behind {
                cleared = Some(Box::pin(self.sequencer.wait(&self.from, source, permits)).await?);
            }

            // A pull that waits for new messages holds no permit. It gets one after the response.
            let permit = if is_behind { Some(permits.acquire().await) } else { None };
            let wait = if is_behind { Duration::ZERO } else { *pause.lock() * PAUSES_PER_PULL };
            let mut chunk =
                source.read(&self.from, position.next..cleared.unwrap_or(end), wait).await?;
            if chunk.next < position.next || (chunk.next == position.next && is_behind) {
                return Err(CopyError::Shortened(self.from.clone()));
            }
            position.max = chunk.max.max(chunk.next);
            *self.position.lock() = Some(position.clone());

            is_ordered = has_keys(&chunk.records);
            match cleared {
                // A pull that skips damaged messages can return later ones.
                Some(cleared) if chunk.next > cleared => {
                    chunk.records.truncate(len_before(&chunk.records, cleared));
                    chunk.next = cleared;
                }
                // The chunk is read again, so that a waiting follower holds no messages.
                None if is_ordered => continue,
                _ => {}
            }

            let _permit = if is_behind { permit } else { Some(permits.acquire().await) };
            if let Some((newest, _)) = records(&chunk.records).last() {
                Box::pin(self.check_source(state.last)).await?;
                self.shared.copied.add(Box::pin(state.writer.write(&chunk.records)).await?);
                position.stored = Some(newest.store_timestamp);
                state.last = Some(Landmark::of(&newest));
                if records(&chunk.records).any(|(record, _)| is_from_producer(&record)) {
                    *self.shared.last_activity.lock() = Instant::now();
                }
            } else if chunk.next > position.next {
                self.warn_of_gap(position.next, chunk.next);
            } else if state.last.is_some() {
                // The source is idle. Check that the target has not lost its copies.
                Box::pin(state.writer.target_queue.refresh()).await?;
            }
            position.next = chunk.next;
        }
    }

    /// Fails unless the source queue is still the one that had the message `last`.
    async fn check_source(&self, last: Option<Landmark>) -> Result<()> {
        let Some(last) = last else { return Ok(()) };
        let end = last.confirm(&self.shared.source, &self.from).await?;
        end.map(drop).ok_or_else(|| CopyError::Shortened(self.from.clone()))
    }

    /// Forgets the state if one of the queues has lost messages, or was created again. Ordered
    /// messages in the other queues of the topic wait until this follower runs again.
    pub(super) async fn verify(&self) {
        let mut known = self.state.lock().await;
        self.sequencer.reset(&self.from);
        if let Some(FollowerState { writer, last, .. }) = &mut *known
            && tokio::try_join!(self.check_source(*last), writer.target_queue.refresh()).is_err()
        {
            *known = None;
        }
    }

    /// Finds the messages that both queues have. `is_new` says that the target has no queue yet.
    pub(super) async fn open(&self, is_new: bool) -> Result<FollowerState> {
        let MirrorContext { source, target, permits, .. } = &*self.shared;
        let _permit = permits.acquire().await;
        let log = self.log.clone();
        let mut writer =
            Writer::open(target.clone(), log, self.to.clone(), Arc::default(), is_new).await?;
        let target_queue = &mut writer.target_queue;

        let (min, max) = source.ends(&self.from).await?;
        let alignment = target_queue.alignment.clone();
        let mut last = target_queue.last;
        let mut at = min.0;
        // Fails if the copies in the target are from another source queue.
        target_queue.check_originals(source, &self.from).await?;
        if let Some(last) = last {
            self.warn_of_gap(QueueOffset(last.offset + 1), min);
        }

        // The target has messages without a stamp. Search the source for them.
        while target_queue.has_foreign() && at < max.0 {
            let gap = alignment.lock().to_target.gap(at);
            at = gap.end.min(max.0);
            let mut walk = Walk::new(source, &self.from, QueueOffset(gap.start)..QueueOffset(at));
            while target_queue.has_foreign()
                && let Some(chunk) = walk.next().await?
            {
                target_queue.missing(&chunk).await?;
                last = last
                    .or_else(|| records(&chunk).last().map(|(record, _)| Landmark::of(&record)));
            }
        }

        // The messages before the oldest one of the target have expired there. They are copied
        // again only if a group still needs them.
        let oldest = alignment.lock().target.start;
        let expired = target.count_before(&self.to, QueueOffset(oldest)).await?;
        if let Some(same) =
            alignment.lock().to_source.get(oldest).filter(|same| same - min.0 <= expired)
        {
            target_queue.floor =
                target_queue.floor.max(same.min(self.slowest.load(Ordering::Relaxed)));
        }

        let next = min.max(QueueOffset(target_queue.floor));
        if last.is_none() && source.count_before(&self.from, min).await? > 0 {
            last = Some(Landmark::before(min.0));
        }
        Ok(FollowerState {
            writer,
            position: Position { next, max, stored: None, alignment },
            last,
        })
    }

    fn warn_of_gap(&self, from: QueueOffset, to: QueueOffset) {
        if from < to {
            let MessageQueue { topic, broker_name: broker, queue_id: queue } = &self.from;
            tracing::warn!(target: INPUT_LOG, %topic, %broker, %queue, messages = to.since(from),
                "messages have expired or were purged in the source before they were copied");
        }
    }
}

/// Whether a producer has sent or committed the message just now, and no delay has ended.
pub(super) fn is_from_producer(record: &Record<'_>) -> bool {
    let names = [property::REAL_TOPIC, property::PRODUCER_GROUP, property::RETRY_TOPIC];
    match property_values(record.properties, names) {
        [Some(_), Some(PLACED_BY_TOOL), _] => false,
        [None, ..] | [_, Some(_), None] => true,
        [Some(_), ..] => false,
    }
}
