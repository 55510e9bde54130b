//! `rmq start`: start a stopped node of a local cluster.

use super::nodes::NodeRow;
use super::nodes::action::{Action, NodeArgs};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;

/// Start a stopped node of a local cluster
///
/// Waits until the node is ready. A node that is already running is not restarted.
#[derive(Debug, clap::Args)]
pub struct Start {
    #[command(flatten)]
    node: NodeArgs,
}

impl Command for Start {
    const EXAMPLES: &'static [&'static str] =
        &["rmq start broker-a", "rmq start broker-a --name two"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Unreachable, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<NodeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        self.node.apply(cli, Action::Start)
    }
}
