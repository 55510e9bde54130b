//! Serves HTTP connections, and recognizes clients that speak HTTP on a port for frames.
//!
//! The first byte decides: HTTP begins with a letter. In a frame, this byte is the highest one of the
//! length, and no frame is long enough to have a letter there.

mod calls;
pub(crate) mod preface;

use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use self::calls::Calls;
use self::preface::Start;
use super::stalled::{Activity, Busy, Waiting, WatchedStream};
use super::tls::ClientTls;
use rmq_util::addresses::Ends;
use rmq_util::addresses::connecting::connect;
use rmq_util::monitor::Metrics;
use rmq_util::tasks::spawn;

/// Size in bytes of the buffer through which the start of a TLS connection is read. Larger reads
/// bypass it.
pub const PEEK_LEN: usize = 16;

/// A connection without traffic is checked after this time, and closed if the client does not respond.
const PING_INTERVAL: Duration = Duration::from_secs(40);
/// Time for the responses to running requests when the server stops. Streams of commands do not end by
/// themselves.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// A new connection is not asked to leave during this time, so that its first calls do not fail.
const STARTUP_GRACE: Duration = Duration::from_millis(100);
/// Maximum number of requests of one connection that run at the same time.
const MAX_REQUESTS: u32 = 2048;
/// Maximum number of requests of one connection that may be cancelled before the server has begun to handle them.
const MAX_CANCELLED: usize = 16_384;

/// Maximum number of HTTP connections of a port that wait for their clients.
const MAX_WAITING: usize = 1024;
/// Time for which a port that serves only HTTP waits for a client.
const IDLE_LIMIT: Duration = Duration::from_secs(30);
/// Pause after a failed accept, which usually means that no file descriptors are left.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection, with or without TLS.
pub trait HttpStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> HttpStream for S {}

/// The body of a response.
pub type HttpBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// A response that is not ready yet.
pub type PendingResponse = Pin<Box<dyn Future<Output = Response<HttpBody>> + Send>>;

/// Handles HTTP requests.
pub trait HttpService: Send + Sync {
    /// Responds to a request that arrived on `connection`.
    fn answer(&self, request: Request<Incoming>, connection: Ends) -> PendingResponse;

    /// Adds the metrics of this service to those of the server whose port it shares.
    fn collect(&self, _metrics: &mut Metrics) {}
}

/// Boxes the body of a response, as an [`HttpService`] must return it.
pub fn boxed<B>(response: Response<B>) -> Response<HttpBody>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    response.map(|body| body.map_err(Into::into).boxed_unsync())
}

/// A response with one line of plain text.
pub fn text_response(status: StatusCode, text: impl std::fmt::Display) -> Response<HttpBody> {
    let mut response = Response::new(Full::from(format!("{text}\n")));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    boxed(response)
}

/// The name and the password with which `headers` authenticate in the scheme `Basic`.
pub fn basic_login(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let login = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = login.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

/// Refuses a request for `reason`, and asks for a login in the scheme `Basic`.
pub fn login_required(reason: impl std::fmt::Display) -> Response<HttpBody> {
    let mut response = text_response(StatusCode::UNAUTHORIZED, reason);
    response
        .headers_mut()
        .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"rmq\""));
    response
}

