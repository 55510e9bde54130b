//! Tests that default settings keep unread messages on a full disk and after their retention, with a
//! simulated disk and clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::Request;
use rmq_protocol::name_rules::{CHECK_MAX_TIME_TOPIC, TOOLS_GROUP, TRACE_TOPIC};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_store::Moment;

use crate::broker::failing_disk::send_back;
use crate::broker::keeping::{all_succeed, clean, consumed, fill, start};
use crate::broker::losses::{FIRST, expect, survey};
use crate::broker::model::machine::{Clock, Machine, SPARES_UNREAD};
use crate::broker::model::steps::Stop;
use crate::broker::replication::Slave;
use crate::broker::support::{TestBroker, consumer};
use crate::support::ports::free_ports;
use crate::support::requests::{commit, create_group, create_topic, pull, request, send};
use crate::support::waiting::in_task::until;

const DAY_MS: i64 = 24 * 3_600_000;

/// A broker with the topic `T`, which the group `g` has begun to read.
async fn with_group(clock: &Arc<Clock>, settings: &str) -> Machine {
    let [port] = free_ports();
    let machine = Machine::start(clock, port, format!("{SPARES_UNREAD}{settings}")).await;
    all_succeed(&machine, [create_topic("T"), create_group("g"), commit("g", FIRST, 0)]).await;
    machine
}

/// Lets days pass. A running broker would take that for a jump of its clock.
async fn wait_days(machine: &mut Machine, clock: &Clock, days: i64) {
    machine.stop(Stop::Clean).await;
    clock.shift(days * DAY_MS);
    machine.start_again().await.unwrap();
}

/// Cleans in the hour of `deleteWhen`.
fn expire(machine: &Machine) {
    let store = machine.running.broker.store();
    let moment = Moment { time: store.now(), hour: 4 };
    tokio::task::block_in_place(|| store.clean(moment)).unwrap();
}

