//! A simulated group: the real members on simulated disks, network and clock.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rmq_consensus::catch_up;
use rmq_consensus::doubt::Doubt;
use rmq_consensus::leader::{self, Leadership};
use rmq_consensus::local::{LocalLog, LocalSettings, Scope, Work};
use rmq_consensus::member::Member;
use rmq_consensus::pair::Contact;
use rmq_consensus::raft_log::RaftLog;
use rmq_consensus::storage::Storage;
use rmq_consensus::types::runtime::Runtime;
use rmq_consensus::types::timing::Timing;
use rmq_store::{Disk, FlushMode};
use rmq_util::clock::TimestampMs;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::controllers::CONTROLLERS;
use super::local::{Files, Model, SimLog, SlowFlush};
use super::logs::{FileLog, StoreLog, records};
use super::network::{Net, SimDial};
use super::settings::{QueueEnds, Role, SimSettings, new_home};
use crate::store::disk::faults::Failing;
use crate::store::disk::{Crash, ENOSPC, Hook, MemDisk, Op, Verdict};

/// Heartbeats within which a group must do what a test waits for.
const PATIENCE: u32 = 900;

/// Whether `path` belongs to a table, or is a folder of tables.
pub fn is_of_table(path: &Path) -> bool {
    path.starts_with("/config") || path.starts_with("/group/tables")
}

/// The faults of a disk. Its clock stands still, because the tables contain the time.
struct Conditions {
    failing: Arc<Failing>,
    refuses_tables: Arc<AtomicBool>,
}

impl Hook for Conditions {
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op.changes() && is_of_table(path) && self.refuses_tables.load(Ordering::SeqCst) {
            return Verdict::Fail(ENOSPC);
        }
        self.failing.before(disk, op, path)
    }

    fn now(&self) -> TimestampMs {
        TimestampMs(1_700_000_000_000)
    }
}

/// What outlives the process of a member.
pub struct Machine {
    /// Has the Raft log, the tables and a [`FileLog`].
    pub disk: MemDisk,
    pub failing: Arc<Failing>,
    pub refuses_tables: Arc<AtomicBool>,
    /// The disk of a real store.
    pub store: MemDisk,
    /// With the account files, from the first start of a member that has accounts.
    home: Option<Arc<TempDir>>,
    queue_ends: Arc<Mutex<QueueEnds>>,
    /// What the queues of a [`FileLog`] say is committed.
    pub committed: u64,
    /// Changes when the disk is restored from a copy.
    pub identity: u64,
    pub boots: u64,
}

impl Machine {
    pub fn new() -> Self {
        Self {
            disk: MemDisk::new(false),
            failing: Arc::default(),
            refuses_tables: Arc::default(),
            store: MemDisk::new(false),
            home: None,
            queue_ends: Arc::default(),
            committed: 0,
            identity: 0,
            boots: 0,
        }
    }

    /// Ends all faults of the disk.
    pub fn heal(&self) {
        self.failing.end();
        self.refuses_tables.store(false, Ordering::SeqCst);
    }

    /// A copy with what `crash` leaves.
    pub fn after(&self, crash: Crash, random: &mut StdRng) -> Self {
        Self {
            disk: MemDisk::from_image(&self.disk.image(crash, random)),
            failing: Arc::default(),
            store: MemDisk::from_image(&self.store.image(Crash::Kill, random)),
            refuses_tables: Arc::default(),
            home: self.home.clone(),
            queue_ends: Arc::new(Mutex::new(self.queue_ends.lock().clone())),
            committed: self.committed,
            identity: self.identity,
            boots: self.boots + u64::from(crash == Crash::PowerCut),
        }
    }
}

/// The process of a member.
pub struct Node {
    pub log: Arc<SimLog>,
    pub member: Arc<Member>,
    pub leadership: watch::Receiver<Leadership>,
    pub flusher: Arc<SlowFlush>,
    tasks: JoinSet<()>,
}

