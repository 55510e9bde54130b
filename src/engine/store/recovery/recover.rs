//! Recovers a store at each start: finds the end of the intact log, and makes the consume queues
//! and the index match the log (`store.md` 3.4).

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::set_aside::set_aside;
use crate::config::StoreConfig;
use crate::disk::Disk;
use crate::dispatch::dispatcher::{Added, Dispatcher, Holes, Replaying};
use crate::error::{IoContext, StoreError};
use crate::index::Index;
use crate::layout::CheckpointTimes;
use crate::log::CommitLog;
use crate::log::checksums::Sum;
use crate::log::cut::AtDamage;
use crate::log::read_ahead::reading_ahead;
use crate::log::scan::{EndCause, Scan, ScanItem, ScannedRecord};
use crate::queues::ends::QueueEnds;
use crate::queues::last_units::UnitCheck;
use crate::queues::{LastUnit, Queues};
use crate::repairs::units::Rebuild;
use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

/// Number of messages after which queue units are written. It is large because no consumer waits
/// yet, and with very many queues each write has to open a file.
const ROUND: usize = 1 << 17;

/// The findings and actions of a recovery.
#[derive(Clone, Debug)]
pub struct RecoveryReport {
    /// Whether the store was shut down cleanly before.
    pub clean: bool,
    /// Offset from which the log was read.
    pub scanned_from: PhysicalOffset,
    /// End of the intact log, where new messages are appended.
    pub log_end: PhysicalOffset,
    /// Number of intact records from `scanned_from` on.
    pub records: u64,
    /// Why the intact log ends there.
    pub end_cause: EndCause,
    /// Folder with a copy of the data that was cut off the log, if any.
    pub set_aside: Option<PathBuf>,
    /// Number of queues whose last unit was wrong. They were completed from the log.
    pub queues_rebuilt: usize,
    /// Offset from which records were dispatched again, if any.
    pub replayed_from: Option<PhysicalOffset>,
    /// Store time of the newest record read.
    pub newest: TimestampMs,
    /// Duration of the recovery.
    pub took: Duration,
}

impl RecoveryReport {
    pub(crate) fn log(&self) {
        tracing::info!(
            clean = self.clean, scanned_from = %self.scanned_from, log_end = %self.log_end,
            records = self.records, queues_rebuilt = self.queues_rebuilt,
            replayed_from = self.replayed_from.map(|at| at.0), took = ?self.took, "store opened"
        );
    }
}

/// Input of the recovery.
pub struct Recovery<'a> {
    pub config: &'a StoreConfig,
    pub disk: &'a dyn Disk,
    pub log: &'a CommitLog,
    pub queues: &'a Queues,
    pub index: Option<&'a Index>,
    pub dispatcher: &'a mut Dispatcher,
    pub checkpoint: CheckpointTimes,
    /// Whether the store was shut down cleanly.
    pub clean: bool,
    /// The last units of all queues that have units.
    pub last_units: Vec<LastUnit>,
    /// The saved ends of the queues, if available.
    pub ends: Option<QueueEnds>,
    /// Offset from which index entries may be missing, if any.
    pub index_from: Option<PhysicalOffset>,
    /// Offset from which queue units may be missing.
    pub units_from: PhysicalOffset,
    /// The first damage from there on. Its messages have taken offsets in unknown queues, so dispatch
    /// must not pass it.
    pub waits_at: Option<PhysicalOffset>,
}

/// The part of the log that was read, and why it ended.
struct Tail {
    from: PhysicalOffset,
    end: PhysicalOffset,
    cause: EndCause,
    records: u64,
    newest: TimestampMs,
}

/// Result of the recovery after a clean shutdown or a crash.
struct RecoveryOutcome {
    tail: Tail,
    set_aside: Option<PathBuf>,
    queues_rebuilt: usize,
    replayed_from: Option<PhysicalOffset>,
}

