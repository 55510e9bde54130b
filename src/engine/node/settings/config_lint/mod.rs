//! Checks configuration files without starting a server: unknown keys, invalid values,
//! contradictions, and conflicts between brokers.

mod conflicts;
mod defaults;
pub mod fix;
mod kinds;
mod logged;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use self::defaults::stricter_tls_defaults;
use self::kinds::FileKind;
use super::broker_options::FIXED_PLACES;
use super::{accepted_broker_keys, is_broker_key, is_namesrv_key};
use crate::proxy::process::is_proxy_key;
use crate::{StartError, introduction, settings};
use rmq_broker::config::FlushDiskType;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::config::ports::{MainPort, NeededPorts};
use rmq_broker::config::startable::check_files;
use rmq_doctor::rule::Severity;
use rmq_store::was_served;
use rmq_util::config_keys::protection;
use rmq_util::config_keys::{Key, SetError, When, apache};
use rmq_util::nearest::nearest;
use rmq_util::properties::{self, Property};
use rmq_util::text::reading::Text;

/// The keys whose defaults change the behaviour of a broker that switches to this version, each with the
/// value that keeps its former behaviour.
const CHANGED_DEFAULTS: [(&str, &str); 7] = [
    ("flushDiskType", "ASYNC_FLUSH"),
    ("flushCommitLogLeastPages", "4"),
    ("cleanFileForciblyEnable", "true"),
    ("keepUnreadHours", "0"),
    ("autoDeleteUnusedStats", "false"),
    ("authenticationEnabled", "false"),
    ("strictAuthorization", "false"),
];

/// A problem in a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// Severity. With an error, the broker does not start or does not do what the file intends.
    pub severity: Severity,
    /// Kind of problem, such as `unknown-key`.
    pub code: &'static str,
    /// The file.
    pub file: PathBuf,
    /// Line number, starting at 1; null if the problem has no single line.
    pub line: Option<usize>,
    /// The key.
    pub key: String,
    /// What is wrong, and which value applies instead.
    pub found: String,
    /// How to solve the problem.
    pub fix: String,
}

/// A problem of the whole file at `path`.
fn problem(path: &Path, severity: Severity, code: &'static str, found: &str, fix: &str) -> Problem {
    Problem {
        severity,
        code,
        file: path.to_owned(),
        line: None,
        key: String::new(),
        found: found.to_owned(),
        fix: fix.to_owned(),
    }
}

/// Where a problem is in a file.
#[derive(Clone, Copy)]
struct Location<'a> {
    line: Option<usize>,
    key: &'a str,
}

/// A configuration file and its problems.
pub struct CheckedFile {
    path: PathBuf,
    text: Text,
    properties: Vec<Property>,
    /// The resulting configuration. Rules between keys are applied as far as possible.
    config: BrokerConfig,
    /// Problems of this file alone.
    problems: Vec<Problem>,
}

/// Returns the problems of each file in `files`, and conflicts between brokers on one machine.
///
/// # Errors
/// A file cannot be read.
pub fn lint(files: &[PathBuf]) -> Result<Vec<Problem>, StartError> {
    let mut checked = Vec::new();
    let mut problems = Vec::new();
    for path in files {
        let text = settings::read_file(path)?;
        // The file is not that of a broker. The warnings that its check logs count as problems too.
        if let Some(kind) = FileKind::of(path, text.as_str()) {
            let mut found = Vec::new();
            let warnings =
                logged::warnings_of(path, &mut || found = kind.problems(path, text.as_str()));
            problems.extend(found.into_iter().chain(warnings));
            continue;
        }
        let mut file = CheckedFile::new(path, text);
        problems.append(&mut file.problems);
        checked.push(file);
    }

    problems.extend(conflicts::problems(&checked));

    // A file of accounts is checked twice if it is in `files` and a broker's file also names it.
    let mut distinct: Vec<Problem> = Vec::new();
    for problem in problems {
        if !distinct.contains(&problem) {
            distinct.push(problem);
        }
    }
    Ok(distinct)
}

impl CheckedFile {
    fn new(path: &Path, text: Text) -> Self {
        let properties = properties::parse(text.as_str());
        let config = BrokerConfig::default();
        let mut file =
            Self { path: path.to_owned(), text, properties, config, problems: Vec::new() };
        file.check();
        file
    }

    /// The value of `key` in the file.
    fn given(&self, key: &str) -> Option<&str> {
        properties::value(&self.properties, key)
    }

    /// The line that sets `key`. If there are several, the last one applies.
    fn line_of(&self, key: &str) -> Option<usize> {
        self.properties.iter().rev().find(|property| property.key == key).map(|p| p.line)
    }