async fn refusal_on_full_disk(machine: &Machine) -> String {
    machine.set_full(true).await;
    let refused = machine.peer.call(send(FIRST, 0, "x".to_owned())).await;
    let info = machine.peer.call(Request::of(RequestCode::GetBrokerRuntimeInfo)).await;
    let health = HealthReport::from_runtime_info(&KvTable::decode(info.body()).unwrap().table);
    let remark = refused.remark.unwrap().to_string();
    assert!(remark.contains(&health.unwrap().log_holder.unwrap().to_string()), "{remark}");
    machine.set_full(false).await;
    remark
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_takes_only_what_every_active_group_has_read() {
    let mut machine = with_group(&Clock::new(), "").await;
    all_succeed(&machine, [create_group("fast"), commit("fast", FIRST, 0)]).await;
    fill(&machine, 8).await;
    all_succeed(&machine, [commit("fast", FIRST, 8)]).await;
    machine.restart(Stop::Clean).await;

    let remark = refusal_on_full_disk(&machine).await;
    assert!(remark.contains("`rmq offset reset g T --to last`"), "{remark}");
    assert_eq!(start(&machine), 0);

    all_succeed(&machine, [consumed(5)]).await;
    clean(&machine).await;
    assert_eq!(start(&machine), 4);
    expect(&machine.peer, &[]).await;
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_takes_nothing_that_nobody_has_read_except_traces() {
    let machine = with_group(&Clock::new(), "").await;
    machine.running.store(TRACE_TOPIC, 0, b"trace", "");
    fill(&machine, 3).await;
    all_succeed(&machine, [create_topic("U"), send(("U", 0), 0, "unread".to_owned())]).await;
    fill(&machine, 4).await;
    all_succeed(&machine, [consumed(7)]).await;

    let remark = refusal_on_full_disk(&machine).await;
    assert!(remark.contains("`rmq topic purge U`"), "{remark}");
    assert_eq!(start(&machine), 2);
    assert_eq!(machine.running.stored("U", 0).len(), 1);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_broadcasting_group_has_pulled_counts_as_read() {
    let mut machine = with_group(&Clock::new(), "").await;
    let delete = request(RequestCode::DeleteSubscriptionGroup, "groupName=g,removeOffset=true");
    all_succeed(&machine, [delete, create_group("caches")]).await;
    fill(&machine, 6).await;
    let mut heartbeat = consumer("member", "caches", &["T"]);
    heartbeat.consumer_data_set[0].message_model = MessageModel::Broadcasting;
    machine.peer.heartbeat(&heartbeat).await;
    let mut first_three = pull("caches", FIRST, 0);
    first_three.fields.set("maxMsgNums", "3");
    all_succeed(&machine, [first_three]).await;

    clean(&machine).await;
    machine.restart(Stop::Clean).await;
    assert!(refusal_on_full_disk(&machine).await.contains("nobody has read"));
    assert_eq!(start(&machine), 2);
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_not_read_for_a_week_holds_no_space() {
    let clock = Clock::new();
    let mut machine = with_group(&clock, "fileReservedTime=1000\n").await;
    all_succeed(&machine, [create_group("fast")]).await;
    fill(&machine, 4).await;
    all_succeed(&machine, [commit("fast", FIRST, 4)]).await;
    for _ in 0..2 {
        clean(&machine).await;
        // Each jump is shorter than the one that a broker ignores.
        (0..80).for_each(|_| {
            clock.shift(50_000);
            machine.running.broker.store().trusted_now();
        });
    }

    wait_days(&mut machine, &clock, 6).await;
    clean(&machine).await;
    assert_eq!(start(&machine), 0);
    wait_days(&mut machine, &clock, 1).await;
    clean(&machine).await;
    assert_eq!(start(&machine), 2);
    expect(&machine.peer, &["2 expired!"]).await;
    machine.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_messages_outlast_the_default_retention_by_a_week_while_the_disk_has_room() {
    for (settings, days, disk_percent, is_requested, is_kept) in [
        ("", 9, 75, false, true),
        ("", 11, 5, false, false),
        ("", 4, 76, false, false),
        ("", 4, 5, true, false),
        ("fileReservedTime=72\n", 4, 5, false, false),
    ] {
        let clock = Clock::new();
        let mut machine = with_group(&clock, settings).await;
        fill(&machine, 4).await;
        wait_days(&mut machine, &clock, days).await;
        machine.conditions.full_percent.store(disk_percent, Ordering::SeqCst);
        machine.fill(true).await;
        if is_requested {
            all_succeed(&machine, [Request::of(RequestCode::DeleteExpiredCommitLog)]).await;
        }
        expire(&machine);

        assert_eq!(start(&machine) == 0, is_kept, "{settings} {days} days, {disk_percent} %");
        expect(&machine.peer, if is_kept { &[] } else { &["2 expired!"] }).await;
        machine.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_and_given_up_transactions_stay_a_week_longer_and_are_then_in_the_ledger() {
    for (topic, owner) in [("%DLQ%g", "g"), (CHECK_MAX_TIME_TOPIC, TOOLS_GROUP)] {
        let clock = Clock::new();
        let mut machine = with_group(&clock, "").await;
        all_succeed(&machine, [send(FIRST, 0, "poison".to_owned())]).await;
        machine.running.dispatched();
        if owner == "g" {
            let failed = machine.running.stored("T", 0).remove(0);
            all_succeed(&machine, [send_back(&failed, -1)]).await;
        } else {
            machine.running.store(topic, 0, b"undecided", "");
        }
        fill(&machine, 4).await;
        all_succeed(&machine, [consumed(5)]).await;
        let first =
            |machine: &Machine| machine.running.broker.store().min_offset(topic, QueueId(0));

        wait_days(&mut machine, &clock, 9).await;
        expire(&machine);
        assert_eq!(first(&machine).0, 0, "{topic}");
        wait_days(&mut machine, &clock, 2).await;
        expire(&machine);
        assert_eq!(first(&machine).0, 1, "{topic}");
        let losses = &survey(&machine.peer, owner).await["losses"];
        assert_eq!((&losses[0][0], &losses[0][2]["messages"]), (&topic.into(), &1.into()));
        machine.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_file_stays_until_a_connected_slave_has_it() {
    let root = tempfile::tempdir().unwrap();
    let master = TestBroker::start(root.path(), "fileReservedTime=0\n").await;
    for _ in 0..2 {
        master.store("T", 0, &vec![1; 600_000], "");
    }
    master.dispatched();
    let store = master.broker.store();
    let start_after_cleaning = || {
        store.clean(Moment { time: store.now(), hour: 4 }).unwrap();
        store.min_physical_offset().0
    };

    let mut slave = Slave::connect(&master, 0).await;
    slave.transfer().await.unwrap();
    assert_eq!(start_after_cleaning(), 0);
    drop(slave);
    until("the file is deleted", || start_after_cleaning() > 0).await;
    master.broker.stop().await;
}
