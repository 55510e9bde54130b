//! Stops nodes that the frozen [`Nodes`] selects.

use clap::ValueEnum;

use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_commands::local::shutdown::{Servers, stop_servers};

/// Which nodes to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Nodes {
    Broker,
    Namesrv,
    All,
    Proxy,
}

/// Stops all servers that `which` selects, and waits until their processes have ended.
pub fn stop_all(cli: &Cli, which: Nodes) -> CommandResult {
    let which = match which {
        Nodes::Broker => Servers::Broker,
        Nodes::Namesrv => Servers::Namesrv,
        Nodes::All => Servers::All,
        Nodes::Proxy => Servers::Proxy,
    };
    stop_servers(cli, which)
}