    /// The location of the line that sets `key`.
    fn location_of<'k>(&self, key: &'k str) -> Location<'k> {
        Location { line: self.line_of(key), key }
    }

    fn report(
        &mut self,
        severity: Severity,
        code: &'static str,
        location: Location<'_>,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.problems.push(Problem {
            severity,
            code,
            file: self.path.clone(),
            line: location.line,
            key: location.key.to_owned(),
            found: found.into(),
            fix: fix.into(),
        });
    }

    /// Applies all lines to `config`, and collects the problems of this file alone.
    fn check(&mut self) {
        let mut seen: BTreeMap<String, usize> = BTreeMap::new();
        let known: Vec<_> = accepted_broker_keys().collect();
        let root = self.given("storePathRootDir").map_or(self.config.root(), Path::new);
        // If rmq has opened this store before, a broker starts despite most features that rmq
        // lacks.
        let was_served = was_served(root);
        let lines = properties::parse_with_traps(self.text.as_str());

        // A report names the value that applies in the end, so all lines are applied first.
        let outcomes = Vec::from_iter(lines.iter().map(|(line, _)| self.apply(line)));
        for ((Property { key, value, line }, trap), outcome) in lines.into_iter().zip(outcomes) {
            let location = Location { line: Some(line), key: &key };
            // A trap is a part of a value that was probably not meant as one, such as a comment or
            // quotes.
            if let Some(trap) = trap {
                let found = trap.found(&key, &value);
                self.report(Severity::Error, "literal-value", location, found, trap.fix());
            }
            let is_set = |name: &str| {
                self.given(name).is_some_and(|value| protection::is_asked_for(name, value))
            };
            let lost = protection::meant(&key, &value, &known).filter(|name| !is_set(name));
            // The report of an unknown key covers a plain misspelling.
            if let Some(meant) = lost.filter(|name| meant(&key) != Some(name)) {
                let found =
                    "the broker does not start: the line asks for protection but has no effect";
                let fix = format!("set {meant} on a line of its own, or remove the line");
                self.report(Severity::Error, "lost-protection", location, found, fix);
            }

            if let Some(earlier) = seen.insert(key.clone(), line) {
                let found = format!("line {earlier} sets the same key and is ignored");
                let fix = "delete one of the lines";
                self.report(Severity::Warning, "repeated-key", location, found, fix);
            }

            let is_last = self.line_of(&key) == Some(line);
            if is_last
                && let Some(setting) =
                    apache::BROKER.unsupported([(&*key, &*value)].into_iter()).pop()
            {
                let (severity, found) = if was_served && !setting.is_vital() {
                    (Severity::Warning, "rmq lacks this feature, and starts only with this store")
                } else {
                    (Severity::Error, "the broker does not start: rmq lacks this feature")
                };
                self.report(severity, "missing-feature", location, found, setting.advice);
                continue;
            }

            match outcome {
                Ok(()) => self.check_effect(location),
                Err(SetError::Invalid { key, .. }) => self.report_invalid(location, &value, key),
                // A key of Apache that rmq accepts and ignores.
                Err(SetError::Unknown) if known.contains(&&*key) => self.check_effect(location),
                Err(SetError::Unknown) => self.report_unknown(location, lost),
            }
        }

        self.check_paths();
        self.settle();
        self.check_start();
        self.check_defaults();
    }

    /// Names the defaults that this file leaves in force, and that differ from those of Apache.
    fn check_defaults(&mut self) {
        let is_async = self.config.flush_disk_type == FlushDiskType::AsyncFlush;
        let mut changed = stricter_tls_defaults(&self.config.tls);
        for (key, of_apache) in CHANGED_DEFAULTS {
            let value = match key {
                "keepUnreadHours" => Some(self.config.hours_for_unread().to_string()),
                "flushCommitLogLeastPages" if !is_async => None,
                _ => self.config.value_of(key),
            };
            if let Some(value) = value
                && value != of_apache
                && self.given(key).is_none()
            {
                changed.push((key, value, of_apache));
            }
        }
        self.problems.extend(defaults::changed(&self.path, &changed));
        self.problems.extend(defaults::closed_by_broker(&self.path, &self.config));
    }

    /// Applies a line, unless it selects a feature that rmq lacks.
    fn apply(&mut self, property: &Property) -> Result<(), SetError> {
        let Property { key, value, .. } = property;
        if apache::BROKER.unsupported([(&**key, &**value)].into_iter()).is_empty() {
            self.config.set(key, value)
        } else {
            Ok(())
        }
    }

    /// Runs the checks of a start on the address, the ports and the files that the settings name.
    fn check_start(&mut self) {
        // Without the key, the address depends on the machine on which the broker starts.
        if let Some(line) = self.line_of("brokerIP1") {
            for warning in introduction::warnings(&self.config) {
                let location = Location { line: Some(line), key: "brokerIP1" };
                let fix = "use an address that clients can reach";
                self.report(Severity::Warning, "start-warning", location, warning.to_string(), fix);
            }
        }

        let mut checked = Ok(());
        let warnings = logged::warnings_of(&self.path, &mut || checked = check_files(&self.config));
        self.problems.extend(warnings);

        let ports = NeededPorts::of(&self.config, MainPort::Own);
        if let Err(error) = checked.and_then(|()| ports?.check_distinct()) {
            let found = format!("the broker does not start: {error}");
            self.report(
                Severity::Error,
                "cannot-start",
                Location { line: None, key: "" },
                found,
                "correct the setting, or the file that it names",
            );
        }
    }

    /// Reports a valid setting that rmq ignores.
    fn check_effect(&mut self, location: Location<'_>) {
        let why = match BrokerConfig::key(location.key) {
            Some(key) if key.when == When::Never => Some(key.doc),
            Some(_) => None,
            None => apache::BROKER.why_unused(location.key),
        };
        if let Some(why) = why {
            let found = format!("this setting has no effect in rmq: {why}");
            self.report(Severity::Note, "no-effect", location, found, "none needed");
        }
    }

    fn report_invalid(&mut self, location: Location<'_>, value: &str, key: &Key) {
        let expected = key.expected;
        let effect = if settings::is_fatal(key, value) {
            "the broker does not start".to_owned()
        } else {
            format!("the broker uses {}", self.in_force(location.key))
        };
        let found = format!("invalid value `{value}`; {effect}");
        self.report(Severity::Error, "bad-value", location, found, format!("use {expected}"));
    }

    /// `lost` is the protecting key that the line fails to set.
    fn report_unknown(&mut self, location: Location<'_>, lost: Option<&str>) {
        let key = location.key;
        if let Some((_, name)) = FIXED_PLACES.iter().find(|(known, _)| *known == key) {
            let found = format!(
                "no version of RocketMQ has this key: the path is always {name} in storePathRootDir"
            );
            let fix = "remove the line, or set storePathRootDir";
            return self.report(Severity::Warning, "unknown-key", location, found, fix);
        }
        if let Some((singular, plural)) = other_owner(key) {
            let found = format!("it is a key of {plural}: a broker ignores it");
            let fix = format!("move the line to the file of the {singular}");
            return self.report(Severity::Error, "unknown-key", location, found, fix);
        }
        if key.contains(['＝', '：']) {
            let found = "a full-width sign does not separate key and value, so the line is ignored";
            return self.report(Severity::Error, "unknown-key", location, found, "use an ASCII =");
        }

        let (found, fix) = match meant(key) {
            Some(meant) => {
                let effect = match lost {
                    Some(_) => "does not start".to_owned(),
                    None => format!("uses {}", self.in_force(meant)),
                };
                let found = format!("unknown key, probably {meant}; the broker {effect}");
                match self.line_of(meant) {
                    Some(line) => (found, format!("remove the line; line {line} sets {meant}")),
                    None => (found, format!("replace it by {meant}, or run with --fix")),
                }
            }
            None => ("unknown key".to_owned(), "remove the line".to_owned()),
        };
        self.report(Severity::Error, "unknown-key", location, found, fix);
    }

    fn check_paths(&mut self) {
        for key in [
            "storePathRootDir",
            "storePathCommitLog",
            "readOnlyCommitLogStorePaths",
            "rocketmqHome",
        ] {
            let value = self.given(key).unwrap_or_default().to_owned();
            let mut parts = value.split(',').map(str::trim).filter(|part| !part.is_empty());
            // On Windows, `is_relative` also holds for `/opt/store` in the file of a broker on Linux.
            if let Some(part) = parts.find(|part| !Path::new(part).has_root()) {
                let found = format!(
                    "the relative path `{part}` depends on the directory in which the broker is started"
                );
                let location = self.location_of(key);
                let fix = "use an absolute path";
                self.report(Severity::Warning, "relative-path", location, found, fix);
            }
        }
    }

    /// Applies the rules between keys and reports what they change.
    fn settle(&mut self) {
        let has_ha_port = self.line_of("haListenPort").is_some();
        if let Err(problem) = self.config.check_controller_mode() {
            let location = self.location_of("enableControllerMode");
            let found = format!("the broker does not start: {problem}");
            self.report(
                Severity::Error,
                "contradiction",
                location,
                found,
                "correct these settings",
            );
        }

        match self.config.settle(has_ha_port) {
            Ok(findings) => {
                for finding in findings {
                    let location = self.location_of(finding.key);
                    let fix = "delete the line, or correct the other setting";
                    self.report(Severity::Warning, "overruled", location, finding.to_string(), fix);
                }
            }
            Err(error) => {
                let location = self.location_of(error.key());
                let found = format!("the broker does not start: {error}");
                let fix = "change one of the two settings";
                self.report(Severity::Error, "contradiction", location, found, fix);
            }
        }
    }

    /// Returns `key=value` with the value that applies.
    fn in_force(&self, key: &str) -> String {
        let value = self.config.value_of(key);
        value.map_or_else(|| format!("no {key}"), |value| format!("{key}={value}"))
    }
}

/// The other kind of server that has `key`, in the singular and the plural.
fn other_owner(key: &str) -> Option<(&'static str, &'static str)> {
    if is_namesrv_key(key) {
        Some(("name server", "name servers"))
    } else if is_proxy_key(key) {
        Some(("proxy", "proxies"))
    } else {
        None
    }
}

/// Returns the key of brokers that is most similar to `key`. `None` for a real key of any server.
fn meant(key: &str) -> Option<&'static str> {
    let is_real = is_broker_key(key) || other_owner(key).is_some();
    if is_real { None } else { nearest(key, accepted_broker_keys()) }
}
