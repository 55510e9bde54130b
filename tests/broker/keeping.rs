//! Tests the marks of groups and the retention of topics, with a simulated disk and clock.

use rmq::engine::protocol::names::QueueId;
use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::remoting::frame::Request;
use rmq::engine::store::Moment;
use rmq::engine::util::clock::TimestampMs;
use serde_json::Value;

use crate::broker::losses::{FIRST, Shop, expect};
use crate::broker::model::machine::{Clock, Machine};
use crate::broker::model::steps::Stop;
use crate::support::ports::free_ports;
use crate::support::requests::{
    commit, create_group, create_topic, pull, pulled, send, set_policy,
};
use crate::support::waiting::in_task::until;

async fn all_succeed(machine: &Machine, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let answer = machine.peer.call(request).await;
        assert_eq!(answer.code, 0, "{:?}", answer.remark);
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
async fn fill(machine: &Machine, count: usize) {
    all_succeed(machine, (0..count).map(|number| send(FIRST, number, "x".repeat(3500)))).await;
    machine.running.dispatched();
}

fn consumed(offset: i64) -> Request {
    let mut request = commit("g", FIRST, offset);
    request.fields.set("isProgress", "true");
    request
}

fn start(machine: &Machine) -> i64 {
    machine.running.broker.store.min_offset("T", QueueId(0)).0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_group_gets_every_message_unless_the_operator_prefers_sends() {
    let mut machine = with_marked_group(&Clock::new()).await;
    for stop in [Stop::Clean, Stop::Kill, Stop::PowerCut] {
        fill(&machine, 4).await;
        machine.restart(stop).await;
        machine.set_full(true).await;
        assert_eq!(machine.peer.call(send(FIRST, 0, "x".to_owned())).await.code, 14);
        let survey: Value =
            serde_json::from_slice(machine.peer.call(Request::bare(51_132.into())).await.body())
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
        [Request::bare(RequestCode::UpdateBrokerConfig).with_body("deleteUnreadWhenDiskFull=true")],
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
    assert_eq!(machine.peer.call(set_policy("topic T", "+rmq.retention=73h")).await.code, 1);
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
async fn no_log_file_expires_while_the_marks_are_lost() {
    let mut shop = Shop::open("").await;
    (0..3).for_each(|_| _ = shop.running.store("T", 0, &[0; 100_000], ""));
    shop.running.broker.stop().await;
    std::fs::remove_dir_all(shop.root.path().join("config")).unwrap();
    for is_lost in [true, false] {
        shop = shop.restart("fileReservedTime=0\n").await;
        let (store, now) =
            (&shop.running.broker.store, Moment { time: TimestampMs::now(), hour: 4 });
        tokio::task::block_in_place(|| store.clean(now)).unwrap();
        assert_eq!(store.min_physical_offset().0 == 0, is_lost);
    }
    shop.running.broker.stop().await;
}
