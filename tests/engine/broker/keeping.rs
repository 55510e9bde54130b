//! Tests the marks of groups and the retention of topics, with a simulated disk and clock.

use std::sync::atomic::Ordering;

use rmq_protocol::frame::Request;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use serde_json::Value;

use crate::broker::failing_disk::send_back;
use crate::broker::losses::{FIRST, SECOND, Shop, expect};
use crate::broker::member_filters::Member;
use crate::broker::model::machine::{Clock, Machine};
use crate::broker::model::steps::Stop;
use crate::broker::support::consumer;
use crate::support::ports::free_ports;
use crate::support::requests::{
    commit, committed, create_group, create_topic, field, pull, pulled, purge, request, send,
    set_policy,
};
use crate::support::waiting::in_task::until;

pub async fn all_succeed(machine: &Machine, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let answer = machine.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    }
}

async fn with_marked_group(clock: &std::sync::Arc<Clock>) -> Machine {
    let [port] = free_ports();
    let machine = Machine::start(clock, port, String::new()).await;
    all_succeed(
        &machine,
        [
            create_topic("T"),
            create_group("g"),
            commit("g", FIRST, 0),
            set_policy("group g", "+rmq.keepUnread=*"),
        ],
    )
    .await;
    machine
}

/// Two of these messages fill a log file.
pub async fn fill(machine: &Machine, count: usize) {
    all_succeed(machine, (0..count).map(|number| send(FIRST, number, "x".repeat(3500)))).await;
    machine.running.dispatched();
}

pub fn consumed(offset: i64) -> Request {
    let mut request = commit("g", FIRST, offset);
    request.fields.set("isProgress", "true");
    request
}

