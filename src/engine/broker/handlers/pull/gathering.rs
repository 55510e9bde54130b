//! Delays a pull for a busy queue, so that its response carries more messages.

use std::sync::Arc;

use super::{Attempt, Thread, serve_on};
use crate::Broker;
use crate::state::waiting::gathering::Arriving;
use rmq_protocol::frame::Frame;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::sys_flag;
use rmq_remoting::connection::Connection;
use rmq_store::ReadLimits;
use rmq_util::tasks::spawn;

/// Returns whether the pull will run again in a moment. If not, the caller serves it now.
pub fn delay(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    frame: &Frame,
    header: &PullMessageHeader<'_>,
    limits: &ReadLimits,
) -> bool {
    // Only a client that has offered to wait for messages is delayed.
    if header.sys_flag & sys_flag::PULL_SUSPEND == 0 {
        return false;
    }

    let arriving = Arriving {
        wanted: limits.max_messages.min(limits.memory_count) as i64,
        waiting: broker.store.max_offset(&header.topic, header.queue_id).since(header.queue_offset),
    };
    let setting_ms = broker.config().gather_messages_millis;
    let Some(pause) = broker.keeping_up.pause(&header.consumer_group, arriving, setting_ms) else {
        return false;
    };

    let frame = frame.without_body();
    let Some(reservation) = broker.long_polls.room_for(frame.wire_len()) else { return false };
    let broker = broker.clone();
    let connection = connection.clone();
    spawn(async move {
        tokio::time::sleep(pause).await;
        serve_on(&broker, &connection, frame, Attempt::Gathered, Thread::OfConnection);
        drop(reservation);
    });
    true
}