impl Recovery<'_> {
    /// Finds the end of the intact log, removes the data after it, and completes queues and index. In a
    /// failover group, they are completed only up to the last record that had a queue unit, because
    /// only committed records get a unit. Also returns [`Recovery::waits_at`].
    pub fn run(mut self) -> Result<(RecoveryReport, Option<PhysicalOffset>), StoreError> {
        let began = Instant::now();
        let outcome = if self.clean { self.after_clean_stop()? } else { self.after_crash()? };
        // The last unit of a deleted queue may have seemed newer than the deletion, until it was cut off.
        self.queues.clear_deleted()?;
        self.restore_first_files()?;
        // The next message of each queue gets the offset after its last unit.
        self.queues.resume();

        let tail = outcome.tail;
        if self.config.is_in_group {
            self.log.commit(self.log.committed().min(tail.end));
        }
        let report = RecoveryReport {
            clean: self.clean,
            scanned_from: tail.from,
            log_end: tail.end,
            records: tail.records,
            end_cause: tail.cause,
            set_aside: outcome.set_aside,
            queues_rebuilt: outcome.queues_rebuilt,
            replayed_from: outcome.replayed_from,
            newest: tail.newest,
            took: began.elapsed(),
        };

        let waits_at = self.waits_at.filter(|at| *at < tail.end);
        // If the damage has destroyed the last record of a queue, the repair needs the saved ends
        // to find its offset.
        if waits_at.is_some()
            && let Some(ends) = self.ends
        {
            ends.leave_to(self.queues, tail.end);
        }
        Ok((report, waits_at))
    }

    /// Marks the log of a group as committed up to the newest unit. Wrong units must be removed first.
    fn commit_queued(&self) {
        if self.config.is_in_group {
            self.log.commit(self.queues.physical_end().max(self.log.written()));
        }
    }

    /// Finds the queues that begin with a later file than the saved list or the replayed log says, and
    /// restores the units whose records the log still has.
    fn restore_first_files(&self) -> Result<(), StoreError> {
        let Self { config, log, queues, dispatcher, .. } = self;
        let ends = self.ends.as_ref().filter(|ends| ends.is_binding);
        for queue in &queues.all() {
            let listed = || Some(ends?.of(queue)?.min).filter(|min| *min < queue.min());
            if queue.min() == queues.files.first_in_files(queue)
                && let Some(min) = listed().or_else(|| dispatcher.earlier_start(queue))
            {
                queues.files.lower_min(queue, min)?;
                Rebuild { config, log, queues, queue, should_continue: &|_| true }.around(min)?;
            }
        }
        Ok(())
    }

    /// The offset from which the log must be dispatched to complete the queues in the saved list.
    fn restore_listed(
        &self,
        log_end: Option<PhysicalOffset>,
    ) -> Result<Option<PhysicalOffset>, StoreError> {
        let ends =
            self.ends.as_ref().filter(|ends| ends.is_binding || Some(ends.log_end) == log_end);
        ends.map(|ends| ends.restore(self.queues, self.log.min())).transpose()
    }

    /// Recovers after a clean shutdown. Everything should be complete then, but files may have been
    /// changed or deleted since.
    fn after_clean_stop(&mut self) -> Result<RecoveryOutcome, StoreError> {
        let log_min = self.log.min();
        let known = self.queues.physical_end();
        let units = std::mem::take(&mut self.last_units);
        // `wrong` are the queues with a wrong last unit. `complete` is false if a record lacks its
        // unit.
        let (tail, wrong, complete) = match self.check_saved_ends(&units)? {
            Some((tail, wrong)) => (tail, wrong, true),
            None => {
                let wrong = self.unit_check().wrong_ones(units, false)?;
                let mut complete = true;
                // Like Apache, this reads the last three files.
                let from = self.third_from_last();
                let at_damage = AtDamage::SkipFlushed { queued: known };
                let tail = read_tail(self.config, self.log, from, at_damage, &mut |item| {
                    if let ScanItem::Record(scanned) = item {
                        complete &= self.has_unit(scanned, known);
                    }
                    Ok(())
                })?;
                (tail, wrong, complete)
            }
        };

        // A unit that points beyond the log may be damaged, while its record is intact.
        let mut shortened = self.queues.all();
        shortened.retain(|queue| queue.physical_end() > tail.end);
        let set_aside = self.cut_all(&tail)?;

        // `from` becomes the lowest offset from which a queue or the index lacks entries.
        let mut from = shortened
            .iter()
            .fold(known.min(tail.end), |from, queue| from.min(queue.physical_end()));
        if !complete {
            tracing::error!("queues lack units; they are completed from the commit log");
            from = log_min;
        }

        let queues_rebuilt = wrong.len();
        from = from.min(self.cut_back(wrong)?.unwrap_or(from));
        self.commit_queued();
        from = from.min(self.restore_listed(Some(tail.end))?.unwrap_or(from));
        self.units_from = from;
        from = from.min(self.index_from.unwrap_or(from)).max(log_min);

        self.log.start_at(tail.end, tail.end, tail.newest);
        let mut replayed_from = None;
        if from < tail.end {
            replayed_from = Some(from);
            self.replay(from, tail.end, tail.end)?;
        }
        Ok(RecoveryOutcome { tail, set_aside, queues_rebuilt, replayed_from })
    }

    /// Checks the queues against the ends saved at the last clean shutdown. Only has to read the
    /// log from the newest record with a queue unit on. Returns the end of the log, and the queues with
    /// another end. `None` if there are no saved ends for this log.
    fn check_saved_ends(
        &self,
        units: &[LastUnit],
    ) -> Result<Option<(Tail, Vec<LastUnit>)>, StoreError> {
        let Some(ends) = &self.ends else { return Ok(None) };
        let known = units.iter().filter(|last| !last.unit.is_blank());
        let newest = known.map(|last| last.unit.physical_offset).max();
        let Some(from) = newest.filter(|newest| (self.log.min()..ends.log_end).contains(newest))
        else {
            return Ok(None);
        };
        let at_damage = AtDamage::SkipFlushed { queued: ends.log_end };
        let tail = read_tail(self.config, self.log, from, at_damage, &mut |_| Ok(()))?;
        if tail.end != ends.log_end {
            return Ok(None);
        }
        Ok(Some((tail, ends.changed(units))))
    }

    /// Recovers after a crash: reads the log from the last safe file on, and dispatches its records
    /// in the same pass. Queue units of these records are written again, since a power cut may have
    /// destroyed any of them. Each queue continues after a last unit that matches its record.
    fn after_crash(&mut self) -> Result<RecoveryOutcome, StoreError> {
        let log_min = self.log.min();
        let units = std::mem::take(&mut self.last_units);
        let ends: Vec<_> =
            units.iter().map(|last| (last.queue.clone(), last.queue.max())).collect();
        let wrong = self.unit_check().wrong_ones(units, true)?;
        let queues_rebuilt = wrong.len();

        // `from` becomes the lowest offset from which a queue or the index lacks entries.
        let safe = self.safe_start()?;
        let mut from = self.cut_back(wrong)?.unwrap_or(safe);
        self.commit_queued();
        from = from.min(self.restore_listed(None)?.unwrap_or(from)).min(safe);
        self.units_from = from;
        from = from.min(self.index_from.unwrap_or(from)).max(log_min);

        // Replay the log up to `safe`. Then find its end, and dispatch the rest in the same pass.
        let mut complete = from == safe || self.replay_once(from, safe, safe, Holes::Report)?;
        let replaying = self.replaying(from, safe, Holes::Report);
        let mut tail = read_tail(self.config, self.log, safe, AtDamage::SkipRecord, &mut |item| {
            self.add_checksum(item);
            if complete {
                complete = self.dispatch(item, &replaying)?;
            }
            Ok(())
        })?;
        if tail.records == 0 {
            tail.newest = self.checkpoint.physical;
        }
        self.dispatcher.finish_round()?;

        let index_from = self.index_from;
        let set_aside = self.cut_all(&tail)?;
        self.log.start_at(tail.end, safe, tail.newest);

        // A killed process may have created the newest file without flushing its name.
        if let Some(newest) = self.log.segments.last() {
            self.disk.sync_dir(newest.dir()).or_io("flush", newest.dir())?;
        }

        // A power cut may have left a hole in a queue just before the units that were cut off.
        let mut last_units = Vec::new();
        for (queue, _) in ends.iter().filter(|(queue, end)| queue.max() < *end) {
            let unit = self.queues.files.unit_at(queue, queue.max().plus(-1))?;
            last_units.extend(unit.map(|unit| LastUnit { queue: queue.clone(), unit }));
        }
        let wrong = self.unit_check().wrong_ones(last_units, true)?;
        let cut_to = self.cut_back(wrong)?;

        if !complete {
            from = log_min;
            self.fill_holes(tail.end, safe)?;
        } else if self.index_from != index_from || cut_to.is_some() {
            self.units_from = self.units_from.min(cut_to.unwrap_or(safe));
            from = from.min(self.units_from).min(self.index_from.unwrap_or(from)).max(log_min);
            self.replay(from, tail.end, tail.end)?;
        }

        // The files of a queue that became shorter still contain old units after its end.
        for (queue, end) in ends.iter().filter(|(queue, end)| queue.max() < *end) {
            tracing::info!(topic = %queue.topic(), queue = %queue.id(), %end, now = %queue.max(),
                "the queue is shorter than it was");
            self.queues.files.cut_at(queue, queue.max())?;
        }
        let replayed_from = (from < tail.end).then_some(from);
        Ok(RecoveryOutcome { tail, set_aside, queues_rebuilt, replayed_from })
    }

    /// Computes the checksum of a record that was appended after the last saved one.
    fn add_checksum(&self, item: &ScanItem<'_>) {
        if let ScanItem::Record(scanned) = item
            && self.config.check_crc_on_recover
            && !scanned.record.is_lost()
            && let Some(file) = self.log.segments.find(scanned.offset)
        {
            let start = file.position(scanned.offset) as u32;
            let mut sums = file.sums.write();
            if start >= sums.end() {
                sums.unsaved.push(Sum::of(scanned.bytes).encode(start));
            }
        }
    }

    /// Whether a record has its queue unit, or does not need one. Always true for records at or
    /// after `known`.
    fn has_unit(&self, scanned: &ScannedRecord<'_>, known: PhysicalOffset) -> bool {
        let record = &scanned.record;
        scanned.offset >= known
            || record.place().is_none()
            || self.queues.deleted_topics.is_removed(record.topic, scanned.offset)
            || self
                .queues
                .find(record.topic, record.queue_id)
                .is_some_and(|queue| queue.max() > record.queue_offset)
    }

    fn unit_check(&self) -> UnitCheck<'_> {
        UnitCheck::new(self.log, self.queues)
    }

    /// Cuts queues with a wrong last unit back to a right one. Returns the offset from which the
    /// log must be dispatched again to complete them.
    fn cut_back(&self, wrong: Vec<LastUnit>) -> Result<Option<PhysicalOffset>, StoreError> {
        let mut from = None;
        for LastUnit { queue, unit } in wrong {
            tracing::error!(
                topic = %queue.topic(), queue = %queue.id(), max = %queue.max(),
                record = %unit.physical_offset, size = unit.size,
                "the queue does not end as it should; it is made again from the commit log"
            );
            let queue_from = self.unit_check().cut_back(&queue)?;
            from = Some(from.map_or(queue_from, |from: PhysicalOffset| from.min(queue_from)));
        }
        Ok(from)
    }

    fn third_from_last(&self) -> PhysicalOffset {
        let files = self.log.segments.all();
        files.iter().nth_back(2).or(files.first()).map_or(PhysicalOffset(0), |file| file.base)
    }

    /// Where to begin after a crash: everything before is flushed and dispatched. This is the offset
    /// in the checkpoint, if the log continues there.
    fn safe_start(&self) -> Result<PhysicalOffset, StoreError> {
        if let Some(complete_to) = self.checkpoint.complete_to()
            && let Some(end) = self.log.segments.last().map(|last| last.end())
            && (self.log.min()..=end).contains(&complete_to)
        {
            let start = Scan::new(self.log, end, false).run(complete_to, &mut |_| Ok(false))?;
            if self.checkpoint.seal.is_some() || !matches!(start.cause, EndCause::Damaged { .. }) {
                return Ok(complete_to);
            }
        }
        self.last_safe_file()
    }

    /// Start of the newest file whose first record was stored before the checkpoint's safe time:
    /// everything before that file is flushed and dispatched. The start of the log if there is no
    /// such file.
    fn last_safe_file(&self) -> Result<PhysicalOffset, StoreError> {
        let safe = self.checkpoint.safe();
        for file in self.log.segments.all().iter().rev() {
            let mut first = None;
            Scan::new(self.log, file.end(), false).run(file.base, &mut |scanned| {
                first = Some((scanned.offset, scanned.record.store_timestamp));
                Ok(false)
            })?;
            if let Some((offset, stored)) = first
                && offset == file.base
                && stored.0 != 0
                && stored <= safe
            {
                return Ok(file.base);
            }
        }
        Ok(self.log.min())
    }

    /// Makes log, queues and index end at the end of the intact log. Returns the folder with a copy
    /// of the removed data, if any.
    fn cut_all(&mut self, tail: &Tail) -> Result<Option<PathBuf>, StoreError> {
        let set_aside = self.cut_log(tail)?;
        self.queues.deleted_topics.cut(tail.end)?;
        self.queues.cut(tail.end)?;
        if let Some(index) = self.index
            && let Some(lacks) = index.cut(tail.end)?
        {
            self.index_from = Some(self.index_from.map_or(lacks, |from| from.min(lacks)));
        }
        Ok(set_aside)
    }

    /// Removes everything after the intact log, so that old records cannot reappear.
    fn cut_log(&self, tail: &Tail) -> Result<Option<PathBuf>, StoreError> {
        assert!(
            tail.end >= self.log.written(),
            "recovery must not cut the log before {}",
            self.log.written()
        );
        self.log.damaged.remove(tail.end..PhysicalOffset(i64::MAX));

        let is_clean_end = self.clean && tail.cause == EndCause::Unwritten;
        if is_clean_end {
            self.log.segments.remove_behind(tail.end)?;
            return Ok(None);
        }

        let aside = set_aside(self.disk, self.log, tail.end)?;
        if aside.is_some() || matches!(tail.cause, EndCause::Damaged { .. }) {
            let damage = match &tail.cause {
                EndCause::Damaged { file, problem } => Some(format!("{file}: {problem}")),
                _ => None,
            };
            tracing::error!(
                damage, end = %tail.end, copy = aside.as_ref().map(|path| path.display().to_string()),
                "the commit log is cut off where good records end"
            );
        }

        self.log.segments.remove_behind(tail.end)?;
        if let Some(file) = self.log.segments.find(tail.end) {
            let at = file.position(tail.end);
            file.file.zero(at, file.len - at).or_io("zero the end of", &file.path)?;
            // Flushed before anything is appended: otherwise a power cut could restore old records
            // after new ones.
            file.file.sync_data().or_io("flush", &file.path)?;
        }
        Ok(aside)
    }

    /// Dispatches the records from `from` to `end`. Existing queue units and index entries are
    /// skipped, but units of records from `rewrite_from` on are written again.
    fn replay(
        &mut self,
        from: PhysicalOffset,
        end: PhysicalOffset,
        rewrite_from: PhysicalOffset,
    ) -> Result<(), StoreError> {
        if self.replay_once(from, end, rewrite_from, Holes::Report)? {
            return Ok(());
        }
        self.fill_holes(end, rewrite_from)
    }

    fn fill_holes(
        &mut self,
        end: PhysicalOffset,
        rewrite_from: PhysicalOffset,
    ) -> Result<(), StoreError> {
        tracing::info!("a queue lacks units; all queues are completed from the commit log");
        self.units_from = self.log.min();
        self.replay_once(self.log.min(), end, rewrite_from, Holes::Fill).map(|_| ())
    }

    /// Settings for a replay from `from` on. If it covers the whole log, gaps in queues are
    /// accepted, since no earlier record can fill them.
    fn replaying(
        &self,
        from: PhysicalOffset,
        rewrite_from: PhysicalOffset,
        holes: Holes,
    ) -> Replaying {
        let log_min = self.log.min();
        let holes = if from <= log_min { Holes::Fill } else { holes };
        Replaying { holes, log_min, rewrite_from, is_announced: false }
    }

    /// Returns `false` if it stopped at a gap in a queue, which [`Holes::Report`] requests.
    fn replay_once(
        &mut self,
        from: PhysicalOffset,
        end: PhysicalOffset,
        rewrite_from: PhysicalOffset,
        holes: Holes,
    ) -> Result<bool, StoreError> {
        let replaying = self.replaying(from, rewrite_from, holes);
        let mut is_complete = true;
        let scan = Scan::new(self.log, end, false).at_damage(AtDamage::Search);
        let result = reading_ahead(self.log, from, end, |ahead| {
            scan.with_read_ahead(ahead).run_listing_damage(from, &mut |item| {
                is_complete = self.dispatch(&item, &replaying)?;
                Ok(is_complete)
            })
        })?;
        self.dispatcher.finish_round()?;
        if let EndCause::Damaged { file, problem } = &result.cause {
            tracing::error!(file, problem, "messages behind this stay without queue units");
        }
        Ok(is_complete)
    }

    /// Adds one record to queues and index. Returns `false` if its queue lacks earlier units.
    fn dispatch(&mut self, item: &ScanItem<'_>, replaying: &Replaying) -> Result<bool, StoreError> {
        let limit = self.waits_at.unwrap_or(self.log.committed());
        let scanned = match item {
            ScanItem::Record(scanned) if scanned.offset < limit => scanned,
            ScanItem::Damage(damage) if damage.at < limit && damage.end > self.units_from => {
                self.waits_at = Some(damage.at);
                return Ok(true);
            }
            _ => return Ok(true),
        };
        let added = self.dispatcher.add_scanned(scanned, self.config, replaying)?;
        if self.dispatcher.gathered() >= ROUND {
            self.dispatcher.finish_round()?;
        }
        Ok(added != Added::Hole)
    }
}

/// Reads the log from `from` to the end of its intact part.
fn read_tail(
    config: &StoreConfig,
    log: &CommitLog,
    from: PhysicalOffset,
    at_damage: AtDamage,
    visit: &mut dyn FnMut(&ScanItem<'_>) -> Result<(), StoreError>,
) -> Result<Tail, StoreError> {
    let limit = log.segments.last().map_or(from, |last| last.end());
    let mut records = 0;
    let mut newest = TimestampMs(0);
    let scan = Scan::new(log, limit, config.check_crc_on_recover).at_damage(at_damage);
    let end = reading_ahead(log, from, limit, |ahead| {
        scan.with_read_ahead(ahead).run_listing_damage(from, &mut |item| {
            if let ScanItem::Record(scanned) = &item {
                records += 1;
                newest = scanned.record.store_timestamp;
            }
            visit(&item)?;
            Ok(true)
        })
    })?;
    Ok(Tail { from, end: end.at, cause: end.cause, records, newest })
}
