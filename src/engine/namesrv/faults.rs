//! Lets a test disturb the queries for routes.

use std::sync::Arc;

use super::NameServer;
use super::routes::ConnectionId;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::route::GetRouteInfoHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::faults::{Proceed, Subject};

/// CHANGE_ROUTE_FAULTS (51143).
pub(super) fn change(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    server.faults.change(request)
}

/// SURVEY_ROUTE_FAULTS (51145).
pub(super) fn survey(server: &NameServer, _: &Arc<Connection>, _: &Frame) -> Response {
    server.faults.survey()
}

/// Lets a fault strike `request`. The queries of brokers are spared: a broker has its own faults for gRPC clients.
pub(super) fn apply(server: &NameServer, connection: &Arc<Connection>, request: &Frame) -> Proceed {
    if server.faults.may_strike()
        && request.request_code() == RequestCode::GetRouteInfoByTopic
        && !server.registered.lock().contains_key(&ConnectionId(connection.id()))
        && let Ok(GetRouteInfoHeader { topic, .. }) = request.header()
    {
        let subject = Subject { operation: Operation::Route, topic: &topic, group: "" };
        return server.faults.apply(connection, request, subject);
    }
    Proceed::AsUsual
}
