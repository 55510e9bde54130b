//! Runs a name server and a broker in this process, on one port. The port also serves the clients of
//! RocketMQ 5, the web console and the pages for monitoring.
//!
//! The code of a request determines its server, because no request has handlers in both. The broker
//! registers with the name server as usual, over a connection to this port.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use tokio::task::JoinHandle;

use super::broker::{explain, refuse_used_store};
use super::host::container;
use super::host::signals::StopSignals;
use super::proxy::{Proxy, process};
use super::run_dir::{self, Registration, StartedNode};
use super::settings::Warning;
use super::settings::broker_options::LoadedConfig;
use super::{BrokerOptions, NamesrvOptions, NodeKind, StartError, introduction};
use rmq_broker::Broker;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::config::saved::SavedSettings;
use rmq_broker::config::start_error::listen_address;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_namesrv::{Accounts, NameServer};
use rmq_protocol::frame::Frame;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::http::{HttpService, PendingResponse, is_grpc};
use rmq_remoting::tls::Mode;
use rmq_store::OsDisk;
use rmq_util::addresses::Ends;
use rmq_util::monitor;

/// Name of the broker. The name of the machine would change with each new container.
const BROKER: &str = "broker-a";
/// Directory of the name server's files, inside the store of the broker.
const NAMESRV_DIR: &str = "namesrv";
/// Network from which Docker Desktop connects to published ports.
const DOCKER_DESKTOP: &str = "192.168.65.0/24";

/// Longest time for which the start waits until the name server knows the broker.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Options of `rmq standalone`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StandaloneOptions {
    /// `--port`.
    pub port: u16,
    /// `--bind`: overrides `bindAddress`.
    pub bind: Option<String>,
    /// `--advertise`: rules as for the key `advertise`. The port can be missing.
    pub advertise: Vec<String>,
    /// `-c`: a configuration file for brokers.
    pub config: Option<PathBuf>,
    /// `--set key=value`, for the broker or the name server.
    pub settings: Vec<(String, String)>,
    /// Whether warnings are errors.
    pub strict: bool,
    /// Whether the server accepts the faults and fast-forwards of tests.
    pub allows_faults: bool,
}

/// The checked configuration of a server that does not run yet.
pub struct Prepared {
    broker: BrokerConfig,
    saved: SavedSettings,
    namesrv: NamesrvConfig,
    file: Option<PathBuf>,
    warnings: Vec<Warning>,
    address: SocketAddr,
    /// The address on which the server listens.
    bound: SocketAddr,
    allows_faults: bool,
}

impl StandaloneOptions {
    /// Reads and checks the configuration.
    pub fn prepare(&self) -> Result<Prepared, StartError> {
        let is_for_broker = |key: &str| BrokerConfig::key_names().any(|known| known == key);
        let only_namesrv =
            |key: &str| !is_for_broker(key) && NamesrvConfig::key_names().any(|known| known == key);
        let (for_namesrv, mut settings): (Vec<_>, Vec<_>) =
            self.settings.iter().cloned().partition(|(key, _)| only_namesrv(key));
        let in_file = super::settings::gather(&[], self.config.as_deref(), &[])?;
        let in_file = in_file.into_iter().filter(|given| only_namesrv(&given.key));
        let for_namesrv =
            in_file.map(|given| (given.key, given.value)).chain(for_namesrv).collect();

        let mut defaults = vec![("brokerName".to_owned(), BROKER.to_owned())];
        // The option overrides the file, and the file overrides the default.
        let addresses = ("advertise".to_owned(), self.rules());
        if self.advertise.is_empty() {
            defaults.push(addresses);
        } else {
            settings.insert(0, addresses);
        }

        let broker = BrokerOptions {
            defaults,
            config: self.config.clone(),
            // The address depends on the configuration and is set below.
            namesrv: Some(String::new()),
            settings,
            port: Some(self.port),
            bind: self.bind.clone(),
            advertise: None,
            strict: false,
            allows_faults: self.allows_faults,
        };

        let LoadedConfig { config: mut broker, saved, mut warnings, .. } = broker.load()?;
        warnings.retain(
            |warning| !matches!(warning, Warning::UnknownKey { key, .. } if only_namesrv(key)),
        );
        super::settings::refuse_warnings(self.strict, &warnings)?;
        let bound = listen_address(&broker, broker.listen_port).map_err(explain)?;
        let address = run_dir::reachable(bound);
        broker.namesrv_addr = Some(address.to_string());

        let directory = broker.root().join(NAMESRV_DIR);
        // The name server saves changes at run time in this file, and reads them at the next start.
        let changes = directory.join("namesrv.properties");
        let namesrv = NamesrvOptions {
            config: changes.exists().then(|| changes.clone()),
            settings: for_namesrv,
            strict: self.strict,
            ..NamesrvOptions::default()
        };
        let (mut namesrv, _) = namesrv.load()?;
        namesrv.config_store_path = changes;
        namesrv.kv_config_path = directory.join("kvConfig.json");
        let Self { config: file, allows_faults, .. } = self.clone();
        Ok(Prepared { broker, saved, namesrv, file, warnings, address, bound, allows_faults })
    }

