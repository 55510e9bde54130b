//! Encrypts connections with TLS, compatible with Apache. A server detects TLS by the first byte of
//! a connection. A client only uses TLS if it is configured to do so.
//!
//! Keys and certificates are read from PEM files. The paths of these files are set with Apache's
//! configuration keys (`remoting.md` 1.4, `TlsSystemConfig`). The implementation is rustls with
//! ring, which runs on any processor.

mod accept;
pub mod authority;
mod dial;
mod expiry;
mod pem;
mod renewal;
mod settings;
mod trust;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use accept::{Accepted, Refusal, ServerTls};
pub use dial::{ClientTls, Dialling};
pub use expiry::EXPIRY_NOTICE_MS;
pub use pem::certificates;
pub use settings::{DEFAULT_FILE, Files, Mode, Named, Secret, TlsSettings};
pub use trust::ServerTrust;

/// First byte of every TLS connection: the type of a handshake record.
pub const HANDSHAKE: u8 = 0x16;

/// Error returned when TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path} ({key}): {source}")]
    Read {
        /// Configuration key that names the file.
        key: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The content of a file cannot be used.
    #[error("cannot use {path} ({key}): {problem}")]
    File {
        /// Configuration key that names the file.
        key: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// The cause, without any secrets.
        problem: String,
    },
    /// A required setting is missing.
    #[error("{because} needs {key}")]
    Missing {
        /// What is missing, usually a configuration key.
        key: &'static str,
        /// The setting that requires it.
        because: &'static str,
    },
    /// The private key does not belong to the certificate.
    #[error("the key {key} does not belong to the certificate {certificate}")]
    Pair {
        /// File of the private key.
        key: PathBuf,
        /// File of the certificate.
        certificate: PathBuf,
    },
    /// A setting of the file named by `tls.config.file` cannot be used.
    #[error("{path} line {line}: {key} must be {expected}")]
    Setting {
        /// The file.
        path: PathBuf,
        /// Line of the file, from 1.
        line: usize,
        /// The configuration key.
        key: String,
        /// Values that the key accepts.
        expected: &'static str,
    },
    /// The certificate for the test mode could not be created.
    #[error("cannot create a certificate for the test mode: {0}")]
    TestCertificate(String),
    /// An error of rustls.
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}

/// The ciphers and signatures that rustls uses.
#[expect(deprecated, reason = "the alternative takes long to compile (docs/internals/build.md)")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
