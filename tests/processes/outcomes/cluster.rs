//! Starts the servers of a run, each behind a relay.
//!
//! The name server `namesrv` has the cluster `Test` with the masters `broker-a` and `broker-b`, and
//! the cluster `Prod` with `broker-p`. Only `broker-a` has the topic `Solo`. Irregularities can add
//! the name server `second`, and `slave-b`. Dumps leave these two out.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode::{GetBrokerClusterInfo, GetConsumerListByGroup};
use rmq_protocol::request::responses::ResponseCode;

use crate::outcomes::apache::Apache;
use crate::outcomes::contents;
use crate::outcomes::dump::{Dump, json};
use crate::outcomes::irregularity::Irregularity::{self, *};
use crate::outcomes::relay::{CurrentTraffic, Relay};
use crate::outcomes::undo::{self, Addressed};
use crate::support::connection::Peer;
use crate::support::harness::{Harness, Log, NodeSpec};
use crate::support::node_process::NodeProcess;
use crate::support::ports::free_port;
use crate::support::requests::{commit, request};
use crate::support::waiting::until;

/// After two minutes, the name server drops a frozen broker. That must not happen during a run.
const LONGEST_FREEZE: Duration = Duration::from_secs(45);

const BROKERS: [&str; 3] = ["broker-a", "broker-b", "broker-p"];
const SETTINGS: &[&str] = &[
    "autoCreateTopicEnable=false",
    "autoCreateSubscriptionGroup=false",
    "fileReservedTime=100",
    "mappedFileSizeCommitLog=1048576",
    "mappedFileSizeConsumeQueue=4000",
    "messageDelayLevel=1h 2h",
    "traceTopicEnable=true",
    // The first check creates a topic, which would look like the effect of a command.
    "transactionCheckInterval=3600000",
];
/// With the ratio 0, every message counts as too old for the memory of the master.
const READ_FROM_SLAVE: [&str; 2] = ["slaveReadEnable=true", "accessMessageInMemoryMaxRatio=0"];
const WITH_USERS: &str = "authenticationMetadataProvider=\
    org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider";

/// What a cluster has when the command under test starts.
#[derive(Clone, Default, PartialEq)]
pub struct Setup {
    /// Whether `Prod` has topics and groups with the same names as `Test`.
    pub has_namesakes: bool,
    pub extra: Option<Extra>,
    pub commands: Vec<&'static str>,
    pub absence: Option<Absence>,
    pub irregularities: Vec<Irregularity>,
    /// `None` for the servers of rmq. Those of Apache have no relay, and no dump.
    pub apache: Option<Apache>,
}

impl Setup {
    pub fn has(&self, irregularity: Irregularity) -> bool {
        self.irregularities.contains(&irregularity)
    }

    pub fn has_any(&self, irregularities: &[Irregularity]) -> bool {
        irregularities.iter().any(|irregularity| self.has(*irregularity))
    }
}

