//! Every state of two brokers and three controllers, up to symmetry. In each, the pair serves, or the
//! advice of the doctor's rule `group-no-leader` makes it serve while any copy is left.
//!
//! A seed draws which process meets which fate, their order, the pauses and the age of copies.
//! `RMQ_TEST_LONG=1` runs all states, and `RMQ_STATE_ROUNDS=10` runs each with ten seeds.
#![allow(clippy::print_stdout, reason = "a run prints its counts")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rmq_consensus::local::LocalLog;
use rmq_store::FlushMode;
use tokio::time::{sleep, timeout};

use super::controllers::CONTROLLERS;
use super::group::{Group, Machine, simulate};
use super::logs::{content, records};
use crate::store::disk::{Crash, Image, MemDisk};
use crate::support::runs::{number, sized};

/// Time within which a pair that can serve does so.
const SETTLING: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Runs,
    Stopped,
    /// It runs with a copy of its files, which may be old.
    Restored,
    Lost,
}

#[derive(Clone, Debug)]
struct State {
    brokers: Vec<Fate>,
    controllers: Vec<Fate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Serves,
    /// Both brokers were restored, and neither copy has all messages.
    ServesOldCopies,
    ServesAfterStart,
    ServesAfterRecovery,
    ServesAfterRecoveryWithLoss,
    NoCopyLeft,
}

/// All sorted lists of `len` fates.
fn sorted_lists(len: usize) -> Vec<Vec<Fate>> {
    if len == 0 {
        return vec![Vec::new()];
    }
    let mut lists = Vec::new();
    for shorter in sorted_lists(len - 1) {
        for fate in [Fate::Runs, Fate::Stopped, Fate::Restored, Fate::Lost] {
            if shorter.last() <= Some(&fate) {
                lists.push([&shorter[..], &[fate]].concat());
            }
        }
    }
    lists
}

fn all_states() -> Vec<State> {
    let mut states = Vec::new();
    for brokers in sorted_lists(2) {
        for controllers in sorted_lists(3) {
            states.push(State { brokers: brokers.clone(), controllers });
        }
    }
    states
}

struct Trial {
    group: Group,
    fates: BTreeMap<u64, Fate>,
    old_stores: BTreeMap<u64, Machine>,
    old_witnesses: BTreeMap<u64, Image>,
    has_lost_messages: bool,
}

impl Trial {
    async fn prepare(mut group: Group, mut state: State) -> Result<Self, String> {
        group.flush = *[FlushMode::Sync, FlushMode::Async].choose(&mut group.random).unwrap();
        group.start(0..2).await?;
        group.start_controllers();
        group.until_whole().await?;
        state.brokers.shuffle(&mut group.random);
        state.controllers.shuffle(&mut group.random);
        let brokers = (0..2).zip(state.brokers);
        let fates = brokers.chain(CONTROLLERS.into_iter().zip(state.controllers)).collect();
        let mut old_stores = BTreeMap::new();
        for (id, machine) in &group.machines {
            old_stores.insert(*id, machine.after(Crash::Kill, &mut group.random));
        }
        let mut old_witnesses = BTreeMap::new();
        for (id, controller) in &group.net.lock().controllers {
            old_witnesses.insert(*id, controller.lock().disk.image(Crash::Kill, &mut group.random));
        }
        group.settle().await?;
        Ok(Self { group, fates, old_stores, old_witnesses, has_lost_messages: false })
    }

    async fn fail_in_turn(&mut self) -> Result<(), String> {
        let mut failures = Vec::from_iter(self.fates.clone());
        failures.retain(|(_, fate)| *fate != Fate::Runs);
        failures.shuffle(&mut self.group.random);
        let mut restored = 0;
        for (id, fate) in failures {
            if CONTROLLERS.contains(&id) {
                self.fail_controller(id, fate);
            } else {
                self.fail_broker(id, fate).await?;
                restored += usize::from(fate == Fate::Restored);
                if restored == 2 {
                    self.accept_loss().await;
                }
            }
            let pause = *[0, 500, 6000].choose(&mut self.group.random).unwrap();
            for _ in 0..pause / 500 {
                sleep(Duration::from_millis(500)).await;
                self.group.next_message += 1;
                self.group.leader().map(|leader| leader.log.send(self.group.next_message - 1, 8));
            }
        }
        Ok(())
    }

    async fn fail_broker(&mut self, id: u64, fate: Fate) -> Result<(), String> {
        let group = &mut self.group;
        let crash = group.random.random_bool(0.5).then_some(Crash::Kill);
        group.stop(id, crash).await;
        if fate == Fate::Restored {
            if group.random.random() {
                group.machines.insert(id, self.old_stores.remove(&id).unwrap());
            }
            group.machines.get_mut(&id).unwrap().identity += 1;
            group.start([id]).await?;
        }
        Ok(())
    }

