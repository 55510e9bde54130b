//! The part of a history that only a pair has: the faults of its controllers, and its promises.

use std::path::Path;

use openraft::async_runtime::WatchReceiver;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rmq_consensus::doubt::Doubt;
use rmq_consensus::local::LocalLog;
use rmq_consensus::member::Member;
use rmq_consensus::pair::WitnessAt;
use tokio::time::{sleep, sleep_until};

use super::Fault::*;
use super::{History, run_with};
use crate::consensus::controllers::{Bug, CONTROLLERS, FILE, controller_at, host_of};
use crate::consensus::group::Node;
use crate::consensus::logs::offset;
use crate::store::disk::faults::Calls;
use crate::store::disk::{Crash, MemDisk};
use crate::support::damage::Damage;

impl History {
    /// A copy that its leader calls in sync has all that the leader has committed.
    pub(super) fn check_copies(&self) -> Result<(), String> {
        let Some(leader) = self.group.leader() else { return Ok(()) };
        let in_sync = leader.member.redundancy().map(|known| known.in_sync).unwrap_or_default();
        let committed = offset(leader.log.state.lock().committed);
        // Of three copies, a majority is enough.
        let has_witness = leader.member.witness().is_some() && leader.member.voters().len() == 2;
        let lacks = |id: &&u64| {
            let is_behind = self.group.nodes.get(id).is_some_and(|copy| copy.log.end() < committed);
            has_witness && is_behind && !self.hurt.contains_key(id)
        };
        in_sync.iter().find(lacks).map_or(Ok(()), |id| Err(format!("member {id} is not in sync")))
    }

    pub(super) async fn step_of_controller(&mut self) {
        let Self { group, controller_backups: backups, .. } = self;
        let id = *CONTROLLERS.choose(&mut group.random).unwrap();
        let member = group.random.random_range(0..group.size);
        let fault = self.faults.choose(&mut group.random).copied();
        match (group.random.random_range(0..30), fault) {
            (0, _) => group.stop_controller(id, Crash::Kill),
            (1, _) => group.stop_controller(id, Crash::PowerCut),
            (2..7, _) => group.start_controllers(),
            (7, _) => group.net.lock().cut.extend([(member, id), (id, member)]),
            (8, _) => {
                let net = group.net.lock();
                backups.insert(
                    id,
                    net.controllers[&id].lock().disk.image(Crash::Kill, &mut group.random),
                );
            }
            (9, Some(OneWayCut)) => _ = group.net.lock().cut.insert((id, member)),
            (9, Some(DeadConnections)) => _ = group.net.lock().dead.insert((member, id)),
            (9, Some(FailingCalls)) => {
                let calls = *Calls::ALL.choose(&mut group.random).unwrap();
                let failing = group.net.lock().controllers[&id].lock().failing.clone();
                failing.begin(calls, 0.5, group.random.random());
            }
            (9..11, Some(fault @ (NewDisk | OldDisk | DamagedJournal))) => {
                tracing::info!(id, ?fault, "fault");
                group.stop_controller(id, Crash::Kill);
                let net = group.net.lock();
                let controller = &mut *net.controllers[&id].lock();
                match (fault, backups.get(&id)) {
                    (OldDisk, Some(old)) => {
                        controller.disk = MemDisk::from_image(old);
                        controller.identity += 1;
                    }
                    (DamagedJournal, Some(old)) => {
                        // Old content in the same file cannot be noticed.
                        let kinds = Damage::ALL.into_iter().filter(|kind| *kind != Damage::OldCopy);
                        let damage = kinds.choose(&mut group.random).unwrap();
                        controller.disk.damage(Path::new(FILE), damage, old, &mut group.random);
                    }
                    _ => controller.disk = MemDisk::new(false),
                }
            }
            // Long enough for a leader that is alone to take a local witness.
            (11..13, _) => sleep(group.timing().response() * 4).await,
            // The threads of a real store would make its backup differ between runs.
            (13..16, _) if !group.has_real_stores || !group.nodes.contains_key(&member) => {
                let backup = group.machines[&member].after(Crash::Kill, &mut group.random);
                self.unmarked_copies.insert(member, backup);
            }
            (16..19, _) => self.restore_unmarked(member).await,
            _ => {}
        }
    }

    /// Puts back a backup that nothing marks, while the other broker has all entries and can be asked.
    /// `restores.rs` has the other cases.
    async fn restore_unmarked(&mut self, id: u64) {
        let group = &mut self.group;
        let is_plain_pair = group.machines.len() == 2 && self.hurt.is_empty();
        if !is_plain_pair || !group.is_copied(id) || group.has_stopped_itself(1 - id) {
            return;
        }
        let Some(backup) = self.unmarked_copies.remove(&id) else { return };
        tracing::info!(id, "restore");
        group.stop(id, Some(Crash::Kill)).await;
        self.hurt.insert(id, group.model.lock().log.len() as u64);
        group.machines.insert(id, backup);

        group.machines[&(1 - id)].heal();
        group.net.lock().cut.retain(|link| ![(0, 1), (1, 0)].contains(link));
        let noise = std::mem::take(&mut group.net.lock().noise);
        group.start([id]).await.unwrap();
        sleep(group.timing().failover()).await;
        group.net.lock().noise = noise;
    }

