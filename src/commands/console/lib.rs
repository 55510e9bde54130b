//! `rmq console`: the web console of a cluster.
//!
//! Pages (`views/`) call the same functions as commands (`data/sources.rs`), so the console has no requests
//! to brokers of its own. `pages/` lists the addresses and the changes; `api/` serves programs.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-administration`, `rmq-diagnosis`, `rmq-messages` and the crates that
//! those use.

mod access;
pub mod api;
mod changing;
pub mod data;
pub mod journal;
mod live;
mod middleware;
pub mod pages;
mod previews;
mod scene;
mod server;
mod state;
mod ui;
mod views;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tower::ServiceExt;

use self::access::{Access, Passwords, has_account};
use self::data::clusters::Clusters;
use self::data::history::{PERIOD_S, Sample};
use self::state::{ConsoleState, MAX_LIVE_PAGES};
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::parser::Table;
use rmq_cli::stopping::Stopping;
use rmq_node::host::allocator;
use rmq_node::{CONSOLE_PORT, state_dir};
use rmq_remoting::exporter;
use rmq_remoting::gate::Gate;
use rmq_remoting::http::{
    Arrival, HttpService, PendingResponse, boxed, is_grpc, misdirected_grpc, serve_port,
};
use rmq_remoting::server::Server;
use rmq_util::addresses::listening::{bindable, listen};
use rmq_util::addresses::strangers::NamedAddresses;
use rmq_util::addresses::{AddressList, Ends};
use rmq_util::clock::TimestampMs;
use rmq_util::monitor::Metrics;
use rmq_util::tasks::{join_all, spawn_blocking};

/// Seconds before each of the first samples, so that a new cluster has charts at once.
const FIRST_PAUSES: [u64; 7] = [2, 2, 2, 4, 5, 5, 10];
/// Connections that the kernel queues.
const BACKLOG: u32 = 1024;
/// Number of samples after which the history is saved.
const SAVED_EVERY: u64 = 20;

/// The options of `rmq console`.
#[derive(Debug, clap::Args)]
pub struct ConsoleArgs {
    /// Port to listen on
    #[arg(long, value_name = "PORT", default_value_t = CONSOLE_PORT)]
    port: u16,
    /// Address to listen on. Other addresses than 127.0.0.1 require a login
    #[arg(long, value_name = "ADDRESS", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    bind: IpAddr,
    /// Host name that browsers use; can be repeated
    #[arg(long = "host", value_name = "NAME")]
    hosts: Vec<String>,
    /// Offer no changes
    #[arg(long)]
    read_only: bool,
    /// Replace the passwords, print them, and exit
    #[arg(long)]
    new_passwords: bool,
    /// Do not serve /metrics on this port
    #[arg(long)]
    no_metrics: bool,
    /// Serve /metrics on a port of its own, where private networks need no login
    #[arg(long, value_name = "PORT", hide_short_help = true)]
    metrics_port: Option<u16>,
    /// Further networks that need no login on that port, separated by `;`
    #[arg(long, value_name = "NETWORKS", requires = "metrics_port", hide_short_help = true, value_parser = AddressList::parse)]
    metrics_networks: Option<AddressList>,
    /// Offer all contexts to admin and viewer; needs a login
    #[arg(long)]
    all_contexts: bool,
    /// .proto file with types, to show bodies as JSON
    #[arg(long, value_name = "FILE")]
    proto: Option<String>,
    /// Program of `rmq context remember --decode-with` that the console may run; can be repeated
    #[arg(long, value_name = "PROGRAM", hide_short_help = true)]
    decode_with: Vec<String>,
}

