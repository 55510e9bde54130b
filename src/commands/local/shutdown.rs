//! `rmq shutdown`: stop the servers of this user, like Apache's `mqshutdown`.

use std::time::Duration;

use clap::ValueEnum;

use super::nodes::running;
use rmq_cli::command::Command;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::progress;
use rmq_util::platform::Signal;

use rmq_node::{NodeKind, NodeRecord};

/// Maximum time to wait for a server to stop. A broker flushes its store first.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Stop all brokers, name servers, proxies or controllers on this machine
///
/// Finds the rmq nodes of this user in the run directory (RMQ_RUN_DIR), asks them to stop, and
/// waits until they have ended. The output is that of Apache's mqshutdown.
#[derive(Debug, clap::Args)]
pub struct Shutdown {
    /// Nodes to stop
    #[arg(value_enum, value_name = "WHICH")]
    which: Servers,
}

/// Which nodes to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Servers {
    Broker,
    Namesrv,
    All,
    Proxy,
    Controller,
}

impl Servers {
    /// Brokers stop before their name servers, so that they can unregister.
    fn kinds(self) -> &'static [NodeKind] {
        match self {
            Self::All => {
                &[NodeKind::Proxy, NodeKind::Broker, NodeKind::Controller, NodeKind::Namesrv]
            }
            Self::Broker => &[NodeKind::Broker],
            Self::Namesrv => &[NodeKind::Namesrv],
            Self::Proxy => &[NodeKind::Proxy],
            Self::Controller => &[NodeKind::Controller],
        }
    }
}

/// The name of Apache's script.
fn script(kind: NodeKind) -> String {
    format!("mq{}", kind.name())
}

impl Command for Shutdown {
    const EXAMPLES: &'static [&'static str] = &["rmq shutdown broker", "rmq shutdown all"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Interrupted];

    fn run(self, cli: &Cli) -> CommandResult {
        stop_servers(cli, self.which)
    }
}

pub fn stop_servers(cli: &Cli, which: Servers) -> CommandResult {
    let mut stopped = 0;
    for kind in which.kinds() {
        let mut nodes = running()?;
        nodes.retain(|node| node.kind == *kind);
        // Most machines run no proxy or controller, so `all` does not report that they are missing.
        let is_rare = matches!(kind, NodeKind::Proxy | NodeKind::Controller);
        if nodes.is_empty() && (!is_rare || which != Servers::All) {
            cli.out.text(&format!("No {} running.", script(*kind)))?;
        }
        stopped += nodes.len();
        stop(cli, &script(*kind), &nodes)?;
    }
    if stopped == 0 { Err(CommandError::told(Kind::NotFound)) } else { Ok(()) }
}

fn stop(cli: &Cli, script: &str, nodes: &[NodeRecord]) -> CommandResult {
    for NodeRecord { process, .. } in nodes {
        let name = format!("{script}({})", process.pid);
        cli.out.text(&format!("The {name} is running..."))?;
        process
            .signal(Signal::SIGTERM)
            .map_err(|error| CommandError::io(format!("sending SIGTERM to {name}"), &error))?;
        cli.out.text(&format!("Send shutdown request to {name} OK"))?;
    }

    cli.block_on(async {
        let _spinner = progress::spinner(&cli.out, "waiting for the nodes to end");
        for NodeRecord { process, .. } in nodes {
            if !process.ended(STOP_TIMEOUT).await {
                let pid = process.pid;
                return Err(CommandError::failed(format!(
                    "{script}({pid}) is still running {STOP_TIMEOUT:?} after it was asked to stop"
                ))
                .hint(format!("kill -9 {pid}")));
            }
        }
        Ok(())
    })
}
