//! Producers and consumers that run at the same time as each other, and as the faults.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_broker::Broker;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pop::{
    ChangeInvisibleTimeResponseHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use tokio::sync::RwLock;
use tokio::time::sleep;

use super::ledger::{DEAD_LETTERS, Ledger, QUEUES, Queue, number_of};
use super::plan::{Settings, Shape};
use crate::broker::model::Finding;
use crate::support::requests::{self, field, request};

pub const ADMIN: &str = "administrator";
pub const SECRET: &str = "test-secret";
const TIMEOUT: Duration = Duration::from_secs(4);
/// Pause between two requests of a client.
pub const PACE: Duration = Duration::from_millis(80);
const INVISIBLE_MS: u64 = 600;

/// One process of a broker in one role. Deliveries may only be repeated in another tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    pub node: usize,
    pub started: Instant,
    term: u64,
    /// A leader that misses its majority for a moment changes its role within a term.
    role_changes: i64,
}

type Started = (Arc<Broker>, Instant);

pub struct Clients {
    pub settings: Settings,
    pub addresses: Vec<String>,
    /// The brokers that run, each with the time of its start.
    pub running: Mutex<[Option<Started>; 3]>,
    pub ledger: Mutex<Ledger>,
    /// Clients that make the log grow hold it for reading.
    pub pause: RwLock<()>,
}

/// The group of those who read anywhere, and commit nothing. If a broker takes a group back, it sends the
/// next pull of that group to the committed offset.
pub const READERS: &str = "Readers";

pub fn connect(account: &str) -> Arc<Client> {
    Client::signing(Arc::new(NoRequests), Some(Credentials::new(account, SECRET)))
}

impl Clients {
    pub fn tenure(&self, node: usize) -> Option<Tenure> {
        let (broker, started) = self.running.lock()[node].clone()?;
        let term = broker.group_member().map_or(0, |member| member.progress().term);
        Some(Tenure { node, started, term, role_changes: broker.live_config().version().counter })
    }

    pub fn master(&self) -> Option<Tenure> {
        let running = self.running.lock().clone();
        let leads =
            |node: &usize| running[*node].as_ref().is_some_and(|b| !b.0.config().is_slave());
        (0..3).filter(leads).filter_map(|node| self.tenure(node)).max_by_key(|tenure| tenure.term)
    }

    /// A killed broker runs on for a moment. Nobody hears its answers.
    pub async fn ask(&self, client: &Client, node: usize, request: &Request) -> Option<Frame> {
        let started = self.tenure(node)?.started;
        let answer = client.call(&self.addresses[node], request, TIMEOUT).await.ok()?;
        (self.tenure(node)?.started == started).then_some(answer)
    }

    pub async fn confirmed(
        &self,
        client: &Client,
        node: usize,
        request: &Request,
    ) -> Option<Frame> {
        self.ask(client, node, request)
            .await
            .filter(|answer| answer.response_code() == ResponseCode::Success)
    }

    /// Runs until a client has a finding.
    pub async fn run(&self, seed: u64) -> Result<(), Finding> {
        let [a, b, c, d] = [0, 1, 2, 3].map(|client| StdRng::seed_from_u64(seed * 4 + client));
        tokio::try_join!(
            self.produce(a),
            self.produce(b),
            self.reread(c),
            self.receive(d),
            self.follow(),
            self.collect_dead_letters()
        )
        .map(drop)
    }

    async fn produce(&self, mut random: StdRng) -> Result<(), Finding> {
        let client = connect(ADMIN);
        loop {
            sleep(PACE * 2).await;
            let _acting = self.pause.read().await;
            let node = match self.master() {
                _ if self.settings.stale_routes && self.settings.shape == Shape::Group => {
                    random.random_range(0..3)
                }
                Some(master) => master.node,
                None => continue,
            };
            let queue = QUEUES[random.random_range(0..2)];
            let count = random.random_range(1..5);
            self.send(&client, node, queue, count, random.random_range(1..400)).await?;
        }
    }

    /// Sends `count` messages on one connection without waiting for the answers in between.
    pub async fn send(
        &self,
        client: &Client,
        node: usize,
        queue: Queue,
        count: usize,
        len: usize,
    ) -> Result<(), Finding> {
        if client.connection(&self.addresses[node], TIMEOUT).await.is_err() {
            return Ok(());
        }
        let sends = (0..count).map(|_| async {
            let (number, body) = self.ledger.lock().add(queue, len);
            let answer = self.confirmed(client, node, &requests::send(queue, number, body)).await?;
            Some((number, field(&answer, "queueOffset")?))
        });
        let stored: Vec<_> = join_all(sends).await.into_iter().flatten().collect();
        ensure!(stored.is_sorted_by_key(|(_, at)| at), "n{node} reorders sends: {stored:?}");
        let mut ledger = self.ledger.lock();
        ledger.acknowledged += stored.len();
        stored.into_iter().try_for_each(|(number, offset)| ledger.place(number, offset))
    }

    /// Pulls, and continues where the broker says, as Apache's clients do.
    pub async fn pull(
        &self,
        client: &Client,
        node: usize,
        (group, queue): (&str, Queue),
        at: &mut i64,
    ) -> Result<Vec<ReceivedMessage>, Finding> {
        let pull = requests::pull(group, queue, *at);
        let Some(answer) = self.ask(client, node, &pull).await else { return Ok(Vec::new()) };
        let Some((next, messages)) = requests::pulled(&answer) else { return Ok(Vec::new()) };
        let checked = self.ledger.lock().pulled(queue, (*at, next), &messages);
        checked.map_err(|finding| {
            format!("n{node}, pull of {at}..{next} with code {}: {finding}", answer.code)
        })?;
        *at = next;
        Ok(messages)
    }

