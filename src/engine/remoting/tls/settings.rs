//! Defines the configuration keys that begin with `tls.`, and reads their values.
//!
//! Apache reads these keys from Java system properties and from the file that is set with
//! `tls.config.file`. rmq reads this file too. Instead of system properties, rmq uses the
//! configuration of the node (`-c` file, `--set`), which takes precedence over `tls.config.file`.

use std::io;
use std::path::{Path, PathBuf};

use super::TlsError;
use rmq_util::config_keys;
use rmq_util::config_keys::values::named_value;
use rmq_util::config_keys::{Key, SetError, protection};
use rmq_util::properties::{self, Property};

pub use rmq_util::config_keys::values::Secret;

/// Default of `tls.config.file`. This file may be missing.
pub const DEFAULT_FILE: &str = "/etc/rocketmq/tls.properties";

named_value! {
    /// Which connections a server accepts (Apache's `TlsMode`).
    Mode, "disabled, permissive or enforcing", str::eq_ignore_ascii_case,
    /// Connections without TLS only.
    Disabled "disabled",
    /// Connections with and without TLS.
    Permissive "permissive",
    /// Connections with TLS only.
    Enforcing "enforcing"
}

named_value! {
    /// Whether a server requests a certificate from clients.
    ClientAuth, "none, optional or require", str::eq_ignore_ascii_case,
    /// Does not request a certificate.
    None "none",
    /// Requests a certificate, and accepts clients without one.
    Optional "optional",
    /// Requests a certificate, and rejects clients without one.
    Require "require"
}

named_value! {
    /// A switch that protects connections. Unlike a `bool`, it must be valid.
    Switch, "true or false", str::eq_ignore_ascii_case,
    /// On.
    On "true",
    /// Off.
    Off "false"
}

config_keys! {
    /// The `tls.` keys that are set. The functions return the defaults of the others, with which
    /// each file that is named takes effect.
    pub struct TlsSettings;

    "tls.server.mode" server_mode: Option<Mode> = None, None, Start, "Whether servers accept connections with and without TLS. Default: enforcing with tls.server.need.client.auth=require, otherwise permissive.";
    "tls.enable" enable: Option<Switch> = None, None, Start, "Use TLS for connections to other servers.";
    "tls.test.mode.enable" test_mode: Option<Switch> = None, None, Start, "Use a certificate that is made at the start, and ignore all files and checks. Default: only a server without a certificate makes one.";
    "tls.config.file" config_file: Option<PathBuf> = None, None, Start, "File with further `tls.` keys.";
    "tls.server.need.client.auth" server_need_client_auth: Option<ClientAuth> = None, None, Start, "Whether servers request certificates from clients. Default: require with tls.server.authClient=true, optional with tls.server.trustCertPath, otherwise none.";
    "tls.server.keyPath" server_key_path: Option<PathBuf> = None, None, Start, "Private key of a server.";
    "tls.server.keyPassword" server_key_password: Option<Secret> = None, None, Start, "Password of the private key of a server.";
    "tls.server.certPath" server_cert_path: Option<PathBuf> = None, None, Start, "Certificate of a server.";
    "tls.server.authClient" server_auth_client: Option<Switch> = None, None, Start, "Verify the certificates of clients. Default: true with tls.server.trustCertPath, or if certificates are required.";
    "tls.server.trustCertPath" server_trust_cert_path: Option<PathBuf> = None, None, Start, "Authorities that servers trust.";
    "tls.client.keyPath" client_key_path: Option<PathBuf> = None, None, Start, "Private key of a client.";
    "tls.client.keyPassword" client_key_password: Option<Secret> = None, None, Start, "Password of the private key of a client.";
    "tls.client.certPath" client_cert_path: Option<PathBuf> = None, None, Start, "Certificate of a client.";
    "tls.client.authServer" client_auth_server: Option<Switch> = None, None, Start, "Verify the certificates of servers. Default: true with tls.client.trustCertPath.";
    "tls.client.trustCertPath" client_trust_cert_path: Option<PathBuf> = None, None, Start, "Authorities that clients trust.";
}

