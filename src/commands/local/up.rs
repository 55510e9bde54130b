//! `rmq up`: start a local cluster.

use std::path::PathBuf;

use super::nodes::NodeRow;
use super::nodes::selection::{at_address, check_place, disagreement, not_local, of_context};
use crate::commands::administration::context::{Context, Contexts};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::common_args::GlobalArgs;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::{Cli, interrupted, name_servers_of_environment};
use crate::commands::cli::values::pair;
use crate::commands::output::progress;
use crate::commands::output::view::{Column, View};
use crate::commands::scope::{ENFORCE_TLS, Purpose, REQUIRE_ACCOUNTS};
use crate::commands::toolkit::apply::{Setup, SetupArgs};
use crate::engine::client::session::config::{has_loopback, share_a_name_server};
use crate::engine::cluster::conf_dir;
use crate::engine::cluster::spec::{DEFAULT_BASE_PORT, DEFAULT_NAMESRV_PORT};
use crate::engine::cluster::state::{DEFAULT_NAME, UpRequest};
use crate::engine::cluster::{
    ClusterError, ClusterView, Clusters, Place, Plan, TailFrom, Topology, UpView,
};
use crate::engine::node::Role;

/// Name of the local cluster of `dledger/fast-try.sh`.
pub const FAST_TRY: &str = "RaftCluster";
/// With `--foreground`: number of lines of each log that are shown at first.
const SHOWN_AT_FIRST: usize = 5;
/// Distance between the ports of clusters that choose their own.
const PORT_STEP: u16 = 100;
/// Number of such steps that are tried. The name servers stay below the ports of the brokers.
const PORT_STEPS: u16 = 9;
/// The commands that are suggested after the start.
const NEXT: [&str; 5] = [
    "rmq produce TopicTest 'hello %i' --count 3",
    "rmq consume TopicTest --from first --exit-at-end",
    "rmq cluster list",
    "rmq logs -f",
    "rmq down",
];

/// Start a local cluster of name servers and brokers
///
/// Starts one process for each node, waits until all brokers are registered and writable, and makes
/// the cluster the current context. The nodes continue to run in the background and listen on
/// 127.0.0.1. Nodes that already run are not restarted. Settings that you do not specify keep the
/// values with which the cluster was created. If another command is starting or stopping the same
/// cluster, this command waits for up to 30 s. A new cluster with a --name takes other ports if the
/// usual ones are in use.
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

/// Fails if an option asks for a protection that the nodes of `plan` lack.
pub(super) fn refuse_open(global: &GlobalArgs, plan: &Plan) -> CommandResult {
    if !plan.insists_on_tls() {
        Purpose::Encryption.refuse(global, ENFORCE_TLS)?;
    }
    if !plan.requires_accounts() {
        Purpose::Account.refuse(global, REQUIRE_ACCOUNTS)?;
    }
    Ok(())
}

/// Fails if `-n`, or the context that would be overwritten, is of another cluster than `plan`.
fn refuse_other_cluster(global: &GlobalArgs, plan: &Plan) -> CommandResult {
    let Plan { name, namesrv, .. } = plan;
    let is_other = |list: &str| !share_a_name_server(list, namesrv);
    if let Some(given) = global.namesrv.as_ref().filter(|given| is_other(given)) {
        return Err(disagreement(&format!("-n {given}"), name)
            .hint("--namesrv-port sets the port of a local cluster"));
    }
    match Contexts::load()?.contexts.get(name) {
        Some(Context { namesrv: other, .. })
            if is_other(other) && !has_loopback(other) && !plan.dir.exists() =>
        {
            Err(CommandError::usage(format!("context `{name}` belongs to the cluster at {other}"))
                .hint("give the local cluster another --name"))
        }
        _ => Ok(()),
    }
}

/// Whether the cluster is new, has a name of its own, and no option fixes its ports.
fn may_choose_ports(global: &GlobalArgs, clusters: &Clusters, request: &UpRequest) -> bool {
    let UpRequest { place, base_port: None, namesrv_port: None, conf: None, .. } = request else {
        return false;
    };
    global.namesrv.is_none()
        && place.name.as_ref().is_some_and(|name| name != DEFAULT_NAME)
        && matches!(clusters.find(place), Err(ClusterError::NoCluster { .. }))
}

