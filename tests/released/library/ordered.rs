//! Consumes the steps of each order in the sequence in which they were sent. Starts a broker of its own.

use std::io::Write;

use rmq::engine::client::produce::producer::QueueChoice;
use rmq::{Filter, Message, Producer, ProducerConfig};
use rmq::{PushConfig, PushConsumer, StartAt, ThrowawayBroker};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = ThrowawayBroker::start().await?;

    let producer = Producer::start(ProducerConfig::new(broker.client(), "shop"));
    for step in ["placed", "paid", "shipped"] {
        for order in ["order 1", "order 2"] {
            // Messages with the same key go to the same queue.
            let queue = QueueChoice::HashKey(order.to_owned());
            producer.send_to(&Message::new("Orders", format!("{order} {step}")), &queue).await?;
        }
    }
    producer.shutdown().await;

    let mut config = PushConfig::new(broker.client(), "tracking").subscribe("Orders", Filter::All);
    config.start_at = StartAt::First;
    config.orderly = true;
    let mut consumer = PushConsumer::start(config).await?;
    for _ in 0..6 {
        let delivery = consumer.next().await.ok_or("the consumer has stopped")?;
        writeln!(std::io::stdout(), "{}", String::from_utf8_lossy(&delivery.message.body))?;
        // The next message of the queue waits for this. `suspend` would repeat this one after a pause.
        delivery.ack();
    }

    consumer.shutdown().await;
    broker.stop().await;
    Ok(())
}
