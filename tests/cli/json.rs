//! Compares the JSON output of the commands with its description in `docs/json.md`. Keys and types
//! must match. The clusters in these tests have data for every command.

use std::process::Stdio;

use rmq_commands::table::COMMANDS;
use serde_json::Value;

use crate::json_schema::differences;
use crate::support::node_process::NodeProcess;
use crate::support::waiting::until_ok;
use crate::world::World;

/// One call of a view.
struct Use {
    /// Name of the view.
    path: &'static str,
    /// Which variant of its JSON the call prints (`JsonForm::when`).
    when: &'static str,
    /// Arguments after the name of the view.
    arguments: &'static str,
}

const fn plain(path: &'static str, arguments: &'static str) -> Use {
    Use { path, when: "", arguments }
}

const fn with(path: &'static str, when: &'static str, arguments: &'static str) -> Use {
    Use { path, when, arguments }
}

/// Views of the cluster that [`busy`] creates.
const OF_CLUSTERS: &[Use] = &[
    plain("ps", ""),
    plain("fault list", ""),
    plain("cluster list", ""),
    plain("cluster health", ""),
    plain("topic list", ""),
    with("topic list", "with --groups", "--groups"),
    with("topic list", "with --usage", "--usage"),
    plain("topic route", "Busy"),
    plain("topic status", "Busy"),
    plain("topic describe", "Busy"),
    plain("topic clusters", "Busy"),
    plain("topic sizes", ""),
    plain("topic analyze", "Busy --by .tag"),
    plain("events", ""),
    plain("transaction list", ""),
    plain("limit list", ""),
    plain("find", "busy"),
    plain("client list", ""),
    plain("group list", ""),
    plain("group lag", ""),
    plain("group losses", ""),
    plain("group describe", "busy"),
    plain("group progress", "busy"),
    with("group progress", "with --members", "busy --members"),
    plain("group clients", "busy"),
    plain("group running-info", "busy"),
    with("group running-info", "with --stacks", "busy --stacks"),
    with("group running-info", "with --rates", "busy --rates"),
    plain("offset show", "busy Busy"),
    plain("broker list", ""),
    plain("broker status", ""),
    plain("broker config get", ""),
    plain("broker consume-stats", ""),
    plain("broker producers", ""),
    plain("namesrv-config get", ""),
    plain("kv list", "busy"),
    plain("kv get", "busy colour"),
    plain("message get", "ID --topic Busy"),
    plain("message by-key", "Busy k1"),
    plain("message by-offset", "Busy broker-a 0 0"),
    plain("message list", "Busy"),
    plain("message browse", "Busy"),
    plain("message timeline", "ID --topic Busy"),
    plain("message waiting", ""),
    with("message waiting", "with --list", "--list"),
    plain("message trace", "k1"),
    plain("dlq list", ""),
    with("dlq list", "with a group", "busy"),
    plain("stats", ""),
    plain("context list", ""),
    plain("context show", ""),
    plain("explain", "14"),
    plain("doctor", ""),
    with("doctor", "with --list-rules", "--list-rules"),
    plain("doctor route", "Busy"),
];

/// Views without rows until somebody has used the web console. `commands/console.rs` checks them.
const UNSEEN: &[(&str, &str)] = &[("console changes", "")];

/// Views of a cluster with access control.
const OF_ACCOUNTS: &[Use] = &[
    plain("acl list", ""),
    plain("acl show", "snap-reader"),
    plain("acl white-list get", ""),
    plain("acl versions", ""),
];

/// Starts a cluster with a topic, messages, a consumer, a producer, dead letters and traces.
/// Returns the id of a message too.
fn busy() -> (World, [NodeProcess; 2], String) {
    let world = World::with_cluster();
    for line in ["topic create Busy --queues 1", "topic create %DLQ%busy --queues 1"] {
        world.ok(line);
    }
    world.ok("produce %DLQ%busy lost --key k2");
    world.ok("produce Busy later --delay 2h");
    world.ok("topic create Paid --queues 1");
    world.ok("produce Paid open --transaction unknown");
    world.ok("kv put busy colour red");
    let sent = world.ok("produce Busy hello --key k1 --tag A --property a=b --trace -o json");
    let sent: Value = serde_json::from_str(&sent).expect("JSON");
    let id = sent[0]["msgId"].as_str().expect("an id").to_owned();
    let member = world.command(&["consume", "Busy", "--group", "busy", "--from", "first"]).spawn();
    let member = NodeProcess(member.expect("rmq starts"));
    for line in [
        "group create skipping",
        "limit set topic Busy --receive-messages 9000",
        "fault add send --topic Unused --close",
        "offset reset skipping Busy --to first --yes --new",
        "offset reset skipping Busy --to last --yes",
    ] {
        world.ok(line);
    }
    let producer =
        world.command(&["produce", "Busy", "--queue", "0"]).stdin(Stdio::piped()).spawn();
    let mut producer = NodeProcess(producer.expect("rmq starts"));
    let input = producer.0.stdin.as_mut().expect("a pipe");
    std::io::Write::write_all(input, b"more\n").expect("rmq reads");
    (world, [member, producer], id)
}

/// Returns the output of a view as soon as it is not empty: brokers index messages and add members
/// after they have answered.
fn printed(world: &World, arguments: &[&str]) -> Value {
    until_ok(|| {
        let output = world.rmq(arguments);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        let value: Option<Value> = serde_json::from_slice(&output.stdout).ok();
        match value {
            Some(value) if output.status.success() && value != Value::Array(Vec::new()) => {
                Ok(value)
            }
            other => Err(format!("{arguments:?}: {other:?}, {error}")),
        }
    })
}

fn check(world: &World, uses: &[Use], id: &str) {
    let mut found = Vec::new();
    for Use { path, when, arguments } in uses {
        let row = COMMANDS.rows().find(|row| row.path == *path).expect("a command");
        let shown = row.json.iter().find(|shown| shown.when == *when).expect("it is documented");
        let line = format!("{path} {} -o json", arguments.replace("ID", id));
        let value = printed(world, &line.split_whitespace().collect::<Vec<_>>());
        let schema = shown.schema();
        let mismatches = match (&value, shown.is_list) {
            (Value::Array(rows), true) => {
                rows.iter().flat_map(|row| differences(&schema, row, "")).collect()
            }
            (value @ Value::Object(_), false) => differences(&schema, value, ""),
            (value, _) => vec![format!("{value} has another form")],
        };
        found.extend(mismatches.into_iter().map(|difference| format!("{line}: {difference}")));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn views_print_the_keys_that_are_documented() {
    let (world, _clients, id) = busy();
    check(&world, OF_CLUSTERS, &id);
}

#[test]
fn views_of_accounts_print_the_keys_that_are_documented() {
    check(&World::with_accounts(), OF_ACCOUNTS, "");
}

#[test]
fn every_view_is_documented_and_looked_at() {
    for row in COMMANDS.rows().filter(|row| row.is_view) {
        assert!(!row.json.is_empty(), "rmq {} says nothing of its JSON", row.path);
        for shown in row.json {
            let looks = |one: &&Use| one.path == row.path && one.when == shown.when;
            let seen = OF_CLUSTERS.iter().chain(OF_ACCOUNTS).any(|one| looks(&one));
            let seen = seen || UNSEEN.contains(&(row.path, shown.when));
            assert!(seen, "the JSON of rmq {} {} is not looked at", row.path, shown.when);
        }
    }
}
