//! Tests a group of three brokers with automatic failover. Producers send to any member, and readers
//! read from any member, while these faults happen:
//!
//! - Members are killed, stopped and frozen, also several at a time, so that no majority is left.
//! - Members lose unflushed data in power cuts, also all of them at once.
//! - The store of a member is deleted, or its disk is full or hangs.
//! - The wall clocks of members are set an hour forward or back.
//! - Another member is made the leader.
//!
//! In the end, all members have the same messages. Every acknowledged message is where the response
//! said, and no reader has ever seen another message there.
//!
//! ```text
//! RMQ_FAULTS_GROUP_SECONDS=1800 cargo test --test processes faults::group::   # half an hour instead of each fault once
//! RMQ_FAULTS_SEED=7 cargo test --test processes faults::group::               # the same faults
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rmq_admin::Admin;
use rmq_client::session::config::NamesrvAddrs;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::{BrokerName, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;

use crate::faults::cluster::POLL;
use crate::faults::extent::Extent;
use crate::faults::nodes::{self, ANY_DISK};
use crate::faults::power::{self, Disk};
use crate::support::connection::Peer;
use crate::support::harness::{Harness, Node};
use crate::support::node_process::votes;
use crate::support::waiting::Wait;

const NAME: &str = "group";
const TOPIC: &str = "Faults";
const QUEUES: i32 = 2;
const MEMBERS: usize = 3;
/// Timeout of requests to a member that may be down or frozen.
const SOON: Duration = Duration::from_secs(1);
/// Settings of a short run. Members notice a full disk sooner, and stop without waiting for their clients.
const SHORT_RUN: [&str; 2] = ["cleanResourceInterval=300", "groupDrainSeconds=0"];

/// A fault of one member, or of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    Stop,
    Freeze,
    Power,
    PowerOfAll,
    EmptyStore,
    FullDisk,
    HangingDisk,
    Clock,
    Leader,
}

const FAULTS: [Fault; 10] = [
    Fault::Kill,
    Fault::Stop,
    Fault::Freeze,
    Fault::Power,
    Fault::PowerOfAll,
    Fault::EmptyStore,
    Fault::FullDisk,
    Fault::HangingDisk,
    Fault::Clock,
    Fault::Leader,
];

/// A member with its disk, and when it returns after a fault.
struct Member {
    node: Arc<Node>,
    disk: Option<Disk>,
    frozen: bool,
    back: Option<Instant>,
}

impl Member {
    fn store(&self) -> PathBuf {
        self.node.home.join("disk").join("store")
    }

    /// Ends the process, without waiting for anything that it would still do.
    fn kill(&mut self) {
        if self.back.is_none() || self.frozen {
            self.node.kill();
        }
        self.frozen = false;
    }

    fn come_back(&mut self) {
        self.back = None;
        if std::mem::take(&mut self.frozen) { self.node.thaw() } else { self.node.start() }
    }
}

/// The messages by queue and offset.
type Messages = BTreeMap<(i32, i64), String>;

/// What the clients know.
#[derive(Default)]
struct Known {
    acknowledged: Mutex<Messages>,
    seen: Mutex<Messages>,
    stop: AtomicBool,
}

impl Known {
    /// Waits until `count` more messages are acknowledged.
    async fn until_more(&self, count: usize) {
        let wanted = self.acknowledged.lock().len() + count;
        let mut wait = Wait::begin();
        while self.acknowledged.lock().len() < wanted {
            wait.sleep("the group accepts no messages").await;
        }
    }
}

async fn produce(known: Arc<Known>, ports: Vec<u16>, queue: i32, extent: Extent) {
    let client = Client::new(Arc::new(NoRequests));
    let mut random = StdRng::seed_from_u64(extent.seed ^ (0x100 << queue));
    let mut number = 0;
    while !known.stop.load(Ordering::Relaxed) {
        number += 1;
        let body = format!("{queue}-{number:09}");
        let header = SendMessageHeader {
            producer_group: "P".into(),
            topic: TOPIC.into(),
            default_topic: "TBW102".into(),
            default_topic_queue_nums: QUEUES,
            queue_id: QueueId(queue),
            properties: Some(format!("UNIQ_KEY\u{1}{body}").into()),
            ..SendMessageHeader::default()
        };
        let request =
            Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(body.clone());
        while !known.stop.load(Ordering::Relaxed) {
            let address = format!("127.0.0.1:{}", ports[random.random_range(0..MEMBERS)]);
            let answer = client.call(&address, &request, SOON).await.ok();
            if let Some(answer) =
                answer.filter(|answer| answer.response_code() == ResponseCode::Success)
            {
                let reply: SendMessageResponseHeader = answer.header().unwrap();
                known.acknowledged.lock().insert((queue, reply.queue_offset.0), body);
                break;
            }
            tokio::time::sleep(extent.of_client(Duration::from_millis(5))).await;
        }
        if extent.is_short {
            tokio::time::sleep(Duration::from_millis(15)).await;
        }
    }
}

