//! mqadmin's commands that send messages and report how long each send took.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use jiff::tz::{TimeZone, offset};

use crate::mqadmin::call::Call;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig, QueueChoice, SendResult};
use rmq_messages::send_view::SendView;
use rmq_protocol::name_rules::TRACE_TOPIC;
use rmq_protocol::names::{GroupName, MessageQueue, QueueId, TopicName};
use rmq_util::clock::TimestampMs;

/// Producer group of Apache's `sendMsgStatus`.
const STATUS_GROUP: &str = "PID_SMSC";
/// Default size of a body in bytes.
const BODY_SIZE: usize = 128;
/// Size of the first message of `sendMsgStatus` in bytes. This message opens the connection and is
/// not measured.
const FIRST_BODY_SIZE: usize = 16;

/// Runs `work` with a producer of `group`, which traces its messages with `-m true`.
fn with_producer(
    call: &Call<'_>,
    group: GroupName,
    work: impl AsyncFnOnce(&Producer) -> CommandResult,
) -> CommandResult {
    let trace = if call.boolean('m').unwrap_or(false) { Some(TRACE_TOPIC.into()) } else { None };
    let config = ProducerConfig { trace, ..ProducerConfig::new(call.client_config()?, group) };
    call.cli.block_on(async {
        let producer = Producer::start(config);
        let result = work(&producer).await;
        producer.shutdown().await;
        result
    })
}

/// Returns a name for a producer group that nobody else uses: the current time, as in Apache's
/// mqadmin.
fn unique_group() -> GroupName {
    GroupName::from(TimestampMs::now().0.to_string())
}

/// Prints a row of the table of `sendMessage` and `checkMsgSendRT`.
fn print_row(call: &Call<'_>, [broker, queue, result, last]: [&str; 4]) {
    call.line(format_args!("{broker:<32}  {queue:<4}  {result:<20}    {last}"));
}

/// Formats the result for a message that is no timer message, like Java's `SendResult.toString`.
pub fn result_text(call: &Call<'_>, result: SendResult) -> String {
    let line = SendView::from(result).line();
    let recall_handle = if call.is_5() { ", recallHandle=null" } else { "" };
    format!("{}{recall_handle}]", line.strip_suffix("]\n").unwrap_or(&line))
}

/// `sendMessage`: sends one message.
pub fn send(call: &Call<'_>) -> CommandResult {
    let mut message = Message::new(call.required('t')?, call.required('p')?.as_bytes().to_vec());
    if let Some(tag) = call.get('c') {
        message = message.with_tag(tag);
    }
    if let Some(keys) = call.get('k') {
        message = message.with_keys([keys]);
    }

    let choice = match (call.get('b'), call.parsed::<i32>('i', "the number of a queue")?) {
        (Some(broker), Some(queue)) => QueueChoice::Queue(MessageQueue {
            topic: message.topic.clone(),
            broker_name: broker.into(),
            queue_id: QueueId(queue),
        }),
        (None, Some(_)) => {
            call.print(format_args!("Broker name must be set if the queue is chosen!"));
            return Err(CommandError::usage("-i needs -b, the broker's name"));
        }
        (_, None) => QueueChoice::Any,
    };

    with_producer(call, unique_group(), async |producer| {
        let sent = producer.send_placed(message, choice).await?;
        let queue_id = sent.queue.queue_id.to_string();
        print_row(call, ["#Broker Name", "#QID", "#Send Result", "#MsgId"]);
        print_row(call, [&sent.queue.broker_name, &queue_id, sent.status.name(), &sent.msg_id]);
        Ok(())
    })
}

/// `sendMsgStatus`: measures sends to one broker.
pub fn time_broker(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('b')?);
    let size = call.parsed('s', "a number of bytes")?.unwrap_or(BODY_SIZE);
    let count = call.parsed::<u64>('c', "a number of messages")?.unwrap_or(50);
    with_producer(call, STATUS_GROUP.into(), async |producer| {
        producer.send(&test_message(&topic, FIRST_BODY_SIZE)).await?;
        for _ in 0..count {
            let began = Instant::now();
            let result = producer.send(&test_message(&topic, size)).await?;
            let took = began.elapsed().as_millis();
            call.line(format_args!("rt={took}ms, SendResult={}", result_text(call, result)));
            call.flush()?;
        }
        Ok(())
    })
}

