//! Checks the topics that `rmq topic create` refuses, or asks about.

use std::os::unix::fs::symlink;

use crate::common::clusters::CLUSTER_FOLDER;
use crate::common::messages::send_requests;
use crate::common::processes::run_with_input;
use crate::support::requests::send;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

#[test]
fn topics_never_share_a_folder_on_a_disk_that_ignores_letter_case() {
    let world = World::without_cluster();
    world.ok("up --topic Orders --topic Bills");
    world.ok("produce bills x");
    // From now on, the disk looks to the broker like one that ignores case.
    symlink("consumequeue", world.path().join(CLUSTER_FOLDER).join("store/broker-a/CONSUMEQUEUE"))
        .unwrap();
    for line in ["topic create orders", "produce ORDERS x"] {
        assert!(world.tried(line).unwrap_err().contains("beside Orders"), "{line}");
    }
    world.ok("topic update Orders --queues 9");
    world.ok("topic delete Orders --yes");
    world.ok("produce orders x");
}

#[test]
fn a_topic_that_takes_clients_away_from_waiting_messages_needs_a_confirmation() {
    let world = World::with_cluster();
    world.ok("topic create Orders %RETRY%billing --queues 1");
    world.ok("offset reset billing Orders --new --to first --yes");
    let mut in_namespace = send(("Orders", 0), 0, "unread".to_owned());
    in_namespace.fields.set("ns", "prod");
    in_namespace.fields.set("nsd", "true");
    send_requests(&world, [in_namespace]);
    world.ok("produce Orders later --delay 2h");
    world.ok("produce %RETRY%billing retry --delay-level 18");
    world.ok("produce Orders half --transaction unknown");
    until("the transaction is open", || world.ok("message waiting").contains("open transaction"));

    let asked = world.run("topic create prod%Orders");
    for left in ["unconsumed messages", "delayed messages", "retries", "open transactions"] {
        assert_ends(&asked, 2, &format!("{left} of topic Orders on broker-a behind: 1"));
    }
    assert_ends(&run_with_input(&world, "apply -f -", b"topics: {prod%Orders: }"), 2, "behind");
    world.ok("topic create test%Orders");
    world.ok("topic create prod%Orders --yes");
}
