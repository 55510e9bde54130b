//! Checks that `RMQ_LOG` selects events by their modules, and that the log names these.

use std::collections::BTreeSet;
use std::fs::{self, File};

use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;

/// Starts and stops a broker. Returns the targets in its log.
fn targets_with(directives: &str) -> BTreeSet<String> {
    let home = tempfile::tempdir().unwrap();
    let log = home.path().join("log");
    let port = free_port();
    let mut command = node_process::broker(home.path(), port, &home.path().join("store"), &[""; 0]);
    command.env("RMQ_LOG", directives).stderr(File::create(&log).unwrap());
    assert!(NodeProcess::spawn(&mut command).listening(port).stop());

    let text = fs::read_to_string(log).unwrap();
    // An event begins with its time, its level and its target.
    let events = text.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_digit()));
    let targets = events.filter_map(|line| line.split_whitespace().nth(2)?.strip_suffix(':'));
    targets.map(str::to_owned).collect()
}

#[test]
fn both_spellings_of_the_manual_select_the_events_of_a_module() {
    for directives in ["rmq_store=trace", "rmq::engine::store=trace"] {
        let targets = targets_with(directives);
        assert!(targets.contains("rmq_store::recovery::recover"), "{targets:?}");
        assert!(targets.iter().all(|target| target.starts_with("rmq_store")), "{targets:?}");
    }
}

#[test]
fn the_longer_target_overrides_the_shorter_one() {
    let targets = targets_with("rmq::engine::store=off,rmq=info");
    assert!(!targets.is_empty());
    assert!(targets.iter().all(|target| !target.contains("store")), "{targets:?}");
}

#[test]
fn a_field_selects_the_events_that_have_it() {
    let targets = targets_with("rmq[{log_end}]=info");
    assert_eq!(Vec::from_iter(targets), ["rmq_store::recovery::recover"]);
}
