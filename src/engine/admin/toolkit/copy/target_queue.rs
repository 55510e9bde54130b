//! Finds out which messages of a queue in the source a queue in the target has.
//!
//! Copies from the same log state their offsets, and long runs of them are not read. All other
//! messages go into an index, in which each message of the source is looked up before it is sent.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::alignment::{Alignment, Landmark};
use super::index::Index;
use super::origin::{Identity, LogId, Origin, content};
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::reading::{Walk, records};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{MessageQueue, QueueOffset};

/// Maximum number of records that are read between two attempts to skip a run of copies.
const LONGEST_STEP: i64 = 1024;
/// Most [`TargetQueue::edges`] that are kept. Checking one costs a request.
const MAX_EDGES: usize = 64;

impl Landmark {
    pub(crate) fn of(record: &Record<'_>) -> Self {
        Self { offset: record.queue_offset.0, content: content(record) }
    }

    /// The last expired message of a queue that begins at `min`. It matches no record.
    pub(crate) fn before(min: i64) -> Self {
        Self { offset: min - 1, content: 0 }
    }

    /// Returns the end of `queue`, if it has this message or the message has expired.
    pub(crate) async fn confirm(
        self,
        cluster: &ClusterHandle,
        queue: &MessageQueue,
    ) -> Result<Option<i64>> {
        let at = QueueOffset(self.offset);
        let chunk = cluster.read(queue, at..at.plus(1), Duration::ZERO).await?;
        let found = records(&chunk.records).next().filter(|(record, _)| record.queue_offset == at);
        let is_same = match found.map(|(record, _)| Self::of(&record)) {
            Some(found) => found == self,
            None => at < chunk.max && at >= cluster.origin(queue).await?,
        };
        Ok(is_same.then_some(chunk.max.0))
    }
}

/// What is known about one queue of the target: which messages of the source it has, and where.
pub(crate) struct TargetQueue {
    pub(super) cluster: ClusterHandle,
    pub(super) queue: MessageQueue,
    pub(crate) log: LogId,
    /// Shared with the translation of offsets.
    pub(crate) alignment: Arc<Mutex<Alignment>>,
    /// The messages that are not known to be copies from `log`.
    others: Index,
    /// The original of the newest copy from `log`.
    pub(crate) last: Option<Landmark>,
    /// The field `since` in the stamp of that copy.
    since: i64,
    /// The originals of the first copy, and of the copies on both sides of each jump in `log`.
    edges: VecDeque<Landmark>,
    /// The messages of the source before this offset have expired in the target, and are not sent.
    pub(crate) floor: i64,
    /// Whether the target queue is the source queue itself, as after a restore into the same cluster.
    pub(crate) is_source: bool,
}

impl TargetQueue {
    /// Starts with an empty queue. [`TargetQueue::refresh`] reads its messages.
    pub(super) fn new(cluster: ClusterHandle, queue: MessageQueue, log: LogId) -> Self {
        Self {
            cluster,
            queue,
            log,
            alignment: Arc::default(),
            others: Index::default(),
            last: None,
            since: 0,
            edges: VecDeque::new(),
            floor: 0,
            is_source: false,
        }
    }

    fn end(&self) -> i64 {
        self.alignment.lock().target.end
    }

    /// Reads what the queue has received. Fails if it has lost messages, or was created again.
    pub(crate) async fn refresh(&mut self) -> Result<()> {
        let Self { cluster, queue, .. } = &*self;
        let tail = self.alignment.lock().tail;
        if let Some(tail) = tail {
            if tail.confirm(cluster, queue).await? == Some(self.end()) {
                return Ok(());
            }
            cluster.until_dispatched(&queue.broker_name).await?;
            tail.confirm(cluster, queue).await?.ok_or_else(|| CopyError::Lost(queue.clone()))?;
        }

        let (min, max) = cluster.ends(queue).await?;
        if max.0 < self.end() {
            return Err(CopyError::Lost(queue.clone()));
        }

        self.alignment.lock().expire(min.0);
        self.read_until(max.0).await?;
        if tail.is_none() && self.cluster.count_before(&self.queue, min).await? > 0 {
            self.floor = self.alignment.lock().to_target.first().unwrap_or(self.floor);
        }
        Ok(())
    }

