//! Writes the light queues of the commit log as Apache keeps them: as consume queues, each in a folder.
//!
//! The barrier (`light/apache_folders.rs`) stays until all folders are flushed, so Apache does not open the
//! result of an interrupted run.

use std::collections::HashMap;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;

use super::finding::Findings;
use super::log_walk::{files_in_use, walk_file};
use super::{Inspector, OnProgress};
use crate::config::StoreConfig;
use crate::disk::Disk;
use crate::error::{IoContext, StoreError};
use crate::layout::{
    CONSUME_QUEUE_DIR, UNFINISHED, UNIT_LEN, Unit, is_folder_name, offset_file_name, tags_hash,
};
use crate::light::apache_folders;
use crate::log::scan::{ScanItem, ScannedRecord};
use crate::queues::deleted_topics::DeletedTopics;
use crate::recovery::ownership::Ownership;
use crate::recovery::unsupported::check_supported;
use rmq_protocol::light::{self, Place};
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;

/// Number of units after which all are written.
const ROUND: usize = 1 << 20;
/// After a longer gap in its offsets, a queue begins anew.
const LONGEST_GAP: u64 = 1 << 16;

/// What `hand-over` has written.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HandOverReport {
    /// Number of light queues, with the lite topics.
    pub queues: u64,
    /// Number of their messages. A message in two queues counts twice.
    pub messages: u64,
}

/// The progress in the light queues, which Apache needs together with their folders.
pub trait Readers {
    /// Called for each message of a light queue, in the order of the log.
    fn note(&mut self, record: &Record<'_>, place: &Place<'_>);

    fn save(&mut self) -> Result<(), StoreError>;
}

impl Inspector {
    /// Whether Apache has kept light queues in this store.
    pub fn had_light_folders(&self) -> Result<bool, StoreError> {
        apache_folders::were_used(&*self.disk, self.root())
    }

    /// Writes the folders of all light queues, and saves their `readers`.
    pub fn write_light_folders(
        self,
        readers: &mut dyn Readers,
        progress: OnProgress<'_>,
    ) -> Result<HandOverReport, StoreError> {
        let Self { disk, config, _shared: shared } = self;
        let root = &config.root_dir;
        check_supported(root)?;
        drop(shared);
        let ownership = Ownership::take(disk.clone(), root)?;
        let was_clean = ownership.was_clean();
        let written = write_all(&disk, &config, readers, progress).and_then(|report| {
            readers.save()?;
            let barrier = apache_folders::barrier(root);
            disk.remove_dir(&barrier).or_io("remove", &barrier)?;
            Ok(report)
        });
        ownership.release(was_clean)?;
        written
    }
}

/// Replaces the folders of the light queues by new ones, built from the whole log. Skips damaged
/// records and deleted topics. Leaves the barrier in place, and does not save `readers`.
fn write_all(
    disk: &Arc<dyn Disk>,
    config: &StoreConfig,
    readers: &mut dyn Readers,
    progress: OnProgress<'_>,
) -> Result<HandOverReport, StoreError> {
    let root = &config.root_dir;
    apache_folders::replace_by_barrier(&**disk, root)?;

    let deleted = DeletedTopics::load(disk.clone(), root)?;
    let size = config.commit_log_file_size;
    let files =
        super::folder::log_files(&**disk, &config.log_dirs(), size, &mut Findings::default())?;
    let mut folders = Folders { disk: &**disk, config, queues: HashMap::new(), unwritten: 0 };
    let mut messages = 0;
    let mut done = 0;
    for file in &files[..files_in_use(&**disk, &files)?] {
        walk_file(disk, file, file.log_base(), true, &mut |item| {
            let ScanItem::Record(scanned) = item else { return Ok(true) };
            let is_deleted = |topic| deleted.is_deleted(topic, scanned.offset);
            for place in light::places(&scanned.record) {
                if is_folder_name(place.queue)
                    && !is_deleted(place.queue)
                    && !is_deleted(scanned.record.topic)
                {
                    folders.add(&place, unit_of(&scanned))?;
                    readers.note(&scanned.record, &place);
                    messages += 1;
                }
            }
            Ok(true)
        })?;
        done += file.len;
        progress(done);
    }

    folders.write()?;
    // Only Linux can flush a whole file system.
    if !disk.sync_all(root).or_io("flush", root)? {
        let all_queues = root.join(CONSUME_QUEUE_DIR);
        for queue in folders.queues.keys() {
            flush_folder(&**disk, &all_queues.join(queue))?;
        }
        disk.sync_dir(&all_queues).or_io("flush", &all_queues)?;
    }
    Ok(HandOverReport { queues: folders.queues.len() as u64, messages })
}

