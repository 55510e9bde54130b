//! Dead letters, recalls and drained brokers: jobs that have an end.

use super::{fill, rows, total, until_stored};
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
    world.ok("down");
    world.ok("up");
    assert!(world.tried("produce Orders late").is_err());
    world.ok("offset reset billing --all-topics --queue 0 --to-latest --yes");
    assert_eq!(total(&world, "broker drain broker-a", "messages"), 3);
    world.ok("offset reset billing --all-topics --to-latest --yes");
    world.ok("broker drain broker-a --wait --idle 1ms");
}
