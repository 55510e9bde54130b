//! Delivers timer messages when they are due.
//!
//! The progress is persisted with that of the delay levels, in `config/delayOffset.json`. It consists of
//! an offset in the timer topic and a time: of the messages before the offset, all that were due up to
//! this time are delivered. After a crash, messages can be delivered twice, but none is lost.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::due_queue::{DueQueue, Entry};
use super::{QUEUE, Timers};
use crate::engine::broker::Broker;
use crate::engine::broker::delivery::delay_delivery::{add_due, store_all};
use crate::engine::broker::delivery::put::{NotPut, Puts};
use crate::engine::protocol::bodies::groups::offsets::TimerProgress;
use crate::engine::protocol::message::properties::{property, property_values};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::name_rules::TIMER_TOPIC;
use crate::engine::protocol::names::QueueOffset;
use crate::engine::store::{RECALL_NOTE, StoreError, Unit};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::spawn_blocking;

/// Most messages that are delivered together.
const BATCH: usize = 256;
/// Size of the records at which a batch ends, in bytes.
pub const BATCH_BYTES: usize = 4 << 20;
/// Number of units that are read at once.
pub const UNITS: usize = 4096;
/// Pause before a failed delivery is retried.
const RETRY: Duration = Duration::from_millis(100);
/// Longest sleep. What is due depends on the wall clock, which can be changed during the sleep.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
/// Name of the files with the order of waiting messages. They exist for a moment only.
const ORDER_FILE: &str = "timer-order.tmp";