impl Node {
    /// Does what `rmq cluster recover` asks of a member.
    pub fn recover_without(&self, lost: BTreeSet<u64>) {
        let Ok(()) = self.member.recover_after::<!>(lost, || Ok(()));
    }
}

pub struct Group {
    pub machines: BTreeMap<u64, Machine>,
    pub nodes: BTreeMap<u64, Node>,
    pub net: Arc<Mutex<Net>>,
    pub model: Arc<Mutex<Model>>,
    pub random: StdRng,
    pub next_message: u64,
    // The settings with which members start.
    pub size: u64,
    pub flush: FlushMode,
    pub heartbeat: Duration,
    pub per_file: u64,
    pub has_real_stores: bool,
    pub has_accounts: bool,
    /// The members that have a new address.
    pub moved: BTreeSet<u64>,
}

/// The network and its members refer to each other, and a real store has threads. Either would keep the
/// files of each history open until the process runs out of descriptors.
impl Drop for Group {
    fn drop(&mut self) {
        self.net.lock().members.clear();
        if !std::thread::panicking() {
            self.nodes.values().for_each(|node| close_store(&node.log));
        }
    }
}

/// Runs `history` with a group whose members are not started yet.
pub fn simulate<T>(seed: u64, size: u64, history: impl AsyncFnOnce(Group) -> T) -> T {
    if std::env::var_os("RMQ_HISTORY_SEED").is_some() {
        drop(tracing_subscriber::fmt().without_time().with_test_writer().try_init());
    }
    Runtime::seed(seed);
    let group = Group {
        machines: (0..size).map(|id| (id, Machine::new())).collect(),
        nodes: BTreeMap::new(),
        net: Arc::new(Mutex::new(Net::new(StdRng::seed_from_u64(!seed)))),
        model: Arc::default(),
        random: StdRng::seed_from_u64(seed),
        next_message: 0,
        size,
        flush: FlushMode::Sync,
        heartbeat: Timing::default().heartbeat,
        per_file: 128,
        has_real_stores: false,
        has_accounts: false,
        moved: BTreeSet::new(),
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    without_panics(|| runtime.block_on(history(group)))
}

/// Runs `work`, and fails if a task on this thread has panicked. That only stops its member, which a
/// history may allow for other reasons.
fn without_panics<T>(work: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    thread_local!(static HAS_PANICKED: Cell<bool> = const { Cell::new(false) });
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            HAS_PANICKED.set(true);
            print(panic);
        }));
    });

    HAS_PANICKED.set(false);
    let result = work();
    assert!(!HAS_PANICKED.get(), "a task has panicked");
    result
}

impl Group {
    pub fn address(&self, id: u64) -> String {
        format!("{}-{id}", if self.moved.contains(&id) { "moved" } else { "node" })
    }

    pub fn timing(&self) -> Timing {
        Timing { heartbeat: self.heartbeat }
    }

    /// Starts those of `ids` that do not run, on disks that work.
    pub async fn start(&mut self, ids: impl IntoIterator<Item = u64>) -> Result<(), String> {
        for id in ids {
            self.machines[&id].heal();
            self.try_start(id)
                .await
                .map_err(|error| format!("member {id} does not start: {error}"))?;
        }
        Ok(())
    }

