//! Replicates the changes of the ledger ahead of the progress that passes the lost messages.
//!
//! A slave copies the ledger every 10 s, but gets cursors and purges at once with the commit log. A
//! master therefore appends each change of the ledger as a state record, and a new master replays
//! the state records that its saved ledger lacks. A failover group has the ledger in its entries,
//! and uses no state records.

use std::collections::BTreeSet;

use super::StateLog;
use super::records::{MissingRecord, StateLogQueue};
use crate::Broker;
use crate::state::appends::NotPut;
use crate::state::catalog::losses::VersionedLosses;
use crate::state::state_logs::UnreadLosses;
use rmq_protocol::bodies::Body;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};
use rmq_store::Store;

const QUEUE: StateLogQueue = StateLogQueue::Losses;
/// Size in bytes at which a state record ends.
const MAX_RECORD_LEN: u64 = 256 << 10;

pub(super) struct Losses;

impl StateLog for Losses {
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord> {
        replay(broker)
    }

    /// The ledger decides no delivery, and each save tries an unreadable state record again.
    fn fall_back(&self, _: &Broker) -> &'static str {
        "the ledger may lack losses"
    }

    fn save(&self, broker: &Broker) {
        broker.state_logs.unread_losses.lock().retain(|unread| retry_unread(broker, unread));
        if let Err(error) = replicate(broker) {
            tracing::debug!(%error, "the ledger of losses is not in the log yet");
        }
    }

    fn hand_over(&self, broker: &Broker) {
        self.save(broker);
    }

    /// A slave has the ledger too.
    fn close(&self, _: &Broker) {}

    fn follow(&self, broker: &Broker) {
        if let Err(cause) = replay(broker) {
            tracing::debug!(%cause, "the ledger lacks losses until it is copied from the master");
        }
    }

    /// The caller has counted new losses, and saves the whole ledger in its file.
    fn before_deletion(&self, _: &Broker, _: PhysicalOffset) {}

    fn forget_topics(&self, broker: &Broker, topics: &BTreeSet<&str>) {
        broker.loss_counter().before_deletion(topics);
    }

    fn forget_group(&self, broker: &Broker, group: &str) {
        broker.offsets.losses.remove_group(group);
    }
}

/// Sends the changes of the ledger to the other copies, ahead of all records that are appended later.
/// After a failure, the next call tries again. Blocks.
pub fn replicate(broker: &Broker) -> Result<(), NotPut> {
    let losses = &broker.offsets.losses;
    let _guard = losses.writing.lock();
    if let Some(place) = broker.group.get() {
        if losses.take_unrecorded() {
            place.changes.record_progress(|changed| changed.losses = true);
        }
        return Ok(());
    }
    if broker.config().is_slave() {
        return Ok(());
    }

    let len = MAX_RECORD_LEN.min(broker.store.log_file_size() / 4) as usize;
    while let Some(record) = losses.take_record(len) {
        QUEUE
            .append(&broker.appender, &record.encode())
            .inspect_err(|_| losses.return_record(record))?;
    }
    Ok(())
}

/// Applies the state records that the ledger lacks.
///
/// Skips a lost or unreadable state record, applies the others, and then returns the error.
fn replay(broker: &Broker) -> Result<(), MissingRecord> {
    if broker.config().enable_dleger_commit_log {
        return Ok(());
    }
    let losses = &broker.offsets.losses;
    let _guard = losses.writing.lock();
    let known_version = losses.version();
    let stored = QUEUE.offsets(&broker.store);

    let mut records = Vec::new();
    let mut result = Ok(());
    for offset in (stored.start.0..stored.end.0).rev().map(QueueOffset) {
        match record_at(&broker.store, offset) {
            Ok(record) if record.version <= known_version => break,
            Ok(record) => records.push(record),
            Err(MissingRecord::Deleted) => break,
            Err(MissingRecord::Lost) => result = Err(MissingRecord::Lost),
            Err(MissingRecord::Unreadable(error)) => {
                // `retry_unread` tries this record again, and must not undo newer losses of these
                // queues.
                let later = records.iter().flat_map(|record| &record.losses);
                let replaced = later.map(|(queue, _)| queue.clone()).collect();
                let mut unread = broker.state_logs.unread_losses.lock();
                unread.retain(|earlier| earlier.offset != offset);
                unread.push(UnreadLosses { offset, known_version, replaced });
                result = Err(error.into());
            }
        }
    }

    records.reverse();
    losses.replay(records);
    result
}

/// Returns whether the state record is still unreadable.
fn retry_unread(broker: &Broker, unread: &UnreadLosses) -> bool {
    match record_at(&broker.store, unread.offset) {
        Ok(mut record) if record.version > unread.known_version => {
            record.losses.retain(|(queue, _)| !unread.replaced.contains(queue));
            broker.offsets.losses.add_late(record.losses);
            false
        }
        Ok(_) | Err(MissingRecord::Deleted | MissingRecord::Lost) => false,
        Err(MissingRecord::Unreadable(_)) => true,
    }
}

fn record_at(store: &Store, offset: QueueOffset) -> Result<VersionedLosses, MissingRecord> {
    Ok(QUEUE.read(store, offset, |body| VersionedLosses::decode(body).ok())?.content)
}
