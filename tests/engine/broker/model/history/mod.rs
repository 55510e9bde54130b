//! Plays the steps of a history as requests to the broker, and tells the model what happened.

mod policies;
mod receivers;

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use rmq_namesrv::Running;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::grpc::shared::Code;
use rmq_protocol::headers::groups::{DeleteSubscriptionGroupHeader, GetConsumeStatsHeader};
use rmq_protocol::headers::messages::pop::{
    AckMessageHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::headers::messages::recall::RecallMessageHeader;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::headers::offsets::{ResetOffsetHeader, UpdateConsumerOffsetHeader};
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::message::batch::BatchMessage;
use rmq_protocol::message::properties::push_property;
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use self::receivers::Receivers;
use super::Finding;
use super::expected::{Expected, Fate, Message, queue_of_key};
use super::machine::{Clock, Machine, SPARES_UNREAD};
use super::members::{Change, Members, Ports, term_of};
use super::steps::{GROUPS, Group, Kind, MemberStep, Step, Stop, TOPICS, WANTED_TAG};
use crate::broker::grpc_client;
use crate::broker::java_store::place_of;
use crate::broker::losses::survey;
use crate::broker::replication::{SLAVE, caught_up, start_namesrv};
use crate::broker::support::{TestClient, consumer};
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::in_task::until;

/// Milliseconds for which a received message is invisible, and the delay of the only level.
const MINUTE: i64 = 60_000;
/// Longest pause between two checks whether the broker has caught up with the model.
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// The answer to the acknowledgement of a delivery that has ended.
const STALE_HANDLE: ResponseCode = ResponseCode::MessageIllegal;

pub struct History {
    clock: Arc<Clock>,
    /// The master.
    machine: Machine,
    slave: Option<Machine>,
    /// The other members, if the master leads a group.
    members: Option<Members>,
    namesrv: Running,
    expected: Expected,
    /// The latest time that the clock has shown.
    latest: TimestampMs,
    queues: BTreeMap<&'static str, i32>,
    /// The end of each queue at the last check.
    seen: BTreeMap<(&'static str, QueueId), QueueOffset>,
    /// Cleaning may have deleted the log up to here, and no further.
    cleanable: i64,
    /// All transactions, also decided ones, each with the number of its message.
    transactions: Vec<(usize, EndTransactionHeader)>,
    /// All timer messages, each with its number and its time.
    timers: Vec<(usize, TimestampMs)>,
    /// Deliveries that are not acknowledged, also those that have expired.
    handles: Vec<(Group, usize, AckMessageHeader)>,
    /// The groups that keep their unread messages.
    marked: Vec<Group>,
    /// Whether all groups keep them, without a mark.
    spares_unread: bool,
    receivers: Receivers,
    patience: Duration,
    /// Whether the leader is stepping down, and may therefore refuse a send.
    steps_down: bool,
    /// Milliseconds by which the wall clock was set back. A broker reads that clock for invisible times only
    /// at its start, so the times of two members can differ by this much.
    skew: i64,
}

fn body_of(number: usize) -> String {
    format!("{number:04} ").repeat(100)
}

fn number_of(message: &ReceivedMessage) -> usize {
    let number = std::str::from_utf8(&message.body[..4]).unwrap().parse().unwrap();
    assert_eq!(message.body, body_of(number));
    number
}

/// The handle without its last field, the physical offset. The rest tells the retry topic from the topic.
fn delivery_of(ack: &AckMessageHeader) -> &str {
    ack.extra_info.rsplit_once(' ').unwrap().0
}

fn pop_header<'a>(
    group: Group,
    (topic, filter): (&'a str, &'a str),
    max: i32,
) -> PopMessageHeader<'a> {
    PopMessageHeader {
        consumer_group: group.name().into(),
        topic: topic.into(),
        queue_id: QueueId(-1),
        max_msg_nums: max,
        invisible_time: MINUTE,
        expression: (filter != "*").then_some(filter.into()),
        order: Some(group == Group::Ordered),
        ..PopMessageHeader::default()
    }
}

