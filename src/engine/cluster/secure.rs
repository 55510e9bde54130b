//! Protects a local cluster with TLS and access control.
//!
//! The protection consists of ordinary settings, which are saved with the others in `cluster.json`,
//! and of the files in `conf/tls`. The key of the authority is never saved, so a client that trusts
//! the authority trusts only this cluster.

use std::io;
use std::path::PathBuf;

use serde::Deserialize;

use super::shape::invalid;
use super::state::system_error;
use super::{ClusterError, Plan, PlanError, Spec};
use rmq_remoting::tls::authority;
use rmq_util::text_file;

const FIRST_USER: &str = "initAuthenticationUser";
const CERTIFICATE_PATH: &str = "tls.server.certPath";
const AUTHORITY: &str = "ca.pem";
const CERTIFICATE: &str = "server.pem";
const KEY: &str = "server.key";

/// What a client of a secure cluster needs.
#[derive(Deserialize)]
pub struct Access {
    pub username: String,
    pub password: String,
    /// PEM file of the authority.
    #[serde(skip)]
    pub authority: PathBuf,
    /// The certificate with which the name servers accept changes, and its key.
    #[serde(skip)]
    pub certificate: PathBuf,
    #[serde(skip)]
    pub key: PathBuf,
}

impl Spec {
    /// Adds the settings of a secure cluster. With the `requested` settings of `--secure`, they replace other
    /// values, and none of `requested` may contradict them. Without, only missing settings are added.
    pub(super) fn secure(
        &mut self,
        requested: Option<&[(String, String)]>,
    ) -> Result<(), PlanError> {
        let is_requested = requested.is_some();
        let requested = requested.unwrap_or_default();
        let path = |name| self.tls_file(name).display().to_string();
        let settings = [
            ("tls.server.mode", "enforcing"),
            ("tls.test.mode.enable", "false"),
            (CERTIFICATE_PATH, &path(CERTIFICATE)),
            ("tls.server.keyPath", &path(KEY)),
            ("tls.client.authServer", "true"),
            ("tls.client.trustCertPath", &path(AUTHORITY)),
            // Brokers and the owner show the name servers the same certificate. Applications need none.
            ("tls.client.certPath", &path(CERTIFICATE)),
            ("tls.client.keyPath", &path(KEY)),
            ("tls.server.trustCertPath", &path(AUTHORITY)),
            ("writeNeedsCertificate", "true"),
            ("authenticationEnabled", "true"),
            ("authorizationEnabled", "true"),
        ];

        for (key, value) in settings {
            let contradicts =
                |(name, requested): &&(String, String)| name == key && requested != value;
            if let Some((_, other)) = requested.iter().find(contradicts) {
                return Err(invalid(key, &format!("{value} with --secure"), other));
            }
            if is_requested || self.setting(key).is_none() {
                self.set(key, value);
            }
        }

        if self.setting(FIRST_USER).is_none() {
            let password = format!("{:032x}", rand::random::<u128>());
            self.set(FIRST_USER, &format!(r#"{{"username":"admin","password":"{password}"}}"#));
        }
        match self.access() {
            Some(_) => Ok(()),
            None => Err(invalid(FIRST_USER, "JSON with a username and a password", "(secret)")),
        }
    }

    /// Returns `None` unless the cluster was made secure.
    pub fn access(&self) -> Option<Access> {
        if self.tls_file(CERTIFICATE).as_os_str() != self.setting(CERTIFICATE_PATH)? {
            return None;
        }
        let user: Access = serde_json::from_str(self.setting(FIRST_USER)?).ok()?;
        let [authority, certificate, key] =
            [AUTHORITY, CERTIFICATE, KEY].map(|name| self.tls_file(name));
        Some(Access { authority, certificate, key, ..user })
    }

    /// Creates the certificates of a secure cluster, unless they exist.
    pub(super) fn issue_certificates(&self, plan: &Plan) -> Result<(), ClusterError> {
        let Some(access) = self.access().filter(|access| !access.authority.exists()) else {
            return Ok(());
        };

        let hosts = plan.nodes.iter().filter_map(|node| node.address.rsplit_once(':'));
        let hosts = Vec::from_iter(hosts.map(|(host, _)| host.trim_matches(['[', ']'])));
        let issued = authority::issue(&hosts)
            .map_err(|error| system_error("create", &access.authority, io::Error::other(error)))?;

        // The authority is written last, so that the next start repeats an interrupted attempt.
        for (name, text) in
            [(KEY, issued.key), (CERTIFICATE, issued.certificate), (AUTHORITY, issued.authority)]
        {
            let path = self.tls_file(name);
            let write = if name == KEY { text_file::replace_private } else { text_file::replace };
            write(&path, &text).map_err(|error| system_error("write", &path, error))?;
        }
        Ok(())
    }

    fn tls_file(&self, name: &str) -> PathBuf {
        self.dir.join("conf/tls").join(name)
    }
}
