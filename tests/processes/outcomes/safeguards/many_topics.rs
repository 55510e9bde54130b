//! A broker saves the changes of many topics or offsets together.

use std::time::Duration;

use super::*;
use crate::outcomes::contents::topic;
use crate::support::requests::send;

const TOPICS: usize = 40;

fn with_many_topics() -> RelayedCluster {
    let mut cluster = shop();
    cluster.ask("broker-a", (0..TOPICS).map(|number| topic(&format!("Many{number}"), 1, "")));
    cluster.wait_for(&format!("broker-a route Many{} perm", TOPICS - 1));
    cluster
}

fn changes_of_broker(ending: &Ending) -> Vec<RequestCode> {
    let traffic = ending.traffic.lock();
    let calls = traffic.exchanges.iter().map(|exchange| exchange.call);
    calls
        .filter(|call| call.server == "broker-a" && call.is_change())
        .map(|call| call.code)
        .collect()
}

#[test]
fn one_request_changes_or_deletes_all_topics_and_keeps_their_other_settings() {
    let mut cluster = with_many_topics();
    let before = cluster.dump();
    let update = cluster.run("topic update Many* --perm r");
    assert!(update.is_success(), "{update}");
    assert_eq!(changes_of_broker(&update), [UpdateAndCreateTopicList]);
    let after = cluster.dump();
    for (fact, value) in before.matching("broker-a topic Many* *") {
        assert_eq!(after.value(fact), if fact.ends_with(" perm") { "4" } else { value }, "{fact}");
    }

    let deletion = cluster.run("topic delete Many*");
    assert!(deletion.is_success(), "{deletion}");
    assert_eq!(changes_of_broker(&deletion), [DeleteTopicList]);
    assert_eq!(cluster.dump().matching("broker-a * Many* perm").count(), 0);
}

#[test]
fn a_list_may_take_longer_than_a_single_request() {
    let line = "topic delete Many* --timeout 3s";
    let ending = with_many_topics().run_scripted(line, |call, _| match call.code {
        DeleteTopicList => Handling::Delay(Duration::from_secs(4)),
        _ => Handling::Forward,
    });
    assert!(ending.is_success(), "{ending}");
}

#[test]
fn an_error_counts_the_failed_changes_and_names_their_common_cause_once() {
    let mut cluster = with_many_topics();
    for line in ["topic update Many* --perm r", "topic delete Many*"] {
        let ending = cluster.run_scripted(line, |call, _| {
            if call.is_change() { refusal() } else { Handling::Forward }
        });
        assert_fails(&ending, "40 of 40 changes failed");
        assert_eq!(ending.stderr.matches("the relay refuses").count(), 1, "{ending}");
    }
}

#[test]
fn a_refused_list_is_sent_topic_by_topic() {
    let mut cluster = with_many_topics();
    let ending = cluster.run_scripted("topic delete Many*", |call, request| {
        let is_refused = call.code == DeleteTopicList || topic_of(request) == "Many7";
        if call.is_change() && is_refused { refusal() } else { Handling::Forward }
    });
    assert_eq!(ending.code, Some(4), "{ending}");
    let dump = cluster.dump();
    let left = Vec::from_iter(dump.matching("broker-a topic Many* perm").map(|(fact, _)| fact));
    assert_eq!(left, ["broker-a topic Many7 perm"]);
}

#[test]
fn a_list_that_the_broker_only_claims_to_apply_is_no_success() {
    let ending = with_many_topics().run_scripted("topic update Many* --perm r", |call, _| {
        if call.is_change() { Handling::Answer(Response::success()) } else { Handling::Forward }
    });
    assert_fails(&ending, "has not kept perm");
}

/// `billing` is at offset 1 in 40 queues of `broker-a`.
fn with_many_offsets() -> RelayedCluster {
    let mut cluster = shop();
    cluster.ask("broker-a", [topic("Wide", TOPICS as _, "")]);
    for id in 0..TOPICS as i32 {
        cluster.ask(
            "broker-a",
            [send(("Wide", id), 0, "x".into()), commit("billing", ("Wide", id), 1)],
        );
    }
    cluster.wait_for("broker-a route Wide perm");
    cluster
}

#[test]
fn many_moves_survive_a_kill_right_after_the_command() {
    let mut cluster = with_many_offsets();
    // This saves the old offsets.
    cluster.restart_with("broker-a", &["flushConsumerOffsetInterval=3600000"]);
    assert!(cluster.run("offset reset billing Wide --to first").is_success());
    cluster.take_down("broker-a", Outage::Killed);
    cluster.start_broker("broker-a", "Test", "namesrv");

    let offsets = json(&mut cluster.peer("broker-a"), GetAllConsumerOffset);
    let offsets = offsets["offsetTable"]["Wide@billing"].as_object().unwrap();
    assert_eq!(Vec::from_iter(offsets.values()), [0; TOPICS]);
}

#[test]
fn moves_that_are_not_saved_have_failed() {
    let line = "offset reset billing Wide --to first";
    let ending = with_many_offsets().run_scripted(line, |_, request| {
        let saves = request.fields().get("saveAll").unwrap().is_some();
        if saves { refusal() } else { Handling::Forward }
    });
    assert_fails(&ending, "the relay refuses");
    assert!(!ending.stdout.contains("done"), "{}", ending.stdout);
}
