//! Shows what a change would do, and makes it after a confirmation.

use std::collections::BTreeMap;
use std::hash::Hash;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use super::access::User;
use super::data::cache::CommandOutput;
use super::data::command;
use super::data::page::{ChangeCommand, Page, UNDO};
use super::data::rights;
use super::data::template::{Values, filled, gaps, typed};
use super::journal::{self, ConsoleChange};
use super::previews::{Ending, Preview};
use super::scene;
use super::state::{ConsoleState, Viewer, refused};
use super::views::change::{self, Renewal, Stage, undo_dialog};
use rmq_cli::error::CommandError;
use rmq_cli::output::Format;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::html::Asked;
use rmq_cli::output::view::AnyRow;
use rmq_cli::parser::Table;
use rmq_messages::message_view::MessageView;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{spawn, spawn_blocking};
use rmq_util::text::escaping::printable;

/// Maximum length in bytes of a text with which a form field is prefilled.
const LONGEST_PROPOSAL: usize = 256 << 10;
/// Option of commands that only shows what they would change.
const DRY_RUN: &str = "--dry-run";

/// A change with the values of its form.
#[derive(Clone)]
struct Filled {
    change: &'static ChangeCommand,
    words: Vec<String>,
    values: Values,
    viewer: Arc<Viewer>,
}

impl Filled {
    fn purpose(&self) -> impl Hash {
        let Viewer { user, cluster, .. } = &*self.viewer;
        (&user.name, user.is_account, &cluster.context, &self.words)
    }
}

impl ConsoleState {
    /// Shows what a change would do. If the form is incomplete, or the address has `edit`, shows the form.
    pub async fn preview(
        &self,
        page: &'static Page,
        values: &Values,
        viewer: &Arc<Viewer>,
        renewal: Option<Renewal>,
    ) -> Response {
        let Some(change) = chosen_change(page, values) else { return refused("unknown change") };
        let has_form = gaps(change.command).any(|gap| gap.is_asked(values));
        let is_edited = has_form && values.query.contains_key("edit");
        let filled = if is_edited { None } else { fill(change, values, viewer).await };

        let stage = match filled {
            Some(filled) => {
                let preview = Arc::new(Preview::default());
                let effect = self.effect(&filled, &preview).await;
                let token = self.previews.add(filled.purpose(), preview);
                Stage::Preview { words: filled.words, effect, token, renewal }
            }
            None if change.command == UNDO => return refused("this change cannot be undone here"),
            None => Stage::Form(proposals(self.subject(change, values, viewer).await)),
        };
        let mut response = self.show(page, change, values, viewer, &stage).await;
        if renewal.is_some() {
            *response.status_mut() = StatusCode::CONFLICT;
        }
        response
    }

    /// Checks the subject of the change and the rights of the user, and runs its command with `--dry-run`. Fails if the result
    /// is not that of an earlier run for the same `preview`.
    async fn effect(&self, filled: &Filled, preview: &Arc<Preview>) -> CommandOutput {
        let Filled { change, values, viewer, .. } = filled;
        if let Some(subject) = self.subject(change, values, viewer).await
            && subject.result.is_none()
        {
            return subject;
        }

        if let Some(code) = change.needs.filter(|_| viewer.user.is_account) {
            let (user, values) = (viewer.user.clone(), values.clone());
            if let Ok(Err(refusal)) =
                spawn_blocking(move || rights::check(&user, code, &values)).await
            {
                return CommandOutput::failed(refusal);
            }
        }

        let mut words = filled.words.clone();
        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.insert(end, DRY_RUN.to_owned());
        let mut output = run(self.table, words, viewer.user.clone(), preview.clone()).await;

        if output.error.is_none() && !preview.plan.has_positions() {
            let rows = output.get::<Vec<AnyRow>>().into_iter().flatten();
            let changes = Vec::from_iter(rows.filter_map(|row| row.downcast_ref::<ChangeRow>()));
            output.error = preview.plan.rely_on("the settings", format!("{changes:?}")).err();
        }
        output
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
            return self.preview(page, values, viewer, None).await;
        }

        let Some(change) = chosen_change(page, values) else { return refused("unknown change") };
        let Some(filled) = fill(change, values, viewer).await else {
            return refused("the form is incomplete");
        };

        if let Some(reason) = rejection_reason(page, change, values, viewer) {
            let output = CommandOutput::failed(CommandError::usage(reason));
            let stage = Stage::Done { words: filled.words, output, undo: None, is_repeated: false };
            let mut response = self.show(page, change, values, viewer, &stage).await;
            *response.status_mut() = StatusCode::FORBIDDEN;
            return response;
        }