impl History {
    pub async fn begin(steps: &[Step], ports: Ports, patience: Duration) -> Self {
        let clock = Clock::new();
        let namesrv = start_namesrv().await;
        let mut role = format!("namesrvAddr={}\n", namesrv.local_addr());
        if matches!(steps.first(), Some(Step::FlushLater)) {
            role += "flushDiskType=ASYNC_FLUSH\n";
        }
        let spares_unread = matches!(steps.first(), Some(Step::SpareUnread));
        if spares_unread {
            role += SPARES_UNREAD;
        }
        let (machine, members) = if steps.iter().any(|step| matches!(step, Step::Member(_))) {
            let is_pair =
                steps.iter().any(|step| matches!(step, Step::Member(MemberStep::LeaveAlone)));
            let (leader, members) = if is_pair {
                Members::found_pair(&clock, ports, &role).await
            } else {
                Members::found(&clock, ports, &role).await
            };
            (leader, Some(members))
        } else {
            (Machine::start(&clock, ports[0], role).await, None)
        };
        let latest = clock.now();
        let queues = TOPICS.map(|topic| (topic, 2)).into();
        let (slave, expected, transactions, timers, handles) = Default::default();
        Self {
            clock,
            machine,
            slave,
            members,
            namesrv,
            expected,
            latest,
            queues,
            seen: BTreeMap::new(),
            cleanable: 0,
            marked: Vec::new(),
            spares_unread,
            receivers: Receivers::default(),
            transactions,
            timers,
            handles,
            patience,
            steps_down: false,
            skew: 0,
        }
    }

    pub async fn end(self) {
        let followers = self.members.iter().flat_map(Members::followers);
        let machines = self.slave.iter().chain(followers).chain([&self.machine]);
        let brokers = Vec::from_iter(machines.map(|machine| &machine.running.broker));
        // Otherwise the leader would wait for another member to take over.
        for member in brokers.iter().filter_map(|broker| broker.group_member()) {
            member.stop().await;
        }
        join_all(brokers.iter().map(|broker| broker.stop())).await;
    }

    async fn change_members(&mut self, step: MemberStep) -> Result<(), Finding> {
        let (Some(members), leader) = (&mut self.members, &mut self.machine) else { return Ok(()) };
        members.bring_back(leader).await;
        let change = match step {
            MemberStep::LeaveAlone => {
                members.leave_alone().await;
                return Ok(());
            }
            MemberStep::RestartLeader(stop) => members.restart(leader, stop).await,
            MemberStep::FillLeader => members.fill(leader).await,
            MemberStep::Transfer(to) => members.transfer(leader, to).await,
            MemberStep::StepDown(topic) => return self.step_down(topic).await,
            MemberStep::CleanFollower(which) => {
                members.clean_follower(leader, which).await;
                return Ok(());
            }
            MemberStep::ReplaceFollower(which) => {
                members.replace_follower(leader, which).await;
                return Ok(());
            }
        };
        match change {
            Change::Unplanned => self.expected.crashed(),
            Change::Planned => self.expected.shorten_holds(self.skew),
            Change::Refused => {}
        }
        Ok(())
    }

    /// The group may refuse the send. If it confirms the send, the next leader must have the message.
    async fn step_down(&mut self, topic: &'static str) -> Result<(), Finding> {
        let term = term_of(&self.machine);
        let electing = tokio::spawn(self.members.as_ref().unwrap().elect_follower(term));
        let mut message = Message::new(topic, QueueId(0), WANTED_TAG, 0, Fate::Unknown);
        message.kept_for = self.keepers();
        self.steps_down = true;
        self.send(message, Kind::Plain).await?;
        self.steps_down = false;
        electing.await.unwrap();
        self.members.as_mut().unwrap().settle(&mut self.machine, term).await;
        self.expected.crashed();
        Ok(())
    }

