//! `rmq ready`: check the servers of this machine, for health checks of containers and scripts.

use std::time::Duration;

use super::nodes::running;
use rmq_cli::command::Command;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_node::{health, run_dir};

/// Timeout for the response of a server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Check whether the rmq servers on this machine can serve clients
///
/// Finds the servers of this user in the run directory (RMQ_RUN_DIR). The exit code is suitable for health
/// checks: 0 only if all servers are ready.
#[derive(Debug, clap::Args)]
pub struct Ready {}

impl Command for Ready {
    const EXAMPLES: &'static [&'static str] = &["rmq ready", "rmq ready --quiet"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    fn run(self, cli: &Cli) -> CommandResult {
        let running = running()?;
        if running.is_empty() {
            return Err(CommandError::not_found("no rmq server runs on this machine"));
        }

        for node in &running {
            let address = &node.listens.first().unwrap_or(&node.address);
            if let Some(problem) = cli.block_on(async { Ok(problem(address).await) })? {
                let kind = node.kind.name();
                let name = &node.name;
                return Err(CommandError::failed(format!("{kind} {name} is not ready: {problem}")));
            }
        }
        cli.out.text("ready")
    }
}

async fn problem(address: &str) -> Option<String> {
    match address.parse() {
        Ok(address) => health::problem(run_dir::reachable(address), RESPONSE_TIMEOUT).await,
        Err(_) => Some(format!("its address {address} is invalid")),
    }
}
