//! Runs requests that may access files on blocking threads.

use std::sync::Arc;

use super::caller::Refusal;
use crate::Broker;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_protocol::frame::Frame;
use rmq_remoting::connection::Connection;

/// Queues `job` for a blocking thread, which may access files. If too many requests wait, responds to
/// `request` with SYSTEM_BUSY instead. Call it on a task or thread of the broker's runtime.
pub fn run_blocking(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: Frame,
    job: impl FnOnce(&Arc<Broker>, &Arc<Connection>, Frame) + Send + 'static,
) {
    run_blocking_group(broker, connection, vec![request], |broker, connection, mut requests| {
        if let Some(request) = requests.pop() {
            job(broker, connection, request);
        }
    });
}

/// Like [`run_blocking`], for requests of the same class that were read together.
pub fn run_blocking_group(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    requests: Vec<Frame>,
    job: impl FnOnce(&Arc<Broker>, &Arc<Connection>, Vec<Frame>) + Send + 'static,
) {
    let owner = broker.clone();
    let job = move |connection: &Arc<Connection>, requests| job(&owner, connection, requests);
    broker.blocking.run(&broker.config(), connection, requests, Box::new(job));
}

/// Runs `operation` on a blocking thread, and waits for its result.
pub async fn blocking<T: Send + 'static>(
    broker: &Arc<Broker>,
    operation: impl FnOnce(&Arc<Broker>) -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let owner = broker.clone();
    let result = broker.blocking.call(move || operation(&owner)).await;
    result.unwrap_or_else(|| Err(busy(OVERLOAD).into()))
}
