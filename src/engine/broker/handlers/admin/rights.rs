//! Tells a caller whether it may send a request, so that a preview can show a refusal.

use std::sync::Arc;

use crate::Broker;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::{CheckRightsHeader, CheckRightsResponseHeader};
use rmq_remoting::connection::Connection;

/// CHECK_RIGHTS (51140). The router has verified the signature.
pub fn check(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let CheckRightsHeader { request_code } = request.header()?;
    let mut in_question = request.detached();
    in_question.code = request_code;

    let refusal = broker
        .acl
        .as_ref()
        .and_then(|acl| acl.check_verified(&in_question, connection.peer().ip()).err());
    Ok(Response::with_header(&CheckRightsResponseHeader { refusal }))
}
