//! The append thread writes all submitted messages to the commit log.
//!
//! In each round, the thread takes all waiting groups of records, fills in the offsets and the
//! store time of the records, and writes them with one call per file. While the thread is idle, a
//! helper can run a round in its place (`waiting_groups.rs`). Where Apache reports how long its
//! append lock is held, rmq reports the duration of the current round. On a slave, no groups are
//! submitted, and `replica/` writes the log.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Submissions;
use super::flush::{Flusher, Waiting};
use super::group::{AppendStatus, Appended, Group, RefusedReason, Results};
use super::group_log::uncommitted::Uncommitted;
use super::refusals::Refusals;
use super::reports::Reports;
use super::space::FreeSpace;
use super::waiting_groups::HelperGuard;
use super::writer::LogWriter;
use crate::config::{FlushMode, StoreConfig};
use crate::disk::Disk;
use crate::dispatch::dispatch_thread::DispatchThread;
use crate::dispatch::waiting_rounds::AppendedRound;
use crate::log::segments::Segment;
use crate::threads::PanicGuard;
use rmq_protocol::message::record;
use rmq_protocol::message::record::{BLANK_HEAD_LEN, MIN_RECORD_LEN};
use rmq_protocol::names::{PhysicalOffset, QueueOffset};
use rmq_util::clock::TimestampMs;

/// A group of the current round, with its results.
struct GroupInRound {
    group: Group,
    results: Results,
}

/// Records that have their offsets and store time, but are not written yet.
#[derive(Default)]
struct Unwritten {
    parts: Vec<UnwrittenRange>,
    len: u64,
}

/// Consecutive records of one group.
struct UnwrittenRange {
    group: usize,
    entries: Range<usize>,
    bytes: Range<usize>,
}

/// The state of the append thread and its helpers.
pub struct Appender {
    /// Where the groups come from.
    pub submissions: Submissions,
    /// The clock for store times.
    pub disk: Arc<dyn Disk>,
    /// Writes at the end of the log. In a group, another member may write it too.
    pub writer: Arc<Mutex<LogWriter>>,
    /// Shows whether another member of the group writes the log.
    pub refusals: Arc<Refusals>,
    /// Where the written records go.
    pub next: NextStep,
}

/// The thread that receives the records of a round after they are written.
pub enum NextStep {
    /// [`FlushMode::Sync`]: they are flushed before dispatch.
    Flush(Arc<Flusher>),
    /// They are dispatched at once, and flushed later.
    Dispatch(Arc<DispatchThread>),
    /// In a group: they are dispatched when the group has committed them.
    Commit(Arc<Uncommitted>),
}

impl NextStep {
    /// The step that a store with these settings needs.
    pub fn new(
        config: &StoreConfig,
        flusher: &Arc<Flusher>,
        dispatch: &Arc<DispatchThread>,
    ) -> Self {
        match config.flush {
            _ if config.is_in_group => {
                Self::Commit(Arc::new(Uncommitted::new(dispatch.waiting.clone())))
            }
            FlushMode::Sync => Self::Flush(flusher.clone()),
            FlushMode::Async => Self::Dispatch(dispatch.clone()),
        }
    }
}

impl Appender {
    /// Appends to the log that `dispatch` reads, as far as there is `space`.
    pub fn new(
        space: &Arc<FreeSpace>,
        flusher: &Arc<Flusher>,
        dispatch: &Arc<DispatchThread>,
    ) -> Self {
        let config = dispatch.config.load();
        let writer = LogWriter::new(
            dispatch.log.clone(),
            dispatch.next_file.clone(),
            space.clone(),
            config.flush,
        );
        Self {
            submissions: Submissions::new(config.max_waiting_bytes, config.max_waiting_requests),
            disk: space.disk.clone(),
            writer: Arc::new(writer.into()),
            refusals: dispatch.refusals.clone(),
            next: NextStep::new(&config, flusher, dispatch),
        }
    }

