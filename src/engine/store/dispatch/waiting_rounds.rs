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
    pub(super) rounds: Vec<AppendedRound>,
    entries: usize,
    /// Set if rounds were dropped because there were too many. Dispatch reads them from the log.
    pub(super) is_incomplete: bool,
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
    state: Mutex<RoundsState>,
    wake: Condvar,
}

struct RoundsState {
    rounds: VecDeque<AppendedRound>,
    entries: usize,
    scanning: bool,
    sleeping: bool,
    stop: bool,
}

impl RoundsState {
    fn is_empty(&self) -> bool {
        self.rounds.is_empty() && !self.scanning
    }
}

/// What the dispatch thread does next.
pub enum DispatchWork {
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
        let state = RoundsState {
            rounds: VecDeque::new(),
            entries: 0,
            scanning: false,
            sleeping: false,
            stop: false,
        };
        Self { max_entries, state: Mutex::new(state), wake: Condvar::new() }
    }

    /// Adds a round for dispatch. Drops it if there are too many: dispatch then scans the log.
    pub fn add(&self, round: AppendedRound) {
        let mut state = self.state.lock();
        if !state.scanning {
            let entries = round.entries();
            if state.entries + entries <= self.max_entries || state.rounds.is_empty() {
                state.entries += entries;
                state.rounds.push_back(round);
            } else {
                state.scanning = true;
            }
        }
        let sleeping = std::mem::take(&mut state.sleeping);
        drop(state);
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
            for round in flushed.rounds {
                self.add(round);
            }
        }
    }

    /// Blocks until there is work, or the store closes.
    pub fn wait(&self) {
        let mut state = self.state.lock();
        while state.is_empty() && !state.stop {
            state.sleeping = true;
            self.wake.wait(&mut state);
        }
    }

    /// The work after [`WaitingRounds::wait`]. Rounds added before others were dropped come first.
    pub fn take(&self) -> DispatchWork {
        let mut state = self.state.lock();
        if state.rounds.is_empty() {
            return if state.scanning { DispatchWork::Scan } else { DispatchWork::Finished };
        }
        state.entries = 0;
        DispatchWork::Rounds(std::mem::take(&mut state.rounds))
    }

    /// Whether no round waits, and none was dropped.
    pub fn is_empty(&self) -> bool {
        self.state.lock().is_empty()
    }

    /// Drops all waiting rounds and makes dispatch scan the log from its current position.
    pub fn start_scanning(&self) {
        let mut state = self.state.lock();
        state.scanning = true;
        state.rounds.clear();
        state.entries = 0;
        let sleeping = std::mem::take(&mut state.sleeping);
        drop(state);
        if sleeping {
            self.wake.notify_one();
        }
    }

    /// Ends the scan if `caught_up` returns true.
    pub fn stop_scanning_if(&self, caught_up: impl FnOnce() -> bool) {
        let mut state = self.state.lock();
        if caught_up() {
            state.scanning = false;
        }
    }

    /// Waits for `pause`, or until the store closes. Returns whether it is closing.
    pub fn pause(&self, pause: std::time::Duration) -> bool {
        let mut state = self.state.lock();
        let deadline = std::time::Instant::now() + pause;
        while !state.stop {
            if self.wake.wait_until(&mut state, deadline).timed_out() {
                break;
            }
        }
        state.stop
    }

    /// Tells dispatch to stop once everything is dispatched.
    pub fn stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_all();
    }
}