    /// Both copies, or one copy and its witness if the other is dead and has not been ahead.
    pub(super) async fn majority_of_pair(&mut self) -> Vec<u64> {
        let everyone = self.group.machines.keys().copied().chain(CONTROLLERS).collect();
        let Self { group, hurt, .. } = self;
        let id = group.random.random_range(0..2);
        let is_whole = |id| {
            let can_lead = |node: &Node| node.member.abstention().is_none();
            !hurt.contains_key(&id) && group.nodes.get(&id).is_some_and(can_lead)
        };
        if group.machines.len() > 2 || !is_whole(id) {
            return everyone;
        }
        if is_whole(1 - id) && group.random.random() {
            return vec![0, 1];
        }
        group.stop(1 - id, Some(Crash::Kill)).await;
        group.start_controllers();
        // The last report of the dead copy can still be on its way to the witness.
        let last_arrival = group.net.lock().last_arrival();
        sleep_until(last_arrival).await;
        sleep(group.heartbeat * 2).await;
        let member = &group.nodes[&id].member;
        // The metrics lack a change of the voters whose entry still waits for the disk.
        group.machines[&id].heal();
        let voter_sets = member.raft.with_raft_state(|state| {
            state.membership_state.effective().membership().get_joint_config().len()
        });
        let is_changing = voter_sets.await.unwrap_or_else(|_| voter_sets_in_metrics(member)) > 1;
        // A copy that has heard of later entries at its start cannot know that it never had them.
        let own = member.progress();
        let knows_more = |id: &u64| group.net.lock().controllers[id].lock().last() > own.last;
        if own.doubt != Doubt::None || CONTROLLERS.iter().any(knows_more) {
            return everyone;
        }
        let Some(witness) = member.witness().filter(|_| !is_changing) else { return everyone };
        let Some(number) = controller_at(&witness.address) else {
            if host_of(&witness) != Some(id) {
                return everyone;
            }
            CONTROLLERS.into_iter().for_each(|id| group.stop_controller(id, Crash::Kill));
            return vec![id];
        };
        let net = group.net.lock();
        let may_vote = net.controllers[&number].lock().offer(number) == Some(witness);
        if may_vote { vec![id, number] } else { everyone }
    }

    /// A member that has lost entries waits for its witness. If that is lost too, or ran in this member,
    /// the operator must act.
    pub(super) async fn recover_without_witness(&self) {
        let group = &self.group;
        // A member that has just started does not know its witness yet.
        sleep(group.heartbeat).await;
        let is_lost = |(member, address): (u64, String)| {
            let Some(number) = controller_at(&address) else { return false };
            let offer = group.net.lock().controllers[&number].lock().offer(number);
            offer != Some(WitnessAt::new(member, address))
        };
        let is_host_in_doubt = |(member, address): (u64, String)| {
            let host = host_of(&WitnessAt::new(member, address));
            host.is_some_and(|id| group.nodes[&id].member.doubt() != Doubt::None)
        };
        let members = || group.nodes.values().flat_map(|node| node.member.progress().members);
        if members().any(is_lost) || members().any(is_host_in_doubt) {
            let in_doubt = group.nodes.values().filter(|node| node.member.doubt() != Doubt::None);
            in_doubt.for_each(|node| node.recover_without([].into()));
        }
    }
}

/// All that is known of a member whose Raft library has stopped.
fn voter_sets_in_metrics(member: &Member) -> usize {
    let voters = member.raft.metrics().borrow_watched().membership_config.clone();
    voters.membership().get_joint_config().len()
}

#[test]
fn planted_bugs_of_a_witness_are_noticed() {
    for (bug, known_seed) in
        [(Bug::VotesForStaleCopy, 17), (Bug::ForgetsAtRestart, 7), (Bug::RecordsNoEntries, 2)]
    {
        let fails = |seed: &u64| {
            let outcome = std::panic::catch_unwind(|| run_with(*seed, 2, Some(bug)));
            let problem = outcome.unwrap_or_else(|_| Err("a panic".to_owned())).err();
            let Some(problem) = problem else { return false };
            println!("{bug:?}: seed {seed}: {problem}");
            run_with(*seed, 2, None).expect("the same history without the bug");
            true
        };
        // A change of the code can change what a seed does.
        let mut seeds = known_seed..known_seed + 1000;
        assert!(seeds.any(|seed| fails(&seed)), "{bug:?} goes unnoticed");
    }
}