    /// Appends submitted groups until no more are accepted and none wait.
    pub fn run(&self) {
        while let Some(groups) = self.submissions.waiting.take() {
            self.round(groups, None);
        }
    }

    /// Runs one round on the calling thread, unless another thread appends.
    pub fn help(&self) {
        if let Some((helper, groups)) = self.submissions.waiting.take_as_helper() {
            let _guard = PanicGuard { name: "append", refusals: self.refusals.clone() };
            self.round(groups, Some(&helper));
        }
    }

    /// Writes `groups` to the log, reports the results, and passes the records to the next step.
    /// `helper` is set if a helper runs the round in place of the append thread.
    fn round(&self, groups: Vec<Group>, helper: Option<&HelperGuard<'_>>) {
        let mut locked = self.writer.lock();
        let writer = &mut *locked;
        if matches!(self.next, NextStep::Commit(_)) && self.refusals.is_replica() {
            // This broker no longer leads its group.
            for mut group in groups {
                group.sink.refused(RefusedReason::Replica);
            }
            return;
        }

        let stored = self.disk.now();
        let start = writer.position();
        // `overdue.rs` detects a stuck write by this timer.
        self.submissions.round.start();
        // The reserve is the disk space above `diskSpaceWarningLevelRatio`.
        writer.uses_reserve = groups.iter().any(|group| group.ticket.uses_reserve);
        let mut works: Vec<GroupInRound> = groups.into_iter().map(GroupInRound::new).collect();
        let mut unwritten = Unwritten::default();
        for at in 0..works.len() {
            place_group(writer, &mut works, at, &mut unwritten, stored);
        }
        write(writer, &mut works, &mut unwritten, None, stored);
        writer.uses_reserve = false;
        self.submissions.round.stop();

        let (round, waiting) = self.report(works, writer.position());
        match (&self.next, helper) {
            (NextStep::Flush(flusher), None) => flusher.flush_for(waiting, round),
            (NextStep::Flush(flusher), Some(guard)) => flusher.help(waiting, round, || {
                drop(locked);
                guard.end_append();
            }),
            (NextStep::Commit(uncommitted), _) => uncommitted.add(start, round, waiting),
            (NextStep::Dispatch(dispatch), None) => dispatch.waiting.add(round),
            (NextStep::Dispatch(dispatch), Some(guard)) => {
                // The next round can be appended while the helper dispatches this one.
                drop(locked);
                dispatch.help([round], || guard.end_append());
            }
        }
    }

    /// Reports results to the sinks. Returns the round, which ends at `end`, and the sinks that wait for
    /// a flush or a commit.
    fn report(
        &self,
        mut works: Vec<GroupInRound>,
        end: PhysicalOffset,
    ) -> (AppendedRound, Vec<Waiting>) {
        // The record buffers are reused for later groups.
        let used = works.iter_mut().map(|work| std::mem::take(&mut work.group.records));
        self.submissions.spare.give(used);

        let is_in_group = matches!(self.next, NextStep::Commit(_));
        let is_sync_flush = matches!(self.next, NextStep::Flush(_));
        let mut groups = Vec::with_capacity(works.len());
        let mut waiting = Vec::new();
        // Several groups show that producers have waited for this thread.
        let mut reports = Reports::new(&self.submissions.executor, works.len() > 1);
        for work in works {
            let GroupInRound { group: Group { entries, mut sink, .. }, results } = work;
            let must_wait = |result: &Appended| {
                let waits_for_flush =
                    || entries.get(result.entry).is_some_and(|entry| entry.waits_for_flush);
                result.status.is_written() && (is_in_group || (is_sync_flush && waits_for_flush()))
            };
            if results.iter().any(must_wait) {
                let (late, now): (Results, Results) = results.iter().copied().partition(must_wait);
                if !now.is_empty() {
                    sink.done(&now);
                }
                waiting.push(Waiting::new(sink, late));
            } else {
                reports.add(sink, &results);
            }
            groups.push((entries, results));
        }
        (AppendedRound { groups, end }, waiting)
    }
}

