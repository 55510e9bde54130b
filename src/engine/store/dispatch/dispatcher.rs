//! Adds the records of the commit log to the consume queues and the index, in log order.
//!
//! The records come from the append thread or from a scan of the log. In both cases,
//! [`Dispatcher::add`] processes them and writes the same bytes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::append::group::{Appended, Entry};
use crate::cleaning::oldest_file::Spared;
use crate::config::StoreConfig;
use crate::error::StoreError;
use crate::index::Index;
use crate::index::file::IndexedKey;
use crate::layout;
use crate::layout::{ExtUnit, Kind, UNIT_LEN, Unit, UnitTag};
use crate::log::CommitLog;
use crate::log::scan::ScannedRecord;
use crate::queues::Queues;
use crate::queues::consume_queue::queue::Queue;
use rmq_protocol::delay_level::stored_delay_ms;
use rmq_protocol::message::properties;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::record::{MIN_RECORD_LEN, Record};
use rmq_protocol::name_rules::{REVIVE_TOPIC_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{PhysicalOffset, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Messages of one queue that became readable at the same time.
pub struct Arrivals {
    queue: Arc<Queue>,
    first: QueueOffset,
    units: Vec<u8>,
}

/// A message that has become readable.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// The queue offset after the message.
    pub next_offset: QueueOffset,
    /// Hash of the tags; due time of a delayed message.
    pub tags_code: i64,
    /// Start of the record in the commit log.
    pub physical_offset: PhysicalOffset,
    /// Length of the record in bytes.
    pub size: u32,
}

impl Arrivals {
    /// The queue of the messages.
    pub fn queue(&self) -> &Arc<Queue> {
        &self.queue
    }

    /// The messages, ordered by offset.
    pub fn messages(&self) -> impl Iterator<Item = Arrival> {
        self.units.as_chunks().0.iter().zip(1..).filter_map(|(unit, behind)| {
            let unit = Unit::decode(unit);
            // Blank units are placeholders for messages that are missing in the log.
            (unit != Unit::BLANK).then(|| Arrival {
                next_offset: self.first.plus(behind),
                tags_code: unit.tags_code,
                physical_offset: unit.physical_offset,
                size: unit.size.unsigned_abs(),
            })
        })
    }
}

/// Receives notifications about messages that became readable.
pub trait ArrivalListener: Send + Sync {
    /// Called by the thread that dispatches, after messages became readable; must not block.
    /// `records` returns the record of an arrival as long as the log contains it.
    fn arrived(&self, arrivals: &[Arrivals], records: &dyn Fn(&Arrival) -> Option<Bytes>);

    /// Called on the cleaning thread before the log is deleted up to `end`; may append messages again.
    /// Returns whether the log may be deleted.
    fn removing(&self, _end: PhysicalOffset, _spared: Spared) -> bool {
        true
    }

    /// Whether a master must have a slave. The store then waits for the repair of damaged messages, even if
    /// it knows of no copy yet.
    fn expects_slave(&self) -> bool {
        false
    }
}

/// What to do if a queue lacks the units before a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holes {
    /// Report the gap: the log may still contain the missing messages.
    Report,
    /// Accept the gap, since the log does not contain the messages: fill it with blank units, or
    /// start the queue at this record.
    Fill,
}

/// How records found by a scan are dispatched.
#[derive(Clone, Copy, Debug)]
pub struct Replaying {
    /// What to do about gaps.
    pub holes: Holes,
    /// First offset that the log still contains.
    pub log_min: PhysicalOffset,
    /// Units of records from this offset on may be wrong and are rewritten.
    pub rewrite_from: PhysicalOffset,
    /// Whether the listener is notified.
    pub is_announced: bool,
}

impl Replaying {
    /// Settings for records that have no units yet.
    pub fn new_ones(log_min: PhysicalOffset) -> Self {
        let rewrite_from = PhysicalOffset(i64::MAX);
        Self { holes: Holes::Fill, log_min, rewrite_from, is_announced: true }
    }
}

