//! `rmq group list`: list the consumer groups of a cluster.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::Answers;
use crate::engine::admin::view::GroupRow;
use crate::engine::protocol::version::version_name;

/// List consumer groups with their members and kinds of client
///
/// Lists the consumer groups that brokers know. LAG is the number of messages
/// that a group has not consumed yet, and BEHIND is the age of the oldest of them.
/// -o wide also shows the lowest client version among the
/// members.
#[derive(Debug, clap::Args)]
pub struct GroupList {}

impl Command for GroupList {
    const EXAMPLES: &'static [&'static str] = &["rmq group list", "rmq group list -o json"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<GroupRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli)?)
    }
}

pub(crate) fn fetch(cli: &Cli) -> Rows<GroupRow> {
    let rows = cli.inquire(async |admin| Ok(admin.group_list().await?))?;
    if rows.is_empty() {
        cli.out.note("No consumer groups");
    }

    let ending = Answers::of(&rows).conclude("consumer groups have incomplete data");
    Ok(Report { found: rows, ending })
}

impl View for GroupRow {
    const SPARE: &'static [&'static str] = &["TYPE", "MODEL"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("GROUP", |r: &Self| r.group.to_string()),
            Column::number("MEMBERS", |r| r.members.to_string()),
            Column::text("TYPE", |r| or_dash(r.consume_type)),
            Column::text("MODEL", |r| or_dash(r.message_model)),
            Column::number("CONSUMED/s", |r| format!("{:.2}", r.consume_tps)),
            Column::number("LAG", |r| r.diff_total.to_string()),
            Column::number("BEHIND(s)", |r| or_dash(r.behind_ms.map(|ms| ms / 1000))),
            Column::text("VERSION", |r: &Self| or_dash(r.version.map(version_name))).wide(),
        ]
    }

    fn name(&self) -> String {
        self.group.to_string()
    }
}
