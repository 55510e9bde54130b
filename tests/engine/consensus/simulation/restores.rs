//! Histories of a pair whose operator stops, starts, moves and restores it, in any order and with pauses.
//!
//! Backups are taken and put back at any moment, and nothing marks them as copies. A restore destroys the
//! messages that only the replaced disk had. For all other messages, the histories check this:
//!
//! - A restored broker is *informed* if, in its first seconds, it reaches the other broker, or a witness
//!   that knows an entry which the backup lacks. So is one whose backup has all entries of the other broker.
//!   While every restore is informed, no acknowledged message is lost, and no broker stops. The pair needs
//!   `cluster recover` only if no copy is left of some entry, or after a power cut has torn a Raft log.
//! - After any other restore, also that of a controller, two logs can arise. No broker then removes a
//!   message that it knows to be committed. When they meet, at most one broker stops, and those that run
//!   have the same log and keep one leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rmq_consensus::doubt::Doubt;
use rmq_consensus::local::LocalLog;
use rmq_consensus::raft_log::RaftLog;
use rmq_consensus::types::LogId;
use rmq_store::FlushMode;
use tokio::time::sleep;

use super::{Outcome, check_histories};
use crate::consensus::controllers::CONTROLLERS;
use crate::consensus::group::{Group, Machine, simulate};
use crate::consensus::logs::{FileLog, content, records};
use crate::store::disk::{Crash, Image, MemDisk};

/// Time between two messages during a pause.
const TICK: Duration = Duration::from_millis(250);
/// Lengths of pauses, in ticks. A leader that is alone takes a local witness after about 12.
const PAUSES: [u32; 6] = [0, 0, 1, 4, 16, 24];
/// Ticks for which nothing disturbs a restored broker that asks the others.
const ASKING: u32 = 10;
/// Ticks within which a pair that can serve does so.
const SETTLING: u32 = 60;

struct History {
    group: Group,
    backups: BTreeMap<u64, Machine>,
    controller_backups: BTreeMap<u64, Image>,
    /// The last entry of each broker when it was last stopped.
    last_entries: BTreeMap<u64, Option<LogId>>,
    /// The brokers that were restored, and have not started since.
    restored: BTreeSet<u64>,
    /// The brokers that have stopped by themselves.
    dismissed: BTreeSet<u64>,
    /// Whether this history also starts restored brokers that are not informed.
    is_careless: bool,
    may_have_two_logs: bool,
    may_need_recovery: bool,
}

impl History {
    async fn begin(mut group: Group) -> Result<Self, String> {
        group.flush = *[FlushMode::Sync, FlushMode::Async].choose(&mut group.random).unwrap();
        group.model.lock().has_restores = true;
        group.start(0..2).await?;
        group.start_controllers();
        group.until_whole().await?;
        Ok(Self {
            is_careless: group.random.random(),
            group,
            backups: BTreeMap::new(),
            controller_backups: BTreeMap::new(),
            last_entries: BTreeMap::new(),
            restored: BTreeSet::new(),
            dismissed: BTreeSet::new(),
            may_have_two_logs: false,
            may_need_recovery: false,
        })
    }

    async fn run(&mut self) -> Result<(), String> {
        for _ in 0..2 {
            if self.group.random.random() {
                self.back_up_lone_leader().await?;
            }
            for _ in 0..16 {
                self.step().await?;
                self.random_pause().await?;
            }
            self.check_outcome().await?;
            if !self.dismissed.is_empty() {
                return Ok(());
            }
        }
        self.move_to_new_disks().await?;
        self.check_outcome().await
    }