    fn keepers(&self) -> Vec<Group> {
        if self.spares_unread { GROUPS.to_vec() } else { self.marked.clone() }
    }

    /// Starts a slave, and waits until it knows where the groups have started.
    async fn add_slave(&mut self, port: u16) {
        let role = format!("{SLAVE}namesrvAddr={}\n", self.namesrv.local_addr());
        let slave = self.slave.insert(Machine::start(&self.clock, port, role).await);
        let offsets = &slave.running.broker.offsets();
        until("the slave has offsets", || offsets.get("Mixed", "U", QueueId(0)).is_some()).await;
    }

    async fn promote(&mut self) -> Result<(), Finding> {
        let Some(mut slave) = self.slave.take() else { return Ok(()) };
        caught_up(&self.machine.running, &slave.running).await;
        slave.role.clear();
        // The slave ends first, so that it copies nothing that a stopping master writes.
        slave.restart(Stop::Kill).await;
        mem::replace(&mut self.machine, slave).running.broker.stop().await;
        self.expected.crashed();
        for topic in TOPICS {
            self.update_topic(topic).await?;
        }
        Ok(())
    }

    /// Plays the steps, and then lets all groups consume what they still need.
    pub async fn play(&mut self, steps: &[Step], slave_port: u16) -> Result<(), Finding> {
        for topic in TOPICS {
            self.update_topic(topic).await?;
            self.subscribe(&GROUPS, &[topic]).await?;
        }
        if steps.iter().any(|step| matches!(step, Step::Promote)) {
            self.add_slave(slave_port).await;
        }
        for &step in steps.iter().chain(&[Step::FreeDisk]) {
            self.step(step).await?;
        }
        for transaction in 0..self.transactions.len() as u8 {
            self.step(Step::Decide { transaction, commit: true }).await?;
        }
        // A new master keeps filtered messages for the members that the last one knew, such as that
        // of a reset. It waits for them from the first request on, so the clock must move after that.
        self.subscribe(&GROUPS, &TOPICS).await?;
        self.step(Step::Clock(self.latest.since(self.clock.now()) / 1000 + 1000)).await?;
        self.handles.clear();
        for group in GROUPS {
            self.consume_all(group).await?;
        }
        Ok(())
    }

    /// Consumes until the lag is 0. After a crash, repeated timer messages can still be arriving.
    async fn consume_all(&mut self, group: Group) -> Result<(), Finding> {
        let began = Instant::now();
        loop {
            for topic in TOPICS {
                while self.receive_with_each(group, topic, 32).await? > 0 {
                    while !self.handles.is_empty() {
                        self.acknowledge(0).await?;
                    }
                }
            }
            self.expected.all_consumed(group)?;
            match self.check_offsets(group).await? {
                0 => return Ok(()),
                _ if began.elapsed() < self.patience => tokio::time::sleep(LONGEST_PAUSE).await,
                lag => {
                    return Err(format!("{group:?} has consumed everything, but its lag is {lag}"));
                }
            }
        }
    }

    async fn step(&mut self, step: Step) -> Result<(), Finding> {
        if std::env::var_os("RMQ_MODEL_SEED").is_some() {
            println!("{step:?}");
        }
        self.act(step).await.map_err(|finding| format!("at {step:?}: {finding}"))?;
        self.check_cleaning(step)?;
        loop {
            let start = self.machine.running.broker.store().min_physical_offset();
            let checked = self.check().await;
            // While the disk is full, files can be deleted between the looks at the queues and at the offsets.
            if start == self.machine.running.broker.store().min_physical_offset() {
                return checked.map_err(|finding| format!("after {step:?}: {finding}"));
            }
        }
    }

