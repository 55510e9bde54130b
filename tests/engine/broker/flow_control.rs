//! Tests a broker whose disk hangs. Like Apache's broker, it answers waiting requests with "broker
//! busy". It stores every acknowledged message, and no rejected message.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::server::Server;

use crate::broker::support::TestBroker;
use crate::support::async_connection::AsyncPeer;
use crate::support::gated_disk::{Gate, GatedDisk, Shut};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

/// A test that makes the disk hang sets the one limit that it is about.
const NO_LIMITS: &str = "waitTimeMillsInSendQueue=600000\nwaitTimeMillsInTransactionQueue=600000\n\
                         osPageCacheBusyTimeOutMills=600000\n";

pub async fn gated(root: &tempfile::TempDir, properties: &str) -> (TestBroker, Arc<Gate>) {
    let gate = Arc::new(Gate::default());
    let disk = GatedDisk::behind(&gate);
    let properties = format!("{NO_LIMITS}{properties}");
    (TestBroker::start_with(&disk, root.path(), &properties, None).await, gate)
}

fn send_with(body: &str, properties: &str) -> Request {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: "T".into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        properties: Some(properties.into()),
        ..SendMessageHeader::default()
    };
    Request::with_short_header(RequestCode::SendMessageV2, &header)
        .with_body(body.as_bytes().to_vec())
}

fn send(body: &str) -> Request {
    send_with(body, "")
}

async fn change(raw: &mut AsyncPeer, properties: &str) {
    let request = Request::of(RequestCode::UpdateBrokerConfig).with_body(properties.to_owned());
    assert_eq!(raw.ask(&request, 1_000_000).await.response_code(), ResponseCode::Success);
}

/// Returns the tag, the waiting time in milliseconds and the queue size from a "broker busy"
/// remark.
fn cleaned(answer: &Frame) -> (&str, u64, usize) {
    assert_eq!(answer.response_code(), ResponseCode::SystemBusy);
    let remark = answer.remark.as_deref().unwrap();
    let (mark, rest) = remark.strip_prefix('[').and_then(|rest| rest.split_once(']')).unwrap();
    let rest = rest
        .strip_prefix("broker busy, start flow control for a while, period in queue: ")
        .unwrap_or_else(|| panic!("{remark}"));
    let (waited, size) = rest.split_once("ms, size of queue: ").unwrap();
    (mark, waited.parse().unwrap(), size.parse().unwrap())
}

async fn runtime_info(raw: &mut AsyncPeer) -> BTreeMap<String, String> {
    let answer = raw.ask(&Request::of(RequestCode::GetBrokerRuntimeInfo), 1_000_001).await;
    KvTable::decode(answer.body()).unwrap().table
}

fn stored(broker: &TestBroker, topic: &str) -> BTreeSet<String> {
    let bodies = broker.stored(topic, 0).into_iter();
    bodies.map(|message| String::from_utf8(message.body.to_vec()).unwrap()).collect()
}

