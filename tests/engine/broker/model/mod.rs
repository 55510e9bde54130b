//! Runs random histories on a whole broker and its slave, or on a group, with simulated disks and clock, and
//! compares the master with a model after every step. In `concurrent/`, clients act at the same time instead,
//! while disks and networks fail. `lite/` has histories with lite topics, and `positions/` those of consumers
//! that keep their own positions.
//!
//! The seeds are fixed, but `RMQ_MODEL_SECONDS=600` draws new ones for ten minutes. A failure prints its
//! seed and the shortest list of steps that still fails. `RMQ_MODEL_SEED=<seed>` repeats the steps, and
//! `RMQ_MODEL_LOG=1` shows the logs of the brokers.
#![allow(clippy::print_stdout, reason = "a run prints its seeds")]

mod concurrent;
mod expected;
mod history;
mod lite;
pub mod machine;
mod members;
mod positions;
pub mod steps;

use std::fmt::Debug;
use std::time::{Duration, Instant};

use self::history::History;
use self::members::Ports;
use self::steps::{Group, Kind, MemberStep, PolicyStep, Step};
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

/// The step of a kind of history.
trait Playable: Copy + Debug {
    async fn play(steps: &[Self], ports: Ports, patience: Duration) -> Result<(), Finding>;
}

impl Playable for Step {
    async fn play(steps: &[Self], ports: Ports, patience: Duration) -> Result<(), Finding> {
        let mut history = History::begin(steps, ports, patience).await;
        let result = history.play(steps, ports[1]).await;
        history.end().await;
        result
    }
}

impl Playable for lite::steps::Step {
    async fn play(steps: &[Self], ports: Ports, patience: Duration) -> Result<(), Finding> {
        lite::play(steps, ports, patience).await
    }
}

impl Playable for positions::steps::Step {
    async fn play(steps: &[Self], ports: Ports, _: Duration) -> Result<(), Finding> {
        positions::play(steps, ports).await
    }
}

fn run<S: Playable>(steps: &[S], ports: Ports, patience: Duration) -> Result<(), Finding> {
    runtime().block_on(S::play(steps, ports, patience))
}

/// Leaves out ever smaller parts of a history as long as it still fails.
fn shrink<S: Playable>(mut steps: Vec<S>, mut finding: Finding, ports: Ports) -> (Vec<S>, Finding) {
    let began = Instant::now();
    let mut part = steps.len() / 2;
    while part > 0 {
        let mut end = steps.len();
        while end > 0 && began.elapsed() < SHRINKING.0 {
            let start = end.saturating_sub(part);
            let fewer = [&steps[..start], &steps[end..]].concat();
            if let Err(found) = run(&fewer, ports, SHRINKING.1) {
                steps = fewer;
                finding = found;
            }
            end = start;
        }
        part /= 2;
    }
    (steps, finding)
}

#[test]
fn no_history_loses_a_message() {
    check(steps::random, &[1, 2]);
}

#[test]
fn by_default_no_power_cut_and_no_full_disk_costs_an_unread_message() {
    check(steps::with_defaults, &[1, 2]);
}

#[test]
fn no_promotion_loses_a_message() {
    check(steps::with_promotion, &[0, 1]);
}

#[test]
fn no_failover_loses_a_message() {
    check(steps::for_group, &[1]);
}

#[test]
fn no_failover_of_a_pair_loses_a_message() {
    check(steps::for_pair, &[1]);
}

#[test]
fn no_history_loses_or_reorders_a_lite_message() {
    check(lite::steps::for_single, &[1, 2]);
}

#[test]
fn no_failover_loses_or_reorders_a_lite_message() {
    check(lite::steps::for_group, &[2]);
}

#[test]
fn no_position_skips_a_message() {
    check(positions::steps::for_single, &[1, 2, 3, 4]);
}

#[test]
fn no_position_skips_a_message_with_a_slave() {
    check(positions::steps::with_slave, &[1]);
}

#[test]
fn no_position_skips_a_message_in_a_failover_group() {
    check(positions::steps::for_group, &[1, 2]);
}

#[test]
fn a_commit_before_the_first_heartbeat_hides_no_restore_and_undoes_no_reset() {
    use positions::consumer::Kind::LitePull;
    use positions::steps::Step::{BackUp, Commit, Read, Reset, Restart, Restore, Send};
    let send = Send { queue: 0, count: 3 };
    let reset = Reset { kind: LitePull, to_end: false };
    for steps in [
        &[BackUp, send, Read(LitePull), Restore(3)][..],
        &[
            send,
            Read(LitePull),
            Commit(LitePull),
            reset,
            Restart(steps::Stop::Clean),
            Commit(LitePull),
        ],
    ] {
        assert_eq!(run(steps, free_ports(), PATIENCE), Ok(()));
    }
}

