//! Queue of record groups that wait for the append thread. The total size of the groups and the
//! number of client requests are limited.
//!
//! To wake the append thread can take longer than to append a short message. While this thread is
//! idle, a *helper*, usually the thread that has received the message, may therefore append in its
//! place. Invariants:
//! - One thread appends at a time, and it takes all waiting groups, so their order is kept.
//! - There is one helper at a time. After its append, it may dispatch its round; the append thread
//!   does not wait for that.
//! - While there is a helper, the idle append thread wakes every [`TICK`] and reports if the helper
//!   is blocked. It also appends a group whose helper has not started by then.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::group::{Group, Refused, RefusedReason};

/// Time between two checks of the helpers.
const TICK: Duration = Duration::from_millis(10);
/// Number of checks after the last group that a helper may append. Then the append thread sleeps
/// without a timer.
const WATCH_TICKS: u32 = 100;
/// A helper that needs longer than this counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(5);
/// After a helper was blocked, there are no helpers for this many times as long, because a disk that
/// stalls usually does so again. A helper that has only waited for a core causes a short pause.
const PAUSE_FACTOR: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// Called on the append thread while a helper is blocked. Must not block.
pub type BlockListener = Box<dyn Fn() + Send + Sync>;

/// The thread that appends a submitted group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendedBy {
    /// The append thread.
    AppendThread,
    /// A thread that calls [`Store::help_append`](crate::Store::help_append).
    Helper,
}

/// Groups that wait for the append thread.
pub struct WaitingGroups {
    max_bytes: usize,
    max_requests: usize,
    state: Mutex<WaitingState>,
    wake: Condvar,
    /// Without this listener, there are no helpers.
    on_block: OnceLock<BlockListener>,
}

#[derive(Default)]
struct WaitingState {
    groups: Vec<Group>,
    bytes: usize,
    requests: usize,
    sleeping: bool,
    closed: bool,
    /// Remaining checks of the helpers.
    watch_ticks: u32,
    /// Since when there is a helper.
    helper_since: Option<Instant>,
    /// Whether that helper has not finished its append yet.
    helper_appends: bool,
    /// The end of the pause after a blocked helper.
    paused_until: Option<Instant>,
}

impl WaitingState {
    /// Records that the helper, which began at `since`, is still blocked at `now`.
    fn pause_helpers(&mut self, since: Instant, now: Instant) {
        let pause = (now - since).saturating_mul(PAUSE_FACTOR).min(LONGEST_PAUSE);
        self.paused_until = Some(now + pause);
    }

    /// Whether the append thread is idle, and would notice a blocked helper.
    fn allows_helper(&self) -> bool {
        self.sleeping && self.watch_ticks > 0 && self.helper_since.is_none()
    }

    /// Whether the append thread can append, or end.
    fn needs_append_thread(&self) -> bool {
        if self.groups.is_empty() {
            self.closed && self.helper_since.is_none()
        } else {
            !self.helper_appends
        }
    }

    fn take_groups(&mut self) -> Vec<Group> {
        self.bytes = 0;
        self.requests = 0;
        std::mem::take(&mut self.groups)
    }
}

/// Held by the current helper. It includes the right to append, until [`HelperGuard::end_append`].
pub struct HelperGuard<'w>(&'w WaitingGroups);

impl HelperGuard<'_> {
    /// Returns the right to append to the append thread.
    pub fn end_append(&self) {
        self.give_back(self.0.state.lock());
    }

    fn give_back(&self, mut state: MutexGuard<'_, WaitingState>) {
        state.helper_appends = false;
        if state.needs_append_thread() {
            self.0.wake_append_thread(state);
        }
    }
}

impl Drop for HelperGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.helper_since = None;
        self.give_back(state);
    }
}

/// The requests that wait for the append thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingAppends {
    /// Number of waiting client requests.
    pub requests: usize,
    /// Waiting time of the oldest group.
    pub oldest: Option<Duration>,
}

/// Groups that were removed because they waited too long, oldest first, and the state of the rest.
pub struct Overdue {
    pub groups: Vec<Group>,
    /// Number of client requests that still wait.
    pub left: usize,
    /// When the next of the waiting groups reaches its time limit.
    pub next: Option<Instant>,
}

impl WaitingGroups {
    /// A queue for at most `max_bytes` of records and `max_requests` client requests.
    pub fn new(max_bytes: usize, max_requests: usize) -> Self {
        Self {
            max_bytes,
            max_requests,
            state: Mutex::default(),
            wake: Condvar::new(),
            on_block: OnceLock::new(),
        }
    }

    /// Accepts helpers from now on. Only the first call has an effect.
    pub fn allow_helpers(&self, on_block: BlockListener) {
        drop(self.on_block.set(on_block));
    }

