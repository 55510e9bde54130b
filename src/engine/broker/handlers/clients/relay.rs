//! Forwards two kinds of requests to a consumer. Request 307 asks the consumer for its running
//! information. Request 309 makes the consumer process one given message at once.

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use crate::acl::Actions;
use crate::operations::blocking::run_blocking;
use crate::operations::caller::Caller;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::clients::{ConsumeMessageDirectlyHeader, ConsumerRunningInfoHeader};
use rmq_protocol::message::record::parse_offset_message_id;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;
use rmq_remoting::connection::{CallError, Connection};
use rmq_remoting::forwarding::upstream::{request_in, respond_with};

/// Timeout for the consumer's response.
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(10);

/// GET_CONSUMER_RUNNING_INFO (307).
pub fn running_info(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let forwarding = || {
        let header: ConsumerRunningInfoHeader = request.header()?;
        let outgoing = forwarded(&request)?;
        forward(broker, connection, &request, &header.consumer_group, &header.client_id, outgoing)
    };
    if let Err(refusal) = forwarding() {
        connection.reply(&request, &refusal);
    }
}

/// CONSUME_MESSAGE_DIRECTLY (309): forwards the request together with the stored message.
pub fn consume_directly(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    run_blocking(broker, connection, request, |broker, connection, request| {
        if let Err(refusal) = forward_message(broker, connection, &request) {
            connection.reply(&request, &refusal);
        }
    });
}

fn forward_message(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<(), Response> {
    let header: ConsumeMessageDirectlyHeader = request.header()?;
    let id = header.msg_id.as_deref().unwrap_or_default();
    let place = parse_offset_message_id(id);
    let message = place.and_then(|(_, offset)| broker.store.message_at(offset).ok().flatten());
    let message = message.ok_or_else(|| {
        let remark = format!("there is no message {id} on this broker");
        Response::refuse(ResponseCode::SystemError, remark)
    })?;
    Caller::of(&broker.acl, connection, request).check_record(&message, Actions::SUB)?;

    let mut outgoing = forwarded(request)?;
    outgoing.fields.set("brokerName", broker.config().broker_name.as_str());
    outgoing.body = message;
    // Like Apache, writes `null` in the remark if the request names no client.
    let client = header.client_id.as_deref().unwrap_or("null");
    forward(broker, connection, request, &header.consumer_group, client, outgoing)
}

/// The request for the client, with all fields and the body of the original one.
fn forwarded(request: &Frame) -> Result<Request, Response> {
    Ok(Request { language: Language::Java, ..request_in(request)? })
}

/// Sends `outgoing` to the client. The client's response is forwarded unchanged when it arrives.
fn forward(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
    group: &str,
    client: &str,
    outgoing: Request,
) -> Result<(), Response> {
    let member = broker.consumers.member(group, client).ok_or_else(|| {
        let remark = format!("The Consumer <{group}> <{client}> not online");
        Response::refuse(ResponseCode::SystemError, remark)
    })?;
    // Limits the memory of all requests that wait for another client or broker.
    let reservation = broker.relayed.take(request.wire_len()).ok_or_else(|| busy(OVERLOAD))?;

    let group = group.to_owned();
    let client = client.to_owned();
    respond_with(connection, request, reservation, async move {
        member.connection.call(&outgoing, CONSUMER_TIMEOUT).await.map(Some).map_err(|error| {
            match error {
                CallError::Timeout { .. } => {
                    let remark = format!("consumer <{group}> <{client}> Timeout: {error}");
                    Response::refuse(ResponseCode::ConsumeMsgTimeout, remark)
                }
                _ => {
                    let remark = format!("invoke consumer <{group}> <{client}> Exception: {error}");
                    Response::refuse(ResponseCode::SystemError, remark)
                }
            }
        })
    });
    Ok(())
}