async fn read(known: Arc<Known>, ports: Vec<u16>, queue: i32, extent: Extent) {
    let client = Client::new(Arc::new(NoRequests));
    let mut random = StdRng::seed_from_u64(extent.seed ^ (0x1_0000 << queue));
    let mut next = 0;
    while !known.stop.load(Ordering::Relaxed) {
        let header = PullMessageHeader {
            consumer_group: "Reader".into(),
            topic: TOPIC.into(),
            queue_id: QueueId(queue),
            // Reads some messages again, perhaps from another member.
            queue_offset: QueueOffset((next - 20).max(0)),
            max_msg_nums: 32,
            sys_flag: 4,
            subscription: Some("*".into()),
            ..PullMessageHeader::default()
        };
        let request = Request::with_header(RequestCode::PullMessage, &header);
        let address = format!("127.0.0.1:{}", ports[random.random_range(0..MEMBERS)]);
        let answer = client.call(&address, &request, SOON).await.ok();
        for message in answer
            .filter(|a| a.response_code() == ResponseCode::Success)
            .map(|a| decode_records(a.body_bytes()).0)
            .iter()
            .flatten()
        {
            let offset = message.queue_offset.0;
            let body = String::from_utf8_lossy(&message.body).into_owned();
            let before = known.seen.lock().insert((queue, offset), body.clone());
            assert!(
                before.as_ref().is_none_or(|before| *before == body),
                "{offset}: {before:?}, {body}"
            );
            next = next.max(offset + 1);
        }
        tokio::time::sleep(extent.of_client(Duration::from_millis(3))).await;
    }
}

struct Group {
    members: Vec<Member>,
    ports: Vec<u16>,
    admin: Admin,
    harness: Harness,
}

impl Drop for Group {
    fn drop(&mut self) {
        // The members must end before their disks are unmounted.
        self.harness.kill_all();
        if std::thread::panicking() {
            println!("group: stores and logs are in {}", self.harness.keep_directory().display());
        }
    }
}

impl Group {
    fn start(extent: Extent, can_mount: bool) -> Self {
        let mut harness = Harness::new();
        let words = |text: String| -> Vec<String> { text.split(' ').map(str::to_owned).collect() };
        let port = harness.port("names");
        let namesrv = harness.address("names");
        let arguments = words(format!("namesrv --bind 127.0.0.1 --port {port}"));
        harness.start(nodes::with_own_clock(&harness, "names", &arguments));
        let names = Vec::from_iter((0..MEMBERS).map(|id| format!("n{id}")));
        let ports = Vec::from_iter(names.iter().map(|name| harness.port(name)));
        let peers = harness.group_peers(&names);
        let member = |id: usize| {
            let home = harness.home(&names[id]);
            std::fs::create_dir_all(&home).unwrap();
            let disk = can_mount.then(|| Disk::create(&home));
            let mut arguments = words(format!(
                "broker -n {namesrv} --bind 127.0.0.1 --advertise 127.0.0.1 --port {}",
                ports[id]
            ));
            for setting in [
                format!("brokerName={NAME}"),
                "enableDLegerCommitLog=true".to_owned(),
                format!("dLegerPeers={peers}"),
                format!("dLegerSelfId=n{id}"),
                "flushDiskType=SYNC_FLUSH".to_owned(),
                format!("storePathRootDir={}", home.join("disk").join("store").display()),
                "mappedFileSizeCommitLog=1048576".to_owned(),
                "maxHashSlotNum=5000".to_owned(),
                "maxIndexNum=20000".to_owned(),
            ]
            .into_iter()
            .chain(ANY_DISK.map(str::to_owned))
            {
                arguments.extend(["--set".to_owned(), setting]);
            }
            for setting in SHORT_RUN.into_iter().filter(|_| extent.is_short) {
                arguments.extend(["--set", setting].map(str::to_owned));
            }
            let node = harness.start(nodes::with_own_clock(&harness, &names[id], &arguments));
            Member { node, disk, frozen: false, back: None }
        };
        let members = (0..MEMBERS).map(member).collect();
        let admin = Admin::new(NamesrvAddrs::parse(&namesrv).unwrap());
        Self { members, ports, admin, harness }
    }

