//! The cleaning thread deletes old files when they expire, are purged or disk space runs out (`store.md` 3.5;
//! Apache's `CleanCommitLogService` and `CleanConsumeQueueService`).
//!
//! The oldest files are deleted first. Each deletion is flushed to disk before the next file is
//! deleted, so that a crash leaves no gap in the log. Queue and index files are deleted after the
//! log files that they refer to, at the latest when the store is opened again. The last log file is
//! never deleted. A log file is also kept until all its messages are in the consume queues and the
//! index.

pub mod oldest_file;
pub mod rescued;
pub mod rules;
pub mod trusted_clock;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;

use self::oldest_file::{Deletion, OldestFile, Spared, decide};
use self::rules::{CleaningRules, Moment};
use self::trusted_clock::TrustedClock;
use super::append::space::FreeSpace;
use super::config::LiveConfig;
use super::disk::Disk;
use super::dispatch::dispatcher::ArrivalListener;
use super::dispatch::progress::DispatchProgress;
use super::error::{IoContext, StoreError};
use super::index::Index;
use super::layout::Unit;
use super::log::CommitLog;
use super::queues::Queues;
use super::queues::consume_queue::queue::Queue;
use super::queues::fit::{Target, UnitReader};
use super::recovery::checkpointer::Checkpointer;
use super::threads::wakeup::Wakeup;
use crate::error::Unavailable;
use crate::log::removed::{self, REMOVED_BY_HAND};
use rmq_protocol::name_rules::holds_state;
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

/// Maximum number of commit log files that one round deletes.
const MAX_FILES: usize = 10;
/// Number of rounds for which an operator's request is in effect.
const REQUESTED_ROUNDS: u32 = 20;

/// Deletes old files of `log`, and then the files of `queues` and `index` that refer to them.
pub struct Cleaning {
    pub config: Arc<LiveConfig>,
    pub log: Arc<CommitLog>,
    pub queues: Arc<Queues>,
    pub index: Option<Arc<Index>>,
    pub dispatched: Arc<DispatchProgress>,
    pub space: Arc<FreeSpace>,
    /// Wakes and stops the cleaning thread.
    pub wakeup: Arc<Wakeup>,
    /// Asked before a log file is deleted, and can prevent the deletion.
    pub listener: Arc<dyn ArrivalListener>,
    pub checkpointer: Arc<Checkpointer>,
    pub state: CleaningState,
}

/// The state that cleaning keeps between its rounds.
#[derive(Default)]
pub struct CleaningState {
    clock: Mutex<TrustedClock>,
    /// Number of rounds for which an operator's request is still in effect.
    requested: Mutex<u32>,
    /// Locked during a round.
    round: Mutex<RoundState>,
}

#[derive(Default)]
struct RoundState {
    /// The log's start offset for which queues and index were last cleaned.
    queues_cleaned_to: PhysicalOffset,
    held: Vec<HeldFile>,
    warned_at: Option<Instant>,
}

/// A deleted file that readers still hold, so that its disk space is not free yet.
struct HeldFile {
    readers: Weak<()>,
    since: Instant,
}

/// Number of files that a round deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    /// Commit log files.
    pub log_files: usize,
    /// Consume queue files.
    pub queue_files: usize,
    /// Index files.
    pub index_files: usize,
}

impl Cleaning {
    /// Runs until the store closes. `clock` has the wall-clock time.
    pub fn run(&self, clock: &dyn Disk) {
        while !self.wakeup.wait(self.config.load().cleaning.interval) {
            let cleaned = self.clean(Moment::at(clock.now()));
            if let Err(error) = self.restore_removed(false).and(cleaned) {
                tracing::error!(%error, "cleaning; the next round tries again");
            }
        }
    }

    /// Writes removed log files again. New messages in a removed file would be lost, so that stops the
    /// appends, unless the store `is_closing` anyway.
    pub fn restore_removed(&self, is_closing: bool) -> Result<(), StoreError> {
        let _round = self.state.round.lock();
        let _patching = self.log.damaged.patching.lock();
        for segment in removed::missing_files(&self.log)? {
            if !is_closing && segment.end() > self.log.written() {
                self.space.refusals.poison(Unavailable::Removed.reading(&segment.path));
            }
            removed::write_again(&*self.space.disk, &self.log, &segment)?;
        }
        Ok(())
    }

    /// Ends [`Cleaning::run`].
    pub fn stop(&self) {
        self.wakeup.stop();
    }

