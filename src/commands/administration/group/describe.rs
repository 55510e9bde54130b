//! `rmq group describe`: show the settings of a consumer group on each broker.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::changes::conclude;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::view::GroupConfigRow;
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::names::GroupName;
use crate::engine::util::text::escaping::quoted;

/// Show the settings of a consumer group on each broker
///
/// RETRIES is the number of retries before a message becomes a dead-letter message. READ FROM
/// contains two broker ids: the broker that members normally read from, and the one that they read
/// from when they lag far behind.
#[derive(Debug, clap::Args)]
pub struct GroupDescribe {
    /// Name of the consumer group
    group: String,
}

impl Command for GroupDescribe {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group describe my-group", "rmq group describe my-group -o yaml"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<GroupConfigRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.group)?)
    }
}

pub(crate) fn fetch(cli: &Cli, group: &str) -> Rows<GroupConfigRow> {
    let group = GroupName::from(group);
    let rows = cli.with_admin(async |admin| Ok(admin.group_configs(&group).await?))?;
    if rows.is_empty() {
        return Err(unknown(&group));
    }

    let ending = conclude(
        "brokers did not return the settings of the consumer group",
        rows.iter().map(|row| (row.address.as_str(), row.error.as_ref())),
    );
    Ok(Report { found: rows, ending })
}

/// Creates the error for a group that does not exist on any broker.
pub fn unknown(group: &GroupName) -> CommandError {
    CommandError::not_found(format!("consumer group `{group}` does not exist on any broker"))
        .hint(format!("rmq group list, or rmq group create {}", quoted(group)))
}

fn setting(row: &GroupConfigRow, get: impl Fn(&SubscriptionGroupConfig) -> String) -> String {
    or_dash(row.config.as_ref().map(get))
}

fn yes_or_no(is_so: bool) -> String {
    if is_so { "yes" } else { "no" }.to_owned()
}

impl View for GroupConfigRow {
    const SPARE: &'static [&'static str] = &["CLUSTER", "ADDRESS", "RETRY QUEUES", "READ FROM"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.cluster.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::text("ADDRESS", |r| r.address.clone()),
            Column::text("ENABLED", |r| setting(r, |c| yes_or_no(c.consume_enable))),
            Column::text("BROADCASTING", |r| setting(r, |c| yes_or_no(c.consume_broadcast_enable))),
            Column::number("RETRIES", |r| setting(r, |c| c.retry_max_times.to_string())),
            Column::number("RETRY QUEUES", |r| setting(r, |c| c.retry_queue_nums.to_string())),
            Column::text("IN ORDER", |r| setting(r, |c| yes_or_no(c.consume_message_orderly)))
                .wide(),
            Column::text("READ FROM", |r| {
                setting(r, |c| format!("{},{}", c.broker_id, c.which_broker_when_consume_slowly))
            }),
            Column::text("NOTIFY MEMBERS", |r: &Self| {
                setting(r, |c| yes_or_no(c.notify_consumer_ids_changed_enable))
            })
            .wide(),
        ]
    }

    fn name(&self) -> String {
        self.broker_name.to_string()
    }
}