    /// The rules for the key `advertise`. By default, a client gets the address that it already uses,
    /// unless it connects through the gateway of a container.
    fn rules(&self) -> String {
        let port = self.port;
        let with_port = |rule: &String| {
            let address = rule.rsplit('=').next().unwrap_or(rule);
            let given = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            if matches!(given, Some(Ok(_))) { rule.clone() } else { format!("{rule}:{port}") }
        };

        let given = self.advertise.iter().map(with_port);
        let (mut rules, for_all): (Vec<_>, Vec<_>) = given.partition(|rule| rule.contains('='));

        // Published addresses may not work inside of a container.
        rules.push(format!("127.0.0.0/8=*:{port}"));
        rules.extend(for_all);
        if let Some(gateway) = container::gateway() {
            for network in [gateway.to_string(), DOCKER_DESKTOP.to_owned()] {
                rules.push(format!("{network}=127.0.0.1:{port}"));
            }
        }
        rules.push(format!("*:{port}"));
        rules.join(";")
    }
}

impl Prepared {
    /// Where this machine can reach the server.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Says on which addresses the server listens.
    pub fn listening(&self) -> String {
        introduction::listening(self.bound.ip())
    }

    /// Whether the broker has access control.
    pub fn has_accounts(&self) -> bool {
        self.broker.acl_enable || self.broker.checks_users()
    }

    /// Whether the server will accept only TLS connections.
    pub fn insists_on_tls(&self) -> bool {
        self.broker.tls.mode() == Mode::Enforcing
    }

    /// Starts the server and registers it in the run directory. `console` serves the web console.
    pub async fn start(
        self,
        console: Option<Arc<dyn HttpService>>,
    ) -> Result<StandaloneNode, StartError> {
        let signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        let has_console = console.is_some();
        let (broker, companions) = self.serve(console).await?;
        if !is_registered_within(&broker, REGISTRATION_TIMEOUT).await {
            tracing::warn!("the broker has not reached its own name server yet");
        }

        let config = broker.config();
        let record = run_dir::register(StartedNode {
            kind: NodeKind::Broker,
            name: config.broker_name.clone(),
            broker_id: Some(config.broker_id),
            address: self.address.to_string(),
            listens: vec![config.listens_at(config.listen_port)],
            store: Some(config.root()),
            config: self.file.as_deref(),
            console: has_console.then(|| self.address.to_string()),
        });
        Ok(StandaloneNode { broker, companions, signals, warnings: self.warnings, _record: record })
    }

