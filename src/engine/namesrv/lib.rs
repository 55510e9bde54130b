//! The name server: brokers register their topics here, and clients ask which brokers serve a
//! topic.
//!
//! Routes are kept in memory only, because brokers register again every 30 s. The key-value
//! configuration and changed settings are persisted. Name servers do not communicate with each
//! other.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-remoting`, `rmq-protocol` and `rmq-util`.

mod absences;
mod claims;
pub mod config;
mod elections;
mod expiry;
mod faults;
mod handlers;
mod http;
pub mod kv;
mod pairs;
mod route_cache;
mod router;
pub mod routes;
mod shared_queues;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::NamesrvHttp;
use kv::KvConfig;
use parking_lot::{Mutex, RwLock};
use route_cache::RouteCache;
use router::NamesrvRouter;
use routes::{ConnectionId, Routes};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::absences::{Absences, Leaving};
use crate::config::keys::NamesrvConfig;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::names::TopicName;
use rmq_protocol::version::VERSION_5;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::faults::Faults;
use rmq_remoting::gate::Writers;
use rmq_remoting::server::idle_limit;
use rmq_remoting::server::{Admission, Ending, Server};
use rmq_remoting::tls::TlsError;
use rmq_util::addresses::Ends;
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::running::RunningConfig;
use rmq_util::tasks::spawn;

/// Maximum number of requests that access files at the same time. More are refused with
/// SYSTEM_BUSY.
const MAX_ADMIN_REQUESTS: usize = 64;
/// Maximum number of requests that wait for an election. More get the route without the master.
const MAX_WAITING_ROUTES: usize = 10_000;

/// Why a name server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// `bindAddress` is not an IP address.
    #[error("bindAddress must be an IP address, found `{0}`")]
    BindAddress(String),
    /// The key-value configuration could not be read.
    #[error("cannot read the key-value configuration: {0}")]
    KvConfig(io::Error),
    /// TLS cannot be set up as configured.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The name server cannot listen on the address.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// The state of one name server, shared by all its connections.
#[derive(Debug)]
pub struct NameServer {
    routes: RwLock<Routes>,
    /// Encoded routes with their brokers sorted by name.
    sorted_routes: RouteCache,
    /// Encoded routes with their brokers in Apache's order.
    apache_routes: RouteCache,
    kv: KvConfig,
    /// Locked after `routes`.
    absences: Absences,
    /// Locked after `routes`.
    elections: elections::Elections,
    /// One permit for each request that waits for an election.
    waiting_routes: Arc<Semaphore>,
    pairs: pairs::Pairs,
    writers: Writers,
    faults: Faults,
    ports: Ports,
    config: RunningConfig<NamesrvConfig>,

    /// Number of registrations with long lists of topics.
    long_registrations: AtomicU64,
    /// Connections on which brokers have registered.
    registered: Mutex<HashMap<ConnectionId, Weak<Connection>>>,
    admin: Arc<Semaphore>,
    started: Instant,
}

/// How the ports of a name server admit connections. Set when they are opened.
#[derive(Default)]
struct Ports(OnceLock<Admission>);

impl std::fmt::Debug for Ports {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ports").finish_non_exhaustive()
    }
}

/// Checks a request with the accounts of a broker. The error is the refusal.
pub type Accounts = Arc<dyn Fn(&Connection, &Frame) -> Result<(), Response> + Send + Sync>;

/// A name server that listens.
pub struct Running {
    state: Arc<NameServer>,
    /// Each listens on one port. The first one is that of `listenPort`.
    servers: Vec<Server>,
    expiry: JoinHandle<()>,
}

