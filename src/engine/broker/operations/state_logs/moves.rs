//! Appends the moves of consumer groups and the deletions of offsets to the commit log, and applies them on
//! slaves and at a start. The functions block on disk I/O.
//!
//! The table of offsets is a snapshot that names the first record which it lacks. So a slave that is promoted
//! before its next copy has the moves, and an older copy undoes none. A master writes records from the first
//! copy of a slave on. A failover group has them in its entries instead.

use std::collections::BTreeSet;

use super::records::{MissingRecord, StateLogQueue};
use super::{StateLog, losses};
use crate::Broker;
use crate::state::appends::NotPut;
use crate::state::appends::hidden_messages::INDEXING;
use crate::state::catalog::move_record::MoveRecord;
use crate::state::catalog::moves::Moved;
use crate::state::catalog::slave_progress::Consumed;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

const QUEUE: StateLogQueue = StateLogQueue::Moves;
/// Size in bytes above which a record is split.
const MAX_RECORD_LEN: u64 = 256 << 10;
/// Number of changes from which a master writes records although it has no slave, so that it can forget them.
const MAX_UNRECORDED: usize = 10_000;
/// Maximum number of records that the progress on a slave is compared with. Older progress does not count.
const MAX_COMPARED: i64 = 1000;

pub(super) struct Moves;

impl StateLog for Moves {
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord> {
        let offsets = &broker.offsets;
        if broker.config().enable_dleger_commit_log {
            offsets.set_next_move(None);
            return Ok(());
        }
        let stored = QUEUE.offsets(&broker.store);
        if offsets.moves.next().is_none() && offsets.file.is_lost() && !stored.is_empty() {
            offsets.set_next_move(Some(stored.start));
        }

        let result = apply_new(broker);
        // The table can also name records that the log has lost.
        offsets.set_next_move(offsets.moves.next().and(Some(stored.end)));
        offsets.moves.unrecorded.lock().get_or_insert_default();
        result
    }

    fn fall_back(&self, _: &Broker) -> &'static str {
        "a move of a consumer group may be undone"
    }

    fn save(&self, broker: &Broker) {
        save(broker);
    }

    fn hand_over(&self, broker: &Broker) {
        save(broker);
    }

    fn close(&self, broker: &Broker) {
        *broker.offsets.moves.unrecorded.lock() = None;
    }

    fn follow(&self, broker: &Broker) {
        follow(broker);
    }

    /// The file of the table has the moves of the deleted records.
    fn before_deletion(&self, _: &Broker, _: PhysicalOffset) {}

    /// The deletion of the offsets is a move itself.
    fn forget_topics(&self, _: &Broker, _: &BTreeSet<&str>) {}

    fn forget_group(&self, _: &Broker, _: &str) {}
}

/// On a master: like [`save`], before a slave copies the table. From then on, the master writes records.
pub fn save_for_slave(broker: &Broker) {
    save_from(broker, 0);
}

/// On a master: appends the changes that have no record. After a failure, the next call tries again.
pub fn save(broker: &Broker) {
    save_from(broker, MAX_UNRECORDED);
}

/// A master that has written no records begins with them when it has this number of `changes`.
fn save_from(broker: &Broker, changes: usize) {
    let offsets = &broker.offsets;
    let _writing = offsets.moves.writing.lock();
    let unrecorded = {
        let mut unrecorded = offsets.moves.unrecorded.lock();
        let Some(unrecorded) = &mut *unrecorded else { return };
        if offsets.moves.next().is_none() {
            if unrecorded.len() < changes {
                return;
            }
            offsets.set_next_move(Some(QUEUE.offsets(&broker.store).end));
        }
        std::mem::take(unrecorded)
    };

    let moved = Vec::from_iter(unrecorded);
    if !moved.is_empty()
        && let Err(error) = append(broker, &moved)
    {
        tracing::debug!(%error, "a move of a consumer group is not in the log yet");
    }
}

