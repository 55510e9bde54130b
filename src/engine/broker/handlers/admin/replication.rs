//! Reports the state of the replication between a master and its slaves (request code 907).

use std::sync::Arc;

use crate::Broker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::replication::{MasterLink, ReplicationStatus, SlaveLink};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// GET_BROKER_HA_STATUS (907).
pub fn status(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Result<Response, Response> {
    let config = broker.config();
    if config.enable_dleger_commit_log {
        let remark = "a failover group has no master with slaves: run `rmq cluster health`";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    let status = if config.is_slave() { of_slave(broker) } else { of_master(broker) };
    Ok(Response::with_body(status.encode()))
}

fn of_master(broker: &Broker) -> ReplicationStatus {
    let end = broker.store.max_physical_offset();
    let now = TimestampMs::now();
    let limit = i64::from(broker.config().ha_slave_fallbehind_max);
    let slaves = broker.acknowledged.slaves.all().into_iter().filter_map(|(address, link)| {
        let slave_ack_offset = link.reported?;
        let diff = end.since(slave_ack_offset).max(0);
        Some(SlaveLink {
            addr: address.to_string(),
            diff,
            in_sync: diff < limit,
            slave_ack_offset,
            transfer_from_where: link.next,
            transferred_byte_in_second: link.bytes_per_second(now),
        })
    });
    let slaves: Vec<SlaveLink> = slaves.collect();
    ReplicationStatus {
        in_sync_slave_nums: slaves.iter().filter(|slave| slave.in_sync).count(),
        ha_connection_info: slaves,
        master: true,
        master_commit_log_max_offset: end,
        ..ReplicationStatus::default()
    }
}

fn of_slave(broker: &Broker) -> ReplicationStatus {
    let link = *broker.acknowledged.master.lock();
    let master = MasterLink {
        last_read_timestamp: link.transferred_at,
        last_write_timestamp: link.reported_at,
        master_addr: broker.registration.ha_master().borrow().clone(),
        master_flush_offset: 0,
        max_offset: broker.store.max_physical_offset(),
        transferred_byte_in_second: link.bytes_per_second(TimestampMs::now()),
    };
    ReplicationStatus { ha_client_runtime_info: master, ..ReplicationStatus::default() }
}
