//! Appends the data that a slave receives from its master to the slave's commit log.
//!
//! Received data that is not written yet is kept only in memory, and is requested again after a
//! restart. Invariants:
//! - The log grows only by complete records and by blank records, which fill the end of a file. The
//!   header of each record matches the position of the record in the log.
//! - Every byte has the same offset as in the master's log.
//! - On each connection, nothing is appended until the master has sent the slave's newest record
//!   again with the same content (`overlap.rs`).

pub mod error;
mod overlap;

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use self::error::ReplicaError;
use self::overlap::Overlap;
use super::refusals::Refusals;
use super::writer::LogWriter;
use crate::dispatch::progress::DispatchProgress;
use crate::dispatch::waiting_rounds::WaitingRounds;
use crate::log::segments::Segment;
use crate::queues::Queues;
use rmq_protocol::message::record::{
    BLANK_HEAD_LEN, BLANK_MAGIC, RECORD_HEAD_LEN, Record, RecordHead, blank_head, is_message_magic,
};
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

/// Appends to a slave's log, and holds received data that is not complete yet.
pub struct Replica {
    writer: LogWriter,
    queues: Arc<Queues>,
    refusals: Arc<Refusals>,
    dispatch: Arc<WaitingRounds>,
    dispatched: Arc<DispatchProgress>,
    /// Received data after the end of the log: the start of a record.
    pending: Vec<u8>,
    /// Set while the rest of a file after a blank record is received: offset up to which it has
    /// arrived.
    filler: Option<PhysicalOffset>,
    /// Range of the newest record in the log, once it is known.
    newest: Option<Range<PhysicalOffset>>,
    /// Set until the master has sent data equal to the end of this log.
    unconfirmed: Option<Overlap>,
}

/// The kind of the received data at a position.
enum Received {
    /// A complete record of this length.
    Record(usize),
    /// A blank record, which ends the file. Only its header, of this length, has a meaning.
    Blank(usize),
    /// An incomplete record or header.
    Part,
}

impl Replica {
    /// Creates a replica that appends with `writer`, and passes the appended records to `dispatch`.
    pub fn new(
        writer: LogWriter,
        queues: Arc<Queues>,
        refusals: Arc<Refusals>,
        dispatch: Arc<WaitingRounds>,
        dispatched: Arc<DispatchProgress>,
    ) -> Self {
        Self {
            writer,
            queues,
            refusals,
            dispatch,
            dispatched,
            pending: Vec::new(),
            filler: None,
            newest: None,
            unconfirmed: None,
        }
    }

    /// Starts a new connection. Discards partly received records, and returns the offset from which
    /// the master must send: the start of the newest record, which is compared before anything is
    /// appended, or the end of an empty log. Blocks.
    pub fn begin(&mut self) -> Result<PhysicalOffset, ReplicaError> {
        self.forget_part();
        // Cleaning can have deleted the newest record, if the file after it is still empty.
        if self.newest.as_ref().is_none_or(|newest| newest.start < self.writer.log().min()) {
            let newest = overlap::newest_record(self.writer.log(), &self.queues);
            self.newest = newest.map_err(|error| ReplicaError::NotRead(error.to_string()))?;
        }
        let file_size = self.writer.log().segments.file_size();
        let newest = self.newest.as_ref();
        self.unconfirmed = newest.map(|newest| Overlap::new(newest, self.log_end(), file_size));
        Ok(self.copied_to())
    }

    /// Offset up to which the log is written and known to equal the master's.
    pub fn copied_to(&self) -> PhysicalOffset {
        match &self.unconfirmed {
            Some(overlap) => overlap.compared_to(),
            None => self.log_end(),
        }
    }

    /// End of the log: everything before it is written and readable.
    pub fn log_end(&self) -> PhysicalOffset {
        self.writer.position()
    }