impl ConsoleArgs {
    /// Serves the console until a signal stops it. Its pages show results of the commands in `table`.
    pub fn serve(&self, table: &'static Table, cli: &Cli) -> CommandResult {
        if self.new_passwords {
            return passwords().create_and_show(true);
        }
        // Report wrong options now, not on each page.
        let config = cli.client_config()?;

        // The console stays with its cluster if the current context is changed or removed.
        let mut global =
            GlobalArgs { decoders_of_console: self.decode_with.clone(), ..cli.global.clone() };
        match cli.context()? {
            Some((name, _)) => global.context = Some(name),
            None => global.namesrv = Some(config.namesrv.to_string()),
        }

        if let Some(file) = &self.proto {
            std::fs::metadata(file).map_err(|e| CommandError::io(format!("reading {file}"), &e))?;
        }

        // In a public console, users on this machine must sign in too.
        let is_public = !self.bind.is_loopback() || self.all_contexts;
        let needs_passwords = is_public || has_account(&global) || !self.hosts.is_empty();

        cli.serve(async {
            let mut stopping = Stopping::listen()?;
            let address = SocketAddr::new(bindable(self.bind), self.port);
            let listener = listen(address, BACKLOG).map_err(|error| {
                CommandError::new(Kind::Failed, format!("cannot listen on {address}"))
                    .because(error)
                    .hint("choose another port with --port; a local cluster has a console already")
            })?;

            let address = listener.local_addr().unwrap_or(address);
            cli.out.text(&format!("Console of {}: http://{address}", config.namesrv))?;
            if needs_passwords {
                passwords().create_and_show(false)?;
            }

            let console = new_state(table, &global, config.namesrv.to_string(), address.port());
            let console = ConsoleState {
                access: console.access.restricted(is_public, self.read_only),
                hosts: self.hosts.clone(),
                is_monitored: !self.no_metrics,
                has_all_contexts: self.all_contexts,
                proto: self.proto.clone(),
                ..console
            };
            let console = Arc::new(console);
            let _metrics = self.open_metrics_port(&console)?;
            run(console, listener, stopping.asked()).await;
            Ok(())
        })
    }

    fn open_metrics_port(&self, console: &Arc<ConsoleState>) -> CommandResult<Option<Server>> {
        let Some(port) = self.metrics_port else { return Ok(None) };
        let address = SocketAddr::new(bindable(self.bind), port);
        let mut named = NamedAddresses::default();
        named.add_lists([&self.metrics_networks]);
        let server = exporter::listen(console, address, Gate::new(None, move || named.clone()));
        server
            .map(Some)
            .map_err(|error| CommandError::io(format!("listening on {address}"), &error))
    }
}

fn passwords() -> Passwords {
    Passwords::in_directory(&directory())
}

/// Creates and shows the missing passwords for the console of a name server, if that has an account: from
/// the environment, or as the console of a cluster that `is_secure`.
pub fn create_passwords_beside(is_secure: bool) -> CommandResult {
    // With an address, no context applies, as in the console of a name server.
    let namesrv = Some(format!("{}:9876", Ipv4Addr::LOCALHOST));
    let global = GlobalArgs { namesrv, ..GlobalArgs::without_options() };
    if is_secure || has_account(&global) { passwords().create_and_show(false) } else { Ok(()) }
}

/// Directory with the files of the consoles of this user.
fn directory() -> PathBuf {
    state_dir::state_dir().join("console")
}

fn new_state(
    table: &'static Table,
    global: &GlobalArgs,
    name_servers: String,
    port: u16,
) -> ConsoleState {
    ConsoleState {
        table,
        clusters: Clusters::new(global.clone(), name_servers, directory()),
        access: Access::new(global.clone(), port, passwords()),
        cache: Arc::default(),
        previews: previews::Previews::default(),
        proto: None,
        has_all_contexts: false,
        context_cookie: format!("rmq-context-{port}"),
        hosts: Vec::new(),
        is_monitored: true,
        live_pages: Arc::new(Semaphore::new(MAX_LIVE_PAGES)),
    }
}

/// Serves the console of the cluster behind the name server in `global`, which runs in this process, until
/// `stopped` ends.
pub async fn serve_beside(
    table: &'static Table,
    global: GlobalArgs,
    listener: TcpListener,
    stopped: impl Future<Output = ()>,
) {
    let port = listener.local_addr().map_or(0, |address| address.port());
    let name_servers = global.namesrv.clone().unwrap_or_default();
    run(Arc::new(new_state(table, &global, name_servers, port)), listener, stopped).await;
}

/// The console on the port of a standalone server. Browsers on other machines always have to sign in.
pub struct SharedConsole {
    console: Arc<ConsoleState>,
    pages: Router,
}

