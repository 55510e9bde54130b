//! `rmq kill`: send a signal to a node of a local cluster.

use nix::sys::signal::Signal;

use super::nodes::selection::Effect;
use super::nodes::{NodeRow, Which};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;

/// Kill a node of a local cluster
///
/// By default, sends SIGKILL to test how the cluster handles a crash. `rmq start` starts the node
/// again. After KILL, TERM and INT, the command waits until the process has ended.
#[derive(Debug, clap::Args)]
pub struct Kill {
    /// Name of the node, as in `rmq ps`
    node: String,
    #[command(flatten)]
    which: Which,
    /// Signal to send: KILL, TERM, INT, STOP, CONT, ...
    #[arg(long, value_name = "NAME", default_value = "KILL", value_parser = signal)]
    signal: Signal,
}

fn signal(text: &str) -> Result<Signal, String> {
    let name = text.to_ascii_uppercase();
    let full = if name.starts_with("SIG") { name } else { format!("SIG{name}") };
    full.parse().map_err(|_| "expected a signal such as KILL, TERM, INT, STOP or CONT".to_owned())
}

impl Command for Kill {
    const EXAMPLES: &'static [&'static str] =
        &["rmq kill broker-a", "rmq kill broker-a --signal STOP"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<NodeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let local = self.which.select(&cli.global, Effect::Destructive)?;
        let name = &local.view.name;
        cli.out.note(&format!("Sending {} to {} of cluster `{name}`", self.signal, self.node));
        let view = cli.block_on(async {
            let killed = local.clusters.kill(&local.place(), &self.node, self.signal).await;
            killed.map_err(|error| local.explain(error))
        })?;
        cli.out.list(&[NodeRow::new(name, view)])
    }
}
