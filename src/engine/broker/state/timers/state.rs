//! Reads the timer topic into the timetable, and delivers the messages that are due.
//!
//! The progress is saved as a state record in the topic `rmq_sys_timer_progress` (`format.md`,
//! "Progress of timers"). A state record follows the deliveries that it describes, so every copy of
//! the log that has the state record has them too. After a crash, messages can be delivered twice,
//! but none is lost.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::apache_files::Checkpoint;
use super::levels::Delay;
use super::records::{copy_of, entries_of};
use super::schedule::{Delivered, Entry, Timetable};
use crate::state::appends::copies::{add_copy, store_each};
use crate::state::appends::hidden_messages::{real_topic, units_from};
use crate::state::appends::{Appender, NotPut};
use rmq_protocol::bodies::groups::offsets::TimerProgress;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{TIMER_PROGRESS_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Store, StoreError};
use rmq_util::clock::TimestampMs;

/// The only queue of the timer topic.
pub(crate) const QUEUE: QueueId = QueueId(0);
/// Maximum number of messages that are delivered together.
const BATCH: usize = 256;
/// Size of the records at which a batch ends, in bytes.
pub const BATCH_BYTES: usize = 4 << 20;
/// Number of units that are read at once.
pub const UNITS: usize = 4096;
/// Shortest time between two state records about the progress.
pub(crate) const SAVE_PERIOD: Duration = Duration::from_millis(200);
/// Maximum number of state records that are tried if the newest ones are damaged.
const MAX_RECORDS_TRIED: i64 = 64;

/// Version of the state records.
const FORMAT: u32 = 1;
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

/// The body of a state record about the progress.
#[derive(Serialize, Deserialize)]
struct ProgressRecord {
    format: u32,
    delivered: Delivered,
}

/// The state of the delivery of timer messages.
pub struct State {
    timetable: Timetable,
    order_file: PathBuf,
    /// `next` is the offset of the first unit that is not in the timetable yet.
    pub progress: TimerProgress,
    /// The summary for `delayOffset.json` of the progress after the last complete round.
    summary: Option<TimerProgress>,
    /// Whether the summary was published since the last state record. After a kill, the file has an
    /// older one.
    is_published: bool,
    /// The progress in the newest state record.
    saved: Delivered,
    saved_at: Option<Instant>,
}

impl State {
    /// Loads the progress. `root` is the folder of the store. Blocks.
    pub(crate) fn load(store: &Store, delay: &Delay, root: &Path) -> Self {
        let order_file = root.join(ORDER_FILE);
        Self {
            timetable: Timetable::new(load_delivered(store, delay), order_file.clone()),
            order_file,
            progress: TimerProgress::default(),
            summary: None,
            is_published: false,
            saved: newest_saved(store).unwrap_or_default(),
            saved_at: None,
        }
    }

    /// Number of waiting messages, with state records about recalled ones.
    pub fn waiting(&self) -> usize {
        let (count, _) = self.timetable.waiting();
        count
    }

    pub(super) fn next_due(&self) -> Option<TimestampMs> {
        self.timetable.next_due()
    }

    pub(crate) fn waiting_bytes(&self) -> u64 {
        let (_, bytes) = self.timetable.waiting();
        bytes
    }

    pub(crate) fn delivered(&self) -> &Delivered {
        self.timetable.delivered()
    }

    pub(crate) fn saved(&self) -> &Delivered {
        &self.saved
    }

    pub(crate) fn copy_stored(&mut self, entry: &Entry) {
        self.timetable.copy_stored(entry);
    }

    pub(crate) fn keep_before(&mut self, end: PhysicalOffset) {
        self.timetable.keep_before(end);
        // The batch may have used up the recall of a message that has just got a new copy.
        if self.timetable.has_unsettled_batch() {
            self.read_again();
        }
    }

    /// Empties the timetable, so that the next round reads all entries that are not delivered.
    pub(crate) fn read_again(&mut self) {
        self.summary = None;
        self.is_published = false;
        self.timetable = Timetable::new(self.delivered().clone(), self.order_file.clone());
        self.progress.next = QueueOffset(0);
    }

    /// Sorts new messages, and delivers one batch. Returns when the next message is due. Blocks.
    pub(crate) fn deliver_due(
        &mut self,
        appender: &Appender,
    ) -> Result<Option<TimestampMs>, NotDelivered> {
        self.summary = None;
        // Read first: a recall that was dispatched before this time is then in the timetable.
        let now = appender.store.now();
        let delivered =
            self.read_new(&appender.store).and_then(|()| self.deliver_batch(appender, now));

        if matches!(delivered, Err(NotDelivered::Order(_))) || self.timetable.is_mostly_copied() {
            self.read_again();
            return delivered.map(|()| Some(now));
        }
        delivered?;

        let next_due = self.timetable.next_due();
        let until = next_due.map_or(now, |due| now.min(TimestampMs(due.0 - 1)));
        self.summary = Some(TimerProgress { until, ..self.progress });
        Ok(next_due)
    }

