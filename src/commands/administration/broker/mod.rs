//! `rmq broker`: run a broker in the foreground. Its subcommands show and change running brokers.

pub mod clean;
pub mod config_get;
pub mod config_set;
pub mod consume_stats;
pub mod damage;
pub mod drain;
pub mod forget;
pub mod join;
pub mod list;
pub mod producers;
pub mod retire;
pub mod status;
pub mod write_perm;

pub mod entries;
mod give_up;
mod leaving;

use std::path::PathBuf;

use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::logging::warn;
use rmq_cli::values::pair;
use rmq_node::settings::provenance::Setting;
use rmq_node::{BrokerNode, BrokerOptions};

/// Run a broker; subcommands manage running brokers
///
/// The broker runs in the foreground until Ctrl-C or SIGTERM. It registers with the name servers
/// given by -n, or else by namesrvAddr in the configuration file, or else by NAMESRV_ADDR. It
/// listens on three ports: listenPort [default: 10911], listenPort + 1 for slaves, and
/// listenPort - 2 for clients with vipChannelEnabled.
#[derive(Debug, clap::Args)]
pub struct Broker {
    /// Configuration file in Apache's .properties format
    #[arg(short, long = "configFile", alias = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Port to listen on; overrides listenPort
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Address to listen on; overrides bindAddress
    #[arg(long, value_name = "ADDRESS")]
    bind: Option<String>,
    /// Address that clients connect to; overrides brokerIP1
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<String>,
    /// Setting that overrides the configuration file; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    /// Refuse to start if a key is unknown or a value has no effect
    #[arg(long)]
    strict_config: bool,
    /// Accept `rmq fault` and `rmq fast-forward`; for tests only
    #[arg(long, hide_short_help = true)]
    allow_faults: bool,
    /// Print the complete configuration and exit
    #[arg(short, long = "printConfigItem")]
    print: bool,
    /// Print the most important settings and exit
    #[arg(short = 'm', long = "printImportantConfig", conflicts_with = "print")]
    print_important: bool,
    /// Show each setting with its value and source, and exit
    #[arg(long, conflicts_with_all = ["print", "print_important"])]
    explain_config: bool,
}

impl Command for Broker {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq broker -n localhost:9876",
        "rmq broker -n localhost:9876 --port 10931 --set brokerName=broker-b --set storePathRootDir=store-b",
        "rmq broker --explain-config --set flushDiskType=ASYNC_FLUSH -o wide",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<Setting>("with --explain-config")];

    const IS_NODE: bool = true;

    fn run(self, cli: &Cli) -> CommandResult {
        let options = BrokerOptions {
            defaults: Vec::new(),
            config: self.config,
            namesrv: cli.global.namesrv.as_deref().map(|text| text.replace(',', ";")),
            settings: self.settings,
            port: self.port,
            bind: self.bind,
            advertise: self.advertise,
            strict: self.strict_config,
            allows_faults: self.allow_faults,
        };

        if self.explain_config {
            let (settings, warnings) = options.explain()?;
            warn(cli, &warnings);
            return cli.out.list(&settings);
        }
        if self.print || self.print_important {
            return print(cli, &options, self.print_important);
        }
        serve(cli, &options)
    }
}

/// Prints the configuration that results from `options`, or only its important part.
pub fn print(cli: &Cli, options: &BrokerOptions, important: bool) -> CommandResult {
    let (text, warnings) = options.print_config(important)?;
    warn(cli, &warnings);
    cli.out.text(text.trim_end())
}

/// Runs a broker until a signal stops it.
pub fn serve(cli: &Cli, options: &BrokerOptions) -> CommandResult {
    serve_with(cli, options, None)
}

/// Like [`serve`], with a further line after the banner.
pub fn serve_with(cli: &Cli, options: &BrokerOptions, line: Option<&str>) -> CommandResult {
    cli.serve(async {
        let print_banner = |banner: &str| {
            cli.out.text(banner)?;
            line.map_or(Ok(()), |line| cli.out.text(line))
        };

        // If the broker has to wait during its start, the banner is printed before the wait.
        let mut printed = None;
        let on_wait = |banner: &str| printed = Some(print_banner(banner));
        let node = BrokerNode::start_reporting(options, on_wait).await?;
        warn(cli, node.warnings());
        printed.unwrap_or_else(|| print_banner(&node.banner().join("\n")))?;

        node.introduction().iter().for_each(|line| cli.out.note(line));
        let signal = node.run_unless_failed().await.map_err(CommandError::failed)?;
        tracing::info!(signal, "stopped");
        Ok(())
    })
}
