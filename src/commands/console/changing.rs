//! Shows what a change would do, and makes it after a confirmation.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use tokio::time::Instant;

use super::access::User;
use super::data::cache::CommandOutput;
use super::data::command;
use super::data::page::{ChangeCommand, Page};
use super::data::template::{Values, filled, gaps, typed};
use super::journal::ConsoleChange;
use super::scene;
use super::state::{ConsoleState, Viewer, refused};
use super::views::change::{self, Stage};
use rmq_cli::parser::Table;
use rmq_messages::message_view::MessageView;

use rmq_cli::error::CommandError;
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_cli::output::progress::Meter;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn_blocking;
use rmq_util::text::escaping::printable;

/// Maximum length in bytes of a text with which a form field is prefilled.
const LONGEST_PROPOSAL: usize = 256 << 10;
/// Option of commands that only shows what they would change.
const DRY_RUN: &str = "--dry-run";

impl ConsoleState {
    /// Shows what a change would do. If the form is incomplete, or the address has `edit`, shows the form.
    pub async fn preview(&self, page: &'static Page, values: &Values, viewer: &Viewer) -> Response {
        let Some(change) = chosen_change(page, values) else { return refused("unknown change") };
        let has_form = gaps(change.command).any(|gap| !values.path.contains_key(gap.name));
        let is_edited = has_form && values.query.contains_key("edit");
        let words = if is_edited { None } else { filled(change.command, &values.all()) };

        let stage = match words {
            Some(words) => {
                let effect = self.effect(change, &words, values, viewer).await;
                Stage::Preview { words, effect }
            }
            None => Stage::Form(proposals(self.subject(change, values, viewer).await)),
        };
        self.show(page, change, values, viewer, &stage).await
    }

    /// Runs the command with `--dry-run`. If the command has no such option, checks its arguments and that its
    /// subject exists, and returns only an error.
    async fn effect(
        &self,
        change: &ChangeCommand,
        words: &[String],
        values: &Values,
        viewer: &Viewer,
    ) -> Option<CommandOutput> {
        if change.has_preview {
            let mut words = words.to_vec();
            let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.insert(end, DRY_RUN.to_owned());
            let table = self.table;
            let user = viewer.user.clone();
            let running = spawn_blocking(move || run(table, &words, &user, Arc::default()));
            return Some(CommandOutput::of(running).await);
        }

        if let Err(error) = command::parsed(self.table, words) {
            return Some(CommandOutput::failed(error));
        }
        self.subject(change, values, viewer).await.filter(|subject| subject.error.is_some())
    }

    /// Fetches the object to which `change` applies.
    async fn subject(
        &self,
        change: &ChangeCommand,
        values: &Values,
        viewer: &Viewer,
    ) -> Option<CommandOutput> {
        Some(CommandOutput::of(self.fetch(change.filled_by?, values.all(), viewer)).await)
    }

    /// Makes a change that a form of the console has confirmed, or previews it.
    pub async fn change(
        self: Arc<Self>,
        page: &'static Page,
        values: &Values,
        viewer: &Arc<Viewer>,
    ) -> Response {
        if !viewer.user.may_change {
            return refused("this user may not change anything");
        }

        // The body of a message can be too long for an address.
        if values.query.contains_key("preview") || values.query.contains_key("edit") {
            return self.preview(page, values, viewer).await;
        }

        let change = chosen_change(page, values);
        let words = change.and_then(|change| filled(change.command, &values.all()));
        let Some((change, words)) = change.zip(words) else {
            return refused("the form is incomplete");
        };

        if let Some(reason) = rejection_reason(page, change, values, viewer) {
            let stage =
                Stage::Done { words, output: CommandOutput::failed(CommandError::usage(reason)) };
            let mut response = self.show(page, change, values, viewer, &stage).await;
            *response.status_mut() = StatusCode::FORBIDDEN;
            return response;
        }

        let console = self.clone();
        let author = viewer.clone();
        let command = words.clone();
        // With this random token of the form, the browser asks `/progress` how far the change is.
        let token = values.get("token").to_owned();
        // The thread finishes and records the change even if the browser disconnects.
        let output = CommandOutput::of(spawn_blocking(move || {
            console.apply_change(&command, &token, &author)
        }))
        .await;
        self.show(page, change, values, viewer, &Stage::Done { words, output }).await
    }

    /// Runs the command of a change, and records it. Blocks.
    fn apply_change(&self, words: &[String], token: &str, viewer: &Viewer) -> CommandOutput {
        let meter = Arc::new(Meter::default());
        self.meters.lock().insert(token.to_owned(), meter.clone());

        let mut user = viewer.user.clone();
        user.global.yes = true;
        let output = run(self.table, words, &user, meter);
        self.meters.lock().remove(token);
        self.cache.clear();

        let record = ConsoleChange {
            time: TimestampMs::now(),
            user: viewer.user.name.clone(),
            address: viewer.address.clone(),
            command: typed(words),
            done: output.error.is_none(),
        };
        if let Err(error) = record.record_in(&viewer.cluster.name_servers) {
            tracing::error!(user = record.user, address = record.address, command = record.command, %error, "a change is missing in the records");
        }
        output
    }

    async fn show(
        &self,
        page: &'static Page,
        change: &'static ChangeCommand,
        values: &Values,
        viewer: &Viewer,
        stage: &Stage,
    ) -> Response {
        scene::respond(self, page, values, viewer, &|scene| change::page(scene, change, stage))
            .await
    }
}

/// Runs the command line that the dialog shows and the history records. The result is a list of its rows.
fn run(table: &Table, words: &[String], user: &User, meter: Arc<Meter>) -> CommandOutput {
    let began = Instant::now();
    let mut cli = command::cli_of(user, Format::Json, Asked::default());
    cli.out = cli.out.for_change(meter);
    let error =
        command::parsed(table, words).and_then(|(row, matches)| row.run(&matches, &cli)).err();
    let notes = cli.out.collected_notes();
    CommandOutput {
        result: Some(Box::new(cli.out.into_kept())),
        error,
        notes,
        ..CommandOutput::since(began)
    }
}

/// Returns the reason why a confirmed change must be rejected, if there is one.
fn rejection_reason(
    page: &Page,
    change: &ChangeCommand,
    values: &Values,
    viewer: &Viewer,
) -> Option<&'static str> {
    // Another tab of the browser can have switched the context since the preview.
    if values.get("previewed-in") != viewer.cluster.context.as_deref().unwrap_or_default() {
        return Some("the preview was for another cluster; nothing was changed");
    }

    let is_confirmed = values.get("confirmed") == page.confirmation(change, values);
    if change.is_final && !is_confirmed {
        return Some("the typed name is another one; nothing was changed");
    }
    None
}

/// Returns the initial values of a form: the fields of the message that is its `subject`.
fn proposals(subject: Option<CommandOutput>) -> BTreeMap<String, String> {
    let Some(MessageView { tag, keys, body, .. }) = subject.as_ref().and_then(CommandOutput::get)
    else {
        return BTreeMap::new();
    };
    // A form would alter long or unprintable texts. Such a field stays empty, which keeps the original.
    let is_plain = |text: &String| text.len() <= LONGEST_PROPOSAL && printable(text) == **text;
    let fields = [
        ("tag", tag.clone().filter(is_plain)),
        ("keys", Some(keys.join(" "))),
        ("body", body.clone().filter(is_plain)),
    ];
    fields.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).collect()
}

/// The change that a form has chosen.
fn chosen_change(page: &'static Page, values: &Values) -> Option<&'static ChangeCommand> {
    page.changes.get(values.get("change").parse::<usize>().ok()?)
}