    async fn step(&mut self) -> Result<(), String> {
        let group = &mut self.group;
        let id = group.random.random_range(0..2);
        let controller = *CONTROLLERS.choose(&mut group.random).unwrap();
        match group.random.random_range(0..24) {
            0..4 => self.stop(id).await,
            4..10 => self.start(id).await?,
            10..12 => self.back_up(id),
            12..16 => self.restore(id).await,
            16 | 21 => {
                CONTROLLERS.into_iter().for_each(|id| group.stop_controller(id, Crash::Kill))
            }
            17 => group.net.lock().cut.extend([(0, 1), (1, 0)]),
            18 => group.net.lock().cut.extend([(id, controller), (controller, id)]),
            19 => group.net.lock().cut.clear(),
            20 => group.stop_controller(controller, Crash::Kill),
            22 if self.is_careless => self.back_up_or_restore_controller(controller),
            _ => group.start_controllers(),
        }
        Ok(())
    }

    async fn random_pause(&mut self) -> Result<(), String> {
        let ticks = *PAUSES.choose(&mut self.group.random).unwrap();
        self.pause(ticks).await?;
        // The next step meets messages on their way.
        self.send_to_leaders();
        sleep(Duration::from_millis(self.group.random.random_range(0..8))).await;
        Ok(())
    }

    async fn pause(&mut self, ticks: u32) -> Result<(), String> {
        for _ in 0..ticks {
            self.send_to_leaders();
            self.tick().await?;
        }
        Ok(())
    }

    async fn tick(&mut self) -> Result<(), String> {
        sleep(TICK).await;
        for id in 0..2 {
            if self.group.has_stopped_itself(id) {
                self.note_dismissal(id)?;
                self.last_entries.insert(id, self.last_entry(id));
                self.group.stop(id, None).await;
            }
        }
        self.group.check()
    }

    fn note_dismissal(&mut self, id: u64) -> Result<(), String> {
        self.dismissed.insert(id);
        if !self.may_have_two_logs {
            return Err(format!("member {id} stops, although each restore was informed"));
        }
        if self.dismissed.len() > 1 {
            return Err("both members stop".to_owned());
        }
        Ok(())
    }

    /// All messages have one length, so that the offsets do not reveal different logs.
    fn send_to_leaders(&mut self) {
        for node in self.group.nodes.values() {
            node.log.send(self.group.next_message, 8);
            self.group.next_message += 1;
        }
    }

    async fn stop(&mut self, id: u64) {
        let group = &mut self.group;
        let Some(member) = group.nodes.get(&id).map(|node| node.member.clone()) else { return };
        let crash = group.random.random_bool(0.5).then_some(Crash::Kill);
        if crash.is_none() {
            // As a broker does before it stops. This fails unless it leads and has a follower.
            drop(member.hand_over(None).await);
        }
        self.last_entries.insert(id, member.progress().last);
        group.stop(id, crash).await;
    }

    async fn start(&mut self, id: u64) -> Result<(), String> {
        if self.group.nodes.contains_key(&id) || self.dismissed.contains(&id) {
            return Ok(());
        }
        if let Err(error) = self.group.start([id]).await {
            // It has met the other log just before it was stopped.
            return if error.contains("diverged") { self.note_dismissal(id) } else { Err(error) };
        }
        if !self.restored.remove(&id) {
            return Ok(());
        }

        let own = self.last_entry(id);
        let other = self.last_entry(1 - id);
        self.may_need_recovery |= self.last_entries[&id] > own.max(other);
        if !self.is_careless && !self.is_informed(id) {
            self.group.net.lock().cut.clear();
            Box::pin(self.start(1 - id)).await?;
        }
        if self.is_informed(id) {
            return self.pause(ASKING).await;
        }
        tracing::info!(id, "this member is not informed");
        self.may_have_two_logs = true;
        Ok(())
    }

    fn last_entry(&self, id: u64) -> Option<LogId> {
        match self.group.nodes.get(&id) {
            Some(node) => node.member.progress().last,
            None => self.last_entries[&id],
        }
    }

