//! Views of a local cluster, for callers. The names of their fields in JSON are stable.

use std::path::PathBuf;

use serde::Serialize;

use rmq_node::NodeKind;

/// State of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// The node runs and is ready.
    Up,
    /// The node runs, but is not ready yet.
    Starting,
    /// The node does not run.
    Down,
}

/// A node of a local cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeView {
    /// Name of the node: `namesrv`, `broker-a`, `broker-a-s`.
    pub node: String,
    /// Whether the node is a name server or a broker.
    #[serde(rename = "role")]
    pub kind: NodeKind,
    /// `brokerName`; null for a name server.
    pub broker_name: Option<String>,
    /// `brokerId`; 0 is the master, null for a name server.
    pub broker_id: Option<i64>,
    /// Address that clients connect to, `ip:port`.
    pub address: String,
    /// State of the node.
    pub state: NodeState,
    /// Process id; null if the node does not run.
    pub pid: Option<u32>,
    /// Store directory; null for a name server.
    pub store: Option<PathBuf>,
    /// Path of the configuration file.
    pub config: PathBuf,
    /// Path of the log.
    pub log: PathBuf,
}

impl NodeView {}

/// A local cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterView {
    /// Name of the local cluster.
    pub name: String,
    /// Layout, named after Apache's `conf/` folders.
    pub topology: String,
    /// Directory with all files of the cluster.
    pub dir: PathBuf,
    /// Addresses of the name servers, in the format of `-n` and `NAMESRV_ADDR`.
    pub namesrv: String,
    /// Address of the web console, `http://ip:port`; null if there is none.
    pub console: Option<String>,
    /// The nodes, name servers first.
    pub nodes: Vec<NodeView>,
}

/// Result of `rmq up`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpView {
    /// The cluster after the start.
    #[serde(flatten)]
    pub cluster: ClusterView,
    /// Names of the nodes that this command started; empty if all nodes were already running.
    pub started: Vec<String>,
    /// Time until all brokers were registered and writable, in ms.
    pub took_ms: u64,
    /// Whether the servers accept only TLS connections.
    #[serde(skip)]
    pub insists_on_tls: bool,
    /// Whether the servers use a self-signed test certificate.
    #[serde(skip)]
    pub shows_test_certificate: bool,
}

/// Result of `rmq down`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DownView {
    /// Name of the local cluster.
    pub name: String,
    /// Names of the nodes that this command stopped; empty if none was running.
    pub stopped: Vec<String>,
    /// Names of the nodes that did not stop in time and were killed.
    pub killed: Vec<String>,
    /// Directory that was deleted, if requested.
    pub purged: Option<PathBuf>,
}
