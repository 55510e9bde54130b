//! Represents the cluster. Knows its nodes, the links between the nodes, and which broker of each
//! pair is the master.
//!
//! Each broker has a number, its seat. Seats 0 and 1 are the first brokers of the two pairs, and
//! seats 2 and 3 are the second brokers. The first brokers start as masters. A promotion exchanges
//! the roles of the two brokers in a pair.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig, QueueChoice, SendStatus};
use rmq_client::session::Session;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_client::session::route::fetch_route;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, TopicName};
use rmq_protocol::request::codes::RequestCode;
use tokio::sync::Mutex;

use crate::faults::addresses::Addresses;
use crate::faults::history::Recorder;
use crate::faults::nodes;
use crate::faults::power::Disk;
use crate::faults::producers::Promised;
use crate::support::connection::Peer;
use crate::support::harness::{Harness, Node};
use crate::support::link::Link;
use crate::support::waiting::Wait;

/// The topic of all producers.
pub const TOPIC: &str = "Faults";
/// Queues of the topic on each broker.
pub const QUEUES: i32 = 4;
/// Sizes of a commit log file and a consume queue file in bytes.
pub const LOG_FILE_SIZE: u64 = 1 << 20;
pub const QUEUE_FILE_SIZE: u64 = 60_000;
/// Names of the pairs, each with a master and a slave.
pub const PAIRS: [&str; 2] = ["a", "b"];
/// The pair whose brokers flush a message before they answer (`SYNC_FLUSH`).
pub const SYNC_FLUSH_PAIR: usize = 0;
/// Timeout of requests to a broker that may be down or frozen.
const SOON: Duration = Duration::from_millis(200);
/// Pause between two questions about the state of a broker, whose answers are expensive.
pub const POLL: Duration = Duration::from_millis(60);
/// Number of name servers.
const NAME_SERVERS: u8 = 2;

/// Seat that stands for the clients in the addresses of name servers.
const CLIENTS: u8 = 9;

/// Accepts requests from this machine without a signature, so that accounts can be changed under
/// load.
const ACCOUNTS: &str = "globalWhiteRemoteAddresses:\n- 127.0.0.1\naccounts:\n\
    - accessKey: Administrator\n  secretKey: 12345678\n  admin: true\n";

/// Names of the nodes and links that faults can affect.
pub struct Names {
    pub brokers: Vec<String>,
    pub name_servers: Vec<String>,
    pub links: Vec<String>,
}

/// A running cluster with its links.
pub struct LinkedCluster {
    addresses: Addresses,
    /// A fault holds the lock of a node for as long as it affects the node.
    pub nodes: BTreeMap<String, Mutex<Arc<Node>>>,
    pub links: BTreeMap<String, Mutex<Link>>,
    pub promised: Promised,
    pub history: Recorder,
    /// For requests to single brokers that bypass the links.
    session: Arc<Session>,
    /// File systems of the brokers. Empty if this user cannot mount.
    pub disks: BTreeMap<String, Disk>,
    /// Seat of each pair's master. It changes only while both nodes of the pair are locked.
    masters: [AtomicU8; PAIRS.len()],
    /// Whether all checks have passed, so that stores and logs can be deleted.
    pub has_passed: AtomicBool,
    pub harness: Harness,
}

impl LinkedCluster {
    /// Starts a cluster with the topic on both masters and waits until both slaves replicate. With
    /// `can_mount`, each broker has its own file system.
    pub async fn start(can_mount: bool) -> Self {
        let addresses = Addresses::pick();
        let mut cluster = Self {
            session: Session::new(client(&addresses)),
            addresses,
            nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            promised: Promised::default(),
            history: Recorder::default(),
            disks: BTreeMap::new(),
            masters: [AtomicU8::new(0), AtomicU8::new(1)],
            has_passed: AtomicBool::new(false),
            harness: Harness::new(),
        };
        if can_mount {
            for seat in 0..4 {
                let name = broker_name(seat);
                let disk = Disk::create(&cluster.home(&name));
                cluster.disks.insert(name, disk);
            }
        }
        cluster.lay_links().await;
        cluster.start_nodes();
        cluster.make_topic().await;
        cluster.until_both_replicate().await;
        cluster
    }