/// Stamps the records of one group. If they do not fit into the current file, first writes the
/// records before them and ends the file.
fn place_group(
    writer: &mut LogWriter,
    works: &mut [GroupInRound],
    at: usize,
    unwritten: &mut Unwritten,
    stored: TimestampMs,
) {
    let mut entry = 0;
    let mut byte = 0;
    while let Some((chunk_end, len)) = works[at].chunk(entry) {
        let entries = &works[at].group.entries;
        // A queue is retired when its topic is deleted.
        let is_queue_gone =
            entries[entry..chunk_end].iter().any(|entry| entries.queue(entry).is_retired());
        let space = if is_queue_gone {
            Err(AppendStatus::QueueGone)
        } else {
            ensure_space(writer, works, unwritten, len as u64, stored)
        };

        let start = writer.position().plus(unwritten.len as i64);
        let end = start.plus(len as i64);
        match space.and_then(|()| works[at].number_in_light_queues(entry..chunk_end, end)) {
            Ok(()) => {
                works[at].stamp(entry..chunk_end, byte, start, stored);
                unwritten.push(UnwrittenRange {
                    group: at,
                    entries: entry..chunk_end,
                    bytes: byte..byte + len,
                });
            }
            Err(status) => works[at].fail(entry..chunk_end, status),
        }
        byte += len;
        entry = chunk_end;
    }
}

/// Makes sure that `len` more bytes fit into the current file after the unwritten records. If
/// not, writes those records and starts the next file.
fn ensure_space(
    writer: &mut LogWriter,
    works: &mut [GroupInRound],
    unwritten: &mut Unwritten,
    len: u64,
    stored: TimestampMs,
) -> Result<(), AppendStatus> {
    let file_size = writer.log().segments.file_size();
    let need = len + BLANK_HEAD_LEN as u64;
    if need > file_size {
        return Err(AppendStatus::TooLarge);
    }
    loop {
        let segment = writer.file()?;
        let left = segment.end().since(writer.position()) as u64;
        if unwritten.len + need <= left {
            return Ok(());
        }
        // If the write fails, its records are withdrawn, and the file may have enough space again.
        let had_records = unwritten.len > 0;
        if !write(writer, works, unwritten, Some(&segment), stored) && !had_records {
            return Err(AppendStatus::Failed);
        }
    }
}

/// Writes the stamped records, followed by a blank record if `ends` is set: that file then
/// ends. If the write fails, the records' queue offsets are released. Returns whether it
/// succeeded.
fn write(
    writer: &mut LogWriter,
    works: &mut [GroupInRound],
    unwritten: &mut Unwritten,
    ends: Option<&Arc<Segment>>,
    stored: TimestampMs,
) -> bool {
    let Some(segment) = writer.current() else { return true };
    if unwritten.len == 0 && ends.is_none() {
        return true;
    }

    let start = writer.position();
    let records_end = start.plus(unwritten.len as i64);
    let left = segment.end().since(records_end);
    let blank = record::blank_head(i32::try_from(left).unwrap_or(i32::MAX));
    let has_blank = ends.is_some() && left >= BLANK_HEAD_LEN as i64;
    let mut parts: Vec<IoSlice<'_>> = Vec::with_capacity(unwritten.parts.len() + 1);
    for part in &unwritten.parts {
        parts.push(IoSlice::new(&works[part.group].group.records[part.bytes.clone()]));
    }
    if has_blank {
        parts.push(IoSlice::new(&blank));
    }

    // Only the 8 bytes of the head of the blank record are written.
    let written_end = if has_blank { records_end.plus(8) } else { records_end };
    // This broker has encoded the records, so all count as intact and get a checksum.
    let result = writer.write_checked(&segment, start..written_end, &mut parts, |_, _| true);
    let written = result.is_ok();
    match result {
        Ok(()) => {
            let end = if ends.is_some() { segment.end() } else { records_end };
            writer.advance(end, stored);
        }
        Err(status) => {
            for part in unwritten.parts.iter().rev() {
                works[part.group].take_back(part.entries.clone(), start, status);
            }
        }
    }

    unwritten.parts.clear();
    unwritten.len = 0;
    written
}

