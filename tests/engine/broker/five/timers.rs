//! Continues the timers of Apache 5, and leaves timers for it.

use std::path::Path;

use bytes::Buf;
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use super::apache_store::{ApacheStore, TIMER, write, write_timer_checkpoint};
use super::{HOUR, bodies, field, properties, request};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::waiting::in_task::until;

/// The current time, rounded down as Apache does.
fn this_second() -> i64 {
    TimestampMs::now().0 / 1000 * 1000
}

/// Waits for the message `last`. Returns the bodies of all messages.
async fn delivered(broker: &TestBroker) -> Vec<String> {
    until("`last` is delivered", || bodies(broker, "T").contains(&"last".to_owned())).await;
    bodies(broker, "T")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_waiting_timers_of_apache_are_delivered_and_each_once() {
    let root = tempfile::tempdir().unwrap();
    let now = this_second();
    let mut store = ApacheStore::default();
    let later = now + HOUR;
    store.timer("delivered", now - 2000, "");
    store.timer("overdue", now - 1000, "");
    store.timer("rolled", later, "");
    store.timer("recalled", later, "");
    store.timer("recalled", later, "TIMER_DEL_UNIQKEY=recalled");
    store.timer("rolled", later, "TIMER_ROLL_TIMES=1");
    store.timer("recalled", later, "TIMER_ROLL_TIMES=1");
    store.timer("rolled", later, "TIMER_ROLL_TIMES=2");
    store.timer("recalled-later", later, "");
    store.timer("not-on-the-wheel", now - 3000, "");
    store.timer("last", later + 1000, "");
    store.write(root.path(), &[]);
    write_timer_checkpoint(root.path(), now - 1000, 9);
    let first = TestBroker::start(root.path(), "").await;
    // A handle of Apache names the millisecond after the time in the record.
    let handle = RecallHandle::new("T", "broker-a", TimestampMs(later + 1), "recalled-later");
    let recall = request(RequestCode::RecallMessage, &format!("topic=T recallHandle={handle}"));
    assert_eq!(
        TestClient::new(&first.address).call(recall).await.response_code(),
        ResponseCode::Success
    );
    until("two are delivered", || bodies(&first, "T").len() >= 2).await;
    first.broker.stop().await;
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    clock.skip(2 * HOUR);
    assert_eq!(delivered(&broker).await, ["not-on-the-wheel", "overdue", "rolled", "last"]);
    broker.broker.stop().await;
}

/// The read time and the next offset in Apache's checkpoint.
fn checkpoint(root: &Path) -> (i64, i64) {
    let bytes = std::fs::read(root.join("config/timercheck")).unwrap();
    let mut rest = &bytes[..];
    let [read_time, _, next, next_of_master] = [(); 4].map(|()| rest.get_i64());
    assert_eq!((bytes.len(), next), (4096, next_of_master));
    (read_time, next)
}

/// The units of the timer log: previous unit of the slot, flags, time and offset in the commit log.
fn timer_log(root: &Path) -> Vec<(i64, i32, i64, usize)> {
    let mut units = Vec::new();
    for file in (0..).map(|number| root.join(format!("timerlog/{:020}", number * 4096))) {
        let Ok(bytes) = std::fs::read(file) else { break };
        assert_eq!(bytes.len(), 4096);
        for mut unit in bytes.chunks(52).take_while(|unit| unit.starts_with(&[0, 0, 0, 52])) {
            unit.advance(4);
            let previous = unit.get_i64();
            let flags = unit.get_i32();
            let time = unit.get_i64() + i64::from(unit.get_i32());
            units.push((previous, flags, time, unit.get_i64() as usize));
        }
    }
    units
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_master_lists_exactly_the_waiting_timers_for_apache() {
    const SMALL_FILES: &str = "mappedFileSizeTimerLog=4096\n";
    let root = tempfile::tempdir().unwrap();
    let now = this_second();
    let mut store = ApacheStore::default();
    let later = now + HOUR;
    store.timer("early", now - 5000, "");
    let far = store.timer("far", now + 100 * HOUR, "");
    store.timer("recalled", later, "");
    store.timer("recalled", later, "TIMER_DEL_UNIQKEY=T+recalled");
    let many: Vec<_> = (0..100).map(|n| store.timer(&format!("m{n}"), later + n, "")).collect();
    let last = store.timer("last", now - 1000, "");
    store.write(root.path(), &[]);
    write(root.path(), "timerwheel", "outdated");
    let broker = TestBroker::start(root.path(), SMALL_FILES).await;
    assert_eq!(delivered(&broker).await, ["early", "last"]);
    broker.broker.stop().await;

    let (read_time, next) = checkpoint(root.path());
    let units = timer_log(root.path());
    assert!((now..=this_second()).contains(&read_time) && next == 105, "{read_time} {next}");
    assert!(!root.path().join("timerwheel").exists());
    // A file has 78 units, and the first unit has its own slot.
    let position = |number: i64| number / 78 * 4096 + number % 78 * 52;
    let previous = |n: i64| if n == 0 { -1 } else { position(n) };
    let mut expected = vec![(-1, 3, read_time + 48 * HOUR, far)];
    expected.extend((0..).zip(many).map(|(n, offset)| (previous(n), 1, later, offset)));
    expected.push((-1, 1, read_time - 1000, last));
    assert_eq!(units, expected);

    // While rmq runs, Apache would continue at the oldest waiting message.
    let broker = broker.restart(root.path(), SMALL_FILES).await;
    until("the list is removed", || !root.path().join("timerlog").exists()).await;
    assert_eq!(checkpoint(root.path()).1, 1);
    broker.broker.stop().await;

    // Apache then delivers the messages of one slot.
    write_timer_checkpoint(root.path(), later + 1000, 105);
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    clock.skip(200 * HOUR);
    until("a third message is delivered", || bodies(&broker, "T").len() > 2).await;
    assert_eq!(bodies(&broker, "T"), ["early", "last", "far"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checkpoint_of_a_running_master_follows_the_oldest_waiting_timer() {
    let root = tempfile::tempdir().unwrap();
    let now = this_second();
    let mut store = ApacheStore::default();
    for (id, hours) in [("first", 1), ("waiting", 9), ("last", 2)] {
        store.timer(id, now + hours * HOUR, "");
    }
    store.write(root.path(), &[]);
    let settings = "flushDelayOffsetInterval=10\n";
    let (broker, clock) = TestBroker::start_gated(root.path(), settings).await;
    until("the checkpoint exists", || root.path().join("config/timercheck").exists()).await;
    assert_eq!(checkpoint(root.path()).1, 0);
    clock.skip(3 * HOUR);
    assert_eq!(delivered(&broker).await, ["first", "last"]);
    until("the checkpoint moves", || checkpoint(root.path()).1 != 0).await;
    assert_eq!(checkpoint(root.path()).1, 1);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answer_to_a_timer_message_has_the_handle_that_recalls_it() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let send = async |text: &str| {
        let mut send = request(RequestCode::SendMessageV2, "a=P b=T c=TBW102 d=1 e=0")
            .with_body(text[9..13].to_owned());
        send.fields.set("i", properties(text));
        let answer = peer.call(send).await;
        assert_eq!(answer.response_code(), ResponseCode::Success);
        field(&answer, "recallHandle")
    };
    assert_eq!(send("UNIQ_KEY=soon").await, None);
    let handle = send("UNIQ_KEY=gone TIMER_DELAY_SEC=3600").await.unwrap();
    send("UNIQ_KEY=last TIMER_DELAY_SEC=3601").await;
    let answer = peer
        .call(request(RequestCode::RecallMessage, &format!("topic=T recallHandle={handle}")))
        .await;
    assert_eq!(field(&answer, "msgId").as_deref(), Some("gone"));
    // The timers of Apache need a queue in every record.
    assert!(broker.stored(TIMER, 0).iter().all(|record| record.property("REAL_QID").is_some()));
    assert_eq!(broker.broker.store().max_offset(TIMER, QueueId(0)).0, 3);
    clock.skip(2 * HOUR);
    assert_eq!(delivered(&broker).await, ["soon", "last"]);
    broker.broker.stop().await;
}
