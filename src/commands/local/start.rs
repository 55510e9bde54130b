//! `rmq start`: start a stopped node of a local cluster.

use super::nodes::selection::Effect;
use super::nodes::{NodeRow, Which};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::progress;

/// Start a stopped node of a local cluster
///
/// Waits until the node is ready. A node that is already running is not restarted.
#[derive(Debug, clap::Args)]
pub struct Start {
    /// Name of the node, as in `rmq ps`
    node: String,
    #[command(flatten)]
    which: Which,
}

impl Command for Start {
    const EXAMPLES: &'static [&'static str] =
        &["rmq start broker-a", "rmq start broker-a --name two"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Unreachable, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<NodeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let local = self.which.select(&cli.global, Effect::Harmless)?;
        let view = cli.block_on(async {
            let _spinner = progress::spinner(&cli.out, "starting the node");
            let started = local.clusters.start(&local.place(), &self.node).await;
            started.map_err(|error| local.explain(error))
        })?;
        cli.out.list(&[NodeRow::new(&local.view.name, view)])
    }
}
