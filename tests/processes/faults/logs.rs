//! Checks the files of the stopped brokers: verifies stores, reads every record, and compares the
//! logs of masters and slaves byte for byte.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Output;

use serde_json::Value;

use crate::faults::cluster::{LinkedCluster, QUEUES, TOPIC, broker_name};
use crate::faults::nodes;
use crate::faults::producers::Id;
use crate::faults::stored::{Entry, Queues};

/// Asserts that no node panicked, that every store is valid, that the master's log contains exactly
/// the messages that were pulled from it, and that the slave's log is equal to it.
pub fn check(cluster: &LinkedCluster, masters: &[Queues]) {
    for name in cluster.nodes.keys() {
        let told = cluster.harness.node(name).log();
        let panic = told.lines().find(|line| line.contains("panicked at"));
        assert_eq!(panic, None, "{name}");
    }
    for seat in 0..4 {
        verify(cluster, &broker_name(seat));
    }
    for (pair, pulled) in masters.iter().enumerate() {
        let seats = [cluster.master(pair), cluster.slave(pair)];
        let walked = walk(cluster, &broker_name(seats[0]));
        for (queue, (walked, pulled)) in walked.iter().zip(pulled).enumerate() {
            assert_eq!(walked.len(), pulled.len(), "pair {pair}, queue {queue}");
            let differs = walked.iter().zip(pulled).position(|(walked, pulled)| walked != pulled);
            assert_eq!(differs, None, "pair {pair}, queue {queue}");
        }
        let [master, slave] = seats.map(|seat| files(&cluster.store(&broker_name(seat))));
        compare(&master, &slave);
    }
}

/// Runs `rmq store verify` on the store of a stopped node.
pub fn verification(cluster: &LinkedCluster, node: &str) -> Output {
    let mut verify = nodes::command(&cluster.home("client"));
    verify.args(["store", "verify", "-o", "wide"]).arg(cluster.store(node)).output().unwrap()
}

fn verify(cluster: &LinkedCluster, node: &str) {
    let output = verification(cluster, node);
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{node}: {said}{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the messages of the topic by queue and offset, in the order of the log.
fn walk(cluster: &LinkedCluster, node: &str) -> Queues {
    let mut dump = nodes::command(&cluster.home("client"));
    dump.args(["store", "dump", "--topic", TOPIC, "-o", "jsonl"]).arg(cluster.store(node));
    let output = dump.output().unwrap();
    assert!(output.status.success(), "{node}: {}", String::from_utf8_lossy(&output.stderr));
    let mut queues = vec![Vec::new(); QUEUES as usize];
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        assert_eq!(row["damage"], Value::Null, "{node}: {row}");
        let message = &row["message"];
        let queue = &mut queues[message["queueId"].as_u64().unwrap() as usize];
        assert_eq!(message["queueOffset"], queue.len(), "{node}: {row}");
        // Producers use the id of a message as its key.
        let id = message["keys"].as_str().and_then(Id::of_text);
        queue.push(Entry { physical: row["physicalOffset"].as_i64().unwrap(), id });
    }
    queues
}

/// Returns the files of a commit log by name.
fn files(store: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(store.join("commitlog")).unwrap();
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let entry = entry.unwrap();
        (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
    };
    entries.map(read).collect()
}

/// Compares two logs. An empty file that was created in advance may exist on one side only.
fn compare(master: &BTreeMap<String, Vec<u8>>, slave: &BTreeMap<String, Vec<u8>>) {
    let names: BTreeSet<&String> = master.keys().chain(slave.keys()).collect();
    for name in names {
        let differs = match (master.get(name), slave.get(name)) {
            (Some(original), Some(copy)) => {
                assert_eq!(original.len(), copy.len(), "{name}");
                original.iter().zip(copy).position(|(original, copy)| original != copy)
            }
            (one, other) => one.or(other).and_then(|only| only.iter().position(|byte| *byte != 0)),
        };
        assert_eq!(differs, None, "file {name} of the log");
    }
}
