//! The commit log and the settings of a simulated member, and the model that checks all commit logs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rmq::engine::consensus::local::{LocalLog, LocalSettings, Scope, Work};
use rmq::engine::consensus::storage::FlushWork;
use rmq::engine::protocol::names::PhysicalOffset;
use rmq::engine::store::{Disk, DiskFile};
use tokio::sync::mpsc;

use crate::store::disk::MemDisk;

const LOG_SIZE: u64 = 1 << 16;
/// The records that begin in the same part of this length count as one file, and are deleted together.
const FILE_SIZE: u64 = 1024;
/// Contains the offset at which the log begins.
const START: &str = "/start";
/// Bytes of a record before its body: length and checksum.
const HEAD: usize = 8;
/// Id of the last message of a history, for which the log always has room.
pub const LAST: u64 = u64::MAX;
/// Time in which settings are encoded or saved.
const SETTINGS_TIME: Duration = Duration::from_millis(3);

/// The end of the last record of each queue.
pub type QueueEnds = BTreeMap<u64, u64>;

/// The id and the place of each record in `bytes`, which begin at the offset `at`.
pub fn records(bytes: &[u8], at: u64) -> impl Iterator<Item = (u64, Range<u64>)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (head, body) = bytes.get(next..)?.split_at_checked(HEAD)?;
        let body = body.get(..u32::from_be_bytes(head[..4].try_into().unwrap()) as usize)?;
        let id = u64::from_be_bytes(*body.first_chunk()?);
        let start = at + next as u64;
        next += HEAD + body.len();
        (crc32fast::hash(body).to_be_bytes() == head[4..]).then_some((id, start..at + next as u64))
    })
}

/// Most messages are in queue 0. The others are quiet, so that cleaning leaves them empty.
fn queue_ends(bytes: &[u8], at: u64) -> QueueEnds {
    let queue = |id: u64| if id % 11 == 3 { 1 + id % 7 } else { 0 };
    records(bytes, at).map(|(id, place)| (queue(id), place.end)).collect()
}

/// What all members have committed, and what was acknowledged.
#[derive(Default)]
pub struct Model {
    pub log: Vec<u8>,
    pub acked: BTreeSet<u64>,
    pub problems: Vec<String>,
    /// A member whose dispatch hangs.
    pub undispatched: Option<u64>,
}

pub struct SimLog {
    pub member: u64,
    disk: MemDisk,
    pub file: Arc<dyn DiskFile>,
    settings: Arc<SimSettings>,
    model: Arc<Mutex<Model>>,
    to_do: mpsc::UnboundedSender<Work>,
    pub state: Mutex<LogState>,
}

#[derive(Default)]
pub struct LogState {
    pub start: u64,
    end: u64,
    pub committed: u64,
    term: u64,
    pub leads: bool,
    waiting: VecDeque<(u64, u64)>,
}

