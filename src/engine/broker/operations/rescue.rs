//! Preserves the timer, delayed and half messages that still wait when their log file is deleted.
//!
//! 1. Before it deletes a log file, every broker writes the waiting records of this file to its
//!    folder `rescued`. This needs no append, so it also works on a slave and on a full disk.
//! 2. A master appends these records to the log again, records that step, and deletes the files. A
//!    slave keeps them until its log shows that they are finished or copied, or until its promotion.
//!
//! Invariant: while rescued files exist, a master moves neither the progress of a delay level nor
//! that of the transaction checks past deleted messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::transactions::half_messages::{HALF_QUEUE, check_progress, load_ledger};
use crate::Broker;
use crate::state::appends::copies::{add_as_timer, store_each};
use crate::state::appends::hidden_messages::{INDEXING, is_withdrawn, real_topic, units_from};
use crate::state::appends::{Appender, NotPut, Puts};
use crate::state::catalog::offsets::Offsets;
use crate::state::timers::Timers;
use crate::state::timers::levels::{Delay, queue_of};
use crate::state::timers::records::{entry_of, entry_of_record};
use crate::state::timers::schedule::{Delivered, Entry};
use crate::state::timers::state::{BATCH_BYTES, NotDelivered, State, load_delivered};
use crate::state::transactions::{Half, Ledger, Standing, Transactions};
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{HALF_TOPIC, REVIVE_TOPIC_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Store, StoreError, Unit, tags_code_of};
use rmq_util::clock::TimestampMs;

/// A master copies waiting messages to gain space only if the rest of the log is at least this
/// fraction of their size. Otherwise it would copy the same messages for ever.
const MIN_GAIN: i64 = 8;
/// Age in milliseconds from which a message is copied whatever the gain, so that old files expire.
const ALWAYS_COPIED_MS: i64 = 60 * 60 * 1000;

/// The records of a rescued file that still wait.
struct RescuedRecords {
    records: Vec<Bytes>,
    /// Whether the file has no other records.
    is_whole_file: bool,
}

/// Decides whether a hidden message still waits.
struct WaitingCheck<'a> {
    store: &'a Store,
    delivered: &'a Delivered,
    /// The progress that a crash would leave when the finished records are deleted.
    saved: &'a Delivered,
    /// Next offset to deliver, by delay level.
    levels: BTreeMap<i32, QueueOffset>,
    ledger: &'a Ledger,
}

impl WaitingCheck<'_> {
    fn waits(&self, record: &Record<'_>) -> bool {
        let is_open = match record.topic {
            HALF_TOPIC | SCHEDULE_TOPIC if record.physical_offset < self.delivered.kept => false,
            HALF_TOPIC => self.ledger.standing(&Half::of(record)) == Standing::Open,
            SCHEDULE_TOPIC => record.queue_offset >= self.next_in(record.queue_id),
            _ => !self.is_finished(&entry_of_record(record)),
        };
        let topic = real_topic(record);
        is_open && !topic.starts_with(REVIVE_TOPIC_PREFIX) && !is_withdrawn(self.store, record)
    }

    /// A recall is needed until the progress is saved: its message can have a later copy in the log.
    fn is_finished(&self, entry: &Entry) -> bool {
        let progress = if entry.is_message { self.delivered } else { self.saved };
        progress.covers(entry)
    }

    fn next_in(&self, queue: QueueId) -> QueueOffset {
        self.levels.get(&queue.0.saturating_add(1)).copied().unwrap_or_default()
    }

    /// The records of a rescued file that still wait.
    fn waiting_in(&self, name: PhysicalOffset) -> Result<RescuedRecords, StoreError> {
        let mut records = self.store.rescued().read(name)?;
        let all = records.len();
        records.retain(|bytes| Record::decode(bytes).is_ok_and(|record| self.waits(&record)));
        let is_whole_file = records.len() == all;
        Ok(RescuedRecords { records, is_whole_file })
    }

    /// Visits the records before `end` in the log that still wait.
    fn visit_waiting(
        &self,
        delay: &Delay,
        offsets: &Offsets,
        end: PhysicalOffset,
        visit: &mut dyn FnMut(Unit, &Record<'_>),
    ) -> Result<(), StoreError> {
        for (topic, queue) in hidden_queues(self.store, delay) {
            let from = match topic {
                SCHEDULE_TOPIC => self.next_in(queue),
                HALF_TOPIC => check_progress(self.store, offsets, HALF_TOPIC),
                _ => QueueOffset(0),
            };
            for unit in units_from(self.store, (topic, queue), from) {
                let unit = unit?;
                if unit.physical_offset >= end {
                    break;
                }

                // Most timer messages are delivered, which their units show.
                let is_covered = |entry| self.is_finished(&entry);
                if (topic != TIMER_TOPIC || !entry_of(self.store, &unit).is_some_and(is_covered))
                    && let Some(bytes) = self.store.record_of(&unit)?
                    && let Ok(record) = Record::decode(&bytes)
                    && self.waits(&record)
                {
                    visit(unit, &record);
                }
            }
        }
        Ok(())
    }
}

