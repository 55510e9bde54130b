//! Repeatedly kills a process that writes to a store. Every acknowledged message must be stored
//! exactly once.
//!
//! The test runs its own program in other processes, which open the store and run [`writer`] or
//! [`reader`]. The test itself must not open the store, because a process that another test starts
//! at that moment would inherit the locked file and keep the lock. The test sets the environment
//! variables of these processes, such as [`ROOT`]. Users do not set them.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::QueueId;
use rmq_store::{
    AppendSink, AppendStatus, Appended, FlushMode, ReadLimits, ReadStatus, Store, StoreConfig,
};

use crate::support::stores::{Message, group, open, small_config};

const ROOT: &str = "RMQ_CRASH_ROOT";
const SYNC: &str = "RMQ_CRASH_SYNC";
const ROUND: &str = "RMQ_CRASH_ROUND";
const QUEUES: i32 = 3;

/// Returns the configuration of the store and the number of the round, or `None` in an ordinary test
/// run.
fn task() -> Option<(StoreConfig, u64)> {
    let root = std::env::var_os(ROOT)?;
    let is_sync = std::env::var_os(SYNC).is_some();
    let flush = if is_sync { FlushMode::Sync } else { FlushMode::Async };
    let config =
        StoreConfig { flush, commit_log_file_size: 16_384, ..small_config(Path::new(&root)) };
    Some((config, std::env::var(ROUND).unwrap().parse().unwrap()))
}

/// Starts the test `name` of this file in another process.
fn start(name: &str, root: &Path, sync: bool, round: u64) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("killed_store::{name}"), "--nocapture"]);
    command.env(ROOT, root).env(ROUND, round.to_string());
    if sync {
        command.env(SYNC, "1");
    }
    command.stdout(Stdio::piped()).spawn().unwrap()
}

/// Prints a line with the name of each stored message.
struct Printer(Vec<String>);

impl AppendSink for Printer {
    fn done(&mut self, results: &[Appended]) {
        let mut lines = String::new();
        for result in results {
            assert_eq!(result.status, AppendStatus::Stored);
            lines.push_str(&format!("stored {}\n", self.0[result.entry]));
        }
        let mut out = std::io::stdout().lock();
        // The parent process may have closed the pipe.
        let _ = out.write_all(lines.as_bytes()).and_then(|()| out.flush());
    }
}

/// The writing process. Does nothing in an ordinary test run.
#[test]
fn writer() {
    let Some((config, round)) = task() else { return };
    let mut random = StdRng::seed_from_u64(round);
    let store = open(config.clone());
    for group_number in 0..100_000 {
        let messages: Vec<Message> = (0..random.random_range(1..8))
            .map(|n| {
                let name = format!("{round}-{group_number}-{n}");
                let body = format!("{name} {}", "z".repeat(random.random_range(0..900)));
                let queue = random.random_range(0..QUEUES);
                Message::new("T", queue, body).property("UNIQ_KEY", &name)
            })
            .collect();
        let (mut group, _) = group(&store, &config, &messages);
        let names = messages.iter().map(|message| name(&message.body).to_owned()).collect();
        group.sink = Box::new(Printer(names));
        store.submit(group).unwrap();
        while store.waiting_appends().oldest.is_some() {
            std::thread::yield_now();
        }
    }
}

fn name(body: &[u8]) -> &str {
    std::str::from_utf8(body).unwrap().split(' ').next().unwrap()
}

/// Runs the writer until it has acknowledged `acks` messages, then kills it. Returns the names of
/// all acknowledged messages.
fn run_and_kill(root: &Path, sync: bool, round: u64, acks: usize) -> Vec<String> {
    let mut child = start("writer", root, sync, round);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut stored = Vec::new();
    while stored.len() < acks {
        let line = lines.next().expect("the writer ended by itself");
        // The test harness prints text before the first line.
        if let Some((_, name)) = line.split_once("stored ") {
            stored.push(name.to_owned());
        }
    }
    child.kill().unwrap();
    child.wait().unwrap();
    // Messages that were acknowledged before the kill. The last line may be incomplete.
    stored.extend(lines.filter_map(|line| Some(line.split_once("stored ")?.1.to_owned())));
    stored
}

fn all_names(store: &Store) -> Vec<String> {
    let mut names = Vec::new();
    for queue in (0..QUEUES).map(QueueId) {
        let mut at = store.min_offset("T", queue);
        while at < store.max_offset("T", queue) {
            let read = store.read("T", queue, at, &ReadLimits::default(), &|_| true);
            assert_eq!(read.status, ReadStatus::Found);
            for bytes in &read.records {
                let record = Record::decode(bytes).unwrap();
                record.check_body().unwrap();
                assert_eq!((record.queue_id, record.queue_offset), (queue, at));
                at = at.plus(1);
                names.push(name(record.body).to_owned());
            }
        }
    }
    names
}

/// The process that opens the store after a kill, and prints a line with the name of each message.
/// Does nothing in an ordinary test run.
#[test]
fn reader() {
    let Some((config, round)) = task() else { return };
    let store = open(config);
    assert!(!store.recovery_report().clean);
    for name in all_names(&store) {
        println!("present {name}");
    }
    if round.is_multiple_of(2) {
        store.close().unwrap();
    }
}

/// Runs the reader and returns the names of all messages.
fn read(root: &Path, sync: bool, round: u64) -> Vec<String> {
    let output = start("reader", root, sync, round).wait_with_output().unwrap();
    assert!(output.status.success(), "round {round}: the reader failed");
    let text = String::from_utf8(output.stdout).unwrap();
    let name = |line: &str| Some(line.split_once("present ")?.1.to_owned());
    text.lines().filter_map(name).collect()
}

fn kill_again_and_again(sync: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut stored = Vec::new();
    for round in 0..8 {
        let acks = 1 + (round as usize * 97) % 400;
        let mut new = run_and_kill(dir.path(), sync, round, acks);
        // An incomplete name does not count as an acknowledgement.
        new.retain(|name| name.split('-').filter(|part| !part.is_empty()).count() == 3);
        stored.append(&mut new);
        let present = read(dir.path(), sync, round);
        let unique: HashSet<&String> = present.iter().collect();
        assert_eq!(unique.len(), present.len(), "a message is there twice");
        let missing: Vec<_> = stored.iter().filter(|name| !unique.contains(name)).collect();
        assert!(missing.is_empty(), "round {round}: {missing:?} of {}", stored.len());
    }
}

#[test]
fn acknowledged_messages_survive_a_kill_async() {
    kill_again_and_again(false);
}

#[test]
fn acknowledged_messages_survive_a_kill_sync() {
    kill_again_and_again(true);
}
