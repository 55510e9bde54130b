//! Sends a page, or the results of its panels, to the browser as soon as they differ (server-sent events).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::stream::{self, BoxStream, StreamExt, select_all};
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::data::template::Values;
use super::pages::Page;
use super::scene::{self, Feed};
use super::site::{Site, Viewer};
use super::views;

/// Pause after a panel whose command has panicked.
const AFTER_PANIC: Duration = Duration::from_secs(60);

/// Tells a page that its user has to sign in again.
pub fn signed_out() -> Response {
    Sse::new(stream::iter([signed_out_event()])).into_response()
}

fn signed_out_event() -> Result<Event, Infallible> {
    // Browsers ignore an event without data.
    Ok(Event::default().event("signed-out").data("signed-out"))
}

/// Streams the results of all panels until the login of the viewer ends. The browser has no results yet
/// for the panels in `late`.
pub fn results(
    site: Arc<Site>,
    page: &'static Page,
    values: Arc<Values>,
    viewer: Arc<Viewer>,
    late: &str,
    permit: OwnedSemaphorePermit,
) -> Response {
    let late: Vec<usize> = late.split('.').filter_map(|number| number.parse().ok()).collect();
    let panels = (0..page.panels.len()).map(|number| {
        let (site, values, viewer) = (site.clone(), values.clone(), viewer.clone());
        let pause = Duration::from_secs(page.panels[number].period);
        let first = if late.contains(&number) { Duration::ZERO } else { pause };
        let state = (first, String::new());
        let results = stream::unfold(state, move |(mut wait, mut last)| {
            let (site, values, viewer) = (site.clone(), values.clone(), viewer.clone());
            async move {
                loop {
                    tokio::time::sleep(wait).await;
                    // A panel whose form is not filled has no results.
                    let running = site.start(page, number, &values, &viewer)?;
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
    let panels: Vec<BoxStream<'static, Result<Event, Infallible>>> = panels.collect();
    until_signed_out(select_all(panels).boxed(), &viewer, permit)
}

/// Streams the HTML of `page` until the login of the viewer ends.
pub fn page(
    site: Arc<Site>,
    page: &'static Page,
    values: Values,
    viewer: Arc<Viewer>,
    permit: OwnedSemaphorePermit,
) -> Response {
    let shared = Arc::new((site, values, viewer.clone()));
    let pages = stream::unfold((Feed::live(), String::new()), move |(mut feed, last)| {
        let shared = shared.clone();
        async move {
            let (site, values, viewer) = &*shared;
            loop {
                if !last.is_empty() {
                    feed.next_results().await;
                }
                let html = scene::draw(site, page, values, viewer, &mut feed, &views::page).0;
                if !viewer.user.is_admitted().await {
                    return Some((signed_out_event(), (feed, html)));
                }
                if html != last {
                    let data = json!({ "html": html }).to_string();
                    return Some((Ok(Event::default().data(data)), (feed, html)));
                }
            }
        }
    });
    until_signed_out(pages.boxed(), &viewer, permit)
}

fn until_signed_out(
    results: BoxStream<'static, Result<Event, Infallible>>,
    viewer: &Viewer,
    permit: OwnedSemaphorePermit,
) -> Response {
    // The permit is given back when the browser leaves.
    let results = results.map(move |event| {
        let _ = &permit;
        event
    });
    let signed_out = viewer.user.signed_out().shared();
    let last = stream::once(signed_out.clone()).map(|()| signed_out_event());
    let results = results.take_until(signed_out).chain(last);
    Sse::new(results).keep_alive(KeepAlive::default()).into_response()
}
