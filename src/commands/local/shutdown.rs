//! `rmq shutdown`: stop the servers of this user, like Apache's `mqshutdown`.

use std::time::Duration;

use clap::ValueEnum;
use nix::sys::signal::Signal;

use super::nodes::running;
use crate::commands::cli::command::Command;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::progress;
use crate::engine::node::{NodeRecord, Role};

/// Maximum time to wait for a server to stop. A broker flushes its store first.
const PATIENCE: Duration = Duration::from_secs(60);

/// Stop all brokers, name servers or proxies on this machine
///
/// Finds the rmq nodes of this user in the run directory (RMQ_RUN_DIR), asks them to stop, and
/// waits until they have ended. The output is that of Apache's mqshutdown.
#[derive(Debug, clap::Args)]
pub struct Shutdown {
    /// Nodes to stop
    #[arg(value_enum, value_name = "WHICH")]
    which: Nodes,
}

/// Which nodes to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Nodes {
    Broker,
    Namesrv,
    All,
    Proxy,
}

impl Nodes {
    /// Returns the roles to stop, in this order. Brokers are first, so that they can unregister
    /// from their name servers.
    fn roles(self) -> &'static [Role] {
        match self {
            Nodes::Broker => &[Role::Broker],
            Nodes::Namesrv => &[Role::Namesrv],
            Nodes::Proxy => &[Role::Proxy],
            Nodes::All => &[Role::Proxy, Role::Broker, Role::Namesrv],
        }
    }
}

impl Command for Shutdown {
    const EXAMPLES: &'static [&'static str] = &["rmq shutdown broker", "rmq shutdown all"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Interrupted];

    fn run(self, cli: &Cli) -> CommandResult {
        stop_all(cli, self.which)
    }
}

/// Stops all servers that `which` selects, and waits until their processes have ended.
pub fn stop_all(cli: &Cli, which: Nodes) -> CommandResult {
    let mut stopped = 0;
    for role in which.roles() {
        let nodes: Vec<NodeRecord> = running()?.into_iter().filter(|n| n.role == *role).collect();
        // Most machines have no proxy.
        if nodes.is_empty() && (*role != Role::Proxy || which == Nodes::Proxy) {
            cli.out.text(&format!("No mq{role} running."))?;
        }
        stopped += nodes.len();
        stop(cli, &nodes)?;
    }
    if stopped == 0 { Err(CommandError::told(Kind::NotFound)) } else { Ok(()) }
}

fn stop(cli: &Cli, nodes: &[NodeRecord]) -> CommandResult {
    for NodeRecord { role, process, .. } in nodes {
        let name = format!("mq{role}({})", process.pid);
        cli.out.text(&format!("The {name} is running..."))?;
        process
            .signal(Signal::SIGTERM)
            .map_err(|error| CommandError::io(format!("sending SIGTERM to {name}"), &error))?;
        cli.out.text(&format!("Send shutdown request to {name} OK"))?;
    }
    cli.block_on(async {
        let _spinner = progress::spinner(&cli.out, "waiting for the nodes to end");
        for NodeRecord { role, process, .. } in nodes {
            if !process.ended(PATIENCE).await {
                let pid = process.pid;
                return Err(CommandError::failed(format!(
                    "mq{role}({pid}) is still running {PATIENCE:?} after it was asked to stop"
                ))
                .hint(format!("kill -9 {pid}")));
            }
        }
        Ok(())
    })
}
