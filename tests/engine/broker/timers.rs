//! Tests messages that are delivered at a time that their producer has set.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::recall::RecallMessageHeader;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Disk, DiskSpace, Moment};
use rmq_util::clock::TimestampMs;

use crate::broker::delays::message;
use crate::broker::support::TestBroker;
use crate::broker::support::TestClient;
use crate::store::disk::Hook;
use crate::store::disk::MemDisk;
use crate::store::disk::Op;
use crate::store::disk::Verdict;
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::in_task;
use crate::support::waiting::in_task::until;

const HOUR: i64 = 3_600_000;
const TIMER: &str = "rmq_sys_wheel_timer";
/// Queue of the messages that [`message`] builds.
const QUEUE: QueueId = QueueId(3);

/// Sends a message that is due `ms` milliseconds from now. Returns this time.
async fn send_for(raw: &mut AsyncPeer, ms: i64, id: &str) -> TimestampMs {
    let due = TimestampMs(TimestampMs::now().0 + ms);
    let text = format!("TIMER_DELIVER_MS\u{1}{due}\u{2}UNIQ_KEY\u{1}{id}");
    assert_eq!(raw.ask(&message(&text), 1).await.response_code(), ResponseCode::Success);
    due
}

/// The ids and store times of the delivered messages.
fn delivered(broker: &TestBroker) -> Vec<(String, TimestampMs)> {
    let stored = broker.stored("T", QUEUE.0).into_iter();
    stored.map(|message| (message.message_id(), message.store_timestamp)).collect()
}

async fn until_delivered(broker: &TestBroker, count: i64) {
    let end = || broker.broker.store().max_offset("T", QUEUE) >= QueueOffset(count);
    until(&format!("timer message {count} is delivered"), end).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_delivered_in_the_order_of_their_times() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let late = send_for(&mut raw, HOUR + 400, "late").await;
    let soon = send_for(&mut raw, HOUR, "soon").await;
    send_for(&mut raw, -5, "past").await;
    clock.skip(HOUR);
    until_delivered(&broker, 3).await;
    let [past, first, second] = delivered(&broker).try_into().unwrap();
    assert_eq!((&*past.0, &*first.0, &*second.0), ("past", "soon", "late"));
    assert!(first.1 >= soon && second.1 >= late, "{first:?} {soon} {second:?} {late}");
    // The units of the timer topic are the list of due times.
    let units = broker.broker.store().units(TIMER, QueueId(0), QueueOffset(0), 9).unwrap();
    assert_eq!(units.iter().map(|unit| unit.tags_code).collect::<Vec<_>>(), [late.0, soon.0]);
    for text in ["TIMER_DELAY_SEC\u{1}soon", "TIMER_DELAY_MS\u{1}9223372036854775807"] {
        assert_eq!(raw.ask(&message(text), 2).await.response_code(), ResponseCode::MessageIllegal);
    }
    let limit = Request::of(RequestCode::UpdateBrokerConfig).with_body("timerMaxDelaySec=60");
    assert_eq!(raw.ask(&limit, 3).await.response_code(), ResponseCode::Success);
    assert_eq!(
        raw.ask(&message("TIMER_DELAY_SEC\u{1}60"), 3).await.response_code(),
        ResponseCode::Success
    );
    assert_eq!(
        raw.ask(&message("TIMER_DELAY_SEC\u{1}61"), 3).await.response_code(),
        ResponseCode::MessageIllegal
    );
    let half = message("TIMER_DELAY_SEC\u{1}61\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P");
    assert_eq!(raw.ask(&half, 3).await.response_code(), ResponseCode::MessageIllegal);
    let off = Request::of(RequestCode::UpdateBrokerConfig).with_body("timerWheelEnable=false");
    assert_eq!(raw.ask(&off, 3).await.response_code(), ResponseCode::Success);
    assert_eq!(
        raw.ask(&message("TIMER_DELAY_SEC\u{1}1"), 4).await.response_code(),
        ResponseCode::SystemError
    );
    let half = message("TIMER_DELAY_SEC\u{1}1\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P");
    assert_eq!(raw.ask(&half, 4).await.response_code(), ResponseCode::SystemError);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_message_that_is_sent_again_does_not_wait_again() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(
        raw.ask(&message("TIMER_DELAY_SEC\u{1}3600"), 1).await.response_code(),
        ResponseCode::Success
    );
    clock.skip(HOUR);
    until_delivered(&broker, 1).await;
    let received = broker.stored("T", QUEUE.0).remove(0);
    assert_eq!(
        raw.ask(&message(&received.properties), 2).await.response_code(),
        ResponseCode::Success
    );
    broker.dispatched();
    assert_eq!(delivered(&broker).len(), 2);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_broker_delivers_what_waits_and_nothing_twice() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    send_for(&mut raw, 1, "before").await;
    until_delivered(&broker, 1).await;
    send_for(&mut raw, 500, "after").await;
    let broker = broker.restart(root.path(), "").await;
    until_delivered(&broker, 2).await;
    let ids: Vec<String> = delivered(&broker).into_iter().map(|(id, _)| id).collect();
    assert_eq!(ids, ["before", "after"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recalled_message_is_not_delivered() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let due = send_for(&mut raw, HOUR, "recalled").await;
    send_for(&mut raw, HOUR + 100, "kept").await;
    let recall = |topic: &'static str, due, id| {
        let recall_handle = RecallHandle::new("T", "broker-a", due, id).to_string();
        let header =
            RecallMessageHeader { producer_group: "P".into(), topic: topic.into(), recall_handle };
        Request::with_header(RequestCode::RecallMessage, &header)
    };
    assert_eq!(
        raw.ask(&recall("T", due, "recalled"), 2).await.response_code(),
        ResponseCode::Success
    );
    for request in [
        recall("Other", due, "kept"),
        recall("T", due, "unknown"),
        recall("T", TimestampMs(1), "kept"),
    ] {
        assert_eq!(raw.ask(&request, 3).await.response_code(), ResponseCode::SystemError);
    }
    clock.skip(HOUR);
    until_delivered(&broker, 1).await;
    assert_eq!(delivered(&broker)[0].0, "kept");
    assert_eq!(
        raw.ask(&recall("T", due, "recalled"), 4).await.response_code(),
        ResponseCode::SystemError
    );
    let later = format!("startAcceptSendRequestTimeStamp={}", i64::MAX);
    raw.ask(&Request::of(RequestCode::UpdateBrokerConfig).with_body(later), 5).await;
    assert_eq!(
        raw.ask(&recall("T", due, "recalled"), 6).await.response_code(),
        ResponseCode::ServiceNotAvailable
    );
    broker.broker.stop().await;
}

/// The log file with the message expires and is deleted before the message is due.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_message_outlives_its_log_file() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) =
        TestBroker::start_gated(root.path(), "cleanResourceInterval=3600000\n").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    send_for(&mut raw, 1, "early").await;
    until_delivered(&broker, 1).await;
    let due = send_for(&mut raw, HOUR, "waiting").await;
    let store = &broker.broker.store();
    broker.broker.topics().create_if_absent("Other", 1, 6, 0);
    while store.max_physical_offset().0 <= 1_048_576 {
        broker.store("Other", 0, &[b'x'; 100_000], "");
    }
    let file = root.path().join("commitlog/00000000000000000000");
    let file = std::fs::File::options().write(true).open(file).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(4 * 86_400)).unwrap();
    let moment = Moment { hour: 4, ..Moment::at(TimestampMs::now()) };
    let cleaning = broker.broker.clone();
    let cleaned =
        tokio::task::spawn_blocking(move || cleaning.store().clean(moment).unwrap()).await;
    assert_eq!(cleaned.unwrap().log_files, 1);
    assert!(store.min_physical_offset().0 > 0);
    clock.skip(HOUR);
    until_delivered(&broker, 2).await;
    let delivered = delivered(&broker);
    assert_eq!(delivered.iter().filter(|(id, _)| id == "waiting").count(), 1);
    assert!(delivered.last().unwrap().1 >= due);
    broker.broker.stop().await;
}

