//! Reads and changes the committed offsets in light queues. Nothing in this module blocks.

use crate::Broker;
use crate::operations::light::read::{OpenQueue, settings};
use crate::state::catalog::light_offsets::Reader;
use rmq_protocol::frame::Response;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::responses::ResponseCode;

/// The offset at which `reader` continues. With `None`, the client chooses its start offset.
pub fn committed(
    broker: &Broker,
    reader: Reader<'_>,
    wants_default: bool,
) -> Result<Option<QueueOffset>, Response> {
    settings(broker, reader.queue)?;
    let stored = broker.offsets.light.get(reader).filter(|offset| offset.0 >= 0);

    if stored.is_some() || !wants_default {
        return Ok(stored);
    }
    let is_young = OpenQueue::as_indexed(broker, reader.queue)?.is_young();
    Ok((is_young || broker.offsets.file.is_lost()).then_some(QueueOffset(0)))
}

pub fn commit(broker: &Broker, reader: Reader<'_>, offset: QueueOffset) -> Result<(), Response> {
    settings(broker, reader.queue)?;
    let committed = broker.offsets.light.commit(reader, offset);
    committed.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))
}
