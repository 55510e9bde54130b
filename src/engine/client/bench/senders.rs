//! Producers of a benchmark, and the messages that they send.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use rand::RngExt;

use crate::error::ClientError;
use crate::produce::outgoing::Message;
use crate::produce::producer::{Producer, ProducerConfig, QueueChoice};
use crate::produce::transaction::{LocalState, TransactionProducer};
use crate::session::config::ClientConfig;
use rmq_protocol::names::TopicName;

/// Template of all messages.
#[derive(Clone, Debug)]
pub struct Template {
    topic: TopicName,
    body: Bytes,
    /// Whether messages have a key: the current time in seconds.
    pub keys: bool,
    /// Number of different tags; 0 sends messages without a tag.
    pub tags: u64,
    /// Approximate size of the user properties in bytes.
    pub property_bytes: usize,
    /// Delay level of the messages; 0 is no delay.
    pub delay_level: i32,
}

impl Template {
    /// Creates a template for messages to `topic` with `size` random letters and digits.
    pub fn new(topic: &str, size: usize) -> Self {
        let letters = rand::rng().sample_iter(rand::distr::Alphanumeric);
        Self {
            topic: topic.into(),
            body: letters.take(size).collect(),
            keys: false,
            tags: 0,
            property_bytes: 0,
            delay_level: 0,
        }
    }

    /// Topic of the messages.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Creates a message with `body`, or with the body of the template.
    ///
    /// # Errors
    /// An invalid property. The properties that this function adds are always valid.
    pub fn message(&self, body: Option<Bytes>) -> Result<Message, ClientError> {
        let body = body.unwrap_or_else(|| self.body.clone());
        let mut message = Message::new(self.topic.clone(), body).with_delay_level(self.delay_level);
        if !self.keys && self.tags == 0 && self.property_bytes == 0 {
            return Ok(message);
        }

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        if self.keys {
            message = message.with_keys([now.as_secs().to_string()]);
        }
        // The time selects the tag. If `tags` is 0, the remainder is `None`.
        let tag = u64::try_from(now.as_millis()).unwrap_or_default().checked_rem(self.tags);
        if let Some(tag) = tag {
            message = message.with_tag(&format!("tag{tag}"));
        }

        let mut bytes = 0;
        let mut number = 0;
        while bytes < self.property_bytes {
            let name = format!("prop{number}");
            let value = format!("hello{number}");
            message = message.with_property(&name, &value)?;
            bytes += name.len() + value.len();
            number += 1;
        }
        Ok(message)
    }
}

/// How messages are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// One message per request.
    Single,
    /// A batch with this number of messages per request.
    Batch(usize),
    /// One message per transaction, which is then committed.
    Transaction,
}

impl Way {
    /// Number of messages per request.
    pub fn batch(self) -> usize {
        match self {
            Self::Batch(size) => size,
            Self::Single | Self::Transaction => 1,
        }
    }
}

/// Settings of the producers.
#[derive(Clone, Debug)]
pub struct Producers {
    /// Producer group.
    pub group: String,
    /// Number of producers. Each has its own connections.
    pub connections: usize,
    /// How messages are sent.
    pub way: Way,
    /// Topic for message traces. `None` disables traces.
    pub trace: Option<TopicName>,
}

/// A producer with or without transactions.
enum Sender {
    Plain(Producer),
    Transactions(TransactionProducer),
}

impl Sender {
    fn producer(&self) -> &Producer {
        match self {
            Self::Plain(producer) => producer,
            Self::Transactions(producer) => producer.producer(),
        }
    }
}

/// Producers with one set of connections each. Clones share the producers.
#[derive(Clone)]
pub struct Senders {
    senders: Arc<Vec<Sender>>,
    template: Arc<Template>,
    way: Way,
}

impl Senders {
    /// Starts producers that send messages from `template`. They neither retry nor compress, so
    /// that the measurement shows the broker only.
    pub fn start(client: &ClientConfig, producers: &Producers, template: Template) -> Self {
        let way = producers.way;
        let mut config = ProducerConfig::new(client.clone(), producers.group.as_str());
        config.send_timeout = client.call_timeout;
        config.retries = 0;
        config.compress_from = usize::MAX;
        config.trace.clone_from(&producers.trace);

        let senders = (0..producers.connections.max(1)).map(|number| {
            let mut config = config.clone();
            // Each producer needs a client id of its own.
            config.client.instance_name =
                Some(format!("{}-{number}-{}", std::process::id(), rand::random::<u32>()));
            let producer = Producer::start(config);
            match way {
                Way::Transaction => {
                    // The closure responds when a broker asks for the state of a transaction.
                    Sender::Transactions(TransactionProducer::of(producer, |_| async {
                        LocalState::Commit
                    }))
                }
                Way::Single | Way::Batch(_) => Sender::Plain(producer),
            }
        });
        Self { senders: Arc::new(senders.collect()), template: Arc::new(template), way }
    }

    /// Connects to the brokers of the topic.
    ///
    /// # Errors
    /// No name server responds, or no broker has the topic.
    pub async fn connect(&self) -> Result<(), ClientError> {
        for sender in self.senders.iter() {
            sender.producer().announce(&self.template.topic).await?;
        }
        Ok(())
    }

    /// Sends the next request of `worker` and waits until it is stored. Returns the number of its
    /// messages. `body` replaces the body of the template, but not in batches.
    pub async fn send(&self, worker: usize, body: Option<Bytes>) -> Result<u64, ClientError> {
        let Some(sender) = self.senders.get(worker % self.senders.len().max(1)) else {
            return Ok(0);
        };
        let batch = self.way.batch();
        match (sender, self.way) {
            (Sender::Plain(producer), Way::Batch(_)) => {
                let messages: Result<Vec<Message>, ClientError> =
                    (0..batch).map(|_| self.template.message(None)).collect();
                producer.send_batch(&messages?, &QueueChoice::Any).await?;
            }
            (Sender::Plain(producer), _) => {
                producer.send(&self.template.message(body)?).await?;
            }
            (Sender::Transactions(producer), _) => {
                let message = self.template.message(body)?;
                producer.send(&message, |_| async { LocalState::Commit }).await?.ended?;
            }
        }
        Ok(u64::try_from(batch).unwrap_or(u64::MAX))
    }

    /// Leaves the group and closes the connections. No request may be in flight.
    pub async fn shutdown(self) {
        for sender in self.senders.iter() {
            sender.producer().clone().shutdown().await;
        }
    }
}