    async fn lay_links(&mut self) {
        let at = &self.addresses;
        let mut plan = Vec::new();
        for seat in 0..4 {
            plan.push((format!("to-{}", broker_name(seat)), at.public(seat), at.broker(seat)));
            let log = (at.broker(seat).ip(), at.port + 1).into();
            plan.push((format!("log-of-{}", broker_name(seat)), at.replication(seat), log));
        }
        for number in 0..NAME_SERVERS {
            let far = at.name_server(number);
            for seat in 0..4 {
                let name = format!("{}-to-ns-{number}", broker_name(seat));
                plan.push((name, at.name_server_for(seat, number), far));
            }
            let name = format!("clients-to-ns-{number}");
            plan.push((name, at.name_server_for(CLIENTS, number), far));
        }
        for (name, near, far) in plan {
            let link = Link::new(near, far).await;
            self.links.insert(name, Mutex::new(link));
        }
    }

    fn start_nodes(&mut self) {
        let mut plan: Vec<(String, Vec<String>)> = Vec::new();
        for number in 0..NAME_SERVERS {
            let at = self.addresses.name_server(number);
            let kv = self.home(&format!("ns-{number}")).join("kv.json");
            let mut arguments = words("namesrv --bind", &at.ip().to_string());
            arguments.extend(words("--port", &at.port().to_string()));
            arguments.extend(words("--set", &format!("kvConfigPath={}", kv.display())));
            plan.push((format!("ns-{number}"), arguments));
        }
        for seat in 0..4 {
            self.write_settings(seat);
            plan.push((broker_name(seat), self.broker_arguments(seat)));
        }
        for (name, arguments) in plan {
            let node = self.harness.start(nodes::with_own_clock(&self.harness, &name, &arguments));
            self.nodes.insert(name, Mutex::new(node));
        }
    }

    fn broker_arguments(&self, seat: u8) -> Vec<String> {
        let at = &self.addresses;
        let namesrv = [0, 1].map(|number| at.name_server_for(seat, number).to_string()).join(";");
        let mut arguments = words("broker -n", &namesrv);
        arguments.extend(words("--bind", &at.broker(seat).ip().to_string()));
        arguments.extend(words("--advertise", &at.public(seat).ip().to_string()));
        arguments.extend(words("--port", &at.port.to_string()));
        arguments.extend(words("-c", &self.settings_file(seat).display().to_string()));
        arguments
    }

    fn settings_file(&self, seat: u8) -> PathBuf {
        self.home(&broker_name(seat)).join("broker.conf")
    }

    /// Writes the configuration file and the accounts of the broker in `seat` for its current role.
    /// This reverts all changes that were made while the broker ran.
    pub fn write_settings(&self, seat: u8) {
        let pair = pair_of_seat(seat);
        let name = broker_name(seat);
        let home = self.home(&name);
        std::fs::create_dir_all(home.join("conf")).unwrap();
        std::fs::write(home.join("conf/plain_acl.yml"), ACCOUNTS).unwrap();
        let is_master = self.master(pair) == seat;
        let flush = if pair == SYNC_FLUSH_PAIR { "SYNC_FLUSH" } else { "ASYNC_FLUSH" };
        let mut settings = vec![
            format!("brokerName=broker-{}", PAIRS[pair]),
            format!("brokerId={}", u8::from(!is_master)),
            format!("brokerRole={}", if is_master { "SYNC_MASTER" } else { "SLAVE" }),
            format!("flushDiskType={flush}"),
            format!("storePathRootDir={}", self.store(&name).display()),
            format!("haMasterAddress={}", self.addresses.replication(other_of_pair(seat))),
            format!("rocketmqHome={}", home.display()),
            format!("mappedFileSizeCommitLog={LOG_FILE_SIZE}"),
            format!("mappedFileSizeConsumeQueue={QUEUE_FILE_SIZE}"),
        ];
        let same = [
            "aclEnable=true",
            "slaveReadEnable=true",
            "maxHashSlotNum=5000",
            "maxIndexNum=20000",
            "haSendHeartbeatInterval=500",
            "haHousekeepingInterval=3000",
        ];
        settings.extend(same.into_iter().chain(nodes::ANY_DISK).map(str::to_owned));
        std::fs::write(self.settings_file(seat), settings.join("\n") + "\n").unwrap();
    }

