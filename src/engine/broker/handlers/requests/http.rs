//! Serves HTTP on the port for clients: the calls of RocketMQ 5 clients, and the pages for monitoring.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Method, Request};

use crate::Broker;
use crate::acl::Acl;
use crate::handlers::grpc;
use crate::handlers::grpc::Sessions;
use rmq_remoting::http::{HttpService, PendingResponse, basic_login, boxed, login_required};
use rmq_util::addresses::Ends;
use rmq_util::monitor::{self, Monitor};

/// What the broker serves over HTTP.
pub struct BrokerHttp {
    sessions: Arc<Sessions>,
    monitor: Arc<Monitor<Broker>>,
    acl: Option<Arc<Acl>>,
}

impl BrokerHttp {
    /// Serves the pages of `broker`, and the clients in `sessions`.
    pub fn new(broker: &Arc<Broker>, sessions: Arc<Sessions>) -> Self {
        Self { sessions, monitor: Arc::new(Monitor::new(broker)), acl: broker.acl.clone() }
    }
}

impl HttpService for BrokerHttp {
    fn answer(&self, request: Request<Incoming>, ends: Ends) -> PendingResponse {
        // Pages are requested with GET or HEAD.
        if request.method() == Method::POST {
            return grpc::handle(&self.sessions, ends, request);
        }
        if monitor::asks_for_metrics(&request)
            && let Some(acl) = &self.acl
            && let Err(reason) =
                acl.check_metrics_reader(basic_login(request.headers()), ends.peer.ip())
        {
            let refusal = login_required(format!(
                "{reason}. Send the name and password of a user who may Get the cluster, or open a \
                 port for the metrics with metricsExporterType=PROM"
            ));
            return Box::pin(std::future::ready(refusal));
        }
        let sessions = self.sessions.clone();
        let monitor = self.monitor.clone();
        Box::pin(async move {
            match monitor.answer(&request).await {
                Some(page) => boxed(page),
                None => grpc::handle(&sessions, ends, request).await,
            }
        })
    }
}