    pub async fn try_start(&mut self, id: u64) -> io::Result<()> {
        if self.nodes.contains_key(&id) {
            return Ok(());
        }
        tracing::info!(id, flush = ?self.flush, "start");
        let machine = self.machines.get_mut(&id).unwrap();
        let seed = self.random.random();
        machine.disk.seed(seed);
        machine.disk.set_hook(Arc::new(Conditions {
            failing: machine.failing.clone(),
            refuses_tables: machine.refuses_tables.clone(),
        }));
        if self.has_accounts && machine.home.is_none() {
            machine.home = Some(Arc::new(new_home()));
        }
        let home = machine.home.as_ref().map(|home| home.path());
        let (to_do, work) = mpsc::unbounded_channel();
        let settings = SimSettings::open(
            &machine.disk,
            Role::Member,
            home,
            machine.queue_ends.clone(),
            to_do.clone(),
        )?;
        settings.tables.check(machine.disk.exists(Path::new("/group/state.json"))?);
        let mut raft_log =
            RaftLog::open(Arc::new(machine.disk.clone()), "/group".into(), self.per_file)?;
        raft_log.note_identity(machine.identity)?;
        let files = if self.has_real_stores {
            Files::Real(StoreLog::open(&machine.store))
        } else {
            Files::Simple(FileLog::open(&machine.disk, machine.committed)?)
        };
        let settings = Arc::new(settings);
        let model = self.model.clone();
        let log =
            Arc::new(SimLog { member: id, files, settings, model, to_do, state: Mutex::default() });
        let flusher = Arc::new(SlowFlush::new(seed));
        let storage = Storage {
            member: id,
            raft_log: Mutex::new(raft_log),
            log: log.clone(),
            settings: log.settings.clone(),
            applied: 0.into(),
            led: 0.into(),
            closing: false.into(),
            flush: self.flush,
            flusher: flusher.clone(),
            pending_flushes: Mutex::default(),
            boot: machine.boots.to_string(),
        };
        let dial = SimDial { from: id, net: self.net.clone() };
        let timing = self.timing();
        let member = Member::start(storage, dial.clone(), timing).await;
        let member = Arc::new(member.inspect_err(|_| close_store(&log))?);
        self.net.lock().members.insert(self.address(id), member.clone());
        self.net.lock().dead.retain(|(from, _)| *from != id);
        let members = (0..self.size.max(id + 1)).map(|id| (id, self.address(id))).collect();
        note_witnesses(&member, &self.net.lock());
        let mut tasks = JoinSet::new();
        tasks.spawn(catch_up::run(member.clone(), dial, members));
        let (sender, leadership) = watch::channel(Leadership::default());
        tasks.spawn(leader::run(member.clone(), work, sender));
        if self.size == 2 {
            self.net.lock().lease = timing.lease();
            tasks.spawn(keep_witness(member.clone(), self.net.clone(), self.heartbeat));
        }
        self.nodes.insert(id, Node { log, member, leadership, flusher, tasks });
        Ok(())
    }

    /// Ends a member with `crash`, or cleanly.
    pub async fn stop(&mut self, id: u64, crash: Option<Crash>) {
        let Some(Node { log, member, tasks, .. }) = self.nodes.remove(&id) else { return };
        tracing::info!(id, ?crash, "stop");
        self.net.lock().members.remove(&self.address(id));
        if self.size == 2 && member.raft.is_leader() {
            self.close_connections_to_witnesses(id);
        }
        drop(tasks);
        // A real store is always closed, and must not get ahead of the Raft log meanwhile.
        if crash.is_none() || self.has_real_stores {
            member.stop().await;
            close_store(&log);
        }
        if crash.is_none() {
            log.settings.tables.save();
            if log.flush().is_ok() {
                member.closed();
            }
        }
        let mut next = self.machines[&id].after(crash.unwrap_or(Crash::Kill), &mut self.random);
        let has_queues = crash.is_none() || self.random.random();
        next.committed = log.committed().filter(|_| has_queues).map_or(0, |end| end.0 as u64);
        self.machines.insert(id, next);
        // What the dead process still does has no effect on the new disk.
        log.follow(u64::MAX);
        member.stop().await;
    }

    fn close_connections_to_witnesses(&self, from: u64) {
        let net = self.net.lock();
        for (_, controller) in
            net.controllers.iter().filter(|(id, _)| !net.cut.contains(&(from, **id)))
        {
            if let Some(witness) = &mut controller.lock().witness {
                witness.end_lease();
            }
        }
    }