impl NameServer {
    /// Creates a name server that does not listen yet.
    pub fn new(config: NamesrvConfig) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            routes: RwLock::default(),
            sorted_routes: RouteCache::default(),
            apache_routes: RouteCache::default(),
            absences: Absences::load(&config),
            elections: elections::Elections::default(),
            waiting_routes: Arc::new(Semaphore::new(MAX_WAITING_ROUTES)),
            pairs: pairs::Pairs::default(),
            writers: config.writers(),
            faults: Faults::default(),
            ports: Ports::default(),
            kv: KvConfig::load(config.kv_config_path.clone())?,
            config: RunningConfig::new(config),
            long_registrations: AtomicU64::new(0),
            registered: Mutex::default(),
            admin: Arc::new(Semaphore::new(MAX_ADMIN_REQUESTS)),
            started: Instant::now(),
        }))
    }

    /// The router for the connections of this name server. With `accounts`, all requests but those for
    /// routes need an account, unless they come from one of the configured writers.
    pub fn router(self: &Arc<Self>, accounts: Option<Accounts>) -> Arc<dyn Router> {
        let http = Arc::new(NamesrvHttp::new(self));
        Arc::new(NamesrvRouter { server: self.clone(), accounts, http })
    }

    /// Accepts the faults of tests from now on.
    pub fn allow_faults(&self) {
        self.faults.allow();
    }

    /// Removes silent brokers periodically, until the task is aborted.
    pub fn expire(self: &Arc<Self>) -> JoinHandle<()> {
        spawn(expiry::run(self.clone()))
    }

    /// Starts a name server that listens on the addresses in `config`. Call it on a runtime.
    pub fn start(config: NamesrvConfig) -> Result<Running, StartError> {
        let addresses = config.addresses()?;
        let idle_limit = idle_limit(config.server_channel_max_idle_time_seconds);
        let admission = Admission::new(idle_limit, config.open_tls()?, config.gate());

        let state = Self::new(config).map_err(StartError::KvConfig)?;
        state.ports.0.get_or_init(|| admission.clone());
        let router = state.router(None);

        let mut servers = Vec::new();
        for address in addresses {
            let bound =
                Server::bind_ending(address, router.clone(), admission.clone(), Ending::Orderly);
            servers.push(bound.map_err(|source| StartError::Listen { address, source })?);
        }
        let expiry = state.expire();
        Ok(Running { state, servers, expiry })
    }

    /// Whether routes are still withheld after the start, because brokers may be missing in them.
    fn waits_for_brokers(&self) -> bool {
        let keys = self.config.current();
        let seconds = u64::try_from(keys.wait_seconds_for_service).unwrap_or(0);
        keys.need_wait_for_service && self.started.elapsed() < Duration::from_secs(seconds)
    }

    /// The encoded route of `topic` for `caller`; `None` if no broker has the topic. `version` is
    /// that of the client, and selects the order of the brokers.
    fn encoded_route(
        &self,
        topic: &TopicName,
        form: Form,
        caller: &Ends,
        version: i32,
        with_absent_queues: bool,
    ) -> Option<Bytes> {
        // Apache's local proxy passes the order on to SDKs, which place message groups by it.
        let is_like_apache = version >= VERSION_5 || self.config.current().route_order_of_apache;
        let cache = if is_like_apache { &self.apache_routes } else { &self.sorted_routes };

        let (generation, mut route, is_for_caller) = {
            let routes = self.routes.read();
            let generation = routes.generation();
            let mut absent = BTreeMap::new();
            if with_absent_queues {
                absent = self.absences.absent_queues(&routes, topic);
            }
            if absent.is_empty()
                && let Some(body) = cache.get(generation, topic, form)
            {
                return Some(body);
            }
            let mut route = TopicRouteData { absent_queues: absent, ..routes.route(topic)? };
            let is_for_caller = routes.adapt_all(&mut route.broker_datas, caller);
            (generation, route, is_for_caller)
        };

        if self.config.current().order_message_enable {
            route.order_topic_conf = self.kv.get(kv::ORDER_NAMESPACE, topic);
        }
        if is_like_apache {
            route.order_like_apache();
        }

        let body = Bytes::from(route.encode_as(form));
        // A route with addresses or queues that depend on the caller cannot be shared.
        if !is_for_caller && route.absent_queues.is_empty() {
            cache.put(generation, topic.clone(), form, body.clone());
        }
        Some(body)
    }

    /// Remembers that a broker has registered on `connection`.
    fn remember(&self, connection: &Arc<Connection>) {
        let id = ConnectionId(connection.id());
        self.registered.lock().insert(id, Arc::downgrade(connection));
    }

    /// Removes all brokers that have registered on `connection`, which is closed.
    fn disconnected(&self, connection: ConnectionId) {
        if self.registered.lock().remove(&connection).is_some() {
            self.remove(Leaving::Vanished, |routes| routes.disconnected(connection));
        }
    }

    /// Runs `removal`, and remembers the brokers that it takes out of the routes. The periodic check for
    /// expired brokers also keeps the queues of all brokers up to date, for a restart of this name server.
    fn remove<T>(&self, how: Leaving, removal: impl FnOnce(&mut Routes) -> T) -> T {
        let mut routes = self.routes.write();
        let before = routes.cluster_info();
        self.absences.record_queues(&routes);
        let result = removal(&mut routes);
        self.absences.record_departures(how, &before, &routes.cluster_info(), TimestampMs::now());
        self.absences.record_topics(routes.take_removed_topics());
        self.elections.record(&mut routes, Instant::now());
        result
    }

    /// Closes a connection on which a broker has registered.
    fn close(&self, connection: ConnectionId) {
        let known = self.registered.lock().get(&connection).and_then(Weak::upgrade);
        if let Some(known) = known {
            known.close();
        }
    }
}

impl Running {
    /// See [`NameServer::allow_faults`].
    pub fn allow_faults(&self) {
        self.state.allow_faults();
    }

    /// The address on which the name server listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.servers[0].local_addr()
    }

    /// A counter that grows when the name server has freed much memory: after it has removed
    /// brokers, or has decoded long lists of topics.
    pub fn times_freed(&self) -> u64 {
        let removed = self.state.routes.read().brokers_removed();
        removed + self.state.long_registrations.load(Ordering::Relaxed)
    }

    /// Stops listening, sends all responses that are ready, and closes every connection.
    pub async fn stop(self) {
        self.expiry.abort();
        // Save first: when the connections close, their brokers would be recorded as vanished.
        self.state.absences.save_or_warn();
        for server in self.servers {
            server.stop().await;
        }
    }
}
