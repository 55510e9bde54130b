//! Overwrites damaged records of the commit log: with the bytes of an intact copy or, if there is none,
//! with records that mark their messages as lost.
//!
//! Invariants:
//! - Only damaged ranges are written, so a crash during the write leaves them damaged, and no worse.
//! - Bytes of another broker are accepted only if checksum or queue unit show that they are the original
//!   ones. Where both are gone, that broker must have the same history ([`Repair::next_intact`]).
//! - Before a message is given up, its bytes are read once more and set aside. A failed read proves
//!   nothing, so only an operator gives up unreadable bytes.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::notes::NotesFile;
use crate::engine::protocol::message::lost::{self, MIN_LOST_LEN, Place};
use crate::engine::protocol::message::record::{
    BLANK_HEAD_LEN, MIN_RECORD_LEN, Record, blank_head,
};
use crate::engine::protocol::names::{PhysicalOffset, QueueOffset};
use crate::engine::store::append::refusals::Refusals;
use crate::engine::store::config::FlushMode;
use crate::engine::store::disk::{Disk, create_dir_durably, data_len};
use crate::engine::store::error::{Fault, IoContext, StoreError};
use crate::engine::store::layout::{self, DAMAGED_DIR, UNFINISHED, Unit};
use crate::engine::store::log::CommitLog;
use crate::engine::store::log::checksums::Sum;
use crate::engine::store::log::records::{Records, consistent_record, is_lost_record};
use crate::engine::store::log::scan::{AtDamage, Scan, next_candidate};
use crate::engine::store::log::segments::Segment;
use crate::engine::store::queues::consume_queue::queue::Queue;
use crate::engine::store::queues::{Queues, ends};

/// Most bytes that are handled at once: twice the longest frame, and so at least one record.
const WINDOW: i64 = 32 << 20;

/// Longest record for lost bytes of which the messages are unknown.
const LONGEST_UNKNOWN: usize = 1 << 20;

/// Repairs the log of one store.
pub struct Repair {
    pub disk: Arc<dyn Disk>,
    pub root: PathBuf,
    pub log: Arc<CommitLog>,
    pub queues: Arc<Queues>,
    pub refusals: Arc<Refusals>,
    pub notes: NotesFile,
    pub repaired_bytes: AtomicU64,
}

/// The start of a damaged range, with the bytes that the file has there.
struct Window {
    file: Arc<Segment>,
    start: PhysicalOffset,
    bytes: Vec<u8>,
    /// Why some of the bytes are zeros in place of the content of the file.
    unreadable: Option<StoreError>,
}

impl Window {
    fn at(&self, position: usize) -> PhysicalOffset {
        self.start.plus(position as i64)
    }

    /// The head of a blank record at `position`.
    fn blank(&self, position: usize) -> [u8; BLANK_HEAD_LEN] {
        blank_head(self.file.end().since(self.at(position)) as i32)
    }
}

impl Repair {
    /// The next part to repair of each damaged range.
    pub fn wanted(&self) -> Vec<Range<PhysicalOffset>> {
        self.log.damaged.remove(PhysicalOffset(0)..self.log.min());
        self.log
            .damaged
            .all()
            .into_iter()
            .map(|range| range.start..range.end.min(range.start.plus(WINDOW)))
            .collect()
    }

    /// Lets a reader pass the damage at `at` if the store is alone. Otherwise the reader has to wait.
    pub fn for_reader(&self, at: PhysicalOffset) -> Result<(), StoreError> {
        if self.notes.is_alone() {
            self.give_up(at..at.plus(WINDOW), false)?;
        }
        match self.log.damaged.contains(at) {
            true => Err(Fault::AwaitsRepair(at).reading(self.log.segments.dir())),
            false => Ok(()),
        }
    }

    fn window(&self, range: Range<PhysicalOffset>) -> Result<Option<Window>, StoreError> {
        let Some(Range { start, end }) = self.log.damaged.first_in(range) else { return Ok(None) };
        let Some(file) = self.log.segments.find(start) else { return Ok(None) };
        if file.file.len().or_io("look at", &file.path)? < file.len {
            file.file.set_len(file.len).or_io("lengthen", &file.path)?;
        }
        let mut bytes = vec![0; end.since(start).min(WINDOW) as usize];
        let unreadable =
            file.file.read_at(&mut bytes, file.position(start)).or_io("read", &file.path).err();
        if unreadable.is_some() {
            self.log.read(&file, start, &mut bytes)?;
        }
        Ok(Some(Window { file, start, bytes, unreadable }))
    }

