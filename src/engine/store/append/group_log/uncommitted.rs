//! Records that the leader of a group has written, and that the group has not committed yet.
//!
//! A round of the append thread is a *piece* of the log that the group agrees on. When it is
//! committed, its senders are answered and its records are dispatched.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use crate::append::flush::Waiting;
use crate::append::group::AppendStatus;
use crate::dispatch::waiting_rounds::{AppendedRound, WaitingRounds};
use rmq_protocol::names::PhysicalOffset;

/// Is called with each piece that the append thread has written, in order.
type PieceListener = Box<dyn Fn(Range<PhysicalOffset>) + Send + Sync>;

/// Rounds that wait until the group has committed them.
pub struct Uncommitted {
    dispatch: Arc<WaitingRounds>,
    written: OnceLock<PieceListener>,
    rounds: Mutex<VecDeque<Round>>,
}

struct Round {
    appended: AppendedRound,
    waiting: Vec<Waiting>,
}

impl Uncommitted {
    /// Committed rounds are passed on to `dispatch`.
    pub fn new(dispatch: Arc<WaitingRounds>) -> Self {
        Self { dispatch, written: OnceLock::new(), rounds: Mutex::default() }
    }

    /// Calls `listener` with each piece that is written. Only the first call has an effect.
    pub fn on_written(&self, listener: PieceListener) {
        drop(self.written.set(listener));
    }

    /// Adds a round that begins at `start`.
    pub fn add(&self, start: PhysicalOffset, appended: AppendedRound, waiting: Vec<Waiting>) {
        let end = appended.end;
        self.rounds.lock().push_back(Round { appended, waiting });
        if end > start
            && let Some(written) = self.written.get()
        {
            written(start..end);
        }
    }

    /// Answers and dispatches the rounds before `end`. Returns whether there were any.
    pub fn commit(&self, end: PhysicalOffset) -> bool {
        let mut is_any = false;
        loop {
            // Answered without the lock, since senders may take time.
            let Some(Round { appended, waiting }) = self.next_before(end) else { return is_any };
            is_any = true;
            // The senders come first, because it takes time to wake the dispatch thread.
            waiting.into_iter().for_each(Waiting::stored);
            self.dispatch.add(appended);
        }
    }

    fn next_before(&self, end: PhysicalOffset) -> Option<Round> {
        let mut rounds = self.rounds.lock();
        rounds.front().is_some_and(|round| round.appended.end <= end).then(|| rounds.pop_front())?
    }

    /// Reports [`AppendStatus::NotCommitted`] to those that have waited for at least `timeout`.
    pub fn expire(&self, timeout: Duration) {
        let mut late = Vec::new();
        for round in self.rounds.lock().iter_mut() {
            let is_late = |waiting: &mut Waiting| waiting.since().elapsed() >= timeout;
            late.extend(round.waiting.extract_if(.., is_late));
        }
        late.into_iter().for_each(|waiting| waiting.done(AppendStatus::NotCommitted));
    }

    /// Drops all rounds, and reports [`AppendStatus::NotCommitted`] to their senders.
    pub fn give_up(&self) {
        let rounds = std::mem::take(&mut *self.rounds.lock());
        for waiting in rounds.into_iter().flat_map(|round| round.waiting) {
            waiting.done(AppendStatus::NotCommitted);
        }
    }
}
