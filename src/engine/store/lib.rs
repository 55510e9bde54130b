//! The storage engine: an append-only commit log and the files derived from it, in the formats of
//! Apache RocketMQ 4.9.
//!
//! The commit log is the source of truth. Consume queues, index and checkpoint are derived from it
//! and can be deleted while the store is closed: the next start rebuilds them.
//!
//! [`Store`] puts the parts together and starts a thread for each of these:
//! - `append::append_thread` appends messages to the commit log.
//! - `append::flush` flushes the commit log to disk.
//! - `dispatch::dispatch_thread` adds appended messages to the consume queues and the index.
//! - `append::next_file` creates the next commit log file in advance.
//! - `cleaning` deletes expired files.
//! - `mending` checks the store for damage, and repairs it.
//! - `light` adds messages to light queues, if the store has any.
//! - `threads::periodic` reports timeouts to senders that wait for a flush, checks disk space,
//!   flushes queues and saves the checkpoint.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-protocol` and `rmq-util`. It knows no network, and has no async code.

mod append;
mod cleaning;
mod config;
mod deletions;
mod disk;
mod dispatch;
mod error;
mod index;
pub mod inspect;
mod layout;
mod light;
mod log;
mod purge_reach;
mod purges;
mod queues;
mod read;
mod reading;
mod recovery;
mod repairs;
mod threads;
mod upkeep;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

pub use self::append::group::{
    AppendSink, AppendStatus, Appended, Entries, Entry, Group, Refused, RefusedReason, Ticket,
    Waited,
};
pub use self::append::group_log::{GroupLog, GroupLogError};
pub use self::append::overdue::FlowRules;
pub use self::append::replica::Replica;
pub use self::append::replica::error::ReplicaError;
pub use self::append::waiting_groups::{AppendedBy, WaitingAppends};
pub use self::cleaning::oldest_file::Spared;
pub use self::cleaning::rules::{CleaningRules, Moment};
pub use self::disk::Replacing;
pub use self::disk::mmap::{WritableRegion, release_free_memory, resolve_without_plugins};
pub use self::disk::{
    create_dir_durably, data_len, durable_file, envelope, newest_copy, two_copies,
};
pub use self::dispatch::dispatcher::tags_code_of;
pub use self::dispatch::dispatcher::{Arrival, ArrivalListener, Arrivals, unit_tag};
pub use self::layout::{AUDIT_DIR, GROUP_MARKS_DIR, timer_code};
pub use self::layout::{GROUP_DIR, RECALL_NOTE};
pub(crate) use self::light::LightIndex;
pub use self::light::{Head, LightMessage, LightQueue};
pub use self::log::records::has_lost_records;
pub use self::log::scan::{EndCause, resembles_lost_sector};
pub use self::purges::{Purge, Purger, RETENTION_RECORDS, topics_behind};
pub use self::queues::consume_queue::queue::Queue;
pub use self::queues::deleted_topics::Deletion;
pub use self::read::query::IndexQuery;
pub use self::recovery::ownership::{check_format, was_served};
pub use self::recovery::recover::RecoveryReport;
pub use self::recovery::unsupported::check_supported;
pub use self::repairs::Health;
pub use self::repairs::overwrite::History;
pub use cleaning::Cleaned;
pub use config::{FlushMode, StoreConfig, share_of_memory};
pub use disk::{DirEntry, Disk, DiskFile, DiskLock, DiskSpace, LockOutcome, OsDisk};
pub use error::{StoreError, Unavailable};
pub use layout::{
    ABORT_FILE, CHECKPOINT_FILE, CONSUME_QUEUE_DIR, ExtUnit, INDEX_DIR, KeyHashes, Kind, UNIT_LEN,
    Unit, UnitTag, key_hash, key_hashes, tags_hash,
};
pub use read::{ReadLimits, ReadResult, ReadStatus, Wanted};

