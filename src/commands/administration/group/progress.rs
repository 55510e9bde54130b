//! `rmq group progress`: show the progress of a consumer group in each queue.

use std::collections::BTreeSet;

use super::queue_members::{QueueWithMembers, with_members};
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::groups::snapshot::GroupState;
use rmq_admin::view::{GroupProgress as Progress, ProgressRow};
use rmq_cli::client_errors::never_online;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::report::Report;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_util::text::counted;

/// Show the lag in each queue, to find the one that is stuck
///
/// OFFSET is the offset of the next message to consume, and MAX is the offset after the newest
/// message. LAG is the number of messages that the group has not consumed yet. For gRPC and POP
/// consumers, which acknowledge each message, it can differ from MAX minus OFFSET. LAST CONSUMED is
/// the store time of the last consumed message.
#[derive(Debug, clap::Args)]
pub struct GroupProgress {
    /// Name of the consumer group
    group: String,
    /// Show only this topic
    #[arg(short, long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Also show the member that consumes each queue. For Apache's brokers, this asks the members
    #[arg(long)]
    members: bool,
}

impl Command for GroupProgress {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group progress my-group", "rmq group progress my-group --topic TopicTest -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ProgressRow>(""), JsonForm::rows::<QueueWithMembers>("with --members")];

    fn run(self, cli: &Cli) -> CommandResult {
        let Report { found, ending } = fetch(cli, &self.group, self.topic.as_deref())?;
        if self.members {
            let group = GroupName::from(self.group);
            cli.out.list(
                &cli.inquire(async |admin| with_members(cli, &admin, &group, found.queues).await)?,
            )?;
        } else {
            cli.out.list(&found.queues)?;
        }
        if cli.out.is_table() {
            let behind = counted(found.diff_total, "message");
            let rate = found.consume_tps;
            cli.out.note(&format!("Lag: {behind}. Consumed: {rate:.2} messages per second"));
        }
        ending
    }
}

/// Returns the progress of `group` in each queue of `topic`, or of all its topics. The report ends
/// with an error if a broker has failed.
pub fn fetch(cli: &Cli, group: &str, topic: Option<&str>) -> CommandResult<Report<Progress>> {
    let group = GroupName::from(group);
    let topic = topic.map(TopicName::from);
    let progress = cli.inquire(async |admin| {
        // Through a proxy, the route of the named topic is the only way to find the brokers.
        let admin = admin.about_topics(topic.as_slice());
        let without_lag = admin.with_reported_lag();
        let (progress, snapshot) = tokio::join!(
            progress(&admin, &group, topic.as_ref()),
            without_lag.group_snapshot(Some(&group))
        );
        let mut progress = progress?;
        let snapshot = snapshot?;

        // The console's page of a group shows the status itself.
        if !cli.out.is_for_browser() {
            admin.warn_of_status(&group, snapshot.status(&group));
        }

        if let (Some(state), None) = (snapshot.groups.get(&group), &topic)
            && snapshot.gaps.is_empty()
        {
            // A group keeps its offsets in a topic that it has left, but has no lag there.
            let topics = BTreeSet::from_iter(state.topics().map(|(_, consumed)| &consumed.topic));
            progress.queues.retain(|row| is_light_queue(&row.topic) || topics.contains(&row.topic));
            progress.diff_total =
                progress.queues.iter().map(|row| row.diff).fold(0, i64::saturating_add);
        }

        let topics = snapshot
            .groups
            .values()
            .flat_map(GroupState::topics)
            .filter(|(_, consumed)| topic.as_ref().is_none_or(|only| *only == consumed.topic));
        // Brokers of rmq report the rate of finished messages. With Apache, the rate in the
        // progress is used.
        let is_on_apache = snapshot.groups.values().any(|state| state.is_on_apache);
        let consume_tps = if is_on_apache {
            progress.consume_tps
        } else {
            topics.fold(0.0, |sum, (_, consumed)| sum + consumed.finished_tps)
        };
        Ok(Progress { consume_tps, ..progress })
    })?;

    let responses =
        ResultSummary { complete: progress.queues.len(), ..ResultSummary::of(&progress.failures) };
    let ending = responses.conclude("results are missing");
    Ok(Report { found: progress, ending })
}

/// Returns the progress of `group`, in all its topics or only in `topic`.
///
/// # Errors
/// The group has never been online, or the brokers cannot be asked.
pub async fn progress(
    admin: &Admin,
    group: &GroupName,
    topic: Option<&TopicName>,
) -> CommandResult<Progress> {
    admin.group_progress(group, topic).await.map_err(|error| never_online(group, error))
}
