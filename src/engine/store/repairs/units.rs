//! Rebuilds damaged units of a consume queue from the commit log, while the queue is in use.
//!
//! The nearest fitting units on both sides delimit the part of the log that has the records.

use std::ops::Range;
use std::sync::Arc;

use crate::config::StoreConfig;
use crate::dispatch::dispatcher::tags_code_of;
use crate::error::{StoreError, Unavailable};
use crate::layout::Unit;
use crate::log::CommitLog;
use crate::log::cut::AtDamage;
use crate::log::scan::{Scan, ScanItem, ScannedRecord};
use crate::queues::Queues;
use crate::queues::consume_queue::queue::Queue;
use crate::queues::fit::{Target, UnitReader, is_wrong};
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

/// Maximum number of units on each side of a damaged one that are rebuilt with it.
const REACH: i64 = 300_000;

/// The rebuild of some units of one queue.
pub struct Rebuild<'a> {
    pub config: &'a StoreConfig,
    pub log: &'a CommitLog,
    pub queues: &'a Queues,
    pub queue: &'a Arc<Queue>,
    /// Gets the number of scanned bytes, and returns whether to continue.
    pub should_continue: &'a dyn Fn(i64) -> bool,
}

/// The result of a search in the log for some offsets of a queue.
struct FoundUnits {
    /// For each offset, the unit of its record.
    units: Vec<Option<Unit>>,
    /// The first damage in the log, where the missing records may be.
    damage: Option<PhysicalOffset>,
}

/// The unit that dispatch writes for a record.
pub fn unit_of(config: &StoreConfig, scanned: &ScannedRecord<'_>) -> Unit {
    let ScannedRecord { offset, len, record, .. } = scanned;
    Unit { physical_offset: *offset, size: *len as i32, tags_code: tags_code_of(config, record) }
}

impl Rebuild<'_> {
    /// Rebuilds the unit at `offset` and its damaged neighbours. Returns the offset of damage in the log if
    /// the record of a unit may be there.
    pub fn around(&self, offset: QueueOffset) -> Result<Option<PhysicalOffset>, StoreError> {
        let queue = self.queue;
        let files = &self.queues.files;
        let held = queue.min()..queue.max();
        if !held.contains(&offset) {
            return Ok(None);
        }

        let before = self.fitting(offset, -1, &held)?;
        let after = self.fitting(offset, 1, &held)?;
        let first = before.map_or(held.start, |(at, _)| at.plus(1)).max(offset.plus(-REACH));
        let end = after.map_or(held.end, |(at, _)| at).min(offset.plus(REACH));
        let from = before.map_or(self.log.min(), |(_, unit)| unit.end());
        let limit = after.map_or(self.log.readable_end(), |(_, unit)| unit.physical_offset);
        let old = files.read_damaged(queue, first..end)?;
        let FoundUnits { units: found, damage } =
            self.search(first..end, from..limit, before.is_some())?;

        let choose = |(old, found): (&Unit, &Option<Unit>)| match found {
            Some(found) if is_wrong(&files.ext, queue, old, found) => *found,
            // The log is intact and has no record for this offset, so the unit becomes a
            // placeholder.
            None if damage.is_none() => Unit::BLANK,
            _ => *old,
        };
        let new: Vec<Unit> = old.iter().zip(&found).map(choose).collect();
        let changed = old.iter().zip(&new).filter(|(old, new)| old != new).count();
        let missing = found.iter().filter(|found| found.is_none()).count();

        let position = offset.since(first) as usize;
        if changed == 0 {
            // The reader may have met a page that was unreadable for a while.
            if let Some(file) = self.log.segments.find(old[position].physical_offset) {
                self.log.segments.remap(&file, file.file.clone())?;
            }
        } else if files.rewrite(queue, first, &old, &new)? {
            tracing::error!(topic = %queue.topic(), queue = %queue.id(), from = %first, to = %end, changed, missing, "damaged entries of a consume queue are rebuilt from the commit log");
            self.queues.count_rebuilt(changed as u64);
            self.queues.mark_unflushed(queue);
            if first == held.start {
                files.correct_min(queue, self.log.min())?;
            }
        }
        // Damage matters only if the record of `offset` was not found.
        Ok(if damage.is_some() && found[position].is_none() { damage } else { None })
    }

    /// A fitting unit near `offset` in the given `direction`, searched in growing steps.
    fn fitting(
        &self,
        offset: QueueOffset,
        direction: i64,
        held: &Range<QueueOffset>,
    ) -> Result<Option<(QueueOffset, Unit)>, StoreError> {
        let mut reader = UnitReader::new(self.log, self.queue);
        let candidates = (0..62).map(|power| offset.plus(direction << power));
        for at in candidates.take_while(|at| held.contains(at)) {
            let unit = self.queues.files.read_damaged(self.queue, at..at.plus(1))?[0];
            if matches!(reader.follow(at, &unit), Target::Message(_)) {
                return Ok(Some((at, unit)));
            }
        }
        Ok(None)
    }

    /// Finds the units for `offsets` in `part` of the log, and its first damage. Unless the part `is_current`,
    /// it may begin with records of an earlier topic of this name.
    fn search(
        &self,
        offsets: Range<QueueOffset>,
        part: Range<PhysicalOffset>,
        is_current: bool,
    ) -> Result<FoundUnits, StoreError> {
        let queue = self.queue;
        let mut found = vec![None; offsets.end.since(offsets.start) as usize];
        let mut damage = None;
        let mut is_done = false;
        let newest = queue.physical_end();

        let mut scan = Scan::new(self.log, part.end, true).at_damage(AtDamage::Search);
        let end = scan.run_listing_damage(part.start, &mut |item| {
            let scanned = match item {
                ScanItem::Record(scanned) => scanned,
                ScanItem::Damage(found) => {
                    damage.get_or_insert(found.at);
                    return Ok(true);
                }
            };
            if let Some((topic, id, offset)) = scanned.record.place()
                && topic == queue.topic().as_str()
                && id == queue.id()
                && !self.queues.deleted_topics.is_removed(topic, scanned.offset)
                && offsets.contains(&offset)
            {
                let unit = unit_of(self.config, &scanned);
                found[offset.since(offsets.start) as usize] = Some(unit);
                is_done = offset.plus(1) == offsets.end && (is_current || unit.end() >= newest);
            }
            Ok(!is_done && (self.should_continue)(scanned.offset.since(part.start)))
        })?;

        if !is_done && end.at < part.end {
            return Err(Unavailable::Rebuilding.reading(self.queues.files.root()));
        }
        Ok(FoundUnits { units: found, damage })
    }
}
