//! The flush thread flushes the commit log to disk (`store.md` 3.2). With `SYNC_FLUSH`, the append
//! thread requests a flush whenever it has written records. With `ASYNC_FLUSH`, the flush thread
//! flushes periodically.
//!
//! If a flush is requested while another one is running, it follows when the running one has ended.
//! With `SYNC_FLUSH`, records are dispatched (added to the consume queues and the index) only after
//! they are flushed. The result of a message is also reported only after the flush, unless its
//! sender does not wait for the flush.
//!
//! On a fast disk, waking threads takes as long as the flush. While messages come one at a time, the helper
//! that has appended one (`waiting_groups.rs`) therefore also flushes it, answers and dispatches it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::group::{AppendSink, AppendStatus, Results};
use super::refusals::Refusals;
use crate::config::{FlushMode, LiveConfig};
use crate::dispatch::dispatch_thread::DispatchThread;
use crate::dispatch::waiting_rounds::{AppendedRound, Unflushed};
use crate::log::CommitLog;
use crate::recovery::checkpoint::Checkpoint;

/// Page size in bytes, the unit of `flushCommitLogLeastPages`.
const PAGE: i64 = 4096;
/// A helper serves the network, so it flushes only after a flush that took less than this.
const QUICK_FLUSH: Duration = Duration::from_millis(1);
/// A helper flushes only after this many flushes in a row for a single sender. It reads no requests
/// meanwhile, so several senders would not share their flushes.
const LONE_FLUSHES: u32 = 8;

/// Results that are reported after a flush.
pub struct Waiting {
    sink: Box<dyn AppendSink>,
    results: Results,
    since: Instant,
}

impl Waiting {
    /// Reports `results` to `sink` after the flush.
    pub fn new(sink: Box<dyn AppendSink>, results: Results) -> Self {
        Self { sink, results, since: Instant::now() }
    }

    /// Start of the wait.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Reports that the records are stored. Unlike [`Waiting::done`], this may write the responses to
    /// the socket, which saves waking another thread.
    pub fn stored(mut self) {
        self.sink.done(&self.results);
    }

    /// Reports the results with `status`.
    pub fn done(mut self, status: AppendStatus) {
        for result in &mut self.results {
            result.status = status;
        }
        self.sink.flushed(&self.results);
    }
}

/// Requests for a flush, and the flush thread that serves them.
pub struct Flusher {
    config: Arc<LiveConfig>,
    log: Arc<CommitLog>,
    checkpoint: Arc<Checkpoint>,
    refusals: Arc<Refusals>,
    /// With `SYNC_FLUSH`, receives the records after their flush, so that they are dispatched.
    dispatch: Arc<DispatchThread>,
    /// Locked by the thread that flushes, until it has passed the records on. Counts the last flushes that
    /// were quick, and for a single sender.
    lone_flushes: Mutex<u32>,
    state: Mutex<FlushState>,
    wake: Condvar,
}

#[derive(Default)]
struct FlushState {
    /// Results that are reported after the next flush.
    gathering: Vec<Waiting>,
    /// Results that are reported after the current flush.
    in_flight: Vec<Waiting>,
    /// Records that are dispatched after the next flush.
    unflushed: Unflushed,
    stop: bool,
}

