//! Gives a view the results of commands, the values of its address, and the language of its reader.
//!
//! A view is a function that renders a page and never waits. It gets the results that are available,
//! and a request for a missing result starts its command. When a command ends, the view is rendered
//! again. The server waits briefly for such results before it sends the page, and sends later ones as
//! updates.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::future::select_all;
use maud::Markup;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::data::cache::{CommandOutput, Key};
use rmq_cli::output::language::chinese;
use rmq_util::tasks::join_all;

use super::data::history::History;
use super::data::page::Page;
use super::data::source::{AnySource, ON_DEMAND, Source};
use super::data::sources::BROKERS;
use super::data::template::{Values, filled};
use super::state::{ConsoleState, Viewer, html};
use rmq_cli::error::{CommandError, Kind};
use rmq_cli::output::html::{encoded, with_code};

/// Longest time for which a page waits for results. The browser gets missing results later.
const CONTENT_TIMEOUT: Duration = Duration::from_millis(80);
/// Time for the result that decides whether the subject of a page exists.
const SUBJECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for all results, if the address has `wait`.
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// A new page runs its commands again if their results are older.
const FRESH: Duration = Duration::from_secs(1);
/// An open page pauses between two runs of a command for at least this multiple of its duration.
const SLOW_PAUSE: u32 = 3;
/// Longest and shortest time between two renderings of an open page.
const TICK: Duration = Duration::from_secs(2);
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);

/// Draws a whole page.
pub type View<'v> = &'v (dyn Fn(&Scene) -> Markup + Sync);

/// How much a page needs a result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// The page does not wait.
    Aside,
    Content,
    /// The status of the response depends on the result.
    Subject,
}

/// The results that one page has used, and the commands that it waits for.
#[derive(Default)]
pub struct Feed {
    is_live: bool,
    /// Whether the page waits for new results although it has older results.
    waits_for_all: bool,
    /// The results that the page has already used, by command.
    held: HashMap<Vec<String>, Arc<CommandOutput>>,
    running: Vec<(Need, watch::Receiver<()>)>,
    is_missing: bool,
    /// Time since the request for a new page.
    waited: Duration,
}

impl Feed {
    /// For a page that a browser has open.
    pub fn live() -> Self {
        Self { is_live: true, ..Self::default() }
    }

    /// Waits until the page may look different.
    pub async fn next_results(&mut self) {
        let ends: Vec<_> =
            self.running.iter_mut().map(|(_, end)| Box::pin(end.changed())).collect();
        if ends.is_empty() {
            sleep(TICK).await
        } else {
            drop(timeout(TICK, select_all(ends)).await)
        }
        sleep(SHORTEST_PAUSE).await;
    }
}

/// Renders `view` with the results that are available now.
pub fn draw(
    console: &ConsoleState,
    page: &'static Page,
    values: &Values,
    viewer: &Viewer,
    feed: &mut Feed,
    view: View,
) -> Markup {
    feed.running.clear();
    feed.is_missing = false;
    let scene = Scene { console, page, values, viewer, feed: RefCell::new(std::mem::take(feed)) };
    let markup = view(&scene);
    *feed = scene.feed.into_inner();
    markup
}

/// Responds with `view`, after a short wait for its results.
pub async fn respond(
    console: &ConsoleState,
    page: &'static Page,
    values: &Values,
    viewer: &Viewer,
    view: View<'_>,
) -> Response {
    let waits_for_all = values.query.contains_key("wait");
    let began = Instant::now();
    let mut feed = Feed { waits_for_all, ..Feed::default() };
    loop {
        feed.waited = began.elapsed();
        let markup = draw(console, page, values, viewer, &mut feed, view);

        let need = feed.running.iter().map(|(need, _)| *need).max().unwrap_or(Need::Aside);
        let wait = match need {
            Need::Aside => Duration::ZERO,
            _ if waits_for_all => LONGEST_WAIT,
            Need::Content => CONTENT_TIMEOUT,
            Need::Subject => SUBJECT_TIMEOUT,
        };
        if began.elapsed() >= wait {
            let status = if feed.is_missing { StatusCode::NOT_FOUND } else { StatusCode::OK };
            return (status, html(markup)).into_response();
        }

        let ends = feed.running.iter_mut().filter(|(other, _)| *other == need);
        let ends: Vec<_> = ends.map(|(_, end)| end.changed()).collect();
        drop(timeout_at(began + wait, join_all(ends)).await);
    }
}

