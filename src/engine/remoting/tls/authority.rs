//! Creates certificates: for the test mode, and for secure local clusters.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyIdMethod,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SerialNumber, SignatureAlgorithm,
};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;

use super::TlsError;

/// The names of this machine that every certificate of a server has.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

struct Key {
    pair: EcdsaKeyPair,
    pkcs8: Vec<u8>,
}

impl Key {
    fn generate() -> Result<Self, TlsError> {
        let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).map_err(failed)?;
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).map_err(failed)?;
        Ok(Self { pair, pkcs8: pkcs8.as_ref().to_vec() })
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        self.pair.public_key().as_ref()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature = self.pair.sign(&SystemRandom::new(), message);
        signature.map(|s| s.as_ref().to_vec()).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

/// Creates a self-signed certificate, which no client can verify. Apache's test mode does the same.
pub fn test_certificate(provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, TlsError> {
    let key = Key::generate()?;
    let certificate = subject("rmq test mode", &LOOPBACK)?.self_signed(&key).map_err(failed)?;
    let private = PrivatePkcs8KeyDer::from(key.pkcs8);
    let private = provider.key_provider.load_private_key(private.into())?;
    Ok(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], private)))
}

/// The texts of PEM files.
pub struct Issued {
    pub authority: String,
    pub certificate: String,
    /// The private key of `certificate`.
    pub key: String,
}

/// Creates an authority, and lets it sign one certificate for this machine and for `hosts`.
pub fn issue(hosts: &[&str]) -> Result<Issued, TlsError> {
    let mut authority = subject("rmq local authority", &[])?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let signer = Key::generate()?;
    let root = authority.self_signed(&signer).map_err(failed)?;

    let mut names = LOOPBACK.to_vec();
    names.extend(hosts.iter().filter(|host| !LOOPBACK.contains(host)));
    names.dedup();
    let mut server = subject("rmq local cluster", &names)?;
    server.use_authority_key_identifier_extension = true;
    let key = Key::generate()?;
    let certificate = server.signed_by(&key, &Issuer::new(authority, signer)).map_err(failed)?;
    Ok(Issued {
        authority: pem("CERTIFICATE", root.der()),
        certificate: pem("CERTIFICATE", certificate.der()),
        key: pem("PRIVATE KEY", &key.pkcs8),
    })
}

fn subject(name: &str, hosts: &[&str]) -> Result<CertificateParams, TlsError> {
    let hosts = Vec::from_iter(hosts.iter().map(|host| (*host).to_owned()));
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(SerialNumber::from(rand::random::<u64>() >> 1));
    params.key_identifier_method = KeyIdMethod::PreSpecified(rand::random::<[u8; 20]>().to_vec());
    Ok(params)
}

fn pem(label: &str, der: &[u8]) -> String {
    const BYTES_IN_A_LINE: usize = 48;
    let lines: String =
        der.chunks(BYTES_IN_A_LINE).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

fn failed(error: impl std::fmt::Display) -> TlsError {
    TlsError::TestCertificate(error.to_string())
}
