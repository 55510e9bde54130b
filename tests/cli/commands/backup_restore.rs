//! Checks what `rmq backup restore` does with retries, dead letters, new names and chains of files.

use std::ops::Range;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::common::clusters::two_masters_with_orders;
use crate::common::disguise::Disguise;
use crate::common::messages::{
    bodies, produce_numbered, replace_store, send_requests, stored, until_stored,
};
use crate::common::output::{column, json, jsonl_rows, total};
use crate::common::processes::run_with_input;
use crate::support::connection::Peer;
use crate::support::requests::{commit, pull, request, send};
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

const RETRIES: &str = "%RETRY%billing";

/// A cluster in which `billing` consumes `topics`, which have one queue each.
fn with_billing_in(topics: &[&str]) -> World {
    let world = World::with_cluster();
    world.ok(&format!("topic create {} {RETRIES} --queues 1", topics.join(" ")));
    world.ok("group create billing");
    send_requests(&world, topics.iter().map(|topic| commit("billing", (topic, 0), 0)));
    world
}

/// Sends a message of the topic `consumed` to the retry topic, with `more` properties.
fn retry(consumed: &str, more: &str) -> Request {
    let fields = format!(
        "producerGroup=P,topic={RETRIES},queueId=0,defaultTopic=TBW102,defaultTopicQueueNums=1,\
         sysFlag=0,flag=0,bornTimestamp=1,properties=RETRY_TOPIC\u{1}{consumed}\u{2}{more}"
    );
    request(RequestCode::SendMessage, &fields).with_body("retry")
}

fn two_empty_masters() -> World {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    world
}

fn restore_line(files: &str, target: &World) -> String {
    format!("backup restore {files} -n {}", target.namesrv())
}

fn mirror_line(source: &World, target: &World) -> String {
    format!("mirror --from {} --to {} --finish --idle 1ms", source.namesrv(), target.namesrv())
}

fn until_waiting(world: &World, count: usize) {
    until("the messages wait", || jsonl_rows(world, "message waiting --list").len() == count);
}

#[test]
fn retries_go_to_a_broker_that_has_their_topic() {
    let source = with_billing_in(&["Orders"]);
    send_requests(&source, [retry("Orders", "")]);
    until_stored(&source, RETRIES, 1);
    source.ok("backup create all.rmq");
    let target = two_empty_masters();
    target.ok("topic create Orders --queues 1 --broker broker-b");

    source.ok(&restore_line("all.rmq", &target));
    source.ok(&mirror_line(&source, &target));

    let retries = json(&target, &format!("message list {RETRIES}"));
    assert_eq!(column(&retries, "brokerName"), "broker-b");
}

#[test]
fn retries_on_a_broker_without_their_topic_are_reported() {
    let source = with_billing_in(&["Audit", "Orders"]);
    send_requests(&source, [retry("Audit", ""), retry("Orders", "")]);
    until_stored(&source, RETRIES, 2);
    source.ok("backup create all.rmq");
    let target = two_empty_masters();
    target.ok("topic create Audit --queues 1 --broker broker-a");
    target.ok("topic create Orders --queues 1 --broker broker-b");

    let restore = restore_line("all.rmq", &target);
    for line in [&restore, &mirror_line(&source, &target)] {
        assert_ends(&source.run(line), 4, "broker-a, which lacks their topic Orders");
    }
    target.ok("topic create Orders --queues 1 --broker broker-a");
    source.ok(&restore);
}

#[test]
fn a_narrower_backup_leaves_the_rest_of_the_earlier_one_in_force() {
    let source = with_billing_in(&["Orders", "Reminders"]);
    source.ok("produce Orders recalled --at 2h");
    source.ok("produce Reminders later --at 2h");
    until_waiting(&source, 2);
    source.ok("backup create 1.rmq");
    source.ok("topic purge Orders --yes");
    until_waiting(&source, 1);
    source.ok("backup create 2.rmq --since 1.rmq --topic Orders");
    source.ok("backup create 3.rmq --since 2.rmq");
    let target = World::with_cluster();

    // A pipe cannot be read again, so its delayed messages are missing.
    let first = std::fs::read(source.path().join("1.rmq")).unwrap();
    let piped = run_with_input(&source, &restore_line("- 2.rmq 3.rmq", &target), &first);
    assert_ends(&piped, 4, "Reminders");

    for sent in [1, 0] {
        assert_eq!(total(&source, &restore_line("1.rmq 2.rmq 3.rmq", &target), "delayed"), sent);
        until_waiting(&target, 1);
    }
    source.ok(&format!("compare 1.rmq 2.rmq 3.rmq --to {} --full", target.namesrv()));
}

