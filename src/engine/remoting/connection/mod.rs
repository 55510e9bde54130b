//! Runs a TCP connection of a server or a client. One task reads frames, passes them to the router,
//! and writes responses when they are ready.
//!
//! The state lives as long as the socket and is not persisted. Invariants:
//!
//! * The router receives frames in the order in which they arrived.
//! * A server stops reading while the peer does not read its responses. If the responses to requests
//!   that were already read still exceed a limit, the connection is closed.
//! * A client never stops reading. Two nodes that send each other large amounts of data therefore
//!   cannot block each other.
//! * A request is removed from `pending` exactly once: by its response, by its timeout or at the end
//!   of the connection.

mod diverting;
mod driver;

use std::collections::HashMap;
use std::io::{self};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};

use self::diverting::Diverted;
use super::dial::other_protocol::OtherProtocol;
use super::http::HttpService;
use super::outbox::Outbox;
use super::socket::{self, SharedStream};
use super::unread::{MAX_PER_CONNECTION, STEP, Unread};
use rmq_protocol::frame::{Frame, FrameError, HeaderForm, Request, Response};
use rmq_protocol::request::namespace::Namespace;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::addresses::Ends;
use rmq_util::text::elapsed_text;

/// If this many bytes arrive during the timeout of a call, its response may be on the way behind them.
const BUSY_LINK_BYTES: u64 = 8 << 10;
/// How often the timeout of a call begins again on a busy link.
const MAX_EXTENSIONS: u32 = 100;

/// Handles the requests that arrive on connections.
pub trait Router: Send + Sync + 'static {
    /// Handles complete frames in order, and removes them from `frames`. While the connection [has
    /// too much data to write](Connection::is_crowded), the last frames may stay in `frames`. The
    /// next call passes them again, before any new ones. Must not block: work that waits runs in a
    /// worker or a task, which responds through the connection.
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>);

    /// Whether a stranger may send `request` to a server without access control (`gate.rs`).
    fn is_public(&self, _request: &Frame) -> bool {
        false
    }

    /// Serves connections to the same port on which the client speaks HTTP.
    fn http(&self) -> Option<Arc<dyn HttpService>> {
        None
    }

    /// Called when a connection has ended, unless it was rejected before its first frame.
    fn closed(&self, connection: &Arc<Connection>) {
        let _ = connection;
    }
}

/// Rejects all requests. For connections on which the peer sends only responses.
pub struct NoRequests;

impl Router for NoRequests {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.drain(..) {
            connection.reply(&request, &Response::not_supported(request.code));
        }
    }
}

/// Receives the frames for a client in this process. Must not block.
pub type Receiver = Box<dyn Fn(Frame) + Send + Sync>;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    /// The peer closed it.
    #[error("closed by the peer")]
    Peer,
    /// This side closed the connection.
    #[error("closed on this side")]
    Asked,
    /// There was no traffic for the idle limit.
    #[error("idle for {0:?}")]
    Idle(Duration),
    /// Too many responses are queued that the peer does not read.
    #[error("the peer does not read its responses")]
    AnswersNotTaken,
    /// The peer sent something that is not a frame.
    #[error("malformed frame: {0}")]
    Frame(#[from] FrameError),
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Error returned when a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The connection could not be opened.
    #[error("connect to {address} failed: {source}")]
    Connect {
        /// Address of the server.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// The server was reached, but the TLS handshake failed.
    #[error("TLS handshake with {address} failed: {problem}")]
    Handshake {
        /// Address of the server.
        address: String,
        /// The cause.
        problem: String,
    },
    /// There was no response within the time limit.
    #[error("no answer from {address} within {}", elapsed_text(*after))]
    Timeout {
        /// Address of the server.
        address: String,
        /// The time limit.
        after: Duration,
    },
    /// The connection ended before the response arrived.
    #[error("the connection to {address} was closed before it answered")]
    Closed {
        /// Address of the server.
        address: String,
    },
    /// The client is read-only, and has not sent a request that changes something.
    #[error("the context is read-only, so the request {request} was not sent")]
    ReadOnly {
        /// Name of the request.
        request: &'static str,
    },
}

/// Which side of the connection this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    /// Accepted the connection. Stops reading while the peer does not read its responses.
    Server,
    /// Opened the connection. Never stops reading: it mostly receives responses, which cause no new
    /// data to write.
    Client,
}

/// Appends a request with the given number to a buffer.
pub(crate) type Encode<'e> = &'e (dyn Fn(i32, &mut Vec<u8>) + Sync);

