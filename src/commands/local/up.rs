//! `rmq up`: start a local cluster.

use std::path::PathBuf;

use super::nodes::NodeRow;
use crate::commands::administration::context::{Context, Contexts};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::{Cli, interrupted};
use crate::commands::cli::values::pair;
use crate::commands::output::progress;
use crate::commands::output::view::{Column, View};
use crate::commands::toolkit::apply::{Setup, SetupArgs};
use crate::engine::cluster::conf_dir;
use crate::engine::cluster::state::UpRequest;
use crate::engine::cluster::{ClusterView, Clusters, Place, TailFrom, Topology, UpView};

/// Name of the local cluster of `dledger/fast-try.sh`.
pub const FAST_TRY: &str = "RaftCluster";
/// With `--foreground`: number of lines of each log that are shown at first.
const SHOWN_AT_FIRST: usize = 5;

/// Start a local cluster of name servers and brokers
///
/// Starts one process for each node, waits until all brokers are registered and writable, and makes
/// the cluster the current context. The nodes continue to run in the background and listen on
/// 127.0.0.1. Nodes that already run are not restarted. Settings that you do not specify keep the
/// values with which the cluster was created. If another command is starting or stopping the same
/// cluster, this command waits for up to 30 s.
#[derive(Debug, clap::Args)]
pub struct Up {
    /// Name of the local cluster [default: default]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Directory of the local cluster [default: in the user's state directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    layout: LayoutArgs,
    #[command(flatten)]
    setup: SetupArgs,
    /// Port of the first broker, which also uses port + 1 and port - 2 [default: 10911]
    #[arg(long, value_name = "PORT", env = "RMQ_BASE_PORT", hide_env_values = true)]
    base_port: Option<u16>,
    /// Port of the first name server [default: 9876]
    #[arg(long, value_name = "PORT", env = "RMQ_NAMESRV_PORT", hide_env_values = true)]
    namesrv_port: Option<u16>,
    /// Stay in the foreground, show the logs of the nodes, and stop them on Ctrl-C
    #[arg(long)]
    foreground: bool,
}

/// Options for the nodes of a local cluster.
#[derive(Debug, Default, clap::Args)]
pub(super) struct LayoutArgs {
    /// Layout, named after Apache's conf/ folders: single, 2m-noslave, 2m-2s-async, 2m-2s-sync
    /// or dledger (a group of brokers with automatic failover)
    #[arg(long, value_name = "NAME")]
    topology: Option<Topology>,
    /// Number of brokers with --topology dledger: 1, 3, 5 or 7 [default: 3]
    #[arg(long, value_name = "N")]
    nodes: Option<u16>,
    /// Folder with a .properties file for each broker, such as Apache's conf/2m-2s-sync
    #[arg(long, value_name = "DIR", conflicts_with = "topology")]
    conf: Option<PathBuf>,
    /// Number of name servers [default: 1]
    #[arg(long, value_name = "N")]
    namesrvs: Option<usize>,
    /// Setting of all nodes, as in Apache's .properties files; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
}

impl LayoutArgs {
    /// Returns the request for the default cluster with these options.
    pub(super) fn request(&self) -> CommandResult<UpRequest> {
        Ok(UpRequest {
            topology: self.topology,
            conf: self.conf.as_deref().map(conf_dir::read).transpose()?,
            namesrvs: self.namesrvs,
            nodes: self.nodes,
            settings: self.settings.clone(),
            ..UpRequest::default()
        })
    }
}

/// Applies `setup` to a cluster that has just started.
pub(super) async fn set_up(cli: &Cli, view: &UpView, setup: Option<&Setup>) -> CommandResult {
    match setup {
        Some(setup) => setup.apply(cli, &view.cluster.namesrv, view.insists_on_tls).await,
        None => Ok(()),
    }
}

