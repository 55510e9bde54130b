//! `rmq client list`: list producers and consumers.

use rmq_admin::view::ClientRow;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::report::{Report, Rows};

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

pub fn fetch(cli: &Cli) -> Rows<ClientRow> {
    let rows = cli.inquire(async |admin| Ok(admin.clients().await?))?;
    if rows.is_empty() {
        cli.out.note("No clients are connected");
    }
    Ok(Report::whole(rows))
}
