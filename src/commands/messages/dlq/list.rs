//! `rmq dlq list`: list the consumer groups with dead letters, or the dead letters of one group.

use serde::Serialize;

use super::pending::Marks;
use crate::content::{ContentArgs, JQ_HELP};
use crate::message::scan::Scan;
use crate::message_view::MessageView;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::{Admin, ResultSummary, impl_result_row};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{Start, local_time, or_dash};
use rmq_protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, GroupName, MessageQueue, TopicName, dead_letter_topic,
};
use rmq_util::clock::TimestampMs;

/// List dead-letter messages of consumer groups
///
/// Without a group, lists the consumer groups that have dead-letter messages. A message becomes a
/// dead-letter message when a consumer group has failed to consume it as often as its settings
/// allow. It is then stored in the topic %DLQ%GROUP, where it expires like any other message.
/// Messages that were resent or discarded are handled; all others are pending.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("reading").multiple(true).requires("group")
    .args(["condition", "select", "proto", "encoding"]))]
pub struct DlqList {
    /// Consumer group whose newest dead-letter messages to list
    group: Option<String>,
    /// Maximum number of messages
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// Include messages that were resent or discarded
    #[arg(long)]
    handled: bool,
    #[command(flatten)]
    content: ContentArgs,
}

impl Command for DlqList {
    const EXAMPLES: &'static [&'static str] = &["rmq dlq list", "rmq dlq list my-group -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<DeadRow>(""), JsonForm::rows::<MessageView>("with a group")];
    const MORE_HELP: &'static str = JQ_HELP;

    fn run(self, cli: &Cli) -> CommandResult {
        let Some(group) = self.group.as_deref().map(GroupName::from) else {
            return cli.out.report(groups(cli, self.handled)?);
        };

        let content = self.content.compile(cli)?;
        let found = cli.inquire(async |admin| {
            let marks = Marks::load(&admin, &group).await?;
            let is_wanted = |queue: &_, message: &mut _| {
                Ok((self.handled || marks.is_pending(queue, message))
                    && content.accept(message, queue)?)
            };
            let topic = dead_letter_topic(&group);
            let count = self.count as usize;
            let list = async |start| {
                Scan { start, ..Scan::all(topic.clone()) }.list(cli, count, &is_wanted).await
            };

            // The older letters are read only if too few of the newest ones match.
            let newest = list(Start::Tail(self.count.into())).await?;
            if newest.len() == count {
                return Ok(newest);
            }
            // The second pass reads the newest letters again, and must not count their jq errors
            // twice.
            content.forget_problems();
            list(if self.handled { Start::First } else { marks.start() }).await
        })?;
        content.print_all(cli, &found)
    }
}

/// Returns a row for each dead-letter topic, with the number of its pending letters, or of all
/// letters if `with_handled` is set. In a queue whose marks cannot be read, all letters count.
pub async fn rows(admin: &Admin, with_handled: bool) -> CommandResult<Vec<DeadRow>> {
    let mut rows = Vec::new();
    for topic in admin.topic_names().await? {
        let Some(group) = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) else { continue };
        let mut row = DeadRow {
            group: GroupName::from(group),
            topic: topic.clone(),
            messages: 0,
            last: None,
            failure: None,
        };

        match admin.topic_status(&topic).await {
            Ok(status) => {
                for queue_row in &status.queues {
                    let broker_name = queue_row.broker_name.clone();
                    let queue_id = queue_row.queue_id;
                    let queue = MessageQueue { topic: topic.clone(), broker_name, queue_id };
                    let all = queue_row.max_offset.since(queue_row.min_offset);
                    let ends = (queue_row.min_offset, queue_row.max_offset);
                    let count = if with_handled {
                        Ok(all)
                    } else {
                        admin.pending_letters(&queue, ends).await
                    };
                    let count = count.unwrap_or_else(|error| {
                        admin.record_gap(&format!(
                            "all dead letters of {group} count as pending: {error}"
                        ));
                        all
                    });
                    row.messages = row.messages.saturating_add(count);
                }
                row.last = status.queues.iter().filter_map(|queue| queue.last_updated).max();
                row.failure = status.failures.into_iter().find_map(|outcome| outcome.error);
            }
            Err(error) => row.failure = Some(Failure::from(&error)),
        }
        rows.push(row);
    }
    Ok(rows)
}

pub fn groups(cli: &Cli, with_handled: bool) -> Rows<DeadRow> {
    let rows = cli.inquire(async |admin| rows(&admin, with_handled).await)?;
    if rows.is_empty() {
        cli.out.note("No dead-letter messages");
    }
    let ending = ResultSummary::of(&rows).conclude("consumer groups have incomplete data");
    Ok(Report { found: rows, ending })
}

/// Dead-letter messages of a consumer group.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadRow {
    /// The consumer group.
    pub group: GroupName,
    /// The dead-letter topic.
    pub(crate) topic: TopicName,
    /// Number of pending dead-letter messages; with --handled, of all.
    pub messages: i64,
    /// Store time of the newest one.
    pub last: Option<TimestampMs>,
    /// Why the numbers are missing.
    #[serde(rename = "error")]
    pub(crate) failure: Option<Failure>,
}

impl_result_row! { DeadRow: group, failure; }

impl View for DeadRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("GROUP", |r: &Self| r.group.to_string()),
            Column::number("MESSAGES", |r| r.messages.to_string()),
            Column::text("LAST MESSAGE", |r| or_dash(r.last.map(local_time))),
        ]
    }

    fn name(&self) -> String {
        self.group.to_string()
    }
}
