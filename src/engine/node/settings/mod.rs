//! Reads the settings of a node from the `-c` file and `--set` options, and warns about mistakes.

pub(crate) mod apache_forms;
pub mod broker_options;
pub mod config_lint;
pub mod java;
pub mod provenance;

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};

use super::StartError;
use rmq_broker::config::keys::BrokerConfig;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_util::config_keys::apache::{self, Keys};
use rmq_util::config_keys::protection;
use rmq_util::config_keys::{Key, SetError};
use rmq_util::nearest::nearest;
use rmq_util::properties::literal::Trap;
use rmq_util::properties::{self, Property};
use rmq_util::text::escaping::one_line;
use rmq_util::text::reading::Text;

/// The values of all keys of a broker that have a value.
fn broker_values(config: &BrokerConfig) -> HashMap<&'static str, String> {
    config.entries().chain(config.tls.entries()).collect()
}

/// The default values of a broker on this machine. Leaves out keys without a default.
pub fn broker_defaults() -> HashMap<&'static str, String> {
    broker_values(&BrokerConfig::default())
}

/// A setting and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// Origin of the setting.
    pub origin: Origin,
}

/// Origin of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A line of a file.
    File {
        /// Path as the user wrote it.
        path: PathBuf,
        /// Line number, starting at 1.
        line: usize,
    },
    /// This option.
    Option(&'static str),
    /// Derived from the network route to this name server.
    Route(String),
    /// The address on which the server listens.
    Bound,
    /// Saved in this file of the store.
    Store(PathBuf),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{} line {line}", path.display()),
            Self::Option(option) => f.write_str(option),
            Self::Route(name_server) => write!(f, "the route to {name_server}"),
            Self::Bound => f.write_str("bindAddress"),
            Self::Store(path) => write!(f, "{}", path.display()),
        }
    }
}

/// Something a user should know about the settings; the node starts all the same.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Warning {
    /// A key that means nothing.
    UnknownKey {
        /// Where it was given.
        origin: String,
        /// The key.
        key: String,
        /// The key that was probably meant.
        meant: Option<String>,
        /// What counts instead of it, as `fileReservedTime=72`.
        in_force: Option<String>,
    },
    /// A value its key cannot take; the default stands, as in Apache.
    BadValue {
        /// Where it was given.
        origin: String,
        /// The key.
        key: String,
        /// What the key takes.
        expected: String,
        /// What was given.
        found: String,
        /// What counts instead of it, as `fileReservedTime=72`.
        in_force: Option<String>,
    },
    /// A setting that has no effect, in words.
    Other(String),
}

impl Warning {
    /// Adds the value that applies instead. `value` returns the value of a key.
    pub fn with_value_in_force(mut self, value: impl Fn(&str) -> Option<String>) -> Self {
        let pair = |key: &str| value(key).map(|value| format!("{key}={value}"));
        match &mut self {
            Self::UnknownKey { meant, in_force, .. } if in_force.is_none() => {
                *in_force = meant.as_deref().and_then(pair);
            }
            Self::BadValue { key, in_force, .. } => *in_force = pair(key),
            Self::UnknownKey { .. } | Self::Other(_) => {}
        }
        self
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let in_force = match self {
            Self::UnknownKey { origin, key, meant: Some(meant), in_force } => {
                write!(f, "unknown key `{key}` ({origin}): did you mean `{meant}`?")?;
                in_force
            }
            Self::UnknownKey { origin, key, meant: None, in_force } => {
                write!(f, "unknown key `{key}` ({origin}) is ignored")?;
                in_force
            }
            Self::BadValue { origin, key, expected, found, in_force } => {
                write!(f, "`{key}` must be {expected}, found `{found}` ({origin}); it is ignored")?;
                in_force
            }
            Self::Other(text) => return f.write_str(text),
        };

        match (in_force, self) {
            (None, _) => Ok(()),
            (Some(pair), Self::UnknownKey { meant: Some(_), .. }) => {
                write!(f, " The current value is {pair}")
            }
            (Some(pair), _) => write!(f, "; the current value is {pair}"),
        }
    }
}

/// Applies `given` to a configuration through `set`. Returns the settings that were applied, and
/// warnings about the others. `known` are the names of all keys.
///
/// # Errors
/// An option has an invalid value, or the default of a key with an invalid value could do harm.
pub fn apply(
    given: Vec<Given>,
    known: &[&str],
    mut set: impl FnMut(&str, &str) -> Result<(), SetError>,
) -> Result<(Vec<Given>, Vec<Warning>), StartError> {
    if let Some((given, meant)) = lost_protection(&given, known) {
        let refusal = protection::refusal(&given.key, meant);
        return Err(StartError::UnknownKeys(format!("{}: {refusal}", given.origin)));
    }

    let mut applied = Vec::new();
    let mut warnings = Vec::new();
    for given in given {
        match set(&given.key, &given.value) {
            Ok(()) => applied.push(given),
            Err(SetError::Invalid { key, .. }) => warnings.push(invalid(given, key)?),
            Err(SetError::Unknown) => warnings.push(unknown(&given, known)),
        }
    }
    Ok((applied, warnings))
}

