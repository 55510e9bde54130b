//! What the port for clients answers to HTTP, and how its connections end.

use std::io::ErrorKind;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::broker::support::TestBroker;

async fn status_of(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_need_no_metrics_and_other_pages_are_errors() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "monitorEnable=false").await;
    let call = "/apache.rocketmq.v2.MessagingService/QueryRoute";
    let pages = [
        ("/healthz", "200"),
        ("/readyz", "200"),
        ("/metrics", "404"),
        ("/x", "404"),
        (call, "415"),
    ];
    for (path, status) in pages {
        assert_eq!(status_of(&broker.address, path).await, status, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_resets_the_connections() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let mut stream = TcpStream::connect(&broker.address).await.unwrap();
    let request = Request::of(RequestCode::GetAllDelayOffset).encode(1, false);
    stream.write_all(&request).await.unwrap();
    stream.read_u32().await.unwrap();
    broker.broker.stop().await;
    let end = stream.read_to_end(&mut Vec::new()).await;
    assert_eq!(end.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
}