    /// Returns the seat of a pair's master.
    pub fn master(&self, pair: usize) -> u8 {
        self.masters[pair].load(Ordering::Acquire)
    }

    /// Returns the seat of a pair's slave.
    pub fn slave(&self, pair: usize) -> u8 {
        other_of_pair(self.master(pair))
    }

    /// Exchanges the roles of a pair in the configuration files of its brokers. Both must be
    /// stopped.
    pub fn exchange_roles(&self, pair: usize) {
        self.masters[pair].store(self.slave(pair), Ordering::Release);
        self.write_settings(self.master(pair));
        self.write_settings(self.slave(pair));
    }

    /// Creates the topic and waits until its route contains both masters.
    async fn make_topic(&self) {
        let mut wait = Wait::begin();
        loop {
            let mut create = nodes::command(&self.home("client"));
            create.args(["topic", "create", TOPIC, "--queues", &QUEUES.to_string(), "--update"]);
            let output =
                create.args(["-y", "-n", &namesrv(&self.addresses).to_string()]).output().unwrap();
            // A producer would not do: without a route, it uses the queues of the default topic.
            let route = fetch_route(&self.session.namesrv, &TopicName::from(TOPIC)).await;
            let brokers = route.map(|route| route.queue_datas).unwrap_or_default();
            let queues: i32 = brokers.iter().map(|broker| broker.write_queue_nums).sum();
            if queues == PAIRS.len() as i32 * QUEUES {
                return;
            }
            wait.sleep(String::from_utf8_lossy(&output.stderr)).await;
        }
    }

    /// Sends to each pair until a response confirms that the slave has the message.
    async fn until_both_replicate(&self) {
        let producer = Producer::start(ProducerConfig::new(self.client(), "Begin"));
        let mut wait = Wait::begin();
        for pair in PAIRS {
            let queue = MessageQueue {
                topic: TOPIC.into(),
                broker_name: BrokerName::from(format!("broker-{pair}")),
                queue_id: QueueId(0),
            };
            loop {
                let message = Message::new(TOPIC, "begin");
                let sent = producer.send_to(&message, &QueueChoice::Queue(queue.clone())).await;
                if sent.as_ref().is_ok_and(|sent| sent.status == SendStatus::SendOk) {
                    break;
                }
                wait.sleep(format!("broker-{pair} has no slave: {sent:?}")).await;
            }
        }
        producer.shutdown().await;
    }

    /// Waits until all brokers listen, because some may have just been started.
    pub async fn until_all_listen(&self) {
        for seat in 0..4 {
            self.until_listens(seat).await;
        }
    }

    /// Waits until the broker in `seat` listens.
    pub async fn until_listens(&self, seat: u8) {
        let mut wait = Wait::begin();
        while TcpStream::connect(self.broker(seat)).is_err() {
            wait.sleep(format!("{} does not listen", broker_name(seat))).await;
        }
    }

