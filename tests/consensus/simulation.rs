//! A simulated group: the real members on simulated disks, network and clock.
//!
//! `RMQ_HISTORIES=100000` runs more histories. A failure prints a seed, which repeats its history
//! exactly, and shows the log of the members.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rmq::engine::consensus::catch_up;
use rmq::engine::consensus::doubt::Doubt;
use rmq::engine::consensus::journal::Journal;
use rmq::engine::consensus::leader::{self, Leadership};
use rmq::engine::consensus::local::{LocalLog, Scope, Work};
use rmq::engine::consensus::member::{Member, Timing};
use rmq::engine::consensus::members::Step;
use rmq::engine::consensus::peers::{Dial, Peer, Request, Response};
use rmq::engine::consensus::storage::Storage;
use rmq::engine::consensus::types::runtime::Runtime;
use rmq::engine::store::FlushMode;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::consensus::local::{LAST, Model, SimLog, SimSettings, SlowFlush, records};
use crate::store::disk::{Crash, MemDisk};

/// Simulated time in which things fail.
const LENGTH: Duration = Duration::from_secs(4);
/// Number of messages from before the group, in some histories.
const OLDER: u64 = 40;

struct Net {
    members: Mutex<BTreeMap<u64, Arc<Member>>>,
    /// Pairs that cannot reach each other.
    cut: Mutex<BTreeSet<(u64, u64)>>,
    random: Mutex<StdRng>,
    loss: f64,
    /// The latest term in which each member has granted a vote, since it got its disk.
    votes: Mutex<BTreeMap<u64, u64>>,
}

#[derive(Clone)]
struct SimDial {
    from: u64,
    net: Arc<Net>,
}

struct SimPeer {
    from: u64,
    to: u64,
    net: Arc<Net>,
}

impl Dial for SimDial {
    type Peer = SimPeer;
    fn dial(&self, member: u64, _: &str) -> SimPeer {
        SimPeer { from: self.from, to: member, net: self.net.clone() }
    }
}

