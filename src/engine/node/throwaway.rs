//! Runs a name server and a broker inside a test, on a free port and in a temporary directory.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::standalone::{Companions, is_registered_within};
use super::{StandaloneOptions, StartError};
use rmq_broker::Broker;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_util::platform;
use rmq_util::tasks::spawn_blocking;

/// Small files, no wait for the disk, and no refusals because the machine of the test is slow or its disk
/// nearly full.
const SETTINGS: [(&str, &str); 8] = [
    ("flushDiskType", "ASYNC_FLUSH"),
    ("mappedFileSizeCommitLog", "16777216"),
    ("maxHashSlotNum", "5000"),
    ("maxIndexNum", "20000"),
    ("waitTimeMillsInSendQueue", "60000"),
    ("osPageCacheBusyTimeOutMills", "60000"),
    ("cleanFileForciblyEnable", "false"),
    ("diskSpaceWarningLevelRatio", "100"),
];

/// Number of ports that are tried. Another process can take a free port before the broker does.
const ATTEMPTS: u32 = 10;
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(60);

/// A name server and a broker for one test. They serve remoting and gRPC clients on one free port
/// of 127.0.0.1, install no signal handlers, and write only to a temporary directory. They accept
/// `rmq fault` and `rmq fast-forward`.
///
/// [`stop`](Self::stop) them at the end of the test. If the value is only dropped, the directory is
/// deleted too, but the port stays open until the runtime ends.
pub struct ThrowawayBroker {
    broker: Arc<Broker>,
    companions: Companions,
    address: SocketAddr,
    client: ClientConfig,
    _directory: TemporaryDirectory,
}

impl ThrowawayBroker {
    /// Starts the servers, and returns when clients can send.
    pub async fn start() -> Result<Self, StartError> {
        Self::with_settings(&[]).await
    }

    /// Like [`start`](Self::start), with configuration keys such as
    /// `("autoCreateTopicEnable", "false")`. An unknown key is an error.
    pub async fn with_settings(settings: &[(&str, &str)]) -> Result<Self, StartError> {
        let directory = TemporaryDirectory::create()?;
        let mut attempts = 1;
        let (address, (broker, companions)) = loop {
            let prepared = options(&directory.0, settings)?.prepare()?;
            match prepared.serve(None).await {
                Err(StartError::PortTaken { .. }) if attempts < ATTEMPTS => attempts += 1,
                served => break (prepared.address(), served?),
            }
        };

        let namesrv = NamesrvAddrs::parse(&address.to_string());
        let client = ClientConfig::new(namesrv.map_err(|error| StartError::Role(error.into()))?);
        let started = Self { broker, companions, address, client, _directory: directory };

        if !is_registered_within(&started.broker, REGISTRATION_TIMEOUT).await {
            started.stop().await;
            return Err(StartError::Role(
                "the broker did not register with its name server".into(),
            ));
        }
        Ok(started)
    }

    /// The address of the name server, which is also the endpoint for gRPC clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Settings with which producers and consumers of this library connect.
    pub fn client(&self) -> ClientConfig {
        self.client.clone()
    }

    /// Stops the servers and deletes their files.
    pub async fn stop(mut self) {
        self.companions.stop().await;
        self.broker.stop().await;
        drop(spawn_blocking(move || drop(self)).await);
    }
}

fn options(directory: &Path, settings: &[(&str, &str)]) -> Result<StandaloneOptions, StartError> {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let free = TcpListener::bind(any_port).and_then(|listener| listener.local_addr());
    let free = free.map_err(|source| StartError::listen("client", any_port, source))?;
    let root = directory.display().to_string();
    let place = [("storePathRootDir", root.as_str()), ("brokerIP1", "127.0.0.1")];
    let settings = SETTINGS.iter().chain(settings).chain(&place);
    Ok(StandaloneOptions {
        port: free.port(),
        bind: Some(free.ip().to_string()),
        settings: settings.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        strict: true,
        allows_faults: true,
        ..StandaloneOptions::default()
    })
}

/// A new directory, which is deleted when the value is dropped.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn create() -> Result<Self, StartError> {
        let path = std::env::temp_dir().join(format!("rmq-{:016x}", rand::random::<u64>()));
        match platform::private_folder_builder().create(&path) {
            Ok(()) => Ok(Self(path)),
            Err(source) => Err(StartError::File { path, source }),
        }
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = rmq_util::platform::remove_folder(&self.0) {
            tracing::warn!(%error, path = %self.0.display(), "cannot delete a temporary store");
        }
    }
}