/// Parts that only a few commands need.
#[derive(Clone, Copy, PartialEq)]
pub enum Extra {
    /// A member of the consumer group `audit`, a producer, and a trace.
    Clients,
    /// Users of ACL 2.0 instead of accounts: `alice` on all brokers, and `paul` in `Prod`.
    Users,
    /// The account `shop-app` on all brokers.
    Accounts,
    LiteTopics,
    /// `billing` has lost the messages in queue 1 of `Orders`, which was removed.
    Losses,
    /// An open transaction on each broker.
    Transactions,
    /// A transaction that each broker of `Test` has given up.
    GivenUp,
    /// The empty master `broker-c` in `Test`.
    NewMaster,
    /// The master `broker-c` of `Test`, which was killed.
    DeadMaster,
    /// A second name server `target`, with the empty master `broker-t`.
    Target,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outage {
    Killed,
    Stopped,
    Frozen,
}

#[derive(Clone, Copy, PartialEq)]
pub struct Absence {
    pub broker: &'static str,
    pub outage: Outage,
}

pub struct RelayedCluster {
    pub setup: Setup,
    /// The requests that have filled the servers.
    filling: Vec<Addressed>,
    /// The state before each run.
    pub initial: Dump,
    /// The latest dump, unless a command has sent a change since then.
    pub latest: Option<Dump>,
    /// The servers that answer, each with its relay if it has one.
    servers: BTreeMap<&'static str, Option<Relay>>,
    ports: BTreeMap<&'static str, Ports>,
    /// The relay of the frozen broker.
    frozen: Option<Relay>,
    started: Instant,
    consumer: Option<NodeProcess>,
    producers: Vec<Peer>,
    /// The last state of the absent brokers.
    absent: Dump,
    /// Facts that only the relays know, such as `broker-a trigger SCRUB_STORE`.
    pub triggers: Vec<String>,
    pub traffic: CurrentTraffic,
    pub harness: Harness,
}

#[derive(Clone, Copy)]
struct Ports {
    server: u16,
    relay: u16,
}

impl Ports {
    fn is_relay_open(self) -> bool {
        TcpStream::connect(("127.0.0.1", self.relay)).is_ok()
    }
}

/// The ports of ended clusters. New ports for each run would leave none for other tests.
static UNUSED_PORTS: Mutex<Vec<Ports>> = Mutex::new(Vec::new());

impl Drop for RelayedCluster {
    fn drop(&mut self) {
        self.consumer = None;
        self.harness.kill_all();
        self.frozen = None;
        self.servers.clear();
        UNUSED_PORTS.lock().extend(self.ports.values());
    }
}

impl RelayedCluster {
    /// Starts the name servers and the masters of `Test`, without any contents.
    pub fn start_empty(setup: &Setup) -> Self {
        let mut cluster = Self {
            setup: setup.clone(),
            filling: Vec::new(),
            initial: Dump::default(),
            latest: None,
            servers: BTreeMap::new(),
            ports: BTreeMap::new(),
            frozen: None,
            started: Instant::now(),
            consumer: None,
            producers: Vec::new(),
            absent: Dump::default(),
            triggers: Vec::new(),
            traffic: CurrentTraffic::default(),
            harness: Harness::in_memory(),
        };
        cluster.start_name_server("namesrv");
        if setup.has_any(&[BrokerOnOneNameServer, EmptyNameServer]) {
            cluster.start_name_server("second");
        } else if setup.has(DeadNameServer) {
            cluster.take_ports("second");
        }

        cluster.start_broker("broker-a", "Test", "namesrv");
        if setup.has(RenamedBroker) {
            cluster.start_broker_with("broker-b", "Test", "namesrv", &["brokerName=3f2a9c81"]);
            assert!(cluster.harness.node("broker-b").stop());
            cluster.servers.remove("broker-b");
        }
        let mut settings = Vec::new();
        if setup.has_any(&[NewSlave, SlaveBehind]) {
            settings.extend(READ_FROM_SLAVE);
        }
        cluster.start_broker_with("broker-b", "Test", "namesrv", &settings);
        cluster
    }

    /// Starts the slave of `broker-b`, if the setup has one.
    pub fn start_slave(&mut self) {
        if !self.setup.has_any(&[Slave, NewSlave, SlaveBehind]) {
            return;
        }
        let mut settings = vec!["brokerName=broker-b", "brokerId=1", "brokerRole=SLAVE"];
        if !self.setup.has(Slave) {
            settings.extend(READ_FROM_SLAVE);
        }
        let closed_port = format!("haMasterAddress=127.0.0.1:{}", self.take_ports("nobody").server);
        if self.setup.has(SlaveBehind) {
            settings.push(&closed_port);
        }
        self.start_broker_with("slave-b", "Test", "namesrv", &settings);
    }