    /// Only a full disk excuses deleted files, and only those that were complete at that time.
    fn check_cleaning(&mut self, step: Step) -> Result<(), Finding> {
        let store = &self.machine.running.broker.store();
        let start = store.min_physical_offset().0;
        let end = store.max_physical_offset().0;
        let has_filled = matches!(
            step,
            Step::FillDisk { .. }
                | Step::CleanSlave
                | Step::Member(MemberStep::FillLeader | MemberStep::CleanFollower(_))
        );
        if has_filled || self.machine.is_full() {
            self.cleanable = self.cleanable.max(end - end % store.log_file_size() as i64);
        }
        if start > self.cleanable {
            return Err(format!("after {step:?}: the log before {start} is deleted without need"));
        }
        Ok(())
    }

    async fn act(&mut self, step: Step) -> Result<(), Finding> {
        match step {
            Step::Send { topic, queue, tag, key, kind } => {
                let mut message =
                    Message::new(topic, self.queue(topic, queue), tag, key, Fate::Unknown);
                message.kept_for = self.keepers();
                self.send(message, kind).await?;
            }
            Step::Decide { transaction, commit } => self.decide(transaction, commit).await,
            Step::Receive { group, topic, max, member } => {
                self.receive(group, topic, max, member.into()).await?;
            }
            Step::Recall { timer } => self.recall(timer).await?,
            Step::Vanish { group, topic } => self.vanish(group, topic).await?,
            Step::Acknowledge { handle } => self.acknowledge(handle).await?,
            Step::Pull { topic, queue } => self.pull(topic, self.queue(topic, queue)).await?,
            Step::Reset { group, topic, to_end } => self.reset(group, topic, to_end).await?,
            Step::RecreateTopic(topic) => self.recreate_topic(topic).await?,
            Step::RecreateGroup(group) => self.recreate_group(group).await?,
            Step::AddQueue(topic) => {
                self.queues.entry(topic).and_modify(|queues| *queues += 1);
                self.update_topic(topic).await?;
            }
            Step::Clock(seconds) => {
                self.clock.shift(seconds * 1000);
                self.skew -= seconds.min(0) * 1000;
                self.latest = self.latest.max(self.clock.now());
            }
            Step::CleanSlave => {
                if let Some(slave) = &self.slave {
                    caught_up(&self.machine.running, &slave.running).await;
                    slave.set_full(true).await;
                    slave.set_full(false).await;
                }
            }
            Step::FlushLater | Step::SpareUnread => {}
            Step::Policy(step) => self.change_policy(step).await?,
            Step::Promote => self.promote().await?,
            Step::Member(step) => self.change_members(step).await?,
            Step::FillDisk { stays_full } => {
                if let Some(slave) = &self.slave {
                    // Cleaning appends notes, and may then delete their file before a slave that is
                    // still reconnecting has copied its end.
                    let slaves = &self.machine.running.broker.acknowledged();
                    until("the slave is connected", || slaves.connected() > 0).await;
                    caught_up(&self.machine.running, &slave.running).await;
                }
                self.machine.set_full(true).await;
                if !stays_full {
                    self.machine.set_full(false).await;
                }
            }
            Step::FreeDisk => self.machine.set_full(false).await,
            Step::Restart(stop) => {
                self.machine.restart(stop).await;
                if stop != Stop::Clean {
                    self.expected.crashed();
                }
            }
        }
        Ok(())
    }

