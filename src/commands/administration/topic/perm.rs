//! `rmq topic perm`: change whether a topic can be read and written.

use super::parse_perm;
use super::update::update;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;
use rmq_protocol::names::TopicName;

/// Set whether a topic can be read and written
///
/// Brokers reject producers if the topic is not writable, and consumers if it is not readable.
#[derive(Debug, clap::Args)]
pub struct TopicPerm {
    /// Name of the topic
    topic: String,
    /// Permission: rw, r, w, or Apache's numbers 6, 4, 2
    #[arg(value_parser = parse_perm)]
    perm: i32,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for TopicPerm {
    const EXAMPLES: &'static [&'static str] =
        &["rmq topic perm TopicTest r --dry-run", "rmq topic perm TopicTest rw"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let topic = TopicName::from(self.topic);
        cli.with_admin(async |admin| {
            update(cli, &admin, &topic, &self.target, self.dry_run, |spec| spec.perm = self.perm)
                .await
        })
    }
}
