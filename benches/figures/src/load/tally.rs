//! Runs the tasks of a load, and adds up what they measured.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::Result;

#[derive(Default)]
pub struct Tally {
    /// Messages that were acknowledged or received.
    pub messages: usize,
    /// Sends that the server was too busy for.
    pub rejected: usize,
    /// Response or delivery times in nanoseconds.
    times: Vec<u64>,
    errors: usize,
    first_error: Option<String>,
    elapsed: Duration,
}

impl Tally {
    pub fn record(&mut self, messages: usize, time: Duration) {
        self.messages += messages;
        self.times.push(time.as_nanos() as u64);
    }

    pub fn fail(&mut self, reason: impl FnOnce() -> String) {
        self.errors += 1;
        self.first_error.get_or_insert_with(reason);
    }

    /// Fails if the server has stored fewer messages than it has acknowledged.
    pub fn check_stored(&mut self, stored: usize) {
        let acknowledged = self.messages;
        if stored < acknowledged {
            self.fail(|| format!("{acknowledged} messages were acknowledged, {stored} are stored"));
        }
    }

    pub fn add(&mut self, other: Self) {
        self.messages += other.messages;
        self.times.extend(other.times);
        self.errors += other.errors;
        self.rejected += other.rejected;
        self.first_error = self.first_error.take().or(other.first_error);
    }

    pub fn into_json(mut self) -> Value {
        self.times.sort_unstable();
        let percentile = |share: f64| {
            let rank = (self.times.len().saturating_sub(1) as f64 * share) as usize;
            self.times.get(rank).map_or(0.0, |time| *time as f64 / 1000.0)
        };
        json!({
            "messages": self.messages,
            "secs": self.elapsed.as_secs_f64(),
            "rate": (self.messages as f64 / self.elapsed.as_secs_f64()).round(),
            "p50_us": percentile(0.5),
            "p99_us": percentile(0.99),
            "p999_us": percentile(0.999),
            "rejected": self.rejected,
            "errors": self.errors,
            "first_error": self.first_error,
        })
    }
}

/// Runs `tasks` at the same time, and returns the sum of their results.
pub async fn join<F>(tasks: impl IntoIterator<Item = F>) -> Result<Tally>
where
    F: Future<Output = Result<Tally>> + Send + 'static,
{
    let (mut tasks, mut sum) = (JoinSet::from_iter(tasks), Tally::default());
    while let Some(tally) = tasks.join_next().await {
        sum.add(tally??);
    }
    Ok(sum)
}

/// Runs the measured part of a load.
pub async fn measure(load: impl Future<Output = Result<Tally>>) -> Result<Tally> {
    println!("begin");
    let began = Instant::now();
    let tally = load.await?;
    let elapsed = began.elapsed();
    println!("end");
    Ok(Tally { elapsed, ..tally })
}
