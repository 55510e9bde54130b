//! Rewrites the end of the commit log at a start after a crash.
//!
//! If a flush fails, Linux marks the unwritten pages as clean. Reads still return the data of these
//! pages and a later flush succeeds, but the data is lost once the pages leave the page cache. A
//! killed process may have left such pages. Rewriting the pages marks them as changed again, so
//! that the next flush either writes them or fails.

use std::io::{self, IoSlice};
use std::time::Instant;

use super::checkpoint::Checkpoint;
use crate::disk::data_len;
use crate::error::{IoContext, StoreError};
use crate::log::CommitLog;
use crate::log::segments::Segment;
use rmq_protocol::names::PhysicalOffset;

/// Bytes read and written at once.
const CHUNK: usize = 1 << 20;
/// Least number of files to rewrite if the checkpoint does not say up to where the log is flushed.
const FILES_IN_DOUBT: u64 = 3;
/// Least number of bytes in those files. With small files, one flush can cover many of them.
const BYTES_IN_DOUBT: u64 = 3 << 30;

/// Rewrites and flushes the part of `log` that is not flushed according to `checkpoint`. Its
/// content stays the same.
pub fn rewrite_end(log: &CommitLog, checkpoint: &Checkpoint) -> Result<(), StoreError> {
    let began = Instant::now();
    let files = log.segments.all();
    let from = checkpoint.saved().flushed_to.unwrap_or_else(|| start_of_doubt(log));
    let mut bytes = 0;
    for file in files.iter().filter(|file| file.end() > from) {
        bytes += rewrite(file, file.position(from)).or_io("write again", &file.path)?;
        file.file.sync_data().or_io("flush", &file.path)?;
    }
    tracing::info!(%from, bytes, took = ?began.elapsed(), "the end of the commit log is written again");
    Ok(())
}

/// Where to begin without an offset from the checkpoint. To rewrite the whole log could take hours.
fn start_of_doubt(log: &CommitLog) -> PhysicalOffset {
    let Some(last) = log.segments.last() else { return PhysicalOffset(0) };
    let files = BYTES_IN_DOUBT.div_ceil(last.len).max(FILES_IN_DOUBT);
    let bytes = (files * last.len) as i64;
    last.end().plus(-bytes).max(log.min())
}

/// Rewrites the content of `segment` from position `at` on. Returns the number of bytes written.
fn rewrite(segment: &Segment, mut at: u64) -> io::Result<u64> {
    let mut chunk = vec![0; CHUNK];
    let mut written = 0;
    while at < segment.len {
        let part = &mut chunk[..(segment.len - at).min(CHUNK as u64) as usize];
        segment.file.read_at(part, at)?;
        let data = data_len(part);
        if data > 0 {
            segment.file.write_at(&mut [IoSlice::new(&part[..data])], at)?;
            written += data as u64;
        }
        if data < part.len() {
            // Punching a hole needs no disk space, unlike writing zeros.
            segment.file.zero(at + data as u64, (part.len() - data) as u64)?;
        }
        at += part.len() as u64;
        if data == 0 {
            // After the end of the log there is no more data.
            let Some(next) = segment.file.next_data(at)? else { break };
            at = next.max(at);
        }
    }
    Ok(written)
}