    /// Adds messages that are new in the timer topic to the timetable.
    pub(crate) fn read_new(&mut self, store: &Store) -> Result<(), NotDelivered> {
        self.progress.next = self.progress.next.max(store.min_offset(TIMER_TOPIC, QUEUE));
        for unit in units_from(store, (TIMER_TOPIC, QUEUE), self.progress.next) {
            let unit = unit?;
            for entry in entries_of(store, &unit)? {
                self.timetable.add(entry)?;
            }
            self.progress.next = self.progress.next.plus(1);
            if !unit.is_blank() && unit.physical_offset < self.delivered().kept {
                self.progress.kept = self.progress.next;
            }
        }
        Ok(())
    }

    /// Appends one batch of the messages that are due at `now` to their real topics. After an
    /// error, the next call gets the failed messages again.
    fn deliver_batch(&mut self, appender: &Appender, now: TimestampMs) -> Result<(), NotDelivered> {
        let mut puts = appender.puts();
        let mut added = Vec::new();
        for entry in self.timetable.take_due(now, (BATCH, BATCH_BYTES))? {
            let store = &appender.store;
            // The entry is a state record that drops a recalled message, or the earlier copies of a
            // message.
            if !entry.is_message {
                if let Some((key, number)) = copy_of(store, &entry)? {
                    self.timetable.drop_copies_before(&key, entry.due, number);
                }
                continue;
            }

            let copy = if self.timetable.has_recalls() { copy_of(store, &entry)? } else { None };
            // After a failed read, the next round gets the same batch.
            if !self.timetable.is_dropped(entry.due, || copy)
                && add_copy(store, (entry.offset, entry.size), &mut puts)?
            {
                added.push(entry);
            }
        }

        let results = store_each(puts)?;
        let error = results.iter().find_map(|result| result.err());
        for (entry, _) in added.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            let bytes = appender.store.record_at(entry.offset, Some(entry.size)).ok().flatten();
            if let Some(record) = bytes.as_deref().and_then(|bytes| Record::decode(bytes).ok()) {
                appender
                    .stats
                    .events
                    .count(real_topic(&record), |totals| totals.timers_delivered += 1);
            }
        }

        let failed = added.into_iter().zip(results).filter(|(_, result)| result.is_err());
        self.timetable.settle(failed.map(|(entry, _)| entry).collect());
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Whether the progress has changed since the last state record.
    pub(crate) fn is_unsaved(&self) -> bool {
        *self.delivered() != self.saved
    }

    /// Whether a state record may be written now without exceeding their rate.
    pub(crate) fn may_save(&self) -> bool {
        self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_PERIOD)
    }

    /// Appends a state record if the progress has changed. Blocks.
    pub(crate) fn save(&mut self, appender: &Appender, delay: &Delay) -> Result<(), NotPut> {
        if self.is_unsaved() {
            let record = ProgressRecord { format: FORMAT, delivered: self.delivered().clone() };
            let body = serde_json::to_vec(&record).map_err(|_| NotPut::Unknown)?;
            self.saved_at = Some(Instant::now());
            appender.append_state_record((TIMER_PROGRESS_TOPIC, QUEUE), &body)?;
            self.saved = record.delivered;
            self.is_published = false;
        }

        if !self.is_published
            && let Some(summary) = self.summary
            && summary.next.0 > 0
        {
            delay.timers_delivered(summary);
            self.is_published = true;
        }
        Ok(())
    }
}

/// The saved progress: that of the newest state record, or else the summary in `delayOffset.json`,
/// which is all that a store of format 2 has. Includes the deliveries of Apache 5. Blocks.
pub(crate) fn load_delivered(store: &Store, delay: &Delay) -> Delivered {
    let of_file = || {
        let TimerProgress { next, until, .. } = delay.timer_progress();
        let last = store.units(TIMER_TOPIC, QUEUE, next.plus(-1), 1).ok()?.pop()?;
        // A time in the future is from a clock that was corrected since.
        let due = TimestampMs(until.min(store.now()).0 + 1);
        Some(Delivered::up_to(last.physical_offset.plus(1), due))
    };
    let of_rmq = newest_saved(store).or_else(of_file).unwrap_or_default();
    match delivered_by_apache(store) {
        Some((end, due)) => of_rmq.and_up_to(end, due),
        None => of_rmq,
    }
}

/// Apache 5 has delivered the messages before this offset in the log that were due before this time.
fn delivered_by_apache(store: &Store) -> Option<(PhysicalOffset, TimestampMs)> {
    let Checkpoint { read_time, next } = Checkpoint::of_apache(&store.config().root_dir)?;
    let next = next.min(store.max_offset(TIMER_TOPIC, QUEUE));
    let last = store.units(TIMER_TOPIC, QUEUE, next.plus(-1), 1).ok()?.pop()?;
    Some((last.physical_offset.plus(1), read_time))
}

/// The newest state record that can be read. An older one only makes messages repeat.
fn newest_saved(store: &Store) -> Option<Delivered> {
    let end = store.max_offset(TIMER_PROGRESS_TOPIC, QUEUE);
    (1..=MAX_RECORDS_TRIED).find_map(|back| saved_at_offset(store, end.plus(-back)))
}

fn saved_at_offset(store: &Store, offset: QueueOffset) -> Option<Delivered> {
    let unit = store.units(TIMER_PROGRESS_TOPIC, QUEUE, offset, 1).ok()?.pop()?;
    let bytes = store.record_of(&unit).ok()??;
    let record: ProgressRecord = serde_json::from_slice(Record::decode(&bytes).ok()?.body).ok()?;
    (record.format == FORMAT).then_some(record.delivered)
}
