//! Handles the requests of orderly consumers for queue locks: LOCK_BATCH_MQ (41) and
//! UNLOCK_BATCH_MQ (42).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Instant;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::operations::blocking::run_blocking;
use crate::operations::presence::record_mode;
use crate::state::catalog::reading_modes::ReadingMode;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::lock_batch::{LockBatchBody, LockBatchResponse};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

fn body(request: &Frame) -> Result<LockBatchBody, Response> {
    let body = LockBatchBody::decode(request.body())?;
    body.check_names()?;
    Ok(body)
}

/// Serves both requests. In a group they may wait for a majority, which needs a blocking thread.
pub(crate) fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let respond = |broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame| {
        let handler =
            if request.request_code() == RequestCode::LockBatchMq { lock } else { unlock };
        connection.reply(&request, &handler(broker, connection, &request).into());
    };
    match broker.group.get() {
        Some(_) => run_blocking(broker, connection, request, respond),
        None => respond(broker, connection, request),
    }
}

/// LOCK_BATCH_MQ (41). In a failover group, blocks until a majority knows the new owner, so that the next leader
/// gives the queue to no other client.
pub fn lock(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let LockBatchBody { client_id, consumer_group, mut mq_set } = body(request)?;
    let mut seen = HashSet::new();
    mq_set.retain(|queue| seen.insert(queue.clone()));

    let locks = &broker.order_locks;
    let group = broker.group.get();
    check_leader(&broker.config())?;
    let held = locks.count_held(&consumer_group, &client_id, &mq_set);
    let locked = locks.lock(&consumer_group, &client_id, mq_set, Instant::now());
    record_mode(
        broker,
        &consumer_group,
        locked.iter().map(|queue| &queue.topic),
        ReadingMode::InOrder,
    );

    if let Some(group) = group
        && locked.len() > held
    {
        group.changes.record_progress(|changed| changed.locks.insert(consumer_group));
        group.changes.confirm()?;
    }
    Ok(Response::with_body(LockBatchResponse { lock_ok_mq_set: locked }.encode()))
}

/// UNLOCK_BATCH_MQ (42). In a group, blocks like [`lock`].
pub fn unlock(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let LockBatchBody { client_id, consumer_group, mq_set } = body(request)?;
    check_leader(&broker.config())?;
    let held = broker.order_locks.count_held(&consumer_group, &client_id, &mq_set);
    broker.order_locks.unlock(&consumer_group, &client_id, &mq_set);

    if let Some(group) = broker.group.get()
        && held > 0
    {
        group.changes.record_progress(|changed| changed.locks.insert(consumer_group));
        group.changes.confirm()?;
    }
    Ok(Response::success())
}

fn check_leader(config: &BrokerConfig) -> Result<(), Response> {
    if config.enable_dleger_commit_log && config.is_slave() {
        let remark = "queues are locked by the leader of the group, and none is known";
        return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
    }
    Ok(())
}
