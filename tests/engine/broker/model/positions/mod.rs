//! Histories in which consumers keep their own positions, commit late, read from followers or a slave, and
//! stop and return, while an operator deletes and creates their topic and groups, resets them, and restores
//! the store.
//!
//! The rule: a group gets each message that was acknowledged after the group's creation, and a consumer that
//! pulls gets those of a queue in order. Only the operator and cleaning excuse a message. `history/` checks
//! that these are in the ledger.

pub mod consumer;
mod copies;
pub mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use self::consumer::{Consumer, KINDS, Kind};
use self::copies::Snapshot;
use self::steps::Step;
use super::Finding;
use super::machine::{Clock, Machine};
use super::members::{Members, Ports};
use crate::broker::java_store::place_of;
use crate::broker::replication::start_namesrv;
use crate::broker::support::{TestClient, consumer as heartbeat_of};
use crate::support::requests::{create_group, create_topic, purge, request, send};

const TOPIC: &str = "T";
/// A consumer that needs more rounds to reach the ends of the queues is stuck.
const MAX_ROUNDS: usize = 200;

#[derive(Clone, Debug)]
struct Message {
    queue: i32,
    offset: QueueOffset,
    in_log_at: i64,
    /// Whether its topic was deleted or purged, or its log file was deleted.
    is_gone: bool,
    owed_to: BTreeSet<Kind>,
    /// The groups that were reset to it. A follower can send them later messages before they return.
    may_be_passed_by: BTreeSet<Kind>,
}

struct History {
    clock: Arc<Clock>,
    master: Machine,
    members: Option<Members>,
    slave: Option<Machine>,
    /// The port for the next slave is first.
    ports: [u16; 2],
    snapshot: Option<Snapshot>,
    queues: i32,
    consumers: BTreeMap<Kind, Consumer>,
    /// By their numbers.
    messages: Vec<Message>,
}

pub async fn play(steps: &[Step], ports: Ports) -> Result<(), Finding> {
    let clock = Clock::new();
    let namesrv = start_namesrv().await;
    let role = format!("namesrvAddr={}\n", namesrv.local_addr());
    let (master, members) = if matches!(steps.first(), Some(Step::FoundGroup)) {
        let (leader, members) = Members::found(&clock, ports, &role).await;
        (leader, Some(members))
    } else {
        (Machine::start(&clock, ports[0], role).await, None)
    };
    let consumers = KINDS.map(|kind| (kind, Consumer::new(kind))).into();
    let mut history = History {
        clock,
        master,
        members,
        slave: None,
        ports: [ports[1], ports[0]],
        snapshot: None,
        queues: 2,
        consumers,
        messages: Vec::new(),
    };
    let result = history.play(steps).await;
    history.end().await;
    result
}

impl History {
    async fn play(&mut self, steps: &[Step]) -> Result<(), Finding> {
        self.put_topic().await?;
        for kind in KINDS {
            self.confirmed(create_group(&kind.group())).await?;
        }
        for &step in steps {
            self.clock.shift(1);
            self.act(step).await.map_err(|finding| format!("at {step:?}: {finding}"))?;
        }
        for kind in KINDS {
            self.read_all(kind).await?;
        }
        Ok(())
    }

    async fn end(self) {
        let brokers = Vec::from_iter(self.machines().map(|machine| &machine.running.broker));
        // Otherwise the leader would wait for another member to take over.
        for member in brokers.iter().filter_map(|broker| broker.group_member()) {
            member.stop().await;
        }
        join_all(brokers.iter().map(|broker| broker.stop())).await;
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.copies().chain([&self.master])
    }

    fn copies(&self) -> impl Iterator<Item = &Machine> {
        self.members.iter().flat_map(Members::followers).chain(&self.slave)
    }

    fn consumer(&mut self, kind: Kind) -> &mut Consumer {
        self.consumers.get_mut(&kind).unwrap()
    }