/// Result of adding a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// It becomes readable at the end of the round.
    Yes,
    /// It already has a queue unit, or does not get one.
    Skipped,
    /// Its queue lacks earlier units. Nothing was changed.
    Hole,
}

/// Collects queue units and index keys, and writes them once per round. Used by one thread at a time.
pub struct Dispatcher {
    queues: Arc<Queues>,
    index: Option<Arc<Index>>,
    round: Vec<PendingUnits>,
    spare: Vec<Vec<u8>>,
    keys: Vec<IndexedKey>,
    gathered: usize,
    arrivals: Vec<Arrivals>,
    /// For each queue that starts later than its records in a replay: their first offset, by `Queue::uid`.
    earlier_starts: BTreeMap<u64, QueueOffset>,
}

/// The units of one queue in the current round.
struct PendingUnits {
    queue: Arc<Queue>,
    first: QueueOffset,
    units: Vec<u8>,
    /// Extension units, each with the index of its queue unit. Empty unless extensions are enabled.
    extensions: Vec<(usize, ExtUnit)>,
    physical_end: PhysicalOffset,
    is_announced: bool,
}

/// The fields of a record that dispatch needs.
struct Item<'a> {
    queue: &'a Arc<Queue>,
    queue_offset: QueueOffset,
    physical_offset: PhysicalOffset,
    size: u32,
    tags_code: i64,
    kind: Kind,
    is_lost: bool,
    key_hashes: &'a [i32],
    stored: TimestampMs,
}

impl Dispatcher {
    /// Creates a dispatcher that writes to `queues` and `index`.
    pub fn new(queues: Arc<Queues>, index: Option<Arc<Index>>) -> Self {
        Self {
            queues,
            index,
            round: Vec::new(),
            spare: Vec::new(),
            keys: Vec::new(),
            gathered: 0,
            arrivals: Vec::new(),
            earlier_starts: BTreeMap::new(),
        }
    }

    /// Adds a record that was just appended to `queue`.
    pub fn add_appended(
        &mut self,
        queue: &Arc<Queue>,
        entry: &Entry,
        place: &Appended,
    ) -> Result<Added, StoreError> {
        let item = Item {
            queue,
            queue_offset: place.queue_offset,
            physical_offset: place.physical_offset,
            size: entry.len,
            tags_code: entry.tag.code(place.store_timestamp),
            kind: entry.kind,
            is_lost: false,
            key_hashes: entry.key_hashes.as_slice(),
            stored: place.store_timestamp,
        };
        self.add(&item, &Replaying::new_ones(PhysicalOffset(0)))
    }

    /// Adds a record found by a scan.
    pub fn add_scanned(
        &mut self,
        scanned: &ScannedRecord<'_>,
        config: &StoreConfig,
        replaying: &Replaying,
    ) -> Result<Added, StoreError> {
        let record = &scanned.record;
        // The record was written before its topic was deleted.
        if self.queues.deleted_topics.is_removed(record.topic, scanned.offset) {
            return Ok(Added::Skipped);
        }

        let key_hashes = layout::key_hashes(record.topic, record.properties);
        let queue = match self.queues.find(record.topic, record.queue_id) {
            Some(queue) => queue,
            None => self.queues.get(&TopicName::from(record.topic), record.queue_id),
        };
        let item = Item {
            queue: &queue,
            queue_offset: record.queue_offset,
            physical_offset: scanned.offset,
            size: scanned.len,
            tags_code: tags_code_of(config, record),
            // The record for a lost message is flagged as a rollback, but keeps its queue unit.
            kind: if record.place().is_some() {
                Kind::Plain
            } else {
                Kind::of_sys_flag(record.sys_flag)
            },
            is_lost: record.is_lost(),
            key_hashes: key_hashes.as_slice(),
            stored: record.store_timestamp,
        };
        self.add(&item, replaying)
    }

