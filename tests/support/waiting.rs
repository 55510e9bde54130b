//! Waits for a state of another process.

use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

/// Repeats `attempt` until it returns a value. Panics after a minute.
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Some(found) => return found,
            None => assert!(began.elapsed() < PATIENCE, "gave up waiting until {what}"),
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

/// Like [`eventually`], for a condition.
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}