    async fn act(&mut self, step: Step) -> Result<(), Finding> {
        match step {
            Step::FoundGroup => {}
            Step::AddSlave => self.add_slave().await,
            Step::Send { queue, count } => {
                for _ in 0..count {
                    self.send(i32::from(queue) % self.queues).await?;
                }
            }
            Step::Read(kind) => drop(self.read(kind).await?),
            Step::Commit(kind) => self.consumer(kind).commit().await,
            Step::Quit(kind) => self.consumer(kind).quit().await,
            Step::FindMaster(kind) => self.find_master(kind).await,
            Step::Stray(kind, which) => self.stray(kind, which).await,
            Step::RecreateTopic => {
                self.confirmed(request(RequestCode::DeleteTopicInBroker, "topic=T")).await?;
                self.remove(|_| true);
                self.put_topic().await?;
            }
            Step::AddQueue => {
                self.queues += 1;
                self.put_topic().await?;
            }
            Step::RecreateGroup(kind) => self.recreate_group(kind).await?,
            Step::Reset { kind, to_end } => self.reset(kind, to_end).await?,
            Step::Purge => {
                self.confirmed(purge("topic=T")).await?;
                self.remove(|_| true);
            }
            Step::Expire => self.expire().await,
            Step::Restart(stop) => {
                match &mut self.members {
                    Some(members) => _ = members.restart(&mut self.master, stop).await,
                    None => self.restart_master(stop).await,
                }
                self.reconnect().await;
            }
            Step::Transfer(to) => match &mut self.members {
                Some(members) => _ = members.transfer(&mut self.master, to).await,
                None => self.promote().await?,
            },
            Step::BackUp => self.back_up(),
            Step::Restore(count) => self.restore(count).await?,
        }
        Ok(())
    }

    async fn confirmed(&self, request: Request) -> Result<Frame, Finding> {
        let answer = self.master.peer.call(request).await;
        match answer.response_code() {
            ResponseCode::Success => Ok(answer),
            code => Err(format!("refused with code {code}: {:?}", answer.remark)),
        }
    }

    async fn put_topic(&self) -> Result<(), Finding> {
        let mut request = create_topic(TOPIC);
        request.fields.set("readQueueNums", self.queues.to_string());
        request.fields.set("writeQueueNums", self.queues.to_string());
        self.confirmed(request).await.map(drop)
    }

    async fn send(&mut self, queue: i32) -> Result<(), Finding> {
        let number = self.messages.len();
        let answer = self.confirmed(send((TOPIC, queue), number, "x".repeat(300))).await?;
        let reply: SendMessageResponseHeader = answer.header().unwrap();
        self.master.running.dispatched();
        self.messages.push(Message {
            queue,
            offset: reply.queue_offset,
            in_log_at: place_of(&reply.msg_id),
            is_gone: false,
            owed_to: KINDS.into(),
            may_be_passed_by: BTreeSet::new(),
        });
        Ok(())
    }

    fn remove(&mut self, is_removed: impl Fn(&Message) -> bool) {
        for message in self.messages.iter_mut().filter(|message| is_removed(message)) {
            message.is_gone = true;
            message.owed_to.clear();
        }
    }

    /// A leader with a full disk would give way, so in a group a follower cleans. It can lead later.
    async fn expire(&mut self) {
        if let Some(members) = &self.members {
            members.clean_follower(&self.master, 0).await;
        } else {
            self.await_slave().await;
            self.master.set_full(true).await;
            self.master.set_full(false).await;
        }
        let starts = self.machines().map(|own| own.running.broker.store().min_physical_offset());
        let start = starts.max().unwrap().0;
        self.remove(|message| message.in_log_at < start);
    }

    async fn recreate_group(&mut self, kind: Kind) -> Result<(), Finding> {
        self.consumer(kind).quit().await;
        let fields = format!("groupName={},removeOffset=true", kind.group());
        self.confirmed(request(RequestCode::DeleteSubscriptionGroup, &fields)).await?;
        self.messages.iter_mut().for_each(|message| _ = message.owed_to.remove(&kind));
        self.confirmed(create_group(&kind.group())).await.map(drop)
    }

