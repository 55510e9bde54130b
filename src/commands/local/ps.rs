//! `rmq ps`: show the nodes of local clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use super::nodes::selection::Local;
use super::nodes::{NodeRow, Which};
use rmq_admin::faults::FaultHost;
use rmq_admin::servers::BrokerAt;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::contexts::Contexts;
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cluster::{ClusterView, Clusters, NodeState, NodeView};
use rmq_node::NodeKind;
use rmq_util::platform;

/// Longest wait for the faults of a node.
const FAULTS_TIMEOUT: Duration = Duration::from_millis(500);

/// List the nodes of local clusters
///
/// Shows all local clusters unless you select one. Inside `rmq run`, shows the cluster of that command.
/// The active faults of `rmq fault add` follow the table.
#[derive(Debug, clap::Args)]
pub struct Ps {
    #[command(flatten)]
    which: Which,
}

impl Ps {
    /// Lists the nodes of the cluster `name`.
    pub fn of(name: &str) -> Self {
        Self { which: Which::of(name) }
    }
}

impl Command for Ps {
    const EXAMPLES: &'static [&'static str] = &["rmq ps", "rmq ps -o wide", "rmq ps -o json"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<NodeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let selected = match self.which.of_all_options(&cli.global)? {
            Some(local) => Some(local),
            None => Local::throwaway()?,
        };
        let views = match selected {
            Some(local) => vec![local.view],
            None => Clusters::from_env().all()?,
        };
        if views.is_empty() {
            cli.out.note("No local clusters; `rmq up` creates one");
        }
        let rows: Vec<NodeRow> = views.iter().flat_map(NodeRow::all_of).collect();
        cli.out.list(&rows)?;
        for view in &views {
            // The table has the state of a node that does not respond.
            if let Err(error) = note_faults(cli, view) {
                tracing::debug!(%error, "the faults of a local cluster are unknown");
            }
        }
        Ok(())
    }
}

/// Names the active faults of the nodes that run.
fn note_faults(cli: &Cli, cluster: &ClusterView) -> CommandResult {
    let responds = |node: &&NodeView| {
        node.state == NodeState::Up && !node.pid.is_some_and(platform::is_frozen)
    };
    let hosts =
        Vec::from_iter(cluster.nodes.iter().filter(responds).filter_map(|node| match node.kind {
            NodeKind::Broker => Some(FaultHost::Broker(BrokerAt::at(&node.address))),
            NodeKind::Namesrv => Some(FaultHost::NameServer(node.address.clone())),
            NodeKind::Controller | NodeKind::Proxy => None,
        }));
    if hosts.is_empty() {
        return Ok(());
    }

    // The context of a secure cluster has its account and its certificates.
    let contexts = Contexts::load()?;
    let has_context =
        contexts.named(&cluster.name).is_ok_and(|own| own.connects_directly_to(&cluster.namesrv));
    let mut own = if has_context {
        cli.in_context(&cluster.name)?
    } else {
        cli.at_name_servers(&cluster.namesrv)
    };
    own.global.timeout = FAULTS_TIMEOUT;
    own.out.gaps = Default::default();
    let servers = own.look(async |admin| Ok(admin.faults_on(hosts).await?))?;

    let states = servers.iter().flat_map(|(_, list)| &list.faults).filter(|state| state.is_active);
    for fault in BTreeSet::from_iter(states.map(|state| state.fault.to_string())) {
        cli.out.note(&format!("Active fault in {}: {fault}", cluster.name));
    }
    Ok(())
}
