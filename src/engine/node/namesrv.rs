//! Runs a name server in this process: reads its options, starts it, writes its run record, and
//! stops it after a signal.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tokio::net::TcpListener;

use super::controller::{self, ControllerConfig};
use super::host::ports;
use super::host::signals::StopSignals;
use super::run_dir::{self, Registration, StartedNode};
use super::settings::java::Pairs;
use super::settings::{self, Warning};
use super::{NodeKind, StartError, introduction};
use rmq_consensus::controller::Controller;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_namesrv::{NameServer, Running};
use rmq_remoting::tls::{Files, Mode};
use rmq_store::release_free_memory;
use rmq_util::config_keys::apache;
use rmq_util::properties;
use rmq_util::tasks::spawn_blocking;

/// Default port of the web console.
pub const CONSOLE_PORT: u16 = 8080;
/// Interval at which the memory of removed brokers is returned to the system.
const MEMORY_PERIOD: Duration = Duration::from_secs(10);

/// Options of `rmq namesrv`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamesrvOptions {
    /// Java's system properties (`java/table.rs`). File and options override them.
    pub defaults: Pairs,
    /// `-c`: the configuration file.
    pub config: Option<PathBuf>,
    /// `--set key=value`: overrides the file. Later settings override earlier ones.
    pub settings: Vec<(String, String)>,
    /// `--port`: overrides `listenPort`.
    pub port: Option<u16>,
    /// `--bind`: overrides `bindAddress`.
    pub bind: Option<String>,
    /// Whether warnings are errors.
    pub strict: bool,
    /// Whether the server accepts the faults and fast-forwards of tests.
    pub allows_faults: bool,
}

impl NamesrvOptions {
    /// Returns the configuration, which `-p` prints with `to_text`, and its warnings.
    pub fn load(&self) -> Result<(NamesrvConfig, Vec<Warning>), StartError> {
        let mut config = NamesrvConfig::default();
        if let Some(path) = &self.config {
            config.config_store_path.clone_from(path);
        }

        let file = self.config.as_deref();
        let mut defaults = self.defaults.clone();
        // If there is a configuration file, changes are saved in that file.
        defaults.retain(|(key, _)| file.is_none() || key != "configStorePath");
        let (given, mut first_warnings) =
            settings::gather_with_warnings(&defaults, file, &self.settings)?;
        // `false`: a name server has no store that rmq could have served without these features.
        first_warnings.extend(settings::check_supported(&given, &apache::NAMESRV, false)?);
        let keys = NamesrvConfig::key_names();
        let (_, warnings) = settings::apply_all(given, keys, &apache::NAMESRV, |key, value| {
            config.set(key, value)
        })?;

        if let Some(port) = self.port {
            config.listen_port = port;
        }
        if let Some(bind) = &self.bind {
            config.bind_address.clone_from(bind);
        }

        let in_force = properties::parse(&config.to_text());
        let value = |key: &str| properties::value(&in_force, key).map(str::to_owned);
        let warnings: Vec<_> = first_warnings
            .into_iter()
            .chain(warnings)
            .map(|warning| warning.with_value_in_force(value))
            .collect();
        settings::refuse_warnings(self.strict, &warnings)?;
        // Only validates the settings of the controller.
        if config.enable_controller_in_namesrv {
            controller::settings(&config, None).map_err(StartError::UnknownKeys)?;
        }
        Ok((config, warnings))
    }

    /// The configuration of a controller that runs without a name server. `port` is then the port
    /// of the controller.
    pub fn load_controller(&self) -> Result<ControllerConfig, StartError> {
        let (config, mut warnings) = self.load()?;
        let controller =
            controller::settings(&config, self.port).map_err(StartError::UnknownKeys)?;
        let port = controller.listen.port();
        if ![port, NamesrvConfig::default().listen_port].contains(&config.listen_port) {
            warnings.push(Warning::Other(format!(
                "listenPort has no effect on a controller, which listens on {port}: use --port or controllerDLegerPeers"
            )));
            settings::refuse_warnings(self.strict, &warnings)?;
        }
        Ok(ControllerConfig { config, file: self.config.clone(), port: self.port, warnings })
    }
}

/// A running name server.
pub struct NamesrvNode {
    running: Running,
    controller: Option<Controller>,
    signals: StopSignals,
    banner: Vec<String>,
    warnings: Vec<Warning>,
    /// Where the web console listens, if there is one.
    console: Option<TcpListener>,
    insists_on_tls: bool,
    client_files: Files,
    _record: Option<Registration>,
}

