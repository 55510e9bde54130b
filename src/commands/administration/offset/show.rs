//! `rmq offset show`: show the offsets of a consumer group in all queues of a topic.

use serde::Serialize;

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::view::{Column, View};
use crate::engine::admin::servers::outcome::Failure;
use crate::engine::admin::{Answers, rows_are_answers};
use crate::engine::protocol::names::{
    BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName,
};

/// Show a group's offsets and the range in which `reset` can move them
///
/// OFFSET is the offset of the next message to consume, MIN is the offset of the oldest message,
/// and MAX is the offset after the newest message. A dash means that the group has no offset in
/// this queue yet: the members of the group decide where to start.
#[derive(Debug, clap::Args)]
pub struct OffsetShow {
    /// Name of the consumer group
    group: String,
    /// Name of the topic
    topic: String,
}

impl Command for OffsetShow {
    const EXAMPLES: &'static [&'static str] =
        &["rmq offset show my-group TopicTest", "rmq offset show my-group TopicTest -o csv"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<OffsetRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let (group, topic) = (GroupName::from(self.group), TopicName::from(self.topic));
        let places = cli.inquire(async |admin| Ok(admin.places(&group, &topic).await?))?;
        let nothing = |row: &OffsetRow| row.offset.is_none() && row.failure.is_none();
        let rows: Vec<OffsetRow> = places
            .into_iter()
            .map(|(queue, place)| {
                let (place, failure) = match place {
                    Ok(place) => (Some(place), None),
                    Err(failure) => (None, Some(failure)),
                };
                let MessageQueue { topic, broker_name, queue_id } = queue;
                OffsetRow {
                    topic,
                    broker_name,
                    queue_id,
                    min_offset: place.as_ref().map(|place| place.min),
                    offset: place.as_ref().and_then(|place| place.stored),
                    max_offset: place.as_ref().map(|place| place.max),
                    lag: place.map(|place| place.max.since(place.stored.unwrap_or(place.min))),
                    failure,
                }
            })
            .collect();
        if rows.iter().all(nothing) {
            let headline = format!("consumer group `{group}` has no offsets in topic `{topic}`");
            return Err(CommandError::not_found(headline).hint("rmq group list"));
        }
        cli.out.list(&rows)?;
        Answers::of(&rows).conclude("queues could not be read")
    }
}

/// Offset of a consumer group in one queue.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct OffsetRow {
    /// The topic.
    topic: TopicName,
    /// Name of the broker.
    broker_name: BrokerName,
    /// Id of the queue.
    queue_id: QueueId,
    /// Offset of the oldest message.
    min_offset: Option<QueueOffset>,
    /// Offset of the next message that the group consumes; null if the group has none.
    offset: Option<QueueOffset>,
    /// Offset after the newest message.
    max_offset: Option<QueueOffset>,
    /// Number of messages that the group has not consumed yet.
    lag: Option<i64>,
    /// Why the offsets are missing.
    #[serde(rename = "error")]
    failure: Option<Failure>,
}

rows_are_answers! { OffsetRow: broker_name, failure; }

impl View for OffsetRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TOPIC", |r: &Self| r.topic.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("QUEUE", |r| r.queue_id.to_string()),
            Column::number("MIN", |r| or_dash(r.min_offset)),
            Column::number("OFFSET", |r| or_dash(r.offset)),
            Column::number("MAX", |r| or_dash(r.max_offset)),
            Column::number("LAG", |r| or_dash(r.lag)),
        ]
    }

    fn name(&self) -> String {
        format!("{}:{}:{}", self.topic, self.broker_name, self.queue_id)
    }
}
