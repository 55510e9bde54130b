//! `rmq group running-info`: show the queues, rates or thread stacks that the members of a consumer
//! group report.

use serde::Serialize;

use rmq_admin::ResultSummary;
use rmq_admin::servers::outcome::Failure;
use rmq_cli::client_errors::never_online;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{local_time, or_dash};
use rmq_protocol::bodies::groups::running_info::{
    ConsumeStatus, ConsumerRunningInfo, ProcessQueueInfo,
};
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::text::escaping::quoted;

/// Show what the members of a consumer group are consuming
///
/// Each member reports its own state through a broker. By default, each row shows a queue of a
/// member: CACHED is the number of messages that the member has received but not finished, and
/// COMMITTED is the stored offset. With --rates, each row shows a topic: times are in milliseconds,
/// and FAILED/h is the number of failures in the last hour. If a member does not answer, the exit
/// code is 4. A Java client 5 is asked only when its group has an offset in every queue.
#[derive(Debug, clap::Args)]
pub struct GroupRunningInfo {
    /// Name of the consumer group
    group: String,
    /// Show only the member with this client id
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// Show rates and times of each topic
    #[arg(long)]
    rates: bool,
    /// Show the stack traces of all threads of each member
    #[arg(long, conflicts_with = "rates")]
    stacks: bool,
    /// Also ask a Java client 5 that the request can stall for a minute
    #[arg(long)]
    force: bool,
}

impl Command for GroupRunningInfo {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group running-info my-group", "rmq group running-info my-group --rates -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[
        JsonForm::rows::<HeldRow>(""),
        JsonForm::rows::<RateRow>("with --rates"),
        JsonForm::rows::<StackRow>("with --stacks"),
    ];

    fn run(self, cli: &Cli) -> CommandResult {
        let members =
            Members { is_forced: self.force, ..Members::of(&self.group, self.client.as_deref()) };
        if self.rates {
            return cli.out.report(rates(cli, &members)?);
        }
        if !self.stacks {
            return cli.out.report(queues(cli, &members)?);
        }
        let report = stacks(cli, &members)?;
        if !cli.out.is_table() {
            return cli.out.report(report);
        }
        report.found.iter().try_for_each(|row| cli.out.text(&row.text())).and(report.ending)
    }
}

/// The members to ask.
pub struct Members<'m> {
    group: &'m str,
    client: Option<&'m str>,
    /// Whether members are asked although that can stall them.
    is_forced: bool,
}

impl<'m> Members<'m> {
    pub fn of(group: &'m str, client: Option<&'m str>) -> Self {
        Self { group, client, is_forced: false }
    }
}

fn not_asked() -> Failure {
    let message = "not asked, because the request can stall a Java client 5 while its group lacks the \
                   offset of a queue; try again in a minute, or add --force";
    Failure::because(message)
}

/// Asks the selected online members for their running info. Fails if no such member is online. A
/// member that fails, or that the request could stall, is missing from the rows, and the report
/// ends with an error.
fn fetch(
    cli: &Cli,
    members: &Members<'_>,
    with_stacks: bool,
) -> Rows<(ClientId, ConsumerRunningInfo)> {
    let Members { client, is_forced, .. } = *members;
    let group = GroupName::from(members.group);
    let infos = cli.look(async |admin| {
        let online = admin.group_connections(&group).await;
        let online = online.map_err(|error| never_online(&group, error))?.unwrap_or_default();

        let at_risk = if is_forced {
            Vec::new()
        } else {
            admin.members_at_risk(&group, &online, Vec::new()).await
        };

        let wanted = |id: &ClientId| client.is_none_or(|c| c == id.as_str());
        let mut infos = Vec::new();
        for client in online.connection_set.into_iter().map(|m| m.client_id).filter(wanted) {
            let info = if at_risk.contains(&client) {
                Err(not_asked())
            } else {
                admin
                    .running_info(&group, &client, with_stacks)
                    .await
                    .map_err(|error| Failure::from(&error))
            };
            infos.push((client, info));
        }
        Ok(infos)
    })?;

    if infos.is_empty() {
        let headline = match client {
            Some(client) => format!("consumer group `{group}` has no member `{client}` online"),
            None => format!("consumer group `{group}` has no members online"),
        };
        return Err(
            CommandError::not_found(headline).hint(format!("rmq group clients {}", quoted(&group)))
        );
    }

    let mut responses = ResultSummary::default();
    infos.iter().for_each(|(client, info)| responses.add(client, info.as_ref().err()));
    let ending = responses.conclude("members did not answer");
    let found = infos.into_iter().filter_map(|(client, info)| Some((client, info.ok()?))).collect();
    Ok(Report { found, ending })
}