    /// Receives `bytes` from offset `at` of the master's log, and appends all complete records.
    /// Empty `bytes` only report the master's position. After an error, a new connection must be
    /// started with [`Replica::begin`]. Blocks.
    pub fn append(&mut self, at: PhysicalOffset, bytes: &[u8]) -> Result<(), ReplicaError> {
        let taken = self.take(at, bytes);
        if taken.is_err() {
            self.forget_part();
        }
        taken
    }

    fn forget_part(&mut self) {
        self.pending.clear();
        self.filler = None;
    }

    /// Implements [`Replica::append`]. After an error, `pending` may still hold a partial record.
    fn take(&mut self, at: PhysicalOffset, bytes: &[u8]) -> Result<(), ReplicaError> {
        // The store is closed, or a flush has failed.
        if self.refusals.stops_replica() {
            return Err(ReplicaError::Closed);
        }

        // The first bytes of a connection repeat the end of this log, and are only compared.
        let mut at = at;
        let mut bytes = bytes;
        if let Some(overlap) = &mut self.unconfirmed {
            bytes = overlap.compare(self.writer.log(), at, bytes)?;
            if !overlap.is_done() {
                return Ok(());
            }
            at = self.writer.position();
            self.unconfirmed = None;
        }

        // The bytes must continue the log. Only an empty log may begin at another offset.
        let expected = match self.filler {
            Some(received) => received,
            None => self.writer.position().plus(self.pending.len() as i64),
        };
        if expected == PhysicalOffset(0) && at != expected && !bytes.is_empty() {
            self.begin_at(at)?;
        } else if at != expected && expected != PhysicalOffset(0) {
            return Err(ReplicaError::NotNext { expected, found: at });
        }

        while !bytes.is_empty() {
            bytes = self.fill(bytes)?;
            self.write_whole()?;
        }
        Ok(())
    }

    /// Makes an empty log begin at `start`, where a file of the master begins.
    fn begin_at(&mut self, start: PhysicalOffset) -> Result<(), ReplicaError> {
        let segments = &self.writer.log().segments;
        if start.0 < 0 || segments.base_of(start) != start {
            let file_size = segments.file_size();
            return Err(ReplicaError::NoFileStart { found: start, file_size });
        }
        tracing::info!(%start, "the slave's log begins");
        self.writer.begin_at(start).map_err(ReplicaError::NotWritten)?;
        self.dispatched.set(start, TimestampMs(0));
        Ok(())
    }

