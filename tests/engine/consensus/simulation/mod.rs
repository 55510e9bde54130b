//! Histories of a simulated group. Each draws its settings and a few kinds of fault. After each round of
//! faults, only a majority is made sound, and must acknowledge a message. In the end all members must
//! be equal, have everything that was confirmed, and keep their leader.
//!
//! A group of two has controllers with witnesses, which have faults of their own.
//!
//! `RMQ_HISTORIES=100000` or `RMQ_HISTORY_SECONDS=1800` runs more histories. A failure prints a seed,
//! which repeats its history exactly, and shows the log of the members.
#![allow(clippy::print_stdout, reason = "a run prints its seeds")]

mod pairs;
mod restores;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rmq_consensus::doubt::Doubt;
use rmq_consensus::local::{LocalLog, LocalSettings};
use rmq_consensus::members::Step;
use rmq_consensus::peers::Dial;
use rmq_store::FlushMode;
use tokio::time::sleep;

use super::controllers::{Bug, CONTROLLERS};
use super::group::{Group, Machine, is_of_table, simulate};
use super::local::Files;
use super::logs::{FileLog, LOG_FILE, LOG_SIZE, offset, record};
use super::network::SimDial;
use super::operator::Operator;
use crate::store::disk::faults::Calls;
use crate::store::disk::{Crash, Image, MemDisk};
use crate::support::damage::Damage;
use crate::support::runs::sized;

/// Number of messages from before the group, in some histories.
const OLDER: u64 = 40;

/// What only some histories have. All have stops, kills, cuts, changed settings and changes of the leader.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    PowerCut,
    NewDisk,
    OldDisk,
    DamagedJournal,
    LostFolder,
    DamagedLog,
    LostSettings,
    DamagedTable,
    FailingCalls,
    FailingSaves,
    LargeTable,
    UnreadableLog,
    OneWayCut,
    DeadConnections,
    SlowLink,
    OtherFlushMode,
    NewAddress,
    Cleaning,
    LateMember,
    Stall,
    FarApart,
    InterruptedChange,
}
use Fault::*;

const FAULTS: [Fault; 26] = [
    PowerCut,
    PowerCut,
    NewDisk,
    OldDisk,
    DamagedJournal,
    DamagedJournal,
    LostFolder,
    DamagedLog,
    LostSettings,
    DamagedTable,
    FailingCalls,
    FailingSaves,
    UnreadableLog,
    OneWayCut,
    DeadConnections,
    SlowLink,
    OtherFlushMode,
    NewAddress,
    Cleaning,
    Cleaning,
    LateMember,
    LargeTable,
    Stall,
    Stall,
    FarApart,
    InterruptedChange,
];

struct History {
    group: Group,
    faults: Vec<Fault>,
    longest_message: usize,
    /// The members that have lost data, with the length of the log that they need to be whole again.
    hurt: BTreeMap<u64, u64>,
    /// An earlier state of each disk.
    backups: BTreeMap<u64, Image>,
    /// A copy of each machine, taken after a stop.
    copies: BTreeMap<u64, Machine>,
    /// A copy of each machine of a pair, taken at any moment.
    unmarked_copies: BTreeMap<u64, Machine>,
    operator: Operator,
    /// An earlier state of the disk of each controller.
    controller_backups: BTreeMap<u64, Image>,
}

