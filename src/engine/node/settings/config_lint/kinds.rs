//! Recognises configuration files that do not belong to a broker, and checks each with the code that
//! normally reads it.

use std::path::Path;

use super::Problem;
use crate::namesrv::NamesrvOptions;
use crate::proxy::process::ProxyOptions;
use crate::settings::{Warning, is_broker_key, is_namesrv_key};
use rmq_broker::acl::Acl;
use rmq_doctor::rule::Severity;
use rmq_remoting::tls::ServerTls;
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
        let config = Some(path.to_owned());
        let (server, warnings) = match self {
            Self::NameServer => {
                ("name server", check_name_server(&NamesrvOptions { config, ..Default::default() }))
            }
            Self::Proxy => {
                ("proxy", ProxyOptions { config, ..Default::default() }.check().map_err(Into::into))
            }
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

        match warnings {
            Ok(warnings) => warnings.into_iter().map(|warning| of_warning(path, warning)).collect(),
            Err(error) => {
                let found = format!("the {server} does not start: {error}");
                vec![problem(path, Severity::Error, "cannot-start", &found, "correct the file")]
            }
        }
    }
}

fn check_name_server(options: &NamesrvOptions) -> Result<Vec<Warning>, Box<dyn std::error::Error>> {
    let (config, warnings) = options.load()?;
    ServerTls::open(config.tls.with_file()?)?;
    Ok(warnings)
}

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
