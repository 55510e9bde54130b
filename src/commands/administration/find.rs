//! `rmq find`: find topics, consumer groups, clients and messages.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::view::{Found, FoundKind};

/// Find topics, consumer groups, clients and messages
///
/// Finds topics, consumer groups and clients whose names contain the text. Finds messages in all
/// topics if the text is their key, the id that their producer assigned, or their offset id.
#[derive(Debug, clap::Args)]
pub struct Find {
    /// A part of a name, a message key or a message id
    text: String,
}

impl Command for Find {
    const EXAMPLES: &'static [&'static str] = &["rmq find order", "rmq find order-17 -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<Found>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.text)?)
    }
}

pub(crate) fn fetch(cli: &Cli, text: &str) -> Rows<Found> {
    let text = text.trim();
    if text.is_empty() {
        return Err(CommandError::usage("there is no text to find"));
    }
    let (found, problem) = cli.inquire(async |admin| Ok(admin.find(text).await?))?;
    if let Some(problem) = problem {
        return Ok(Report { found, ending: Err(problem.into()) });
    }
    if found.is_empty() {
        return Err(CommandError::not_found(format!("nothing is named `{text}`"))
            .hint("`rmq message list TOPIC --from 1h --body TEXT` searches in messages"));
    }
    Ok(Report::whole(found))
}

impl View for Found {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("KIND", |r: &Self| {
                let kind = match r.kind {
                    FoundKind::Topic => "topic",
                    FoundKind::Group => "group",
                    FoundKind::Client => "client",
                    FoundKind::Message => "message",
                };
                kind.to_owned()
            }),
            Column::text("TOPIC", |r| or_dash(r.topic.as_ref())),
            Column::text("GROUP", |r| or_dash(r.group.as_ref())),
            Column::text("CLIENT", |r| or_dash(r.client.as_ref())),
            Column::text("ID", |r| or_dash(r.id.as_ref())),
        ]
    }

    fn name(&self) -> String {
        let name = match self.kind {
            FoundKind::Topic => self.topic.as_ref().map(ToString::to_string),
            FoundKind::Group => self.group.as_ref().map(ToString::to_string),
            FoundKind::Client => self.client.as_ref().map(ToString::to_string),
            FoundKind::Message => self.id.clone(),
        };
        name.unwrap_or_default()
    }
}
