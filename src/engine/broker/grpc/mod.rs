//! Serves the clients of RocketMQ 5, which speak gRPC (`apache.rocketmq.v2.MessagingService`).
//!
//! `session.rs` connects such a client inside this process, so that lists of clients and the members of
//! a group with failover treat it like any other. Most calls are translated to requests of this
//! connection; `receive.rs` calls the operation directly.

mod caller;
mod calls;
mod message;
mod receive;
mod routes;
mod send;
mod session;
mod sessions;
mod settings;
mod status;
mod telemetry;
mod transaction;

use std::sync::Arc;

pub use self::calls::answer;
use self::session::Unclaimed;
pub use self::sessions::{Sessions, expire};
use super::Broker;
use crate::engine::remoting::connection::Router;

/// The clients of RocketMQ 5 that `broker` serves. `router` handles their requests.
pub fn sessions(broker: &Arc<Broker>, router: Arc<dyn Router>) -> Arc<Sessions> {
    let broker = Arc::downgrade(broker);
    let unclaimed = Unclaimed { broker, request: telemetry::ask };
    Sessions::new(router, unclaimed)
}
