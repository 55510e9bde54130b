//! Pages for monitoring, on the port for clients: `/metrics` has the metrics of a server for Prometheus,
//! `/healthz` fails if only a restart helps, and `/readyz` tells whether it can serve clients.

pub mod histogram;

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet, prometheus_text, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::Mutex;

use self::histogram::Histogram;
use super::config_keys::ConfigValue;
use super::platform;
use crate::tasks::spawn_blocking;

/// A server that can be monitored.
pub trait Monitored: Send + Sync + 'static {
    /// Whether `/metrics` is switched on.
    fn is_monitored(&self) -> bool;
    /// Labels of all metrics of the server.
    fn labels(&self) -> Labels;
    /// Further labels of all metrics, which an operator has chosen.
    fn configured_labels(&self) -> Vec<(String, String)> {
        Vec::new()
    }
    /// Adds the metrics of the server. May access files.
    fn collect(&self, metrics: &mut Metrics);
    /// Why the server cannot serve clients; `None` if it can.
    fn problem(&self) -> Option<String>;
    /// Why the server needs a restart; `None` if it does not.
    fn failure(&self) -> Option<String> {
        None
    }
}

/// Names and values that distinguish metrics with the same name.
pub type Labels = Vec<(&'static str, String)>;

/// The metrics of a server at one point in time.
pub struct Metrics(Registry);

impl Metrics {
    /// Starts with the metrics of this process.
    fn new(labels: Labels, configured: Vec<(String, String)>) -> Self {
        let labels = labels.into_iter().map(|(name, value)| (Cow::from(name), Cow::from(value)));
        let configured = configured.into_iter().map(|(name, value)| (name.into(), value.into()));
        let mut metrics = Self(Registry::with_labels(labels.chain(configured)));
        if let Some(time) = platform::cpu_time() {
            metrics.counter("process_cpu_seconds", "CPU time of the process", time.as_secs_f64());
        }
        if let Some(bytes) = platform::resident_memory() {
            metrics.gauge("process_resident_memory_bytes", "Memory of the process", bytes as f64);
        }
        metrics
    }

    /// Adds a single value that can rise and fall.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help, [(Vec::new(), value)]);
    }

    /// Adds values that can rise and fall.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        let family = Family::<Labels, Gauge<f64, std::sync::atomic::AtomicU64>>::default();
        for (labels, value) in values {
            family.get_or_create(&labels).set(value);
        }
        self.0.register(name, help, family);
    }

    /// Adds a single total since the start. `_total` is appended to `name`.
    pub fn counter(&mut self, name: &str, help: &str, total: f64) {
        self.counters(name, help, [(Vec::new(), total)]);
    }

    /// Adds totals since the start. `_total` is appended to `name`. Totals with the same labels are
    /// added up.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        totals: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        let family = Family::<Labels, Counter<f64, std::sync::atomic::AtomicU64>>::default();
        for (labels, total) in totals {
            family.get_or_create(&labels).inc_by(total);
        }
        self.0.register(name, help, family);
    }

    /// Adds histograms with the upper `bounds`.
    pub fn histograms(
        &mut self,
        name: &str,
        help: &str,
        bounds: &'static [f64],
        all: Vec<(Labels, Histogram)>,
    ) {
        self.0.register(name, help, Histograms { bounds, all });
    }
}

#[derive(Debug)]
struct Histograms {
    bounds: &'static [f64],
    all: Vec<(Labels, Histogram)>,
}

