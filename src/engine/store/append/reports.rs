//! Passes the results of a round to their sinks, on other threads if the append thread is busy.
//!
//! To encode a response and write it to a socket takes longer than to append its message. If the append
//! thread did that for every producer, it would limit the broker however many cores there are.

use std::sync::OnceLock;

use super::group::{AppendSink, Results};

/// Maximum number of sinks in one job. Larger jobs need fewer wake-ups, and smaller jobs use more cores.
const JOB_SINKS: usize = 16;

/// Runs a job soon on another thread. Must not block.
pub type Executor = Box<dyn Fn(Box<dyn FnOnce() + Send>) + Send + Sync>;

/// The results of a round that are not reported yet.
pub struct Reports<'e> {
    /// `None` if the calling thread reports all results.
    executor: Option<&'e Executor>,
    job: Vec<(Box<dyn AppendSink>, Results)>,
}

impl<'e> Reports<'e> {
    /// Uses the `executor` if there is one, and if the append thread `is_busy`.
    pub fn new(executor: &'e OnceLock<Executor>, is_busy: bool) -> Self {
        let executor = if is_busy { executor.get() } else { None };
        Self { executor, job: Vec::new() }
    }

    /// Reports `results` to `sink`: now, or at the latest after this value is dropped.
    pub fn add(&mut self, mut sink: Box<dyn AppendSink>, results: &Results) {
        if self.executor.is_none() || !sink.may_be_deferred() {
            return sink.done(results);
        }
        self.job.push((sink, results.clone()));
        if self.job.len() == JOB_SINKS {
            self.start_job();
        }
    }

    fn start_job(&mut self) {
        if let Some(execute) = self.executor
            && !self.job.is_empty()
        {
            let job = std::mem::take(&mut self.job);
            execute(Box::new(move || {
                for (mut sink, results) in job {
                    sink.done(&results);
                }
            }));
        }
    }
}

impl Drop for Reports<'_> {
    fn drop(&mut self) {
        self.start_job();
    }
}
