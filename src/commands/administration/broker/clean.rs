//! `rmq broker clean`: make brokers delete expired files or unused queues now.

use rmq_admin::broker::Cleaning;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;

/// Delete expired files or unused queues of brokers now
///
/// Brokers also do this by themselves on a schedule.
#[derive(Debug, clap::Args)]
pub struct BrokerClean {
    /// What to delete
    #[arg(value_enum, value_name = "WHAT")]
    what: What,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the selected brokers without deleting anything
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum What {
    /// Commit log files older than fileReservedTime
    ExpiredLog,
    /// Consume queue files whose messages have expired
    ExpiredQueues,
    /// Consume queues of unknown topics; those of a deleted topic stay for 30 days
    UnusedTopics,
}

impl Command for BrokerClean {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq broker clean expired-log --dry-run",
        "rmq broker clean unused-topics --broker broker-a --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let (cleaning, words) = match self.what {
            What::ExpiredLog => (Cleaning::ExpiredCommitLog, "expired commit log files"),
            What::ExpiredQueues => (Cleaning::ExpiredConsumeQueues, "expired consume queue files"),
            What::UnusedTopics => (Cleaning::UnusedTopics, "consume queues of deleted topics"),
        };
        cli.change(self.dry_run, async |run| {
            let admin = &run.admin;
            let masters = run.add_to_scope(self.target.view_of_masters(admin).await?);
            let row = |broker: &rmq_admin::servers::BrokerAt| {
                let before = Some(words.to_owned());
                ChangeRow::planned(&broker.name, broker.address.as_str(), before, None)
            };
            let plan: Vec<ChangeRow> = masters.iter().map(row).collect();
            let names: Vec<&str> = masters.iter().map(|broker| broker.name.as_str()).collect();
            let question = format!("Delete {words} on {}?", names.join(", "));
            run.carry_out(plan, Some(&question), admin.clean(&masters, cleaning)).await
        })
    }
}