/// Whether `request` is a call of a gRPC client.
pub fn is_grpc(request: &Request<Incoming>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Rejects a gRPC call that has arrived at the port of `server`, which serves none.
pub fn misdirected_grpc(server: &str) -> PendingResponse {
    let status = tonic::Status::unimplemented(format!(
        "this is the port of {server}; set the endpoint to a broker (usually port 10911, see \
         `rmq cluster list`) or a proxy"
    ));
    Box::pin(std::future::ready(status.into_http()))
}

/// The limits for the HTTP connections of one port (`stalled.rs`).
#[derive(Clone)]
pub(super) struct Limits {
    idle: Duration,
    waiting: Arc<Waiting>,
    sends_away: Option<watch::Sender<bool>>,
}

impl Limits {
    /// Limits with which the server waits for a client no longer than `idle`.
    pub(super) fn new(idle: Duration) -> Self {
        Self { idle, waiting: Waiting::new(MAX_WAITING), sends_away: None }
    }

    /// Once `sends_away` is true, each connection ends as at a stop, although the port stays open.
    pub(super) fn sending_away(self, sends_away: Option<watch::Sender<bool>>) -> Self {
        Self { sends_away, ..self }
    }
}

/// Waits until the client of a connection that has just begun should leave.
async fn until_sent_away(sends_away: Option<watch::Sender<bool>>) {
    let Some(sends_away) = sends_away else { return std::future::pending().await };
    let mut leaves = sends_away.subscribe();
    tokio::time::sleep(STARTUP_GRACE).await;
    // Cannot fail, because this function has a sender.
    drop(leaves.wait_for(|leaves| *leaves).await);
}

/// A request whose response has not begun.
struct PendingRequest {
    activity: Arc<Activity>,
    /// Present once the request has arrived completely.
    busy: Mutex<Option<Busy>>,
}

/// Reports that a request has arrived completely, by being dropped.
///
/// Until then, the idle limit applies to a request with a body: the server cannot tell whether its service
/// still waits for the client. A service whose responses can take longer drops this value with the body.
pub struct Arrival(Weak<PendingRequest>);

impl Arrival {
    /// Lets a gRPC call report its arrival. tonic drops the extensions when a handler takes the decoded
    /// request, so a long poll has no time limit. A telemetry stream keeps its limit until its settings are
    /// accepted.
    pub fn attach_to_call(request: &mut Request<Incoming>) {
        if !request.uri().path().ends_with("/Telemetry") {
            let arrival = Arc::new(Self::of(request));
            request.extensions_mut().insert(arrival);
        }
    }

    pub fn of(request: &Request<Incoming>) -> Self {
        Self(request.extensions().get::<Weak<PendingRequest>>().cloned().unwrap_or_default())
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        if let Some(request) = self.0.upgrade() {
            request.busy.lock().get_or_insert_with(|| request.activity.busy());
        }
    }
}

/// Identifies the connection of a request, and tells whether it is still open.
#[derive(Clone)]
pub struct Lifeline(Weak<Activity>);

impl Lifeline {
    pub fn of(request: &Request<Incoming>) -> Self {
        let pending = request.extensions().get::<Weak<PendingRequest>>().and_then(Weak::upgrade);
        Self(pending.map(|request| Arc::downgrade(&request.activity)).unwrap_or_default())
    }

    pub fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Closes the connection, and drops its open requests.
    pub fn cut(&self) {
        if let Some(activity) = self.0.upgrade() {
            activity.evict();
        }
    }
}

impl PartialEq for Lifeline {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

/// The body of a response. Its connection is busy while the next part is not ready.
struct WatchedBody {
    body: HttpBody,
    activity: Arc<Activity>,
    busy: Option<Busy>,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self { body, activity, busy } = &mut *self;
        let frame = Pin::new(body).poll_frame(cx);
        if frame.is_ready() {
            *busy = None;
        } else {
            busy.get_or_insert_with(|| activity.busy());
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Lets `http` handle `request`. Responds with status 408 if the request does not arrive completely within `limit`.
fn respond_watched(
    http: &dyn HttpService,
    mut request: Request<Incoming>,
    connection: Ends,
    activity: Arc<Activity>,
    limit: Duration,
) -> impl Future<Output = Result<Response<WatchedBody>, !>> + use<> {
    activity.record_progress();
    let busy = Mutex::new(request.body().is_end_stream().then(|| activity.busy()));
    let pending = Arc::new(PendingRequest { activity: activity.clone(), busy });
    // `Arrival` and `Lifeline` find the request through this extension.
    request.extensions_mut().insert(Arc::downgrade(&pending));

    let mut responding = http.answer(request, connection);
    async move {
        let response = match timeout(limit, &mut responding).await {
            Ok(response) => response,
            // The request has arrived, so the service may take as long as it needs.
            Err(_) if pending.busy.lock().is_some() => responding.await,
            Err(_) => {
                let mut late = Response::new(HttpBody::default());
                *late.status_mut() = StatusCode::REQUEST_TIMEOUT;
                late
            }
        };
        Ok(response.map(|body| WatchedBody { body, activity, busy: None }))
    }
}

/// Lets `http` handle the requests on `stream` until it ends, or the client stalls for 30 seconds. Once
/// `stopped` is true, accepts no more requests, and ends the connection after the responses to the running
/// ones.
pub async fn serve(
    http: Arc<dyn HttpService>,
    stream: Box<dyn HttpStream>,
    connection: Ends,
    stopped: watch::Receiver<bool>,
) {
    serve_within(Limits::new(IDLE_LIMIT), http, stream, connection, stopped).await;
}

/// Like [`serve`], for a connection of a port with `limits`.
pub(super) async fn serve_within(
    limits: Limits,
    http: Arc<dyn HttpService>,
    stream: Box<dyn HttpStream>,
    connection: Ends,
    mut stopped: watch::Receiver<bool>,
) {
    let Limits { idle, waiting, sends_away } = limits;
    let activity = Activity::new(waiting);
    let service =
        service_fn(|request| respond_watched(&*http, request, connection, activity.clone(), idle));

    // This executor runs the HTTP/2 calls in this task. With a task for each call, threads would
    // compete for the lock of the connection, and responses would not be written together.
    let calls = Calls::default();
    let mut server = auto::Builder::new(calls.clone());
    server.http1().timer(TokioTimer::new());
    server.http2().timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
    server.http2().max_concurrent_streams(MAX_REQUESTS);
    // After a stall, the client has cancelled calls that this server has not even read.
    server.http2().max_pending_accept_reset_streams(MAX_CANCELLED);
    let start = Start::default();
    let stream = TokioIo::new(WatchedStream { stream, start, activity: activity.clone() });
    let mut serving = pin!(server.serve_connection(stream, service));

    let closing = async {
        tokio::select! {
            _ = stopped.wait_for(|stop| *stop) => {}
            () = until_sent_away(sends_away) => {}
            () = activity.stalled(idle) => {}
        }
    };
    let served = async {
        tokio::select! {
            ended = serving.as_mut() => ended,
            () = activity.evicted() => Err("too many connections wait for their clients".into()),
            () = closing => {
                serving.as_mut().graceful_shutdown();
                timeout(SHUTDOWN_GRACE, serving).await.unwrap_or(Ok(()))
            }
        }
    };

    if let Err(error) = calls.run_with(served).await {
        tracing::debug!(peer = %connection.peer, %error, "HTTP connection closed");
    }
}

/// Serves a port on which clients speak only HTTP. Dropping the future ends all connections.
pub async fn serve_port(listener: TcpListener, http: Arc<dyn HttpService>) {
    let limits = Limits::new(IDLE_LIMIT);
    let (_stop, stopped) = watch::channel(false);
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                // Fails if the peer has already closed the connection.
                let Ok(local) = stream.local_addr() else { continue };
                let stream = Box::new(stream);
                let ends = Ends { peer, local };
                spawn(serve_within(limits.clone(), http.clone(), stream, ends, stopped.clone()));
                // Lets an evicted connection close before the next one is accepted.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Connects to `address`, with TLS if `tls` is set.
pub(crate) async fn dial(
    address: &str,
    tls: Option<Arc<ClientTls>>,
) -> io::Result<Box<dyn HttpStream>> {
    let stream = connect(address, Duration::MAX).await?;
    stream.set_nodelay(true)?;
    Ok(match tls {
        Some(tls) => Box::new(tls.connect(address, stream).await?),
        None => Box::new(stream),
    })
}

/// Whether the client speaks HTTP. Its first byte must have arrived.
pub async fn is_spoken_on(stream: &TcpStream) -> bool {
    let mut first = [0];
    stream.peek(&mut first).await.is_ok() && is_http(&first)
}

/// Whether the client speaks HTTP inside TLS. Waits for its first byte no longer than `max_wait`.
pub async fn is_spoken_in(stream: &mut (impl AsyncBufRead + Unpin), max_wait: Duration) -> bool {
    match tokio::time::timeout(max_wait, stream.fill_buf()).await {
        Ok(Ok(start)) => is_http(start),
        // The connection ends in the same way when frames are read from it.
        _ => false,
    }
}

fn is_http(start: &[u8]) -> bool {
    start.first().is_some_and(u8::is_ascii_uppercase)
}
