//! Determines where each setting of a broker comes from, for example from a file or an option.

use std::collections::HashMap;

use serde::Serialize;

use super::{Given, Origin, broker_values};
use rmq_broker::config::keys::BrokerConfig;
use rmq_remoting::tls::TlsSettings;
use rmq_util::config_keys::Key;

/// A configuration key with its value and origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// The key.
    pub key: &'static str,
    /// The value in use; null if there is none.
    pub value: Option<String>,
    /// Kind of the origin.
    pub source: Source,
    /// File and line, option, environment variable, or what the value was computed from.
    pub origin: Option<String>,
    /// Description of the key.
    pub doc: &'static str,
}

/// Kind of the origin of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    /// The default value.
    Default,
    /// The configuration file.
    File,
    /// An option of the command line.
    Option,
    /// An environment variable.
    Environment,
    /// Computed from other settings or from this machine.
    Computed,
    /// Saved in the store: a change of the running broker, or the name that it got by default.
    Store,
}

/// Keys whose default comes from an environment variable.
const ENVIRONMENT_VARIABLES: &[(&str, &str)] =
    &[("namesrvAddr", "NAMESRV_ADDR"), ("rocketmqHome", "ROCKETMQ_HOME")];

/// Keys whose default is computed, and what it is computed from.
const COMPUTED: &[(&str, &str)] = &[
    ("haListenPort", "listenPort + 1"),
    ("brokerName", "the name of this machine"),
    ("brokerIP1", FIRST_ADDRESS),
    ("brokerIP2", FIRST_ADDRESS),
    ("storePathRootDir", "store in the home directory"),
    ("sendMessageThreadPoolNums", PROCESSORS),
    ("putMessageFutureThreadPoolNums", PROCESSORS),
    ("pullMessageThreadPoolNums", PROCESSORS),
    ("processReplyMessageThreadPoolNums", PROCESSORS),
    ("queryMessageThreadPoolNums", PROCESSORS),
    ("heartbeatThreadPoolNums", PROCESSORS),
    ("endTransactionThreadPoolNums", PROCESSORS),
    ("clientCallbackExecutorThreads", PROCESSORS),
];

const FIRST_ADDRESS: &str = "the first address of this machine that is neither loopback nor bridge, \
                             preferably not 192.168.x.y";
const PROCESSORS: &str = "the number of processors";

/// Keys whose final value depends on other settings (`BrokerConfig::settle`), and on which.
const DERIVED: &[(&str, &str)] = &[
    ("haListenPort", "listenPort + 1"),
    ("brokerId", "brokerRole: a master has 0"),
    ("storePathCommitLog", "commitlog in storePathRootDir"),
    ("bitMapLengthConsumeQueueExt", "expectConsumerNumUseFilter, maxErrorRateOfBloomFilter"),
];

/// The origins of settings, and all values before `BrokerConfig::settle`.
pub struct Provenance {
    origins: HashMap<String, Origin>,
    before: HashMap<&'static str, String>,
}

impl Provenance {
    /// `applied` are the settings applied to `config`, in this order. `config` is not settled yet.
    pub(crate) fn of(applied: Vec<Given>, config: &BrokerConfig) -> Self {
        let origins = applied.into_iter().map(|given| (given.key, given.origin)).collect();
        Self { origins, before: broker_values(config) }
    }

    /// Returns all keys with their values in `config`, the settled configuration.
    pub(crate) fn describe(&self, config: &BrokerConfig) -> Vec<Setting> {
        let mut values = broker_values(config);
        let keys = BrokerConfig::KEYS.iter().chain(TlsSettings::KEYS);
        let setting = |key: &Key| {
            let value = values.remove(key.name);
            let (source, origin) = self.source(key.name, value.as_ref());
            Setting { key: key.name, value, source, origin, doc: key.doc }
        };
        keys.map(setting).collect()
    }

    fn source(&self, key: &str, value: Option<&String>) -> (Source, Option<String>) {
        let entry_in = |table: &[(&str, &str)]| {
            table.iter().find(|(known, _)| *known == key).map(|(_, what)| (*what).to_owned())
        };
        if self.before.get(key) != value {
            return (Source::Computed, entry_in(DERIVED));
        }
        if let Some(origin) = self.origins.get(key) {
            return described(origin);
        }
        if let (Some(_), Some(variable)) = (value, entry_in(ENVIRONMENT_VARIABLES)) {
            return (Source::Environment, Some(variable));
        }
        match entry_in(COMPUTED) {
            Some(what) => (Source::Computed, Some(what)),
            None => (Source::Default, None),
        }
    }
}

fn described(origin: &Origin) -> (Source, Option<String>) {
    match origin {
        Origin::File { path, line } => (Source::File, Some(format!("{}:{line}", path.display()))),
        Origin::Option(option) => (Source::Option, Some((*option).to_owned())),
        Origin::Store(path) => (Source::Store, Some(path.display().to_string())),
        Origin::Bound => (Source::Computed, Some("the address in bindAddress".to_owned())),
        Origin::Route(name_server) => {
            (Source::Computed, Some(format!("the local address of connections to {name_server}")))
        }
    }
}
