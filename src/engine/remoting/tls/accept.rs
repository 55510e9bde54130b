//! Accepts TLS connections on a server: detects TLS by the first byte of a connection, and performs
//! the handshake.
//!
//! The configuration is built from the settings and the files that they name. The files are read at
//! the start and, if they have changed, when a client connects with TLS. Invariants: the key and
//! certificates in use match each other; if changed files cannot be used, the previous
//! configuration stays in use. In test mode, the certificate is created when the first client
//! connects with TLS.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::settings::{ClientAuth, Files, Mode, TlsSettings};
use super::trust::Anyone;
use super::{HANDSHAKE, TlsError, pem, provider, test_certificate};
use crate::engine::util::generics::spawn_blocking;

/// Time limit for a handshake (Netty's `SslHandler`).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Shortest time between two checks of the files (`FileWatchService`).
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// An accepted connection.
pub enum Accepted {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A connection with TLS, after its handshake.
    Tls(Box<TlsStream<TcpStream>>),
}

/// Why a connection was rejected.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The peer closed the connection before it sent anything.
    #[error("closed by the peer")]
    Gone,
    /// The peer sent nothing within the time limit.
    #[error("the peer sent nothing within {0:?}")]
    Silent(Duration),
    /// The peer uses TLS, but TLS is disabled.
    #[error("the peer uses TLS, but tls.server.mode is disabled")]
    Tls,
    /// The peer does not use TLS, but TLS is required.
    #[error("the peer does not use TLS, but tls.server.mode is enforcing")]
    Plain,
    /// The TLS handshake failed.
    #[error("TLS handshake failed: {0}")]
    Handshake(io::Error),
    /// The server has no usable certificate.
    #[error(transparent)]
    Setup(#[from] TlsError),
}

/// TLS configuration of a server.
pub struct ServerTls {
    mode: Mode,
    settings: TlsSettings,
    state: Mutex<State>,
}

struct State {
    in_force: Option<Arc<ServerConfig>>,
    /// State of the files when they were last read.
    seen: Vec<Stamp>,
    look_at: Instant,
}

/// Path of a file with its modification time and length, by which changes are detected.
type Stamp = (PathBuf, Option<(SystemTime, u64)>);

/// Presents the same certificate to every client.
#[derive(Debug)]
struct Only(Arc<CertifiedKey>);

impl ResolvesServerCert for Only {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}

impl ServerTls {
    /// A configuration that rejects TLS.
    pub fn disabled() -> Arc<Self> {
        Arc::new(Self::new(Mode::Disabled, TlsSettings::default(), None))
    }

    /// Creates the configuration from `settings` (see [`TlsSettings::with_file`]). Reads the files
    /// that they name.
    pub fn open(settings: TlsSettings) -> Result<Arc<Self>, TlsError> {
        let mode = settings.mode();
        if mode == Mode::Disabled {
            return Ok(Self::disabled());
        }
        let files = settings.server_files();
        if settings.is_test_mode() {
            if let Some(unused) = files.certificates.or(files.key) {
                tracing::warn!(
                    "{} has no effect while tls.test.mode.enable is true: clients see a \
                     certificate that is made at the start",
                    unused.key
                );
            }
            return Ok(Arc::new(Self::new(mode, settings, None)));
        }
        let server = Self::new(mode, settings, None);
        let config = server.build()?;
        server.state.lock().in_force = Some(config);
        Ok(Arc::new(server))
    }

    fn new(mode: Mode, settings: TlsSettings, in_force: Option<Arc<ServerConfig>>) -> Self {
        let seen = stamps(&settings.server_files());
        let look_at = Instant::now() + LOOK_AGAIN;
        Self { mode, settings, state: Mutex::new(State { in_force, seen, look_at }) }
    }