    /// Waits until all members have the same log, and have had it for a moment.
    async fn until_equal(&self) {
        let mut wait = Wait::begin();
        let mut equal_since = None;
        loop {
            let ends = self.ends().await;
            let is_equal = ends[0].is_some() && ends.iter().all(|end| *end == ends[0]);
            let since = *equal_since.get_or_insert_with(Instant::now);
            if !is_equal {
                equal_since = None;
            } else if since.elapsed() > Duration::from_millis(500) {
                return;
            }
            wait.sleep(format!("the logs end at {ends:?}")).await;
        }
    }

    async fn ends(&self) -> Vec<Option<i64>> {
        tokio::time::sleep(POLL).await;
        let mut ends = Vec::new();
        for port in &self.ports {
            let figures = self.admin.broker_runtime(&format!("127.0.0.1:{port}"), None).await;
            ends.push(figures.ok().and_then(|figures| figures["commitLogMaxOffset"].parse().ok()));
        }
        ends
    }

    /// Pauses, ends the faults whose time is over, and calls [`Group::cause`].
    async fn cause_after_pause(
        &mut self,
        fault: Fault,
        known: &Known,
        extent: Extent,
        random: &mut StdRng,
    ) -> bool {
        tokio::time::sleep(extent.of_fault(Duration::from_millis(random.random_range(0..700))))
            .await;
        let now = Instant::now();
        for member in &mut self.members {
            if member.back.is_some_and(|back| back <= now) {
                member.come_back();
            }
        }
        self.cause(fault, known, extent, random).await
    }

    /// Causes a fault. Returns false if it is not possible now.
    async fn cause(
        &mut self,
        fault: Fault,
        known: &Known,
        extent: Extent,
        random: &mut StdRng,
    ) -> bool {
        let id = random.random_range(0..MEMBERS);
        let lasts = extent.of_fault(Duration::from_millis(random.random_range(0..3000)));
        let is_quiet = self.members.iter().all(|member| member.back.is_none());
        let member = &mut self.members[id];
        if member.back.is_some() && fault != Fault::PowerOfAll {
            return false;
        }
        match fault {
            Fault::Kill => member.kill(),
            Fault::Stop => member.node.stop_in_task().await,
            Fault::Freeze => {
                member.node.freeze();
                member.frozen = true;
            }
            Fault::Power => {
                let Some(disk) = &member.disk else { return false };
                member.node.kill();
                disk.cut_power();
            }
            Fault::PowerOfAll => {
                self.members.iter_mut().for_each(Member::kill);
                for member in &mut self.members {
                    if let Some(disk) = &member.disk {
                        disk.cut_power();
                    }
                    member.back = Some(Instant::now() + lasts);
                }
                return true;
            }
            Fault::EmptyStore => {
                if !is_quiet {
                    return false;
                }
                // A group survives the loss of one store at a time.
                self.until_equal_enough(id).await;
                let member = &mut self.members[id];
                member.node.kill();
                std::fs::remove_dir_all(member.store()).unwrap();
                member.node.start();
                self.until_equal_enough(id).await;
                return true;
            }
            Fault::FullDisk | Fault::HangingDisk => {
                return is_quiet && self.break_disk(fault, id, known).await;
            }
            Fault::Clock => {
                member.node.set_clock([-3600, 0, 3600][random.random_range(0..3)]);
                return true;
            }
            Fault::Leader => {
                let to = format!("n{id}");
                // There may be no leader now, or the member may lack messages.
                let _ = self.admin.transfer_leader(&BrokerName::from(NAME), Some(&to)).await;
                return true;
            }
        }
        self.members[id].back = Some(Instant::now() + lasts);
        true
    }

    /// Breaks the disk of member `id` until the others continue without it. Returns false if the member
    /// has no disk of its own.
    async fn break_disk(&self, fault: Fault, id: usize, known: &Known) -> bool {
        let Some(disk) = &self.members[id].disk else { return false };
        for member in 0..MEMBERS {
            self.until_equal_enough(member).await;
        }
        let _repair = if fault == Fault::FullDisk { disk.fill() } else { disk.hang() };
        self.leader_except(Some(id)).await;
        known.until_more(5).await;
        true
    }

