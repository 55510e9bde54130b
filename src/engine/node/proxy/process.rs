//! Runs a proxy in this process, alone or beside a broker, and reads Apache's `rmq-proxy.json`.

use std::path::PathBuf;
use std::sync::Arc;

use super::file::{self, RENAMED};
use crate::host::signals::StopSignals;
use crate::proxy::keys::ProxyConfig;
use crate::proxy::{self, Proxy};
use crate::run_dir::{self, Registration, StartedNode};
use crate::settings::apache_forms;
use crate::settings::java::Pairs;
use crate::settings::{self, Given, Origin, Warning};
use crate::{BrokerOptions, NodeKind, StartError, introduction};
use rmq_broker::Broker;
use rmq_broker::config::keys::BrokerConfig;
use rmq_client::session::config::NamesrvAddrs;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::tls::ServerTls;
use rmq_util::config_keys::{When, apache, protection};
use rmq_util::tasks::boxed;

/// Keys of the file that choose what is started.
const MODE: &str = "proxyMode";
const BROKER_FILE: &str = "brokerConfigPath";
const ACCOUNT: &str = "innerClientAuthenticationCredentials";

/// Options of `rmq proxy` and `mqproxy`.
#[derive(Clone, Debug, Default)]
pub struct ProxyOptions {
    /// Java's system properties. File and options override them.
    pub defaults: Pairs,
    /// The JSON file.
    pub config: Option<PathBuf>,
    /// Settings that override the file.
    pub settings: Pairs,
    /// Whether warnings are errors.
    pub strict: bool,
}

impl ProxyOptions {
    /// The settings in the order in which they apply.
    fn given(&self) -> Result<Vec<Given>, StartError> {
        let mut given = settings::gather(&self.defaults, None, &[])?;
        given.extend(self.config.as_deref().map(file::read).transpose()?.into_iter().flatten());
        given.extend(settings::gather(&[], None, &self.settings)?);
        Ok(given)
    }

    /// Returns `Some` if the proxy runs a broker in its process, with the configuration file of that broker.
    pub fn local_mode(&self) -> Result<Option<Option<PathBuf>>, StartError> {
        let given = self.given()?;
        let last = |key: &str| given.iter().rfind(|given| given.key == key);
        match last(MODE) {
            Some(mode) if mode.value.eq_ignore_ascii_case("local") => {
                Ok(Some(last(BROKER_FILE).map(|file| PathBuf::from(&file.value))))
            }
            Some(Given { value, origin, .. }) if !value.eq_ignore_ascii_case("cluster") => {
                let key = MODE.to_owned();
                let expected = "local or cluster".to_owned();
                Err(StartError::Setting {
                    origin: origin.to_string(),
                    key,
                    expected,
                    found: value.clone(),
                })
            }
            _ => Ok(None),
        }
    }

    /// For local mode: passes the ports and the settings of the proxy to `broker`. The broker's own
    /// file overrides them, except for settings that enable protection.
    pub fn apply_to(&self, broker: &mut BrokerOptions) -> Result<Vec<Warning>, StartError> {
        let mut given = self.given()?;
        let (_, warnings) = self.load(true)?;
        apache_forms::rewrite(&mut given);

        let ports = ProxyConfig::default();
        let ports = [
            ("grpcServerPort", ports.grpc_server_port),
            ("remotingListenPort", ports.remoting_listen_port),
        ];
        broker.defaults.extend(ports.map(|(key, port)| (key.to_owned(), port.to_string())));

        for (key, value) in given.into_iter().flat_map(for_inner_broker) {
            if enables_protection(&key, &value) {
                broker.settings.push((key, value));
            } else {
                broker.defaults.push((key, value));
            }
        }
        Ok(warnings)
    }

    /// Checks the settings and the files that they name, as a start does.
    pub(crate) fn check(&self) -> Result<(ProxyConfig, Vec<Warning>), StartError> {
        let (config, warnings) = self.load(self.local_mode()?.is_some())?;
        own_account(&config)?;
        let tls = config.tls.clone().with_file().and_then(ServerTls::open);
        tls.map_err(|error| explain(error.into()))?;
        Ok((config, warnings))
    }