/// `checkMsgSendRT`: measures sends to the queues of a topic in turn.
pub fn time_topic(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let amount = call.parsed::<usize>('a', "a number of messages")?.unwrap_or(100);
    let size = call.parsed('s', "a number of bytes")?.unwrap_or(BODY_SIZE);
    with_producer(call, unique_group(), async |producer| {
        let queues = producer.queues(&topic).await?;
        print_row(call, ["#Broker Name", "#QID", "#Send Result", "#RT"]);

        let mut measured = Duration::ZERO;
        let mut failed = None;
        for (at, queue) in queues.iter().cycle().take(amount).enumerate() {
            let choice = QueueChoice::Queue(queue.clone());
            let began = Instant::now();
            let sent = producer.send_to(&test_message(&topic, size), &choice).await;
            let took = began.elapsed();
            // The first message opens the connection and is not measured.
            if at != 0 {
                measured += took;
            }
            let queue_id = queue.queue_id.to_string();
            let took = took.as_millis().to_string();
            print_row(call, [&queue.broker_name, &queue_id, &sent.is_ok().to_string(), &took]);
            call.flush()?;
            failed = sent.err().or(failed);
        }

        call.line(format_args!("Avg RT: {:.2}", average_ms(measured, amount)));
        failed.map_or(Ok(()), |error| Err(error.into()))
    })
}

/// `clusterRT`: measures sends to each broker of a cluster, in rounds, until the user stops the
/// command.
pub fn time_clusters(call: &Call<'_>) -> CommandResult {
    let amount = call.parsed::<usize>('a', "a number of messages")?.unwrap_or(100);
    let size = call.parsed('s', "a number of bytes")?.unwrap_or(BODY_SIZE);
    let pause = Duration::from_secs(call.parsed('i', "a number of seconds")?.unwrap_or(10));
    let as_log = call.boolean('p').unwrap_or(false);
    let machine_room = call.get('m').unwrap_or("noname");
    let config = call.client_config()?;

    call.with_admin(async |admin| {
        let brokers = match call.get('c') {
            Some(_) => admin.view_of_masters(&call.target()?).await?.present(),
            None => admin.view().await?.masters().present(),
        };
        let producer = Producer::start(ProducerConfig::new(config, unique_group()));
        if !as_log {
            call.line(format_args!(
                "{:<24}  {:<24}  {:<4}  {:<8}  {:<8}",
                "#Cluster Name", "#Broker Name", "#RT", "#successCount", "#failCount"
            ));
        }

        loop {
            for broker in &brokers {
                let mut measured = Duration::ZERO;
                let mut failures = 0;
                // The topic of a broker has the broker's name.
                let topic = TopicName::from(broker.name.as_str());
                for at in 0..amount {
                    let began = Instant::now();
                    let sent = producer.send(&test_message(&topic, size)).await;
                    failures += usize::from(sent.is_err());
                    if at != 0 {
                        measured += began.elapsed();
                    }
                }

                let average = average_ms(measured, amount);
                let cluster = broker.cluster.as_str();
                let name = broker.name.as_str();
                if as_log {
                    let time = beijing_time();
                    call.line(format_args!("{time}|{machine_room}|{cluster}|{name}|{average:.0}"));
                } else {
                    let average = format!("{average:.2}");
                    let succeeded = amount - failures;
                    call.line(format_args!(
                        "{cluster:<24}  {name:<24}  {average:<8}  {succeeded:<16}  {failures:<16}"
                    ));
                }
                call.flush()?;
            }
            tokio::time::sleep(pause).await;
        }
    })
}

fn test_message(topic: &TopicName, size: usize) -> Message {
    Message::new(topic.clone(), vec![b'a'; size])
}

/// Returns the average time of a send without the first one, which is not measured.
fn average_ms(measured: Duration, amount: usize) -> f64 {
    measured.as_secs_f64() * 1000.0 / amount.saturating_sub(1) as f64
}

/// Returns the current time in Beijing, which Apache's mqadmin uses in log lines in every time
/// zone.
fn beijing_time() -> String {
    let zone = TimeZone::fixed(offset(8));
    Timestamp::now().to_zoned_datetime(zone).strftime("%Y-%m-%d %H:%M:%S").to_string()
}
