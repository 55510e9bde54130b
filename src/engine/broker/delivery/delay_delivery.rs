//! Delivers delayed messages when they are due.
//!
//! One task serves all delay levels. The task sleeps until the next message is due or a new delayed
//! message arrives. If a message cannot be delivered, the later messages of the same level wait
//! too. Messages of other levels are still delivered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::delay::queue_of;
use super::put::{NotPut, Puts};
use crate::engine::broker::Broker;
use crate::engine::protocol::message::properties::{property, property_value};
use crate::engine::protocol::message::record::{Record, RecordError};
use crate::engine::protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC};
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use crate::engine::store::{AppendStatus, Appended, StoreError, Unit};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::spawn_blocking;

/// Most messages of a level that are delivered together.
const BATCH: usize = 256;
/// Size of the records at which a batch ends, in bytes.
const BATCH_BYTES: usize = 4 << 20;
/// Pause before a failed delivery is retried.
const RETRY: Duration = Duration::from_millis(100);
/// Longest sleep. What is due depends on the wall clock, which can be changed during the sleep.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// A delay level and its state of delivery.
struct Level {
    number: i32,
    queue: QueueId,
    delay_ms: i64,
    next: QueueOffset,
    head: Head,
}

/// State of a level's next message.
#[derive(Clone, Copy)]
enum Head {
    /// Not read yet; it may not exist.
    Unknown,
    /// Due at this time.
    Due(TimestampMs),
    /// Delivery failed, and is retried at this time.
    Blocked(Instant),
}

/// Delivers messages until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let numbered = broker.delay.levels().iter();
    let mut levels: Vec<Level> =
        numbered.map(|(number, delay)| Level::new(&broker, number, delay)).collect();
    while !*stop.borrow() {
        if levels.iter().any(|level| level.may_be_due(&broker)) {
            let working = broker.clone();
            let round = spawn_blocking(move || {
                levels.iter_mut().for_each(|level| level.deliver(&working));
                levels
            });
            levels = match round.await {
                Ok(levels) => levels,
                Err(error) => return tracing::error!(%error, "delivery of delayed messages ended"),
            };
            continue;
        }
        let now = broker.store.now();
        let pause = levels.iter().map(|level| level.pause(now)).min().unwrap_or(LONGEST_SLEEP);
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = broker.delay.news.notified() => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }
}

impl Level {
    fn new(broker: &Broker, number: i32, delay: Duration) -> Self {
        let next = broker.delay.next_of(number, &broker.store);
        let delay_ms = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
        Self { number, queue: queue_of(number), delay_ms, next, head: Head::Unknown }
    }

    fn may_be_due(&self, broker: &Broker) -> bool {
        match self.head {
            Head::Unknown => broker.store.max_offset(SCHEDULE_TOPIC, self.queue) > self.next,
            Head::Due(at) => {
                let now = broker.store.now();
                self.due(at, now) <= now
            }
            Head::Blocked(until) => until <= Instant::now(),
        }
    }

    /// How long nothing has to be done for this level if no message arrives.
    fn pause(&self, now: TimestampMs) -> Duration {
        let pause = match self.head {
            Head::Unknown => LONGEST_SLEEP,
            Head::Due(at) => Duration::from_millis(at.since(now).max(0).unsigned_abs()),
            Head::Blocked(until) => until.saturating_duration_since(Instant::now()),
        };
        pause.min(LONGEST_SLEEP)
    }

    /// Delivers one batch of due messages. Blocks.
    fn deliver(&mut self, broker: &Arc<Broker>) {
        if !self.may_be_due(broker) {
            return;
        }
        let was_blocked = matches!(self.head, Head::Blocked(_));
        self.head = Head::Unknown;
        if let Err(error) = self.deliver_batch(broker) {
            self.head = Head::Blocked(Instant::now() + RETRY);
            if !was_blocked {
                tracing::error!(level = self.number, next = %self.next, %error,
                    "a delayed message cannot be delivered yet");
            }
        }
    }