    /// Builds the configuration of the proxy, and its warnings. `has_broker` is true in local mode,
    /// where the keys of brokers have an effect.
    fn load(&self, has_broker: bool) -> Result<(ProxyConfig, Vec<Warning>), StartError> {
        let known: Vec<_> = ProxyConfig::key_names().collect();
        let mut given = self.given()?;
        let mut first_warnings = apache_forms::rewrite(&mut given);
        // `false`: a proxy has no store that rmq could have served without these features.
        first_warnings.extend(settings::check_supported(&given, &apache::PROXY, false)?);
        given.retain(|given| given.key != MODE && given.key != BROKER_FILE);

        let is_only_for_brokers =
            |given: &mut Given| !known.contains(&&*given.key) && is_broker_key(&given.key);
        let for_brokers: Vec<Given> = given.extract_if(.., is_only_for_brokers).collect();

        let mut config = ProxyConfig::default();
        let (_, mut warnings) =
            settings::apply_all(given, known.into_iter(), &apache::PROXY, |key, value| {
                config.set(key, value)
            })?;
        warnings.splice(..0, first_warnings);

        // Without a broker, these settings have no effect. Ignoring a protection would be unsafe.
        for Given { key, value, origin } in
            for_brokers.into_iter().filter(|given| !has_broker && would_change_broker(given))
        {
            let problem =
                format!("`{key}` ({origin}) takes effect only in the configuration of a broker");
            if enables_protection(&key, &value) {
                return Err(StartError::UnknownKeys(problem));
            }
            warnings.push(Warning::Other(problem));
        }

        settings::refuse_warnings(self.strict, &warnings)?;
        Ok((config, warnings))
    }
}

fn enables_protection(key: &str, value: &str) -> bool {
    protection::protects(key) && protection::may_be_on(value)
}

/// Whether the file of a proxy can have `key`, in rmq or in Apache.
pub(crate) fn is_proxy_key(key: &str) -> bool {
    let keys = ProxyConfig::key_names().chain([MODE]).chain(RENAMED.map(|(name, _)| name));
    keys.chain(apache::PROXY.names()).any(|known| known == key)
}

/// The keys that a setting of a local proxy sets for its broker. Some keys of Apache's proxy have the
/// name of a broker's key, and another meaning.
fn for_inner_broker(given: Given) -> Pairs {
    let Given { key, value, origin } = given;
    let is_in_file = matches!(origin, Origin::File { .. });
    match key.as_str() {
        "enableACL" => vec![("aclEnable".to_owned(), value)],
        // For a proxy, this means no limit. A broker would refuse every message.
        "maxMessageSize" if value.trim().parse::<i32>().is_ok_and(|limit| limit <= 0) => Vec::new(),
        _ if is_in_file && apache::PROXY.has(&key) => Vec::new(),
        _ if is_broker_key(&key) => vec![(key, value)],
        _ => Vec::new(),
    }
}

fn would_change_broker(given: &Given) -> bool {
    let Given { key, value, .. } = given;
    let is_unused =
        apache::PROXY.has(key) || BrokerConfig::key(key).is_some_and(|key| key.when == When::Never);
    !is_unused && BrokerConfig::default().value_of(key).as_ref() != Some(value)
}

fn own_account(config: &ProxyConfig) -> Result<Option<Credentials>, StartError> {
    let account = config
        .inner_client_authentication_credentials
        .as_ref()
        .map(|json| Credentials::from_json(&json.0));
    account.transpose().map_err(|problem| StartError::UnknownKeys(format!("{ACCOUNT} {problem}")))
}

fn is_broker_key(key: &str) -> bool {
    BrokerConfig::key_names().any(|known| known == key)
}

/// A running proxy without a broker.
pub struct ProxyNode {
    proxy: Proxy,
    signals: StopSignals,
    /// Descriptions of its ports, for stderr.
    pub introduction: Vec<String>,
    pub warnings: Vec<Warning>,
    _record: Option<Registration>,
}

