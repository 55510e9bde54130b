//! Tests whose word about the address of a client counts for access control.

use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::request;
use super::users::{ON, add_user, as_user};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::async_connection::AsyncPeer;

const TEXT: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 10911\r\n";
/// A header of version 2 with the addresses of [`TEXT`], followed by an empty extension.
const BINARY: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0f\xc0\0\x02\x07\xc0\0\x02\x01\x0f\xa0\x2a\x9f\x04\0\0";

/// Passes one connection on to `broker`, after `header`. Returns its own address.
async fn balancer(broker: &TestBroker, header: &[u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut out = TcpStream::connect(&broker.address).await.unwrap();
    for byte in header {
        out.write_u8(*byte).await.unwrap();
    }
    tokio::spawn(
        async move { copy_bidirectional(&mut listener.accept().await?.0, &mut out).await },
    );
    address
}

async fn readable(user: TestClient, more: &str) -> Vec<&'static str> {
    let mut topics = Vec::new();
    for topic in ["Near", "Far", "Both"] {
        topics.extend(
            (user
                .call(request(
                    RequestCode::GetMaxOffset,
                    &format!("topic={topic} queueId=0 {more}"),
                ))
                .await
                .response_code()
                == ResponseCode::Success)
                .then_some(topic),
        );
    }
    topics
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_trusted_balancer_or_console_replaces_its_own_address() {
    for (trusted, of_balancer, of_console) in [
        ("192.0.2.1", ["Near", "Both"], &["Both"][..]),
        ("127.0.0.1", ["Far", "Both"], &["Far", "Both"]),
    ] {
        let root = tempfile::tempdir().unwrap();
        let broker =
            TestBroker::start(root.path(), &format!("{ON}trustedBalancers={trusted}")).await;
        add_user(
            &broker.address,
            "app",
            "+Topic:Near=Get@127.0.0.1 +Topic:Far=Get@192.0.2.7 +Topic:Both=Get",
        )
        .await;
        for header in [TEXT, BINARY] {
            assert_eq!(
                readable(as_user(&balancer(&broker, header).await, "app"), "").await,
                of_balancer
            );
        }
        assert_eq!(
            readable(as_user(&broker.address, "app"), "rmqBrowser=192.0.2.7").await,
            of_console
        );
        let forger = TestClient::signing(&broker.address, Some(Credentials::new("app", "guessed")));
        assert_eq!(readable(forger, "rmqBrowser=192.0.2.7").await, [""; 0]);
        broker.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_header_ends_the_connection() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let endless = format!("PROXY {}", "x".repeat(200));
    for header in
        [&b"PROXY TCP4 a b c d\r\n"[..], endless.as_bytes(), b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\0"]
    {
        let mut raw = AsyncPeer::connect(&broker.address).await;
        raw.write(
            &[header, &request(RequestCode::GetSystemTopicListFromBroker, "").encode(1, false)[..]]
                .concat(),
        )
        .await;
        assert!(raw.next().await.is_none(), "{header:?}");
    }
    broker.broker.stop().await;
}
