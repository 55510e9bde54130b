//! Serves the pages for monitoring.

use std::collections::BTreeMap;
use std::sync::Arc;

use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::NameServer;
use rmq_remoting::http::{HttpService, PendingResponse, boxed, is_grpc, misdirected_grpc};
use rmq_util::addresses::Ends;
use rmq_util::monitor::{Labels, Metrics, Monitor, Monitored};

/// What the name server serves over HTTP.
pub(super) struct NamesrvHttp(Arc<Monitor<NameServer>>);

impl NamesrvHttp {
    /// Serves the pages of `server`.
    pub(super) fn new(server: &Arc<NameServer>) -> Self {
        Self(Arc::new(Monitor::new(server)))
    }
}

impl HttpService for NamesrvHttp {
    fn answer(&self, request: Request<Incoming>, _: Ends) -> PendingResponse {
        if is_grpc(&request) {
            return misdirected_grpc("a name server");
        }
        let monitor = self.0.clone();
        Box::pin(async move {
            if let Some(page) = monitor.answer(&request).await {
                return boxed(page);
            }
            let mut unknown = Response::new(Full::from("there is no such page\n"));
            *unknown.status_mut() = StatusCode::NOT_FOUND;
            boxed(unknown)
        })
    }
}

impl Monitored for NameServer {
    fn is_monitored(&self) -> bool {
        self.config.current().monitor_enable
    }

    fn labels(&self) -> Labels {
        vec![("node_type", "namesrv".to_owned())]
    }

    fn collect(&self, metrics: &mut Metrics) {
        let routes = self.routes.read();
        let topics = routes.topics().topic_list.len();
        let info = routes.cluster_info();
        drop(routes);

        metrics.gauge("rocketmq_topic_number", "Topics", topics as f64);

        let mut nodes = BTreeMap::<String, usize>::new();
        for broker in info.broker_addr_table.values() {
            *nodes.entry(broker.cluster.to_string()).or_default() += broker.broker_addrs.len();
        }
        let nodes = nodes.into_iter().map(|(name, count)| (vec![("cluster", name)], count as f64));
        let help = "Registered brokers, masters and slaves";
        metrics.gauges("rmq_registered_brokers", help, nodes);
    }

    fn problem(&self) -> Option<String> {
        None
    }
}
