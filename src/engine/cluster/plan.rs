//! Turns the settings of a cluster into nodes, ports, directories and configurations. Performs no
//! I/O.
//!
//! Names and layout follow Apache's `distribution/conf` folders: `conf/broker.conf`,
//! `conf/2m-noslave/broker-a.properties` and so on.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ClusterError;
use super::slots::NodeSlot;
use super::spec::{DEFAULT_BASE_PORT, PORT_STEP, PlanError, Spec, Topology};
use rmq_node::settings::{is_broker_key, is_namesrv_key};
use rmq_node::{CONSOLE_PORT, NodeKind, NodeRecord, run_dir};
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::client::Client;
use rmq_remoting::connection::Router;
use rmq_remoting::tls::{ClientTls, Dialling, Mode, ServerTrust, TlsSettings};

/// Default address on which nodes listen and which they give to clients.
const LOOPBACK: &str = "127.0.0.1";
/// The endpoint in Apache's examples for gRPC clients.
const APACHE_GRPC_PORT: &str = "8081";
/// `diskSpaceEnoughBytes` of local brokers, whose disk mostly holds other files.
const ENOUGH_BYTES: u64 = 256 << 20;

/// A port a node listens on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedPort {
    /// What the node needs the port for.
    pub purpose: PortPurpose,
    /// The port.
    pub port: u16,
}

/// What a node needs a port for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortPurpose {
    /// `listenPort`.
    Listen,
    /// `listenPort`-2.
    Vip,
    /// `listenPort`+1.
    Replication,
}

impl PortPurpose {
    /// Description of the purpose, for messages.
    pub fn name(self) -> &'static str {
        match self {
            PortPurpose::Listen => "listen",
            PortPurpose::Vip => "VIP (listenPort-2)",
            PortPurpose::Replication => "replication (listenPort+1)",
        }
    }
}

/// A node of the cluster: one process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedNode {
    /// Name of the node in the cluster.
    pub node: String,
    /// Whether the node is a name server or a broker.
    pub kind: NodeKind,
    /// `brokerName`.
    pub broker_name: Option<String>,
    /// `brokerId`; `None` for a name server, and in a failover group, which assigns the ids.
    pub broker_id: Option<i64>,
    /// The address that clients connect to.
    pub address: String,
    /// The IP address that the node listens on.
    pub bind: IpAddr,
    /// All ports that the node listens on, the main port first.
    pub ports: Vec<PlannedPort>,
    /// Store directory; `None` for a name server.
    pub store: Option<PathBuf>,
    /// Path of the configuration file.
    pub config: PathBuf,
    /// Text of the configuration file.
    pub config_text: String,
    /// Path of the log.
    pub log: PathBuf,
    /// Whether clients may write to the topics of this broker.
    pub writable: bool,
}

/// All nodes of a cluster, with their files and settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Name of the local cluster.
    pub name: String,
    /// Layout.
    pub topology: Topology,
    /// Directory of the cluster.
    pub dir: PathBuf,
    /// Addresses of the name servers, separated by `;`.
    pub namesrv: String,
    /// The nodes, name servers first.
    pub nodes: Vec<PlannedNode>,
    /// TLS settings of all nodes.
    pub tls: TlsSettings,
    /// The administrator of a secure cluster.
    pub account: Option<Credentials>,
}

impl Plan {
    /// Creates the plan for `spec`.
    pub fn new(spec: &Spec) -> Result<Self, PlanError> {
        spec.check()?;
        if !(1..=9).contains(&spec.namesrvs) {
            return Err(PlanError::NamesrvCount(spec.namesrvs));
        }

        let mut nodes = Vec::new();
        for index in 0..spec.namesrvs {
            nodes.push(namesrv_node(spec, index)?);
        }
        let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
        let namesrv = addresses.join(";");

        let controllers = nodes.iter().filter_map(PlannedNode::controller);
        let controllers = Vec::from_iter(controllers).join(";");
        let mut slots = spec.slots()?;
        // With `--failover`, removes the fixed broker ids, because each failover group assigns
        // them.
        spec.pair_up(&mut slots)?;
        for (index, mut slot) in slots.into_iter().enumerate() {
            if spec.has_controllers() {
                slot.keys.push(("controllerAddr".to_owned(), controllers.clone()));
            }
            nodes.push(broker_node(spec, &slot, index, &namesrv)?);
        }

        check_ports(&nodes)?;
        let name = spec.name.clone();
        let topology = spec.topology;
        let dir = spec.dir.clone();

        let mut tls = TlsSettings::default();
        for (key, value) in &spec.settings {
            // Only keys that do not belong to TLS fail here: `Spec::check` has validated all values.
            let _ = tls.set(key, value);
        }
        let account =
            spec.access().map(|access| Credentials::new(access.username, access.password));
        Ok(Self { name, topology, dir, namesrv, nodes, tls, account })
    }

    /// Whether the nodes accept only TLS connections.
    pub fn insists_on_tls(&self) -> bool {
        self.tls.mode() == Mode::Enforcing
    }