impl History {
    fn draw(mut group: Group) -> Self {
        let random = &mut group.random;
        let count = *[1, 2, 4, 12].choose(random).unwrap();
        let mut faults: Vec<Fault> = (0..count).map(|_| *FAULTS.choose(random).unwrap()).collect();
        group.flush = *[FlushMode::Sync, FlushMode::Async].choose(random).unwrap();
        group.heartbeat = Duration::from_millis(*[30, 70, 70, 70, 1000].choose(random).unwrap());
        group.per_file = *[8, 128].choose(random).unwrap();
        group.has_real_stores = random.random_ratio(1, 5);
        group.has_accounts = random.random_ratio(1, 4);
        let flushes_folders_singly = random.random();
        for machine in group.machines.values_mut() {
            machine.disk = MemDisk::new(flushes_folders_singly);
        }
        group.net.lock().noise = (*[0.0, 0.0, 0.02].choose(random).unwrap(), 0.02);
        if !group.has_real_stores && random.random_ratio(1, 5) {
            // A member with older messages that the leader no longer has is refused, and needs an operator.
            faults.retain(|fault| *fault != Cleaning);
            for (id, machine) in &group.machines {
                // The first member was a master before, and the others were its slaves.
                let copied = if *id == 0 { OLDER } else { random.random_range(0..=OLDER) };
                let log = FileLog::open(&machine.disk, 0).unwrap();
                (0..copied).for_each(|id| log.append(&record(id, 100)).unwrap());
                log.flush().unwrap();
            }
            group.model.lock().acked.extend(0..OLDER);
            group.next_message = OLDER;
        }
        let longest_message = if faults.contains(&SlowLink) { 5000 } else { 300 };
        let hurt = (0..group.size).map(|id| (id, 0)).collect();
        Self {
            group,
            faults,
            longest_message,
            hurt,
            backups: BTreeMap::new(),
            copies: BTreeMap::new(),
            unmarked_copies: BTreeMap::new(),
            operator: Operator::default(),
            controller_backups: BTreeMap::new(),
        }
    }

    async fn run(&mut self) -> Result<(), String> {
        self.group.start(0..self.group.size).await?;
        let is_pair = self.group.size == 2;
        if is_pair {
            self.group.start_controllers();
        }
        for _ in 0..3 {
            for _ in 0..30 {
                self.send().await;
                self.check_changes()?;
                self.step().await?;
                if is_pair {
                    self.step_of_controller().await;
                    self.check_copies()?;
                }
                self.group.check()?;
            }
            let sound = if is_pair { self.majority_of_pair().await } else { self.majority() };
            self.heal(&sound).await?;
            self.group.acknowledge("an acknowledgement by a sound majority").await?;
            self.check_changes()?;
        }
        self.finish().await
    }

    fn check_changes(&self) -> Result<(), String> {
        self.group.leader().map_or(Ok(()), |leader| self.operator.check(leader))
    }

    async fn send(&mut self) {
        let Group { random, nodes, next_message, heartbeat, .. } = &mut self.group;
        sleep(*heartbeat / 10 * random.random_range(0..15)).await;
        for node in nodes.values().filter(|node| node.log.end() < offset(LOG_SIZE * 3 / 4)) {
            for _ in 0..random.random_range(0..4) {
                node.log.send(*next_message, random.random_range(0..self.longest_message));
                *next_message += 1;
            }
        }
        // Each fault meets messages on their way.
        sleep(Duration::from_millis(random.random_range(0..5))).await;
        self.hurt.retain(|id, needed| {
            nodes.get(id).is_none_or(|node| {
                node.member.doubt() != Doubt::None
                    || !node.log.settings.is_complete()
                    || node.log.state.lock().committed <= *needed
            })
        });
    }

