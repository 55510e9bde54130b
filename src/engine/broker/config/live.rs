//! Holds the configuration in use, and changes it while the broker runs.
//!
//! Each change is first written to the store (`saved.rs`) and to the file given at startup, and then takes
//! effect. The comments and the order of the file are kept. If a key is only read at startup, the running
//! broker continues to use and show the old value. Invariant: a change is rejected if the broker could
//! not start with it.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::BrokerRole;
use super::ports::{MainPort, NeededPorts};
use super::rules::{ConfigError, Overruled};
use super::saved::{self, Changer, SavedSettings, SharedChange};
use super::start_error::StartError;
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::running::{ChangedKeys, Current, PendingConfig, RunningConfig};
use rmq_util::config_keys::scope::is_saved_in_store;
use rmq_util::config_keys::{SetError, apache};
use rmq_util::properties::{self, Property};

/// Keys that requests cannot change: those that protect the configuration or create super users, paths,
/// and sizes of existing store files. `configBlackList` adds further keys.
const FIXED_KEYS: &[&str] = &[
    "configBlackList",
    "initAuthenticationUser",
    "innerClientAuthenticationCredentials",
    "brokerConfigPath",
    "rocketmqHome",
    "storePathRootDir",
    "storePathCommitLog",
    "storePathDLedgerCommitLog",
    "storePathEpochFile",
    "storePathBrokerIdentity",
    "readOnlyCommitLogStorePaths",
    "mappedFileSizeCommitLog",
    "mappedFileSizeConsumeQueue",
    "mappedFileSizeConsumeQueueExt",
    "maxHashSlotNum",
    "maxIndexNum",
];

/// The configuration of a running broker.
pub struct LiveConfig {
    config: RunningConfig<BrokerConfig>,
    version: watch::Sender<DataVersion>,
    file: Option<PathBuf>,
    /// Locked after `config`.
    saved: Mutex<SavedSettings>,
    main_port: MainPort,
}

/// Result of a successful change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The changed keys.
    pub keys: ChangedKeys,
    /// The configuration file with the changed values; `None` if only the store has them.
    pub saved_in: Option<PathBuf>,
    /// The changed keys that last only until the broker stops.
    pub transient: Vec<String>,
}

