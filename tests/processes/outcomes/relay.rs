//! Stands between commands and a server, records their requests, and spoils a chosen one.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use std::{fmt, io};

use bytes::BytesMut;
use parking_lot::Mutex;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

/// What happens to a request. Where no answer comes, the connection breaks, so no run waits for a
/// timeout. The frozen master of `absence.rs` tests timeouts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    Refused,
    Lost,
    /// The server carries it out, and the answer is lost.
    Unanswered,
    /// The server does not get it, and the command gets the answer of an undisturbed run.
    Pretended,
    /// The server carries it out, and the command is killed before it has the answer.
    Killed,
}

/// One request of a run.
#[derive(Clone, Copy, PartialEq)]
pub struct Call {
    pub server: &'static str,
    pub code: RequestCode,
    /// Counts the requests with this server and code, from 1.
    pub number: usize,
}

impl Call {
    /// Whether the request can change stored state. A new request can, unless its name says otherwise.
    pub fn is_change(self) -> bool {
        !self.begins_with("GET_ QUERY_ SURVEY_ SEARCH_ VIEW_ PREVIEW_ PULL_ CHECK_")
            && !self.begins_with("AUTH_GET AUTH_LIST HEART_BEAT UNREGISTER_CLIENT")
    }

    pub fn is_send(self) -> bool {
        self.begins_with("SEND_")
    }

    /// Whether the request starts work that leaves no state to read back in a sound, new store.
    /// What a fast-forward delivers depends on the time, so only its response says what it has done.
    pub fn is_trigger(self) -> bool {
        self.begins_with("CLEAN_ DELETE_EXPIRED FAST_FORWARD SCRUB_ TRIGGER_")
    }

    fn begins_with(self, starts: &str) -> bool {
        starts.split(' ').any(|start| self.code.name().starts_with(start))
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} #{} to {}", self.code.name(), self.number, self.server)
    }
}

#[derive(Clone)]
pub struct Exchange {
    pub call: Call,
    pub answer: Option<Frame>,
}

/// A request of an undisturbed run, and the fault that it meets in another run.
#[derive(Clone)]
pub struct Plan {
    pub exchange: Exchange,
    pub fault: Fault,
}

impl Plan {
    fn spoils(&self, call: Call) -> bool {
        let chosen = self.exchange.call;
        // A producer repeats a send. Its command sees the refusal only if all attempts are refused.
        if self.fault == Fault::Refused && call.is_send() && call.number > chosen.number {
            return call.code == chosen.code;
        }
        call == chosen
    }
}

/// Decides for each request of a run what the relay does with it.
pub type Script = Box<dyn FnMut(Call, &Frame) -> Handling + Send>;

pub enum Handling {
    Forward,
    /// The server does not get the request.
    Answer(Response),
    /// The server gets this request instead.
    Replace(Request),
    /// The server gets the request after this time.
    Delay(Duration),
}

/// What the relays of a cluster do and see during one run.
#[derive(Default)]
pub struct Traffic {
    pub plan: Option<Plan>,
    pub script: Option<Script>,
    pub exchanges: Vec<Exchange>,
    pub is_spoiled: bool,
    pub has_forwarded_change: bool,
    pub is_kill_due: bool,
    /// Limits the answers on each connection.
    pub bytes_per_second: Option<u32>,
}

impl Traffic {
    fn next_call(&self, server: &'static str, code: RequestCode) -> Call {
        let mut call = Call { server, code, number: 1 };
        // Producers choose brokers at random, so the sends to all brokers are counted together.
        if call.is_send() {
            call.server = "any broker";
        }
        let earlier = self.exchanges.iter().map(|exchange| exchange.call);
        call.number +=
            earlier.filter(|other| other.server == call.server && other.code == code).count();
        call
    }
}

/// The traffic of the current run. A connection belongs to the run during which it was opened.
pub type CurrentTraffic = Arc<Mutex<Arc<Mutex<Traffic>>>>;

/// Dropping the value closes its port.
pub struct Relay(JoinHandle<()>);

impl Relay {
    pub fn start(
        server: &'static str,
        port: u16,
        server_port: u16,
        current: CurrentTraffic,
    ) -> Self {
        let listener = RUNTIME.block_on(TcpListener::bind(("127.0.0.1", port))).unwrap();
        Self(RUNTIME.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let traffic = current.lock().clone();
                let connection = Connection { server, traffic, open: HashMap::new() };
                tokio::spawn(connection.serve(client, server_port));
            }
        }))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Connection {
    server: &'static str,
    traffic: Arc<Mutex<Traffic>>,
    /// The index in [`Traffic::exchanges`] for the id of each request that waits for its answer.
    open: HashMap<i32, usize>,
}