    pub fn start(setup: &Setup) -> Self {
        let mut cluster = Self::start_empty(setup);
        cluster.start_broker("broker-p", "Prod", "namesrv");
        cluster.fill(setup);
        cluster.start_slave();
        cluster.add_extra(setup);
        until("all topics have routes", || cluster.has_all_routes());
        for line in &setup.commands {
            let ending = cluster.run(line);
            assert!(ending.is_success(), "the preparation `{line}` has failed: {ending}");
        }
        if let Some(absence) = setup.absence {
            cluster.take_down(absence.broker, absence.outage);
        }
        cluster.initial = cluster.latest.clone().unwrap_or_else(|| cluster.dump());
        cluster
    }

    /// Returns to the initial state. Starts new servers unless a dump proves that this has worked.
    pub fn reset(&mut self) {
        if self.frozen.is_some() && self.started.elapsed() > LONGEST_FREEZE {
            *self = Self::start(&self.setup);
        }
        let now = self.latest.take().unwrap_or_else(|| self.dump());
        if now == self.initial {
            self.latest = Some(now);
            return;
        }
        self.triggers.clear();
        // Changes of users also reach the slave, which the dumps leave out.
        let has_users_on_slave =
            self.setup.extra == Some(Extra::Users) && self.servers.contains_key("slave-b");
        if self.setup.commands.is_empty()
            && !has_users_on_slave
            && let Some(requests) = undo::requests(&self.initial, &now, &self.filling)
        {
            for requests in requests.chunk_by(|a, b| a.0 == b.0) {
                let mut peer = self.peer(&requests[0].0);
                for (_, request) in requests {
                    peer.ask(request);
                }
            }
            if self.dump() == self.initial {
                return;
            }
        }
        *self = Self::start(&self.setup);
    }

    pub fn directory(&self) -> &Path {
        self.harness.directory()
    }

    /// The address of the relay of a server. Commands know no other address.
    pub fn address(&self, server: &str) -> String {
        let ports = self.ports[server];
        let port = if self.setup.apache.is_some() { ports.server } else { ports.relay };
        format!("127.0.0.1:{port}")
    }

    /// The list of name servers that commands get. The one that knows least comes first.
    pub fn name_servers(&self) -> String {
        if self.ports.contains_key("second") {
            return format!("{};{}", self.address("second"), self.address("namesrv"));
        }
        self.address("namesrv")
    }

    pub fn dump(&mut self) -> Dump {
        let mut dump = self.absent.clone();
        for trigger in &self.triggers {
            dump.insert(trigger.clone(), "done");
        }
        for name in self.servers.keys() {
            if name.starts_with("broker-") {
                dump.read_broker(name, &mut self.peer(name));
            } else if ["namesrv", "target"].contains(name) {
                let kv_file = self.harness.home(name).join("home/namesrv/kvConfig.json");
                dump.read_name_server(name, &mut self.peer(name), &kv_file);
            }
        }
        self.latest = Some(dump.clone());
        dump
    }

    /// Makes a broker absent. The name server notices that, unless the broker is frozen.
    pub fn take_down(&mut self, broker: &str, outage: Outage) {
        self.absent.read_broker(broker, &mut self.peer(broker));
        let relay = self.servers.remove(broker).unwrap();
        let node = self.harness.node(broker);
        match outage {
            Outage::Killed => node.kill(),
            Outage::Stopped => assert!(node.stop()),
            Outage::Frozen => {
                node.freeze();
                self.frozen = relay;
                return;
            }
        }
        drop(relay);
        self.wait_for(&format!("namesrv expects {broker}"));
    }

    /// Stops a broker of `Test`, and starts it with other `settings`.
    pub fn restart_with(&mut self, broker: &'static str, settings: &[&str]) {
        assert!(self.harness.node(broker).stop());
        self.servers.remove(broker);
        self.start_broker_with(broker, "Test", "namesrv", settings);
        until("all topics have routes", || self.has_all_routes());
    }

    fn has_all_routes(&mut self) -> bool {
        let dump = self.dump();
        // Only the topics of `contents.rs` have this flag.
        let mut own_topics =
            dump.matching("* topic * topicSysFlag").filter(|(_, flag)| *flag == "2");
        own_topics.all(|(fact, flag)| dump.value(&fact.replace(" topic ", " route ")) == flag)
    }

