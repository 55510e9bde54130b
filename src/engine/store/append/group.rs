//! Defines the input and the output of an append. The input is a group of encoded records, and the
//! output is one result for each record.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::{Duration, Instant};

use smallvec::SmallVec;

use crate::layout::{KeyHashes, Kind, UnitTag};
use crate::light::names::{Blanks, Names};
use crate::queues::consume_queue::queue::Queue;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Encoded records that are submitted together.
pub struct Group {
    /// The records, without gaps. The append thread fills in their offsets and store time.
    pub records: Vec<u8>,
    /// One entry for each record, in order.
    pub entries: Entries,
    /// Receives the results.
    pub sink: Box<dyn AppendSink>,
    /// How long the group may wait, and how many requests it counts for.
    pub ticket: Ticket,
}

/// Limits how long a group waits for the append thread.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    /// Start of the wait.
    pub since: Instant,
    /// Longest wait; `None` means no limit.
    pub timeout: Option<Duration>,
    /// Number of client requests in the group, counted against `max_waiting_requests`; 0 for
    /// messages of the broker itself.
    pub requests: usize,
    /// Whether the group is also accepted above `diskSpaceWarningLevelRatio`, because it frees disk space.
    pub uses_reserve: bool,
}

impl Ticket {
    /// A ticket for messages of the broker itself: no time limit, no client requests.
    pub fn own() -> Self {
        Self { since: Instant::now(), timeout: None, requests: 0, uses_reserve: false }
    }

    /// Whether the group has waited too long at `now`.
    pub fn is_overdue(&self, now: Instant) -> bool {
        self.timeout.is_some_and(|timeout| now.saturating_duration_since(self.since) >= timeout)
    }
}

/// The entries of a group and their queues. Each queue handle is stored once: its reference count
/// is shared between threads, and changing it for every record would cost more than the rest of an
/// entry.
#[derive(Default)]
pub struct Entries {
    entries: SmallVec<Entry, 1>,
    queues: SmallVec<Arc<Queue>, 2>,
    /// `None` unless records are in light queues.
    blanks: Option<Box<Blanks>>,
}

/// Index of a queue in the queue list of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuePlace(u32);

/// What the store needs to know about a record without decoding it.
#[derive(Clone)]
pub struct Entry {
    /// The queue of the record, from [`Entries::place`].
    pub queue: QueuePlace,
    /// Length of the record in bytes.
    pub len: u32,
    /// Last field of the record's queue unit.
    pub tag: UnitTag,
    /// Hashes of the record's keys, for the index.
    pub key_hashes: KeyHashes,
    /// Transaction type, from the record's `sysFlag`.
    pub kind: Kind,
    /// Whether the result is reported only after the flush. Only used under
    /// [`FlushMode::Sync`](crate::FlushMode).
    pub waits_for_flush: bool,
    /// Whether the record must be in the same file as the previous one (batch messages, code 320).
    pub joined: bool,
}

impl Entries {
    /// Returns the place of queue `id` of `topic`. Calls `handle` to add the queue, unless it is
    /// among the last 16 that were added.
    pub fn place(
        &mut self,
        topic: &str,
        id: QueueId,
        handle: impl FnOnce() -> Arc<Queue>,
    ) -> QueuePlace {
        const RECENT: usize = 16;
        let first = self.queues.len().saturating_sub(RECENT);
        let is_wanted = |queue: &Arc<Queue>| queue.id() == id && **queue.topic() == *topic;
        match self.queues[first..].iter().rposition(is_wanted) {
            Some(at) => QueuePlace((first + at) as u32),
            None => {
                self.queues.push(handle());
                QueuePlace(self.queues.len() as u32 - 1)
            }
        }
    }

    /// Adds the entry of the next record. Its queue must be from [`Entries::place`].
    pub fn push(&mut self, entry: Entry) {
        self.entries.push(entry);
    }

    /// Reserves memory for `more` entries.
    pub fn reserve(&mut self, more: usize) {
        self.entries.reserve(more);
    }

    /// Removes all but the first `len` entries.
    pub fn truncate(&mut self, len: usize) {
        self.entries.truncate(len);
        if let Some(blanks) = &mut self.blanks {
            blanks.truncate(len);
        }
    }

    pub(crate) fn blanks(&self) -> Option<&Blanks> {
        self.blanks.as_deref()
    }

    pub(crate) fn blanks_mut(&mut self, names: &Arc<Names>) -> &mut Blanks {
        self.blanks.get_or_insert_with(|| Box::new(Blanks::new(names.clone())))
    }

    /// The queue of an entry, which must belong to this group.
    #[inline]
    pub fn queue(&self, entry: &Entry) -> &Arc<Queue> {
        &self.queues[entry.queue.0 as usize]
    }
}

impl Deref for Entries {
    type Target = [Entry];

    fn deref(&self) -> &[Entry] {
        &self.entries
    }
}