    fn is_informed(&self, id: u64) -> bool {
        let own = self.last_entry(id);
        let net = self.group.net.lock();
        let reaches = |other: u64| !net.cut.contains(&(id, other));
        let reaches_copy = self.group.nodes.contains_key(&(1 - id)) && reaches(1 - id);
        let mut controllers = net.controllers.iter();
        let is_warned = controllers.any(|(at, known)| reaches(*at) && known.lock().last() > own);
        reaches_copy || is_warned || own >= self.last_entry(1 - id)
    }

    /// Copies the files, or takes a snapshot of the device.
    fn back_up(&mut self, id: u64) {
        let random = &mut self.group.random;
        let crash = if random.random_ratio(1, 4) { Crash::PowerCut } else { Crash::Kill };
        tracing::info!(id, ?crash, "backup");
        self.backups.insert(id, self.group.machines[&id].after(crash, random));
    }

    /// Such a backup can elect itself. Single steps would rarely lead to one.
    async fn back_up_lone_leader(&mut self) -> Result<(), String> {
        let leader = self.group.leader().unwrap().log.member;
        self.stop(1 - leader).await;
        self.pause(16).await?;
        self.back_up(leader);
        self.start(1 - leader).await?;
        self.random_pause().await
    }

    async fn restore(&mut self, id: u64) {
        if !self.backups.contains_key(&id) || self.dismissed.contains(&id) {
            return;
        }
        self.stop(id).await;
        tracing::info!(id, "restore");
        let backup = self.backups[&id].after(Crash::Kill, &mut self.group.random);
        let replaced = self.group.machines.insert(id, backup).unwrap();
        self.restored.insert(id);
        self.may_need_recovery |= self.restored.len() > 1;

        let mut destroyed = self.stored_messages(&replaced.disk);
        for id in 0..2 {
            let disk = self.group.machines[&id].disk.clone();
            destroyed = &destroyed - &self.stored_messages(&disk);
        }
        self.group.model.lock().acked.retain(|message| !destroyed.contains(message));
    }

    /// The messages on `disk` that have an entry. A backup can also have the bytes of a later message.
    fn stored_messages(&mut self, disk: &MemDisk) -> BTreeSet<u64> {
        let copy = MemDisk::from_image(&disk.image(Crash::Kill, &mut self.group.random));
        let log = FileLog::open(&copy, 0).unwrap();
        let raft_log = RaftLog::open(Arc::new(copy), "/group".into(), self.group.per_file).unwrap();
        let Some((_, end)) = raft_log.last_before(log.end()).unwrap() else {
            return BTreeSet::new();
        };
        records(&content(&log, log.start()..end), 0).map(|(id, _)| id).collect()
    }

    fn back_up_or_restore_controller(&mut self, id: u64) {
        let group = &mut self.group;
        let Some(backup) = self.controller_backups.remove(&id) else {
            let disk = group.net.lock().controllers[&id].lock().disk.clone();
            self.controller_backups.insert(id, disk.image(Crash::Kill, &mut group.random));
            return;
        };
        tracing::info!(id, "restore");
        group.stop_controller(id, Crash::Kill);
        let mut net = group.net.lock();
        net.controllers[&id].lock().disk = MemDisk::from_image(&backup);
        net.forget_votes();
        self.may_have_two_logs = true;
    }

    /// Stops both brokers, copies their stores to files with new creation times, and starts both.
    async fn move_to_new_disks(&mut self) -> Result<(), String> {
        let mut order = [0, 1];
        order.shuffle(&mut self.group.random);
        for id in order {
            self.stop(id).await;
            self.random_pause().await?;
        }

        tracing::info!("move");
        let group = &mut self.group;
        group.machines.values_mut().for_each(|machine| machine.identity += 1);
        if group.random.random() {
            for id in CONTROLLERS {
                group.stop_controller(id, Crash::Kill);
                group.net.lock().controllers[&id].lock().identity += 1;
            }
            group.start_controllers();
        }

        order.shuffle(&mut self.group.random);
        for id in order {
            self.start(id).await?;
            self.random_pause().await?;
        }
        if self.group.random.random() {
            self.stop(order[0]).await;
        }
        Ok(())
    }