/// Blocks writes to the commit log, and waits until the write of `first` hangs. Returns the
/// connection, on which the response is still due.
async fn hang<'a>(broker: &TestBroker, gate: &'a Gate, first: &Request) -> (AsyncPeer, Shut<'a>) {
    let shut = gate.shut();
    let mut stuck = AsyncPeer::connect(&broker.address).await;
    stuck.send(first, 1).await;
    until("a write hangs", || gate.waiting() == 1).await;
    (stuck, shut)
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_a_short_stall_of_the_disk_refuses_no_send() {
    let root = tempfile::tempdir().unwrap();
    let gate = Arc::new(Gate::default());
    let broker = TestBroker::start_with(&GatedDisk::behind(&gate), root.path(), "", None).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    raw.send(&send("waits"), 1).await;
    // Twice the limit of Apache.
    tokio::time::sleep(Duration::from_millis(400)).await;
    drop(shut);
    for response in [stuck.frame().await, raw.frame().await] {
        assert_eq!(response.response_code(), ResponseCode::Success, "{:?}", response.remark);
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_that_waits_too_long_is_given_up_and_not_stored() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    change(&mut raw, "waitTimeMillsInSendQueue=40").await;
    // One by one, so that each is appended on its own. None of them reaches the disk.
    for opaque in 0..20 {
        raw.send(&send(&format!("late {opaque}")), opaque).await;
    }
    let mut sizes = Vec::new();
    for opaque in 0..20 {
        let answer = raw.frame().await;
        assert_eq!(answer.opaque, opaque, "the oldest first");
        let (mark, waited, size) = cleaned(&answer);
        assert_eq!(mark, "TIMEOUT_CLEAN_QUEUE");
        assert!(waited >= 40, "{waited} ms");
        sizes.push(size);
    }
    assert!(sizes.iter().all(|size| *size < 20), "{sizes:?}");
    assert_eq!(sizes.last(), Some(&0));
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    change(&mut raw, NO_LIMITS).await;
    assert_eq!(raw.ask(&send("after"), 1).await.response_code(), ResponseCode::Success);
    assert_eq!(stored(&broker, "T"), ["after", "before", "hangs"].map(str::to_owned).into());
    let info = runtime_info(&mut raw).await;
    assert_eq!(info["putMessageFailedTimes"], "20");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sends_of_a_large_round_are_all_answered_with_their_own_offsets() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    let mut producers = Vec::new();
    for number in 0..50 {
        let mut producer = AsyncPeer::connect(&broker.address).await;
        producer.send(&send(&number.to_string()), number).await;
        producers.push((number, producer));
    }
    let wait = Wait::begin();
    while runtime_info(&mut raw).await["sendThreadPoolQueueSize"] != "50" {
        wait.check("not all sends wait");
    }
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    let mut offsets = Vec::new();
    for (number, mut producer) in producers {
        let answer = producer.frame().await;
        assert_eq!((answer.response_code(), answer.opaque), (ResponseCode::Success, number));
        offsets.push(answer.header::<SendMessageResponseHeader>().unwrap().queue_offset.0 as usize);
    }
    let messages = broker.stored("T", 0);
    for (number, offset) in offsets.into_iter().enumerate() {
        assert_eq!(messages[offset].body, number.to_string());
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_is_served_while_a_network_thread_hangs_in_its_append() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    // The append thread takes a message itself if it happens to be awake.
    let wait = Wait::begin();
    let shut = loop {
        let shut = gate.shut();
        raw.send(&send("hangs"), 1).await;
        until("a write hangs", || gate.waiting() == 1).await;
        if !gate.is_append_thread_writing() {
            break shut;
        }
        wait.check("no network thread appends");
        drop(shut);
        assert_eq!(raw.frame().await.response_code(), ResponseCode::Success);
    };
    change(&mut raw, "waitTimeMillsInSendQueue=40").await;
    assert_eq!(runtime_info(&mut raw).await["sendThreadPoolQueueSize"], "0");
    assert_eq!(cleaned(&raw.ask(&send("late"), 2).await).0, "TIMEOUT_CLEAN_QUEUE");
    drop(shut);
    let answer = raw.frame().await;
    assert_eq!((answer.opaque, answer.response_code()), (1, ResponseCode::Success));
    change(&mut raw, NO_LIMITS).await;
    assert_eq!(raw.ask(&send("after"), 3).await.response_code(), ResponseCode::Success);
    assert_eq!(stored(&broker, "T"), ["after", "before", "hangs"].map(str::to_owned).into());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_append_clears_the_queue_and_refuses_what_comes() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    for opaque in 0..3 {
        raw.send(&send("queued"), opaque).await;
    }
    until("they wait", || broker.broker.store().waiting_appends().requests == 3).await;
    let mut other = AsyncPeer::connect(&broker.address).await;
    let info = runtime_info(&mut other).await;
    assert_eq!(
        (&*info["sendThreadPoolQueueSize"], &*info["sendThreadPoolQueueCapacity"]),
        ("3", "10000")
    );
    change(&mut other, "osPageCacheBusyTimeOutMills=30").await;
    for opaque in 0..3 {
        let answer = raw.frame().await;
        assert_eq!(answer.opaque, opaque);
        assert_eq!(cleaned(&answer).0, "PCBUSY_CLEAN_QUEUE");
    }
    // The queue is empty now. New sends are rejected at once; one-way sends are dropped without an
    // answer.
    raw.write(&send("one-way").encode(8, true)).await;
    for opaque in 10..13 {
        let answer = raw.ask(&send("refused"), opaque).await;
        let remark = "[REJECTREQUEST]system busy, start flow control for a while";
        assert_eq!(
            (answer.response_code(), answer.remark.as_deref()),
            (ResponseCode::SystemBusy, Some(remark))
        );
    }
    let info = runtime_info(&mut other).await;
    assert!(info["pageCacheLockTimeMills"].parse::<u64>().unwrap() > 30);
    assert_eq!(info["sendThreadPoolQueueSize"], "0");
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    change(&mut other, NO_LIMITS).await;
    until("the disk is trusted again", || !broker.broker.store().is_stuck()).await;
    assert_eq!(raw.ask(&send("after"), 20).await.response_code(), ResponseCode::Success);
    assert_eq!(stored(&broker, "T"), ["after", "before", "hangs"].map(str::to_owned).into());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_fast_failure_sends_wait_as_long_as_it_takes() {
    let root = tempfile::tempdir().unwrap();
    let properties = "brokerFastFailureEnable=false\nwaitTimeMillsInSendQueue=0\n\
                      osPageCacheBusyTimeOutMills=600000\n";
    let (broker, gate) = gated(&root, properties).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    raw.send(&send("waits"), 1).await;
    until("it waits", || broker.broker.store().waiting_appends().requests == 1).await;
    // Like Apache, the broker still rejects new sends when a write hangs for too long.
    let mut other = AsyncPeer::connect(&broker.address).await;
    change(&mut other, "osPageCacheBusyTimeOutMills=20").await;
    until("the disk counts as stuck", || broker.broker.store().is_stuck()).await;
    assert_eq!(other.ask(&send("refused"), 2).await.response_code(), ResponseCode::SystemBusy);
    assert_eq!(broker.broker.store().waiting_appends().requests, 1);
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    assert_eq!(raw.frame().await.response_code(), ResponseCode::Success);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_more_sends_wait_than_the_queue_holds() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "sendThreadPoolQueueCapacity=5\n").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(raw.ask(&send("before"), 0).await.response_code(), ResponseCode::Success);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    for opaque in 0..9 {
        let mut one = AsyncPeer::connect(&broker.address).await;
        one.send(&send("x"), opaque).await;
        if opaque < 5 {
            let waiting = opaque as usize + 1;
            until("it waits", || broker.broker.store().waiting_appends().requests == waiting).await;
        } else {
            let answer = one.frame().await;
            let remark = "[OVERLOAD]system busy, start flow control for a while";
            assert_eq!(
                (answer.response_code(), answer.remark.as_deref()),
                (ResponseCode::SystemBusy, Some(remark))
            );
        }
    }
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    broker.broker.stop().await;
}

/// A transaction end that is rejected as busy has no effect, and can be sent again.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_transaction_waits_for_its_own_time() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = gated(&root, "").await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let half = raw.ask(&send_with("half", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}"), 0).await;
    assert_eq!(half.response_code(), ResponseCode::Success);
    let offset = broker.stored("RMQ_SYS_TRANS_HALF_TOPIC", 0)[0].physical_offset;
    let end = EndTransactionHeader {
        producer_group: "P".into(),
        commit_log_offset: offset,
        commit_or_rollback: 8,
        ..EndTransactionHeader::default()
    };
    let end = Request::with_header(RequestCode::EndTransaction, &end);
    let (mut stuck, shut) = hang(&broker, &gate, &send("hangs")).await;
    let mut other = AsyncPeer::connect(&broker.address).await;
    change(&mut other, "waitTimeMillsInTransactionQueue=20").await;
    // On a busy machine, the time can be over before a thread has taken the request.
    let wait = Wait::begin();
    let answer = loop {
        match raw.ask(&end, 1).await {
            answer if answer.response_code() == ResponseCode::SystemBusy => {
                wait.check(cleaned(&answer).0)
            }
            answer => break answer,
        }
    };
    let remark = "OS page cache busy, please try another machine";
    assert_eq!(
        (answer.response_code(), answer.remark.as_deref()),
        (ResponseCode::SystemError, Some(remark))
    );
    drop(shut);
    assert_eq!(stuck.frame().await.response_code(), ResponseCode::Success);
    change(&mut other, NO_LIMITS).await;
    assert_eq!(raw.ask(&end, 2).await.response_code(), ResponseCode::Success);
    assert_eq!(stored(&broker, "T"), ["half", "hangs"].map(str::to_owned).into());
    broker.broker.stop().await;
}

/// Answers the first request only.
#[derive(Default)]
struct FallsSilent(AtomicBool);

impl Router for FallsSilent {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            if !self.0.swap(true, Ordering::Relaxed) {
                connection.reply(&frame, &Response::success());
            }
        }
    }
}

