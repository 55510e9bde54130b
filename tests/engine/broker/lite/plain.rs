//! Plain light queues, as rocketmq-mqtt uses them, and what rmq makes of the files that Apache has for them.

use std::path::Path;

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::Scene;
use super::client::{GROUP, LiteClient, PARENT, QUICK, bodies};
use crate::broker::damaged_store::flip;
use crate::broker::five::request;
use crate::broker::replication::{caught_up, slave_of};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::async_connection::AsyncPeer;
use crate::support::damage::Files;
use crate::support::gated_disk::Fault;
use crate::support::requests::{self, commit, committed, create_topic, field, pull, pulled, purge};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

pub const KEYS: &str = "enableLmq=true\nenableMultiDispatch=true\n";
pub const TOPIC: &str = "Devices";
const A: &str = "%LMQ%Devices%a%";
const ALL: &str = "%LMQ%Devices%+%";
const DEVICE: &str = "%LMQ%fleet@@@7";
const BARRIER: &str = "consumequeue/%LMQ%run-rmq-store-hand-over-first";
const OFFSETS: &str = "config/lmqConsumerOffset.json";

/// A message for the light `queues`, with further `properties`.
pub fn listing(queues: &[&str], body: &str, properties: &str) -> Request {
    let mut request = requests::send((TOPIC, 0), 0, body.to_owned());
    let list = queues.join(",");
    let text = format!("TAGS\u{1}tag\u{2}INNER_MULTI_DISPATCH\u{1}{list}\u{2}{properties}");
    request.fields.set("properties", text);
    request
}

struct Gateway {
    broker: TestBroker,
    peer: TestClient,
    root: TempDir,
}

impl Gateway {
    async fn new(keys: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(root.path(), keys).await;
        let gateway = Self { peer: TestClient::new(&broker.address), broker, root };
        gateway.ok(create_topic(TOPIC)).await;
        gateway
    }

    /// `change` gets the folder of the stopped broker.
    async fn restart(self, keys: &str, change: impl FnOnce(&Path)) -> Self {
        let Self { broker, root, .. } = self;
        broker.broker.stop().await;
        change(root.path());
        let broker = TestBroker::start(root.path(), keys).await;
        Self { peer: TestClient::new(&broker.address), broker, root }
    }