/// Like [`apply`], but gives no warning for the keys of Apache that have no effect in rmq.
pub(super) fn apply_all(
    given: Vec<Given>,
    rmq_keys: impl Iterator<Item = &'static str>,
    apache: &Keys,
    mut set: impl FnMut(&str, &str) -> Result<(), SetError>,
) -> Result<(Vec<Given>, Vec<Warning>), StartError> {
    let known: Vec<_> = rmq_keys.chain(apache.names()).collect();
    apply(given, &known, |key, value| match set(key, value) {
        Err(SetError::Unknown) if known.contains(&key) => Ok(()),
        result => result,
    })
}

/// Fails if a setting selects a feature that rmq lacks. If rmq has already served the store
/// (`was_served`), the broker has run without these features, so it only gets warnings where that is safe.
pub(super) fn check_supported(
    given: &[Given],
    apache: &Keys,
    was_served: bool,
) -> Result<Vec<Warning>, StartError> {
    let mut warnings = Vec::new();
    for setting in apache.unsupported(given.iter().map(|given| (&*given.key, &*given.value))) {
        let is_tolerated = setting.is_minor() || (was_served && !setting.is_vital());
        if !is_tolerated {
            return Err(StartError::Role(setting.into()));
        }
        warnings.push(Warning::Other(setting.to_string()));
    }
    Ok(warnings)
}

/// Finds a misspelt setting that should enable a protection, and the key that was meant. The
/// mistake is harmless if that key is enabled too.
fn lost_protection<'g, 'k>(given: &'g [Given], known: &[&'k str]) -> Option<(&'g Given, &'k str)> {
    let last: HashMap<&str, &str> = given.iter().map(|g| (&*g.key, &*g.value)).collect();
    let is_on = |key: &str| last.get(key).is_some_and(|value| protection::is_asked_for(key, value));
    given.iter().find_map(|given| {
        let meant = protection::meant(&given.key, &given.value, known)?;
        if is_on(meant) { None } else { Some((given, meant)) }
    })
}

/// Whether a node must not start with this invalid value of `key`.
fn is_fatal(key: &Key, value: &str) -> bool {
    key.strict || protection::is_asked_for(key.name, value)
}

/// Creates the warning about an invalid value in a file: like Apache, the node ignores the value.
fn invalid(given: Given, known: &Key) -> Result<Warning, StartError> {
    let Given { key, value: found, origin } = given;
    let expected = known.expected.to_owned();
    let is_option = matches!(origin, Origin::Option(_));
    let origin = origin.to_string();
    if is_fatal(known, &found) || is_option {
        let cause = Trap::of(&key, &found).map(|trap| format!(", without {}", trap.name()));
        let expected = expected + &cause.unwrap_or_default();
        return Err(StartError::Setting { origin, key, expected, found });
    }
    Ok(Warning::BadValue { origin, key, expected, found, in_force: None })
}

/// With `strict`, returns an error if there are warnings.
pub fn refuse_warnings(strict: bool, warnings: &[Warning]) -> Result<(), StartError> {
    if !strict || warnings.is_empty() {
        return Ok(());
    }
    let list: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    Err(StartError::UnknownKeys(list.join("; ")))
}

/// The names of all keys that a running broker has, including those without a value.
pub fn broker_keys() -> Vec<&'static str> {
    BrokerConfig::KEYS.iter().map(|key| key.name).collect()
}

/// The description of the broker's key `name`; `None` if rmq does not have the key.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    BrokerConfig::key(name)
}

/// Checks whether a broker accepts `value` for the key `name`.
pub fn check_broker_value(name: &str, value: &str) -> Result<(), SetError> {
    BrokerConfig::default().set(name, value)
}

/// Like [`broker_keys`], for name servers.
pub fn namesrv_keys() -> Vec<&'static str> {
    NamesrvConfig::KEYS.iter().map(|key| key.name).collect()
}

/// All keys that a broker accepts, including those of Apache that have no effect in rmq.
fn accepted_broker_keys() -> impl Iterator<Item = &'static str> {
    BrokerConfig::key_names().chain(apache::BROKER.names())
}

