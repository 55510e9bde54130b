//! The leader of a group is killed again and again while producers send. Another member takes over,
//! no acknowledged message is lost, and each queue keeps its order.
//!
//! The producers ask for a new route after each failure. A run prints how long no message was
//! accepted. `RMQ_FAILOVERS=50` kills 50 leaders instead of 3, and `RMQ_FAILOVER_FLUSH=SYNC_FLUSH`
//! flushes each message.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use parking_lot::Mutex;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::{ClusterInfo, MASTER_ID};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::members::TransferLeaderHeader;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use tokio::runtime::Runtime;

use crate::support::connection::Peer;
use crate::support::harness::{Harness, Log, Node};
use crate::support::node_process;
use crate::support::runs::{number, pace, sized};
use crate::support::waiting::eventually;
use crate::support::waiting::until;

const QUEUES: i32 = 4;
const NAME: &str = "group";
const MEMBERS: [&str; 3] = ["n0", "n1", "n2"];

/// Three brokers and their name server.
pub struct Group {
    harness: Harness,
    pub namesrv: String,
    pub ports: Vec<u16>,
    /// Further settings of the member with this home directory and this port.
    more: fn(&Path, u16) -> Vec<String>,
}

impl Group {
    pub fn start() -> Self {
        Self::start_with(|_, _| Vec::new())
    }

    pub fn start_with(more: fn(&Path, u16) -> Vec<String>) -> Self {
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("names").with_own_home());
        let ports = MEMBERS.iter().map(|name| harness.port(name)).collect();
        let mut group = Self { namesrv: harness.name_servers(), ports, more, harness };
        (0..3).for_each(|member| group.run(member));
        group
    }

    fn node(&self, member: usize) -> &Node {
        self.harness.node(MEMBERS[member])
    }

    /// Kills the broker that listens on `port`. Returns its number.
    pub fn kill(&mut self, port: u16) -> usize {
        let member = self.ports.iter().position(|known| *known == port).unwrap();
        self.node(member).kill_if_started();
        member
    }

    /// Waits until the name server knows a leader other than `old`. Returns its address.
    pub fn leader_after(&self, old: Option<&String>) -> String {
        let runtime = Runtime::new().unwrap();
        let client = Client::new(Arc::new(NoRequests));
        let find = || runtime.block_on(leader(&client, &self.namesrv));
        eventually("a leader is registered", || find().filter(|found| Some(found) != old))
    }

    /// The folder with the store of `member`.
    pub fn store_of(&self, member: usize) -> std::path::PathBuf {
        self.harness.store(MEMBERS[member])
    }

    /// New members vote only when they have caught up.
    pub fn until_all_vote(&self) {
        for member in 0..3 {
            until("all members vote", || node_process::votes(&self.store_of(member)));
        }
    }

    pub fn signal(&self, port: u16, signal: Signal) {
        let member = self.ports.iter().position(|known| *known == port).unwrap();
        self.node(member).signal(signal);
    }

    pub fn run(&mut self, member: usize) {
        self.run_as(member, member);
    }

    /// Starts the broker with the store of `member`, and with the name of the member `id`.
    fn run_as(&mut self, member: usize, id: usize) {
        let home = self.harness.home(MEMBERS[member]);
        let flush = std::env::var("RMQ_FAILOVER_FLUSH").unwrap_or("ASYNC_FLUSH".to_owned());
        let settings = [
            format!("namesrvAddr={}", self.namesrv),
            format!("brokerName={NAME}"),
            format!("flushDiskType={flush}"),
            "enableDLegerCommitLog=true".to_owned(),
            format!("dLegerPeers={}", self.harness.group_peers(&MEMBERS)),
            format!("dLegerSelfId=n{id}"),
            "mappedFileSizeCommitLog=1048576".to_owned(),
        ];
        let settings = [&settings[..], &(self.more)(&home, self.ports[member])].concat();
        let broker = self.harness.broker(MEMBERS[member], &settings).with_own_home();
        self.harness.start(broker.with_log(Log::FileOfAllRuns).with_log_level("info"));
    }
}

/// The address of the leader according to the name server.
pub async fn leader(client: &Client, namesrv: &str) -> Option<String> {
    let request = Request::of(RequestCode::GetBrokerClusterInfo);
    let answer = client.call(namesrv, &request, Duration::from_millis(500)).await.ok()?;
    let info = ClusterInfo::decode(answer.body()).ok()?;
    info.broker_addr_table.get(NAME)?.broker_addrs.get(&MASTER_ID).cloned()
}

