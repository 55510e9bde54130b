//! The dispatch thread adds appended messages to the consume queues and the index.
//!
//! The thread gets the messages from the append thread. If it has fallen behind or a write has
//! failed, it reads them from the commit log instead. While it is idle, a helper that has appended a
//! round also dispatches it (`append/waiting_groups.rs`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::dispatcher::{ArrivalListener, Dispatcher, Replaying};
use super::progress::{DispatchProgress, dispatch_limit};
use super::waiting_rounds::{AppendedRound, DispatchWork, Unflushed, WaitingRounds};
use crate::append::next_file::NextFile;
use crate::append::refusals::Refusals;
use crate::config::LiveConfig;
use crate::error::StoreError;
use crate::error::Unavailable;
use crate::log::CommitLog;
use crate::log::cut::AtDamage;
use crate::log::scan::Scan;
use crate::log::scan::ScanItem;

/// Number of messages after which queue units are written. A smaller number makes the first of them
/// readable sooner; a larger one needs fewer writes when there are many queues.
const ROUND: usize = 16_384;
/// Pause before the first retry of a failed write. It doubles with each retry, up to
/// `LONGEST_RETRY`.
const RETRY: Duration = Duration::from_millis(10);
const LONGEST_RETRY: Duration = Duration::from_secs(1);

/// The state of the dispatch thread and its helpers.
pub struct DispatchThread {
    pub config: Arc<LiveConfig>,
    pub log: Arc<CommitLog>,
    /// Where the messages come from.
    pub waiting: Arc<WaitingRounds>,
    pub progress: Arc<DispatchProgress>,
    /// Writes queue units and index entries. Locked by the thread that dispatches.
    pub dispatcher: Mutex<Dispatcher>,
    /// Is notified of readable messages.
    pub listener: Arc<dyn ArrivalListener>,
    pub refusals: Arc<Refusals>,
    /// Its reserved disk space is released if the disk is too full for queue units.
    pub next_file: Arc<NextFile>,
}

impl DispatchThread {
    /// Runs until the store closes and everything is dispatched.
    pub fn run(&self) {
        let mut retry = RETRY;
        loop {
            self.waiting.wait();
            // Locked before the rounds are taken: if a helper fails, the later rounds must be dropped.
            let mut dispatcher = self.dispatcher.lock();
            let result = match self.waiting.take() {
                DispatchWork::Finished => return,
                DispatchWork::Rounds(rounds) => self.dispatch_rounds(&mut dispatcher, rounds),
                DispatchWork::Scan => self.dispatch_scan(&mut dispatcher),
            };
            if self.handle_result(&mut dispatcher, result) {
                retry = RETRY;
            } else if self.waiting.pause(retry) {
                return;
            } else {
                retry = LONGEST_RETRY.min(retry * 2);
            }
        }
    }

    /// Dispatches `rounds` on the calling thread if all earlier rounds are dispatched, and otherwise
    /// leaves them to the dispatch thread. Calls `on_ordered` once no later round can overtake them, before
    /// anything that may block.
    pub fn help(&self, rounds: impl IntoIterator<Item = AppendedRound>, on_ordered: impl FnOnce()) {
        let idle_dispatcher = match self.dispatcher.try_lock() {
            Some(dispatcher) if self.waiting.is_empty() => Some(dispatcher),
            _ => None,
        };
        let Some(mut dispatcher) = idle_dispatcher else {
            return rounds.into_iter().for_each(|round| self.waiting.add(round));
        };
        on_ordered();
        let result = self.dispatch_rounds(&mut dispatcher, rounds);
        self.handle_result(&mut dispatcher, result);
    }

    /// Like [`DispatchThread::help`], for rounds that have waited for their flush.
    pub fn help_with_flushed(&self, flushed: Unflushed, on_ordered: impl FnOnce()) {
        if flushed.is_incomplete {
            self.waiting.add_flushed(flushed);
        } else if !flushed.is_empty() {
            self.help(flushed.rounds, on_ordered);
        }
    }

