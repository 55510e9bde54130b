//! Replaces the quickstart examples of Apache's manual, `org.apache.rocketmq.example.quickstart`.
//! The replacements send the same messages and print the same output as the examples.

use std::time::Duration;

use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::{Cli, interrupted};
use rmq_cli::stopping::Stopping;
use rmq_client::consume::delivery::Delivery;
use rmq_client::consume::push::PushConsumer;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::consume::queues::offset_store::StartAt;
use rmq_client::consume::subscription::Filter;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_messages::java_text;
use rmq_messages::send_view::SendView;
use rmq_util::clock::TimestampMs;
use rmq_util::text::counted;

const TOPIC: &str = "TopicTest";
const TAG: &str = "TagA";
const MESSAGES: u32 = 1000;
const PRODUCER_GROUP: &str = "please_rename_unique_group_name";
const CONSUMER_GROUP: &str = "please_rename_unique_group_name_4";
/// Pause after a failed send.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of threads of a Java consumer, for the thread names in the output.
const THREADS: u64 = 20;

/// Runs `Producer`: sends 1000 messages one after the other, and prints each result.
pub fn producer(cli: &Cli, _: &[String]) -> CommandResult {
    let config = ProducerConfig::new(cli.client_config()?, PRODUCER_GROUP);
    cli.run_to_end(async {
        let producer = Producer::start(config);
        let outcome = send_all(cli, &producer).await;
        producer.shutdown().await;
        outcome
    })
}

/// Sends the messages of the example. Fails at once if the first message fails, and with `Partial`
/// at the end if later ones have failed.
async fn send_all(cli: &Cli, producer: &Producer) -> CommandResult {
    let mut stopping = Stopping::listen()?;
    let mut stored = 0;
    let mut failed = 0;
    for number in 0..MESSAGES {
        let message = Message::new(TOPIC, format!("Hello RocketMQ {number}")).with_tag(TAG);
        let sent = tokio::select! {
            biased;
            () = stopping.asked() => return Err(interrupted()),
            sent = producer.send(&message) => sent,
        };
        match sent {
            Ok(result) => {
                stored += 1;
                cli.out.text(SendView::from(result).line().trim_end())?;
            }
            // If the first message fails, the others would fail too.
            Err(error) if stored == 0 => return Err(error.into()),
            Err(error) => {
                failed += 1;
                cli.out.error(&error.into());
                tokio::select! {
                    () = stopping.asked() => return Err(interrupted()),
                    () = tokio::time::sleep(PAUSE) => {}
                }
            }
        }
    }
    match failed {
        0 => Ok(()),
        _ => Err(CommandError::new(
            Kind::Partial,
            format!("{} could not be stored", counted(failed, "message")),
        )),
    }
}

/// Runs `Consumer`: prints every message of the topic until it is stopped.
pub fn consumer(cli: &Cli, _: &[String]) -> CommandResult {
    let mut config = PushConfig::new(cli.client_config()?, CONSUMER_GROUP);
    config.start_at = StartAt::First;
    let config = config.subscribe(TOPIC, Filter::All);
    cli.run_to_end(async {
        let mut stopping = Stopping::listen()?;
        let mut consumer = PushConsumer::start(config).await?;
        cli.out.text("Consumer Started.")?;

        let mut outcome = Ok(());
        let mut number = 0;
        while outcome.is_ok() {
            let delivery = tokio::select! {
                biased;
                () = stopping.asked() => break,
                delivery = consumer.next() => delivery,
            };
            let Some(delivery) = delivery else { break };
            outcome = cli.out.text(&received(&delivery, number));
            number += 1;
            if outcome.is_ok() {
                delivery.ack();
            }
        }
        consumer.shutdown().await;
        outcome
    })
}

/// Formats the line for a received message. `number` is the position of the message, counted from
/// 0.
fn received(delivery: &Delivery, number: u64) -> String {
    let thread = number % THREADS + 1;
    let (min, max) = delivery.queue_ends();
    let [min, max] = java_text::ends_of_queue(min, max);
    let added = [min, max, ("CONSUME_START_TIME", TimestampMs::now().0.to_string())];
    let broker = &delivery.queue().broker_name;
    let message = java_text::message_ext(&delivery.message, broker, &added);
    format!("ConsumeMessageThread_{CONSUMER_GROUP}_{thread} Receive New Messages: [{message}] ")
}
