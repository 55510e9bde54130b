//! Reads and appends the notes of one journal. Each journal has a queue of the topic
//! `rmq_sys_pop_progress`, and a release ignores the queues that it does not know. The functions block.

use std::ops::Range;

use crate::parts::appends::{Appender, NotPut};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::POP_PROGRESS_TOPIC as TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Store, StoreError};

/// The value is the id of the queue.
#[derive(Clone, Copy, Debug)]
pub enum NoteQueue {
    Cursors = 0,
    Losses = 1,
    Filters = 2,
    Marks = 3,
    Backlogs = 4,
    Subscriptions = 5,
}

pub struct StoredNote<T> {
    pub note: T,
    pub at: PhysicalOffset,
}

/// Why a read has returned no note.
#[derive(Debug, thiserror::Error)]
pub enum MissingNote {
    #[error("a note was deleted with its log file")]
    Deleted,
    /// It is damaged in every copy, or has an unknown format.
    #[error("a note is lost")]
    Lost,
    /// A later read may succeed.
    #[error(transparent)]
    Unreadable(#[from] StoreError),
}

impl NoteQueue {
    fn id(self) -> QueueId {
        QueueId(self as i32)
    }

    /// The offsets of the notes that exist.
    pub fn offsets(self, store: &Store) -> Range<QueueOffset> {
        store.min_offset(TOPIC, self.id())..store.max_offset(TOPIC, self.id())
    }

    pub fn read<T>(
        self,
        store: &Store,
        offset: QueueOffset,
        decode: fn(&[u8]) -> Option<T>,
    ) -> Result<StoredNote<T>, MissingNote> {
        let unit = store.units(TOPIC, self.id(), offset, 1)?.pop().ok_or(MissingNote::Deleted)?;
        let at = unit.physical_offset;
        let Some(bytes) = store.record_of(&unit)? else {
            let is_cleaned = offset < self.offsets(store).start
                || (!unit.is_blank() && at < store.min_physical_offset());
            return Err(if is_cleaned { MissingNote::Deleted } else { MissingNote::Lost });
        };
        let record = Record::decode(&bytes).map_err(|_| MissingNote::Lost)?;
        Ok(StoredNote { note: decode(record.body).ok_or(MissingNote::Lost)?, at })
    }

    /// Whether the note at `offset` is gone once the log begins at `log_start`. In doubt it is.
    pub fn is_before(self, store: &Store, offset: QueueOffset, log_start: PhysicalOffset) -> bool {
        match store.min_offset_after(TOPIC, self.id(), log_start) {
            Ok(first_kept) => offset < first_kept,
            Err(_) => true,
        }
    }

    /// Returns the offset of the new note.
    pub fn append(self, appender: &Appender, body: &[u8]) -> Result<QueueOffset, NotPut> {
        appender.store_note((TOPIC, self.id()), body)
    }
}
