//! Shows what a change would do, and makes it after a confirmation.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::Markup;
use serde_json::Value;

use super::access::User;
use super::journal::ConsoleChange;
use super::layout::{self, Values};
use super::pages::{Change, Page};
use super::panel::Outcome;
use super::site::{Site, Viewer, html, refused};
use super::template::{filled, typed};
use crate::commands::output::Format;
use crate::commands::output::html::Asked;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::CollectSorted;
use crate::engine::util::text::escaping::printable;

/// Most bytes that a form proposes. The browser sends them back in an address.
const LONGEST_PROPOSAL: usize = 16 << 10;
/// Option of commands that only shows what they would change.
const DRY_RUN: &str = "--dry-run";

impl Site {
    /// Shows what a change would do. If the form is incomplete, shows it with proposals.
    pub async fn preview(&self, page: &'static Page, values: &Values, viewer: &Viewer) -> Response {
        let Some((number, change)) = chosen(page, values) else { return refused("unknown change") };
        let reader = self.reader(&viewer.user, viewer.language);
        let content = match filled(change.command, &values.all()) {
            Some(words) => {
                let effect = match change.has_preview {
                    true => {
                        let mut words = words.clone();
                        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
                        words.insert(end, DRY_RUN.to_owned());
                        self.outcome(words, viewer.user.clone(), Format::Html).await
                    }
                    false => None,
                };
                reader.preview(page, number, &words, effect.as_ref(), values)
            }
            None => {
                let proposals = self.proposals(change, values, viewer).await;
                let form = reader.change_form(number, change, values, Some(&proposals));
                reader.changed(change, None, None, &form)
            }
        };
        html(reader.page(page, &content, values))
    }

    /// What the form of `change` contains at first.
    async fn proposals(
        &self,
        change: &Change,
        values: &Values,
        viewer: &Viewer,
    ) -> BTreeMap<String, String> {
        let words = change.filled_by.and_then(|command| filled(command, &values.all()));
        let Some(words) = words else { return BTreeMap::new() };
        let found = self.outcome(words, viewer.user.clone(), Format::Json).await;
        let result = found.map(|outcome| outcome.json()["result"].take());
        let Some(Value::Object(fields)) = result else { return BTreeMap::new() };
        let text = |value: Value| match value {
            // A form would change such a text. Without a proposal, the original is kept.
            Value::String(text) if text.len() > LONGEST_PROPOSAL || printable(&text) != text => {
                None
            }
            Value::String(text) => Some(text),
            Value::Array(items) => {
                Some(items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "))
            }
            _ => None,
        };
        fields.into_iter().filter_map(|(name, value)| Some((name, text(value)?))).collect_sorted()
    }

    /// Makes a change that a form of the console has confirmed.
    pub async fn change(&self, page: &'static Page, values: &Values, viewer: &Viewer) -> Response {
        if !viewer.user.may_change {
            return refused("this user may not change anything");
        }
        let change = chosen(page, values).map(|(_, change)| change);
        let words = change.and_then(|change| filled(change.command, &values.all()));
        let Some((change, words)) = change.zip(words) else {
            return refused("the form is incomplete");
        };
        let confirmed = values.query.get("confirmed").map(String::as_str);
        let reader = self.reader(&viewer.user, viewer.language);
        if change.is_final && confirmed != layout::subject(page, values) {
            let outcome = Outcome::refused("the typed name is another one; nothing was changed");
            let content = reader.changed(change, Some(&words), Some(&outcome), &Markup::default());
            return (StatusCode::FORBIDDEN, html(reader.page(page, &content, values)))
                .into_response();
        }
        let mut user = viewer.user.clone();
        user.global.yes = true;
        let outcome = self.outcome(words.clone(), user, Format::Html).await;
        let record = ConsoleChange {
            time: TimestampMs::now(),
            user: viewer.user.name.clone(),
            address: viewer.address.clone(),
            command: typed(&words),
            done: outcome.as_ref().is_some_and(Outcome::is_done),
        };
        if let Err(error) = record.record_in(&self.name_servers) {
            tracing::error!(?record, %error, "a change is missing in the records");
        }
        let Some(outcome) = outcome else {
            return refused("the command has failed; its cause is in the log");
        };
        let content = reader.changed(change, Some(&words), Some(&outcome), &Markup::default());
        html(reader.page(page, &content, values))
    }

    /// Runs a command to its end. `None` after a panic.
    async fn outcome(&self, words: Vec<String>, user: User, format: Format) -> Option<Outcome> {
        let asked = Asked { most_rows: usize::MAX, ..Asked::default() };
        self.run(words, user, format, asked).await.ok()
    }
}

/// The change that a form has chosen, with its number.
fn chosen(page: &'static Page, values: &Values) -> Option<(usize, &'static Change)> {
    let number = values.query.get("change")?.parse().ok()?;
    Some((number, page.changes.get(number)?))
}