    async fn read_until(&mut self, end: i64) -> Result<()> {
        let mut step = 1;
        while self.end() < end {
            let start = QueueOffset(self.end());
            let stop = QueueOffset(end.min(self.end() + step));
            match Walk::new(&self.cluster, &self.queue, start..stop).next().await? {
                Some(chunk) => {
                    let mut has_only_copies = true;
                    for (record, _) in records(&chunk) {
                        has_only_copies &= self.add(&record);
                    }
                    if has_only_copies {
                        self.leap(end).await?;
                    }
                }
                None => self.alignment.lock().target.end = stop.0,
            }
            step = (step * 16).min(LONGEST_STEP);
        }
        Ok(())
    }

    /// Adds the next record of the queue. Returns whether it is the first copy of a message in `log`.
    fn add(&mut self, record: &Record<'_>) -> bool {
        let mut alignment = self.alignment.lock();
        let tail = Landmark::of(record);
        let stamp =
            self.log.stamp(record).filter(|stamp| alignment.to_target.get(stamp.offset).is_none());
        match stamp {
            Some(stamp) => {
                alignment.add(stamp.offset, tail.offset, 1);
                let original = Landmark { offset: stamp.offset, ..tail };
                let previous = self.last.replace(original);
                if previous.is_none_or(|previous| previous.offset + 1 != original.offset) {
                    self.edges.extend(previous);
                    self.edges.push_back(original);
                    self.edges.drain(..self.edges.len().saturating_sub(MAX_EDGES));
                }
                self.since = stamp.since;
            }
            None => self.others.add(tail.offset, Origin::of(record)),
        }

        alignment.target.end = tail.offset + 1;
        alignment.tail = Some(tail);
        stamp.is_some()
    }

    /// Adds `len` copies at the end. `last` is the original of the last one.
    fn add_run(&mut self, last: Landmark, len: i64) {
        let mut alignment = self.alignment.lock();
        let start = alignment.target.end;
        alignment.add(last.offset + 1 - len, start, len);
        alignment.target.end += len;
        alignment.tail = Some(Landmark { offset: start + len - 1, ..last });
        self.last = Some(last);
    }

    /// Skips the run of consecutive copies after the last record, by a binary search for its end.
    /// The run ends at `end` at the latest.
    async fn leap(&mut self, mut end: i64) -> Result<()> {
        let mut at = end - 1;
        while self.end() < end
            && let Some(last) = self.last
        {
            let bytes = self.cluster.record_at(&self.queue, QueueOffset(at)).await?;
            let len = at + 1 - self.end();
            let next = last.offset + 1;
            let is_free = self.alignment.lock().to_target.unmapped(next..next + len) == len as u64;
            // If the source messages between two copies were all sent, and their number equals the
            // distance of the copies, no other message lies between them.
            let fits = records(&bytes).next().and_then(|(record, _)| {
                let stamp = self.log.stamp(&record)?;
                let fits =
                    is_free && stamp.offset == last.offset + len && stamp.since <= last.offset;
                fits.then(|| Landmark { offset: stamp.offset, content: content(&record) })
            });

            match fits {
                Some(last) => self.add_run(last, len),
                None => end = at,
            }
            at = self.end().midpoint(end);
        }
        Ok(())
    }

    /// The field `since` for the stamps of a request that begins with `first`.
    pub(super) fn since(&self, first: &Record<'_>) -> i64 {
        let follows = self.last.is_some_and(|last| last.offset + 1 == first.queue_offset.0);
        if follows { self.since } else { first.queue_offset.0 }
    }