/// Starts a new cluster on the usual ports, or else on the next free ones.
async fn up_on_free_ports(
    clusters: &Clusters,
    mut request: UpRequest,
) -> Result<UpView, ClusterError> {
    let mut step = 0;
    loop {
        match clusters.up(&request).await {
            Err(ClusterError::PortTaken { .. }) if step < PORT_STEPS => step += 1,
            outcome => return outcome,
        }
        request.base_port = Some(DEFAULT_BASE_PORT + step * PORT_STEP);
        request.namesrv_port = Some(DEFAULT_NAMESRV_PORT + step * PORT_STEP);
    }
}

impl Up {
    /// Returns the cluster that the options name. It need not exist.
    fn place(&self, global: &GlobalArgs) -> CommandResult<Place> {
        let mut place = Place { name: self.name.clone(), dir: self.dir.clone() };
        if let Some(context) = &global.context {
            let name = cluster_of_context(context)?;
            if let Some(other) = place.name.filter(|other| *other != name) {
                return Err(disagreement(&format!("--context {context}"), &other));
            }
            place.name = Some(name);
        }
        if let Some(namesrv) = &global.namesrv
            && place == Place::default()
        {
            place.name = at_address(namesrv)?.map(|local| local.view.name);
        }
        Ok(place)
    }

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

/// Returns the name of the local cluster of a context. A new cluster has the name of its context.
fn cluster_of_context(name: &str) -> CommandResult<String> {
    let contexts = Contexts::load()?;
    if !contexts.contexts.contains_key(name) {
        return Ok(name.to_owned());
    }
    match of_context(&contexts, name)? {
        Some(local) => Ok(local.view.name),
        None => Err(not_local(&format!("--context {name}"))),
    }
}

impl Command for Up {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq up --topic Orders",
        "rmq up --name pair --topology 2m-2s-sync --namesrvs 2",
        "rmq up --foreground --set flushDiskType=SYNC_FLUSH",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Unreachable, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<UpView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let setup = self.setup.read()?;
        let request = UpRequest {
            place: self.place(&cli.global)?,
            base_port: self.base_port,
            namesrv_port: self.namesrv_port,
            ..self.layout.request()?
        };
        let clusters = Clusters::from_env();
        let plan = clusters.plan_for(&request)?;
        check_place(&request.place, &plan.name, &plan.dir)?;
        refuse_other_cluster(&cli.global, &plan)?;
        refuse_open(&cli.global, &plan)?;
        // Before the name server starts, which would print the passwords to its log.
        let passwords = crate::commands::console::passwords_beside()?;
        if !passwords.is_empty() {
            cli.out
                .warn(&format!("the web console uses your account and needs a login\n{passwords}"));
        }
        let view = cli.block_on(async {
            let _spinner = progress::spinner(&cli.out, "starting the nodes");
            match may_choose_ports(&cli.global, &clusters, &request) {
                true => Ok(up_on_free_ports(&clusters, request).await?),
                false => Ok(clusters.up(&request).await?),
            }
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
        let elsewhere = name_servers_of_environment()
            .filter(|exported| !share_a_name_server(exported, &view.cluster.namesrv));
        cli.out.note(&summary(&view));
        let option = match elsewhere {
            Some(exported) => {
                cli.out.warn(&format!(
                    "NAMESRV_ADDR is {exported}, so commands without --context use that cluster"
                ));
                format!(" --context {}", view.cluster.name)
            }
            None => String::new(),
        };
        let next = NEXT.map(|command| format!("\n  {command}{option}"));
        cli.out.note(&format!("\nNext:{}", next.concat()));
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
    let namesrv = &view.cluster.namesrv;
    let broker = view.cluster.nodes.iter().find(|node| node.role == Role::Broker);
    let endpoint = broker.map_or("-", |broker| &broker.address);
    format!(
        "\n{state}. Current context: {name} ({namesrv})\n\
         Name server for remoting clients: {namesrv}\n\
         Endpoint for gRPC clients: {endpoint}{console}"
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