/// Why a round failed and is retried.
#[derive(Debug, thiserror::Error)]
pub enum NotDelivered {
    #[error("{0}")]
    Read(#[from] StoreError),
    #[error("{0}")]
    Put(#[from] NotPut),
    #[error("the order of the waiting messages cannot be kept: {0}")]
    Order(#[from] io::Error),
}

/// What the delivery knows about the timer topic.
pub struct State {
    queue: DueQueue,
    pub progress: TimerProgress,
    /// The progress when the queue was built. Earlier units may be delivered already.
    before: TimerProgress,
    /// Ids of recalled messages that are due at `progress.until`.
    recalled: HashSet<String>,
}

/// Delivers messages until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let timers = broker.timers.clone();
    let mut had_failed = false;
    while !*stop.borrow() {
        let working = broker.clone();
        let round = spawn_blocking(move || working.timers.round(&working)).await;
        let pause = match round {
            Ok(Ok(next)) => {
                had_failed = false;
                let wait = next.map(|due| due.since(broker.store.now()).max(0).unsigned_abs());
                wait.map_or(LONGEST_SLEEP, Duration::from_millis).min(LONGEST_SLEEP)
            }
            Ok(Err(error)) => {
                if !std::mem::replace(&mut had_failed, true) {
                    tracing::error!(%error, "timer messages cannot be delivered yet");
                }
                RETRY
            }
            Err(error) => return tracing::error!(%error, "the delivery of timer messages ended"),
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = timers.news.notified() => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }
    *timers.state.lock() = None;
}

impl Timers {
    /// Delivers everything that is due. Returns when the next message is due. Blocks.
    fn round(&self, broker: &Arc<Broker>) -> Result<Option<TimestampMs>, NotDelivered> {
        let mut state = self.state.lock();
        let current = state.get_or_insert_with(|| State::new(broker));
        let next = current.round(broker);
        if next.is_err() {
            // Starts again from the saved progress.
            *state = None;
        }
        next
    }
}

impl State {
    /// Number of waiting messages, with notes about recalled ones.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    fn new(broker: &Broker) -> Self {
        let saved = broker.delay.timer_progress();
        let first = broker.store.min_offset(TIMER_TOPIC, QUEUE).max(saved.kept);
        let path = broker.config().root().join(ORDER_FILE);
        let progress = TimerProgress { next: first, ..saved };
        Self { queue: DueQueue::new(path), progress, before: saved, recalled: HashSet::new() }
    }

    /// Sorts new messages, and delivers what is due.
    pub fn round(&mut self, broker: &Arc<Broker>) -> Result<Option<TimestampMs>, NotDelivered> {
        self.sort_new(broker)?;
        while let Some(first) = self.queue.first() {
            let now = broker.store.now();
            if first.due > now {
                return Ok(Some(first.due));
            }
            self.deliver_batch(broker, now)?;
            broker.delay.timers_delivered(self.progress);
        }
        Ok(None)
    }

    /// Adds messages that are new in the timer topic to the queue.
    pub fn sort_new(&mut self, broker: &Broker) -> Result<(), NotDelivered> {
        loop {
            let next = self.progress.next;
            let units = broker.store.units(TIMER_TOPIC, QUEUE, next, UNITS)?;
            if units.is_empty() {
                // The next messages may have been deleted with expired files.
                self.progress.next = next.max(broker.store.min_offset(TIMER_TOPIC, QUEUE));
                return Ok(());
            }
            for unit in units {
                let offset = self.progress.next;
                self.progress.next = offset.plus(1);
                let Some((due, is_message)) = due_of(broker, &unit) else { continue };
                if offset >= self.before.next || due > self.before.until {
                    self.queue.push(Entry { due, is_message, offset })?;
                }
            }
        }
    }

    fn deliver_batch(
        &mut self,
        broker: &Arc<Broker>,
        now: TimestampMs,
    ) -> Result<(), NotDelivered> {
        let mut puts = Puts::new(broker);
        let mut taken = 0;
        while taken < BATCH
            && puts.bytes() < BATCH_BYTES
            && self.queue.first().is_some_and(|first| first.due <= now)
            && let Some(entry) = self.queue.pop()?
        {
            taken += 1;
            if entry.due > self.progress.until {
                self.progress.until = entry.due;
                self.recalled.clear();
            }
            // A copy of a message before `kept` is at the end of the topic.
            if entry.offset >= self.progress.kept {
                self.deliver(broker, entry, &mut puts)?;
            }
        }
        Ok(store_all(puts)?)
    }

    /// Adds a message to `puts`, unless it was recalled. Notes recalled messages.
    fn deliver(
        &mut self,
        broker: &Arc<Broker>,
        entry: Entry,
        puts: &mut Puts<'_>,
    ) -> Result<(), NotDelivered> {
        let units = broker.store.units(TIMER_TOPIC, QUEUE, entry.offset, 1)?;
        let Some(unit) = units.first() else { return Ok(()) };
        // Most messages are not read here: few are recalled.
        if !entry.is_message || !self.recalled.is_empty() {
            let bytes = broker.store.record_of(unit).ok().flatten().unwrap_or_default();
            let properties = Record::decode(&bytes).map_or("", |record| record.properties);
            let names = [property::TIMER_DELETED_KEY, property::REAL_TOPIC, property::UNIQUE_KEY];
            let [note, topic, id] = property_values(properties, names);
            if !entry.is_message {
                self.recalled.extend(note.map(str::to_owned));
                return Ok(());
            }
            let key = id.map(|id| recall_key(topic.unwrap_or_default(), id));
            if key.is_some_and(|key| self.recalled.contains(&key)) {
                return Ok(());
            }
        }
        if let Err(error) = add_due(broker, unit, puts) {
            tracing::error!(offset = %entry.offset, %error, "a timer message is left out");
        }
        Ok(())
    }

    /// Whether the message of the unit at `offset` waits for its time. Only right after a round.
    pub fn is_waiting(&self, broker: &Broker, offset: QueueOffset, unit: &Unit) -> bool {
        offset >= self.progress.next
            || due_of(broker, unit).is_some_and(|(due, _)| due > self.progress.until)
    }
}

/// Identifies a recalled message, as in Apache's notes.
pub fn recall_key(topic: &str, id: &str) -> String {
    format!("{topic}+{id}")
}

/// When the message of `unit` is due, and whether it is a message and not a note about a recalled one.
/// If another broker has written the unit, this is only in the record.
fn due_of(broker: &Broker, unit: &Unit) -> Option<(TimestampMs, bool)> {
    let code = match unit.tags_code {
        code if code > i64::from(i32::MAX) => code,
        _ => {
            let bytes = broker.store.record_of(unit).ok()??;
            let record = Record::decode(&bytes).ok()?;
            broker.store.unit_tag(TIMER_TOPIC, record.properties).code(record.store_timestamp)
        }
    };
    Some((TimestampMs(code & !RECALL_NOTE), code & RECALL_NOTE == 0))
}