    /// Waits until the name server lists all members, with a leader other than `except`. A member that
    /// wrongly claims to lead is missing in this list.
    async fn leader_except(&self, except: Option<usize>) -> usize {
        let mut wait = Wait::begin();
        loop {
            tokio::time::sleep(POLL).await;
            let brokers = self.admin.view().await.unwrap().present();
            let leader = brokers.iter().find(|broker| broker.is_master()).and_then(|leader| {
                self.ports.iter().position(|port| leader.address == format!("127.0.0.1:{port}"))
            });
            match leader {
                Some(id) if leader != except && brokers.len() == MEMBERS => return id,
                _ => wait.sleep(format!("{except:?} is not replaced: {brokers:?}")).await,
            }
        }
    }

    /// Waits until member `id` has what the others have now, and votes.
    async fn until_equal_enough(&self, id: usize) {
        let mut wait = Wait::begin();
        let mut wanted = None;
        loop {
            let ends = self.ends().await;
            wanted = wanted.or(ends
                .iter()
                .all(Option::is_some)
                .then(|| ends.iter().max().copied())
                .flatten());
            if wanted.is_some_and(|wanted| ends[id] >= wanted) && votes(&self.members[id].store()) {
                return;
            }
            wait.sleep(format!("n{id} does not follow: {ends:?}")).await;
        }
    }
}

async fn run(extent: Extent, can_mount: bool) {
    let mut group = Group::start(extent, can_mount);
    group.until_equal().await;
    let known = Arc::<Known>::default();
    let clients: Vec<_> = (0..QUEUES)
        .flat_map(|queue| {
            let known = known.clone();
            let ports = group.ports.clone();
            [
                tokio::spawn(produce(known.clone(), ports.clone(), queue, extent)),
                tokio::spawn(read(known, ports, queue, extent)),
            ]
        })
        .collect();
    let mut random = StdRng::seed_from_u64(extent.seed);
    let mut done: BTreeMap<Fault, usize> = BTreeMap::new();
    // Even a short run breaks the disk of a leader.
    for fault in [Fault::HangingDisk, Fault::FullDisk] {
        group.break_disk(fault, group.leader_except(None).await, &known).await;
    }
    if extent.is_short {
        let is_left = |fault: &Fault| match fault {
            Fault::HangingDisk | Fault::FullDisk => false,
            Fault::Power => can_mount,
            _ => true,
        };
        for fault in FAULTS.into_iter().filter(is_left) {
            while !group.cause_after_pause(fault, &known, extent, &mut random).await {}
            done.insert(fault, 1);
        }
    }
    let began = Instant::now();
    while !extent.is_short && began.elapsed() < extent.length {
        let fault = FAULTS[random.random_range(0..FAULTS.len())];
        if group.cause_after_pause(fault, &known, extent, &mut random).await {
            *done.entry(fault).or_default() += 1;
        }
    }
    for member in group.members.iter_mut().filter(|member| member.back.is_some()) {
        member.come_back();
    }
    known.until_more(if extent.is_short { 30 } else { 100 }).await;
    known.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
    group.until_equal().await;
    check(&known, &group.ports);
    let acknowledged = known.acknowledged.lock().len();
    let seen = known.seen.lock().len();
    println!("group: {done:?}; {acknowledged} messages acknowledged, {seen} read");
}

/// Compares what the clients know with the queues of all members.
fn check(known: &Known, ports: &[u16]) {
    let stored = |port: &u16| -> Messages {
        let mut peer = Peer::local(*port);
        let of_queue = |queue: i32| {
            let messages = peer.read_queue(TOPIC, queue);
            let bodies: Vec<String> =
                messages.iter().map(|m| String::from_utf8_lossy(&m.body).into_owned()).collect();
            // A member that was frozen can pass on a message that its producer has sent again since.
            let mut known = BTreeSet::new();
            let first: Vec<&String> = bodies.iter().filter(|body| known.insert(*body)).collect();
            assert!(first.is_sorted(), "the order of queue {queue} has changed");
            (0_i64..).zip(bodies).map(move |(offset, body)| ((queue, offset), body))
        };
        (0..QUEUES).flat_map(of_queue).collect()
    };
    let all: Vec<Messages> = ports.iter().map(stored).collect();
    for (place, body) in known.acknowledged.lock().iter().chain(known.seen.lock().iter()) {
        assert_eq!(all[0].get(place), Some(body), "at {place:?}");
    }
    assert!(all.iter().all(|messages| *messages == all[0]), "the members have other messages");
}

#[test]
fn a_group_keeps_what_it_has_acknowledged() {
    let extent = Extent::from_env("RMQ_FAULTS_GROUP_SECONDS");
    // Must run before other threads start, because they inherit the mounts.
    let can_mount = power::can_mount();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(run(extent, can_mount));
}
