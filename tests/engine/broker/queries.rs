//! Tests how the broker answers queries about messages, queues and consumers. Also tests the
//! initial offset of a new consumer group, and requests that the broker rejects.

use std::collections::BTreeSet;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::GroupList;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::groups::DeleteSubscriptionGroupHeader;
use rmq_protocol::headers::messages::query::{
    QueryMessageHeader, QueryMessageResponseHeader, ViewMessageHeader,
};
use rmq_protocol::headers::offsets::{
    OffsetResponseHeader, QueryConsumerOffsetHeader, SearchOffsetHeader, TopicQueueHeader,
    UpdateConsumerOffsetHeader,
};
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;
use rmq_util::clock::TimestampMs;

use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::async_connection::AsyncPeer;

fn offset(reply: &Frame) -> i64 {
    assert_eq!((reply.response_code(), reply.remark.clone()), (ResponseCode::Success, None));
    reply.header::<OffsetResponseHeader>().unwrap().offset.unwrap().0
}

fn queue_request(code: RequestCode, topic: &str) -> Request {
    Request::with_header(code, &TopicQueueHeader { topic: topic.into(), queue_id: QueueId(0) })
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_found_by_key_and_place() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let stored: Vec<_> = (0..100)
        .map(|n| broker.store("T", 0, format!("{n}").as_bytes(), "KEYS\u{1}one two\u{2}TAGS\u{1}A"))
        .collect();
    broker.store("T", 0, b"other", "KEYS\u{1}three");
    let peer = TestClient::new(&broker.address);
    let ask = async |key: &str, max_num, unique_key| {
        let header = QueryMessageHeader {
            topic: "T".into(),
            key: key.to_owned(),
            max_num,
            begin_timestamp: TimestampMs(0),
            end_timestamp: TimestampMs(i64::MAX),
            unique_key,
        };
        let reply = peer.call(Request::with_header(RequestCode::QueryMessage, &header)).await;
        let mut rest = reply.body();
        let mut found = Vec::new();
        while !rest.is_empty() {
            let record = Record::decode(rest).unwrap();
            let length = i32::from_be_bytes(*rest.first_chunk().unwrap()) as usize;
            found.push(String::from_utf8(record.body.to_vec()).unwrap());
            rest = &rest[length..];
        }
        (reply, found)
    };
    let (reply, found) = ask("three", 32, None).await;
    assert_eq!((reply.response_code(), found), (ResponseCode::Success, vec!["other".to_owned()]));
    let fields: QueryMessageResponseHeader = reply.header().unwrap();
    assert!(fields.index_last_update_physical_offset > stored[99].physical_offset);
    // Returns the requested number, but at most `maxMsgsNumBatch`. For a unique key, the limit is
    // always 32.
    assert_eq!(ask("two", 5, None).await.1.len(), 5);
    assert_eq!(ask("two", 1000, None).await.1.len(), 64);
    assert_eq!(ask("two", 1000, Some(true)).await.1.len(), 32);
    assert_eq!(ask("two", -1, None).await.0.response_code(), ResponseCode::QueryNotFound);
    // These keys have the same hash.
    for (body, key, count) in [("older", "Aa", 1), ("newer", "Aa", 1), ("other", "BB", 70)] {
        for _ in 0..count {
            broker.store("T", 0, body.as_bytes(), &format!("KEYS\u{1}{key}"));
        }
    }
    assert_eq!(ask("Aa", 32, None).await.1, ["older", "newer"]);
    assert_eq!(ask("Aa", 1, None).await.1, ["newer"]);

    let view =
        |offset| Request::with_header(RequestCode::ViewMessageById, &ViewMessageHeader { offset });
    let reply = peer.call(view(stored[7].physical_offset)).await;
    assert_eq!(Record::decode(reply.body()).unwrap().body, b"7");
    // Between two records, and outside the log.
    for wrong in [stored[7].physical_offset.plus(1), PhysicalOffset(-1), PhysicalOffset(i64::MAX)] {
        let reply = peer.call(view(wrong)).await;
        let remark = format!("can not find message by the offset, {wrong}");
        assert_eq!(
            (reply.response_code(), reply.remark),
            (ResponseCode::SystemError, Some(remark))
        );
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ends_and_times_of_a_queue() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let ends = async |topic: &str| {
        let max = offset(&peer.call(queue_request(RequestCode::GetMaxOffset, topic)).await);
        let min = offset(&peer.call(queue_request(RequestCode::GetMinOffset, topic)).await);
        let time = peer.call(queue_request(RequestCode::GetEarliestMsgStoreTime, topic)).await;
        let time = time.fields().get("timestamp").unwrap().unwrap().parse::<i64>().unwrap();
        (min, max, time)
    };
    assert_eq!(ends("T").await, (0, 0, -1));
    let first = broker.store("T", 0, b"1", "").store_timestamp;
    let last = broker.store("T", 0, b"2", "").store_timestamp;
    assert_eq!(ends("T").await, (0, 2, first.0));
    let search = async |timestamp| {
        let header = SearchOffsetHeader { topic: "T".into(), queue_id: QueueId(0), timestamp };
        offset(
            &peer.call(Request::with_header(RequestCode::SearchOffsetByTimestamp, &header)).await,
        )
    };
    assert_eq!(search(TimestampMs(first.0 - 1)).await, 0);
    // After the last message, the search returns that message, not the end of the queue.
    assert_eq!(search(TimestampMs(last.0 + 1000)).await, 1);
    // Clients 5.0 and 5.1 send the same request, and must get no message from before the time.
    let timestamp = TimestampMs(last.0 + 1000);
    let header = SearchOffsetHeader { topic: "T".into(), queue_id: QueueId(0), timestamp };
    let request = Request::with_header(RequestCode::SearchOffsetByTimestamp, &header);
    let mut raw = AsyncPeer::connect(&broker.address).await;
    assert_eq!(offset(&raw.ask_as(&request, Language::Java, 435).await), 2);
    broker.broker.stop().await;
}

/// Initial offsets of a group (`broker.md` 5.7).
#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_starts_at_the_beginning_of_a_young_queue_only() {
    let root = tempfile::tempdir().unwrap();
    // No message counts as being in memory.
    let broker = TestBroker::start(root.path(), "accessMessageInMemoryMaxRatio=0\n").await;
    let peer = TestClient::new(&broker.address);
    let topic = "T".into();
    let consumer_group = "g".into();
    let queue_id = QueueId(0);
    let header = QueryConsumerOffsetHeader { consumer_group, topic, queue_id };
    let query = || peer.call(Request::with_header(RequestCode::QueryConsumerOffset, &header));
    assert_eq!(offset(&query().await), 0);
    broker.store("T", 0, b"old", "");
    let refused = query().await;
    let remark = "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first";
    assert_eq!(
        (refused.response_code(), refused.remark.as_deref()),
        (ResponseCode::QueryNotFound, Some(remark))
    );
    let commit = UpdateConsumerOffsetHeader {
        consumer_group: "g".into(),
        topic: "T".into(),
        queue_id,
        commit_offset: QueueOffset(1),
    };
    assert_eq!(
        peer.call(Request::with_header(RequestCode::UpdateConsumerOffset, &commit))
            .await
            .response_code(),
        ResponseCode::Success
    );
    assert_eq!(offset(&query().await), 1);
    // The offset is still there after a restart.
    broker.broker.stop().await;
    let broker = TestBroker::start(root.path(), "").await;
    assert_eq!(broker.broker.offsets().get("g", "T", queue_id), Some(QueueOffset(1)));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_consumes_a_topic() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    peer.heartbeat(&consumer("1", "online", &["T"])).await;
    broker.broker.offsets().commit("offline", "T", QueueId(0), QueueOffset(1));
    broker.broker.offsets().commit("elsewhere", "U", QueueId(0), QueueOffset(1));
    let header = TopicHeader { topic: "T".into() };
    let ask = || peer.call(Request::with_header(RequestCode::QueryTopicConsumeByWho, &header));
    let groups = GroupList::decode(ask().await.body()).unwrap().group_list;
    let groups: BTreeSet<&str> = groups.iter().map(|group| group.as_str()).collect();
    assert_eq!(groups, ["offline", "online"].into());
    let header =
        DeleteSubscriptionGroupHeader { group_name: "offline".into(), remove_offset: true };
    let delete = Request::with_header(RequestCode::DeleteSubscriptionGroup, &header);
    assert_eq!(peer.call(delete).await.response_code(), ResponseCode::Success);
    assert_eq!(GroupList::decode(ask().await.body()).unwrap().group_list, ["online".into()]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_of_a_deleted_topic_is_empty_and_keeps_its_end() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    broker.broker.topics().create_if_absent("T", 1, 6, 0).unwrap();
    broker.store("T", 0, b"1", "");
    let delete =
        Request::with_header(RequestCode::DeleteTopicInBroker, &TopicHeader { topic: "T".into() });
    assert_eq!(peer.call(delete).await.response_code(), ResponseCode::Success);
    assert!(broker.broker.topics().get("T").is_none());
    for code in [RequestCode::GetMinOffset, RequestCode::GetMaxOffset] {
        assert_eq!(offset(&peer.call(queue_request(code, "T")).await), 1);
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_changes_nothing_by_hand() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "brokerRole=SLAVE\nbrokerId=1\n").await;
    let peer = TestClient::new(&broker.address);
    let topic = UpdateTopicHeader {
        topic: "T".into(),
        perm: 6,
        topic_filter_type: Some("SINGLE_TAG".to_owned()),
        ..UpdateTopicHeader::default()
    };
    let group = DeleteSubscriptionGroupHeader { group_name: "g".into(), remove_offset: true };
    for request in [
        Request::with_header(RequestCode::UpdateAndCreateTopic, &topic),
        Request::with_header(RequestCode::DeleteTopicInBroker, &TopicHeader { topic: "T".into() }),
        Request::with_header(RequestCode::DeleteSubscriptionGroup, &group),
        Request::of(RequestCode::UpdateAndCreateSubscriptionGroup),
    ] {
        let reply = peer.call(request).await;
        let remark = reply.remark.clone().unwrap();
        assert!(
            reply.response_code() == ResponseCode::SystemError
                && remark.starts_with("Can't modify topic or subscription group")
        );
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_requests_are_answered() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    for body in ["", "{", "[]", "\"x\"", "{\"consumerDataSet\":7}", "\u{0}"] {
        for code in [RequestCode::HeartBeat, RequestCode::CheckClientConfig] {
            let reply = peer.call(Request::of(code).with_body(body)).await;
            assert!(
                reply.response_code() == ResponseCode::Success || reply.remark.is_some(),
                "{code:?} {body}"
            );
        }
    }
    // Every known request is answered without header fields, with any code.
    for &code in RequestCode::ALL {
        peer.call(Request::of(code)).await;
    }
    let mut wrong = Request::of(RequestCode::QueryConsumerOffset);
    wrong.fields.set("queueId", "many");
    let reply = peer.call(wrong).await;
    assert_eq!(reply.response_code(), ResponseCode::SystemError);
    assert!(reply.remark.unwrap().contains("queueId"));
    assert_eq!(broker.broker.topics().snapshot().entries.len(), 8);
    broker.broker.stop().await;
}