impl DerefMut for Entries {
    fn deref_mut(&mut self) -> &mut [Entry] {
        &mut self.entries
    }
}

/// Receives the results of a group. If a sink is dropped before it received the result of an entry,
/// the store has failed, and whether that entry is stored is unknown.
pub trait AppendSink: Send {
    /// Receives the results of entries that do not wait for a flush. Each entry is reported once,
    /// here or to [`AppendSink::flushed`]. Runs on a thread of the store and must not block.
    fn done(&mut self, results: &[Appended]);

    /// Whether [`AppendSink::done`] may run on another thread, after dispatch and after the results
    /// of later groups.
    fn may_be_deferred(&self) -> bool {
        false
    }

    /// Receives the results of entries that waited for a flush. The next flush starts only after
    /// this call returns, so slow work must move to another thread.
    fn flushed(&mut self, results: &[Appended]) {
        self.done(results);
    }

    /// Reports that the group was not appended. Called by the submitter if
    /// [`Store::submit`](crate::Store::submit) refused the group, and by the store if the group
    /// waited too long for the append thread.
    fn refused(&mut self, reason: RefusedReason) {
        tracing::warn!(%reason, "a group of messages was not taken");
    }
}

/// Results of a group, one for each entry, in order.
pub type Results = SmallVec<Appended, 1>;

/// Result of one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Index of the entry in its group.
    pub entry: usize,
    /// Whether the record is stored.
    pub status: AppendStatus,
    /// Start of the record in the commit log, if stored.
    pub physical_offset: PhysicalOffset,
    /// Offset of the message in its queue, if stored.
    pub queue_offset: QueueOffset,
    /// Store time of the record, if stored.
    pub store_timestamp: TimestampMs,
}

/// Outcome of one append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendStatus {
    /// Stored, and flushed if the entry waits for the flush.
    Stored,
    /// Written, but not flushed within `syncFlushTimeout`. The flush may still succeed.
    FlushTimedOut,
    /// Not stored: the disk is full.
    DiskFull,
    /// Not stored: the next commit log file cannot be created.
    FileFailed,
    /// Not stored: the record, with those joined to it, is larger than a commit log file.
    TooLarge,
    /// Not stored: the topic was deleted in the meantime, or no folder can have its name.
    QueueGone,
    /// Not stored: the write failed, or the entries do not match the records.
    Failed,
    /// Written, but the flush failed: the record may be lost in a power cut. The store refuses
    /// messages until it is restarted.
    FlushFailed,
    /// Written, but not confirmed by the group of brokers in time, or this broker no longer leads it.
    /// The record may still be committed.
    NotCommitted,
}

impl AppendStatus {
    /// Whether the record is in the log, flushed or not.
    pub fn is_written(self) -> bool {
        matches!(self, Self::Stored | Self::FlushTimedOut | Self::FlushFailed | Self::NotCommitted)
    }
}

/// A group that the store refused.
pub struct Refused {
    /// The group, unchanged.
    pub group: Box<Group>,
    /// Why it was refused.
    pub reason: RefusedReason,
}

impl Refused {
    /// `group`, refused for `reason`.
    pub fn new(group: Group, reason: RefusedReason) -> Self {
        Self { group: Box::new(group), reason }
    }
}

impl std::fmt::Debug for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Refused").field("reason", &self.reason).finish_non_exhaustive()
    }
}

/// How long a group waited that was accepted, but rejected before it was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waited {
    /// Waiting time in milliseconds.
    pub waited_ms: u32,
    /// Number of requests that waited behind it.
    pub behind: u32,
}

/// Why the store refuses messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusedReason {
    /// The waiting messages exceed `max_waiting_bytes` or `max_waiting_requests`.
    #[error("too many messages wait to be appended")]
    TooManyWaiting,
    /// The append thread is stuck in a write.
    #[error("the disk does not take what is written to it")]
    Stuck,
    /// The group was accepted, but rejected when the append thread got stuck.
    #[error("the disk did not take what was written to it for {} ms", .0.waited_ms)]
    WaitedStuck(Waited),
    /// The group was accepted, but waited longer than its [`Ticket`] allows.
    #[error("it waited for {} ms to be appended", .0.waited_ms)]
    WaitedTooLong(Waited),
    /// A disk is used above `diskSpaceWarningLevelRatio`.
    #[error("the disk is full")]
    DiskFull,
    /// An earlier flush failed or a thread panicked. Only a restart helps.
    #[error("an earlier flush failed, the store needs a restart")]
    Poisoned,
    /// Consume queue units cannot be written. The store retries.
    #[error("a consume queue could not be written")]
    QueueError,
    /// The store is closed or closing.
    #[error("the store is closed")]
    Closed,
    /// The store belongs to a slave. Only its master accepts messages.
    #[error("messages are put to the master, this is its slave")]
    Replica,
}
