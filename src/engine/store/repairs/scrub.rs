//! Checks the whole store in the background.
//!
//! Damage that nobody reads stays hidden until the other copies are damaged or cleaned too. The scrubber
//! therefore reads every record with `pread`, compares it with its checksum, its queue unit and its index
//! entries, and computes the checksums that are missing. Then it checks the hash chains of the index.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::repair::Repair;
use super::units::{Rebuild, unit_of};
use crate::config::StoreConfig;
use crate::dispatch::dispatch_thread::DispatchThread;
use crate::error::{IoContext, StoreError};
use crate::index::Index;
use crate::index::catch_up::keys_of;
use crate::index::file::links::{self, LinkCheck};
use crate::layout::Unit;
use crate::log::checksums::Sum;
use crate::log::cut::AtDamage;
use crate::log::records::Records;
use crate::log::scan::{Scan, ScanItem};
use crate::log::segments::Segment;
use crate::queues::consume_queue::queue::Queue;
use crate::queues::fit::{Target, UnitReader, is_wrong};
use rmq_protocol::message::record::blank_head;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

/// One pass over the log.
#[derive(Clone, Copy)]
pub struct Pass {
    pub at: PhysicalOffset,
    /// Records that are appended during the pass are left to the next one.
    pub end: PhysicalOffset,
    /// Whether the current file has records without a checksum.
    pub lacks_sums: bool,
    /// The number of the next index file to check, and how far it is checked. `None` ends the pass.
    pub links: Option<(i64, LinkCheck)>,
}

/// The inputs of a step of a pass.
pub struct Scrub<'a> {
    pub config: &'a StoreConfig,
    pub repair: &'a Repair,
    pub index: Option<&'a Index>,
    pub dispatch: &'a DispatchThread,
    pub should_continue: &'a dyn Fn(i64) -> bool,
}

/// The units that a queue should have according to the log.
struct ExpectedUnits {
    queue: Arc<Queue>,
    units: Vec<(QueueOffset, Unit)>,
}