impl SimLog {
    pub fn open(
        member: u64,
        (disk, settings): (&MemDisk, &Arc<SimSettings>),
        model: Arc<Mutex<Model>>,
        to_do: mpsc::UnboundedSender<Work>,
    ) -> Self {
        let path = Path::new("/log");
        let file = match disk.exists(path).unwrap() {
            true => disk.open(path).unwrap(),
            false => disk.create(path, Path::new("/log.new"), LOG_SIZE, true).unwrap(),
        };
        let mut bytes = vec![0; LOG_SIZE as usize];
        file.read_at(&mut bytes, 0).unwrap();
        let start = disk.read(Path::new(START)).unwrap();
        let start = start.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()));
        let last = records(&bytes[start as usize..], start).last();
        let end = last.map_or(start, |(_, place)| place.end);
        file.zero(end, LOG_SIZE - end).unwrap();
        file.sync_data().unwrap();
        let state = Mutex::new(LogState { start, end, committed: start, ..LogState::default() });
        Self { member, disk: disk.clone(), file, settings: settings.clone(), model, to_do, state }
    }

    /// Deletes the files before the one with the last committed record, but for `kept` of them.
    pub fn delete_old_files(&self, kept: u64) {
        let mut state = self.state.lock();
        let committed = self.content(state.start..state.committed);
        let starts: Vec<u64> = records(&committed, state.start).map(|(_, at)| at.start).collect();
        let Some(first_kept) = starts.last().map(|last| (last / FILE_SIZE).saturating_sub(kept))
        else {
            return;
        };
        state.start = starts.into_iter().find(|start| start / FILE_SIZE >= first_kept).unwrap();
        self.file.sync_data().unwrap();
        self.save_start(state.start).unwrap();
    }

    fn save_start(&self, start: u64) -> io::Result<()> {
        self.disk.replace(Path::new(START), Path::new("/start.new"), &start.to_be_bytes())
    }

    /// Notes a problem unless this member knows where all queues end in the committed log.
    pub fn check_queue_ends(&self, model: &mut Model, committed: u64) {
        let (known, right) =
            (self.settings.ends.lock(), queue_ends(&model.log[..committed as usize], 0));
        if *known != right {
            model
                .problems
                .push(format!("member {} has ends {known:?}, not {right:?}", self.member));
        }
    }

    pub fn send(&self, id: u64, padding: usize) -> bool {
        let mut state = self.state.lock();
        if !state.leads || (state.end > LOG_SIZE - 4096 && id != LAST) {
            return false;
        }
        let mut body = id.to_be_bytes().to_vec();
        body.resize(8 + padding, id as u8);
        let mut record = (body.len() as u32).to_be_bytes().to_vec();
        record.extend(crc32fast::hash(&body).to_be_bytes());
        record.extend(body);
        self.file.write_at(&mut [IoSlice::new(&record)], state.end).unwrap();
        let start = state.end;
        state.end += record.len() as u64;
        let end = state.end;
        state.waiting.push_back((end, id));
        let piece = PhysicalOffset(start as i64)..PhysicalOffset(end as i64);
        let _ = self.to_do.send(Work::Written(piece));
        true
    }

    pub fn content(&self, range: Range<u64>) -> Vec<u8> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.file.read_at(&mut bytes, range.start).unwrap();
        bytes
    }
}

impl LocalLog for SimLog {
    fn end(&self) -> PhysicalOffset {
        PhysicalOffset(self.state.lock().end as i64)
    }
    fn start(&self) -> PhysicalOffset {
        PhysicalOffset(self.state.lock().start as i64)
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
        let end = at.0 as u64 + u64::from(len);
        let state = self.state.lock();
        (state.start <= at.0 as u64 && end <= state.end)
            .then(|| self.content(at.0 as u64..end).into())
    }
    fn replicate(&self, at: PhysicalOffset, bytes: &Bytes) -> io::Result<()> {
        self.cut(at)?;
        let mut state = self.state.lock();
        assert_eq!(state.end, at.0 as u64, "a hole in the log");
        assert!(!state.leads);
        self.file.write_at(&mut [IoSlice::new(bytes)], state.end)?;
        state.end += bytes.len() as u64;
        Ok(())
    }
    fn cut(&self, end: PhysicalOffset) -> io::Result<()> {
        let mut state = self.state.lock();
        let end = end.0 as u64;
        if end < state.committed {
            let problem =
                format!("member {} cuts {end}, committed {}", self.member, state.committed);
            self.model.lock().problems.push(problem);
        }
        if end < state.end {
            self.file.zero(end, state.end - end)?;
            self.file.sync_data()?;
            state.end = end;
        }
        Ok(())
    }
    fn restart_at(&self, start: PhysicalOffset) -> io::Result<()> {
        let (mut state, start) = (self.state.lock(), start.0 as u64);
        self.file.zero(0, LOG_SIZE)?;
        self.file.sync_data()?;
        (state.start, state.end, state.committed) = (start, start, start);
        self.save_start(start)
    }
    fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn commit(&self, end: PhysicalOffset) {
        let mut state = self.state.lock();
        let (from, to) = (state.committed, end.0 as u64);
        if to <= from {
            return;
        }
        let bytes = self.content(from..to);
        let mut model = self.model.lock();
        let known = model.log.len().min(to as usize);
        let common = known.saturating_sub(from as usize);
        if to > state.end || model.log[(from as usize).min(known)..known] != bytes[..common] {
            model.problems.push(format!("member {} has other bytes in {from}..{to}", self.member));
        } else if to as usize > known {
            model.log.extend_from_slice(&bytes[common..]);
        }
        state.committed = to;
        self.settings.continue_queues(queue_ends(&bytes, from));
        let count = state.waiting.iter().take_while(|(end, _)| *end <= to).count();
        model.acked.extend(state.waiting.drain(..count).map(|(_, id)| id));
    }
    fn is_dispatched(&self) -> bool {
        self.model.lock().undispatched != Some(self.member)
    }
    fn lead(&self, term: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.term > term {
            return Err(io::Error::other("a later term has begun"));
        }
        if state.committed != state.end {
            let problem =
                format!("member {} leads with {} of {}", self.member, state.committed, state.end);
            self.model.lock().problems.push(problem);
        }
        self.check_queue_ends(&mut self.model.lock(), state.committed);
        (state.term, state.leads) = (term, true);
        Ok(())
    }
    fn follow(&self, term: u64) {
        let mut state = self.state.lock();
        state.term = state.term.max(term);
        state.leads = false;
        state.waiting.clear();
    }
}

