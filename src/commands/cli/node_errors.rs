//! Gives the errors of nodes, stores and local clusters their exit codes and hints.

use crate::error::{CommandError, Kind};
use rmq_cluster::ClusterError;
use rmq_node::StartError;
use rmq_node::offline_store::OfflineError;
use rmq_util::text::escaping::quoted;

impl From<StartError> for CommandError {
    fn from(error: StartError) -> Self {
        let (kind, hint) = match &error {
            StartError::ConfigFile { source, .. } => {
                let missing = source.kind() == std::io::ErrorKind::NotFound;
                (if missing { Kind::NotFound } else { Kind::Failed }, None)
            }
            StartError::Setting { .. } | StartError::UnknownKeys(_) => {
                (Kind::Usage, Some("-p prints all keys and their values"))
            }
            StartError::PortTaken { .. } => {
                (Kind::Failed, Some("stop that process, or choose another port with --port"))
            }
            StartError::StoreInUse { .. } => {
                (Kind::Failed, Some("give each broker a storePathRootDir of its own"))
            }
            StartError::StoreFiles { path, .. } => {
                let hint = format!(
                    "`rmq store verify {}` shows the damage and how to repair it; Apache does not \
                     start with such files either, or loses messages",
                    quoted(&path.to_string_lossy())
                );
                return Self::new(Kind::Failed, error.to_string()).hint(hint);
            }
            StartError::Listen { source, .. } => {
                let is_address = source.kind() == std::io::ErrorKind::AddrNotAvailable;
                (
                    Kind::Failed,
                    is_address.then_some("bindAddress must be an address of this machine"),
                )
            }
            StartError::File { source, .. } if is_read_only(source) => {
                (Kind::Failed, Some(READ_ONLY))
            }
            StartError::Role(source) if is_read_only(source.as_ref()) => {
                (Kind::Failed, Some(READ_ONLY))
            }
            StartError::File { .. } | StartError::Role(_) => (Kind::Failed, None),
        };
        Self {
            kind,
            headline: error.to_string(),
            cause: None,
            hint: hint.map(str::to_owned),
            missing_topic: None,
        }
    }
}

const READ_ONLY: &str = "under systemd, allow the directory with `systemctl edit rmq`: add \
     ReadWritePaths=DIRECTORY in the section [Service]; in a container, mount a writable volume";

/// Whether `error` or one of its causes is a write to a read-only file system.
fn is_read_only(error: &(dyn std::error::Error + 'static)) -> bool {
    let kind = error.downcast_ref().map(std::io::Error::kind);
    kind == Some(std::io::ErrorKind::ReadOnlyFilesystem) || error.source().is_some_and(is_read_only)
}

impl From<ClusterError> for CommandError {
    fn from(error: ClusterError) -> Self {
        let (kind, hint) = match &error {
            ClusterError::Plan(_) => (Kind::Usage, None),
            ClusterError::NoCluster { .. } => (Kind::NotFound, Some("rmq ps".to_owned())),
            ClusterError::NoNode { .. } => (Kind::NotFound, Some("rmq ps".to_owned())),
            ClusterError::WhichCluster { .. } => (Kind::Usage, Some("add --name NAME".to_owned())),
            ClusterError::OtherPlan { name, .. } => (
                Kind::Failed,
                Some(format!(
                    "stop it with `rmq down --name {}`, then repeat this command",
                    quoted(name)
                )),
            ),
            ClusterError::NotRunning { node } => {
                (Kind::Failed, Some(format!("rmq start {}", quoted(node))))
            }
            ClusterError::Locked { .. } => {
                (Kind::Failed, Some("wait until that command has finished, or stop it".to_owned()))
            }
            ClusterError::PortTaken { .. } => {
                let other =
                    "stop that process, or choose other ports with --base-port and --namesrv-port";
                (Kind::Failed, Some(other.to_owned()))
            }
            ClusterError::StoreInUse { .. } => (
                Kind::Failed,
                Some(
                    "two brokers cannot use the same store; `rmq ps` shows the running nodes"
                        .to_owned(),
                ),
            ),
            ClusterError::NotReady { node, .. } => {
                (Kind::Unreachable, Some(format!("rmq logs {}", quoted(node))))
            }
            ClusterError::Ended { .. }
            | ClusterError::StillRunning { .. }
            | ClusterError::System { .. } => (Kind::Failed, None),
        };

        let text = error.to_string();
        let (headline, cause) = match text.split_once('\n') {
            Some((headline, cause)) => (headline.to_owned(), Some(cause.to_owned())),
            None => (text, None),
        };
        Self { kind, headline, cause, hint, missing_topic: None }
    }
}

impl From<OfflineError> for CommandError {
    fn from(error: OfflineError) -> Self {
        let headline = error.to_string();
        match error {
            OfflineError::Options(error) => error.into(),
            OfflineError::NoStore { .. } => Self::new(Kind::NotFound, headline)
                .hint("give the storePathRootDir of the broker; if its commit log is in another directory, add -c with its configuration file"),
            OfflineError::InUse { .. } => {
                Self::failed(headline).hint("stop that broker, or use a copy of the store")
            }
            OfflineError::NoDledger { .. } => Self::new(Kind::NotFound, headline)
                .hint("give the storePathRootDir of a broker with enableDLegerCommitLog=true"),
            OfflineError::Store(_) => Self::failed(headline),
        }
    }
}
