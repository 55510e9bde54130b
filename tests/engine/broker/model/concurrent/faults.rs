//! Plays the episodes of a history. Each one begins and ends with brokers that are whole.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rmq_protocol::request::codes::RequestCode;
use tokio::time::sleep;

use super::clients::PACE;
use super::cluster::{Cluster, soon};
use super::ledger::{DEAD_LETTERS, QUEUES, number_of};
use super::plan::{Episode, Fault, Loss, Part, Sequel, Shape};
use crate::broker::model::Finding;
use crate::broker::model::machine::Backup;
use crate::broker::model::steps::{Stop, one_of};
use crate::store::disk::faults::Calls;
use crate::support::damage::{Damage, Files, damaged_messages};
use crate::support::link::Weather;
use crate::support::requests::{self, field, request};

/// Time for brokers to do what they must not: to elect a leader, or to pass the leadership around.
const TEMPTATION: Duration = Duration::from_secs(5);
/// Longer than a slave needs to copy the tables again.
const SLAVE_ROUND: Duration = Duration::from_secs(12);

struct Scene<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    victim: usize,
    /// The files of the victim when the episode began.
    old: Backup,
    random: StdRng,
    story: &'a mut Vec<String>,
}

/// Returns `Break` if only an operator could make the brokers whole again.
pub async fn play(
    cluster: &mut Cluster<'_>,
    Episode { victim, fault, sequel, seed }: Episode,
    story: &mut Vec<String>,
) -> Result<ControlFlow<()>, Finding> {
    let master = cluster.master().await?;
    let victim = (master + victim) % cluster.machines.len();
    let sequel = if cluster.is_group() { sequel } else { Sequel::Nothing };
    let old = cluster.machines[victim].backup();
    let random = StdRng::seed_from_u64(seed);
    let mut scene = Scene { cluster, victim, old, random, story };
    scene.cluster.work(&mut scene.random).await;
    scene.cluster.progress().await?;
    scene.tell(format!("n{master} leads, n{victim}: {fault:?}, then {sequel:?}"));
    match fault {
        Fault::Loss(stop, loss @ (Loss::Disk | Loss::Backup))
            if victim == 0 && !scene.cluster.is_group() =>
        {
            return scene.master_forgets(stop, loss).await.map(ControlFlow::Break);
        }
        Fault::LossInMajority(Loss::Backup) => {
            return scene.majority_forgets().await.map(ControlFlow::Break);
        }
        _ => scene.inflict(fault, sequel).await?,
    }
    let cluster = scene.cluster;
    if sequel == Sequel::VictimLeads {
        // The group may refuse this as long as the victim is unfit.
        let transfer = request(RequestCode::TransferLeader, &format!("transfereeId=n{victim}"));
        sleep(PACE * scene.random.random_range(0..12)).await;
        cluster.clients.ask(&cluster.client, (victim + 1) % 3, &transfer).await;
    }
    cluster.recover().await?;
    if matches!(fault, Fault::Rot(..)) {
        // Only the checks at a start find what nobody reads.
        cluster.stop(victim, Stop::Clean).await?;
        cluster.start(victim).await?;
        cluster.recover().await?;
    }
    cluster.compare_logs().await.map(ControlFlow::Continue)
}

fn part_of(path: &Path) -> Part {
    match path.iter().next().and_then(|folder| folder.to_str()) {
        Some("commitlog") => Part::Log,
        Some("consumequeue") => Part::Queues,
        Some("group" | "group-marks") => Part::Journal,
        Some("config") => Part::Tables,
        _ => Part::Rest,
    }
}

impl Scene<'_, '_> {
    fn tell(&mut self, event: String) {
        tracing::warn!(event);
        self.story.push(event);
    }

