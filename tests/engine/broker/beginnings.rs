//! Tests where a group begins a topic if it leaves that to the broker, with a simulated disk and clock.

use std::path::PathBuf;
use std::sync::Arc;

use rmq_broker::operations::progress::begins_at_first;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::request::codes::RequestCode;

use crate::broker::keeping::{all_succeed, clean};
use crate::broker::model::machine::{Clock, Machine};
use crate::broker::model::steps::Stop;
use crate::broker::replication::start_namesrv;
use crate::broker::support::consumer;
use crate::support::ports::free_ports;
use crate::support::requests::{commit, create_group, create_topic, pull, pulled, request, send};
use crate::support::waiting::in_task::until;

const TOPICS: [&str; 3] = ["T", "U", "V"];

/// Sends the messages with these numbers to each of [`TOPICS`].
async fn send_to_all(machine: &Machine, clock: &Clock, numbers: std::ops::Range<usize>) {
    for topic in TOPICS {
        all_succeed(machine, numbers.clone().map(|number| send((topic, 0), number, "x".into())))
            .await;
    }
    machine.running.dispatched();
    clock.shift(1);
}

/// Makes the first message of each topic expire, so that no queue is young.
async fn age_topics(machine: &Machine, clock: &Clock) {
    send_to_all(machine, clock, 0..1).await;
    let filler = (0..3).map(|number| send(("T", 1), number, "x".repeat(3500)));
    all_succeed(machine, filler).await;
    machine.running.dispatched();
    clean(machine).await;
}

async fn start(clock: &Arc<Clock>, settings: String) -> Machine {
    let [port] = free_ports();
    let machine = Machine::start(clock, port, settings).await;
    all_succeed(&machine, TOPICS.map(create_topic)).await;
    machine
}

