//! `rmq controller`: run a controller in the foreground.

use std::path::PathBuf;

use rmq_cli::command::Command;
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::logging::warn;
use rmq_cli::values::pair;
use rmq_node::NamesrvOptions;
use rmq_node::controller::ControllerNode;
use rmq_node::settings::java::Pairs;

/// Run a controller, the witness for pairs of brokers
///
/// Brokers with enableControllerMode=true find each other through it, and fail over with its vote.
/// It keeps no messages. It runs in the foreground until Ctrl-C or SIGTERM, by default on port 9878.
/// With enableControllerInNamesrv=true, a name server does the same work.
#[derive(Debug, clap::Args)]
pub struct Controller {
    /// Configuration file in Apache's .properties format
    #[arg(short, long = "configFile", alias = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Port to listen on; overrides the one in controllerDLegerPeers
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
    /// Print the keys of the controller that are set, and exit
    #[arg(short, long = "printConfigItem")]
    print: bool,
    #[arg(skip)]
    defaults: Pairs,
}

impl Controller {
    /// The controller that Apache's script `mqcontroller` starts. `defaults` are Java's system properties.
    pub fn of_script(defaults: Pairs, config: Option<PathBuf>, print: bool) -> Self {
        let settings = Vec::new();
        Self { config, port: None, bind: None, settings, strict_config: false, print, defaults }
    }
}

impl Command for Controller {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq controller -c conf/controller.conf",
        "rmq controller --port 9878 --set controllerStorePath=/var/lib/rmq/controller",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    const IS_NODE: bool = true;

    fn run(self, cli: &Cli) -> CommandResult {
        let options = NamesrvOptions {
            defaults: self.defaults,
            config: self.config,
            settings: self.settings,
            port: self.port,
            bind: self.bind,
            strict: self.strict_config,
            allows_faults: false,
        };

        let loaded = options.load_controller()?;
        warn(cli, &loaded.warnings);
        if self.print {
            return cli.out.text(loaded.config.optional_keys_to_text().trim_end());
        }

        cli.serve(async {
            let node = ControllerNode::start(&loaded).await?;
            cli.out.text("The Controller Server boot success. serializeType=JSON")?;
            let signal = node.run().await;
            tracing::info!(signal, "stopped");
            Ok(())
        })
    }
}
