//! Runs random histories on a whole broker and its slave, with simulated disks and clock, and compares the broker
//! with a model after every step.
//!
//! `RMQ_MODEL_SECONDS=600` tries histories for ten minutes. A failure prints its seed and the
//! shortest list of steps that still fails; `RMQ_MODEL_SEED=<seed>` repeats the steps.
#![allow(clippy::print_stdout, reason = "a run prints how many histories it has checked")]

mod expected;
mod history;
mod machine;
mod steps;

use std::time::{Duration, Instant};

use self::history::History;
use self::steps::Step;
use crate::support::ports::free_ports;
use crate::support::waiting::PATIENCE;

/// Number of histories without `RMQ_MODEL_SECONDS`. Their steps are the same in every run.
const HISTORIES: u64 = 12;
/// Longest search for a shorter history, and longest wait for the broker during that search.
const SHRINKING: (Duration, Duration) = (Duration::from_secs(40), Duration::from_secs(2));

/// What the broker did wrong.
type Finding = String;

fn run(steps: &[Step], ports: [u16; 2], patience: Duration) -> Result<(), Finding> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(1).enable_all().build().unwrap().block_on(async {
        let mut history = History::begin(ports[0], patience).await;
        let result = history.play(steps, ports[1]).await;
        history.end().await;
        result
    })
}

/// Leaves out ever smaller parts of a history as long as it still fails.
fn shrink(mut steps: Vec<Step>, mut finding: Finding, ports: [u16; 2]) -> (Vec<Step>, Finding) {
    let (began, mut part) = (Instant::now(), steps.len() / 2);
    while part > 0 {
        let mut end = steps.len();
        while end > 0 && began.elapsed() < SHRINKING.0 {
            let start = end.saturating_sub(part);
            let fewer = [&steps[..start], &steps[end..]].concat();
            if let Err(found) = run(&fewer, ports, SHRINKING.1) {
                (steps, finding) = (fewer, found);
            }
            end = start;
        }
        part /= 2;
    }
    (steps, finding)
}

#[test]
fn no_history_loses_a_message() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let (seed, seconds) = (number("RMQ_MODEL_SEED"), number("RMQ_MODEL_SECONDS"));
    let first = seed.or(seconds.map(|_| rand::random::<u32>().into())).unwrap_or(0);
    let (began, ports, mut done) = (Instant::now(), free_ports(), 0);
    let goes_on = |done: u64| match seconds {
        Some(seconds) => began.elapsed().as_secs() < seconds,
        None => done < seed.map_or(HISTORIES, |_| 1),
    };
    while goes_on(done) {
        let (seed, steps) = (first + done, steps::random(first + done));
        done += 1;
        if let Err(finding) = run(&steps, ports, PATIENCE) {
            println!("history {done}, RMQ_MODEL_SEED={seed}: {finding}");
            let (steps, finding) = shrink(steps, finding, ports);
            let steps: Vec<String> = steps.iter().map(|step| format!("  {step:?}")).collect();
            panic!("{finding}\n{}", steps.join("\n"));
        }
    }
    println!("{done} histories from RMQ_MODEL_SEED={first}");
}
