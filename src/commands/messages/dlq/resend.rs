//! `rmq dlq resend`: send dead letters to their consumer group again.

use super::nothing_given_up;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::counted;
use crate::commands::messages::message::scan::{Found, Scan};
use crate::commands::messages::message_view::MessageView;
use crate::commands::messages::send_view::SendView;
use crate::engine::client::produce::outgoing::Message;
use crate::engine::client::produce::producer::{Producer, ProducerConfig};
use crate::engine::protocol::names::{GroupName, dead_letter_topic};
use crate::engine::util::text::escaping::quoted;

/// Group of the producer that sends the messages.
const PRODUCER_GROUP: &str = "rmq-dlq-resend";

/// Send dead-letter messages to their consumer group again
///
/// Sends copies to the retry topic of the consumer group, so that no other group receives them.
/// Members receive the copies as messages of the original topic. The dead-letter messages stay in
/// the dead-letter topic: if you resend them twice, the group receives them twice.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub struct DlqResend {
    /// Name of the consumer group
    group: String,
    /// Id of a message to resend; can be repeated
    #[arg(long = "id", value_name = "ID", group = "which")]
    ids: Vec<String>,
    /// Resend all dead-letter messages of the consumer group
    #[arg(long, group = "which")]
    all: bool,
    /// Show the messages without sending them
    #[arg(long)]
    dry_run: bool,
}

impl Command for DlqResend {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq dlq resend my-group --all --dry-run",
        "rmq dlq resend my-group --id C0A800010000137C036125E68AE60570 --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<SendView>(""), JsonForm::rows::<MessageView>("with --dry-run")];

    fn run(self, cli: &Cli) -> CommandResult {
        let group = GroupName::from(self.group.as_str());
        let config = cli.client_config()?;
        cli.block_on(async {
            let found = Scan::all(dead_letter_topic(&group)).collect(cli).await;
            let found = self.chosen(found.map_err(|error| nothing_given_up(&group, error))?)?;
            if self.dry_run {
                let view = |(queue, message): &Found| MessageView::new(message, queue);
                return cli.out.list(&found.iter().map(view).collect::<Vec<_>>());
            }
            let letters = counted(found.len(), "dead-letter message");
            cli.confirm(&format!("Resend {letters} to consumer group {group}?"))?;
            let producer = Producer::start(ProducerConfig::new(config, PRODUCER_GROUP));
            let mut sent = Vec::new();
            let mut failed = None;
            for (_, message) in &found {
                match producer.send(&Message::retry_of(message, &group)).await {
                    Ok(result) => sent.push(SendView::from(result)),
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                }
            }
            producer.shutdown().await;
            cli.out.list(&sent)?;
            failed.map_or(Ok(()), |error| {
                cli.out.warn(&format!("{} of {} messages were sent", sent.len(), found.len()));
                Err(error.into())
            })
        })
    }
}

impl DlqResend {
    /// Returns the messages that the options select.
    ///
    /// # Errors
    /// The group has no dead letter with one of the given ids.
    fn chosen(&self, mut found: Vec<Found>) -> CommandResult<Vec<Found>> {
        let has = |(_, message): &Found, id: &String| {
            message.message_id() == *id || message.offset_message_id() == *id
        };
        if let Some(id) = self.ids.iter().find(|id| !found.iter().any(|found| has(found, id))) {
            let headline =
                format!("consumer group `{}` has no dead-letter message `{id}`", self.group);
            return Err(CommandError::not_found(headline)
                .hint(format!("rmq dlq list {}", quoted(&self.group))));
        }
        found.retain(|found| self.all || self.ids.iter().any(|id| has(found, id)));
        Ok(found)
    }
}
