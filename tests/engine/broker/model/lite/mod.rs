//! Plays random histories with lite topics on one broker or on a failover group: two members of one lite
//! group subscribe, receive and acknowledge, while names expire and machines fail.

mod expected;
mod plain;
pub mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rmq_namesrv::Running;
use rmq_protocol::frame::Request;
use rmq_protocol::request::responses::ResponseCode;

use self::expected::{EXPIRY_MS, Expected};
use self::plain::PlainQueues;
use self::steps::{Harm, NAMES, Step};
use super::Finding;
use super::machine::{Clock, Machine};
use super::members::{Change, Members, Ports};
use super::steps::Stop;
use crate::broker::lite::client::{
    Action, Delivery, GROUP, LiteClient, OK, PARENT, QUICK, Start, group, lite_message, parent,
};
use crate::broker::lite::plain::{KEYS, TOPIC};
use crate::broker::lite::{pass_gradually, standing};
use crate::broker::replication::start_namesrv;
use crate::store::disk::Crash;
use crate::support::damage::Damage;
use crate::support::requests::{create_topic, purge};

/// The answer while the index of the light queues is built.
const BUSY: i32 = 42_900;
/// Time for which a receive waits if nothing has to arrive, and between two attempts.
const MOMENT: Duration = Duration::from_millis(10);
/// Seconds after which all handles have expired.
const AFTER_HANDLES: i64 = 70;

struct Member {
    client: LiteClient,
    names: BTreeSet<&'static str>,
}

struct History {
    clock: Arc<Clock>,
    /// The master.
    machine: Machine,
    followers: Option<Members>,
    members: Vec<Member>,
    expected: Expected,
    plain: PlainQueues,
    handles: Vec<Delivery>,
    /// The end of the log before each message, by its number.
    places: BTreeMap<usize, i64>,
    queues: i32,
    /// A cleaned log can lack the notes of the progress.
    has_cleaned_follower: bool,
    patience: Duration,
    _namesrv: Running,
}

pub async fn play(steps: &[Step], ports: Ports, patience: Duration) -> Result<(), Finding> {
    let mut history = History::begin(steps, ports, patience).await;
    let result = history.play(steps).await;
    let followers = history.followers.iter().flat_map(Members::followers);
    let brokers =
        Vec::from_iter(followers.chain([&history.machine]).map(|own| &own.running.broker));
    // Otherwise the leader would wait for another member to take over.
    for member in brokers.iter().filter_map(|broker| broker.group_member()) {
        member.stop().await;
    }
    join_all(brokers.iter().map(|broker| broker.stop())).await;
    result
}

impl History {
    async fn begin(steps: &[Step], ports: Ports, patience: Duration) -> Self {
        let clock = Clock::new();
        let namesrv = start_namesrv().await;
        let has_plain =
            steps.iter().any(|step| matches!(step, Step::SendPlain(_) | Step::PullPlain(_)));
        let light_keys = if has_plain { KEYS } else { "" };
        let role = format!("namesrvAddr={}\n{QUICK}{light_keys}", namesrv.local_addr());
        let (machine, followers) = match steps.first() {
            Some(Step::FoundGroup) => {
                let (leader, followers) = Members::found(&clock, ports, &role).await;
                (leader, Some(followers))
            }
            _ => (Machine::start(&clock, ports[0], role).await, None),
        };
        Self {
            clock,
            machine,
            followers,
            members: Vec::new(),
            expected: Expected::default(),
            plain: PlainQueues::new(patience),
            handles: Vec::new(),
            places: BTreeMap::new(),
            queues: 2,
            has_cleaned_follower: false,
            patience,
            _namesrv: namesrv,
        }
    }

    async fn play(&mut self, steps: &[Step]) -> Result<(), Finding> {
        self.update_parent().await?;
        self.confirmed(group(GROUP, 1000, &[])).await?;
        self.confirmed(create_topic(TOPIC)).await?;
        self.connect().await?;
        for step in steps {
            self.step(*step).await.map_err(|finding| format!("{step:?}: {finding}"))?;
        }
        self.plain.read_all(&self.machine).await?;
        self.consume_all().await
    }

    async fn confirmed(&self, request: Request) -> Result<(), Finding> {
        let answer = self.machine.peer.call(request).await;
        if answer.response_code() == ResponseCode::Success {
            Ok(())
        } else {
            Err(format!("code {}: {:?}", answer.code, answer.remark))
        }
    }

