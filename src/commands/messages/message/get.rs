//! `rmq message get`: show a message, and whether consumer groups have consumed it.

use std::borrow::Cow;
use std::fmt::Write;

use serde::Serialize;

use super::find::{Finder, Named};
use crate::content::Content;
use crate::content::decoding::BodyArgs;
use crate::message_view::MessageView;
use rmq_admin::messages::by_id::waits_for;
use rmq_admin::messages::fate::Verdict;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{local_time, or_dash};
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::upper_hex;
use rmq_protocol::names::MessageQueue;
use rmq_util::text::counted;
use rmq_util::text::escaping::{one_line, quoted};

/// Show a message, and which consumer groups have consumed it
///
/// Takes the id that `rmq produce` or the log of a producer shows, or an offset id (offsetMsgId). It
/// also finds delayed messages and half messages that consumers cannot receive yet. --topic makes
/// the search faster. For a consumer group without members, the state follows from its committed
/// offset. PASSED means consumed or filtered: the broker does not know which filter the group had then.
/// `rmq message timeline` says why a group has not got the message.
#[derive(Debug, clap::Args)]
#[command(mut_arg("id", |id| id.value_name("ID|KEY").help("Id of the message, or a key that no other message has")))]
pub struct MessageGet {
    #[command(flatten)]
    message: Named,
    /// Do not show which consumer groups have consumed the message
    #[arg(long)]
    no_track: bool,
    #[command(flatten)]
    body: BodyArgs,
}

impl Command for MessageGet {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message get C0A800010000137C036125E68AE60570 --topic TopicTest",
        "rmq message get 7F00000100002A9F0000000000000000 -o json",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<TrackedMessage>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let content = Content::decoding(&self.body, cli)?;
        let (mut message, queue, tracks) = fetch(cli, &self.message, !self.no_track)?;
        // The description has the size of the stored body.
        let description = text(&message, &queue);
        content.accept(&mut message, &queue)?;
        content.report(cli);
        if let Some(body) = content.displayed_body(&message)? {
            message.body = body.into();
        }
        if !cli.out.is_table() {
            let view = MessageView::new(&message, &queue);
            return cli.out.item(&TrackedMessage { message: view, tracks }, String::new);
        }

        cli.out.text(description.trim_end())?;
        cli.out.body(&body(&message))?;
        if !tracks.is_empty() {
            cli.out.text("\n")?;
            return cli.out.list(&tracks);
        }
        if let Some(topic) = waits_for(&message) {
            cli.out.note(&format!("The broker has not delivered this message to topic {topic}"));
        } else if !self.no_track {
            cli.out.note("No consumer group consumes this topic");
        }
        Ok(())
    }
}

/// The message for a page of the console.
pub fn view(cli: &Cli, named: &Named) -> CommandResult<MessageView> {
    let (message, queue, _) = fetch(cli, named, false)?;
    Content::decoding(&BodyArgs::default(), cli)?.view(&message, &queue)
}

fn fetch(
    cli: &Cli,
    named: &Named,
    with_tracks: bool,
) -> CommandResult<(ReceivedMessage, MessageQueue, Vec<Verdict>)> {
    cli.look(async |admin| {
        let finder = Finder::new(&admin).await?;
        let Ok([message]) = <[_; 1]>::try_from(finder.by_id_or_key(named).await?) else {
            // It does not matter whether there are even more.
            admin.take_gaps();
            return Err(ambiguous(&named.id));
        };
        let tracks = if !with_tracks || waits_for(&message).is_some() {
            Vec::new()
        } else {
            admin.message_history(&message).await?.verdicts
        };
        // An absent broker is only a warning: the broker of the message knows who has consumed it.
        cli.out.only_warn_of_gaps();
        let queue = finder.queue_of(&message).await;
        Ok((message, queue, tracks))
    })
}

fn ambiguous(key: &str) -> CommandError {
    CommandError::not_found(format!("`{key}` is no id, but the key of several messages"))
        .hint(format!("`rmq find {}` shows their ids", quoted(key)))
}

/// A message and its state in each consumer group.
#[derive(Serialize, schemars::JsonSchema)]
struct TrackedMessage {
    #[serde(flatten)]
    message: MessageView,
    /// State of the message in each consumer group.
    tracks: Vec<Verdict>,
}

impl View for TrackedMessage {
    fn columns() -> Vec<Column<Self>> {
        vec![Column::text("ID", |row: &Self| row.message.name())]
    }

    fn name(&self) -> String {
        self.message.name()
    }
}

fn text(message: &ReceivedMessage, queue: &MessageQueue) -> String {
    let keys: Vec<&str> = message.keys().collect();
    let mut text = String::new();
    let mut line = |name: &str, value: &dyn std::fmt::Display| {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{:<12} {}", format!("{name}:"), one_line(&value.to_string()));
    };

    line("Id", &message.message_id());
    line("Offset id", &message.offset_message_id());
    line("Topic", &message.topic);
    if let Some(name) = message.property(property::LITE_TOPIC) {
        line("Lite topic", &name);
    }
    line("Queue", &format!("{}:{}@{}", queue.broker_name, queue.queue_id, message.queue_offset));
    line("Tag", &or_dash(message.tags()));
    line("Keys", &if keys.is_empty() { "-".to_owned() } else { keys.join(" ") });
    line("Born", &format!("{} at {}", local_time(message.born_timestamp), message.born_host));
    line("Stored", &format!("{} at {}", local_time(message.store_timestamp), message.store_host));
    line("Retries", &message.reconsume_times);
    for (name, value) in message.properties() {
        line("Property", &format!("{name}={value}"));
    }
    line("Body", &counted(message.body.len(), "byte"));
    text
}

/// The body as text or, if it is not UTF-8, in hexadecimal digits.
fn body(message: &ReceivedMessage) -> Cow<'_, str> {
    str::from_utf8(&message.body).map_or_else(|_| upper_hex(&message.body).into(), Cow::Borrowed)
}