    /// Reads the first damaged part of `range` again, and mends what needs no copy: records that were
    /// only unreadable for a while, and blank records. Returns whether there were any.
    pub fn recheck(&self, range: Range<PhysicalOffset>) -> Result<bool, StoreError> {
        let _patching = self.log.damaged.patching.lock();
        self.window(range)?
            .map_or(Ok(false), |window| self.take_intact(&window, &window.bytes, false))
    }

    /// Repairs the damage at `at` with `copy`, the bytes that another broker has there. Returns whether any
    /// of them were intact.
    pub fn patch(
        &self,
        at: PhysicalOffset,
        copy: &[u8],
        has_same_history: bool,
    ) -> Result<bool, StoreError> {
        let _patching = self.log.damaged.patching.lock();
        let Some(window) = self.window(at..at.plus(copy.len() as i64))? else {
            return Ok(!self.log.damaged.contains(at));
        };
        self.take_intact(
            &window,
            &copy[window.start.since(at) as usize..][..window.bytes.len()],
            has_same_history,
        )
    }

    /// The offset and the bytes of the first intact record from `from` on. A broker that has this record at
    /// the same offset also has the same log before it, because a copy only grows from a common beginning.
    pub fn next_intact(
        &self,
        from: PhysicalOffset,
    ) -> Result<Option<(PhysicalOffset, Vec<u8>)>, StoreError> {
        let mut found = None;
        Scan::new(&self.log, self.log.written(), true).at_damage(AtDamage::Search).run(
            from,
            &mut |scanned| {
                found =
                    (!scanned.record.is_lost()).then(|| (scanned.offset, scanned.bytes.to_vec()));
                Ok(found.is_none())
            },
        )?;
        Ok(found)
    }

    fn take_intact(
        &self,
        window: &Window,
        copy: &[u8],
        has_same_history: bool,
    ) -> Result<bool, StoreError> {
        let (mut records, mut copy) = (Records::new(&self.log), copy.to_vec());
        let (mut intact, mut position) = (Vec::<Range<usize>>::new(), 0);
        while position < copy.len() {
            let (at, rest) = (window.at(position), &mut copy[position..]);
            let piece = self.log.damaged.pieces.lock().get(&at).copied();
            let (len, is_intact) = match (piece, records.sum(at)) {
                (Some((end, crc)), _) => {
                    let len = end.since(at) as usize;
                    let is_intact =
                        rest.get(..len).is_some_and(|piece| crc32fast::hash(piece) == crc);
                    if is_intact {
                        // The journal outranks checksums that were computed from damaged records.
                        self.log.segments.checksums.cut(window.file.base, at)?;
                        records = Records::new(&self.log);
                    }
                    (len, is_intact)
                }
                (None, Some(sum)) if sum.is_blank() && rest.len() >= BLANK_HEAD_LEN => {
                    rest[..BLANK_HEAD_LEN].copy_from_slice(&window.blank(position));
                    (rest.len(), true)
                }
                (None, Some(sum)) => {
                    let len = sum.len as usize;
                    let is_own_loss = |bytes: &[u8]| {
                        is_lost_record(bytes) && window.bytes[position..].starts_with(bytes)
                    };
                    (
                        len,
                        rest.get(..len)
                            .is_some_and(|bytes| sum.matches(bytes) || is_own_loss(bytes)),
                    )
                }
                (None, None) if rest.starts_with(&window.blank(position)) => (rest.len(), true),
                (None, None) => {
                    self.judge_unverified(at, rest, &window.bytes[position..], has_same_history)?
                }
            };
            match intact.last_mut() {
                _ if !is_intact => {}
                Some(last) if last.end == position => last.end += len,
                _ => intact.push(position..position + len),
            }
            position += len;
        }
        for part in &intact {
            self.write(window, part.start, &copy[part.clone()])?;
            self.repaired_bytes.fetch_add(part.len() as u64, Ordering::Relaxed);
            tracing::warn!(at = %window.at(part.start), bytes = part.len(), "damaged bytes of the commit log are repaired");
        }
        Ok(!intact.is_empty())
    }

