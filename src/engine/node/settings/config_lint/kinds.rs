//! Recognises configuration files that do not belong to a broker, and checks each with the code that
//! normally reads it.

use std::path::Path;

use super::defaults::{self, stricter_tls_defaults};
use super::{Problem, problem};
use crate::namesrv::NamesrvOptions;
use crate::proxy::process::ProxyOptions;
use crate::settings::{Warning, is_broker_key, is_namesrv_key};
use rmq_broker::acl::Acl;
use rmq_doctor::rule::Severity;
use rmq_util::properties;

#[derive(Clone, Copy)]
pub enum FileKind {
    NameServer,
    Proxy,
    Accounts,
    /// A file that no server of rmq reads, such as `tools.yml` and the settings of Java's logs.
    Other,
}

impl FileKind {
    /// `None` for the file of a broker.
    pub fn of(path: &Path, text: &str) -> Option<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let settings = properties::parse(text);
        let has = |is_wanted: &dyn Fn(&str) -> bool| {
            settings.iter().any(|setting| is_wanted(&setting.key))
        };

        match (name.rsplit('.').next(), text.trim_start().chars().next()) {
            (Some("json"), _) | (_, Some('{')) => Some(Self::Proxy),
            _ if has(&|key| ["accounts", "globalWhiteRemoteAddresses"].contains(&key)) => {
                Some(Self::Accounts)
            }
            (Some("yml" | "yaml"), _) if name.contains("acl") => Some(Self::Accounts),
            (Some("yml" | "yaml" | "xml" | "sh"), _) => Some(Self::Other),
            _ if name.contains("namesrv") => Some(Self::NameServer),
            _ if name.contains("broker")
                || has(&|key| is_broker_key(key) && !is_namesrv_key(key)) =>
            {
                None
            }
            _ if has(&|key| is_namesrv_key(key) && !is_broker_key(key)) => Some(Self::NameServer),
            _ => None,
        }
    }

    /// Loads the file as its server would, and returns the warnings, or the error that prevents the
    /// start.
    pub fn problems(self, path: &Path, text: &str) -> Vec<Problem> {
        let (server, problems) = match self {
            Self::NameServer => ("name server", check_name_server(path)),
            Self::Proxy => ("proxy", check_proxy(path)),
            Self::Accounts => {
                ("broker", Acl::check_file(path, text).map(|()| Vec::new()).map_err(Into::into))
            }
            Self::Other => {
                return vec![problem(
                    path,
                    Severity::Note,
                    "not-checked",
                    "no server of rmq reads such a file",
                    "none needed",
                )];
            }
        };

        problems.unwrap_or_else(|error| {
            let found = format!("the {server} does not start: {error}");
            vec![problem(path, Severity::Error, "cannot-start", &found, "correct the file")]
        })
    }
}

type Checked = Result<Vec<Problem>, Box<dyn std::error::Error>>;

fn check_name_server(path: &Path) -> Checked {
    let options = NamesrvOptions { config: Some(path.to_owned()), ..Default::default() };
    let (config, warnings) = options.load()?;
    config.open_tls()?;
    let mut problems =
        Vec::from_iter(warnings.into_iter().map(|warning| of_warning(path, warning)));
    problems.extend(defaults::changed(path, &stricter_tls_defaults(&config.tls)));
    let named = config.trusted_networks.as_ref().or(config.write_allow_list.as_ref());
    let refused = "register brokers or use tools; they only get routes";
    problems.extend(defaults::strangers(path, &config.bind_address, named, refused));
    Ok(problems)
}

fn check_proxy(path: &Path) -> Checked {
    let options = ProxyOptions { config: Some(path.to_owned()), ..Default::default() };
    let (config, warnings) = options.check()?;
    let mut problems =
        Vec::from_iter(warnings.into_iter().map(|warning| of_warning(path, warning)));
    problems.extend(defaults::changed(path, &stricter_tls_defaults(&config.tls)));
    if !config.enable_acl && !config.authentication_enabled.unwrap_or(config.authorization_enabled)
    {
        let refused = "use this proxy, unless its brokers check accounts";
        let networks = config.trusted_networks.as_ref();
        problems.extend(defaults::strangers(path, &config.bind_address, networks, refused));
    }
    Ok(problems)
}

fn of_warning(path: &Path, warning: Warning) -> Problem {
    let (origin, key, code, found, fix) = match warning {
        Warning::UnknownKey { origin, key, meant, .. } => {
            let fix = meant
                .map_or("remove the line".to_owned(), |meant| format!("replace it by {meant}"));
            (origin, key, "unknown-key", "unknown key".to_owned(), fix)
        }
        Warning::BadValue { origin, key, expected, found, .. } => (
            origin,
            key,
            "bad-value",
            format!("invalid value `{found}`"),
            format!("use {expected}"),
        ),
        Warning::Other(found) => {
            return problem(
                path,
                Severity::Warning,
                "no-effect",
                &found,
                "correct or move the line",
            );
        }
    };
    // The origin of a setting from a file has the form `PATH line N`.
    let line = origin.rsplit_once(" line ").and_then(|(_, line)| line.parse().ok());
    Problem { line, key, ..problem(path, Severity::Error, code, &found, &fix) }
}
