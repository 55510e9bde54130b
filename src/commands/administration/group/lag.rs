//! `rmq group lag`: show whether consumer groups keep up with their topics.

use std::time::Duration;

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::{duration, or_dash};
use crate::commands::output::progress::spinner;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::Admin;
use crate::engine::admin::Answers;
use crate::engine::admin::groups::outlook::{GroupOutlook, Pace};
use crate::engine::admin::view::GroupRow;

/// Pause between two checks with `--wait`.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// Show how far consumer groups are behind, and when they catch up
///
/// Compares the rate at which each group consumes with the rate of its topics, both over the last
/// minute. A group is up to date if it consumes its lag within 10 s. CONSUMED/s counts the messages
/// that members have finished, and those that the filter of the group has rejected.
///
/// With --max-lag or --max-age, the exit code is 1 if a group exceeds the bound.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupLag {
    /// Only this consumer group
    group: Option<String>,
    /// Include the groups of brokers and tools
    #[arg(long)]
    internal: bool,
    /// Fail if a group has more unconsumed messages than this
    #[arg(long, value_name = "N")]
    max_lag: Option<u32>,
    /// Fail if a group is behind by more than this time, such as 5m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    max_age: Option<Duration>,
    /// Wait up to this time for the bounds to hold; without bounds, for a lag of 0
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "group")]
    wait: Option<Duration>,
}

impl Command for GroupLag {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group lag", "rmq group lag --sort-by=-LAG", "rmq group lag my-group --wait 30s"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<GroupOutlook>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        if let Some(wait) = self.wait {
            let _spinner = spinner(&cli.out, "waiting for the consumer group");
            cli.with_admin(async |admin| {
                // The report below says what is wrong after the time.
                drop(tokio::time::timeout(wait, self.until_within_bounds(&admin)).await);
                Ok(())
            })?;
        }
        let report = fetch(cli, self.group.as_deref(), self.internal)?;
        let excess = report.found.iter().find_map(|own| self.excess(&own.row));
        cli.out.report(report)?;
        excess.map_or(Ok(()), |excess| Err(CommandError::failed(excess)))
    }
}

impl GroupLag {
    /// Describes the bound that the group exceeds. A lag of unknown age exceeds every age.
    fn excess(&self, row: &GroupRow) -> Option<String> {
        let GroupRow { group, diff_total: lag, .. } = row;
        let max_lag = match (self.max_lag, self.max_age) {
            (None, None) => self.wait.map(|_| 0),
            (max_lag, _) => max_lag,
        };
        if let Some(most) = max_lag.filter(|most| *lag > i64::from(*most)) {
            return Some(format!("the lag of consumer group `{group}` is {lag}, more than {most}"));
        }
        let most = self.max_age.filter(|_| *lag > 0)?;
        match row.behind_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())) {
            Some(age) if age <= most => None,
            Some(age) => {
                Some(format!("consumer group `{group}` is {age:?} behind, more than {most:?}"))
            }
            None => Some(format!("the lag of consumer group `{group}` has an unknown age")),
        }
    }

    /// Waits until the group exists and exceeds no bound, or until the cluster refuses to say.
    async fn until_within_bounds(&self, admin: &Admin) {
        let is_done = |GroupOutlook { row, .. }: &GroupOutlook| {
            Some(row.group.as_str()) == self.group.as_deref()
                && row.error.is_none()
                && self.excess(row).is_none()
        };
        loop {
            match admin.group_outlook(true).await {
                Ok(groups) if groups.iter().any(is_done) => return,
                Err(error) if error.is_refused() => return,
                Ok(_) | Err(_) => tokio::time::sleep(LOOK_AGAIN).await,
            }
        }
    }
}

pub(crate) fn fetch(cli: &Cli, only: Option<&str>, with_internal: bool) -> Rows<GroupOutlook> {
    let mut rows = cli
        .inquire(async |admin| Ok(admin.group_outlook(with_internal || only.is_some()).await?))?;
    if let Some(group) = only {
        let names = || rows.iter().map(|own| own.row.group.as_str());
        if names().all(|name| name != group) {
            // A broker that has not answered may know the group.
            Answers::of(&rows).conclude("consumer groups have incomplete data")?;
            return Err(super::describe::unknown(&group.into()).did_you_mean(group, names()));
        }
        rows.retain(|own| own.row.group.as_str() == group);
    }
    if rows.is_empty() {
        cli.out.note("No consumer groups");
    }

    let ending = Answers::of(&rows).conclude("consumer groups have incomplete data");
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
