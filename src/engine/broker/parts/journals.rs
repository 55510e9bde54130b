//! What the broker knows about the notes in its commit log (`operations/journals/`).
//!
//! Each lock is held while its journal is read or written, and only by threads that may block.

use std::collections::BTreeSet;
use std::ops::Range;

use parking_lot::Mutex;

use super::{lite, pop};
use crate::parts::catalog::slave_progress::QueueKey;
use rmq_protocol::names::QueueOffset;

#[derive(Default)]
pub struct JournalStates {
    /// `None` unless this broker is the master.
    pub cursors: Mutex<Option<pop::journal::Written>>,
    /// `None` unless this broker is the master.
    pub backlogs: Mutex<Option<lite::journal::Written>>,
    /// `None` unless this broker is the master.
    pub subscriptions: Mutex<Option<SubscriptionNotes>>,
    pub filters: Mutex<FilterNotes>,
    pub marks: Mutex<MarkNotes>,
    pub unread_losses: Mutex<Vec<UnreadLosses>>,
}

/// The newest note about filters that was read or written.
#[derive(Default)]
pub struct FilterNotes {
    /// Empty if the note lists no filters.
    pub body: Vec<u8>,
    /// The offset after the note.
    pub end: QueueOffset,
    /// Whether this broker is the master, and has given the filters to the groups.
    pub is_loaded: bool,
}

#[derive(Default)]
pub struct MarkNotes {
    /// The offset after the newest note that was read or written.
    pub end: QueueOffset,
    /// Whether the log lacks the marks that the broker has in memory.
    pub is_unsaved: bool,
}

/// A note of the ledger whose read has failed, and is repeated.
pub struct UnreadLosses {
    pub offset: QueueOffset,
    /// The ledger includes the note unless that has a higher version.
    pub known_version: u64,
    /// The queues for which later notes have replaced it.
    pub replaced: BTreeSet<QueueKey>,
}

pub struct SubscriptionNotes {
    /// The notes that describe the subscriptions to lite topics.
    pub needed: Range<QueueOffset>,
    /// Whether they lack a change.
    pub is_incomplete: bool,
}