impl Scrub<'_> {
    /// Checks about `len` bytes. Returns the rest of the pass, and the number of bytes.
    pub fn step(&self, mut pass: Pass, len: i64) -> Result<(Pass, i64), StoreError> {
        if pass.at < pass.end {
            let rest = self.check_log(pass, len)?;
            return Ok((rest, rest.at.since(pass.at).max(0)));
        }
        let mut done = 0;
        while done < len
            && let Some((number, check)) = pass.links
        {
            pass.links = self.check_links(number, check, pass.end)?;
            done += links::STEP as i64;
        }
        Ok((pass, done))
    }

    /// Continues with the index file `number`, or with the next one that has records before `end`.
    fn check_links(
        &self,
        number: i64,
        check: LinkCheck,
        end: PhysicalOffset,
    ) -> Result<Option<(i64, LinkCheck)>, StoreError> {
        let Some(index) = self.index else { return Ok(None) };
        let file = index.file_from(number).filter(|file| file.header().begin_offset < end);
        let Some(file) = file else { return Ok(None) };
        let mut check = if file.number() == number { check } else { LinkCheck::default() };
        match check.step(&file).or_io("read", file.path()) {
            Ok(None) => Ok(Some((file.number(), check))),
            Ok(Some(true)) => Ok(Some((file.number() + 1, LinkCheck::default()))),
            Err(error) if !error.is_damaged_file() => Err(error),
            _ => self.rebuild_index(index, file.header().end_offset).map(|()| None),
        }
    }

    /// Checks about `len` bytes in one file of the log.
    ///
    /// Lists damaged records for repair, rebuilds wrong units and index entries, and adds missing
    /// checksums at the end of the file. Returns the rest of the pass.
    fn check_log(&self, mut pass: Pass, len: i64) -> Result<Pass, StoreError> {
        let Repair { log, queues, .. } = self.repair;
        pass.at = pass.at.max(log.min());
        pass.end = pass.end.min(self.dispatch.progress.to());
        let Some(file) = log.segments.find(pass.at) else {
            return Ok(Pass { at: pass.end, ..pass });
        };

        let mut sums = Records::new(log);
        // By `Queue::uid`.
        let mut expected = BTreeMap::<u64, ExpectedUnits>::new();
        let mut unindexed = None;
        let limit = pass.at.plus(len).min(pass.end).min(file.end());
        // An index that is behind is known to lack entries, and is being completed.
        let index = self.index.filter(|index| !index.is_behind());
        let mut scan = Scan::new(log, limit, true).at_damage(AtDamage::Search);
        let end = scan.run(pass.at, &mut |scanned| {
            let at = scanned.offset;
            let record = &scanned.record;
            if record.is_lost() {
                self.repair.count_lost(at, record.place());
                return Ok(true);
            }
            pass.lacks_sums |= sums.sum(at).is_none();
            if queues.deleted_topics.is_removed(record.topic, at) {
                return Ok(true);
            }
            if let Some((topic, id, offset)) = record.place()
                && let Some(queue) = queues.find(topic, id)
                && (0..queue.max().0).contains(&offset.0)
            {
                let uid = queue.uid();
                let of_queue =
                    expected.entry(uid).or_insert(ExpectedUnits { queue, units: Vec::new() });
                of_queue.units.push((offset, unit_of(self.config, &scanned)));
            }
            if unindexed.is_none()
                && let Some(index) = index
                && !index.finds(&keys_of(&scanned))?
            {
                unindexed = Some(at);
            }
            Ok(true)
        })?;

        pass.lacks_sums |= scan.last_blank().is_some_and(|at| sums.sum(at).is_none());
        for ExpectedUnits { queue, units } in expected.values() {
            self.check_units(queue, units)?;
        }
        if let Some(index) = index
            && let Some(at) = unindexed
        {
            self.rebuild_index(index, at)?;
        }

        pass.at = end.at.max(limit);
        let is_file_checked = pass.at >= file.end().min(pass.end);
        if is_file_checked && pass.lacks_sums {
            pass.lacks_sums = false;
            if let Err(error) = self.complete_sums(&file, pass.at.min(log.kept_to())) {
                tracing::warn!(%error, "missing checksums are left to the next pass");
            }
        }
        Ok(pass)
    }

    /// Compares the units of `queue` with those that the log implies, and rebuilds the wrong ones.
    /// Restores the start of a queue that begins after an `expected` unit.
    fn check_units(
        &self,
        queue: &Arc<Queue>,
        expected: &[(QueueOffset, Unit)],
    ) -> Result<(), StoreError> {
        let Repair { log, queues, .. } = self.repair;
        let read = |first: QueueOffset, len: usize| {
            queues.files.read_damaged(queue, first..first.plus(len as i64))
        };

        for run in expected.chunk_by(|(earlier, _), (later, _)| earlier.plus(1) == *later) {
            let (first, unit) = run[0];
            // Without a checksum, the offset in the record proves nothing.
            if first < queue.min() && UnitReader::new(log, queue).has_sum_of(first, &unit) {
                queues.files.lower_min(queue, first)?;
            }

            for (found, &(offset, expected)) in read(first, run.len())?.iter().zip(run) {
                if !is_wrong(&queues.files.ext, queue, found, &expected) {
                    continue;
                }
                // The rebuild of a neighbour may have repaired the unit.
                let found = read(offset, 1)?[0];
                // A topic that was created again has two records for this offset.
                let mut reader = UnitReader::new(log, queue);
                let is_other = found.physical_offset != expected.physical_offset
                    && matches!(reader.follow(offset, &found), Target::Message(_));
                if !is_other && is_wrong(&queues.files.ext, queue, &found, &expected) {
                    Rebuild {
                        config: self.config,
                        log,
                        queues,
                        queue,
                        should_continue: self.should_continue,
                    }
                    .around(offset)?;
                }
            }
        }
        Ok(())
    }

    /// Removes the index files from the one with the record at `at` on. The periodic thread fills new ones.
    fn rebuild_index(&self, index: &Index, at: PhysicalOffset) -> Result<(), StoreError> {
        let _dispatcher = self.dispatch.dispatcher.lock();
        if index.is_behind() || at < self.repair.log.min() {
            return Ok(());
        }
        tracing::error!(%at, "the message index is damaged, and is rebuilt from the commit log");
        let from = index.cut(at)?.unwrap_or(at);
        index.fall_behind(from, self.dispatch.progress.to().plus(-1));
        Ok(())
    }

    /// Gives a checksum to each consistent record between the start of a file and `end`.
    fn complete_sums(&self, file: &Segment, end: PhysicalOffset) -> Result<(), StoreError> {
        let base = file.base;
        let log = &self.repair.log;
        tracing::warn!(file = %base, "checksums are missing or damaged, and are computed from the commit log");
        log.segments.checksums.rewrite(base, || {
            let mut known = Records::new(log);
            let mut entries = Vec::new();
            let mut scan = Scan::new(log, end, true).at_damage(AtDamage::Search);
            scan.run_listing_damage(base, &mut |item| {
                let (at, bytes) = match item {
                    // Its checksum would make the message look damaged if the file is restored.
                    ScanItem::Record(lost) if lost.record.is_lost() => (lost.offset, None),
                    ScanItem::Record(record) => (record.offset, Some(record.bytes)),
                    ScanItem::Damage(damage) => (damage.at, None),
                };
                let sum = known.sum(at).or_else(|| bytes.map(Sum::of));
                entries.extend(sum.map(|sum| sum.encode(at.since(base) as u32)));
                Ok((self.should_continue)(at.since(base)))
            })?;

            if end == file.end()
                && let Some(at) = scan.last_blank()
            {
                let head = blank_head(end.since(at) as i32);
                entries.push(Sum::of(&head).encode(at.since(base) as u32));
            }
            Ok(entries)
        })
    }
}
