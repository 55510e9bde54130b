//! The two commit logs that simulated members have.
//!
//! [`StoreLog`] is a real store. Each call waits until the threads of the store have done their part, so
//! that a history can be repeated. Their calls to the disk have no fixed order, so this disk never
//! fails. [`FileLog`] has no threads, and meets all faults of the disk.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use parking_lot::Mutex;
use rmq_consensus::local::LocalLog;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Disk, DiskFile, GroupLog, ReadLimits, Store, StoreConfig};
use rmq_util::clock::TimestampMs;

use crate::store::disk::{Hook, MemDisk, Op, Verdict};
use crate::support::stores::{Deaf, Message, group, small_config};

pub const LOG_FILE: &str = "/log";
pub const LOG_SIZE: u64 = 1 << 17;
/// The records that begin in the same part of this length count as one file, and are deleted together.
const FILE_SIZE: u64 = 1024;
/// Contains the offset at which the log begins.
const START: &str = "/start";
/// The first bytes of a record. Length, checksum and body follow.
const MAGIC: &[u8] = b"REC!";

pub fn offset(at: u64) -> PhysicalOffset {
    PhysicalOffset(at as i64)
}

pub fn record(id: u64, padding: usize) -> Vec<u8> {
    let body = [&id.to_be_bytes()[..], &vec![id as u8 | 1; padding]].concat();
    [MAGIC, &(body.len() as u32).to_be_bytes(), &crc32fast::hash(&body).to_be_bytes(), &body]
        .concat()
}

/// The id and the length of the record with which `bytes` begin.
fn first_record(bytes: &[u8]) -> Option<(u64, usize)> {
    let (len, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let body = rest.get(..u32::from_be_bytes(*len) as usize)?;
    let id = u64::from_be_bytes(*body.first_chunk()?);
    (crc32fast::hash(body).to_be_bytes() == *checksum).then_some((id, 12 + body.len()))
}

/// The id and the place of each record in `bytes`, which begin at the offset `at`. In a real store,
/// records are the bodies of messages.
pub fn records(bytes: &[u8], at: u64) -> impl Iterator<Item = (u64, Range<u64>)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (start, (id, len)) =
            (next..bytes.len()).find_map(|at| Some((at, first_record(&bytes[at..])?)))?;
        next = start + len;
        Some((id, at + start as u64..at + next as u64))
    })
}

/// The bytes of `range`, or those before the first that cannot be read.
pub fn content(log: &dyn LocalLog, mut range: Range<PhysicalOffset>) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some(piece) = log.first_piece(&range) {
        range.start = range.start.plus(piece.len() as i64);
        bytes.extend_from_slice(&piece);
    }
    bytes
}

pub struct StoreLog {
    pub store: Arc<Store>,
    pub log: Arc<GroupLog>,
    written: Mutex<mpsc::Receiver<Range<PhysicalOffset>>>,
}

/// Gives all records the same store time.
struct StoppedClock;

impl Hook for StoppedClock {
    fn before(&self, _: &MemDisk, _: Op, _: &Path) -> Verdict {
        Verdict::Go
    }
    fn now(&self) -> TimestampMs {
        TimestampMs(1_700_000_000_000)
    }
}

impl StoreLog {
    pub fn open(disk: &MemDisk) -> Self {
        disk.set_hook(Arc::new(StoppedClock));
        let small = small_config(Path::new("/store"));
        let config = StoreConfig { is_in_group: true, commit_log_file_size: 16_384, ..small };
        let store = Store::open_on(Arc::new(disk.clone()), config, Arc::new(Deaf)).unwrap();
        let log = store.group_log().unwrap();
        let (sender, written) = mpsc::channel();
        log.on_written(move |piece| _ = sender.send(piece));
        Self { store, log, written: Mutex::new(written) }
    }

    pub fn append(&self, record: &[u8]) {
        let (group, _) = group(&self.store, &self.store.config(), &[Message::new("T", 0, record)]);
        self.store.submit(group).unwrap();
        self.written.lock().recv().unwrap();
    }

    /// The ids that a consumer gets.
    pub fn consume(&self) -> Vec<u64> {
        let mut ids = Vec::new();
        loop {
            let at = QueueOffset(ids.len() as i64);
            let read = self.store.read("T", QueueId(0), at, &ReadLimits::default(), &|_| true);
            if read.records.is_empty() {
                return ids;
            }
            ids.extend(read.records.iter().map(|bytes| records(bytes, 0).next().unwrap().0));
        }
    }
}

/// A log in one file. It ends before its first damaged record.
pub struct FileLog {
    disk: MemDisk,
    file: Arc<dyn DiskFile>,
    state: Mutex<FileState>,
}

