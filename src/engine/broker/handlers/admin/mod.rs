//! Handles administrative requests from `mqadmin`, the dashboard and slaves.

pub mod acl;

pub mod cleaning;
pub(super) mod pending_counts;

pub mod config;

pub mod events;
pub(super) mod fast_forward;
pub mod groups;

pub(super) mod lite;
pub mod progress;

pub(super) mod replication;
pub mod rights;
pub mod runtime;

pub mod stats;

pub(super) mod policies;
pub(super) mod retiring;
pub(super) mod snapshots;
pub(super) mod subscriptions;
pub(super) mod topic_snapshots;
pub mod topics;
pub(super) mod users;

use crate::Broker;
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::frame::Response;
use rmq_protocol::request::responses::ResponseCode;

/// Maximum number of topics or groups in one request.
const MAX_LISTED: usize = 10_000;

/// Refuses changes of topics and groups on a slave. Only its master may make them.
pub fn check_master(broker: &Broker) -> Result<(), Response> {
    if broker.config().is_slave() {
        let remark = "Can't modify topic or subscription group from slave broker, please execute it from master broker.";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(())
}

/// The response to a change that was refused because its table cannot be saved.
fn not_saved(error: std::io::Error) -> Response {
    let remark = format!("the broker cannot save the change: {error}");
    Response::refuse(ResponseCode::ServiceNotAvailable, remark)
}

/// Refuses more than [`MAX_QUEUES`] queues. `field` is the name of the request field.
fn check_queues(field: &str, count: i32) -> Result<(), Response> {
    if count > MAX_QUEUES {
        let remark = format!("{field} must be at most {MAX_QUEUES}, found `{count}`");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(())
}

/// Refuses a list with more than [`MAX_LISTED`] topics or groups.
fn check_list_len(len: usize) -> Result<(), Response> {
    if len > MAX_LISTED {
        let remark = format!("the list has {len} entries: split it into lists of {MAX_LISTED}");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(())
}
