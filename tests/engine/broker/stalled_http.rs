//! HTTP and gRPC connections whose clients stall are closed, and those that wait for the broker are not.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use rmq_protocol::grpc::calls::{Command, ReceiveMessageRequest, TelemetryCommand};
use rmq_protocol::grpc::shared::{
    ClientType, MessageQueue, Resource, Role, Settings, Subscription, SubscriptionEntry,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::broker::support::TestBroker;
use crate::support::waiting::PATIENCE;

const SHORT_LIMIT: &str = "serverChannelMaxIdleTimeSeconds=2\n";

type Body = UnsyncBoxBody<Bytes, !>;

async fn sent(broker: &TestBroker, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(&broker.address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

async fn until_closed(mut stream: TcpStream) {
    drop(timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await.expect("it is closed"));
}

/// Opens an HTTP/2 connection that answers pings. The task ends with the connection.
async fn connect(broker: &TestBroker, window: u32) -> (SendRequest<Body>, JoinHandle<()>) {
    let stream = TokioIo::new(TcpStream::connect(&broker.address).await.unwrap());
    let mut client = http2::Builder::new(TokioExecutor::new());
    let (sender, connection) =
        client.initial_stream_window_size(window).handshake(stream).await.unwrap();
    (sender, tokio::spawn(async { drop(connection.await) }))
}

/// A gRPC call with the body `bytes`, which never ends unless `is_complete`.
fn call(name: &str, bytes: Vec<u8>, is_complete: bool) -> Request<Body> {
    let end = stream::pending().take(usize::from(!is_complete));
    let body = StreamBody::new(stream::iter([Ok(Frame::data(bytes.into()))]).chain(end));
    Request::post(format!("http://127.0.0.1/apache.rocketmq.v2.MessagingService/{name}"))
        .header("content-type", "application/grpc")
        .header("x-mq-client-id", "c")
        .body(body.boxed_unsync())
        .unwrap()
}

fn framed(message: &impl Message) -> Vec<u8> {
    [&[0][..], &(message.encoded_len() as u32).to_be_bytes(), &message.encode_to_vec()].concat()
}

fn resource(name: &str) -> Option<Resource> {
    Some(Resource { name: name.to_owned(), ..Resource::default() })
}

fn telemetry() -> Request<Body> {
    let subscription = Subscription {
        group: resource("G"),
        subscriptions: vec![SubscriptionEntry { topic: resource("T"), expression: None }],
        ..Subscription::default()
    };
    let settings = Settings {
        client_type: Some(ClientType::PushConsumer.into()),
        pub_sub: Some(Role::Subscription(subscription)),
        ..Settings::default()
    };
    let command = TelemetryCommand { status: None, command: Some(Command::Settings(settings)) };
    call("Telemetry", framed(&command), false)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_may_pause_inside_the_preface_of_http2() {
    const SETTINGS: u8 = 4;
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for split in [1, 8, 16, 23] {
        let mut stream = sent(&broker, &preface[..split]).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
        stream.write_all(&preface[split..]).await.unwrap();
        let mut head = [0; 9];
        timeout(PATIENCE, stream.read_exact(&mut head)).await.unwrap().unwrap();
        assert_eq!(head[3], SETTINGS, "{split}: {}", head.escape_ascii());
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_is_closed_in_whatever_state_its_client_stalls() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), SHORT_LIMIT).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let half_a_body = "POST /apache.rocketmq.v2.MessagingService/SendMessage HTTP/1.1\r\n\
                       Content-Length: 9\r\n\r\n\0";
    let mut streams = Vec::new();
    for start in ["", "P", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HT", half_a_body] {
        streams.push(sent(&broker, start.as_bytes()).await);
    }
    let mut connections = vec![connect(&broker, 65_535).await];
    let mut answers = Vec::new();
    let half = |name| (65_535, call(name, vec![0, 0, 0, 0, 9], false));
    // With a window of 0 bytes, the client does not read the answer.
    for (window, request) in [half("ReceiveMessage"), half("Telemetry"), (0, telemetry())] {
        let (mut sender, connection) = connect(&broker, window).await;
        answers.push(sender.send_request(request));
        connections.push((sender, connection));
    }
    for stream in streams {
        until_closed(stream).await;
    }
    for (_sender, connection) in connections {
        timeout(PATIENCE, connection).await.expect("it is closed").unwrap();
    }
    drop(answers);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_polls_and_telemetry_streams_outlast_the_idle_limit() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), SHORT_LIMIT).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let (mut streaming, connection) = connect(&broker, 65_535).await;
    let mut commands = streaming.send_request(telemetry()).await.unwrap().into_body();
    commands.frame().await.unwrap().unwrap();

    let receive = ReceiveMessageRequest {
        group: resource("G"),
        message_queue: Some(MessageQueue { topic: resource("T"), ..MessageQueue::default() }),
        batch_size: 1,
        auto_renew: true,
        long_polling_timeout: Some(prost_types::Duration { seconds: 5, nanos: 0 }),
        ..ReceiveMessageRequest::default()
    };
    let (mut polling, _) = connect(&broker, 65_535).await;
    let began = std::time::Instant::now();
    let answer = polling.send_request(call("ReceiveMessage", framed(&receive), true)).await;
    assert_eq!(answer.unwrap().status(), StatusCode::OK);
    assert!(began.elapsed() > Duration::from_secs(4));

    // A stalled call does not end the other calls of its connection.
    let stalled = streaming.send_request(call("SendMessage", vec![0], false)).await.unwrap();
    assert_eq!(stalled.status(), StatusCode::REQUEST_TIMEOUT);
    assert!(!connection.is_finished());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_stalled_connections_make_room_for_new_ones() {
    rmq_node::host::open_files::raise_limit();
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "serverChannelMaxIdleTimeSeconds=3600\n").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let (mut streaming, connection) = connect(&broker, 65_535).await;
    let mut commands = streaming.send_request(telemetry()).await.unwrap().into_body();
    commands.frame().await.unwrap().unwrap();
    let mut stalled = Vec::new();
    for _ in 0..1024 + 100 {
        stalled.push(sent(&broker, b"PRI").await);
    }
    let is_closed = |stream: &&TcpStream| {
        !stream
            .try_read(&mut [0])
            .is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    let are_evicted = || stalled.iter().filter(is_closed).count() >= 100;
    crate::support::waiting::in_task::until("100 connections are closed", are_evicted).await;
    let mut answer = String::new();
    let mut healthy = sent(&broker, b"GET /healthz HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    healthy.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    assert!(!connection.is_finished());
    broker.broker.stop().await;
}
