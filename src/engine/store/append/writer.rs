//! Writes to the commit log: starts the next file when the current file is full, reserves disk
//! space in advance, and cleans up after failed writes.
//!
//! The only writer of the log owns this state: the append thread on a master, or the replica on a
//! slave. Invariant: after `position`, no file contains bytes that recovery could mistake for
//! records.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use super::group::AppendStatus;
use super::next_file::NextFile;
use super::space::{FreeSpace, reserve_step};
use crate::config::FlushMode;
use crate::error::{IoContext, StoreError, is_no_space};
use crate::log::CommitLog;
use crate::log::checksums::{self, Sum};
use crate::log::records::consistent_record;
use crate::log::segments::Segment;
use rmq_protocol::message::record::{BLANK_HEAD_LEN, split_log};
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;
use rmq_util::platform;

/// What [`LogWriter::write_zeros_ahead`] writes at once. A longer step would delay the flush that has it.
static ZEROS: [u8; 256 << 10] = [0; _];
/// With more unflushed bytes than this, writing them twice takes as long as it saves.
const SHORT_FLUSH: i64 = 64 << 10;

/// Writes at the end of the log.
pub struct LogWriter {
    log: Arc<CommitLog>,
    next_file: Arc<NextFile>,
    space: Arc<FreeSpace>,
    position: PhysicalOffset,
    current: Option<Arc<Segment>>,
    reserved_to: PhysicalOffset,
    /// End of the bytes that this writer has written, including the zeros ahead of the records.
    touched_to: PhysicalOffset,
    flush: FlushMode,
    /// The checksums of the current write.
    sums: Vec<checksums::Entry>,
    /// Whether writes may use the disk space above `diskSpaceWarningLevelRatio`.
    pub uses_reserve: bool,
}

impl LogWriter {
    /// Creates a writer that continues at the end of `log`.
    pub fn new(
        log: Arc<CommitLog>,
        next_file: Arc<NextFile>,
        space: Arc<FreeSpace>,
        flush: FlushMode,
    ) -> Self {
        let position = log.written();
        Self {
            log,
            next_file,
            space,
            position,
            current: None,
            reserved_to: position,
            touched_to: position,
            flush,
            sums: Vec::new(),
            uses_reserve: false,
        }
    }

    /// The log, as readers see it.
    pub fn log(&self) -> &CommitLog {
        &self.log
    }

    /// The write position: the end of the log.
    pub fn position(&self) -> PhysicalOffset {
        self.position
    }

    /// The file of the last write.
    pub fn current(&self) -> Option<Arc<Segment>> {
        self.current.clone()
    }

    /// The file that contains the write position, created if necessary.
    pub fn file(&mut self) -> Result<Arc<Segment>, AppendStatus> {
        if let Some(current) = &self.current
            && self.position < current.end()
        {
            return Ok(current.clone());
        }

        let segments = &self.log.segments;
        let segment = match segments.find(self.position) {
            Some(segment) => segment,
            None => match self.next_file.take(segments.base_of(self.position)) {
                Ok(segment) => {
                    segments.push(segment.clone());
                    segment
                }
                Err(error) => {
                    tracing::error!(%error, "no next commit log file");
                    *self.log.failed_append.lock() = Some(Instant::now());
                    return Err(if error.is_no_space() {
                        AppendStatus::DiskFull
                    } else {
                        AppendStatus::FileFailed
                    });
                }
            },
        };

        // Another thread creates the following file in advance.
        self.next_file.request(segment.end());
        self.reserved_to = self.position;
        self.current = Some(segment.clone());
        Ok(segment)
    }

