//! Serves the clients of RocketMQ 5, which speak gRPC (`apache.rocketmq.v2.MessagingService`).
//!
//! A handler checks the rights of the caller, and then calls an operation of this broker, or passes the
//! call on to the broker that owns its queue (`forward/`).

mod acknowledge;
mod caller;
mod calls;
mod forward;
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

use self::session::Unclaimed;
use crate::Broker;

pub use self::calls::answer;
pub use self::sessions::{Sessions, expire};

/// The clients of RocketMQ 5 that `broker` serves.
pub fn sessions(broker: &Arc<Broker>) -> Arc<Sessions> {
    let broker = Arc::downgrade(broker);
    let unclaimed = Unclaimed { broker, request: telemetry::ask };
    Sessions::new(unclaimed)
}