    /// Judges the start of `copy` where the log has no checksum. Returns the length of a record and whether
    /// it is the original one, or else the distance to the next possible record. A broker with another
    /// history can have a valid record here, so its head must resemble the `own` bytes, or its unit must fit.
    /// Without a unit, the history decides.
    fn judge_unverified(
        &self,
        at: PhysicalOffset,
        copy: &[u8],
        own: &[u8],
        has_same_history: bool,
    ) -> Result<(usize, bool), StoreError> {
        let Ok(record) = consistent_record(copy, at) else {
            return Ok((next_candidate(copy), false));
        };
        let len = record.encoded_len();
        let differences = copy.iter().zip(own).take(MIN_RECORD_LEN).filter(|(a, b)| a != b).count();
        if differences <= 1 || record.is_lost() {
            return Ok((len, differences <= 1));
        }
        let Some(queue) = self.queues.find(record.topic, record.queue_id) else {
            return Ok((len, has_same_history));
        };
        let unit = self.queues.files.unit_at(&queue, record.queue_offset)?;
        Ok((
            len,
            unit.map_or(has_same_history, |unit| {
                unit.physical_offset == at && unit.size as usize == len
            }),
        ))
    }

    /// Marks the messages in the first damaged part of `range` as lost, unless a new read finds intact ones.
    pub fn give_up(
        &self,
        range: Range<PhysicalOffset>,
        by_operator: bool,
    ) -> Result<(), StoreError> {
        let _patching = self.log.damaged.patching.lock();
        let Some(mut window) = self.window(range)? else { return Ok(()) };
        if self.take_intact(&window, &window.bytes, false)? {
            return Ok(());
        }
        let range = window.start..window.at(window.bytes.len());
        // The checksum of a piece does not say which of its records is damaged.
        let is_piece = self.log.damaged.pieces.lock().range(range.clone()).next().is_some();
        let awaits = || Fault::AwaitsRepair(range.start).reading(&window.file.path);
        if let Some(error) =
            window.unreadable.take().or_else(|| is_piece.then(awaits)).filter(|_| !by_operator)
        {
            return Err(error);
        }
        let owners = self.owners(&range)?;
        let (bytes, lost) = self.replacement(&window, &owners);
        if bytes.is_empty() {
            return Err(awaits());
        }
        self.set_aside(window.start, &window.bytes[..bytes.len()])?;
        self.write(&window, 0, &bytes)?;
        lost.into_iter().for_each(|(at, place)| self.count_lost(at, place));
        self.notes.save()
    }

    /// Counts and logs a lost message, once.
    pub fn count_lost(&self, at: PhysicalOffset, place: Option<Place<'_>>) {
        match (self.notes.get().add_lost(at, place), place) {
            (false, _) => {}
            (true, Some((topic, queue, offset))) => {
                tracing::error!(topic, %queue, %offset, %at, "a damaged message is lost, and consumers skip it")
            }
            (true, None) => tracing::error!(%at, "a damaged message of an unknown queue is lost"),
        }
    }

    /// The messages whose units point into `range`, by their log offset.
    fn owners(&self, range: &Range<PhysicalOffset>) -> Result<Owners, StoreError> {
        let (files, mut owners) = (&self.queues.files, Owners::new());
        for queue in self.queues.all().iter().filter(|queue| queue.physical_end() > range.start) {
            let mut offset = files.first_held(queue, queue.files.lock().first, range.start)?;
            while let Some(unit) =
                files.unit_at(queue, offset)?.filter(|unit| unit.physical_offset < range.end)
            {
                if unit.is_written() && !unit.is_blank() {
                    owners.insert(unit.physical_offset, (queue.clone(), offset, unit));
                }
                offset = offset.plus(1);
            }
        }
        Ok(owners)
    }