impl EncodeMetric for Histograms {
    fn encode(&self, mut encoder: MetricEncoder) -> std::fmt::Result {
        self.all.iter().try_for_each(|(labels, values)| {
            let buckets = values.buckets(self.bounds);
            encoder.encode_family(labels)?.encode_histogram::<NoLabelSet>(
                values.sum,
                values.count(),
                &buckets,
                None,
            )
        })
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// The labels of the metrics of a broker and its console. Prometheus drops a whole page on which a sample
/// has a label twice, so an operator cannot choose these names.
const RESERVED_LABELS: &str = "cluster code consume_mode consumer_group fix invocation_status is_long_polling \
    is_retry is_system kind language le message_type name node_id node_type processor protocol_type rate \
    request_code response_code result severity storage_medium storage_type timer_bound_s title topic \
    version where";

/// The value of `metricsLabel`: labels of all metrics, such as `region:north,tier:gold`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredLabels(pub Vec<(String, String)>);

impl ConfigValue for ConfiguredLabels {
    const EXPECTED: &'static str =
        "labels such as region:north,tier:gold, with names that no figure uses";

    fn parse(text: &str) -> Option<Self> {
        let label = |text: &str| {
            let (name, value) = text.split_once(':')?;
            let name = name.trim();
            let value = value.trim();
            let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
                && !RESERVED_LABELS.split(' ').any(|reserved| reserved == name);
            let is_value = !value.contains(|c: char| c.is_control() || "\"\\".contains(c));
            if !is_name || !is_value {
                return None;
            }
            Some((name.to_owned(), value.to_owned()))
        };

        let mut labels: Vec<(String, String)> = Vec::new();
        for text in text.split(',') {
            let (name, value) = label(text)?;
            if labels.iter().any(|(earlier, _)| *earlier == name) {
                return None;
            }
            labels.push((name, value));
        }
        Some(Self(labels))
    }

    fn text(&self) -> Option<String> {
        let labels: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        Some(labels.join(","))
    }
}

/// A page for monitoring.
#[derive(Clone, Copy)]
enum Page {
    /// `/healthz`
    Health,
    /// `/readyz`
    Readiness,
    /// `/metrics` in the format of OpenMetrics.
    OpenMetrics,
    /// `/metrics` in the older format of Prometheus.
    Metrics,
}

impl Page {
    /// The page that `request` asks for; `None` if it is for something else.
    fn of<B>(request: &Request<B>) -> Option<Self> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return None;
        }

        let accept = request.headers().get(ACCEPT).and_then(|value| value.to_str().ok());
        let is_open_metrics =
            accept.is_some_and(|text| text.contains("application/openmetrics-text"));
        match request.uri().path() {
            "/healthz" => Some(Self::Health),
            "/readyz" => Some(Self::Readiness),
            "/metrics" if is_open_metrics => Some(Self::OpenMetrics),
            "/metrics" => Some(Self::Metrics),
            _ => None,
        }
    }
}

/// Whether `request` is for one of the pages.
pub fn is_asked_by<B>(request: &Request<B>) -> bool {
    Page::of(request).is_some()
}

/// Whether `request` is for `/metrics`.
pub fn asks_for_metrics<B>(request: &Request<B>) -> bool {
    matches!(Page::of(request), Some(Page::Metrics | Page::OpenMetrics))
}

/// Serves the pages of a server.
pub struct Monitor<S> {
    server: Weak<S>,
    /// Held while metrics are collected, so that many requests cost no more than one at a time.
    collecting: Mutex<()>,
    /// Whether the port exists for `/metrics` alone, so that the page cannot be switched off.
    is_exporter: bool,
}

impl<S: Monitored> Monitor<S> {
    /// The pages of `server`.
    pub fn new(server: &Arc<S>) -> Self {
        Self { server: Arc::downgrade(server), collecting: Mutex::default(), is_exporter: false }
    }

    /// The pages for the port of `metricsPromExporterPort`.
    pub fn of_exporter(server: &Arc<S>) -> Self {
        Self { is_exporter: true, ..Self::new(server) }
    }

    /// Responds to a request for one of the pages. `None` if `request` is for something else, or if the page
    /// is switched off.
    pub fn answer<'s, B>(
        &'s self,
        request: &Request<B>,
    ) -> impl Future<Output = Option<Response<Full<Bytes>>>> + use<'s, S, B> {
        let requested = Page::of(request);
        async move { self.page(requested?).await }
    }

    async fn page(&self, requested: Page) -> Option<Response<Full<Bytes>>> {
        let server = self.server.upgrade()?;
        let is_open_metrics = match requested {
            Page::Health => return Some(health_page(server.failure())),
            Page::Readiness => {
                return Some(health_page(server.failure().or_else(|| server.problem())));
            }
            _ if !self.is_exporter && !server.is_monitored() => return None,
            Page::OpenMetrics => true,
            Page::Metrics => false,
        };

        let _collecting = self.collecting.lock().await;
        let text = spawn_blocking(move || encode_metrics(&*server, is_open_metrics)).await;
        Some(match text {
            Ok(Ok(text)) => {
                page(StatusCode::OK, if is_open_metrics { OPEN_METRICS } else { PLAIN }, text)
            }
            _ => page(StatusCode::INTERNAL_SERVER_ERROR, PLAIN, "the figures are not available\n"),
        })
    }
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN: &str = "text/plain; version=0.0.4; charset=utf-8";

fn health_page(problem: Option<String>) -> Response<Full<Bytes>> {
    match problem {
        None => page(StatusCode::OK, PLAIN, "ok\n"),
        Some(problem) => page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, format!("{problem}\n")),
    }
}

fn page(status: StatusCode, kind: &'static str, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut page = Response::new(Full::new(text.into()));
    *page.status_mut() = status;
    page.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    page
}

/// The metrics of `server` in the format of OpenMetrics, or in the older one of Prometheus.
fn encode_metrics(
    server: &impl Monitored,
    is_open_metrics: bool,
) -> Result<String, std::fmt::Error> {
    let mut metrics = Metrics::new(server.labels(), server.configured_labels());
    server.collect(&mut metrics);
    let mut output = String::new();
    if is_open_metrics {
        text::encode(&mut output, &metrics.0)?
    } else {
        prometheus_text::encode(&mut output, &metrics.0)?
    }
    Ok(output)
}