impl SharedConsole {
    /// The console of the cluster behind the name server in `global`, which is at `port` of this process.
    /// `needs_account` says whether its broker has access control.
    pub fn new(
        table: &'static Table,
        global: GlobalArgs,
        port: u16,
        needs_account: bool,
    ) -> CommandResult<Self> {
        // The passwords of the console give its own rights, and without an account it would have none.
        if !needs_account || has_account(&global) {
            passwords().create_and_show(false)?;
        }
        let console =
            Arc::new(new_state(table, &global, global.namesrv.clone().unwrap_or_default(), port));
        Ok(Self { pages: server::router(console.clone()), console })
    }

    /// Returns the service that handles the requests of browsers.
    pub fn service(&self) -> Arc<dyn HttpService> {
        Arc::new(Pages { router: self.pages.clone(), console: self.console.clone() })
    }

    /// Records metrics for the charts until `stopped` completes.
    pub async fn record(self, stopped: impl Future<Output = ()>) {
        tokio::select! {
            () = record(&self.console) => {}
            () = stopped => save(&self.console),
        }
    }
}

struct Pages {
    router: Router,
    console: Arc<ConsoleState>,
}

impl HttpService for Pages {
    fn answer(&self, request: Request<Incoming>, connection: Ends) -> PendingResponse {
        if is_grpc(&request) {
            return misdirected_grpc("the web console");
        }
        // Dropping the `Arrival` lifts the idle limit of the request. A login gets none, so that connections
        // with an unchecked login stay within the limits for stalled connections.
        let arrival = if request.uri().path() == server::SIGN_IN {
            None
        } else {
            Some(Arrival::of(&request))
        };

        // The body owns the `Arrival`. A page drops the body after reading it.

        let mut request = request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let _ = &arrival;
                frame
            }))
        });
        request.extensions_mut().insert(ConnectInfo(connection.peer));

        let response = self.router.clone().oneshot(request);
        Box::pin(async {
            match response.await {
                Ok(response) => boxed(response),
                Err(never) => match never {},
            }
        })
    }

    fn collect(&self, metrics: &mut Metrics) {
        self.console.clusters.own.monitor.collect(metrics);
    }
}

/// Serves `console`, and records metrics for its charts.
async fn run(console: Arc<ConsoleState>, listener: TcpListener, stopped: impl Future<Output = ()>) {
    let pages =
        Arc::new(Pages { router: server::router(console.clone()), console: console.clone() });
    tokio::select! {
        () = serve_port(listener, pages) => {}
        () = record(&console) => {}
        () = stopped => {}
    }
    save(&console);
}

fn save(console: &ConsoleState) {
    console.clusters.all().iter().for_each(|cluster| cluster.history.save());
}

async fn record(console: &ConsoleState) {
    tokio::join!(sample(console), examine(console), check_sessions(console));
}

async fn check_sessions(console: &ConsoleState) {
    const PAUSE: Duration = Duration::from_secs(10);

    loop {
        tokio::time::sleep(PAUSE).await;
        console.access.check_sessions().await;
    }
}

async fn examine(console: &ConsoleState) {
    const PAUSE: Duration = Duration::from_secs(10);

    loop {
        tokio::time::sleep(PAUSE).await;
        let examined = console.clusters.all().into_iter().map(|cluster| {
            spawn_blocking(move || {
                cluster.monitor.examine(&cluster.global);
                allocator::release();
            })
        });
        // The panic hook has reported any panic. The last findings stay, and their age grows.
        drop(join_all(examined).await);
    }
}

async fn sample(console: &ConsoleState) {
    let pauses = FIRST_PAUSES.into_iter().chain(std::iter::repeat(PERIOD_S));
    for (number, pause) in (1_u64..).zip(pauses) {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        console.cache.sweep();

        let sampled = console.clusters.all().into_iter().map(|cluster| {
            spawn_blocking(move || {
                cluster.history.add(
                    TimestampMs::now(),
                    Sample::take(&cluster.global, &cluster.monitor.collector),
                );
                if number.is_multiple_of(SAVED_EVERY) {
                    cluster.history.save();
                }
                allocator::release();
            })
        });
        // The panic hook has reported any panic. The next sample may succeed.
        drop(join_all(sampled).await);
    }
}