/// The numbers of the messages that one POP of `group` gets from the first queue.
async fn pop(machine: &Machine, group: &str, topic: &str) -> Vec<i32> {
    let fields = format!(
        "consumerGroup={group},topic={topic},queueId=0,maxMsgNums=32,invisibleTime=60000,pollTime=0,bornTime=0,initMode=1"
    );
    let answer = machine.peer.call(request(RequestCode::PopMessage, &fields)).await;
    decode_records(answer.body_bytes()).0.iter().map(|message| message.flag).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_never_read_begins_at_its_creation_in_its_first_topics() {
    let clock = Clock::new();
    let mut machine = start(&clock, String::new()).await;
    age_topics(&machine, &clock).await;
    send_to_all(&machine, &clock, 1..2).await;
    all_succeed(&machine, [create_group("g")]).await;
    send_to_all(&machine, &clock, 2..4).await;
    // A change of the group is no creation.
    all_succeed(&machine, [create_group("g")]).await;
    machine.restart(Stop::PowerCut).await;

    machine.peer.heartbeat(&consumer("member", "g", &["T", "U"])).await;
    assert_eq!(pop(&machine, "g", "T").await, [2, 3]);
    assert_eq!(pop(&machine, "g", "U").await, [2, 3]);
    assert_eq!(pop(&machine, "g", "V").await, [3]);
    assert_eq!(pop(&machine, "new", "T").await, [3]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_may_receive_before_it_names_its_topics() {
    let clock = Clock::new();
    let machine = start(&clock, String::new()).await;
    age_topics(&machine, &clock).await;
    all_succeed(&machine, [create_group("g")]).await;
    send_to_all(&machine, &clock, 1..3).await;

    assert_eq!(pop(&machine, "g", "T").await, [1, 2]);
    machine.peer.heartbeat(&consumer("member", "g", &["T", "U"])).await;
    assert_eq!(pop(&machine, "g", "U").await, [1, 2]);
    assert_eq!(pop(&machine, "g", "V").await, [2]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_was_created_again_is_read_whole_although_it_is_not_in_memory() {
    let clock = Clock::new();
    let machine = start(&clock, "accessMessageInMemoryMaxRatio=0".to_owned()).await;
    machine.peer.heartbeat(&consumer("member", "g", &["T", "U"])).await;
    send_to_all(&machine, &clock, 0..1).await;
    assert_eq!(pop(&machine, "g", "U").await, [0]);

    let deletion = request(RequestCode::DeleteTopicInBroker, "topic=T");
    all_succeed(&machine, [deletion, create_topic("T")]).await;
    send_to_all(&machine, &clock, 1..4).await;
    assert_eq!(pop(&machine, "g", "T").await, [1, 2, 3]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_offset_that_an_operator_sets_survives_a_power_cut() {
    let clock = Clock::new();
    let mut machine = start(&clock, String::new()).await;
    send_to_all(&machine, &clock, 0..3).await;
    all_succeed(&machine, [create_group("g"), commit("g", ("T", 0), 1)]).await;
    machine.restart(Stop::PowerCut).await;
    assert_eq!(pop(&machine, "g", "T").await, [1, 2]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_begins_at_its_creation_although_the_clock_was_ahead() {
    let clock = Clock::new();
    let machine = start(&clock, String::new()).await;
    age_topics(&machine, &clock).await;
    clock.shift(3_600_000);
    all_succeed(&machine, [create_group("g")]).await;
    clock.shift(-3_600_000);
    send_to_all(&machine, &clock, 1..4).await;
    assert_eq!(pop(&machine, "g", "T").await, [1, 2, 3]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_begins_at_the_end_of_a_log_that_has_lost_its_creation() {
    let clock = Clock::new();
    let mut machine = start(&clock, "flushDiskType=SYNC_FLUSH".to_owned()).await;
    age_topics(&machine, &clock).await;
    let shorter = machine.backup();
    send_to_all(&machine, &clock, 1..4).await;
    all_succeed(&machine, [create_group("g")]).await;
    machine.stop(Stop::Clean).await;

    let is_table = |path: &&PathBuf| path.to_str().unwrap().contains("subscriptionGroup.json");
    let later = machine.disk.clone();
    machine.restore(&shorter);
    for path in later.files(machine.root.path()).iter().filter(is_table) {
        machine.disk.put(path, &later.content(path).unwrap());
    }
    machine.start_again().await.unwrap();
    send_to_all(&machine, &clock, 4..7).await;
    assert_eq!(pop(&machine, "g", "T").await, [4, 5, 6]);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_has_missed_the_creation_of_a_group_asks_the_others() {
    let (clock, names) = (Clock::new(), start_namesrv().await);
    let named = |name| format!("brokerName={name}\nnamesrvAddr={}\n", names.local_addr());
    let (first, late) = (start(&clock, named("a")).await, start(&clock, named("b")).await);
    // Until a master has learned who reads its new topic elsewhere, all groups get all messages.
    let knows_readers = || !begins_at_first(&late.running.broker, "g", "T");
    until("the late master knows the readers", knows_readers).await;
    age_topics(&late, &clock).await;
    send_to_all(&late, &clock, 1..2).await;
    // The late master dates the creation earlier by the time that its question takes, so that it skips nothing.
    clock.shift(10_000);
    all_succeed(&first, [create_group("g")]).await;
    send_to_all(&late, &clock, 2..5).await;

    assert_eq!(pop(&late, "g", "T").await, [2, 3, 4]);
    for machine in [first, late] {
        machine.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_member_begins_a_queue_that_is_newer_than_its_start_at_the_first_message() {
    let clock = Clock::new();
    let machine = start(&clock, String::new()).await;
    let mut heartbeat = consumer("member", "g", &["T", "New"]);
    heartbeat.consumer_data_set[0].message_model = MessageModel::Broadcasting;
    machine.peer.heartbeat(&heartbeat).await;

    let mut wider = create_topic("T");
    for queues in ["readQueueNums", "writeQueueNums"] {
        wider.fields.set(queues, "3");
    }
    all_succeed(&machine, [request(RequestCode::DeleteTopicInBroker, "topic=T"), wider]).await;
    let queues = [("T", 0), ("T", 2), ("New", 0)];
    all_succeed(&machine, queues.map(|queue| send(queue, 0, "x".into()))).await;
    machine.running.dispatched();
    machine.peer.heartbeat(&heartbeat).await;

    // The member has asked for the ends of the queues.
    let next = async |queue| pulled(&machine.peer.call(pull("g", queue, 1)).await).unwrap().0;
    for (queue, expected) in queues.into_iter().zip([1, 0, 0]) {
        assert_eq!([next(queue).await, next(queue).await], [expected, 1], "{queue:?}");
    }
    machine.running.broker.stop().await;
}