#[test]
fn a_purged_lite_message_is_in_the_ledger_after_a_power_cut() {
    use lite::steps::Step::{Purge, Receive, Restart, Send};
    let steps = [Send("d"), Receive { member: 0, max: 1 }, Purge, Restart(steps::Stop::PowerCut)];
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn the_next_leader_counts_the_losses_of_a_lite_group_that_has_just_begun() {
    use lite::steps::Step::{Clock, FoundGroup, Restart, Send};
    let steps = [FoundGroup, Send("a"), Clock(650), Clock(650), Restart(steps::Stop::Kill)];
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn a_leader_without_the_notes_counts_what_a_purge_took_from_a_delivered_name() {
    use lite::steps::Step::{
        CleanFollower, FoundGroup, Purge, Receive, Restart, Send, SendPlain, Subscribe, Transfer,
    };
    let mut steps = vec![FoundGroup, Send("a"), Send("a"), Subscribe { member: 0, name: "a" }];
    // The transfer commits the offsets.
    steps.extend([Receive { member: 0, max: 1 }, Purge, Transfer(0)]);
    // These messages fill the log file that has the notes.
    steps.extend([SendPlain(1); 10]);
    steps.extend([CleanFollower(0), CleanFollower(1), Restart(steps::Stop::Kill)]);
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn a_rebuilt_index_passes_the_attempts_of_a_purged_lite_message_to_no_other() {
    use lite::steps::Harm::Lose;
    use lite::steps::Step::{Harm, Purge, Receive, Send, Subscribe};
    let delivered = [Send("a"), Subscribe { member: 0, name: "a" }, Receive { member: 0, max: 1 }];
    let steps = [&delivered[..], &[Purge, Send("a"), Harm(Lose("light"))]].concat();
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn a_retention_moves_no_abandoned_message_that_another_group_keeps_in_its_queue() {
    let receive = |group| Step::Receive { group, topic: "T", max: 32, member: 0 };
    let steps = [
        Step::Send { topic: "T", queue: 0, tag: "Aa", key: 1, kind: Kind::Plain },
        receive(Group::Ordered),
        Step::Clock(70),
        Step::Clock(70),
        receive(Group::Mixed),
        Step::Policy(PolicyStep::Expire("T")),
    ];
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn a_deleted_message_for_another_member_holds_up_no_later_one_of_its_key() {
    let send = |topic, tag| Step::Send { topic, queue: 0, tag, key: 1, kind: Kind::Plain };
    let receive = Step::Receive { group: Group::Ordered, topic: "T", max: 32, member: 0 };
    let mut steps = vec![send("T", "C"), receive];
    // These messages fill the first log file.
    steps.extend([send("U", "C"); 14]);
    steps.extend([Step::FillDisk { stays_full: false }, send("T", "Aa")]);
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
}

#[test]
fn a_planned_leader_that_has_cleaned_its_log_repeats_nothing() {
    show_logs();
    let send = |topic| Step::Send { topic, queue: 0, tag: "C", key: 0, kind: Kind::Plain };
    let receive = Step::Receive { group: Group::Mixed, topic: "T", max: 32, member: 0 };
    // The first notes of the cursors are in the log file that these messages fill.
    let mut steps = vec![send("U"); 14];
    steps.extend([send("T"), send("T"), receive, Step::Acknowledge { handle: 1 }]);
    steps.extend([MemberStep::CleanFollower(0), MemberStep::Transfer(0)].map(Step::Member));
    steps.push(receive);
    assert_eq!(run(&steps, free_ports(), PATIENCE), Ok(()));
    if number("RMQ_MODEL_SECONDS").is_some() {
        assert_eq!(run(&steps::without_step_downs(349_332_848), free_ports(), PATIENCE), Ok(()));
    }
}

/// Checks the histories of the `usual` seeds, unless the environment asks for others.
fn check<S: Playable>(steps_of: fn(u64) -> Vec<S>, usual: &[u64]) {
    show_logs();
    let began = Instant::now();
    let seeds: Box<dyn Iterator<Item = u64>> =
        match (number("RMQ_MODEL_SEED"), number("RMQ_MODEL_SECONDS")) {
            (None, None) => Box::new(usual.iter().copied()),
            (Some(seed), None) => Box::new([seed].into_iter()),
            (seed, Some(seconds)) => {
                let first = seed.unwrap_or_else(|| rand::random::<u32>().into());
                Box::new((first..).take_while(move |_| began.elapsed().as_secs() < seconds))
            }
        };
    let ports = free_ports();
    for seed in seeds {
        let steps = steps_of(seed);
        let began = Instant::now();
        // A wait that gives up panics, and would not name the seed.
        println!("RMQ_MODEL_SEED={seed} begins");
        if let Err(finding) = run(&steps, ports, PATIENCE) {
            println!("RMQ_MODEL_SEED={seed}: {finding}");
            let (steps, finding) = shrink(steps, finding, ports);
            let steps: Vec<String> = steps.iter().map(|step| format!("  {step:?}")).collect();
            panic!("RMQ_MODEL_SEED={seed}: {finding}\n{}", steps.join("\n"));
        }
        println!("RMQ_MODEL_SEED={seed} passed in {:.1?}", began.elapsed());
    }
}
