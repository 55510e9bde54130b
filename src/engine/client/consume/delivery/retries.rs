//! Sends messages back to the brokers if the application could not consume them. The brokers
//! deliver these messages again later (request code 36, `broker.md` 5.4).

use std::sync::Arc;
use std::time::Duration;

use super::waiting_message::{ToApplication, WaitingMessage};
use crate::consume::queues::process_queue::ProcessQueue;
use crate::error::Result;
use crate::produce::outgoing::Message;
use crate::produce::producer::{Producer, ProducerConfig};
use crate::session::Session;
use crate::session::namespace::with_namespace;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send_back::SendMessageBackHeader;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{GroupName, MessageQueue, TopicName, retry_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::spawn;

/// Timeout for sending a message back to its broker.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Delay level of the first retry (10 s) when the client sends a message to the retry topic itself.
const FIRST_DELAY_LEVEL: i32 = 3;
/// Pause before a message that no broker accepted is delivered again.
const REDELIVERY_PAUSE: Duration = Duration::from_secs(5);

/// Returns messages of one group to the brokers.
pub struct Retries {
    session: Arc<Session>,
    /// Sends messages to the retry topic of its group.
    producer: Producer,
    /// Maximum number of retries before a message becomes a dead letter.
    max_attempts: i32,
    to_application: ToApplication,
}

impl Retries {
    pub fn new(
        session: Arc<Session>,
        group: &GroupName,
        max_attempts: i32,
        to_application: ToApplication,
    ) -> Self {
        let config = ProducerConfig::new(session.config.clone(), group.clone());
        let producer = Producer::within(session.clone(), config);
        Self { session, producer, max_attempts, to_application }
    }

    /// Whether `message` may be delivered again before it becomes a dead letter.
    pub fn has_attempts_left(&self, message: &ReceivedMessage) -> bool {
        message.reconsume_times < self.max_attempts
    }

    /// Sends `message` from `queue` back to its broker. If the broker does not accept it, sends it
    /// as a new message to the retry topic of the group, on any broker.
    ///
    /// With a `delay_level` of 0, the broker chooses the delay; with a negative level, the message
    /// becomes a dead letter at once. The new message ignores `delay_level`. Fails if no broker
    /// accepts the message in either way.
    pub async fn send_back(
        &self,
        queue: &MessageQueue,
        message: &ReceivedMessage,
        delay_level: i32,
    ) -> Result<()> {
        let namespace = self.session.config.namespace.as_deref();
        // The namespace was removed from the topic before the delivery.
        let origin = TopicName::from(with_namespace(namespace, &message.topic));
        let header = SendMessageBackHeader {
            offset: message.physical_offset,
            group: self.producer.group().clone(),
            delay_level,
            origin_msg_id: Some(message.message_id()),
            origin_topic: Some(origin),
            // This client does not use the deployment units of Apache.
            unit_mode: false,
            max_reconsume_times: Some(self.max_attempts),
        };
        let request = Request::with_header(RequestCode::ConsumerSendMsgBack, &header);

        let broker = &queue.broker_name;
        let sent = match self.session.master_of(queue).await {
            Ok(address) => {
                self.session.ask_within(&address, Some(broker), &request, TIMEOUT).await.map(drop)
            }
            Err(error) => Err(error),
        };

        if let Err(error) = sent {
            let id = message.message_id();
            tracing::warn!(id, %error, "not taken back, sent as a new message");
            self.send_to_retry_topic(message, message.reconsume_times + 1).await?;
        }
        Ok(())
    }

    /// Sends `message` to the retry topic of the group, with `attempts` as the number of retries.
    /// If this is the maximum, the broker makes the message a dead letter. Apache's client does
    /// this if the broker rejects a message that is sent back
    /// (`DefaultMQPushConsumerImpl.sendMessageBack`), and always for orderly consumers
    /// (`ConsumeMessageOrderlyService.sendMessageBack`).
    pub async fn send_to_retry_topic(
        &self,
        message: &ReceivedMessage,
        attempts: i32,
    ) -> Result<()> {
        let namespace = self.session.config.namespace.as_deref();
        let mut retry = Message::new(retry_topic(self.producer.group()), message.body.clone());
        retry.flag = message.flag;
        for (name, value) in message.properties() {
            retry = retry.with_system(name, value);
        }

        let origin = message
            .property(property::ORIGIN_MESSAGE_ID)
            .map_or_else(|| message.message_id(), str::to_owned);
        let retry = retry
            .with_system(property::ORIGIN_MESSAGE_ID, &origin)
            .with_system(property::RETRY_TOPIC, &with_namespace(namespace, &message.topic))
            .with_system(property::RECONSUME_TIME, &attempts.to_string())
            .with_system(property::MAX_RECONSUME_TIMES, &self.max_attempts.to_string())
            .with_system(property::TRANSACTION_PREPARED, "")
            .with_system(property::WAIT, "")
            .with_delay_level(FIRST_DELAY_LEVEL.saturating_add(message.reconsume_times));
        self.producer.send(&retry).await.map(drop)
    }

    /// Delivers a message to this consumer again after a pause, because no broker accepted it.
    pub fn redeliver_locally(&self, mut message: ReceivedMessage, process: Arc<ProcessQueue>) {
        message.reconsume_times += 1;
        let to_application = self.to_application.clone();
        spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(REDELIVERY_PAUSE) => {}
                () = process.until_dropped() => return,
            }
            // Fails after a shutdown. The message will be delivered again.
            drop(to_application.send(WaitingMessage { message, process, result: None }));
        });
    }
}
