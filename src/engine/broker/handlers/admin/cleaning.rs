//! Handles the requests that delete unused data: expired queues (request code 306), queues of
//! unknown topics (316), and expired commit log files (329).

use std::sync::Arc;

use crate::Broker;
use crate::operations::{lifecycle, light};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::StoreError;

/// CLEAN_EXPIRED_CONSUMEQUEUE (306): deletes queues that have no messages left.
pub fn expired_queues(
    broker: &Broker,
    connection: &Arc<Connection>,
    _: &Frame,
) -> Result<Response, Response> {
    let queues = broker.store.remove_expired_queues().map_err(refused)?;
    if !broker.config().is_slave() {
        light::plain::remove_expired(broker).map_err(refused)?;
    }
    tracing::info!(queues, from = %connection.peer(), "expired queues removed");
    Ok(Response::success())
}

/// The response if the store failed. Clients get the error without paths; the log has the full error.
fn refused(error: StoreError) -> Response {
    tracing::error!(%error, "removing queues");
    Response::refuse(ResponseCode::SystemError, error.without_paths())
}

/// CLEAN_UNUSED_TOPIC (316): removes the queues of topics that this broker does not know. Those of a deleted
/// topic stay for their time.
pub fn unused_topics(
    broker: &Broker,
    connection: &Arc<Connection>,
    _: &Frame,
) -> Result<Response, Response> {
    if broker.topics.table().file.is_lost() {
        let remark = "the broker has lost topics.json, so it does not know which topics are unused";
        return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
    }

    // The queues are listed before the settings are checked. A topic gets its settings before its
    // queues, so a topic that is being created is either not listed or already known.
    let stored = broker.store.topics();
    let mut unused = Vec::new();
    for (topic, _) in &stored {
        let name = topic.as_str();
        // The broker stores messages in some of its own topics before they have settings, such as
        // half messages.
        if broker.topics.system().contains(name) || broker.topics.get(name).is_some() {
            continue;
        }
        tracing::info!(%topic, from = %connection.peer(), "queues of an unknown topic are removed");
        unused.push(name);
    }
    lifecycle::removals::remove(broker, &unused)?;
    lifecycle::deletions::end_old(broker).map_err(refused)?;
    if broker.config().auto_delete_unused_stats {
        unused.iter().for_each(|topic| broker.stats.forget_topic(topic));
    }
    Ok(Response::success())
}

/// DELETE_EXPIRED_COMMITLOG (329): starts cleaning now, and allows it at any hour. As in Apache,
/// the response does not wait until files are deleted.
pub fn expired_log_files(broker: &Broker, connection: &Arc<Connection>, _: &Frame) -> Response {
    tracing::info!(from = %connection.peer(), "expired commit log files are to be removed");
    broker.store.clean_by_hand();
    Response::success()
}
