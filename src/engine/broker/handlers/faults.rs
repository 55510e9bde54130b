//! Applies the faults that a test has added to remoting requests. `grpc/faults.rs` does it for gRPC calls.
//!
//! A fault strikes on the broker that carries out the request. A delivery is struck when it has messages, because its
//! request has usually waited since before the fault was added.

use std::sync::Arc;

use crate::Broker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::bodies::groups::batch_ack::BatchAckBody;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_remoting::connection::Connection;
use rmq_remoting::faults::{Proceed, Subject};

/// CHANGE_FAULTS (51142).
pub fn change(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    broker.faults.change(request)
}

/// SURVEY_FAULTS (51144).
pub fn survey(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    broker.faults.survey()
}

/// Lets a fault strike a send or an acknowledgement before its handler runs. The handler refuses a request whose
/// names cannot be read.
#[inline]
pub fn before_request(broker: &Broker, connection: &Arc<Connection>, request: &Frame) -> Proceed {
    if !broker.faults.may_strike() {
        return Proceed::AsUsual;
    }
    let apply = |operation, topic: &str, group: &str| {
        broker.faults.apply(connection, request, Subject { operation, topic, group })
    };
    let struck = match request.request_code() {
        RequestCode::AckMessage | RequestCode::UpdateConsumerOffset => {
            apply_to_consumer(broker, connection, request, Operation::Ack)
        }
        RequestCode::BatchAckMessage => {
            BatchAckBody::decode(request.body()).ok().and_then(|body| {
                body.acks.first().map(|ack| apply(Operation::Ack, &ack.topic, &ack.group))
            })
        }
        code if code.execution() == Execution::Send => request
            .header::<SendMessageHeader<'_>>()
            .ok()
            .map(|header| apply(Operation::Send, &header.topic, &header.producer_group)),
        _ => None,
    };
    struck.unwrap_or(Proceed::AsUsual)
}

/// Lets a fault strike a pull or a POP whose messages are about to be written.
#[inline]
pub fn before_delivery(broker: &Broker, connection: &Arc<Connection>, request: &Frame) -> Proceed {
    if !broker.faults.may_strike() {
        return Proceed::AsUsual;
    }
    apply_to_consumer(broker, connection, request, Operation::Deliver).unwrap_or(Proceed::AsUsual)
}

/// `None` if the request lacks its topic or its consumer group.
#[cold]
fn apply_to_consumer(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
    operation: Operation,
) -> Option<Proceed> {
    let topic = &request.fields().get("topic").ok()??;
    let group = &request.fields().get("consumerGroup").ok()??;
    Some(broker.faults.apply(connection, request, Subject { operation, topic, group }))
}

/// Whether the offset in a pull is ignored. It would undo a fault that refuses the commits of the group.
pub fn refuse_commits(broker: &Broker, topic: &str, group: &str) -> bool {
    broker.faults.refuse(Subject { operation: Operation::Ack, topic, group })
}