    /// Consumes received bytes and returns the rest. After a blank record, consumes those up to the
    /// end of the file; otherwise adds all of them to `pending`.
    fn fill<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8], ReplicaError> {
        let Some(from) = self.filler else {
            self.pending.extend_from_slice(bytes);
            return Ok(&[]);
        };
        let file = self.writer.file().map_err(ReplicaError::NotWritten)?;
        let len = bytes.len().min(usize::try_from(file.end().since(from)).unwrap_or(0));
        let (in_file, rest) = bytes.split_at(len);
        let end = from.plus(len as i64);
        // There are usually only zeros, which are left as a hole.
        if in_file.iter().any(|byte| *byte != 0) {
            let parts = &mut [IoSlice::new(in_file)];
            self.writer.write(&file, from..end, parts).map_err(ReplicaError::NotWritten)?;
        }
        self.filler = Some(end);
        if end == file.end() {
            self.end_file(&file)?;
        }
        Ok(rest)
    }

    /// Ends a file that was received completely. The blank's header is written last, so that after
    /// an earlier restart the whole blank is requested again.
    fn end_file(&mut self, file: &Segment) -> Result<(), ReplicaError> {
        let at = self.writer.position();
        let end = file.end();
        let left = end.since(at);
        if left >= BLANK_HEAD_LEN as i64 {
            let head = blank_head(i32::try_from(left).unwrap_or(i32::MAX));
            let span = at..at.plus(BLANK_HEAD_LEN as i64);
            let parts = &mut [IoSlice::new(&head)];
            self.writer.write(file, span, parts).map_err(ReplicaError::NotWritten)?;
        }
        self.filler = None;
        self.advance(end, self.writer.log().last_store_timestamp());
        Ok(())
    }

    fn advance(&mut self, end: PhysicalOffset, newest: TimestampMs) {
        self.writer.advance(end, newest);
        self.dispatch.start_scanning();
    }

    /// Appends the complete records at the start of `pending`, up to the next blank.
    fn write_whole(&mut self) -> Result<(), ReplicaError> {
        while self.filler.is_none() && !self.pending.is_empty() {
            let file = self.writer.file().map_err(ReplicaError::NotWritten)?;
            let start = self.writer.position();

            // Find the complete records at the start of `pending`.
            let mut whole = 0;
            let mut last = 0..0;
            let stops_at = loop {
                match self.classify(&file, whole)? {
                    Received::Record(len) => {
                        last = whole..whole + len;
                        whole = last.end;
                    }
                    other => break other,
                }
            };

            if whole > 0 {
                // A record that is damaged on the master's disk is copied as it is.
                let newest = Record::decode(&self.pending[last.clone()]).map_or_else(
                    |_| self.writer.log().last_store_timestamp(),
                    |record| record.store_timestamp,
                );
                let end = start.plus(whole as i64);
                let parts = &mut [IoSlice::new(&self.pending[..whole])];
                self.writer.write(&file, start..end, parts).map_err(ReplicaError::NotWritten)?;
                self.newest = Some(start.plus(last.start as i64)..end);
                self.pending.drain(..whole);
                self.advance(end, newest);
            }

            match stops_at {
                Received::Blank(head) => {
                    self.filler = Some(self.writer.position().plus(head as i64));
                    let received = self.pending.split_off(head);
                    self.pending.clear();
                    let mut rest = received.as_slice();
                    if self.filler == Some(file.end()) {
                        self.end_file(&file)?;
                    }
                    while !rest.is_empty() {
                        rest = self.fill(rest)?;
                    }
                }
                Received::Record(_) => {}
                // If the records fill the file exactly, continues with the next one.
                Received::Part if self.writer.position() == file.end() => {}
                Received::Part => return Ok(()),
            }
        }
        Ok(())
    }

    /// Classifies the data at position `skip` of `pending`, and checks that a record belongs there.
    fn classify(&self, file: &Segment, skip: usize) -> Result<Received, ReplicaError> {
        let at = self.writer.position().plus(skip as i64);
        let left = usize::try_from(file.end().since(at)).unwrap_or(0);
        let bytes = self.pending.get(skip..).unwrap_or_default();
        let no_record = |problem| Err(ReplicaError::NoRecord { at, problem });
        if left == 0 || bytes.is_empty() {
            return Ok(Received::Part);
        }
        // Not even the header of a blank record fits, so the file ends without one.
        if left < BLANK_HEAD_LEN {
            return Ok(Received::Blank(0));
        }

        let Some(head) = RecordHead::read(bytes) else { return Ok(Received::Part) };
        let size = usize::try_from(head.size).unwrap_or(0);
        if head.magic == BLANK_MAGIC {
            if size == left {
                return Ok(Received::Blank(BLANK_HEAD_LEN));
            }
            return no_record(format!(
                "a blank of {size} bytes, {left} are left in the file: mappedFileSizeCommitLog \
                 must be the same on both"
            ));
        }

        if !is_message_magic(head.magic) {
            return no_record(format!("magic {:#010x}, expected 0xdaa320a7", head.magic));
        }
        if size < RECORD_HEAD_LEN || size > left {
            return no_record(format!(
                "a record of {size} bytes, {left} are left in the file: mappedFileSizeCommitLog \
                 must be the same on both"
            ));
        }
        match head.physical_offset {
            Some(claimed) if claimed != at => {
                no_record(format!("a record that says it is at offset {claimed}"))
            }
            Some(_) if bytes.len() >= size => Ok(Received::Record(size)),
            _ => Ok(Received::Part),
        }
    }
}
