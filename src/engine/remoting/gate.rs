//! Decides, once for each connection, whether its client is a stranger, and refuses strangers.
//!
//! A stranger has no verified certificate, and an address that the server does not know
//! (`rmq_util::addresses::strangers`). Every [`Server`](crate::server::Server) asks its gate, so a new
//! port is closed without further code. The recently refused addresses are kept in memory.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;

use super::connection::{Connection, Router};
use super::http::{HttpService, PendingResponse, is_grpc, text_response};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::addresses::strangers::{NamedAddresses, is_near, refusal};
use rmq_util::addresses::{AddressList, Ends};
use rmq_util::monitor;

/// Time for which the addresses of a host name are reused.
const LOOKUP_LIFETIME: Duration = Duration::from_secs(10);
/// Number of refused addresses that are remembered. Each of them is logged once.
const MAX_REFUSED: usize = 16;
/// Time for which a refused address is remembered.
const REFUSAL_LIFETIME: Duration = Duration::from_mins(10);

/// What a port does with strangers.
#[derive(Clone)]
pub enum Strangers {
    Refused,
    /// They are served, because each request needs an account.
    NeedAccounts,
    /// The function tells whether each request needs an account.
    Depends(Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>),
}

/// The addresses that the ports of one server trust.
pub struct Gate {
    /// `trustedBalancers`.
    balancers: Option<AddressList>,
    /// Returns the addresses that the current settings name.
    named: Box<dyn Fn() -> NamedAddresses + Send + Sync>,
    /// The addresses of host names, with the time of their lookup.
    resolved: tokio::sync::Mutex<HashMap<String, (Instant, Vec<IpAddr>)>>,
    /// The oldest refusal comes first.
    refused: Mutex<VecDeque<(Instant, IpAddr)>>,
}

impl Gate {
    pub fn new(
        balancers: Option<AddressList>,
        named: impl Fn() -> NamedAddresses + Send + Sync + 'static,
    ) -> Arc<Self> {
        let named = Box::new(named);
        Arc::new(Self { balancers, named, resolved: Default::default(), refused: Mutex::default() })
    }

    /// A gate that trusts only the private networks.
    pub fn private() -> Arc<Self> {
        Self::new(None, NamedAddresses::default)
    }

    /// Whether the load balancer at `address` may name the address of its client.
    pub(super) fn trusts_balancer(&self, address: IpAddr) -> bool {
        self.balancers.as_ref().is_some_and(|list| list.contains(address))
    }

    /// Whether the server knows the address of the client. Looks up no host names.
    pub fn knows(&self, ends: Ends) -> bool {
        let peer = ends.peer.ip();
        is_near(ends) || self.trusts_balancer(peer) || (self.named)().contains(peer)
    }

    async fn is_address_of_named_host(&self, address: IpAddr) -> bool {
        let mut resolved = self.resolved.lock().await;
        resolved.retain(|_, (since, _)| since.elapsed() < LOOKUP_LIFETIME);
        for name in (self.named)().host_names() {
            if !resolved.contains_key(name) {
                // A name that cannot be resolved admits nobody.
                let found = tokio::net::lookup_host((name.as_str(), 0)).await.into_iter().flatten();
                let found = found.map(|found| found.ip().to_canonical()).collect();
                resolved.insert(name.clone(), (Instant::now(), found));
            }
        }
        resolved.values().any(|(_, addresses)| addresses.contains(&address))
    }

    /// Returns the router for the client of `connection`: `router` itself, unless the client is a stranger.
    pub(super) async fn router_for(
        self: &Arc<Self>,
        connection: &Connection,
        strangers: &Strangers,
        router: Arc<dyn Router>,
    ) -> Arc<dyn Router> {
        let address = connection.peer().ip();
        if connection.has_verified_certificate()
            || self.knows(connection.ends())
            || Box::pin(self.is_address_of_named_host(address)).await
        {
            return router;
        }
        let needs_account = match strangers {
            Strangers::Refused => false,
            Strangers::NeedAccounts => true,
            Strangers::Depends(needs_account) => needs_account().await,
        };
        Arc::new(ForStranger { gate: self.clone(), address, needs_account, inner: router })
    }

