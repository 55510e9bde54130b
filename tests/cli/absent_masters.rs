//! Tests what name servers and earlier copies remember of a master that is down. `tests/outcomes/` runs
//! each command without a master.

use std::sync::mpsc;

use crate::old_name_server::old_name_server;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// A cluster in which each of two masters has 8 messages of `Orders`.
fn two_masters(options: &str) -> World {
    let world = World::without_cluster();
    world.ok(&format!("up --masters 2 --topic Orders{options}"));
    world.ok("produce Orders x --count 16");
    until("the messages are readable", || {
        world.ok("consume Orders --exit-at-end").lines().count() == 16
    });
    world
}

#[test]
fn a_name_server_misses_a_master_that_died_while_it_was_down() {
    let world = two_masters("");
    world.ok("stop namesrv");
    world.ok("kill broker-b");
    world.ok("start namesrv");
    until("broker-a is registered", || world.tried("topic route Orders").is_ok());
    assert_ends(&world.run("consume Orders --exit-at-end"), 4, "broker-b has no registered master");
    assert_ends(&world.run("consume Orders --exit-at-end --allow-partial"), 0, "broker-b");
    assert_eq!(world.ok("consume Orders --count 3").lines().count(), 3);
    world.ok("broker forget broker-b");
    assert_eq!(world.ok("consume Orders --exit-at-end").lines().count(), 8);
}

#[test]
fn a_stopped_master_counts_only_for_the_groups_that_read_its_topics() {
    let world = two_masters("");
    world.ok("topic create Solo --broker broker-a");
    world.ok("produce Solo x");
    world.ok("consume Solo --group solo --from first --pull --count 1");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    world.ok("stop broker-b");
    assert_ends(&world.run("doctor --rule broker-vanished"), 0, "broker-b has just stopped");
    world.ok("restart namesrv");
    until("broker-a is registered", || world.tried("topic status Solo").is_ok());
    world.ok("group lag solo --max-lag 0");
    assert_ends(&world.run("group lag billing --max-lag 0"), 4, "is stopped");
}

#[test]
fn a_drained_master_adds_nothing_to_the_lag_but_still_has_messages() {
    let world = two_masters("");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    assert_ends(&world.run("broker drain broker-b --yes"), 0, "holds nothing");
    world.ok("stop broker-b");
    world.ok("group lag billing --max-lag 0");
    assert_ends(&world.run("consume Orders --exit-at-end"), 4, "is stopped");
}

#[test]
fn a_slave_answers_for_its_master_but_takes_no_change() {
    let world = two_masters(" --copies 2 --replication sync");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    world.ok("cluster health --brokers 4 --wait 90s");
    world.ok("stop broker-b");
    let read = world.run("consume Orders --exit-at-end");
    assert_ends(&read, 0, "broker-b has no master");
    assert_eq!(read.stdout, b"x\n".repeat(16));
    assert_ends(
        &world.run("offset reset billing Orders --to first --yes"),
        4,
        "not reached broker-b",
    );
}

#[test]
fn a_partial_backup_says_what_it_lacks() {
    let world = two_masters("");
    world.ok("stop broker-b");
    assert_ends(&world.run("backup create night --patience 1ms"), 4, "is stopped");
    assert!(!world.path().join("night").exists());
    world.ok("backup create night --allow-partial");
    let shown: serde_json::Value =
        serde_json::from_str(&world.ok("backup show night -o json")).unwrap();
    assert_eq!(shown["messages"], 8);
    assert_eq!(shown["missingBrokers"], serde_json::json!(["broker-b"]));
    world.ok("start broker-b");
    assert_ends(
        &world.run("backup restore night --rename Orders=Copy"),
        0,
        "is partial: it lacks broker-b",
    );
}

#[test]
fn earlier_copies_name_the_master_that_apache_forgets() {
    let world = two_masters("");
    let target = World::with_cluster();
    let (dropped, _codes) = mpsc::channel();
    let apache = old_name_server(world.namesrv(), dropped);
    let both = format!("--from {apache} --to {}", target.namesrv());
    let backup = |words: &str| world.run(&format!("backup create {words} -n {apache} --yes"));
    assert_ends(&backup("night"), 0, "from broker-a, broker-b");
    world.ok(&format!("mirror {both} --finish --idle 1ms"));
    world.ok("stop broker-b");

    assert_ends(&backup("night"), 3, "broker-b was part of an earlier run");
    assert_ends(&world.run(&format!("compare {both}")), 3, "broker-b was part of an earlier run");
    assert_ends(&backup("other --expect-masters 2"), 1, "1 of 2 expected masters");
    assert_ends(&backup("night --expect-masters 1"), 0, "from broker-a\n");
}

#[test]
fn deleting_a_group_on_one_broker_leaves_the_dead_letters_of_the_other() {
    let world = two_masters("");
    world.ok("group create billing");
    world.ok("topic create %DLQ%billing --queues 1");
    world.ok("produce %DLQ%billing x --count 4");
    until("the letters are readable", || world.ok("dlq export billing").lines().count() == 4);
    world.ok("group delete billing --broker broker-a --topics --yes");
    assert_eq!(world.ok("dlq export billing").lines().count(), 2);
}
