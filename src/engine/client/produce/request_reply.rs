//! Implements request-reply: sends a message and waits for the reply that the consumer of the
//! message sends to this client (request codes 324 to 326, `MessageUtil`, `RequestFutureHolder`).

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::outgoing::Message;
use super::prepared::REPLY;
use super::producer::{Producer, QueueChoice, SendResult};
use crate::error::{ClientError, Result};
use crate::session::Session;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::name_rules::reply_topic;
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;

impl Producer {
    /// Sends `message` and waits for the reply.
    ///
    /// # Errors
    /// The message could not be sent, or there was no reply within `timeout`
    /// ([`ClientError::NotSeen`]).
    pub async fn request(
        &self,
        message: &Message,
        choice: &QueueChoice,
        timeout: Duration,
    ) -> Result<ReceivedMessage> {
        let started = Instant::now();
        let session = self.session();
        let correlation_id = correlation_id();
        let request = message
            .clone()
            .with_system(property::CORRELATION_ID, &correlation_id)
            .with_system(property::REPLY_TO_CLIENT, &session.id)
            .with_system(property::MESSAGE_TTL, &timeout.as_millis().to_string());

        self.register_for_reply(&request.topic).await?;
        // Registered before the send, because the reply can arrive before the response to the send.
        let reply = session.listeners.await_reply(&correlation_id);
        self.send_to(&request, choice).await?;

        let left = timeout.saturating_sub(started.elapsed());
        match tokio::time::timeout(left, reply.arrived()).await {
            Ok(Some(reply)) => Ok(reply),
            Ok(None) | Err(_) => Err(ClientError::NotSeen {
                what: format!("a reply to {} in topic {}", request.unique_id(), request.topic),
                after: timeout,
            }),
        }
    }

    /// Replies to `request`, a message received by a consumer.
    ///
    /// # Errors
    /// [`ClientError::IllegalMessage`] if `request` does not expect a reply. The broker responds
    /// with code 1 if the client that sent the request is gone.
    pub async fn reply(
        &self,
        request: &ReceivedMessage,
        body: impl Into<Bytes>,
    ) -> Result<SendResult> {
        let missing = |name: &str| ClientError::IllegalMessage {
            topic: request.topic.as_str().to_owned(),
            problem: format!("what it replies to has no property {name}"),
        };
        let property_of = |name| request.property(name).ok_or_else(|| missing(name));
        let reply = Message::new(reply_topic(property_of(property::CLUSTER)?), body)
            .with_system(property::MESSAGE_TYPE, REPLY)
            .with_system(property::CORRELATION_ID, property_of(property::CORRELATION_ID)?)
            .with_system(property::REPLY_TO_CLIENT, property_of(property::REPLY_TO_CLIENT)?)
            .with_system(property::MESSAGE_TTL, property_of(property::MESSAGE_TTL)?);
        self.send_to(&reply, &QueueChoice::Any).await
    }

    /// Sends a heartbeat to all brokers that may forward the reply: those of the request topic and
    /// those of the reply topic. They can forward it only to clients they know.
    async fn register_for_reply(&self, topic: &TopicName) -> Result<()> {
        let route = self.route_for_sending(topic).await?;
        let session: &Session = self.session();
        for broker in &route.data.broker_datas {
            // If the reply topic has no route, only brokers of the request topic remain.
            let topic_of_replies = reply_topic(&broker.cluster);
            let reply_route = session.routes.get(&session.namesrv, &topic_of_replies).await;
            if reply_route.is_err()
                && let Some(address) = broker.master_addr()
            {
                // Old brokers store the request, and cannot pass on its reply.
                session.check_support(address, RequestCode::SendReplyMessageV2).await?;
            }

            let others = reply_route.iter().flat_map(|route| &route.data.broker_datas);
            for broker in others.chain([broker]) {
                if let Some(address) = broker.master_addr() {
                    session.heartbeats.register(address).await;
                }
            }
        }
        Ok(())
    }
}

/// A random UUID, as Java's `UUID.randomUUID` prints it.
fn correlation_id() -> String {
    let random: u128 = rand::random();
    // Version 4, variant 1.
    let bits = random & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62;
    let hex = format!("{bits:032x}");
    let cuts = [0..8, 8..12, 12..16, 16..20, 20..32];
    cuts.map(|cut| hex.get(cut).unwrap_or_default().to_owned()).join("-")
}