    /// Checks the first byte of a connection, and performs a handshake if it starts one. Waits for
    /// this byte no longer than `patience`.
    pub async fn accept(
        self: &Arc<Self>,
        stream: TcpStream,
        patience: Duration,
    ) -> Result<Accepted, Refusal> {
        let mut first = [0];
        let peeked = tokio::time::timeout(patience, stream.peek(&mut first)).await;
        match peeked.map_err(|_| Refusal::Silent(patience))? {
            Ok(0) | Err(_) => return Err(Refusal::Gone),
            Ok(_) => {}
        }
        match (first == [HANDSHAKE], self.mode) {
            (false, Mode::Enforcing) => Err(Refusal::Plain),
            (true, Mode::Disabled) => Err(Refusal::Tls),
            (false, _) => Ok(Accepted::Plain(stream)),
            (true, _) => {
                let acceptor = TlsAcceptor::from(self.config().await?);
                // Boxed, so that the many connections without TLS need no memory for it.
                let shake = Box::pin(acceptor.accept(stream));
                let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, shake).await;
                let shaken = shaken.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
                shaken.map(|tls| Accepted::Tls(Box::new(tls))).map_err(Refusal::Handshake)
            }
        }
    }

    /// The configuration in use. If the last check of the files is too long ago, checks them first.
    async fn config(self: &Arc<Self>) -> Result<Arc<ServerConfig>, TlsError> {
        {
            let mut state = self.state.lock();
            let now = Instant::now();
            if let Some(config) = &state.in_force
                && (now < state.look_at || self.settings.is_test_mode())
            {
                return Ok(config.clone());
            }
            state.look_at = now + LOOK_AGAIN;
        }
        let server = self.clone();
        let looked = spawn_blocking(move || server.refresh()).await;
        looked.unwrap_or_else(|panic| Err(TlsError::TestCertificate(panic.to_string())))
    }

    /// Reads the files again if one of them changed.
    fn refresh(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let now = stamps(&self.settings.server_files());
        {
            let mut state = self.state.lock();
            let same = state.seen == now;
            state.seen = now;
            if let Some(config) = state.in_force.as_ref().filter(|_| same) {
                return Ok(config.clone());
            }
        }
        let built = self.build();
        let mut state = self.state.lock();
        match (built, &state.in_force) {
            (Ok(config), before) => {
                if before.is_some() {
                    tracing::info!("TLS key and certificates reloaded");
                }
                state.in_force = Some(config.clone());
                Ok(config)
            }
            (Err(error), Some(before)) => {
                tracing::error!(%error, "cannot reload TLS key and certificates, the old ones stay in use");
                Ok(before.clone())
            }
            (Err(error), None) => Err(error),
        }
    }

    fn build(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = provider();
        let (pair, clients) = if self.settings.is_test_mode() {
            let clients: Arc<dyn ClientCertVerifier> = Arc::new(NoClientAuth);
            (test_certificate::make(&provider)?, clients)
        } else {
            let files = self.settings.server_files();
            let (Some(key), Some(certificates)) = (&files.key, &files.certificates) else {
                let key =
                    if files.key.is_none() { "tls.server.keyPath" } else { "tls.server.certPath" };
                return Err(TlsError::Missing { key, because: "tls.test.mode.enable=false" });
            };
            let pair = pem::certified_key(&files, key, certificates, &provider)?;
            (pair, self.clients(&files, &provider)?)
        };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(Only(pair)));
        // Clients that send frames ask for no protocol.
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }

    /// How the certificates of clients are verified.
    fn clients(
        &self,
        files: &Files,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let auth = self.settings.client_auth();
        let required = auth == ClientAuth::Require;
        if auth == ClientAuth::None {
            return Ok(Arc::new(NoClientAuth));
        }
        if !self.settings.checks_clients() {
            return Ok(Anyone::new(required, provider));
        }
        let trust = files.trust.as_ref().ok_or(TlsError::Missing {
            key: "tls.server.trustCertPath",
            because: "tls.server.authClient=true",
        })?;
        let mut roots = RootCertStore::empty();
        let unusable =
            |problem: String| TlsError::File { key: trust.key, path: trust.path.clone(), problem };
        for certificate in pem::certificates(trust)? {
            roots.add(certificate).map_err(|error| unusable(error.to_string()))?;
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
        let builder = if required { builder } else { builder.allow_unauthenticated() };
        builder.build().map_err(|error| unusable(error.to_string()))
    }
}

fn stamps(files: &Files) -> Vec<Stamp> {
    let named = [&files.key, &files.certificates, &files.trust].into_iter().flatten();
    named
        .map(|file| {
            let stamp = fs::metadata(&file.path).and_then(|m| Ok((m.modified()?, m.len())));
            (file.path.clone(), stamp.ok())
        })
        .collect()
}