impl ProxyNode {
    /// Starts the proxy and registers it in the run directory.
    pub async fn start(options: &ProxyOptions) -> Result<Self, StartError> {
        let (config, warnings) = options.load(false)?;
        let account = own_account(&config)?;
        let signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        let proxy = Proxy::new(&config, Box::new(move || account.clone())).map_err(explain)?;
        proxy.check_brokers().await.map_err(explain)?;
        let proxy = proxy.listen(&config).map_err(explain)?;

        let addresses = proxy.addresses();
        let no_port = || StartError::UnknownKeys("both ports of the proxy are 0".to_owned());
        let record = run_dir::register(StartedNode {
            kind: NodeKind::Proxy,
            name: "proxy".to_owned(),
            broker_id: None,
            address: run_dir::reachable(*addresses.first().ok_or_else(no_port)?).to_string(),
            listens: addresses.iter().map(ToString::to_string).collect(),
            store: None,
            config: options.config.as_deref(),
            console: None,
        });
        let mut introduction =
            introduction::port_lines(config.grpc_server_port, config.remoting_listen_port);
        introduction.extend(addresses.first().map(|first| introduction::listening(first.ip())));
        Ok(Self { proxy, signals, introduction, warnings, _record: record })
    }

    /// Serves until SIGTERM or SIGINT, then stops. Returns the name of the signal.
    pub async fn run(mut self) -> &'static str {
        let signal = self.signals.next().await;
        self.proxy.stop().await;
        signal
    }
}

/// Starts the proxy for the `remotingListenPort` of `broker`, if that is set. Stops the broker if the
/// proxy cannot start.
pub(crate) async fn beside(broker: &Arc<Broker>) -> Result<Option<Proxy>, StartError> {
    let settings = BrokerConfig::clone(&broker.config());
    if settings.remoting_listen_port == 0 {
        return Ok(None);
    }

    let config = ProxyConfig {
        namesrv_addr: settings.namesrv_addr,
        namesrv_domain: settings.rmq_address_server_domain,
        namesrv_domain_subgroup: settings
            .rmq_address_server_sub_group
            .unwrap_or_else(|| "nsaddr".into()),
        rocketmq_cluster_name: settings.broker_cluster_name,
        bind_address: settings.bind_address,
        // The broker serves this port itself.
        grpc_server_port: 0,
        remoting_listen_port: settings.remoting_listen_port,
        remoting_access_addr: settings.remoting_access_addr,
        authentication_enabled: Some(settings.authentication_enabled.value),
        authorization_enabled: settings.authorization_enabled,
        enable_acl: settings.acl_enable,
        trusted_balancers: settings.trusted_balancers,
        trusted_networks: settings.trusted_networks,
        tls: settings.tls,
        ..ProxyConfig::default()
    };

    let acl = broker.acl().cloned();
    let started = Proxy::new(&config, Box::new(move || acl.as_ref()?.own_credentials()))
        .and_then(|proxy| proxy.listen(&config));
    if started.is_err() {
        broker.stop().await;
    }
    let mut proxy = started.map_err(explain)?;

    // The proxy follows changes of the broker's `namesrvAddr`.
    let mut changes = broker.live_config().changes();
    let broker = Arc::downgrade(broker);
    let brokers = proxy.brokers.clone();
    proxy.tasks.spawn(boxed(async move {
        while changes.changed().await.is_ok()
            && let Some(broker) = broker.upgrade()
        {
            if let Some(Ok(list)) = broker.config().namesrv_addr.as_deref().map(NamesrvAddrs::parse)
            {
                brokers.directory.use_name_servers(list);
            }
        }
    }));
    Ok(Some(proxy))
}

fn explain(error: proxy::StartError) -> StartError {
    match error {
        proxy::StartError::Bind { key, address, source } => {
            StartError::listen(key, address, source)
        }
        other => StartError::Role(other.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::{BrokerOptions, ProxyOptions};

    #[test]
    fn keys_of_the_proxy_do_not_replace_those_of_its_broker() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = r#"{"messageDelayLevel": "1s", "traceOn": false, "regionId": "north",
            "maxMessageSize": 0, "fileReservedTime": 5}"#;
        std::fs::write(&file, text).unwrap();
        let proxy = ProxyOptions { config: Some(file.path().into()), ..ProxyOptions::default() };
        let mut broker = BrokerOptions::default();
        proxy.apply_to(&mut broker).unwrap();

        let keys = Vec::from_iter(broker.defaults.iter().map(|(key, _)| key.as_str()));
        assert_eq!(keys, ["grpcServerPort", "remotingListenPort", "fileReservedTime"]);
    }
}
