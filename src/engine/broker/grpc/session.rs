//! Connects a gRPC client to the request handlers of the broker, as an ordinary client inside this
//! process.
//!
//! The client is identified by its client id, whatever connections it uses, and with access control
//! also by its IP address. Its session lasts until it says goodbye or is silent for too long.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::status::status;
use crate::engine::broker::Broker;
use crate::engine::protocol::grpc::definition::{Code, Settings, Status};
use crate::engine::protocol::grpc::service::TelemetryCommand;
use crate::engine::protocol::names::ClientId;
use crate::engine::protocol::request::signature::ACCESS_KEY;
use crate::engine::protocol::version::Language;
use crate::engine::remoting::connection::{Connection, Router};
use crate::engine::remoting::frame::{Frame, HeaderForm, Request};

/// Most commands that wait for a client to read them.
const MAX_COMMANDS: usize = 64;

/// A client that makes no calls for this long is forgotten, like a client without heartbeats.
const SILENCE: Duration = Duration::from_secs(120);
/// The same for a client without a telemetry stream: its process has probably ended, and others wait for
/// the messages that it has received. Clients make a call every 10 s.
const SILENCE_ALONE: Duration = Duration::from_secs(30);

/// The sending end of a telemetry stream.
pub type Telemetry = mpsc::Sender<Result<TelemetryCommand, tonic::Status>>;

/// What a client says about itself in every call.
pub struct Introduction {
    pub peer: SocketAddr,
    pub local: SocketAddr,
    pub language: Language,
    /// Protocol version number.
    pub version: i32,
    /// The account that signs the calls of the client.
    pub access_key: Option<String>,
}

/// Handles what the broker sends although no call waits for it. Must not block.
#[derive(Clone)]
pub struct Unclaimed {
    pub broker: Weak<Broker>,
    /// Handles a question for the client.
    pub request: fn(&Broker, &Session, &Frame),
}

/// A connected client.
pub struct Session {
    pub client: ClientId,
    introduction: Introduction,
    connection: Arc<Connection>,
    router: Arc<dyn Router>,
    unclaimed: Unclaimed,
    next_opaque: AtomicI32,
    waiting: Mutex<HashMap<i32, oneshot::Sender<Frame>>>,
    /// The settings that the client has sent, with those of the server.
    pub settings: Mutex<Option<Arc<Settings>>>,
    telemetry: Mutex<Option<Telemetry>>,
    seen: Mutex<Instant>,
}