    pub fn start_controllers(&mut self) {
        for id in CONTROLLERS {
            self.net.lock().controllers[&id].lock().start(&mut self.random);
        }
    }

    pub fn stop_controller(&mut self, id: u64, crash: Crash) {
        tracing::info!(id, ?crash, "stop");
        self.net.lock().controllers[&id].lock().stop(crash, &mut self.random);
    }

    /// Whether another voter runs that has all entries of the running member `id`, and all tables. After a
    /// snapshot, a member has the entries before it has copied the tables.
    pub fn is_copied(&self, id: u64) -> bool {
        let Some(last) = self.nodes.get(&id).map(|node| node.member.progress().last) else {
            return false;
        };
        let mut others = self.nodes.iter().filter(|(other, _)| **other != id);
        others.any(|(other, Node { member, .. })| {
            member.voters().contains(other)
                && member.progress().last >= last
                && member.storage.settings.is_complete()
        })
    }

    /// Waits until a pair survives the loss of any one process.
    pub async fn until_whole(&mut self) -> Result<(), String> {
        self.settle().await?;
        // A leader needs this long to notice that its witness has become silent.
        tokio::time::sleep(self.timing().failover()).await;
        self.until("a whole pair", async |group| {
            let Some(member) = group.leader().map(|node| &node.member) else { return false };
            let Some(known) = member.redundancy() else { return false };
            let has_third = member.voters().len() == 3 && member.witness().is_none();
            known.in_sync.len() + 1 == member.voters().len()
                && (known.witness == Contact::Answers || has_third)
        })
        .await?;
        self.settle().await
    }

    /// Whether the process of the member runs, and its Raft library has stopped.
    pub fn has_stopped_itself(&self, id: u64) -> bool {
        let Some(node) = self.nodes.get(&id) else { return false };
        node.member.raft.metrics().borrow_watched().running_state.is_err()
    }

    pub fn leader(&self) -> Option<&Node> {
        let leaders = self.nodes.values().filter(|node| node.leadership.borrow().is_mine);
        leaders.max_by_key(|node| node.leadership.borrow().term)
    }