    fn fail_controller(&mut self, id: u64, fate: Fate) {
        let group = &mut self.group;
        group.stop_controller(id, Crash::Kill);
        if fate == Fate::Restored {
            let net = group.net.lock();
            let mut controller = net.controllers[&id].lock();
            controller.disk = MemDisk::from_image(&self.old_witnesses[&id]);
            controller.identity += 1;
            controller.start(&mut group.random);
        }
    }

    /// Removes from the model what the most complete running member lacks.
    async fn accept_loss(&mut self) {
        // The logs of members that have just started are still being compared.
        sleep(self.group.heartbeat).await;
        let nodes = self.group.nodes.values();
        let log = &nodes.max_by_key(|node| node.member.progress().last).unwrap().log;
        let kept = content(log.inner(), log.start()..log.end());
        let mut model = self.group.model.lock();
        let common = model.log.iter().zip(&kept).take_while(|(own, other)| own == other).count();
        let whole = records(&kept, 0).take_while(|(_, place)| place.end as usize <= common);
        let whole = Vec::from_iter(whole);
        model.log.truncate(whole.last().map_or(0, |(_, place)| place.end as usize));
        let acknowledged = model.acked.len();
        model.acked.retain(|id| whole.iter().any(|(kept, _)| kept == id));
        self.has_lost_messages |= model.acked.len() < acknowledged;
    }

    /// Fails if the pair serves without a message that it has acknowledged.
    async fn serves(&mut self) -> Result<bool, String> {
        sleep(SETTLING).await;
        if self.group.leader().is_none() {
            return self.group.check().map(|()| false);
        }
        let settled = timeout(SETTLING, self.group.settle()).await;
        settled.map_err(|_| "a leader does not serve")?.map(|()| true)
    }

    /// Starts what is stopped. Lost controllers stay away.
    async fn start_missing(&mut self) -> Result<(), String> {
        for (id, _) in self.fates.iter().filter(|(_, fate)| **fate == Fate::Stopped) {
            if CONTROLLERS.contains(id) {
                self.group.net.lock().controllers[id].lock().start(&mut self.group.random);
            } else {
                self.group.start([*id]).await?;
            }
        }
        Ok(())
    }

    async fn follow_advice(&mut self) -> Result<Outcome, String> {
        if self.serves().await? {
            let is_old = self.has_lost_messages;
            return Ok(if is_old { Outcome::ServesOldCopies } else { Outcome::Serves });
        }
        self.start_missing().await?;
        if self.group.nodes.is_empty() {
            return Ok(Outcome::NoCopyLeft);
        }
        if self.serves().await? {
            return Ok(Outcome::ServesAfterStart);
        }
        self.accept_loss().await;
        let lost: BTreeSet<u64> = (0..2).filter(|id| !self.group.nodes.contains_key(id)).collect();
        self.group.nodes.values().for_each(|node| node.recover_without(lost.clone()));
        if !self.serves().await? {
            return Err("the recovery elects no leader".to_owned());
        }
        if self.has_lost_messages {
            return Ok(Outcome::ServesAfterRecoveryWithLoss);
        }
        Ok(Outcome::ServesAfterRecovery)
    }
}

fn run(seed: u64, state: &State) -> Result<Outcome, String> {
    simulate(seed, 2, async |group| {
        let mut trial = Trial::prepare(group, state.clone()).await?;
        trial.fail_in_turn().await?;
        let outcome = trial.follow_advice().await?;
        let fates = trial.fates.values();
        if fates.filter(|fate| **fate != Fate::Runs).count() <= 1 && outcome != Outcome::Serves {
            return Err(format!("one failure ends in {outcome:?}"));
        }
        Ok(outcome)
    })
}

#[test]
fn in_each_state_a_pair_serves_or_can_be_made_to() {
    let states = all_states();
    assert_eq!(states.len(), 200);
    let number = |name| number(name).map(|number| number as usize);
    let seeds = match (number("RMQ_HISTORY_SEED"), number("RMQ_STATE_ROUNDS")) {
        (Some(seed), _) => (seed..seed + 1).step_by(1),
        (None, Some(rounds)) => (0..rounds * states.len()).step_by(1),
        (None, None) => (0..states.len()).step_by(sized(23, 1)),
    };
    let mut counts = BTreeMap::<Outcome, usize>::new();
    let mut failures = Vec::new();
    for seed in seeds {
        let state = &states[seed % states.len()];
        match run(seed as u64, state) {
            Ok(outcome) => *counts.entry(outcome).or_default() += 1,
            Err(problem) => failures.push(format!("RMQ_HISTORY_SEED={seed} {state:?}: {problem}")),
        }
    }
    println!("{counts:?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