impl Session {
    /// Connects `client` to `router`.
    pub fn new(
        client: ClientId,
        introduction: Introduction,
        router: Arc<dyn Router>,
        unclaimed: Unclaimed,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| {
            let this = this.clone();
            let receiver = move |frame| {
                if let Some(session) = this.upgrade() {
                    session.receive(frame);
                }
            };
            let Introduction { peer, local, .. } = introduction;
            Self {
                client,
                connection: Connection::in_process(peer, local, Box::new(receiver)),
                introduction,
                router,
                unclaimed,
                next_opaque: AtomicI32::new(1),
                waiting: Mutex::default(),
                settings: Mutex::default(),
                telemetry: Mutex::default(),
                seen: Mutex::new(Instant::now()),
            }
        })
    }

    /// Whether the broker has closed the connection.
    pub fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    /// Notes that the client has made a call.
    pub fn touch(&self) {
        *self.seen.lock() = Instant::now();
    }

    /// Whether the client has made no call for so long at `now` that it must be gone.
    pub fn is_silent(&self, now: Instant) -> bool {
        let limit = if self.telemetry.lock().is_some() { SILENCE } else { SILENCE_ALONE };
        now.saturating_duration_since(*self.seen.lock()) > limit
    }

    /// Removes the client from its groups.
    pub fn end(&self) {
        self.connection.end(&*self.router);
        *self.telemetry.lock() = None;
    }

    /// Sends `request` to the broker, and waits for the answer.
    pub async fn call(&self, request: Request) -> Result<Frame, Status> {
        let mut answers = self.call_all(vec![request]).await;
        answers.pop().unwrap_or_else(|| Err(broken()))
    }

    /// Sends `requests` together, and waits for all answers.
    pub async fn call_all(&self, requests: Vec<Request>) -> Vec<Result<Frame, Status>> {
        let (mut frames, mut answers) = (Vec::new(), Vec::new());
        for mut request in requests {
            if let Some(access_key) = &self.introduction.access_key {
                request.fields.set(ACCESS_KEY, access_key.as_str());
            }
            let opaque = self.next_opaque.fetch_add(1, Ordering::Relaxed);
            let (answer, answered) = oneshot::channel();
            if let Some(frame) = self.frame(&request, opaque) {
                frames.push(frame);
                self.waiting.lock().insert(opaque, answer);
            }
            answers.push(answered);
        }
        self.router.handle(&self.connection, &mut frames);
        let mut results = Vec::with_capacity(answers.len());
        for answered in answers {
            results.push(answered.await.map_err(|_| broken()));
        }
        results
    }

    /// The address from which the client has made its first call.
    pub fn peer(&self) -> SocketAddr {
        self.introduction.peer
    }

    /// The account that signs the calls of the client.
    pub fn access_key(&self) -> Option<&str> {
        self.introduction.access_key.as_deref()
    }

    fn frame(&self, request: &Request, opaque: i32) -> Option<Frame> {
        // The binary form is shorter, but it has only 16 bits for the code.
        let is_short = i16::try_from(request.code.code()).is_ok();
        let form = if is_short { HeaderForm::Binary } else { HeaderForm::Json };
        let encoded = request.encode_as(form, opaque, false);
        let mut frame = Frame::decode(Bytes::from(encoded).slice(4..)).ok()?;
        frame.language = self.introduction.language;
        frame.version = self.introduction.version;
        Some(frame)
    }

    /// Handles a frame from the broker. Must not block.
    fn receive(&self, frame: Frame) {
        if !frame.is_response() {
            let broker = self.unclaimed.broker.upgrade();
            return broker.iter().for_each(|b| (self.unclaimed.request)(b, self, &frame));
        }
        if let Some(answer) = self.waiting.lock().remove(&frame.opaque) {
            // The client may have cancelled its call.
            drop(answer.send(frame));
        }
    }

    /// Passes the answer of the client to a question to the broker.
    pub fn answer(&self, answer: Frame) {
        self.connection.complete(answer);
    }

    /// Protocol version number of the client.
    pub fn version(&self) -> i32 {
        self.introduction.version
    }

    /// Uses `telemetry` for commands to the client.
    pub fn open_telemetry(&self, telemetry: Telemetry) {
        *self.telemetry.lock() = Some(telemetry);
    }

    /// Stops using `telemetry`, because its stream has ended.
    pub fn close_telemetry(&self, telemetry: &Telemetry) {
        let mut open = self.telemetry.lock();
        if open.as_ref().is_some_and(|open| open.same_channel(telemetry)) {
            *open = None;
        }
    }

    /// Sends `command` to the client. Drops it if the client has no telemetry stream or does not read
    /// it.
    pub fn command(&self, command: TelemetryCommand) {
        let telemetry = self.telemetry.lock();
        if telemetry.as_ref().is_none_or(|open| open.try_send(Ok(command)).is_err()) {
            tracing::debug!(client = %self.client, "the client receives no commands");
        }
    }
}

/// A new telemetry stream.
pub fn telemetry() -> (Telemetry, mpsc::Receiver<Result<TelemetryCommand, tonic::Status>>) {
    mpsc::channel(MAX_COMMANDS)
}

fn broken() -> Status {
    status(Code::InternalServerError, "the broker has not answered")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::{Arc, Weak};
    use std::time::{Duration, Instant};

    use super::{Introduction, Session, Unclaimed, telemetry};
    use crate::engine::protocol::names::ClientId;
    use crate::engine::protocol::version::Language;
    use crate::engine::remoting::connection::NoRequests;

    #[test]
    fn a_client_without_telemetry_is_gone_earlier() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let introduction = Introduction {
            peer: address,
            local: address,
            language: Language::Java,
            version: 0,
            access_key: None,
        };
        let unclaimed = Unclaimed { broker: Weak::new(), request: |_, _, _| {} };
        let router = Arc::new(NoRequests);
        let session = Session::new(ClientId::from("c"), introduction, router, unclaimed);
        let (open, _commands) = telemetry();
        let is_silent = |s| session.is_silent(Instant::now() + Duration::from_secs(s));
        assert_eq!([is_silent(25), is_silent(35)], [false, true]);
        session.open_telemetry(open.clone());
        assert_eq!([is_silent(35), is_silent(125)], [false, true]);
        session.close_telemetry(&open);
        assert!(is_silent(35));
    }
}
