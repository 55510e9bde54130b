//! `rmq group lag`: show whether consumer groups keep up with their topics.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::changes::conclude;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::groups::outlook::{GroupOutlook, Pace};

/// Show how far consumer groups are behind, and when they catch up
///
/// Compares the rate at which each group consumes with the rate of its topics, both over the last
/// minute. A group is up to date if it consumes its lag within 10 s. CONSUMED/s counts the messages
/// that members have finished, and those that the filter of the group has rejected.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupLag {
    /// Only this consumer group
    group: Option<String>,
    /// Include the groups of brokers and tools
    #[arg(long)]
    internal: bool,
}

impl Command for GroupLag {
    const EXAMPLES: &'static [&'static str] = &["rmq group lag", "rmq group lag --sort-by=-LAG"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<GroupOutlook>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, self.group.as_deref(), self.internal)?)
    }
}

pub(crate) fn fetch(cli: &Cli, only: Option<&str>, with_internal: bool) -> Rows<GroupOutlook> {
    let mut rows = cli
        .inquire(async |admin| Ok(admin.group_outlook(with_internal || only.is_some()).await?))?;
    if let Some(group) = only {
        let names = || rows.iter().map(|own| own.row.group.as_str());
        if names().all(|name| name != group) {
            // A broker that has not answered may know the group.
            let failures = rows.iter().map(|own| (own.row.group.as_str(), own.row.error.as_ref()));
            conclude("consumer groups have incomplete data", failures)?;
            return Err(super::describe::unknown(&group.into()).did_you_mean(group, names()));
        }
        rows.retain(|own| own.row.group.as_str() == group);
    }
    if rows.is_empty() {
        cli.out.note("No consumer groups");
    }

    let ending = conclude(
        "consumer groups have incomplete data",
        rows.iter().map(|own| (own.row.group.as_str(), own.row.error.as_ref())),
    );
    Ok(Report { found: rows, ending })
}

impl View for GroupOutlook {
    fn columns() -> Vec<Column<Self>> {
        let state = |r: &Self| match r.pace {
            Pace::UpToDate => "up to date".to_owned(),
            Pace::CatchingUp => "catching up".to_owned(),
            Pace::FallingBehind => "falling behind".to_owned(),
            Pace::Offline => "offline".to_owned(),
            Pace::Unknown => "unknown".to_owned(),
        };
        vec![
            Column::text("GROUP", |r: &Self| r.row.group.to_string()),
            Column::text("STATE", state),
            Column::number("LAG", |r| r.row.diff_total.to_string()),
            Column::number("IN/s", |r| or_dash(r.in_tps.map(|rate| format!("{rate:.2}")))),
            Column::number("CONSUMED/s", |r| format!("{:.2}", r.row.consume_tps)),
            Column::number("CATCHES UP(s)", |r| or_dash(r.catch_up_ms.map(|ms| ms / 1000))),
        ]
    }

    fn name(&self) -> String {
        self.row.group.to_string()
    }
}
