//! Checks the topics that `rmq topic create` refuses, or asks about.

use std::os::unix::fs::symlink;

use rmq_protocol::frame::Request;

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

/// A message for `Orders` from a client with this namespace.
fn order_in(namespace: String) -> Request {
    let mut request = send(("Orders", 0), 0, "unread".to_owned());
    request.fields.set("ns", namespace);
    request.fields.set("nsd", "true");
    request
}

#[test]
fn a_topic_that_takes_clients_away_from_waiting_messages_needs_a_confirmation() {
    let world = World::with_cluster();
    world.ok("topic create Orders %RETRY%billing --queues 1");
    world.ok("offset reset billing Orders --new --to first --yes");
    send_requests(&world, [order_in("prod".to_owned())]);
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

#[test]
fn a_namespace_needs_a_confirmation_however_many_others_use_the_plain_topic() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("offset reset billing Orders --new --to first --yes");
    for number in 0..1100 {
        // A connection belongs to one namespace.
        send_requests(&world, [order_in(format!("team{number}"))]);
    }
    assert_ends(&world.run("topic create team1099%Orders"), 2, "on broker-a behind: 1100");
}

#[test]
fn an_account_that_may_not_ask_for_the_clients_of_a_namespace_is_warned() {
    let world = World::with_users();
    world.ok("acl set team --secret team-secret --allow Topic:prod%*=All");
    world.ok("topic create Orders");
    let create = |topic| {
        world.run(&format!("topic create {topic} --access-key team --secret-key team-secret"))
    };
    assert_ends(&create("prod%Orders"), 0, "may leave messages in topic Orders behind on broker-a");
    let without_plain_topic = create("prod%Bills");
    assert!(without_plain_topic.status.success() && without_plain_topic.stderr.is_empty());
}
