//! Clients can add entries to tables and files of the broker. These tests check the limits on the
//! length of names and on the number of entries.

use std::collections::BTreeMap;
use std::path::Path;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{ConsumerData, HeartbeatData, ProducerData};
use rmq_protocol::bodies::groups::lock_batch::LockBatchBody;
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, MAX_FRAME_LEN, Request};
use rmq_protocol::headers::clients::UnregisterClientHeader;
use rmq_protocol::headers::groups::CloneGroupOffsetHeader;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::headers::offsets::UpdateConsumerOffsetHeader;
use rmq_protocol::names::{MAX_NAME_LEN, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::runs::sized;

fn commit(group: &str, topic: &str, queue: i32) -> Request {
    let header = UpdateConsumerOffsetHeader {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: QueueId(queue),
        commit_offset: QueueOffset(7),
    };
    Request::with_header(RequestCode::UpdateConsumerOffset, &header)
}

fn send(topic: &str) -> Request {
    let header = SendMessageHeader {
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        ..SendMessageHeader::default()
    };
    Request::with_header(RequestCode::SendMessage, &header).with_body(&b"x"[..])
}

/// Returns a name of `len` bytes that begins with `start`.
fn name(start: &str, len: usize) -> String {
    format!("{start}{}", "n".repeat(len - start.len()))
}

/// Writes a settings file as an earlier version or Apache's broker would have left it.
fn leave(root: &Path, file: &str, table: &impl Body) {
    let directory = root.join("config");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join(file), table.encode()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_are_too_long_get_into_no_table() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(peer.call(send("Good")).await.response_code(), ResponseCode::Success);
    assert_eq!(peer.call(commit("Known", "Good", 0)).await.response_code(), ResponseCode::Success);
    let long = name("Long", MAX_NAME_LEN + 1);
    let body = |code, body: Vec<u8>| Request::of(code).with_body(body);
    let producer = HeartbeatData {
        client_id: "c".into(),
        producer_data_set: vec![ProducerData { group_name: long.as_str().into() }],
        ..HeartbeatData::default()
    };
    let heartbeats = [
        consumer("c", &long, &["Good"]),
        consumer("c", "G", &[&long]),
        consumer(&long, "G", &["Good"]),
        producer,
    ];
    let heartbeats = heartbeats.iter().map(|data| body(RequestCode::HeartBeat, data.encode()));
    let mut requests: Vec<_> = heartbeats.collect();
    let queue = MessageQueue { topic: long.as_str().into(), ..MessageQueue::default() };
    let lock = LockBatchBody { mq_set: vec![queue], ..LockBatchBody::default() };
    let unregister = UnregisterClientHeader {
        consumer_group: Some(long.as_str().into()),
        ..UnregisterClientHeader::default()
    };
    let clone = CloneGroupOffsetHeader {
        src_group: "Known".into(),
        dest_group: long.as_str().into(),
        offline: true,
        ..CloneGroupOffsetHeader::default()
    };
    let pull = PullMessageHeader {
        consumer_group: long.as_str().into(),
        topic: "Good".into(),
        ..PullMessageHeader::default()
    };
    requests.extend([
        commit(&long, "Good", 0),
        commit("Known", &long, 0),
        body(RequestCode::LockBatchMq, lock.encode()),
        body(
            RequestCode::UpdateAndCreateSubscriptionGroup,
            SubscriptionGroupConfig::new(long.as_str()).encode(),
        ),
        Request::with_header(RequestCode::UnregisterClient, &unregister),
        Request::with_header(RequestCode::CloneGroupOffset, &clone),
        Request::with_header(RequestCode::PullMessage, &pull),
        send(&long),
    ]);
    for request in requests {
        let answer = peer.call(request.clone()).await;
        assert_ne!(answer.response_code(), ResponseCode::Success, "{:?} is accepted", request.code);
    }
    let is_short = |name: &str| name.len() <= MAX_NAME_LEN;
    let tables = &broker.broker;
    assert_eq!(tables.offsets().to_table().offset_table.len(), 1);
    assert!(tables.groups().snapshot().entries.keys().all(|name| is_short(name)));
    assert!(tables.topics().snapshot().entries.keys().all(|name| is_short(name)));
    assert!(tables.consumers().is_empty());
    assert!(tables.producers().all().is_empty());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_unregistered_groups_and_retry_topics_are_stored() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let longest = name("G", 255);
    for (group, topic) in [
        ("Unregistered", "Good"),
        ("Unregistered", "%RETRY%Unregistered"),
        ("MQ_INST_1%G", "MQ_INST_1%T"),
        ("name with blanks", "Good"),
        (&longest, &format!("%RETRY%{longest}")),
    ] {
        assert_eq!(
            peer.call(commit(group, topic, 0)).await.response_code(),
            ResponseCode::Success,
            "{group} {topic}"
        );
        assert_eq!(broker.broker.offsets().get(group, topic, QueueId(0)), Some(QueueOffset(7)));
        assert!(broker.broker.groups().get(group).is_none());
    }
    broker.broker.stop().await;
}

async fn all_offsets(peer: &TestClient) -> (usize, ConsumerOffsetTable) {
    let answer: Frame = peer.call(Request::of(RequestCode::GetAllConsumerOffset)).await;
    assert_eq!(answer.response_code(), ResponseCode::Success);
    (answer.wire_len(), ConsumerOffsetTable::decode(answer.body()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_absurd_names_does_not_prevent_a_start() {
    let root = tempfile::tempdir().unwrap();
    let queues = || BTreeMap::from([(QueueId(0), QueueOffset(0))]);
    let absurd = name("Long", sized(200_000, 17 * 1024 * 1024));
    let offset_table = [format!("Good@{absurd}"), format!("{absurd}@G"), "Good@G".to_owned()];
    let offset_table = offset_table.map(|key| (key, queues())).into();
    leave(root.path(), "consumerOffset.json", &ConsumerOffsetTable { offset_table });
    let topics =
        [absurd.as_str(), "Good"].map(|name| (TopicName::from(name), TopicConfig::new(name, 1)));
    let table = TopicConfigTable { topic_config_table: topics.into(), ..Default::default() };
    leave(root.path(), "topics.json", &table);
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let (_, table) = all_offsets(&peer).await;
    assert_eq!(table.offset_table, BTreeMap::from([("Good@G".to_owned(), queues())]));
    assert!(broker.broker.topics().get("Good").is_some());
    assert!(broker.broker.topics().get(&absurd).is_none());
    // The invalid entries are no longer in the files.
    broker.broker.stop().await;
    for file in ["consumerOffset.json", "topics.json"] {
        let length = root.path().join("config").join(file).metadata().unwrap().len();
        assert!(length < 100_000, "{file} has {length} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: the table must be larger than a frame of 16 MiB"]
async fn a_large_table_of_offsets_takes_known_queues_only_and_fits_its_answer() {
    let root = tempfile::tempdir().unwrap();
    let entry = |number: usize| {
        let key = format!("{}@{}", name(&format!("T{number}-"), 1000), name("G", 1000));
        (key, BTreeMap::from([(QueueId(0), QueueOffset(3))]))
    };
    let table = ConsumerOffsetTable { offset_table: (0..9000).map(entry).collect() };
    assert!(table.encode().len() > MAX_FRAME_LEN);
    leave(root.path(), "consumerOffset.json", &table);
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let (length, part) = all_offsets(&peer).await;
    assert!(length <= MAX_FRAME_LEN, "{length}");
    assert!(part.offset_table.len() > 8000, "{}", part.offset_table.len());

    assert_eq!(peer.call(send("Good")).await.response_code(), ResponseCode::Success);
    peer.heartbeat(&consumer("c", "Known", &["Good"])).await;
    assert_eq!(peer.call(commit("Known", "Good", 0)).await.response_code(), ResponseCode::Success);
    let old_topic = name("T0-", 1000);
    let old_group = name("G", 1000);
    assert_eq!(
        peer.call(commit(&old_group, &old_topic, 0)).await.response_code(),
        ResponseCode::Success
    );
    for (group, topic, queue) in [("Unknown", "Good", 0), ("Known", "Bad", 0), ("Known", "Good", 9)]
    {
        let answer = peer.call(commit(group, topic, queue)).await;
        assert_eq!(answer.response_code(), ResponseCode::SystemError, "{group} {topic} {queue}");
        assert_eq!(broker.broker.offsets().get(group, topic, QueueId(queue)), None);
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_table_of_topics_gets_new_ones_from_operators_only() {
    let root = tempfile::tempdir().unwrap();
    let topics = (0..8500).map(|number| {
        let topic = TopicConfig::new(name(&format!("T{number}-"), 1000), 1);
        (topic.topic_name.clone(), topic)
    });
    let table = TopicConfigTable { topic_config_table: topics.collect(), ..Default::default() };
    assert!(table.encode().len() > MAX_FRAME_LEN);
    leave(root.path(), "topics.json", &table);
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(peer.call(send("New")).await.response_code(), ResponseCode::TopicNotExist);
    assert!(broker.broker.topics().get("New").is_none());
    broker.broker.topics().put(TopicConfig::new("New", 1));
    assert_eq!(peer.call(send("New")).await.response_code(), ResponseCode::Success);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_heartbeat_writes_each_file_once() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let versions = || {
        let tables = &broker.broker;
        // Each change of a table increases its version and writes its file.
        [tables.groups().snapshot().version.counter, tables.topics().version().counter]
    };
    let before = versions();
    let group = |number| ConsumerData {
        group_name: format!("G-{number}").into(),
        ..ConsumerData::default()
    };
    let mut heartbeat = consumer("c", "G", &["Good"]);
    heartbeat.consumer_data_set.extend((0..3000).map(group));
    peer.heartbeat(&heartbeat).await;
    assert_eq!(versions(), before.map(|counter| counter + 1));
    assert_eq!(broker.broker.consumers().len(), 3001);
    assert!(broker.broker.groups().get("G-2999").is_some());
    assert!(broker.broker.topics().get("%RETRY%G-2999").is_some());
    // The second heartbeat changes nothing.
    peer.heartbeat(&heartbeat).await;
    assert_eq!(versions(), before.map(|counter| counter + 1));
    broker.broker.stop().await;
}
