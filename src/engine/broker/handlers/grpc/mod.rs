//! Serves the clients of RocketMQ 5, which speak gRPC (`apache.rocketmq.v2.MessagingService`).
//!
//! A handler checks the rights of the caller, and then calls an operation of this broker, or forwards the
//! call to the broker that owns its queue (`forward/`).

mod acknowledge;
mod caller;
mod calls;
mod durations;
mod faults;
mod forward;
mod gather;
mod lite;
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

use self::session::RequestSink;
use crate::Broker;

pub use self::calls::handle;
pub use self::sessions::{Sessions, expire};

/// The clients of RocketMQ 5 that `broker` serves.
pub fn sessions(broker: &Arc<Broker>) -> Arc<Sessions> {
    let broker = Arc::downgrade(broker);
    let request_sink = RequestSink { broker, request: telemetry::send_request };
    Sessions::new(request_sink)
}
