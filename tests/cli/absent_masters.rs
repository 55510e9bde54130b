//! Checks what commands report while a master is down, and what name servers and earlier copies
//! remember of it. `tests/processes/outcomes/` runs each command without a master.

use std::sync::mpsc;

use crate::common::clusters::two_masters_with_orders;
use crate::common::old_name_server::old_name_server;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

#[test]
fn a_name_server_misses_a_master_that_died_while_it_was_down() {
    let world = two_masters_with_orders("");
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
fn a_slave_answers_for_its_master_but_takes_no_change() {
    let world = two_masters_with_orders(" --copies 2 --replication sync");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    world.ok("cluster health --brokers 4 --wait 90s");
    world.ok("stop broker-b");
    let read = world.run("consume Orders --exit-at-end");
    assert_ends(&read, 4, "broker-b has no master");
    assert_eq!(read.stdout, b"x\n".repeat(16));
    assert_ends(
        &world.run("offset reset billing Orders --to first --yes"),
        4,
        "not reached broker-b",
    );
}

#[test]
fn earlier_copies_name_the_master_that_apache_forgets() {
    let world = two_masters_with_orders("");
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