    fn add(&mut self, item: &Item<'_>, replaying: &Replaying) -> Result<Added, StoreError> {
        let added = if item.kind.is_queued() && !item.queue.is_retired() {
            self.add_unit(item, replaying)?
        } else {
            Added::Skipped
        };
        if added != Added::Hole && item.kind.is_indexed() && self.index.is_some() {
            let offset = item.physical_offset;
            let stored = item.stored;
            let keys = item.key_hashes.iter().map(|&hash| IndexedKey { hash, offset, stored });
            self.keys.extend(keys);
            if self.keys.len() >= MAX_KEYS {
                self.write_keys();
            }
        }
        Ok(added)
    }

    /// Adds the unit of a record to the round, after comparing its queue offset with the end of its queue.
    fn add_unit(&mut self, item: &Item<'_>, replaying: &Replaying) -> Result<Added, StoreError> {
        let unit = Unit {
            physical_offset: item.physical_offset,
            size: i32::try_from(item.size).unwrap_or(i32::MAX),
            tags_code: item.tags_code,
        };
        // `expected` is the next offset of the queue, and `known` the end of its newest record.
        let (mut expected, mut known) = self.end_of(item.queue);

        // The queue already covers this part of the log. The record is skipped, unless its unit must be
        // rewritten.
        if unit.end() <= known {
            // If the record is before the start of its queue, the first queue files may be missing.
            // Recovery restores them from `earlier_starts`.
            let missing = item.queue.min().since(item.queue_offset);
            if item.queue_offset.0 >= 0
                && missing > 0
                && could_be_missing(missing, item.physical_offset, known)
            {
                self.earlier_starts.entry(item.queue.uid()).or_insert(item.queue_offset);
            }
            if item.physical_offset < replaying.rewrite_from
                || item.queue_offset >= expected
                || !self.queues.files.rewind(item.queue, item.queue_offset, item.physical_offset)
            {
                return Ok(Added::Skipped);
            }
            expected = item.queue_offset;
            known = item.physical_offset;
        }

        if item.queue_offset < expected {
            if item.queue_offset.0 != 0 {
                tracing::warn!(
                    topic = %item.queue.topic(), queue = %item.queue.id(),
                    offset = %item.queue_offset, %expected, at = %item.physical_offset,
                    "a record repeats a queue offset; it stays without a queue unit"
                );
                return Ok(Added::Skipped);
            }
            // The topic was deleted and created again, so its queue offsets restart at 0.
            self.restart(item.queue)?;
        } else if item.queue_offset > expected {
            // One record can replace several lost messages, and then names the last.
            let gap_end = if item.is_lost { unit.end() } else { item.physical_offset };
            if !could_be_missing(item.queue_offset.since(expected), known, gap_end) {
                tracing::error!(
                    topic = %item.queue.topic(), queue = %item.queue.id(),
                    offset = %item.queue_offset, %expected, at = %item.physical_offset,
                    "a damaged record: the log has no room for the messages that its queue \
                     offset says are before it; it stays without a queue unit"
                );
                return Ok(Added::Skipped);
            }
            if replaying.holes == Holes::Report {
                return Ok(Added::Hole);
            }
            self.fill_gap(item, expected, known, replaying.log_min)?;
        }

        let is_extended = self.queues.files.ext.is_on();
        let pending = self.pending(item.queue, item.queue_offset);
        pending.is_announced = replaying.is_announced;
        debug_assert_eq!(
            pending.first.plus((pending.units.len() / UNIT_LEN) as i64),
            item.queue_offset,
            "invariant 1: a unit has the place that its record names"
        );
        if is_extended {
            let tags_code = item.tags_code;
            let store_timestamp = item.stored;
            let extension = ExtUnit { tags_code, store_timestamp, bit_map: Vec::new() };
            pending.extensions.push((pending.units.len() / UNIT_LEN, extension));
        }
        pending.units.extend_from_slice(&unit.encode());
        pending.physical_end = unit.end();
        self.gathered += 1;
        Ok(Added::Yes)
    }

