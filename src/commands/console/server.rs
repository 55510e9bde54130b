//! Answers the requests of browsers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Extension, Query, RawPathParams, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Form, Router};
use serde_json::{Map, Value};
use tokio::time::{Instant, timeout_at};

use super::entrance::{enter, identify, sign_in, sign_in_form, sign_out};
use super::layout::{Section, Values};
use super::live;
use super::pages::{PAGES, Page};
use super::site::{Site, Viewer, html};
use super::template::filled;
use crate::commands::cli::error::Kind;
use crate::commands::output::Format;
use crate::commands::output::html::{Asked, encoded};
use crate::engine::util::generics::CollectSorted;
use crate::engine::util::monitor::Monitor;

/// A page waits no longer for its panels. The browser gets the missing ones later.
const PATIENCE: Duration = Duration::from_millis(150);

/// Limit for everything else. Commands end earlier by themselves.
const LONGEST: Duration = Duration::from_secs(3600);

/// Path of the login form.
pub const SIGN_IN: &str = "/sign-in";

/// Most bytes in the form of a login.
const LONGEST_LOGIN: usize = 64 << 10;

/// All pages.
pub fn router(site: Arc<Site>) -> Router {
    let css = || async { ([(CONTENT_TYPE, "text/css")], include_str!("static/console.css")) };
    let js = || async { ([(CONTENT_TYPE, "text/javascript")], include_str!("static/console.js")) };
    let mut pages = Router::new();
    for page in PAGES {
        let show = async |State(site): State<Arc<Site>>,
                          Extension(viewer): Extension<Arc<Viewer>>,
                          path: RawPathParams,
                          Query(query): Query<BTreeMap<String, String>>| {
            let values = Values { path: owned(&path), query };
            site.answer(page, values, viewer).await
        };
        let change = async |State(site): State<Arc<Site>>,
                            Extension(viewer): Extension<Arc<Viewer>>,
                            path: RawPathParams,
                            Form(query): Form<BTreeMap<String, String>>| {
            let values = Values { path: owned(&path), query };
            site.change(page, &values, &viewer).await
        };
        pages = pages.route(page.path, get(show).post(change));
    }
    let monitor = Arc::new(Monitor::new(&site));
    pages
        .layer(from_fn_with_state(site.clone(), identify))
        .route("/console.css", get(css))
        .route("/console.js", get(js))
        .route(SIGN_IN, get(sign_in_form).post(sign_in).layer(DefaultBodyLimit::max(LONGEST_LOGIN)))
        .route("/sign-out", post(sign_out))
        .layer(from_fn_with_state((site.clone(), monitor), enter))
        .with_state(site)
}

fn owned(path: &RawPathParams) -> BTreeMap<String, String> {
    path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect_sorted()
}

impl Site {
    /// Answers a request for a page, for a part of it, or for the preview of a change.
    async fn answer(
        self: Arc<Self>,
        page: &'static Page,
        mut values: Values,
        viewer: Arc<Viewer>,
    ) -> Response {
        values.query.remove("language");
        if let Some(late) = values.query.remove("live") {
            return match self.live_pages.clone().try_acquire_owned() {
                Ok(permit) => live::results(self, page, Arc::new(values), viewer, &late, permit),
                Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            };
        }
        if values.query.contains_key("change") && viewer.user.may_change {
            return self.preview(page, &values, &viewer).await;
        }
        let only = values.query.remove("panel").and_then(|number| number.parse::<usize>().ok());
        match values.query.remove("as").zip(only) {
            Some((format, number)) => self.export(page, number, &values, &viewer, &format).await,
            None => self.show(page, only, &values, &viewer).await,
        }
    }

    /// Answers with all panels of `page`, or with one of them.
    async fn show(
        &self,
        page: &'static Page,
        only: Option<usize>,
        values: &Values,
        viewer: &Viewer,
    ) -> Response {
        let numbers =
            (0..page.panels.len()).filter(|number| only.is_none_or(|only| only == *number));
        let running: Vec<_> = numbers
            .map(|number| (number, self.start(page, number, values, viewer).unzip()))
            .collect();
        let is_patient = only.is_some() || viewer.format == Format::Json;
        let deadline = Instant::now() + if is_patient { LONGEST } else { PATIENCE };
        let mut sections = Vec::new();
        for (number, (words, task)) in running {
            let outcome = match task {
                Some(task) => timeout_at(deadline, task).await.ok().and_then(Result::ok),
                None => None,
            };
            sections.push(Section { panel: &page.panels[number], number, words, outcome });
        }
        if viewer.format == Format::Json {
            return json(&sections);
        }
        let reader = self.reader(&viewer.user, viewer.language);
        if only.is_some() {
            return html(reader.results(&sections, values));
        }
        let mut content = reader.panels(&sections, values);
        if viewer.user.may_change {
            content.0.push_str(&reader.changes(page, values).0);
        }
        html(reader.page(page, &content, values))
    }

    /// Answers with the results of a panel as a file.
    async fn export(
        &self,
        page: &'static Page,
        number: usize,
        values: &Values,
        viewer: &Viewer,
        format: &str,
    ) -> Response {
        // Without a byte order mark, Excel reads CSV in the encoding of the system.
        let (format, kind, ending, mark) = match format {
            "csv" => (Format::Csv, "text/csv; charset=utf-8", "csv", "\u{feff}"),
            _ => (Format::Json, "application/json", "json", ""),
        };
        let words = page.panels.get(number).and_then(|panel| filled(panel.command, &values.all()));
        let Some(words) = words else { return StatusCode::NOT_FOUND.into_response() };
        let name = words.iter().take_while(|word| !word.starts_with('-')).take(2);
        let name = name.map(|word| encoded(word)).collect::<Vec<_>>().join("-");
        let name = format!("attachment; filename=\"{name}.{ending}\"");
        let Ok(outcome) = self.run(words, viewer.user.clone(), format, Asked::default()).await
        else {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        };
        match outcome.into_file() {
            Ok(text) => {
                ([(CONTENT_TYPE, kind), (CONTENT_DISPOSITION, &name)], format!("{mark}{text}"))
                    .into_response()
            }
            Err(error) => (status_of(error.kind), format!("{error}\n")).into_response(),
        }
    }
}

fn status_of(kind: Kind) -> StatusCode {
    match kind {
        Kind::Usage => StatusCode::BAD_REQUEST,
        Kind::NotFound => StatusCode::NOT_FOUND,
        Kind::Refused => StatusCode::FORBIDDEN,
        _ => StatusCode::BAD_GATEWAY,
    }
}

/// The results of each command by its heading.
fn json(sections: &[Section]) -> Response {
    let results = sections.iter().filter_map(|section| {
        Some((section.panel.heading.to_owned(), section.outcome.as_ref()?.json()))
    });
    let text = Value::Object(results.collect::<Map<_, _>>()).to_string();
    ([(CONTENT_TYPE, "application/json")], text).into_response()
}
