//! `rmq message resend`: send a copy of a message.

use super::find::{Finder, Named};
use crate::message_view::MessageView;
use crate::send_view::SendView;
use rmq_admin::messages::by_id::waits_for;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_client::error::ClientError;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig, QueueChoice};
use rmq_protocol::message::properties::property;
use rmq_protocol::name_rules::check_topic;

/// Group of the producer that sends the copy.
const GROUP: &str = "ReSendMsgById";

/// Send a copy of a message
///
/// The copy has a new id, and the body, tag, keys and user properties of the original. All consumer
/// groups of the topic receive it. To reach only one group, use `rmq message consume-directly`.
#[derive(Debug, clap::Args)]
pub struct MessageResend {
    #[command(flatten)]
    message: Named,
    /// Topic to send the copy to [default: the topic of the message]
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Body of the copy [default: the body of the message]
    #[arg(long, value_name = "TEXT", conflicts_with = "dry_run")]
    body: Option<String>,
    /// Tag of the copy; '' for none [default: the tag of the message]
    #[arg(long, conflicts_with = "dry_run")]
    tag: Option<String>,
    /// Keys of the copy, separated by spaces; '' for none [default: the keys of the message]
    #[arg(long = "key", conflicts_with = "dry_run")]
    keys: Option<String>,
    /// Show the message without sending it
    #[arg(long)]
    dry_run: bool,
}

impl Command for MessageResend {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message resend 7F00000100002A9F0000000000000000 --dry-run",
        "rmq message resend 7F00000100002A9F0000000000000000 --to TopicTest2",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<SendView>(""), JsonForm::rows::<MessageView>("with --dry-run")];

    fn run(self, cli: &Cli) -> CommandResult {
        let config = cli.client_config()?;
        cli.with_admin(async |admin| {
            let finder = Finder::new(&admin).await?;
            let message = finder.find(&self.message).await?;
            if self.dry_run {
                self.to.as_deref().map_or(Ok(()), check_topic).map_err(ClientError::from)?;
                return cli.out.list(&[finder.view(&message).await]);
            }

            // The copy of a delayed or half message goes to its real topic, not to the internal
            // topic in which it waits.
            let to = self.to.as_deref().or(waits_for(&message)).unwrap_or(&message.topic);
            let mut copy = Message::copy_of(&message, to.into());
            if let Some(body) = &self.body {
                copy.body = body.clone().into();
            }
            for (name, value) in [(property::TAGS, &self.tag), (property::KEYS, &self.keys)] {
                if let Some(value) = value {
                    copy = copy.with_system(name, value);
                }
            }

            let producer = Producer::start(ProducerConfig::new(config, GROUP));
            let result = producer.send_placed(copy, QueueChoice::Any).await;
            producer.shutdown().await;
            cli.out.list(&[SendView::from(result?)])
        })
    }
}