/// Whether a broker accepts `key`, with or without an effect.
pub fn is_broker_key(key: &str) -> bool {
    accepted_broker_keys().any(|known| known == key)
}

/// Whether a name server accepts `key`, with or without an effect.
pub fn is_namesrv_key(key: &str) -> bool {
    NamesrvConfig::key_names().any(|known| known == key) || apache::NAMESRV.has(key)
}

/// The values of the key `name`, if it has a fixed set of them.
pub fn values_of(name: &str) -> Vec<&'static str> {
    let key = BrokerConfig::key(name).or_else(|| NamesrvConfig::key(name));
    // Such keys describe their values as `A, B or C`.
    let expected = key.map_or("", |key| key.expected).split([',', ' ']);
    let words: Vec<_> = expected.filter(|word| !word.is_empty()).collect();
    match words.split_last_chunk() {
        Some((first, ["or", last])) => first.iter().chain([last]).copied().collect(),
        _ => Vec::new(),
    }
}

/// Reads a `.properties` file.
pub fn read(path: &Path) -> Result<String, StartError> {
    Ok(read_file(path)?.as_str().to_owned())
}

fn read_file(path: &Path) -> Result<Text, StartError> {
    properties::read(path)
        .map_err(|source| StartError::ConfigFile { path: path.to_owned(), source })
}

/// Collects the settings from Java's system properties, a file and options, in the order in which
/// they apply. Later settings override earlier ones.
pub fn gather(
    defaults: &[(String, String)],
    file: Option<&Path>,
    options: &[(String, String)],
) -> Result<Vec<Given>, StartError> {
    let (given, _) = gather_with_warnings(defaults, file, options)?;
    Ok(given)
}

/// Like [`gather`]. Also warns about values in the file that are taken literally.
pub(crate) fn gather_with_warnings(
    defaults: &[(String, String)],
    file: Option<&Path>,
    options: &[(String, String)],
) -> Result<(Vec<Given>, Vec<Warning>), StartError> {
    let mut given = Vec::new();
    let mut warnings = Vec::new();
    for (key, value) in defaults {
        let origin = Origin::Option("-D");
        given.push(Given { key: key.clone(), value: value.trim().to_owned(), origin });
    }

    if let Some(path) = file {
        for (Property { key, value, line }, trap) in properties::parse_with_traps(&read(path)?) {
            let origin = Origin::File { path: path.to_owned(), line };
            if let Some(trap) = trap {
                let warning = format!("`{key}` ({origin}): {}", trap.warning(&key, &value));
                warnings.push(Warning::Other(one_line(&warning).into_owned()));
            }
            given.push(Given { key, value, origin });
        }
        // Converts the values that only Apache's parsers accept.
        warnings.extend(apache_forms::rewrite(&mut given));
    }

    for (key, value) in options {
        let origin = Origin::Option("--set");
        given.push(Given { key: key.clone(), value: value.trim().to_owned(), origin });
    }
    Ok((given, warnings))
}

/// Creates the warning about an unknown key. Suggests the most similar key in `known`.
fn unknown(given: &Given, known: &[&str]) -> Warning {
    // After a full-width sign, the value is a part of the key.
    let name = given.key.split(['＝', '：']).next().unwrap_or_default();
    Warning::UnknownKey {
        origin: given.origin.to_string(),
        key: given.key.clone(),
        meant: nearest(name, known.iter().copied()).map(str::to_owned),
        in_force: None,
    }
}

#[cfg(test)]
mod configuration_page;

#[cfg(test)]
mod tests {
    use super::{Given, Origin, unknown};

    #[test]
    fn a_warning_names_the_intended_key_and_its_value() {
        let given = |key: &str| Given {
            key: key.to_owned(),
            value: String::new(),
            origin: Origin::File { path: "broker.conf".into(), line: 7 },
        };
        let known = ["brokerIP1", "brokerIP2", "listenPort"];
        let warning = unknown(&given("brokerIp1"), &known);
        assert_eq!(
            warning.to_string(),
            "unknown key `brokerIp1` (broker.conf line 7): did you mean `brokerIP1`?"
        );
        let values = |key: &str| (key == "brokerIP1").then(|| "10.0.0.1".to_owned());
        assert_eq!(
            warning.with_value_in_force(values).to_string(),
            "unknown key `brokerIp1` (broker.conf line 7): did you mean `brokerIP1`? The current value is brokerIP1=10.0.0.1"
        );
        assert_eq!(
            unknown(&given("storeCheckpoint"), &known).to_string(),
            "unknown key `storeCheckpoint` (broker.conf line 7) is ignored"
        );
    }
}
