//! Tests to which broker and queue a producer sends a message, and how the producer reacts when a
//! broker rejects the message.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rmq_client::error::ClientError;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, QueueChoice, SendStatus};
use rmq_protocol::bodies::Body;
use rmq_protocol::frame::Response;
use rmq_protocol::message::batch::decode_batch;
use rmq_protocol::message::compression::Compression;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::CallError;
use tokio::task::JoinSet;

use crate::client::fake::{ClosedPort, Fake, field, name_server, producer_config, route, stored};

const SEND: RequestCode = RequestCode::SendMessageV2;

async fn taking() -> Fake {
    Fake::start(|_| Some(stored())).await
}

async fn refusing(code: ResponseCode) -> Fake {
    Fake::start(move |request| {
        Some(match request.request_code() {
            RequestCode::HeartBeat => Response::success(),
            _ => Response::refuse(code, "scripted"),
        })
    })
    .await
}

async fn producer_of(brokers: &[(&str, String)], queues: i32) -> (Producer, Fake) {
    let namesrv = name_server(vec![("T", route(brokers, queues))]).await;
    let settings = producer_config(&[namesrv.address()]);
    (Producer::start(settings), namesrv)
}

#[tokio::test]
async fn a_message_is_sent_as_send_message_v2() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 4).await;
    let message = Message::new("T", "hello").with_tag("A").with_keys(["k"]);
    let sent = producer.send(&message).await.unwrap();
    assert_eq!(sent.status, SendStatus::SendOk);
    assert_eq!(sent.msg_id, message.unique_id());
    assert_eq!(sent.offset_msg_id, "7F000001000051AF0000000000000409");
    assert_eq!((sent.queue.queue_id, sent.queue_offset), (QueueId(1), QueueOffset(42)));
    let request = &broker.seen(SEND)[0];
    for (letter, expected) in [
        ("a", "P"),
        ("b", "T"),
        ("c", "TBW102"),
        ("d", "4"),
        ("f", "0"),
        ("j", "0"),
        ("k", "false"),
        ("m", "false"),
        ("n", "a"),
    ] {
        assert_eq!(field(request, letter), expected, "{letter}");
    }
    let properties = field(request, "i");
    assert_eq!(property_value(&properties, property::TAGS), Some("A"));
    assert_eq!(property_value(&properties, property::UNIQUE_KEY), Some(message.unique_id()));
    assert_eq!(request.body(), b"hello");
}

#[tokio::test]
async fn a_long_body_is_compressed() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let body = "rocket ".repeat(1000);
    producer.send(&Message::new("T", body.clone())).await.unwrap();
    let request = &broker.seen(SEND)[0];
    assert_eq!(field(request, "f"), 0x301.to_string());
    assert!(request.body().len() < 1000);
    assert_eq!(Compression::Zlib.inflate(request.body()).unwrap(), body.as_bytes());
}

#[tokio::test]
async fn a_message_that_one_broker_refuses_is_sent_to_another() {
    for code in [ResponseCode::TopicNotExist, ResponseCode::ServiceNotAvailable] {
        let a = refusing(code).await;
        let b = taking().await;
        let brokers = [("a", a.address()), ("b", b.address())];
        let (producer, _namesrv) = producer_of(&brokers, 2).await;
        for _ in 0..4 {
            let sent = producer.send(&Message::new("T", "x")).await.unwrap();
            assert_eq!(sent.queue.broker_name.as_str(), "b");
        }
        let ids = |fake: &Fake| -> HashSet<String> {
            let requests = fake.seen(SEND);
            let id = |p: String| property_value(&p, property::UNIQUE_KEY).map(str::to_owned);
            requests.iter().filter_map(|request| id(field(request, "i"))).collect()
        };
        let refused = ids(&a);
        assert!(!refused.is_empty(), "the turn came to broker a");
        assert!(refused.is_subset(&ids(&b)), "a message keeps its id on the way");
    }
}

#[tokio::test]
async fn an_unreachable_broker_is_skipped() {
    let dead = ClosedPort::new();
    let broker = taking().await;
    let brokers = [("a", dead.address()), ("b", broker.address())];
    let (producer, _namesrv) = producer_of(&brokers, 1).await;
    for _ in 0..6 {
        let sent = producer.send(&Message::new("T", "x")).await.unwrap();
        assert_eq!(sent.queue.broker_name.as_str(), "b");
    }
}

