//! Handles the requests about damage in the store, and reports the damage as metrics.

use std::sync::Arc;

use crate::Broker;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::ReadLogHeader;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::Health;
use rmq_util::monitor::Metrics;

/// Maximum number of bytes in a response to READ_LOG, which must arrive in time over a slow link.
const MAX_READ_BYTES: i64 = 512 << 10;

/// READ_LOG (51110).
pub fn read_log(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ReadLogHeader { offset, length } = request.header()?;
    Ok(Response::with_body(
        broker.store.unchecked_bytes(offset, length.clamp(0, MAX_READ_BYTES) as usize)?,
    ))
}

/// SCRUB_STORE (51111): starts a check of the whole store.
pub fn scrub(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    if broker.config().scrub_bytes_per_second == 0 {
        return Response::refuse(
            ResponseCode::SystemError,
            "the check is switched off: scrubBytesPerSecond is 0",
        );
    }
    broker.store.repairer().request_pass();
    Response::success()
}

/// SKIP_DAMAGED (51112): declares the messages that wait for a repair lost.
pub fn skip(
    broker: &Broker,
    connection: &Arc<Connection>,
    _: &Frame,
) -> Result<Response, Response> {
    let repair = &broker.store.repairer().repair;
    tracing::warn!(peer = %connection.peer(), "an operator gives up the damaged messages");
    let mut before = Vec::new();
    while std::mem::replace(&mut before, repair.wanted()) != before {
        before.iter().try_for_each(|range| repair.mark_lost(range.clone(), true))?;
        // A slave that still exists is counted again.
        repair.health_file.get().copies = 0;
    }
    Ok(Response::success())
}

pub fn metrics(health: &Health, metrics: &mut Metrics) {
    for (name, help, value) in [
        (
            "rmq_storage_damaged_bytes",
            "Bytes of the log that wait for a repair",
            health.damaged_bytes,
        ),
        (
            "rmq_storage_lost_messages",
            "Damaged messages without an intact copy",
            health.lost_messages(),
        ),
        ("rmq_scrub_remaining_bytes", "Bytes left in the current check", health.scrub_left),
    ] {
        metrics.gauge(name, help, value as f64);
    }

    for (name, help, total) in [
        ("rmq_storage_repaired_bytes", "Repaired bytes of the log", health.repaired_bytes),
        ("rmq_storage_rebuilt_entries", "Rebuilt entries of consume queues", health.rebuilt_units),
        ("rmq_scrub_passes", "Completed checks of the whole store", health.scrub_passes),
    ] {
        metrics.counter(name, help, total as f64);
    }
}