#[test]
fn a_topic_is_restored_and_replayed_once_from_a_chain_in_which_a_backup_lacks_it() {
    let source = with_billing_in(&["Orders", "Reminders"]);
    produce_numbered(&source, "Reminders", 0..3);
    source.ok("backup create 1.rmq");
    source.ok("backup create 2.rmq --since 1.rmq --topic Orders");
    produce_numbered(&source, "Reminders", 3..5);
    source.ok("backup create 3.rmq --since 2.rmq --topic *");
    let target = World::with_cluster();

    let files = "1.rmq 2.rmq 3.rmq";
    assert_ends(&source.run(&restore_line(&format!("{files} --topic Typo"), &target)), 3, "Typo");
    source.ok(&restore_line(&format!("{files} --topic Reminders --rename Reminders=Old"), &target));
    assert_eq!(bodies(&target, "Old"), bodies(&source, "Reminders"));

    source.ok("topic create Copy --queues 1");
    let backups = files.replace(' ', " --from-backup ");
    source.ok(&format!("replay Reminders --from-backup {backups} --to Copy --speed max"));
    assert_eq!(bodies(&source, "Copy"), bodies(&source, "Reminders"));
}

#[test]
fn a_partial_backup_leaves_the_delayed_messages_of_its_missing_master_in_force() {
    let source = two_masters_with_orders("");
    source.ok("topic create Reminders --queues 1 --broker broker-b");
    source.ok("produce Reminders later --at 2h");
    until_waiting(&source, 1);
    source.ok("backup create 1.rmq");
    source.ok("stop broker-b");
    source.ok("backup create 2.rmq --since 1.rmq --allow-partial");
    let target = World::with_cluster();

    source.ok(&restore_line("1.rmq 2.rmq", &target));
    assert_eq!(jsonl_rows(&target, "message waiting --list").len(), 1);
}

#[test]
fn a_chain_across_a_topic_that_was_created_again_is_refused_before_any_change() {
    refuses_chain_across(|source| drop(source.ok("topic delete Orders --yes")));
}

#[test]
fn a_chain_across_offsets_that_began_again_is_refused_before_any_change() {
    refuses_chain_across(replace_store);
}

fn refuses_chain_across(deletion: fn(&World)) {
    let source = World::with_cluster();
    source.ok("topic create Orders --queues 1");
    produce_numbered(&source, "Orders", 0..3);
    source.ok("backup create 1.rmq");
    deletion(&source);
    source.ok("topic create Orders --queues 1");
    source.ok("backup create empty.rmq --since 1.rmq");
    produce_numbered(&source, "Orders", 0..5);
    source.ok("backup create 2.rmq --since 1.rmq");
    let target = World::with_cluster();

    for files in ["1.rmq 2.rmq --dry-run", "1.rmq 2.rmq", "1.rmq empty.rmq"] {
        assert_ends(&source.run(&restore_line(files, &target)), 1, "was created again");
    }
    assert!(!target.ok("topic list").contains("Orders"));
    source.ok(&restore_line("2.rmq --topic Orders", &target));
    until_stored(&target, "Orders", 5);
}

#[test]
fn earlier_messages_are_restored_into_a_topic_that_continues_a_deleted_one() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    produce_numbered(&world, "Orders", 0..3);
    world.ok("backup create 1.rmq");
    produce_numbered(&world, "Orders", 3..5);
    world.ok("backup create 2.rmq --since 1.rmq");
    world.ok("topic delete Orders --yes");

    world.ok("backup restore 2.rmq --topic Orders --append");
    world.ok("backup restore 1.rmq 2.rmq --append");
    assert_eq!(stored(&world, "Orders"), 5);
}

#[test]
fn a_chain_continues_across_a_restore_of_its_source() {
    let source = with_billing_in(&["Orders"]);
    produce_numbered(&source, "Orders", 0..3);
    source.ok("backup create 1.rmq");
    source.ok("topic delete Orders --yes");
    source.ok("backup restore 1.rmq");
    produce_numbered(&source, "Orders", 3..5);
    source.ok("backup create 2.rmq --since 1.rmq");
    let target = World::with_cluster();

    source.ok(&restore_line("1.rmq 2.rmq", &target));
    until_stored(&target, "Orders", 5);
}

#[test]
fn the_mark_that_apache_4_keeps_of_a_deleted_topic_is_not_copied() {
    const LETTERS: (&str, i32) = ("%DLQ%billing", 0);
    let source = World::with_cluster();
    let create_letters = |numbers: Range<usize>| {
        source.ok("topic create %DLQ%billing --queues 1");
        send_requests(&source, numbers.clone().map(|number| send(LETTERS, number, "x".to_owned())));
        until_stored(&source, LETTERS.0, numbers.len() as u64);
    };
    source.ok("group create billing");
    create_letters(0..3);
    let apache = Disguise::start(&source, "4.9.7", |_| None);
    source.ok(&apache.line("dlq discard billing --all --yes"));
    replace_store(&source);
    source.ok("group create billing");
    create_letters(3..8);
    send_requests(&source, [commit("TOOLS_CONSUMER", LETTERS, 3)]);
    source.ok(&apache.line("backup create all.rmq"));
    let target = World::with_cluster();

    let mirror =
        format!("mirror --from {} --to {} --finish --idle 1ms", apache.address, target.namesrv());
    for line in [restore_line("all.rmq", &target), mirror] {
        source.ok(&line);
        assert_eq!(target.ok("dlq list billing -o name").lines().count(), 5, "{line}");
    }
}