    /// Adds a group, without blocking. Refuses it if the queue is full or closed. Returns who appends
    /// it: a helper only if that is `preferred` and nothing else waits.
    pub fn add(&self, group: Group, preferred: AppendedBy) -> Result<AppendedBy, Refused> {
        let mut state = self.state.lock();
        let bytes = state.bytes.saturating_add(group.records.len());
        let requests = state.requests.saturating_add(group.ticket.requests);
        if state.closed {
            return Err(Refused::new(group, RefusedReason::Closed));
        }
        // An empty queue accepts a group of any size.
        let has_too_many_bytes = bytes > self.max_bytes && state.bytes > 0;
        let has_too_many_requests =
            requests > self.max_requests && state.requests > 0 && group.ticket.requests > 0;
        if has_too_many_bytes || has_too_many_requests {
            return Err(Refused::new(group, RefusedReason::TooManyWaiting));
        }
        state.bytes = bytes;
        state.requests = requests;

        let may_use_helper = preferred == AppendedBy::Helper
            && self.on_block.get().is_some()
            && state.paused_until.is_none_or(|end| Instant::now() >= end);
        let uses_helper = may_use_helper && state.groups.is_empty() && state.allows_helper();
        if may_use_helper {
            state.watch_ticks = WATCH_TICKS;
        }

        state.groups.push(group);
        if uses_helper {
            return Ok(AppendedBy::Helper);
        }
        // A helper wakes the append thread at the end of its append.
        if !state.helper_appends {
            self.wake_append_thread(state);
        }
        Ok(AppendedBy::AppendThread)
    }

    fn wake_append_thread(&self, mut state: MutexGuard<'_, WaitingState>) {
        let sleeping = std::mem::take(&mut state.sleeping);
        drop(state);
        if sleeping {
            self.wake.notify_one();
        }
    }

    /// For the append thread: blocks until groups wait and no helper appends, then takes all of them.
    /// Returns `None` once the queue is closed and empty, and there is no helper.
    pub fn take(&self) -> Option<Vec<Group>> {
        let mut state = self.state.lock();
        while !state.needs_append_thread() {
            state.sleeping = true;
            if state.watch_ticks == 0 {
                self.wake.wait(&mut state);
            } else if self.wake.wait_for(&mut state, TICK).timed_out() {
                self.check_helper(&mut state);
            }
        }
        state.sleeping = false;
        let groups = state.take_groups();
        if groups.is_empty() { None } else { Some(groups) }
    }

    fn check_helper(&self, state: &mut MutexGuard<'_, WaitingState>) {
        let Some(since) = state.helper_since else {
            state.watch_ticks -= 1;
            return;
        };
        if since.elapsed() >= BLOCKED_AFTER
            && let Some(on_block) = self.on_block.get()
        {
            state.pause_helpers(since, Instant::now());
            MutexGuard::unlocked(state, on_block);
        }
    }

    /// For a helper: takes all groups, unless another thread appends them.
    pub fn take_as_helper(&self) -> Option<(HelperGuard<'_>, Vec<Group>)> {
        let mut state = self.state.lock();
        if state.groups.is_empty() || !state.allows_helper() {
            return None;
        }
        state.helper_since = Some(Instant::now());
        state.helper_appends = true;
        Some((HelperGuard(self), state.take_groups()))
    }

    /// Removes the groups that have waited too long at `now`; with `all`, every group that has a
    /// time limit.
    pub fn take_overdue(&self, now: Instant, all: bool) -> Overdue {
        let mut state = self.state.lock();
        let is_due = |group: &mut Group| {
            group.ticket.is_overdue(now) || (all && group.ticket.timeout.is_some())
        };
        let groups: Vec<Group> = state.groups.extract_if(.., is_due).collect();
        state.bytes -= groups.iter().map(|group| group.records.len()).sum::<usize>();
        state.requests -= groups.iter().map(|group| group.ticket.requests).sum::<usize>();
        let ends = state.groups.iter().filter_map(|group| {
            let ticket = &group.ticket;
            ticket.timeout.and_then(|timeout| ticket.since.checked_add(timeout))
        });
        Overdue { left: state.requests, next: ends.min(), groups }
    }

    /// Refuses new groups. Those that already wait are still appended.
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_all();
    }

    /// The groups that the append thread has not taken yet.
    pub fn load(&self) -> WaitingAppends {
        let state = self.state.lock();
        let oldest = state.groups.first().map(|group| group.ticket.since.elapsed());
        WaitingAppends { requests: state.requests, oldest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_of_helpers_grows_with_the_block_up_to_a_limit() {
        let since = Instant::now();
        let mut state = WaitingState::default();
        for (blocked_ms, pause_ms) in [(6, 60), (100, 1000), (60_000, 2000)] {
            let now = since + Duration::from_millis(blocked_ms);
            state.pause_helpers(since, now);
            assert_eq!(state.paused_until, Some(now + Duration::from_millis(pause_ms)));
        }
    }
}
