//! Tests groups whose members share queues and acknowledge each message (request codes 200050 to 200055
//! and 200151), and how clients learn that they should (400 to 402).

use std::sync::Arc;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::{
    AssignmentResponse, QueryAssignmentBody, ReceiveMode, ReceiveModeBody, ReceiveModes,
};
use rmq_protocol::bodies::groups::batch_ack::{BatchAck, BatchAckBody};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::groups::GroupHeader;
use rmq_protocol::headers::messages::pop::{
    AckMessageHeader, ChangeInvisibleTimeHeader, ChangeInvisibleTimeResponseHeader,
    NotificationHeader, NotificationResponseHeader, PeekMessageHeader, PollingInfoHeader,
    PollingInfoResponseHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::message::receipt_handle::ReceiptHandle;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::store::waiting::append;
use crate::support::async_connection::AsyncPeer;
use crate::support::gated_disk::Gate;
use crate::support::runs::sized;
use crate::support::stores::Message;
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

/// Milliseconds for which messages are invisible in most tests: longer than a test.
const FOREVER: i64 = 3_600_000;

fn pop(max: i32, invisible_time: i64) -> PopMessageHeader<'static> {
    PopMessageHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: QueueId(-1),
        max_msg_nums: max,
        invisible_time,
        poll_time: 10_000,
        ..PopMessageHeader::default()
    }
}

/// Receives messages with their handles. The order of the queues is random.
async fn receive(
    peer: &TestClient,
    header: PopMessageHeader<'_>,
) -> Vec<(ReceivedMessage, String)> {
    let answer = peer.call(Request::with_header(RequestCode::PopMessage, &header)).await;
    assert!(
        [ResponseCode::Success, ResponseCode::POLLING_TIMEOUT].contains(&answer.response_code()),
        "{:?}",
        answer.remark
    );
    let reply: PopMessageResponseHeader = answer.header().unwrap();
    let (messages, error) = decode_records(answer.body_bytes());
    assert!(error.is_none());
    let with_handle = messages.into_iter().map(|message| {
        let handle = reply.handle_of(&message, "broker-a");
        // Clients build handles without the last part.
        let handle = ReceiptHandle { physical_offset: None, ..handle };
        (message, handle.to_string())
    });
    with_handle.collect()
}

async fn acknowledge(
    peer: &TestClient,
    (message, handle): &(ReceivedMessage, String),
) -> ResponseCode {
    let header = AckMessageHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: message.queue_id,
        extra_info: handle.clone(),
        offset: message.queue_offset,
    };
    peer.call(Request::with_header(RequestCode::AckMessage, &header)).await.response_code()
}

/// Number of requests of the group that wait for a message.
async fn waiting_members(peer: &TestClient) -> i32 {
    let header =
        PollingInfoHeader { consumer_group: "G".into(), topic: "T".into(), queue_id: QueueId(-1) };
    let answer = peer.call(Request::with_header(RequestCode::PollingInfo, &header)).await;
    answer.header::<PollingInfoResponseHeader>().unwrap().polling_num
}

fn bodies(received: &[(ReceivedMessage, String)]) -> Vec<String> {
    let text = |body: &[u8]| String::from_utf8(body.to_vec()).unwrap();
    let mut bodies: Vec<_> = received.iter().map(|(message, _)| text(&message.body)).collect();
    bodies.sort();
    bodies
}

/// A broker with the messages `0`, `1`, ... in one queue of `T`.
async fn broker_with(root: &std::path::Path, messages: i32) -> TestBroker {
    gated_broker_with(root, messages).await.0
}