#[tokio::test]
async fn an_error_that_other_brokers_would_repeat_is_not_retried() {
    let a = refusing(ResponseCode::SystemBusy).await;
    let b = refusing(ResponseCode::SystemBusy).await;
    let brokers = [("a", a.address()), ("b", b.address())];
    let (producer, _namesrv) = producer_of(&brokers, 1).await;
    let error = producer.send(&Message::new("T", "x")).await.unwrap_err();
    assert_eq!(error.response_code(), Some(ResponseCode::SystemBusy));
    assert_eq!(a.seen(SEND).len() + b.seen(SEND).len(), 1);
}

#[tokio::test]
async fn every_attempt_is_reported() {
    let a = refusing(ResponseCode::NoPermission).await;
    let b = refusing(ResponseCode::NoPermission).await;
    let brokers = [("a", a.address()), ("b", b.address())];
    let (producer, _namesrv) = producer_of(&brokers, 1).await;
    let error = producer.send(&Message::new("T", "x")).await.unwrap_err();
    let ClientError::SendFailed { attempts, .. } = &error else { panic!("{error}") };
    assert_eq!(attempts.len(), 3);
    for pair in attempts.windows(2) {
        assert_ne!(pair[0].queue.broker_name, pair[1].queue.broker_name);
    }
    assert!(error.to_string().contains("scripted"), "{error}");
}

#[tokio::test]
async fn a_send_to_a_silent_broker_times_out() {
    let broker = Fake::start(|_| None).await;
    let namesrv = name_server(vec![("T", route(&[("a", broker.address())], 1))]).await;
    let mut settings = producer_config(&[namesrv.address()]);
    settings.send_timeout = Duration::from_millis(200);
    let producer = Producer::start(settings);
    producer.queues(&"T".into()).await.unwrap();
    let error = producer.send(&Message::new("T", "x")).await.unwrap_err();
    let ClientError::SendFailed { attempts, .. } = &error else { panic!("{error}") };
    let last = &attempts.last().unwrap().error;
    assert!(matches!(last, ClientError::Remoting(CallError::Timeout { .. })), "{last}");
    assert!(error.is_unreachable());
}

#[tokio::test]
async fn a_message_that_is_stored_but_not_flushed_counts_as_sent() {
    let broker =
        Fake::start(|_| Some(Response { code: ResponseCode::FlushDiskTimeout, ..stored() })).await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let sent = producer.send(&Message::new("T", "x")).await.unwrap();
    assert_eq!(sent.status, SendStatus::FlushDiskTimeout);
}

#[tokio::test]
async fn an_unknown_topic_uses_the_route_of_tbw102() {
    let broker = taking().await;
    let by_default = route(&[("a", broker.address())], 8);
    let namesrv = name_server(vec![("TBW102", by_default)]).await;
    let producer = Producer::start(producer_config(&[namesrv.address()]));
    let queues = producer.queues(&"New".into()).await.unwrap();
    assert_eq!(queues.len(), 4, "no more than the topic will have");
    assert!(queues.iter().all(|queue| queue.topic.as_str() == "New"));
    producer.send(&Message::new("New", "x")).await.unwrap();
}

#[tokio::test]
async fn the_error_for_a_topic_without_a_route_names_the_topic() {
    let namesrv = name_server(vec![]).await;
    let producer = Producer::start(producer_config(&[namesrv.address()]));
    let error = producer.send(&Message::new("New", "x")).await.unwrap_err();
    assert!(matches!(error, ClientError::NoRoute { .. }), "{error}");
    assert!(error.to_string().contains("New") && error.to_string().contains(&namesrv.address()));
}

#[tokio::test]
async fn the_next_name_server_is_asked_when_one_is_unreachable() {
    let closed = [ClosedPort::new(), ClosedPort::new()];
    let [dead, also_dead] = closed.each_ref().map(ClosedPort::address);
    let broker = taking().await;
    let namesrv = name_server(vec![("T", route(&[("a", broker.address())], 1))]).await;
    for addresses in [[dead.clone(), namesrv.address()], [namesrv.address(), dead.clone()]] {
        let producer = Producer::start(producer_config(&addresses));
        producer.send(&Message::new("T", "x")).await.unwrap();
    }
    let addresses = [dead.clone(), also_dead.clone()];
    let producer = Producer::start(producer_config(&addresses));
    let error = producer.send(&Message::new("T", "x")).await.unwrap_err().to_string();
    assert!(error.contains(&dead) && error.contains(&also_dead), "{error}");
}

