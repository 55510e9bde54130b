//! Tests the commands that describe, copy and inspect a cluster, with their hard cases.

mod apply;
mod backup;
mod compare;
mod content;
mod disturbed;
mod jobs;
mod mirror;
mod run;

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::process::{Output, Stdio};

use serde_json::Value;

use crate::support::node_process::NodeProcess;
use crate::support::waiting::until_ok;
use crate::world::{World, assert_ends};

/// Starts a command that runs beside the test, and is killed on drop.
fn start(world: &World, line: &str) -> NodeProcess {
    NodeProcess::spawn(world.command(&words(line)).stdin(Stdio::piped()).stdout(Stdio::null()))
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command that reads `input`.
fn fed(world: &World, line: &str, input: &[u8]) -> Output {
    let mut child = world.command(&words(line)).stdin(Stdio::piped()).spawn().expect("rmq starts");
    let mut pipe = child.stdin.take().expect("a pipe");
    std::thread::scope(|scope| {
        // A command that fails closes the pipe.
        scope.spawn(move || drop(pipe.write_all(input)));
        child.wait_with_output().expect("rmq ends")
    })
}

#[track_caller]
fn rows(world: &World, line: &str) -> Vec<Value> {
    let text = world.ok(&format!("{line} -o jsonl"));
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Sums the numbers under `key`; 0 if the command fails.
fn total(world: &World, line: &str, key: &str) -> u64 {
    let text = world.tried(&format!("{line} -o jsonl")).unwrap_or_default();
    let number = |line| serde_json::from_str::<Value>(line).expect("JSON")[key].as_u64();
    text.lines().map(|line| number(line).expect("a number")).sum()
}

fn stored(world: &World, topic: &str) -> u64 {
    total(world, &format!("topic status {topic}"), "maxOffset")
}

/// Waits until the queues of `topic` have `count` messages.
#[track_caller]
fn until_stored(world: &World, topic: &str, count: u64) {
    until_ok(|| match stored(world, topic) {
        found if found == count => Ok(()),
        found => Err(format!("{topic} has {found} of {count} messages")),
    });
}

/// Sends the messages with these `numbers` to a topic that has those before them.
fn fill(world: &World, topic: &str, numbers: Range<u64>) {
    let line =
        |n| format!("{{\"body\":{{\"n\":{n}}},\"tag\":\"t{}\",\"keys\":[\"k{n}\"]}}\n", n % 3);
    let input: String = numbers.clone().map(line).collect();
    assert_ends(&fed(world, &format!("produce {topic} --input jsonl"), input.as_bytes()), 0, "");
    until_stored(world, topic, numbers.end);
}

/// The messages of each queue in their order, with the queues in the order of brokers and ids.
fn queues(world: &World, topic: &str) -> Vec<Vec<String>> {
    let mut queues = BTreeMap::<_, Vec<_>>::new();
    for row in rows(world, &format!("consume {topic} --exit-at-end")) {
        let content =
            ["msgId", "tag", "keys", "properties", "body"].map(|key| row[key].to_string());
        let queue = (row["brokerName"].to_string(), row["queueId"].as_u64());
        queues.entry(queue).or_default().push(content.join(" "));
    }
    queues.into_values().collect()
}

/// The ids of the messages that `group` still gets.
fn rest(world: &World, group: &str, topic: &str) -> Vec<String> {
    let line = format!("consume {topic} --group {group} --pull --no-commit --exit-at-end");
    let mut ids: Vec<_> = rows(world, &line).iter().map(|row| row["msgId"].to_string()).collect();
    ids.sort();
    ids
}
