//! Holds messages that were pulled and wait until the application takes them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::consume::queues::process_queue::ProcessQueue;
use crate::session::namespace::without_namespace;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{RETRY_TOPIC_PREFIX, TopicName};

/// Passes messages to the application, which takes them with `PushConsumer::next`. Flow limits bound
/// how many messages wait.
pub type ToApplication = mpsc::UnboundedSender<WaitingMessage>;

/// A message that waits until the application takes it.
pub struct WaitingMessage {
    pub message: ReceivedMessage,
    pub process: Arc<ProcessQueue>,
    /// Receives the result of orderly or direct consumption. `None` for all other messages.
    pub result: Option<oneshot::Sender<ConsumeResult>>,
}

/// Result of consuming one message.
pub enum ConsumeResult {
    /// The message was consumed.
    Success,
    /// The message must be delivered again after this pause. `None` is the pause from the settings.
    RetryAfter(Option<Duration>),
}

/// Restores the topic that the producer used: undoes the retry topic and removes the namespace.
pub fn restore_topic(message: &mut ReceivedMessage, namespace: Option<&str>) {
    if message.topic.starts_with(RETRY_TOPIC_PREFIX)
        && let Some(topic) = message.property(property::RETRY_TOPIC)
    {
        message.topic = TopicName::from(topic);
    }
    if namespace.is_some() {
        message.topic = without_namespace(namespace, &message.topic).into();
    }
}