    /// Waits until the slave of `pair` has everything that its master has now.
    pub async fn until_follows(&self, pair: usize) {
        let mut wait = Wait::begin();
        let mut target = None;
        loop {
            if target.is_none() {
                target = self.log_end(self.master(pair)).await;
            }
            let end = self.log_end(self.slave(pair)).await;
            if target.is_some() && end >= target {
                return;
            }
            let name = broker_name(self.slave(pair));
            wait.sleep(format!("{name} does not follow: {end:?} of {target:?}")).await;
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the end of the commit log of the broker in `seat`, or `None` if the broker does not
    /// answer in time.
    pub async fn log_end(&self, seat: u8) -> Option<i64> {
        let answer = self.ask(seat, &Request::of(RequestCode::GetBrokerRuntimeInfo)).await?;
        let info = KvTable::decode(answer.body()).unwrap();
        Some(info.table["commitLogMaxOffset"].parse().unwrap())
    }

    /// Asks the broker in `seat` to change a setting at run time. Errors are ignored, because the
    /// broker may be down or reject the change.
    pub async fn set(&self, seat: u8, key: &str, value: &str) {
        let request = Request::of(RequestCode::UpdateBrokerConfig);
        self.ask(seat, &request.with_body(format!("{key}={value}\n"))).await;
    }

    async fn ask(&self, seat: u8, request: &Request) -> Option<Frame> {
        let address = self.broker(seat).to_string();
        self.session.ask_within(&address, None, request, SOON).await.ok()
    }

    /// Waits until each slave's log is as long as its master's.
    pub async fn until_slaves_have_all(&self) {
        let mut wait = Wait::begin();
        for pair in 0..PAIRS.len() {
            loop {
                let seats = [self.master(pair), self.slave(pair)];
                let ends = seats.map(|seat| Peer::connect(self.broker(seat)).log_end());
                if ends[0] == ends[1] {
                    break;
                }
                let name = broker_name(seats[1]);
                wait.sleep(format!("{name} does not follow: {ends:?}")).await;
            }
        }
    }

    /// Stops the brokers, then the name servers.
    pub async fn stop_nodes(&self) {
        for node in self.nodes.values() {
            node.lock().await.stop_in_task().await;
        }
    }

    pub fn names(&self) -> Names {
        let (name_servers, brokers) =
            self.nodes.keys().cloned().partition(|name| name.starts_with("ns-"));
        Names { brokers, name_servers, links: self.links.keys().cloned().collect() }
    }

    /// Returns the settings of a client with short timeouts.
    pub fn client(&self) -> ClientConfig {
        client(&self.addresses)
    }

    /// Returns the address of the broker in `seat` that bypasses its link.
    pub fn broker(&self, seat: u8) -> SocketAddr {
        self.addresses.broker(seat)
    }

    pub fn home(&self, node: &str) -> PathBuf {
        self.harness.home(node)
    }

    pub fn store(&self, node: &str) -> PathBuf {
        self.home(node).join("disk/store")
    }
}

impl Drop for LinkedCluster {
    fn drop(&mut self) {
        // Stop the processes first, because they write to the directory.
        self.harness.kill_all();
        self.disks.clear();
        let has_passed = self.has_passed.load(Ordering::Acquire);
        if !has_passed || std::env::var_os("RMQ_FAULTS_KEEP").is_some() {
            println!("stores and logs are in {}", self.harness.keep_directory().display());
            println!("a store in a file system of its own: mount -o loop disk.img disk");
        }
    }
}

fn namesrv(addresses: &Addresses) -> NamesrvAddrs {
    let all = (0..NAME_SERVERS).map(|n| addresses.name_server_for(CLIENTS, n).to_string());
    NamesrvAddrs::parse(&all.collect::<Vec<_>>().join(";")).unwrap()
}

fn client(addresses: &Addresses) -> ClientConfig {
    ClientConfig {
        call_timeout: Duration::from_secs(1),
        poll_namesrv_interval: Duration::from_secs(1),
        heartbeat_interval: Duration::from_secs(2),
        persist_offset_interval: Duration::from_millis(500),
        ..ClientConfig::new(namesrv(addresses))
    }
}

/// Returns the node name of the broker in `seat`: a1, b1, a2 or b2.
pub fn broker_name(seat: u8) -> String {
    format!("{}{}", PAIRS[pair_of_seat(seat)], 1 + seat / 2)
}

/// Returns the seat of the broker with this node name.
pub fn seat_of(name: &str) -> u8 {
    (0..4).find(|seat| broker_name(*seat) == name).unwrap()
}

/// Returns the index of the pair with this broker name.
pub fn pair_of_broker(name: &BrokerName) -> usize {
    PAIRS.iter().position(|pair| name.as_str() == format!("broker-{pair}")).unwrap()
}

pub fn pair_of_seat(seat: u8) -> usize {
    usize::from(seat % 2)
}

pub fn other_of_pair(seat: u8) -> u8 {
    (seat + 2) % 4
}

fn words(fixed: &str, last: &str) -> Vec<String> {
    fixed.split(' ').chain([last]).map(str::to_owned).collect()
}
