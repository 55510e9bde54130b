//! `rmq run`: run a command with a throwaway cluster.

use std::ffi::OsString;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use super::nodes::Which;
use super::up::layout::LayoutArgs;
use super::up::{refuse_open, set_up};
use rmq_administration::apply::SetupArgs;
use rmq_cli::command::Command;
use rmq_cli::contexts::CONTEXT_VARIABLE;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::stopping::Stopping;
use rmq_cluster::state::UpOptions;
use rmq_cluster::{ClusterError, Clusters, Place, UpView};
use rmq_node::NodeKind;
use rmq_node::state_dir::THROWAWAY_VARIABLE;
use rmq_util::platform;

/// Ports for clusters: below those that systems give to outgoing connections.
const PORTS: std::ops::Range<u16> = 12_000..20_000;
/// Number of ports for one cluster: one that marks the block as taken, nine for name servers, and
/// ten for each broker.
const BLOCK: u16 = 100;
/// Blocks of ports that are tried.
const ATTEMPTS: usize = 100;
/// Name of the cluster.
const NAME: &str = "run";
/// Beginning of the name of a cluster's directory.
const PREFIX: &str = "rmq-run-";

/// Run a command with a throwaway cluster, for tests and CI
///
/// Starts a cluster on free ports, runs the command, and removes the cluster with all its files, even
/// if this process is killed. The command finds the cluster in NAMESRV_ADDR, and gRPC clients find it
/// in RMQ_GRPC_ENDPOINT. Standard input and output belong to the command. The exit code is that of the
/// command, 127 if it does not exist, or 128 plus the number of the signal that ended it.
///
/// RMQ_GRPC_ENDPOINT is the first broker. A test that kills or freezes brokers needs `rmq proxy` as
/// its endpoint.
#[derive(Debug, clap::Args)]
#[command(override_usage = "rmq run [OPTIONS] -- <COMMAND>...")]
pub struct Run {
    #[command(flatten)]
    layout: LayoutArgs,
    #[command(flatten)]
    setup: SetupArgs,
    /// The command and its arguments
    #[arg(last = true, value_name = "COMMAND", required_unless_present = "watch_over")]
    words: Vec<OsString>,
    /// Wait until standard input is closed, then remove the cluster in this directory
    #[arg(long, hide = true, value_name = "DIR")]
    watch_over: Option<PathBuf>,
}

impl Command for Run {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq run --topic Orders -- mvn test",
        "rmq run -f cluster.yaml --topology 2m-noslave -- rmq topic list",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Interrupted];

    fn run(self, cli: &Cli) -> CommandResult {
        if let Some(dir) = &self.watch_over {
            // This is the watcher. A read error also means that the watched process is gone.
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
            return cli.run_to_end(remove(dir));
        }

        let setup = self.setup.read()?;
        let options = self.layout.at(Which::of(NAME).place())?;
        let dir = std::env::temp_dir().join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
        let dir = std::path::absolute(&dir).unwrap_or(dir);
        refuse_open(&cli.global, &Clusters::of_throwaway(&dir).plan_for(&options)?)?;

        let failed = |error| {
            CommandError::failed(format!("creating {} failed", dir.display())).because(error)
        };
        let mut watcher = start_watcher(&dir).map_err(failed)?;
        platform::private_folder_builder().create(&dir).map_err(failed)?;

        let code = cli.run_to_end(async {
            let mut stopping = Stopping::listen()?;
            let starting = async {
                let (view, claim) = start(&dir, options).await?;
                set_up(cli, &view, setup.as_ref()).await?;
                Ok((view, claim))
            };
            let outcome = match stopping.or(starting).await {
                Ok((view, _claim)) => self.execute(cli, &dir, &view, &mut stopping).await,
                Err(error) => Err(error),
            };
            if let Err(error) = remove(&dir).await {
                cli.out.warn(&error.to_string());
            }
            outcome
        });

        // `wait` closes the watcher's input. The watcher finds nothing to remove, and exits.
        drop(watcher.wait());
        std::process::exit(code?)
    }
}

impl Run {
    /// Runs the command, and returns its exit code.
    async fn execute(
        &self,
        cli: &Cli,
        dir: &Path,
        view: &UpView,
        stopping: &mut Stopping,
    ) -> CommandResult<i32> {
        let failed = |error| CommandError::failed("the command cannot be watched").because(error);
        let broker = view.cluster.nodes.iter().find(|node| node.kind == NodeKind::Broker);
        let Some((program, arguments)) = self.words.split_first() else { return Ok(0) };

        let mut command = tokio::process::Command::new(platform::find_program(program));
        command.args(arguments).env("NAMESRV_ADDR", &view.cluster.namesrv);
        // An inherited context would make rmq commands use another cluster.
        command.env_remove(CONTEXT_VARIABLE);
        command.env(THROWAWAY_VARIABLE, dir);
        command.envs(broker.map(|broker| ("RMQ_GRPC_ENDPOINT", &broker.address)));

        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => {
                // The exit codes of shells: 127 for a missing program, and 126 for one that cannot
                // be run.
                let code = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
                cli.out.error(
                    &CommandError::failed(format!("cannot run `{}`", program.display()))
                        .because(error),
                );
                return Ok(code);
            }
        };

        // Forwards signals to the command until it exits.
        loop {
            let received = tokio::select! {
                status = child.wait() => return status.map(platform::exit_code).map_err(failed),
                received = stopping.next() => received,
            };
            // A terminal sends Ctrl-C to the command too, which must not get the signal twice.
            if platform::has_reached_children(received) {
                continue;
            }
            // The command may just have ended.
            if let Some(pid) = child.id() {
                drop(platform::send_signal(pid, received));
            }
        }
    }
}

/// Starts the process that removes the cluster if this one is killed.
fn start_watcher(dir: &Path) -> io::Result<Child> {
    let mut watcher = std::process::Command::new(std::env::current_exe()?);
    platform::detach(&mut watcher).args(["run", "--watch-over"]).arg(dir);
    watcher.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

/// Starts the cluster on a free block of ports. Other runs avoid the block while the returned
/// listener exists.
async fn start(dir: &Path, mut options: UpOptions) -> CommandResult<(UpView, TcpListener)> {
    // The data ends with the cluster, so sends need not wait for the disk.
    let defaults = [("consolePort", "0"), ("flushDiskType", "ASYNC_FLUSH")];
    options.settings.splice(..0, defaults.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let mut problem = CommandError::failed("no ports are free");
    for _ in 0..ATTEMPTS {
        let first = rand::random_range(PORTS) / BLOCK * BLOCK;
        let Ok(claim) = TcpListener::bind((Ipv4Addr::LOCALHOST, first)) else { continue };
        options.namesrv_port = Some(first + 1);
        options.base_port = Some(first + 12);
        match Clusters::of_throwaway(dir).up(&options).await {
            Ok(view) => return Ok((view, claim)),
            // A file of --conf can fix a port.
            Err(error @ ClusterError::PortTaken { port, .. }) if port / BLOCK == first / BLOCK => {
                problem = error.into();
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(problem)
}

/// Stops the nodes, and deletes the directory.
async fn remove(dir: &Path) -> CommandResult {
    if !dir.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        return Err(CommandError::usage(format!("{} is no directory of `rmq run`", dir.display())));
    }
    if !dir.exists() {
        return Ok(());
    }
    match Clusters::of_throwaway(dir).down(&Place::default(), false).await {
        Ok(_) | Err(ClusterError::NoCluster { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    platform::remove_folder(dir)
        .map_err(|error| CommandError::io(format!("deleting {}", dir.display()), &error))
}
