//! `rmq logs`: show the logs of the nodes of a local cluster.

use super::nodes::Which;
use super::nodes::selection::Effect;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cluster::{LogLine, TailFrom};

/// Show the logs of a local cluster
#[derive(Debug, clap::Args)]
pub struct Logs {
    /// Name of the node, as in `rmq ps` [default: all nodes]
    node: Option<String>,
    #[command(flatten)]
    which: Which,
    /// Print new lines as they are written, until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Number of lines to show from the end of each log
    #[arg(long, value_name = "N", default_value_t = 50)]
    tail: usize,
}

impl Command for Logs {
    const EXAMPLES: &'static [&'static str] = &["rmq logs", "rmq logs broker-a -f"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<LogLine>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let local = self.which.select(&cli.global, Effect::Harmless)?;
        let from = TailFrom::Last(self.tail);
        let mut tail = local.clusters.logs(&local.place(), self.node.as_deref(), from)?;
        print_lines(cli, &tail.read_new().map_err(unreadable)?)?;
        if !self.follow {
            return Ok(());
        }
        cli.block_on(async {
            loop {
                print_lines(cli, &tail.next().await.map_err(unreadable)?)?;
            }
        })
    }
}

/// Prints log lines, each with the name of its node at the beginning.
pub fn print_lines(cli: &Cli, lines: &[LogLine]) -> CommandResult {
    if !cli.out.is_table() {
        return cli.out.list(lines);
    }
    let text: Vec<String> = lines.iter().map(|l| format!("{} | {}", l.node, l.line)).collect();
    cli.out.text(&text.join("\n"))
}

/// Creates the error for a log that cannot be read.
pub fn unreadable(error: std::io::Error) -> CommandError {
    CommandError::io("reading the logs", &error)
}
