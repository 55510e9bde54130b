//! `rmq message timeline`: show the steps of a message, from its send to each consumer group.

use super::find::{Finder, Named};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::{local_time, or_dash};
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::Admin;
use crate::engine::admin::messages::fate::StepKind;
use crate::engine::admin::messages::timeline::{SentMessage, Step};
use crate::engine::protocol::message::received::ReceivedMessage;

/// Show what happened to a message; needs no traces
///
/// Finds the copies that brokers store for delays, transactions, retries and dead letters, so the
/// clients need no traces. Retries of POP and gRPC consumers are not shown. For a key, the messages
/// that have it follow each other, the oldest first.
#[derive(Debug, clap::Args)]
#[command(mut_arg("id", |id| id.value_name("ID|KEY").help("Id of the message, or a key of messages")))]
pub(crate) struct MessageTimeline {
    #[command(flatten)]
    message: Named,
}

impl Command for MessageTimeline {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message timeline order-17",
        "rmq message timeline C0A800010000137C036125E68AE60570 --topic TopicTest",
        "rmq message timeline 7F00000100002A9F0000000000000000 -o json",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<Step>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.message)?)
    }
}

pub(crate) fn fetch(cli: &Cli, message: &Named) -> Rows<Step> {
    let steps = cli.inquire(async |admin| {
        let mut steps = Vec::new();
        for message in by_id_or_key(&admin, message).await? {
            steps.extend(admin.message_story(&message).await?.timeline());
        }
        Ok(steps)
    })?;
    Ok(Report::whole(steps))
}

async fn by_id_or_key(admin: &Admin, named: &Named) -> CommandResult<Vec<ReceivedMessage>> {
    let missing = match Finder::new(admin).await?.find(named).await {
        Err(error) if error.kind == Kind::NotFound => error,
        found => return Ok(vec![found?]),
    };
    let messages = admin.messages_with_key(named.id.trim(), named.topic.as_deref()).await?;
    if messages.is_empty() {
        return Err(missing.because("no message has it as a key either"));
    }
    Ok(messages)
}

fn label(SentMessage { msg_id, topic, tag }: &SentMessage) -> String {
    match tag {
        Some(tag) => format!("{msg_id} in {topic}, tag {tag}"),
        None => format!("{msg_id} in {topic}"),
    }
}

impl View for Step {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TIME", |s: &Self| or_dash(s.time.map(local_time))),
            Column::text("STEP", Self::name),
            Column::text("GROUP", |s| or_dash(s.group.as_ref())),
            Column::number("RETRIES", |s| or_dash(s.attempts)),
            Column::text("ADDRESS", |s| or_dash(s.host.as_ref())),
            Column::text("MESSAGE", |s| or_dash(s.message.as_ref().map(label))),
        ]
    }

    fn name(&self) -> String {
        let name = match self.step {
            StepKind::Sent => "sent",
            StepKind::Delayed => "delayed",
            StepKind::Prepared => "transaction begun",
            StepKind::Stored => "stored",
            StepKind::Failed => "failed",
            StepKind::Retried => "retried",
            StepKind::DeadLetter => "dead letter",
            StepKind::Consumed => "consumed",
            StepKind::Passed => "consumed or filtered",
            StepKind::Filtered => "filtered",
            StepKind::Pending => "not consumed yet",
            StepKind::Recalled => "recalled",
            StepKind::Skipped => "skipped",
            StepKind::Stranded => "stranded",
            StepKind::Broadcast => "broadcast",
            StepKind::Unknown => "unknown",
        };
        name.to_owned()
    }
}