    /// The next offset of the queue and the end of its newest record, including the current round.
    fn end_of(&self, queue: &Queue) -> (QueueOffset, PhysicalOffset) {
        let place = queue.round_place().load(Ordering::Relaxed) as usize;
        match self.round.get(place) {
            Some(pending) => {
                let units = (pending.units.len() / UNIT_LEN) as i64;
                (pending.first.plus(units), pending.physical_end)
            }
            None => (queue.max(), queue.physical_end()),
        }
    }

    /// The queue's units in the current round. If there are none yet, they start at `first`.
    fn pending(&mut self, queue: &Arc<Queue>, first: QueueOffset) -> &mut PendingUnits {
        let place = queue.round_place().load(Ordering::Relaxed) as usize;
        let place = if place < self.round.len() { place } else { self.round.len() };
        if place == self.round.len() {
            queue.round_place().store(place as u32, Ordering::Relaxed);
            let units = self.spare.pop().unwrap_or_default();
            let physical_end = queue.physical_end();
            let queue = queue.clone();
            let extensions = Vec::new();
            let is_announced = false;
            let pending =
                PendingUnits { queue, first, units, extensions, physical_end, is_announced };
            self.round.push(pending);
        }
        &mut self.round[place]
    }

    /// Empties a queue whose topic was deleted and created again.
    fn restart(&mut self, queue: &Arc<Queue>) -> Result<(), StoreError> {
        self.finish_round()?;
        queue.has_restarted.store(true, Ordering::Relaxed);
        self.queues.files.clear(queue)
    }

    /// Closes the gap before `item` in a queue that lacks the units from `expected` on.
    fn fill_gap(
        &mut self,
        item: &Item<'_>,
        expected: QueueOffset,
        known: PhysicalOffset,
        log_min: PhysicalOffset,
    ) -> Result<(), StoreError> {
        let missing = item.queue_offset.since(expected);
        if expected.0 == 0 || known <= log_min || missing > MAX_BRIDGED {
            // No readable message precedes the gap, or the gap is too long to be filled with blank
            // units: the queue restarts at this record.
            self.finish_round()?;
            return self.queues.files.clear(item.queue);
        }
        tracing::warn!(
            topic = %item.queue.topic(), queue = %item.queue.id(), from = %expected,
            to = %item.queue_offset, "the commit log lacks messages of a queue"
        );
        let blank = Unit::BLANK.encode();
        let pending = self.pending(item.queue, expected);
        for _ in 0..missing {
            pending.units.extend_from_slice(&blank);
        }
        Ok(())
    }

    /// Call this when the whole log is dispatched. If recovery has left the queues incomplete, new messages
    /// get the offsets after the units that were added since.
    pub fn end_recovery(&self) {
        if self.queues.are_incomplete.swap(false, Ordering::AcqRel) {
            self.queues.resume();
        }
    }

    /// The offset of the first replayed record that is before the start of `queue`.
    pub fn earlier_start(&self, queue: &Queue) -> Option<QueueOffset> {
        self.earlier_starts.get(&queue.uid()).copied()
    }

    /// Number of messages in the current round.
    pub fn gathered(&self) -> usize {
        self.gathered
    }

    /// Writes the units of the round and makes them readable. If some queues cannot be written,
    /// their units are dropped: adding the same records again completes them.
    pub fn finish_round(&mut self) -> Result<(), StoreError> {
        self.write_keys();
        self.gathered = 0;
        let mut result = Ok(());
        for pending in self.round.drain(..) {
            // `u32::MAX` means that the queue is not part of a round.
            pending.queue.round_place().store(u32::MAX, Ordering::Relaxed);
            let queue = &pending.queue;
            let units = &pending.units;
            let written = match pending.extensions.as_slice() {
                [] => self.queues.files.write(queue, pending.first, units),
                extensions => {
                    self.queues.files.write_extended(queue, pending.first, units, extensions)
                }
            };

            if written.is_ok() {
                let units = (pending.units.len() / UNIT_LEN) as i64;
                pending.queue.publish(pending.first.plus(units), pending.physical_end);
                self.queues.mark_unflushed(&pending.queue);
            }

            let PendingUnits { queue, first, units, .. } = pending;
            if written.is_ok() && pending.is_announced {
                self.arrivals.push(Arrivals { queue, first, units })
            } else {
                recycle(&mut self.spare, units)
            }
            result = result.and(written);
        }
        result
    }

