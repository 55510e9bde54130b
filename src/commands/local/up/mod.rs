//! `rmq up`: start a local cluster.

pub(super) mod layout;
mod ports;
mod report;

use std::path::{Path, PathBuf};

use self::layout::LayoutArgs;
use super::nodes::NodeRow;
use super::nodes::selection::{
    Local, at_address, check_place, disagreement, not_local, of_context,
};
use rmq_administration::apply::{Setup, SetupArgs};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::contexts::{Context, Contexts};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::{Cli, interrupted};
use rmq_cli::output::changes::conclude_outcomes;
use rmq_cli::output::progress;
use rmq_cli::scope::{ENFORCE_TLS, Purpose, REQUIRE_ACCOUNTS};
use rmq_client::session::config::{has_loopback, share_a_name_server};
use rmq_cluster::secure::Access;
use rmq_cluster::state::UpOptions;
use rmq_cluster::{
    ClusterError, ClusterView, Clusters, Place, Plan, Spec, TailFrom, Topology, UpView,
};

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
/// cluster, this command waits for up to 30 s. A new cluster with a --name takes other ports if the
/// usual ones are in use. So does a stopped cluster whose ports another local cluster has taken.
///
/// A higher --masters or --copies adds brokers to a running cluster, up to 9. For other changes,
/// stop the cluster first. A broker that a new shape lacks keeps its store.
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
    /// Require TLS and accounts; creates certificates and an administrator
    #[arg(long)]
    secure: bool,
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

