//! Reads and appends the state records of one state log. Each state log has a queue of the topic
//! `rmq_sys_pop_progress`, and each version ignores the queues that it does not know. The functions
//! block.

use std::ops::Range;

use crate::state::appends::{Appender, NotPut};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::POP_PROGRESS_TOPIC as TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Store, StoreError};

/// The value is the id of the queue.
#[derive(Clone, Copy, Debug)]
pub enum StateLogQueue {
    Cursors = 0,
    Losses = 1,
    Filters = 2,
    Marks = 3,
    Backlogs = 4,
    Subscriptions = 5,
    Moves = 6,
}

pub struct StoredRecord<T> {
    pub content: T,
    pub at: PhysicalOffset,
}

/// Why a read has returned no state record.
#[derive(Debug, thiserror::Error)]
pub enum MissingRecord {
    #[error("a note was deleted with its log file")]
    Deleted,
    /// It is damaged in every copy, or has an unknown format.
    #[error("a note is lost")]
    Lost,
    /// A later read may succeed.
    #[error(transparent)]
    Unreadable(#[from] StoreError),
}

impl StateLogQueue {
    fn id(self) -> QueueId {
        QueueId(self as i32)
    }

    /// The offsets of the state records that exist.
    pub fn offsets(self, store: &Store) -> Range<QueueOffset> {
        store.min_offset(TOPIC, self.id())..store.max_offset(TOPIC, self.id())
    }

    pub fn read<T>(
        self,
        store: &Store,
        offset: QueueOffset,
        decode: fn(&[u8]) -> Option<T>,
    ) -> Result<StoredRecord<T>, MissingRecord> {
        let unit = store.units(TOPIC, self.id(), offset, 1)?.pop().ok_or(MissingRecord::Deleted)?;
        let at = unit.physical_offset;
        let Some(bytes) = store.record_of(&unit)? else {
            let is_cleaned = offset < self.offsets(store).start
                || (!unit.is_blank() && at < store.min_physical_offset());
            return Err(if is_cleaned { MissingRecord::Deleted } else { MissingRecord::Lost });
        };
        let record = Record::decode(&bytes).map_err(|_| MissingRecord::Lost)?;
        Ok(StoredRecord { content: decode(record.body).ok_or(MissingRecord::Lost)?, at })
    }

    /// Whether the state record at `offset` is gone once the log begins at `log_start`. Returns
    /// true if the lookup fails.
    pub fn is_before(self, store: &Store, offset: QueueOffset, log_start: PhysicalOffset) -> bool {
        match store.min_offset_after(TOPIC, self.id(), log_start) {
            Ok(first_kept) => offset < first_kept,
            Err(_) => true,
        }
    }

    /// Returns the offset of the new state record.
    pub fn append(self, appender: &Appender, body: &[u8]) -> Result<QueueOffset, NotPut> {
        appender.append_state_record((TOPIC, self.id()), body)
    }
}