    /// The records that replace the start of `window`, and the message of each.
    fn replacement<'a>(
        &'a self,
        window: &'a Window,
        owners: &'a Owners,
    ) -> (Vec<u8>, Vec<(PhysicalOffset, Option<Place<'a>>)>) {
        let (mut records, mut out, mut lost) = (Records::new(&self.log), Vec::new(), Vec::new());
        let last_messages: BTreeMap<_, _> = ends::awaited(&self.queues)
            .filter(|end| end.physical_end <= window.at(window.bytes.len()))
            .map(|end| (end.physical_end, end.last()))
            .collect();
        while let rest @ [_, ..] = &window.bytes[out.len()..] {
            let at = window.at(out.len());
            let room = (window.file.end().since(at) as usize).saturating_sub(BLANK_HEAD_LEN);
            let (sum, owner) = (records.sum(at), owners.get(&at));
            let start = owners.range(at.plus(1)..).next().map(|(start, _)| start);
            let end = last_messages.range(at.plus(1)..).next().map(|(end, _)| end);
            let next = start.into_iter().chain(end).min().map(|next| next.since(at) as usize);
            let ends_file = rest.len() > room
                && owner.is_none()
                && next.is_none()
                && data_len(rest) <= BLANK_HEAD_LEN;
            if rest.len() >= BLANK_HEAD_LEN
                && (room < MIN_LOST_LEN || sum.map_or(ends_file, Sum::is_blank))
            {
                out.extend(window.blank(out.len()));
                out.resize(window.bytes.len(), 0);
                break;
            }
            // The head of a record is credible if the damage is in its body.
            let decoded = Record::decode(rest)
                .ok()
                .filter(|record| record.physical_offset == at && record.check_body().is_err());
            let unknown = next.unwrap_or(rest.len().min(room));
            let len = (sum.map(|sum| sum.len as usize))
                .or(decoded.as_ref().map(Record::encoded_len))
                .or(owner.map(|(_, _, unit)| unit.size as usize))
                .unwrap_or(if unknown > 2 * LONGEST_UNKNOWN { LONGEST_UNKNOWN } else { unknown });
            let place = owner
                .map(|(queue, offset, _)| (queue.topic().as_str(), queue.id(), *offset))
                .or_else(|| last_messages.get(&at.plus(len as i64)).copied())
                .or_else(|| decoded?.place());
            let Some(record) = (len <= rest.len()).then(|| lost::encode(at, len, place)).flatten()
            else {
                break;
            };
            out.extend(record);
            lost.push((at, place));
        }
        (out, lost)
    }

    /// Keeps `bytes` in the folder `damaged`, unless they are all zeros.
    fn set_aside(&self, at: PhysicalOffset, bytes: &[u8]) -> Result<(), StoreError> {
        if data_len(bytes) == 0 {
            return Ok(());
        }
        let (dir, name) =
            (self.root.join(DAMAGED_DIR), layout::offset_file_name(at.0.unsigned_abs()));
        let path = dir.join(format!("{name}-{:08x}", crc32fast::hash(bytes)));
        create_dir_durably(&*self.disk, &dir).or_io("create", &dir)?;
        self.disk
            .replace(&path, &self.root.join(format!("{DAMAGED_DIR}{UNFINISHED}")), bytes)
            .or_io("write", &path)
    }

    /// Writes `bytes` at `position` of the window, durably, and lets readers see them.
    fn write(&self, window: &Window, position: usize, bytes: &[u8]) -> Result<(), StoreError> {
        assert!(
            position + bytes.len() <= window.bytes.len(),
            "a repair must stay in the damaged range"
        );
        let (Segment { file, path, .. }, at) = (&*window.file, window.at(position));
        let modified = file.modified().or_io("look at", path)?;
        file.write_at(&mut [IoSlice::new(bytes)], window.file.position(at)).or_io("write", path)?;
        if let Err(error) = file.sync_data().or_io("flush", path) {
            // The system reports a failed flush only once, and it may concern new messages.
            let reason = error.to_string();
            self.refusals.poison(error);
            return Err(StoreError::Poisoned { reason });
        }
        // Cleaning takes this time for the age of the messages.
        if window.file.end() <= self.log.written()
            && let Err(error) = file.set_modified(modified)
        {
            tracing::warn!(%error, path = %path.display(), "a repaired file will expire later");
        }
        self.log.segments.remap(&window.file, file.clone())?;
        self.log.damaged.remove(at..window.at(position + bytes.len()));
        // Replication waits at damaged bytes.
        [FlushMode::Async, FlushMode::Sync]
            .into_iter()
            .for_each(|mode| self.log.notify_growth(mode));
        Ok(())
    }
}

type Owners = BTreeMap<PhysicalOffset, (Arc<Queue>, QueueOffset, Unit)>;
