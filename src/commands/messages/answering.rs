//! Sends replies to request messages, for `rmq consume --reply`.

use super::message_format::MessageFormat;
use super::message_view::with_fields;
use rmq_cli::invocation::Cli;
use rmq_client::consume::delivery::Delivery;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_protocol::message::properties::property;

/// Sends a reply for each message that requests one.
pub struct Replier {
    producer: Producer,
    text: MessageFormat,
}

impl Replier {
    /// Starts a producer for the replies, with the client settings and the group of `config`.
    /// `text` is the format of the reply.
    pub(crate) fn start(config: &PushConfig, text: MessageFormat) -> Self {
        let producer = ProducerConfig::new(config.client.clone(), config.group.clone());
        Self { producer: Producer::start(producer), text }
    }

    /// Replies to `message` if it requests a reply. `number` is the message's position in the
    /// output, counted from 1. A reply that fails only causes a note: the requester may have
    /// disconnected.
    pub async fn answer(&self, cli: &Cli, delivery: &Delivery, number: u64) {
        let message = &delivery.message;
        if message.property(property::REPLY_TO_CLIENT).is_none() {
            return;
        }

        let mut body = Vec::new();
        with_fields(message, delivery.queue(), number, |fields| {
            self.text.write(fields, &mut body);
        });
        // The format ends with a newline to separate messages in a stream. A reply needs no
        // separator.
        if body.ends_with(b"\n") {
            body.pop();
        }

        if let Err(error) = self.producer.reply(message, body).await {
            cli.out.note(&format!("Could not reply to message {}: {error}", message.message_id()));
        }
    }

    /// Closes the connections of the producer.
    pub async fn end(self) {
        self.producer.shutdown().await;
    }
}
