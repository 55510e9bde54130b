//! A cluster of a given shape, as processes, with the addresses through which clients enter it.

use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rmq::engine::protocol::bodies::Body;
use rmq::engine::protocol::bodies::route::ClusterInfo;
use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::remoting::frame::Request;

use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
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
    settings: String,
    process: Option<NodeProcess>,
}

pub struct Cluster {
    pub shape: Shape,
    pub entrance: Entrance,
    /// The first masters, and then their copies.
    pub nodes: Vec<Node>,
    /// The name server, the controller and the proxy.
    services: Vec<NodeProcess>,
    pub namesrv: u16,
    proxy: u16,
    home: tempfile::TempDir,
}

impl Cluster {
    pub fn start(shape: Shape, entrance: Entrance) -> Self {
        let home = tempfile::tempdir().unwrap();
        let namesrv = free_port();
        let services = vec![
            NodeProcess::spawn(&mut node_process::name_server(home.path(), namesrv))
                .listening(namesrv),
        ];
        let mut cluster = Self {
            shape,
            entrance,
            nodes: Vec::new(),
            services,
            namesrv,
            proxy: free_port(),
            home,
        };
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
            let port = cluster.proxy;
            let mut proxy = cluster.command(&format!("proxy --set bindAddress=127.0.0.1 --set grpcServerPort={port} --set remotingListenPort=0"));
            cluster.services.push(
                NodeProcess::spawn(proxy.stdout(Stdio::null()).stderr(Stdio::piped()))
                    .listening(port),
            );
        }
        cluster
    }

    fn add_pairs(&mut self) {
        let port = free_port();
        let mut controller =
            node_process::controller(self.home.path(), port, &self.home.path().join("controller"));
        self.services.push(NodeProcess::spawn(&mut controller).listening(port));
        let mode = format!(
            "enableControllerMode=true controllerAddr=127.0.0.1:{port} \
             brokerHeartbeatInterval=200 groupDrainSeconds=0 groupHeartbeatMillis=150"
        );
        self.add_two(&mode);
        self.add_two(&mode);
    }

    fn add_two(&mut self, settings: &str) {
        self.add("broker-a", settings);
        self.add("broker-b", settings);
    }

    pub fn add(&mut self, name: &'static str, settings: &str) {
        let port = free_port();
        let mut settings =
            format!("{QUICK} namesrvAddr=127.0.0.1:{} brokerName={name} {settings}", self.namesrv);
        let entrance = match self.entrance {
            Entrance::Broker => port,
            Entrance::Proxy => self.proxy,
            Entrance::GrpcServerPort => {
                let port = free_port();
                settings += &format!(" grpcServerPort={port}");
                port
            }
        };
        self.nodes.push(Node { name, port, entrance, settings, process: None });
        self.run(self.nodes.len() - 1);
    }

    pub fn run(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        let store = self.home.path().join(format!("store{number}"));
        let settings = Vec::from_iter(node.settings.split_whitespace());
        let mut command = node_process::broker(self.home.path(), node.port, &store, &settings);
        node.process = Some(NodeProcess::spawn(&mut command));
    }

    pub fn kill(&mut self, number: usize) {
        self.nodes[number].process = None;
    }

    pub fn signal(&self, number: usize, signal: Signal) {
        let process = self.nodes[number].process.as_ref().unwrap();
        kill(Pid::from_raw(process.0.id().cast_signed()), signal).unwrap();
    }

    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.process.is_some())
    }

    /// The number of the node that is the master of the broker `name`.
    pub fn master_of(&self, name: &str) -> usize {
        eventually("the broker has a master", || {
            let answer =
                Peer::local(self.namesrv).ask(&Request::bare(RequestCode::GetBrokerClusterInfo));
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
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(format!("{line}: {text}")) }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = node_process::command(self.home.path());
        command.args(line.split(' ')).env("NAMESRV_ADDR", format!("127.0.0.1:{}", self.namesrv));
        command
    }
}
