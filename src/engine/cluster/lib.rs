//! Manages local clusters. The module turns a topology, such as `2m-2s-sync`, into a plan, and
//! starts the planned nodes as processes of this binary.
//!
//! The settings of each cluster are persisted in its directory, and running nodes are found by
//! their run records. All other information is computed from the settings and the run records on
//! each call. The module returns views and prints nothing.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-node`, `rmq-broker`, `rmq-namesrv`, the clients and the crates below the
//! clients.

pub mod conf_dir;
pub mod launch;
pub mod life;
mod lock;
pub mod logs;
pub mod pairs;
pub mod plan;
pub mod ready;
pub mod secure;
pub mod shape;
pub mod slots;
pub mod spec;
pub mod state;
pub mod view;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rmq_node::{RunDir, state_dir};
use rmq_util::holder::{Holder, held_by};
use rmq_util::text::elapsed_text;

pub use logs::{LogLine, LogTail, TailFrom};
pub use plan::{Plan, PlannedNode};
pub use spec::{ConfFile, PlanError, Spec, Topology};
pub use state::{Place, UpOptions};
pub use view::{ClusterView, DownView, NodeState, NodeView, UpView};

/// The local clusters of this user: everything the command line does with them.
///
/// | method | command |
/// |---|---|
/// | [`up`](Self::up) | `rmq up` |
/// | [`down`](Self::down) | `rmq down` |
/// | [`ps`](Self::ps), [`all`](Self::all) | `rmq ps` |
/// | [`logs`](Self::logs) | `rmq logs` |
/// | [`kill`](Self::kill) | `rmq kill` |
/// | [`start`](Self::start) | `rmq start` |
#[derive(Clone, Debug)]
pub struct Clusters {
    /// Directory of the clusters that were created without a directory of their own.
    pub home: PathBuf,
    /// Directory in which running nodes register.
    pub run_dir: RunDir,
    /// The `rmq` binary to start nodes with. `None` is the running binary.
    pub binary: Option<PathBuf>,
    /// How long to wait until a node is ready or has ended.
    pub timeout: Duration,
}

impl Clusters {
    /// Settings from the environment.
    pub fn from_env() -> Self {
        Self {
            home: state_dir::state_dir().join("clusters"),
            run_dir: RunDir::at(state_dir::run_dir()),
            binary: None,
            timeout: Duration::from_secs(30),
        }
    }

    /// Keeps the cluster of `rmq run` in `dir` apart from the other clusters and nodes of the user.
    pub fn of_throwaway(dir: &std::path::Path) -> Self {
        Self { home: dir.to_owned(), run_dir: RunDir::of_throwaway(dir), ..Self::from_env() }
    }
}

/// Why an operation on a local cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The requested settings are invalid.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// There is no such cluster.
    #[error("local cluster `{name}` does not exist{}", known_clusters(known))]
    NoCluster {
        /// The requested name.
        name: String,
        /// Names of the existing clusters.
        known: Vec<String>,
    },
    /// There are several clusters, and the user has not selected one.
    #[error("there are several local clusters: {}", known.join(", "))]
    WhichCluster {
        /// Names of the existing clusters.
        known: Vec<String>,
    },
    /// The cluster is running with other settings than requested.
    #[error("cluster `{name}` in {dir} is running with other settings: {difference}")]
    OtherPlan {
        /// Name of the cluster.
        name: String,
        /// Directory of the cluster.
        dir: PathBuf,
        /// The first difference.
        difference: String,
    },
    /// There is no such node in the cluster.
    #[error("cluster `{cluster}` has no node `{node}`; its nodes are {}", known.join(", "))]
    NoNode {
        /// The cluster.
        cluster: String,
        /// The requested name.
        node: String,
        /// Names of the existing nodes.
        known: Vec<String>,
    },
    /// The node is not running.
    #[error("node `{node}` is not running")]
    NotRunning {
        /// The node.
        node: String,
    },
    /// Another command holds the lock of the cluster or of a port, and does not finish in time.
    #[error(
        "another command is changing local clusters: after {after:?}, {path} is still locked{}",
        held_by(holder.as_ref())
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// How long the command waited.
        after: Duration,
        /// The process that holds the lock, if known.
        holder: Option<Holder>,
    },
    /// Another process uses a port that a node needs.
    #[error(
        "{purpose} port {port} of `{node}` is already in use{}",
        held_by(holder.as_ref())
    )]
    PortTaken {
        /// The node.
        node: String,
        /// What the node needs the port for.
        purpose: &'static str,
        /// The port.
        port: u16,
        /// The process that uses the port, if known.
        holder: Option<Holder>,
    },
    /// Another process uses the store of a node.
    #[error(
        "the store {path} of `{node}` is in use{}",
        held_by(holder.as_ref())
    )]
    StoreInUse {
        /// The node.
        node: String,
        /// The store directory.
        path: PathBuf,
        /// The process that uses the store, if known.
        holder: Option<Holder>,
    },
    /// A node ended during its start.
    #[error(
        "node `{node}` ended during its start ({status}); the last lines of its log {log}:\n{tail}"
    )]
    Ended {
        /// The node.
        node: String,
        /// How the process ended.
        status: String,
        /// Path of its log.
        log: PathBuf,
        /// The last lines of its log.
        tail: String,
    },
    /// A node did not become ready in time.
    #[error("node `{node}` is not ready after {}: {missing}", elapsed_text(*after))]
    NotReady {
        /// The node.
        node: String,
        /// How long the command waited.
        after: Duration,
        /// What is missing.
        missing: String,
    },
    /// A process did not end in time.
    #[error("node `{node}` (pid {pid}) is still running {} after it was asked to stop", elapsed_text(*after))]
    StillRunning {
        /// The node.
        node: String,
        /// Its process id.
        pid: u32,
        /// How long the command waited.
        after: Duration,
    },
    /// An operation on a file or process failed.
    #[error("{what}: {source}")]
    System {
        /// The operation, with the path or the process id.
        what: String,
        /// The I/O error.
        source: io::Error,
    },
}

fn known_clusters(known: &[String]) -> String {
    if known.is_empty() {
        "; `rmq up` creates one".to_owned()
    } else {
        format!("; existing clusters: {}", known.join(", "))
    }
}