    /// Keeps its own offsets through all faults, and commits them.
    async fn follow(&self) -> Result<(), Finding> {
        let client = connect(ADMIN);
        let mut offsets = [0, 0];
        loop {
            for (queue, at) in QUEUES.into_iter().zip(&mut offsets) {
                sleep(PACE).await;
                let node = self.master().map_or(1, |master| master.node);
                let messages = self.pull(&client, node, ("Pulls", queue), at).await?;
                let Some(newest) = messages.last().and_then(number_of) else { continue };
                self.ask(&client, node, &requests::commit("Pulls", queue, *at)).await;
                let mut ledger = self.ledger.lock();
                ledger.newest_pulled = ledger.newest_pulled.max(newest);
            }
        }
    }

    async fn reread(&self, mut random: StdRng) -> Result<(), Finding> {
        let client = connect(ADMIN);
        if !self.settings.rereads {
            return Ok(());
        }
        loop {
            sleep(PACE).await;
            let queue = QUEUES[random.random_range(0..QUEUES.len())];
            let mut at = random.random_range(0..=self.ledger.lock().end(queue));
            let node = random.random_range(0..self.addresses.len());
            self.pull(&client, node, (READERS, queue), &mut at).await?;
        }
    }

    /// Acknowledges or renews single messages. Lets every 16th one become a dead letter.
    async fn receive(&self, mut random: StdRng) -> Result<(), Finding> {
        let header = PopMessageHeader {
            consumer_group: "Pops".into(),
            topic: "Busy".into(),
            queue_id: QueueId(-1),
            max_msg_nums: 16,
            invisible_time: INVISIBLE_MS as i64,
            ..PopMessageHeader::default()
        };
        let client = connect(ADMIN);
        let pop = Request::with_header(RequestCode::PopMessage, &header);
        loop {
            sleep(PACE).await;
            let _acting = self.pause.read().await;
            let (Some(master), asked) = (self.master(), Instant::now()) else { continue };
            let Some(answer) = self.confirmed(&client, master.node, &pop).await else { continue };
            let reply = answer.header().unwrap();
            let messages = decode_records(answer.body_bytes()).0;
            let handled = messages.iter().map(|message| {
                self.handle(&client, (master, asked), (&reply, message), random.random_bool(0.2))
            });
            join_all(handled).await.into_iter().collect::<Result<(), _>>()?;
        }
    }

    async fn handle(
        &self,
        client: &Client,
        (master, asked): (Tenure, Instant),
        (reply, message): (&PopMessageResponseHeader, &ReceivedMessage),
        renews: bool,
    ) -> Result<(), Finding> {
        let number = self.ledger.lock().received(message)?;
        // The broker counts whole milliseconds.
        let hide = |ms: Option<u64>| {
            let until = ms.map(|ms| asked + Duration::from_millis(ms - 2));
            self.ledger.lock().sent[number].hidden.replace((master, until))
        };
        if let Some((by, until)) = hide(Some(INVISIBLE_MS))
            && self.master() == Some(by)
        {
            let until = until.ok_or(format!("message {number} comes after its acknowledgement"))?;
            ensure!(until <= Instant::now(), "message {number} comes while it is invisible");
        }
        let mut handle = reply.handle_of(message, "broker-a");
        let longer = 2 * INVISIBLE_MS;
        let queue = message.queue_id;
        let offset = message.queue_offset;
        let about = |code, handle: String| {
            let place = format!("consumerGroup=Pops,topic=Busy,queueId={queue},offset={offset}");
            request(code, &format!("{place},extraInfo={handle},invisibleTime={longer}"))
        };
        let renewal = about(RequestCode::ChangeInvisibleTime, handle.to_string());
        if renews {
            let Some(answer) = self.confirmed(client, master.node, &renewal).await else {
                return Ok(());
            };
            let renewed: ChangeInvisibleTimeResponseHeader = answer.header().unwrap();
            handle.pop_time = renewed.pop_time;
            handle.invisible_ms = renewed.invisible_time;
            hide(Some(longer));
        }
        if !number.is_multiple_of(16) {
            self.ledger.lock().sent[number].is_finished = true;
            let acknowledgement = about(RequestCode::AckMessage, handle.to_string());
            if self.confirmed(client, master.node, &acknowledgement).await.is_some() {
                hide(None);
            }
        }
        Ok(())
    }

    async fn collect_dead_letters(&self) -> Result<(), Finding> {
        let client = connect(ADMIN);
        let mut at = 0;
        loop {
            sleep(PACE * 4).await;
            let Some(master) = self.master() else { continue };
            let pull = requests::pull(READERS, DEAD_LETTERS, at);
            let answer = self.ask(&client, master.node, &pull).await;
            let Some((next, letters)) = answer.as_ref().and_then(requests::pulled) else {
                continue;
            };
            let mut ledger = self.ledger.lock();
            for letter in letters {
                let number = ledger.identify(&letter)?;
                ledger.sent[number].is_finished = true;
            }
            at = next;
        }
    }
}
