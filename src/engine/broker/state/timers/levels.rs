//! Stores delayed messages in the queue of their delay level, and keeps the delivery progress of
//! each level (`broker.md` 5.4, `store.md` 5.1). `delay_delivery.rs` delivers the messages when
//! they are due.
//!
//! The progress is persisted in `config/delayOffset.json`, in the format of Java brokers.
//! Invariant: a message only counts as delivered in this file after the copy in its real topic has
//! been flushed to disk. After a crash, messages can therefore be delivered twice, but none is lost.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::config::keys::BrokerConfig;
use crate::state::appends::hidden_messages::Redirect;
use crate::state::catalog::table_file::{TableFile, TableFolder};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::{DelayOffsetTable, TimerProgress};
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::delay_level::DelayLevels;
use rmq_protocol::message::properties::{property, with_properties};
use rmq_protocol::name_rules::SCHEDULE_TOPIC;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{Arrivals, Store};
use rmq_util::text::unknown_keys::UnknownKeys;

/// The delay levels and their delivery progress.
pub struct Delay {
    levels: DelayLevels,
    pub(crate) file: TableFile,
    unknown_keys: UnknownKeys,
    progress: Mutex<Progress>,
    /// Notified when a message arrives in the schedule topic.
    pub news: Notify,
}

// Programs can rely on this trait, which the disk behind the file would take away.
impl std::panic::UnwindSafe for Delay {}

struct Progress {
    /// Includes each level that is in the file or has delivered messages.
    current: DelayOffsetTable,
    /// The content of the file.
    saved: DelayOffsetTable,
}

/// The queue of the schedule topic that holds the messages of a level.
pub fn queue_of(level: i32) -> QueueId {
    QueueId(level.saturating_sub(1))
}

impl Delay {
    pub fn open(folder: &TableFolder, config: &BrokerConfig) -> io::Result<Self> {
        let mut file = folder.file("delayOffset.json");
        let (saved, unknown_keys) = file.load_json::<DelayOffsetTable>()?;
        let levels = config.delay_levels().map_err(io::Error::other)?;
        let progress = Mutex::new(Progress { current: saved.clone(), saved });
        Ok(Self { levels, file, unknown_keys, progress, news: Notify::new() })
    }

    /// The delay levels.
    pub fn levels(&self) -> &DelayLevels {
        &self.levels
    }

    /// The configured levels with their delays, and the higher ones for which `store` has a queue.
    pub(crate) fn levels_in(&self, store: &Store) -> Vec<(i32, Option<Duration>)> {
        let stored =
            store.queue_ids(SCHEDULE_TOPIC).into_iter().map(|queue| queue.0.saturating_add(1));
        let levels =
            (1..=self.levels.max()).chain(stored.filter(|level| *level > self.levels.max()));
        levels.map(|level| (level, self.levels.delay(level))).collect()
    }

    /// Where to store a message with delay `level`, and with which properties. `None` if the level
    /// means no delay.
    pub fn redirect(
        &self,
        level: i32,
        real_place: (&str, QueueId),
        properties: &str,
    ) -> Option<Redirect> {
        let level = self.levels.clamp(level)?;
        let text = with_properties(properties, &[(property::DELAY, Some(&*level.to_string()))]);
        Some(Redirect::new((SCHEDULE_TOPIC, queue_of(level)), real_place, &text))
    }

    /// Offset at which the delivery of `level` continues: the saved one, or the start of the queue if
    /// none is saved or the saved one is outside the queue.
    pub fn next_of(&self, level: i32, store: &Store) -> QueueOffset {
        let queue = queue_of(level);
        let min = store.min_offset(SCHEDULE_TOPIC, queue);
        let max = store.max_offset(SCHEDULE_TOPIC, queue);
        let mut progress = self.progress.lock();
        let Some(saved) = progress.current.offset_table.get_mut(&level) else { return min };
        if !(min..=max).contains(saved) {
            tracing::warn!(level, %saved, %min, %max, "delayOffset.json does not fit the queue");
            *saved = min;
        }
        *saved
    }

    /// Moves progress that is beyond the end of its queue back to the start, and saves it: the
    /// deliveries that it counts may be missing too. Blocks.
    pub(crate) fn check_against(&self, store: &Store) {
        let saved = self.to_table().offset_table;
        let is_ahead = |(level, _): &(i32, _)| {
            saved.get(level) > Some(&store.max_offset(SCHEDULE_TOPIC, queue_of(*level)))
        };
        let mut has_moved = false;
        for (level, _) in self.levels_in(store).into_iter().filter(is_ahead) {
            self.next_of(level, store);
            has_moved = true;
        }
        if has_moved && store.flush_log() {
            self.save_all();
        }
    }

    /// The offset before which the messages of `level` are delivered, if any are.
    pub(crate) fn progress_of(&self, level: i32) -> Option<QueueOffset> {
        self.progress.lock().current.offset_table.get(&level).copied()
    }

    /// Records that all messages of `level` before `next` are delivered.
    pub fn delivered_to(&self, level: i32, next: QueueOffset) {
        self.progress.lock().current.offset_table.insert(level, next);
    }

    /// Wakes the delivery if one of `arrivals` is a delayed message.
    pub fn arrived(&self, arrivals: &[Arrivals]) {
        if arrivals.iter().any(|arrival| &**arrival.queue().topic() == SCHEDULE_TOPIC) {
            self.news.notify_one();
        }
    }

    /// Progress of each level for GET_BROKER_RUNTIME_INFO (28): a key and the value `next,max`.
    pub fn running_stats(&self, store: &Store) -> Vec<(String, String)> {
        let next = self.to_table().offset_table;
        let stat = |(level, next)| {
            let max = store.max_offset(SCHEDULE_TOPIC, queue_of(level));
            (format!("scheduleMessageOffset_{level}"), format!("{next},{max}"))
        };
        next.into_iter().map(stat).collect()
    }

    /// Progress of all levels, for GET_ALL_DELAY_OFFSET (45) and the file.
    pub fn to_table(&self) -> DelayOffsetTable {
        self.progress.lock().current.clone()
    }

    /// A summary of the progress of timer messages. The commit log has the exact progress.
    pub fn timer_progress(&self) -> TimerProgress {
        self.progress.lock().current.timer.unwrap_or_default()
    }

    /// Replaces [`Delay::timer_progress`].
    pub fn timers_delivered(&self, progress: TimerProgress) {
        self.progress.lock().current.timer = Some(progress);
    }

    pub(crate) fn unsaved(&self) -> Option<DelayOffsetTable> {
        let progress = self.progress.lock();
        (progress.current != progress.saved || !self.file.is_saved())
            .then(|| progress.current.clone())
    }

    pub(crate) fn save(&self, table: DelayOffsetTable) {
        let text = self.unknown_keys.added_to(table.encode_as(Form::Pretty));
        if self.file.save(&text).is_ok() {
            self.progress.lock().saved = table;
        }
    }

    /// Replaces the progress with that of the master. Only for slaves, which do not deliver delayed
    /// messages. Their log must contain the deliveries already.
    pub fn adopt(&self, table: DelayOffsetTable) {
        self.progress.lock().current = table;
        self.file.mark_complete();
    }

    /// Saves the progress. Call it only when the whole log is flushed.
    pub fn save_all(&self) {
        if let Some(table) = self.unsaved() {
            self.save(table);
        }
    }
}