#[tokio::test]
async fn every_name_server_is_asked_before_a_refusal_counts() {
    let broker = taking().await;
    for code in [ResponseCode::SystemError, ResponseCode::SystemBusy] {
        // The client chooses at random, so the first name server that it asks refuses.
        let asked = Arc::new(AtomicUsize::new(0));
        let route = route(&[("a", broker.address())], 1);
        let start = || {
            let asked = asked.clone();
            let route = route.clone();
            Fake::start(move |_| match asked.fetch_add(1, Ordering::SeqCst) {
                0 => Some(Response::refuse(code, "name server not ready")),
                _ => Some(Response::with_body(route.encode())),
            })
        };
        let servers = [start().await, start().await];
        let producer = Producer::start(producer_config(&servers.each_ref().map(Fake::address)));
        producer.send(&Message::new("T", "x")).await.unwrap();
        for server in servers {
            assert!(!server.seen(RequestCode::GetRouteInfoByTopic).is_empty(), "{code:?}");
        }
    }
}

#[tokio::test]
async fn a_hash_key_selects_the_same_queue_as_java() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 8).await;
    // Computed by a JVM: `Math.abs(key.hashCode() % 8)`.
    for (key, queue) in [
        ("polygenelubricants", "0"),
        ("TagA", "7"),
        ("消息", "7"),
        ("", "0"),
        ("user-1000042", "3"),
    ] {
        let choice = QueueChoice::HashKey(key.to_owned());
        producer.send_to(&Message::new("T", "x"), &choice).await.unwrap();
        assert_eq!(field(broker.seen(SEND).last().unwrap(), "e"), queue, "{key}");
    }
}

#[tokio::test]
async fn a_chosen_queue_is_not_replaced() {
    let a = refusing(ResponseCode::SystemError).await;
    let b = taking().await;
    let brokers = [("a", a.address()), ("b", b.address())];
    let (producer, _namesrv) = producer_of(&brokers, 1).await;
    let queues = producer.queues(&"T".into()).await.unwrap();
    let on_a = queues.iter().find(|queue| queue.broker_name.as_str() == "a").unwrap();
    let choice = QueueChoice::Queue(on_a.clone());
    assert!(producer.send_to(&Message::new("T", "x"), &choice).await.is_err());
    assert!(b.seen(SEND).is_empty());
    let missing = QueueChoice::Id(QueueId(7));
    let error = producer.send_to(&Message::new("T", "x"), &missing).await.unwrap_err();
    assert!(matches!(error, ClientError::NoSuchQueue { .. }), "{error}");
}

#[tokio::test]
async fn a_batch_is_one_request() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let batch = [Message::new("T", "one"), Message::new("T", "two")];
    let sent = producer.send_batch(&batch, &QueueChoice::Any).await.unwrap();
    let ids = [batch[0].unique_id(), batch[1].unique_id()].join(",");
    assert_eq!(sent.msg_id, ids);
    let request = &broker.seen(RequestCode::SendBatchMessage)[0];
    assert_eq!(field(request, "m"), "true");
    let bodies: Vec<Vec<u8>> =
        decode_batch(request.body()).map(|message| message.unwrap().body.to_vec()).collect();
    assert_eq!(bodies, [b"one", b"two"]);
    let mixed = [Message::new("T", "one"), Message::new("U", "two")];
    assert!(producer.send_batch(&mixed, &QueueChoice::Any).await.is_err());
    let delayed = [Message::new("T", "one").with_delay_level(1)];
    assert!(producer.send_batch(&delayed, &QueueChoice::Any).await.is_err());
    assert!(producer.send_batch(&[], &QueueChoice::Any).await.is_err());
}