    async fn update_parent(&self) -> Result<(), Finding> {
        self.confirmed(parent(
            self.queues,
            &format!(",+lite.topic.expiration={}", EXPIRY_MS / 60_000),
        ))
        .await
    }

    /// Repeats a call while the broker builds its index.
    async fn unless_busy(&self, call: impl AsyncFn() -> i32) -> Result<(), Finding> {
        let deadline = Instant::now() + self.patience;
        loop {
            match call().await {
                OK => return Ok(()),
                BUSY if Instant::now() < deadline => tokio::time::sleep(MOMENT).await,
                code => return Err(format!("code {code}")),
            }
        }
    }

    /// Connects the members to the master, and repeats their subscriptions.
    async fn connect(&mut self) -> Result<(), Finding> {
        let mut names = Vec::from_iter(self.members.drain(..).map(|member| member.names));
        names.resize_with(2, BTreeSet::new);
        for (id, names) in ["first", "second"].into_iter().zip(names) {
            let client = LiteClient::connect(&self.machine.running, id).await;
            let list = Vec::from_iter(names.iter().copied());
            self.unless_busy(async || client.synchronize(Action::Replace, &list, None).await)
                .await?;
            self.members.push(Member { client, names });
        }
        Ok(())
    }

    fn member(&self, number: u8) -> usize {
        usize::from(number) % self.members.len()
    }