    /// Lets a member remove old entries in the background.
    pub fn clean(&mut self, id: u64) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let member = node.member.clone();
        let to_do = node.log.to_do.clone();
        node.member.flush_raft_log();
        node.tasks.spawn(async move { member.clean(&to_do).await });
    }

    /// Lets a member save its tables, and copy the offsets of its leader if it can reach that.
    pub fn tend_tables(&self, id: u64) {
        let Some(node) = self.nodes.get(&id) else { return };
        node.log.settings.tables.save();
        let Some(leader) = node.leadership.borrow().leader.filter(|leader| *leader != id) else {
            return;
        };
        let is_cut =
            [(id, leader), (leader, id)].iter().any(|link| self.net.lock().cut.contains(link));
        let leader = self.nodes.get(&leader).filter(|leader| leader.leadership.borrow().is_mine);
        if let Some(leader) = leader.filter(|_| !is_cut) {
            node.log.settings.tables.copy_offsets(&leader.log.settings.tables);
        }
    }

    /// Does what brokers and their supervisors do from time to time.
    async fn tend(&mut self) -> Result<(), String> {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.tend_tables(id);
            let log = &self.nodes[&id].log;
            if let Some(leader) = self.leader().filter(|_| !log.settings.is_complete()) {
                drop(leader.log.to_do.send(Work::Settings(Scope::All)));
            }
            if self.has_stopped_itself(id)
                || matches!(&log.files, Files::Simple(log) if log.is_poisoned())
            {
                self.stop(id, None).await;
                self.start([id]).await?;
            }
            self.clean(id);
        }
        Ok(())
    }

    /// The first broken promise.
    pub fn check(&self) -> Result<(), String> {
        let model = self.model.lock();
        let net = self.net.lock();
        net.problems.iter().chain(&model.problems).next().cloned().map_or(Ok(()), Err)
    }

    pub async fn until(
        &mut self,
        what: &str,
        mut is_done: impl AsyncFnMut(&mut Self) -> bool,
    ) -> Result<(), String> {
        tracing::info!(what, "waiting");
        for round in 1..PATIENCE {
            self.check()?;
            if is_done(self).await {
                return Ok(());
            }
            tokio::time::sleep(self.heartbeat.max(Timing::default().heartbeat)).await;
            if round % 10 == 0 {
                self.tend().await?;
            }
        }
        let states: Vec<_> = self.nodes.values().map(|node| node.member.progress()).collect();
        let tables = self.nodes.values().map(|node| &node.log.settings);
        let tables = Vec::from_iter(tables.map(|tables| (tables.is_complete(), tables.all())));
        Err(format!("waited in vain for {what}\n{states:?}\n{tables:?}"))
    }

    /// Sends a message to each new leader, until one is acknowledged.
    pub async fn acknowledge(&mut self, what: &str) -> Result<(), String> {
        let id = self.next_message;
        self.next_message += 1;
        self.until(what, async |group| {
            let is_acked = group.model.lock().acked.contains(&id);
            if let Some(leader) = group.leader().filter(|node| !is_acked && !node.log.awaits(id)) {
                leader.log.send(id, 8);
            }
            is_acked
        })
        .await
    }

    /// Waits until all running members vote and are equal, and checks that no message is lost.
    pub async fn settle(&mut self) -> Result<(), String> {
        self.acknowledge("an acknowledgement by a sound group").await?;
        self.until("equal members", async |group| {
            let (Some(leader), len) = (group.leader(), group.model.lock().log.len()) else {
                return false;
            };
            let settings = leader.log.settings.all();
            let last = leader.member.progress().last;
            group.nodes.values().all(|Node { log, member, .. }| {
                (log.state.lock().committed, log.end().0) == (len as u64, len as i64)
                    && member.raft.metrics().borrow_watched().last_applied == last
                    && log.settings.all() == settings
                    && log.settings.is_complete()
                    && member.doubt() == Doubt::None
                    && member.former_voters().is_empty()
            })
        })
        .await?;
        self.nodes.values().for_each(|node| node.log.check());
        self.check()?;
        let model = self.model.lock();
        match model.acked.difference(&records(&model.log, 0).map(|(id, _)| id).collect()).count() {
            0 => Ok(()),
            lost => Err(format!("{lost} acknowledged messages are lost")),
        }
    }
}

/// Does what a member of a pair does with the answers of its controllers.
async fn keep_witness(member: Arc<Member>, net: Arc<Mutex<Net>>, heartbeat: Duration) {
    let own = member.storage.member;
    loop {
        tokio::time::sleep(heartbeat * 5).await;
        for (address, other) in &net.lock().members {
            member.note_address(other.storage.member, address.clone());
        }
        note_witnesses(&member, &net.lock());
        let Some(known) = member.redundancy() else { continue };
        let wanted = {
            let net = net.lock();
            let reached = net.controllers.iter().filter(|(id, _)| !net.cut.contains(&(own, **id)));
            let mut offers = reached.filter_map(|(id, controller)| controller.lock().offer(*id));
            offers.find(|offer| Some(offer) != member.witness().as_ref())
        };
        drop(member.keep_voters(None, wanted.filter(|_| known.witness == Contact::Missing)).await);
    }
}

/// Each controller that a broker reaches names its witness.
fn note_witnesses(member: &Member, net: &Net) {
    for (id, controller) in &net.controllers {
        if !net.cut.contains(&(member.storage.member, *id))
            && let Some(offer) = controller.lock().offer(*id)
        {
            member.note_address(offer.member, offer.address);
        }
    }
}

fn close_store(log: &SimLog) {
    if let Files::Real(real) = &log.files {
        log.is_dispatched();
        real.store.close().unwrap();
    }
}