#[test]
fn waiting_retries_of_a_renamed_topic_are_an_omission() {
    let world = with_billing_in(&["Orders"]);
    send_requests(&world, [retry("Orders", "DELAY\u{1}18\u{2}")]);
    until_waiting(&world, 1);
    world.ok("backup create all.rmq");

    for more in [" --dry-run", ""] {
        let restore = world.run(&format!("backup restore all.rmq --rename Orders=Copy{more}"));
        assert_ends(&restore, 4, "%RETRY%billing is left out");
    }
}

#[test]
fn a_copy_of_a_moved_message_still_has_to_pass_the_filter() {
    let source = with_billing_in(&["Orders"]);
    send_requests(&source, [retry("Orders", "RMQ_ORIGIN\u{1}unread:old:0:1\u{2}")]);
    until_stored(&source, RETRIES, 1);
    source.ok("backup create all.rmq");
    let target = World::with_cluster();

    for _ in 0..2 {
        source.ok(&restore_line("all.rmq", &target));
    }
    source.ok(&mirror_line(&source, &target));
    source.ok(&mirror_line(&target, &source));

    for world in [source, target] {
        let copies = Peer::local(world.base_port()).read_queue(RETRIES, 0);
        assert_eq!(copies.len(), 1);
        assert!(copies[0].properties.to_string().contains("RMQ_ORIGIN\u{1}unread:"));
    }
}

#[test]
fn a_forbidden_topic_stays_forbidden() {
    let source = with_billing_in(&["Secret"]);
    let set_readable = |world: &World, readable: bool| {
        let fields = format!("group=billing,topic=Secret,readable={readable}");
        send_requests(world, [request(RequestCode::UpdateGroupForbidden, &fields)]);
    };
    let is_forbidden = |world: &World, group: &str, topic: &str| {
        let response = Peer::local(world.base_port()).ask(&pull(group, (topic, 0), 0));
        response.response_code() == ResponseCode::NoPermission
    };
    set_readable(&source, false);
    source.ok("backup create all.rmq");
    let target = World::with_cluster();
    let compare = format!("compare --from {} --to {}", source.namesrv(), target.namesrv());

    source.ok(&mirror_line(&source, &target));
    assert!(is_forbidden(&target, "billing", "Secret"));
    source.ok(&compare);

    set_readable(&target, true);
    assert_ends(&source.run(&compare), 1, "differs");
    let exported = source.ok("export cluster");
    for (file, forbids) in [
        (exported.as_str(), true),
        ("groups: {billing: }", true),
        ("groups: {billing: {forbiddenTopics: []}}", false),
    ] {
        assert_ends(&run_with_input(&target, "apply -f -", file.as_bytes()), 0, "");
        assert_eq!(is_forbidden(&target, "billing", "Secret"), forbids, "{file}");
    }

    source.ok("backup restore all.rmq --rename Secret=Copy --rename-group billing=other");
    assert!(is_forbidden(&source, "other", "Copy"));
}

#[test]
fn the_attributes_of_a_group_follow_a_renamed_topic() {
    let world = World::with_cluster();
    world.ok("topic create Chat --type lite --queues 1");
    world.ok("group create readers --lite Chat");
    world.ok("group create audit");
    world.ok("group keep audit --topic Chat");
    world.ok("backup create all.rmq");

    let names = "--rename Chat=Talk --rename-group readers=readers2 --rename-group audit=audit2";
    world.ok(&format!("backup restore all.rmq {names}"));

    let groups = &json(&world, "export cluster")["groups"];
    assert_eq!(groups["readers2"]["attributes"]["lite.bind.topic"], "Talk");
    assert_eq!(groups["audit2"]["keepTopics"], serde_json::json!(["Talk"]));
}

#[test]
fn a_message_that_was_still_delayed_at_the_end_of_a_backup_is_in_it() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders timer --at 3s");
    world.ok("produce Orders level --delay-level 2");
    let end = TimestampMs::now().0 + 1;
    until_stored(&world, "Orders", 2);
    world.ok("produce Orders late");

    world.ok(&format!("backup create all.rmq --until {end}"));
    world.ok("backup restore all.rmq --rename Orders=Copy");

    until_stored(&world, "Copy", 2);
    let mut restored = bodies(&world, "Copy");
    restored.sort();
    assert_eq!(restored, ["level", "timer"]);
}
