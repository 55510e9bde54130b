//! Runs checks in parallel, and collects what they find instead of stopping at the first fault.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::outcomes::case::Case;

/// The error says what was wrong.
pub type Verdict = Result<(), String>;

#[derive(Default)]
pub struct Findings {
    runs: AtomicUsize,
    faults: AtomicUsize,
}

impl Findings {
    /// Runs one check, and prints a line if it fails or panics.
    pub fn check(&self, case: &Case, condition: impl Display, check: impl FnOnce() -> Verdict) {
        self.check_line(&case.line, condition, check);
    }

    /// Like [`Findings::check`], for a command line that is no row of the table.
    pub fn check_line(&self, line: &str, condition: impl Display, check: impl FnOnce() -> Verdict) {
        self.runs.fetch_add(1, Relaxed);
        let wrong = match catch_unwind(AssertUnwindSafe(check)) {
            Ok(Ok(())) => return,
            Ok(Err(wrong)) => wrong,
            Err(panic) => format!("panic: {:?}", panic.downcast::<String>().unwrap_or_default()),
        };
        self.faults.fetch_add(1, Relaxed);
        println!("FINDING rmq {line} | {condition} | {wrong}");
    }

    pub fn assert_none(self) {
        let faults = self.faults.into_inner();
        println!("{faults} findings in {} runs", self.runs.into_inner());
        assert_eq!(faults, 0, "see the lines that begin with FINDING");
    }
}

/// The number of clusters that keep two processors busy. More only add the cost of idle brokers.
pub const THREADS: usize = 4;

pub fn in_parallel<T: Sync>(threads: usize, jobs: &[T], work: impl Fn(&T) + Sync) {
    let jobs = Mutex::new(jobs.iter());
    let next = || jobs.lock().next();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| std::iter::from_fn(next).for_each(&work));
        }
    });
}
