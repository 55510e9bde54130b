//! Tests requests from clients to servers and from servers to clients, and the responses.

use std::sync::Arc;
use std::time::Duration;

use rmq_protocol::frame::Request;
use rmq_remoting::client::Client;
use rmq_remoting::connection::CallError;
use rmq_remoting::server::Server;

use crate::remoting::peer::{ASK_BACK, ECHO, Echo, EchoRouter, HELD, NO_LIMIT, echo_server};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

fn client() -> Arc<Client> {
    Client::new(Arc::new(EchoRouter(Arc::new(Echo::default()))))
}

#[tokio::test]
async fn an_answer_does_not_wait_for_another_request() {
    let (server, state) = echo_server(NO_LIMIT).await;
    let address = server.local_addr().to_string();
    let client = client();
    let held = Request::of(HELD).with_body("held");
    let quick = Request::of(ECHO).with_body("quick");
    let held = client.call(&address, &held, PATIENCE);
    tokio::pin!(held);
    // The held request is sent before the quick one.
    tokio::select! {
        biased;
        _ = &mut held => panic!("answered while held"),
        answer = client.call(&address, &quick, PATIENCE) => {
            assert_eq!(answer.unwrap().body(), b"quick");
        }
    }
    state.release.notify_one();
    assert_eq!(held.await.unwrap().body(), b"held");
    assert_eq!(server.connections(), 1, "both went over one connection");
}

#[tokio::test]
async fn the_server_asks_its_client() {
    let (server, _) = echo_server(NO_LIMIT).await;
    let request = Request::of(ASK_BACK).with_body("and back");
    let address = server.local_addr().to_string();
    let answer = client().call(&address, &request, PATIENCE).await.unwrap();
    assert_eq!(answer.body(), b"and back");
}

#[tokio::test]
async fn a_late_answer_is_dropped_and_the_connection_stays() {
    let (server, state) = echo_server(NO_LIMIT).await;
    let address = server.local_addr().to_string();
    let client = client();
    let held = Request::of(HELD);
    let error = client.call(&address, &held, Duration::from_millis(50)).await.unwrap_err();
    assert!(matches!(error, CallError::Timeout { .. }), "{error}");
    assert!(error.to_string().contains(&address), "{error}");
    state.release.notify_one();
    let echo = Request::of(ECHO).with_body("next");
    assert_eq!(client.call(&address, &echo, PATIENCE).await.unwrap().body(), b"next");
    assert_eq!(server.connections(), 1);
}

#[tokio::test]
async fn a_call_fails_at_once_when_the_connection_ends() {
    let (server, state) = echo_server(NO_LIMIT).await;
    let address = server.local_addr().to_string();
    let client = client();
    let held = Request::of(HELD);
    let call = client.call(&address, &held, NO_LIMIT);
    let stop = async {
        until("the connection is there", || server.connections() == 1).await;
        server.stop().await;
    };
    let (answer, ()) = tokio::time::timeout(PATIENCE, async { tokio::join!(call, stop) })
        .await
        .expect("the call ends with its connection");
    assert!(matches!(answer, Err(CallError::Closed { .. })), "{answer:?}");
    drop(state);
}

#[tokio::test]
async fn a_client_finds_a_restarted_server_again() {
    let (server, state) = echo_server(NO_LIMIT).await;
    let local = server.local_addr();
    let address = local.to_string();
    let client = client();
    let echo = Request::of(ECHO).with_body("hello");
    client.call(&address, &echo, PATIENCE).await.unwrap();
    server.stop().await;
    let error = client.call(&address, &echo, PATIENCE).await.unwrap_err();
    assert!(
        matches!(error, CallError::Connect { .. } | CallError::Closed { .. }),
        "nobody listens: {error}"
    );
    let again = Server::bind(local, Arc::new(EchoRouter(state)), NO_LIMIT).await.unwrap();
    // After a failed attempt to connect, calls fail at once for a short time.
    let mut wait = Wait::begin();
    let answer = loop {
        match client.call(&address, &echo, PATIENCE).await {
            Ok(answer) => break answer,
            Err(error @ CallError::Connect { .. }) => wait.sleep(error).await,
            Err(error) => panic!("{error}"),
        }
    };
    assert_eq!(answer.body(), b"hello");
    assert_eq!(again.connections(), 1);
}

#[tokio::test]
async fn many_callers_share_a_connection_and_get_their_own_answers() {
    let (server, _) = echo_server(NO_LIMIT).await;
    let address = server.local_addr().to_string();
    let client = client();
    let calls = (0..200).map(|i| {
        let client = client.clone();
        let address = address.clone();
        tokio::spawn(async move {
            let body = format!("{i}-").repeat(i * 7);
            let request = Request::of(ECHO).with_body(body.clone());
            let answer = client.call(&address, &request, PATIENCE).await.unwrap();
            assert_eq!(answer.body(), body.as_bytes());
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap();
    }
    assert_eq!(server.connections(), 1);
}
