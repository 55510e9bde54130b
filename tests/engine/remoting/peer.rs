//! A server that echoes requests, and the connections of its clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::server::Server;
use tokio::sync::Notify;

use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::PATIENCE;
use crate::support::waiting::in_task::until;

/// Idle limit for tests that need none.
pub const NO_LIMIT: Duration = Duration::from_secs(3600);

/// Answered with the body of the request.
pub const ECHO: RequestCode = RequestCode::GetMaxOffset;
/// Answered after `Echo::release` is notified.
pub const HELD: RequestCode = RequestCode::PullMessage;
/// The server sends an echo request back to the client and passes its answer on.
pub const ASK_BACK: RequestCode = RequestCode::GetConsumerRunningInfo;
/// The handler panics.
pub const PANIC: RequestCode = RequestCode::CleanUnusedTopic;

/// State that the server shares with its test.
#[derive(Default)]
pub struct Echo {
    /// Releases one held request.
    pub release: Notify,
    /// Notified at the end of every connection.
    pub closed: Notify,
}

/// The router of an echo server.
pub struct EchoRouter(pub Arc<Echo>);

impl Router for EchoRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.drain(..) {
            let state = self.0.clone();
            let connection = connection.clone();
            match request.request_code() {
                HELD => drop(tokio::spawn(async move {
                    state.release.notified().await;
                    connection.reply(&request, &Response::with_body(request.body_bytes()));
                })),
                ASK_BACK => drop(tokio::spawn(async move {
                    let question = Request::of(ECHO).with_body(request.body_bytes());
                    let answer = connection.call(&question, PATIENCE).await.unwrap();
                    connection.reply(&request, &Response::with_body(answer.body_bytes()));
                })),
                PANIC => panic!("a handler failed, as the test asked for"),
                _ => connection.reply(&request, &Response::with_body(request.body_bytes())),
            }
        }
    }

    fn closed(&self, _: &Arc<Connection>) {
        self.0.closed.notify_one();
    }
}

/// Starts an echo server.
pub async fn echo_server(idle_limit: Duration) -> (Server, Arc<Echo>) {
    let state = Arc::new(Echo::default());
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let server = Server::bind(any, Arc::new(EchoRouter(state.clone())), idle_limit).await.unwrap();
    (server, state)
}

/// Records the connection of the last request.
#[derive(Default)]
struct Showing(Mutex<Option<Arc<Connection>>>);

impl Router for Showing {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        frames.clear();
        *self.0.lock() = Some(connection.clone());
    }
}

/// Returns a client and the server's side of its connection. The task of the connection is idle, or
/// will be soon.
pub async fn shown() -> (Server, AsyncPeer, Arc<Connection>) {
    let showing = Arc::new(Showing::default());
    let any = ([127, 0, 0, 1], 0).into();
    let server = Server::bind(any, showing.clone(), NO_LIMIT).await.unwrap();
    let mut peer = connect(&server).await;
    peer.write(&echo(1, "")).await;
    until("the request came", || showing.0.lock().is_some()).await;
    let connection = showing.0.lock().clone().unwrap();
    (server, peer, connection)
}

/// Connects a client whose writes leave at once, however small they are.
pub async fn connect(server: &Server) -> AsyncPeer {
    let peer = AsyncPeer::connect(server.local_addr()).await;
    peer.stream.set_nodelay(true).unwrap();
    peer
}

impl AsyncPeer {
    /// Asserts that the connection works, with an echo request.
    pub async fn works(&mut self) {
        self.write(&echo(77, "still here")).await;
        let answer = self.next().await.expect("an answer");
        assert_eq!((answer.opaque, answer.body()), (77, &b"still here"[..]));
    }
}

/// Encodes an echo request for `body`.
pub fn echo(opaque: i32, body: &str) -> Vec<u8> {
    Request::of(ECHO).with_body(body.to_owned()).encode(opaque, false)
}