use self::append::Submissions;
use self::append::append_thread::{Appender, NextStep};
use self::append::flush::Flusher;
use self::append::next_file::NextFile;
use self::append::refusals::Refusals;
use self::append::space::FreeSpace;
use self::append::writer::LogWriter;
use self::cleaning::rescued::Rescued;
use self::cleaning::{Cleaning, CleaningState};
use self::config::LiveConfig;
use self::dispatch::dispatch_thread::DispatchThread;
use self::dispatch::progress::{DispatchProgress, dispatch_limit};
use self::dispatch::waiting_rounds::WaitingRounds;
use self::index::Index;
use self::log::CommitLog;
use self::queues::Queues;
use self::recovery::Recovered;
use self::recovery::checkpoint::Checkpoint;
use self::recovery::checkpointer::Checkpointer;
use self::recovery::ownership::Ownership;
use self::repairs::Repairer;
use self::threads::Threads;
use self::threads::periodic::PeriodicWork;
use self::threads::wakeup::Wakeup;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// An open store. [`Store::close`] shuts it down cleanly. Dropping it without that call only stops
/// its threads: the next start then recovers as after a crash.
pub struct Store {
    config: Arc<LiveConfig>,
    disk: Arc<dyn Disk>,
    log: Arc<CommitLog>,
    queues: Arc<Queues>,
    index: Option<Arc<Index>>,
    light: Arc<LightIndex>,
    refusals: Arc<Refusals>,
    appender: Arc<Appender>,
    next_file: Arc<NextFile>,
    space: Arc<FreeSpace>,
    flusher: Arc<Flusher>,
    dispatch: Arc<WaitingRounds>,
    dispatch_thread: Arc<DispatchThread>,
    dispatched: Arc<DispatchProgress>,
    /// The log as a group of brokers changes it; `None` without a group.
    group: Option<Arc<GroupLog>>,
    cleaning: Arc<Cleaning>,
    repairer: Arc<Repairer>,
    rescued: Rescued,
    report: RecoveryReport,
    running: Mutex<Option<RunningStore>>,
}

/// The parts of a store that are released when it is closed.
struct RunningStore {
    ownership: Ownership,
    checkpointer: Arc<Checkpointer>,
    threads: Threads,
}

fn free_space(
    config: &Arc<LiveConfig>,
    disk: &Arc<dyn Disk>,
    recovered: &Checkpointer,
    enough_bytes: Option<NonZeroU64>,
) -> FreeSpace {
    FreeSpace {
        config: config.clone(),
        disk: disk.clone(),
        log: recovered.log.clone(),
        queue_root: recovered.queues.files.root().to_owned(),
        refusals: recovered.refusals.clone(),
        cleaning: Arc::default(),
        enough_bytes,
    }
}

impl Store {
    /// Locks, loads and recovers the store below `config.root_dir`, then starts its threads.
    pub fn open(
        config: StoreConfig,
        arrivals: Arc<dyn ArrivalListener>,
    ) -> Result<Arc<Self>, StoreError> {
        Self::open_on(Arc::new(OsDisk), config, arrivals)
    }

    /// Like [`Store::open`], but on the given `disk`.
    pub fn open_on(
        disk: Arc<dyn Disk>,
        config: StoreConfig,
        arrivals: Arc<dyn ArrivalListener>,
    ) -> Result<Arc<Self>, StoreError> {
        Self::open_with(disk, config, None, arrivals)
    }

    /// Like [`Store::open_on`]. `enough_bytes` is `diskSpaceEnoughBytes`.
    pub fn open_with(
        disk: Arc<dyn Disk>,
        config: StoreConfig,
        enough_bytes: Option<NonZeroU64>,
        arrivals: Arc<dyn ArrivalListener>,
    ) -> Result<Arc<Self>, StoreError> {
        let mut config = config.checked()?;
        // Parts of the log can be in folders that the settings do not name.
        log::former_folders::add_to(&mut config, &*disk)?;
        let store = match Self::open_once(&disk, &config, enough_bytes, &arrivals) {
            // The first flush of a file also reports write errors from before it was opened. The
            // second attempt no longer sees them, and rewrites what the first one wrote.
            Err(error) if error.is_failed_flush() => {
                tracing::warn!(%error, "a flush failed while the store was opened; trying again");
                Self::open_once(&disk, &config, enough_bytes, &arrivals)
            }
            opened => opened,
        }?;

        if let Err(error) = log::former_folders::save(&config, &*disk) {
            // A store on a full disk must still open for reading.
            tracing::warn!(%error, "the folders of the commit log are not saved");
        }
        // Purges do not change the queue files, so each start applies the purge records again.
        if let Err(error) = store.follow_purges(&|_, _| ()) {
            tracing::error!(%error, "purged messages can be read until the store is repaired");
        }
        Ok(store)
    }