/// The settings are a set of numbers, to which each change adds one, and the ends of the queues. They
/// survive crashes.
#[derive(Default)]
pub struct SimSettings {
    pub all: Mutex<BTreeSet<u64>>,
    changed: Mutex<BTreeSet<u64>>,
    ends: Mutex<QueueEnds>,
}

impl SimSettings {
    /// What is left after a crash.
    pub fn saved(&self) -> Self {
        let (all, ends) = (self.all.lock().clone().into(), self.ends.lock().clone().into());
        Self { all, ends, changed: Mutex::default() }
    }

    fn continue_queues(&self, later: QueueEnds) {
        let mut ends = self.ends.lock();
        for (queue, end) in later {
            let known = ends.entry(queue).or_default();
            *known = end.max(*known);
        }
    }

    pub fn add(&self, change: u64) {
        self.all.lock().insert(change);
        self.changed.lock().insert(change);
    }
}

impl LocalSettings for SimSettings {
    fn encode(&self, scope: Scope) -> BoxFuture<'_, Vec<u8>> {
        let changed = std::mem::take(&mut *self.changed.lock());
        let is_all = scope == Scope::All;
        let numbers = if is_all { self.all.lock().clone() } else { changed };
        let ends = if is_all { self.ends.lock().clone() } else { QueueEnds::new() };
        let content = postcard::to_allocvec(&(is_all, numbers, ends)).unwrap();
        Box::pin(tokio::time::sleep(SETTINGS_TIME).map(|()| content))
    }
    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        let (is_all, numbers, ends): (bool, BTreeSet<u64>, _) =
            postcard::from_bytes(&content).unwrap();
        self.continue_queues(ends);
        let mut all = self.all.lock();
        all.retain(|_| !is_all);
        all.extend(numbers);
        Box::pin(tokio::time::sleep(SETTINGS_TIME))
    }
    fn is_all(&self, content: &[u8]) -> bool {
        postcard::from_bytes(content).unwrap()
    }
}

/// Flushes take a random time.
pub struct SlowFlush(mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>);

impl SlowFlush {
    pub fn new(seed: u64) -> Self {
        let (sender, mut work) = mpsc::unbounded_channel::<Box<dyn FnOnce() + Send>>();
        let mut random = StdRng::seed_from_u64(seed);
        tokio::spawn(async move {
            while let Some(run) = work.recv().await {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..4))).await;
                run();
            }
        });
        Self(sender)
    }
}

impl FlushWork for SlowFlush {
    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        let _ = self.0.send(work);
    }
}
