//! Tests that a topic which is created again continues the offsets of the deleted one, with a simulated disk
//! and clock.

use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::keeping::{all_succeed, clean, fill};
use crate::broker::losses::{FIRST, expect};
use crate::broker::model::machine::{Clock, Machine};
use crate::broker::model::steps::Stop;
use crate::broker::support::consumer;
use crate::support::ports::free_ports;
use crate::support::requests::{
    commit, committed, create_group, create_topic, field, pull, request, send,
};

const DAY_MS: i64 = 24 * 3_600_000;
const OLD: i64 = 3;

fn deletion() -> Request {
    request(RequestCode::DeleteTopicInBroker, "topic=T")
}

/// A broker whose topic `T` has [`OLD`] messages, of which the group `g` has read one.
async fn with_messages(clock: &Arc<Clock>) -> Machine {
    let [port] = free_ports();
    let machine = Machine::start(clock, port, String::new()).await;
    all_succeed(&machine, [create_topic("T"), create_group("g")]).await;
    fill(&machine, OLD as usize).await;
    all_succeed(&machine, [commit("g", FIRST, 1)]).await;
    machine
}

/// Deletes the log files that exist now and the files of their queues, and lets `days` pass.
async fn let_expire(machine: &mut Machine, clock: &Clock, days: i64) {
    let filler = (0..5).map(|number| send(("Filler", 0), number, "x".repeat(3500)));
    all_succeed(machine, [create_topic("Filler")].into_iter().chain(filler)).await;
    machine.running.dispatched();
    clean(machine).await;
    all_succeed(machine, [Request::of(RequestCode::CleanExpiredConsumeQueue)]).await;
    machine.stop(Stop::Clean).await;
    clock.shift(days * DAY_MS);
    machine.start_again().await.unwrap();
    all_succeed(machine, [Request::of(RequestCode::CleanUnusedTopic)]).await;
}

/// Creates `T` with one message, and returns the offsets of all its messages.
async fn create_again(machine: &Machine) -> Vec<i64> {
    all_succeed(machine, [create_topic("T"), send(FIRST, 0, "new".to_owned())]).await;
    machine.running.dispatched();
    machine.running.stored("T", 0).iter().map(|message| message.queue_offset.0).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_continue_after_a_power_cut_that_takes_the_derived_files() {
    let mut machine = with_messages(&Clock::new()).await;
    all_succeed(&machine, [deletion()]).await;
    machine.stop(Stop::PowerCut).await;
    for path in machine.disk.files(machine.root.path()) {
        let text = path.to_str().unwrap();
        if ["consumequeue", "deletedTopics", "queueEnds"].iter().any(|name| text.contains(name)) {
            machine.disk.lose(&path);
        }
    }
    machine.start_again().await.unwrap();
    assert_eq!(create_again(&machine).await, [OLD]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_continue_for_thirty_days() {
    for (days, first) in [(29, OLD), (30, 0)] {
        let clock = Clock::new();
        let mut machine = with_messages(&clock).await;
        all_succeed(&machine, [deletion()]).await;
        let_expire(&mut machine, &clock, days).await;
        assert_eq!(create_again(&machine).await, [first], "after {days} days");
        machine.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_keeps_its_offsets_and_its_consumers_begin_without_a_pause() {
    let clock = Clock::new();
    let mut machine = with_messages(&clock).await;
    all_succeed(&machine, [deletion(), create_topic("T")]).await;
    let_expire(&mut machine, &clock, 40).await;
    assert_eq!(create_again(&machine).await, [OLD]);

    machine.peer.heartbeat(&consumer("member", "new", &["T"])).await;
    assert_eq!(field(&machine.peer.call(committed("new", FIRST)).await, "offset"), Some(OLD));
    // A broadcasting consumer begins at 0.
    let answer = machine.peer.call(pull("new", FIRST, 0)).await;
    assert_eq!(answer.response_code(), ResponseCode::PullRetryImmediately);
    assert_eq!(field(&answer, "nextBeginOffset"), Some(OLD));
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_commit_does_not_count_the_deleted_messages_twice() {
    let mut machine = with_messages(&Clock::new()).await;
    all_succeed(&machine, [deletion(), create_topic("T"), commit("g", FIRST, 1)]).await;
    machine.restart(Stop::Clean).await;
    expect(&machine.peer, &["2 deleted"]).await;
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_allows_a_deletion() {
    let machine = with_messages(&Clock::new()).await;
    machine.set_full(true).await;
    all_succeed(&machine, [deletion()]).await;
    assert_eq!(machine.running.broker.store().min_offset("T", QueueId(0)).0, OLD);
    machine.running.broker.stop().await;
}
