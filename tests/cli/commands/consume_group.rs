//! Checks `rmq consume --group`: offsets, rights, retries, and the warnings before it disturbs a
//! consumer group that is in use.

use crate::common::clusters::with_billing;
use crate::common::disguise::{Disguise, header_field};
use crate::common::output::{assert_code, text};
use crate::common::processes::{Running, start_in_background};
use crate::common::terminal::{on_terminal, stderr_of};
use crate::support::node_process::NodeProcess;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};
use nix::sys::signal::Signal;
use rmq_protocol::request::codes::RequestCode;
use serde_json::Value;

const QUESTION: &str = "Continue?";

/// Starts a member of `billing` that consumes two tags of `Orders`.
fn start_member(world: &World, options: &[&str]) -> NodeProcess {
    world.ok("topic create Orders");
    let words = [&["consume", "Orders", "--group", "billing", "--tag", "paid||sent"], options];
    let member = NodeProcess::spawn(&mut world.command(&words.concat()));
    until("the member is online", || {
        world.tried("mqadmin consumerConnection -g billing").is_ok_and(|text| text.contains("paid"))
    });
    member
}

#[test]
fn a_script_is_warned_of_each_effect_on_a_live_group() {
    let world = World::with_cluster();
    let _application = start_member(&world, &[]);
    world.ok("topic create Other");
    let effects =
        ["takes queues", "moves their offsets", "can skip", "--where", "do not subscribe"];
    for (options, expected) in [
        ("Orders -g billing --exit-at-end --no-commit", &[][..]),
        ("Other -g billing --exit-at-end", &[]),
        ("Orders -g audit --idle 1ms --tag refund", &[]),
        ("Orders -g billing --exit-at-end --tag sent||paid", &["moves their offsets"]),
        ("Orders -g billing --exit-at-end --tag refund", &["moves their offsets", "can skip"]),
        (
            "Orders -g billing --idle 1ms --tag paid||sent --where .tag",
            &["takes queues", "--where"],
        ),
        ("Orders -g billing --idle 1ms --tag refund -q", &["takes queues", "can skip"]),
        ("Other -g billing --idle 1ms", &["takes queues", "do not subscribe"]),
    ] {
        let stderr = stderr_of(&world, &format!("consume {options}"));
        let found = Vec::from_iter(effects.into_iter().filter(|effect| stderr.contains(effect)));
        assert_eq!(found, expected, "{options}: {stderr}");
        assert_eq!(stderr.matches("warning:").count(), expected.len(), "{options}: {stderr}");
    }
}

#[test]
fn a_further_member_of_a_broadcasting_group_disturbs_nobody() {
    let world = World::with_cluster();
    let _application = start_member(&world, &["--broadcast"]);
    let line = "consume Orders -g billing --broadcast --idle 1ms --tag";
    assert_eq!(stderr_of(&world, &format!("{line} paid||sent")), "");
    assert!(stderr_of(&world, &format!("{line} refund --yes")).contains("can skip"));
}

#[test]
fn an_account_that_may_only_consume_is_warned_too() {
    let world = World::with_users();
    let _application = start_member(&world, &[]);
    world.ok("acl set shop --secret shop-secret --allow Topic:Orders=Sub --allow Group:*=Sub");
    let line = "consume Orders --access-key shop --secret-key shop-secret --idle 1ms -g";
    assert!(stderr_of(&world, &format!("{line} billing")).contains("takes queues"));
    assert_eq!(stderr_of(&world, &format!("{line} audit")), "");
}

#[test]
fn a_terminal_is_asked_before_a_live_group_moves() {
    let world = World::with_cluster();
    let _application = start_member(&world, &["--no-commit"]);
    world.ok("produce Orders order --tag paid");
    let unread = || world.ok("consume Orders -g billing --exit-at-end --no-commit");
    until("the order is stored", || unread() == "order\n");
    let look = "consume Orders -g billing --tag refund --exit-at-end";
    for line in [look, "consume Orders -g billing", "bench consume Orders --group billing"] {
        assert_eq!(on_terminal(&world, line, QUESTION, "n"), 1, "{line}");
    }
    assert_eq!(unread(), "order\n");
    assert_eq!(on_terminal(&world, look, QUESTION, "y"), 0);
    assert_eq!(unread(), "");
    assert_eq!(on_terminal(&world, &format!("{look} --yes"), "", ""), 0);
}

#[test]
fn a_member_that_cannot_read_does_not_report_an_empty_topic() {
    let world = World::with_users();
    world.ok("topic create Orders");
    world
        .ok("acl set shop --secret shop-secret --allow Topic:Orders=Sub --allow Group:billing=Sub");
    for (options, code) in [
        ("Orders --group billing --secret-key shop-secret", 0),
        ("Orders --group billing --secret-key wrong-secret", 6),
        ("Orders --group other --secret-key shop-secret", 6),
        ("Ordres --group billing --secret-key shop-secret", 3),
    ] {
        let output = world.run(&format!("consume {options} --access-key shop --idle 100ms"));
        assert_ends(&output, code, "");
    }
}

#[test]
fn a_member_learns_of_stored_offsets_and_of_a_disabled_group() {
    let world = World::with_cluster();
    world.ok("produce Orders x --count 2 --queue 0");
    let read = "consume Orders --group billing --from first --count 1 --pull";
    assert_eq!(world.run(read).stderr, b"");
    assert_ends(&world.run(read), 0, "outrank --from");
    world.ok("group create billing --consume false --update");
    assert_ends(&world.run("consume Orders --group billing --idle 100ms"), 6, "is disabled");
}