    /// Recovers the store, connects its components and starts their threads.
    fn open_once(
        disk: &Arc<dyn Disk>,
        config: &StoreConfig,
        enough_bytes: Option<NonZeroU64>,
        arrivals: &Arc<dyn ArrivalListener>,
    ) -> Result<Arc<Self>, StoreError> {
        let Recovered { ownership, health_file, checkpointer, dispatcher, report } =
            recovery::open(disk, config, arrivals.expects_slave())?;
        let checkpointer = Arc::new(checkpointer);
        let Checkpointer { log, queues, index, checkpoint, refusals, dispatched, .. } =
            &*checkpointer;

        let dispatch = Arc::new(WaitingRounds::new(config.max_waiting_dispatch));
        let config = Arc::new(LiveConfig::from_pointee(config.clone()));
        let space = Arc::new(free_space(&config, disk, &checkpointer, enough_bytes));
        let cleaning = Arc::new(Cleaning {
            config: config.clone(),
            log: log.clone(),
            queues: queues.clone(),
            index: index.clone(),
            dispatched: dispatched.clone(),
            space: space.clone(),
            wakeup: space.cleaning.clone(),
            listener: arrivals.clone(),
            checkpointer: checkpointer.clone(),
            state: CleaningState::default(),
        });
        let next_file = Arc::new(NextFile::new(log.clone(), space.clone()));
        let dispatch_thread = Arc::new(DispatchThread {
            config: config.clone(),
            log: log.clone(),
            waiting: dispatch.clone(),
            progress: dispatched.clone(),
            dispatcher: Mutex::new(dispatcher),
            listener: arrivals.clone(),
            refusals: refusals.clone(),
            next_file: next_file.clone(),
        });
        let flusher = Arc::new(Flusher::new(checkpoint, &dispatch_thread));

        let mut store = Self {
            repairer: Arc::new(Repairer::new(health_file, &cleaning, &dispatch_thread)),
            appender: Arc::new(Appender::new(&space, &flusher, &dispatch_thread)),
            flusher,
            next_file,
            group: None,
            light: Arc::new(LightIndex::new(disk.clone(), &config.load().root_dir, log.clone())),
            rescued: Rescued::load(disk.clone(), &config.load().root_dir)?,
            disk: disk.clone(),
            config,
            log: log.clone(),
            queues: queues.clone(),
            index: index.clone(),
            refusals: refusals.clone(),
            space,
            dispatch,
            dispatch_thread,
            dispatched: dispatched.clone(),
            cleaning,
            report,
            running: Mutex::new(None),
        };

        store.group = store.new_group_log(checkpoint.clone());
        store.start(ownership)?;
        Ok(Arc::new(store))
    }

    fn new_group_log(&self, checkpoint: Arc<Checkpoint>) -> Option<Arc<GroupLog>> {
        let NextStep::Commit(uncommitted) = &self.appender.next else { return None };
        Some(Arc::new(GroupLog {
            checkpoint,
            log: self.log.clone(),
            writer: self.appender.writer.clone(),
            refusals: self.refusals.clone(),
            uncommitted: uncommitted.clone(),
            flusher: self.flusher.clone(),
            dispatch: self.dispatch.clone(),
            dispatched: self.dispatched.clone(),
            queues: self.queues.clone(),
            index: self.index.clone(),
            disk: self.disk.clone(),
            inherited: Mutex::new(self.log.written()),
            recovered_from: (!self.report.clean).then_some(self.report.scanned_from),
            term: Mutex::default(),
        }))
    }

