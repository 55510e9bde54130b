//! Serves HTTP on the port for clients: the calls of RocketMQ 5 clients, and the pages for monitoring.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Method, Request};

use crate::Broker;
use crate::handlers::grpc;
use crate::handlers::grpc::Sessions;
use rmq_remoting::http::{HttpService, PendingResponse, boxed};
use rmq_util::addresses::Ends;
use rmq_util::monitor::Monitor;

/// What the broker serves over HTTP.
pub struct BrokerHttp {
    sessions: Arc<Sessions>,
    monitor: Arc<Monitor<Broker>>,
}

impl BrokerHttp {
    /// Serves the pages of `broker`, and the clients in `sessions`.
    pub fn new(broker: &Arc<Broker>, sessions: Arc<Sessions>) -> Self {
        Self { sessions, monitor: Arc::new(Monitor::new(broker)) }
    }
}

impl HttpService for BrokerHttp {
    fn answer(&self, request: Request<Incoming>, ends: Ends) -> PendingResponse {
        // Pages are requested with GET or HEAD.
        if request.method() == Method::POST {
            return grpc::handle(&self.sessions, ends, request);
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