impl Up {
    /// The cluster that Apache's `dledger/fast-try.sh` starts.
    pub fn fast_try() -> Self {
        Self {
            name: Some(FAST_TRY.to_owned()),
            dir: None,
            layout: LayoutArgs { topology: Some(Topology::Group), ..LayoutArgs::default() },
            setup: SetupArgs::default(),
            base_port: Some(30911),
            namesrv_port: None,
            foreground: false,
        }
    }
}

impl Command for Up {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq up --topic Orders",
        "rmq up --name pair --topology 2m-2s-sync --namesrvs 2 --base-port 12911 --namesrv-port 29876",
        "rmq up --foreground --set flushDiskType=SYNC_FLUSH",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Unreachable, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<UpView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let setup = self.setup.read()?;
        let request = UpRequest {
            place: Place { name: self.name, dir: self.dir },
            base_port: self.base_port,
            namesrv_port: self.namesrv_port,
            ..self.layout.request()?
        };
        // Before the name server starts, which would print the passwords to its log.
        let passwords = crate::commands::console::passwords_beside()?;
        if !passwords.is_empty() {
            cli.out
                .warn(&format!("the web console uses your account and needs a login\n{passwords}"));
        }
        let clusters = Clusters::from_env();
        let view = cli.block_on(async {
            let _spinner = progress::spinner(&cli.out, "starting the nodes");
            Ok(clusters.up(&request).await?)
        })?;
        Contexts::change(|contexts| {
            let namesrv = view.cluster.namesrv.clone();
            let known = contexts.contexts.get(&view.cluster.name).cloned().unwrap_or_default();
            let mut context = Context { namesrv, ..known };
            if view.insists_on_tls {
                context.tls = true;
                context.insecure = context.ca.is_none() && view.shows_test_certificate;
            }
            contexts.set_current(&view.cluster.name, context);
            Ok(())
        })?;
        cli.block_on(set_up(cli, &view, setup.as_ref()))?;
        match cli.out.is_table() {
            true => cli.out.list(&NodeRow::all_of(&view.cluster))?,
            false => cli.out.item(&view, String::new)?,
        }
        cli.out.note(&summary(&view));
        if self.foreground { stay(cli, &clusters, &view.cluster) } else { Ok(()) }
    }
}

impl View for UpView {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |v: &Self| v.cluster.name.clone()),
            Column::text("NAMESRV", |v| v.cluster.namesrv.clone()),
        ]
    }

    fn name(&self) -> String {
        self.cluster.name.clone()
    }
}

fn summary(view: &UpView) -> String {
    let state = match view.started.as_slice() {
        [] => "All nodes were already running".to_owned(),
        started => format!("Started {} in {} ms", started.join(", "), view.took_ms),
    };
    let name = &view.cluster.name;
    let console = view.cluster.console.as_ref();
    let console = console.map(|address| format!("\nWeb console: {address}")).unwrap_or_default();
    format!(
        "\n{state}. Current context: {name} ({}){console}\n\nNext:\n  rmq produce TopicTest 'hello %i' --count 3\n  \
         rmq consume TopicTest --from first --exit-at-end\n  rmq cluster list\n  rmq logs -f\n  rmq down",
        view.cluster.namesrv
    )
}

/// Shows the logs of the nodes until Ctrl-C, then stops the nodes.
fn stay(cli: &Cli, clusters: &Clusters, cluster: &ClusterView) -> CommandResult {
    let place = Place { name: Some(cluster.name.clone()), dir: Some(cluster.dir.clone()) };
    let shown = cli.block_on(async {
        let mut tail = clusters.logs(&place, None, TailFrom::Last(SHOWN_AT_FIRST))?;
        loop {
            super::logs::print_lines(cli, &tail.next().await.map_err(super::logs::unreadable)?)?;
        }
    });
    let stopped = cli.block_on(async {
        let _spinner = progress::spinner(&cli.out, "stopping the nodes");
        Ok(clusters.down(&place, false).await?)
    })?;
    cli.out.note(&format!("Stopped {}", stopped.stopped.join(", ")));
    match shown {
        Err(error) if error.kind == interrupted().kind => Ok(()),
        other => other,
    }
}