    /// Starts the threads. They are stopped in the same order, so each is started after those that
    /// pass messages to it.
    fn start(&self, ownership: Ownership) -> Result<(), StoreError> {
        let dispatch = &self.dispatch_thread;
        // Dispatch the rest of the log, as far as its damage can be repaired now. A store without
        // copies has no repair to wait for.
        let mut stopped_at = None;
        while self.queues.are_incomplete.load(Ordering::Acquire) && !dispatch.catch_up() {
            if self.repairer.repair.for_reader(self.dispatched_to()).is_err() {
                break;
            }
            // Stop if this attempt has made no progress.
            if stopped_at.replace(self.dispatched_to()) == stopped_at {
                break;
            }
        }
        // If a disk is full, the store must refuse messages from the start.
        self.space.check();
        self.report.log();

        let config = self.config.load_full();
        let mut threads = Threads::new(config.root_dir.clone(), self.refusals.clone());
        threads.start("append", &self.appender, |a| a.submissions.close(), Appender::run)?;
        threads.start("flush", &self.flusher, Flusher::stop, Flusher::run)?;
        threads.start("dispatch", dispatch, |d| d.waiting.stop(), DispatchThread::run)?;
        threads.start("files", &self.next_file, NextFile::stop, NextFile::run)?;
        let disk = self.disk.clone();
        threads.start("cleaning", &self.cleaning, Cleaning::stop, move |c| c.run(&*disk))?;
        threads.start("mending", &self.repairer, |m| m.wakeup.stop(), Repairer::run)?;

        let checkpointer = self.cleaning.checkpointer.clone();
        let periodic = PeriodicWork {
            config: self.config.clone(),
            flusher: self.flusher.clone(),
            space: self.space.clone(),
            checkpointer: checkpointer.clone(),
            log: self.log.clone(),
            uncommitted: self.group.as_ref().map(|group| group.uncommitted.clone()),
        };
        let wakeup = Arc::new(Wakeup::default());
        threads.start("periodic", &wakeup, Wakeup::stop, move |w| periodic.run(w))?;
        *self.running.lock() = Some(RunningStore { ownership, checkpointer, threads });
        Ok(())
    }

    fn log_writer(&self) -> LogWriter {
        let flush = self.config.load().flush;
        LogWriter::new(self.log.clone(), self.next_file.clone(), self.space.clone(), flush)
    }

    /// What recovery found and did when the store was opened.
    pub fn recovery_report(&self) -> &RecoveryReport {
        &self.report
    }

    /// Shuts down cleanly: appends, dispatches and flushes everything submitted, then removes the
    /// `abort` file. Fails if an earlier flush failed. A second call does nothing.
    pub fn close(&self) -> Result<(), StoreError> {
        let running = self.running.lock().take();
        let Some(RunningStore { ownership, checkpointer, threads }) = running else {
            return Ok(());
        };
        drop(threads);
        self.cleaning.restore_removed(true)?;
        self.next_file.discard()?;
        if let Some(reason) = self.refusals.poisoned() {
            return Err(StoreError::Poisoned { reason: reason.to_string() });
        }

        checkpointer.flush_and_save()?;
        let mut is_indexed = !self.index_failed();
        if let Some(index) = &self.index {
            index.flush_last()?;
            is_indexed &= !index.is_header_due();
        }

        let is_dispatched = self.dispatched_to() >= dispatch_limit(&self.log, &self.config.load());
        ownership.release(is_indexed && is_dispatched)
    }

    /// The wall-clock time that records are stamped with.
    pub fn now(&self) -> TimestampMs {
        self.disk.now()
    }

    /// The time used to decide whether messages have expired. It is the wall-clock time, except
    /// that a jump forward is ignored until it has lasted for `fileReservedTime`.
    pub fn trusted_now(&self) -> TimestampMs {
        self.cleaning.trusted_time(|| self.now())
    }

    /// The handle of a queue, created on first use. Later calls are a map lookup.
    pub fn queue(&self, topic: &TopicName, id: QueueId) -> Arc<Queue> {
        self.queues.get(topic, id)
    }

