//! Runs a cluster of processes: name servers, controllers, brokers and proxies.
//!
//! A [`Harness`] owns the directory, the ports and the processes of one cluster. Each node has a
//! name, from which its port, its store and its log file follow. Dropping the harness kills all
//! nodes and deletes the directory.
//!
//! ```text
//! let mut harness = Harness::new();
//! harness.start_and_wait(harness.name_server("namesrv"));
//! let settings = [format!("namesrvAddr={}", harness.name_servers())];
//! harness.start_and_wait(harness.broker("a", &settings));
//! harness.node("a").kill();
//! assert_eq!(harness.rmq("cluster health").code, 1);
//! ```

mod commands;
mod node;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;
use rmq_util::platform::bytes_of;
use tempfile::TempDir;

#[allow(unused_imports, reason = "no test binary uses all of it")]
pub use self::{
    commands::{Ending, Running},
    node::{Log, Node, NodeSpec},
};
use super::connection::Peer;
use super::node_process;
use super::ports::free_port;
use super::slots::ClusterSlot;

pub struct Harness {
    nodes: BTreeMap<String, Arc<Node>>,
    /// The names of the name servers, in the order of their first start.
    name_servers: Vec<String>,
    ports: Mutex<BTreeMap<String, u16>>,
    directory: TempDir,
    _slot: ClusterSlot,
}

impl Harness {
    pub fn new() -> Self {
        Self::with_directory(tempfile::tempdir().unwrap())
    }

    /// Prefers a directory in memory, for tests whose brokers would mostly wait for flushes.
    pub fn in_memory() -> Self {
        const MEMORY: &str = "/dev/shm";
        let has_space = statvfs(MEMORY)
            .is_ok_and(|space| bytes_of(space.blocks_available(), space.block_size()) > 1 << 30);
        if !has_space {
            return Self::new();
        }
        Self::with_directory(tempfile::tempdir_in(MEMORY).unwrap())
    }

    fn with_directory(directory: TempDir) -> Self {
        let harness = Self {
            nodes: BTreeMap::new(),
            name_servers: Vec::new(),
            ports: Mutex::default(),
            directory,
            _slot: ClusterSlot::take(),
        };
        std::fs::create_dir(harness.stores()).unwrap();
        harness
    }

    /// The directory of the cluster. It is the home of all commands, and by default of all nodes.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Keeps the directory after the test, and returns its path.
    pub fn keep_directory(&mut self) -> &Path {
        self.directory.disable_cleanup(true);
        self.directory()
    }

    /// The home of a node that was started [with its own home](NodeSpec::with_own_home).
    pub fn home(&self, name: &str) -> PathBuf {
        self.directory().join(name)
    }

    /// The folder that contains the stores of all nodes, and nothing else.
    pub fn stores(&self) -> PathBuf {
        self.directory().join("stores")
    }

    pub fn store(&self, name: &str) -> PathBuf {
        self.stores().join(name)
    }

    /// Returns the port of a node. The first call takes a free port, so the settings of one node
    /// can name another node that has not started yet.
    pub fn port(&self, name: &str) -> u16 {
        *self.ports.lock().entry(name.to_owned()).or_insert_with(free_port)
    }

    /// Sets the port for the next [`NodeSpec`] of a node.
    pub fn set_port(&mut self, name: &str, port: u16) {
        self.ports.get_mut().insert(name.to_owned(), port);
    }

    pub fn address(&self, name: &str) -> String {
        format!("127.0.0.1:{}", self.port(name))
    }

    /// The addresses of all name servers, running or not, as the value of `namesrvAddr`.
    pub fn name_servers(&self) -> String {
        Vec::from_iter(self.name_servers.iter().map(|name| self.address(name))).join(";")
    }

    /// The failover group of these brokers, as the value of `dLegerPeers`.
    pub fn group_peers(&self, names: &[impl AsRef<str>]) -> String {
        let peer = |name: &str| format!("{name}-127.0.0.1:{}", self.port(name) + 1);
        Vec::from_iter(names.iter().map(|name| peer(name.as_ref()))).join(";")
    }

