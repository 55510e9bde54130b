//! Routes the requests of browsers to the pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Extension, Query, RawPathParams, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Form, Router};
use serde_json::json;

use super::api::{self, failure, json_response, panels};
use super::data::cache::CommandOutput;
use super::data::page::{NOT_FOUND, Page};
use super::data::sources::{MESSAGE, SOURCES, download_command};
use super::data::template::{Values, filled};
use super::middleware::{enter, identify, sign_in, sign_in_form, sign_out};
use super::pages::PAGES;
use super::state::{ConsoleState, Viewer};
use super::views::Content;
use super::views::message::body_of;
use super::{live, scene, views};
use rmq_cli::output::Format;
use rmq_cli::output::html::encoded;
use rmq_messages::message_view::MessageView;
use rmq_util::monitor::Monitor;

/// Path of the login form.
pub const SIGN_IN: &str = "/sign-in";

/// Most bytes in the form of a login.
const LONGEST_LOGIN: usize = 64 << 10;

type Pairs = Vec<(String, String)>;

/// All pages.
pub fn router(console: Arc<ConsoleState>) -> Router {
    let css = || async { ([(CONTENT_TYPE, "text/css")], include_str!("static/console.css")) };
    let js = || async { ([(CONTENT_TYPE, "text/javascript")], include_str!("static/console.js")) };
    let mut pages = Router::new();

    for entry @ (_, page) in PAGES {
        let show = async |State(console): State<Arc<ConsoleState>>,
                          Extension(viewer): Extension<Arc<Viewer>>,
                          path: RawPathParams,
                          Query(query): Query<Pairs>| {
            let values = console.values(&path, query);
            console.handle(entry, values, viewer).await
        };
        let change = async |State(console): State<Arc<ConsoleState>>,
                            Extension(viewer): Extension<Arc<Viewer>>,
                            path: RawPathParams,
                            Form(form): Form<Pairs>| {
            let values = console.values(&path, form);
            console.change(page, &values, &viewer).await
        };
        pages = pages.route(page.path, get(show).post(change));
    }

    let monitor = Arc::new(Monitor::new(&console));
    pages
        .route("/progress", get(progress))
        .fallback(not_found)
        // A layer applies only to the routes above it, so the routes below need no login.
        .layer(from_fn_with_state(console.clone(), identify))
        .route("/console.css", get(css))
        .route("/console.js", get(js))
        .route(SIGN_IN, get(sign_in_form).post(sign_in).layer(DefaultBodyLimit::max(LONGEST_LOGIN)))
        .route("/sign-out", post(sign_out))
        .layer(from_fn_with_state((console.clone(), monitor), enter))
        .with_state(console)
}

async fn not_found(
    State(console): State<Arc<ConsoleState>>,
    Extension(viewer): Extension<Arc<Viewer>>,
) -> Response {
    if viewer.format == Format::Json {
        return StatusCode::NOT_FOUND.into_response();
    }
    scene::respond(&console, &NOT_FOUND, &Values::default(), &viewer, &views::not_found).await
}

/// Responds with the progress of the change whose form has this token.
async fn progress(
    State(console): State<Arc<ConsoleState>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let meter = query.get("token").and_then(|token| console.previews.meter(token));
    let (done, total) = meter.map_or((0, None), |meter| *meter.lock());
    json_response(&json!({ "done": done, "total": total }))
}

impl ConsoleState {
    fn values(&self, path: &RawPathParams, pairs: Pairs) -> Values {
        let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut query = BTreeMap::<String, String>::new();
        for (name, value) in pairs {
            match query.get_mut(&name) {
                // Each selected message has a check box of this name.
                Some(ids) if name == "ids" => ids.extend([" ", &value]),
                // A key has no spaces, but a pasted one often ends with one.
                _ if name == "key" => drop(query.insert(name, value.trim().to_owned())),
                _ => drop(query.insert(name, value)),
            }
        }
        query.retain(|name, _| name != "language" && name != "context");
        Values { path: path.collect(), query, proto: self.proto.clone() }
    }

    /// Handles a request for a page, its updates, its data, or the preview of a change.
    async fn handle(
        self: Arc<Self>,
        entry @ (content, page): &'static (Content, Page),
        mut values: Values,
        viewer: Arc<Viewer>,
    ) -> Response {
        // `live=page` streams the HTML of the page. Any other value streams the panels of the API,
        // and lists the panels that have no results yet.
        if let Some(late) = values.query.remove("live") {
            return match self.live_pages.clone().try_acquire_owned() {
                Ok(permit) if late == "page" => live::page(self, entry, values, viewer, permit),
                Ok(permit) => api::results(self, page, Arc::new(values), viewer, &late, permit),
                Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            };
        }

        if values.query.contains_key("change") && viewer.user.may_change {
            return self.preview(page, &values, &viewer, None).await;
        }

        // `panel` or `source` selects the data, and `as` selects the format of a download.
        let only = values.query.remove("panel").and_then(|number| number.parse::<usize>().ok());
        let source =
            SOURCES.iter().find(|known| known.name.eq_ignore_ascii_case(values.get("source")));
        let panel = only.and_then(|number| panels::of_page(page).get(number));
        let command = panel.map(|panel| panel.command).or(source.map(download_command));
        match (values.get("as"), command) {
            ("body", _) if filled(MESSAGE.any.command, &values.all()).is_none() => {
                StatusCode::NOT_FOUND.into_response()
            }
            ("body", _) => self.download_body(&values, &viewer).await,
            ("", _) | (_, None) if only.is_some() || viewer.format == Format::Json => {
                self.panels(page, only, &values, &viewer).await
            }
            ("", _) | (_, None) => {
                scene::respond(&self, page, &values, &viewer, &|s| views::page(s, *content)).await
            }
            (format, Some(command)) => self.export(command, &values, &viewer, format).await,
        }
    }

    /// Responds with the bytes of the body of a message.
    async fn download_body(&self, values: &Values, viewer: &Viewer) -> Response {
        let output = CommandOutput::of(self.fetch(MESSAGE.any, values.all(), viewer)).await;
        let Some(message) = output.get::<MessageView>() else {
            return output.error.as_ref().map_or(StatusCode::NOT_FOUND.into_response(), failure);
        };
        let name = format!("attachment; filename=\"{}.bin\"", encoded(values.get("id")));
        let headers = [(CONTENT_TYPE, "application/octet-stream"), (CONTENT_DISPOSITION, &name)];
        (headers, body_of(message)).into_response()
    }
}