    /// Starts and connects everything, and checks the promises.
    async fn check_outcome(&mut self) -> Result<(), String> {
        self.group.net.lock().cut.clear();
        self.group.start_controllers();
        for id in 0..2 {
            self.start(id).await?;
        }
        if !self.settles().await? {
            self.recover().await?;
        }
        self.check_one_log().await?;

        let leader = self.group.leader().unwrap().log.member;
        let disk = self.group.machines[&leader].disk.clone();
        let kept = self.stored_messages(&disk);
        let mut model = self.group.model.lock();
        let lost = model.acked.difference(&kept).count();
        if lost > 0 && !self.may_have_two_logs {
            return Err(format!("{lost} acknowledged messages are lost"));
        }
        if self.may_have_two_logs {
            model.acked.retain(|message| kept.contains(message));
            // They can contain the log that was given up.
            self.backups.clear();
        }
        self.may_have_two_logs = false;
        Ok(())
    }

    async fn recover(&mut self) -> Result<(), String> {
        let nodes = &self.group.nodes;
        let states = Vec::from_iter(nodes.values().map(|node| node.member.progress()));
        let mut abstentions = nodes.values().filter_map(|node| node.member.abstention());
        let is_torn = abstentions.any(|reason| reason.contains("the journal"));
        if !self.may_need_recovery && !self.may_have_two_logs && !is_torn {
            return Err(format!("the pair does not serve\n{states:?}"));
        }

        tracing::info!("recovery");
        nodes.values().for_each(|node| node.recover_without(self.dismissed.clone()));
        if self.settles().await? {
            return Ok(());
        }
        // A member can stop only now, when the first leader contacts it.
        let nodes = self.group.nodes.values();
        nodes.for_each(|node| node.recover_without(self.dismissed.clone()));
        if self.settles().await? {
            return Ok(());
        }
        Err(format!("the pair does not serve after a recovery\n{states:?}"))
    }

    /// Whether all running brokers have followed one leader for two seconds, and have all of its entries.
    async fn settles(&mut self) -> Result<bool, String> {
        let mut calm_ticks = 0;
        for _ in 0..SETTLING {
            self.send_to_leaders();
            self.tick().await?;
            calm_ticks = if self.is_calm() { calm_ticks + 1 } else { 0 };
            if calm_ticks == 8 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_calm(&self) -> bool {
        let Some(leader) = self.group.leader() else { return false };
        self.group.nodes.values().all(|node| {
            node.leadership.borrow().leader == Some(leader.log.member)
                && node.member.progress().last == leader.member.progress().last
                && node.member.doubt() == Doubt::None
        })
    }

    async fn check_one_log(&mut self) -> Result<(), String> {
        let leader = self.group.leader().unwrap().log.clone();
        let message = self.group.next_message;
        self.group.next_message += 1;
        leader.send(message, 8);
        self.tick().await?;
        let is_acknowledged = self.group.model.lock().acked.contains(&message);
        // The leader can have proposed another witness in this very moment.
        if !self.is_calm() {
            self.tick().await?;
        }
        if !is_acknowledged || !self.is_calm() {
            return Err("a leader does not serve".to_owned());
        }

        let expected = content(leader.inner(), leader.start()..leader.end());
        for (id, node) in &self.group.nodes {
            if content(node.log.inner(), node.log.start()..node.log.end()) != expected {
                return Err(format!("member {id} follows its leader with another log"));
            }
        }
        Ok(())
    }
}

fn run(seed: u64) -> Outcome {
    simulate(seed, 2, async |group| {
        let mut history = History::begin(group).await?;
        let result = history.run().await;
        let mut group = history.group;
        for id in 0..2 {
            group.stop(id, None).await;
        }
        result?;
        Ok((crc32fast::hash(&group.model.lock().log), group.net.lock().random.random()))
    })
}

#[test]
fn histories_of_pairs_survive_restores_and_moves() {
    check_histories(run);
}
