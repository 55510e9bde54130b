//! Builds the configuration of a broker from options and a file. Records the origin of each
//! setting.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use super::java::Pairs;
use super::provenance::{Provenance, Setting};
use super::{Given, Origin, Warning};
use crate::StartError;
use crate::host::outgoing_address;
use crate::settings;
use rmq_broker::config;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::config::saved::{self, SavedSettings, Written};
use rmq_util::config_keys::apache;

/// Options of `rmq broker`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerOptions {
    /// Java's system properties (`java/table.rs`). File and options override them.
    pub defaults: Pairs,
    /// `-c`: the configuration file.
    pub config: Option<PathBuf>,
    /// `-n`: overrides `namesrvAddr`.
    pub namesrv: Option<String>,
    /// `--set key=value`: overrides the file. Later settings override earlier ones.
    pub settings: Vec<(String, String)>,
    /// `--port`: overrides `listenPort`.
    pub port: Option<u16>,
    /// `--bind`: overrides `bindAddress`.
    pub bind: Option<String>,
    /// `--advertise`: overrides `brokerIP1`.
    pub advertise: Option<String>,
    /// Whether warnings are errors.
    pub strict: bool,
    /// Whether the server accepts the faults and fast-forwards of tests.
    pub allows_faults: bool,
}

/// Keys that never existed, although many files contain them. These paths are derived from
/// `storePathRootDir` (Apache `StorePathConfigHelper`).
pub const FIXED_PLACES: &[(&str, &str)] = &[
    ("storePathConsumeQueue", rmq_store::CONSUME_QUEUE_DIR),
    ("storePathIndex", rmq_store::INDEX_DIR),
    ("storeCheckpoint", rmq_store::CHECKPOINT_FILE),
    ("abortFile", rmq_store::ABORT_FILE),
];

/// The configuration of a broker that is about to start.
#[derive(Debug)]
pub struct LoadedConfig {
    pub config: BrokerConfig,
    /// The settings from the store that `config` includes.
    pub saved: SavedSettings,
    /// The origins of the values.
    pub settings: Vec<Setting>,
    pub warnings: Vec<Warning>,
}

impl BrokerOptions {
    /// Returns the configuration. With `strict`, fails if there are warnings.
    pub fn load(&self) -> Result<LoadedConfig, StartError> {
        let loaded = self.loaded()?;
        settings::refuse_warnings(self.strict, &loaded.warnings)?;
        Ok(loaded)
    }

    /// Returns all settings with their values and origins, and the warnings. Warnings are not
    /// errors here, even with `strict`.
    pub fn explain(&self) -> Result<(Vec<Setting>, Vec<Warning>), StartError> {
        let LoadedConfig { settings, warnings, .. } = self.loaded()?;
        Ok((settings, warnings))
    }

    /// Returns the output of `-p`, or with `important` that of `-m`, and the warnings.
    pub fn print_config(&self, important: bool) -> Result<(String, Vec<Warning>), StartError> {
        let LoadedConfig { config, warnings, .. } = self.load()?;
        let wanted = |key: &str| !important || IMPORTANT_KEYS.contains(&key);
        let lines = config.entries().filter(|(key, _)| wanted(key));
        Ok((lines.map(|(key, value)| format!("{key}={value}\n")).collect(), warnings))
    }

    /// Settings from the file and the options, in the order in which they apply.
    fn given(&self) -> Result<(Vec<Given>, Vec<Warning>), StartError> {
        let (mut given, warnings) =
            settings::gather_with_warnings(&self.defaults, self.config.as_deref(), &self.settings)?;
        for (option, key, value) in [
            ("--port", "listenPort", self.port.map(|port| port.to_string())),
            ("-n", "namesrvAddr", self.namesrv.clone()),
            ("--bind", "bindAddress", self.bind.clone()),
            ("--advertise", "brokerIP1", self.advertise.clone()),
        ] {
            if let Some(value) = value {
                given.push(Given { key: key.to_owned(), value, origin: Origin::Option(option) });
            }
        }
        Ok((given, warnings))
    }

    /// Reads the saved settings of the store in `root`, and adds those that apply to `given`.
    fn add_saved(
        &self,
        given: &mut Vec<Given>,
        root: &Path,
        default_name: &str,
    ) -> Result<SavedSettings, StartError> {
        let mut written = Written { file: self.config.clone(), ..Written::default() };
        for Given { key, value, origin } in given.iter() {
            written.values.insert(key.clone(), value.trim().to_owned());
            // The file overrides Java's system properties.
            if matches!(origin, Origin::Option(option) if *option != "-D") {
                written.options.insert(key.clone());
            }
        }

        let saved = SavedSettings::read(root, written, default_name)
            .map_err(|error| StartError::Role(error.into()))?;
        for (key, value) in saved.in_force() {
            // Until the name of the machine changes, it is the origin of the name.
            if (key, value) != ("brokerName", default_name) {
                let origin = Origin::Store(saved::path_in(root));
                given.push(Given { key: key.to_owned(), value: value.to_owned(), origin });
            }
        }
        Ok(saved)
    }

