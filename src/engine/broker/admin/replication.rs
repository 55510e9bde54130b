//! Reports the state of the replication from a master to its slaves (request code 907).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::engine::broker::Broker;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    ha_connection_info: Vec<Slave>,
    in_sync_slave_nums: usize,
    master: bool,
    master_commit_log_max_offset: PhysicalOffset,
}

impl Body for Status {}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Slave {
    addr: String,
    /// Bytes of the log that the slave lacks.
    diff: i64,
    in_sync: bool,
    slave_ack_offset: PhysicalOffset,
}

/// GET_BROKER_HA_STATUS (907).
pub fn status(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Result<Reply, Reply> {
    let (config, end) = (broker.config(), broker.store.max_physical_offset());
    if config.is_slave() || config.enable_dleger_commit_log {
        let remark =
            "only a master with slaves has this status: ask it, or run `rmq cluster health`";
        return Err(Reply::refuse(ResponseCode::SystemError, remark));
    }
    let slaves = broker.acknowledged.slaves.all().into_iter().map(|(address, offset)| {
        let diff = end.since(offset).max(0);
        let in_sync = diff < i64::from(config.ha_slave_fallbehind_max);
        Slave { addr: address.to_string(), diff, in_sync, slave_ack_offset: offset }
    });
    let slaves: Vec<Slave> = slaves.collect();
    let status = Status {
        in_sync_slave_nums: slaves.iter().filter(|slave| slave.in_sync).count(),
        ha_connection_info: slaves,
        master: true,
        master_commit_log_max_offset: end,
    };
    Ok(Reply::with_body(status.encode()))
}