/// The results of a command, as far as they have arrived.
pub struct Data<T>(Fetched, PhantomData<T>);

impl<T: 'static> Data<T> {
    pub fn get(&self) -> Option<&T> {
        self.output.as_ref()?.get()
    }
}

impl<T: 'static> Data<Vec<T>> {
    pub fn rows(&self) -> &[T] {
        self.get().map_or(&[], Vec::as_slice)
    }
}

impl<T> Deref for Data<T> {
    type Target = Fetched;

    fn deref(&self) -> &Fetched {
        &self.0
    }
}

/// The part of [`Data`] that does not depend on the type of the results.
pub struct Fetched {
    pub source: AnySource,
    pub words: Vec<String>,
    pub output: Option<Arc<CommandOutput>>,
}

impl Fetched {
    pub fn error(&self) -> Option<&CommandError> {
        self.output.as_ref()?.error.as_ref()
    }

    pub fn is_late(&self) -> bool {
        self.output.is_none()
    }

    /// Whether there are results, which can be incomplete.
    pub fn is_known(&self) -> bool {
        self.output.as_ref().is_some_and(|output| output.result.is_some())
    }

    /// Whether the results are an empty list.
    pub fn is_empty(&self) -> bool {
        self.output.as_ref().is_some_and(|output| output.bytes == "[]".len())
    }

    /// Whether the command has reported that something does not exist.
    pub fn is_not_found(&self) -> bool {
        self.error().is_some_and(|error| error.kind == Kind::NotFound)
    }
}

/// Everything that a view can use.
pub struct Scene<'s> {
    console: &'s ConsoleState,
    pub page: &'static Page,
    pub values: &'s Values,
    pub viewer: &'s Viewer,
    feed: RefCell<Feed>,
}

