//! Tests requests about the progress of consumer groups (requests 303, 308, 314 and 317) and about
//! the entries of a consume queue (request 321).

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::consume_queue::ConsumeQueueBody;
use rmq_protocol::bodies::groups::offsets::CorrectionOffsetBody;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::groups::time_span::ConsumeTimeSpanBody;
use rmq_protocol::bodies::stats::ConsumeStatsList;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::{
    CloneGroupOffsetHeader, GetBrokerConsumeStatsHeader, QueryConsumeTimeSpanHeader,
    QueryCorrectionOffsetHeader,
};
use rmq_protocol::headers::messages::query::QueryConsumeQueueHeader;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::tags_hash;

use crate::broker::support::{TestBroker, TestClient};

/// Starts a broker with three messages in queue 0 of `T`, and two groups with committed offsets 2
/// and 1.
async fn broker(root: &std::path::Path) -> (TestBroker, TestClient) {
    let broker = TestBroker::start(root, "").await;
    broker.broker.topics().put(TopicConfig::new("T", 2));
    for body in ["a", "b", "c"] {
        broker.store("T", 0, body.as_bytes(), "TAGS\u{1}TagA");
    }
    for (group, offset) in [("ahead", 2), ("behind", 1)] {
        broker.broker.groups().put(SubscriptionGroupConfig::new(group));
        broker.broker.offsets().commit(group, "T", QueueId(0), QueueOffset(offset));
    }
    let peer = TestClient::new(&broker.address);
    (broker, peer)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_can_go_where_another_is() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker(root.path()).await;
    let clone = |topic: &str| CloneGroupOffsetHeader {
        src_group: GroupName::from("ahead"),
        dest_group: GroupName::from("new"),
        topic: Some(TopicName::from(topic)).filter(|topic| !topic.is_empty()),
        offline: true,
    };
    let offsets = &broker.broker.offsets();
    let answer =
        peer.call(Request::with_header(RequestCode::CloneGroupOffset, &clone("gone"))).await;
    assert_eq!((answer.response_code(), offsets.topics_of("new")), (ResponseCode::Success, vec![]));
    let answer = peer.call(Request::with_header(RequestCode::CloneGroupOffset, &clone(""))).await;
    assert_eq!(answer.response_code(), ResponseCode::Success);
    assert_eq!(offsets.get("new", "T", QueueId(0)), Some(QueueOffset(2)));
    broker.broker.stop().await;
}

/// The answer is the smallest offset of the groups that are not left out, or `i64::MAX` when the
/// compared group is behind it.
#[tokio::test(flavor = "multi_thread")]
async fn corrections_leave_groups_out_without_forgetting_them() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker(root.path()).await;
    for (left_out, compared, expected) in [
        ("", "nobody", 1),
        ("behind", "nobody", 2),
        ("", "behind", 1),
        ("behind", "behind", i64::MAX),
    ] {
        let header = QueryCorrectionOffsetHeader {
            filter_groups: Some(left_out.to_owned()),
            compare_group: GroupName::from(compared),
            topic: TopicName::from("T"),
        };
        let answer =
            peer.call(Request::with_header(RequestCode::QueryCorrectionOffset, &header)).await;
        let body = CorrectionOffsetBody::decode(answer.body()).unwrap();
        let found = body.correction_offsets.get(&QueueId(0));
        assert_eq!(found, Some(&QueueOffset(expected)), "without {left_out}, for {compared}");
    }
    let offsets = &broker.broker.offsets();
    assert_eq!(offsets.get("behind", "T", QueueId(0)), Some(QueueOffset(1)));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_group_has_its_place_in_the_brokers_list() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker(root.path()).await;
    for (is_order, expected) in [(false, 3), (true, 0)] {
        let header = GetBrokerConsumeStatsHeader { is_order };
        let answer =
            peer.call(Request::with_header(RequestCode::GetBrokerConsumeStats, &header)).await;
        let list = ConsumeStatsList::decode(answer.body()).unwrap();
        assert_eq!((list.total_diff, list.broker_addr), (expected, broker.address.clone()));
        let named = |group: &str| {
            list.consume_stats_list.iter().any(|map| map.contains_key(&GroupName::from(group)))
        };
        assert!(named("ahead") && named("behind"));
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_spans_the_times_of_its_messages() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker(root.path()).await;
    let header = QueryConsumeTimeSpanHeader { topic: "T".into(), group: "ahead".into() };
    let answer = peer.call(Request::with_header(RequestCode::QueryConsumeTimeSpan, &header)).await;
    let spans = ConsumeTimeSpanBody::decode(answer.body()).unwrap().consume_time_span_set;
    let times: Vec<_> =
        broker.stored("T", 0).iter().map(|message| message.store_timestamp).collect();
    assert_eq!(spans[0].min_time_stamp, times[0]);
    assert_eq!(spans[0].consume_time_stamp, times[1]);
    assert_eq!(spans[0].max_time_stamp, times[2]);
    assert_eq!((spans[1].min_time_stamp.0, spans[1].max_time_stamp.0), (-1, -1));
    let header = QueryConsumeTimeSpanHeader { topic: "none".into(), group: "ahead".into() };
    let answer = peer.call(Request::with_header(RequestCode::QueryConsumeTimeSpan, &header)).await;
    assert_eq!(
        (answer.response_code(), answer.remark.as_deref()),
        (ResponseCode::TopicNotExist, Some("topic[none] not exist"))
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn units_of_a_queue_are_listed() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker(root.path()).await;
    let ask = |index: i64, count: i32, group: Option<&str>| {
        let header = QueryConsumeQueueHeader {
            topic: "T".into(),
            queue_id: QueueId(0),
            index: QueueOffset(index),
            count,
            consumer_group: group.map(GroupName::from),
        };
        peer.call(Request::with_header(RequestCode::QueryConsumeQueue, &header))
    };
    let stored = broker.stored("T", 0);
    let body = ConsumeQueueBody::decode(ask(1, 10, Some("ahead")).await.body()).unwrap();
    assert_eq!((body.min_queue_index.0, body.max_queue_index.0), (0, 3));
    assert_eq!(body.filter_data.as_deref(), Some("ahead@T is not online!"));
    let units = body.queue_data.unwrap();
    assert_eq!(units.len(), 2);
    for (unit, message) in units.iter().zip(&stored[1..]) {
        assert_eq!(unit.physical_offset, message.physical_offset);
        assert_eq!(unit.physical_size as usize, message.store_size);
        assert_eq!(unit.tags_code, tags_hash(Some("TagA")));
    }
    let none = ask(3, 10, None).await;
    assert_eq!(
        (none.response_code(), none.remark.as_deref()),
        (ResponseCode::Success, Some("Index 3 of 0@T is not exist!"))
    );
    assert!(none.body().is_empty());
    broker.broker.stop().await;
}
