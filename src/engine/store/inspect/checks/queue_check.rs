//! Checks the consume queues for `verify` while the commit log is read.
//!
//! The units of a queue are in the same order as the records in the log, so the check only
//! remembers one position in each queue. The next record of a queue must match the unit at this
//! position. The memory needed depends on the number of queues, not on the number of messages.

use std::collections::{BTreeMap, HashMap};

use super::log_check::LogCheck;
use crate::config::StoreConfig;
use crate::disk::Disk;
use crate::dispatch::dispatcher::{tags_code_of, unit_tag};
use crate::error::StoreError;
use crate::inspect::finding::{Finding, Findings, MessagePlace, Severity};
use crate::inspect::folder::QueueFolder;
use crate::inspect::queue_units::QueueUnits;
use crate::layout::timer_code;
use crate::layout::{Unit, UnitTag, ext_offset, tags_hash};
use crate::log::scan::ScannedRecord;
use crate::queues::deleted_topics::DeletedTopics;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::name_rules::TIMER_TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

const REBUILD: &str = "`rmq store rebuild` makes all queues anew from the commit log";

/// Check of all queues of a store.
pub struct QueueCheck<'a> {
    config: &'a StoreConfig,
    deleted: &'a DeletedTopics,
    was_clean: bool,
    has_ext: bool,
    queues: HashMap<TopicName, BTreeMap<QueueId, Cursor>>,
    /// Number of records, by topic, whose queue has no files.
    without_queue: BTreeMap<TopicName, u64>,
    /// Number of units that were checked.
    pub units: u64,
}

/// A queue and the position up to which it was compared.
struct Cursor {
    units: QueueUnits,
    next: i64,
    /// Consecutive records that have no unit.
    missing: Option<Missing>,
}

struct Missing {
    first: MessagePlace,
    last: i64,
    count: u64,
}

impl<'a> QueueCheck<'a> {
    /// Creates the check of the queues in `folders`.
    pub fn new(
        config: &'a StoreConfig,
        deleted: &'a DeletedTopics,
        folders: Vec<QueueFolder>,
        was_clean: bool,
        has_ext: bool,
    ) -> Self {
        let mut queues: HashMap<TopicName, BTreeMap<QueueId, Cursor>> = HashMap::new();
        for folder in folders.into_iter().filter(|folder| !folder.files.is_empty()) {
            let topic = folder.topic.clone();
            let id = folder.id;
            let units = QueueUnits::new(folder, config.consume_queue_file_size);
            let next = units.first();
            let cursor = Cursor { units, next, missing: None };
            queues.entry(topic).or_default().insert(id, cursor);
        }
        let without_queue = BTreeMap::new();
        Self { config, deleted, was_clean, has_ext, queues, without_queue, units: 0 }
    }

    /// Number of queues that have files.
    pub fn count(&self) -> u64 {
        self.queues.values().map(|ids| ids.len() as u64).sum()
    }

    /// Compares the next record of the log with its unit.
    pub fn record(
        &mut self,
        disk: &dyn Disk,
        log: &LogCheck,
        scanned: &ScannedRecord<'_>,
        findings: &mut Findings,
    ) -> Result<(), StoreError> {
        let record = &scanned.record;
        // A record needs no unit if it belongs to no queue, or if its topic was deleted later.
        if record.place().is_none() || self.deleted.is_removed(record.topic, scanned.offset) {
            return Ok(());
        }
        let queue = self.queues.get_mut(record.topic).and_then(|ids| ids.get_mut(&record.queue_id));
        let Some(cursor) = queue else {
            *self.without_queue.entry(TopicName::from(record.topic)).or_default() += 1;
            return Ok(());
        };

        let at = record.queue_offset.0;
        if at < cursor.next {
            // The unit was removed by cleaning, or the topic was deleted and created again.
            return Ok(());
        }
        let Some(unit) = cursor.units.at(disk, at, findings).filter(Unit::is_written) else {
            cursor.missed(MessagePlace::of(record, scanned.offset), at);
            return Ok(());
        };
        if unit.physical_offset > scanned.offset {
            // The topic was deleted and created again: the unit belongs to a later record.
            return Ok(());
        }

        cursor.report_hole(at, findings);
        while cursor.next < at.min(cursor.units.end()) {
            let next = cursor.next;
            self.units += 1;
            cursor.unclaimed(disk, log, next, self.was_clean, findings);
            cursor.next += 1;
        }
        cursor.next = at + 1;
        self.units += 1;

        let size = scanned.len as i32;
        let place = scanned.offset;
        let tag = unit_tag(self.config, record.topic, record.properties);
        let tags_code = tags_code_of(self.config, record);
        let expected = Unit { physical_offset: place, size, tags_code };
        // The delay levels may have been different when the unit was written.
        let is_due_time =
            matches!(tag, UnitTag::DueAfterMs(_)) && unit.tags_code >= record.store_timestamp.0;
        // A unit with an extension has the address of the extension in place of the tags code.
        let is_ext = self.has_ext && ext_offset(unit.tags_code).is_some();
        // In the timer topic, Apache writes the hash of the tag, and rmq the due time.
        let is_timer = record.topic == TIMER_TOPIC
            && (unit.tags_code == tags_hash(property_value(record.properties, property::TAGS))
                || Some(unit.tags_code) == timer_code(record.properties));
        let may_differ = is_due_time || is_ext || is_timer || record.is_lost();
        let found = if may_differ { Unit { tags_code, ..unit } } else { unit };

        if found != expected {
            let message = MessagePlace::of(record, scanned.offset);
            let finding = cursor.finding(Severity::Error, "a wrong unit", at);
            let finding = finding.expected(shown(&expected), shown(&unit));
            findings.add(finding.message(Some(message)).help(REBUILD));
        }
        Ok(())
    }

