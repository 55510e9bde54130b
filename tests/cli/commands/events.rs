//! Checks which events `rmq events` shows, and to whom.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::common::disguise::Disguise;
use crate::common::output::{json_until, rows};
use crate::common::processes::Running;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// The first event of this `kind` that `line` prints, as soon as there is one.
fn event(world: &World, line: &str, kind: &str) -> Value {
    let find =
        |rows: &Value| rows.as_array().unwrap().iter().find(|row| row["kind"] == kind).cloned();
    find(&json_until(world, line, |rows| find(rows).is_some())).unwrap()
}

#[test]
fn changes_members_moves_and_losses_are_merged_and_outlast_a_restart() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    world.ok("topic create Orders --queues 2");
    world.ok("group create billing");
    world.ok("group update billing --retries 5");
    world.ok("consume Orders --group billing --tag paid --idle 1s");
    world.ok("produce Orders x --count 8");
    until("all are stored", || rows(&world, "group lag billing")[0]["diffTotal"] == 8);
    world.ok("offset reset billing Orders --to last --yes");
    world.ok("restart broker-a");

    let line = "events --group billing";
    let changed = event(&world, line, "changed");
    assert_eq!(
        [&changed["setting"], &changed["before"], &changed["after"]],
        ["retryMaxTimes", "16", "5"]
    );
    assert_eq!(changed["brokers"], json!(["broker-a", "broker-b"]));
    assert_eq!(event(&world, line, "joined")["after"], "Orders (paid)");
    assert_eq!(event(&world, line, "left")["clientId"], event(&world, line, "joined")["clientId"]);
    assert!(world.ok(line).contains("moved forward by 8 messages in Orders"));
    assert_eq!(event(&world, line, "loss")["setting"], "skipped");
    assert_eq!(event(&world, "events", "stopped")["brokers"], json!(["broker-a"]));
    assert!(rows(&world, "events --topic Other").is_empty());
    assert!(rows(&world, "events --until 1h").is_empty());
    assert_ends(&world.run("events --count 2"), 0, "Showing the newest 2 events");

    world.ok("kill broker-b");
    until("the absence is known", || world.run(line).status.code() == Some(4));
}

#[test]
fn the_events_of_a_former_leader_are_missing_while_it_is_down() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    world.ok("cluster transfer-leader RaftNode00 --to n0");
    world.ok("events");
    world.ok("kill broker-n0");
    until("another member leads", || world.run("topic create Orders").status.success());
    assert_ends(&world.run("events"), 4, "their events are missing");
    world.ok("down --purge --yes");
}

#[test]
fn an_account_sees_its_own_topics_and_nobody_sees_secrets() {
    let world = World::with_accounts();
    for line in
        ["topic create Allowed", "topic create Private", "acl set newcomer --secret very-secret"]
    {
        world.ok(line);
    }
    assert_eq!(event(&world, "events --topic Private", "created")["account"], "snap-admin");
    until("the account is an event", || world.ok("events").contains("newcomer"));
    assert!(!world.ok("events -o json").contains("very-secret"));

    let seen = world.ok("events -o json --access-key snap-reader --secret-key snap-reader-secret");
    assert!(seen.contains("Allowed"), "{seen}");
    assert!(
        ["Private", "newcomer", "snap-admin"].iter().all(|word| !seen.contains(word)),
        "{seen}"
    );
}

#[test]
fn a_broker_without_a_topic_of_the_account_is_no_gap() {
    let world = World::with_users_on("2m-noslave");
    world.ok("topic create Bills --broker broker-a");
    world.ok("acl set billing --secret billing-secret --topic Bills=SUB");
    let line = "events --access-key billing --secret-key billing-secret";
    until("its topic is an event", || world.tried(line).is_ok_and(|text| text.contains("Bills")));
}

#[test]
fn following_prints_each_event_once() {
    let world = World::with_cluster();
    world.ok("group create billing");
    let mut following = Running::start(&world, &["events", "--follow", "--group", "billing"]);
    assert!(following.line().contains("created"));
    for retries in [5, 6] {
        world.ok(&format!("group update billing --retries {retries}"));
        assert!(following.line().contains(&format!("-> {retries}")));
    }
    assert_eq!(following.end(Signal::SIGINT), Some(0));
}

#[test]
fn on_apache_only_differences_between_polls_are_known() {
    let world = World::with_cluster();
    world.ok("group create billing");
    let apache = Disguise::start(&world, "4.9.7", |_| None);
    assert_ends(&world.run(&apache.line("events")), 4, "records no events");

    apache.take_requests();
    let mut following =
        Running::start(&world, &["events", "-f", "-g", "billing", "-n", &apache.address]);
    until("the first poll ends", || {
        apache
            .take_codes()
            .contains(&rmq_protocol::request::codes::RequestCode::GetConsumerConnectionList)
    });
    world.ok("group update billing --retries 5");
    assert!(following.line().contains("retryMaxTimes: 16 -> 5"));
    assert_eq!(following.end(Signal::SIGINT), Some(0));
}
