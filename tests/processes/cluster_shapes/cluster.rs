//! A cluster of a given shape, as processes, with the addresses through which clients enter it.

use nix::sys::signal::Signal;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::ClusterInfo;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;

use crate::support::connection::Peer;
use crate::support::harness::Harness;
use crate::support::ports::free_port;
use crate::support::waiting::{eventually, until_ok};

/// A topic for all kinds of messages, and the group that consumes it in order.
pub const TOPIC: &str = "Orders";
pub const GROUP: &str = "billing";
pub const PARENT: &str = "Chats";
pub const LITE_GROUP: &str = "agents";

const QUICK: &str = "transactionCheckInterval=200 transactionTimeOut=0 transactionCheckMax=1000 \
    grpcClientConsumerMinLongPollingTimeoutMillis=0 minInvisibleTimeMillsForRecv=0 \
    mappedFileSizeCommitLog=1048576 brokerIP2=127.0.0.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    OneBroker,
    TwoMasters,
    TwoMastersWithSlaves,
    TwoPairs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entrance {
    Broker,
    GrpcServerPort,
    Proxy,
}

pub struct Node {
    pub name: &'static str,
    pub port: u16,
    /// The port through which clients reach it.
    pub entrance: u16,
}

pub struct ShapedCluster {
    pub shape: Shape,
    pub entrance: Entrance,
    /// The first masters, and then their copies.
    pub nodes: Vec<Node>,
    pub namesrv: u16,
    harness: Harness,
}

/// The name that the harness has for a broker process.
fn node_name(number: usize) -> String {
    format!("node{number}")
}

impl ShapedCluster {
    pub fn start(shape: Shape, entrance: Entrance) -> Self {
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("namesrv"));
        let namesrv = harness.port("namesrv");
        let mut cluster = Self { shape, entrance, nodes: Vec::new(), namesrv, harness };
        match shape {
            Shape::OneBroker => cluster.add("broker-a", ""),
            Shape::TwoMasters | Shape::TwoMastersWithSlaves => cluster.add_two(""),
            Shape::TwoPairs => cluster.add_pairs(),
        }
        cluster.until_whole();
        cluster.rmq(&format!("topic create {TOPIC} --queues 2"));
        cluster.rmq(&format!("group create {GROUP} --in-order true"));
        cluster.rmq(&format!("topic create {PARENT} --queues 2 --type lite"));
        cluster.rmq(&format!("group create {LITE_GROUP} --lite {PARENT}"));
        if shape == Shape::TwoMastersWithSlaves {
            cluster.add_two("brokerId=1 brokerRole=SLAVE");
            cluster.until_whole();
        }
        if entrance == Entrance::Proxy {
            let proxy = cluster.harness.proxy("proxy");
            cluster.harness.start_and_wait(proxy);
        }
        cluster
    }

    fn add_pairs(&mut self) {
        self.harness.start_and_wait(self.harness.controller("controller"));
        let port = self.harness.port("controller");
        let mode = format!(
            "enableControllerMode=true controllerAddr=127.0.0.1:{port} \
             brokerHeartbeatInterval=200 groupDrainSeconds=0"
        );
        self.add_two(&mode);
        self.add_two(&mode);
    }

    fn add_two(&mut self, settings: &str) {
        self.add("broker-a", settings);
        self.add("broker-b", settings);
    }

    pub fn add(&mut self, name: &'static str, settings: &str) {
        let node = node_name(self.nodes.len());
        let port = self.harness.port(&node);
        let mut settings =
            format!("{QUICK} namesrvAddr=127.0.0.1:{} brokerName={name} {settings}", self.namesrv);
        let entrance = match self.entrance {
            Entrance::Broker => port,
            Entrance::Proxy => self.harness.port("proxy"),
            Entrance::GrpcServerPort => {
                let port = free_port();
                settings += &format!(" grpcServerPort={port}");
                port
            }
        };
        self.nodes.push(Node { name, port, entrance });
        let settings = Vec::from_iter(settings.split_whitespace());
        self.harness.start(self.harness.broker(&node, &settings));
    }

    /// Starts a killed node again.
    pub fn run(&mut self, number: usize) {
        self.harness.node(&node_name(number)).start();
    }

    pub fn kill(&mut self, number: usize) {
        self.harness.kill_if_started(&node_name(number));
    }

    pub fn signal(&self, number: usize, signal: Signal) {
        self.harness.node(&node_name(number)).signal(signal);
    }

    pub fn running(&self) -> impl Iterator<Item = &Node> {
        let numbers = 0..self.nodes.len();
        let started = numbers.filter(|number| self.harness.is_started(&node_name(*number)));
        started.map(|number| &self.nodes[number])
    }

    /// The number of the node that is the master of the broker `name`.
    pub fn master_of(&self, name: &str) -> usize {
        eventually("the broker has a master", || {
            let answer =
                Peer::local(self.namesrv).ask(&Request::of(RequestCode::GetBrokerClusterInfo));
            let brokers = ClusterInfo::decode(answer.body()).unwrap().broker_addr_table;
            let master = brokers.get(name)?.master_addr()?;
            self.nodes.iter().position(|node| master == format!("127.0.0.1:{}", node.port))
        })
    }

    pub fn until_whole(&self) {
        until_ok(|| self.try_rmq(&format!("cluster health --brokers {}", self.nodes.len())));
    }

    pub fn rmq(&self, line: &str) -> String {
        self.try_rmq(line).unwrap()
    }

    pub fn try_rmq(&self, line: &str) -> Result<String, String> {
        let ending = self.harness.rmq(line);
        let text = ending.text();
        if ending.code == 0 { Ok(text) } else { Err(format!("{line}: {text}")) }
    }
}