/// Why a change was rejected. The configuration stays as it was.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The key cannot be changed while the broker runs.
    #[error("`{0}` cannot be changed while the broker runs")]
    Fixed(String),
    /// The value is not valid for the key.
    #[error(transparent)]
    Value(#[from] SetError),
    /// All keys of the change are unknown.
    #[error("{0}")]
    NothingKnown(String),
    /// The new configuration breaks a rule between keys.
    #[error("the broker could not start with this: {0}")]
    Impossible(#[from] ConfigError),
    /// The broker could not start with the new address, port or files.
    #[error("the broker could not start with this: {0}")]
    StartFails(#[from] StartError),
    /// The new value would have no effect because of another key.
    #[error("{0}")]
    Overruled(Overruled),
    /// The key is only read at startup, and neither a file nor the store keeps the value until then.
    #[error("`{0}` is read at the start only, and this broker was started without -c FILE")]
    NoFile(String),
    /// The file cannot be updated.
    #[error("cannot write {path}: {source}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}

impl LiveConfig {
    pub(crate) fn new(config: BrokerConfig, saved: SavedSettings, main_port: MainPort) -> Self {
        let version = watch::Sender::new(DataVersion::start());
        let file = saved.written.file.clone();
        let saved = Mutex::new(saved);
        Self { config: RunningConfig::new(config), version, file, saved, main_port }
    }

    /// Saves what the start has changed in the saved settings. Call it when the store is locked. A
    /// broker must also start on a full disk, so the next change tries again after a failure.
    pub(crate) fn begin(&self, is_new_store: bool) {
        if let Err(error) = self.saved.lock().begin(self.current().root(), is_new_store) {
            tracing::warn!(%error, "the name and the changed settings of the broker are not saved");
        }
    }

    /// The changes that slaves copy.
    pub(crate) fn shared_changes(&self) -> BTreeMap<String, SharedChange> {
        self.saved.lock().shared()
    }

    /// Returns those of the master's `changes` that replace the values of this broker.
    pub(crate) fn newer_of(
        &self,
        mut changes: BTreeMap<String, SharedChange>,
    ) -> Result<BTreeMap<String, SharedChange>, ChangeError> {
        let mut saved = self.saved.lock();
        changes.retain(|key, change| !self.is_fixed(key) && saved.weigh(key, change));
        self.save_in_store(&mut saved).map(|()| changes)
    }

    fn save_in_store(&self, saved: &mut SavedSettings) -> Result<(), ChangeError> {
        let config = self.current();
        let failed = |source| ChangeError::File { path: saved::path_in(config.root()), source };
        saved.save(config.root()).map_err(failed)
    }

    /// The current configuration.
    pub(crate) fn current(&self) -> Current<BrokerConfig> {
        self.config.current()
    }

    /// `optionalGrpcPort`, unless it is 0 or the broker needs this port for something else.
    pub(crate) fn optional_grpc_port(&self) -> Result<Option<u16>, StartError> {
        let config = self.current();
        let needed = NeededPorts::of(&config, self.main_port)?;
        Ok(Some(config.optional_grpc_port).filter(|port| *port != 0 && !needed.contains(*port)))
    }

    /// Version of the configuration. Every change raises it.
    pub fn version(&self) -> DataVersion {
        *self.version.borrow()
    }

    /// Notifies of every change, for tasks whose pauses depend on the configuration.
    pub fn changes(&self) -> watch::Receiver<DataVersion> {
        self.version.subscribe()
    }

    /// Applies all settings in `given`, or none if one of them is rejected. Unknown keys are
    /// skipped, unless all keys are unknown. (Apache's `Configuration.update` skips all invalid
    /// settings.)
    ///
    /// `check_start` checks whether a broker could start with a configuration. `apply` receives the
    /// new configuration before another change can be made.
    pub fn update(
        &self,
        given: &[Property],
        changer: Changer,
        check_start: impl Fn(&BrokerConfig) -> Result<(), StartError>,
        apply: impl FnOnce(&BrokerConfig),
    ) -> Result<Changed, ChangeError> {
        self.refuse_fixed(given)?;
        // Refuses a setting of Apache that asks for a feature that rmq lacks.
        if let Some(setting) =
            apache::BROKER.unsupported(given.iter().map(|line| (&*line.key, &*line.value))).pop()
        {
            return Err(ChangeError::Fixed(setting.key.to_owned()));
        }

        // Applies the settings to copies: one for the running broker, and one for its next start.
        let mut change = self.config.change(given, BrokerConfig::KEYS, BrokerConfig::set)?;
        change.accept_unused(given, &apache::BROKER);
        if change.entries.is_empty() && !change.keys.unknown.is_empty() {
            return Err(ChangeError::NothingKnown(change.keys.to_string()));
        }
        let is_transient = |key: &String| self.file.is_none() && !is_saved_in_store(key);
        if let Some(key) = change.keys.at_start.iter().find(|key| is_transient(key)) {
            return Err(ChangeError::NoFile(key.clone()));
        }

        // Checks the rules between keys, and that the broker could start with the result.
        let earlier = change.earlier_next_start();
        // `haListenPort` follows `listenPort`, unless this change or an earlier setting has chosen
        // another port.
        let has_ha_port = change.entries.iter().any(|(key, _)| key == "haListenPort")
            || earlier.ha_listen_port != earlier.listen_port + 1;
        change.next_start.check_controller_mode().map_err(StartError::Group)?;
        let overruled = change.next_start.settle(has_ha_port)?;
        let is_given =
            |finding: &Overruled| change.entries.iter().any(|(key, _)| key == finding.key);
        if let Some(finding) = overruled.into_iter().find(is_given) {
            return Err(ChangeError::Overruled(finding));
        }
        // `true`: the running broker keeps the replication port that it has opened.
        change.current.settle(true)?;

        if !change.keys.at_start.is_empty() {
            check_start(&change.next_start)?;
            let ports = NeededPorts::of(&change.next_start, self.main_port)?;
            ports.check_distinct()?;
        }

        let saved_in = self.save(&change, changer)?;
        apply(&change.current);
        let keys = change.keys.clone();
        let changed = change.entries.iter().map(|(key, _)| key.clone());
        let transient = changed.filter(is_transient).collect();
        change.apply();
        self.version.send_modify(|version| *version = version.next());
        Ok(Changed { keys, saved_in, transient })
    }

    /// Saves `change`. Returns the configuration file, if it has the change. The store comes first: a
    /// saved change that the file lacks ends at the next start.
    fn save(
        &self,
        change: &PendingConfig<'_, BrokerConfig>,
        changer: Changer,
    ) -> Result<Option<PathBuf>, ChangeError> {
        let mut saved = self.saved.lock();
        let mut next = saved.clone();
        for (key, value) in &change.entries {
            next.record(key, value.trim(), changer, TimestampMs::now());
        }

        // The file of a slave belongs to its operator, so copied changes stay out of it.
        let file = self.file.clone().filter(|_| matches!(changer, Changer::Operator { .. }));
        let file_keeps_all =
            file.is_some() && change.entries.iter().all(|(key, _)| next.is_kept_by_file(key));
        match self.save_in_store(&mut next) {
            // The change may be the one that frees a full disk.
            Err(error) if file_keeps_all => tracing::warn!(%error, "only the file has the change"),
            result => result?,
        }
        if let Some(path) = &file {
            change.save(path).map_err(|source| ChangeError::File { path: path.clone(), source })?;
        }
        *saved = next;
        Ok(file)
    }

    /// Replaces `brokerIP1` and `listenPort` in `given` by a value of `advertise`, and returns the replaced keys.
    ///
    /// Apache's broker announces these two at once, and keeps its sockets. Containers use that for a mapped port.
    /// A broker with a file instead keeps the values for its next start.
    pub(crate) fn announce_instead(
        &self,
        given: &mut Vec<Property>,
    ) -> Result<Vec<String>, ChangeError> {
        const HOST: &str = "brokerIP1";
        const PORT: &str = "listenPort";
        self.refuse_fixed(given)?;
        let config = self.current();
        let address = config.broker_address();
        // If `advertise` differs from the announced address, it has rules that must not be
        // replaced.
        let has_rules = config.advertise.as_ref().is_some_and(|rules| rules.as_str() != address);
        let is_address = |setting: &Property| [HOST, PORT].contains(&setting.key.as_str());
        if self.file.is_some() || has_rules || !given.iter().any(is_address) {
            return Ok(Vec::new());
        }

        let (old_host, old_port) = address.rsplit_once(':').unwrap_or_default();
        let host = properties::value(given, HOST).unwrap_or(old_host);
        let port = properties::value(given, PORT).unwrap_or(old_port);
        let advertise =
            Property { key: "advertise".to_owned(), value: format!("{host}:{port}"), line: 1 };
        let replaced = given
            .extract_if(.., |setting| is_address(setting))
            .map(|setting| setting.key)
            .collect();
        given.insert(0, advertise);
        Ok(replaced)
    }

    /// Changes the role of a broker in a group. Does not change the file.
    pub fn set_role(&self, role: BrokerRole, broker_id: i64) {
        self.config.set_now(|config| {
            config.broker_role = role;
            config.broker_id = broker_id;
        });
        self.version.send_modify(|version| *version = version.next());
    }

    /// Makes a broker in controller mode a follower. All code recognizes a member of a failover group by
    /// `enableDLegerCommitLog`, so the configuration in use has this key too.
    pub(crate) fn enter_controller_mode(&self) {
        self.config.set_now(|config| config.enable_dleger_commit_log = true);
        self.set_role(BrokerRole::Slave, 1);
    }

    /// All keys in use with their values, as operators see them.
    pub(crate) fn to_text(&self) -> String {
        let mut config = BrokerConfig::clone(&self.current());
        config.enable_dleger_commit_log &= !config.enable_controller_mode;
        config.keep_unread_hours = Some(config.hours_for_unread());
        config.to_text()
    }

    fn is_fixed(&self, key: &str) -> bool {
        let config = self.current();
        let listed = config.config_black_list.as_deref().unwrap_or_default();
        FIXED_KEYS.contains(&key) || listed.split(';').any(|listed| listed.trim() == key)
    }

    fn refuse_fixed(&self, given: &[Property]) -> Result<(), ChangeError> {
        match given.iter().find(|property| self.is_fixed(&property.key)) {
            Some(property) => Err(ChangeError::Fixed(property.key.clone())),
            None => Ok(()),
        }
    }
}

impl Changed {
    /// Whether `key` has a new value that is in force.
    pub fn is_live(&self, key: &str) -> bool {
        self.keys.live.iter().any(|changed| changed == key)
    }
}

impl fmt::Display for Changed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let saved = match &self.saved_in {
            Some(path) => format!("kept in {}", path.display()),
            None if self.transient.is_empty() => "kept in the broker's store".to_owned(),
            None => format!(
                "{} only until the broker stops (it was started without -c FILE)",
                self.transient.join(" and ")
            ),
        };
        let mut parts = vec![self.keys.to_string(), saved];
        parts.retain(|part| !part.is_empty());
        f.write_str(&parts.join("; "))
    }
}