/// Key and certificate files of a client or server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// Private key.
    pub key: Option<Named>,
    /// Password of the private key.
    pub password: Option<Secret>,
    /// Certificate, followed by the intermediate certificates up to the authority.
    pub certificates: Option<Named>,
    /// Certificates of trusted authorities.
    pub trust: Option<Named>,
}

/// A file with the configuration key that names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The configuration key.
    pub key: &'static str,
    /// Path of the file.
    pub path: PathBuf,
}

impl TlsSettings {
    /// Adds the settings in the file that `tls.config.file` names. Existing settings take
    /// precedence. Without this key, reads the default file, which may be missing.
    pub fn with_file(self) -> Result<Self, TlsError> {
        let named = self.config_file.as_deref();
        let path = named.unwrap_or(Path::new(DEFAULT_FILE)).to_owned();
        let text = match properties::read(&path) {
            Ok(text) => text,
            Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => {
                return Ok(self);
            }
            Err(source) => return Err(TlsError::Read { key: "tls.config.file", path, source }),
        };

        let mut merged = self.clone();
        let known: Vec<_> = Self::key_names().collect();
        for (Property { key, value, line }, trap) in properties::parse_with_traps(text.as_str()) {
            // A line that seems to switch on a protection, but does not, is an error and not only a
            // warning.
            if let Some(meant) = protection::meant(&key, &value, &known) {
                let problem = format!("line {line}: {}", protection::refusal(&key, meant));
                return Err(TlsError::File { key: "tls.config.file", path, problem });
            }
            // A trap is text that the properties format reads differently than its author may
            // expect.
            if let Some(trap) = trap {
                tracing::warn!(path = %path.display(), line, key, "{}", trap.warning(&key, &value));
            }

            let set = match self.value_of(&key) {
                None => merged.set(&key, &value),
                // The value has no effect, but must be valid too.
                Some(_) => Self::default().set(&key, &value),
            };
            match set {
                Ok(()) => {}
                Err(SetError::Invalid { key: Key { expected, .. }, .. }) => {
                    let Some(trap) = trap else {
                        return Err(TlsError::Setting { path, line, key, expected });
                    };
                    let problem =
                        format!("line {line}: {key} must be {expected}, without {}", trap.name());
                    return Err(TlsError::File { key: "tls.config.file", path, problem });
                }
                Err(SetError::Unknown) => {
                    tracing::warn!(path = %path.display(), line, key, "unknown key is ignored");
                }
            }
        }
        Ok(merged)
    }

    /// `tls.server.mode`. Default: enforcing with `tls.server.need.client.auth=require`, because a plain
    /// connection has no certificate; otherwise permissive.
    pub fn mode(&self) -> Mode {
        let is_required = self.server_need_client_auth == Some(ClientAuth::Require);
        let default =
            if is_required && !self.is_test_mode() { Mode::Enforcing } else { Mode::Permissive };
        self.server_mode.unwrap_or(default)
    }

    /// `tls.enable`: whether this process uses TLS to connect to other servers. Default: true if
    /// the server only accepts TLS, otherwise false (`BrokerStartup`).
    pub fn is_client(&self) -> bool {
        self.enable.map_or(self.mode() == Mode::Enforcing, Switch::is_on)
    }

    /// Whether `tls.test.mode.enable=true` is written, so that no file and no check has an effect.
    pub fn is_test_mode(&self) -> bool {
        self.test_mode == Some(Switch::On)
    }

    /// Whether the server creates a certificate at its start. By default, it does so if it has none.
    pub fn shows_test_certificate(&self) -> bool {
        let has_certificate = self.server_cert_path.is_some() || self.server_key_path.is_some();
        self.test_mode.map_or(!has_certificate, Switch::is_on)
    }

    /// The keys that name a file or ask for a check, but have no effect because test mode is on.
    pub(super) fn ignored_in_test_mode(&self) -> Vec<&'static str> {
        let mut keys = Vec::new();
        if !self.is_test_mode() {
            return keys;
        }
        for files in [self.server_files(), self.client_files()] {
            let named = [files.key, files.certificates, files.trust];
            keys.extend(named.into_iter().flatten().map(|file| file.key));
        }

