//! Sends invalid input to a complete broker. Invalid bytes close at most the connection on which
//! they arrive, and the broker answers every valid frame.

use std::time::Duration;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::{HeartbeatData, SubscriptionData};
use rmq_protocol::frame::{Request, Response};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::async_connection::AsyncPeer;
use crate::support::runs::sized;
use crate::support::waiting::in_task::until;

/// Header fields that contain names or text.
const TEXTS: &[&str] = &[
    "topic",
    "b",
    "consumerGroup",
    "group",
    "groupName",
    "producerGroup",
    "a",
    "clientID",
    "key",
    "defaultTopic",
    "c",
    "properties",
    "i",
    "subscription",
    "expressionType",
    "topicFilterType",
    "perm",
    "order",
    "namespace",
    "originTopic",
    "originMsgId",
    "msgId",
    "brokerName",
    "filename",
];
/// Header fields that contain numbers, except numbers of queues: an administrator may create as
/// many as the limit allows.
const NUMBERS: &[&str] = &[
    "queueId",
    "e",
    "queueOffset",
    "offset",
    "commitOffset",
    "commitLogOffset",
    "maxMsgNums",
    "maxNum",
    "sysFlag",
    "f",
    "subVersion",
    "suspendTimeoutMillis",
    "timestamp",
    "beginTimestamp",
    "endTimestamp",
    "bornTimestamp",
    "g",
    "flag",
    "h",
    "defaultTopicQueueNums",
    "d",
    "reconsumeTimes",
    "j",
    "delayLevel",
    "maxReconsumeTimes",
    "l",
    "tranStateTableOffset",
    "topicSysFlag",
    "index",
    "count",
    "fromTransactionCheck",
    "unitMode",
    "k",
    "batch",
    "m",
];

/// Asserts that the broker still serves an existing connection and accepts a new one.
async fn works(broker: &TestBroker, neighbour: &mut AsyncPeer) {
    let mut fresh = AsyncPeer::connect(&broker.address).await;
    for raw in [neighbour, &mut fresh] {
        let header = SendMessageHeader {
            topic: "Good".into(),
            default_topic: "TBW102".into(),
            default_topic_queue_nums: 1,
            ..SendMessageHeader::default()
        };
        let send =
            Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(&b"x"[..]);
        let sent = raw.ask(&send, 1).await;
        assert_eq!(sent.response_code(), ResponseCode::Success);
        broker.dispatched();
        let header = PullMessageHeader {
            queue_offset: sent.header::<SendMessageResponseHeader>().unwrap().queue_offset,
            consumer_group: "G".into(),
            topic: "Good".into(),
            max_msg_nums: 1,
            sys_flag: 4,
            ..PullMessageHeader::default()
        };
        assert_eq!(
            raw.ask(&Request::with_header(RequestCode::PullMessage, &header), 2)
                .await
                .response_code(),
            ResponseCode::Success
        );
    }
}

/// Builds a frame from its length, header mark and remaining bytes.
fn frame(length: i32, mark: u32, rest: &[u8]) -> Vec<u8> {
    [&length.to_be_bytes()[..], &mark.to_be_bytes(), rest].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_frame_ends_its_own_connection() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut neighbour = AsyncPeer::connect(&broker.address).await;
    works(&broker, &mut neighbour).await;
    for bytes in [
        frame(-1, 2, b"{}"),
        frame(i32::MIN, 0, b""),
        frame(i32::MAX, 2, b"{}"),
        frame(16 * 1024 * 1024 + 1, 2, b"{}"),
        frame(0, 0, b""),
        // The header is longer than its frame, is no JSON, or has an unknown encoding.
        frame(6, 0x00ff_ffff, b"{}"),
        frame(13, 9, b"GET / HTT"),
        frame(6, 9 << 24 | 2, b"{}"),
        frame(6, 2, b"\xff\xfe"),
        frame(14, 1 << 24 | 10, &[0xff; 10]),
        // Nested too deeply for any header.
        frame(100_004, 100_000, &[b'['; 100_000]),
    ] {
        let mut bad = AsyncPeer::connect(&broker.address).await;
        bad.write(&bytes).await;
        assert!(bad.next().await.is_none(), "{:?} is answered", &bytes[..8]);
        works(&broker, &mut neighbour).await;
    }
    // The frame remains incomplete.
    let mut bad = AsyncPeer::connect(&broker.address).await;
    bad.write(&frame(1_000_000, 2, b"{}")).await;
    works(&broker, &mut neighbour).await;
    broker.broker.stop().await;
}

