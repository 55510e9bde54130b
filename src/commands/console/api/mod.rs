//! Serves programs and downloads with exactly the output of a command. Pages do not use this module.

mod outcome;
pub mod panels;

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures_util::stream::{self, BoxStream, StreamExt, select_all};
use maud::Markup;
use serde_json::{Map, Value, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;

use self::outcome::Outcome;
use self::panels::of_page;
use super::data::command;
use super::data::page::Page;
use super::data::template::{Values, filled};
use super::journal;
use super::live::{signed_out_event, until_signed_out};
use super::state::{ConsoleState, Viewer, html};
use rmq_cli::error::{CommandError, Kind};
use rmq_cli::output::Format;
use rmq_cli::output::html::{Asked, encoded, text};
use rmq_util::tasks::{spawn, spawn_blocking};

/// Pause after a panel whose command has panicked.
const AFTER_PANIC: Duration = Duration::from_secs(60);

impl ConsoleState {
    /// Responds with the results of all panels of `page`, or of the panel with the number `only`.
    pub async fn panels(
        &self,
        page: &'static Page,
        only: Option<usize>,
        values: &Values,
        viewer: &Viewer,
    ) -> Response {
        let numbers = (0..of_page(page).len()).filter(|at| only.is_none_or(|only| only == *at));
        let started = |at: usize| Some((&of_page(page)[at], self.start(page, at, values, viewer)?));
        let running: Vec<_> = numbers.filter_map(started).collect();

        let mut results = Map::new();
        let mut markup = Markup::default();
        for (panel, task) in running {
            let Ok(outcome) = task.await else { continue };
            match viewer.format {
                Format::Json => drop(results.insert(panel.heading.to_owned(), outcome.json())),
                _ => markup = outcome.html(viewer.language),
            }
        }
        if viewer.format == Format::Json { json_response(&results.into()) } else { html(markup) }
    }

    /// Responds with the results of `command` as a file.
    /// `format` is `csv`, and any other text means JSON. The status is 404 if `values` lacks words
    /// of the command.
    pub async fn export(
        &self,
        command: &'static str,
        values: &Values,
        viewer: &Viewer,
        format: &str,
    ) -> Response {
        // Without a byte order mark, Excel reads CSV in the encoding of the system.
        let (format, content_type, extension, mark) = match format {
            "csv" => (Format::Csv, "text/csv; charset=utf-8", "csv", "\u{feff}"),
            _ => (Format::Json, "application/json", "json", ""),
        };

        let Some(words) = filled(command, &values.all()) else {
            return StatusCode::NOT_FOUND.into_response();
        };

        let name = words.iter().take_while(|word| !word.starts_with('-')).take(2);
        let name = name.map(|word| encoded(word)).collect::<Vec<_>>().join("-");
        let name = format!("attachment; filename=\"{name}.{extension}\"");

        let Ok(outcome) = spawn_blocking(self.job(words, viewer, format, Asked::default())).await
        else {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        };
        match outcome.into_file() {
            Ok(text) => (
                [(CONTENT_TYPE, content_type), (CONTENT_DISPOSITION, &name)],
                format!("{mark}{text}"),
            )
                .into_response(),
            Err(error) => failure(&error),
        }
    }

    /// Starts to collect the results of a panel; `None` if `values` lacks words of its command.
    fn start(
        &self,
        page: &'static Page,
        number: usize,
        values: &Values,
        viewer: &Viewer,
    ) -> Option<JoinHandle<Outcome>> {
        let panel = of_page(page).get(number)?;
        let words = filled(panel.command, &values.all())?;
        if panel.is_chart {
            let cluster = viewer.cluster.clone();
            let user = viewer.user.clone();
            let format = viewer.format;
            return Some(spawn(async move {
                if !user.sees_history {
                    let reason = "this account may not read the statistics of the cluster";
                    return Outcome::failed(CommandError::usage(reason));
                }
                // The command of a chart is no real command: it lists lines of the history, joined
                // by ` + `.
                let line = |name: &str| (name.to_owned(), json!(cluster.history.line(name)));
                let json = words.join(" ").split(" + ").map(line).collect::<Value>().to_string();
                Outcome::of(if format == Format::Json { json } else { text(&json).0 })
            }));
        }

        let most_rows = panel.most_rows;
        let is_wide = panel.is_wide;
        let language = viewer.language;
        let query = values.query.clone();
        let options = Asked { query, table: number, most_rows, is_wide, language };
        Some(spawn_blocking(self.job(words, viewer, viewer.format, options)))
    }

    /// Returns a blocking function that runs a command for `viewer`.
    fn job(
        &self,
        words: Vec<String>,
        viewer: &Viewer,
        format: Format,
        options: Asked,
    ) -> impl FnOnce() -> Outcome + Send + use<> {
        let table = self.table;
        let user = viewer.user.clone();
        let cluster = viewer.cluster.clone();
        move || {
            let (row, matches) = match command::parsed(table, &words) {
                Ok(parsed) => parsed,
                Err(error) => return Outcome::failed(error),
            };

            let mut view = row.view_args(&matches);
            view.sort_by = Some(options.get("sort").to_owned())
                .filter(|sort| !sort.is_empty())
                .or(view.sort_by);
            let mut cli = command::cli_of(&user, format, options);
            cli.out = cli.out.with_view(view);

            let ended = if words == journal::COMMAND {
                // No broker checks who reads this file, so the console filters the records.
                journal::visible_to(&user, &cluster.name_servers, &cli)
                    .and_then(|changes| cli.out.report(changes))
            } else {
                row.run(&matches, &cli)
            };
            Outcome { text: cli.out.collected(), error: ended.err() }
        }
    }
}

/// Streams the results of all panels until the login of the viewer ends. The browser has no results yet
/// for the panels in `late`.
/// `late` has their numbers, separated by dots. `permit` counts the stream among the open pages.
pub fn results(
    console: Arc<ConsoleState>,
    page: &'static Page,
    values: Arc<Values>,
    viewer: Arc<Viewer>,
    late: &str,
    permit: OwnedSemaphorePermit,
) -> Response {
    let late: Vec<usize> = late.split('.').filter_map(|number| number.parse().ok()).collect();
    let panels = (0..of_page(page).len()).map(|number| {
        let console = console.clone();
        let values = values.clone();
        let viewer = viewer.clone();
        let pause = Duration::from_secs(of_page(page)[number].period);
        let first = if late.contains(&number) { Duration::ZERO } else { pause };
        let state = (first, String::new());
        let results = stream::unfold(state, move |(mut wait, mut last)| {
            let console = console.clone();
            let values = values.clone();
            let viewer = viewer.clone();
            async move {
                loop {
                    tokio::time::sleep(wait).await;
                    // A panel whose form is not filled has no results.
                    let running = console.start(page, number, &values, &viewer)?;
                    let Ok(outcome) = running.await else {
                        wait = AFTER_PANIC;
                        continue;
                    };
                    wait = pause;

                    if !viewer.user.is_admitted().await {
                        return Some((signed_out_event(), (wait, last)));
                    }

                    let html = outcome.html(viewer.language).0;
                    if html != last {
                        last = html;
                        let data = json!({ "panel": number, "html": last }).to_string();
                        return Some((Ok(Event::default().data(data)), (wait, last)));
                    }
                }
            }
        });
        results.boxed()
    });
    let panels: Vec<BoxStream<'static, Result<Event, !>>> = panels.collect();
    until_signed_out(select_all(panels).boxed(), &viewer, permit)
}

pub fn failure(error: &CommandError) -> Response {
    let status = match error.kind {
        Kind::Usage => StatusCode::BAD_REQUEST,
        Kind::NotFound => StatusCode::NOT_FOUND,
        Kind::Refused => StatusCode::FORBIDDEN,
        _ => StatusCode::BAD_GATEWAY,
    };
    (status, format!("{error}\n")).into_response()
}

pub fn json_response(value: &Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}
