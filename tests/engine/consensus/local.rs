//! The commit log of a simulated member, and the model that checks all commit logs.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rmq_consensus::local::{LocalLog, Work};
use rmq_consensus::storage::FlushWork;
use rmq_protocol::names::PhysicalOffset;
use tokio::sync::{OwnedMutexGuard, mpsc};

use super::logs::{FileLog, StoreLog, content, offset, record, records};
use super::settings::{QueueEnds, SimSettings};
use crate::support::waiting::until;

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
    /// Whether restores can undo a commit. `log` then means nothing, and the test compares the ids.
    pub has_restores: bool,
}

pub enum Files {
    Simple(FileLog),
    Real(StoreLog),
}

/// Compares everything that a member does to its log with the model.
pub struct SimLog {
    pub member: u64,
    pub files: Files,
    pub settings: Arc<SimSettings>,
    pub model: Arc<Mutex<Model>>,
    pub to_do: mpsc::UnboundedSender<Work>,
    pub state: Mutex<LogState>,
}

#[derive(Default)]
pub struct LogState {
    /// End of what the member has committed since its start.
    pub committed: u64,
    /// Whether reads for other members fail, as until damage is repaired.
    pub is_unreadable: bool,
    term: u64,
    leads: bool,
    waiting: VecDeque<(PhysicalOffset, u64)>,
}

impl SimLog {
    pub fn inner(&self) -> &dyn LocalLog {
        match &self.files {
            Files::Simple(log) => log,
            Files::Real(real) => &*real.log,
        }
    }

    fn problem(&self, problem: &str) {
        self.model.lock().problems.push(format!("member {} {problem}", self.member));
    }

    /// Notes a problem unless this member has the whole log of the model, and knows where all queues end.
    pub fn check(&self) {
        self.is_dispatched();
        let log = self.model.lock().log.clone();
        if content(self.inner(), self.start()..self.end()) != log[self.start().0 as usize..] {
            self.problem("ends with another log");
        }
        if let Files::Real(real) = &self.files
            && !records(&log, 0).map(|(id, _)| id).eq(real.consume())
        {
            self.problem("delivers other messages");
        }
        self.check_queue_ends();
    }

    fn check_queue_ends(&self) {
        if self.model.lock().has_restores {
            return;
        }
        let right =
            self.model.lock().log.get(..self.end().0 as usize).map(|log| queue_ends(log, 0));
        if Some(&*self.settings.ends.lock()) != right.as_ref() {
            self.problem("has wrong ends of queues");
        }
    }

    pub fn send(&self, id: u64, padding: usize) -> bool {
        let mut state = self.state.lock();
        let start = self.end();
        match &self.files {
            _ if !state.leads => return false,
            Files::Simple(log) if log.append(&record(id, padding)).is_err() => return false,
            Files::Simple(_) => {}
            Files::Real(real) => real.append(&record(id, padding)),
        }
        state.waiting.push_back((self.end(), id));
        self.to_do.send(Work::Written(start..self.end())).is_ok()
    }

    pub fn awaits(&self, id: u64) -> bool {
        self.state.lock().waiting.iter().any(|(_, waiting)| *waiting == id)
    }

    /// Only the rest of a piece that has lost its end may be replaced although it is committed.
    fn check_cut(&self, end: PhysicalOffset, is_partial: bool) {
        let is_known = Some(end) < self.committed() && !is_partial;
        if end < self.end() && (is_known || end < offset(self.state.lock().committed)) {
            self.problem("removes committed messages");
        }
    }
}

impl LocalLog for SimLog {
    fn end(&self) -> PhysicalOffset {
        self.inner().end()
    }
    fn start(&self) -> PhysicalOffset {
        self.inner().start()
    }
    fn first_piece(&self, range: &Range<PhysicalOffset>) -> Option<Bytes> {
        self.inner().first_piece(range)
    }
    fn read(&self, at: PhysicalOffset, len: u32) -> Option<Bytes> {
        let state = self.state.lock();
        self.inner().read(at, len).filter(|_| !(state.is_unreadable && state.leads))
    }
    fn replicate(&self, at: PhysicalOffset, bytes: &Bytes) -> io::Result<()> {
        assert!(!self.state.lock().leads);
        self.check_cut(at, self.end() < at.plus(bytes.len() as i64));
        self.inner().replicate(at, bytes)
    }
    fn cut(&self, end: PhysicalOffset) -> io::Result<()> {
        self.check_cut(end, false);
        self.inner().cut(end)
    }
    fn restart_at(&self, start: PhysicalOffset) -> io::Result<()> {
        self.check_cut(start, self.start() == self.end());
        self.inner().restart_at(start)
    }
    fn flush(&self) -> io::Result<()> {
        self.inner().flush()
    }
    fn commit(&self, end: PhysicalOffset) {
        let mut state = self.state.lock();
        let from = offset(state.committed).max(self.start());
        if end <= from {
            return;
        }
        let bytes = content(self.inner(), from..end);
        let mut model = self.model.lock();
        let known = model.log.get(from.0 as usize..).unwrap_or_default();
        let common = known.len().min(bytes.len());
        let differs = !model.has_restores && known[..common] != bytes[..common];
        if end > self.end() || differs {
            model.problems.push(format!("member {} commits other bytes", self.member));
        }
        model.log.extend_from_slice(&bytes[common..]);
        state.committed = end.0 as u64;
        self.settings.continue_queues(queue_ends(&bytes, from.0 as u64));
        let count = state.waiting.iter().take_while(|(written, _)| *written <= end).count();
        model.acked.extend(state.waiting.drain(..count).map(|(_, id)| id));
        self.inner().commit(end);
    }
    fn committed(&self) -> Option<PhysicalOffset> {
        self.inner().committed()
    }
    fn is_dispatched(&self) -> bool {
        until("the store has dispatched", || self.inner().is_dispatched());
        self.model.lock().undispatched != Some(self.member)
    }
    fn lead(&self, term: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.term > term {
            return Err(io::Error::other("a later term has begun"));
        }
        if offset(state.committed).max(self.start()) != self.end() {
            self.problem("leads with messages that are not committed");
        }
        self.check_queue_ends();
        state.term = term;
        state.leads = true;
        self.inner().lead(term)
    }
    fn follow(&self, term: u64) {
        let mut state = self.state.lock();
        state.term = state.term.max(term);
        state.leads = false;
        state.waiting.clear();
        self.inner().follow(term);
    }
}

/// Flushes take a random time.
pub struct SlowFlush {
    sender: mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>,
    running: Arc<tokio::sync::Mutex<()>>,
}

impl SlowFlush {
    pub fn new(seed: u64) -> Self {
        let (sender, mut work) = mpsc::unbounded_channel::<Box<dyn FnOnce() + Send>>();
        let mut random = StdRng::seed_from_u64(seed);
        let flusher = Self { sender, running: Arc::default() };
        let running = flusher.running.clone();
        tokio::spawn(async move {
            while let Some(run) = work.recv().await {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..4))).await;
                let _running = running.lock().await;
                run();
            }
        });
        flusher
    }

    /// Lets all flushes wait until the result is dropped.
    pub async fn pause(&self) -> OwnedMutexGuard<()> {
        self.running.clone().lock_owned().await
    }
}

impl FlushWork for SlowFlush {
    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        let _ = self.sender.send(work);
    }
}
