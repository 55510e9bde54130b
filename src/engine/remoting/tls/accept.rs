//! Accepts TLS connections on a server: detects TLS by the first byte of a connection, and performs
//! the handshake.
//!
//! In test mode, the certificate is created when the first client connects with TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::renewal::Renewed;
use super::settings::{ClientAuth, Files, Mode, TlsSettings};
use super::trust::AcceptAll;
use super::{HANDSHAKE, TlsError, authority, pem, provider};
use rmq_util::clock::TimestampMs;

/// Time limit for a handshake (Netty's `SslHandler`).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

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
    config: Arc<Renewed<ActiveConfig>>,
    has_files: bool,
    checks_clients: bool,
    demands_certificates: bool,
}

/// Presents the same certificate to every client.
#[derive(Debug)]
struct FixedCertificate(Arc<CertifiedKey>);

impl ResolvesServerCert for FixedCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}

struct ActiveConfig {
    config: Arc<ServerConfig>,
    expires: Option<TimestampMs>,
}

impl ServerTls {
    /// Returns when the server's certificate expires. `None` if no certificate file is configured. Blocks.
    pub fn expires(&self) -> Option<TimestampMs> {
        if !self.has_files {
            return None;
        }
        self.config.refresh().ok()?.expires
    }

    /// A configuration that rejects TLS.
    pub fn disabled() -> Arc<Self> {
        Arc::new(Self::new(Mode::Disabled, TlsSettings::default()))
    }

    /// Creates the configuration from `settings` (see [`TlsSettings::with_file`]). Reads the files
    /// that they name.
    pub fn open(settings: TlsSettings) -> Result<Arc<Self>, TlsError> {
        let ignored = settings.ignored_in_test_mode();
        if !ignored.is_empty() {
            tracing::warn!(
                "TLS test mode ignores {}. It uses a certificate that is made at the start, and \
                 verifies no certificate of others. Remove tls.test.mode.enable=true",
                ignored.join(", ")
            );
        }

        let mode = settings.mode();
        if mode == Mode::Disabled {
            return Ok(Self::disabled());
        }
        let reads_files = !settings.shows_test_certificate() || settings.checks_clients();
        let server = Self::new(mode, settings);
        if reads_files {
            server.config.refresh()?;
        }
        Ok(Arc::new(server))
    }

    fn new(mode: Mode, settings: TlsSettings) -> Self {
        let files =
            if settings.is_test_mode() { Files::default() } else { settings.server_files() };
        Self {
            mode,
            has_files: files.certificates.is_some(),
            checks_clients: mode != Mode::Disabled && settings.checks_clients(),
            demands_certificates: settings.demands_certificates(),
            config: Renewed::new(files, move || Self::build(&settings)),
        }
    }

    /// Whether the server verifies the certificates that clients present.
    pub fn checks_clients(&self) -> bool {
        self.checks_clients
    }

    /// Whether a client needs a certificate to connect with TLS.
    pub fn demands_certificates(&self) -> bool {
        self.demands_certificates
    }

    /// Whether the client of `accepted` has presented a certificate that a trusted authority has signed.
    pub fn has_verified(&self, accepted: &Accepted) -> bool {
        let Accepted::Tls(stream) = accepted else { return false };
        let (_, session) = stream.get_ref();
        self.checks_clients && session.peer_certificates().is_some()
    }

    /// Checks the first byte of a connection, and performs a handshake if it starts one. Waits for
    /// this byte no longer than `max_wait`.
    pub async fn accept(
        self: &Arc<Self>,
        stream: TcpStream,
        max_wait: Duration,
    ) -> Result<Accepted, Refusal> {
        let mut first = [0];
        let peeked = tokio::time::timeout(max_wait, stream.peek(&mut first)).await;
        match peeked.map_err(|_| Refusal::Silent(max_wait))? {
            Ok(0) | Err(_) => return Err(Refusal::Gone),
            Ok(_) => {}
        }

        if first != [HANDSHAKE] {
            if self.mode == Mode::Enforcing {
                return Err(Refusal::Plain);
            }
            return Ok(Accepted::Plain(stream));
        }
        if self.mode == Mode::Disabled {
            return Err(Refusal::Tls);
        }

        let acceptor = TlsAcceptor::from(self.config.current().await?.config.clone());
        // Boxed, so that the many connections without TLS need no memory for it.
        let handshake = Box::pin(acceptor.accept(stream));
        let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
        let result = result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        result.map(|tls| Accepted::Tls(Box::new(tls))).map_err(Refusal::Handshake)
    }

    /// Builds the configuration from the files that `settings` name.
    fn build(settings: &TlsSettings) -> Result<ActiveConfig, TlsError> {
        let provider = provider();
        let files = settings.server_files();
        let mut expires = None;
        let pair = if settings.shows_test_certificate() {
            authority::test_certificate(&provider)?
        } else {
            let missing = |key, because| Err(TlsError::Missing { key, because });
            let (key, certificates) = match (&files.key, &files.certificates) {
                (Some(key), Some(certificates)) => (key, certificates),
                (Some(key), None) => return missing("tls.server.certPath", key.key),
                (None, Some(certificates)) => {
                    return missing("tls.server.keyPath", certificates.key);
                }
                (None, None) => return missing("tls.server.keyPath", "tls.test.mode.enable=false"),
            };
            let pair = pem::certified_key(&files, key, certificates, &provider)?;
            expires =
                pair.cert.first().and_then(|leaf| super::expiry::check(leaf, &certificates.path));
            pair
        };
        let client_verifier = Self::client_verifier(settings, &files, &provider)?;

        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(Arc::new(FixedCertificate(pair)));
        // Clients that send frames ask for no protocol.
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(ActiveConfig { config: Arc::new(config), expires })
    }

    /// How the certificates of clients are verified.
    fn client_verifier(
        settings: &TlsSettings,
        files: &Files,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let auth = settings.client_auth();
        let required = auth == ClientAuth::Require;
        if auth == ClientAuth::None {
            return Ok(Arc::new(NoClientAuth));
        }
        if !settings.checks_clients() {
            return Ok(AcceptAll::new(required, provider));
        }

        let trust = files.trust.as_ref().ok_or(TlsError::Missing {
            key: "tls.server.trustCertPath",
            because: "verifying the certificates of clients",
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
