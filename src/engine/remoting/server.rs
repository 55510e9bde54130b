//! Accepts connections on one address, and runs each of them in its own task.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::connection::{CloseReason, Connection, NoRequests, Router};
use super::forwarding::balancer::announced_client;
use super::gate::{Gate, Strangers};
use super::http::{self, ACCEPT_PAUSE, HttpService, HttpStream, Limits};
use super::socket::set_resetting;
use super::stalled::Waiting;
use super::tls::{Accepted, Refusal, ServerTls};
use super::unread::Unread;
use rmq_protocol::frame::Frame;
use rmq_util::addresses::listening::listen;
use rmq_util::tasks::spawn;

/// Connections the kernel may queue before they are accepted (`serverSocketBacklog`).
const BACKLOG: u32 = 1024;
/// Maximum number of connections whose clients have sent nothing yet, or are in the TLS handshake.
const MAX_SILENT: usize = 16_384;
/// How long a server that stops waits until its connections have written their responses.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

type OpenConnections = Arc<Mutex<HashMap<u64, Arc<Connection>>>>;

/// How connections end when the server stops or its process is killed. Does not apply to HTTP.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Orderly,
    /// See [`Connection::reset`].
    Reset,
}

/// How a port admits connections.
#[derive(Clone)]
pub struct Admission {
    /// A connection without traffic for this long is closed.
    pub idle_limit: Duration,
    pub tls: Arc<ServerTls>,
    pub gate: Arc<Gate>,
    pub strangers: Strangers,
    /// Once this is true, gRPC clients are asked to connect again, so that a balancer leads them elsewhere.
    pub sends_away: Option<watch::Sender<bool>>,
}

impl Admission {
    /// An admission that refuses strangers.
    pub fn new(idle_limit: Duration, tls: Arc<ServerTls>, gate: Arc<Gate>) -> Self {
        Self { idle_limit, tls, gate, strangers: Strangers::Refused, sends_away: None }
    }
}

/// The router of a port that serves only HTTP and gRPC.
pub struct OnlyHttp(pub Arc<dyn http::HttpService>);

impl Router for OnlyHttp {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        NoRequests.handle(connection, frames);
    }

    fn http(&self) -> Option<Arc<dyn http::HttpService>> {
        Some(self.0.clone())
    }
}

/// A listening socket with the connections that it accepted.
pub struct Server {
    local: SocketAddr,
    open: OpenConnections,
    unread: Arc<Unread>,
    stop: watch::Sender<bool>,
    ending: Ending,
    accepting: JoinHandle<()>,
}

/// Converts `serverChannelMaxIdleTimeSeconds`. As in Apache, 0 or less keeps an idle connection open.
pub fn idle_limit(seconds: i32) -> Duration {
    let seconds = if seconds > 0 { seconds } else { i32::MAX };
    Duration::from_secs(seconds.unsigned_abs().into())
}

impl Server {
    /// Listens on `address` without TLS. `router` handles the requests. A connection without
    /// traffic for `idle_limit` is closed.
    pub async fn bind(
        address: SocketAddr,
        router: Arc<dyn Router>,
        idle_limit: Duration,
    ) -> io::Result<Self> {
        Self::bind_with(address, router, idle_limit, ServerTls::disabled()).await
    }

    /// Like [`Server::bind`], but with the TLS configuration `tls`.
    pub async fn bind_with(
        address: SocketAddr,
        router: Arc<dyn Router>,
        idle_limit: Duration,
        tls: Arc<ServerTls>,
    ) -> io::Result<Self> {
        let admission = Admission::new(idle_limit, tls, Gate::private());
        Self::bind_ending(address, router, admission, Ending::Orderly)
    }