pub fn start(machine: &Machine) -> i64 {
    machine.running.broker.store().min_offset("T", QueueId(0)).0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_group_gets_every_message_unless_the_operator_prefers_sends() {
    let mut machine = with_marked_group(&Clock::new()).await;
    for stop in [Stop::Clean, Stop::Kill, Stop::PowerCut] {
        fill(&machine, 4).await;
        machine.restart(stop).await;
        machine.set_full(true).await;
        assert_eq!(
            machine.peer.call(send(FIRST, 0, "x".to_owned())).await.response_code(),
            ResponseCode::ServiceNotAvailable
        );
        let survey: Value =
            serde_json::from_slice(machine.peer.call(Request::of(51_132.into())).await.body())
                .unwrap();
        assert_eq!(survey["entries"][0]["holds"][0]["leftMs"], 0);
        machine.set_full(false).await;
    }
    assert_eq!(pulled(&machine.peer.call(pull("g", FIRST, 0)).await).unwrap().1.len(), 12);
    all_succeed(&machine, [consumed(5)]).await;
    machine.set_full(true).await;
    assert_eq!(start(&machine), 4);
    expect(&machine.peer, &[]).await;
    all_succeed(
        &machine,
        [Request::of(RequestCode::UpdateBrokerConfig).with_body("deleteUnreadWhenDiskFull=true")],
    )
    .await;
    machine.set_full(true).await;
    expect(&machine.peer, &["5 expired!"]).await;
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_moves_with_the_clock_and_spares_what_a_marked_group_has_not_read() {
    let clock = Clock::new();
    let mut machine = with_marked_group(&clock).await;
    for count in [5, 1] {
        fill(&machine, count).await;
        clock.shift(20_000);
    }
    assert_eq!(
        machine.peer.call(set_policy("topic T", "+rmq.retention=73h")).await.response_code(),
        ResponseCode::SystemError
    );
    all_succeed(&machine, [consumed(2), set_policy("topic T", "+rmq.retention=30s")]).await;
    assert_eq!(start(&machine), 2);
    all_succeed(&machine, [set_policy("group g", "-rmq.keepUnread")]).await;
    until("the next round", || start(&machine) == 5).await;
    clock.shift(1_000_000_000);
    all_succeed(
        &machine,
        ["+rmq.retention=1h", "-rmq.retention"].map(|change| set_policy("topic T", change)),
    )
    .await;
    machine.restart(Stop::PowerCut).await;
    assert_eq!(start(&machine), 5, "a jump of the clock purges nothing, and nothing returns");
    expect(&machine.peer, &["3 expired!"]).await;
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_reads_a_young_queue_only_once() {
    let clock = Clock::new();
    let [port] = free_ports();
    let mut machine = Machine::start(&clock, port, String::new()).await;
    all_succeed(&machine, [create_topic("T")]).await;
    fill(&machine, 2).await;
    // The newest entries of a queue are in memory until then.
    machine.restart(Stop::Clean).await;
    let reads_of_round = async || {
        machine.conditions.queue_reads.store(0, Ordering::SeqCst);
        all_succeed(&machine, [set_policy("topic T", "+rmq.retention=30s")]).await;
        machine.conditions.queue_reads.load(Ordering::SeqCst)
    };
    assert!(reads_of_round().await > 0);
    clock.shift(20_000);
    assert_eq!(reads_of_round().await, 0);

    clock.shift(20_000);
    reads_of_round().await;
    assert_eq!(start(&machine), 2);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_log_file_expires_while_the_marks_are_lost() {
    let mut shop = Shop::open("").await;
    (0..3).for_each(|_| _ = shop.running.store("T", 0, &[0; 100_000], ""));
    shop.running.broker.stop().await;
    std::fs::remove_dir_all(shop.root.path().join("config")).unwrap();
    for is_lost in [true, false] {
        shop = shop.restart("fileReservedTime=0\n").await;
        let store = &shop.running.broker.store();
        let now = Moment { time: TimestampMs::now(), hour: 4 };
        tokio::task::block_in_place(|| store.clean(now)).unwrap();
        assert_eq!(store.min_physical_offset().0 == 0, is_lost);
    }
    shop.running.broker.stop().await;
}

/// Fills the disk for a moment, so that the broker deletes every file that it may.
pub async fn clean(machine: &Machine) {
    machine.set_full(true).await;
    machine.set_full(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_covers_a_topic_that_is_created_again() {
    let mut machine = with_marked_group(&Clock::new()).await;
    all_succeed(&machine, [create_topic("U"), commit("g", ("U", 0), 0)]).await;
    let delete = request(RequestCode::DeleteTopicInBroker, "topic=U");
    all_succeed(&machine, [delete, create_topic("U"), send(("U", 0), 0, "kept".to_owned())]).await;
    machine.restart(Stop::PowerCut).await;
    fill(&machine, 4).await;
    all_succeed(&machine, [consumed(4)]).await;
    clean(&machine).await;
    assert_eq!(machine.running.stored("U", 0).len(), 1);
    // The Java client 5.0 asks in this way, and begins at the end without an answer.
    let mut where_to_begin = committed("g", ("U", 0));
    where_to_begin.fields.set("setZeroIfNotFound", "false");
    machine.peer.heartbeat(&consumer("member", "g", &["U"])).await;
    assert_eq!(field(&machine.peer.call(where_to_begin).await, "offset"), Some(0));
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_outlasts_the_loss_of_tables() {
    for lost in ["consumerOffset", "subscriptionGroup", ""] {
        let mut machine = with_marked_group(&Clock::new()).await;
        fill(&machine, 4).await;
        machine.stop(Stop::Clean).await;
        for file in machine.disk.files(&machine.root.path().join("config")) {
            if file.file_name().unwrap().to_str().unwrap().starts_with(lost) {
                machine.disk.lose(&file);
            }
        }
        machine.start_again().await.unwrap();
        machine.restart(Stop::Clean).await;
        clean(&machine).await;
        assert_eq!(start(&machine), 0, "without {lost}*");
        all_succeed(&machine, [set_policy("group g", "-rmq.keepUnread")]).await;
        machine.restart(Stop::PowerCut).await;
        clean(&machine).await;
        assert!(start(&machine) > 0, "without {lost}*");
        machine.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranded_message_holds_the_log_until_it_is_given_up() {
    let machine = with_marked_group(&Clock::new()).await;
    let mut fewer = create_topic("T");
    fewer.fields.set("readQueueNums", "1");
    all_succeed(&machine, [send(SECOND, 0, "stranded".to_owned()), fewer]).await;
    fill(&machine, 4).await;
    all_succeed(&machine, [consumed(4)]).await;
    expect(&machine.peer, &["1 stranded!"]).await;
    clean(&machine).await;
    assert_eq!(start(&machine), 0);
    let give_up = request(51_124.into(), &format!("group=g,until={}", i64::MAX));
    all_succeed(&machine, [give_up]).await;
    clean(&machine).await;
    assert!(start(&machine) > 0);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_messages_have_room_on_a_full_disk() {
    let machine = with_marked_group(&Clock::new()).await;
    fill(&machine, 3).await;
    let failed = machine.running.stored("T", 0).remove(0);
    let to_retry_topic = send(("%RETRY%g", 0), 0, "x".to_owned());
    // The codes for a retry, for a retry that the consumer sends itself, and for a dead letter.
    for (percent, expected) in [
        (91, [ResponseCode::Success; 3]),
        (97, [ResponseCode::SystemError, ResponseCode::ServiceNotAvailable, ResponseCode::Success]),
        (
            100,
            [
                ResponseCode::SystemError,
                ResponseCode::ServiceNotAvailable,
                ResponseCode::SystemError,
            ],
        ),
    ] {
        machine.conditions.full_percent.store(percent, Ordering::SeqCst);
        machine.set_full(true).await;
        assert_eq!(
            machine.peer.call(send(FIRST, 0, "x".to_owned())).await.response_code(),
            ResponseCode::ServiceNotAvailable
        );
        let mut codes = Vec::new();
        for request in [send_back(&failed, 1), to_retry_topic.clone(), send_back(&failed, -1)] {
            codes.push(machine.peer.call(request).await.response_code());
        }
        assert_eq!(codes, expected, "at {percent} %");
    }
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_spares_the_next_attempt_of_a_failed_message() {
    let clock = Clock::new();
    let [port] = free_ports();
    let machine = Machine::start(&clock, port, String::new()).await;
    all_succeed(&machine, [create_topic("T"), send(FIRST, 0, "failing".to_owned())]).await;
    machine.running.dispatched();
    let stored = machine.running.stored("T", 0).remove(0);
    let mut member = Member::join(&machine.running, "member", "*").await;
    let after = async |seconds: i64| {
        for _ in 0..seconds / 10 {
            clock.shift(10_000);
            all_succeed(&machine, [set_policy("topic T", "+rmq.retention=10s")]).await;
        }
        machine.running.dispatched();
    };
    assert_eq!(member.receive().await, "failing");
    after(70).await;
    assert_eq!((start(&machine), member.receive().await), (0, "failing".to_owned()));
    // No member comes for the third attempt, so the message moves to the retry topic.
    after(100).await;
    assert_eq!(start(&machine), 1);
    assert_eq!(machine.running.stored("%RETRY%g", 0)[0].reconsume_times, 2);
    assert_eq!(member.receive().await, "failing");
    expect(&machine.peer, &[]).await;

    // A member that pulls can have the message in its listener.
    all_succeed(&machine, [send_back(&stored, -1), purge("topic=T"), send_back(&stored, -1)]).await;
    assert_eq!(machine.running.stored("%DLQ%g", 0).len(), 1);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_puts_no_message_that_was_received_in_order_into_the_retry_topic() {
    const POP: i32 = 200_050;
    let clock = Clock::new();
    let [port] = free_ports();
    let machine = Machine::start(&clock, port, String::new()).await;
    let first = send(FIRST, 0, "first".to_owned());
    all_succeed(&machine, [create_topic("T"), create_group("g"), first]).await;
    machine.running.dispatched();
    let fields = "consumerGroup=g,topic=T,queueId=0,maxMsgNums=1,invisibleTime=20000,pollTime=0,\
                  bornTime=0,initMode=0,order=true";
    all_succeed(&machine, [request(POP.into(), fields)]).await;

    assert_becomes_dead_letter(machine, &clock).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_puts_no_message_of_an_ordered_group_into_the_retry_topic() {
    let clock = Clock::new();
    let [port] = free_ports();
    let machine = Machine::start(&clock, port, String::new()).await;
    let ordered = Request::of(RequestCode::UpdateAndCreateSubscriptionGroup)
        .with_body(r#"{"groupName":"g","consumeMessageOrderly":true}"#);
    all_succeed(&machine, [create_topic("T"), ordered, send(FIRST, 0, "first".to_owned())]).await;
    machine.running.dispatched();
    let mut member = Member::join(&machine.running, "member", "*").await;
    assert_eq!(member.receive().await, "first");

    assert_becomes_dead_letter(machine, &clock).await;
}

/// Lets a retention expire the abandoned message `first`.
async fn assert_becomes_dead_letter(machine: Machine, clock: &Clock) {
    for _ in 0..10 {
        clock.shift(10_000);
        all_succeed(&machine, [set_policy("topic T", "+rmq.retention=10s")]).await;
    }
    machine.running.dispatched();
    assert_eq!(start(&machine), 1);
    assert_eq!(machine.running.stored("%RETRY%g", 0).len(), 0);
    assert_eq!(machine.running.stored("%DLQ%g", 0)[0].body, "first");
    machine.running.broker.stop().await;
}
