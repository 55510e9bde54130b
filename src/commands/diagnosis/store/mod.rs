//! `rmq store`: check, show and repair the store of a stopped broker.

pub mod convert;
pub mod dump;
pub(crate) mod hand_over;
pub mod rebuild;
pub mod repair;
pub mod verify;

use std::path::PathBuf;

use crate::commands::cli::error::{CommandError, Kind};
use crate::commands::cli::values::pair;
use crate::engine::node::offline_store::{MessagePlace, OfflineError, StoreOptions};

/// Options that choose a store.
#[derive(Debug, clap::Args)]
pub struct WhichStore {
    /// Store directory: storePathRootDir of the broker
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Configuration file of the broker [default: none, file sizes are detected]
    #[arg(short, long = "configFile", alias = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Setting of the broker, such as mappedFileSizeCommitLog=1048576; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
}

impl WhichStore {
    fn options(self) -> StoreOptions {
        StoreOptions { dir: self.dir, config: self.config, settings: self.settings }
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

/// Formats a message as `TOPIC QUEUE:OFFSET ID`.
fn place_text(place: &MessagePlace) -> String {
    let MessagePlace { topic, queue_id, queue_offset, message_id, .. } = place;
    let id = message_id.as_deref().unwrap_or_default();
    format!("{topic} {queue_id}:{queue_offset} {id}").trim_end().to_owned()
}
