//! Creates a topic, and counts its messages. Starts a broker of its own.

use std::io::Write;

use rmq::engine::admin::servers::Target;
use rmq::engine::admin::servers::outcome::Outcome;
use rmq::engine::admin::topics::change::TopicSpec;
use rmq::{Admin, Message, Producer, ProducerConfig, ThrowawayBroker};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = ThrowawayBroker::start().await?;
    let admin = Admin::with_config(broker.client());

    let orders = TopicSpec { read_queues: 2, write_queues: 2, ..TopicSpec::new("Orders") };
    let created = admin.topic_create(&orders, &Target::Cluster("DefaultCluster".into())).await?;
    all_done(created.brokers)?;

    let producer = Producer::start(ProducerConfig::new(broker.client(), "shop"));
    for number in 1..=4 {
        producer.send(&Message::new("Orders", format!("order {number}"))).await?;
    }
    producer.shutdown().await;

    let status = admin.topic_status(&orders.topic).await?;
    all_done(status.failures)?;
    for queue in status.queues {
        let messages = queue.max_offset.since(queue.min_offset);
        writeln!(std::io::stdout(), "queue {}: {messages} messages", queue.queue_id)?;
    }

    admin.shutdown().await;
    broker.stop().await;
    Ok(())
}

/// A request to several brokers succeeds even if some of them fail. Each has its outcome.
fn all_done(outcomes: Vec<Outcome>) -> Result<(), String> {
    outcomes
        .into_iter()
        .find_map(|outcome| outcome.error)
        .map_or(Ok(()), |failure| Err(failure.message))
}