    /// The handle of a queue; `None` if the queue has neither a handle nor messages.
    pub fn find_queue(&self, topic: &str, id: QueueId) -> Option<Arc<Queue>> {
        self.queues.find(topic, id)
    }

    /// All topics that have queues in this store, with their queue ids.
    pub fn topics(&self) -> Vec<(TopicName, Vec<QueueId>)> {
        let mut topics = self.queues.topics();
        topics.retain(|(topic, _)| !self.is_vacant(topic));
        topics
    }

    /// An empty buffer for the records of a [`Group`], reused from an earlier group if possible.
    pub fn spare_buffer(&self) -> Vec<u8> {
        self.appender.submissions.spare.take()
    }

    /// Queues records for the append thread, without blocking. On refusal the error returns the
    /// group.
    pub fn submit(&self, group: Group) -> Result<(), Refused> {
        self.submit_for(group, AppendedBy::AppendThread).map(drop)
    }

    /// Like [`Store::submit`], but names the thread that should append. If the result is
    /// [`AppendedBy::Helper`], the caller must have [`Store::help_append`] called.
    pub fn submit_for(&self, group: Group, preferred: AppendedBy) -> Result<AppendedBy, Refused> {
        match self.refusal() {
            Some(RefusedReason::DiskFull) if group.ticket.uses_reserve => {}
            Some(reason) => return Err(Refused::new(group, reason)),
            None => {}
        }
        self.appender.submissions.waiting.add(group, preferred)
    }

    /// Lets other threads append in place of the append thread. `on_block` is called every 10 ms while
    /// such a helper waits for the disk, and must not block.
    pub fn allow_helpers(&self, on_block: impl Fn() + Send + Sync + 'static) {
        self.appender.submissions.waiting.allow_helpers(Box::new(on_block));
    }

    /// Lets `executor` report results while the append thread is busy. Only the first call has an
    /// effect.
    pub fn report_through(&self, executor: append::reports::Executor) {
        drop(self.appender.submissions.executor.set(executor));
    }

    /// Appends the waiting groups on the calling thread, unless another thread does. Also dispatches
    /// them if nothing else waits for that. Blocks if the disk stalls.
    pub fn help_append(&self) {
        self.appender.help();
    }

    /// Why the store refuses messages now; `None` while it accepts them.
    pub fn refusal(&self) -> Option<RefusedReason> {
        self.refusals.reason()
    }

    /// The writer that appends a master's data to this slave's log; `None` unless the store is a
    /// replica. Only one may exist at a time, and it must be dropped before the store is closed.
    pub fn replica(&self) -> Option<Replica> {
        if !self.config.load().is_replica {
            return None;
        }
        Some(Replica::new(
            self.log_writer(),
            self.queues.clone(),
            self.refusals.clone(),
            self.dispatch.clone(),
            self.dispatched.clone(),
        ))
    }

    /// The log as a group of brokers changes it; `None` without a group.
    pub fn group_log(&self) -> Option<Arc<GroupLog>> {
        self.group.clone()
    }

    /// Calls `listener` whenever [`Store::log_bytes`] can return more. It runs on the append thread
    /// or the flush thread and must not block. Only the first call of this method has an effect.
    pub fn on_growth(&self, listener: impl Fn() + Send + Sync + 'static) {
        self.log.on_growth(self.config.load().flush, Box::new(listener));
    }

    /// Log bytes to replicate to slaves: at most `max` bytes from `offset` on, as a slice of one
    /// mapped file. `None` if there is nothing to send yet. Under [`FlushMode::Sync`] only flushed
    /// bytes are returned, so that after a power cut no slave has more than this log. Ends before
    /// a damaged record. May block on disk I/O.
    pub fn log_bytes(&self, offset: PhysicalOffset, max: usize) -> Option<Bytes> {
        let end = match self.config.load().flush {
            FlushMode::Async => self.log.written(),
            FlushMode::Sync => self.log.flushed(),
        };
        self.log.checked_slice(end, offset, max)
    }

    /// Size of each commit log file, in bytes.
    pub fn log_file_size(&self) -> u64 {
        self.log.segments.file_size()
    }