    fn deliver_batch(&mut self, broker: &Arc<Broker>) -> Result<(), NotDelivered> {
        let units = broker.store.units(SCHEDULE_TOPIC, self.queue, self.next, BATCH)?;
        if units.is_empty() {
            // The next messages may have been deleted with expired files.
            self.next = self.next.max(broker.store.min_offset(SCHEDULE_TOPIC, self.queue));
        }
        let now = broker.store.now();
        let mut puts = Puts::new(broker);
        // For each record in `puts`, the offset at which delivery continues once the record is
        // stored.
        let mut nexts = Vec::with_capacity(units.len());
        let mut end = self.next;
        for unit in units {
            let due = self.due(TimestampMs(unit.tags_code), now);
            if due > now {
                self.head = Head::Due(due);
                break;
            }
            if puts.bytes() >= BATCH_BYTES {
                break;
            }
            end = end.plus(1);
            match add_due(broker, &unit, &mut puts) {
                Ok(()) => nexts.push(end),
                Err(error) => tracing::error!(level = self.number, at = %unit.physical_offset,
                    %error, "a delayed message is left out"),
            }
        }
        if !puts.is_empty() {
            let results = puts.submit()?.all_blocking()?;
            for (next, result) in nexts.into_iter().zip(results) {
                check_stored(&result)?;
                self.reached(broker, next);
            }
        }
        self.reached(broker, end);
        Ok(())
    }

    /// The time at which a message is due: `stored`, the time in its queue unit. If that is further
    /// ahead than the delay of the level, the clock was set back after the message was stored, and
    /// the message is due now.
    fn due(&self, stored: TimestampMs, now: TimestampMs) -> TimestampMs {
        if stored.since(now) > self.delay_ms { now } else { stored }
    }

    fn reached(&mut self, broker: &Broker, next: QueueOffset) {
        if next != self.next {
            self.next = next;
            broker.delay.delivered_to(self.number, next);
        }
    }
}

/// Stores copies of delayed messages. Blocks.
pub fn store_all(copies: Puts<'_>) -> Result<(), NotPut> {
    if copies.is_empty() {
        return Ok(());
    }
    copies.submit()?.all_blocking()?.iter().try_for_each(check_stored)
}

fn check_stored(copy: &Appended) -> Result<(), NotPut> {
    // Without a majority of its group, the copy can be lost.
    let is_lost = copy.status == AppendStatus::NotCommitted || !copy.status.is_written();
    if is_lost { Err(NotPut::Failed(copy.status)) } else { Ok(()) }
}

/// Why the delivery of a level failed and is retried.
#[derive(Debug, thiserror::Error)]
enum NotDelivered {
    #[error("{0}")]
    Read(#[from] StoreError),
    #[error("{0}")]
    Put(#[from] NotPut),
}

/// Why a message is skipped.
#[derive(Debug, thiserror::Error)]
pub enum Undeliverable {
    #[error("{0}")]
    Read(#[from] StoreError),
    #[error("the commit log does not contain it any more")]
    Gone,
    #[error("{0}")]
    Record(#[from] RecordError),
    #[error("its target topic or queue is missing")]
    NoTarget,
    #[error("it is a half message of a transaction")]
    Half,
    #[error("{0}")]
    Limit(#[from] crate::engine::protocol::message::record::RecordLimit),
}

/// Adds the message of `unit` to `puts`, with its real topic and queue. Keeps all properties,
/// including those of the delay (`store.md` 5.1).
pub fn add_due(
    broker: &Arc<Broker>,
    unit: &Unit,
    puts: &mut Puts<'_>,
) -> Result<(), Undeliverable> {
    let bytes = broker.store.record_of(unit)?.ok_or(Undeliverable::Gone)?;
    let record = Record::decode(&bytes)?;
    let topic = property_value(record.properties, property::REAL_TOPIC);
    let queue = property_value(record.properties, property::REAL_QUEUE_ID);
    let (Some(topic), Some(Ok(queue))) = (topic, queue.map(str::parse)) else {
        return Err(Undeliverable::NoTarget);
    };
    if topic == HALF_TOPIC {
        return Err(Undeliverable::Half);
    }
    puts.add(&Record {
        topic,
        queue_id: QueueId(queue),
        prepared_transaction_offset: PhysicalOffset::default(),
        ..record
    })?;
    Ok(())
}