enum Step {
    ToServer(Vec<u8>),
    ToServerAfter(Duration, Vec<u8>),
    ToClient(Vec<u8>),
    Discard,
    Disconnect,
}

impl Connection {
    async fn serve(mut self, client: TcpStream, server_port: u16) -> io::Result<()> {
        let mut client = Frames::new(client)?;
        let mut server = Frames::new(TcpStream::connect(("127.0.0.1", server_port)).await?)?;
        loop {
            let step = tokio::select! {
                frame = client.next() => self.on_request(frame?),
                frame = server.next() => self.on_answer(frame?),
            };
            match step {
                Step::ToServer(bytes) => server.stream.write_all(&bytes).await?,
                Step::ToServerAfter(delay, bytes) => {
                    tokio::time::sleep(delay).await;
                    server.stream.write_all(&bytes).await?;
                }
                Step::ToClient(bytes) => self.deliver(&bytes, &mut client.stream).await?,
                Step::Discard => {}
                Step::Disconnect => return Ok(()),
            }
        }
    }

    async fn deliver(&self, bytes: &[u8], client: &mut TcpStream) -> io::Result<()> {
        let Some(bytes_per_second) = self.traffic.lock().bytes_per_second else {
            return client.write_all(bytes).await;
        };
        for piece in bytes.chunks(16 << 10) {
            tokio::time::sleep(Duration::from_secs(piece.len() as u64) / bytes_per_second).await;
            client.write_all(piece).await?;
        }
        Ok(())
    }

    fn on_request(&mut self, request: Frame) -> Step {
        let mut traffic = self.traffic.lock();
        if traffic.is_kill_due {
            return Step::Discard;
        }
        if request.is_response() {
            return Step::ToServer(encode(request));
        }
        let call = traffic.next_call(self.server, request.request_code());
        self.open.insert(request.opaque, traffic.exchanges.len());
        traffic.exchanges.push(Exchange { call, answer: None });

        if let Some(plan) = traffic.plan.clone().filter(|plan| plan.spoils(call)) {
            traffic.is_spoiled = true;
            match plan.fault {
                Fault::Refused | Fault::Pretended if request.is_oneway() => return Step::Discard,
                Fault::Refused => {
                    return reply(
                        &request,
                        Response::refuse(ResponseCode::SystemError, "the relay refuses"),
                    );
                }
                Fault::Pretended => {
                    return reply(
                        &request,
                        plan.exchange.answer.map_or_else(Response::success, copy),
                    );
                }
                Fault::Lost => return Step::Disconnect,
                Fault::Killed => traffic.is_kill_due = request.is_oneway(),
                Fault::Unanswered => {}
            }
        }
        traffic.has_forwarded_change |= call.is_change();
        match traffic.script.as_mut().map_or(Handling::Forward, |script| script(call, &request)) {
            Handling::Forward => Step::ToServer(encode(request)),
            Handling::Answer(answer) => reply(&request, answer),
            Handling::Delay(delay) => Step::ToServerAfter(delay, encode(request)),
            Handling::Replace(other) => Step::ToServer(other.encode(request.opaque, false)),
        }
    }

    fn on_answer(&mut self, answer: Frame) -> Step {
        if !answer.is_response() {
            return Step::ToClient(encode(answer));
        }
        let mut traffic = self.traffic.lock();
        let exchange = &mut traffic.exchanges[self.open[&answer.opaque]];
        exchange.answer = Some(answer.clone());
        let call = exchange.call;
        match traffic.plan.as_ref().filter(|plan| plan.spoils(call)).map(|plan| plan.fault) {
            Some(Fault::Unanswered) => Step::Disconnect,
            Some(Fault::Killed) => {
                traffic.is_kill_due = true;
                Step::Discard
            }
            _ => Step::ToClient(encode(answer)),
        }
    }
}

struct Frames {
    stream: TcpStream,
    buffer: BytesMut,
}

impl Frames {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream, buffer: BytesMut::new() })
    }

    async fn next(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = Frame::take(&mut self.buffer).map_err(io::Error::other)? {
                return Ok(frame);
            }
            self.buffer.reserve(4096);
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

fn encode(frame: Frame) -> Vec<u8> {
    let bytes = frame.into_bytes();
    [&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()
}

fn copy(answer: Frame) -> Response {
    let reply =
        Response { code: answer.response_code(), ..Response::with_body(answer.body_bytes()) };
    reply.and_fields(answer.fields().to_list().unwrap())
}

fn reply(request: &Frame, reply: Response) -> Step {
    let mut bytes = Vec::new();
    reply.encode(request, &mut bytes);
    Step::ToClient(bytes)
}