    /// Starts a round now, and lets the next rounds delete expired files at any hour.
    pub fn request(&self) {
        *self.state.requested.lock() = REQUESTED_ROUNDS;
        self.wakeup.wake();
    }

    fn take_request(&self) -> bool {
        let mut rounds = self.state.requested.lock();
        let is_requested = *rounds > 0;
        *rounds = rounds.saturating_sub(1);
        is_requested
    }

    /// Runs one round at `moment`.
    pub fn clean(&self, moment: Moment) -> Result<Cleaned, StoreError> {
        let mut round = self.state.round.lock();
        let config = self.config.load_full();
        let rules = &config.cleaning;
        let log_files = self.clean_log(&mut round, rules, moment)?;
        let mut cleaned = Cleaned { log_files, ..Cleaned::default() };

        let log_min = self.log.min();
        if log_min > round.queues_cleaned_to {
            let queues = clean_queues(&self.queues, log_min, rules, &self.wakeup);
            cleaned.queue_files = queues.files;
            if let Some(index) = &self.index {
                cleaned.index_files = index.remove_before(log_min)?;
            }
            if queues.all {
                round.queues_cleaned_to = log_min;
            }
        }

        if cleaned != Cleaned::default() {
            let Cleaned { log_files, queue_files, index_files } = cleaned;
            tracing::info!(log_files, queue_files, index_files, %log_min, "cleaned");
        }
        Ok(cleaned)
    }

    /// Deletes the oldest commit log files as far as the rules allow. Returns their number.
    fn clean_log(
        &self,
        round: &mut RoundState,
        rules: &CleaningRules,
        moment: Moment,
    ) -> Result<usize, StoreError> {
        let is_requested = self.take_request();
        let now = self.trusted_time(|| moment.time);
        let mut used = self.space.most_used();
        let mut removed = 0;
        let mut queues_flushed_to = PhysicalOffset(0);

        while removed < MAX_FILES {
            let Some(first) = self.log.segments.first() else { break };
            let end = first.end();
            let is_removed_by_hand =
                end < self.log.written() && self.log.segments.is_removed(&first)?;
            if is_removed_by_hand {
                tracing::warn!(path = %first.path.display(), "{REMOVED_BY_HAND}");
            }
            let modified = last_written(&self.log, now)?;
            let is_expired = modified.is_some_and(|modified| rules.is_expired(modified, now));
            let file = OldestFile {
                allowed: rules.allowed(moment.hour, used, is_requested),
                is_dispatched: end <= self.dispatched.to(),
                is_removed_by_hand,
                is_expired,
                waits_for_consumers: !is_requested
                    && modified.is_some_and(|at| rules.waits_for_consumers(at, now, used)),
                spares_unread: rules.spares_unread,
                is_space_coming: round.is_waiting(rules),
            };

            let spared = match decide(file) {
                Deletion::Delete(spared) => spared,
                Deletion::DeleteIfPurged if self.is_all_purged(end) => Spared::Marked,
                Deletion::DeleteIfPurged | Deletion::Keep => break,
            };
            assert!(file.is_dispatched, "the messages before {end} are not in their queues");

            // This thread must not count as a reader of the deleted file.
            let readers = first.readers();
            let path = first.path.clone();
            drop(first);
            if !self.listener.removing(end, spared) {
                break;
            }

            if queues_flushed_to < end {
                queues_flushed_to = self.flush_queues();
            }
            if !self.log.segments.remove_first()? {
                break;
            }

            tracing::info!(
                path = %path.display(), is_expired, used,
                last_written = modified.map(|at| display(at.local_text("%FT%T%:z"))),
                "a commit log file is removed"
            );
            removed += 1;
            round.held.push(HeldFile { readers, since: Instant::now() });
            if removed < MAX_FILES && self.wakeup.sleep(rules.log_pause) {
                break;
            }
            used = self.space.most_used();
        }

        // Lets the store accept messages again if the deletions have freed enough space.
        self.space.check();
        if removed == 0 && rules.is_short_of_room(used) {
            tracing::warn!(used, "the disk is nearly full, and no file can be removed");
        }
        round.warn_of_slow_readers(rules);
        Ok(removed)
    }

    /// Flushes the queues before their log files go. After a power cut, queues without their units would
    /// count from an earlier offset. Returns the end of the messages that this has covered.
    fn flush_queues(&self) -> PhysicalOffset {
        let dispatched = self.dispatched.to();
        if let Err(error) = self.checkpointer.flush_and_save() {
            tracing::warn!(%error, "the queues are not flushed before cleaning");
        }
        dispatched
    }

