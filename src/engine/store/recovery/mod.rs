//! Opens a store: locks its directory, loads its files, and repairs them after a crash.

pub mod checkpoint;
pub mod checkpointer;
pub mod loading;
pub mod log_rewrite;
pub mod ownership;
pub mod recover;
pub mod set_aside;
pub(super) mod unsupported;

use std::sync::Arc;

use self::checkpoint::Checkpoint;
use self::loading::Loaded;
use self::ownership::Ownership;
use self::recover::{Recovery, RecoveryReport};
use super::config::StoreConfig;
use super::disk::Disk;
use super::dispatch::dispatcher::Dispatcher;
use super::error::StoreError;
use super::index::Index;
use super::log::CommitLog;
use super::queues::Queues;

/// The files of a store, intact and complete, before its threads run.
pub struct Recovered {
    pub ownership: Ownership,
    pub checkpoint: Arc<Checkpoint>,
    pub log: Arc<CommitLog>,
    pub queues: Arc<Queues>,
    pub index: Option<Arc<Index>>,
    pub dispatcher: Dispatcher,
    pub report: RecoveryReport,
}

/// Locks and loads the store below `config.root_dir`, and repairs it if necessary.
pub fn open(disk: &Arc<dyn Disk>, config: &StoreConfig) -> Result<Recovered, StoreError> {
    let Loaded { ownership, checkpoint, log, queues, index, last_units, ends, index_from } =
        loading::load(disk, config)?;
    if !ownership.was_clean() {
        log_rewrite::rewrite_end(&log, &checkpoint)?;
    }
    let (queues, index) = (Arc::new(queues), index.map(Arc::new));
    let mut dispatcher = Dispatcher::new(queues.clone(), index.clone());
    let recovery = Recovery {
        config,
        disk: &**disk,
        log: &log,
        queues: &queues,
        index: index.as_deref(),
        dispatcher: &mut dispatcher,
        checkpoint: checkpoint.times(),
        clean: ownership.was_clean(),
        last_units,
        ends,
        index_from,
    };
    let report = recovery.run()?;
    checkpointer::save_recovered(&log, &queues, index.as_deref(), &checkpoint, &report)?;
    let (checkpoint, log) = (Arc::new(checkpoint), Arc::new(log));
    Ok(Recovered { ownership, checkpoint, log, queues, index, dispatcher, report })
}
