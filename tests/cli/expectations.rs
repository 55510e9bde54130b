//! Checks the options with which a test expects an exact number of messages, or a group without dead letters.

use crate::common::messages::until_stored;
use crate::world::{World, assert_ends};

#[test]
fn exactly_fails_for_more_and_for_fewer_and_shows_what_is_there() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    assert_ends(&world.run("consume Orders --exactly 1 --within 100ms"), 1, "no message is stored");
    world.ok("produce Orders paid-%i --count 3 --tag paid");
    world.ok("produce Orders misspelt --tag Paid");
    until_stored(&world, "Orders", 4);

    for (options, code, text) in [
        ("--tag paid --exactly 3 --within 1s", 0, ""),
        ("--tag paid --exactly 3 --exit-at-end", 0, ""),
        ("--tag paid --count 2 --within 1m", 0, ""),
        ("--tag refunded --exactly 0 --within 200ms", 0, ""),
        ("--tag paid --exactly 2 --within 1m", 1, "more than the expected 2 messages"),
        ("--tag Paid --exactly 0 --within 1m", 1, "none was expected"),
        ("--tag paid --exactly 4 --exit-at-end", 1, "tag Paid, keys -: misspelt"),
        ("--exactly 1", 2, "--within"),
        ("--exactly 1 --count 1 --within 1s", 2, "--count"),
    ] {
        assert_ends(&world.run(&format!("consume Orders {options}")), code, text);
    }
    // A misspelt topic has no messages either.
    assert_ends(&world.run("consume Order --exactly 0 --within 200ms"), 3, "Order");
}

#[test]
fn a_group_with_a_dead_letter_has_not_finished() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders good");
    world.ok("consume Orders --group billing --count 1");
    let finished = "group lag billing --wait 20s --max-dead-letters 0";
    world.ok(finished);

    world.ok("produce Orders poison --key order-2");
    world.ok("consume Orders --group billing --count 1 --reject dead-letter");
    until_stored(&world, "%DLQ%billing", 1);
    assert_ends(&world.run(finished), 1, "keys order-2: poison");
    world.ok("dlq discard billing --all --yes");
    world.ok(finished);
}
