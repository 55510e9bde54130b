//! Tells a caller whether it may send a request, so that a preview can show a refusal.

use std::sync::Arc;

use crate::Broker;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::CheckRightsHeader;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// CHECK_RIGHTS (51140): refused if the request in question would be. The router has verified the signature.
pub fn check(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let Some(acl) = &broker.acl else { return Ok(Response::success()) };
    let refuse = |reason: String| Response::refuse(ResponseCode::NoPermission, reason);

    let CheckRightsHeader { request_code } =
        request.header().map_err(|error| refuse(error.to_string()))?;
    let mut in_question = request.detached();
    in_question.code = request_code;
    if !in_question.request_code().is_known() {
        return Err(refuse(format!("there is no request with the code {request_code}")));
    }
    acl.check_verified(&in_question, connection.peer().ip()).map_err(refuse)?;
    Ok(Response::success())
}
