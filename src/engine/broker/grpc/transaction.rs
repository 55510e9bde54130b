//! Ends transactions of gRPC producers, and asks these producers about open ones.

use super::caller::Call;
use super::message::translate;
use super::session::Session;
use super::status::{of, ok, status};
use crate::engine::broker::Broker;
use crate::engine::broker::delivery::hidden_messages::find_by_id;
use crate::engine::protocol::grpc::definition::{Code, Resource, Status};
use crate::engine::protocol::grpc::service::{
    Command, EndTransactionRequest, RecoverOrphanedTransactionCommand, StatusResponse,
    TelemetryCommand, TransactionResolution, TransactionSource,
};
use crate::engine::protocol::headers::messages::transaction::EndTransactionHeader;
use crate::engine::protocol::message::properties::{property, property_value};
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::message::sys_flag;
use crate::engine::protocol::name_rules::HALF_TOPIC;
use crate::engine::protocol::names::GroupName;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::{Frame, Request};
use crate::engine::util::generics::spawn_blocking;

/// EndTransaction.
pub async fn end(call: Call, request: EndTransactionRequest) -> Result<StatusResponse, Status> {
    let decision = match TransactionResolution::try_from(request.resolution) {
        Ok(TransactionResolution::Commit) => sys_flag::TRANSACTION_COMMIT,
        Ok(TransactionResolution::Rollback) => sys_flag::TRANSACTION_ROLLBACK,
        _ => {
            return Err(status(
                Code::BadRequest,
                "the transaction is neither committed nor rolled back",
            ));
        }
    };
    let (broker, id) = (call.broker.clone(), request.transaction_id);
    let found = spawn_blocking(move || find_half(&broker, &id)).await.ok().flatten();
    let unknown = || status(Code::InvalidTransactionId, "there is no such transaction");
    let header = EndTransactionHeader {
        commit_or_rollback: decision,
        from_transaction_check: request.source == i32::from(TransactionSource::ServerCheck),
        ..found.ok_or_else(unknown)?
    };
    let answer = call.session.call(Request::new(RequestCode::EndTransaction, &header)).await?;
    let is_done = answer.response_code() == ResponseCode::Success;
    Ok(StatusResponse { status: Some(if is_done { ok() } else { of(&answer) }) })
}

/// Finds the newest copy of a half message by its unique id. Clients of RocketMQ 5 do not know its
/// offsets. Blocks.
fn find_half(broker: &Broker, id: &str) -> Option<EndTransactionHeader> {
    let copies = find_by_id(broker, HALF_TOPIC, id);
    let half = Record::decode(copies.last()?).ok()?;
    Some(EndTransactionHeader {
        producer_group: GroupName::from(property_value(half.properties, property::PRODUCER_GROUP)?),
        tran_state_table_offset: half.queue_offset,
        commit_log_offset: half.physical_offset,
        msg_id: id.to_owned(),
        transaction_id: Some(id.to_owned()),
        ..EndTransactionHeader::default()
    })
}

/// Asks the producer about the half message in `request`.
pub fn ask(session: &Session, request: &Frame) {
    let Ok(half) = ReceivedMessage::decode(&request.body_bytes()) else { return };
    let topic = Resource { name: half.topic.to_string(), ..Resource::default() };
    let transaction_id = half.message_id();
    let message = Some(translate(&half, Some(topic)));
    let question = RecoverOrphanedTransactionCommand { message, transaction_id };
    let command = Some(Command::RecoverOrphanedTransaction(question));
    session.command(TelemetryCommand { status: Some(ok()), command });
}