    /// The message for clients whose request is refused with `reason`: names the current cause with
    /// numbers, but no paths of this machine.
    pub fn why(&self, reason: RefusedReason) -> String {
        let refusals = &self.refusals;
        let known = match reason {
            // The first words are those of Apache.
            RefusedReason::Replica if refusals.has_too_few_copies() => {
                return "in-sync replicas not enough: the other copy is away, and minInSyncReplicas or inSyncReplicas is 2".to_owned();
            }
            RefusedReason::DiskFull => refusals.full_disk().map(|full| full.to_string()),
            RefusedReason::QueueError => refusals.queue_error(),
            RefusedReason::Poisoned => refusals.poisoned().map(StoreError::without_paths),
            _ => None,
        };
        known.map_or_else(|| reason.to_string(), |cause| format!("{reason}: {cause}"))
    }

    /// The last field of a message's queue unit: hash of the tags, or delay of a delayed message.
    pub fn unit_tag(&self, topic: &str, properties: &str) -> UnitTag {
        unit_tag(&self.config.load(), topic, properties)
    }

    /// First offset of a queue; 0 if the queue does not exist.
    pub fn min_offset(&self, topic: &str, id: QueueId) -> QueueOffset {
        self.find_queue(topic, id).map(|queue| queue.start()).unwrap_or_default()
    }

    /// The offset after the last readable message; 0 if the queue does not exist.
    pub fn max_offset(&self, topic: &str, id: QueueId) -> QueueOffset {
        self.find_queue(topic, id).map(|queue| queue.max()).unwrap_or_default()
    }

    /// Removes the queues of topics, whose offsets then begin at 0 again. Their records stay in the log until
    /// their files expire. `deletions.rs` has the deletion that keeps the offsets.
    pub fn remove_topics(&self, topics: &[&str]) -> Result<(), StoreError> {
        // In a group, other records may still replace those that are not committed.
        self.queues.remove_topics(topics, self.oldest_kept()..self.log.readable_end())
    }

    /// The removed topics whose records the log may still contain, each with the log offset at which
    /// these records end.
    pub fn removed_topics(&self) -> Vec<(TopicName, PhysicalOffset)> {
        self.queues.deleted_topics.removals()
    }

    /// On a slave or follower: removes the messages of each topic before its log offset, as the master did. The
    /// topic may have been created again since. Blocks.
    pub fn repeat_removals(&self, removals: &[(&str, PhysicalOffset)]) -> Result<(), StoreError> {
        let mut new = Vec::new();
        let mut unfinished = Vec::new();
        for &(topic, end) in removals.iter().filter(|(_, end)| *end > self.oldest_kept()) {
            if !self.is_deleted(topic, end.plus(-1)) {
                new.push((topic, end));
            } else if self.queues.has_older(topic, end) {
                unfinished.push((topic, end));
            }
        }
        if !new.is_empty() {
            self.queues.deleted_topics.add_removals(&new, self.oldest_kept())?;
        } else if unfinished.is_empty() {
            return Ok(());
        }

        self.await_queues()?;
        for (topic, end) in new.into_iter().chain(unfinished) {
            // Replication goes on, and must not add a unit between the check of a queue and its clearing.
            let _dispatcher = self.dispatch_thread.dispatcher.lock();
            self.queues.clear_older(topic, end)?;
        }
        Ok(())
    }

    /// First offset that the log still contains.
    pub fn min_physical_offset(&self) -> PhysicalOffset {
        self.log.min()
    }

    /// End of the log.
    pub fn max_physical_offset(&self) -> PhysicalOffset {
        self.log.written()
    }

    /// Offset up to which the log is flushed to disk.
    pub fn flushed_to(&self) -> PhysicalOffset {
        self.log.flushed()
    }

    /// Offset up to which the log is dispatched to the consume queues and the index.
    pub fn dispatched_to(&self) -> PhysicalOffset {
        self.dispatched.to()
    }

