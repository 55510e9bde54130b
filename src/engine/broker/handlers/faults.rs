//! Applies the faults that a test has added, to remoting requests and to gRPC calls.
//!
//! A fault strikes on the broker that carries out the request. A delivery is struck when it has messages, because its
//! request has usually waited since before the fault was added.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use super::grpc::status_of_code;
use crate::Broker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::faults::{Effect, Operation, means_stored};
use rmq_protocol::bodies::groups::batch_ack::BatchAckBody;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::grpc::shared::Status;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_remoting::connection::Connection;
use rmq_remoting::faults::{Proceed, REMARK, Subject};
use rmq_remoting::http::Lifeline;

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

/// The effect of a fault on a gRPC call that is still carried out.
#[derive(Clone, Copy, Default)]
#[must_use]
pub struct CallFault(Option<Effect>);

impl CallFault {
    /// Lets a fault strike a call on the connection `lifeline`. Fails if the call must not be carried out.
    pub async fn strike(
        broker: &Broker,
        lifeline: &Lifeline,
        subject: Subject<'_>,
    ) -> Result<Self, Status> {
        match broker.faults.strike(subject) {
            Some(Effect::Error(code)) if !means_stored(code) => Err(error(code)),
            Some(Effect::Close) => {
                lifeline.cut();
                // The call is dropped with its connection.
                pending().await
            }
            effect => Ok(Self(effect)),
        }
    }

    pub fn has_messages_twice(self) -> bool {
        self.0 == Some(Effect::Duplicate)
    }

    /// Returns when the response may be sent. Fails with the status that replaces it.
    pub async fn before_response(self) -> Result<(), Status> {
        match self.0 {
            Some(Effect::Error(code)) => return Err(error(code)),
            // The client cancels the call at its deadline.
            Some(Effect::LoseResponse) => pending().await,
            // The box keeps the futures of all calls small.
            Some(Effect::Delay(ms)) => {
                Box::pin(tokio::time::sleep(Duration::from_millis(ms))).await
            }
            Some(Effect::Duplicate | Effect::Close) | None => {}
        }
        Ok(())
    }
}

fn error(code: i32) -> Status {
    status_of_code(code.into(), REMARK.to_owned())
}