    /// Builds the configuration from defaults, file, options and the store. Ignores `strict`.
    fn loaded(&self) -> Result<LoadedConfig, StartError> {
        let mut config = BrokerConfig::default();
        let (mut given, mut first_warnings) = self.given()?;
        let root = given.iter().rfind(|given| given.key == "storePathRootDir");
        let root = root.map_or(config.root(), |root| root.value.as_ref()).to_owned();
        // If rmq has opened this store before, most settings for features that rmq lacks cause only
        // a warning, so that an upgrade does not stop a broker that has run with them.
        let was_served = rmq_store::was_served(&root);

        first_warnings.extend(settings::check_supported(&given, &apache::BROKER, was_served)?);
        let saved = self.add_saved(&mut given, &root, &config.broker_name)?;
        given.splice(..0, own_addresses(&given, config.namesrv_addr.as_deref()));

        let (applied, warnings) = settings::apply_all(
            given,
            BrokerConfig::key_names(),
            &apache::BROKER,
            |key, value| config.set(key, value),
        )?;

        let has_ha_port = applied.iter().any(|given| given.key == "haListenPort");
        let provenance = Provenance::of(applied, &config);
        config.check_controller_mode().map_err(StartError::UnknownKeys)?;
        // Applies the rules between keys. Each finding is a value that has no effect.
        let findings =
            config.settle(has_ha_port).map_err(|error| StartError::Role(error.into()))?;

        let mut warnings: Vec<_> = first_warnings
            .into_iter()
            .chain(warnings)
            .map(|warning| with_value_in_force(warning, &config))
            .collect();
        warnings.extend(findings.iter().map(|finding| Warning::Other(finding.to_string())));
        let settings = provenance.describe(&config);
        Ok(LoadedConfig { config, saved, settings, warnings })
    }
}

/// Determines `brokerIP1` and `brokerIP2` if they are not set: the only address on which the broker listens,
/// or else the one from which this machine reaches the name servers. `default` lists the name servers if `namesrvAddr` is not set.
fn own_addresses(given: &[Given], default: Option<&str>) -> Vec<Given> {
    const ADDRESSES: [&str; 2] = ["brokerIP1", "brokerIP2"];
    let found = |key: &str| given.iter().rev().find(|given| given.key == key);
    let missing: Vec<_> = ADDRESSES.into_iter().filter(|key| found(key).is_none()).collect();
    if missing.is_empty() {
        return Vec::new();
    }

    let bound = found("bindAddress").and_then(|given| given.value.trim().parse::<IpAddr>().ok());
    let name_servers = found("namesrvAddr").map(|given| given.value.as_str()).or(default);
    let name_servers = name_servers.map(config::addresses).unwrap_or_default();
    let (ip, origin) = match bound.filter(|ip| ip.is_ipv4() && !ip.is_unspecified()) {
        Some(ip) => (ip.to_string(), Origin::Bound),
        None => match outgoing_address::to_name_servers(&name_servers) {
            Some((name_server, ip)) => (ip.to_string(), Origin::Route(name_server.to_owned())),
            None => return Vec::new(),
        },
    };
    let given =
        |key: &str| Given { key: key.to_owned(), value: ip.clone(), origin: origin.clone() };
    missing.into_iter().map(given).collect()
}

/// Adds to `warning` the value that applies instead of the ignored key.
fn with_value_in_force(mut warning: Warning, config: &BrokerConfig) -> Warning {
    if let Warning::UnknownKey { key, meant, in_force, .. } = &mut warning
        && let Some((_, place)) = FIXED_PLACES.iter().find(|(name, _)| name == key)
    {
        *meant = None;
        *in_force = Some(config.root().join(place).display().to_string());
    }
    warning.with_value_in_force(|key| config.value_of(key))
}

/// The keys that `-m` prints: those with Apache's annotation `ImportantField`.
const IMPORTANT_KEYS: &[&str] = &[
    "namesrvAddr",
    "brokerIP1",
    "brokerName",
    "brokerClusterName",
    "brokerId",
    "autoCreateTopicEnable",
    "autoCreateSubscriptionGroup",
    "msgTraceTopicName",
    "traceTopicEnable",
    "rejectTransactionMessage",
    "fetchNamesrvAddrByAddressServer",
    "transactionTimeOut",
    "transactionCheckMax",
    "transactionCheckInterval",
    "aclEnable",
    "storePathRootDir",
    "storePathCommitLog",
    "storePathDLedgerCommitLog",
    "flushIntervalCommitLog",
    "commitIntervalCommitLog",
    "flushCommitLogTimed",
    "deleteWhen",
    "fileReservedTime",
    "maxTransferBytesOnMessageInMemory",
    "maxTransferCountOnMessageInMemory",
    "maxTransferBytesOnMessageInDisk",
    "maxTransferCountOnMessageInDisk",
    "accessMessageInMemoryMaxRatio",
    "messageIndexEnable",
    "messageIndexSafe",
    "haMasterAddress",
    "brokerRole",
    "flushDiskType",
    "cleanFileForciblyEnable",
    "transientStorePoolEnable",
];