pub fn port_of(address: &str) -> u16 {
    address.rsplit(':').next().unwrap().parse().unwrap()
}

/// What the producers know.
#[derive(Default)]
struct Sent {
    /// Queue, offset and body of the acknowledged messages.
    acknowledged: Mutex<Vec<(i32, i64, String)>>,
    /// When the last acknowledged message was sent.
    last: Mutex<Option<Instant>>,
    stop: AtomicBool,
}

pub fn message(queue: i32, body: &str) -> Request {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: "Failover".into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: QUEUES,
        queue_id: QueueId(queue),
        properties: Some(format!("UNIQ_KEY\u{1}{body}").into()),
        ..SendMessageHeader::default()
    };
    Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(body.to_owned())
}

/// The bodies of the messages that the broker at `address` serves from a queue.
fn bodies(address: &str, queue: i32) -> Vec<String> {
    let messages = Peer::local(port_of(address)).read_queue("Failover", queue);
    messages.iter().map(|m| String::from_utf8_lossy(&m.body).into_owned()).collect()
}

/// Sends a message to the broker at `address`. Returns its queue offset if it was accepted.
pub async fn send(client: &Client, address: &str, queue: i32, body: &str) -> Option<i64> {
    let request = message(queue, body);
    let answer = client.call(address, &request, Duration::from_secs(1)).await.ok()?;
    let reply: SendMessageResponseHeader =
        answer.header().ok().filter(|_| answer.response_code() == ResponseCode::Success)?;
    Some(reply.queue_offset.0)
}

async fn produce(sent: Arc<Sent>, client: Arc<Client>, namesrv: String, queue: i32) {
    let mut address = None;
    let mut number = 0;
    while !sent.stop.load(Ordering::Relaxed) {
        let Some(to) = &address else {
            address = leader(&client, &namesrv).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        number += 1;
        let body = format!("{queue}-{number:09}");
        let began = Instant::now();
        match send(&client, to, queue, &body).await {
            Some(offset) => {
                *sent.last.lock() = Some(began);
                sent.acknowledged.lock().push((queue, offset, body));
            }
            None => address = None,
        }
        pace().await;
    }
}

#[test]
fn a_killed_leader_is_replaced_and_nothing_acknowledged_is_lost() {
    let rounds = number("RMQ_FAILOVERS").unwrap_or(2);
    let runtime = Runtime::new().unwrap();
    let mut group = Group::start();
    let client = Client::new(Arc::new(NoRequests));
    let sent = Arc::<Sent>::default();
    let namesrv = group.namesrv.clone();
    let find = || runtime.block_on(leader(&client, &namesrv));
    let producers: Vec<_> = (0..QUEUES)
        .map(|queue| runtime.spawn(produce(sent.clone(), client.clone(), namesrv.clone(), queue)))
        .collect();
    let accepted_after = |moment: Instant| {
        until("a message is accepted", || sent.last.lock().is_some_and(|last| last > moment));
        moment.elapsed()
    };
    let more_are_accepted = || {
        let wanted = sent.acknowledged.lock().len() + sized(100, 500);
        until("more messages are accepted", || sent.acknowledged.lock().len() >= wanted);
    };
    accepted_after(Instant::now());
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        group.until_all_vote();
        more_are_accepted();
        let address = eventually("a leader is registered", find);
        let member = group.kill(port_of(&address));
        let killed = Instant::now();
        gaps.push(accepted_after(killed));
        group.run(member);
    }
    more_are_accepted();
    sent.stop.store(true, Ordering::Relaxed);
    producers.into_iter().for_each(|producer| runtime.block_on(producer).unwrap());
    gaps.sort();
    let count = sent.acknowledged.lock().len();
    println!(
        "{count} acknowledged; without a leader: median {:?}, longest {:?}",
        gaps[gaps.len() / 2],
        gaps[gaps.len() - 1]
    );

    let leader = group.leader_after(None);
    let stored: Vec<Vec<String>> = (0..QUEUES).map(|queue| bodies(&leader, queue)).collect();
    for (queue, offset, body) in &*sent.acknowledged.lock() {
        let there = stored[*queue as usize].get(*offset as usize);
        assert_eq!(there, Some(body), "queue {queue} offset {offset}");
    }
    for queue in &stored {
        assert!(queue.is_sorted(), "the order of a queue has changed");
    }
}