/// Receives the response code of each request, and how long the request has taken.
pub trait ResponseLog: Send + Sync {
    fn answered(&self, connection: u64, request: &Frame, code: ResponseCode, took: Duration);
}

/// A connection, shared by its task and all threads that send on it.
pub struct Connection {
    id: u64,
    side: Side,
    peer: SocketAddr,
    /// The address of the client, if `peer` is a broker that relays its connection.
    relayed_for: OnceLock<SocketAddr>,
    /// The address that a trusted load balancer at `peer` has named.
    announced: OnceLock<SocketAddr>,
    /// The address that a client has dialled. `peer` can be a proxy.
    pub(super) server_address: OnceLock<String>,
    /// Set if the server has responded in another protocol.
    other_protocol: OnceLock<OtherProtocol>,
    local: SocketAddr,
    unread: Arc<Unread>,
    /// The client, if it is in this process.
    receiver: Option<Receiver>,
    pub response_log: OnceLock<Arc<dyn ResponseLog>>,
    /// The namespace that the requests of the client name.
    pub namespace: OnceLock<Namespace>,
    /// Whether a name of the client was put into `namespace`. It then gets all frames with plain names.
    pub needs_plain_names: AtomicBool,
    diverted: Diverted,
    outbox: Outbox,
    closing: AtomicBool,
    /// Whether the connection ends with a TCP reset.
    resets: AtomicBool,
    closed: AtomicBool,
    is_marked: AtomicBool,
    /// Whether the client has presented a certificate that a trusted authority has signed.
    pub(super) is_certified: AtomicBool,
    next_opaque: AtomicI32,
    pending: Mutex<HashMap<i32, oneshot::Sender<Frame>>>,
    /// Calls that have not returned, including those whose response has arrived.
    calls: AtomicUsize,
    /// Requests of the peer, other than polls, that were forwarded to another node and have no response yet.
    pub(super) passed_on: AtomicUsize,
    /// False while a gRPC client has no telemetry stream.
    pub accepts_requests: AtomicBool,
    /// Bytes that were taken from the outbox, but are not written to the socket yet.
    unwritten: AtomicUsize,
    written: Notify,
    /// Bytes that have arrived on the client's side.
    received: AtomicU64,
    /// Whether a call outlasts its timeout while much data arrives.
    pub(super) waits_while_receiving: AtomicBool,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "connection {} with {}", self.id, self.peer)
    }
}

impl Connection {
    /// Creates the client's side of a connection over `stream`. Returns it with the stream for
    /// [`Connection::run`]. While the connection's task sleeps, other threads write directly to the
    /// socket.
    pub fn over(stream: TcpStream) -> io::Result<(Arc<Self>, SharedStream)> {
        let connection = Self::dialled(&stream)?;
        let stream = connection.share(stream);
        Ok((connection, stream))
    }

    /// Creates the client's side of a connection with the addresses of `stream`.
    /// [`Connection::run`] may use another stream, such as a TLS stream over this one.
    pub fn dialled(stream: &TcpStream) -> io::Result<Arc<Self>> {
        Self::over_socket(stream, Side::Client, Arc::default())
    }

    /// Creates the server's side of a connection. Its queued responses are counted in `unread`.
    pub fn accepted(stream: &TcpStream, unread: Arc<Unread>) -> io::Result<Arc<Self>> {
        Self::over_socket(stream, Side::Server, unread)
    }

    /// Creates the server's side of a connection with a client in this process. The client passes
    /// its requests directly to a [`Router`]; `receiver` gets everything that is sent to the client.
    /// `peer` and `local` are the addresses of the connection on whose behalf the client acts.
    pub fn in_process(peer: SocketAddr, local: SocketAddr, receiver: Receiver) -> Arc<Self> {
        Self::new(Ends { peer, local }, Side::Server, Arc::default(), Some(receiver))
    }

    fn over_socket(stream: &TcpStream, side: Side, unread: Arc<Unread>) -> io::Result<Arc<Self>> {
        stream.set_nodelay(true)?;
        let ends = Ends { peer: stream.peer_addr()?, local: stream.local_addr()? };
        Ok(Self::new(ends, side, unread, None))
    }