        if self.server_need_client_auth.is_some_and(|auth| auth != ClientAuth::None) {
            keys.push("tls.server.need.client.auth");
        }
        if self.server_auth_client == Some(Switch::On) {
            keys.push("tls.server.authClient");
        }
        if self.client_auth_server == Some(Switch::On) {
            keys.push("tls.client.authServer");
        }
        keys
    }

    /// `tls.server.need.client.auth`. Default: `require` with `tls.server.authClient=true`, `optional` if the
    /// server has an authority for clients, otherwise `none`.
    pub(super) fn client_auth(&self) -> ClientAuth {
        match (self.server_need_client_auth, self.server_auth_client) {
            _ if self.is_test_mode() => ClientAuth::None,
            (Some(written), _) => written,
            (None, Some(Switch::On)) => ClientAuth::Require,
            (None, None) if self.server_trust_cert_path.is_some() => ClientAuth::Optional,
            (None, _) => ClientAuth::None,
        }
    }

    /// Whether a TLS client needs a certificate.
    pub fn demands_certificates(&self) -> bool {
        self.mode() != Mode::Disabled && self.client_auth() == ClientAuth::Require
    }

    /// `tls.server.authClient`: whether the certificates of clients are verified. Default: true if the server
    /// has an authority for clients, or requires a certificate.
    pub fn checks_clients(&self) -> bool {
        let is_implied =
            self.server_trust_cert_path.is_some() || self.client_auth() == ClientAuth::Require;
        self.client_auth() != ClientAuth::None
            && self.server_auth_client.map_or(is_implied, Switch::is_on)
    }

    /// `tls.client.authServer`: whether the certificates of servers are verified. Default: true if the client
    /// has an authority for servers.
    pub fn checks_servers(&self) -> bool {
        self.client_auth_server.map_or(self.client_trust_cert_path.is_some(), Switch::is_on)
    }

    /// The defaults in force that protect more than Apache's: each key with its value, and with that of Apache.
    pub fn stricter_defaults(&self) -> Vec<(&'static str, String, &'static str)> {
        let mut stricter = Vec::new();
        if self.is_test_mode() {
            return stricter;
        }
        let mut compare = |key, value: String, of_apache| {
            if value != of_apache && self.value_of(key).is_none() {
                stricter.push((key, value, of_apache));
            }
        };
        let names_files = [self.server_files(), self.client_files()] != <[Files; 2]>::default();
        compare(
            "tls.test.mode.enable",
            (!names_files && !self.checks_servers()).to_string(),
            "true",
        );
        compare("tls.server.mode", self.mode().to_string(), "permissive");
        compare("tls.server.need.client.auth", self.client_auth().to_string(), "none");
        compare("tls.server.authClient", self.checks_clients().to_string(), "false");
        compare("tls.client.authServer", self.checks_servers().to_string(), "false");
        stricter
    }

    /// Files for the server's side of a node.
    pub fn server_files(&self) -> Files {
        Files {
            key: named("tls.server.keyPath", &self.server_key_path),
            password: self.server_key_password.clone(),
            certificates: named("tls.server.certPath", &self.server_cert_path),
            trust: named("tls.server.trustCertPath", &self.server_trust_cert_path),
        }
    }

    /// Files for the client's side of a node.
    pub fn client_files(&self) -> Files {
        Files {
            key: named("tls.client.keyPath", &self.client_key_path),
            password: self.client_key_password.clone(),
            certificates: named("tls.client.certPath", &self.client_cert_path),
            trust: named("tls.client.trustCertPath", &self.client_trust_cert_path),
        }
    }
}

impl Switch {
    fn is_on(self) -> bool {
        self == Self::On
    }
}

fn named(key: &'static str, path: &Option<PathBuf>) -> Option<Named> {
    path.clone().map(|path| Named { key, path })
}
