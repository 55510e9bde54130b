//! Checks what `rmq topic create` and `rmq topic delete` examine before they change any topic.

use crate::common::output::values_at;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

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
    assert_eq!(values_at(&world, "topic retention t-2 6h", "/result"), ["unchanged"]);

    let cluster = format!("Cluster: {} (context default)", world.namesrv());
    assert_ends(&world.run("topic delete t-* --yes --context default"), 0, &cluster);
    assert_eq!(world.ok("topic list t-* Kept -o name"), "Kept\n");
    world.ok("topic delete * --yes");
    let left = world.ok("topic list -o name");
    assert!(!left.contains("Kept") && internal.lines().all(|topic| left.contains(topic)), "{left}");
}

#[test]
fn with_if_exists_a_missing_topic_is_no_error() {
    let world = World::with_cluster();
    world.ok("topic create Orders Kept");
    assert_eq!(world.ok("topic delete Missing x* --if-exists -o json").trim(), "[]");
    assert_ends(&world.run("topic delete Kept --if-exists --cluster Typo"), 3, "Typo");
    assert_ends(
        &world.run("topic delete Missing Orders --if-exists"),
        2,
        "Delete topic Orders with",
    );
    world.ok("topic delete Missing Orders --if-exists --yes");
    assert_eq!(world.ok("topic list Kept* Order* -o name"), "Kept\n");
}

#[test]
fn a_preview_names_the_waiting_messages() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    world.ok("produce Orders later --delay 2h --count 2");
    world.ok("produce Orders half --transaction unknown");
    until("the transaction is open", || world.ok("message waiting").contains("open transaction"));
    let preview = world.run("topic delete Orders --dry-run");
    assert_ends(&preview, 0, "delayed messages of topic Orders on broker-a are never delivered: 2");
    assert_ends(
        &preview,
        0,
        "open transactions of topic Orders on broker-a are never delivered: 1",
    );
}
