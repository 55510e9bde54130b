//! `rmq offset show`: show the offsets of a consumer group in all queues of a topic.

use serde::Serialize;

use super::reset::topics_of;
use rmq_admin::groups::counting::Corrections;
use rmq_admin::groups::offset::Place;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::topics::reports::total;
use rmq_admin::{Admin, ResultSummary, impl_result_row};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::view::{Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::or_dash;
use rmq_protocol::bodies::stats::{ConsumeStats, QueueProgress};
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};

/// Show or save a group's offsets, and the range in which they can move
///
/// OFFSET is the offset of the next message to consume, MIN is the offset of the oldest message,
/// and MAX is the offset after the newest message. A dash means that the group has no offset in
/// this queue yet: the members of the group decide where to start.
///
/// To save the offsets, write the output of -o json or -o csv to a file. `rmq offset reset --from-file` restores them.
#[derive(Debug, clap::Args)]
pub struct OffsetShow {
    /// Name of the consumer group
    group: String,
    /// Name of the topic [default: all topics of the group, except its retry topic]
    topic: Option<String>,
}

impl Command for OffsetShow {
    const EXAMPLES: &'static [&'static str] =
        &["rmq offset show my-group TopicTest", "rmq offset show my-group -o json > offsets.json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<OffsetRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let group = GroupName::from(self.group.as_str());
        let rows = cli.inquire(async |admin| {
            let (topics, known) = tokio::join!(self.topics(&admin, &group), admin.known_groups());
            let topics = topics?;
            let mut rows = Vec::new();
            for topic in &topics {
                rows.extend(rows_in(cli, &admin, &group, topic).await?);
            }

            if rows.iter().all(|row| row.offset.is_none() && row.failure.is_none()) {
                let headline = format!(
                    "consumer group `{group}` has no offsets in topic `{}`",
                    topics.join(", ")
                );
                return Err(CommandError::not_found(headline).hint("rmq group list"));
            }
            admin.warn_of_status(&group, known.status(&group));
            Ok(rows)
        })?;

        cli.out.list(&rows)?;
        ResultSummary::of(&rows).conclude("queues could not be read")
    }
}

impl OffsetShow {
    async fn topics(&self, admin: &Admin, group: &GroupName) -> CommandResult<Vec<TopicName>> {
        match &self.topic {
            Some(topic) => Ok(vec![TopicName::from(topic.as_str())]),
            None => topics_of(admin, &TargetArgs::of_cluster(None), group).await,
        }
    }
}

/// Returns a row for each queue of `topic`. A queue whose offsets cannot be read has its failure in
/// the row.
async fn rows_in(
    cli: &Cli,
    admin: &Admin,
    group: &GroupName,
    topic: &TopicName,
) -> CommandResult<Vec<OffsetRow>> {
    let places = admin.places(group, topic).await?;
    let known = Vec::from_iter(places.iter().filter_map(|(_, place)| place.as_ref().ok()));
    let stats = progress_at(cli, admin, group, &known).await?;

    let rows = places.into_iter().map(|(queue, place)| {
        let (place, failure) = match place {
            Ok(place) => (Some(place), None),
            Err(failure) => (None, Some(failure)),
        };
        let lag = stats.offset_table.get(&queue).map(QueueProgress::lag);
        let MessageQueue { topic, broker_name, queue_id } = queue;
        OffsetRow {
            topic,
            broker_name,
            queue_id,
            min_offset: place.as_ref().map(|place| place.min),
            offset: place.as_ref().and_then(|place| place.stored),
            max_offset: place.as_ref().map(|place| place.max),
            lag,
            failure,
        }
    });
    Ok(rows.collect())
}

/// Returns the progress of `group` in the queues of `places`, which belong to one topic.
async fn progress_at(
    cli: &Cli,
    admin: &Admin,
    group: &GroupName,
    places: &[&Place],
) -> CommandResult<ConsumeStats> {
    let Some(first) = places.first() else { return Ok(ConsumeStats::default()) };
    let topic = &first.queue.topic;
    let mut brokers = admin.brokers_with(topic, None).await?.or_slaves().present_by_name();
    brokers
        .retain(|broker| places.iter().any(|place| place.queue.broker_name == broker.broker_name));

    let (mut stats, failures) = total(admin.group_stats_on(brokers, group, Some(topic)).await);
    for failure in failures.iter().filter_map(|broker| broker.error.as_ref()) {
        cli.out.warn(&format!("the lag is estimated from the offsets: {}", failure.message));
    }
    // Apache's offsets include deleted messages, and those of Apache 5 leave out unacknowledged
    // messages. The correction makes the lag comparable with rmq's.
    Corrections::new(admin).correct_stats(group, &mut stats).await?;

    // Brokers report no progress in a topic to which the online members do not subscribe.
    for place in places {
        stats.offset_table.entry(place.queue.clone()).or_insert(QueueProgress {
            broker_offset: place.max,
            consumer_offset: place.stored.unwrap_or(place.min).max(place.min),
            ..QueueProgress::default()
        });
    }
    Ok(stats)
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

impl_result_row! { OffsetRow: broker_name, failure; }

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
