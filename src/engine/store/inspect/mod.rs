//! Inspects and repairs a store while no broker uses it: `verify`, `dump`, `repair` and `rebuild`.
//!
//! Only `repair`, `rebuild` and `hand-over` change files, and no state is kept between calls. The log is read
//! once, with `pread`, and is compared with the queues and the index during this read. The memory
//! needed therefore depends on the number of queues, not on the number of messages.

mod checks;
mod count;
mod dledger;
mod dump;
mod finding;
mod folder;
mod hand_over;
mod index_entries;
mod log_walk;
mod queue_units;
mod rebuild;
mod repair;
mod sizes;
mod verify;

use std::path::Path;
use std::sync::Arc;

use crate::recovery::ownership::check_format;

pub use count::MessageCount;
pub use dledger::{ConvertReport, convert, dledger_log, unconverted_log};
pub use dump::{DumpFilter, DumpedEntry, DumpedMessage, DumpedRecord, DumpedTime, DumpedUnit};
pub use finding::{Finding, MessagePlace, Severity};
pub use hand_over::{HandOverReport, Readers};
pub use rebuild::RebuildReport;
pub use repair::{Repair, RepairReport};
pub use sizes::StoreSizes;
pub use verify::{Summary, VerifyReport};

use super::config::StoreConfig;
use super::disk::{Disk, DiskLock, LockOutcome, OsDisk};
use super::error::{IoContext, StoreError};
use super::layout;
use folder::PlacedFile;

/// Callback that receives the number of processed bytes of the commit log.
pub type OnProgress<'a> = &'a mut dyn FnMut(u64);

/// A store that no broker uses.
pub struct Inspector {
    disk: Arc<dyn Disk>,
    config: StoreConfig,
    /// Lock that prevents brokers from using the store during the inspection.
    _shared: Option<Box<dyn DiskLock>>,
}

impl Inspector {
    /// Opens the store in the directories of `config`, with the file sizes in `config`.
    pub fn open(config: StoreConfig) -> Result<Self, StoreError> {
        Self::open_on(Arc::new(OsDisk), config)
    }

    /// Like [`Inspector::open`], with the given disk.
    pub fn open_on(disk: Arc<dyn Disk>, config: StoreConfig) -> Result<Self, StoreError> {
        let mut config = config.checked()?;
        // Parts of the log can be in folders that the settings do not name.
        super::log::former_folders::add_to(&mut config, &*disk)?;
        for dir in [config.root_dir.as_path()].into_iter().chain(config.log_dirs()) {
            if !disk.exists(dir).or_io("look for", dir)? {
                let path = config.root_dir.clone();
                let missing = dir.to_owned();
                return Err(StoreError::NoStore { path, missing });
            }
        }

        // Fails if a newer release has written the store.
        check_format(&*disk, &config.root_dir)?;
        let lock = config.root_dir.join(layout::LOCK_FILE);
        let shared = if disk.exists(&lock).or_io("look for", &lock)? {
            match disk.lock_to_read(&lock).or_io("lock", &lock)? {
                LockOutcome::Taken(held) => Some(held),
                LockOutcome::HeldBy(pid) => {
                    let path = config.root_dir.clone();
                    return Err(StoreError::InUse { path, pid });
                }
            }
        } else {
            None
        };
        Ok(Self { disk, config, _shared: shared })
    }

    /// Total size of the used commit log files in bytes, to show the progress.
    pub fn log_bytes(&self) -> Result<u64, StoreError> {
        let files = self.log_files(&mut finding::Findings::default())?;
        let in_use = log_walk::files_in_use(&*self.disk, &files)?;
        Ok(files[..in_use].iter().map(|file| file.len).sum())
    }

    fn log_files(&self, findings: &mut finding::Findings) -> Result<Vec<PlacedFile>, StoreError> {
        let dirs = self.config.log_dirs();
        let size = self.config.commit_log_file_size;
        folder::log_files(&*self.disk, &dirs, size, findings)
    }

    pub fn root(&self) -> &Path {
        &self.config.root_dir
    }
}
