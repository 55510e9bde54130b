//! Delivers the messages that POP consumers of Apache 5 have not acknowledged, and messages with
//! priorities.

use rmq_protocol::headers::messages::pop::PopMessageResponseHeader;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use serde_json::json;

use super::apache_store::{ApacheStore, REVIVE, TIMER, write, write_timer_checkpoint};
use super::{HOUR, bodies, json, properties, request};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::waiting::in_task::until;

/// Receives all visible messages of `topic` for the group `G`. Returns their bodies, and the requests
/// with which a Java client would acknowledge them.
pub(super) async fn pop_all(
    peer: &TestClient,
    topic: &str,
    most: i32,
) -> (Vec<String>, Vec<super::Request>) {
    let mut bodies = Vec::new();
    let mut acks = Vec::new();
    let fields = format!("consumerGroup=G topic={topic} queueId=-1 maxMsgNums={most}");
    loop {
        let answer = peer
            .call(request(RequestCode::PopMessage, &format!("{fields} invisibleTime={HOUR}")))
            .await;
        if answer.response_code() == ResponseCode::POLLING_TIMEOUT {
            return (bodies, acks);
        }
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        for message in decode_records(answer.body_bytes()).0 {
            let topic = &message.topic;
            let queue = message.queue_id;
            let at = message.queue_offset;
            let fields = format!("consumerGroup=G topic={topic} queueId={queue} offset={at}");
            let mut ack = request(RequestCode::AckMessage, &fields);
            ack.fields.set("extraInfo", reply.handle_of(&message, "broker-a").to_string());
            acks.push(ack);
            bodies.push(String::from_utf8(message.body.to_vec()).unwrap());
        }
    }
}

