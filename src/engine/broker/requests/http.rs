//! Serves HTTP on the port for clients: the calls of RocketMQ 5 clients, and the pages for monitoring.

use std::sync::Arc;

use hyper::Request;
use hyper::body::Incoming;

use crate::engine::broker::grpc::Sessions;
use crate::engine::broker::{Broker, grpc};
use crate::engine::remoting::http::{Answering, Arrival, HttpService, boxed};
use crate::engine::util::addresses::Ends;
use crate::engine::util::monitor::Monitor;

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
    fn answer(&self, mut request: Request<Incoming>, ends: Ends) -> Answering {
        let (sessions, monitor) = (self.sessions.clone(), self.monitor.clone());
        Box::pin(async move {
            if let Some(page) = monitor.answer(&request).await {
                return boxed(page);
            }
            Arrival::attach_to_call(&mut request);
            boxed(grpc::answer(sessions, ends, request).await)
        })
    }
}