    async fn ok(&self, request: Request) -> Frame {
        let answer = self.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    async fn send(&self, queues: &[&str], bodies: &str) {
        for body in bodies.split(' ') {
            self.ok(listing(queues, body, "")).await;
        }
        self.broker.dispatched();
    }

    async fn read(&self, queue: &str, offset: i64) -> String {
        describe(&self.peer.call(pull(DEVICE, (queue, 0), offset)).await)
    }

    async fn offset(&self, code: RequestCode, queue: &str) -> i64 {
        field(&self.ok(request(code, &format!("topic={queue} queueId=0"))).await, "offset").unwrap()
    }

    async fn committed(&self, group: &str, queue: &str) -> Option<i64> {
        field(&self.peer.call(committed(group, (queue, 0))).await, "offset")
    }

    async fn end(self) {
        self.broker.broker.stop().await;
    }

    /// Pulls on a new connection, as a push consumer that has finished the messages before `offset`.
    async fn continue_at(&self, queue: &str, offset: i64) -> (ResponseCode, Option<i64>) {
        let mut request = pull(DEVICE, (queue, 0), offset);
        request.fields.set("sysFlag", "5");
        request.fields.set("commitOffset", offset.to_string());
        let answer = TestClient::new(&self.broker.address).call(request).await;
        (answer.response_code(), field(&answer, "nextBeginOffset"))
    }
}

/// The code, the bodies and the next offset in the answer to a pull.
fn describe(answer: &Frame) -> String {
    let (next, messages) = pulled(answer).unwrap_or_else(|| panic!("{:?}", answer.remark));
    let bodies =
        messages.iter().map(|message| format!(" {}", str::from_utf8(&message.body).unwrap()));
    format!("{}:{} -> {next}", answer.code, String::from_iter(bodies))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_in_each_queue_that_it_lists() {
    let gateway = Gateway::new(KEYS).await;
    assert_eq!(gateway.read(A, 0).await, "19: -> 0");
    gateway.send(&[ALL], "x").await;
    gateway.send(&[A, ALL, A], "y z").await;
    assert_eq!(gateway.read(A, 0).await, "0: y z -> 2");
    assert_eq!(gateway.read(ALL, 1).await, "0: y z -> 3");
    assert_eq!(gateway.read(ALL, 3).await, "19: -> 3");
    assert_eq!(gateway.read(ALL, i64::MAX).await, "21: -> 3");
    assert_eq!(
        [
            gateway.offset(RequestCode::GetMinOffset, ALL).await,
            gateway.offset(RequestCode::GetMaxOffset, ALL).await
        ],
        [0, 3]
    );
    assert!(gateway.broker.broker.groups().get(DEVICE).is_none());

    gateway.ok(purge(&format!("topic={TOPIC}"))).await;
    gateway.send(&[A], "after").await;
    assert_eq!(gateway.read(A, 0).await, "0: after -> 3");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_pull_gets_a_delayed_message_when_it_is_due() {
    let gateway = Gateway::new(&format!("{KEYS}messageDelayLevel=1s\n")).await;
    gateway.ok(listing(&[A], "late", "DELAY\u{1}1")).await;
    gateway.send(&[A], "early").await;
    let mut waiting = pull(DEVICE, (A, 0), 1);
    waiting.fields.set("sysFlag", "6");
    waiting.fields.set("suspendTimeoutMillis", "120000");
    let answer = AsyncPeer::connect(&gateway.broker.address).await.ask(&waiting, 1).await;
    assert_eq!(describe(&answer), "0: late -> 2");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_names_and_too_many_queues_are_refused_and_store_nothing() {
    let gateway =
        Gateway::new(&format!("{KEYS}enableLmqQuota=true\nmaxLmqConsumeQueueNum=1\n")).await;
    gateway.send(&[A], "x").await;
    assert_eq!(gateway.offset(RequestCode::GetMaxOffset, A).await, 1);
    for (queue, code) in [
        ("Other", ResponseCode::MessageIllegal),
        ("%LMQ%a/b", ResponseCode::MessageIllegal),
        ("%LMQ%$Devices$a", ResponseCode::MessageIllegal),
        (ALL, ResponseCode::LIGHT_QUEUE_QUOTA),
    ] {
        assert_eq!(
            gateway.peer.call(listing(&[A, queue], "bad", "")).await.response_code(),
            code,
            "{queue}"
        );
    }
    let pop =
        "consumerGroup=G queueId=0 maxMsgNums=1 invisibleTime=1 pollTime=0 bornTime=0 initMode=0";
    let others = [
        requests::send(("%LMQ%x", 0), 0, "direct".into()),
        create_topic("%LMQ%x"),
        request(RequestCode::PopMessage, &format!("topic={A} {pop}")),
    ];
    for refused in others {
        assert_ne!(gateway.peer.call(refused).await.response_code(), ResponseCode::Success);
    }
    assert_eq!(gateway.broker.stored(TOPIC, 0).len(), 1);
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_a_producer_has_forged_while_the_queues_were_off_end_no_queue() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[A], "x y").await;
    let gateway = gateway.restart("", |_| ()).await;
    gateway.ok(listing(&[A], "forged", "INNER_MULTI_QUEUE_OFFSET\u{1}0")).await;
    assert_eq!(
        gateway.peer.call(pull(DEVICE, (A, 0), 0)).await.response_code(),
        ResponseCode::TopicNotExist
    );
    let gateway = gateway.restart(KEYS, |_| ()).await;
    assert_eq!(gateway.read(A, 0).await, "0: x y -> 2");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_survive_a_restart_and_reach_a_slave_but_no_list() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[A], "x y").await;
    assert_eq!(gateway.committed(DEVICE, A).await, Some(0));
    gateway.ok(commit(DEVICE, (A, 0), 1)).await;
    gateway.ok(commit("Ahead", (A, 0), 9)).await;
    let gateway = gateway.restart(KEYS, |_| ()).await;
    assert_eq!(gateway.committed(DEVICE, A).await, Some(1));
    assert_eq!(gateway.committed("Ahead", A).await, Some(2));
    assert!(gateway.broker.broker.offsets().groups_of(A).is_empty());
    let info = gateway.ok(request(RequestCode::GetBrokerLiteInfo, "")).await;
    let info: Value = serde_json::from_slice(info.body()).unwrap();
    assert_eq!(info["plainQueues"], json!({"count": 1, "readersBehind": 1}));

    let namesrv = crate::broker::replication::start_namesrv().await;
    let keys = format!("{KEYS}namesrvAddr={}\n", namesrv.local_addr());
    let gateway = gateway.restart(&keys, |_| ()).await;
    let root = tempfile::tempdir().unwrap();
    let role = slave_of(&gateway.broker.replication_address());
    let broker = TestBroker::start(root.path(), &format!("{keys}{role}")).await;
    let slave = Gateway { peer: TestClient::new(&broker.address), broker, root };
    caught_up(&gateway.broker, &slave.broker).await;
    let mut wait = Wait::begin();
    while slave.committed(DEVICE, A).await != Some(1) {
        wait.sleep("the offset on the slave").await;
    }
    gateway.end().await;
    let promoted = slave.restart(KEYS, |_| ()).await;
    promoted.send(&[A], "z").await;
    assert_eq!(promoted.read(A, 1).await, "0: y z -> 3");
    promoted.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_queue_begins_again_and_stays_deleted_when_the_index_is_lost() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[A, ALL], "x y").await;
    gateway.ok(commit(DEVICE, (A, 0), 2)).await;
    assert_eq!(gateway.offset(RequestCode::GetMaxOffset, A).await, 2);
    gateway.ok(request(RequestCode::DeleteTopicInBroker, &format!("topic={A}"))).await;
    assert_eq!(gateway.committed(DEVICE, A).await, Some(0));
    assert_eq!(gateway.read(A, 0).await, "19: -> 0");
    let lose_index = |root: &Path| std::fs::remove_dir_all(root.join("light")).unwrap();
    let gateway = gateway.restart(KEYS, lose_index).await;
    assert_eq!(
        gateway.offset(RequestCode::GetMinOffset, A).await,
        gateway.offset(RequestCode::GetMaxOffset, A).await
    );
    assert_eq!(gateway.read(ALL, 0).await, "0: x y -> 2");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_without_messages_keeps_its_end_until_an_operator_cleans() {
    let gateway = Gateway::new(&format!("{KEYS}fileReservedTime=0\n")).await;
    gateway.send(&[A, ALL], "x y").await;
    gateway.ok(commit(DEVICE, (ALL, 0), 2)).await;
    let store = &gateway.broker.broker.store();
    while store.max_physical_offset().0 as u64 <= store.log_file_size() {
        gateway.broker.store("Other", 0, &[0; 30_000], "");
    }
    until("the first log file is deleted", || {
        store.clean_by_hand();
        store.min_physical_offset().0 > 0
    })
    .await;
    gateway.send(&[A], "z").await;
    assert_eq!(gateway.read(A, 0).await, "21: -> 2");
    assert_eq!(gateway.read(A, 2).await, "0: z -> 3");
    assert_eq!(gateway.offset(RequestCode::GetMaxOffset, ALL).await, 2);

    gateway.ok(Request::of(RequestCode::CleanExpiredConsumeQueue)).await;
    gateway.send(&[A, ALL], "new").await;
    assert_eq!(gateway.committed(DEVICE, ALL).await, Some(0));
    assert_eq!(gateway.read(ALL, 0).await, "0: new -> 1");
    assert_eq!(gateway.read(A, 3).await, "0: new -> 4");
    gateway.end().await;
}

fn write(root: &Path, file: &str, text: &str) {
    std::fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
    std::fs::write(root.join(file), text).unwrap();
}

fn saved_offsets(root: &Path) -> Value {
    let text = std::fs::read(root.join(OFFSETS)).unwrap();
    rmq_protocol::bodies::json::fastjson::read(&text).unwrap()
}

/// The log offsets in the first file of the folder of `queue`.
fn units_for_apache(root: &Path, queue: &str) -> Vec<i64> {
    let file = root.join("consumequeue").join(queue).join("0/00000000000000000000");
    let bytes = std::fs::read(file).unwrap();
    let units = bytes.chunks(20).take_while(|unit| unit[8..12] != [0; 4]);
    units.map(|unit| i64::from_be_bytes(unit[..8].try_into().unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_apache_brings_its_offsets_and_gets_its_folders_back() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[A], "x y").await;
    let offsets = format!(
        r#"{{"offsetTable":{{"{TOPIC}@G":{{0:2}},"{A}@G":{{0:2}}}},"lmqOffsetTable":{{"{A}@{DEVICE}":1}}}}"#
    );
    let as_apache = |root: &Path| {
        write(root, OFFSETS, &offsets);
        write(root, &format!("consumequeue/{A}/0/00000000000000000000"), "outdated");
    };
    let gateway = gateway.restart(KEYS, as_apache).await;
    assert!(gateway.root.path().join(BARRIER).exists());
    assert_eq!(gateway.committed("G", TOPIC).await, Some(2));
    assert_eq!(gateway.committed("G", A).await, Some(2));
    assert_eq!(gateway.committed(DEVICE, A).await, Some(1));
    gateway.send(&[ALL, A], "z").await;
    gateway.ok(commit(DEVICE, (A, 0), 3)).await;

    let stored = gateway.broker.stored(TOPIC, 0);
    let places = Vec::from_iter(stored.iter().map(|message| message.physical_offset.0));
    let check = |root: &Path| {
        assert!(!root.join(BARRIER).exists());
        assert_eq!(units_for_apache(root, A), places);
        assert_eq!(units_for_apache(root, ALL), places[2..]);
        let saved = saved_offsets(root);
        assert_eq!(saved["lmqOffsetTable"], json!({format!("{A}@{DEVICE}"): 3}));
        assert_eq!(saved["offsetTable"][format!("{A}@G")], json!({"0": 2}));
    };
    let gateway = gateway.restart(KEYS, check).await;
    assert_eq!(gateway.committed(DEVICE, A).await, Some(3));
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lite_group_continues_where_it_was_with_apache_and_apache_where_it_is_now() {
    let scene = Scene::new(KEYS, &[]).await;
    for (name, offset) in [("a", 0), ("b", 0), ("a", 1), ("b", 1)] {
        let properties = format!(
            "__LITE_TOPIC\u{1}{name}\u{2}INNER_MULTI_DISPATCH\u{1}%LMQ%${PARENT}${name}\u{2}\
             INNER_MULTI_QUEUE_OFFSET\u{1}{offset}"
        );
        scene.broker.store(PARENT, 0, format!("{name}{offset}").as_bytes(), &properties);
    }
    scene.broker.broker.stop().await;
    let root = scene.root.path();
    let key = |name: &str| format!("%LMQ%${PARENT}${name}@{GROUP}");
    let offsets = format!(r#"{{"offsetTable":{{"{}":{{0:2}},"{}":{{0:1}}}}}}"#, key("a"), key("b"));
    write(root, OFFSETS, &offsets);
    write(root, &format!("consumequeue/%LMQ%${PARENT}$a/0/00000000000000000000"), "outdated");

    let keys = format!("namesrvAddr={}\n{QUICK}{KEYS}", scene.namesrv.local_addr());
    let broker = TestBroker::start(root, &keys).await;
    let client = LiteClient::connect(&broker, "first").await;
    client.subscribe(&["a", "b"]).await;
    assert_eq!(client.take(1).await, "b1");
    client.send("a2").await;
    assert_eq!(bodies(&client.receive(1).await), "a2");
    broker.broker.stop().await;
    let saved = &saved_offsets(root)["offsetTable"];
    assert_eq!([&saved[key("a")]["0"], &saved[key("b")]["0"]], [2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_of_another_log_is_built_again() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[ALL], "x").await;
    assert_eq!(gateway.read(ALL, 0).await, "0: x -> 1");
    gateway.broker.broker.stop().await;
    let index = gateway.root.path().join("light");
    let of_other_log = Files::of(&index);

    let gateway = gateway.restart(KEYS, |root| std::fs::remove_dir_all(root).unwrap()).await;
    gateway.ok(create_topic(TOPIC)).await;
    gateway.send(&[A], "y z").await;
    let gateway = gateway.restart(KEYS, |_| of_other_log.restore(&index)).await;
    assert_eq!(gateway.read(A, 0).await, "0: y z -> 2");
    assert_eq!(gateway.read(ALL, 0).await, "19: -> 0");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_append_leaves_no_gap_in_a_queue() {
    let root = tempfile::tempdir().unwrap();
    let (broker, gate) = TestBroker::start_gated(root.path(), KEYS).await;
    let gateway = Gateway { peer: TestClient::new(&broker.address), broker, root };
    gateway.ok(create_topic(TOPIC)).await;
    gateway.send(&[A], "x").await;
    gate.set_fault(Some(Fault::WritesOf("refused")));
    assert_ne!(
        gateway.peer.call(listing(&[A], "refused", "")).await.response_code(),
        ResponseCode::Success
    );
    gateway.send(&[A], "y").await;
    assert_eq!(gateway.read(A, 0).await, "0: x y -> 2");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_pull_nor_a_new_index_passes_a_message_that_waits_for_its_repair() {
    let mut gateway = Gateway::new(KEYS).await;
    gateway.send(&[A], "x y z").await;
    let second = gateway.broker.stored(TOPIC, 0)[1].physical_offset.0;
    let flip_second = |root: &Path| flip(&root.join(format!("commitlog/{:020}", 0)), second + 88);
    // Such a master gives up no record while its slave is away.
    let keys = format!("{KEYS}brokerRole=SYNC_MASTER\n");
    gateway = gateway.restart(&keys, flip_second).await;
    assert_eq!(gateway.read(A, 0).await, "0: x -> 1");

    gateway =
        gateway.restart(&keys, |root| std::fs::remove_dir_all(root.join("light")).unwrap()).await;
    flip_second(gateway.root.path());
    let mut wait = Wait::begin();
    while gateway.peer.call(pull(DEVICE, (A, 0), 2)).await.response_code() != ResponseCode::Success
    {
        wait.sleep("the index is built").await;
    }
    assert_eq!(gateway.read(A, 0).await, "0: x y z -> 3");
    gateway.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_has_read_lost_messages_is_taken_back() {
    let gateway = Gateway::new(KEYS).await;
    gateway.send(&[A, ALL], "a b").await;

    // For the broker, this is a restore from before the consumer has read offsets 2 and 3.
    let gateway = gateway.restart(KEYS, |_| ()).await;
    gateway.send(&[A, ALL], "c d e").await;
    gateway.ok(commit(DEVICE, (A, 0), 4)).await;
    assert_eq!(gateway.continue_at(A, 4).await, (ResponseCode::PullOffsetMoved, Some(2)));
    assert_eq!(gateway.committed(DEVICE, A).await, Some(2));
    assert_eq!(gateway.continue_at(A, 2).await, (ResponseCode::Success, Some(5)));
    assert_eq!(gateway.continue_at(A, 5).await, (ResponseCode::PullNotFound, Some(5)));

    // A new consumer begins at the end that the broker has named.
    let mut newest = pull(DEVICE, (ALL, 0), gateway.offset(RequestCode::GetMaxOffset, ALL).await);
    newest.fields.set("sysFlag", "20");
    assert_eq!(gateway.peer.call(newest).await.response_code(), ResponseCode::PullNotFound);
    gateway.end().await;
}