    /// Creates a client for requests to the nodes. With TLS, the client accepts any certificate,
    /// because this machine has started the nodes itself.
    pub(super) fn client(&self, router: Arc<dyn Router>) -> Result<Arc<Client>, ClusterError> {
        if !self.insists_on_tls() {
            return Ok(Client::new(router));
        }
        let dialling = Dialling { trust: ServerTrust::Everyone, own: self.tls.client_files() };
        let tls = ClientTls::new(dialling).map_err(|error| ClusterError::System {
            what: "cannot create a TLS client".to_owned(),
            source: std::io::Error::other(error),
        })?;
        Ok(Client::secured(router, None, Some(tls)))
    }

    /// The node named `node`.
    pub fn node(&self, node: &str) -> Option<&PlannedNode> {
        self.nodes.iter().find(|planned| planned.node == node)
    }

    /// Creates the error for a node that is not in the plan.
    pub(super) fn no_such_node(&self, node: &str) -> ClusterError {
        ClusterError::NoNode {
            cluster: self.name.clone(),
            node: node.to_owned(),
            known: self.nodes.iter().map(|node| node.node.clone()).collect(),
        }
    }
}

impl PlannedNode {
    /// The address that the node listens on for one of its ports.
    pub(super) fn listen_address(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.bind, port)
    }

    /// The run record of the node among those of all `running` nodes.
    pub(super) fn record_in<'r>(&self, running: &'r [NodeRecord]) -> Option<&'r NodeRecord> {
        running.iter().find(|record| record.config.as_ref() == Some(&self.config))
    }

    /// The address of the controller in this node, if it is a name server with one.
    pub(super) fn controller(&self) -> Option<String> {
        if self.kind != NodeKind::Namesrv {
            return None;
        }
        let planned = self.ports.get(1)?;
        Some(run_dir::reachable(self.listen_address(planned.port)).to_string())
    }

    /// The address at which this machine reaches the main port. Clients may be given another one.
    pub(super) fn reached_at(&self) -> SocketAddr {
        let port = self.ports.first().map_or(0, |planned| planned.port);
        run_dir::reachable(self.listen_address(port))
    }
}

/// Plans the name server with this `index`. The first one also serves the web console. If the
/// cluster has controllers, each name server runs one on a second port.
fn namesrv_node(spec: &Spec, index: usize) -> Result<PlannedNode, PlanError> {
    let node =
        if spec.namesrvs == 1 { "namesrv".to_owned() } else { format!("namesrv-{}", index + 1) };
    let base = spec.namesrv_port;
    let port = u16::try_from(index)
        .ok()
        .and_then(|index| base.checked_add(index))
        .filter(|port| *port != 0)
        .ok_or_else(|| PlanError::PortRange { base, node: node.clone() })?;

    let mut lines = ConfigLines::default();
    lines.set("bindAddress", LOOPBACK);
    lines.set("listenPort", &port.to_string());
    lines.set_path("kvConfigPath", &spec.dir.join(format!("store/{node}/kvConfig.json")));
    if index == 0 {
        lines.set("consolePort", &CONSOLE_PORT.to_string());
    }

    let mut ports = vec![PlannedPort { purpose: PortPurpose::Listen, port }];
    if spec.has_controllers() {
        let port = spec.controller_port(index);
        let port = port.ok_or_else(|| PlanError::PortRange { base, node: node.clone() })?;
        lines.set("enableControllerInNamesrv", "true");
        lines.set("controllerDLegerPeers", &format!("n{index}-{LOOPBACK}:{port}"));
        lines.set("controllerDLegerSelfId", &format!("n{index}"));
        lines.set_path("controllerStorePath", &spec.dir.join(format!("store/{node}")));
        ports.push(PlannedPort { purpose: PortPurpose::Listen, port });
    }

    for (key, value) in spec.settings.iter().filter(|(key, _)| is_namesrv_key(key)) {
        lines.set(key, value);
    }

    let bind = lines.bind()?;
    Ok(PlannedNode {
        kind: NodeKind::Namesrv,
        broker_name: None,
        broker_id: None,
        address: run_dir::reachable(SocketAddr::new(bind, port)).to_string(),
        bind,
        ports,
        store: None,
        config: spec.dir.join(format!("conf/{node}.conf")),
        config_text: lines.text(),
        log: spec.dir.join(format!("logs/{node}.log")),
        writable: false,
        node,
    })
}