    fn write_keys(&mut self) {
        if let Some(index) = &self.index {
            index.add(&self.keys);
        }
        self.keys.clear();
    }

    /// Like [`Dispatcher::finish_round`], and notifies `listener` of the messages.
    pub fn publish_round(
        &mut self,
        listener: &dyn ArrivalListener,
        log: &CommitLog,
    ) -> Result<(), StoreError> {
        self.finish_round()?;
        self.announce(listener, log);
        Ok(())
    }

    /// Notifies `listener` of the messages in `log` that became readable since the last call.
    pub fn announce(&mut self, listener: &dyn ArrivalListener, log: &CommitLog) {
        if !self.arrivals.is_empty() {
            let record =
                |arrival: &Arrival| log.slice(arrival.physical_offset, arrival.size as usize);
            listener.arrived(&self.arrivals, &record);
            for announced in self.arrivals.drain(..) {
                recycle(&mut self.spare, announced.units);
            }
        }
    }
}

/// Keeps a buffer for a later round, unless it is too large or there are enough.
fn recycle(spare: &mut Vec<Vec<u8>>, mut units: Vec<u8>) {
    units.clear();
    if spare.len() < MAX_SPARE && units.capacity() <= MAX_SPARE_LEN {
        spare.push(units);
    }
}

/// Whether `missing` records fit into the log between two offsets. If not, the queue offset is
/// damaged, which no checksum would detect.
fn could_be_missing(missing: i64, from: PhysicalOffset, to: PhysicalOffset) -> bool {
    missing.saturating_mul(MIN_RECORD_LEN as i64) <= to.since(from)
}

/// Longest gap that is filled with blank units.
const MAX_BRIDGED: i64 = 1 << 20;
/// Number of keys after which they are written to the index before the round ends.
const MAX_KEYS: usize = 16_384;
/// Number of buffers kept for later rounds, and the largest capacity of each in bytes.
const MAX_SPARE: usize = 256;
const MAX_SPARE_LEN: usize = 64 << 10;

/// The last field of the queue unit of a stored record.
pub fn tags_code_of(config: &StoreConfig, record: &Record<'_>) -> i64 {
    let tag = match stored_delay_ms(record) {
        Some(delay) => UnitTag::DueAfterMs(delay),
        None => unit_tag(config, record.topic, record.properties),
    };
    tag.code(record.store_timestamp)
}

/// The last field of a message's queue unit (`CommitLog.checkMessageAndReturnSize`).
pub fn unit_tag(config: &StoreConfig, topic: &str, properties: &str) -> UnitTag {
    if topic == SCHEDULE_TOPIC
        && let Some(level) = properties::property_value(properties, property::DELAY)
        && let Some(delay) = level.parse().ok().and_then(|level| config.delay_of_level(level))
    {
        return UnitTag::DueAfterMs(delay);
    }
    // Two kinds of record of Apache 5 get no time, so that the delivery reads them: rolled copies,
    // and state records of POP deliveries.
    if topic == TIMER_TOPIC
        && let [None, real_topic] = properties::property_values(
            properties,
            [property::TIMER_ROLL_TIMES, property::REAL_TOPIC],
        )
        && !real_topic.is_some_and(|topic| topic.starts_with(REVIVE_TOPIC_PREFIX))
        && let Some(code) = layout::timer_code(properties)
    {
        return UnitTag::Code(code);
    }
    UnitTag::Code(layout::tags_hash(properties::property_value(properties, property::TAGS)))
}
