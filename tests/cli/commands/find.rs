//! Checks that `rmq find` and `rmq message timeline` lead from a key to its messages and their
//! consumers.

use crate::common::output::{rows, values_at};
use crate::support::waiting::{eventually, until};
use crate::world::{World, assert_ends};

#[test]
fn a_key_leads_to_its_messages_and_their_consumers() {
    let world = World::with_cluster();
    world.ok("produce Orders first --key order-17 --tag placed --queue 0");
    world.ok("produce Orders second --key order-17 --tag paid --queue 0");
    world.ok("consume Orders --group billing --from first --count 1 --pull");
    until("both are indexed", || {
        world.tried("find order-17").is_ok_and(|all| all.contains("paid"))
    });
    assert_eq!(values_at(&world, "find order-17", "/bodyStart"), ["first", "second"]);
    assert_eq!(values_at(&world, "message timeline order-17", "/message/tag"), ["placed", "paid"]);
    let steps = world.ok("message timeline order-17 -o name");
    assert_eq!(steps, "sent\nstored\nconsumed\nsent\nstored\nnot consumed yet\n");
    assert_ends(&world.run("message timeline order-18"), 3, "as a key");
}

#[test]
fn an_id_finds_a_message_that_waits_or_is_a_dead_letter() {
    let world = World::with_cluster();
    world.ok("topic create Orders %DLQ%billing --queues 1");
    for options in ["Orders later --delay-level 18", "%DLQ%billing failed"] {
        let id = values_at(&world, &format!("produce {options}"), "/msgId").remove(0);
        let id = id.as_str().unwrap();
        until("the message is indexed", || world.tried(&format!("message get {id}")).is_ok());
        assert_eq!(values_at(&world, &format!("find {id}"), "/id"), [id]);
    }
}

#[test]
fn a_waiting_message_is_found_by_its_key() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    for (key, how) in
        [("level", "--delay-level 16"), ("timer", "--delay 17m"), ("half", "--transaction unknown")]
    {
        let id = world.ok(&format!("produce Orders x --key order-{key} {how} -o name"));
        for command in ["find", "message timeline"] {
            let line = format!("{command} order-{key} -o json");
            until(&line, || world.tried(&line).is_ok_and(|found| found.contains(id.trim())));
        }
    }
    let timer = eventually("the timer is counted", || {
        rows(&world, "message waiting")
            .into_iter()
            .find(|row| row["cause"] == "timer" && !row["next"].is_null())
    });
    let listed = rows(&world, "message waiting --list");
    assert_eq!(timer["next"], listed.iter().find(|row| row["level"].is_null()).unwrap()["due"]);
}
