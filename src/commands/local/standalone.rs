//! `rmq standalone`: run a name server and a broker in one process, on one port.

use std::path::PathBuf;

use super::namesrv::run_with_console;
use rmq_administration::apply::SetupArgs;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::logging::warn;
use rmq_cli::parser::Table;
use rmq_cli::scope::{ENFORCE_TLS, Purpose, REQUIRE_ACCOUNTS};
use rmq_cli::values::pair;
use rmq_console::SharedConsole;
use rmq_node::StandaloneOptions;

/// Run a name server and a broker in one process, on one port
///
/// The port serves clients of RocketMQ 4 and 5, the web console for browsers, and /metrics, /healthz and
/// /readyz. Clients get the broker's address that fits them: the one that they use already, or 127.0.0.1 if
/// they reach this server through the published port of a container. For all other cases, there is
/// --advertise.
#[derive(Debug, clap::Args)]
pub struct Standalone {
    /// Port to listen on
    #[arg(long, value_name = "PORT", default_value_t = 9876)]
    port: u16,
    /// Address to listen on; overrides bindAddress
    #[arg(long, value_name = "ADDRESS")]
    bind: Option<String>,
    /// Address that clients connect to: HOST[:PORT], or NETWORK=HOST[:PORT] for some of them; can be repeated
    #[arg(long, value_name = "ADDRESS")]
    advertise: Vec<String>,
    /// Configuration file for brokers in Apache's .properties format
    #[arg(short, long = "configFile", alias = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Setting that overrides the configuration file; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    setup: SetupArgs,
    /// Refuse to start if a key is unknown or a value has no effect
    #[arg(long)]
    strict_config: bool,
    /// Accept `rmq fault` and `rmq fast-forward`; for tests only
    #[arg(long, hide_short_help = true)]
    allow_faults: bool,
    /// Do not serve the web console
    #[arg(long)]
    no_console: bool,
}

impl Standalone {
    /// Runs the server until a signal stops it. Its web console shows results of the commands in `table`.
    pub fn serve(self, table: &'static Table, cli: &Cli) -> CommandResult {
        let setup = self.setup.read()?;
        let options = StandaloneOptions {
            port: self.port,
            bind: self.bind,
            advertise: self.advertise,
            config: self.config,
            settings: self.settings,
            strict: self.strict_config,
            allows_faults: self.allow_faults,
        };

        let prepared = options.prepare()?;
        // Options for TLS or an account do not protect the server. Refuse them where they would
        // have no effect.
        if !prepared.insists_on_tls() {
            Purpose::Encryption.refuse(&cli.global, ENFORCE_TLS)?;
        }
        if setup.is_none() {
            Purpose::Account.refuse(&cli.global, REQUIRE_ACCOUNTS)?;
        }

        // The options with which the console connects to this server. It does not verify the
        // certificate.
        let global = GlobalArgs {
            namesrv: Some(prepared.address().to_string()),
            insecure: prepared.insists_on_tls(),
            ..GlobalArgs::without_options()
        };
        cli.serve(async {
            let address = prepared.address();
            let needs_tls = prepared.insists_on_tls();
            cli.out.note(&format!("port {}, {}", address.port(), prepared.listening()));

            let console = if self.no_console {
                None
            } else {
                let scheme = if needs_tls { "https" } else { "http" };
                cli.out.text(&format!("Web console: {scheme}://{address}"))?;
                Some(SharedConsole::new(table, global, self.port, prepared.has_accounts())?)
            };

            let node = prepared.start(console.as_ref().map(SharedConsole::service)).await?;
            warn(cli, node.warnings());
            if let Some(setup) = &setup {
                setup.apply(cli, &address.to_string(), needs_tls).await?;
            }

            cli.out.text(&format!(
                "rmq is ready on {address}, with its data in {}",
                node.directory().display()
            ))?;
            run_with_console(node.run(), console.map(|console| |stopped| console.record(stopped)))
                .await;
            Ok(())
        })
    }
}
