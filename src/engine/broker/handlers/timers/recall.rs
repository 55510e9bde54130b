//! Handles RECALL_MESSAGE (370).

use std::sync::Arc;

use crate::Broker;
use crate::operations::timers::recall::recall;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::recall::{RecallMessageHeader, RecallMessageResponseHeader};
use rmq_remoting::connection::Connection;

/// RECALL_MESSAGE (370).
pub fn serve(
    broker: &Arc<Broker>,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: RecallMessageHeader<'_> = request.header()?;
    let msg_id = recall(broker, &header.topic, &header.recall_handle)?;
    Ok(Response::with_header(&RecallMessageResponseHeader { msg_id }))
}
