//! `rmq ps`: show the nodes of local clusters.

use super::nodes::selection::Local;
use super::nodes::{NodeRow, Which};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cluster::Clusters;

/// List the nodes of local clusters
///
/// Shows all local clusters unless you select one. Inside `rmq run`, shows the cluster of that command.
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
        cli.out.list(&rows)
    }
}