/// Apache 4.8.0 to 4.9.2 append their own property without a separator.
#[tokio::test]
async fn the_last_property_in_a_batch_survives_what_a_broker_appends() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let batch = [
        Message::new("T", "x"),
        Message::new("T", "x").with_tag("paid"),
        Message::new("T", "x").with_keys(["k1", "k2"]),
        Message::new("T", "x").with_property("region", "north").unwrap(),
    ];
    producer.send_batch(&batch, &QueueChoice::Any).await.unwrap();

    let request = &broker.seen(RequestCode::SendBatchMessage)[0];
    let stored: Vec<String> = decode_batch(request.body())
        .map(|message| format!("{}CLUSTER\u{1}Shop\u{2}", message.unwrap().properties))
        .collect();
    assert_eq!(property_value(&stored[0], property::UNIQUE_KEY), Some(batch[0].unique_id()));
    assert_eq!(property_value(&stored[1], property::TAGS), Some("paid"));
    assert_eq!(property_value(&stored[2], property::KEYS), Some("k1 k2"));
    assert_eq!(property_value(&stored[3], "region"), Some("north"));
}

/// Apache 4.8.0 to 5.3.3 check the length of the properties only for a single message.
#[tokio::test]
async fn properties_that_leave_no_room_for_the_broker_are_sent_only_alone() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let long = Message::new("T", "x").with_property("p", &"v".repeat(32_715)).unwrap();

    let batch = [long.clone()];
    let error = producer.send_batch(&batch, &QueueChoice::Any).await.unwrap_err();
    assert!(error.to_string().contains("send the message alone"), "{error}");
    assert!(broker.seen(RequestCode::SendBatchMessage).is_empty());

    producer.send(&long).await.unwrap();
}

#[tokio::test]
async fn a_tag_or_key_cannot_add_a_property() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    let tagged = Message::new("T", "x").with_tag("paid\u{2}DELAY\u{1}18");
    let keyed = Message::new("T", "x").with_keys(["k1\u{2}", "k2"]);
    for message in [tagged, keyed] {
        let error = producer.send(&message).await.unwrap_err();
        assert!(error.to_string().contains("contains the separator"), "{error}");
    }
    assert!(broker.seen(SEND).is_empty());
}

#[tokio::test]
async fn concurrent_sends_store_each_message_once() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 4).await;
    let mut sends = JoinSet::new();
    for number in 0..500 {
        let producer = producer.clone();
        let message = Message::new("T", number.to_string());
        sends.spawn(async move { producer.send(&message).await.unwrap() });
    }
    assert_eq!(sends.join_all().await.len(), 500);
    let bodies: HashSet<Vec<u8>> =
        broker.seen(SEND).iter().map(|request| request.body().to_vec()).collect();
    assert_eq!((bodies.len(), broker.seen(SEND).len()), (500, 500));
    let heartbeats = broker.until_seen(RequestCode::HeartBeat, 1).await;
    assert_eq!(heartbeats.len(), 1, "all sends share one heartbeat");
}

#[tokio::test]
async fn a_producer_joins_and_leaves_its_group() {
    let broker = taking().await;
    let (producer, _namesrv) = producer_of(&[("a", broker.address())], 1).await;
    producer.send(&Message::new("T", "x")).await.unwrap();
    let heartbeat = &broker.until_seen(RequestCode::HeartBeat, 1).await[0];
    let body: serde_json::Value = serde_json::from_slice(heartbeat.body()).unwrap();
    let groups = body["producerDataSet"].to_string();
    assert!(groups.contains("\"P\"") && groups.contains("CLIENT_INNER_PRODUCER"), "{groups}");
    producer.shutdown().await;
    let left = broker.seen(RequestCode::UnregisterClient);
    assert!(left.iter().any(|request| field(request, "producerGroup") == "P"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_repeats_what_a_busy_broker_rejects() {
    let sends = AtomicUsize::new(0);
    let broker = Fake::start(move |request| {
        let is_busy = request.request_code() == SEND && sends.fetch_add(1, Ordering::Relaxed) < 2;
        Some(if is_busy {
            Response::refuse(ResponseCode::SystemBusy, "scripted")
        } else {
            stored()
        })
    })
    .await;
    let namesrv = name_server(vec![("T", route(&[("a", broker.address())], 1))]).await;
    let home = tempfile::tempdir().unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_rmq"));
    command.env_clear().env("HOME", home.path());
    command.args(["produce", "T", "x", "--timeout", "60s", "-n", &namesrv.address()]);
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(broker.seen(SEND).len(), 3);
}