    pub fn wait_for(&mut self, fact: &str) {
        until(fact, || self.dump().matching(fact).next().is_some());
    }

    fn start_name_server(&mut self, name: &'static str) {
        let ports = self.take_ports(name);
        let spec = match &self.setup.apache {
            Some(apache) => {
                let command = apache.name_server(&self.harness.home(name), ports.server);
                self.harness.custom_node(name, command)
            }
            None => self.harness.name_server(name).with_own_home(),
        };
        self.spawn(name, spec, ports);
    }

    pub fn start_broker(&mut self, name: &'static str, cluster: &str, name_server: &str) {
        self.start_broker_with(name, cluster, name_server, &[]);
    }

    fn start_broker_with(
        &mut self,
        name: &'static str,
        cluster: &str,
        name_server: &str,
        changed: &[&str],
    ) {
        let ports = self.take_ports(name);
        let home = self.harness.home(name);
        fs::create_dir_all(home.join("conf")).unwrap();
        fs::write(home.join("conf/plain_acl.yml"), contents::ACCOUNTS).unwrap();
        let rights =
            if self.setup.extra == Some(Extra::Users) { WITH_USERS } else { "aclEnable=true" };
        let mut name_servers = vec![name_server];
        if self.setup.has(BrokerOnOneNameServer) && ["broker-a", "broker-p"].contains(&name) {
            name_servers.push("second");
        }
        let addresses =
            name_servers.iter().map(|name| format!("127.0.0.1:{}", self.ports[name].server));
        let mut settings = vec![
            format!("brokerName={name}"),
            format!("brokerClusterName={cluster}"),
            format!("namesrvAddr={}", Vec::from_iter(addresses).join(";")),
            format!("advertise=127.0.0.1:{}", ports.relay),
            format!("rocketmqHome={}", home.display()),
            rights.to_owned(),
        ];
        settings.extend(SETTINGS.iter().chain(changed).map(ToString::to_string));
        let spec = match &self.setup.apache {
            Some(apache) => {
                self.harness.custom_node(name, apache.broker(&home, ports.server, &settings))
            }
            None => {
                let mut spec = self.harness.broker_with_store(name, &home.join("store"), &settings);
                spec.command.arg("--allow-faults");
                spec.with_own_home()
            }
        };
        self.spawn(name, spec, ports);

        for name_server in name_servers {
            let mut peer = self.peer(name_server);
            until("the broker registers", || {
                let info = json(&mut peer, GetBrokerClusterInfo).to_string();
                info.contains(&format!("\"{}\"", self.address(name)))
            });
        }
    }

    fn take_ports(&mut self, server: &'static str) -> Ports {
        if let Some(ports) = self.ports.get(server).copied() {
            until("the old relay closes", || !ports.is_relay_open());
            return ports;
        }
        // The port of a dropped relay stays open for a moment.
        let mut unused = UNUSED_PORTS.lock();
        let ports = match unused.iter().position(|ports| !ports.is_relay_open()) {
            Some(index) => unused.remove(index),
            None => Ports { server: free_port(), relay: free_port() },
        };
        self.ports.insert(server, ports);
        self.harness.set_port(server, ports.server);
        ports
    }

    fn spawn(&mut self, name: &'static str, spec: NodeSpec, ports: Ports) {
        let mut relay = None;
        if self.setup.apache.is_none() {
            relay = Some(Relay::start(name, ports.relay, ports.server, self.traffic.clone()));
        }
        self.harness.start_and_wait(spec.with_log(Log::FileOfLastRun));
        self.servers.insert(name, relay);
    }

    fn fill(&mut self, setup: &Setup) {
        for (name, text) in contents::FILES {
            fs::write(self.directory().join(name), text).unwrap();
        }
        self.ask("namesrv", contents::key_values());
        self.ask("broker-a", contents::own_topic("Solo"));
        self.ask("broker-p", contents::own_topic("Ledger"));
        self.ask("broker-a", contents::shop("a"));
        self.ask("broker-b", contents::shop("b"));
        if setup.has_namesakes {
            self.ask("broker-p", contents::shop("p"));
        }
    }

