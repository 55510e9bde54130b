//! The port on which RocketMQ 5 offers its metrics to Prometheus.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::gate::Gate;
use super::http::{HttpService, PendingResponse, boxed};
use super::server::{Admission, Ending, OnlyHttp, Server};
use super::tls::ServerTls;
use rmq_util::addresses::Ends;
use rmq_util::config_keys::values::named_value;
use rmq_util::monitor::{Monitor, Monitored};

/// A connection without traffic for this long is closed.
const IDLE: Duration = Duration::from_secs(120);

named_value! {
    /// The value of `metricsExporterType`. rmq pushes no metrics: a collector for OpenTelemetry can scrape
    /// them.
    Exporter, "DISABLE or PROM", str::eq_ignore_ascii_case,
    /// No port of its own.
    Disabled "DISABLE",
    /// A port for Prometheus.
    Prometheus "PROM"
}

struct Pages<S>(Arc<Monitor<S>>);

impl<S: Monitored> HttpService for Pages<S> {
    fn answer(&self, request: Request<Incoming>, _: Ends) -> PendingResponse {
        let monitor = self.0.clone();
        Box::pin(async move {
            boxed(monitor.answer(&request).await.unwrap_or_else(|| {
                let mut missing = Response::new(Full::from("the figures are at /metrics\n"));
                *missing.status_mut() = StatusCode::NOT_FOUND;
                missing
            }))
        })
    }
}

/// Serves the pages for monitoring `server` at `address`, without TLS. Call it on a runtime.
pub fn listen(
    server: &Arc<impl Monitored>,
    address: SocketAddr,
    gate: Arc<Gate>,
) -> io::Result<Server> {
    let router = OnlyHttp(Arc::new(Pages(Arc::new(Monitor::of_exporter(server)))));
    let admission = Admission::new(IDLE, ServerTls::disabled(), gate);
    Server::bind_ending(address, Arc::new(router), admission, Ending::Orderly)
}
