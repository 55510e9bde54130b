//! Checks the warnings and confirmations of `rmq topic update`.

use crate::common::apache_broker::{SKIPPED_TO_END, run_on_apache};
use crate::common::clusters::with_billing;
use crate::common::messages::until_stored;
use crate::common::output::{code_and_text, jsonl_rows};
use crate::common::processes::run_with_input;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

#[test]
fn an_account_that_cannot_read_a_topic_changes_it_by_its_route() {
    run_on_apache(
        SKIPPED_TO_END,
        "topic update Orders --perm r --dry-run",
        0,
        "cannot read topic Orders",
    );
}

#[test]
fn queues_with_unconsumed_messages_are_removed_only_after_a_confirmation() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 4");
    world.ok("produce Orders x --queue 2 --count 5");
    until_stored(&world, "Orders", 5);
    world.ok("topic update Orders --queues 3");
    world.ok("group create billing");
    world.ok("offset reset billing Orders --queue 2 --to @2 --new --yes");
    for line in [
        "topic update Orders --queues 2",
        "topic create Orders --queues 2 --update",
        "apply -f - --fewer-queues",
    ] {
        for (more, code) in [(" --dry-run", 0), ("", 2)] {
            assert_ends(
                &run_with_input(&world, &format!("{line}{more}"), b"topics: {Orders: {queues: 2}}"),
                code,
                "unreadable: 3",
            );
        }
    }
    world.ok("offset reset billing Orders --to last --yes");
    world.ok("topic update Orders --queues 2");
    world.ok("backup create consumed.rmq");
}

#[test]
fn closed_queues_are_shown_and_a_backup_reports_unread_messages_in_removed_ones() {
    let world = with_billing();
    world.ok("topic update Orders --write-queues 1");
    assert_eq!(world.ok("mqadmin topicStatus -t Orders").matches("broker-a").count(), 2);
    world.ok("topic update Orders --queues 1 --yes");
    assert_ends(&world.run("backup create all.rmq"), 4, "in removed queues that are left out: 3");
}

#[test]
fn a_second_run_of_an_addition_of_a_master_examines_the_order_again() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    world.ok("topic create Orders --type fifo --queues 1");
    world.ok("produce Orders old --message-group a --count 2");
    world.ok("produce Orders old --message-group b --count 2");
    world.ok("topic delete Orders --yes");
    world.ok("topic create Orders --type fifo --queues 1 --broker broker-a");
    world.ok("offset reset billing Orders --new --to first --yes");
    world.ok("produce Orders new --message-group a");
    // This is what an interrupted run leaves.
    let broker = jsonl_rows(&world, "broker list").remove(1)["address"].clone();
    let creation = "updateTopic -t Orders -r 1 -w 0 -a +message.type=FIFO";
    world.ok(&format!("mqadmin {creation} -b {}", broker.as_str().unwrap()));

    assert_ends(&world.run("topic create Orders --like broker-a"), 2, "Orders");
    let done = world.ok("topic create Orders --like broker-a --yes");
    assert!(done.contains("done"), "{done}");
}

#[test]
fn more_queues_come_with_a_warning_while_messages_wait() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    assert!(!code_and_text(&world, "topic update Orders --queues 2").1.contains("overtake"));
    world.ok("produce Orders order");
    let (code, text) = code_and_text(&world, "topic update Orders --queues 4");
    assert!(code == 0 && text.contains("overtake"), "{code} {text}");
}

#[test]
fn fewer_queues_need_a_confirmation_while_delayed_messages_wait_for_them() {
    let world = World::with_cluster();
    world.ok("topic create Orders Other --queues 4");
    world.ok("produce Orders level --queue 3 --delay-level 18");
    world.ok("produce Orders timer --queue 2 --delay 100m");
    world.ok("produce Orders kept --queue 1 --delay 100m");
    until("all three wait", || world.ok("message waiting --list -o name").lines().count() == 3);
    assert_ends(&world.run("topic update Orders --queues 2"), 2, "wait for the removed queues: 2");
    world.ok("topic update Other --queues 2");
}

#[test]
fn fewer_queues_need_a_confirmation_while_a_transaction_is_open() {
    let world = World::with_cluster();
    world.ok("topic create Orders Other --queues 4");
    world.ok("produce Orders half --count 4 --transaction unknown");
    until("the transaction is open", || world.ok("message waiting").contains("open transaction"));
    assert_ends(&world.run("topic update Orders --queues 2"), 2, "open transactions");
    world.ok("topic update Other --queues 2");
}