    /// Like [`Server::bind_with`], with the given `ending`. Call it on a runtime.
    pub fn bind_ending(
        address: SocketAddr,
        router: Arc<dyn Router>,
        admission: Admission,
        ending: Ending,
    ) -> io::Result<Self> {
        let Admission { idle_limit, tls, gate, strangers, sends_away } = admission;
        let listener = listen(address, BACKLOG)?;
        let local = listener.local_addr()?;

        let open = OpenConnections::default();
        let (stop, stopped) = watch::channel(false);
        let unread = Arc::<Unread>::default();
        let acceptor = Acceptor {
            router,
            idle_limit,
            silent: Waiting::new(MAX_SILENT),
            http_limits: Limits::new(idle_limit).sending_away(sends_away),
            tls,
            gate,
            strangers,
            open: open.clone(),
            unread: unread.clone(),
            stopped,
            ending,
        };
        let accepting = spawn(acceptor.accept(listener));
        Ok(Self { local, open, unread, stop, ending, accepting })
    }

    /// The address on which the server listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Number of open connections.
    pub fn connections(&self) -> usize {
        self.open.lock().len()
    }

    /// Number of bytes in responses that clients have not read yet.
    pub fn unread_bytes(&self) -> usize {
        self.unread.bytes()
    }

    /// Stops accepting connections, and closes the open ones after their queued data has been
    /// written. Waits at most 3 seconds for this.
    pub async fn stop(self) {
        self.stop_after(Box::pin(async {})).await;
    }