    async fn step(&mut self) -> Result<(), String> {
        let group = &mut self.group;
        let [id, other] = [(); 2].map(|()| group.random.random_range(0..group.size));
        match (group.random.random_range(0..46), group.leader()) {
            (0, _) => group.stop(id, None).await,
            (1, _) => group.stop(id, Some(Crash::Kill)).await,
            (2..8, _) => {
                let off = (0..group.size).find(|id| !group.nodes.contains_key(id));
                group.start(off).await?;
            }
            (8..10, _) => group.net.lock().cut.extend([(id, other), (other, id)]),
            (10, _) => {
                group.net.lock().cut.extend((0..group.size).flat_map(|to| [(id, to), (to, id)]))
            }
            (11..16, _) => group.net.lock().cut.clear(),
            (16, Some(leader)) => drop(leader.member.resign(id).await),
            (17..22 | 40..44, Some(leader)) => {
                let leader = &group.nodes[&leader.log.member];
                self.operator.act(leader, &mut group.random);
            }
            (44..46, _) => group.tend_tables(id),
            (22..26, _) => group.clean(id),
            (26..29, _) => {
                self.backups
                    .insert(id, group.machines[&id].disk.image(Crash::Kill, &mut group.random));
            }
            (29..37, _) => {
                if let Some(fault) = self.faults.choose(&mut group.random).copied() {
                    tracing::info!(id, ?fault, "fault");
                    self.inflict(fault, id).await;
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn inflict(&mut self, fault: Fault, id: u64) {
        let group = &mut self.group;
        let others = 0..group.size;
        match (fault, group.nodes.get(&id)) {
            (PowerCut, Some(node))
                if node.member.storage.flush == FlushMode::Sync
                    || node.member.storage.raft_log.lock().is_alone() =>
            {
                group.stop(id, Some(Crash::PowerCut)).await;
            }
            (
                PowerCut | NewDisk | OldDisk | DamagedJournal | LostFolder | DamagedLog
                | LostSettings | DamagedTable,
                _,
            ) => {
                self.destroy(fault, id).await;
            }
            (FailingCalls, _) => {
                let calls = *Calls::ALL.choose(&mut group.random).unwrap();
                let share = *[0.05, 0.3, 1.0].choose(&mut group.random).unwrap();
                group.machines[&id].failing.begin(calls, share, group.random.random());
                drop(group.try_start(id).await);
            }
            (FailingSaves, _) => group.machines[&id].refuses_tables.store(true, Ordering::SeqCst),
            (LargeTable, _) => {
                _ = group.leader().inspect(|leader| leader.log.settings.add_many_topics())
            }
            (UnreadableLog, Some(node)) => node.log.state.lock().is_unreadable ^= true,
            (OneWayCut, _) => {
                let is_deaf = group.random.random();
                group
                    .net
                    .lock()
                    .cut
                    .extend(others.map(|to| if is_deaf { (to, id) } else { (id, to) }));
            }
            (DeadConnections, _) => group.net.lock().dead.extend(others.map(|to| (id, to))),
            (SlowLink, _) => group.net.lock().slow = Some(id),
            (OtherFlushMode, _) => {
                group.flush =
                    *[FlushMode::Sync, FlushMode::Async].choose(&mut group.random).unwrap();
            }
            (NewAddress, _) if !group.moved.contains(&id) => {
                for id in 0..=group.size {
                    group.stop(id, None).await;
                }
                group.moved.extend(id..group.size);
            }
            (Cleaning, any) => {
                let kept = group.random.random_range(0..6);
                let node = group.leader().filter(|_| kept < 3).or(any);
                if let Some(Files::Simple(log)) = node.map(|node| &node.log.files) {
                    drop(log.delete_old_files(kept % 3));
                }
            }
            (LateMember, _) if self.hurt.is_empty() => _ = add_late_member(group).await,
            (Stall, _) => {
                let time =
                    Duration::from_millis(*[500, 2000, 5000].choose(&mut group.random).unwrap());
                let everyone = others.chain(CONTROLLERS);
                let stalled = Vec::from_iter(everyone.filter(|_| group.random.random()));
                group.net.lock().stall(stalled, time);
                sleep(time.mul_f64(group.random.random())).await;
            }
            (FarApart, _) => {
                let one_way = *[0, 40, 150].choose(&mut group.random).unwrap();
                group.net.lock().latency = Duration::from_millis(one_way);
            }
            // The operator's request ends at any step, and the fault that follows meets the open change.
            (InterruptedChange, _) if self.hurt.is_empty() => {
                start_late_member(group).await;
                for _ in 0..3 {
                    let round_trip = group.net.lock().latency * 2 + Duration::from_millis(4);
                    let time = round_trip * group.random.random_range(0..12) / 4;
                    drop(tokio::time::timeout(time, ask_to_add_late_member(group)).await);
                    sleep(group.heartbeat * group.random.random_range(0..4)).await;
                }
            }
            _ => {}
        }
    }

    /// Lets a member lose data, if all others have theirs.
    async fn destroy(&mut self, fault: Fault, id: u64) {
        if !self.hurt.is_empty() {
            return;
        }
        let group = &mut self.group;
        let crash = group.random.random_bool(0.5).then_some(Crash::Kill);
        if group.size == 2 && fault != PowerCut && !group.is_copied(id) {
            return;
        }
        group.stop(id, if fault == PowerCut { Some(Crash::PowerCut) } else { crash }).await;
        self.hurt.insert(id, group.model.lock().log.len() as u64);
        let machine = group.machines.get_mut(&id).unwrap();
        let random = &mut group.random;
        let old =
            self.backups.remove(&id).unwrap_or_else(|| machine.disk.image(Crash::Kill, random));
        let mut files = machine.disk.files(Path::new("/"));
        files.retain(|file| match fault {
            DamagedTable => is_of_table(file),
            _ => file.to_string_lossy().starts_with("/group"),
        });
        let Some(file) = files.choose(random) else { return };
        let damage = *Damage::ALL.choose(random).unwrap();
        tracing::info!(?file, ?damage, "drawn");
        match (fault, damage) {
            (OldDisk, _) => {
                let copy = self.copies.insert(id, machine.after(Crash::Kill, random));
                if let Some(copy) = copy {
                    *machine = copy;
                    machine.identity += 1;
                }
            }
            (NewDisk, _) => *machine = Machine::new(),
            (LostSettings, _) => {
                machine.disk.lose(Path::new("/config"));
                if random.random() {
                    machine.disk.lose(Path::new("/group/tables"));
                }
            }
            (DamagedJournal | DamagedTable, _) => {
                _ = machine.disk.damage(file, damage, &old, random)
            }
            (LostFolder, Damage::OldCopy | Damage::Zeros) => {
                for inside in machine.disk.files(file.parent().unwrap()) {
                    machine.disk.damage(&inside, damage, &old, random);
                }
            }
            (LostFolder, _) => machine.disk.lose(file.parent().unwrap()),
            // Only the checksums of a real store reveal intact records of another time.
            (DamagedLog, Damage::OldCopy) => {}
            (DamagedLog, _) => _ = machine.disk.damage(Path::new(LOG_FILE), damage, &old, random),
            _ => {}
        }
    }

    /// The smallest majority of members that are whole, or all members if there is none.
    fn majority(&mut self) -> Vec<u64> {
        let Group { size, nodes, machines, random, .. } = &mut self.group;
        let mut whole: Vec<u64> = (0..*size).filter(|id| !self.hurt.contains_key(id)).collect();
        // A torn write or a snapshot can also make a member wait for others.
        whole.retain(|id| nodes.get(id).is_some_and(|node| node.member.doubt() == Doubt::None));
        whole.shuffle(random);
        match whole.get(..=*size as usize / 2) {
            Some(chosen) if !machines.contains_key(size) => chosen.to_vec(),
            _ => machines.keys().copied().collect(),
        }
    }

    /// Ends the faults of `sound`. Dead connections and slow links stay.
    async fn heal(&mut self, sound: &[u64]) -> Result<(), String> {
        tracing::info!(?sound, "healing");
        let group = &mut self.group;
        group.net.lock().cut.retain(|(from, to)| !sound.contains(from) || !sound.contains(to));
        let members = Vec::from_iter(sound.iter().copied().filter(|id| !CONTROLLERS.contains(id)));
        if members.len() < sound.len() {
            group.start_controllers();
        }
        members.iter().for_each(|id| group.machines[id].heal());
        group.nodes.values().for_each(|node| node.log.state.lock().is_unreadable = false);
        // A broker hands over if its store refuses messages, which is not a matter of consensus.
        group.machines.values().for_each(|machine| machine.failing.end());
        group.start(members).await?;
        if CONTROLLERS.iter().all(|id| sound.contains(id)) {
            self.recover_without_witness().await;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<(), String> {
        let is_pair = self.group.size == 2;
        let controllers = CONTROLLERS.into_iter().filter(|_| is_pair);
        self.heal(&Vec::from_iter(self.group.machines.keys().copied().chain(controllers))).await?;
        let group = &mut self.group;
        group.net.lock().noise = (0.0, 0.0);
        if self.faults.contains(&LateMember) || self.faults.contains(&InterruptedChange) {
            group.until("the vote of the late member", add_late_member).await?;
        }
        if is_pair {
            group.until_whole().await?
        } else {
            group.settle().await?
        }
        let leader = group.leader().unwrap().member.clone();
        let id = leader.storage.member;
        let next = (leader.storage.member + 1) % group.size;
        match group.random.random_range(0..8) {
            // A member that cannot serve is elected.
            0 => {
                group.model.lock().undispatched = Some(next);
                drop(leader.resign(next).await);
            }
            1..4 if is_pair => group.stop(id, Some(Crash::Kill)).await,
            // The leader is lost for good while another member has an empty disk.
            1 => {
                group.stop(id, Some(Crash::Kill)).await;
                group.stop(next, Some(Crash::Kill)).await;
                group.machines.insert(next, Machine::new());
                group.start([next]).await?;
                group.nodes.values().for_each(|node| node.recover_without([id].into()));
                group.acknowledge("an acknowledgement after a recovery").await?;
            }
            _ => {}
        }
        sleep(group.heartbeat * 5).await;
        group.settle().await?;
        let leader = group.leader().unwrap();
        self.operator.check(leader)?;
        let mut leadership = leader.leadership.clone();
        leadership.mark_unchanged();
        let changed =
            tokio::time::timeout(group.timing().failover() * 2, leadership.changed()).await;
        changed.map_or(Ok(()), |_| Err("a sound group loses its leader".to_owned()))
    }
}

/// Does what an operator repeats until the late member votes. Returns whether it does.
async fn add_late_member(group: &mut Group) -> bool {
    start_late_member(group).await;
    ask_to_add_late_member(group).await
}

async fn start_late_member(group: &mut Group) {
    group.machines.entry(group.size).or_insert_with(Machine::new);
    group.start([group.size]).await.unwrap();
}

async fn ask_to_add_late_member(group: &Group) -> bool {
    let id = group.size;
    let address = group.address(id);
    let Some(leader) = group.leader() else { return false };
    let dial = SimDial { from: leader.log.member, net: group.net.clone() };
    let step = leader.member.add(id, &address, &mut dial.dial(id, &address)).await;
    step.is_ok_and(|step| step == Step::Done)
}

/// Returns the checksum of the log, and the next random number of the network, which depends on every
/// packet.
fn run(seed: u64) -> Outcome {
    run_with(seed, if seed.is_multiple_of(3) { 5 } else { 3 }, None)
}

fn run_pair(seed: u64) -> Outcome {
    run_with(seed, 2, None)
}

type Outcome = Result<(u32, u64), String>;

fn run_with(seed: u64, size: u64, bug: Option<Bug>) -> Outcome {
    simulate(seed, size, async |group| {
        group.net.lock().controllers.values().for_each(|controller| controller.lock().bug = bug);
        let mut history = History::draw(group);
        let result = history.run().await;
        let History { mut group, faults, .. } = history;
        for id in 0..=group.size {
            group.stop(id, None).await;
        }
        result.map_err(|problem| format!("{:?} {faults:?}: {problem}", group.heartbeat))?;
        Ok((crc32fast::hash(&group.model.lock().log), group.net.lock().random.random()))
    })
}

#[test]
fn histories_keep_one_log() {
    check_histories(run);
}

#[test]
fn histories_of_pairs_keep_one_log() {
    check_histories(run_pair);
}

fn check_histories(run: fn(u64) -> Outcome) {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let seed = number("RMQ_HISTORY_SEED");
    let seconds = number("RMQ_HISTORY_SECONDS");
    let count = seed.and(Some(1)).or(number("RMQ_HISTORIES")).or(seconds.and(Some(1 << 40)));
    // Short runs always have the same seeds, so that only a change of the code makes them fail.
    let first = seed.or(count.map(|_| rand::random_range(0..1 << 40))).unwrap_or(0);
    let began = Instant::now();
    let mut done = 0;
    let mut failed = 0;
    let has_time = |_: &u64| seconds.is_none_or(|seconds| began.elapsed().as_secs() < seconds);
    for seed in (first..first + count.unwrap_or(sized(2, 8))).take_while(has_time) {
        let outcome = std::panic::catch_unwind(|| run(seed));
        if let Err(problem) = outcome.unwrap_or_else(|_| Err("a panic".to_owned())) {
            println!("RMQ_HISTORY_SEED={seed} {problem}");
            failed += 1;
        }
        done += 1;
    }
    println!("{done} histories");
    assert_eq!(failed, 0, "repeat one: RMQ_HISTORY_SEED=... cargo test --test engine histories");
}

#[test]
fn a_seed_repeats_its_history() {
    let is_long = std::env::var_os("RMQ_HISTORIES").is_some();
    for seed in 0..if is_long { 24 } else { sized(1, 2) } {
        assert_eq!(run(seed), run(seed), "seed {seed}");
        assert_eq!(run_pair(seed), run_pair(seed), "seed {seed}");
    }
}
