//! Runs random histories on a whole broker and its slave, or on a group, with simulated disks and clock, and
//! compares the master with a model after every step. In `concurrent/`, clients act at the same time instead,
//! while disks and networks fail.
//!
//! `RMQ_MODEL_SECONDS=600` tries histories for ten minutes. A failure prints its seed and the
//! shortest list of steps that still fails; `RMQ_MODEL_SEED=<seed>` repeats the steps, and `RMQ_MODEL_LOG=1`
//! shows the logs of the brokers.
#![allow(clippy::print_stdout, reason = "a run prints how many histories it has checked")]

mod concurrent;
mod expected;
mod history;
pub mod machine;
mod members;
pub mod steps;

use std::time::{Duration, Instant};

use self::history::History;
use self::members::Ports;
use self::steps::Step;
use crate::support::ports::free_ports;
use crate::support::waiting::PATIENCE;

/// Longest search for a shorter history, and longest wait for the broker during that search.
const SHRINKING: (Duration, Duration) = (Duration::from_secs(40), Duration::from_secs(2));

/// What the broker did wrong.
type Finding = String;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap())
}

fn show_logs() {
    if std::env::var_os("RMQ_MODEL_LOG").is_some() {
        // Another test may have been first.
        drop(tracing_subscriber::fmt().with_test_writer().try_init());
    }
}

/// With one thread, the runtime would neither append nor answer for the append thread.
fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// Returns false if the history proves nothing, because a leader has stepped down by chance.
fn run(steps: &[Step], ports: Ports, patience: Duration) -> Result<bool, Finding> {
    runtime().block_on(async {
        let mut history = History::begin(steps, ports, patience).await;
        let result = history.play(steps, ports[1]).await;
        // A leader that steps down for only a moment shows it in nothing but these refusals.
        let refusals =
            ["the group did not confirm the message", "the group has not confirmed the change"];
        let is_void = result.as_ref().is_err_and(|finding| {
            history.is_disturbed() || refusals.iter().any(|refusal| finding.contains(refusal))
        });
        history.end().await;
        if is_void { Ok(false) } else { result.map(|()| true) }
    })
}

/// Leaves out ever smaller parts of a history as long as it still fails.
fn shrink(mut steps: Vec<Step>, mut finding: Finding, ports: Ports) -> (Vec<Step>, Finding) {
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
    check(steps::random, 12);
}

#[test]
fn no_failover_loses_a_message() {
    check(steps::for_group, 2);
}

#[test]
fn a_planned_leader_that_has_cleaned_its_log_repeats_nothing() {
    let (steps, ports) = (steps::for_group(349_332_848), free_ports());
    assert!((0..5).any(|_| run(&steps, ports, PATIENCE).unwrap()), "leaders keep stepping down");
}

/// Without `RMQ_MODEL_SECONDS`, checks `count` histories, whose steps are the same in every run.
fn check(steps_of: fn(u64) -> Vec<Step>, count: u64) {
    let (seed, seconds) = (number("RMQ_MODEL_SEED"), number("RMQ_MODEL_SECONDS"));
    show_logs();
    let first = seed.or(seconds.map(|_| rand::random::<u32>().into())).unwrap_or(0);
    let (began, ports, mut checked) = (Instant::now(), free_ports(), 0);
    let goes_on = |checked: u64| match seconds {
        Some(seconds) => began.elapsed().as_secs() < seconds,
        None => checked < seed.map_or(count, |_| 1),
    };
    let mut seed = first;
    while goes_on(checked) {
        let steps = steps_of(seed);
        match run(&steps, ports, PATIENCE) {
            Ok(is_checked) => checked += u64::from(is_checked),
            Err(finding) => {
                println!("history {}, RMQ_MODEL_SEED={seed}: {finding}", checked + 1);
                let (steps, finding) = shrink(steps, finding, ports);
                let steps: Vec<String> = steps.iter().map(|step| format!("  {step:?}")).collect();
                panic!("{finding}\n{}", steps.join("\n"));
            }
        }
        seed += 1;
        let void = seed - first - checked;
        assert!(void <= checked + 5, "leaders have stepped down in {void} histories");
    }
    println!("{checked} of {} histories checked, from RMQ_MODEL_SEED={first}", seed - first);
}