impl SimPeer {
    /// Waits as long as a packet takes. Fails if it is lost.
    async fn travel(&self) -> io::Result<()> {
        let (delay, is_lost) = {
            let mut random = self.net.random.lock();
            let slow = random.random_bool(0.02);
            // Timers have a resolution of 1 ms, so that shorter times would not be repeatable.
            let delay = random.random_range(0..if slow { 60 } else { 2 });
            (delay, random.random_bool(self.net.loss))
        };
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let pair = (self.from.min(self.to), self.from.max(self.to));
        if is_lost || self.net.cut.lock().contains(&pair) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl Peer for SimPeer {
    async fn call(&mut self, request: Request, timeout: Duration) -> io::Result<Response> {
        let call = async {
            self.travel().await?;
            let member = self.net.members.lock().get(&self.to).cloned();
            let member = member.ok_or(io::ErrorKind::ConnectionRefused)?;
            let is_vote = matches!(request, Request::Vote(_));
            let answer = member.answer(request).await;
            let is_alive = |now: &Arc<Member>| Arc::ptr_eq(now, &member);
            if !self.net.members.lock().get(&self.to).is_some_and(is_alive) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            if let Response::Vote(answer) = &answer
                && is_vote
                && answer.vote_granted
            {
                self.net.votes.lock().insert(self.to, answer.vote.leader_id.term);
            }
            self.travel().await?;
            Ok(answer)
        };
        tokio::time::timeout(timeout, call).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
    }
}

struct Node {
    disk: MemDisk,
    settings: Arc<SimSettings>,
    to_do: mpsc::UnboundedSender<Work>,
    log: Arc<SimLog>,
    member: Arc<Member>,
    leadership: watch::Receiver<Leadership>,
    tasks: JoinSet<()>,
}

struct Group {
    nodes: BTreeMap<u64, Node>,
    /// Disks of the members that do not run, with their settings.
    off: BTreeMap<u64, (MemDisk, Arc<SimSettings>)>,
    net: Arc<Net>,
    model: Arc<Mutex<Model>>,
    flush: FlushMode,
    size: u64,
    /// How often each machine was started.
    boots: BTreeMap<u64, u64>,
}

impl Group {
    async fn start(&mut self, id: u64, (disk, settings): (MemDisk, Arc<SimSettings>)) {
        let seed = self.net.random.lock().random();
        disk.seed(seed);
        let (to_do, work) = mpsc::unbounded_channel();
        let log = Arc::new(SimLog::open(id, (&disk, &settings), self.model.clone(), to_do.clone()));
        let journal =
            Journal::open(Arc::new(disk.clone()), PathBuf::from("/consensus"), 128).unwrap();
        if journal.vote().map(|vote| vote.leader_id.term) < self.net.votes.lock().get(&id).copied()
        {
            self.model.lock().problems.push(format!("member {id} has forgotten its vote"));
        }
        let storage = Storage {
            member: id,
            journal: Mutex::new(journal),
            log: log.clone(),
            settings: settings.clone(),
            applied: AtomicU64::default(),
            led: AtomicU64::default(),
            closing: AtomicBool::default(),
            flush: self.flush,
            flusher: Arc::new(SlowFlush::new(seed)),
            boot: self.boots.get(&id).copied().unwrap_or(0).to_string(),
        };
        let dial = SimDial { from: id, net: self.net.clone() };
        let member = Member::start(storage, dial.clone(), Timing::default()).await.unwrap();
        let member = Arc::new(member);
        self.net.members.lock().insert(id, member.clone());
        let members = (0..self.size.max(id + 1)).map(|id| (id, format!("node-{id}"))).collect();
        let mut tasks = JoinSet::new();
        tasks.spawn(catch_up::run(member.clone(), dial, members));
        let (sender, leadership) = watch::channel(Leadership::default());
        tasks.spawn(leader::run(member.clone(), work, sender));
        self.nodes.insert(id, Node { disk, settings, to_do, log, member, leadership, tasks });
    }

    async fn crash(&mut self, id: u64, crash: Crash) {
        let Some(node) = self.nodes.remove(&id) else { return };
        self.net.members.lock().remove(&id);
        if crash == Crash::PowerCut {
            *self.boots.entry(id).or_default() += 1;
        }
        let seed = self.net.random.lock().random();
        let image = node.disk.image(crash, &mut StdRng::seed_from_u64(seed));
        self.off.insert(id, (MemDisk::from_image(&image), Arc::new(node.settings.saved())));
        drop(node.tasks);
        // What the dead process still does has no effect on the new disk.
        node.log.follow(u64::MAX);
        let _ = node.member.raft.shutdown().await;
    }

    async fn elect_one_that_cannot_serve(&self) {
        tokio::time::sleep(Duration::from_secs(2)).await;
        if let Some(leader) = self.leader() {
            let next = (leader.log.member + 1) % self.size;
            self.model.lock().undispatched = Some(next);
            let _ = leader.member.raft.trigger().transfer_leader(next).await;
        }
    }

    /// Does what an operator repeats until the late member votes. Returns whether it does.
    async fn add_late_member(&mut self) -> bool {
        let id = self.size;
        if !self.nodes.contains_key(&id) {
            self.start(id, new_disk()).await;
        }
        let Some(leader) = self.leader() else { return false };
        let (address, dial) =
            (format!("node-{id}"), SimDial { from: leader.log.member, net: self.net.clone() });
        let step = leader.member.add(id, &address, &mut dial.dial(id, &address)).await;
        step.is_ok_and(|step| step == Step::Done)
    }

    fn leader(&self) -> Option<&Node> {
        self.nodes.values().find(|node| node.leadership.borrow().is_mine)
    }
}

/// An empty disk, and the settings of a new broker.
fn new_disk() -> (MemDisk, Arc<SimSettings>) {
    (MemDisk::new(false), Arc::default())
}

/// Stores the first messages of a broker that belongs to no group yet.
fn prefill(disk: &MemDisk, count: u64) {
    if count == 0 {
        return;
    }
    let log = SimLog::open(0, (disk, &Arc::default()), Arc::default(), mpsc::unbounded_channel().0);
    log.state.lock().leads = true;
    assert!((0..count).all(|id| log.send(id, 100)));
    log.file.sync_data().unwrap();
}

async fn history(seed: u64, size: u64, flush: FlushMode) -> Outcome {
    let random = StdRng::seed_from_u64(seed);
    let net = Net {
        members: Mutex::default(),
        cut: Mutex::default(),
        votes: Mutex::default(),
        random: Mutex::new(random),
        loss: if seed.is_multiple_of(3) { 0.02 } else { 0.0 },
    };
    let mut group = Group {
        nodes: BTreeMap::new(),
        off: BTreeMap::new(),
        net: Arc::new(net),
        model: Arc::default(),
        flush,
        size,
        boots: BTreeMap::new(),
    };
    let mut random = StdRng::seed_from_u64(seed ^ 7);
    let older = if seed.is_multiple_of(5) { OLDER } else { 0 };
    group.model.lock().acked.extend(0..older);
    for id in 0..size {
        // The first member was a master before, and the others were its slaves.
        let copied = if id == 0 { older } else { random.random_range(0..=older) };
        let disk = new_disk();
        prefill(&disk.0, copied);
        group.start(id, disk).await;
    }
    // A member with older messages that the leader no longer has is refused, and needs an operator.
    let (cleans, grows) = (older == 0 && random.random_bool(0.8), random.random_bool(0.3));
    let mut next = older;
    let (mut last_change, mut changes) = (0, Vec::new());
    let began = tokio::time::Instant::now();
    while began.elapsed() < LENGTH {
        tokio::time::sleep(Duration::from_millis(random.random_range(0..100))).await;
        for node in group.nodes.values() {
            for _ in 0..random.random_range(0..4) {
                next += u64::from(node.log.send(next, random.random_range(0..300)));
            }
        }
        // Each fault meets messages on their way.
        tokio::time::sleep(Duration::from_millis(random.random_range(0..5))).await;
        match random.random_range(0..40) {
            0..3 => {
                let id = random.random_range(0..size);
                // Memory protects only what a majority keeps: with `ASYNC_FLUSH`, one machine at a time
                // loses power.
                let is_allowed = flush == FlushMode::Sync
                    || group.nodes.values().all(|node| node.member.doubt() == Doubt::None)
                        && group.off.is_empty();
                let crash = match is_allowed && random.random_bool(0.5) {
                    true => Crash::PowerCut,
                    false => Crash::Kill,
                };
                group.crash(id, crash).await;
                let is_only_one = group.off.len() == 1
                    && group.nodes.values().all(|node| node.member.doubt() == Doubt::None);
                if is_only_one && random.random_bool(0.2) {
                    group.off.insert(id, new_disk());
                    group.net.votes.lock().remove(&id);
                }
            }
            3..9 => {
                if let Some((id, disk)) = group.off.pop_first() {
                    group.start(id, disk).await;
                }
            }
            9..12 => {
                let (a, b) = (random.random_range(0..size), random.random_range(0..size));
                group.net.cut.lock().insert((a.min(b), a.max(b)));
            }
            12..14 => {
                let one = random.random_range(0..size);
                let pairs = (0..size).map(|other| (one.min(other), one.max(other)));
                group.net.cut.lock().extend(pairs);
            }
            14..20 => group.net.cut.lock().clear(),
            21..26 => {
                if let Some(leader) = group.leader() {
                    last_change += 1;
                    leader.settings.add(last_change);
                    let (sender, confirmed) = std::sync::mpsc::sync_channel(1);
                    let report = Box::new(move || _ = sender.send(()));
                    for work in [Work::Settings(Scope::Changed), Work::Confirm(report)] {
                        let _ = leader.to_do.send(work);
                    }
                    changes.push((last_change, confirmed));
                }
            }
            20 => {
                let to = random.random_range(0..size);
                if let Some(leader) = group.leader() {
                    let _ = leader.member.raft.trigger().transfer_leader(to).await;
                }
            }
            26..30 => {
                if let Some(node) = group.nodes.get(&random.random_range(0..size)) {
                    node.member.clean(&node.to_do).await;
                }
            }
            30..35 if cleans => {
                let any = group.nodes.get(&random.random_range(0..size));
                if let Some(node) = group.leader().filter(|_| random.random()).or(any) {
                    node.log.delete_old_files(random.random_range(0..3));
                }
            }
            35..38 if grows && began.elapsed() > LENGTH / 3 => _ = group.add_late_member().await,
            _ => {}
        }
    }
    group.net.cut.lock().clear();
    while let Some((id, disk)) = group.off.pop_first() {
        group.start(id, disk).await;
    }
    if seed.is_multiple_of(7) {
        group.elect_one_that_cannot_serve().await;
    }
    // All members have the same log in the end, with a last message.
    let (mut sent_in, mut has_all_members) = (None, !grows);
    for round in 0..4000 {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if round % 50 == 0 {
            // A member that lacks deleted messages waits until their entries are removed too.
            for node in group.nodes.values() {
                node.member.clean(&node.to_do).await;
            }
            has_all_members = has_all_members || group.add_late_member().await;
        }
        // A leader may not know yet that it is replaced: the next one gets the message again.
        let now = group.leader().map(|leader| *leader.leadership.borrow());
        if now != sent_in && group.leader().is_none_or(|leader| leader.log.send(LAST, 8)) {
            sent_in = now;
        }
        let model = group.model.lock();
        let len = model.log.len() as u64;
        let settings = group.nodes.values().map(|node| node.settings.all.lock().clone());
        let are_equal = settings.clone().max() == settings.min();
        let all =
            || are_equal && group.nodes.values().all(|node| node.log.state.lock().committed == len);
        if !model.problems.is_empty() || (model.acked.contains(&LAST) && has_all_members && all()) {
            break;
        }
    }
    let mut model = group.model.lock();
    if !model.acked.contains(&LAST) || !has_all_members {
        let states: Vec<_> = group.nodes.values().map(|node| node.member.progress()).collect();
        model.problems.push(format!("the group does not continue: {states:?}"));
    }
    let confirmed = changes.iter().filter(|(_, confirmed)| confirmed.try_recv().is_ok());
    let confirmed: BTreeSet<u64> = confirmed.map(|(change, _)| *change).collect();
    let settings: BTreeSet<_> =
        group.nodes.values().map(|node| node.settings.all.lock().clone()).collect();
    if settings.len() > 1 || !settings.iter().all(|found| found.is_superset(&confirmed)) {
        model.problems.push(format!("the settings are {settings:?}, confirmed were {confirmed:?}"));
    }
    let log = model.log.clone();
    let stored = records(&log, 0).map(|(id, _)| id).collect();
    let lost = model.acked.difference(&stored).count();
    if lost > 0 {
        model.problems.push(format!("{lost} acknowledged messages are lost"));
    }
    for node in group.nodes.values() {
        let state = node.log.state.lock();
        if state.committed != log.len() as u64
            || node.log.content(state.start..state.committed) != log[state.start as usize..]
        {
            model.problems.push(format!("member {} ends with another log", node.log.member));
        }
        node.log.check_queue_ends(&mut model, state.committed);
    }
    let problems = std::mem::take(&mut model.problems);
    let network_state = group.net.random.lock().random();
    Outcome { problems, log_checksum: crc32fast::hash(&log), network_state }
}

/// How a history has ended.
#[derive(Debug, PartialEq)]
struct Outcome {
    problems: Vec<String>,
    log_checksum: u32,
    /// The next random number of the network, which depends on every packet.
    network_state: u64,
}

fn run(seed: u64) -> Outcome {
    Runtime::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let size = if seed.is_multiple_of(2) { 3 } else { 5 };
    let flush = if seed % 4 < 2 { FlushMode::Sync } else { FlushMode::Async };
    runtime.block_on(history(seed, size, flush))
}

#[test]
fn histories_keep_one_log() {
    if std::env::var_os("RMQ_HISTORY_SEED").is_some() {
        tracing_subscriber::fmt().without_time().with_test_writer().init();
    }
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let (first, count) = match number("RMQ_HISTORY_SEED") {
        Some(seed) => (seed, 1),
        None => (rand::random_range(0..1 << 40), number("RMQ_HISTORIES").unwrap_or(20)),
    };
    let next = AtomicU64::new(first);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + count {
                return;
            }
            let outcome = std::panic::catch_unwind(|| run(seed));
            let problems = outcome.map_or_else(|_| vec!["a panic".to_owned()], |end| end.problems);
            assert!(
                problems.is_empty(),
                "{problems:?}\nrepeat it: RMQ_HISTORY_SEED={seed} cargo test --test engine histories"
            );
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
}

#[test]
fn a_seed_repeats_its_history() {
    let is_long = std::env::var_os("RMQ_HISTORIES").is_some();
    for seed in 0..if is_long { 12 } else { 3 } {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}