    /// Waits for the messages that are due, and compares queues and offsets with the model.
    async fn check(&mut self) -> Result<(), Finding> {
        let began = Instant::now();
        let running = &self.machine.running;
        let mut pause = Duration::from_millis(1);
        loop {
            let mut copies = BTreeMap::<usize, Vec<_>>::new();
            for (topic, &queues) in &self.queues {
                for queue in (0..queues).map(QueueId) {
                    let end = running.broker.store().max_offset(topic, queue);
                    let stored = running.stored(topic, queue.0);
                    let first = stored.first().map_or(end, |first| first.queue_offset);
                    let end = stored.last().map_or(end, |last| last.queue_offset.plus(1));
                    let seen = self.seen.insert((topic, queue), end).unwrap_or_default();
                    self.expected.cleaned_unseen((topic, queue), first.0 - seen.0);
                    for message in stored {
                        let sent = &self.expected.messages[number_of(&message)];
                        if (sent.topic, sent.queue, Some(sent.tag))
                            != (*topic, queue, message.tags())
                        {
                            return Err(format!("{sent:?} is stored as {message:?}"));
                        }
                        let place = (message.queue_offset, message.physical_offset);
                        copies.entry(number_of(&message)).or_default().push(place);
                    }
                }
            }
            self.expected.stored(
                copies,
                running.broker.store().min_physical_offset(),
                self.latest,
            )?;
            match self.expected.arrived(self.clock.now()) {
                Err(_) if self.machine.is_full() => break,
                Err(_) if began.elapsed() < self.patience => {}
                arrived => break arrived?,
            }
            running.broker.delay().news.notify_one();
            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
        // All questions are asked at once, because each round trip is slow on a busy machine.
        try_join_all(GROUPS.map(|group| self.check_group(group))).await.map(drop)
    }

    async fn check_group(&self, group: Group) -> Result<(), Finding> {
        let name = group.name();
        let (lag, survey) =
            tokio::join!(self.check_offsets(group), survey(&self.machine.peer, &name));
        lag?;
        self.expected.accounted_for(group, &survey)
    }

    /// Checks the offsets that the broker shows to operators. Returns the lag.
    async fn check_offsets(&self, group: Group) -> Result<i64, Finding> {
        let lags = try_join_all(TOPICS.map(|topic| self.check_offsets_in(group, topic))).await?;
        Ok(lags.into_iter().sum())
    }

    async fn check_offsets_in(&self, group: Group, topic: &str) -> Result<i64, Finding> {
        let header = GetConsumeStatsHeader {
            consumer_group: group.name().into(),
            topic: Some(topic.into()),
        };
        let answer =
            self.confirmed(Request::with_header(RequestCode::GetConsumeStats, &header)).await?;
        let mut lag = 0;
        for (queue, at) in ConsumeStats::decode(answer.body()).unwrap().offset_table.iter() {
            if at.consumer_offset > at.broker_offset {
                return Err(format!("{group:?} is beyond the end of {queue:?}: {at:?}"));
            }
            self.expected.committed((group, topic, queue.queue_id), at.consumer_offset)?;
            lag += at.broker_offset.0 - at.consumer_offset.0;
        }
        Ok(lag)
    }

    async fn confirmed(&self, request: Request) -> Result<Frame, Finding> {
        let answer = self.machine.peer.call(request).await;
        match answer.response_code() {
            ResponseCode::Success => Ok(answer),
            code => Err(format!("refused with code {code}: {:?}", answer.remark)),
        }
    }

    fn queue(&self, topic: &str, number: u8) -> QueueId {
        QueueId(i32::from(number) % self.queues[topic])
    }

    async fn send(&mut self, mut message: Message, kind: Kind) -> Result<(), Finding> {
        let number = self.expected.messages.len();
        let now = self.clock.now();
        let mut text = String::new();
        let mut add = |name: &str, value: &str| push_property(&mut text, name, value);
        add("TAGS", message.tag);
        add("UNIQ_KEY", &number.to_string());
        add("__SHARDINGKEY", &message.key.to_string());
        // Without it, the broker takes the topic for one of version 0.1.0, and chooses other queues.
        add("PGROUP", "P");
        let fate = match kind {
            Kind::Grpc => return self.send_grpc(message).await,
            Kind::Plain | Kind::Batch => Fate::Due(TimestampMs(0), TimestampMs(0)),
            Kind::Timer(seconds) => {
                let due = TimestampMs(now.0 + seconds * 1000);
                add("TIMER_DELIVER_MS", &due.to_string());
                self.timers.push((number, due));
                Fate::Due(due, due)
            }
            // When the clock is set back, a level delivers early, or after its earlier messages.
            Kind::Level => {
                add("DELAY", "1");
                Fate::Due(now, TimestampMs(self.latest.0 + MINUTE))
            }
            Kind::Half => {
                add("TRAN_MSG", "true");
                Fate::Undecided
            }
        };
        message.is_deferred = !matches!(kind, Kind::Plain | Kind::Batch);
        let mut body = body_of(number).into_bytes();
        if kind == Kind::Batch {
            let alone = mem::take(&mut body);
            let properties = &mem::take(&mut text);
            BatchMessage { flag: 0, body: &alone, properties }.encode(&mut body).unwrap();
        }
        let header = SendMessageHeader {
            batch: kind == Kind::Batch,
            producer_group: "P".into(),
            topic: message.topic.into(),
            queue_id: message.queue,
            born_timestamp: now,
            properties: Some(text.into()),
            ..SendMessageHeader::default()
        };
        let request = Request::with_short_header(RequestCode::SendMessageV2, &header);
        match self.confirmed(request.with_body(body)).await {
            Ok(answer) => {
                message.fate = fate;
                let reply: SendMessageResponseHeader = answer.header().unwrap();
                let end = EndTransactionHeader {
                    producer_group: "P".into(),
                    tran_state_table_offset: reply.queue_offset,
                    commit_log_offset: PhysicalOffset(place_of(&reply.msg_id)),
                    msg_id: number.to_string(),
                    ..EndTransactionHeader::default()
                };
                self.transactions.extend((kind == Kind::Half).then_some((number, end)));
            }
            Err(_) if self.machine.is_full() || self.steps_down => {}
            Err(refusal) => return Err(refusal),
        }
        self.expected.messages.push(message);
        Ok(())
    }

    async fn send_grpc(&mut self, mut message: Message) -> Result<(), Finding> {
        let number = self.expected.messages.len();
        let key = message.key.to_string();
        message.queue = queue_of_key(message.key, self.queues[message.topic]);
        let mut sent = grpc_client::message(message.topic);
        sent.body = body_of(number).into();
        let system = sent.system_properties.as_mut().unwrap();
        system.tag = Some(message.tag.to_owned());
        system.message_group = Some(key);
        let client = grpc_client::Client::connect(&self.machine.running, Some("producer")).await;
        match client.send(vec![sent]).await {
            Code::Ok => message.fate = Fate::Due(TimestampMs(0), TimestampMs(0)),
            _ if self.machine.is_full() => {}
            code => return Err(format!("refused with {code:?}")),
        }
        self.expected.messages.push(message);
        Ok(())
    }

    async fn recall(&mut self, timer: u8) -> Result<(), Finding> {
        let index = usize::from(timer).checked_rem(self.timers.len());
        // After the clock was set back, the broker confirms the recall of a delivered message.
        let waiting = index.map(|index| self.timers[index]).filter(|(_, due)| *due > self.latest);
        let Some((number, due)) = waiting else { return Ok(()) };
        let topic = self.expected.messages[number].topic;
        let recall_handle =
            RecallHandle::new(topic, "broker-a", due, &number.to_string()).to_string();
        let header =
            RecallMessageHeader { producer_group: "P".into(), topic: topic.into(), recall_handle };
        match self.confirmed(Request::with_header(RequestCode::RecallMessage, &header)).await {
            Ok(_) => self.expected.messages[number].fate = Fate::Never,
            Err(_) if self.machine.is_full() => {}
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Whatever the consumer has received before it left is still owed to its group.
    async fn vanish(&mut self, group: Group, topic: &str) -> Result<(), Finding> {
        while self.receive_with_each(group, topic, 32).await? > 0 {}
        let header = PopMessageHeader {
            poll_time: MINUTE,
            ..pop_header(group, (topic, group.filters(topic)[0]), 32)
        };
        let mut consumer = AsyncPeer::connect(&self.machine.running.address).await;
        consumer.send(&Request::with_header(RequestCode::PopMessage, &header), 1).await;
        consumer.leave().await;
        Ok(())
    }

    async fn decide(&mut self, transaction: u8, commit: bool) {
        let Some(index) = usize::from(transaction).checked_rem(self.transactions.len()) else {
            return;
        };
        let (number, end) = self.transactions[index].clone();
        let end = EndTransactionHeader { commit_or_rollback: if commit { 8 } else { 12 }, ..end };
        let answer = self.confirmed(Request::with_header(RequestCode::EndTransaction, &end)).await;
        let fate = &mut self.expected.messages[number].fate;
        if *fate == Fate::Undecided {
            *fate = match (answer.is_err() && self.machine.is_full(), commit) {
                (true, _) => Fate::Undecided,
                (false, true) => Fate::Due(TimestampMs(0), TimestampMs(0)),
                (false, false) => Fate::Never,
            };
        }
    }

    /// Returns the number of messages that the members have received together.
    async fn receive_with_each(
        &mut self,
        group: Group,
        topic: &str,
        max: i32,
    ) -> Result<usize, Finding> {
        let mut count = 0;
        for member in 0..group.filters(topic).len() {
            count += self.receive(group, topic, max, member).await?;
        }
        Ok(count)
    }

    /// Returns the number of received messages.
    async fn receive(
        &mut self,
        group: Group,
        topic: &str,
        max: i32,
        member: usize,
    ) -> Result<usize, Finding> {
        let filters = group.filters(topic);
        let member = member % filters.len();
        let header = pop_header(group, (topic, filters[member]), max);
        let peer = match filters.len() {
            1 => &self.machine.peer,
            _ => &self.receivers.online(&self.machine.running, group, topic).await[member],
        };
        let answer = peer.call(Request::with_header(RequestCode::PopMessage, &header)).await;
        if ![ResponseCode::Success, ResponseCode::POLLING_TIMEOUT].contains(&answer.response_code())
        {
            return Err(format!("refused with code {}: {:?}", answer.code, answer.remark));
        }
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        let messages = decode_records(answer.body_bytes()).0;
        let numbers: Vec<usize> = messages.iter().map(number_of).collect();
        let now = self.clock.passed();
        self.expected.received((group, filters[member]), &numbers, (now, now + MINUTE))?;
        for message in &messages {
            let header = AckMessageHeader {
                consumer_group: group.name().into(),
                topic: topic.into(),
                queue_id: message.queue_id,
                extra_info: reply.handle_of(message, "broker-a").to_string(),
                offset: message.queue_offset,
            };
            // A delivery is known by its place and its time. The clock stands still, so a topic that is
            // created again can repeat both.
            self.handles.retain(|(of, _, old)| {
                *of != group || &*old.topic != topic || delivery_of(old) != delivery_of(&header)
            });
            self.handles.push((group, number_of(message), header));
        }
        Ok(numbers.len())
    }

    async fn acknowledge(&mut self, handle: u8) -> Result<(), Finding> {
        let Some(index) = usize::from(handle).checked_rem(self.handles.len()) else {
            return Ok(());
        };
        let (group, number, header) = self.handles.remove(index);
        let answer =
            self.machine.peer.call(Request::with_header(RequestCode::AckMessage, &header)).await;
        match answer.response_code() {
            ResponseCode::Success => self.expected.acknowledged(group, number),
            STALE_HANDLE => {}
            code => return Err(format!("refused with code {code}: {:?}", answer.remark)),
        }
        Ok(())
    }

    async fn pull(&mut self, topic: &str, queue_id: QueueId) -> Result<(), Finding> {
        let group = Group::Mixed.name();
        let committed = self.machine.running.broker.offsets().get(&group, topic, queue_id);
        let header = PullMessageHeader {
            consumer_group: group.as_str().into(),
            topic: topic.into(),
            queue_id,
            queue_offset: committed.unwrap_or(QueueOffset(0)),
            max_msg_nums: 2,
            sys_flag: sys_flag::PULL_SUBSCRIPTION,
            subscription: Some("*".into()),
            ..PullMessageHeader::default()
        };
        let answer =
            self.machine.peer.call(Request::with_header(RequestCode::PullMessage, &header)).await;
        let commit_offset = answer.header::<PullMessageResponseHeader>().unwrap().next_begin_offset;
        let numbers: Vec<_> = decode_records(answer.body_bytes()).0.iter().map(number_of).collect();
        self.expected.pulled(topic, queue_id, &numbers);
        let consumer_group = group.as_str().into();
        let topic = topic.into();
        let commit = UpdateConsumerOffsetHeader { consumer_group, topic, queue_id, commit_offset };
        let mut commit = Request::with_header(RequestCode::UpdateConsumerOffset, &commit);
        commit.fields.set("isProgress", "true");
        self.confirmed(commit).await.map(drop)
    }

    async fn reset(&mut self, group: Group, topic: &str, to_end: bool) -> Result<(), Finding> {
        let timestamp = TimestampMs(if to_end { -1 } else { 0 });
        let name = group.name().into();
        let is_force = true;
        let header = ResetOffsetHeader { topic: topic.into(), group: name, timestamp, is_force };
        let member = TestClient::new(&self.machine.running.address);
        member.heartbeat(&consumer("member", &group.name(), &[topic])).await;
        self.confirmed(Request::with_header(RequestCode::InvokeBrokerToResetOffset, &header))
            .await?;
        member.disconnect().await;
        self.expected.reset(group, topic, to_end);
        self.handles.retain(|(of, _, handle)| *of != group || &*handle.topic != topic);
        Ok(())
    }

    async fn update_topic(&self, topic: &str) -> Result<(), Finding> {
        let header = UpdateTopicHeader {
            topic: topic.into(),
            read_queue_nums: self.queues[topic],
            write_queue_nums: self.queues[topic],
            perm: 6,
            topic_filter_type: Some("SINGLE_TAG".to_owned()),
            ..UpdateTopicHeader::default()
        };
        self.confirmed(Request::with_header(RequestCode::UpdateAndCreateTopic, &header))
            .await
            .map(drop)
    }

    async fn subscribe(&mut self, groups: &[Group], topics: &[&str]) -> Result<(), Finding> {
        for &group in groups {
            for topic in topics {
                self.receive_with_each(group, topic, 1).await?;
            }
        }
        Ok(())
    }

    async fn recreate_topic(&mut self, topic: &str) -> Result<(), Finding> {
        let header = TopicHeader { topic: topic.into() };
        self.confirmed(Request::with_header(RequestCode::DeleteTopicInBroker, &header)).await?;
        self.expected.topic_deleted(topic);
        self.has_no_offsets(&GROUPS, &[topic])?;
        self.update_topic(topic).await?;
        self.subscribe(&GROUPS, &[topic]).await
    }

    async fn recreate_group(&mut self, group: Group) -> Result<(), Finding> {
        let group_name = group.name().into();
        let header = DeleteSubscriptionGroupHeader { group_name, remove_offset: true };
        self.confirmed(Request::with_header(RequestCode::DeleteSubscriptionGroup, &header)).await?;
        self.expected.group_deleted(group);
        self.marked.retain(|own| *own != group);
        self.has_no_offsets(&[group], &TOPICS)?;
        self.subscribe(&[group], &TOPICS).await
    }

    fn has_no_offsets(&self, groups: &[Group], topics: &[&str]) -> Result<(), Finding> {
        let offsets = &self.machine.running.broker.offsets();
        let mut pairs = groups.iter().flat_map(|group| topics.iter().map(move |t| (group, t)));
        let left = pairs.find(|(group, topic)| !offsets.of_group(&group.name(), topic).is_empty());
        left.map_or(Ok(()), |left| Err(format!("the offsets of {left:?} are left")))
    }
}
