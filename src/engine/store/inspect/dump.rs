//! The command `dump` lists the contents of a store, including damaged parts. It shows records,
//! queue units, index entries and the checkpoint.

use serde::Serialize;

use super::finding::Findings;
use super::folder;
use super::index_entries::IndexEntries;
use super::log_walk::{files_in_use, walk_file};
use super::queue_units::QueueUnits;
use super::{Inspector, MessagePlace};
use crate::error::{IoContext, StoreError};
use crate::index::file::IndexShape;
use crate::layout::{CHECKPOINT_FILE, CONSUME_QUEUE_DIR, CheckpointTimes, INDEX_DIR};
use crate::log::scan::ScanItem;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Selects the records, units and entries to list.
#[derive(Clone, Debug, Default)]
pub struct DumpFilter {
    /// Only this topic.
    pub topic: Option<TopicName>,
    /// Only queues with this id.
    pub queue: Option<QueueId>,
    /// Only from this offset in the commit log on.
    pub from: Option<PhysicalOffset>,
    /// Only before this offset in the commit log.
    pub to: Option<PhysicalOffset>,
    /// Whether to include the bodies of messages.
    pub with_body: bool,
}

impl DumpFilter {
    fn includes_offset(&self, place: PhysicalOffset) -> bool {
        self.from.is_none_or(|from| place >= from) && self.to.is_none_or(|to| place < to)
    }

    fn includes_queue(&self, topic: &str, queue: QueueId) -> bool {
        self.topic.as_ref().is_none_or(|wanted| wanted.as_str() == topic)
            && self.queue.is_none_or(|wanted| wanted == queue)
    }
}

/// A record of the commit log, or a damaged stretch of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DumpedRecord {
    /// Offset in the commit log.
    pub physical_offset: PhysicalOffset,
    /// Size in bytes.
    pub size: u64,
    /// Description of the damage; null if the record is intact.
    pub damage: Option<String>,
    /// The message; null if the record cannot be decoded.
    pub message: Option<DumpedMessage>,
}

/// What a record says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DumpedMessage {
    /// The topic.
    pub topic: TopicName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset in the queue.
    pub queue_offset: QueueOffset,
    /// Message id that the producer assigned, or else the offset id.
    pub message_id: Option<String>,
    /// The tag.
    pub tag: Option<String>,
    /// Message keys, separated by spaces.
    pub keys: Option<String>,
    /// When the broker stored the message.
    pub store_timestamp: TimestampMs,
    /// When the producer created the message.
    pub born_timestamp: TimestampMs,
    /// Address of the producer.
    pub born_host: String,
    /// Bits for compression, transactions and the length of addresses.
    pub sys_flag: i32,
    /// Number of retries so far.
    pub reconsume_times: i32,
    /// Size of the stored body in bytes.
    pub body_size: usize,
    /// The stored body, if requested and UTF-8.
    pub body: Option<String>,
    /// The stored body in hexadecimal digits, if requested and not UTF-8.
    pub body_hex: Option<String>,
}

/// A unit of a consume queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DumpedUnit {
    /// The topic.
    pub topic: TopicName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset in the queue.
    pub queue_offset: QueueOffset,
    /// Offset of the message in the commit log.
    pub physical_offset: PhysicalOffset,
    /// Size of the record in bytes.
    pub size: i32,
    /// Hash of the tag, or the delivery time of a delayed message.
    pub tags_code: i64,
}

/// An entry of the index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DumpedEntry {
    /// Name of the index file.
    pub file: String,
    /// Number of the entry in the file.
    pub number: u32,
    /// Hash of the topic and the message key.
    pub key_hash: i32,
    /// Offset of the message in the commit log.
    pub physical_offset: PhysicalOffset,
    /// Store time of the message, in whole seconds.
    pub store_timestamp: TimestampMs,
    /// Number of the previous entry in the same hash slot; 0 if there is none.
    pub previous: i32,
}

/// One of the three times of the checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct DumpedTime {
    /// Files that the time applies to.
    pub name: &'static str,
    /// Messages up to this store time are flushed to disk.
    pub time: TimestampMs,
}

/// Callback that receives one row after the other. Listing stops when it returns `false`.
pub type Rows<'a, T> = &'a mut dyn FnMut(T) -> bool;

