//! Handles the requests of `rmq broker retire`, which moves waiting messages to other masters.

use std::sync::Arc;

use super::check_list_len;
use crate::Broker;
use crate::handlers::pull::query::await_dispatch;
use crate::operations::hand_over;
use crate::operations::pop::receive::not_serving;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::growing::Release;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::groups::GroupTopicHeader;
use rmq_remoting::connection::Connection;

/// Fails unless this broker is a master that has loaded the cursors, which hold the acknowledgements.
fn check_serving(broker: &Broker) -> Result<(), Response> {
    let is_serving = !broker.config().is_slave() && *broker.pops.is_ready.borrow();
    if is_serving { Ok(()) } else { Err(not_serving()) }
}

/// SURVEY_READER (51135).
pub fn reader(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let GroupTopicHeader { group, topic, .. } = request.header()?;
    check_serving(broker)?;
    await_dispatch(&broker.store);
    Ok(Response::with_body(hand_over::reader(broker, &group, &topic).encode()))
}

/// RELEASE_MESSAGES (51136).
pub fn release(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_serving(broker)?;
    match Release::decode(request.body())? {
        Release::Unread { group, topic, ends } => {
            check_list_len(ends.len())?;
            hand_over::unread(broker, &group, &topic, &ends)?;
        }
        Release::Levels(ends) => {
            check_list_len(ends.len())?;
            hand_over::levels(broker, &ends)?;
        }
        Release::Timers(records) => {
            check_list_len(records.len())?;
            hand_over::timers(broker, &records)?;
        }
    }
    Ok(Response::success())
}
