//! Passes appended records from the append thread to the dispatch thread, in log order.
//!
//! The number of waiting records is limited. If the dispatch thread falls behind, further records
//! are dropped here, and the dispatch thread reads them from the log until it has caught up. No
//! record is missed: every record is in the log before it is added here, and no record can be added
//! or dropped while the dispatch thread checks whether it has caught up.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex};

use crate::append::group::{Entries, Results};
use rmq_protocol::names::PhysicalOffset;

/// The records written in one round of the append thread.
pub struct AppendedRound {
    /// The entries of each group, with their results.
    pub groups: Vec<(Entries, Results)>,
    /// End of the log after the round.
    pub end: PhysicalOffset,
}

impl AppendedRound {
    fn entries(&self) -> usize {
        self.groups.iter().map(|(entries, _)| entries.len()).sum()
    }
}

/// Rounds that are dispatched after the next flush.
#[derive(Default)]
pub struct Unflushed {
    rounds: Vec<AppendedRound>,
    entries: usize,
    /// Set if rounds were dropped because there were too many. Dispatch reads them from the log.
    is_incomplete: bool,
}

impl Unflushed {
    /// Whether nothing was appended since the last flush.
    pub fn is_empty(&self) -> bool {
        self.rounds.is_empty() && !self.is_incomplete
    }
}

/// Rounds that wait for dispatch.
pub struct WaitingRounds {
    max_entries: usize,
    inner: Mutex<Inner>,
    wake: Condvar,
}

struct Inner {
    rounds: VecDeque<AppendedRound>,
    entries: usize,
    scanning: bool,
    sleeping: bool,
    stop: bool,
}

impl Inner {
    fn is_empty(&self) -> bool {
        self.rounds.is_empty() && !self.scanning
    }
}

/// What the dispatch thread does next.
pub enum Work {
    /// Dispatch these rounds.
    Rounds(VecDeque<AppendedRound>),
    /// Scan the log, because rounds were dropped.
    Scan,
    /// Stop: everything is dispatched and the store is closing.
    Finished,
}

impl WaitingRounds {
    /// Keeps at most `max_entries` records, or a single larger round.
    pub fn new(max_entries: usize) -> Self {
        let inner = Inner {
            rounds: VecDeque::new(),
            entries: 0,
            scanning: false,
            sleeping: false,
            stop: false,
        };
        Self { max_entries, inner: Mutex::new(inner), wake: Condvar::new() }
    }

    /// Adds a round for dispatch. Drops it if there are too many: dispatch then scans the log.
    pub fn add(&self, round: AppendedRound) {
        let mut inner = self.inner.lock();
        if !inner.scanning {
            let entries = round.entries();
            if inner.entries + entries <= self.max_entries || inner.rounds.is_empty() {
                inner.entries += entries;
                inner.rounds.push_back(round);
            } else {
                inner.scanning = true;
            }
        }
        let sleeping = std::mem::take(&mut inner.sleeping);
        drop(inner);
        if sleeping {
            self.wake.notify_one();
        }
    }

    /// Adds a round to `unflushed`, or drops it if there are too many.
    pub fn hold_back(&self, unflushed: &mut Unflushed, round: AppendedRound) {
        unflushed.entries += round.entries();
        if unflushed.entries <= self.max_entries || unflushed.rounds.is_empty() {
            unflushed.rounds.push(round);
        } else {
            unflushed.is_incomplete = true;
        }
    }

    /// Releases rounds for dispatch after they were flushed.
    pub fn add_flushed(&self, flushed: Unflushed) {
        if flushed.is_incomplete {
            self.start_scanning();
        } else {
            flushed.rounds.into_iter().for_each(|round| self.add(round));
        }
    }

    /// Blocks until there is work, or the store closes.
    pub fn wait(&self) {
        let mut inner = self.inner.lock();
        while inner.is_empty() && !inner.stop {
            inner.sleeping = true;
            self.wake.wait(&mut inner);
        }
    }

    /// The work after [`WaitingRounds::wait`]. Rounds added before others were dropped come first.
    pub fn take(&self) -> Work {
        let mut inner = self.inner.lock();
        if inner.rounds.is_empty() {
            return if inner.scanning { Work::Scan } else { Work::Finished };
        }
        inner.entries = 0;
        Work::Rounds(std::mem::take(&mut inner.rounds))
    }

    /// Whether no round waits, and none was dropped.
    pub fn is_empty(&self) -> bool {
        self.inner.lock().is_empty()
    }

    /// Drops all waiting rounds and makes dispatch scan the log from its current position.
    pub fn start_scanning(&self) {
        let mut inner = self.inner.lock();
        inner.scanning = true;
        inner.rounds.clear();
        inner.entries = 0;
        let sleeping = std::mem::take(&mut inner.sleeping);
        drop(inner);
        if sleeping {
            self.wake.notify_one();
        }
    }

    /// Ends the scan if `caught_up` returns true.
    pub fn stop_scanning_if(&self, caught_up: impl FnOnce() -> bool) {
        let mut inner = self.inner.lock();
        if caught_up() {
            inner.scanning = false;
        }
    }

    /// Waits for `pause`, or until the store closes. Returns whether it is closing.
    pub fn pause(&self, pause: std::time::Duration) -> bool {
        let mut inner = self.inner.lock();
        let deadline = std::time::Instant::now() + pause;
        while !inner.stop {
            if self.wake.wait_until(&mut inner, deadline).timed_out() {
                break;
            }
        }
        inner.stop
    }

    /// Tells dispatch to stop once everything is dispatched.
    pub fn stop(&self) {
        self.inner.lock().stop = true;
        self.wake.notify_all();
    }
}
