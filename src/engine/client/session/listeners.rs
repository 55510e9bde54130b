//! Keeps a list of the consumers and producers in this client that handle requests from brokers.
//!
//! Three tables are kept in memory only: consumers by group, transactional producers by group, and
//! the requests of this client that wait for a reply.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use rmq_protocol::bodies::groups::running_info::{ConsumerRunningInfo, DirectConsumeResult};
use rmq_protocol::bodies::json::queue_map::QueueMap;
use rmq_protocol::headers::messages::transaction::CheckTransactionStateHeader;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueOffset, TopicName};

/// Work that continues after a request was handled.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Handles the requests of brokers to a member of a consumer group.
pub trait ConsumerListener: Send + Sync {
    /// The members of the group changed.
    fn members_changed(&self);

    /// Moves queues of this member to other offsets.
    fn reset_offsets(&self, targets: Vec<(MessageQueue, QueueOffset)>) -> Pending<()>;

    /// Returns the offsets of this member in its queues of `topic`.
    fn offsets(&self, topic: &TopicName) -> QueueMap<QueueOffset>;

    /// Returns settings and state of this member.
    fn running_info(&self) -> ConsumerRunningInfo;

    /// Consumes `message` from `broker` at once, outside the order of its queue.
    fn consume_directly(
        &self,
        message: ReceivedMessage,
        broker: BrokerName,
    ) -> Pending<DirectConsumeResult>;
}

/// Handles the requests of brokers to a producer of transactional messages.
pub trait TransactionListener: Send + Sync {
    /// Checks the transaction of `message`, a half message, and sends its state to the broker at
    /// `address`.
    fn check(
        self: Arc<Self>,
        address: String,
        header: CheckTransactionStateHeader,
        message: ReceivedMessage,
    ) -> Pending<()>;
}

/// The listeners of one client.
#[derive(Default)]
pub struct Listeners {
    consumers: Mutex<HashMap<GroupName, Weak<dyn ConsumerListener>>>,
    transactions: Mutex<HashMap<GroupName, Arc<dyn TransactionListener>>>,
    /// Requests that wait for a reply, by correlation id.
    replies: Mutex<HashMap<String, oneshot::Sender<ReceivedMessage>>>,
}

impl Listeners {
    /// Registers the consumer that handles requests for `group`.
    pub fn add_consumer(&self, group: &GroupName, consumer: Weak<dyn ConsumerListener>) {
        self.consumers.lock().insert(group.clone(), consumer);
    }

    /// Returns the running consumer of `group`.
    pub fn consumer(&self, group: &str) -> Option<Arc<dyn ConsumerListener>> {
        self.consumers.lock().get(group)?.upgrade()
    }

    /// Registers the producer that handles transaction checks for `group`.
    pub fn add_transactions(&self, group: &GroupName, listener: Arc<dyn TransactionListener>) {
        self.transactions.lock().insert(group.clone(), listener);
    }

    /// Returns the producer that handles transaction checks for `group`.
    pub fn transactions(&self, group: &str) -> Option<Arc<dyn TransactionListener>> {
        self.transactions.lock().get(group).cloned()
    }

    /// Registers a request that waits for the reply with this correlation id.
    pub fn await_reply(&self, correlation_id: &str) -> AwaitedReply<'_> {
        let (sender, receiver) = oneshot::channel();
        self.replies.lock().insert(correlation_id.to_owned(), sender);
        AwaitedReply { listeners: self, correlation_id: correlation_id.to_owned(), receiver }
    }

    /// Passes a reply to the request that waits for it. Returns false if there is none.
    pub fn replied(&self, correlation_id: &str, reply: ReceivedMessage) -> bool {
        let waiting = self.replies.lock().remove(correlation_id);
        waiting.is_some_and(|waiting| waiting.send(reply).is_ok())
    }
}

/// A request that waits for its reply. Dropping it cancels the registration.
pub struct AwaitedReply<'l> {
    listeners: &'l Listeners,
    correlation_id: String,
    receiver: oneshot::Receiver<ReceivedMessage>,
}

impl AwaitedReply<'_> {
    /// Waits for the reply.
    pub async fn arrived(mut self) -> Option<ReceivedMessage> {
        (&mut self.receiver).await.ok()
    }
}

impl Drop for AwaitedReply<'_> {
    fn drop(&mut self) {
        self.listeners.replies.lock().remove(&self.correlation_id);
    }
}
