//! Opens a store directory for inspection or repair while no broker uses it.
//!
//! Commands access stores only through this module. If the file sizes of a store are not
//! configured, they are determined from its files.

use std::path::PathBuf;

pub use rmq_store::inspect::{
    ConvertReport, DumpFilter, DumpedEntry, DumpedMessage, DumpedRecord, DumpedTime, DumpedUnit,
    Finding, Inspector, MessagePlace, OnProgress, RebuildReport, Repair, RepairReport, Severity,
    StoreSizes, Summary, VerifyReport, convert, dledger_log, unconverted_log,
};
pub use rmq_store::inspect::{HandOverReport, MessageCount};

use super::{BrokerOptions, StartError};
use rmq_broker::hand_over_light_queues;
use rmq_store::{OsDisk, StoreConfig, StoreError};
use rmq_util::holder::{Holder, held_by, lock_on};

/// A store directory and its settings.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions {
    /// `storePathRootDir`.
    pub dir: PathBuf,
    /// The broker's `.properties` file.
    pub config: Option<PathBuf>,
    /// Settings that override those in the file.
    pub settings: Vec<(String, String)>,
}

/// Why a store cannot be inspected or repaired.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The options are invalid.
    #[error(transparent)]
    Options(#[from] StartError),
    /// The directory contains no store.
    #[error("{dir} is not a store directory: {missing} does not exist")]
    NoStore {
        /// The directory.
        dir: PathBuf,
        /// A directory or file that every store has.
        missing: PathBuf,
    },
    /// A broker uses the store.
    #[error("the store {dir} is in use{}", held_by(holder.as_ref()))]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// The process that uses the store, if known.
        holder: Option<Holder>,
    },
    /// The directory contains no log of DLedger.
    #[error("{dir} has no log of Apache's DLedger (dledger-*/data)")]
    NoDledger {
        /// The directory.
        dir: PathBuf,
    },
    /// Any other error of the store.
    #[error(transparent)]
    Store(Box<StoreError>),
}

impl From<StoreError> for OfflineError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::InUse { path: dir, pid } => {
                let holder = lock_on(&dir.join("lock")).and_then(|lock| lock.holder);
                Self::InUse { dir, holder: holder.or_else(|| pid.and_then(Holder::of)) }
            }
            StoreError::NoStore { path: dir, missing } => Self::NoStore { dir, missing },
            other => Self::Store(Box::new(other)),
        }
    }
}

impl StoreOptions {
    /// Opens the store and locks it, so that no broker can use it until the result is dropped.
    pub fn open(&self) -> Result<Inspector, OfflineError> {
        Ok(Inspector::open(self.store_config()?)?)
    }

    /// Opens the store like [`StoreOptions::open`], with the settings for new queues and a new index.
    pub fn open_to_rebuild(&self) -> Result<Inspector, OfflineError> {
        Ok(Inspector::open(self.rebuild_config()?)?)
    }

    /// Converts the store of an Apache broker in DLedger mode into an ordinary store. `begin`
    /// receives the total number of bytes, and returns the callback for the progress.
    pub fn convert<P: FnMut(u64)>(
        &self,
        begin: impl FnOnce(u64) -> P,
    ) -> Result<ConvertReport, OfflineError> {
        let no_log = || OfflineError::NoDledger { dir: self.dir.clone() };
        let old_log = dledger_log(&self.dir).ok_or_else(no_log)?;
        let files = std::fs::read_dir(&old_log).map_err(|_| no_log())?.flatten();
        let sizes: Vec<u64> = files.filter_map(|file| Some(file.metadata().ok()?.len())).collect();

        let mut config = self.rebuild_config()?;
        if !self.is_set("mappedFileSizeCommitLog") && self.config.is_none() {
            config.commit_log_file_size = sizes.first().copied().ok_or_else(no_log)?;
        }

        let mut progress = begin(sizes.iter().sum::<u64>() * 2);
        Ok(convert(config, &old_log, &mut progress)?)
    }

    /// Prepares the light queues for Apache. `begin` is as for [`StoreOptions::convert`].
    pub fn hand_over<P: FnMut(u64)>(
        &self,
        begin: impl FnOnce(u64) -> P,
    ) -> Result<HandOverReport, OfflineError> {
        let store = self.open()?;
        let mut progress = begin(store.log_bytes()?);
        Ok(hand_over_light_queues(store, &mut progress)?)
    }

    fn store_config(&self) -> Result<StoreConfig, OfflineError> {
        let mut settings = self.settings.clone();
        settings.push(("storePathRootDir".to_owned(), self.dir.display().to_string()));
        let options =
            BrokerOptions { config: self.config.clone(), settings, ..BrokerOptions::default() };
        let broker_config = options.load()?.config;
        let mut config = broker_config.store_config();
        if self.config.is_none() {
            self.take_sizes(&mut config)?;
        }
        Ok(config)
    }

    /// Returns the configuration for a rebuild. If neither the settings nor the old files show the
    /// sizes of the index, no index is built: a broker does not start with an index of other sizes.
    fn rebuild_config(&self) -> Result<StoreConfig, OfflineError> {
        let mut config = self.store_config()?;
        let has_index_settings =
            self.config.is_some() || self.is_set("maxHashSlotNum") || self.is_set("maxIndexNum");
        if !has_index_settings && StoreSizes::has_unknown_index_shape(&OsDisk, &config)? {
            config.index_enabled = false;
        }
        Ok(config)
    }

    fn is_set(&self, key: &str) -> bool {
        self.settings.iter().any(|(given, _)| given == key)
    }

    /// Takes each size that the user has not set from the files of the store.
    fn take_sizes(&self, config: &mut StoreConfig) -> Result<(), OfflineError> {
        let sizes = StoreSizes::look(&OsDisk, config)?;
        if let Some(size) = sizes.commit_log_file
            && !self.is_set("mappedFileSizeCommitLog")
        {
            config.commit_log_file_size = size;
        }
        if let Some(size) = sizes.consume_queue_file
            && !self.is_set("mappedFileSizeConsumeQueue")
        {
            config.consume_queue_file_size = size;
        }
        if let Some((slots, entries)) = sizes.index
            && !self.is_set("maxHashSlotNum")
            && !self.is_set("maxIndexNum")
        {
            config.max_hash_slot_num = slots;
            config.max_index_num = entries;
        }
        Ok(())
    }
}