/// Request codes to try, including unknown ones.
fn codes() -> impl Iterator<Item = i32> {
    (-1..60).chain(99..110).chain(199..230).chain(299..335).chain([i32::MIN, i32::MAX, 9999])
}

async fn answered(raw: &mut AsyncPeer, code: i32, fields: &FieldList, body: &[u8]) {
    let request = Request::of(RequestCode::from(code)).with_body(body.to_vec());
    let request = Request { fields: fields.clone(), ..request };
    raw.send(&request, code).await;
    // Requests from the broker may arrive before the response: this client may have become a
    // consumer.
    loop {
        let frame = raw.frame().await;
        if frame.is_response() {
            assert_eq!(frame.opaque, code, "{fields:?}");
            return;
        }
        if !frame.is_oneway() {
            let mut refusal = Vec::new();
            Response::not_supported(frame.code).encode(&frame, &mut refusal);
            raw.write(&refusal).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_answered_whatever_its_body() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut neighbour = AsyncPeer::connect(&broker.address).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let mut fields = FieldList::default();
    TEXTS.iter().for_each(|name| fields.set(*name, "T"));
    NUMBERS.iter().for_each(|name| fields.set(*name, "0"));
    let deep = vec![b'['; sized(500, 50_000)];
    for body in [
        &b""[..],
        b"{",
        b"null",
        b"[]",
        b"\xff\xfe\x00garbage",
        br#"{"clientID":7,"consumerDataSet":{"a":[]},"producerDataSet":null}"#,
        br#"{"clientID":"c","consumerDataSet":[{"groupName":null,"subscriptionDataSet":[{}]}]}"#,
        br#"{"topic":{},"topicConfigTable":[1],"retryQueueNums":1e400,"groupName":-1}"#,
        &deep,
    ] {
        for code in codes() {
            answered(&mut raw, code, &FieldList::default(), body).await;
            answered(&mut raw, code, &fields, body).await;
        }
    }
    works(&broker, &mut neighbour).await;
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_answered_whatever_its_fields() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut neighbour = AsyncPeer::connect(&broker.address).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    works(&broker, &mut neighbour).await;
    let long = "x".repeat(sized(1100, 40_000));
    for (text, number) in [
        ("Good", "9223372036854775807"),
        ("Good", "-9223372036854775808"),
        // As pull flags, these numbers lack the bit that asks the broker to hold the pull.
        ("Good", "2147483645"),
        ("Good", "-2147483647"),
        ("Good", "-1"),
        ("Good", "99999999999999999999"),
        ("", ""),
        ("\u{0}\u{1}\u{2}\u{fffd}\"\\", "1.5"),
        ("../../../etc/passwd", "0x10"),
        ("%RETRY%", "true"),
        (&long, "NaN"),
    ] {
        let mut fields = FieldList::default();
        TEXTS.iter().for_each(|name| fields.set(*name, text));
        NUMBERS.iter().for_each(|name| fields.set(*name, number));
        // -1 as pull flags would ask the broker to hold the pull.
        if number == "-1" {
            fields.set("sysFlag", "4");
        }
        for code in codes() {
            answered(&mut raw, code, &fields, b"body").await;
        }
    }
    works(&broker, &mut neighbour).await;
    broker.broker.stop().await;
}

/// Builds a heartbeat of a consumer with 10,000 topics and an expression for each.
fn crowded(version: i64) -> HeartbeatData {
    let mut data = consumer("crowd", "Crowd", &[]);
    let subscription = |n| SubscriptionData {
        topic: TopicName::from(format!("Crowd-{n}")),
        sub_string: format!("a > {version}"),
        sub_version: version,
        expression_type: "SQL92".to_owned(),
        ..SubscriptionData::default()
    };
    data.consumer_data_set[0].subscription_data_set = (0..10_000).map(subscription).collect();
    data
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_subscriptions_are_as_good_as_one() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut neighbour = AsyncPeer::connect(&broker.address).await;
    let peer = TestClient::new(&broker.address);
    for version in 1..=sized(2, 3) {
        peer.heartbeat(&crowded(version)).await;
        works(&broker, &mut neighbour).await;
        let mut fields = FieldList::default();
        fields.set("consumerGroup", "Crowd");
        let code = RequestCode::GetConsumerConnectionList;
        let online = peer.call(Request { fields, ..Request::of(code) }).await;
        let online = ConsumerConnection::decode(online.body()).unwrap();
        assert_eq!(online.subscription_table.len(), 10_000);
        let expression = format!("a > {version}");
        assert!(online.subscription_table.values().all(|s| s.sub_string == expression));
        let filter = broker.broker.filters().get("Crowd", "Crowd-9999").unwrap();
        assert_eq!(filter.data.expression, expression);
    }
    // Filters of topics to which the group no longer subscribes are dead.
    peer.heartbeat(&consumer("crowd", "Crowd", &["Good"])).await;
    assert!(broker.broker.filters().get("Crowd", "Crowd-0").unwrap().is_dead());
    peer.disconnect().await;
    until("the group goes", || broker.broker.consumers().is_empty()).await;
    broker.broker.stop().await;
}

/// A client that joins ever new groups with long expressions is refused before they fill the memory,
/// and nothing is left of them when it has gone.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: the limit is reached only with hundreds of MiB"]
async fn the_subscriptions_of_online_groups_are_bounded() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let join = async |peer: &TestClient, group: usize| {
        let mut data = consumer("long", &format!("G-{group}"), &["T"]);
        let subscription = &mut data.consumer_data_set[0].subscription_data_set[0];
        subscription.sub_string = "x".repeat(15 << 20);
        subscription.expression_type = "SQL92".to_owned();
        peer.call(Request::of(RequestCode::HeartBeat).with_body(data.encode())).await
    };
    let peer = TestClient::new(&broker.address);
    let mut answers = Vec::new();
    for group in 0..20 {
        answers.push(join(&peer, group).await.response_code());
        // On a busy machine, the first groups would expire meanwhile. They keep their subscriptions.
        for group in (0..=group).filter(|group| answers[*group] == ResponseCode::Success) {
            peer.heartbeat(&consumer("long", &format!("G-{group}"), &["T"])).await;
        }
    }
    assert_eq!(
        (answers[0], answers[19]),
        (ResponseCode::Success, ResponseCode::SystemBusy),
        "{answers:?}"
    );
    assert!(broker.broker.consumers().len() < 20);
    // Short subscriptions of others still fit.
    let other = TestClient::new(&broker.address);
    other.heartbeat(&consumer("short", "Short", &["T"])).await;
    peer.disconnect().await;
    until("the groups go", || broker.broker.consumers().len() == 1).await;
    assert_eq!(join(&other, 20).await.response_code(), ResponseCode::Success);
    broker.broker.stop().await;
}

/// Builds subscriptions with an expression to `topics` topics, numbered from `first` on.
fn naming(first: usize, topics: usize) -> Vec<SubscriptionData> {
    let subscription = |n| SubscriptionData {
        topic: TopicName::from(format!("Crowd-{n}")),
        sub_string: "a > 1".to_owned(),
        sub_version: 1,
        expression_type: "SQL92".to_owned(),
        ..SubscriptionData::default()
    };
    (first..first + topics).map(subscription).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn expressions_that_nobody_names_any_more_are_bounded() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let filters = &broker.broker.filters();
    let kept = |group: &str, from: usize, to: usize| {
        (from..to).filter(|n| filters.get(group, &format!("Crowd-{n}")).is_some()).count()
    };
    // The broker deletes old filters too, by the current time.
    let start = TimestampMs::now().0;
    // A group that subscribes to other topics each time keeps its current filters, and the newest
    // 10,000 of the older ones.
    let crowd = GroupName::from("Crowd");
    for round in 0..4 {
        let now = TimestampMs(start + round as i64);
        filters.register(&crowd, &naming(round * 6000, 6000), now);
    }
    assert_eq!(kept("Crowd", 18_000, 24_000), 6000);
    assert_eq!(kept("Crowd", 12_000, 18_000), 6000);
    assert_eq!(kept("Crowd", 0, 12_000), 4000);
    // Many groups that subscribe only once: 50,000 of their filters are kept in all.
    for group in 0..12 {
        let now = TimestampMs(start + 1000 + group);
        let group = GroupName::from(format!("G-{group}"));
        filters.register(&group, &naming(0, 5000), now);
        filters.unregister(&group, now);
    }
    filters.save(Duration::from_secs(86_400), TimestampMs(start + 2000));
    assert_eq!(kept("Crowd", 18_000, 24_000), 6000, "those of a living group stay");
    assert_eq!(kept("Crowd", 0, 18_000) + kept("G-0", 0, 5000) + kept("G-1", 0, 5000), 0);
    let rest: usize = (2..12).map(|group| kept(&format!("G-{group}"), 0, 5000)).sum();
    assert_eq!(rest, 50_000);
    broker.broker.stop().await;
}