    /// Before the thread runs: continues where recovery has stopped. Returns whether all is dispatched.
    /// If not, the store refuses messages until the thread has caught up.
    pub fn catch_up(&self) -> bool {
        let mut dispatcher = self.dispatcher.lock();
        let result = self.dispatch_scan(&mut dispatcher);
        self.handle_result(&mut dispatcher, result)
    }

    /// Returns whether `result` is a success. After a failure, refuses messages and resumes dispatch
    /// from the log.
    fn handle_result(&self, dispatcher: &mut Dispatcher, result: Result<(), StoreError>) -> bool {
        self.refusals.set_queue_error(result.as_ref().err().map(StoreError::without_paths));
        let Err(error) = result else { return true };
        tracing::error!(%error, "dispatch; it goes on from the commit log");
        if error.is_no_space() {
            self.next_file.release_space();
        }

        // The failed round may still hold units. They are written, or dropped if that fails too.
        if dispatcher.finish_round().is_err() {
            tracing::debug!("units of the failed round are dropped");
        }
        // The scan skips messages whose units were written, so they are announced now.
        dispatcher.announce(&*self.listener, &self.log);
        self.waiting.start_scanning();
        false
    }

    /// Dispatches rounds from the append thread without reading the log, and makes their messages
    /// readable.
    fn dispatch_rounds(
        &self,
        dispatcher: &mut Dispatcher,
        rounds: impl IntoIterator<Item = AppendedRound>,
    ) -> Result<(), StoreError> {
        let mut timestamp = self.progress.timestamp();
        let mut end = self.progress.to();
        for round in rounds {
            let start = self.progress.to();
            for (entries, results) in &round.groups {
                for result in results {
                    // Skips records that an earlier scan has already dispatched.
                    if !result.status.is_written() || result.physical_offset < start {
                        continue;
                    }
                    let Some(entry) = entries.get(result.entry) else { continue };
                    dispatcher.add_appended(entries.queue(entry), entry, result)?;
                    timestamp = result.store_timestamp;
                }
            }

            end = end.max(round.end);
            if dispatcher.gathered() >= ROUND {
                dispatcher.publish_round(&*self.listener, &self.log)?;
                self.progress.set(end, timestamp);
            }
        }

        dispatcher.publish_round(&*self.listener, &self.log)?;
        self.progress.set(end, timestamp);
        Ok(())
    }

    /// Dispatches the records of the log after the last dispatched record. Stops at damage that waits
    /// for a repair.
    fn dispatch_scan(&self, dispatcher: &mut Dispatcher) -> Result<(), StoreError> {
        let log = &*self.log;
        let progress = &*self.progress;
        let listener = &*self.listener;
        let config = self.config.load_full();
        // A master with `SYNC_FLUSH` dispatches only flushed records, and a failover group only
        // committed records.
        let limit = dispatch_limit(log, &config);
        let from = progress.to().max(log.min());
        let replaying = Replaying::new_ones(log.min());
        let mut timestamp = progress.timestamp();

        let mut scan = Scan::new(log, limit, false).at_damage(AtDamage::Search);
        let mut damaged = None;
        let end = scan.run_listing_damage(from, &mut |item| {
            let scanned = match item {
                ScanItem::Record(scanned) => scanned,
                ScanItem::Damage(damage) => {
                    damaged.get_or_insert(damage.at);
                    return Ok(true);
                }
            };
            // The damaged messages have taken offsets in unknown queues, so no later record is
            // added.
            if damaged.is_some() {
                return Ok(false);
            }
            dispatcher.add_scanned(&scanned, &config, &replaying)?;
            timestamp = scanned.record.store_timestamp;
            if dispatcher.gathered() >= ROUND {
                dispatcher.publish_round(listener, log)?;
                progress.set(scanned.offset.plus(i64::from(scanned.len)), timestamp);
            }
            Ok(true)
        })?;

        dispatcher.publish_round(listener, log)?;
        if let Some(at) = damaged {
            progress.set(at.max(from), timestamp);
            return Err(Unavailable::AwaitsRepair(at).reading(log.segments.dir()));
        }

        let reached = end.at;
        dispatcher.end_recovery();
        progress.set(reached.max(from), timestamp);
        self.waiting.stop_scanning_if(|| reached >= dispatch_limit(log, &config));
        Ok(())
    }
}