pub fn queues(cli: &Cli, members: &Members<'_>) -> Rows<HeldRow> {
    let Report { found, ending } = fetch(cli, members, false)?;
    let rows = found.iter().flat_map(|(client, info)| {
        info.mq_table.iter().map(|(queue, state)| HeldRow {
            client_id: client.clone(),
            queue: queue.clone(),
            state: *state,
        })
    });
    Ok(Report { found: rows.collect(), ending })
}

fn rates(cli: &Cli, members: &Members<'_>) -> Rows<RateRow> {
    let Report { found, ending } = fetch(cli, members, false)?;
    let rows = found.iter().flat_map(|(client, info)| {
        info.status_table.iter().map(|(topic, rates)| RateRow {
            client_id: client.clone(),
            topic: topic.clone(),
            rates: *rates,
        })
    });
    Ok(Report { found: rows.collect(), ending })
}

pub fn stacks(cli: &Cli, members: &Members<'_>) -> Rows<StackRow> {
    let Report { found, ending } = fetch(cli, members, true)?;
    let rows =
        found.into_iter().map(|(client_id, info)| StackRow { client_id, stacks: info.jstack });
    Ok(Report { found: rows.collect(), ending })
}

/// State of a queue that a member consumes.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HeldRow {
    /// Client id of the member.
    pub(crate) client_id: ClientId,
    #[serde(flatten)]
    pub(crate) queue: MessageQueue,
    #[serde(flatten)]
    pub(crate) state: ProcessQueueInfo,
}

/// A time, or `-` for something that has not happened yet.
fn known_time(time: TimestampMs) -> String {
    or_dash(Some(time).filter(|time| time.0 > 0).map(local_time))
}

impl View for HeldRow {
    const SPARE: &'static [&'static str] = &["LAST PULL", "LAST CONSUMED", "LOCKED"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("TOPIC", |r| r.queue.topic.to_string()),
            Column::text("BROKER", |r| r.queue.broker_name.to_string()),
            Column::number("QUEUE", |r| r.queue.queue_id.to_string()),
            Column::number("CACHED", |r| r.state.cached_msg_count.to_string()),
            Column::number("COMMITTED", |r| r.state.commit_offset.to_string()),
            Column::text("LOCKED", |r| if r.state.locked { "yes" } else { "no" }.to_owned()),
            Column::text("LAST PULL", |r| known_time(r.state.last_pull_timestamp)),
            Column::text("LAST CONSUMED", |r| known_time(r.state.last_consume_timestamp)),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}

/// Rates of a member in one topic.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct RateRow {
    /// Client id of the member.
    client_id: ClientId,
    /// The topic.
    topic: TopicName,
    #[serde(flatten)]
    rates: ConsumeStatus,
}

impl View for RateRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("TOPIC", |r| r.topic.to_string()),
            Column::number("PULLED/s", |r| format!("{:.2}", r.rates.pull_tps)),
            Column::number("PULL(ms)", |r| format!("{:.2}", r.rates.pull_rt)),
            Column::number("CONSUMED/s", |r| format!("{:.2}", r.rates.consume_ok_tps)),
            Column::number("FAILED/s", |r| format!("{:.2}", r.rates.consume_failed_tps)),
            Column::number("CONSUME(ms)", |r| format!("{:.2}", r.rates.consume_rt)),
            Column::number("FAILED/h", |r| r.rates.consume_failed_msgs.to_string()),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}

/// Stack traces of a member.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StackRow {
    /// Client id of the member.
    pub(crate) client_id: ClientId,
    /// Stack traces in the format of its language; null if the client does not support them.
    pub stacks: Option<String>,
}

impl StackRow {
    fn text(&self) -> String {
        let stacks = self.stacks.as_deref().unwrap_or("The client returned no stack traces");
        format!("{}\n{}", self.client_id, stacks.trim_end())
    }
}

impl View for StackRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("STACKS", |r| r.stacks.clone().unwrap_or_default()),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}
