//! Tests that a reset (222) moves every kind of member, or fails.

use std::path::Path;

use rmq_admin::groups::offset::reset_request;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{ConsumeType, HeartbeatData, MessageModel};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::headers::offsets::UpdateConsumerOffsetHeader;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;
use rmq_util::clock::TimestampMs;

use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::async_connection::AsyncPeer;

const QUEUE: QueueId = QueueId(0);
const END: QueueOffset = QueueOffset(2);

/// A broker on which the group `G` has consumed all messages of the topic `T`.
async fn consumed(root: &Path) -> TestBroker {
    let broker = TestBroker::start(root, "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0).unwrap();
    broker.store("T", 0, b"1", "");
    broker.store("T", 0, b"2", "");
    broker.broker.offsets().commit("G", "T", QUEUE, END);
    broker
}

fn member(client: &str, kind: ConsumeType, model: MessageModel) -> HeartbeatData {
    let mut data = consumer(client, "G", &["T"]);
    data.consumer_data_set[0].consume_type = kind;
    data.consumer_data_set[0].message_model = model;
    data
}

async fn reset_to_first(broker: &TestBroker) -> Frame {
    let request = reset_request(&"G".into(), &"T".into(), TimestampMs(0), true);
    TestClient::new(&broker.address).call(request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_consumer_is_moved_by_its_next_pull() {
    let root = tempfile::tempdir().unwrap();
    let broker = consumed(root.path()).await;
    let peer = TestClient::new(&broker.address);
    peer.heartbeat(&member("1", ConsumeType::Actively, MessageModel::Clustering)).await;
    assert_eq!(reset_to_first(&broker).await.response_code(), ResponseCode::Success);

    let commit = UpdateConsumerOffsetHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: QUEUE,
        commit_offset: END,
    };
    assert_eq!(
        peer.call(Request::with_header(RequestCode::UpdateConsumerOffset, &commit))
            .await
            .response_code(),
        ResponseCode::Success
    );
    assert_eq!(broker.broker.offsets().get("G", "T", QUEUE), Some(QueueOffset(0)));
    let pull = PullMessageHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: QUEUE,
        queue_offset: END,
        max_msg_nums: 32,
        sys_flag: 0,
        commit_offset: END,
        suspend_timeout_millis: 0,
        subscription: None,
        sub_version: 0,
        expression_type: None,
    };
    let answer = peer.call(Request::with_header(RequestCode::PullMessage, &pull)).await;
    assert_eq!(answer.response_code(), ResponseCode::PullOffsetMoved);
    assert_eq!(
        answer.header::<PullMessageResponseHeader>().unwrap().next_begin_offset,
        QueueOffset(0)
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_consumers_of_a_broadcast_cannot_be_moved() {
    let root = tempfile::tempdir().unwrap();
    let broker = consumed(root.path()).await;
    let peer = TestClient::new(&broker.address);
    peer.heartbeat(&member("1", ConsumeType::Actively, MessageModel::Broadcasting)).await;
    let answer = reset_to_first(&broker).await;
    assert_eq!(answer.response_code(), ResponseCode::SystemError);
    assert!(answer.remark.unwrap().contains("broadcasts to pull consumers"));
    assert_eq!(broker.broker.offsets().get("G", "T", QUEUE), Some(END));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_gets_the_offsets_in_the_form_of_its_language() {
    let root = tempfile::tempdir().unwrap();
    let broker = consumed(root.path()).await;
    let mut members = Vec::new();
    for language in [Language::Cpp, Language::Java] {
        let data = member(language.name(), ConsumeType::Passively, MessageModel::Clustering);
        let heartbeat = Request::of(RequestCode::HeartBeat).with_body(data.encode());
        let mut raw = AsyncPeer::connect(&broker.address).await;
        assert_eq!(
            raw.ask_as(&heartbeat, language, 63).await.response_code(),
            ResponseCode::Success
        );
        members.push(raw);
    }
    assert_eq!(reset_to_first(&broker).await.response_code(), ResponseCode::Success);
    for (raw, start) in members.iter_mut().zip([r#"{"offsetTable":["#, r#"{"offsetTable":{"#]) {
        let mut frame = raw.frame().await;
        while frame.request_code() != RequestCode::ResetConsumerClientOffset {
            frame = raw.frame().await;
        }
        assert!(frame.body().starts_with(start.as_bytes()), "{:?}", frame.body());
    }
    broker.broker.stop().await;
}
