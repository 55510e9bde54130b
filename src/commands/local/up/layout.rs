//! The options that choose the nodes of a local cluster.

use std::path::PathBuf;

use rmq_cli::error::CommandResult;
use rmq_cli::values::pair;
use rmq_cluster::pairs::CONTROLLER_MODE;
use rmq_cluster::shape::{Replication, ShapeChange};
use rmq_cluster::state::UpOptions;
use rmq_cluster::{Place, Topology, conf_dir};

/// Options for the nodes of a local cluster.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct LayoutArgs {
    /// Layout: single, 2m-noslave, 2m-2s-async, 2m-2s-sync, or dledger for automatic failover
    #[arg(long, value_name = "NAME")]
    topology: Option<Topology>,
    /// Number of masters, or of groups with dledger
    #[arg(long, value_name = "N", conflicts_with = "conf")]
    masters: Option<u16>,
    /// Copies of each message: 2 adds slaves
    #[arg(long, value_name = "N", conflicts_with_all = ["conf", "nodes"])]
    copies: Option<u16>,
    /// Whether sends wait for a slave: sync or async
    #[arg(long, value_name = "MODE", value_parser = replication, conflicts_with = "conf")]
    replication: Option<Replication>,
    /// Let a slave take over when its master fails
    #[arg(long, conflicts_with = "replication")]
    failover: bool,
    /// Members with dledger: 1, 3, 5 or 7 [default: 3]
    #[arg(long, value_name = "N", hide_short_help = true)]
    nodes: Option<u16>,
    /// Folder with a .properties file for each broker
    #[arg(long, value_name = "DIR", conflicts_with = "topology")]
    conf: Option<PathBuf>,
    /// Number of name servers [default: 1]
    #[arg(long, value_name = "N")]
    namesrvs: Option<usize>,
    /// Setting of all nodes, as in Apache's .properties files; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
}

fn replication(text: &str) -> Result<Replication, &'static str> {
    match text {
        "sync" => Ok(Replication::Sync),
        "async" => Ok(Replication::Async),
        _ => {
            Err("expected sync or async; --failover and --topology dledger have automatic failover")
        }
    }
}

impl LayoutArgs {
    pub(super) fn of(topology: Topology) -> Self {
        Self { topology: Some(topology), ..Self::default() }
    }

    pub(super) fn of_pair() -> Self {
        Self { masters: Some(1), copies: Some(2), failover: true, ..Self::default() }
    }

    /// Returns the options for the cluster at `place`.
    pub(crate) fn at(&self, place: Place) -> CommandResult<UpOptions> {
        let Self { masters, copies, replication, .. } = *self;
        let mut options = UpOptions {
            place,
            topology: self.topology,
            conf: self.conf.as_deref().map(conf_dir::read).transpose()?,
            namesrvs: self.namesrvs,
            nodes: self.nodes,
            settings: self.settings.clone(),
            shape: ShapeChange { masters, copies, replication },
            ..UpOptions::default()
        };
        if self.failover {
            options.settings.push((CONTROLLER_MODE.to_owned(), "true".to_owned()));
        }
        Ok(options)
    }
}
