//! `rmq find`: find topics, consumer groups, clients and messages.

use std::borrow::Borrow;

use serde::Serialize;

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::{local_time, or_dash};
use crate::commands::messages::message_view::body_start;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::messages::find::Match;
use crate::engine::admin::view::{Found, FoundKind};
use crate::engine::util::clock::TimestampMs;

/// Find topics, consumer groups, clients and messages
///
/// Finds topics, consumer groups and clients whose names contain the text. Finds messages in all
/// topics if the text is their key, the id that their producer assigned, or their offset id.
/// `rmq message timeline` takes the same key or id, and shows who has consumed the messages.
/// A lite topic is found by its complete name.
#[derive(Debug, clap::Args)]
pub struct Find {
    /// A part of a name, a message key or a message id
    text: String,
}

impl Command for Find {
    const EXAMPLES: &'static [&'static str] = &["rmq find order", "rmq find order-17 -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<FoundRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.text)?)
    }
}

pub(crate) fn fetch(cli: &Cli, text: &str) -> Rows<FoundRow> {
    let text = text.trim();
    if text.is_empty() {
        return Err(CommandError::usage("there is no text to find"));
    }
    let (matches, problem) = cli.inquire(async |admin| Ok(admin.matches_of(text).await?))?;
    let found = Vec::from_iter(matches.into_iter().map(FoundRow::from));
    if let Some(problem) = problem {
        return Ok(Report { found, ending: Err(problem.into()) });
    }
    if found.is_empty() {
        return Err(CommandError::not_found(format!("nothing is named `{text}`"))
            .hint("`rmq message list TOPIC --from 1h --body TEXT` searches in messages"));
    }
    Ok(Report::whole(found))
}

/// A result of a search.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FoundRow {
    #[serde(flatten)]
    pub found: Found,
    /// When the broker stored the message.
    pub store_timestamp: Option<TimestampMs>,
    /// Tag of the message.
    pub tag: Option<String>,
    /// Start of the body of the message, on one line.
    pub body_start: Option<String>,
    /// The lite topic that was found below the topic, or that of the message.
    pub lite_topic: Option<String>,
}

impl From<Match> for FoundRow {
    fn from(Match { found, message, lite_topic }: Match) -> Self {
        let message = message.as_ref();
        Self {
            found,
            lite_topic,
            store_timestamp: message.map(|own| own.store_timestamp),
            tag: message.and_then(|own| own.tags()).map(str::to_owned),
            body_start: message
                .map(|own| body_start(str::from_utf8(&own.body).ok(), own.body.len())),
        }
    }
}

impl Borrow<Found> for FoundRow {
    fn borrow(&self) -> &Found {
        &self.found
    }
}

fn name_columns<R: Borrow<Found>>() -> Vec<Column<R>> {
    vec![
        Column::text("KIND", |r: &R| format!("{:?}", r.borrow().kind).to_lowercase()),
        Column::text("TOPIC", |r: &R| or_dash(r.borrow().topic.as_ref())),
        Column::text("GROUP", |r: &R| or_dash(r.borrow().group.as_ref())),
        Column::text("CLIENT", |r: &R| or_dash(r.borrow().client.as_ref())),
        Column::text("ID", |r: &R| or_dash(r.borrow().id.as_ref())),
    ]
}

impl View for FoundRow {
    fn columns() -> Vec<Column<Self>> {
        let mut columns = name_columns();
        columns.extend([
            Column::text("STORED", |r: &Self| or_dash(r.store_timestamp.map(local_time))),
            Column::text("TAG", |r: &Self| or_dash(r.tag.as_ref())),
            Column::text("BODY", |r: &Self| or_dash(r.body_start.as_ref())),
            Column::text("LITE TOPIC", |r: &Self| or_dash(r.lite_topic.as_ref())),
        ]);
        columns
    }

    fn name(&self) -> String {
        self.found.name()
    }
}

impl View for Found {
    fn columns() -> Vec<Column<Self>> {
        name_columns()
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
