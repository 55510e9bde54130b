//! Checks the exit codes on which scripts rely: missing messages, lag, health, and failures that
//! must not look like an empty topic.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use crate::support::waiting::{until, until_ok};
use crate::world::{World, assert_ends};

#[test]
fn a_script_can_require_messages_and_bound_a_lag() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let orders = "{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n";
    std::fs::write(world.path().join("orders"), orders).unwrap();
    assert_ends(&world.run("produce Orders --file orders --input jsonl"), 1, "--input lines");
    let began = Instant::now();
    world.ok("produce Orders --file orders --input lines --rate 2");
    assert!(began.elapsed() >= Duration::from_secs(1));

    assert_eq!(world.ok("consume Orders --count 3 --within 90s"), orders);
    assert_ends(&world.run("consume Orders --count 4 --within 90s --exit-at-end"), 1, "3 of 4");
    let unmatched = "consume Orders --where .body.id==4 --count 1 --within 200ms";
    assert_ends(&world.run(unmatched), 1, "0 of 1 expected messages");

    assert_eq!(world.ok("consume Orders --group G --from first --count 1"), "{\"id\":1}\n");
    world.ok("group lag G --max-lag 2 --max-age 1h --wait 90s");
    assert_ends(&world.run("group lag G --max-lag 1"), 1, "is 2, more than 1");
    assert_ends(&world.run("group lag G --max-age 1ms"), 1, "more than 1ms");
    assert_ends(&world.run("group lag G --wait 100ms"), 1, "is 2, more than 0");
    assert_ends(&world.run("group lag Missing --wait 100ms"), 3, "Missing");
    assert_ends(&world.run("offset reset G Orders --to last"), 2, "skip: 2, to consume again: 0");
    let waiting = world.command(&["group", "lag", "G", "--wait", "90s"]).spawn().unwrap();
    world.ok("consume Orders --group G --exit-at-end");
    assert_ends(&waiting.wait_with_output().unwrap(), 0, "");
}

#[test]
fn a_member_that_cannot_read_does_not_report_an_empty_topic() {
    let world = World::with_users();
    world.ok("topic create Orders");
    world
        .ok("acl set shop --secret shop-secret --allow Topic:Orders=Sub --allow Group:billing=Sub");
    for (options, code) in [
        ("Orders --group billing --secret-key shop-secret", 0),
        ("Orders --group billing --secret-key wrong-secret", 6),
        ("Orders --group other --secret-key shop-secret", 6),
        ("Ordres --group billing --secret-key shop-secret", 3),
    ] {
        let output = world.run(&format!("consume {options} --access-key shop --idle 100ms"));
        assert_ends(&output, code, "");
    }
}

#[test]
fn a_broker_that_dies_does_not_look_like_a_quiet_one() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave --topic Orders");
    // The consumer cannot become idle while it waits to print the second line of this message.
    world.ok("produce Orders first\nsecond --size 200000");
    let mut consumer = world.command(&["consume", "Orders", "--idle", "8s"]).spawn().unwrap();
    let mut printed = BufReader::new(consumer.stdout.as_mut().unwrap()).lines();
    assert_eq!(printed.next().unwrap().unwrap(), "first");
    world.ok("kill broker-b");
    let output = consumer.wait_with_output().unwrap();
    assert!(matches!(output.status.code(), Some(3 | 5)), "{}", output.status);
}

#[test]
fn a_synchronous_master_without_a_slave_is_unhealthy() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-2s-sync");
    until_ok(|| world.tried("cluster health"));
    world.ok("kill broker-a-s");
    until("the master is reported", || {
        let health = world.run("cluster health");
        let table = String::from_utf8_lossy(&health.stdout);
        health.status.code() == Some(1) && table.matches("without a slave").count() == 1
    });
}

#[test]
fn a_member_learns_of_stored_offsets_and_of_a_disabled_group() {
    let world = World::with_cluster();
    world.ok("produce Orders x --count 2 --queue 0");
    let read = "consume Orders --group billing --from first --count 1 --pull";
    assert_eq!(world.run(read).stderr, b"");
    assert_ends(&world.run(read), 0, "outrank --from");
    world.ok("group create billing --consume false --update");
    assert_ends(&world.run("consume Orders --group billing --idle 100ms"), 6, "is disabled");
}