    async fn inflict(&mut self, fault: Fault, sequel: Sequel) -> Result<(), Finding> {
        let victim = self.victim;
        let clients = self.cluster.clients;
        let conditions = self.cluster.machines[victim].conditions.clone();
        match fault {
            Fault::Down(stop) => {
                self.cluster.stop(victim, stop).await?;
                self.endure().await?;
                if clients.settings.shape == Shape::Pair && victim == 0 {
                    self.consume_on_slave().await?;
                }
            }
            Fault::Failing(calls, share, stop) => {
                conditions.failing.begin(calls, share, self.random.random());
                self.cluster.work(&mut self.random).await;
                // A leader that can write keeps leading, and its consumers wait until it can read.
                let leads = clients.master().is_none_or(|master| master.node == victim);
                if !leads || matches!(calls, Calls::Writes | Calls::Flushes) {
                    self.endure().await?;
                }
                // After a failed flush, a store accepts no message until it is restarted.
                if let Some(stop) = stop.or((calls == Calls::Flushes).then_some(Stop::Clean)) {
                    self.cluster.stop(victim, stop).await?;
                }
                conditions.failing.end();
            }
            Fault::FailingAtStart(calls) => {
                self.cluster
                    .stop(victim, one_of(&mut self.random, &[Stop::Clean, Stop::Kill]))
                    .await?;
                conditions.failing.begin(calls, 0.03, self.random.random());
                if self.cluster.start(victim).await.is_ok() {
                    self.cluster.work(&mut self.random).await;
                    self.cluster.stop(victim, Stop::Clean).await?;
                }
                conditions.failing.end();
            }
            Fault::Unwritable(stop) => {
                conditions.is_config_read_only.store(true, Ordering::SeqCst);
                self.endure().await?;
                if let Some(stop) = stop {
                    self.cluster.stop(victim, stop).await?;
                }
                conditions.is_config_read_only.store(false, Ordering::SeqCst);
            }
            Fault::Full { all } => self.fill(all).await?,
            Fault::Cut { requests } => {
                let cut = Weather {
                    no_way_there: requests,
                    no_way_back: !requests,
                    ..Weather::default()
                };
                self.cluster.set_weather(victim, cut);
                self.endure().await?;
                self.cluster.set_weather(victim, Weather::default());
            }
            Fault::DeadConnections => {
                self.cluster.links.iter().flatten().for_each(|link| link.go_silent());
                self.cluster.progress().await?;
            }
            Fault::SlowLink => self.catch_up_slowly().await?,
            Fault::Rot(part, damage) => {
                let _paused = clients.pause.write().await;
                soon(async || self.cluster.have_caught_up()).await?;
                self.damage(part, damage);
                if sequel == Sequel::AnotherLosesItsDisk {
                    let other = (victim + 1) % 3;
                    self.cluster.stop(other, Stop::Kill).await?;
                    self.cluster.machines[other].erase();
                    self.cluster.start(other).await?;
                }
            }
            Fault::Loss(stop, loss) => self.stop_and_lose(stop, loss).await?,
            Fault::LossInMajority(loss) => {
                self.leave_one_behind().await?;
                self.start_without_intact_member(loss).await?;
            }
        }
        match clients.tenure(victim) {
            None => self.cluster.start(victim).await,
            Some(_) => Ok(()),
        }
    }

    fn root(&self) -> PathBuf {
        self.cluster.machines[self.victim].root.path().to_owned()
    }

    /// Lets the fault last. The others must go on without the victim, if they can.
    async fn endure(&mut self) -> Result<(), Finding> {
        self.cluster.work(&mut self.random).await;
        let is_spare = self.victim == 1 && !self.cluster.clients.settings.sync_master;
        if self.cluster.is_group() || is_spare {
            self.cluster
                .progress()
                .await
                .map_err(|finding| format!("during the fault, {finding}"))?;
        }
        Ok(())
    }

    async fn offset_of_visitor(&self, node: usize) -> Option<i64> {
        let Cluster { clients, client, .. } = &*self.cluster;
        let question = requests::committed("Visitor", QUEUES[2]);
        field(&clients.confirmed(client, node, &question).await?, "offset")
    }

    /// Progress that a group makes on the slave survives the return of the master.
    async fn consume_on_slave(&mut self) -> Result<(), Finding> {
        let offset = self.story.len() as i64;
        let commit = requests::commit("Visitor", QUEUES[2], offset);
        if self.cluster.clients.confirmed(&self.cluster.client, 1, &commit).await.is_none() {
            return Ok(());
        }
        self.cluster.start(0).await?;
        soon(async || {
            let found = self.offset_of_visitor(0).await;
            ensure!(
                found == Some(offset),
                "{offset} is committed on the slave, the master has {found:?}"
            );
            Ok(())
        })
        .await
    }

    async fn fill(&mut self, all: bool) -> Result<(), Finding> {
        let full = if all { self.cluster.nodes() } else { self.victim..self.victim + 1 };
        for machine in &self.cluster.machines[full.clone()] {
            machine.fill(true).await;
        }
        if all && self.cluster.is_group() {
            let mut transfers = BTreeSet::new();
            for _ in 0..100 {
                let members = self.cluster.machines.iter().map(|m| m.running.broker.group_member());
                transfers.extend(members.filter_map(|member| member?.transferred_term()));
                sleep(TEMPTATION / 100).await;
            }
            ensure!(transfers.len() <= 2, "full members pass the leadership around: {transfers:?}");
        } else if !all {
            self.endure().await?;
        }
        for machine in &self.cluster.machines[full] {
            machine.fill(false).await;
        }
        Ok(())
    }

    async fn catch_up_slowly(&mut self) -> Result<(), Finding> {
        let cluster = &mut *self.cluster;
        let victim = self.victim;
        cluster.stop(victim, Stop::Kill).await?;
        let _paused = cluster.clients.pause.write().await;
        for _ in 0..5 {
            cluster
                .clients
                .send(&cluster.client, cluster.master().await?, QUEUES[0], 16, 7000)
                .await?;
        }
        // A leader connects to its followers, and a slave to its master.
        let listener = if cluster.is_group() { victim } else { 0 };
        cluster.set_weather(
            listener,
            Weather { bytes_per_second: Some(125_000), ..Weather::default() },
        );
        cluster.start(victim).await?;
        soon(async || cluster.have_caught_up()).await?;
        cluster.set_weather(listener, Weather::default());
        Ok(())
    }