impl Flusher {
    /// Flushes the log that `dispatch` reads, and records in `checkpoint` how far it is flushed. A failed
    /// flush makes the store refuse messages.
    pub fn new(checkpoint: &Arc<Checkpoint>, dispatch: &Arc<DispatchThread>) -> Self {
        Self {
            config: dispatch.config.clone(),
            log: dispatch.log.clone(),
            checkpoint: checkpoint.clone(),
            refusals: dispatch.refusals.clone(),
            dispatch: dispatch.clone(),
            lone_flushes: Mutex::new(0),
            state: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    /// Requests a flush as soon as possible. After the flush, the results in `waiting` are reported
    /// and the records of `round` are dispatched.
    pub fn flush_for(&self, waiting: Vec<Waiting>, round: AppendedRound) {
        self.gather(waiting, round);
        self.wake.notify_one();
    }

    /// Like [`Flusher::flush_for`], but may flush on the calling thread. Calls `on_ordered` once no later
    /// round can overtake this one, before anything that may block.
    pub fn help(&self, waiting: Vec<Waiting>, round: AppendedRound, on_ordered: impl FnOnce()) {
        let turn = self.lone_flushes.try_lock().filter(|lone| **lone >= LONE_FLUSHES);
        let Some(mut lone_flushes) = turn else { return self.flush_for(waiting, round) };
        self.gather(waiting, round);
        on_ordered();
        let flushed = self.flush_gathered(&mut lone_flushes, false);
        self.dispatch.help_with_flushed(flushed, || drop(lone_flushes));
    }

    fn gather(&self, waiting: Vec<Waiting>, round: AppendedRound) {
        let mut state = self.state.lock();
        state.gathering.extend(waiting);
        self.dispatch.waiting.hold_back(&mut state.unflushed, round);
    }

    /// Reports [`AppendStatus::FlushTimedOut`] for results that have waited for at least `timeout`.
    pub fn expire(&self, timeout: Duration) {
        let mut late = Vec::new();
        {
            let mut state = self.state.lock();
            let FlushState { gathering, in_flight, .. } = &mut *state;
            for list in [gathering, in_flight] {
                late.extend(list.extract_if(.., |waiting| waiting.since.elapsed() >= timeout));
            }
        }
        for waiting in late {
            waiting.done(AppendStatus::FlushTimedOut);
        }
    }

    /// Runs the flush thread until [`Flusher::stop`] is called. Then flushes a last time.
    pub fn run(&self) {
        let mut last_thorough = Instant::now();
        loop {
            let stop = self.wait();
            let config = self.config.load();
            // A thorough flush also writes less than `flush_least_pages`.
            let thorough = stop || last_thorough.elapsed() >= config.flush_thorough_interval;
            let dirty = self.log.written().since(self.log.flushed());
            let is_worth_a_flush = thorough
                || config.flush == FlushMode::Sync
                || dirty >= i64::from(config.flush_least_pages) * PAGE;
            let is_due = dirty > 0 && is_worth_a_flush;

            // Dispatch can block, so this thread leaves it to another one.
            let mut lone_flushes = self.lone_flushes.lock();
            self.dispatch.waiting.add_flushed(self.flush_gathered(&mut lone_flushes, is_due));
            drop(lone_flushes);
            if thorough || is_due {
                last_thorough = Instant::now();
            }
            if stop {
                return;
            }
        }
    }

    /// Blocks until there is a request, the flush interval has passed or the store closes. Returns
    /// whether to stop.
    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        let began = Instant::now();
        while state.unflushed.is_empty() && !state.stop {
            // Read in each iteration: the interval may change during the wait.
            let interval = self.config.load().flush_interval;
            if self.wake.wait_until(&mut state, began + interval).timed_out() {
                break;
            }
        }
        state.stop
    }

    /// Flushes if that is requested or `is_due`. Then reports the results, and returns what to dispatch.
    fn flush_gathered(&self, lone_flushes: &mut u32, is_due: bool) -> Unflushed {
        let unflushed = {
            let state = &mut *self.state.lock();
            state.in_flight.append(&mut state.gathering);
            std::mem::take(&mut state.unflushed)
        };
        if unflushed.is_empty() && !is_due {
            return unflushed;
        }

        let began = Instant::now();
        let is_flushed = self.flush_whole_log();
        let is_quick = began.elapsed() < QUICK_FLUSH;
        let (flushed, is_followed) = {
            let mut state = self.state.lock();
            (std::mem::take(&mut state.in_flight), !state.unflushed.is_empty())
        };
        let is_lone = flushed.len() <= 1 && !is_followed;
        *lone_flushes = if is_lone && is_quick { lone_flushes.saturating_add(1) } else { 0 };

        if !is_flushed {
            flushed.into_iter().for_each(|waiting| waiting.done(AppendStatus::FlushFailed));
            return Unflushed::default();
        }
        for waiting in flushed {
            debug_assert!(
                waiting.results.iter().all(|result| result.physical_offset < self.log.flushed()),
                "invariant 3: an answer follows the flush of its record"
            );
            // With several senders, the next flush must not wait for the sockets.
            if is_lone { waiting.stored() } else { waiting.done(AppendStatus::Stored) }
        }
        unflushed
    }

    /// Makes the flush thread read the settings again.
    pub fn settings_changed(&self) {
        // The lock ensures that the thread is not between reading the settings and waiting.
        let _inner = self.state.lock();
        self.wake.notify_all();
    }

    /// Ends [`Flusher::run`].
    pub fn stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_all();
    }

    /// Flushes the log now, on the calling thread.
    pub fn flush_log(&self) -> AppendStatus {
        match self.log.flush() {
            Ok((flushed_to, newest)) => {
                self.checkpoint.set_log(flushed_to, newest);
                AppendStatus::Stored
            }
            Err(error) => {
                self.refusals.poison(error);
                AppendStatus::FlushFailed
            }
        }
    }

    /// Flushes the log, and returns whether all of it is on disk. After a failed flush, the next one would
    /// succeed without the lost pages.
    pub fn flush_whole_log(&self) -> bool {
        self.refusals.poisoned().is_none() && self.flush_log() == AppendStatus::Stored
    }
}