/// Sends to new topics wait for a thread. Each thread waits for a name server that has registered the
/// broker and never answers again.
#[tokio::test(flavor = "multi_thread")]
async fn requests_that_wait_for_a_thread_are_given_up_too() {
    const TOPICS: i32 = 50;
    let any = "127.0.0.1:0".parse().unwrap();
    let idle = Duration::from_secs(60);
    let server = Server::bind(any, Arc::new(FallsSilent::default()), idle).await.unwrap();
    let root = tempfile::tempdir().unwrap();
    let properties = format!(
        "namesrvAddr={}\nwaitTimeMillsInSendQueue=5\nregisterBrokerTimeoutMills=300\n",
        server.local_addr()
    );
    let broker = TestBroker::start(root.path(), &properties).await;
    until("the registration", || {
        broker.broker.registration().status().values().any(|known| *known)
    })
    .await;
    let mut clients = Vec::new();
    for _ in 0..TOPICS {
        clients.push(AsyncPeer::connect(&broker.address).await);
    }
    for (opaque, client) in (0..).zip(&mut clients) {
        let topic = format!("New-{opaque}");
        let header = SendMessageHeader {
            producer_group: "P".into(),
            topic: topic.as_str().into(),
            default_topic: "TBW102".into(),
            default_topic_queue_nums: 1,
            ..SendMessageHeader::default()
        };
        let send =
            Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(&b"x"[..]);
        client.write(&send.encode(opaque, false)).await;
    }
    let mut given_up = BTreeSet::new();
    for client in &mut clients {
        let answer = client.frame().await;
        if answer.response_code() == ResponseCode::Success {
            continue;
        }
        let (mark, waited, size) = cleaned(&answer);
        assert_eq!(mark, "TIMEOUT_CLEAN_QUEUE");
        assert!(waited >= 5 && size < TOPICS as usize, "{waited} ms, {size}");
        given_up.insert(answer.opaque);
    }
    assert!(!given_up.is_empty(), "there are fewer threads than requests, and each is slow");
    for opaque in 0..TOPICS {
        let stored = broker.stored(&format!("New-{opaque}"), 0).len();
        assert_eq!(stored, usize::from(!given_up.contains(&opaque)), "{opaque}");
    }
    broker.broker.stop().await;
    server.stop().await;
}
