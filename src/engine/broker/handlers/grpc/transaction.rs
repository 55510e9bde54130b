//! Ends transactions of gRPC producers, and asks these producers about open ones.

use tokio::runtime::Handle;

use super::caller::Call;
use super::forward;
use super::forward::{RoutedCall, Target};
use super::message::translate;
use super::routes::names::topic_name;
use super::session::Session;
use super::status::{ok, refused, status};
use crate::acl::Actions;
use crate::operations::blocking::blocking;
use crate::operations::transactions::decide;
use crate::state::appends::hidden_messages::records_with_id;
use crate::state::transactions::Decision;
use rmq_protocol::frame::Frame;
use rmq_protocol::grpc::calls::{
    AT_BROKER, Command, EndTransactionRequest, RecoverOrphanedTransactionCommand, StatusResponse,
    TransactionResolution,
};
use rmq_protocol::grpc::shared::{Code, Resource, Status};
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::HALF_TOPIC;
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueOffset};
use rmq_store::{Store, StoreError};

/// EndTransaction: commits or rolls back a transaction on the broker that its id names. Responds
/// when the result is stored.
pub async fn end(call: Call, request: EndTransactionRequest) -> Result<StatusResponse, Status> {
    let decision = match TransactionResolution::try_from(request.resolution) {
        Ok(TransactionResolution::Commit) => Decision::Commit,
        Ok(TransactionResolution::Rollback) => Decision::Rollback,
        _ => {
            return Err(status(
                Code::BadRequest,
                "the transaction is neither committed nor rolled back",
            ));
        }
    };

    let topic = &topic_name(&call, request.topic.as_ref()).await;
    call.caller.check(topic, Actions::PUB).map_err(refused)?;
    let (id, broker) = request.id_and_broker();
    let broker = broker.unwrap_or_default();

    let here = || async {
        // A call for a broker that is not in the route falls back to this broker, which lacks the
        // half message.
        if !broker.is_empty() && broker != call.broker.config().broker_name {
            return Err(status(
                Code::ProxyTimeout,
                format!("{broker} is not in the route of {topic}"),
            ));
        }
        let caller = call.caller.clone();
        let topic = topic.clone();
        let id = id.to_owned();
        // The blocking thread also waits for the result, because the client may cancel its call.
        let deciding = blocking(&call.broker, move |broker| {
            let Some(header) = find_half(&broker.store, &topic, &id)? else { return Ok(None) };
            let submitted = decide(broker, &caller, &header, decision)?;
            #[expect(clippy::disallowed_methods, reason = "`stored` has no timer")]
            let stored = submitted.map(|submitted| Handle::current().block_on(submitted.stored()));
            stored.unwrap_or(Ok(())).map(Some)
        });

        let unknown = || status(Code::InvalidTransactionId, "there is no such transaction");
        deciding.await.map_err(refused)?.ok_or_else(unknown)?;
        Ok(StatusResponse { status: Some(ok()) })
    };
    forward::serve_unary(
        &call,
        RoutedCall {
            name: "EndTransaction",
            request: &request,
            topic,
            target: Target::Named(broker),
        },
        here,
    )
    .await
}

/// The id of a transaction: the id of its message, and where its half message is stored.
pub fn transaction_id(
    message: &str,
    offset: QueueOffset,
    physical: PhysicalOffset,
    broker: &str,
) -> String {
    format!("{message}@{offset}@{physical}{AT_BROKER}{broker}")
}

/// Finds the half message of the transaction `id`, and returns the header of a remoting request
/// that ends it. `None` if there is no such message. An id without offsets is looked up in the
/// index. Blocks.
fn find_half(
    store: &Store,
    topic: &str,
    id: &str,
) -> Result<Option<EndTransactionHeader>, StoreError> {
    let mut parts = id.rsplitn(3, '@');
    let physical = parts.next().and_then(|part| part.parse().ok());
    let offset = parts.next().and_then(|part| part.parse().ok());
    let (message_id, bytes) =
        match (parts.next(), offset.map(QueueOffset), physical.map(PhysicalOffset)) {
            (Some(message_id), Some(offset), Some(physical)) => {
                match store.record_at(physical, None) {
                    // Cleaning has deleted this copy. The group of a gRPC producer has the name of the topic.
                    Ok(None) => return Ok(Some(header(topic, message_id, offset, physical))),
                    Err(StoreError::Record { .. }) => return Ok(None),
                    read => (message_id, read?),
                }
            }
            _ => (id, records_with_id(store, HALF_TOPIC, id)?.pop()),
        };

    let Some(Ok(half)) = bytes.as_deref().map(Record::decode) else { return Ok(None) };
    let [group, stored_id] =
        property_values(half.properties, [property::PRODUCER_GROUP, property::UNIQUE_KEY]);
    // After a failover, another message can be at the same offset.
    if stored_id != Some(message_id) {
        return Ok(None);
    }
    Ok(group.map(|group| header(group, message_id, half.queue_offset, half.physical_offset)))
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
pub fn send_check(broker: &str, session: &Session, request: &Frame) {
    let Ok(half) = ReceivedMessage::decode(&request.body_bytes()) else { return };
    let topic = Resource { name: half.topic.to_string(), ..Resource::default() };
    let transaction_id =
        transaction_id(&half.message_id(), half.queue_offset, half.physical_offset, broker);
    let message = Some(translate(&half, Some(topic)));
    let command = RecoverOrphanedTransactionCommand { message, transaction_id };
    session.command(Command::RecoverOrphanedTransaction(command));
}
