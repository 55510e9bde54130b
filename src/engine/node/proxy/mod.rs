//! The proxy: one address for the clients of a cluster whose brokers they cannot reach.
//!
//! It has no store and makes no access decisions. It forwards gRPC calls (`calls.rs`) and remoting
//! requests (`requests.rs`) to the brokers, so any number of proxies can run behind one load balancer.

mod brokers;
mod call_target;
mod calls;
mod directory;
mod file;
pub mod keys;
mod pipe;
pub mod process;
mod requests;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::brokers::{BROKER_TIMEOUT, Brokers, OwnAccount};
use self::calls::Calls;
use self::directory::Directory;
use self::requests::Requests;
use crate::proxy::keys::ProxyConfig;
use rmq_broker::config::addresses;
use rmq_client::error::ClientError;
use rmq_client::session::config::NamesrvAddrs;
use rmq_client::session::namesrv::NameServers;
use rmq_remoting::address_server::AddressServer;
use rmq_remoting::client::Client;
use rmq_remoting::connection::Router;
use rmq_remoting::exporter::{self, Exporter};
use rmq_remoting::forwarding::liveness::Liveness;
use rmq_remoting::gate::{Gate, Strangers};
use rmq_remoting::http::{Arrival, HttpService, PendingResponse, boxed};
use rmq_remoting::server::{Admission, Ending, OnlyHttp, Server};
use rmq_remoting::tls::{ClientTls, ServerTls, TlsError};
use rmq_util::addresses::Ends;
use rmq_util::addresses::listening::bindable;
use rmq_util::addresses::strangers::NamedAddresses;
use rmq_util::monitor::{Labels, Metrics, Monitor, Monitored};
use rmq_util::tasks;
use rmq_util::tasks::join_all;

/// A connection without traffic for this long is closed, as by a broker.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between two rounds of [`upkeep`].
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Why a proxy could not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("a proxy needs name servers: use -n, NAMESRV_ADDR or the key namesrvAddr")]
    NoNameServer,
    #[error(transparent)]
    NameServers(#[from] ClientError),
    #[error(
        "a proxy of rmq leaves access control to the brokers, and none of them has {0}=true; set it there first"
    )]
    Unchecked(&'static str),
    #[error("bindAddress must be an IP address, found `{0}`")]
    BindAddress(String),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot listen on {address} ({key}): {source}")]
    Bind { key: &'static str, address: SocketAddr, source: io::Error },
}

/// The state of a proxy, which the pages for monitoring show.
struct ProxyState {
    cluster: String,
    calls: Calls,
    /// Why the proxy cannot serve clients; `None` if it can.
    problem: Mutex<Option<String>>,
    tls: Arc<ServerTls>,
}

/// A proxy, which serves clients after [`Proxy::listen`].
pub(crate) struct Proxy {
    servers: Vec<Server>,
    state: Arc<ProxyState>,
    brokers: Arc<Brokers>,
    tasks: JoinSet<()>,
}

impl Proxy {
    /// Call it on a runtime.
    pub fn new(config: &ProxyConfig, account: OwnAccount) -> Result<Self, StartError> {
        let tls = config.tls.clone().with_file()?;
        let outgoing = if tls.is_client() { Some(ClientTls::open(&tls)?) } else { None };
        let client = Client::between_nodes(None, outgoing.clone());
        let name_servers = NameServers::new(name_servers(config)?, client, BROKER_TIMEOUT);
        let cluster = config.rocketmq_cluster_name.clone();
        let directory =
            Directory::new(name_servers, cluster.clone(), Liveness::new(outgoing.clone()));
        let brokers = Arc::new(Brokers::new(config, directory, outgoing, account));

        let calls = Calls::new(brokers.clone());
        let problem = Mutex::new(Some("the proxy is starting".to_owned()));
        let tls = ServerTls::open(tls)?;
        let state = Arc::new(ProxyState { cluster, calls, problem, tls });
        Ok(Self { servers: Vec::new(), state, brokers, tasks: JoinSet::new() })
    }

    /// Opens the ports.
    pub fn listen(self, config: &ProxyConfig) -> Result<Self, StartError> {
        let Self { mut servers, state, brokers, mut tasks } = self;
        let http =
            Arc::new(ProxyHttp { monitor: Arc::new(Monitor::new(&state)), state: state.clone() });
        let requests =
            Requests::new(brokers.clone(), http.clone(), config.remoting_access_addr.clone());

        let ports: [(_, _, Arc<dyn Router>); 2] = [
            ("grpcServerPort", config.grpc_server_port, Arc::new(OnlyHttp(http))),
            ("remotingListenPort", config.remoting_listen_port, Arc::new(requests)),
        ];

        let ip = config.bind_address.parse::<IpAddr>();
        let ip = bindable(ip.map_err(|_| StartError::BindAddress(config.bind_address.clone()))?);
        let admission = admission(config, state.tls.clone(), brokers.clone());
        for (key, port, router) in ports.into_iter().filter(|(_, port, _)| *port != 0) {
            let address = SocketAddr::new(ip, port);
            // After an orderly close, Java 4.9 clients would wait for their open requests until the
            // timeout.
            let bound = Server::bind_ending(address, router, admission.clone(), Ending::Reset);
            servers.push(bound.map_err(|source| StartError::Bind { key, address, source })?);
        }

        if config.metrics_exporter_type == Exporter::Prometheus {
            let host = config.metrics_prom_exporter_host.unwrap_or(ip);
            let key = "metricsPromExporterPort";
            let address = SocketAddr::new(host, config.metrics_prom_exporter_port);
            servers.push(
                exporter::listen(&state, address, admission.gate)
                    .map_err(|source| StartError::Bind { key, address, source })?,
            );
        }

        tasks.spawn(tasks::boxed(upkeep(state.clone(), brokers.clone())));
        Ok(Self { servers, state, brokers, tasks })
    }

    /// Fails if the cluster leaves access control to its proxies: it has brokers, and all of them report
    /// that a required switch is off.
    pub async fn check_brokers(&self) -> Result<(), StartError> {
        if !self.brokers.must_check() {
            return Ok(());
        }
        let places = self.brokers.directory.of_cluster(0).await;
        let checks = places.iter().map(|place| self.brokers.missing_switch(&place.address));

        let mut missing = None;
        for result in join_all(checks).await {
            match result {
                Ok(Some(key)) => missing = Some(key),
                // This broker has access control, or its settings are unknown.
                Ok(None) | Err(_) => return Ok(()),
            }
        }
        missing.map_or(Ok(()), |key| Err(StartError::Unchecked(key)))
    }

    /// The addresses on which the proxy listens.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(Server::local_addr).collect()
    }

    pub async fn stop(self) {
        join_all(self.servers.into_iter().map(Server::stop)).await;
    }
}

