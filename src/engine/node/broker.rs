//! Runs a broker in this process: starts it, writes its run record, and stops it after a signal.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::host::signals::StopSignals;
use super::proxy::{Proxy, process};
use super::run_dir::{self, Registration, StartedNode};
use super::settings::Warning;
use super::settings::broker_options::LoadedConfig;
use super::{BrokerOptions, NodeKind, StartError, introduction, joining};
use rmq_broker::Broker;
use rmq_broker::config::keys::BrokerConfig;
use rmq_store::{OsDisk, StoreError};
use rmq_util::holder::{self, Holder};

/// A running broker.
pub struct BrokerNode {
    broker: Arc<Broker>,
    proxy: Option<Proxy>,
    signals: StopSignals,
    banner: Vec<String>,
    introduction: Vec<String>,
    warnings: Vec<Warning>,
    _record: Option<Registration>,
}

impl BrokerNode {
    /// Starts the broker and registers it in the run directory.
    pub async fn start(options: &BrokerOptions) -> Result<Self, StartError> {
        Self::start_reporting(options, |_| {}).await
    }

    /// Like [`BrokerNode::start`]. If the broker has to wait for its group, `on_wait` gets the banner:
    /// a script may start the second broker of a pair only after this line.
    pub async fn start_reporting(
        options: &BrokerOptions,
        on_wait: impl FnOnce(&str),
    ) -> Result<Self, StartError> {
        let LoadedConfig { config, saved, settings, mut warnings } = options.load()?;
        let mut signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        refuse_used_store(config.root())?;

        let may_wait_for_group = config.enable_controller_mode;
        let (wait_begins, wait_has_begun) = oneshot::channel();
        let launch =
            Broker::start(Arc::new(OsDisk), config.clone(), saved, None, Some(wait_begins));
        // Runs beside the launch, and never ends. A broker that waits for its group already has a
        // run record.
        let waiting = async {
            let mut _record = None;
            if wait_has_begun.await.is_ok() {
                _record = register(&config, options);
                on_wait(&banner(&config));
            }
            pending::<!>().await
        };

        let broker = tokio::select! {
            biased;
            started = launch => started.map_err(explain)?,
            never = waiting => match never {},
            signal = signals.next(), if may_wait_for_group => {
                let reason = format!("stopped by {signal} before the broker had joined its group");
                return Err(StartError::Role(reason.into()));
            }
        };

        if options.allows_faults {
            broker.allow_faults();
        }
        let proxy = process::beside(&broker).await?;
        // With `autoJoinCluster`, a new broker fetches the settings of its cluster in the
        // background.
        joining::begin(&broker);

        let config = broker.config();
        let record = register(&config, options);
        let banner = vec![banner(&config)];
        let introduction = introduction::lines(&config, &settings);
        warnings.extend(introduction::warnings(&config));
        Ok(Self { broker, proxy, signals, banner, introduction, warnings, _record: record })
    }

    /// The running broker.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// The line that Apache's broker prints at its start (`config.md` 6.1), for stdout.
    pub fn banner(&self) -> &[String] {
        &self.banner
    }

    /// Addresses and their origin, ports with their keys, and memory; for stderr.
    pub fn introduction(&self) -> &[String] {
        &self.introduction
    }

    /// Warnings about the configuration, for stderr.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    /// Serves until SIGTERM or SIGINT, then stops cleanly. Returns the name of the signal. After a
    /// second signal, the broker no longer waits for its producers to leave.
    pub async fn run(mut self) -> &'static str {
        let signal = self.signals.next().await;
        self.drain_and_stop().await;
        signal
    }

    /// Like [`BrokerNode::run`], but also stops if the broker has dropped out of its group, so that a
    /// supervisor restarts it. The error is the reason.
    pub async fn run_unless_failed(mut self) -> Result<&'static str, String> {
        let Some(member) = self.broker.group_member() else { return Ok(self.run().await) };
        let end = tokio::select! {
            signal = self.signals.next() => Ok(signal),
            failure = member.until_stopped() => Err(failure),
        };
        match end {
            Ok(_) => self.drain_and_stop().await,
            Err(_) => self.stop().await,
        }
        end
    }

    async fn drain_and_stop(mut self) {
        tokio::select! {
            () = self.broker.drain() => {}
            _ = self.signals.next() => {}
        }
        self.stop().await;
    }

    /// Stops cleanly: unregisters the broker from the name servers, flushes and closes the store,
    /// and removes the run record.
    pub async fn stop(self) {
        if let Some(proxy) = self.proxy {
            proxy.stop().await;
        }
        self.broker.stop().await;
    }
}

/// Writes the run record.
fn register(config: &BrokerConfig, options: &BrokerOptions) -> Option<Registration> {
    run_dir::register(StartedNode {
        kind: NodeKind::Broker,
        name: config.broker_name.clone(),
        broker_id: Some(config.broker_id),
        address: config.broker_address(),
        listens: listen_addresses(config),
        store: Some(config.root()),
        config: options.config.as_deref(),
        console: None,
    })
}

/// `The broker[broker-a, 127.0.0.1:10911] boot success. ...`
fn banner(config: &BrokerConfig) -> String {
    let name = &config.broker_name;
    let address = config.broker_address();
    let mut line = format!("The broker[{name}, {address}] boot success. serializeType=JSON");
    if let Some(namesrv) = &config.namesrv_addr {
        line.push_str(" and name server is ");
        line.push_str(namesrv);
    }
    line
}

/// Addresses of the main port and the second client port.
fn listen_addresses(config: &BrokerConfig) -> Vec<String> {
    let ports = [config.listen_port, config.vip_port()];
    ports.map(|port| config.listens_at(port)).into()
}

/// Fails if another process uses the store. The store itself checks this too, but here the error
/// can name the process, which may also be a JVM.
pub(super) fn refuse_used_store(root: &Path) -> Result<(), StartError> {
    match holder::lock_on(&root.join("lock")) {
        None => Ok(()),
        Some(lock) => Err(StartError::StoreInUse { path: root.to_owned(), holder: lock.holder }),
    }
}

/// Converts an error of the broker into an error of the node.
pub(super) fn explain(error: rmq_broker::config::start_error::StartError) -> StartError {
    use rmq_broker::config::start_error::StartError as Broker;
    match error {
        Broker::Bind { what, address, source, .. } => StartError::listen(what, address, source),
        Broker::Store { source: StoreError::InUse { path, pid }, .. } => {
            StartError::StoreInUse { path, holder: pid.and_then(Holder::of) }
        }
        Broker::Store {
            path,
            source:
                source @ (StoreError::FileSize { .. }
                | StoreError::Stray { .. }
                | StoreError::Gap { .. }),
        } => StartError::StoreFiles { path, problem: source.to_string() },
        Broker::Table { path, source } => StartError::File { path, source },
        other => StartError::Role(other.into()),
    }
}