#[test]
fn members_in_order_share_queues_and_lose_nothing() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["topic", "create", "Order", "--queues", "2"]), 0);
    let keyed = ["produce", "Order", "%i", "--count", "40", "--hash-key", "k"];
    assert_code(&world.rmq(&keyed), 0);
    let member = ["consume", "Order", "--group", "O", "--from", "first", "--orderly"];
    let first = world.rmq(&[&member[..], &["--count", "15"]].concat());
    assert_code(&first, 0);
    let second = world.rmq(&[&member[..], &["--count", "25"]].concat());
    assert_code(&second, 0);
    let both = text(&first.stdout) + &text(&second.stdout);
    let expected: String = (1..=40).map(|n| format!("{n}\n")).collect();
    assert_eq!(both, expected, "the first gives its locks back, the second goes on");
}

#[test]
fn the_right_to_subscribe_is_enough_to_consume() {
    let world = World::with_users();
    world.ok("topic create T");
    world.ok("produce T hello");
    world.ok("acl set reader --secret reader-secret --allow Topic:T=Sub --allow Group:G=Sub");
    let mut consume =
        world.command(&["consume", "T", "--group", "G", "--from", "first", "--exit-at-end"]);
    let output = consume
        .env("RMQ_ACCESS_KEY", "reader")
        .env("RMQ_SECRET_KEY", "reader-secret")
        .output()
        .unwrap();
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("hello"),
        "{output:?}"
    );
}

#[test]
fn a_group_goes_on_where_it_stopped() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["produce", "Group", "m%i", "--count", "10", "--queue", "0"]), 0);
    let consume = |count: &str| {
        let group = ["consume", "Group", "--group", "g", "--from", "first", "--count", count];
        let output = world.rmq(&group);
        assert_code(&output, 0);
        text(&output.stdout)
    };
    assert_eq!(consume("4"), "m1\nm2\nm3\nm4\n");
    assert_eq!(consume("3"), "m5\nm6\nm7\n");
    let rest = world.rmq(&["consume", "Group", "--group", "g", "--exit-at-end"]);
    assert_eq!(text(&rest.stdout), "m8\nm9\nm10\n");
    let looked = world.rmq(&["consume", "Group", "--exit-at-end", "-o", "name"]);
    assert_eq!(text(&looked.stdout).lines().count(), 10);
}

#[test]
fn a_rejected_message_waits_for_its_retry_or_becomes_a_dead_letter() {
    let world = World::with_cluster();
    world.ok("produce Jobs m%i --key k%i --count 2 --queue 0");
    let consume = "consume Jobs --from first --key k2 --count 1 --group";

    assert_eq!(world.ok(&format!("{consume} strict --reject dead-letter")), "m2\n");
    until("the dead letter is listed", || {
        world.tried("dlq list strict").is_ok_and(|list| list.contains("k2") && !list.contains("k1"))
    });
    world.ok(&format!("{consume} patient --nak"));
    until("the retry waits", || world.ok("message waiting --list").contains("%RETRY%patient"));
}

#[test]
fn a_member_that_brokers_refuse_does_not_end_as_on_a_quiet_topic() {
    let world = World::with_accounts();
    world.ok("broker config set autoCreateSubscriptionGroup=false");
    world.ok("topic create Orders --queues 1");
    world.ok("group create billing");
    world.ok("group create shared --broadcast false");
    world.ok("acl set stranger --secret stranger-secret --group billing=SUB");
    for (options, code) in [
        ("--group billing --access-key stranger --secret-key stranger-secret", 6),
        ("--group biling", 3),
        ("--group shared --broadcast", 6),
        ("--group billing", 0),
    ] {
        assert_code(&world.run(&format!("consume Orders --idle 3s {options}")), code);
    }
}

/// Apache 5 reports a reset only to the first pull of the group.
#[test]
fn a_look_at_the_messages_of_a_group_does_not_pull_as_that_group_from_apache_5() {
    let world = with_billing();
    let apache = Disguise::start(&world, "5.5.0", |_| None);
    let look = apache.line("consume Orders --group billing --no-commit --exit-at-end");
    assert_eq!(world.ok(&look).lines().count(), 6);

    let mut pulls = apache.take_requests();
    pulls.retain(|request| request.request_code() == RequestCode::PullMessage);
    let mut groups = Vec::from_iter(pulls.iter().map(|pull| header_field(pull, "consumerGroup")));
    groups.dedup();
    assert_eq!(groups, ["TOOLS_CONSUMER"]);
}

#[test]
fn a_member_follows_a_reset_and_shares_its_queues_while_its_output_blocks() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    world.ok("produce Orders old --size 2000 --count 600");
    let mut slow =
        Running::start(&world, &["consume", "Orders", "-g", "billing", "--from", "first"]);
    assert!(slow.line().starts_with("old"));

    world.ok("offset reset billing Orders --to last --yes");
    let _other = start_in_background(&world, "consume Orders -g billing");
    until("each member holds one queue", || {
        let Ok(held) = world.tried("group running-info billing -o jsonl") else { return false };
        let of_orders = held.lines().filter(|row| row.contains(r#""topic":"Orders""#));
        let owners = Vec::from_iter(
            of_orders.map(|row| serde_json::from_str::<Value>(row).unwrap()["clientId"].clone()),
        );
        matches!(&owners[..], [one, other] if one != other)
    });

    // Only what the pipe holds is older than the reset.
    world.ok("produce Orders new --count 2");
    let old =
        std::iter::repeat_with(|| slow.line()).take_while(|line| line.starts_with("old")).count();
    slow.end(Signal::SIGKILL);
    assert!(old < 50, "{old}");
}