fn append(broker: &Broker, moved: &[Moved]) -> Result<(), NotPut> {
    let offsets = &broker.offsets;
    let body =
        serde_json::to_vec(&offsets.record_of(moved)).expect("all keys are texts or numbers");
    if moved.len() > 1 && body.len() as u64 > MAX_RECORD_LEN.min(broker.store.log_file_size() / 4) {
        let (first, second) = moved.split_at(moved.len() / 2);
        return append(broker, first).and(append(broker, second));
    }

    // The move may have passed lost messages, which the next master must know.
    let appended = losses::replicate(broker).and_then(|()| QUEUE.append(&broker.appender, &body));
    let number = appended.inspect_err(|_| offsets.moves.make(moved.iter().cloned(), || ()))?;
    offsets.set_next_move(Some(number.plus(1)));
    Ok(())
}

/// Whether the log has records that the table lacks. Does not block.
pub fn has_new(broker: &Broker) -> bool {
    broker.offsets.moves.next().is_some_and(|next| next < QUEUE.offsets(&broker.store).end)
}

/// On a slave: applies and saves the records that the table lacks.
pub fn follow(broker: &Broker) {
    if has_new(broker) {
        if let Err(cause) = apply_new(broker) {
            tracing::debug!(%cause, "the offsets lack a move until they are copied from the master");
        }
        broker.offsets.save_behind(&broker.store);
    }
}

/// Skips a record that is deleted or lost, and then returns the error. Stops at an unreadable one.
fn apply_new(broker: &Broker) -> Result<(), MissingRecord> {
    let offsets = &broker.offsets;
    let _writing = offsets.moves.writing.lock();
    let Some(next) = offsets.moves.next() else { return Ok(()) };
    let stored = QUEUE.offsets(&broker.store);

    let mut result = Ok(());
    // Of the deleted records, one is enough to report them.
    for number in (next.max(stored.start.plus(-1)).0..stored.end.0).map(QueueOffset) {
        match record_at(broker, number) {
            Ok(record) => {
                offsets.forget_consumed(&|part| is_undone_by(part, number, &record));
                offsets.apply_moves(record);
            }
            Err(error @ MissingRecord::Unreadable(_)) => return Err(error),
            Err(missing) => result = Err(missing),
        }
        offsets.set_next_move(Some(number.plus(1)));
    }
    result
}

/// On a master: commits the `parts` that groups have consumed on a slave, unless they were moved since.
pub fn continue_after(broker: &Broker, mut parts: Vec<Consumed>) {
    let offsets = &broker.offsets;
    if parts.is_empty() {
        return;
    }
    let _writing = offsets.moves.writing.lock();
    let end = offsets.moves.next().unwrap_or_default();
    for part in &mut parts {
        // The slave has counted the records of another log.
        part.next_move.take_if(|next| *next > end);
    }

    let first = parts.iter().map(|part| part.next_move.unwrap_or_default()).min().unwrap_or(end);
    if first < end {
        broker.store.wait_for_dispatch(INDEXING);
    }
    for number in (first.0..end.0).rev().map(QueueOffset) {
        match record_at(broker, number) {
            Ok(record) if end.since(number) <= MAX_COMPARED => {
                parts.retain(|part| !is_undone_by(part, number, &record));
            }
            // An unknown record can have moved any group.
            _ => {
                parts.retain(|part| part.next_move > Some(number));
                break;
            }
        }
    }
    for part in &parts {
        offsets.continue_after(part);
    }
}

/// Whether the slave had begun `part` before it knew the `record` with this `number`, which moves its group.
fn is_undone_by(part: &Consumed, number: QueueOffset, record: &MoveRecord) -> bool {
    let (group, topic, _) = &part.place;
    part.next_move <= Some(number) && record.covers(group, topic)
}

fn record_at(broker: &Broker, number: QueueOffset) -> Result<MoveRecord, MissingRecord> {
    Ok(QUEUE.read(&broker.store, number, |body| serde_json::from_slice(body).ok())?.content)
}
