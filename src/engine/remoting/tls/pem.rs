//! Reads keys and certificates from PEM files.

use std::io;
use std::sync::Arc;

use pkcs8::{EncryptedPrivateKeyInfoRef, SecretDocument};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};

use super::TlsError;
use super::settings::{Files, Named, Secret};
use rmq_util::text::reading::{MAX_FILE_LEN, read_text};

/// First line of an encrypted private key, a section that rustls does not support.
const ENCRYPTED_BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
/// Last line of an encrypted private key.
const ENCRYPTED_END: &str = "-----END ENCRYPTED PRIVATE KEY-----";
/// Added to errors about encrypted keys: which ones can be read.
const ENCRYPTION_HINT: &str = "create the file with `openssl pkcs8 -topk8 -v2 aes-256-cbc`";

/// The certificates in a file, at least one.
pub fn certificates(file: &Named) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read(file)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    match found {
        Ok(found) if found.is_empty() => {
            Err(unusable(file, "it contains no certificate in PEM format (`BEGIN CERTIFICATE`)"))
        }
        Ok(found) => Ok(found),
        Err(error) => Err(unusable(file, error)),
    }
}

/// Reads the certificates and the private key of a client or server, and checks that they match.
pub fn certified_key(
    files: &Files,
    key_file: &Named,
    certificate_file: &Named,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, TlsError> {
    let chain = certificates(certificate_file)?;
    let key = private_key(key_file, files.password.as_ref())?;
    let key =
        provider.key_provider.load_private_key(key).map_err(|error| unusable(key_file, error))?;
    let pair = CertifiedKey::new(chain, key);
    match pair.keys_match() {
        Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(TlsError::Pair {
            key: key_file.path.clone(),
            certificate: certificate_file.path.clone(),
        }),
        // An X.509 v1 certificate cannot be parsed for this check, but it can still be presented.
        _ => Ok(Arc::new(pair)),
    }
}

/// Reads the private key in `file`. `password` is needed only for an encrypted PKCS #8 key.
fn private_key(
    file: &Named,
    password: Option<&Secret>,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let bytes = read(file)?;
    let text = String::from_utf8_lossy(&bytes);
    let Some(at) = text.find(ENCRYPTED_BEGIN) else {
        return PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| {
            unusable(file, format!("it contains no private key in PEM format: {error}"))
        });
    };

    let encrypted = &text[at..];
    let end =
        encrypted.find(ENCRYPTED_END).map_or(encrypted.len(), |end| end + ENCRYPTED_END.len());
    let password =
        password.ok_or_else(|| unusable(file, "it is encrypted and needs a password"))?;
    let (_, encrypted) =
        SecretDocument::from_pem(&encrypted[..end]).map_err(|error| unusable(file, error))?;
    let decrypted = EncryptedPrivateKeyInfoRef::try_from(encrypted.as_bytes())
        .map_err(|error| unusable(file, format!("{error}; {ENCRYPTION_HINT}")))?
        .decrypt(&password.0)
        .map_err(|error| {
            unusable(file, format!("it cannot be decrypted: {error}; {ENCRYPTION_HINT}"))
        })?;
    Ok(PrivatePkcs8KeyDer::from(decrypted.as_bytes().to_vec()).into())
}

/// Reads a file, without the spaces around its lines.
fn read(file: &Named) -> Result<Vec<u8>, TlsError> {
    let text = read_text(&file.path, MAX_FILE_LEN).map_err(|source| match source.kind() {
        io::ErrorKind::InvalidData => unusable(file, format!("it is not in PEM format: {source}")),
        _ => TlsError::Read { key: file.key, path: file.path.clone(), source },
    })?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.flat_map(|line| line.bytes().chain(*b"\n")).collect())
}

fn unusable(file: &Named, problem: impl std::fmt::Display) -> TlsError {
    TlsError::File { key: file.key, path: file.path.clone(), problem: problem.to_string() }
}