/// Flushes `folder` with all files and folders in it.
fn flush_folder(disk: &dyn Disk, folder: &Path) -> Result<(), StoreError> {
    for entry in disk.list(folder).or_io("list", folder)? {
        let path = folder.join(&entry.name);
        if entry.is_dir {
            flush_folder(disk, &path)?;
        } else {
            disk.open(&path).and_then(|file| file.sync_data()).or_io("flush", &path)?;
        }
    }
    disk.sync_dir(folder).or_io("flush", folder)
}

fn unit_of(scanned: &ScannedRecord<'_>) -> Unit {
    let tags = property_value(scanned.record.properties, property::TAGS);
    Unit { physical_offset: scanned.offset, size: scanned.len as i32, tags_code: tags_hash(tags) }
}

struct Folders<'f> {
    disk: &'f dyn Disk,
    config: &'f StoreConfig,
    queues: HashMap<String, Tail>,
    /// Number of units in all tails.
    unwritten: usize,
}

/// The units of a queue that are not written yet.
struct Tail {
    offset: u64,
    units: Vec<Unit>,
}

impl Tail {
    fn end(&self) -> u64 {
        self.offset + self.units.len() as u64
    }
}

impl Folders<'_> {
    fn units_in_file(&self) -> u64 {
        self.config.consume_queue_file_size / UNIT_LEN as u64
    }

    fn add(&mut self, place: &Place<'_>, unit: Unit) -> Result<(), StoreError> {
        let offset = place.offset.0.unsigned_abs();
        let end = self.queues.get(place.queue).map(Tail::end);
        if end.is_none_or(|end| offset == 0 || offset > end + LONGEST_GAP) {
            self.begin(place.queue, offset)?;
        }
        let tail = self.queues.get_mut(place.queue).expect("the queue has begun");
        // Apache ends a queue at an empty unit. So the unit of this message also fills the offsets of
        // missing messages.
        let count = offset.saturating_sub(tail.end()) as usize + 1;
        tail.units.extend(std::iter::repeat_n(unit, count));
        self.unwritten += count;
        if self.unwritten >= ROUND { self.write() } else { Ok(()) }
    }

    /// Drops the units of the queue, and fills its first file with blanks up to `offset`.
    fn begin(&mut self, queue: &str, offset: u64) -> Result<(), StoreError> {
        let blanks = offset % self.units_in_file();
        let tail = Tail { offset: offset - blanks, units: vec![Unit::BLANK; blanks as usize] };
        self.unwritten += tail.units.len();
        if self.queues.insert(queue.to_owned(), tail).is_some() {
            let folder = self.config.root_dir.join(CONSUME_QUEUE_DIR).join(queue);
            self.disk.remove_dir(&folder).or_io("remove", &folder)?;
        }
        Ok(())
    }

    /// Writes the units of all tails to their queue files, without flushing them.
    fn write(&mut self) -> Result<(), StoreError> {
        let in_file = self.units_in_file();
        let root = &self.config.root_dir;
        let scratch = root.join(format!("{CONSUME_QUEUE_DIR}{UNFINISHED}"));

        for (queue, tail) in self.queues.iter_mut().filter(|(_, tail)| !tail.units.is_empty()) {
            // A light queue always has the queue id 0.
            let folder = root.join(CONSUME_QUEUE_DIR).join(queue).join("0");
            self.disk.create_dir(&folder).or_io("create", &folder)?;

            let units = std::mem::take(&mut tail.units);
            let mut rest = &units[..];
            while !rest.is_empty() {
                let index = tail.offset % in_file;
                let (part, later) = rest.split_at(rest.len().min((in_file - index) as usize));
                let path = folder.join(offset_file_name((tail.offset - index) * UNIT_LEN as u64));
                let file = match index {
                    0 => self.disk.create(&path, &scratch, in_file * UNIT_LEN as u64, false),
                    _ => self.disk.open(&path),
                };
                let bytes = Vec::from_iter(part.iter().flat_map(Unit::encode));
                let position = index * UNIT_LEN as u64;
                file.and_then(|file| file.write_at(&mut [IoSlice::new(&bytes)], position))
                    .or_io("write", &path)?;
                tail.offset += part.len() as u64;
                rest = later;
            }
        }
        self.unwritten = 0;
        Ok(())
    }
}