/// Admits strangers only if the brokers check their accounts.
fn admission(config: &ProxyConfig, tls: Arc<ServerTls>, brokers: Arc<Brokers>) -> Admission {
    let mut named = NamedAddresses::default();
    named.add_lists([&config.trusted_networks]);
    named.add_servers([&config.bind_address].into_iter().chain(&config.remoting_access_addr));
    named.add_servers(config.namesrv_addr.iter().flat_map(|list| addresses(list)));
    let gate = Gate::new(config.trusted_balancers.clone(), move || named.clone());
    let strangers = Strangers::Depends(Arc::new(move || {
        let brokers = brokers.clone();
        Box::pin(async move { brokers.admit_stranger().await })
    }));
    Admission { strangers, ..Admission::new(IDLE_TIMEOUT, tls, gate) }
}

fn name_servers(config: &ProxyConfig) -> Result<NamesrvAddrs, StartError> {
    if let Some(listed) = &config.namesrv_addr {
        return Ok(NamesrvAddrs::parse(listed)?);
    }
    let domain = config.namesrv_domain.as_deref();
    let server =
        domain.and_then(|domain| AddressServer::of_domain(domain, &config.namesrv_domain_subgroup));
    server.map(NamesrvAddrs::FetchedFrom).ok_or(StartError::NoNameServer)
}

/// Periodically checks the brokers, and removes expired sessions and routes.
async fn upkeep(state: Arc<ProxyState>, brokers: Arc<Brokers>) {
    loop {
        let problem = brokers.problem().await;
        *state.problem.lock() = problem;
        state.calls.expire();
        brokers.directory.expire();
        tokio::time::sleep(UPKEEP_INTERVAL).await;
    }
}

impl Monitored for ProxyState {
    fn is_monitored(&self) -> bool {
        true
    }

    fn labels(&self) -> Labels {
        vec![("cluster", self.cluster.clone()), ("node_type", "proxy".to_owned())]
    }

    fn collect(&self, metrics: &mut Metrics) {
        metrics.gauge("rocketmq_proxy_up", "1 while the proxy runs", 1.0);
        metrics.gauge("rmq_proxy_grpc_clients", "gRPC clients", self.calls.clients() as f64);
        let expires = self.tls.expires().map(|time| (Labels::new(), time.0 as f64 / 1000.0));
        metrics.gauges(
            "rmq_proxy_certificate_expiry_seconds",
            "Unix time at which the certificate expires",
            expires,
        );
    }

    fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }
}

/// Serves the calls of gRPC clients, and the pages for monitoring.
struct ProxyHttp {
    state: Arc<ProxyState>,
    monitor: Arc<Monitor<ProxyState>>,
}

impl HttpService for ProxyHttp {
    fn answer(&self, mut request: Request<Incoming>, ends: Ends) -> PendingResponse {
        let state = self.state.clone();
        let monitor = self.monitor.clone();
        Box::pin(async move {
            if let Some(page) = monitor.answer(&request).await {
                return boxed(page);
            }
            Arrival::attach_to_call(&mut request);
            boxed(state.calls.handle(request, ends).await)
        })
    }
}
