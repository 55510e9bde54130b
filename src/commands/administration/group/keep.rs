//! `rmq group keep`: mark a group so that its unread messages do not expire.

use crate::policies::change;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, Way};
use rmq_cli::target::TargetArgs;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::policy::{KEEP_UNREAD, OwnerKind, mark_for};

/// Keep the messages that a consumer group has not read
///
/// Brokers then keep their log from the oldest unread message on, with the messages of all other topics. If that
/// fills the disk, they refuse sends, unless deleteUnreadWhenDiskFull is true. `rmq doctor` warns before that.
/// Brokers do not know what members in broadcasting mode have read.
#[derive(Debug, clap::Args)]
pub struct GroupKeep {
    /// Name of the consumer group
    group: String,
    /// Only in this topic, also before the group first consumes; can be repeated [default: all that it has consumed]
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Remove the mark, so that unread messages expire again
    #[arg(long, conflicts_with = "topics")]
    off: bool,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for GroupKeep {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq group keep my-group",
        "rmq group keep my-group --topic TopicTest",
        "rmq group keep my-group --off --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let place = if self.off { "" } else { " in the topics that its mark no longer covers" };
        let question = format!("Let the unread messages of {} expire{place}?", self.group);
        let options = Way { dry_run: self.dry_run, question: Some(&question) };
        let owner = OwnerKind::Group.named(&self.group);
        let mark = if self.off { None } else { Some(mark_for(&self.topics)) };
        let on_apache = "raise fileReservedTime there, and set cleanFileForciblyEnable=false";
        change(cli, owner, vec![(KEEP_UNREAD, mark)], &self.target, options, on_apache)?;

        for topic in missing(cli, &self.topics)? {
            cli.out.warn(&format!(
                "topic {topic} does not exist; the mark covers it once it is created"
            ));
        }
        if self.topics.is_empty() && !self.off {
            cli.out.note("The mark covers a topic once the group has consumed it; --topic covers one at once");
        }
        Ok(())
    }
}

/// Returns the `topics` for which the name server has no route.
fn missing<'t>(cli: &Cli, topics: &'t [String]) -> CommandResult<Vec<&'t str>> {
    cli.with_admin(async |admin| {
        let mut missing = Vec::new();
        for topic in topics {
            match admin.for_auxiliary_query().topic_route(&topic.as_str().into()).await {
                Err(ClientError::NoRoute { .. }) => missing.push(topic.as_str()),
                route => drop(route?),
            }
        }
        Ok(missing)
    })
}
