//! Holds a proxy's knowledge about the brokers, and its credentials for them.
//!
//! A proxy makes no access decisions: each broker checks the signature of the client. A proxy that is
//! configured for access control, or has admitted a stranger, therefore verifies that a broker has access
//! control before using the broker.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::directory::Directory;
use crate::proxy::keys::ProxyConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use rmq_remoting::forwarding::upstream::{BEGIN_PROXY, CHECKS_ACCOUNTS};
use rmq_remoting::tls::ClientTls;
use rmq_util::properties;
use rmq_util::tasks::join_all;

/// Timeout for connecting to a broker, and for its first responses.
pub const BROKER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the result of a check is valid. A restart with other settings takes longer.
const CHECK_LIFETIME: Duration = Duration::from_secs(1);

const AUTHENTICATION: &str = "authenticationEnabled";

/// Returns the account with which a proxy vouches for the addresses of clients.
pub type OwnAccount = Box<dyn Fn() -> Option<Credentials> + Send + Sync>;

pub struct Brokers {
    pub directory: Directory,
    pub tls: Option<Arc<ClientTls>>,
    pub account: OwnAccount,
    /// The switches of ACL 2.0 that a broker must have enabled, unless it has `aclEnable`.
    required_switches: Vec<&'static str>,
    /// Whether a stranger was admitted, because the brokers checked accounts.
    serves_strangers: AtomicBool,
    /// Time of the last search for a broker without accounts that has found one.
    found_open: tokio::sync::Mutex<Option<Instant>>,
    /// Time of the last successful check, by address.
    checked: Mutex<HashMap<String, Instant>>,
}

impl Brokers {
    pub fn new(
        config: &ProxyConfig,
        directory: Directory,
        tls: Option<Arc<ClientTls>>,
        account: OwnAccount,
    ) -> Self {
        let switches = [
            (AUTHENTICATION, config.authentication_enabled.unwrap_or(config.authorization_enabled)),
            ("authorizationEnabled", config.authorization_enabled),
        ];
        let required_switches =
            switches.into_iter().filter(|(_, is_on)| *is_on || config.enable_acl);
        let required_switches = required_switches.map(|(key, _)| key).collect();
        Self {
            directory,
            tls,
            account,
            required_switches,
            serves_strangers: false.into(),
            found_open: Default::default(),
            checked: Mutex::default(),
        }
    }

    /// Whether the proxy is configured for access control.
    pub fn must_check(&self) -> bool {
        !self.required_switches.is_empty()
    }

    /// A client that signs with the account of the proxy.
    pub fn client(&self) -> Arc<Client> {
        Client::secured(Arc::new(NoRequests), (self.account)(), self.tls.clone())
    }

    /// Fails if the broker at `address` has less access control than this proxy requires. Call it
    /// before each new connection: a broker changes these settings only with a restart.
    pub async fn check(&self, address: &str) -> Result<(), String> {
        let is_recent = |at: &Instant| at.elapsed() < CHECK_LIFETIME;
        let needs_check = self.must_check() || self.serves_strangers.load(Ordering::SeqCst);
        if !needs_check || self.checked.lock().get(address).is_some_and(is_recent) {
            return Ok(());
        }

        let missing = if self.must_check() {
            self.missing_switch(address).await
        } else {
            self.checks_accounts(address).await.map(|checks| (!checks).then_some(AUTHENTICATION))
        };
        let problem = match missing {
            Err(problem) => problem,
            Ok(Some(key)) => {
                format!("the proxy relies on access control, so the broker needs {key}=true")
            }
            Ok(None) => {
                let mut checked = self.checked.lock();
                checked.retain(|_, at| is_recent(at));
                checked.insert(address.to_owned(), Instant::now());
                return Ok(());
            }
        };
        tracing::warn!(address, problem, "a broker is not used");
        Err(problem)
    }

    /// Whether each request of a stranger needs an account. From the first stranger on, [`Brokers::check`]
    /// keeps it so.
    pub async fn admit_stranger(&self) -> bool {
        if self.must_check() {
            return self.required_switches.contains(&AUTHENTICATION);
        }
        let mut found_open = self.found_open.lock().await;
        if self.serves_strangers.load(Ordering::SeqCst) {
            return true;
        }
        if found_open.is_some_and(|at| at.elapsed() < CHECK_LIFETIME) {
            return false;
        }

        let places = self.directory.of_cluster(0).await;
        let checks =
            join_all(places.iter().map(|place| self.checks_accounts(&place.address))).await;
        let is_admitted = checks.contains(&Ok(true)) && !checks.contains(&Ok(false));
        *found_open = (!is_admitted).then(Instant::now);
        self.serves_strangers.store(is_admitted, Ordering::SeqCst);
        is_admitted
    }

    /// Whether the broker at `address` says that each request needs an account. The question needs none.
    async fn checks_accounts(&self, address: &str) -> Result<bool, String> {
        let request = Request::of(RequestCode::Other(BEGIN_PROXY));
        let response = self.client().call(address, &request, BROKER_TIMEOUT).await;
        let response = response.map_err(|error| error.to_string())?;
        Ok(response.fields().get(CHECKS_ACCOUNTS).ok().flatten().as_deref() == Some("true"))
    }

    /// Returns why the proxy cannot use any broker, or `None` if at least one broker is usable.
    pub async fn problem(&self) -> Option<String> {
        let mut problem = "the name servers know no broker".to_owned();
        for place in self.directory.of_cluster(0).await {
            let Err(reason) = self.check(&place.address).await else { return None };
            problem = format!("{}: {reason}", place.broker);
        }
        Some(problem)
    }

    /// Returns a switch of access control that is enabled on the proxy, but not on the broker at `address`.
    pub async fn missing_switch(&self, address: &str) -> Result<Option<&'static str>, String> {
        let client = self.client();
        let request = Request::of(RequestCode::GetBrokerConfig);
        let response = client
            .call(address, &request, BROKER_TIMEOUT)
            .await
            .map_err(|error| error.to_string())?;
        if response.response_code() != ResponseCode::Success {
            let remark = response.remark.unwrap_or_default();
            return Err(format!(
                "it refuses the innerClientAuthenticationCredentials of the proxy: {remark}"
            ));
        }

        let settings = properties::parse(&String::from_utf8_lossy(response.body()));
        let is_on = |key: &str| properties::value(&settings, key) == Some("true");
        Ok(self.required_switches.iter().copied().find(|key| !is_on(key) && !is_on("aclEnable")))
    }
}