        // A script sends no token, because it has seen no preview.
        let token = values.query.get("token");
        let preview =
            token.map_or(Some(Arc::default()), |token| self.previews.get(token, filled.purpose()));
        let Some(preview) = preview else {
            return self.preview(page, values, viewer, Some(Renewal::Expired)).await;
        };

        // The task finishes and records the change even if the browser disconnects.
        match spawn(self.clone().carry_out(filled, preview, token.is_some())).await {
            Ok(Some(stage)) => self.show(page, change, values, viewer, &stage).await,
            Ok(None) => self.preview(page, values, viewer, Some(Renewal::Outdated)).await,
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }

    /// Carries out the plan of `preview`, and records the change. Returns `None`, and changes nothing, if the
    /// plan `was_shown` and no longer fits the cluster.
    async fn carry_out(
        self: Arc<Self>,
        filled: Filled,
        preview: Arc<Preview>,
        was_shown: bool,
    ) -> Option<Stage> {
        let mut ending = preview.ending.lock().await;
        if let Some(Ending { error, undo }) = ending.clone() {
            let output = CommandOutput { error, ..CommandOutput::since(Instant::now()) };
            return Some(Stage::Done { words: filled.words, output, undo, is_repeated: true });
        }

        // A command with positions compares its plan itself.
        let effect = if preview.plan.has_positions() {
            None
        } else {
            Some(self.effect(&filled, &preview).await)
        };
        let Filled { words, viewer, .. } = filled;
        let output = match effect.filter(|effect| effect.error.is_some()) {
            Some(_) if was_shown => return None,
            Some(failed) => failed,
            None => {
                let mut user = viewer.user.clone();
                user.global.yes = true;
                run(self.table, words.clone(), user, preview.clone()).await
            }
        };
        if preview.plan.is_outdated() {
            return None;
        }
        self.cache.clear();

        let record = ConsoleChange {
            time: TimestampMs::now(),
            user: viewer.user.name.clone(),
            address: viewer.address.clone(),
            command: typed(&words),
            done: output.error.is_none(),
            undo: preview.plan.undo(),
        };
        let undo =
            spawn_blocking(move || record_change(&record, &viewer)).await.unwrap_or_default();
        *ending = Some(Ending { error: output.error.clone(), undo: undo.clone() });
        Some(Stage::Done { words, output, undo, is_repeated: false })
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

/// Returns `None` if the form is incomplete.
async fn fill(
    change: &'static ChangeCommand,
    values: &Values,
    viewer: &Arc<Viewer>,
) -> Option<Filled> {
    let words = if change.command == UNDO {
        // The command comes from the records, so that a browser cannot choose it.
        let time = TimestampMs(values.get("undo").parse().ok()?);
        let viewer = viewer.clone();
        let finding = spawn_blocking(move || {
            let cli = command::cli_of(&viewer.user, Format::Json, Asked::default());
            let changes = journal::visible_to(&viewer.user, &viewer.cluster.name_servers, &cli);
            changes
                .ok()?
                .found
                .into_iter()
                .filter(|change| change.time == time)
                .find_map(|change| change.undo)
        });
        finding.await.ok()??
    } else {
        filled(change.command, &values.all())?
    };
    Some(Filled { change, words, values: values.clone(), viewer: viewer.clone() })
}

/// Runs the command line that the dialog shows and the history records. The result is a list of its rows.
async fn run(
    table: &'static Table,
    words: Vec<String>,
    user: User,
    preview: Arc<Preview>,
) -> CommandOutput {
    let running = spawn_blocking(move || {
        let began = Instant::now();
        let mut cli = command::cli_of(&user, Format::Json, Asked::default());
        cli.out = cli.out.for_change(preview.meter.clone());
        cli.plan = preview.plan.clone();
        let error =
            command::parsed(table, &words).and_then(|(row, matches)| row.run(&matches, &cli)).err();
        let notes = cli.out.collected_notes();
        CommandOutput {
            result: Some(Box::new(cli.out.into_kept())),
            error,
            notes,
            ..CommandOutput::since(began)
        }
    });
    CommandOutput::of(running).await
}

/// Adds `change` to the records, and returns the address of the dialog that undoes it. Blocks.
fn record_change(change: &ConsoleChange, viewer: &Viewer) -> Option<String> {
    if let Err(error) = change.record_in(&viewer.cluster.name_servers) {
        tracing::error!(user = change.user, address = change.address, command = change.command, %error, "a change is missing in the records");
        return None;
    }
    undo_dialog(change)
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