    async fn step(&mut self, step: Step) -> Result<(), Finding> {
        match step {
            Step::FoundGroup => {}
            Step::Send(name) => self.send(name).await?,
            Step::SendPlain(bits) => self.plain.send(&self.machine, bits).await?,
            Step::PullPlain(queue) => drop(self.plain.pull(&self.machine, queue).await?),
            Step::Subscribe { member, name } => self.change(member, Action::Add, name).await?,
            Step::Unsubscribe { member, name } => self.change(member, Action::Remove, name).await?,
            Step::Rewind(name) => self.rewind(name).await?,
            Step::Receive { member, max } => drop(self.receive(self.member(member), max).await?),
            Step::Acknowledge { handle } => self.acknowledge(handle.into()).await?,
            Step::Clock(seconds) => self.pass_time(seconds),
            Step::AddQueue => {
                self.queues += 1;
                self.update_parent().await?;
            }
            Step::Purge => {
                self.confirmed(purge(&format!("topic={PARENT}"))).await?;
                self.expected.take(|_| true);
            }
            Step::Clean => {
                self.machine.set_full(true).await;
                self.machine.set_full(false).await;
                self.note_start_of_log();
            }
            Step::RotUnits => self.flip("units"),
            Step::Harm(harm) => self.harm(harm).await?,
            Step::Restart(_)
            | Step::Transfer(_)
            | Step::CleanFollower(_)
            | Step::ReplaceFollower(_) => {
                self.change_machines(step).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, name: &'static str) -> Result<(), Finding> {
        let body = self.expected.send(name, self.clock.passed());
        self.places
            .insert(self.places.len(), self.machine.running.broker.store().max_physical_offset().0);
        let client = &self.members[0].client;
        self.unless_busy(async || client.try_send(lite_message(name, &body)).await).await?;
        self.machine.running.dispatched();
        Ok(())
    }

    async fn change(
        &mut self,
        member: u8,
        action: Action,
        name: &'static str,
    ) -> Result<(), Finding> {
        let index = self.member(member);
        let client = &self.members[index].client;
        self.unless_busy(async || client.synchronize(action, &[name], None).await).await?;
        match action {
            Action::Remove => self.members[index].names.remove(name),
            _ => self.members[index].names.insert(name),
        };
        Ok(())
    }

    async fn rewind(&mut self, name: &'static str) -> Result<(), Finding> {
        let client = &self.members[0].client;
        self.unless_busy(async || {
            client.synchronize(Action::Add, &[name], Some(Start::Policy(1))).await
        })
        .await?;
        self.members[0].names.insert(name);
        self.handles.retain(|delivery| delivery.name != name);
        self.expected.rewind(name);
        Ok(())
    }

    /// Returns the number of messages.
    async fn receive(&mut self, member: usize, max: i32) -> Result<usize, Finding> {
        let Member { client, names } = &self.members[member];
        let due = Vec::from_iter(names.iter().filter(|name| self.expected.must_deliver(name)));
        let received =
            client.receive_as(max, if due.is_empty() { MOMENT } else { self.patience }, None).await;
        if received.is_empty() && !due.is_empty() {
            return Err(format!("nothing is delivered of {due:?}"));
        }
        if received.len() > max as usize || received.iter().any(|own| !names.contains(&*own.name)) {
            return Err(format!("a subscriber of {names:?} gets {received:?}"));
        }
        received
            .chunk_by(|a, b| a.name == b.name)
            .try_for_each(|batch| self.expected.receive(batch))?;
        let count = received.len();
        self.handles.extend(received);
        Ok(count)
    }

    async fn acknowledge(&mut self, handle: usize) -> Result<(), Finding> {
        if self.handles.is_empty() {
            return Ok(());
        }
        let delivery = self.handles.remove(handle % self.handles.len());
        match self.members[0].client.try_acknowledge(&delivery).await {
            OK => self.expected.acknowledge(&delivery),
            code => return Err(format!("code {code} for {delivery:?}")),
        }
        Ok(())
    }

    fn pass_time(&mut self, seconds: i64) {
        let followers = self.followers.iter().flat_map(Members::followers);
        let stores = followers.chain([&self.machine]).map(|own| &**own.running.broker.store());
        pass_gradually(seconds * 1000, &Vec::from_iter(stores), |ms| self.clock.shift(ms));
        self.handles.clear();
        self.expected.pass_time(self.clock.passed());
    }

    fn note_start_of_log(&mut self) {
        let start = self.machine.running.broker.store().min_physical_offset().0;
        self.expected.take(|number| self.places[&number] < start);
        self.plain.note_start_of_log(start);
    }

    fn flip(&self, prefix: &str) {
        let Machine { disk, root, .. } = &self.machine;
        let random = &mut StdRng::seed_from_u64(self.places.len() as u64);
        let before = disk.image(Crash::Kill, random);
        for path in disk.files(&root.path().join("light")) {
            if path.file_name().unwrap().to_str().unwrap().starts_with(prefix) {
                disk.damage(&path, Damage::Flip, &before, random);
            }
        }
    }

    async fn harm(&mut self, harm: Harm) -> Result<(), Finding> {
        self.machine.stop(Stop::Clean).await;
        match harm {
            Harm::Lose(folder) => self.machine.disk.lose(&self.machine.root.path().join(folder)),
            Harm::Flip(prefix) => self.flip(prefix),
        }
        self.machine.start_again().await.unwrap();
        self.after_change(Change::Planned).await
    }

    async fn change_machines(&mut self, step: Step) -> Result<(), Finding> {
        let leader = &mut self.machine;
        let change = match (step, &mut self.followers) {
            (Step::Restart(stop), None) => {
                leader.restart(stop).await;
                if stop == Stop::Clean { Change::Planned } else { Change::Unplanned }
            }
            (Step::Restart(stop), Some(followers)) => followers.restart(leader, stop).await,
            (Step::Transfer(to), Some(followers)) => followers.transfer(leader, to).await,
            (Step::CleanFollower(which), Some(followers)) => {
                followers.clean_follower(leader, which).await;
                self.has_cleaned_follower = true;
                return Ok(());
            }
            (Step::ReplaceFollower(which), Some(followers)) => {
                followers.replace_follower(leader, which).await;
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.after_change(change).await
    }

    async fn after_change(&mut self, change: Change) -> Result<(), Finding> {
        if matches!(change, Change::Unplanned) || self.has_cleaned_follower {
            self.expected.forget_progress();
            self.pass_time(AFTER_HANDLES);
        }
        self.note_start_of_log();
        self.connect().await
    }

    /// The group must get everything that exists, and its ledger must have the rest.
    async fn consume_all(&mut self) -> Result<(), Finding> {
        self.pass_time(AFTER_HANDLES);
        for name in NAMES {
            self.change(0, Action::Add, name).await?;
        }
        let mut deadline = Instant::now() + self.patience;
        loop {
            while self.receive(0, 32).await? > 0 {
                deadline = Instant::now() + self.patience;
                while !self.handles.is_empty() {
                    self.acknowledge(0).await?;
                }
            }
            let standing = standing(&self.machine.peer, GROUP).await;
            let losses = standing.as_object().unwrap().iter().filter(|(key, _)| *key != "lag");
            let ledger =
                self.expected.check_ledger(losses.map(|(_, count)| count.as_i64().unwrap()).sum());
            match ledger.and_then(|()| {
                if standing["lag"] == 0 { Ok(()) } else { Err("a lag stays".to_owned()) }
            }) {
                Err(_) if Instant::now() < deadline => {}
                result => return result.map_err(|finding| format!("{finding}: {standing}")),
            }
        }
    }
}
