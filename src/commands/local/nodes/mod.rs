//! Code that the commands for local clusters share: selection of a cluster, table of nodes, errors.

pub(super) mod action;
pub mod selection;

use std::path::PathBuf;

use serde::Serialize;

use rmq_cli::contexts::Contexts;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::or_dash;
use rmq_cluster::{ClusterView, Clusters, NodeState, NodeView, Place};
use rmq_node::{NodeRecord, RunDir};
use rmq_util::platform;

/// Returns the servers of this user that run on this machine. Inside `rmq run`, returns its nodes.
pub fn running() -> CommandResult<Vec<NodeRecord>> {
    let run_dir = RunDir::default();
    let failed = |error| CommandError::io(format!("reading {}", run_dir.path().display()), &error);
    run_dir.running().map_err(failed)
}

/// Options that choose a local cluster.
#[derive(Debug, clap::Args)]
pub struct Which {
    /// Name of the local cluster [default: that of NAMESRV_ADDR or the current context]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Directory of the local cluster
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Which {
    /// The cluster `name`.
    pub fn of(name: &str) -> Self {
        Self { name: Some(name.to_owned()), dir: None }
    }

    /// The cluster that `--name` and `--dir` select.
    pub fn of_options(name: Option<String>, dir: Option<PathBuf>) -> Self {
        Self { name, dir }
    }

    /// Returns the cluster that the options select.
    pub fn place(&self) -> Place {
        Place { name: self.name.clone(), dir: self.dir.clone() }
    }

    /// Returns the cluster that the options select. Without these options, returns the cluster of
    /// the current context if that is a local one.
    pub fn existing(&self, clusters: &Clusters) -> CommandResult<Place> {
        let mut place = self.place();
        if !self.is_named()
            && let Some(current) = Contexts::load()?.current
            && clusters.names()?.contains(&current)
        {
            place.name = Some(current);
        }
        Ok(place)
    }

    /// Whether an option selects a cluster.
    pub fn is_named(&self) -> bool {
        self.name.is_some() || self.dir.is_some()
    }
}

/// A node of a local cluster.
#[derive(Serialize, schemars::JsonSchema)]
pub struct NodeRow {
    /// Name of the local cluster.
    cluster: String,
    #[serde(flatten)]
    node: NodeView,
    /// Whether the process is suspended, as after `rmq freeze`.
    frozen: bool,
}

impl NodeRow {
    /// Creates the row for a node of `cluster`.
    pub fn new(cluster: &str, node: NodeView) -> Self {
        let frozen = node.pid.is_some_and(platform::is_frozen);
        Self { cluster: cluster.to_owned(), node, frozen }
    }

    /// Returns a row for each node of `cluster`.
    pub fn all_of(cluster: &ClusterView) -> Vec<Self> {
        cluster.nodes.iter().map(|node| Self::new(&cluster.name, node.clone())).collect()
    }
}

impl View for NodeRow {
    const SPARE: &'static [&'static str] = &["STORE", "CLUSTER", "BROKER"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.cluster.clone()),
            Column::text("NODE", |r| r.node.node.clone()),
            Column::text("ROLE", |r| r.node.kind.name().to_owned()),
            Column::text("BROKER", |r| or_dash(r.node.broker_name.clone())),
            Column::number("ID", |r| or_dash(r.node.broker_id.map(|id| id.to_string()))),
            Column::text("ADDRESS", |r| r.node.address.clone()),
            Column::text("STATE", |r| {
                let state = match r.node.state {
                    _ if r.frozen => "frozen",
                    NodeState::Up => "up",
                    NodeState::Starting => "starting",
                    NodeState::Down => "down",
                };
                state.to_owned()
            }),
            Column::number("PID", |r| or_dash(r.node.pid.map(|pid| pid.to_string()))),
            Column::text("STORE", |r| {
                or_dash(r.node.store.as_ref().map(|p| p.display().to_string()))
            }),
            Column::text("CONFIG", |r: &Self| r.node.config.display().to_string()).wide(),
            Column::text("LOG", |r: &Self| r.node.log.display().to_string()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.node.node.clone()
    }
}
