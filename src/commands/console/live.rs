//! Sends a page to the browser whenever its content changes (server-sent events).

use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::stream::{self, BoxStream, StreamExt};
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::data::page::Page;
use super::data::template::Values;
use super::scene::{self, Feed};
use super::state::{ConsoleState, Viewer};
use super::views::{self, Content};

/// Responds with the event that makes a page ask its user to sign in again.
pub fn signed_out() -> Response {
    Sse::new(stream::iter([signed_out_event()])).into_response()
}

pub fn signed_out_event() -> Result<Event, !> {
    // Browsers ignore an event without data.
    Ok(Event::default().event("signed-out").data("signed-out"))
}

/// Streams the HTML of `page` until the login of the viewer ends.
pub fn page(
    console: Arc<ConsoleState>,
    (content, page): &'static (Content, Page),
    values: Values,
    viewer: Arc<Viewer>,
    permit: OwnedSemaphorePermit,
) -> Response {
    let shared = Arc::new((console, values, viewer.clone()));
    let pages = stream::unfold((Feed::live(), String::new()), move |(mut feed, last)| {
        let shared = shared.clone();
        async move {
            let (console, values, viewer) = &*shared;
            loop {
                if !last.is_empty() {
                    feed.next_results().await;
                }
                let html = scene::draw(console, page, values, viewer, &mut feed, &|s| {
                    views::page(s, *content)
                })
                .into_string();

                // A console without a login can get an account while the page is open.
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

pub fn until_signed_out(
    results: BoxStream<'static, Result<Event, !>>,
    viewer: &Viewer,
    permit: OwnedSemaphorePermit,
) -> Response {
    // The stream owns the permit, which is released when the browser disconnects.
    let results = results.map(move |event| {
        let _ = &permit;
        event
    });

    let signed_out = viewer.user.signed_out().shared();
    let last = stream::once(signed_out.clone()).map(|()| signed_out_event());
    let results = results.take_until(signed_out).chain(last);
    Sse::new(results).keep_alive(KeepAlive::default()).into_response()
}