    /// Starts both servers. Returns the broker and its companions.
    pub(super) fn serve(
        &self,
        console: Option<Arc<dyn HttpService>>,
    ) -> BoxFuture<'_, Result<(Arc<Broker>, Companions), StartError>> {
        Box::pin(async move {
            refuse_used_store(self.broker.root())?;
            let kv_path = self.namesrv.kv_config_path.clone();
            let name_server = NameServer::new(self.namesrv.clone())
                .map_err(|source| StartError::File { path: kv_path, source })?;

            let share = |broker: &Arc<Broker>, router: Arc<dyn Router>| -> Arc<dyn Router> {
                if self.allows_faults {
                    broker.allow_faults();
                    name_server.allow_faults();
                }
                let http = router.http().map(|broker| -> Arc<dyn HttpService> {
                    Arc::new(SharedHttp { broker, console: console.clone() })
                });
                let name_server = name_server.router(accounts_of(broker));
                Arc::new(SharedPort { name_server, broker: router, http })
            };
            let broker = Broker::start(
                Arc::new(OsDisk),
                self.broker.clone(),
                self.saved.clone(),
                Some(&share),
                None,
            );

            let broker = broker.await.map_err(explain)?;
            if let Some(console) = &console {
                broker.add_console(console.clone());
            }

            let proxy = process::beside(&broker).await?;
            super::joining::begin(&broker);
            Ok((broker, Companions { expiry: name_server.expire(), proxy }))
        })
    }
}

/// Lets a name server check requests with the accounts of `broker`; `None` without access control.
fn accounts_of(broker: &Arc<Broker>) -> Option<Accounts> {
    broker.acl()?;
    let broker = broker.clone();
    Some(Arc::new(move |connection, request| broker.check_for_name_server(connection, request)))
}

/// The tasks and servers that run beside the broker, and stop with it.
pub(super) struct Companions {
    /// Removes brokers from the name server that no longer register.
    expiry: JoinHandle<()>,
    proxy: Option<Proxy>,
}

impl Companions {
    pub(super) async fn stop(&mut self) {
        self.expiry.abort();
        if let Some(proxy) = self.proxy.take() {
            proxy.stop().await;
        }
    }
}

/// Waits until a name server knows `broker`, so that clients find its topics.
pub(super) async fn is_registered_within(broker: &Broker, timeout: Duration) -> bool {
    let registered = async {
        while !broker.registration().status().values().any(|is_known| *is_known) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(timeout, registered).await.is_ok()
}

/// A running server.
pub struct StandaloneNode {
    broker: Arc<Broker>,
    companions: Companions,
    signals: StopSignals,
    warnings: Vec<Warning>,
    _record: Option<Registration>,
}

impl StandaloneNode {
    /// Warnings about the configuration, for stderr.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    /// Directory of all files.
    pub fn directory(&self) -> PathBuf {
        self.broker.config().root().to_owned()
    }

    /// Serves until SIGTERM or SIGINT, then stops cleanly. Returns the name of the signal.
    pub async fn run(mut self) -> &'static str {
        let signal = self.signals.next().await;
        self.companions.stop().await;
        self.broker.stop().await;
        signal
    }
}

/// Passes each request to the name server or to the broker.
struct SharedPort {
    name_server: Arc<dyn Router>,
    broker: Arc<dyn Router>,
    http: Option<Arc<dyn HttpService>>,
}

impl Router for SharedPort {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let is_for_name_server = |frame: &mut Frame| frame.request_code().is_for_name_servers();
        let mut others: Vec<Frame> = frames.extract_if(.., is_for_name_server).collect();
        if !others.is_empty() {
            self.name_server.handle(connection, &mut others);
        }
        if !frames.is_empty() {
            self.broker.handle(connection, frames);
        }
        // Frames can be left if the client does not read its responses.
        frames.append(&mut others);
    }

    fn is_public(&self, request: &Frame) -> bool {
        self.name_server.is_public(request)
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        self.http.clone()
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.name_server.closed(connection);
        self.broker.closed(connection);
    }
}

/// Passes calls of RocketMQ 5 clients and requests of monitors to the broker, and others to the console.
struct SharedHttp {
    broker: Arc<dyn HttpService>,
    console: Option<Arc<dyn HttpService>>,
}

impl HttpService for SharedHttp {
    fn answer(&self, request: Request<Incoming>, connection: Ends) -> PendingResponse {
        match &self.console {
            Some(console) if !is_grpc(&request) && !monitor::is_asked_by(&request) => {
                console.answer(request, connection)
            }
            _ => self.broker.answer(request, connection),
        }
    }
}