/// The queues in which messages can wait.
pub fn hidden_queues(
    store: &Store,
    delay: &Delay,
) -> impl Iterator<Item = (&'static str, QueueId)> + use<> {
    let levels =
        delay.levels_in(store).into_iter().map(|(level, _)| (SCHEDULE_TOPIC, queue_of(level)));
    levels.chain([(TIMER_TOPIC, QueueId(0)), (HALF_TOPIC, HALF_QUEUE)])
}

/// The broker state that shows which hidden messages still wait.
pub struct Rescue<'a> {
    appender: &'a Appender,
    delay: &'a Delay,
    offsets: &'a Offsets,
    transactions: &'a Transactions,
}

impl Broker {
    pub(crate) fn rescue(&self) -> Rescue<'_> {
        let Self { appender, delay, offsets, transactions, .. } = self;
        Rescue { appender, delay, offsets, transactions }
    }

    /// Loads the progress of timer messages. Blocks.
    pub(crate) fn load_timers(&self) -> State {
        State::load(&self.store, &self.delay, self.config().root())
    }
}

impl Timers {
    /// Names the broker whose messages [`Timers::keep_before`] rescues.
    pub fn belong_to(&self, broker: &Arc<Broker>) {
        let broker = Arc::downgrade(broker);
        let rescue = move |end| {
            let Some(broker) = broker.upgrade() else { return false };
            // The log may have the only record of where a new group has started.
            broker.offsets.save_behind(&broker.store);
            let state = broker.timers.state.lock();
            broker.rescue().before_deletion(state.as_ref(), end).unwrap_or_else(|error| {
                tracing::warn!(%error, "a log file stays, because waiting messages cannot be rescued");
                false
            })
        };
        drop(self.rescue.set(Box::new(rescue)));
    }
}

impl Rescue<'_> {
    /// Rescues the waiting messages before `end` in the log. Returns whether the log may be deleted up to
    /// there. `delivery` is the state of a master; no message may be delivered meanwhile. Blocks.
    pub fn before_deletion(
        &self,
        delivery: Option<&State>,
        end: PhysicalOffset,
    ) -> Result<bool, StoreError> {
        let store = &*self.appender.store;
        let rescued = self.appender.store.rescued();
        if !self.hides_any() && rescued.is_empty() {
            return Ok(true);
        }

        let delivered = delivery
            .map_or_else(|| load_delivered(store, self.delay), |state| state.delivered().clone());
        let levels = self.delay.to_table().offset_table;
        // This ledger shows which transactions are open; it is not the ledger of losses.
        let ledger = load_ledger(store, self.offsets)?;
        let saved = delivery.map_or(&delivered, State::saved);
        let check = WaitingCheck { store, delivered: &delivered, saved, levels, ledger: &ledger };

        // The deliveries and state records that this check relies on must outlive the messages.
        if !store.flush_log() {
            return Ok(false);
        }

        // The state records that finish rescued messages may be in the file that is about to be
        // deleted.
        for name in rescued.names() {
            let RescuedRecords { records, is_whole_file } = check.waiting_in(name)?;
            if records.is_empty() {
                rescued.remove(name)?;
            } else if !is_whole_file {
                rescued.write(name, &records)?;
            }
        }

        let mut waiting = Vec::new();
        check.visit_waiting(self.delay, self.offsets, end, &mut |unit, _| waiting.push(unit))?;
        waiting.sort_by_key(|unit| unit.physical_offset);
        if let Some(state) = delivery
            && let Some(first) = waiting.first()
            && !gains_space(store, state, first)
        {
            return Ok(false);
        }

        // Each file has about `BATCH_BYTES`, and is named after the log offset of its first record.
        let mut rest = waiting.iter().peekable();
        while let Some(name) = rest.peek().map(|first| first.physical_offset) {
            let mut records = Vec::new();
            let mut len = 0;
            while len < BATCH_BYTES
                && let Some(unit) = rest.next()
            {
                records.extend(store.record_of(unit)?);
                len += unit.size.unsigned_abs() as usize;
            }
            rescued.write(name, &records)?;
        }
        if !waiting.is_empty() {
            tracing::info!(messages = waiting.len(), %end, "waiting messages are rescued");
        }
        Ok(true)
    }

    /// Whether the store has ever had a timer, delayed or half message.
    pub fn hides_any(&self) -> bool {
        let store = &self.appender.store;
        hidden_queues(store, self.delay)
            .any(|(topic, queue)| store.find_queue(topic, queue).is_some())
    }

    /// Visits the hidden messages before `end` in the log that wait, if the timers are `delivered` so far. Blocks.
    pub fn visit_waiting(
        &self,
        delivered: &Delivered,
        end: PhysicalOffset,
        mut visit: impl FnMut(&Record<'_>),
    ) -> Result<(), StoreError> {
        let store = &*self.appender.store;
        let levels = self.delay.to_table().offset_table;
        let ledger = &load_ledger(store, self.offsets)?;
        let check = WaitingCheck { store, delivered, saved: delivered, levels, ledger };
        check.visit_waiting(self.delay, self.offsets, end, &mut |_, record| visit(record))
    }

    /// Appends the rescued messages to the log, and deletes their files. Only for a master. Blocks.
    pub fn restore(&self, state: &mut State) -> Result<(), NotDelivered> {
        let store = &*self.appender.store;
        for name in store.rescued().names() {
            self.append_again(state, &store.rescued().read(name)?, 0)?;
            state.save(self.appender, self.delay)?;
            // A round of deliveries must see a message and the state record about its recall
            // together.
            if !store.flush_log() || !store.wait_for_dispatch(INDEXING) {
                return Err(NotPut::Unknown.into());
            }
            store.rescued().remove(name)?;
        }
        Ok(())
    }

    /// Appends copies of those of `stored` that still wait, which are due `advance_ms` earlier, and returns the
    /// originals. No other hidden message before them may wait. The caller saves `state`. Blocks.
    pub(super) fn append_again<'r>(
        &self,
        state: &mut State,
        stored: &'r [Bytes],
        advance_ms: i64,
    ) -> Result<Vec<Record<'r>>, NotDelivered> {
        let store = &*self.appender.store;
        let mut ledger = self.transactions.lock(|| load_ledger(store, self.offsets))?;
        let delivered = state.delivered();
        let levels = self.delay.to_table().offset_table;
        let check = WaitingCheck { store, delivered, saved: delivered, levels, ledger: &ledger };

        let decoded = stored.iter().filter_map(|bytes| Record::decode(bytes).ok());
        let mut puts = self.appender.reserved();
        let mut records = Vec::new();
        for record in decoded.filter(|record| check.waits(record)) {
            match add_copy(store, &record, advance_ms, &mut puts) {
                Ok(()) => records.push(record),
                Err(error) => tracing::error!(%error, "a rescued message is left out"),
            }
        }

        for (record, result) in records.iter().zip(store_each(puts)?) {
            match (result?, record.topic) {
                (Some(copy), HALF_TOPIC) => {
                    let offset = copy.queue_offset;
                    let physical = copy.physical_offset;
                    ledger.copied(Half { offset, physical, ..Half::of(record) });
                }
                (Some(_), TIMER_TOPIC) => state.copy_stored(&entry_of_record(record)),
                _ => {}
            }
            // Hidden messages before this log offset count as copied, so none is restored twice.
            state.keep_before(record.physical_offset.plus(1));
        }
        Ok(records)
    }
}