impl Scene<'_> {
    /// The results of `source`, with the values of the address.
    pub fn load<T>(&self, source: Source<T>) -> Data<T> {
        self.load_with(source, &[])
    }

    /// Like [`Scene::load`], with other values for some gaps.
    pub fn load_with<T>(&self, source: Source<T>, others: &[(&str, &str)]) -> Data<T> {
        Data(self.data(source.any, &self.values_with(others), Need::Content), source.result)
    }

    /// Like [`Scene::load`], for results that must not delay the page.
    pub fn peek<T>(&self, source: Source<T>) -> Data<T> {
        Data(self.data(source.any, &self.values.path, Need::Aside), source.result)
    }

    /// Like [`Scene::load`], for the result that shows whether the subject of the page exists.
    pub fn require<T>(&self, source: Source<T>) -> Data<T> {
        self.require_with(source, &[])
    }

    /// Like [`Scene::require`], with other values for some gaps.
    pub fn require_with<T>(&self, source: Source<T>, others: &[(&str, &str)]) -> Data<T> {
        Data(self.data(source.any, &self.values_with(others), Need::Subject), source.result)
    }

    fn values_with(&self, others: &[(&str, &str)]) -> BTreeMap<String, String> {
        let mut values = self.values.all();
        values.extend(others.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        values
    }

    /// Returns the best available result of `source`, and starts its command if the result is missing or too old.
    fn data(&self, source: AnySource, values: &BTreeMap<String, String>, need: Need) -> Fetched {
        let Some(words) = filled(source.command, values) else {
            let output = CommandOutput::failed(CommandError::usage("the address is incomplete"));
            return Fetched { source, words: Vec::new(), output: Some(Arc::new(output)) };
        };

        let mut feed = self.feed.borrow_mut();
        let period = Duration::from_secs(source.period);
        let held = feed.held.get(&words).cloned();
        // In a large cluster, a slow command must not keep the brokers busy all the time.
        let pause = |held: &CommandOutput| period.max(held.took * SLOW_PAUSE);
        if held.as_ref().is_some_and(|held| !feed.is_live || held.ended.elapsed() < pause(held)) {
            return Fetched { source, words, output: held };
        }

        let Viewer { user, cluster, .. } = self.viewer;
        let context = cluster.context.clone();
        let is_account = user.is_account;
        let key = Key {
            context,
            user: user.name.clone(),
            is_account,
            browser: user.browser,
            words: words.clone(),
        };
        let age = if feed.is_live || need == Need::Aside { period } else { FRESH + feed.waited };
        let entry = self
            .console
            .cache
            .get(key, age, || self.console.fetch(source, values.clone(), self.viewer));
        let Some(running) = entry.running else {
            feed.held.extend(entry.last.clone().map(|output| (words.clone(), output)));
            return Fetched { source, words, output: entry.last };
        };
        // While the command runs, show the previous result. Exceptions: an on-demand result would never be
        // replaced, and an old error about the subject could cause a wrong 404.
        let is_usable = |last: &Arc<CommandOutput>| need != Need::Subject || last.error.is_none();
        let output =
            entry.last.filter(|last| source.period < ON_DEMAND && is_usable(last)).or(held);

        // With a previous result, the page waits at most briefly, and not at all for a slow command.
        let need = match &output {
            Some(last) if last.took > CONTENT_TIMEOUT && !feed.waits_for_all => Need::Aside,
            Some(_) => need.min(Need::Content),
            None => need,
        };
        feed.running.push((need, running));
        Fetched { source, words, output }
    }

    /// Gives the response the status 404.
    pub fn set_missing(&self) {
        self.feed.borrow_mut().is_missing = true;
    }

    /// The recorded metrics, unless the brokers refuse their statistics to this user.
    pub fn history(&self) -> Option<&History> {
        if !self.viewer.user.sees_history {
            return None;
        }
        let brokers = self.load(BROKERS);
        let is_refused =
            brokers.rows().iter().any(|row| row.error.as_ref().is_some_and(|error| error.refused));
        let is_shown = brokers.rows().iter().any(|row| row.load.is_some());
        if is_shown && !is_refused { Some(&self.viewer.cluster.history) } else { None }
    }

    /// The value of `name` in the address; empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.values.get(name)
    }

    /// The address of this page, without a query.
    pub fn path(&self) -> String {
        let part = |part: &str| match part.strip_prefix('{') {
            Some(name) => encoded(self.get(name.trim_end_matches('}'))),
            None => part.to_owned(),
        };
        let path = self.page.path.split('/').map(part).collect::<Vec<_>>().join("/");
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// The address of this page with other values. Empty values are left out.
    pub fn with(&self, others: &[(&str, &str)]) -> String {
        let kept = self.values.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let kept = kept
            .filter(|(name, _)| *name != "wait" && others.iter().all(|(other, _)| other != name));
        address(&self.path(), kept.chain(others.iter().copied()))
    }

    /// Returns a fixed text in the language of the reader.
    pub fn say(&self, english: &'static str) -> &'static str {
        self.viewer.language.say(english)
    }

    /// Like [`Scene::say`]. `{0}`, `{1}` and so on are replaced by `parts`.
    pub fn fill(&self, english: &'static str, parts: &[&dyn Display]) -> String {
        let part = |piece| match piece {
            chinese::Piece::Text(text) => text.to_owned(),
            chinese::Piece::Hole(name) => name
                .parse()
                .ok()
                .and_then(|at: usize| parts.get(at))
                .map_or_else(String::new, |p| p.to_string()),
        };
        chinese::pieces(self.say(english)).into_iter().map(part).collect()
    }

    /// Returns a text of a command in the language of the reader, with its commands as code.
    pub fn translate(&self, english: &str) -> Markup {
        let text = self.viewer.language.translate(english);
        with_code(&text)
    }
}

/// An address with a query. Empty values are left out.
pub fn address<'q>(path: &str, query: impl IntoIterator<Item = (&'q str, &'q str)>) -> String {
    let pairs = query.into_iter().filter(|(_, value)| !value.is_empty());
    let pairs: Vec<_> =
        pairs.map(|(name, v)| format!("{}={}", encoded(name), encoded(v))).collect();
    if pairs.is_empty() { path.to_owned() } else { format!("{path}?{}", pairs.join("&")) }
}
