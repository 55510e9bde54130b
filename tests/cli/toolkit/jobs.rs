//! Dead letters, recalls and drained brokers: jobs that have an end.

use super::{assert_ends, fill, rows, total, until_stored, words};
use crate::support::waiting::until;
use crate::world::World;

#[test]
fn handled_dead_letters_no_longer_count() {
    let world = World::with_cluster();
    world.ok("group create billing");
    world.ok("topic create %DLQ%billing --queues 1");
    fill(&world, "%DLQ%billing", 0..5);
    let findings = || String::from_utf8_lossy(&world.rmq(&["doctor"]).stdout).into_owned();
    world.ok("dlq discard billing --where .body.n==3 --yes");
    for _ in 0..2 {
        world.ok("dlq resend billing --where .body.n!=1 --rate 100 --yes");
        until_stored(&world, "%RETRY%billing", 3);
    }
    assert_eq!(world.ok("dlq list billing --select .body.n"), "1\n");
    assert!(findings().contains("dead-letters"));
    world.ok("dlq discard billing --all --yes");
    assert!(!findings().contains("dead-letters"));
    assert_eq!(rows(&world, "dlq export billing").len(), 5);
    fill(&world, "%DLQ%billing", 5..6);
    assert_eq!(total(&world, "dlq list", "messages"), 1);
}

#[test]
fn a_recalled_message_no_longer_waits() {
    let world = World::with_cluster();
    world.ok("topic create Later");
    let sent = rows(&world, "produce Later %i --count 2 --at 2h");
    let waiting = || rows(&world, "message waiting --list");
    until("both messages wait", || waiting().len() == 2);
    world.ok(&format!("message recall {} --yes", sent[0]["msgId"].as_str().expect("an id")));
    until("one message waits", || waiting().len() == 1);
    assert_eq!(waiting()[0]["msgId"], sent[1]["msgId"]);
    until("one message is counted", || total(&world, "message waiting", "messages") == 1);
}

#[test]
fn a_drained_broker_stays_read_only_and_ends_empty() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    fill(&world, "Orders", 0..10);
    world.ok("group create billing");
    world.ok("offset reset billing Orders --to-offset 2 --new --yes");
    assert_eq!(total(&world, "broker drain broker-a --yes", "messages"), 6);
    assert_ends(
        &world.rmq(&words("broker drain broker-a --wait --patience 100ms")),
        4,
        "not drained",
    );
    world.ok("down");
    world.ok("up");
    assert!(world.tried("produce Orders late").is_err());
    world.ok("offset reset billing --all-topics --queue 0 --to-latest --yes");
    assert_eq!(total(&world, "broker drain broker-a", "messages"), 3);
    world.ok("offset reset billing --all-topics --to-latest --yes");
    world.ok("broker drain broker-a --wait --idle 1ms");
}

#[test]
fn only_undecided_transactions_are_open() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    for end in ["commit", "unknown", "rollback", "unknown", "commit"] {
        world.ok(&format!("produce Orders x --count 2 --transaction {end}"));
    }
    until_stored(&world, "Orders", 4);
    for line in ["message waiting", "broker drain broker-a --dry-run --give-up Orders=4"] {
        until(line, || total(&world, line, "messages") == 4);
    }
}

#[test]
fn dead_letters_that_are_printed_in_parts_are_one_document() {
    let world = World::with_cluster();
    world.ok("topic create %DLQ%billing --queues 1");
    world.ok("produce %DLQ%billing --size 1000000 --count 20");
    until_stored(&world, "%DLQ%billing", 20);
    let text = world.ok("dlq discard billing --all --yes -o json");
    let letters: Vec<serde_json::Value> = serde_json::from_str(&text).expect("an array");
    assert!(letters.iter().map(|letter| letter["queueOffset"].as_u64()).eq((0..20).map(Some)));
    assert_eq!(world.ok("dlq export billing --pending"), "");
}