    /// The copies catch up first: after a crash, nobody can tell damage at the end from a torn write.
    async fn stop_and_lose(&mut self, stop: Stop, loss: Loss) -> Result<(), Finding> {
        let _paused = self.cluster.clients.pause.write().await;
        soon(async || self.cluster.have_caught_up()).await?;
        self.cluster.stop(self.victim, stop).await?;
        self.lose(loss);
        Ok(())
    }

    /// The slave of a master that has lost its store keeps serving all that it has.
    async fn master_forgets(&mut self, stop: Stop, loss: Loss) -> Result<(), Finding> {
        let _paused = self.cluster.clients.pause.write().await;
        soon(async || self.cluster.have_caught_up()).await?;
        self.cluster.read_all(1).await?;
        self.cluster.stop(0, stop).await?;
        self.lose(loss);
        // No client uses this master, and it may refuse to start.
        drop(self.cluster.machines[0].start_again().await);
        sleep(SLAVE_ROUND).await;
        self.cluster.read_all(1).await
    }

    /// Stops all members, of which the one after the victim lacks acknowledged messages.
    async fn leave_one_behind(&mut self) -> Result<(), Finding> {
        self.cluster.stop((self.victim + 1) % 3, Stop::Clean).await?;
        self.endure().await?;
        self.cluster.stop(self.victim, Stop::Clean).await?;
        self.cluster.stop((self.victim + 2) % 3, Stop::Clean).await
    }

    async fn start_without_intact_member(&mut self, loss: Loss) -> Result<(), Finding> {
        self.lose(loss);
        self.cluster.start(self.victim).await?;
        self.cluster.start((self.victim + 1) % 3).await?;
        drop(tokio::time::timeout(TEMPTATION, self.cluster.master()).await);
        self.cluster.start((self.victim + 2) % 3).await
    }

    /// Two members cannot know that one of them was restored. The third must not erase its messages.
    async fn majority_forgets(&mut self) -> Result<(), Finding> {
        self.leave_one_behind().await?;
        let _paused = self.cluster.clients.pause.write().await;
        self.start_without_intact_member(Loss::Backup).await?;
        sleep(TEMPTATION).await;
        let mut kept = String::new();
        for machine in &self.cluster.machines {
            for path in machine.disk.files(machine.root.path()) {
                kept += &String::from_utf8_lossy(&machine.disk.content(&path).unwrap_or_default());
            }
        }
        let kept: BTreeSet<usize> =
            kept.split('<').filter_map(|at| at.get(..6)?.parse().ok()).collect();
        let erased =
            self.cluster.clients.ledger.lock().owed().filter(|m| !kept.contains(&m.0)).count();
        ensure!(erased == 0, "{erased} acknowledged messages are erased from all disks");
        Ok(())
    }

    fn lose(&mut self, loss: Loss) {
        let root = self.root();
        let machine = &mut self.cluster.machines[self.victim];
        match loss {
            Loss::File(part, damage) => self.damage(part, damage),
            Loss::QueuesOfTopic => {
                let topic = one_of(&mut self.random, &["Busy", "Quiet"]);
                machine.disk.lose(&root.join("consumequeue").join(topic));
            }
            Loss::Disk => machine.erase(),
            Loss::Backup => machine.restore(&self.old),
        }
    }

    fn damage(&mut self, part: Part, damage: Damage) {
        let root = self.root();
        let disk = self.cluster.machines[self.victim].disk.clone();
        let mut paths = disk.files(&root);
        paths.extend(Files::of(&root).iter().map(|(path, _)| path.to_owned()));
        paths.retain(|path| part_of(path.strip_prefix(&root).unwrap()) == part);
        paths.retain(|path| disk.content(path).is_none_or(|bytes| bytes != vec![0; bytes.len()]));
        // Removing the oldest file of the log counts as cleaning.
        let first = usize::from((part, damage) == (Part::Log, Damage::Deletion));
        let Some(path) = paths[first..].choose(&mut self.random) else { return };
        let name = path.strip_prefix(&root).unwrap().display();
        let Some(intact) = disk.content(path) else {
            damage.inflict(path, &self.old.files, &mut self.random);
            return self.tell(format!("  in {name}"));
        };
        disk.damage(path, damage, &self.old.image, &mut self.random);
        let damaged = disk.content(path).unwrap_or_default();
        let at = intact.iter().zip(&damaged).take_while(|(a, b)| a == b).count();
        self.tell(format!("  in {name} from byte {at}"));
        if (part, self.cluster.clients.settings.shape) == (Part::Log, Shape::Single) {
            let mut ledger = self.cluster.clients.ledger.lock();
            for message in damaged_messages(&intact, &damaged) {
                let Some(sent) = number_of(&message).and_then(|at| ledger.sent.get_mut(at)) else {
                    continue;
                };
                sent.is_destroyed |= &*message.topic == sent.queue.0;
                if &*message.topic == DEAD_LETTERS.0 {
                    sent.destroyed_letters.push(message.queue_offset.0);
                }
            }
        }
    }
}