/// Fails if `-n`, or the context that would be overwritten, belongs to a different cluster than `plan`.
fn refuse_other_cluster(global: &GlobalArgs, plan: &Plan) -> CommandResult {
    let Plan { name, namesrv, .. } = plan;
    let is_other = |list: &str| !share_a_name_server(list, namesrv);
    if let Some(given) = global.namesrv.as_ref().filter(|given| is_other(given)) {
        return Err(disagreement(&format!("-n {given}"), name)
            .hint("--namesrv-port sets the port of a local cluster"));
    }
    let contexts = Contexts::load()?;
    let Some(Context { namesrv: other, socks, .. }) = contexts.contexts.get(name) else {
        return Ok(());
    };
    let is_remote = is_other(other) && !has_loopback(other);
    if socks.is_some() || (is_remote && !plan.dir.exists()) {
        let headline = format!("context `{name}` belongs to the cluster at {other}");
        return Err(CommandError::usage(headline).hint("give the local cluster another --name"));
    }
    Ok(())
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

    /// The cluster that Apache's `controller/fast-try.sh` starts.
    pub fn fast_try_pair(name: &str) -> Self {
        Self { name: Some(name.to_owned()), layout: LayoutArgs::of_pair(), ..Self::fast_try() }
    }

    /// The cluster that Apache's `dledger/fast-try.sh` starts.
    pub fn fast_try() -> Self {
        Self {
            name: Some(FAST_TRY.to_owned()),
            dir: None,
            layout: LayoutArgs::of(Topology::Group),
            secure: false,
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
        "rmq up --name safe --secure --masters 3 --set fileReservedTime=720",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Unreachable, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<UpView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let setup = self.setup.read()?;
        let place = self.place(&cli.global)?;
        let mut options = self.layout.at(place.clone())?;
        options.base_port = self.base_port;
        options.namesrv_port = self.namesrv_port;
        options.is_secure = self.secure;

        let clusters = Clusters::from_env();
        let plan = clusters.plan_for(&options)?;
        check_place(&place, &plan.name, &plan.dir)?;
        refuse_other_cluster(&cli.global, &plan)?;
        refuse_open(&cli.global, &plan)?;

        // The name server does not create them, because its output goes into a log file.
        rmq_console::create_passwords_beside(plan.account.is_some())?;

        let place = Place { name: None, dir: Some(plan.dir.clone()) };
        let earlier = match clusters.find(&place) {
            Err(ClusterError::NoCluster { .. }) => None,
            found => Some(found?),
        };
        let new_masters = new_masters(&plan);
        let setup = setup.map(|setup| setup.with_new_masters(&new_masters));

        let started = start(cli, &clusters, options);
        // Warn even after a failed start, which may already have saved the new shape.
        if let Some(earlier) = &earlier {
            report::warn_of_hidden_messages(cli, earlier, &Local::at(clusters.clone(), &place)?);
        }
        let view = started?;

        let spec = clusters.find(&place)?;
        let access = spec.access();
        let was_secure = earlier.as_ref().is_some_and(|spec| spec.access().is_some());
        let context = save_context(&cli.global, &view, access.as_ref(), was_secure)?;
        // A secure cluster needs the account in the context that was just saved.
        let signing = if access.is_some() { Some(cli.in_context(&plan.name)?) } else { None };
        let connection = signing.as_ref().unwrap_or(cli);

        if let Some(earlier) = &earlier {
            forget_removed_brokers(connection, earlier, &plan, &view)?;
        }
        cli.block_on(set_up(connection, &view, setup.as_ref()))?;

        if cli.out.is_table() {
            cli.out.list(&NodeRow::all_of(&view.cluster))?
        } else {
            cli.out.item(&view, String::new)?
        }
        cli.out.note(&report::summary(&view, &spec));

        if !new_masters.is_empty() && setup.is_none() {
            let command =
                format!("rmq broker join {} --topic TOPIC --context {}", new_masters[0], plan.name);
            cli.out.note(&format!("Ordered and placed topics spread only on request: `{command}`"));
        }
        if self.secure
            && let Some(access) = access
        {
            cli.out.note(&report::java_lines(&access));
        }
        report::suggest_commands(cli, &plan.name, &context);
        if self.foreground { run_in_foreground(cli, &clusters, &view.cluster) } else { Ok(()) }
    }
}

/// Names of the brokers in `plan` that have no store yet. Empty if no broker has a store, because the
/// whole cluster is new then.
fn new_masters(plan: &Plan) -> Vec<String> {
    let started = plan.nodes.iter().filter(|node| node.store.as_deref().is_some_and(Path::exists));
    let known = Vec::from_iter(started.filter_map(|node| node.broker_name.as_ref()));
    if known.is_empty() {
        return Vec::new();
    }
    let all = plan.nodes.iter().filter_map(|node| node.broker_name.as_ref());
    all.filter(|name| !known.contains(name)).cloned().collect()
}

fn start(cli: &Cli, clusters: &Clusters, options: UpOptions) -> CommandResult<UpView> {
    cli.block_on(async {
        let _spinner = progress::spinner(&cli.out, "starting the nodes");
        ports::up(cli, clusters, options).await
    })
}

/// Makes the cluster the current context. Keeps what the user has added to that context.
fn save_context(
    global: &GlobalArgs,
    view: &UpView,
    access: Option<&Access>,
    was_secure: bool,
) -> CommandResult<Context> {
    let ClusterView { name, namesrv, .. } = &view.cluster;
    Contexts::change(|contexts| {
        let known = contexts.contexts.get(name).cloned().unwrap_or_default();
        let mut context = Context { namesrv: namesrv.clone(), ..known };
        // The user can have changed the password since the cluster became secure.
        let has_own_account = was_secure && context.ca.is_some() && context.access_key.is_some();
        if !has_own_account && let Some(access) = access {
            context.ca = Some(access.authority.clone());
            context.access_key = Some(access.username.clone());
            context.secret_key = Some(access.password.clone());
        }

        if let Some(access) = access.filter(|_| context.cert.is_none()) {
            context.cert = Some(access.certificate.clone());
            context.cert_key = Some(access.key.clone());
        }

        // An account and TLS files on the command line replace the saved ones.
        context.take_options(global);
        if view.insists_on_tls {
            context.tls = true;
            context.insecure =
                global.insecure || (context.ca.is_none() && view.shows_test_certificate);
        }
        contexts.set_current(name, context.clone());
        Ok(context)
    })
}

/// Shows the logs of the nodes until Ctrl-C, then stops the nodes.
fn run_in_foreground(cli: &Cli, clusters: &Clusters, cluster: &ClusterView) -> CommandResult {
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

/// Makes the name servers forget the brokers that only the `earlier` shape had.
fn forget_removed_brokers(cli: &Cli, earlier: &Spec, plan: &Plan, view: &UpView) -> CommandResult {
    // A cluster with invalid settings has never run.
    let Ok(old) = Plan::new(earlier) else { return Ok(()) };
    let mut removed = Vec::from_iter(old.nodes.iter().filter_map(|node| node.broker_name.as_ref()));
    removed.retain(|name| plan.nodes.iter().all(|node| node.broker_name.as_ref() != Some(name)));
    if removed.is_empty() {
        return Ok(());
    }

    let mut local = cli.at_name_servers(&view.cluster.namesrv);
    local.global.insecure = view.insists_on_tls;
    local.with_admin(async |admin| {
        let mut outcomes = Vec::new();
        for address in admin.name_servers().await? {
            for name in &removed {
                outcomes.push(admin.forget_broker(&address, name).await);
            }
        }
        conclude_outcomes(&outcomes)
    })
}
