//! Implements the producer for transactional messages. It sends a half message, runs a local
//! transaction, and then commits or rolls back the message (request code 37, `broker.md` 5.9). If
//! the broker does not receive the outcome of the transaction, the broker asks the producer group
//! (request code 39).

use std::future::Future;
use std::sync::{Arc, Weak};

use super::outgoing::Message;
use super::producer::{Producer, ProducerConfig, QueueChoice, SendResult, SendStatus};
use crate::error::{ClientError, Result};
use crate::session::Session;
use crate::session::listeners::{Pending, TransactionListener};
use crate::session::requests::for_broker;
use crate::trace::{Ended, Tracer};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::transaction::{
    CheckTransactionStateHeader, EndTransactionHeader,
};
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::parse_offset_message_id;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{GroupName, PhysicalOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::spawn;

/// State of a local transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalState {
    /// The transaction succeeded: consumers receive the message.
    Commit,
    /// The transaction failed: consumers do not receive the message.
    Rollback,
    /// The transaction is not finished: the broker asks again later.
    Unknown,
}

impl LocalState {
    /// Name of the state in Java's `LocalTransactionState`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Commit => "COMMIT_MESSAGE",
            Self::Rollback => "ROLLBACK_MESSAGE",
            Self::Unknown => "UNKNOW",
        }
    }

    fn flag(self) -> i32 {
        match self {
            Self::Commit => sys_flag::TRANSACTION_COMMIT,
            Self::Rollback => sys_flag::TRANSACTION_ROLLBACK,
            Self::Unknown => 0,
        }
    }
}

/// Result of sending a transactional message.
#[derive(Debug)]
pub struct TransactionSent {
    /// Result of sending the half message, which consumers do not receive before it is committed.
    pub half: SendResult,
    /// State of the local transaction.
    pub state: LocalState,
    /// Whether the broker received the state. If not, it asks the producer group later.
    pub ended: Result<()>,
}

/// Handles the transaction checks that brokers send for the half messages of a producer group.
struct TransactionChecks {
    session: Weak<Session>,
    group: GroupName,
    tracer: Option<Arc<Tracer>>,
    /// Returns the state of the transaction of a half message.
    check: Box<dyn Fn(ReceivedMessage) -> Pending<LocalState> + Send + Sync>,
}

impl TransactionListener for TransactionChecks {
    fn check(
        self: Arc<Self>,
        address: String,
        header: CheckTransactionStateHeader,
        message: ReceivedMessage,
    ) -> Pending<()> {
        Box::pin(async move { self.report_state(address, header, message).await })
    }
}

impl TransactionChecks {
    /// Handles a transaction check: asks the application for the state, and sends the state to the
    /// broker at `address` in a one-way request.
    async fn report_state(
        &self,
        address: String,
        request_header: CheckTransactionStateHeader,
        message: ReceivedMessage,
    ) {
        // A panic counts as an unknown state: the broker asks again.
        let state = spawn((self.check)(message.clone())).await.unwrap_or_else(|error| {
            tracing::error!(%error, "a transaction's state could not be told");
            LocalState::Unknown
        });

        let Some(session) = self.session.upgrade() else { return };
        let id = message.message_id();
        let header = EndTransactionHeader {
            producer_group: self.group.clone(),
            // The queue offset of the half message. The broker verifies both offsets.
            tran_state_table_offset: request_header.tran_state_table_offset,
            commit_log_offset: request_header.commit_log_offset,
            commit_or_rollback: state.flag(),
            from_transaction_check: true,
            msg_id: id.clone(),
            transaction_id: request_header.transaction_id,
        };
        let request = Request::with_header(RequestCode::EndTransaction, &header);
        let timeout = session.config.call_timeout;
        if let Err(error) = session.client.oneway(&address, &request, timeout).await {
            tracing::warn!(id, %error, "the broker asks again");
        }

        if let Some(tracer) = &self.tracer {
            tracer.ended(&Ended {
                topic: message.property(property::REAL_TOPIC).unwrap_or(&message.topic),
                msg_id: &id,
                tags: message.tags(),
                keys: message.property(property::KEYS),
                address: &address,
                region: message.property(property::MSG_REGION),
                transaction_id: Some(&id),
                state: state.name(),
                from_check: true,
            });
        }
    }
}

/// A producer for transactional messages. Brokers may ask any member of its group about any half
/// message of the group, even if the process that sent the message is gone.
pub struct TransactionProducer {
    producer: Producer,
}