    /// Blocks until everything now in the log is dispatched, or until `timeout` has passed.
    /// Returns whether it is dispatched. Under [`FlushMode::Sync`] only flushed records count.
    pub fn wait_for_dispatch(&self, timeout: Duration) -> bool {
        let limit = dispatch_limit(&self.log, &self.config.load());
        self.dispatched.wait_for(limit, timeout)
    }

    /// Bytes of the log that are not dispatched yet.
    pub fn dispatch_behind_bytes(&self) -> u64 {
        let behind = self.max_physical_offset().since(self.dispatched_to());
        u64::try_from(behind).unwrap_or(0)
    }

    /// How long the append thread has been busy with its current round, in milliseconds; 0 if it is
    /// idle (`pageCacheLockTimeMills`).
    pub fn append_busy_ms(&self) -> i64 {
        self.appender.submissions.round.elapsed_ms()
    }

    /// Requests that wait for the append thread.
    pub fn waiting_appends(&self) -> WaitingAppends {
        self.appender.submissions.waiting.load()
    }

    /// Whether the append thread was stuck in a write at the last [`Store::control_flow`].
    pub fn is_stuck(&self) -> bool {
        self.refusals.is_stuck()
    }

    /// Checks whether the append thread is stuck, and rejects groups that have waited too long by
    /// calling their sinks. Returns when to call this method again at the latest.
    pub fn control_flow(&self, rules: &FlowRules) -> Option<Instant> {
        let Submissions { waiting, round, .. } = &self.appender.submissions;
        append::overdue::check(round.elapsed_ms(), waiting, &self.refusals, rules)
    }

    /// Disk space of the commit log. With several disks, that of the least used one.
    pub fn commit_log_space(&self) -> Result<DiskSpace, StoreError> {
        self.space.of_log()
    }

    /// Disk space of each writable folder of the commit log.
    pub fn commit_log_spaces(&self) -> Vec<(&Path, Result<DiskSpace, StoreError>)> {
        let dirs = self.log.segments.dirs().writable();
        dirs.iter().map(|dir| (dir.as_path(), self.space.of(dir))).collect()
    }

    /// Disk space of the consume queues.
    pub fn consume_queue_space(&self) -> Result<DiskSpace, StoreError> {
        self.space.of_queues()
    }

    /// Whether the disks have so many free bytes that their used shares do not count.
    pub fn has_ample_space(&self) -> bool {
        self.space.is_ample()
    }

    /// Bytes that can be written to the log until its disk counts as `ratio` full.
    pub fn log_space_below(&self, ratio: f64) -> Result<u64, StoreError> {
        Ok(self.space.left_below(&self.space.of_log()?, ratio))
    }

    /// Runs one round of cleaning. The store does so itself every `cleanResourceInterval`. Blocks.
    pub fn clean(&self, moment: Moment) -> Result<Cleaned, StoreError> {
        self.cleaning.clean(moment)
    }

    /// Starts cleaning now, and lets the next rounds delete expired files at any hour.
    pub fn clean_by_hand(&self) {
        self.cleaning.request();
    }

    /// The current settings.
    pub fn config(&self) -> Arc<StoreConfig> {
        self.config.load_full()
    }

    /// Applies the settings of `new` that can change while the store is open. All others keep their
    /// values.
    pub fn reconfigure(&self, new: &StoreConfig) {
        let old = self.config.load_full();
        let next = old.with_changeable(new);
        let has_new_rules = next.cleaning != old.cleaning;
        self.config.store(Arc::new(next));
        self.flusher.settings_changed();
        if has_new_rules {
            self.cleaning.wakeup.wake();
        }
    }

    /// Deletes the files of queues whose records have all been removed from the log, and returns
    /// the number of such queues. New messages continue their offsets.
    pub fn remove_expired_queues(&self) -> Result<usize, StoreError> {
        self.cleaning.remove_expired_queues()
    }

    /// Whether index entries are missing because they could not be written. The store retries every
    /// second while it is open, and rebuilds them at the next start.
    pub fn index_failed(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_behind())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(RunningStore { ownership, threads, .. }) = self.running.lock().take() {
            drop(threads);
            if let Err(error) = ownership.release(false) {
                tracing::warn!(%error, "letting go of the store");
            }
        }
    }
}
