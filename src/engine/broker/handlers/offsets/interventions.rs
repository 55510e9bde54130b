//! Handles the requests with which operators acknowledge lost messages and unblock a consumer group.

use std::sync::Arc;

use super::reset_offsets;
use crate::Broker;
use crate::handlers::admin::check_master;
use crate::operations::lifecycle;
use crate::operations::lite::stuck;
use crate::operations::progress::kinds::GroupProgress;
use crate::operations::progress::{first_selected, waiting_offsets};
use crate::operations::retry::move_to_dead_letters;
use crate::operations::send::checks::group_not_exist;
use crate::state::online::consumers::Consumers;
use rmq_protocol::bodies::groups::offsets::ResetOffsetBody;
use rmq_protocol::bodies::snapshots::LossCause;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::offsets::ResetOffsetHeader;
use rmq_protocol::headers::rmq_only::{AcknowledgeLossesHeader, MessageOfGroupHeader};
use rmq_protocol::names::{GroupName, MessageQueue, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// ACKNOWLEDGE_LOSSES (51124).
pub fn acknowledge(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let AcknowledgeLossesHeader { group, until, topic, cause } = request.header()?;
    check_master(broker)?;
    broker.offsets.losses.acknowledge(&group, |loss_topic, loss| {
        loss.time <= until
            && topic.as_deref().is_none_or(|topic| topic == loss_topic)
            && cause.as_deref().is_none_or(|cause| cause == loss.cause.name())
    });
    lifecycle::confirm_moves(broker, &group, &[])?;
    Ok(Response::success())
}

/// UNBLOCK_QUEUE (51125): dead-letters the oldest message that a consumer group has not finished.
/// Earlier messages that the filter of the group rejects do not count. For a lite group, the message must
/// be the oldest one of its lite topic.
pub fn unblock(
    broker: &Arc<Broker>,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let MessageOfGroupHeader { group, topic, queue_id, offset } = request.header()?;
    check_master(broker)?;

    let offsets = &broker.offsets;
    let store = &broker.store;
    let place = (&*group, &*topic, queue_id);
    let settings = broker.groups.get(&group).ok_or_else(|| group_not_exist(&group))?;
    let failed = |remark: String| Response::refuse(ResponseCode::SystemError, remark);

    let next = waiting_offsets(offsets, store, place).start;
    let lite_reading = broker.lite.get(&topic, &group);
    if lite_reading.is_none()
        && next != offset
        && first_selected(broker, place, next) != Some(offset)
    {
        return Err(failed(format!("the group is not at offset {offset}, but at {next}")));
    }

    let unit = store.units(&topic, queue_id, offset, 1)?.pop();
    let record = unit.map(|unit| store.record_of(&unit)).transpose()?.flatten();
    let record = record.ok_or_else(|| failed(format!("there is no message at offset {offset}")))?;

    if let Some(reading) = lite_reading {
        stuck::unblock(broker, &settings, &reading, &record)?;
        return Ok(Response::success());
    }

    // Stores the dead letter before the offset moves past the message.
    move_to_dead_letters(broker, &settings, &record).map_err(|error| failed(error.to_string()))?;
    broker.loss_counter().count(place, LossCause::Unblocked, next..offset.plus(1));
    GroupProgress::of(broker, &group, &topic).pass(queue_id, offset.plus(1));

    lifecycle::confirm_moves(broker, &group, std::slice::from_ref(&topic))?;
    let queue =
        MessageQueue { broker_name: broker.config().broker_name.as_str().into(), queue_id, topic };
    reset_queue_in_members(&broker.consumers, group, queue, offset.plus(1));
    Ok(Response::success())
}

/// Makes the member that pulls `queue` continue at `next`.
fn reset_queue_in_members(
    consumers: &Consumers,
    group: GroupName,
    queue: MessageQueue,
    next: QueueOffset,
) {
    let header = ResetOffsetHeader {
        topic: queue.topic.clone(),
        group,
        timestamp: TimestampMs::now(),
        is_force: false,
    };
    let mut body = ResetOffsetBody::default();
    body.offset_table.insert(queue, next);
    reset_offsets::send_reset(consumers, &header, &body);
}
