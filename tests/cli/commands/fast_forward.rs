//! Checks that `rmq fast-forward` delivers exactly what becomes due, in its order, also across kills.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use crate::common::messages::{bodies, until_stored};
use crate::common::output::{json, rows, string};
use crate::common::processes::start_in_background;
use crate::support::runs::sized;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

fn stored(world: &World) -> String {
    world.ok("consume Orders --exit-at-end").replace('\n', " ")
}

#[test]
fn advances_add_up_keep_the_order_and_outlast_a_kill() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    for (body, delay) in [
        ("level-30m", "--delay-level 16"),
        ("timer-25m", "--delay 25m"),
        ("timer-35m", "--delay 35m"),
        ("level-1h", "--delay-level 17"),
        ("level-10m", "--delay-level 14"),
    ] {
        world.ok(&format!("produce Orders {body} {delay}"));
    }
    let recalled = json(&world, "produce Orders recalled --delay 26m");
    let later = json(&world, "produce Orders recalled-later --delay 27m");
    world.ok(&format!("message recall {} --yes", string(&recalled[0]["msgId"])));

    let counts = json(&world, "fast-forward 20m");
    assert_eq!((&counts["delayed"], &counts["waiting"]), (&json!(1), &json!(5)));
    assert_eq!(stored(&world), "level-10m ");
    assert_eq!(rows(&world, "message waiting --list").len(), 5);
    world.ok(&format!("message recall {} --yes", string(&later[0]["msgId"])));
    // A message that arrives now has its whole time before it.
    world.ok("produce Orders new-30m --delay 30m");

    world.ok("kill broker-a");
    world.ok("start broker-a");
    until("the broker serves", || world.tried("fast-forward 20m").is_ok());
    assert_eq!(stored(&world), "level-10m timer-25m level-30m timer-35m ");

    // The rest comes by itself.
    world.ok("fast-forward 9m59s");
    until_stored(&world, "Orders", 5);
    assert_eq!(json(&world, "fast-forward 1d")["delayed"], 1);
    assert_eq!(stored(&world), "level-10m timer-25m level-30m timer-35m new-30m level-1h ");
}

#[test]
fn retries_and_transaction_checks_come_when_their_time_is_skipped() {
    let world = World::with_cluster();
    world.ok("topic create Orders Payments --queues 1");
    world.ok("broker config set messageDelayLevel=1h --yes");
    world.ok("restart broker-a");
    world.ok("produce Orders failing");
    world.ok("consume Orders --group billing --count 1 --reject retry");
    assert_eq!(json(&world, "fast-forward 1m")["retries"], 0);
    assert_ends(&world.run("group lag billing --wait 500ms"), 1, "retries that are not due");
    assert_eq!(json(&world, "fast-forward 1h")["retries"], 1);
    assert_eq!(world.ok("consume Orders --group billing --exit-at-end"), "failing\n");

    world.ok("produce Payments open --transaction unknown --property CHECK_IMMUNITY_TIME_IN_SECONDS=3000");
    let _deciding = start_in_background(
        &world,
        "produce Payments x --transaction commit --count 1000 --rate 1",
    );
    until("its producer is online", || rows(&world, "transaction list")[0]["producers"] == 1);
    assert_eq!(json(&world, "fast-forward 30m")["checked"], 0);
    assert!(json(&world, "fast-forward 30m")["checked"].as_u64() > Some(0));
    until("it is committed", || bodies(&world, "Payments").contains(&"open".to_owned()));
}

/// Kills `victim` at some point of a fast-forward, and finishes with a second one.
fn interrupted(world: &World, round: u64, victim: &str) {
    let topic = format!("Orders{round}");
    let count = sized(300, 20_000);
    world.ok(&format!("topic create {topic}"));
    for (body, delay) in
        [("timer", "--delay 30m"), ("level", "--delay-level 16"), ("later", "--delay 300d")]
    {
        world.ok(&format!("produce {topic} {body}-%i --count {count} {delay}"));
    }

    let mut running = start_in_background(world, "fast-forward 1h");
    #[expect(clippy::disallowed_methods, reason = "each round kills at another moment")]
    std::thread::sleep(Duration::from_millis(40 + 60 * round));
    world.ok(&format!("kill {victim}"));
    until("the command ends", || running.0.try_wait().unwrap().is_some());
    world.ok(&format!("start {victim}"));
    until("all masters advance", || world.tried("fast-forward 1h").is_ok());

    let mut delivered = String::new();
    until("all masters are read", || {
        world.tried(&format!("consume {topic} --exit-at-end")).map(|text| delivered = text).is_ok()
    });
    let due = (1..=count).flat_map(|number| [format!("timer-{number}"), format!("level-{number}")]);
    assert_eq!(BTreeSet::from_iter(delivered.lines().map(str::to_owned)), BTreeSet::from_iter(due));
    let waiting = rows(world, &format!("message waiting --list --topic {topic} --count 1000000"));
    assert_eq!(BTreeSet::from_iter(waiting.iter().map(|row| string(&row["msgId"]))).len(), count);
}

#[test]
fn a_kill_of_one_of_two_masters_loses_nothing_and_brings_nothing_early() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    (0..sized(1, 8)).for_each(|round| interrupted(&world, round, "broker-b"));

    world.ok("kill broker-b");
    assert_ends(&world.run("fast-forward 365d"), 4, "broker-b");
    assert!(!world.ok("consume Orders0 --exit-at-end --allow-partial").contains("later"));
}

#[test]
fn a_kill_of_the_leader_of_three_loses_nothing_and_brings_nothing_early() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    for round in 0..sized(1, 8) {
        let brokers = rows(&world, "cluster list");
        let leader = brokers.iter().find(|row| row["brokerId"] == 0).unwrap();
        let nodes = rows(&world, "ps");
        let node = nodes.iter().find(|node| node["address"] == leader["address"]).unwrap();
        interrupted(&world, round, string(&node["node"]));
    }
}