/// Plans the broker in `slot`, the one with this `index` among all brokers. Fails if its main port,
/// its VIP port or its replication port is out of range.
fn broker_node(
    spec: &Spec,
    slot: &NodeSlot,
    index: usize,
    namesrv: &str,
) -> Result<PlannedNode, PlanError> {
    let base = spec.base_port;
    let range = || PlanError::PortRange { base, node: slot.node.clone() };
    let step = u16::try_from(index).ok().and_then(|index| index.checked_mul(PORT_STEP));
    let computed = step.and_then(|step| base.checked_add(step));
    let lines = broker_lines(spec, slot, computed, namesrv);

    // The broker's file in a `--conf` folder can replace the computed port.
    let port: u16 = lines.get("listenPort").and_then(|port| port.parse().ok()).ok_or_else(range)?;
    let vip = port.checked_sub(2).filter(|port| *port > 0).ok_or_else(range)?;
    let replication = port.checked_add(1).ok_or_else(range)?;

    let address = format!("{}:{port}", lines.get("brokerIP1").unwrap_or(LOOPBACK));
    Ok(PlannedNode {
        node: slot.node.clone(),
        kind: NodeKind::Broker,
        broker_name: Some(slot.broker_name.clone()),
        broker_id: slot.broker_id,
        address,
        bind: lines.bind()?,
        ports: vec![
            PlannedPort { purpose: PortPurpose::Listen, port },
            PlannedPort { purpose: PortPurpose::Vip, port: vip },
            PlannedPort { purpose: PortPurpose::Replication, port: replication },
        ],
        store: lines.get("storePathRootDir").map(PathBuf::from),
        config: spec.dir.join("conf").join(&slot.config),
        config_text: lines.text(),
        writable: lines.writable(),
        log: spec.dir.join("logs").join(format!("{}.log", slot.node)),
    })
}

/// Builds the configuration of a broker. Defaults of local clusters are overridden by the broker's
/// file in a `--conf` folder, and both by the requested settings. `namesrvAddr` always contains the
/// name servers of this cluster.
fn broker_lines(spec: &Spec, slot: &NodeSlot, port: Option<u16>, namesrv: &str) -> ConfigLines {
    let mut lines = ConfigLines::default();
    lines.set("brokerClusterName", "DefaultCluster");
    lines.set("brokerName", &slot.broker_name);
    if let Some(id) = slot.broker_id {
        lines.set("brokerId", &id.to_string());
    }
    lines.set("deleteWhen", "04");
    if slot.broker_id.is_some() {
        lines.set("brokerRole", &slot.role.to_string());
    }

    lines.set("namesrvAddr", namesrv);
    lines.set("bindAddress", LOOPBACK);
    lines.set("brokerIP1", LOOPBACK);
    lines.set("brokerIP2", LOOPBACK);
    lines.set("listenPort", &port.map_or(String::new(), |port| port.to_string()));
    if port == Some(DEFAULT_BASE_PORT) && spec.topology != Topology::Folder {
        lines.set("optionalGrpcPort", APACHE_GRPC_PORT);
    }

    lines.set_path("storePathRootDir", &spec.dir.join("store").join(&slot.node));
    lines.set("diskSpaceEnoughBytes", &ENOUGH_BYTES.to_string());
    if spec.topology != Topology::Folder {
        lines.set("autoJoinCluster", "true");
    }

    for (key, value) in slot.keys.iter().filter(|(key, _)| key != "namesrvAddr") {
        lines.set(key, value);
    }
    let sets_log_path = slot.keys.iter().any(|(key, _)| key == "storePathCommitLog");
    if !sets_log_path && let Some(root) = lines.get("storePathRootDir").map(PathBuf::from) {
        lines.set_path("storePathCommitLog", &root.join("commitlog"));
    }

    for (key, value) in spec.settings.iter().filter(|(key, _)| is_broker_key(key)) {
        lines.set(key, value);
    }
    lines
}

fn check_ports(nodes: &[PlannedNode]) -> Result<(), PlanError> {
    let mut uses: HashMap<u16, String> = HashMap::new();
    for node in nodes {
        for planned in &node.ports {
            let second = format!("{} port of {}", planned.purpose.name(), node.node);
            if let Some(first) = uses.get(&planned.port).cloned() {
                return Err(PlanError::PortTwice { port: planned.port, first, second });
            }
            uses.insert(planned.port, second);
        }
    }
    Ok(())
}

/// Lines of a new `.properties` file. If a key is set again, its line keeps its place.
#[derive(Default)]
struct ConfigLines(Vec<(String, String)>);

impl ConfigLines {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    /// Whether `brokerPermission` allows writing. The default is read and write.
    fn writable(&self) -> bool {
        let permission = self.get("brokerPermission").and_then(|text| text.trim().parse().ok());
        permission.is_none_or(|bits: i32| bits & PERM_WRITE != 0)
    }

    fn bind(&self) -> Result<IpAddr, PlanError> {
        let text = self.get("bindAddress").unwrap_or(LOOPBACK);
        text.parse().map_err(|_| PlanError::Bind(text.to_owned()))
    }

    fn set(&mut self, key: &str, value: &str) {
        match self.0.iter_mut().find(|(k, _)| k == key) {
            Some((_, old_value)) => *old_value = value.to_owned(),
            None => self.0.push((key.to_owned(), value.to_owned())),
        }
    }

    fn set_path(&mut self, key: &str, path: &Path) {
        self.set(key, &path.display().to_string());
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (key, value) in &self.0 {
            // Within a value, only backslashes must be escaped.
            let value = value.replace('\\', "\\\\");
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{key}={value}");
        }
        text
    }
}