    async fn reset(&mut self, kind: Kind, to_end: bool) -> Result<(), Finding> {
        let group = kind.group();
        // As Apache does, the broker refuses the reset of a group without offsets.
        if self.master.running.broker.offsets().of_group(&group, TOPIC).is_empty() {
            return Ok(());
        }
        let member = TestClient::new(&self.master.running.address);
        member.heartbeat(&heartbeat_of("operator", &group, &[TOPIC])).await;
        let time = if to_end { -1 } else { 0 };
        let fields = format!("topic=T,group={group},timestamp={time},isForce=true");
        self.confirmed(request(RequestCode::InvokeBrokerToResetOffset, &fields)).await?;
        member.disconnect().await;
        for message in self.messages.iter_mut().filter(|message| !message.is_gone) {
            if to_end {
                message.owed_to.remove(&kind);
            } else {
                message.owed_to.insert(kind);
                message.may_be_passed_by.insert(kind);
            }
        }
        Ok(())
    }

    async fn find_master(&mut self, kind: Kind) {
        self.consumers.get_mut(&kind).unwrap().connect(&self.master.running).await;
    }

    async fn stray(&mut self, kind: Kind, which: u8) {
        let copies = self.members.iter().flat_map(Members::followers).chain(&self.slave);
        let Some(copy) = copies.cycle().nth(which.into()) else { return };
        let consumer = self.consumers.get_mut(&kind).unwrap();
        if consumer.is_running() {
            consumer.connect(&copy.running).await;
        }
    }

    /// Lets the consumers whose broker has stopped find the master.
    async fn reconnect(&mut self) {
        for kind in KINDS {
            let consumer = &self.consumers[&kind];
            if consumer.is_running()
                && !self.machines().any(|own| consumer.reads_from(&own.running))
            {
                self.find_master(kind).await;
            }
        }
    }

    /// Returns whether a further round can bring more.
    async fn read(&mut self, kind: Kind) -> Result<bool, Finding> {
        if !self.consumers[&kind].is_running() {
            self.find_master(kind).await;
        }
        let is_at_master = self.consumers[&kind].reads_from(&self.master.running);
        let queues = self.queues;
        let mut round = consumer::Round::default();
        let result = self.consumer(kind).read(queues, &mut round).await;
        for message in &round.messages {
            self.received(kind, usize::try_from(message.flag).unwrap())?;
        }
        match result {
            Err(refusal) if is_at_master => return Err(refusal),
            // A follower may not know the topic or a new queue yet.
            Err(_) => self.find_master(kind).await,
            Ok(()) => {}
        }
        Ok(round.has_moved)
    }

    fn received(&mut self, kind: Kind, number: usize) -> Result<(), Finding> {
        let (earlier, [message, ..]) = self.messages.split_at_mut(number) else { unreachable!() };
        let is_skipped = |other: &&Message| {
            other.queue == message.queue
                && other.owed_to.contains(&kind)
                && !other.may_be_passed_by.contains(&kind)
        };
        if let Some(skipped) = earlier.iter().find(is_skipped) {
            return Err(format!(
                "{kind:?} got offset {}, and has skipped {skipped:?}",
                message.offset
            ));
        }
        message.owed_to.remove(&kind);
        Ok(())
    }

    async fn read_all(&mut self, kind: Kind) -> Result<(), Finding> {
        self.find_master(kind).await;
        for _ in 0..MAX_ROUNDS {
            if !self.read(kind).await? {
                let missing = self.messages.iter().find(|message| message.owed_to.contains(&kind));
                return missing.map_or(Ok(()), |own| Err(format!("{kind:?} never got {own:?}")));
            }
        }
        Err(format!("{kind:?} does not reach the ends of the queues"))
    }
}