struct FileState {
    /// The file up to the end of the log, as a mapping shows it.
    bytes: Vec<u8>,
    start: u64,
    committed: u64,
    is_poisoned: bool,
}

impl FileLog {
    /// The queues say that everything before `committed` is committed.
    pub fn open(disk: &MemDisk, committed: u64) -> io::Result<Self> {
        let mut bytes = disk.read(Path::new(LOG_FILE))?.unwrap_or_default();
        let start = disk.read(Path::new(START))?;
        let start = start.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()));
        let mut end = start as usize;
        while let Some((_, len)) = bytes.get(end..).and_then(first_record) {
            end += len;
        }
        bytes.resize(end, 0);
        disk.put(Path::new(LOG_FILE), &[&bytes[..], &vec![0; LOG_SIZE as usize - end]].concat());
        let committed = committed.clamp(start, end as u64);
        let state = Mutex::new(FileState { bytes, start, committed, is_poisoned: false });
        Ok(Self { disk: disk.clone(), file: disk.open(Path::new(LOG_FILE))?, state })
    }

    pub fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        self.file.write_at(&mut [IoSlice::new(bytes)], state.bytes.len() as u64)?;
        state.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Deletes the files before the one with the last committed record, except the newest `kept`.
    pub fn delete_old_files(&self, kept: u64) -> io::Result<()> {
        self.flush()?;
        let mut state = self.state.lock();
        let committed = &state.bytes[state.start as usize..state.committed as usize];
        let starts: Vec<u64> = records(committed, state.start).map(|(_, at)| at.start).collect();
        let Some(last) = starts.last() else { return Ok(()) };
        let first_kept = (last / FILE_SIZE).saturating_sub(kept);
        state.start = starts.into_iter().find(|start| start / FILE_SIZE >= first_kept).unwrap();
        self.disk.put(Path::new(START), &state.start.to_be_bytes());
        Ok(())
    }

    /// Whether a flush has failed. All later ones fail too.
    pub fn is_poisoned(&self) -> bool {
        self.state.lock().is_poisoned
    }
}

impl LocalLog for FileLog {
    fn end(&self) -> PhysicalOffset {
        offset(self.state.lock().bytes.len() as u64)
    }
    fn start(&self) -> PhysicalOffset {
        offset(self.state.lock().start)
    }
    fn first_piece(&self, range: &Range<PhysicalOffset>) -> Option<Bytes> {
        let at = range.start.0 as u64;
        let bytes = self.read(range.start, u32::try_from(range.end.since(range.start)).ok()?)?;
        let in_file =
            records(&bytes, at).take_while(|(_, r)| r.start / FILE_SIZE == at / FILE_SIZE);
        let end = in_file.last()?.1.end;
        Some(bytes.slice(..(end - at) as usize))
    }
    fn read(&self, at: PhysicalOffset, len: u32) -> Option<Bytes> {
        let state = self.state.lock();
        let bytes = state.bytes.get(at.0 as usize..)?.get(..len as usize)?;
        (offset(state.start) <= at).then(|| Bytes::copy_from_slice(bytes))
    }
    fn replicate(&self, at: PhysicalOffset, bytes: &Bytes) -> io::Result<()> {
        self.cut(at)?;
        assert_eq!(self.end(), at, "a hole in the log");
        self.append(bytes)
    }
    fn cut(&self, end: PhysicalOffset) -> io::Result<()> {
        if end < self.end() {
            assert!(self.start() <= end, "a cut before the start");
            self.file.zero(end.0 as u64, LOG_SIZE - end.0 as u64)?;
            self.flush()?;
            let mut state = self.state.lock();
            state.bytes.truncate(end.0 as usize);
            state.committed = state.committed.min(end.0 as u64);
        }
        Ok(())
    }
    fn restart_at(&self, start: PhysicalOffset) -> io::Result<()> {
        self.file.zero(0, LOG_SIZE)?;
        self.flush()?;
        let mut state = self.state.lock();
        let start = start.0 as u64;
        state.start = start;
        state.committed = start;
        state.bytes = vec![0; start as usize];
        self.disk.put(Path::new(START), &start.to_be_bytes());
        Ok(())
    }
    fn flush(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.is_poisoned |= self.file.sync_data().is_err();
        if state.is_poisoned { Err(io::Error::other("a flush has failed")) } else { Ok(()) }
    }
    fn commit(&self, end: PhysicalOffset) {
        let mut state = self.state.lock();
        state.committed = state.committed.max(end.0 as u64);
    }
    fn committed(&self) -> Option<PhysicalOffset> {
        Some(offset(self.state.lock().committed))
    }
    fn is_dispatched(&self) -> bool {
        true
    }
    fn lead(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
    fn follow(&self, _: u64) {}
}