impl NamesrvNode {
    /// Starts the name server and registers it in the run directory.
    pub async fn start(options: &NamesrvOptions) -> Result<Self, StartError> {
        let (config, warnings) = options.load()?;
        let signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        let kv_path = config.kv_config_path.clone();
        let tls = config.tls.clone().with_file().map_err(|error| StartError::Role(error.into()))?;
        let insists_on_tls = tls.mode() == Mode::Enforcing;
        let client_files = if tls.is_test_mode() { Files::default() } else { tls.client_files() };

        // The console listens on the loopback address, and on another port if this one is taken.
        let console = match config.console_port {
            0 => None,
            port => Some(ports::listen_near(port).await.map_err(|source| {
                StartError::listen("consolePort", (Ipv4Addr::LOCALHOST, port).into(), source)
            })?),
        };

        let controller = if config.enable_controller_in_namesrv {
            Some(controller::start(&config, None).await?)
        } else {
            None
        };

        let running = NameServer::start(config).map_err(|error| explain(error, kv_path))?;
        if options.allows_faults {
            running.allow_faults();
        }
        let mut listens = vec![running.local_addr().to_string()];
        listens.extend(controller.as_ref().map(|controller| controller.local_addr().to_string()));

        let mut banner = Vec::new();
        if let Some(path) = &options.config {
            banner.push(format!("load config properties file OK, {}", path.display()));
        }
        banner.push("The Name Server boot success. serializeType=JSON".to_owned());

        let record = run_dir::register(StartedNode {
            kind: NodeKind::Namesrv,
            name: "namesrv".to_owned(),
            broker_id: None,
            address: run_dir::reachable(running.local_addr()).to_string(),
            listens,
            store: None,
            config: options.config.as_deref(),
            console: console
                .as_ref()
                .and_then(|listener| Some(listener.local_addr().ok()?.to_string())),
        });
        Ok(Self {
            running,
            controller,
            signals,
            banner,
            warnings,
            console,
            insists_on_tls,
            client_files,
            _record: record,
        })
    }

    /// The address that the name server listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.running.local_addr()
    }

    /// Says on which addresses and port the name server listens, for stderr.
    pub fn listening(&self) -> String {
        let address = self.local_addr();
        format!("port {}, {}", address.port(), introduction::listening(address.ip()))
    }

    /// The files of the certificate and of the key with which this server connects to others, if it needs TLS.
    pub fn client_certificate(&self) -> Option<(PathBuf, PathBuf)> {
        let Files { certificates, key, .. } = self.client_files.clone();
        self.insists_on_tls.then_some((certificates?.path, key?.path))
    }

    /// Takes the listener of the web console, which the caller must serve. Returns `None` if there
    /// is no console, or if the listener was taken before.
    pub fn take_console(&mut self) -> Option<TcpListener> {
        self.console.take()
    }

    /// Whether the name server accepts only TLS connections.
    pub fn insists_on_tls(&self) -> bool {
        self.insists_on_tls
    }

    /// The lines that Apache's name server prints at its start (`config.md` 6.1), for stdout.
    pub fn banner(&self) -> &[String] {
        &self.banner
    }

    /// Warnings about the configuration, for stderr.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    /// Serves until SIGTERM or SIGINT, then stops cleanly. Returns the name of the signal.
    pub async fn run(mut self) -> &'static str {
        let mut ticks = tokio::time::interval(MEMORY_PERIOD);
        let mut freed = 0;
        loop {
            tokio::select! {
                signal = self.signals.next() => {
                    self.stop().await;
                    return signal;
                }
                _ = ticks.tick() => {
                    let now = self.running.times_freed();
                    if std::mem::replace(&mut freed, now) != now {
                        drop(spawn_blocking(release_free_memory).await);
                    }
                }
            }
        }
    }

    /// Stops cleanly: sends the remaining responses and removes the run record.
    pub async fn stop(self) {
        self.running.stop().await;
        if let Some(controller) = self.controller {
            controller.stop().await;
        }
    }
}

fn explain(error: rmq_namesrv::StartError, kv_path: PathBuf) -> StartError {
    match error {
        rmq_namesrv::StartError::Listen { address, source } => {
            StartError::listen("listen", address, source)
        }
        rmq_namesrv::StartError::KvConfig(source) => StartError::File { path: kv_path, source },
        other => StartError::Role(other.into()),
    }
}