    fn add_extra(&mut self, setup: &Setup) {
        match setup.extra {
            None => {}
            Some(Extra::Clients) => self.add_clients(),
            Some(Extra::Users) => {
                for broker in BROKERS {
                    self.ask(broker, contents::user("alice"));
                }
                // `createUser` reaches slaves too. A slave without the user rightly refuses its rights.
                if self.servers.contains_key("slave-b") {
                    self.ask("slave-b", contents::user("alice"));
                }
                self.ask("broker-p", contents::user("paul"));
            }
            Some(Extra::Accounts) => {
                for broker in BROKERS {
                    self.ask(broker, contents::account());
                }
            }
            Some(Extra::Losses) => {
                for broker in BROKERS
                    .into_iter()
                    .filter(|broker| setup.has_namesakes || *broker != "broker-p")
                {
                    self.ask(broker, [contents::topic("Orders", 1, "")]);
                    self.wait_for(&format!("{broker} loss Orders@billing 1 acknowledged"));
                }
            }
            Some(Extra::LiteTopics) => {
                self.ask("broker-a", contents::lite("a"));
                self.ask("broker-b", contents::lite("b"));
            }
            Some(Extra::Transactions) => {
                for broker in BROKERS {
                    self.ask(broker, contents::transaction(&broker["broker-".len()..], 0));
                }
            }
            Some(Extra::GivenUp) => self.add_given_up(),
            Some(Extra::NewMaster) => self.start_broker("broker-c", "Test", "namesrv"),
            Some(Extra::DeadMaster) => {
                self.start_broker("broker-c", "Test", "namesrv");
                self.take_down("broker-c", Outage::Killed);
            }
            Some(Extra::Target) => {
                self.start_name_server("target");
                self.start_broker("broker-t", "New", "target");
            }
        }
    }

    fn add_given_up(&mut self) {
        for (broker, letter) in [("broker-a", "a"), ("broker-b", "b")] {
            self.ask(broker, contents::transaction(letter, 15));
            self.restart_with(broker, &["transactionCheckInterval=50", "transactionTimeOut=1"]);
            self.wait_for(&format!("{broker} offset RMQ_SYS_TRANS_HALF_TOPIC@*"));
            self.restart_with(broker, &[]);
        }
    }

    fn add_clients(&mut self) {
        // The consumer would store these offsets at some later time.
        for broker in ["broker-a", "broker-b"] {
            self.ask(broker, [contents::topic("%RETRY%audit", 2, "")]);
            self.ask(broker, (0..2).map(|queue| commit("audit", ("%RETRY%audit", queue), 0)));
        }
        let mut consume = self.command("consume Orders -g audit");
        self.consumer =
            Some(NodeProcess::spawn(consume.stdout(Stdio::null()).stderr(Stdio::null())));
        self.ask("broker-b", [contents::trace()]);
        for broker in ["broker-a", "broker-b"] {
            let producer = self.ask(broker, [contents::producer()]);
            self.producers.push(producer);
            let members = request(GetConsumerListByGroup, "consumerGroup=audit");
            until("the consumer joins", || {
                self.peer(broker).ask(&members).response_code() == ResponseCode::Success
            });
        }
    }

    /// Sends requests that must succeed, and returns their connection.
    pub fn ask(&mut self, server: &str, requests: impl IntoIterator<Item = Request>) -> Peer {
        let mut peer = self.peer(server);
        for request in requests {
            let answer = peer.ask(&request);
            assert_eq!(
                answer.response_code(),
                ResponseCode::Success,
                "{:?} to {server}: {:?}",
                request.code,
                answer.remark
            );
            self.filling.push((server.to_owned(), request));
        }
        peer
    }

    pub fn peer(&self, server: &str) -> Peer {
        Peer::local(self.ports[server].server)
    }
}
