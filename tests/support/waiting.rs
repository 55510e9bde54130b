//! Waits for a condition, and fails the test when the condition does not come.
//!
//! [`until`] and [`eventually`] cover most cases. A loop that needs `await` in its condition, or an
//! error text that depends on the last attempt, calls [`Wait::pause`] between its attempts.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Longest wait for an expected event. It only matters when a test fails, so it is long enough for
/// a machine that is busy with other work.
pub const PATIENCE: Duration = Duration::from_secs(90);

const SHORTEST_PAUSE: Duration = Duration::from_micros(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// One wait for a condition.
pub struct Wait {
    began: Instant,
}

impl Wait {
    pub fn begin() -> Self {
        Self { began: Instant::now() }
    }

    /// Panics with `missing` if the wait has lasted longer than [`PATIENCE`].
    #[track_caller]
    pub fn check(&self, missing: impl Display) {
        assert!(self.began.elapsed() < PATIENCE, "gave up waiting: {missing}");
    }

    /// Like [`check`](Self::check), and then blocks the thread until the next attempt.
    #[track_caller]
    pub fn pause(&mut self, missing: impl Display) {
        std::thread::park_timeout(self.next_pause(missing));
    }

    /// Like [`pause`](Self::pause), for a task.
    #[track_caller]
    pub fn sleep(&mut self, missing: impl Display) -> tokio::time::Sleep {
        tokio::time::sleep(self.next_pause(missing))
    }

    /// The pause before the next attempt. It grows with the wait, so that attempts which start a
    /// process do not fill the machine.
    pub fn interval(&self) -> Duration {
        (self.began.elapsed() / 3).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }

    #[track_caller]
    fn next_pause(&self, missing: impl Display) -> Duration {
        self.check(missing);
        self.interval()
    }
}

/// Repeats `attempt` until it succeeds. The last error becomes the text of the failure.
#[track_caller]
pub fn until_ok<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let mut wait = Wait::begin();
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(missing) => wait.pause(missing),
        }
    }
}

/// Repeats `attempt` until it returns a value.
#[track_caller]
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    until_ok(|| attempt().ok_or(what))
}

/// Waits until `condition` holds.
#[track_caller]
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}

/// The same waits for tasks.
pub mod in_task {
    use super::Wait;

    /// Repeats `attempt` until it returns a value.
    pub async fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
        let mut wait = Wait::begin();
        loop {
            match attempt() {
                Some(found) => return found,
                None => wait.sleep(what).await,
            }
        }
    }

    /// Waits until `condition` holds.
    pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
        eventually(what, || condition().then_some(())).await;
    }
}