    /// Adds consecutive records of the source, whose copies the target has stored from `start` on.
    pub(super) async fn add_sent(&mut self, batch: &[Record<'_>], start: i64) -> Result<()> {
        let last = self.last;
        if start > self.end() {
            // A new queue can continue the offsets of a deleted topic.
            let (min, _) = self.cluster.ends(&self.queue).await?;
            self.alignment.lock().expire(min.0.min(start));
            self.cluster.until_dispatched(&self.queue.broker_name).await?;
            self.read_until(start).await?;
        }

        if start < self.end() {
            return Err(CopyError::Lost(self.queue.clone()));
        }
        if self.last != last {
            return Err(CopyError::Rival(self.queue.clone()));
        }

        self.since = self.since(&batch[0]);
        self.add_run(Landmark::of(&batch[batch.len() - 1]), batch.len() as i64);
        Ok(())
    }

    /// Whether a record of the source has to be sent, as far as is known without a search.
    pub(super) fn lacks(&self, record: &Record<'_>) -> bool {
        let offset = record.queue_offset.0;
        offset >= self.floor && self.alignment.lock().to_target.get(offset).is_none()
    }

    /// Whether the queue has messages that were not found in the source so far.
    pub(crate) fn has_foreign(&self) -> bool {
        let alignment = self.alignment.lock();
        alignment.to_source.gap(alignment.target.start).start < alignment.target.end
    }

    /// Fails unless `queue` in `source` has the originals where the copies say.
    pub(crate) async fn check_originals(
        &self,
        source: &ClusterHandle,
        queue: &MessageQueue,
    ) -> Result<()> {
        let mut originals = Vec::from_iter(self.last);
        // A source that was filled again from this queue can end as before, but in another order.
        if self.has_foreign() {
            originals.extend(&self.edges);
        }
        for original in originals {
            if original.confirm(source, queue).await?.is_none() {
                return Err(CopyError::OtherSource(self.queue.clone()));
            }
        }
        Ok(())
    }

    /// Searches the target for the records in `bytes`. Returns those that have to be sent.
    pub(crate) async fn missing<'r>(&mut self, bytes: &'r [u8]) -> Result<Vec<Record<'r>>> {
        let mut missing: Vec<_> = records(bytes).map(|(record, _)| record).collect();
        let alignment = &self.alignment;
        missing.retain(|record| alignment.lock().to_target.get(record.queue_offset.0).is_none());
        if self.has_foreign() {
            let found = |original: &Record<'_>, copy: &Record<'_>| {
                alignment.lock().add(original.queue_offset.0, copy.queue_offset.0, 1);
                let place = |r: &Record<'_>| (r.store_host, r.physical_offset, r.store_timestamp);
                self.is_source |= place(original) == place(copy);
            };
            let identify = unless_aligned(alignment);
            self.others
                .remove_found(
                    &self.cluster,
                    &self.queue,
                    &mut missing,
                    Identity::of,
                    identify,
                    found,
                )
                .await?;
        }
        missing.retain(|record| record.queue_offset.0 >= self.floor);
        Ok(missing)
    }

    /// Removes the messages that wait in the source, but which the target has delivered.
    pub(super) async fn remove_delivered<T>(
        &mut self,
        waiting: &mut Vec<(Record<'_>, T)>,
    ) -> Result<()> {
        self.refresh().await?;
        let identify = unless_aligned(&self.alignment);
        let wanted = |(record, _): &(Record<'_>, T)| Identity::of_waiting(record);
        Ok(self
            .others
            .remove_found(&self.cluster, &self.queue, waiting, wanted, identify, |_, _| ())
            .await?)
    }
}

/// Identifies records of the target. Each can stand for only one message of the source.
fn unless_aligned(alignment: &Mutex<Alignment>) -> impl Fn(&Record<'_>) -> Option<Identity> {
    |record| {
        let is_aligned = alignment.lock().to_source.get(record.queue_offset.0).is_some();
        if is_aligned { None } else { Some(Identity::of(record)) }
    }
}
