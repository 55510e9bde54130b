//! `rmq client list`: list producers and consumers.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::view::ClientRow;

/// List the clients of a cluster
///
/// A client has a row for each of its producer and consumer groups.
#[derive(Debug, clap::Args)]
pub struct ClientList {}

impl Command for ClientList {
    const EXAMPLES: &'static [&'static str] =
        &["rmq client list", "rmq client list --sort-by LANGUAGE -o wide"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ClientRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli)?)
    }
}

pub(crate) fn fetch(cli: &Cli) -> Rows<ClientRow> {
    let rows = cli.inquire(async |admin| Ok(admin.clients().await?))?;
    if rows.is_empty() {
        cli.out.note("No clients are connected");
    }
    Ok(Report::whole(rows))
}

impl View for ClientRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("KIND", |r| r.kind.to_owned()),
            Column::text("GROUP", |r| r.group.to_string()),
            Column::text("ADDRESS", |r| r.address.clone()),
            Column::text("LANGUAGE", |r| r.language.to_owned()),
            Column::text("VERSION", |r| r.version.clone()),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}