    fn new(ends: Ends, side: Side, unread: Arc<Unread>, receiver: Option<Receiver>) -> Arc<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Arc::new(Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            side,
            peer: unmap(ends.peer),
            relayed_for: OnceLock::new(),
            announced: OnceLock::new(),
            server_address: OnceLock::new(),
            other_protocol: OnceLock::new(),
            local: unmap(ends.local),
            outbox: Outbox::new(&unread),
            unread,
            receiver,
            response_log: OnceLock::new(),
            namespace: OnceLock::new(),
            needs_plain_names: AtomicBool::new(false),
            diverted: Diverted::default(),
            closing: AtomicBool::new(false),
            resets: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            is_marked: AtomicBool::new(false),
            is_certified: AtomicBool::new(false),
            next_opaque: AtomicI32::new(1),
            pending: Mutex::default(),
            calls: AtomicUsize::new(0),
            passed_on: AtomicUsize::new(0),
            accepts_requests: AtomicBool::new(true),
            unwritten: AtomicUsize::new(0),
            written: Notify::new(),
            received: AtomicU64::new(0),
            waits_while_receiving: AtomicBool::new(false),
        })
    }

    /// Returns the stream for [`Connection::run`], for a connection without TLS. Other threads can
    /// then write directly to the socket.
    pub(super) fn share(&self, stream: TcpStream) -> SharedStream {
        let (stream, writer) = socket::share(stream);
        self.outbox.attach(writer);
        stream
    }

    /// Number of the connection, unique in this process.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The other end's address.
    pub fn peer(&self) -> SocketAddr {
        self.relayed_for.get().or(self.announced.get()).copied().unwrap_or(self.peer)
    }

    /// The address under which a client reaches the other end.
    pub fn server_address(&self) -> String {
        self.server_address.get().cloned().unwrap_or_else(|| self.peer.to_string())
    }

    /// The error of a call that the end of the connection leaves without a response.
    fn closed_error(&self) -> CallError {
        let address = self.server_address();
        match self.other_protocol.get() {
            Some(protocol) => CallError::Connect {
                address,
                source: io::Error::new(io::ErrorKind::InvalidData, *protocol),
            },
            None => CallError::Closed { address },
        }
    }

    /// Makes `client` the peer, because the other end is a trusted load balancer.
    pub(super) fn announce(&self, client: SocketAddr) {
        self.announced.get_or_init(|| unmap(client));
    }

    /// Makes `client` the peer, because the other end relays its connection. Only the first call counts.
    pub fn relay_for(&self, client: SocketAddr) {
        self.relayed_for.get_or_init(|| client);
    }

    /// Whether the client has presented a certificate that a trusted authority has signed.
    pub fn has_verified_certificate(&self) -> bool {
        self.is_certified.load(Ordering::Relaxed)
    }

    /// Whether [`Connection::relay_for`] was called.
    pub fn is_relayed(&self) -> bool {
        self.relayed_for.get().is_some()
    }

    /// Whether a forwarded request of the peer still waits for the response of another node. Polls do not count.
    pub fn awaits_other_node(&self) -> bool {
        self.passed_on.load(Ordering::Acquire) > 0
    }

    /// Sets a flag for the router. Returns whether it was not set before.
    pub fn mark(&self) -> bool {
        !self.is_marked.load(Ordering::Relaxed) && !self.is_marked.swap(true, Ordering::Relaxed)
    }

    /// This end's address.
    pub fn local(&self) -> SocketAddr {
        self.local
    }

    /// The addresses of both ends, as a server sees them.
    pub fn ends(&self) -> Ends {
        Ends { peer: self.peer(), local: self.local }
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Sends the response to `request`, unless the request is a one-way request.
    pub fn reply(&self, request: &Frame, reply: &Response) {
        if !request.is_oneway() {
            self.write(|out| reply.encode(request, out));
        }
        self.log_response(request, reply.code);
    }

    /// Reports the response `code` of `request` to the [`ResponseLog`], if there is one.
    pub fn log_response(&self, request: &Frame, code: ResponseCode) {
        if let Some(log) = self.response_log.get()
            && let Some(arrived) = request.arrived
        {
            log.answered(self.id(), request, code, arrived.elapsed());
        }
    }

    /// Whether the client is in this process, and stands for a gRPC client.
    pub fn is_in_process(&self) -> bool {
        self.receiver.is_some()
    }

    /// Sends the encoded frames that `fill` appends. The calling thread may write them to the
    /// socket.
    pub fn write(&self, fill: impl FnOnce(&mut Vec<u8>)) {
        self.write_with_slices(fill, Vec::new());
    }

    /// Like [`Connection::write`], but never writes on the calling thread. For threads that must
    /// not spend time on the socket.
    pub fn write_later(&self, fill: impl FnOnce(&mut Vec<u8>)) {
        if self.diverted.has_any() {
            return self.write_or_divert(frames_of(fill, &[]));
        }
        if self.needs_plain_names.load(Ordering::Relaxed) {
            self.outbox.append_later(|out| self.write_plain(fill, &[], out));
        } else {
            self.outbox.append_later(fill);
        }
        self.pass_frames();
    }

    /// Sends a frame whose encoded head is appended by `fill`, and whose body is `slices`. The
    /// calling thread may write it to the socket.
    pub fn write_with_slices(&self, fill: impl FnOnce(&mut Vec<u8>), slices: Vec<Bytes>) {
        if self.diverted.has_any() {
            return self.write_or_divert(frames_of(fill, &slices));
        }
        self.write_undiverted(fill, slices);
    }

    fn write_undiverted(&self, fill: impl FnOnce(&mut Vec<u8>), slices: Vec<Bytes>) {
        if self.needs_plain_names.load(Ordering::Relaxed) {
            self.outbox.append(|out| self.write_plain(fill, &slices, out));
        } else {
            self.outbox.append_with_slices(fill, slices);
        }
        self.pass_frames();
    }

    /// Appends the frames of `fill` and `slices` to `out`, without the namespace of the client in their names.
    #[cold]
    fn write_plain(&self, fill: impl FnOnce(&mut Vec<u8>), slices: &[Bytes], out: &mut Vec<u8>) {
        if let Some(namespace) = self.namespace.get() {
            frames_of(fill, slices).iter().for_each(|frame| namespace.write_plain(frame, out));
        }
    }

    /// Sends a frame as it was received.
    pub fn pass_on(&self, frame: Frame) {
        self.write_or_divert([frame]);
    }

    /// Sends a one-way request, which has no response.
    pub fn send_oneway(&self, request: &Request) {
        let opaque = self.next_opaque.fetch_add(1, Ordering::Relaxed);
        self.write(|out| request.write(HeaderForm::Json, opaque, true, out));
    }

    /// Sends a request and waits for its response.
    pub async fn call(&self, request: &Request, timeout: Duration) -> Result<Frame, CallError> {
        self.call_with_slices(request, Vec::new(), timeout).await
    }

    /// Like [`Connection::call`], with `slices` of mapped files after the body. They are not copied.
    pub async fn call_with_slices(
        &self,
        request: &Request,
        slices: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Frame, CallError> {
        let more = slices.iter().map(Bytes::len).sum();
        self.call_encoded(
            &|opaque, out| request.write_start(HeaderForm::Json, opaque, 0, more, out),
            slices,
            timeout,
        )
        .await
    }

    /// Like [`Connection::call_with_slices`] for a request that `encode` writes, given its number.
    pub(crate) async fn call_encoded(
        &self,
        encode: Encode<'_>,
        slices: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Frame, CallError> {
        let opaque = self.next_opaque.fetch_add(1, Ordering::Relaxed);
        let (sender, mut response) = oneshot::channel();
        self.pending.lock().insert(opaque, sender);

        // Checked after the insertion, because the end of the connection clears `pending` only once.
        if self.is_closed() {
            self.pending.lock().remove(&opaque);
            return Err(self.closed_error());
        }
        let _pending_call = PendingCall { connection: self, opaque };

        // Other callers may be about to send too, so the task of the connection writes for all.
        if self.calls.fetch_add(1, Ordering::Relaxed) > 0 && slices.is_empty() {
            self.write_later(|out| encode(opaque, out));
        } else {
            self.write_with_slices(|out| encode(opaque, out), slices);
        }

        // The timeout begins again while much data arrives, if `waits_while_receiving` is set.
        for _ in 0..=MAX_EXTENSIONS {
            let received_before = self.received.load(Ordering::Relaxed);
            match tokio::time::timeout(timeout, &mut response).await {
                Ok(Ok(frame)) => return Ok(frame),
                Ok(Err(_)) => return Err(self.closed_error()),
                Err(_) if self.is_busy_since(received_before) => {}
                Err(_) => break,
            }
        }
        Err(CallError::Timeout { address: self.peer.to_string(), after: timeout })
    }

    fn is_busy_since(&self, received_before: u64) -> bool {
        self.waits_while_receiving.load(Ordering::Relaxed)
            && self.received.load(Ordering::Relaxed) - received_before >= BUSY_LINK_BYTES
    }

    /// Waits until less than 8 MiB are queued for the peer, or the connection has ended.
    pub async fn until_room(&self) {
        loop {
            let mut written = pin!(self.written.notified());
            written.as_mut().enable();
            if self.waiting() < MAX_PER_CONNECTION || self.is_closed() {
                return;
            }
            written.await;
        }
    }

    /// Number of bytes that are not written to the socket yet.
    fn waiting(&self) -> usize {
        self.unwritten.load(Ordering::Acquire) + self.outbox.waiting()
    }

    /// Whether so much data is queued for the peer that the router should not add more: 8 MiB, or
    /// less if many other peers do not read their responses. Always false on the client's side.
    pub fn is_crowded(&self) -> bool {
        self.side == Side::Server && self.is_too_much(self.waiting())
    }

    /// Passes `frames` to `handle` one by one. While the connection is crowded, stops at the first
    /// frame whose response `may_be_long`, and leaves this frame and the following ones in `frames`.
    pub fn hand_over(
        &self,
        frames: &mut Vec<Frame>,
        may_be_long: impl Fn(&Frame) -> bool,
        mut handle: impl FnMut(Frame),
    ) {
        let mut deferred = Vec::new();
        let mut incoming = frames.drain(..);
        while let Some(frame) = incoming.next() {
            if may_be_long(&frame) && self.is_crowded() {
                deferred.push(frame);
                deferred.extend(incoming.by_ref());
            } else {
                handle(frame);
            }
        }
        drop(incoming);
        frames.append(&mut deferred);
    }

    fn is_too_much(&self, waiting: usize) -> bool {
        waiting >= STEP && waiting >= self.unread.share()
    }

    /// Closes the connection after its queued data has been written.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
        if self.receiver.is_some() {
            self.closed.store(true, Ordering::Release);
        }
        self.outbox.wake();
    }

    /// Like [`Connection::close`], but with a TCP reset if the server was bound for that. After an
    /// orderly close, Java 4.9 clients wait for their open requests until the timeout.
    pub fn reset(&self) {
        self.resets.store(true, Ordering::Release);
        self.close();
    }

    /// Whether [`Connection::reset`] was called.
    pub(super) fn is_reset(&self) -> bool {
        self.resets.load(Ordering::Acquire)
    }

    /// Ends a connection with a client in this process, and notifies `router`.
    pub fn end(self: &Arc<Self>, router: &dyn Router) {
        drop(Ended { connection: self, router });
    }
}

impl Connection {
    /// Passes the queued frames to a client in this process.
    fn pass_frames(&self) {
        let Some(receiver) = &self.receiver else { return };
        let mut frames = self.outbox.take_all();
        // This process encoded the frames, so they are valid.
        while let Ok(Some(frame)) = Frame::take(&mut frames) {
            receiver(frame);
        }
    }

    /// Passes a response to the caller of [`Connection::call`].
    pub fn complete(&self, response: Frame) {
        let waiter = self.pending.lock().remove(&response.opaque);
        match waiter {
            // If the caller has just timed out, the response is dropped.
            Some(waiter) => drop(waiter.send(response)),
            None => tracing::debug!(peer = %self.peer(), opaque = response.opaque, "late answer"),
        }
    }
}

/// The frames that `fill` and `slices` encode.
#[cold]
fn frames_of(fill: impl FnOnce(&mut Vec<u8>), slices: &[Bytes]) -> Vec<Frame> {
    let mut bytes = Vec::new();
    fill(&mut bytes);
    slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
    let mut frames = BytesMut::from(Bytes::from(bytes));
    // This process encoded the frames, so they are valid.
    std::iter::from_fn(|| Frame::take(&mut frames).ok().flatten()).collect()
}

/// Cleans up when the task of a connection ends, even if a handler panicked.
struct Ended<'c> {
    connection: &'c Arc<Connection>,
    router: &'c dyn Router,
}

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.connection.closed.store(true, Ordering::Release);
        self.connection.outbox.close();
        self.connection.pending.lock().clear();
        self.connection.written.notify_waiters();
        self.router.closed(self.connection);
    }
}

/// Removes a request from `pending` when the caller stops waiting, for whatever reason.
struct PendingCall<'c> {
    connection: &'c Connection,
    opaque: i32,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.connection.pending.lock().remove(&self.opaque);
        self.connection.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Converts an IPv4 address that is mapped to IPv6, as on an IPv6 socket, back to IPv4.
fn unmap(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