    /// Opens a connection to a node.
    pub fn peer(&self, name: &str) -> Peer {
        Peer::local(self.port(name))
    }

    pub fn name_server(&self, name: &str) -> NodeSpec {
        let command = node_process::name_server(self.directory(), self.port(name));
        let mut spec = self.custom_node(name, command);
        spec.is_name_server = true;
        spec
    }

    pub fn controller(&self, name: &str) -> NodeSpec {
        let store = self.store(name);
        self.custom_node(name, node_process::controller(self.directory(), self.port(name), &store))
    }

    /// Describes a broker with the settings of [`node_process::broker`], and then `settings`.
    pub fn broker(&self, name: &str, settings: &[impl AsRef<str>]) -> NodeSpec {
        self.broker_with_store(name, &self.store(name), settings)
    }

    pub fn broker_with_store(
        &self,
        name: &str,
        store: &Path,
        settings: &[impl AsRef<str>],
    ) -> NodeSpec {
        let command = node_process::broker(self.directory(), self.port(name), store, settings);
        self.custom_node(name, command)
    }

    /// Describes a proxy that serves only gRPC.
    pub fn proxy(&self, name: &str) -> NodeSpec {
        let mut command = self.command("proxy");
        command.env("NAMESRV_ADDR", self.name_servers());
        let port = format!("grpcServerPort={}", self.port(name));
        let settings = ["bindAddress=127.0.0.1", port.as_str(), "remotingListenPort=0"];
        self.custom_node(name, command).with_settings(&settings)
    }

    /// Describes a node that gets no options or settings from the harness, such as a server of
    /// Apache.
    pub fn custom_node(&self, name: &str, command: Command) -> NodeSpec {
        NodeSpec::new(name, self.directory(), command)
    }

    /// Starts a node. It replaces an earlier node with the same name, which is killed if it runs.
    pub fn start(&mut self, spec: NodeSpec) -> Arc<Node> {
        let name = spec.name.clone();
        if spec.is_name_server && !self.name_servers.contains(&name) {
            self.name_servers.push(name.clone());
        }
        self.kill_if_started(&name);
        let node = Arc::new(Node::new(spec));
        self.nodes.insert(name, node.clone());
        node.start();
        node
    }

    /// Starts a node, and waits until it listens.
    pub fn start_and_wait(&mut self, spec: NodeSpec) -> Arc<Node> {
        let node = self.start(spec);
        node.until_listens(self.port(&node.name));
        node
    }

    /// Starts a stopped node with the same command as before, and waits until it listens.
    pub fn restart(&self, name: &str) {
        let node = self.node(name);
        node.start();
        node.until_listens(self.port(name));
    }

    /// Returns a node that has been started at least once.
    pub fn node(&self, name: &str) -> &Node {
        &self.nodes[name]
    }

    /// Whether the node has been started, and the test has not stopped or killed it since.
    pub fn is_started(&self, name: &str) -> bool {
        self.nodes.get(name).is_some_and(|node| node.is_started())
    }

    /// Kills a node, unless it has ended or has never been started.
    pub fn kill_if_started(&self, name: &str) {
        if let Some(node) = self.nodes.get(name) {
            node.kill_if_started();
        }
    }

    /// Kills all nodes, the name servers last.
    pub fn kill_all(&self) {
        let others = self.nodes.keys().filter(|name| !self.name_servers.contains(name));
        for name in others.chain(&self.name_servers) {
            self.kill_if_started(name);
        }
    }

    /// Builds a command of the binary under test from the words of `line`. The command knows no
    /// name server.
    pub fn command(&self, line: &str) -> Command {
        let mut command = node_process::command(self.directory());
        command.args(line.split_whitespace());
        command
    }

    /// Runs a command against the name servers of the cluster.
    pub fn rmq(&self, line: &str) -> Ending {
        Ending::of(self.command(line).env("NAMESRV_ADDR", self.name_servers()))
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        // A suite may still hold a node, whose process would write to the deleted directory.
        self.kill_all();
    }
}
