//! The commit log and the settings of a simulated member, and the model that checks all commit logs.

use std::collections::{BTreeSet, VecDeque};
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
/// Bytes of a record before its body: length and checksum.
pub const HEAD: usize = 8;
/// Id of the last message of a history, for which the log always has room.
pub const LAST: u64 = u64::MAX;
/// Time in which settings are encoded or saved.
const SETTINGS_TIME: Duration = Duration::from_millis(3);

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
    pub file: Arc<dyn DiskFile>,
    model: Arc<Mutex<Model>>,
    to_do: mpsc::UnboundedSender<Work>,
    pub state: Mutex<LogState>,
}

#[derive(Default)]
pub struct LogState {
    end: u64,
    pub committed: u64,
    term: u64,
    pub leads: bool,
    waiting: VecDeque<(u64, u64)>,
}

impl SimLog {
    pub fn open(
        member: u64,
        disk: &MemDisk,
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
        let mut end = 0;
        while let Some(head) = bytes.get(end..end + HEAD) {
            let len = u32::from_be_bytes(head[..4].try_into().unwrap()) as usize;
            let crc = u32::from_be_bytes(head[4..].try_into().unwrap());
            let Some(body) = bytes.get(end + HEAD..end + HEAD + len) else { break };
            if len == 0 || crc32fast::hash(body) != crc {
                break;
            }
            end += HEAD + len;
        }
        file.zero(end as u64, LOG_SIZE - end as u64).unwrap();
        file.sync_data().unwrap();
        let state = Mutex::new(LogState { end: end as u64, ..LogState::default() });
        Self { member, file, model, to_do, state }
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
        PhysicalOffset(0)
    }
    fn first_piece(&self, range: &Range<PhysicalOffset>) -> Option<Bytes> {
        self.read(range.start, u32::try_from(range.end.since(range.start)).ok()?)
    }
    fn read(&self, at: PhysicalOffset, len: u32) -> Option<Bytes> {
        let end = at.0 as u64 + u64::from(len);
        (end <= self.state.lock().end).then(|| self.content(at.0 as u64..end).into())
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
    fn restart_at(&self, _: PhysicalOffset) -> io::Result<()> {
        Err(io::Error::other("no part of a simulated log is deleted"))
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

/// The settings are a set of numbers, to which each change adds one. They survive crashes.
#[derive(Default)]
pub struct SimSettings {
    pub all: Mutex<BTreeSet<u64>>,
    changed: Mutex<BTreeSet<u64>>,
}

impl SimSettings {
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
        let content = postcard::to_allocvec(&(is_all, numbers)).unwrap();
        Box::pin(tokio::time::sleep(SETTINGS_TIME).map(|()| content))
    }
    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        let (is_all, numbers): (bool, BTreeSet<u64>) = postcard::from_bytes(&content).unwrap();
        let mut all = self.all.lock();
        all.retain(|_| !is_all);
        all.extend(numbers);
        Box::pin(tokio::time::sleep(SETTINGS_TIME))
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
