//! The state that all pages of the console share: the commands, the sessions, the cache and the clusters.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use maud::Markup;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::access::{Access, User};
use super::data::cache::{Cache, CommandOutput};
use super::data::clusters::{Cluster, Clusters};
use super::data::source::AnySource;
use super::previews::Previews;

use rmq_cli::output::Format;
use rmq_cli::output::language::Language;
use rmq_cli::parser::Table;
use rmq_util::monitor::{Labels, Metrics, Monitored};
use rmq_util::tasks::spawn_blocking;

/// Limit for the pages in browsers that receive new results at the same time.
pub const MAX_LIVE_PAGES: usize = 100;

/// The state of one console server.
pub struct ConsoleState {
    pub table: &'static Table,
    pub clusters: Clusters,
    pub access: Access,
    pub cache: Arc<Cache>,
    pub previews: Previews,
    /// The `.proto` file with the types of bodies.
    pub proto: Option<String>,
    /// Whether `admin` and `viewer` can switch to all contexts.
    pub has_all_contexts: bool,
    /// Name of the cookie with the context. Browsers send cookies to all ports of a host.
    pub context_cookie: String,
    /// Names of this machine in addresses of pages, besides `localhost`.
    pub hosts: Vec<String>,
    /// Whether `/metrics`, `/healthz` and `/readyz` are served.
    pub is_monitored: bool,
    pub live_pages: Arc<Semaphore>,
}

/// The sender of a request, and the language and format of the response.
pub struct Viewer {
    pub user: User,
    pub language: Language,
    pub format: Format,
    /// Address of the browser.
    pub address: String,
    /// The cluster that the pages show.
    pub cluster: Arc<Cluster>,
    /// Name of the console's own cluster: that of a context, or the addresses of its name servers.
    pub own_name: String,
    /// The other contexts to which the user can switch.
    pub contexts: Vec<String>,
}

impl ConsoleState {
    /// Fetches `source` for `viewer` on a thread of its own.
    pub fn fetch(
        &self,
        source: AnySource,
        values: BTreeMap<String, String>,
        viewer: &Viewer,
    ) -> JoinHandle<CommandOutput> {
        let user = viewer.user.clone();
        let cluster = viewer.cluster.clone();
        spawn_blocking(move || source.run(user, cluster, values))
    }
}

/// The console exports the newest metrics of the cluster, for clusters whose brokers have no `/metrics`.
impl Monitored for ConsoleState {
    fn is_monitored(&self) -> bool {
        self.is_monitored
    }

    fn labels(&self) -> Labels {
        vec![("node_type", "console".to_owned())]
    }

    fn collect(&self, metrics: &mut Metrics) {
        self.clusters.own.monitor.collect(metrics);
        let newest = self.clusters.own.history.newest();
        let of = |name: &str, label: &'static str| {
            let lines = newest.iter().filter_map(|(line, value)| {
                let name = line.strip_prefix(name)?.strip_prefix(' ')?;
                Some((vec![(label, name.to_owned())], f64::from(*value)))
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

/// Responds with a page or a part of it.
pub fn html(markup: Markup) -> Response {
    ([(CONTENT_TYPE, "text/html; charset=utf-8")], markup.0).into_response()
}

/// Refuses a request.
pub fn refused(reason: &'static str) -> Response {
    (StatusCode::FORBIDDEN, format!("{reason}\n")).into_response()
}
