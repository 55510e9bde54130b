//! Handles RECALL_MESSAGE (370).

use std::sync::Arc;

use crate::engine::broker::Broker;
use crate::engine::broker::operations::timers::recall::recall;
use crate::engine::protocol::headers::messages::recall::{RecallMessageHeader, RecallMessageReply};
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};

/// RECALL_MESSAGE (370).
pub fn serve(broker: &Arc<Broker>, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let header: RecallMessageHeader<'_> = request.header()?;
    let msg_id = recall(broker, &header.topic, &header.recall_handle)?;
    Ok(Reply::with_header(&RecallMessageReply { msg_id }))
}