impl Unwritten {
    fn push(&mut self, part: UnwrittenRange) {
        self.len += part.bytes.len() as u64;
        match self.parts.last_mut() {
            Some(last) if last.group == part.group && last.bytes.end == part.bytes.start => {
                last.entries.end = part.entries.end;
                last.bytes.end = part.bytes.end;
            }
            _ => self.parts.push(part),
        }
    }
}

impl GroupInRound {
    fn new(group: Group) -> Self {
        let mut results = Results::with_capacity(group.entries.len());
        let total: usize = group.entries.iter().map(|entry| entry.len as usize).sum();
        let status = if total == group.records.len()
            && group.entries.iter().all(|entry| entry.len as usize >= MIN_RECORD_LEN)
        {
            AppendStatus::Stored
        } else {
            AppendStatus::Failed
        };
        results.extend((0..group.entries.len()).map(|entry| Appended {
            entry,
            status,
            physical_offset: PhysicalOffset(0),
            queue_offset: QueueOffset(0),
            store_timestamp: TimestampMs(0),
        }));
        Self { group, results }
    }

    /// Finds the entries from `first` on that must be in one file. Returns the index after the last
    /// of them and their total bytes. `None` after the last entry, or if the entries do not match
    /// the records.
    fn chunk(&self, first: usize) -> Option<(usize, usize)> {
        let entries = self.group.entries.get(first..)?;
        if self.results.get(first)?.status == AppendStatus::Failed {
            return None;
        }
        let joined = entries.iter().skip(1).take_while(|entry| entry.joined).count();
        let chunk = &entries[..=joined];
        Some((first + 1 + joined, chunk.iter().map(|entry| entry.len as usize).sum()))
    }

    fn number_in_light_queues(
        &mut self,
        entries: Range<usize>,
        end: PhysicalOffset,
    ) -> Result<(), AppendStatus> {
        match self.group.entries.blanks() {
            Some(blanks) if !blanks.fill(&mut self.group.records, &entries, end) => {
                Err(AppendStatus::Failed)
            }
            _ => Ok(()),
        }
    }

    /// Assigns the queue offsets, log offsets and store time to `entries`, in their records and in
    /// their results. The first record is at `byte` of the group, and at `start` of the log.
    fn stamp(
        &mut self,
        entries: Range<usize>,
        byte: usize,
        start: PhysicalOffset,
        stored: TimestampMs,
    ) {
        let mut byte = byte;
        let mut offset = start;
        for at in entries {
            let entries = &self.group.entries;
            let entry = &entries[at];
            // Prepared and rolled back messages belong to no queue.
            let queue_offset = if entry.kind.is_queued() {
                entries.queue(entry).take_next()
            } else {
                QueueOffset(0)
            };
            let len = entry.len as usize;
            record::stamp(&mut self.group.records[byte..byte + len], queue_offset, offset, stored);
            let result = &mut self.results[at];
            result.physical_offset = offset;
            result.queue_offset = queue_offset;
            result.store_timestamp = stored;
            byte += len;
            offset = offset.plus(len as i64);
        }
    }

    fn fail(&mut self, entries: Range<usize>, status: AppendStatus) {
        for result in &mut self.results[entries] {
            result.status = status;
        }
    }

    /// Releases the queue offsets of entries that could not be written. The log still ends at `end`.
    fn take_back(&mut self, entries: Range<usize>, end: PhysicalOffset, status: AppendStatus) {
        if let Some(blanks) = self.group.entries.blanks() {
            blanks.take_back(&entries, end);
        }
        for entry in &self.group.entries[entries.clone()] {
            if entry.kind.is_queued() {
                self.group.entries.queue(entry).return_last();
            }
        }
        self.fail(entries, status);
    }
}