    /// Whether purges have left no readable message before `end`. The state logs of the broker do not
    /// count: the broker saves their state before any deletion.
    fn is_all_purged(&self, end: PhysicalOffset) -> bool {
        let queues = &*self.queues;
        let begins_later = |queue: &Arc<Queue>| {
            let start = queue.start();
            let is_later = |unit: Unit| {
                unit.physical_offset >= end
                    && matches!(
                        UnitReader::new(&self.log, queue).follow(start, &unit),
                        Target::Message(_)
                    )
            };
            holds_state(queue.topic())
                || start >= queue.max()
                || queues.files.unit_at(queue, start).is_ok_and(|unit| unit.is_some_and(is_later))
        };

        queues.purged.end.load(Ordering::Acquire) > self.log.min().0
            && !queues.are_incomplete.load(Ordering::Acquire)
            && queues.all().iter().all(begins_later)
    }

    /// Returns the time of the wall clock `wall`. If the clock was set forward less than
    /// `fileReservedTime` ago, returns the time without that change.
    pub fn trusted_time(&self, wall: impl FnOnce() -> TimestampMs) -> TimestampMs {
        let keep = self.config.load().cleaning.keep;
        // The clocks are read under the lock, because an outdated reading would look like a jump.
        let mut clock = self.state.clock.lock();
        clock.time(Instant::now(), wall(), keep)
    }

    /// Deletes the files of queues whose records have all left the log. Returns the number of
    /// queues.
    pub fn remove_expired_queues(&self) -> Result<usize, StoreError> {
        let _round = self.state.round.lock();
        let log_min = self.log.min();
        let mut removed = 0;
        for queue in self.queues.all() {
            if holds_state(queue.topic()) {
                continue;
            }
            if self.queues.files.remove_expired(&queue, log_min)? {
                tracing::info!(topic = %queue.topic(), queue = %queue.id(), "an expired queue is removed");
                removed += 1;
            }
        }
        Ok(removed)
    }
}

/// When the first commit log file was last written. If that date is in the future, because the
/// clock was set back, uses the first later file with a date that is not. `None` if there is none.
fn last_written(log: &CommitLog, now: TimestampMs) -> Result<Option<TimestampMs>, StoreError> {
    for segment in log.segments.all() {
        let modified = segment.file.modified().or_io("look at", &segment.path)?;
        if modified <= now {
            return Ok(Some(modified));
        }
    }
    Ok(None)
}

/// Result of [`clean_queues`].
struct CleanedQueues {
    files: usize,
    /// Whether every queue was cleaned.
    all: bool,
}

/// Deletes queue files whose records are all before `log_min`. Continues with the next queue if one
/// fails. Ends early if `wakeup` is stopped.
fn clean_queues(
    queues: &Queues,
    log_min: PhysicalOffset,
    rules: &CleaningRules,
    wakeup: &Wakeup,
) -> CleanedQueues {
    let mut cleaned = CleanedQueues { files: 0, all: true };
    for queue in queues.all() {
        match queues.files.clean(&queue, log_min) {
            Ok(0) => {}
            Ok(files) => {
                cleaned.files += files;
                if wakeup.sleep(rules.queue_pause) {
                    cleaned.all = false;
                    break;
                }
            }
            Err(error) => {
                cleaned.all = false;
                tracing::warn!(%error, topic = %queue.topic(), queue = %queue.id(), "cleaning a queue");
            }
        }
    }
    cleaned
}

impl RoundState {
    /// Whether disk space held by readers is expected to become free soon.
    fn is_waiting(&mut self, rules: &CleaningRules) -> bool {
        self.held.retain(|held| held.readers.strong_count() > 0);
        self.held.iter().any(|held| held.since.elapsed() < rules.reader_patience)
    }

    /// Logs a warning from time to time while readers hold deleted files for too long.
    fn warn_of_slow_readers(&mut self, rules: &CleaningRules) {
        self.held.retain(|held| held.readers.strong_count() > 0);
        let is_late = self.held.iter().any(|held| held.since.elapsed() >= rules.reader_patience);
        let is_due = self.warned_at.is_none_or(|at| at.elapsed() >= rules.reader_reminder);
        if is_late && is_due {
            self.warned_at = Some(Instant::now());
            let files = self.held.len();
            tracing::warn!(
                files,
                "slow readers hold removed commit log files; their room is not free yet"
            );
        }
    }
}