    /// Like [`LogWriter::write_checked`] for bytes from another broker. A record that arrives damaged gets
    /// no checksum, which would make it count as intact.
    pub fn write(
        &mut self,
        segment: &Segment,
        range: Range<PhysicalOffset>,
        parts: &mut [IoSlice<'_>],
    ) -> Result<(), AppendStatus> {
        self.write_checked(segment, range, parts, |bytes, at| {
            bytes.len() == BLANK_HEAD_LEN || consistent_record(bytes, at).is_ok()
        })
    }

    /// Writes `parts` to `range` of `segment`, which must not begin before the write
    /// position. Readers see the bytes only after [`LogWriter::advance`]. If the write fails, the
    /// range is zeroed. Keeps the checksums of the records for which `is_intact` holds.
    pub fn write_checked(
        &mut self,
        segment: &Segment,
        range: Range<PhysicalOffset>,
        parts: &mut [IoSlice<'_>],
        is_intact: impl Fn(&[u8], PhysicalOffset) -> bool,
    ) -> Result<(), AppendStatus> {
        let Range { start: from, end } = range;
        assert!(
            self.position <= from && end <= segment.end(),
            "{from}..{end} is not at the end of the log"
        );
        self.sums.clear();
        // Bytes beyond the write position follow a blank record. They have no meaning, and get no
        // checksums.
        if from == self.position {
            let mut at = from;
            for record in parts.iter().flat_map(|part| split_log(part)) {
                if is_intact(record, at) {
                    self.sums.push(Sum::of(record).encode(segment.position(at) as u32));
                }
                at = at.plus(record.len() as i64);
            }
        }

        let written = self
            .reserve(segment, end)
            .inspect(|()| debug_assert!(end <= self.reserved_to, "invariant 7: space is reserved"))
            .and_then(|()| segment.file.write_at(parts, segment.position(from)))
            .and_then(|()| self.write_zeros_ahead(segment, end));
        *self.log.failed_append.lock() = written.is_err().then(Instant::now);
        written.map_err(|error| self.write_failed(segment, end, &error))?;
        segment.sums.write().unsaved.extend_from_slice(&self.sums);
        Ok(())
    }

    /// Fills reserved space after `end` with zeros while the flushes are short. The first flush of a block
    /// also writes the journal of the file system, which can take as long as the block itself. The zeros pay
    /// for this once, in place of each of the following flushes.
    fn write_zeros_ahead(&mut self, segment: &Segment, end: PhysicalOffset) -> std::io::Result<()> {
        if end <= self.touched_to {
            return Ok(());
        }
        self.touched_to = end;
        let is_short =
            self.flush == FlushMode::Sync && end.since(self.log.flushed()) <= SHORT_FLUSH;
        let len = ZEROS.len().min(self.reserved_to.since(end) as usize);
        if is_short && len > 0 && segment.file.overwrites_in_place() {
            segment.file.write_at(&mut [IoSlice::new(&ZEROS[..len])], segment.position(end))?;
            self.touched_to = end.plus(len as i64);
        }
        Ok(())
    }

    /// Makes sure that disk space is reserved up to `end`. Reserves a whole step if possible.
    ///
    /// Fails with `StorageFull` if the bytes would exceed `diskSpaceWarningLevelRatio`, unless
    /// `uses_reserve` is set.
    fn reserve(&mut self, segment: &Segment, end: PhysicalOffset) -> std::io::Result<()> {
        if end <= self.reserved_to {
            return Ok(());
        }

        let from = self.reserved_to.max(self.position);
        let rest = segment.end().since(from) as u64;
        let need = end.since(from) as u64;
        let mut budget = self.space.left_for_log(segment.dir());
        if self.uses_reserve {
            budget = budget.max(need);
        }
        if need > budget {
            return Err(std::io::ErrorKind::StorageFull.into());
        }

        let step = rest.min(reserve_step(budget).max(need));
        let at = segment.position(from);
        // On a nearly full disk a whole step may not fit, although the records do.
        let reserved = match segment.file.reserve(at, step) {
            Ok(()) => step,
            Err(_) => segment.file.reserve(at, need).map(|()| need)?,
        };
        self.reserved_to = from.plus(reserved as i64);

        // Requests disk space for the whole next file. Not before the middle of this file, so that
        // a short log takes little space.
        let is_middle = at > 0 && (at..at + reserved).contains(&(segment.len / 2));
        if is_middle && !platform::RESERVES_BY_WRITING {
            self.next_file.request_space();
        }
        Ok(())
    }

    /// Zeroes the range of a failed write: recovery must not mistake partly written bytes for
    /// records.
    fn write_failed(
        &mut self,
        segment: &Segment,
        end: PhysicalOffset,
        error: &std::io::Error,
    ) -> AppendStatus {
        let at = segment.position(self.position);
        tracing::error!(%error, file = %segment.path.display(), at, "writing the commit log");
        let len = end.since(self.position) as u64;
        if let Err(error) = segment.file.zero(at, len.min(segment.len - at)) {
            tracing::error!(%error, file = %segment.path.display(), at, "zeroing a failed write");
        }
        self.reserved_to = self.position;
        self.touched_to = self.position;
        if is_no_space(error) { AppendStatus::DiskFull } else { AppendStatus::Failed }
    }

    /// Moves the end of the log to `end` and makes the bytes before it readable. The newest record
    /// was stored at `newest`.
    pub fn advance(&mut self, end: PhysicalOffset, newest: TimestampMs) {
        self.position = end;
        self.log.publish(end, newest);
    }

    /// Removes everything from `end` on, durably.
    pub fn cut(&mut self, end: PhysicalOffset) -> Result<(), StoreError> {
        let segments = &self.log.segments;
        if end >= self.position {
            return Ok(());
        }

        let _patching = self.log.damaged.patching.lock();
        self.next_file.forget()?;
        segments.remove_behind(end)?;
        if let Some(segment) = segments.find(end) {
            segments.checksums.cut(segment.base, end)?;
            let at = segment.position(end);
            segment.file.zero(at, segment.len - at).or_io("zero the end of", &segment.path)?;
            segment.file.sync_data().or_io("flush", &segment.path)?;
        }

        let flushed = self.log.flushed().min(end);
        self.log.start_at(end, flushed, self.log.last_store_timestamp());
        self.log.record_cut(end);
        self.log.damaged.remove(end..self.position);
        self.position = end;
        self.reserved_to = end;
        self.touched_to = end;
        self.current = None;
        Ok(())
    }

    /// Makes an empty log start at `start` instead of 0, and removes its empty files.
    pub fn begin_at(&mut self, start: PhysicalOffset) -> Result<(), AppendStatus> {
        let _patching = self.log.damaged.patching.lock();
        self.log.damaged.remove(PhysicalOffset(0)..self.position);
        let removed = self.next_file.forget().and_then(|()| self.log.segments.remove_all());
        removed.map_err(|error| {
            tracing::error!(%error, "removing an empty commit log file");
            AppendStatus::FileFailed
        })?;
        self.log.start_at(start, start, TimestampMs(0));
        self.log.record_cut(PhysicalOffset(0));
        self.position = start;
        self.reserved_to = start;
        self.touched_to = start;
        self.current = None;
        Ok(())
    }
}