/// A disk of 64 MiB that is otherwise empty.
struct SmallDisk;

impl Hook for SmallDisk {
    fn before(&self, _: &MemDisk, _: Op, _: &Path) -> Verdict {
        Verdict::Go
    }

    fn space(&self) -> DiskSpace {
        DiskSpace { used: 0, available: 64 << 20 }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_are_refused_when_those_that_wait_take_two_fifths_of_the_disk() {
    let root = tempfile::tempdir().unwrap();
    let disk = MemDisk::new(false);
    disk.set_hook(Arc::new(SmallDisk));
    let broker =
        TestBroker::start_with(&(Arc::new(disk) as Arc<dyn Disk>), root.path(), "", None).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let peer = TestClient::new(&broker.address);
    let send = async |properties: &str| {
        let properties = Some(properties.into());
        let header =
            SendMessageHeader { topic: "T".into(), properties, ..SendMessageHeader::default() };
        peer.call(
            Request::with_short_header(RequestCode::SendMessageV2, &header)
                .with_body(vec![0; 1_000_000]),
        )
        .await
    };
    // Two fifths are 26.8 messages.
    for waiting in 1..=27 {
        assert_eq!(
            send("TIMER_DELAY_SEC\u{1}3600").await.response_code(),
            ResponseCode::Success,
            "message {waiting}"
        );
        in_task::until("the timer is counted", || broker.broker.timers().waiting() == waiting)
            .await;
    }
    let refusal = send("TIMER_DELAY_SEC\u{1}3600").await;
    assert_eq!(refusal.response_code(), ResponseCode::ServiceNotAvailable);
    assert!(refusal.remark.unwrap().contains("40% of the disk"));
    assert_eq!(send("").await.response_code(), ResponseCode::Success);
}
