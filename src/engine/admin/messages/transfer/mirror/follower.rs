//! Copies one queue, as long as it gets messages or up to an end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::engine::admin::messages::transfer::copy::Meter;
use crate::engine::admin::messages::transfer::copy::origin::LogId;
use crate::engine::admin::messages::transfer::copy::writer::Writer;
use crate::engine::admin::messages::transfer::error::{CopyError, Result};
use crate::engine::admin::messages::transfer::reading::{id_of, records};
use crate::engine::admin::messages::transfer::site::Site;
use crate::engine::protocol::message::properties::{property, property_values};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{MessageQueue, QueueOffset};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::text::INPUT_LOG;

/// Queues that copy at the same time. This limits the memory.
pub(super) const QUEUES_AT_ONCE: u32 = 16;
/// Time for which the source holds a pull while there is no message.
const SUSPEND: Duration = Duration::from_secs(15);

/// What all followers of a mirror share.
pub(super) struct Shared {
    pub(super) source: Site,
    pub(super) target: Site,
    /// A follower has a permit while it writes, and while it reads a backlog.
    pub(super) turns: Semaphore,
    pub(super) copied: Meter,
    /// When a producer or a consumer was last seen to work in the source.
    pub(super) last_activity: Mutex<Instant>,
}

/// How far a follower is in its queue of the source.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// All messages before this offset are copied.
    pub(super) next: QueueOffset,
    pub(super) max: QueueOffset,
    /// Store time of the newest message that this follower has read.
    pub(super) stored: Option<TimestampMs>,
}

#[derive(Clone)]
pub(super) struct Follower {
    pub(super) shared: Arc<Shared>,
    pub(super) from: MessageQueue,
    pub(super) to: MessageQueue,
    pub(super) log: LogId,
    /// `None` until the last copy in the target is found.
    pub(super) position: Arc<Mutex<Option<Position>>>,
}

impl Follower {
    /// Copies the messages before `end`, starting after the last copy that the target has.
    pub(super) async fn run(self, end: QueueOffset) -> Result<()> {
        let Shared { source, turns, .. } = &*self.shared;
        let turn = turns.acquire().await;
        let (mut writer, mut position) = self.open().await?;
        drop(turn);
        loop {
            *self.position.lock() = Some(position);
            if position.next >= end {
                return Ok(());
            }
            let turn =
                if position.next < position.max { Some(turns.acquire().await) } else { None };
            let wait = if turn.is_some() { Duration::ZERO } else { SUSPEND };
            let chunk = source.read(&self.from, (position.next, end), wait).await?;
            if chunk.next < position.next || (chunk.next == position.next && turn.is_some()) {
                return Err(CopyError::Shortened(self.from));
            }
            position.max = chunk.max;
            *self.position.lock() = Some(position);
            if let Some((newest, _)) = records(&chunk.records).last() {
                let _turn = if turn.is_none() { Some(turns.acquire().await) } else { turn };
                self.shared.copied.add(writer.write(&chunk.records).await?);
                position.stored = Some(newest.store_timestamp);
                if records(&chunk.records).any(|(record, _)| is_from_producer(&record)) {
                    *self.shared.last_activity.lock() = Instant::now();
                }
            } else {
                self.warn_of_gap(position.next, chunk.next);
            }
            position.next = chunk.next;
        }
    }

    async fn open(&self) -> Result<(Writer, Position)> {
        let Shared { source, target, .. } = &*self.shared;
        let place = (self.log.clone(), self.to.clone());
        let writer = Writer::open(target.clone(), place, Arc::default(), false).await?;
        let (min, max) = source.ends(&self.from).await?;
        let mut next = min;
        if let Some(last) = writer.last() {
            next = last.offset.plus(1).max(min);
            self.warn_of_gap(last.offset.plus(1), min);
            let original = match (min..max).contains(&last.offset) {
                true => source.record_at(&self.from, last.offset).await?,
                false => Default::default(),
            };
            let is_same = records(&original).next().is_some_and(|(own, _)| id_of(&own) == last.id);
            if last.offset >= min && !is_same {
                return Err(CopyError::OtherSource(self.to.clone()));
            }
        }
        Ok((writer, Position { next, max, stored: None }))
    }

    fn warn_of_gap(&self, from: QueueOffset, to: QueueOffset) {
        if from < to {
            let MessageQueue { topic, broker_name: broker, queue_id: queue } = &self.from;
            tracing::warn!(target: INPUT_LOG, %topic, %broker, %queue, messages = to.since(from),
                "messages have expired in the source before they were copied");
        }
    }
}

/// Whether a producer has sent or committed the message just now, and no delay has ended.
pub(super) fn is_from_producer(record: &Record<'_>) -> bool {
    let names = [property::REAL_TOPIC, property::PRODUCER_GROUP, property::RETRY_TOPIC];
    match property_values(record.properties, names) {
        [None, ..] | [_, Some(_), None] => true,
        [Some(_), ..] => false,
    }
}