async fn gated_broker_with(root: &std::path::Path, messages: i32) -> (TestBroker, Arc<Gate>) {
    let (broker, gate) = TestBroker::start_gated(root, "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let messages = Vec::from_iter((0..messages).map(|n| Message::new("T", 0, n.to_string())));
    for some in messages.chunks(100) {
        append(broker.broker.store(), &broker.broker.config().store_config(), some);
    }
    broker.dispatched();
    (broker, gate)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_share_a_queue_and_only_open_messages_come_again() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = gated_broker_with(root.path(), 5).await;
    let a = TestClient::new(&broker.address);
    let b = TestClient::new(&broker.address);
    let first = receive(&a, pop(3, FOREVER)).await;
    assert_eq!(bodies(&first), ["0", "1", "2"]);
    assert_eq!(bodies(&receive(&b, pop(32, 2 * FOREVER)).await), ["3", "4"]);
    assert_eq!(acknowledge(&a, &first[1]).await, ResponseCode::Success);
    clock.skip(FOREVER);
    let again = receive(&b, pop(32, FOREVER)).await;
    assert_eq!(bodies(&again), ["0", "2"]);
    assert!(again.iter().all(|(message, _)| message.reconsume_times == 1));
    // The handles of the first delivery are worthless now.
    assert_eq!(acknowledge(&a, &first[0]).await, ResponseCode::MessageIllegal);
    assert_eq!(acknowledge(&b, &again[0]).await, ResponseCode::Success);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_member_is_woken_by_a_message() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    let peer = TestClient::new(&broker.address);
    let header = pop(32, FOREVER);
    let waiting = receive(&peer, header);
    let sending = async {
        until("the member waits", || broker.broker.groups().get("G").is_some()).await;
        broker.store("T", 0, b"news", "");
    };
    let (received, ()) = tokio::join!(waiting, sending);
    assert_eq!(bodies(&received), ["news"]);
    let header = PopMessageHeader { poll_time: 50, ..pop(32, FOREVER) };
    assert_eq!(bodies(&receive(&peer, header).await), [""; 0]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_progress_survives_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 4).await;
    let peer = TestClient::new(&broker.address);
    let received = receive(&peer, pop(3, FOREVER)).await;
    assert_eq!(acknowledge(&peer, &received[1]).await, ResponseCode::Success);
    peer.disconnect().await;
    broker.broker.stop().await;
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(bodies(&receive(&peer, pop(32, 3 * FOREVER)).await), ["3"]);
    clock.skip(2 * FOREVER);
    assert_eq!(bodies(&receive(&peer, pop(32, FOREVER)).await), ["0", "2"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_deliveries_make_a_dead_letter() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 1).await;
    let group = SubscriptionGroupConfig { retry_max_times: 1, ..SubscriptionGroupConfig::new("G") };
    let peer = TestClient::new(&broker.address);
    let request = Request::of(RequestCode::UpdateAndCreateSubscriptionGroup);
    assert_eq!(
        peer.call(request.with_body(group.encode())).await.response_code(),
        ResponseCode::Success
    );
    for attempt in 0..2 {
        let [(message, _)] = receive(&peer, pop(1, 1)).await.try_into().unwrap();
        assert_eq!(message.reconsume_times, attempt);
    }
    let header = PopMessageHeader { poll_time: 100, ..pop(1, 1) };
    assert_eq!(bodies(&receive(&peer, header).await), [""; 0]);
    let end = || broker.broker.store().max_offset("%DLQ%G", QueueId(0)) == QueueOffset(1);
    until("the message is a dead letter", end).await;
    let letter = &broker.stored("%DLQ%G", 0)[0];
    assert_eq!((&letter.body[..], letter.reconsume_times), (&b"0"[..], 2));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_a_message_group_are_delivered_in_order() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    for (body, group) in [("a1", "a"), ("a2", "a"), ("b1", "b"), ("a3", "a"), ("b2", "b")] {
        broker.store("T", 0, body.as_bytes(), &format!("__SHARDINGKEY\u{1}{group}"));
    }
    let in_order = |max| PopMessageHeader { order: Some(true), poll_time: 50, ..pop(max, FOREVER) };
    let peer = TestClient::new(&broker.address);
    let first = receive(&peer, in_order(1)).await;
    assert_eq!(bodies(&first), ["a1"]);
    let second = receive(&peer, in_order(32)).await;
    assert_eq!(bodies(&second), ["b1", "b2"]);
    assert_eq!(bodies(&receive(&peer, in_order(32)).await), [""; 0]);
    assert_eq!(acknowledge(&peer, &first[0]).await, ResponseCode::Success);
    assert_eq!(bodies(&receive(&peer, in_order(32)).await), ["a2", "a3"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_invisible_time_can_be_changed_and_wrong_handles_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 1).await;
    let peer = TestClient::new(&broker.address);
    let received = receive(&peer, pop(1, FOREVER)).await;
    let (message, handle) = &received[0];
    let change = |extra_info: &str, offset| {
        let header = ChangeInvisibleTimeHeader {
            suspend: None,
            consumer_group: "G".into(),
            topic: "T".into(),
            queue_id: message.queue_id,
            extra_info: extra_info.to_owned(),
            offset,
            invisible_time: 0,
        };
        Request::with_header(RequestCode::ChangeInvisibleTime, &header)
    };
    for (handle, offset) in [("", 0), ("1 2 3", 0), (&**handle, 1), (&**handle, i64::MAX)] {
        assert_eq!(
            peer.call(change(handle, QueueOffset(offset))).await.response_code(),
            ResponseCode::MessageIllegal,
            "{handle}"
        );
    }
    let answer = peer.call(change(handle, QueueOffset(0))).await;
    let reply: ChangeInvisibleTimeResponseHeader = answer.header().unwrap();
    assert_eq!((answer.response_code(), reply.invisible_time), (ResponseCode::Success, 0));
    assert_eq!(bodies(&receive(&peer, pop(1, FOREVER)).await), ["0"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_delivery_is_no_attempt() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 1).await;
    let peer = TestClient::new(&broker.address);
    let mut attempts = Vec::new();
    for suspend in [true, false, true, true] {
        let (message, handle) = receive(&peer, pop(1, FOREVER)).await.remove(0);
        attempts.push(message.reconsume_times);
        let header = ChangeInvisibleTimeHeader {
            consumer_group: "G".into(),
            topic: "T".into(),
            queue_id: message.queue_id,
            extra_info: handle,
            offset: message.queue_offset,
            invisible_time: 0,
            suspend: Some(suspend),
        };
        peer.call(Request::with_header(RequestCode::ChangeInvisibleTime, &header)).await;
    }
    assert_eq!(attempts, [0, 0, 1, 1]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_member_receives_a_message_whose_invisible_time_was_shortened() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 1).await;
    let peer = TestClient::new(&broker.address);
    let other = TestClient::new(&broker.address);
    let received = receive(&peer, pop(1, FOREVER)).await;
    let (message, handle) = &received[0];
    // Longer than a request may take here.
    let waiting = receive(&other, PopMessageHeader { poll_time: 60_000, ..pop(1, FOREVER) });
    let shorten = async {
        let mut wait = Wait::begin();
        while waiting_members(&peer).await == 0 {
            wait.sleep("the other member does not wait").await;
        }
        let header = ChangeInvisibleTimeHeader {
            suspend: None,
            consumer_group: "G".into(),
            topic: "T".into(),
            queue_id: message.queue_id,
            extra_info: handle.clone(),
            offset: message.queue_offset,
            invisible_time: 300,
        };
        peer.call(Request::with_header(RequestCode::ChangeInvisibleTime, &header))
            .await
            .response_code()
    };
    let (again, code) = tokio::join!(waiting, shorten);
    assert_eq!((code, bodies(&again)), (ResponseCode::Success, vec!["0".to_owned()]));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_disappears_with_many_open_messages_blocks_nobody_for_long() {
    const MAX_OPEN: i32 = 10_000;
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = gated_broker_with(root.path(), MAX_OPEN + 5).await;
    let gone = TestClient::new(&broker.address);
    let other = TestClient::new(&broker.address);
    let mut open = 0;
    while open < MAX_OPEN as usize {
        open += receive(&gone, pop(32, FOREVER)).await.len();
    }
    assert!(
        receive(&other, PopMessageHeader { poll_time: 0, ..pop(32, FOREVER) }).await.is_empty()
    );
    drop(gone);
    clock.skip(FOREVER);
    let mut received = std::collections::BTreeSet::new();
    while received.len() < sized(100, MAX_OPEN as usize + 5) {
        let messages = receive(&other, pop(32, FOREVER)).await;
        for message in &messages {
            assert_eq!(acknowledge(&other, message).await, ResponseCode::Success);
        }
        received.extend(bodies(&messages));
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_learns_how_its_group_receives_messages() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 1).await;
    let peer = TestClient::new(&broker.address);
    let query = QueryAssignmentBody { consumer_group: "G".into(), topic: "T".into() };
    let query = || {
        let request = Request::of(RequestCode::QueryAssignment).with_body(query.encode());
        peer.call(request)
    };
    let set = |topic: &str, mode| {
        let body = ReceiveModeBody { consumer_group: "G".into(), mode, topic: topic.into() };
        peer.call(Request::of(RequestCode::SetReceiveMode).with_body(body.encode()))
    };
    // The group pulls, and has no members among which to divide the queues.
    assert_eq!(query().await.response_code(), ResponseCode::ConsumerNotOnline);
    assert_eq!(set("Unknown", ReceiveMode::Pop).await.response_code(), ResponseCode::SystemError);
    assert_eq!(set("T", ReceiveMode::Pop).await.response_code(), ResponseCode::Success);
    // Other changes of the group keep the mode.
    let group = SubscriptionGroupConfig::new("G").encode();
    let update = Request::of(RequestCode::UpdateAndCreateSubscriptionGroup).with_body(group);
    assert_eq!(peer.call(update).await.response_code(), ResponseCode::Success);
    let answer = query().await;
    let [all] = AssignmentResponse::decode(answer.body())
        .unwrap()
        .message_queue_assignments
        .try_into()
        .unwrap();
    assert_eq!((all.mode, all.message_queue.queue_id), (ReceiveMode::Pop, QueueId(-1)));
    let modes = peer.call(Request::of(RequestCode::GetAllReceiveModes)).await;
    let modes = ReceiveModes::decode(modes.body()).unwrap().message_request_mode_map;
    assert_eq!(modes["T"]["G"].mode, ReceiveMode::Pop);
    let group =
        Request::with_header(RequestCode::GetGroupConfig, &GroupHeader { group: "G".into() });
    let settings = SubscriptionGroupConfig::decode(peer.call(group).await.body()).unwrap();
    assert!(settings.pop_topics.contains("T"));
    assert_eq!(set("T", ReceiveMode::Pull).await.response_code(), ResponseCode::Success);
    assert_eq!(query().await.response_code(), ResponseCode::ConsumerNotOnline);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_knows_no_route_assigns_no_queues() {
    let root = tempfile::tempdir().unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let keys =
        format!("namesrvAddr={}\nregisterBrokerTimeoutMills=200", silent.local_addr().unwrap());
    let (broker, _) = TestBroker::start_gated(root.path(), &keys).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let query = QueryAssignmentBody { consumer_group: "G".into(), topic: "T".into() };
    let request = Request::of(RequestCode::QueryAssignment).with_body(query.encode());
    assert_eq!(
        TestClient::new(&broker.address).call(request).await.response_code(),
        ResponseCode::ServiceNotAvailable
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_looks_at_messages_without_receiving_them() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    let peer = TestClient::new(&broker.address);
    let other = TestClient::new(&broker.address);
    let consumer_group = "G";
    let topic = "T";
    let queue_id = QueueId(-1);
    let peek = PeekMessageHeader {
        consumer_group: consumer_group.into(),
        topic: topic.into(),
        queue_id,
        max_msg_nums: 2,
    };
    let peek = || peer.call(Request::with_header(RequestCode::PeekMessage, &peek));
    // The broker has just started, and may still load the progress of groups.
    let mut wait = Wait::begin();
    while peek().await.response_code() == ResponseCode::ServiceNotAvailable {
        wait.sleep("the progress is loaded").await;
    }
    assert_eq!(peek().await.response_code(), ResponseCode::PullNotFound);
    let notification = |poll_time| {
        let consumer_group = consumer_group.into();
        let topic = topic.into();
        let header =
            NotificationHeader { consumer_group, topic, queue_id, poll_time, ..Default::default() };
        Request::with_header(RequestCode::Notification, &header)
    };
    let has_message =
        |answer: Frame| answer.header::<NotificationResponseHeader>().unwrap().has_msg;
    assert!(!has_message(peer.call(notification(1)).await));
    let storing = async {
        while waiting_members(&other).await != 1 {
            wait.sleep("the request does not wait").await;
        }
        for n in 0..3 {
            broker.store("T", 0, n.to_string().as_bytes(), "");
        }
    };
    let (answer, ()) = tokio::join!(peer.call(notification(60_000)), storing);
    assert!(has_message(answer));
    for _ in 0..2 {
        let answer = peek().await;
        let (messages, _) = decode_records(answer.body_bytes());
        assert_eq!(messages.iter().map(|m| &m.body[..]).collect::<Vec<_>>(), [b"0", b"1"]);
        assert_eq!(answer.header::<PopMessageResponseHeader>().unwrap().rest_num, 3);
    }
    assert_eq!(bodies(&receive(&peer, pop(32, FOREVER)).await), ["0", "1", "2"]);
    assert!(!has_message(peer.call(notification(1)).await));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_acknowledges_several_messages_at_once() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = gated_broker_with(root.path(), 4).await;
    let peer = TestClient::new(&broker.address);
    let received = receive(&peer, pop(32, FOREVER)).await;
    let handle = ReceiptHandle::parse(&received[0].1).unwrap();
    let ack = BatchAck {
        bits: "Cw==".to_owned(), // 0, 1 and 3
        group: "G".into(),
        invisible_ms: handle.invisible_ms,
        pop_time: handle.pop_time,
        queue_id: handle.queue_id,
        start_offset: handle.start_offset,
        topic: "T".into(),
    };
    let body = BatchAckBody { acks: vec![ack], broker_name: "broker-a".to_owned() };
    let request = Request::of(RequestCode::BatchAckMessage).with_body(body.encode());
    assert_eq!(peer.call(request).await.response_code(), ResponseCode::Success);
    clock.skip(FOREVER);
    assert_eq!(bodies(&receive(&peer, pop(32, FOREVER)).await), ["2"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_receives_the_retries_of_its_topic_only() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    broker.broker.topics().create_if_absent("%RETRY%G", 1, 6, 0);
    broker.store("%RETRY%G", 0, b"other", "RETRY_TOPIC\u{1}Other");
    broker.store("%RETRY%G", 0, b"resent", "RETRY_TOPIC\u{1}T");
    let received = receive(&TestClient::new(&broker.address), pop(32, FOREVER)).await;
    assert_eq!(bodies(&received), ["resent"]);
    assert_eq!(broker.broker.offsets().get("G", "%RETRY%G", QueueId(0)), Some(QueueOffset(0)));
    let start = broker.broker.offsets().get("G", "T", QueueId(0));
    assert_eq!(start, Some(QueueOffset(0)), "the group has begun in its topic too");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_left_takes_no_message() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    let mut gone = AsyncPeer::connect(&broker.address).await;
    let other = TestClient::new(&broker.address);
    let heartbeat = consumer("gone", "G", &["T"]).encode();
    gone.send(&Request::of(RequestCode::HeartBeat).with_body(heartbeat), 0).await;
    let header = PopMessageHeader { poll_time: FOREVER, ..pop(32, FOREVER) };
    gone.send(&Request::with_header(RequestCode::PopMessage, &header), 1).await;
    let mut wait = Wait::begin();
    while waiting_members(&other).await == 0 || broker.broker.consumers().members("G").is_empty() {
        wait.sleep("the member does not wait").await;
    }
    drop(gone);
    until("the member has left", || broker.broker.consumers().members("G").is_empty()).await;
    broker.store("T", 0, b"news", "");
    assert_eq!(bodies(&receive(&other, pop(32, FOREVER)).await), ["news"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_adds_little_to_the_log_however_many_messages_are_open() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 640).await;
    let peer = TestClient::new(&broker.address);
    let store = &broker.broker.store();
    let mut open = Vec::new();
    while open.len() < 640 {
        open.extend(receive(&peer, pop(32, FOREVER)).await);
    }
    let notes = || store.max_offset("rmq_sys_pop_progress", QueueId(0));
    // The third note after the deliveries is about acknowledgements only.
    for message in &open[..3] {
        let before = notes();
        assert_eq!(acknowledge(&peer, message).await, ResponseCode::Success);
        until("the next note", || notes() > before).await;
    }
    let newest = broker.stored("rmq_sys_pop_progress", 0).pop().unwrap();
    assert!(newest.body.len() < 100, "{} bytes", newest.body.len());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_switch_for_expressions_applies_to_pulls_only() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 2).await;
    let peer = TestClient::new(&broker.address);
    let off = Request::of(RequestCode::UpdateBrokerConfig).with_body("enablePropertyFilter=false");
    assert_eq!(peer.call(off).await.response_code(), ResponseCode::Success);

    let filtered = PopMessageHeader {
        expression_type: Some("SQL92".into()),
        expression: Some("colour IS NULL".into()),
        ..pop(2, FOREVER)
    };
    assert_eq!(bodies(&receive(&peer, filtered).await), ["0", "1"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_reaches_its_group_whatever_its_tag_is_unless_it_was_moved_unread() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker_with(root.path(), 0).await;
    broker.broker.topics().create_if_absent("%RETRY%G", 1, 6, 0);
    let retry = "TAGS\u{1}other\u{2}RETRY_TOPIC\u{1}T\u{2}";
    broker.store("%RETRY%G", 0, b"moved", &format!("{retry}RMQ_ORIGIN\u{1}unread:b:0:0\u{2}"));
    broker.store("%RETRY%G", 0, b"resent", retry);

    let header =
        PopMessageHeader { expression: Some("paid".into()), poll_time: 0, ..pop(32, FOREVER) };
    assert_eq!(bodies(&receive(&TestClient::new(&broker.address), header).await), ["resent"]);
    broker.broker.stop().await;
}
