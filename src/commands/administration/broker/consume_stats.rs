//! `rmq broker consume-stats`: show the progress of all consumer groups on brokers.

use std::collections::BTreeMap;

use serde::Serialize;

use rmq_admin::groups::counting::Corrections;
use rmq_admin::groups::lag::MissingQueues;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::reports::total;
use rmq_admin::{Admin, ResultSummary};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::view::{Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::{local_time, or_dash};
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::names::{BrokerName, GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Show all lags on a broker; for groups, use `rmq group lag`
///
/// Use --behind to hide the consumer groups that keep up.
#[derive(Debug, clap::Args)]
pub struct BrokerConsumeStats {
    #[command(flatten)]
    target: TargetArgs,
    /// Minimum lag of the queues to show, in messages
    #[arg(long, value_name = "N", default_value_t = 0)]
    behind: i64,
    /// Show only ordered topics
    #[arg(long)]
    ordered: bool,
}

impl Command for BrokerConsumeStats {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq broker consume-stats",
        "rmq broker consume-stats --broker broker-a --behind 1000 -o json",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<LagRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let mut responses = ResultSummary::default();
        let mut rows = cli.look(async |admin| self.rows(&admin, &mut responses).await)?;
        rows.retain(|row| row.lag >= self.behind);
        rows.sort_by(|a, b| {
            let key = |row: &LagRow| {
                let names = (row.group.clone(), row.topic.clone(), row.broker_name.clone());
                (names, row.queue_id)
            };
            key(a).cmp(&key(b))
        });
        cli.out.list(&rows)?;
        responses.conclude("brokers did not return the offsets of consumer groups")
    }
}

impl BrokerConsumeStats {
    /// Returns a row for each consumer group and queue on the selected masters. Masters that fail
    /// to report their groups are recorded in `responses`.
    async fn rows(
        &self,
        admin: &Admin,
        responses: &mut ResultSummary,
    ) -> CommandResult<Vec<LagRow>> {
        let masters = self.target.masters(admin).await?;
        let (mut groups, known) =
            tokio::join!(self.reported(admin, &masters, responses), admin.known_groups());

        // A broker reports only the groups whose settings it has.
        if !self.ordered {
            for master in &masters {
                let unlisted = admin.with_offsets_on(master, known.lacking_on(&master.name)).await;
                for group in admin.or_gap(unlisted).unwrap_or_default() {
                    let stats =
                        admin.group_stats_of(&master.address, &master.name, &group, None).await;
                    let queues = admin.or_gap(stats).unwrap_or_default().offset_table;
                    groups.entry(group).or_default().offset_table.extend(queues);
                }
            }
        }

        let missing = MissingQueues::new(admin, masters.len());
        let corrections = Corrections::new(admin);
        let is_target = |name: &BrokerName| masters.iter().any(|broker| broker.name == *name);
        let mut rows = Vec::new();

        for (group, mut stats) in groups {
            let reported: Vec<_> = stats.offset_table.keys().cloned().collect();
            // A broker omits topics in which the group has no offset yet. Their messages count as
            // lag too.
            let (unreported, _) = total(missing.of(&group, &reported, None).await);
            stats.offset_table.extend(unreported.offset_table);
            stats.offset_table.retain(|queue, _| is_target(&queue.broker_name));
            // Apache's offsets include deleted messages, and those of Apache 5 leave out
            // unacknowledged messages. The correction makes the lag comparable with rmq's.
            corrections.correct_stats(&group, &mut stats).await?;

            rows.extend(stats.offset_table.into_iter().map(|(queue, offsets)| LagRow {
                group: group.clone(),
                topic: queue.topic,
                broker_name: queue.broker_name,
                queue_id: queue.queue_id,
                consumer_offset: offsets.consumer_offset,
                broker_offset: offsets.broker_offset,
                lag: offsets.lag(),
                last_consumed: Some(offsets.last_timestamp).filter(|at| at.0 > 0),
                paused: known.status(&group).is_paused(),
            }));
        }
        Ok(rows)
    }

    /// Returns the progress of the groups that `masters` report.
    async fn reported(
        &self,
        admin: &Admin,
        masters: &[BrokerAt],
        responses: &mut ResultSummary,
    ) -> BTreeMap<GroupName, ConsumeStats> {
        let mut groups = BTreeMap::<GroupName, ConsumeStats>::new();
        for master in masters {
            let stats = admin.all_group_stats_at(&master.address, self.ordered).await;
            for (group, topics) in responses.take(&master.address, stats).unwrap_or_default() {
                let queues = topics.into_iter().flat_map(|topic| topic.offset_table);
                groups.entry(group).or_default().offset_table.extend(queues);
            }
        }
        groups
    }
}

/// Offsets of a consumer group in one queue.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct LagRow {
    /// The consumer group.
    group: GroupName,
    /// The topic.
    topic: TopicName,
    /// Name of the broker.
    broker_name: BrokerName,
    /// Id of the queue.
    queue_id: QueueId,
    /// Offset of the next message that the group consumes.
    consumer_offset: QueueOffset,
    /// Offset after the last message of the queue.
    broker_offset: QueueOffset,
    /// Number of messages that the group has not consumed yet.
    lag: i64,
    /// Store time of the last consumed message; null if unknown.
    last_consumed: Option<TimestampMs>,
    /// Whether a broker has paused the group; null if that is not known.
    paused: Option<bool>,
}

impl View for LagRow {
    const SPARE: &'static [&'static str] = &["LAST CONSUMED", "MAX"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("GROUP", |r: &Self| r.group.to_string()),
            Column::text("TOPIC", |r| r.topic.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("QUEUE", |r| r.queue_id.to_string()),
            Column::number("OFFSET", |r| r.consumer_offset.to_string()),
            Column::number("MAX", |r| r.broker_offset.to_string()),
            Column::number("LAG", |r| r.lag.to_string()),
            Column::text("LAST CONSUMED", |r| or_dash(r.last_consumed.map(local_time))),
        ]
    }

    fn name(&self) -> String {
        self.group.to_string()
    }
}