/// `drainSeconds` is longer than the test: the old leader never stops by itself.
#[test]
fn a_leader_that_stops_passes_messages_on_until_producers_know_the_next() {
    let group = Group::start();
    let runtime = Runtime::new().unwrap();
    let client = Client::new(Arc::new(NoRequests));
    let old = group.leader_after(None);
    let drain = Request::of(RequestCode::UpdateBrokerConfig).with_body("drainSeconds=3600");
    assert_eq!(Peer::local(port_of(&old)).ask(&drain).response_code(), ResponseCode::Success);
    eventually("a message is accepted", || runtime.block_on(send(&client, &old, 0, "first")));
    let mut producer = Peer::local(port_of(&old));
    group.signal(port_of(&old), Signal::SIGTERM);
    group.leader_after(Some(&old));
    for number in 0..100 {
        let answer = producer.ask(&message(0, &number.to_string()));
        assert_eq!(
            answer.response_code(),
            ResponseCode::Success,
            "message {number}: {:?}",
            answer.remark
        );
    }
}

/// Lets another member lead while a producer sends to each member. Returns the first refusal that a retry
/// has not overcome, and the longest time that a send has taken.
fn transfer_under_load(ports: &[u16]) -> (Option<String>, Duration) {
    let stop = AtomicBool::default();
    let accepted = AtomicUsize::default();
    let keep_sending = |queue: i32, port: u16| {
        let mut peer = Peer::local(port);
        let mut refusal = None;
        let mut slowest = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let request = message(queue, "body");
            let began = Instant::now();
            let mut answer = peer.ask(&request);
            if answer.response_code() != ResponseCode::Success {
                answer = peer.ask(&request);
            }
            slowest = slowest.max(began.elapsed());
            match answer.response_code() {
                ResponseCode::Success => _ = accepted.fetch_add(1, Ordering::Relaxed),
                _ => _ = refusal.get_or_insert(answer.remark.unwrap_or_default()),
            }
        }
        (refusal, slowest)
    };
    let until_more_are_accepted = || {
        let wanted = accepted.load(Ordering::Relaxed) + 100;
        until("more messages are accepted", || accepted.load(Ordering::Relaxed) >= wanted);
    };
    std::thread::scope(|scope| {
        let start = |(queue, &port)| scope.spawn(move || keep_sending(queue, port));
        let producers: Vec<_> = (0..).zip(ports).map(start).collect();
        let transferring = scope.spawn(|| {
            until_more_are_accepted();
            let header = TransferLeaderHeader::default();
            let answer = Peer::local(ports[0])
                .ask(&Request::with_header(RequestCode::TransferLeader, &header));
            until_more_are_accepted();
            (answer.response_code() != ResponseCode::Success)
                .then(|| answer.remark.unwrap_or_default())
        });
        let refusal = transferring.join();
        stop.store(true, Ordering::Relaxed);
        let results = producers.into_iter().map(|producer| producer.join().unwrap());
        results.fold((refusal.unwrap(), Duration::ZERO), |all, one| {
            (all.0.or(one.0), all.1.max(one.1))
        })
    })
}

#[test]
fn a_planned_change_of_the_leader_costs_a_producer_at_most_one_retry() {
    /// A member that stalls for this long can cause an election, which is no planned change.
    const STALL: Duration = Duration::from_millis(300);
    let group = Group::start();
    let first = port_of(&group.leader_after(None));
    until("a message is accepted", || {
        Peer::local(first).ask(&message(0, "first")).response_code() == ResponseCode::Success
    });
    for _ in 0..sized(2, 4) {
        until("a change refuses no producer twice", || {
            group.until_all_vote();
            let (refusal, slowest) = transfer_under_load(&group.ports);
            assert!(refusal.is_none() || slowest >= STALL, "{refusal:?}");
            refusal.is_none()
        });
    }
}

