//! Apache RocketMQ in Rust: producers, consumers, administration, and a broker for tests.
//!
//! Use this library to send and consume messages on any RocketMQ cluster, to administer a cluster,
//! or to run a real broker inside a test without Java or containers. All of it runs on tokio.
//!
//! | to | use |
//! |---|---|
//! | send messages | [`Producer`] |
//! | consume messages in a group | [`PushConsumer`] |
//! | list and change topics, groups and offsets | [`Admin`] |
//! | test code that needs a broker | [`ThrowawayBroker`] |
//!
//! # Send and consume
//!
//! ```
//! use rmq::{ClientConfig, Filter, Message, NamesrvAddrs, Producer, ProducerConfig};
//! use rmq::{PushConfig, PushConsumer, StartAt};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let name_server = "127.0.0.1:9876";
//! # let broker = rmq::ThrowawayBroker::start().await?;
//! # let name_server = &broker.address().to_string();
//! let client = ClientConfig::new(NamesrvAddrs::parse(name_server)?);
//!
//! let producer = Producer::start(ProducerConfig::new(client.clone(), "shop"));
//! producer.send(&Message::new("Orders", "order 4711")).await?;
//! producer.shutdown().await;
//!
//! let mut config = PushConfig::new(client, "billing").subscribe("Orders", Filter::All);
//! config.start_at = StartAt::First;
//! # config.rebalance_interval = std::time::Duration::from_millis(100);
//! let mut consumer = PushConsumer::start(config).await?;
//! let delivery = consumer.next().await.expect("the consumer runs");
//! assert_eq!(delivery.message.body, "order 4711");
//! // A message that is not acknowledged is delivered again after a restart.
//! delivery.ack();
//! consumer.shutdown().await;
//! # broker.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! # A broker inside a test
//!
//! ```
//! use rmq::{Message, Producer, ProducerConfig, SendStatus, ThrowawayBroker};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let broker = ThrowawayBroker::with_settings(&[("maxMessageSize", "1024")]).await?;
//!
//! let producer = Producer::start(ProducerConfig::new(broker.client(), "shop"));
//! let sent = producer.send(&Message::new("Orders", "small")).await?;
//! assert_eq!(sent.status, SendStatus::SendOk);
//! assert!(producer.send(&Message::new("Orders", vec![0; 2000])).await.is_err());
//!
//! producer.shutdown().await;
//! broker.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! # The rest
//!
//! `examples/` has programs with transactions, ordered consumption and administration, and one that
//! connects with an account, TLS and a SOCKS proxy.
//!
//! [`engine::client`] and [`engine::admin`] have all of the clients and of the administration, and
//! [`engine::protocol`] has the names, messages and bodies that they exchange.
//!
//! The crates named `rmq-*` contain the code. They are internal, and any release can change them.

pub mod engine;
#[cfg(test)]
#[path = "../tests/support/isolation.rs"]
mod isolation;

pub use engine::admin::Admin;
pub use engine::client::consume::push::{Delivery, PushConfig, PushConsumer, StartAt};
pub use engine::client::consume::subscription::Filter;
pub use engine::client::error::ClientError;
pub use engine::client::produce::outgoing::Message;
pub use engine::client::produce::producer::{Producer, ProducerConfig, SendResult, SendStatus};
pub use engine::client::session::config::{ClientConfig, NamesrvAddrs};
pub use rmq_node::{StartError, ThrowawayBroker};
