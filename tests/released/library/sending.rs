//! Sends messages to a running cluster in each way that a producer has: alone, compressed, in a batch,
//! in order, delayed, and without an answer.
//!
//! Usage: `cargo run --example sending -- NAMESRV TOPIC`

use rmq::engine::client::produce::producer::QueueChoice;
use rmq::{ClientConfig, Message, NamesrvAddrs, Producer, ProducerConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [namesrv, topic] = arguments.as_slice() else {
        return Err("usage: sending NAMESRV TOPIC".into());
    };
    let client = ClientConfig::new(NamesrvAddrs::parse(namesrv)?);
    let producer = Producer::start(ProducerConfig::new(client, "shop"));
    let message = |body: &str| Message::new(topic.as_str(), body.to_owned());

    let mut single = message("single").with_tag("paid").with_property("region", "north")?;
    single.flag = 7;
    producer.send(&single).await?;

    // The producer compresses a body of 4 KiB or more. Consumers receive the original body.
    producer.send(&message(&"large ".repeat(1000)).with_tag("paid")).await?;

    // A batch takes one request, and its messages go to one queue.
    let mut batch = [
        message("batch 1").with_tag("paid"),
        message("batch 2").with_keys(["order-2"]),
        message("batch 3").with_property("region", "south")?,
    ];
    batch[1].flag = 8;
    producer.send_batch(&batch, &QueueChoice::Any).await?;

    // Messages with the same hash key go to the same queue.
    let queue = QueueChoice::HashKey("order-4".to_owned());
    for step in ["placed", "shipped"] {
        producer.send_to(&message(step).with_keys(["order-4"]), &queue).await?;
    }

    // A send without an answer can be lost unnoticed.
    producer.send_oneway(&message("oneway"), &QueueChoice::Any).await?;

    // By default, level 1 is a delay of one second.
    producer.send(&message("delayed").with_delay_level(1)).await?;

    producer.shutdown().await;
    Ok(())
}
