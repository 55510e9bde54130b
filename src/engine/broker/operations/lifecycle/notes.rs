//! The queues of the topic `rmq_sys_pop_progress` besides queue 0, which has the cursors. A master
//! appends state to them that its copies need at once. A release ignores the queues that it does not know.
//! The functions block on disk I/O.

use std::ops::Range;

use crate::engine::broker::parts::appends::{Appender, NotPut};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::name_rules::POP_PROGRESS_TOPIC as TOPIC;
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use crate::engine::store::Store;

/// A queue of notes.
#[derive(Clone, Copy)]
pub struct Queue(QueueId);

/// Changes of the ledger (`loss_notes.rs`).
pub const LOSSES: Queue = Queue(QueueId(1));
/// The filters of groups whose members differ (`pop/filter_notes.rs`).
pub const FILTERS: Queue = Queue(QueueId(2));
/// The marks of groups (`policies/mark_notes.rs`).
pub const MARKS: Queue = Queue(QueueId(3));
/// The progress of lite groups (`lite/save.rs`).
pub const LITE: Queue = Queue(QueueId(4));

impl Queue {
    /// The offsets of the notes that exist.
    pub fn offsets(self, store: &Store) -> Range<QueueOffset> {
        store.min_offset(TOPIC, self.0)..store.max_offset(TOPIC, self.0)
    }

    /// `None` if the note is unreadable.
    pub fn body_at(self, store: &Store, offset: QueueOffset) -> Option<Vec<u8>> {
        self.body_and_place_at(store, offset).map(|(body, _)| body)
    }

    /// Like [`Queue::body_at`], with the log offset of the note.
    pub fn body_and_place_at(
        self,
        store: &Store,
        offset: QueueOffset,
    ) -> Option<(Vec<u8>, PhysicalOffset)> {
        let unit = store.units(TOPIC, self.0, offset, 1).ok()?.pop()?;
        let bytes = store.record_of(&unit).ok()??;
        Some((Record::decode(&bytes).ok()?.body.to_vec(), unit.physical_offset))
    }

    /// Returns the offset of the new note. Waits on a thread of its own, because a broker starts and
    /// stops in a task, where that wait panics.
    pub fn append(self, appender: &Appender, body: &[u8]) -> Result<QueueOffset, NotPut> {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("notes".to_owned());
            let storing = thread.spawn_scoped(scope, || appender.store_note((TOPIC, self.0), body));
            storing.map_err(|_| NotPut::Unknown)?.join().map_err(|_| NotPut::Unknown)?
        })
    }
}
