//! `rmq store`: check, show and repair the store of a stopped broker.

pub mod convert;
pub mod dump;
pub mod hand_over;
pub mod rebuild;
pub mod repair;
pub mod verify;

use std::path::PathBuf;

use rmq_cli::values::pair;
use rmq_node::offline_store::StoreOptions;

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
