//! Checks what `rmq group delete` removes, and who may delete a consumer group that has a policy.

use std::process::Stdio;

use crate::common::clusters::two_masters_with_orders;
use crate::common::files::{POLICIES, apply_text};
use crate::common::output::code_and_text;
use crate::common::processes::run_with_input;
use crate::support::node_process::NodeProcess;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

#[test]
fn deleting_a_group_on_one_broker_leaves_the_dead_letters_of_the_other() {
    let world = two_masters_with_orders("");
    world.ok("group create billing");
    world.ok("topic create %DLQ%billing --queues 1");
    world.ok("produce %DLQ%billing x --count 4");
    until("the letters are readable", || world.ok("dlq export billing").lines().count() == 4);
    world.ok("group delete billing --broker broker-a --topics --yes");
    assert_eq!(world.ok("dlq export billing").lines().count(), 2);
}

#[test]
fn the_topics_of_a_group_are_named_and_none_of_another_group_is_deleted() {
    let world = World::with_cluster();
    world.ok("topic create Orders %RETRY%shop %RETRY%shop_Orders --queues 1");
    world.ok("group create shop");
    world.ok("produce %RETRY%shop retry --delay-level 18");
    until("the retry waits", || !world.ok("message waiting --list -o name").is_empty());
    assert_ends(&world.run("group delete shop --dry-run"), 0, "1 waiting retry");

    let preview = world.run("group delete shop --topics --dry-run");
    assert_ends(&preview, 0, "Would delete topic %RETRY%shop\n");
    world.ok("group delete shop --topics --yes");
    let topics = world.ok("topic list %RETRY%* -o name");
    assert_eq!(topics, "%RETRY%shop_Orders\n");
}

#[test]
fn offsets_without_a_group_can_be_deleted() {
    let world = World::with_cluster();
    world.ok("produce Orders m");
    world.ok("consume Orders --group billing --exit-at-end --from first");
    world.ok("offset clone billing copy Orders --yes");

    world.ok("group delete copy --offsets --yes");
    assert_ends(&world.run("offset show copy Orders"), 3, "has no offsets");
    assert_ends(&world.run("group delete copy --offsets --yes"), 3, "does not exist");
}

#[test]
fn a_deleted_group_leaves_no_offsets_and_can_get_them_back() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders order-%i --count 5");
    let read =
        |count| world.ok(&format!("consume Orders --group billing --from first --count {count}"));
    read(3);

    let deletion = world.run("group delete billing --yes");
    assert_ends(&deletion, 0, "has 2 unread messages");
    let undo = "offset reset billing Orders --to-offsets broker-a:0@3";
    assert_ends(&deletion, 0, undo);
    assert!(read(1).contains("order-1"));

    world.ok("group delete billing --yes");
    world.ok("group create billing");
    world.ok(&format!("{undo} --yes"));
    world.ok("group delete billing --keep-offsets --yes");
    assert!(read(1).contains("order-4"));
}

#[test]
fn with_members_online_the_user_decides_about_the_offsets() {
    let world = World::with_cluster();
    world.ok("produce Orders m");
    let mut consume = world.command(&["consume", "Orders", "--group", "billing"]);
    let _member = NodeProcess::spawn(consume.stdout(Stdio::null()));
    until("the member is online", || world.run("group clients billing").status.success());

    assert_ends(&world.run("group delete billing --yes"), 2, "--keep-offsets");
    let pruning = run_with_input(&world, "apply -f - --prune --yes", b"groups: {}");
    assert_ends(&pruning, 2, "billing has members online");
    assert_ends(&world.run("group delete billing --keep-offsets --yes"), 0, "1 member online");
}

#[test]
fn a_team_cannot_delete_what_has_a_policy() {
    let world = World::with_users();
    assert_eq!(apply_text(&world, POLICIES).0, 0);
    world.ok("acl set shop --secret shop-secret --allow Topic:*=All --allow Group:*=All --allow Cluster:*=All");
    let as_shop = |line: &str| {
        code_and_text(&world, &format!("{line} --access-key shop --secret-key shop-secret"))
    };
    for line in ["group delete billing --yes", "topic delete Orders --yes"] {
        let (code, text) = as_shop(line);
        assert!(code == 6 && text.contains("because it has rmq."), "{line}: {code} {text}");
    }
    assert!(apply_text(&world, POLICIES).1.contains("matches"));
    world.ok("group create plain");
    assert_eq!(as_shop("group delete plain --yes").0, 0);
}
