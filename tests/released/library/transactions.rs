//! Sends a message only if a local transaction succeeds. Starts a broker of its own.

use std::collections::HashSet;
use std::io::Write;
use std::sync::Arc;

use rmq::engine::client::produce::transaction::{LocalState, TransactionProducer};
use rmq::{Filter, Message, ProducerConfig, PushConfig, PushConsumer, StartAt, ThrowawayBroker};
use tokio::sync::Mutex;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = ThrowawayBroker::start().await?;
    // Stands for a database with the paid orders.
    let paid = Arc::new(Mutex::new(HashSet::<&[u8]>::new()));

    // If a decision does not arrive, the broker asks a producer of the group for it.
    let database = paid.clone();
    let producer =
        TransactionProducer::start(ProducerConfig::new(broker.client(), "shop"), move |message| {
            let database = database.clone();
            async move {
                match database.lock().await.contains(&message.body[..]) {
                    true => LocalState::Commit,
                    false => LocalState::Rollback,
                }
            }
        });
    for (order, has_money) in [("order 1", false), ("order 2", true)] {
        // Locked before the send, so that a question of the broker waits for the outcome.
        let mut paid = paid.lock().await;
        let pay = |_| async move {
            if !has_money {
                return LocalState::Rollback;
            }
            paid.insert(order.as_bytes());
            LocalState::Commit
        };
        producer.send(&Message::new("Orders", order), pay).await?.ended?;
    }

    let mut config = PushConfig::new(broker.client(), "shipping").subscribe("Orders", Filter::All);
    config.start_at = StartAt::First;
    let mut consumer = PushConsumer::start(config).await?;
    let delivery = consumer.next().await.ok_or("the consumer has stopped")?;
    writeln!(std::io::stdout(), "paid: {}", String::from_utf8_lossy(&delivery.message.body))?;
    delivery.ack();

    consumer.shutdown().await;
    producer.shutdown().await;
    broker.stop().await;
    Ok(())
}
