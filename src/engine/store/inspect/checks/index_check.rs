//! Checks the index files for `verify` while the commit log is read.
//!
//! The index entries are in the same order as the records in the log, so the check only remembers
//! one position in the index. To check the links between entries, it also remembers the newest
//! entry of each hash slot.

use super::log_check::LogCheck;
use crate::disk::Disk;
use crate::inspect::finding::{Finding, Findings, Severity};
use crate::inspect::index_entries::{IndexEntries, Numbered};
use crate::layout::{self, Kind};
use crate::log::scan::ScannedRecord;
use crate::queues::deleted_topics::DeletedTopics;
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

const REBUILD: &str = "`rmq store rebuild` makes the index anew from the commit log";

/// Check of the whole index.
pub struct IndexCheck<'a> {
    entries: IndexEntries,
    deleted: &'a DeletedTopics,
    /// Consecutive records whose keys are missing in the index.
    missing: Option<Missing>,
    /// Offset and store time of the last record with entries.
    last_stored: Option<(PhysicalOffset, TimestampMs)>,
}

struct Missing {
    first: PhysicalOffset,
    last: PhysicalOffset,
    count: u64,
}

impl<'a> IndexCheck<'a> {
    /// Creates the check of `entries`.
    pub fn new(entries: IndexEntries, deleted: &'a DeletedTopics) -> Self {
        Self { entries, deleted, missing: None, last_stored: None }
    }

    /// Numbers of files and entries that were checked.
    pub fn counts(&self) -> (u64, u64) {
        self.entries.counts()
    }

    /// Compares the next record of the log with the index.
    pub fn record(
        &mut self,
        disk: &dyn Disk,
        log: &LogCheck,
        scanned: &ScannedRecord<'_>,
        findings: &mut Findings,
    ) {
        let record = &scanned.record;
        if record.is_lost() {
            // The entries of a lost message stay, and queries skip them.
            let is_of_record = |entry: Numbered| entry.entry.physical_offset == scanned.offset;
            while self.entries.peek(disk, findings).is_some_and(is_of_record) {
                self.entries.advance(disk, findings);
            }
        }

        if !self.entries.has_files() || !Kind::of_sys_flag(record.sys_flag).is_indexed() {
            return;
        }
        let hashes = layout::key_hashes(record.topic, record.properties);
        let mut allowed = hashes.as_slice().to_vec();
        // Only Apache 5 indexes the tag, so such an entry is allowed but not required.
        allowed.extend(layout::tag_key_hash(record.topic, record.properties));
        if allowed.is_empty() {
            return;
        }

        // Consume the entries up to this record. An entry for a later record ends the loop, unless it
        // is out of order.
        let mut found = Vec::new();
        while let Some(entry) = self.entries.peek(disk, findings) {
            let place = entry.entry.physical_offset;
            let is_out_of_order = place > scanned.offset
                && self.entries.peek_second(disk, findings).is_some_and(|next| next < place);
            if place > scanned.offset && !is_out_of_order {
                break;
            }
            if place == scanned.offset {
                self.compare(&entry, &allowed, record.store_timestamp, findings);
                found.push(entry.entry.key_hash);
                self.last_stored = Some((place, record.store_timestamp));
            } else {
                self.unclaimed(&entry, log, findings);
            }
            self.entries.advance(disk, findings);
        }

        if hashes.as_slice().is_empty() {
            return;
        }
        let is_whole = hashes.as_slice().iter().all(|hash| found.contains(hash));
        if is_whole {
            self.report_missing(findings);
        } else if !self.deleted.is_removed(record.topic, scanned.offset) {
            self.missed(scanned.offset);
        }
    }

    /// Checks the rest of the index after the end of the log.
    pub fn finish(&mut self, disk: &dyn Disk, log: &LogCheck, findings: &mut Findings) {
        self.report_missing(findings);
        while let Some(entry) = self.entries.peek(disk, findings) {
            self.unclaimed(&entry, log, findings);
            self.entries.advance(disk, findings);
        }
        self.entries.finish(disk, findings);
    }

    fn compare(
        &self,
        entry: &Numbered,
        hashes: &[i32],
        stored: TimestampMs,
        findings: &mut Findings,
    ) {
        let wrong = |expected: String, found: String, problem| {
            let finding = Finding::new(Severity::Error, &entry.path, problem).at(entry.position);
            finding.expected(expected, found).help(REBUILD)
        };
        if !hashes.contains(&entry.entry.key_hash) {
            let found = format!("hash {}", entry.entry.key_hash);
            let problem = format!("entry {} has no key of its message", entry.number);
            findings.add(wrong(format!("one of the hashes {hashes:?}"), found, problem));
        }
        let seconds = (stored.since(entry.begin) / 1000).clamp(0, i64::from(i32::MAX));
        if i64::from(entry.entry.seconds) != seconds {
            let found = format!("{} s", entry.entry.seconds);
            let problem = format!("entry {} has a wrong time", entry.number);
            findings.add(wrong(format!("{seconds} s"), found, problem));
        }
    }

    /// Checks an entry that belongs to no record of the log.
    fn unclaimed(&self, entry: &Numbered, log: &LogCheck, findings: &mut Findings) {
        let place = entry.entry.physical_offset;
        if place < log.min || log.is_damaged(place) {
            // The record was deleted with its file, or its damage is reported already.
            return;
        }
        let problem = format!("entry {} leads to no message with keys", entry.number);
        let finding = Finding::new(Severity::Error, &entry.path, problem).at(entry.position);
        let expected = "the place of a message with keys";
        findings.add(finding.expected(expected, format!("offset {place}")).help(REBUILD));
    }

    fn missed(&mut self, at: PhysicalOffset) {
        match &mut self.missing {
            Some(missing) => {
                missing.last = at;
                missing.count += 1;
            }
            None => self.missing = Some(Missing { first: at, last: at, count: 1 }),
        }
    }

    fn report_missing(&mut self, findings: &mut Findings) {
        let Some(Missing { first, last, count }) = self.missing.take() else { return };
        let problem = format!(
            "keys of {count} messages are missing, from commit log offset {first} to {last}"
        );
        let finding = Finding::new(Severity::Warning, self.entries.dir(), problem);
        findings.add(finding.help(REBUILD));
    }
}
