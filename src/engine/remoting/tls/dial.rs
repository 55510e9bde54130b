//! Opens TLS connections from a client to a server.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{IpAddr, Ipv4Addr, ServerName};
use rustls::sign::CertifiedKey;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::renewal::Renewed;
use super::settings::{Files, Named, TlsSettings};
use super::trust::{AcceptAll, Authorities, ServerTrust};
use super::{TlsError, pem, provider};

/// TLS options of a client.
#[derive(Clone, Debug)]
pub struct Dialling {
    /// Which servers the client trusts.
    pub trust: ServerTrust,
    /// Files with the client's own certificate and key, and the password of the key.
    pub own: Files,
}

/// Encrypts connections to servers.
pub struct ClientTls {
    config: Arc<Renewed<ClientConfig>>,
    /// Whether an address may contain a name that no certificate can contain, because names are not
    /// checked.
    any_name: bool,
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientTls").field("any_name", &self.any_name).finish_non_exhaustive()
    }
}

/// Presents the same certificate to every server that requests one.
#[derive(Debug)]
struct FixedCertificate(Arc<CertifiedKey>);

impl ResolvesClientCert for FixedCertificate {
    fn resolve(
        &self,
        _: &[&[u8]],
        schemes: &[rustls::SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        self.0.key.choose_scheme(schemes).map(|_| self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ClientTls {
    /// Creates a client from the `tls.client.` keys in `settings` (see [`TlsSettings::with_file`]).
    #[doc(hidden)]
    pub fn open(settings: &TlsSettings) -> Result<Arc<Self>, TlsError> {
        let own = settings.client_files();
        if settings.is_test_mode() {
            let own = Files::default();
            return Self::new(Dialling { trust: ServerTrust::Everyone, own });
        }

        let trust = if !settings.checks_servers() {
            ServerTrust::Everyone
        } else if let Some(file) = &own.trust {
            ServerTrust::These { certificates: pem::certificates(file)?, names: false }
        } else {
            ServerTrust::System
        };
        Self::new(Dialling { trust, own })
    }

    /// Creates a client that trusts the authorities in the PEM file `authorities`, checks the names
    /// of servers, and has no certificate of its own.
    pub fn trusting(authorities: impl Into<PathBuf>) -> Result<Arc<Self>, TlsError> {
        let file = Named { key: "trusted authorities", path: authorities.into() };
        let trust = ServerTrust::These { certificates: pem::certificates(&file)?, names: true };
        Self::new(Dialling { trust, own: Files { trust: Some(file), ..Files::default() } })
    }

    /// Creates a client with the options in `dialling`. Files that change are read again. With
    /// [`ServerTrust::These`], the file `own.trust` replaces the given certificates.
    pub fn new(dialling: Dialling) -> Result<Arc<Self>, TlsError> {
        let any_name = matches!(dialling.trust, ServerTrust::Everyone);
        let config = Renewed::new(dialling.own.clone(), move || Self::build(dialling.clone()));
        config.refresh()?;
        Ok(Arc::new(Self { config, any_name }))
    }

    fn build(mut dialling: Dialling) -> Result<ClientConfig, TlsError> {
        if let (ServerTrust::These { certificates, .. }, Some(file)) =
            (&mut dialling.trust, &dialling.own.trust)
        {
            *certificates = pem::certificates(file)?;
        }

        let provider = provider();
        let verifier = Authorities::of(&dialling.trust, &provider)?;
        let verifier = verifier.unwrap_or_else(|| AcceptAll::new(false, &provider));
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        Ok(match client_certificate(&dialling.own, &provider)? {
            Some(pair) => builder.with_client_cert_resolver(Arc::new(FixedCertificate(pair))),
            None => builder.with_no_client_auth(),
        })
    }

    /// Performs the handshake with the server at `address` (`host:port`).
    #[doc(hidden)]
    pub async fn connect(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            // Any valid name will do, because it is not checked.
            Err(_) if self.any_name => {
                ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([127, 0, 0, 1])))
            }
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidInput, error)),
        };

        let config = self.config.current().await.map_err(io::Error::other)?;
        TlsConnector::from(config).connect(name, stream).await
    }
}

fn client_certificate(
    files: &Files,
    provider: &CryptoProvider,
) -> Result<Option<Arc<CertifiedKey>>, TlsError> {
    let missing = |present: &Named, key| Err(TlsError::Missing { key, because: present.key });
    match (&files.key, &files.certificates) {
        (None, None) => Ok(None),
        (Some(key), Some(chain)) => pem::certified_key(files, key, chain, provider).map(Some),
        (Some(key), None) => missing(key, "a certificate"),
        (None, Some(chain)) => missing(chain, "a private key"),
    }
}