impl TransactionProducer {
    /// Starts a producer that belongs to its group until [`TransactionProducer::shutdown`]. `check`
    /// returns the state of a transaction when a broker asks for it.
    pub fn start<C, F>(config: ProducerConfig, check: C) -> Self
    where
        C: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
        F: Future<Output = LocalState> + Send + 'static,
    {
        Self::of(Producer::start(config), check)
    }

    /// Like [`TransactionProducer::start`], for a producer that has been started.
    #[doc(hidden)]
    pub fn of<C, F>(producer: Producer, check: C) -> Self
    where
        C: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
        F: Future<Output = LocalState> + Send + 'static,
    {
        let checks = TransactionChecks {
            session: Arc::downgrade(producer.session()),
            group: producer.group().clone(),
            tracer: producer.tracer().cloned(),
            check: Box::new(move |message| Box::pin(check(message))),
        };
        producer.session().listeners.add_transactions(producer.group(), Arc::new(checks));
        Self { producer }
    }

    /// Sends `message` as a half message, runs `local` and sends the resulting state to the broker.
    /// If the status of the half message is not `SEND_OK`, rolls it back without running `local`.
    /// Ignores a delay level of `message`.
    ///
    /// # Errors
    /// The half message could not be stored. `local` was not run.
    pub async fn send<L, F>(&self, message: &Message, local: L) -> Result<TransactionSent>
    where
        L: FnOnce(SendResult) -> F,
        F: Future<Output = LocalState>,
    {
        self.send_to(message, &QueueChoice::Any, local).await
    }

    /// Like [`TransactionProducer::send`], to the queue selected by `choice`.
    #[doc(hidden)]
    pub async fn send_to<L, F>(
        &self,
        message: &Message,
        choice: &QueueChoice,
        local: L,
    ) -> Result<TransactionSent>
    where
        L: FnOnce(SendResult) -> F,
        F: Future<Output = LocalState>,
    {
        let group = self.producer.group();
        let half_message = message
            .clone()
            .with_delay_level(0)
            .with_system(property::TRANSACTION_PREPARED, "true")
            .with_system(property::PRODUCER_GROUP, group);
        let half = self.producer.send_to(&half_message, choice).await?;

        let state = match half.status {
            SendStatus::SendOk => local(half.clone()).await,
            _ => LocalState::Rollback,
        };
        let ended = self.end(&half_message, &half, state).await;
        Ok(TransactionSent { half, state, ended })
    }

    /// Sends the `state` of the local transaction to the broker that has stored the half message.
    /// Waits for the response, unless the state is unknown.
    async fn end(&self, message: &Message, half: &SendResult, state: LocalState) -> Result<()> {
        let session = self.producer.session();
        let broker = &half.queue.broker_name;
        let address = session.routes.master_address(broker)?;
        let header = EndTransactionHeader {
            producer_group: self.producer.group().clone(),
            // The broker finds the half message in its log, and verifies both offsets.
            tran_state_table_offset: half.queue_offset,
            commit_log_offset: physical_offset(half, &address)?,
            commit_or_rollback: state.flag(),
            from_transaction_check: false,
            msg_id: half.msg_id.clone(),
            transaction_id: Some(half.msg_id.clone()),
        };
        let request =
            for_broker(Request::with_header(RequestCode::EndTransaction, &header), broker);

        if let Some(tracer) = self.producer.tracer() {
            tracer.ended(&Ended {
                topic: &message.topic,
                msg_id: &half.msg_id,
                tags: message.property(property::TAGS),
                keys: message.property(property::KEYS),
                address: &address,
                region: None,
                transaction_id: None,
                state: state.name(),
                from_check: false,
            });
        }

        let timeout = session.config.call_timeout;
        match state {
            // Apache's broker does not respond to a request with an unknown state.
            LocalState::Unknown => Ok(session.client.oneway(&address, &request, timeout).await?),
            LocalState::Commit | LocalState::Rollback => {
                session.ask(&address, Some(broker), &request).await.map(drop)
            }
        }
    }

    /// The producer for messages without a transaction.
    pub fn producer(&self) -> &Producer {
        &self.producer
    }

    /// Leaves the group and closes the connections.
    pub async fn shutdown(self) {
        self.producer.shutdown().await;
    }
}

fn physical_offset(half: &SendResult, address: &str) -> Result<PhysicalOffset> {
    parse_offset_message_id(&half.offset_msg_id).map(|(_, offset)| offset).ok_or_else(|| {
        let problem = format!("`{}` is no message id", half.offset_msg_id);
        ClientError::bad_response(RequestCode::SendMessageV2, address, problem)
    })
}