#[test]
fn nobody_consumes_what_a_leader_without_a_majority_has_written() {
    let mut group = Group::start();
    let send =
        |to: &str, body: &str| Peer::local(port_of(to)).ask(&message(0, body)).response_code();
    let old = group.leader_after(None);
    group.until_all_vote();
    assert_eq!(send(&old, "committed"), ResponseCode::Success);
    let others = group.ports.clone().into_iter().filter(|port| *port != port_of(&old));
    let others: Vec<usize> = others.map(|port| group.kill(port)).collect();
    assert_eq!(send(&old, "written, but not committed"), ResponseCode::ServiceNotAvailable);
    assert_eq!(send(&old, "refused"), ResponseCode::ServiceNotAvailable);
    assert_eq!(bodies(&old, 0), ["committed"]);

    // The others continue without it.
    group.signal(port_of(&old), Signal::SIGSTOP);
    others.into_iter().for_each(|member| group.run(member));
    let new = group.leader_after(Some(&old));
    assert_eq!(send(&new, "of the next leader"), ResponseCode::Success);
    group.signal(port_of(&old), Signal::SIGCONT);
    let served = eventually("it follows", || Some(bodies(&old, 0)).filter(|all| all.len() > 1));
    assert_eq!(served, ["committed", "of the next leader"]);
}

/// Repeats a send until the leader at `port` accepts it.
fn store(port: u16, body: &str) {
    until("the message is accepted", || {
        Peer::local(port).ask(&message(0, body)).response_code() == ResponseCode::Success
    });
}

#[test]
fn a_member_that_was_restored_from_a_copy_says_so_and_waits_for_the_others() {
    let mut group = Group::start();
    group.until_all_vote();
    let leader = port_of(&group.leader_after(None));
    let others: Vec<u16> = group.ports.iter().copied().filter(|port| *port != leader).collect();
    let restored = group.kill(others[0]);
    let original = group.store_of(restored);
    let copy = group.harness.directory().join("copy");
    if original.metadata().unwrap().created().is_err() {
        return crate::support::skipping::skipped("this file system does not reveal copies");
    }
    let copying = std::process::Command::new("cp").arg("-a").args([&original, &copy]).status();
    assert!(copying.unwrap().success());
    group.run(restored);
    let behind = group.kill(others[1]);
    store(leader, "after the copy");
    group.kill(others[0]);
    let intact = group.kill(leader);
    std::fs::remove_dir_all(&original).unwrap();
    std::fs::rename(copy, original).unwrap();
    group.run(restored);
    group.run(behind);
    until("the member abstains", || !node_process::votes(&group.store_of(restored)));
    until("the member says why", || {
        let figures = Peer::local(others[0]).ask(&Request::of(RequestCode::GetBrokerRuntimeInfo));
        String::from_utf8_lossy(figures.body()).contains("the store is a copy")
    });
    group.run(intact);
    group.until_all_vote();
    until("the member has the message", || {
        let answer = Peer::local(others[0]).pull("Failover", 0, QueueOffset(0), 1);
        String::from_utf8_lossy(answer.body()).contains("after the copy")
    });
}

#[test]
fn a_member_that_loses_files_while_it_runs_exits_and_mends_itself_at_the_next_start() {
    let mut group = Group::start();
    group.until_all_vote();
    let leader = port_of(&group.leader_after(None));
    store(leader, "kept");
    let hurt = group.ports.iter().position(|port| *port != leader).unwrap();
    std::fs::remove_dir_all(group.store_of(hurt).join("group-marks")).unwrap();
    // The member has to save its next vote.
    let former = group.kill(leader);
    assert_eq!(group.node(hurt).until_exits().code(), Some(1));
    group.run(hurt);
    until("the member abstains", || !node_process::votes(&group.store_of(hurt)));
    group.run(former);
    group.until_all_vote();
    until("the member has the message", || {
        Peer::local(group.ports[hurt]).pull("Failover", 0, QueueOffset(0), 1).response_code()
            == ResponseCode::Success
    });
}

#[test]
fn a_store_does_not_start_as_another_member() {
    let mut group = Group::start();
    group.until_all_vote();
    group.kill(group.ports[1]);
    group.kill(group.ports[2]);
    group.run_as(2, 1);
    assert!(!group.node(2).until_exits().success());
    let log = group.node(2).log();
    assert!(log.contains("dLegerSelfId is n1, but the store belongs to n2"), "{log}");

    group.run(2);
    let mut producer = Peer::local(group.ports[0]);
    until("a majority accepts a message", || {
        producer.ask(&message(0, "again")).response_code() == ResponseCode::Success
    });
}
