//! What all pages of the console use: the commands, the logins, and the history of the cluster.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use maud::Markup;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::access::{Access, User};
use super::chart;
use super::history::{History, Line};
use super::journal;
use super::layout::{Reader, Values};
use super::pages::Page;
use super::panel::{self, Outcome};
use super::template::filled;
use crate::commands::cli::invocation::Cli;
use crate::commands::output::Format;
use crate::commands::output::html::Asked;
use crate::commands::output::language::Language;
use crate::commands::parser::Table;
use crate::engine::util::generics::{spawn, spawn_blocking};
use crate::engine::util::monitor::{Labels, Metrics, Monitored};

/// Limit for the pages in browsers that receive new results at the same time.
pub const MOST_LIVE_PAGES: usize = 100;

/// What all pages use.
pub struct Site {
    pub table: &'static Table,
    /// Addresses of the name servers.
    pub name_servers: String,
    pub access: Access,
    pub history: Arc<History>,
    /// Names of this machine in addresses of pages, besides `localhost`.
    pub hosts: Vec<String>,
    /// Whether `/metrics`, `/healthz` and `/readyz` are served.
    pub is_monitored: bool,
    pub live_pages: Arc<Semaphore>,
}

/// Who sends a request, and how the answer is written.
pub struct Viewer {
    pub user: User,
    pub language: Language,
    pub format: Format,
    /// Address of the browser.
    pub address: String,
}

impl Site {
    /// For whom pages are written.
    pub fn reader<'r>(&'r self, user: &'r User, language: Language) -> Reader<'r> {
        Reader { user, language, name_servers: &self.name_servers }
    }

    /// Starts to collect the results of a panel. Returns the words of its command too; `None` if `values`
    /// lacks some of them.
    pub fn start(
        &self,
        page: &'static Page,
        number: usize,
        values: &Values,
        viewer: &Viewer,
    ) -> Option<(Vec<String>, JoinHandle<Outcome>)> {
        let panel = page.panels.get(number)?;
        let words = filled(panel.command, &values.all())?;
        let (format, language) = (viewer.format, viewer.language);
        if panel.is_chart {
            let (history, names) = (self.history.clone(), words.join(" "));
            let user = viewer.user.clone();
            let drawn = spawn(async move {
                // Brokers show their figures to every account, but the history may have been recorded
                // with an account while this user has none.
                if user.is_refused_by_brokers().await {
                    return Outcome::refused(
                        "the brokers refuse this user; sign in with an account",
                    );
                }
                let lines = names.split(" + ").map(|name| (name.to_owned(), history.line(name)));
                let lines: Vec<(String, Line)> = lines.collect();
                Outcome::of(match format {
                    Format::Json => chart::data(&lines).to_string(),
                    _ => chart::drawn(&lines, language).0,
                })
            });
            return Some((words, drawn));
        }
        let (most_rows, is_wide) = (panel.most_rows, panel.is_wide);
        let query = values.query.clone();
        let asked = Asked { query, table: number, most_rows, is_wide, language };
        let running = self.run(words.clone(), viewer.user.clone(), format, asked);
        Some((words, running))
    }

    /// Runs a command for `user` on a thread of its own.
    pub fn run(
        &self,
        words: Vec<String>,
        user: User,
        format: Format,
        asked: Asked,
    ) -> JoinHandle<Outcome> {
        let (table, name_servers) = (self.table, self.name_servers.clone());
        spawn_blocking(move || {
            let global = user.global.clone();
            if words != journal::COMMAND {
                return panel::run(table, global, &words, format, asked);
            }
            // No broker checks who reads this file.
            let show = |cli: &Cli| journal::show_to(&user, table, &name_servers, cli);
            panel::run_with(table, global, &words, format, asked, &|_, _, cli| show(cli))
        })
    }
}

/// The console repeats the newest figures of the cluster, for clusters whose brokers have no `/metrics`.
impl Monitored for Site {
    fn is_monitored(&self) -> bool {
        self.is_monitored
    }

    fn labels(&self) -> Labels {
        vec![("node_type", "console".to_owned())]
    }

    fn collect(&self, metrics: &mut Metrics) {
        let newest = self.history.newest();
        let of = |name: &str, label: &'static str| {
            let lines = newest.iter().filter_map(|(line, figure)| {
                let name = line.strip_prefix(name)?.strip_prefix(' ')?;
                Some((vec![(label, name.to_owned())], f64::from(*figure)))
            });
            lines.collect::<Vec<_>>()
        };
        let help = "Messages that a consumer group has not consumed yet";
        metrics.gauges("rocketmq_consumer_lag_messages", help, of("lag of", "consumer_group"));
        let help = "Messages stored per second";
        metrics.gauges("rmq_topic_messages_in_rate", help, of("in of", "topic"));
        let total = |name| newest.iter().find(|(line, _)| line == name).map(|(_, f)| f64::from(*f));
        for (name, metric, help) in [
            ("in", "rmq_messages_in_rate", "Messages stored per second"),
            ("out", "rmq_messages_out_rate", "Messages delivered per second"),
            ("dead letters", "rmq_dead_letters", "Dead-letter messages"),
        ] {
            metrics.gauges(metric, help, total(name).map(|total| (Labels::new(), total)));
        }
    }

    fn problem(&self) -> Option<String> {
        None
    }
}

/// Answers with a page or a part of it.
pub fn html(markup: Markup) -> Response {
    ([(CONTENT_TYPE, "text/html; charset=utf-8")], markup.0).into_response()
}

/// Refuses a request.
pub fn refused(reason: &'static str) -> Response {
    (StatusCode::FORBIDDEN, format!("{reason}\n")).into_response()
}
