//! Ends transactions of gRPC producers, and asks these producers about open ones.

use super::caller::Call;
use super::message::translate;
use super::routes::full_name;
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
use crate::engine::protocol::message::properties::{property, property_values};
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::message::sys_flag;
use crate::engine::protocol::name_rules::HALF_TOPIC;
use crate::engine::protocol::names::{GroupName, PhysicalOffset, QueueOffset};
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
    let topic = full_name(request.topic.as_ref());
    let found = spawn_blocking(move || find_half(&broker, &topic, &id)).await.ok().flatten();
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

/// The id of a transaction: the id of its message, and where its half message is stored.
pub fn transaction_id(message: &str, offset: QueueOffset, physical: PhysicalOffset) -> String {
    format!("{message}@{offset}@{physical}")
}

/// Finds the half message of the transaction `id` in `topic`. An id without offsets is looked up in
/// the index. Blocks.
fn find_half(broker: &Broker, topic: &str, id: &str) -> Option<EndTransactionHeader> {
    let mut parts = id.rsplitn(3, '@');
    let (physical, offset) =
        (parts.next()?.parse().ok(), parts.next().and_then(|n| n.parse().ok()));
    let (message_id, bytes) = match (parts.next(), offset, physical) {
        (Some(message_id), Some(offset), Some(physical)) => {
            let Some(bytes) = broker.store.record_at(PhysicalOffset(physical), None).ok()? else {
                // Cleaning has deleted this copy. Producers have the group that is named like the topic.
                return Some(header(
                    topic,
                    message_id,
                    QueueOffset(offset),
                    PhysicalOffset(physical),
                ));
            };
            (message_id, bytes)
        }
        _ => (id, find_by_id(broker, HALF_TOPIC, id).pop()?),
    };
    let half = Record::decode(&bytes).ok()?;
    let [group, own_id] =
        property_values(half.properties, [property::PRODUCER_GROUP, property::UNIQUE_KEY]);
    // After a failover, another message can be at the same offset.
    (own_id == Some(message_id)).then_some(header(
        group?,
        message_id,
        half.queue_offset,
        half.physical_offset,
    ))
}

fn header(
    group: &str,
    id: &str,
    offset: QueueOffset,
    physical: PhysicalOffset,
) -> EndTransactionHeader {
    EndTransactionHeader {
        producer_group: GroupName::from(group),
        tran_state_table_offset: offset,
        commit_log_offset: physical,
        msg_id: id.to_owned(),
        transaction_id: Some(id.to_owned()),
        ..EndTransactionHeader::default()
    }
}

/// Asks the producer about the half message in `request`.
pub fn ask(session: &Session, request: &Frame) {
    let Ok(half) = ReceivedMessage::decode(&request.body_bytes()) else { return };
    let topic = Resource { name: half.topic.to_string(), ..Resource::default() };
    let transaction_id =
        transaction_id(&half.message_id(), half.queue_offset, half.physical_offset);
    let message = Some(translate(&half, Some(topic)));
    let question = RecoverOrphanedTransactionCommand { message, transaction_id };
    let command = Some(Command::RecoverOrphanedTransaction(question));
    session.command(TelemetryCommand { status: Some(ok()), command });
}