/// Whether it is worth copying the waiting messages, of which `first` is the oldest.
fn gains_space(store: &Store, state: &State, first: &Unit) -> bool {
    let waiting = i64::try_from(state.waiting_bytes()).unwrap_or(i64::MAX);
    let log_len = store.max_physical_offset().since(store.min_physical_offset());
    let stored = store
        .record_of(first)
        .ok()
        .flatten()
        .and_then(|bytes| Record::decode(&bytes).ok().map(|record| record.store_timestamp));
    log_len.saturating_sub(waiting) >= waiting / MIN_GAIN
        || stored.is_none_or(|stored| store.now().since(stored).abs() >= ALWAYS_COPIED_MS)
}

/// When a message is due that waits in the queue of a delay level or of the timers.
pub(super) fn due_time(store: &Store, record: &Record<'_>) -> TimestampMs {
    match record.topic {
        SCHEDULE_TOPIC => TimestampMs(tags_code_of(&store.config(), record)),
        _ => entry_of_record(record).due,
    }
}

/// Adds a copy of a hidden record to `puts`, which is due `advance_ms` earlier. A message with a delay level becomes a
/// timer message, because a copy in the queue of its level would wait for the whole delay again.
fn add_copy(
    store: &Store,
    record: &Record<'_>,
    advance_ms: i64,
    puts: &mut Puts<'_>,
) -> Result<(), NotPut> {
    let due = || TimestampMs(due_time(store, record).0.saturating_sub(advance_ms).max(0));
    Ok(match record.topic {
        HALF_TOPIC => {
            let prepared_transaction_offset = Half::of(record).origin_field();
            puts.add(&Record { prepared_transaction_offset, ..record.clone() })
        }
        TIMER_TOPIC if advance_ms == 0 => puts.add(record),
        // With its former time, the message would wait again if an application sent it on.
        TIMER_TOPIC if property_value(record.properties, property::TIMER_DELIVER_MS).is_some() => {
            let change = (property::TIMER_DELIVER_MS, Some(&*due().to_string()));
            let properties = &with_properties(record.properties, &[change]);
            add_as_timer(&Record { properties, ..record.clone() }, due(), puts)
        }
        _ => add_as_timer(record, due(), puts),
    }?)
}
