//! Tests commands that take several topics, and the way from a key to its messages.

use serde_json::Value;

use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// The values at `pointer` in the rows that have one.
fn values(world: &World, line: &str, pointer: &str) -> Vec<Value> {
    let rows: Vec<Value> = serde_json::from_str(&world.ok(&format!("{line} -o json"))).unwrap();
    rows.iter().filter_map(|row| row.pointer(pointer).cloned()).collect()
}

#[test]
fn several_topics_are_checked_before_any_is_changed() {
    let world = World::with_cluster();
    let internal = world.ok("topic list -o name");
    assert_eq!(world.ok("topic create t-1 t-2 Kept --retention 6h -o name"), "Kept\nt-1\nt-2\n");
    assert_ends(&world.run("topic create t-0 t-1 --retention 7h"), 1, "8 queues RW for 6h");
    assert_ends(&world.run("topic create t-* --retention 1h --update"), 2, "expire sooner");
    assert_ends(&world.run("topic delete t-1 t-3 --yes"), 3, "t-3");
    assert_ends(&world.run("topic delete t-1 x* --yes"), 3, "matches `x*`");
    assert_ends(&world.run("topic delete t-*"), 2, "Delete 2 topics (t-1, t-2)");
    assert_eq!(world.ok("topic list t-* -o name"), "t-1\nt-2\n");
    assert_eq!(values(&world, "topic retention t-2 6h", "/result"), ["unchanged"]);

    let cluster = format!("Cluster: {} (context default)", world.namesrv());
    assert_ends(&world.run("topic delete t-* --yes --context default"), 0, &cluster);
    assert_eq!(world.ok("topic list t-* Kept -o name"), "Kept\n");
    world.ok("topic delete * --yes");
    let left = world.ok("topic list -o name");
    assert!(!left.contains("Kept") && internal.lines().all(|topic| left.contains(topic)), "{left}");
}

#[test]
fn a_key_leads_to_its_messages_and_their_consumers() {
    let world = World::with_cluster();
    world.ok("produce Orders first --key order-17 --tag placed --queue 0");
    world.ok("produce Orders second --key order-17 --tag paid --queue 0");
    world.ok("consume Orders --group billing --from first --count 1 --pull");
    until("both are indexed", || {
        world.tried("find order-17").is_ok_and(|all| all.contains("paid"))
    });
    assert_eq!(values(&world, "find order-17", "/bodyStart"), ["first", "second"]);
    assert_eq!(values(&world, "message timeline order-17", "/message/tag"), ["placed", "paid"]);
    let steps = world.ok("message timeline order-17 -o name");
    assert_eq!(steps, "sent\nstored\nconsumed\nsent\nstored\nnot consumed yet\n");
    assert_ends(&world.run("message timeline order-18"), 3, "as a key");
}

#[test]
fn a_message_group_keeps_its_queue() {
    let world = World::with_cluster();
    world.ok("topic create Orders --type fifo");
    let queues = |group| {
        let mut all = values(
            &world,
            &format!("produce Orders x --count 8 --message-group {group}"),
            "/queueId",
        );
        all.dedup();
        all.len()
    };
    assert_eq!(queues("customer"), 1);
    let groups = values(&world, "consume Orders --count 8", "/properties/__SHARDINGKEY");
    assert_eq!(groups, ["customer"; 8]);
    assert!(queues("customer-%i") > 1);
}

#[test]
fn the_doctor_warns_of_an_offline_group_only_if_a_message_has_its_tag() {
    let world = World::with_cluster();
    world.ok("produce Orders x --tag java");
    world.ok("consume Orders --group billing --tag java --from first --count 1");
    world.ok("produce Orders x --tag go");
    let findings = || world.ok("doctor --rule group-offline -o name");
    assert_eq!(findings(), "");
    world.ok("produce Orders x --tag java");
    assert_eq!(findings(), "group-offline\n");
}