    /// Like [`Server::stop`], and awaits `leaving` before it closes the open connections.
    pub async fn stop_after(self, leaving: BoxFuture<'_, ()>) {
        self.stop.send_replace(true);
        // The accept task stops by itself. If it panicked, this was already reported.
        let Self { open, accepting, ending, .. } = self;
        drop(accepting.await);
        leaving.await;

        let wait_until = tokio::time::Instant::now() + STOP_TIMEOUT;
        let connections: Vec<_> = open.lock().values().cloned().collect();
        for connection in connections {
            match ending {
                Ending::Orderly => connection.close(),
                Ending::Reset => connection.reset(),
            }
        }

        while !open.lock().is_empty() && tokio::time::Instant::now() < wait_until {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// Settings and shared state for new connections.
#[derive(Clone)]
struct Acceptor {
    router: Arc<dyn Router>,
    idle_limit: Duration,
    silent: Arc<Waiting>,
    http_limits: Limits,
    tls: Arc<ServerTls>,
    gate: Arc<Gate>,
    strangers: Strangers,
    open: OpenConnections,
    unread: Arc<Unread>,
    stopped: watch::Receiver<bool>,
    ending: Ending,
}

impl Acceptor {
    async fn accept(mut self, listener: TcpListener) {
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                _ = self.stopped.wait_for(|stop| *stop) => return,
            };
            match accepted {
                Ok((stream, _)) => self.admit(stream),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Registers an accepted connection, and starts its task. Until its preamble is read, the
    /// connection counts towards [`MAX_SILENT`] and can be evicted.
    fn admit(&self, stream: TcpStream) {
        // Fails if the peer has already closed the connection.
        let Ok(connection) = Connection::accepted(&stream, self.unread.clone()) else { return };
        self.open.lock().insert(connection.id(), connection.clone());
        let entry = OpenEntry { open: self.open.clone(), id: connection.id() };

        let acceptor = self.clone();
        let mut stopped = self.stopped.clone();
        spawn(async move {
            let _entry = entry;
            let accepted = tokio::select! {
                accepted = acceptor.silent.during(acceptor.read_preamble(&connection, stream)) => accepted,
                _ = stopped.wait_for(|stop| *stop) => return,
            };
            let Some(accepted) = accepted else {
                return tracing::debug!(peer = %connection.peer(), "too many silent connections");
            };

            match accepted {
                Ok(accepted) => acceptor.serve(connection, accepted).await,
                Err(reason @ (Refusal::Gone | Refusal::Silent(_))) => {
                    tracing::debug!(peer = %connection.peer(), %reason, "connection closed");
                }
                Err(reason) => {
                    tracing::warn!(peer = %connection.peer(), %reason, "connection refused");
                }
            }
        });
    }

    /// Reads the data before the first request: the header of a load balancer, and a TLS handshake.
    async fn read_preamble(
        &self,
        connection: &Connection,
        mut stream: TcpStream,
    ) -> Result<Accepted, Refusal> {
        static WARNED: Once = Once::new();
        let peer = connection.peer();
        let limit = self.idle_limit;
        let header =
            timeout(limit, announced_client(&mut stream)).await.or(Err(Refusal::Silent(limit)))?;
        match header {
        Ok(None) => {}
        Ok(Some(client)) if self.gate.trusts_balancer(peer.ip()) => connection.announce(client),
        Ok(Some(_)) => WARNED.call_once(|| {
            tracing::warn!(%peer, "the addresses that a load balancer names are ignored; add it to trustedBalancers");
        }),
        Err(error) => {
            if error.kind() == io::ErrorKind::InvalidData {
                tracing::warn!(%peer, %error, "connection refused");
            }
            return Err(Refusal::Gone);
        }
        }

        let accepted = self.tls.accept(stream, limit).await?;
        connection.is_certified.store(self.tls.has_verified(&accepted), Ordering::Relaxed);
        Ok(accepted)
    }

    /// Serves HTTP or frames on a connection until it ends. The first byte of the client decides.
    async fn serve(self, connection: Arc<Connection>, accepted: Accepted) {
        let driven = connection.clone();
        let router = self.gate.router_for(&connection, &self.strangers, self.router).await;
        let limit = self.idle_limit;

        // While the connection runs, a killed process resets it. Afterwards, only `Connection::reset` does.
        let resets = self.ending == Ending::Reset;
        let begin = |socket: &TcpStream| {
            if resets {
                set_resetting(socket, true);
            }
        };
        let end = |socket: &TcpStream| {
            if resets {
                set_resetting(socket, connection.is_reset());
            }
        };
        let serve_http = |service: Arc<dyn HttpService>, stream: Box<dyn HttpStream>| {
            http::serve_within(self.http_limits, service, stream, connection.ends(), self.stopped)
        };

        let reason = match accepted {
            Accepted::Plain(stream) => {
                if let Some(http) = router.http()
                    && http::is_spoken_on(&stream).await
                {
                    return serve_http(http, Box::new(stream)).await;
                }

                begin(&stream);
                // Without TLS, other threads can write their responses directly to the socket.
                let mut stream = connection.share(stream);
                let reason = driven.run(&mut stream, router, limit).await;
                end(stream.reader().as_ref());
                reason
            }
            // Boxed, so that the many connections without TLS need no memory for it.
            Accepted::Tls(stream) => {
                let mut stream = BufReader::with_capacity(http::PEEK_LEN, *stream);
                if let Some(http) = router.http() {
                    match self.silent.during(http::is_spoken_in(&mut stream, limit)).await {
                        Some(true) => return serve_http(http, Box::new(stream)).await,
                        Some(false) => {}
                        None => return,
                    }
                }

                begin(stream.get_ref().get_ref().0);
                let reason = Box::pin(driven.run(&mut stream, router, limit)).await;
                end(stream.get_ref().get_ref().0);
                reason
            }
        };

        match reason {
            CloseReason::Frame(error) => {
                tracing::warn!(peer = %connection.peer(), %error, "connection closed");
            }
            reason @ CloseReason::AnswersNotTaken => {
                tracing::warn!(peer = %connection.peer(), %reason, "connection closed");
            }
            reason => tracing::debug!(peer = %connection.peer(), %reason, "connection closed"),
        }
    }
}

/// Removes a connection from the list when its task ends, for whatever reason.
struct OpenEntry {
    open: OpenConnections,
    id: u64,
}

impl Drop for OpenEntry {
    fn drop(&mut self) {
        self.open.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, idle_limit};

    #[test]
    fn an_idle_time_of_zero_is_no_limit() {
        assert_eq!(idle_limit(5), Duration::from_secs(5));
        assert_eq!([idle_limit(0), idle_limit(-1)], [idle_limit(i32::MAX); 2]);
    }
}
