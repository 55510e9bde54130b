//! Sends one message to the topic Orders and receives it, with the library of rmq.

use std::io::Write;

use rmq::{ClientConfig, Filter, Message, NamesrvAddrs, Producer, ProducerConfig};
use rmq::{PushConfig, PushConsumer, StartAt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name_server = std::env::var("NAMESRV_ADDR").unwrap_or_else(|_| "127.0.0.1:9876".into());
    let client = ClientConfig::new(NamesrvAddrs::parse(&name_server)?);

    let producer = Producer::start(ProducerConfig::new(client.clone(), "shop"));
    producer.send(&Message::new("Orders", "hello from rust").with_tag("rust")).await?;
    producer.shutdown().await;

    let filter = Filter::tags("rust")?;
    let mut config = PushConfig::new(client, "billing-rust").subscribe("Orders", filter);
    config.start_at = StartAt::First;
    let mut consumer = PushConsumer::start(config).await?;
    let delivery = consumer.next().await.ok_or("the consumer has stopped")?;
    writeln!(std::io::stdout(), "received: {}", String::from_utf8_lossy(&delivery.message.body))?;
    delivery.ack();
    consumer.shutdown().await;
    Ok(())
}
