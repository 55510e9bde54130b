//! The flush thread flushes the commit log to disk (`store.md` 3.2). With `SYNC_FLUSH`, the append
//! thread requests a flush whenever it has written records. With `ASYNC_FLUSH`, the flush thread
//! flushes periodically.
//!
//! If a flush is requested while another one is running, it follows when the running one has ended.
//! With `SYNC_FLUSH`, records are dispatched (added to the consume queues and the index) only after
//! they are flushed. The result of a message is also reported only after the flush, unless its
//! sender does not wait for the flush.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::group::{AppendSink, AppendStatus, Results};
use super::refusals::Refusals;
use crate::config::{FlushMode, LiveConfig};
use crate::dispatch::waiting_rounds::{AppendedRound, Unflushed, WaitingRounds};
use crate::log::CommitLog;
use crate::recovery::checkpoint::Checkpoint;

/// Page size in bytes, the unit of `flushCommitLogLeastPages`.
const PAGE: i64 = 4096;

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
    dispatch: Arc<WaitingRounds>,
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
    /// Flushes `log`, and records in `checkpoint` how far it is flushed. A failed flush makes the
    /// store refuse messages.
    pub fn new(
        config: &Arc<LiveConfig>,
        log: &Arc<CommitLog>,
        checkpoint: &Arc<Checkpoint>,
        refusals: &Arc<Refusals>,
        dispatch: &Arc<WaitingRounds>,
    ) -> Self {
        Self {
            config: config.clone(),
            log: log.clone(),
            checkpoint: checkpoint.clone(),
            refusals: refusals.clone(),
            dispatch: dispatch.clone(),
            state: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    /// Requests a flush as soon as possible. After the flush, the results in `waiting` are reported
    /// and the records of `round` are dispatched.
    pub fn flush_for(&self, waiting: Vec<Waiting>, round: AppendedRound) {
        let mut state = self.state.lock();
        state.gathering.extend(waiting);
        self.dispatch.hold_back(&mut state.unflushed, round);
        drop(state);
        self.wake.notify_one();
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
            let (unflushed, stop) = self.gather();
            let config = self.config.load();
            // A thorough flush also writes less than `flush_least_pages`.
            let thorough = stop || last_thorough.elapsed() >= config.flush_thorough_interval;
            let dirty = self.log.written().since(self.log.flushed());
            let is_worth_a_flush = thorough
                || config.flush == FlushMode::Sync
                || dirty >= i64::from(config.flush_least_pages) * PAGE;
            let due = !unflushed.is_empty() || (dirty > 0 && is_worth_a_flush);

            let mut status = AppendStatus::Stored;
            // After a failed flush, the next one would succeed without the lost pages.
            if self.refusals.poisoned().is_some() {
                status = AppendStatus::FlushFailed;
            } else if due {
                status = self.flush_log();
            }
            if thorough || due {
                last_thorough = Instant::now();
            }

            if status == AppendStatus::Stored {
                self.dispatch.add_flushed(unflushed);
            }
            let flushed = std::mem::take(&mut self.state.lock().in_flight);
            for waiting in flushed {
                waiting.done(status);
            }
            if stop {
                return;
            }
        }
    }

    /// Blocks until there is a request, the flush interval has passed or the store closes. Returns
    /// what to dispatch after the flush, and whether to stop.
    fn gather(&self) -> (Unflushed, bool) {
        let mut state = self.state.lock();
        let began = Instant::now();
        while state.unflushed.is_empty() && !state.stop {
            // Read in each iteration: the interval may change during the wait.
            let interval = self.config.load().flush_interval;
            if self.wake.wait_until(&mut state, began + interval).timed_out() {
                break;
            }
        }
        let gathered = std::mem::take(&mut state.gathering);
        state.in_flight.extend(gathered);
        (std::mem::take(&mut state.unflushed), state.stop)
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
