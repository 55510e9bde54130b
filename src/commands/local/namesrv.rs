//! `rmq namesrv`: run a name server in the foreground.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::logging::warn;
use rmq_cli::parser::Table;
use rmq_cli::values::pair;
use rmq_node::settings::java::Pairs;
use rmq_node::{NamesrvNode, NamesrvOptions, run_dir};
use rmq_util::tasks::spawn;

/// Run a name server
///
/// The name server runs in the foreground until Ctrl-C or SIGTERM. By default, it listens on port
/// 9876 of all addresses.
#[derive(Debug, clap::Args)]
pub struct Namesrv {
    /// Configuration file in Apache's .properties format
    #[arg(short, long = "configFile", alias = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Port to listen on; overrides listenPort
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Address to listen on; overrides bindAddress
    #[arg(long, value_name = "ADDRESS")]
    bind: Option<String>,
    /// Setting that overrides the configuration file; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    /// Refuse to start if a key is unknown
    #[arg(long)]
    strict_config: bool,
    /// Accept `rmq fault` and `rmq fast-forward`; for tests only
    #[arg(long, hide_short_help = true)]
    allow_faults: bool,
    /// Print the complete configuration and exit
    #[arg(short, long = "printConfigItem")]
    print: bool,
    #[arg(skip)]
    defaults: Pairs,
}

impl Namesrv {
    /// The name server that Apache's script `mqnamesrv` starts. `defaults` are Java's system properties.
    pub fn of_script(defaults: Pairs, config: Option<PathBuf>, print: bool) -> Self {
        let port = None;
        let bind = None;
        let settings = Vec::new();
        let strict_config = false;
        let allow_faults = false;
        Self { config, port, bind, settings, strict_config, allow_faults, print, defaults }
    }

    /// Runs the name server until a signal stops it, or prints its configuration. Its web console shows
    /// results of the commands in `table`.
    pub fn serve(self, table: &'static Table, cli: &Cli) -> CommandResult {
        let options = NamesrvOptions {
            defaults: self.defaults,
            config: self.config,
            settings: self.settings,
            port: self.port,
            bind: self.bind,
            strict: self.strict_config,
            allows_faults: self.allow_faults,
        };

        if self.print {
            return print(cli, &options);
        }

        cli.serve(async {
            let mut node = NamesrvNode::start(&options).await?;
            warn(cli, node.warnings());
            cli.out.text(&node.banner().join("\n"))?;
            cli.out.note(&node.listening());

            let console = node.take_console().map(|listener| {
                let global = console_options(&node);
                move |stopped| rmq_console::serve_beside(table, global, listener, stopped)
            });
            if console.is_some()
                && !rmq_cluster::launch::is_local_node()
                && let Err(error) = rmq_console::create_passwords_beside(false)
            {
                // Accounts of the cluster can still sign in.
                cli.out.warn(&format!("the console has no passwords: {error}"));
            }
            run_with_console(node.run(), console).await;
            Ok(())
        })
    }
}

/// Runs `node` until a signal stops it, and `console` beside it. The console gets a future that
/// completes when the node has stopped.
pub async fn run_with_console<F: Future<Output = ()> + Send + 'static>(
    node: impl Future<Output = &'static str>,
    console: Option<impl FnOnce(OwnedNotified) -> F>,
) {
    let stopped = Arc::new(Notify::new());
    let console = console.map(|console| spawn(console(stopped.clone().notified_owned())));
    let signal = node.await;
    tracing::info!(signal, "stopped");
    if let Some(console) = console {
        stopped.notify_one();
        // A panic of the console has already been reported.
        drop(console.await);
    }
}

/// Global options for the commands of the web console, which connect to the name server `node`.
fn console_options(node: &NamesrvNode) -> GlobalArgs {
    let address = run_dir::reachable(node.local_addr());
    let (cert, cert_key) = node.client_certificate().unzip();
    GlobalArgs {
        namesrv: Some(address.to_string()),
        cert,
        cert_key,
        // The name server cannot know which certificates its brokers have.
        insecure: node.insists_on_tls(),
        ..GlobalArgs::without_options()
    }
}

/// Prints the configuration that results from `options`.
fn print(cli: &Cli, options: &NamesrvOptions) -> CommandResult {
    let (config, warnings) = options.load()?;
    warn(cli, &warnings);
    cli.out.text(config.to_text().trim_end())
}