impl Inspector {
    /// Lists the records of the commit log and the damaged parts between them, in order.
    pub fn dump_log(
        &self,
        filter: &DumpFilter,
        rows: Rows<'_, DumpedRecord>,
    ) -> Result<(), StoreError> {
        let files = self.log_files(&mut Findings::default())?;
        for file in &files[..files_in_use(&*self.disk, &files)?] {
            let end = file.log_base().plus(file.len as i64);
            let is_before = filter.from.is_some_and(|from| end <= from);
            if is_before || filter.to.is_some_and(|to| file.log_base() >= to) {
                continue;
            }

            let walked = walk_file(&self.disk, file, file.log_base(), true, &mut |item| {
                let row = row_of(item, filter.with_body);
                if filter.to.is_some_and(|to| row.physical_offset >= to) {
                    return Ok(false);
                }
                let includes_message = match &row.message {
                    Some(message) => filter.includes_queue(&message.topic, message.queue_id),
                    // The topic of damaged bytes is not known.
                    None => true,
                };
                if filter.includes_offset(row.physical_offset) && includes_message {
                    Ok(rows(row))
                } else {
                    Ok(true)
                }
            })?;

            // `None` means that the callback has stopped the walk.
            let Some(walked) = walked else { return Ok(()) };
            // Bytes other than zeros after the last record of the file get a row of their own.
            if let Some(problem) = &walked.problem
                && walked.leftover.is_some()
                && filter.includes_offset(walked.at)
                && !rows(torn_row(walked.at, end, problem))
            {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Lists the units of the consume queues, queue by queue.
    pub fn dump_units(
        &self,
        filter: &DumpFilter,
        rows: Rows<'_, DumpedUnit>,
    ) -> Result<(), StoreError> {
        let mut findings = Findings::default();
        let root = self.root().join(CONSUME_QUEUE_DIR);
        let size = self.config.consume_queue_file_size;
        for folder in folder::queue_folders(&*self.disk, &root, size, &mut findings)? {
            let topic = folder.topic.clone();
            let queue_id = folder.id;
            if folder.files.is_empty() || !filter.includes_queue(&topic, queue_id) {
                continue;
            }

            let mut units = QueueUnits::new(folder, size);
            let mut at = units.first();
            while let Some(unit) = units.at(&*self.disk, at, &mut findings) {
                if !unit.is_written() {
                    break;
                }
                let row = DumpedUnit {
                    topic: topic.clone(),
                    queue_id,
                    queue_offset: QueueOffset(at),
                    physical_offset: unit.physical_offset,
                    size: unit.size,
                    tags_code: unit.tags_code,
                };
                if filter.includes_offset(unit.physical_offset) && !rows(row) {
                    return Ok(());
                }
                at += 1;
            }
        }
        Ok(())
    }

    /// Lists the entries of the index, in the order in which they were created.
    pub fn dump_index(
        &self,
        filter: &DumpFilter,
        rows: Rows<'_, DumpedEntry>,
    ) -> Result<(), StoreError> {
        let mut findings = Findings::default();
        let disk = &*self.disk;
        let dir = self.root().join(INDEX_DIR);
        let shape = IndexShape::of(&self.config);
        let mut entries = IndexEntries::load(disk, dir, shape, &mut findings)?;

        while let Some(entry) = entries.peek(disk, &mut findings) {
            let place = entry.entry.physical_offset;
            let row = DumpedEntry {
                file: entry.path.display().to_string(),
                number: entry.number,
                key_hash: entry.entry.key_hash,
                physical_offset: place,
                store_timestamp: TimestampMs(
                    entry.begin.0.saturating_add(i64::from(entry.entry.seconds) * 1000),
                ),
                previous: entry.entry.previous,
            };
            if filter.includes_offset(place) && !rows(row) {
                return Ok(());
            }
            entries.advance(disk, &mut findings);
        }
        Ok(())
    }

    /// Returns the times in the checkpoint. Returns none if there is no checkpoint.
    pub fn dump_checkpoint(&self) -> Result<Vec<DumpedTime>, StoreError> {
        let path = self.root().join(CHECKPOINT_FILE);
        let Some(bytes) = self.disk.read(&path).or_io("read", &path)? else {
            return Ok(Vec::new());
        };
        let CheckpointTimes { physical, queues, index, .. } = CheckpointTimes::decode(&bytes);
        let rows = [("commit log", physical), ("consume queues", queues), ("index", index)];
        Ok(rows.map(|(name, time)| DumpedTime { name, time }).into())
    }
}

fn row_of(item: ScanItem<'_>, with_body: bool) -> DumpedRecord {
    match item {
        ScanItem::Record(scanned) => DumpedRecord {
            physical_offset: scanned.offset,
            size: u64::from(scanned.len),
            damage: None,
            message: Some(message_of(&scanned.record, scanned.offset, with_body)),
        },
        ScanItem::Damage(damage) => DumpedRecord {
            physical_offset: damage.at,
            size: damage.end.since(damage.at).unsigned_abs(),
            damage: Some(damage.problem.to_owned()),
            message: damage.record.map(|record| message_of(&record, damage.at, with_body)),
        },
    }
}

fn torn_row(at: PhysicalOffset, end: PhysicalOffset, problem: &str) -> DumpedRecord {
    DumpedRecord {
        physical_offset: at,
        size: end.since(at).unsigned_abs(),
        damage: Some(problem.to_owned()),
        message: None,
    }
}

fn message_of(record: &Record<'_>, at: PhysicalOffset, with_body: bool) -> DumpedMessage {
    let MessagePlace { topic, queue_id, queue_offset, message_id, .. } =
        MessagePlace::of(record, at);
    let value = |name| property_value(record.properties, name).map(str::to_owned);
    let mut body = None;
    let mut body_hex = None;
    if with_body {
        match std::str::from_utf8(record.body) {
            Ok(text) => body = Some(text.to_owned()),
            Err(_) => body_hex = Some(hex::encode(record.body)),
        }
    }

    DumpedMessage {
        topic,
        queue_id,
        queue_offset,
        message_id,
        tag: value(property::TAGS),
        keys: value(property::KEYS),
        store_timestamp: record.store_timestamp,
        born_timestamp: record.born_timestamp,
        born_host: record.born_host.to_string(),
        sys_flag: record.sys_flag,
        reconsume_times: record.reconsume_times,
        body_size: record.body.len(),
        body,
        body_hex,
    }
}