    /// Checks the rest of the queues after the end of the log.
    pub fn finish(&mut self, disk: &dyn Disk, log: &LogCheck, findings: &mut Findings) {
        let mut topics: Vec<_> = self.queues.iter_mut().collect();
        topics.sort_by(|a, b| a.0.cmp(b.0));
        for cursor in topics.into_iter().flat_map(|(_, ids)| ids.values_mut()) {
            cursor.report_missing(self.was_clean, findings);
            while let Some(unit) = cursor.units.at(disk, cursor.next, findings) {
                if !unit.is_written() {
                    break;
                }
                self.units += 1;
                cursor.unclaimed(disk, log, cursor.next, self.was_clean, findings);
                cursor.next += 1;
            }
            cursor.units.check_rest(disk, cursor.next, findings);
        }

        let root = self.config.root_dir.join(crate::layout::CONSUME_QUEUE_DIR);
        for (topic, records) in &self.without_queue {
            let problem =
                format!("{records} messages of {topic} are in the log, but not its queue");
            let finding = Finding::new(Severity::Info, &root.join(topic.as_str()), problem);
            findings.add(finding.help(
                "as it is with a topic that was deleted; if it was not, `rmq store rebuild`",
            ));
        }
    }
}

impl Cursor {
    fn finding(&self, severity: Severity, problem: impl Into<String>, at: i64) -> Finding {
        let (path, position) = self.units.place(at);
        Finding::new(severity, &path, problem).at(position)
    }

    fn missed(&mut self, place: MessagePlace, at: i64) {
        match &mut self.missing {
            Some(missing) if missing.last < at => {
                missing.last = at;
                missing.count += 1;
            }
            _ => self.missing = Some(Missing { first: place, last: at, count: 1 }),
        }
    }

    /// Handles missing units before `at`, which is the unit of a later record. If `at` is the next
    /// number, the missing units should exist and are reported. Otherwise, their records belong to
    /// a topic that was deleted and created again.
    fn report_hole(&mut self, at: i64, findings: &mut Findings) {
        if let Some(missing) = self.missing.take().filter(|missing| missing.last + 1 == at) {
            self.report(missing, Severity::Error, findings);
        }
    }

    fn report_missing(&mut self, was_clean: bool, findings: &mut Findings) {
        if let Some(missing) = self.missing.take() {
            let severity = if was_clean { Severity::Error } else { Severity::Warning };
            self.report(missing, severity, findings);
        }
    }

    fn report(&self, missing: Missing, severity: Severity, findings: &mut Findings) {
        let at = missing.first.queue_offset.0;
        let problem = format!("{} messages have no unit, from this one on", missing.count);
        let finding = self.finding(severity, problem, at);
        let help = "a broker that starts completes the queue; so does `rmq store rebuild`";
        findings.add(finding.message(Some(missing.first)).help(help));
    }

    /// Checks a unit that belongs to no record of the log.
    fn unclaimed(
        &mut self,
        disk: &dyn Disk,
        log: &LogCheck,
        at: i64,
        was_clean: bool,
        findings: &mut Findings,
    ) {
        let Some(unit) = self.units.at(disk, at, findings) else { return };
        let place = unit.physical_offset;
        // A blank unit is a placeholder, and records before `log.min` were deleted by cleaning.
        if unit.is_blank() || !unit.is_written() || place < log.min {
            return;
        }
        let message = self.message(at, place);
        let (severity, problem) = if log.is_damaged(place) {
            (Severity::Error, "the message of this unit is damaged")
        } else if log.is_read && place >= log.end {
            // After a crash, a queue can be ahead of the log. The next start truncates the queue.
            let severity = if was_clean { Severity::Error } else { Severity::Warning };
            (severity, "a unit that leads behind the end of the log")
        } else {
            (Severity::Error, "a unit that leads to no message of this queue")
        };
        let finding = self.finding(severity, problem, at).message(Some(message));
        let finding = finding.expected("the place of a message of this queue", shown(&unit));
        findings.add(finding.help(REBUILD));
    }

    fn message(&self, at: i64, place: PhysicalOffset) -> MessagePlace {
        let (topic, queue_id) = self.units.queue();
        MessagePlace {
            topic,
            queue_id,
            queue_offset: QueueOffset(at),
            physical_offset: place,
            message_id: None,
        }
    }
}

fn shown(unit: &Unit) -> String {
    format!("offset {}, {} bytes, tags {}", unit.physical_offset, unit.size, unit.tags_code)
}