fn committed(broker: &TestBroker, group: &str, topic: &str) -> Option<QueueOffset> {
    broker.broker.offsets().get(group, topic, QueueId(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_messages_of_apache_come_again_after_their_invisible_time() {
    let root = tempfile::tempdir().unwrap();
    let now = TimestampMs::now().0;
    let mut store = ApacheStore::default();
    for number in 0..9 {
        store.add("T", &number.to_string(), "");
    }
    let note =
        |popped: i64, rest: &str| format!(r#"{{"t":"T","c":"G","q":0,"pt":{popped},{rest}}}"#);
    // Apache has handled the first note, and has not reached the others of the revive topic.
    store.add(REVIVE, &note(1, r#""so":0,"n":1,"d":[0],"it":5"#), "TAGS=ck");
    store.add(REVIVE, &note(2, r#""so":1,"n":2,"it":5"#), "TAGS=ck");
    store.add(REVIVE, &note(2, r#""so":1,"ao":1"#), "TAGS=ack");
    let mut waiting = |due: i64, tag: &str, body: &str| {
        let text = format!("TAGS={tag} TIMER_OUT_MS={due} REAL_TOPIC={REVIVE} REAL_QID=0");
        store.add(TIMER, body, &text);
    };
    waiting(5, "ck", &note(1, r#""so":0,"n":1,"d":[0],"it":5"#));
    let delivery = format!(r#""so":3,"n":5,"d":[0,1,2,3,4],"bm":16,"it":{HOUR}"#);
    waiting(now + HOUR, "ck", &note(now, &delivery));
    waiting(now + HOUR, "bAck", &note(now, r#""so":3,"aol":[3,5]"#));
    waiting(now + HOUR, "ack", &note(now - 1, r#""so":3,"ao":4"#));
    store.timer("last", now + 2 * HOUR, "");
    let handled = format!("{REVIVE}@CID_RMQ_SYS_REVIVE_GROUP");
    store.write(root.path(), &[("T@G", 8), (&handled, 0)]);
    write_timer_checkpoint(root.path(), now, 5);

    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let (received, acks) = pop_all(&peer, "T", 32).await;
    assert_eq!(received, ["2", "8"]);
    // A handle of Apache stays valid.
    let mut late = request(RequestCode::AckMessage, "consumerGroup=G topic=T queueId=0 offset=6");
    late.fields.set("extraInfo", format!("3 {now} {HOUR} 5 0 broker-a 0 6"));
    for ack in acks.into_iter().chain([late]) {
        assert_eq!(peer.call(ack).await.response_code(), ResponseCode::Success);
    }
    assert_eq!(committed(&broker, "CID_RMQ_SYS_REVIVE_GROUP", REVIVE), Some(QueueOffset(2)));
    broker.broker.stop().await;

    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(pop_all(&peer, "T", 32).await.0, [""; 0]);
    clock.skip(3 * HOUR);
    until("the timer is delivered", || bodies(&broker, "T").len() == 10).await;
    assert_eq!(pop_all(&peer, "T", 32).await.0, ["4", "last"]);
    assert_eq!(bodies(&broker, REVIVE).len(), 3);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_retry_topics_of_apache_are_delivered_with_their_topic() {
    let root = tempfile::tempdir().unwrap();
    let long = "t".repeat(127);
    let retries = [format!("%RETRY%G_{long}"), format!("%RETRY%G+{long}")];
    let mut store = ApacheStore::default();
    store.add(&retries[0], "consumed", "");
    store.add(&retries[0], "first form", "");
    store.add(&retries[1], "second form", "");
    store.add(&long, "new", "");
    // This is the retry topic of the group `G_T`.
    store.add("%RETRY%G_T", "foreign", "");
    let keys = retries.clone().map(|topic| format!("{topic}@G"));
    store.write(root.path(), &[(&keys[0], 1), (&keys[1], 0)]);
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(pop_all(&peer, "T", 32).await.0, [""; 0]);
    assert_eq!(pop_all(&peer, &long, 32).await.0, ["first form", "second form", "new"]);
    clock.skip(HOUR + 1);
    let (again, acks) = pop_all(&peer, &long, 32).await;
    assert_eq!(again, ["first form", "second form", "new"]);
    for ack in acks {
        assert_eq!(peer.call(ack).await.response_code(), ResponseCode::Success);
    }
    let offsets = retries.map(|topic| committed(&broker, "G", &topic).unwrap().0);
    assert_eq!(offsets, [2, 1]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn receive_modes_are_exchanged_with_apache() {
    const FILE: &str = "config/messageRequestMode.json";
    let root = tempfile::tempdir().unwrap();
    ApacheStore::default().write(root.path(), &[]);
    let pop = json!({"consumerGroup": "G", "mode": "POP", "topic": "T"});
    let modes = json!({"messageRequestModeMap": {"T": {"G": pop}}});
    write(root.path(), FILE, modes.to_string());
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(json(&peer.call(request(RequestCode::GetAllReceiveModes, "")).await), modes);
    let pull = json!({"consumerGroup": "G", "mode": "PULL", "topic": "T"}).to_string();
    assert_eq!(
        peer.call(request(RequestCode::SetReceiveMode, "").with_body(pull)).await.response_code(),
        ResponseCode::Success
    );
    assert!(!std::fs::read_to_string(root.path().join(FILE)).unwrap().contains("POP"));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_delivered_by_priority() {
    for (settings, expected) in [("", "99 2 1 0"), ("priorityOrderAsc=false", "0 1 2 99")] {
        let root = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(root.path(), settings).await;
        let peer = TestClient::new(&broker.address);
        let topic = "topic=T readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG";
        let create = request(
            RequestCode::UpdateAndCreateTopic,
            &format!("{topic} attributes=+message.type=PRIORITY"),
        );
        assert_eq!(peer.call(create).await.response_code(), ResponseCode::Success);
        for priority in ["1", "99", "0", "2"] {
            let mut send = request(RequestCode::SendMessageV2, "a=P b=T e=0").with_body(priority);
            send.fields.set("i", properties(&format!("_SYS_MSG_PRIORITY_={priority}")));
            assert_eq!(peer.call(send).await.response_code(), ResponseCode::Success);
        }
        broker.dispatched();
        assert_eq!(pop_all(&peer, "T", 1).await.0.join(" "), expected);
        broker.broker.stop().await;
    }
}