    /// Records that the stranger at `address` is refused, and returns the reason for it.
    pub fn refuse(&self, address: IpAddr) -> String {
        let reason = refusal(address);
        let mut refused = self.refused.lock();
        refused.retain(|(since, _)| since.elapsed() < REFUSAL_LIFETIME);
        // A full list takes no new addresses, so that a scan from many of them cannot fill the log.
        if refused.len() < MAX_REFUSED && refused.iter().all(|(_, known)| *known != address) {
            refused.push_back((Instant::now(), address));
            tracing::warn!("a client is refused: {reason}");
        }
        reason
    }

    /// The addresses of the strangers that were refused recently.
    pub fn refused(&self) -> Vec<String> {
        let refused = self.refused.lock();
        let recent = refused.iter().filter(|(since, _)| since.elapsed() < REFUSAL_LIFETIME);
        recent.map(|(_, address)| address.to_string()).collect()
    }
}

/// A router or HTTP service that passes on only what the stranger at `address` may ask for.
struct ForStranger<T> {
    gate: Arc<Gate>,
    address: IpAddr,
    /// Whether `inner` demands an account for each request.
    needs_account: bool,
    inner: T,
}

impl Router for ForStranger<Arc<dyn Router>> {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let is_refused =
            |request: &mut Frame| !self.needs_account && !self.inner.is_public(request);
        for request in frames.extract_if(.., is_refused) {
            let reason = self.gate.refuse(self.address);
            connection.reply(&request, &Response::refuse(ResponseCode::NoPermission, reason));
        }
        self.inner.handle(connection, frames);
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        let Self { address, needs_account, .. } = *self;
        let inner = self.inner.http()?;
        Some(Arc::new(ForStranger { gate: self.gate.clone(), address, needs_account, inner }))
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.inner.closed(connection);
    }
}

impl HttpService for ForStranger<Arc<dyn HttpService>> {
    fn answer(&self, request: Request<Incoming>, connection: Ends) -> PendingResponse {
        let is_served = self.needs_account || monitor::is_asked_by(&request);
        if is_served && !monitor::asks_for_metrics(&request) {
            return self.inner.answer(request, connection);
        }
        let reason = self.gate.refuse(self.address);
        let response = if is_grpc(&request) {
            tonic::Status::permission_denied(reason).into_http()
        } else {
            text_response(StatusCode::FORBIDDEN, reason)
        };
        Box::pin(std::future::ready(response))
    }
}

/// Who may change the routes and settings of a name server or controller.
#[derive(Clone, Debug, Default)]
pub struct Writers {
    /// `writeAllowList`.
    pub list: Option<AddressList>,
    /// `writeNeedsCertificate`.
    pub need_certificate: bool,
}

impl Writers {
    /// Whether the settings name the client of `connection`, by its address or its certificate.
    pub fn include(&self, connection: &Connection) -> bool {
        self.list.as_ref().is_some_and(|list| list.contains(connection.peer().ip()))
            || (self.need_certificate && connection.has_verified_certificate())
    }

    /// Checks that the client of `connection` may make a change. `server` is the kind of this server.
    pub fn check(&self, connection: &Connection, server: &str) -> Result<(), Response> {
        let peer = connection.peer().ip();
        let reason = match (&self.list, self.need_certificate) {
            _ if self.include(connection) => return Ok(()),
            (None, false) => return Ok(()),
            (Some(_), false) => format!("{peer} is not in writeAllowList of this {server}"),
            (_, true) => format!(
                "this {server} takes changes only with a client certificate (writeNeedsCertificate), \
                 or from an address in writeAllowList"
            ),
        };
        tracing::warn!(%peer, reason, "a change is refused");
        Err(Response::refuse(ResponseCode::NoPermission, reason))
    }
}
