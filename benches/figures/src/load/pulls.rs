//! Pulls messages with the remoting protocol: stored ones, or new ones that arrive at a fixed rate.

use std::ops::Range;
use std::time::Instant;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;

use super::connection::{Connection, connect, describe, read_frames};
use super::schedule::Schedule;
use super::sends::Producer;
use super::tally::{Tally, join, measure};
use super::{Options, QUEUES, now_ms};
use crate::Result;
use crate::wire::frame;

struct Consumer {
    options: &'static Options,
    connection: Connection,
    group: String,
    queue: usize,
}

impl Consumer {
    async fn open(options: &'static Options, group: String, queue: usize) -> Result<Self> {
        Ok(Self { options, connection: Connection::open(options).await?, group, queue })
    }

    /// Pulls up to 32 messages, and returns the next offset.
    async fn pull(&mut self, offset: usize, may_wait: bool) -> Result<usize> {
        let Self { options: Options { topic, size, .. }, connection, group, queue } = self;
        let (flags, wait_ms) = if may_wait { (6, 15_000) } else { (4, 0) };
        connection.request(
            frame::PULL,
            format_args!(
                "\"consumerGroup\":\"{group}\",\"topic\":\"{topic}\",\"queueId\":\"{queue}\",\
                 \"queueOffset\":\"{offset}\",\"maxMsgNums\":\"32\",\"sysFlag\":\"{flags}\",\
                 \"commitOffset\":\"0\",\"suspendTimeoutMillis\":\"{wait_ms}\",\
                 \"subscription\":\"*\",\"subVersion\":\"0\",\"expressionType\":\"TAG\""
            ),
        );
        let mut result = Ok(offset);
        let exchange = connection.exchange(|answer| {
            let next = answer.number("\"nextBeginOffset\":").unwrap_or(0) as usize;
            let has_bodies = next > offset && answer.body.len() >= (next - offset) * *size;
            result = match answer.code() {
                frame::SUCCESS if has_bodies => Ok(next),
                frame::NO_NEW_MESSAGE => Ok(offset),
                _ => Err(describe(answer).into()),
            };
        });
        exchange.await?;
        result
    }

    async fn read(mut self, offsets: Range<usize>) -> Result<Tally> {
        let (mut tally, mut offset) = (Tally::default(), offsets.start);
        let (deadline, mut sent) = (self.options.deadline(), Instant::now());
        while offset < offsets.end && sent < deadline {
            let next = self.pull(offset, false).await?;
            if next == offset {
                return Err(format!("the stored message {offset} was not delivered").into());
            }
            let now = Instant::now();
            tally.record(next - offset, now - sent);
            sent = now;
            offset = if next >= offsets.end && self.options.repeat { offsets.start } else { next };
        }
        Ok(tally)
    }

    /// Receives the messages of `schedule`, which begin at the offset `first`.
    async fn follow(mut self, first: usize, schedule: Schedule) -> Result<Tally> {
        let mut tally = Tally::default();
        while tally.messages < schedule.messages {
            let next = self.pull(first + tally.messages, true).await?;
            let now = Instant::now();
            (tally.messages..next - first).for_each(|n| tally.record(1, now - schedule.due(n)));
        }
        Ok(tally)
    }
}

/// Reads each queue on a connection of its own.
pub async fn read_stored(options: &'static Options) -> Result<Tally> {
    let mut tasks = Vec::new();
    for queue in 0..QUEUES {
        let mut consumer = Consumer::open(options, "loadgen".to_owned(), queue).await?;
        let end = consumer.connection.max_offset(&options.topic, queue).await?;
        tasks.push(consumer.read(end.saturating_sub(options.count / QUEUES)..end));
    }
    measure(join(tasks)).await
}

/// Notes the end of each queue. Returns a future that reads all later messages, and counts them in `counter`.
pub async fn count_arrivals(
    options: &'static Options,
    counter: watch::Sender<usize>,
) -> Result<impl Future<Output = Result<Tally>>> {
    let mut tasks = Vec::new();
    for queue in 0..QUEUES {
        let mut consumer = Consumer::open(options, "loadgen".to_owned(), queue).await?;
        let mut offset = consumer.connection.max_offset(&options.topic, queue).await?;
        let counter = counter.clone();
        tasks.push(async move {
            loop {
                let next = consumer.pull(offset, true).await?;
                counter.send_modify(|count| *count += next - offset);
                offset = next;
            }
        });
    }
    Ok(join(tasks))
}

/// Measures the time from a producer to each group. The offset of a message gives its scheduled time.
pub async fn deliver(options: &'static Options) -> Result<Tally> {
    let mut admin = Connection::open(options).await?;
    admin.create_topic(&options.topic).await?;
    let first = admin.max_offset(&options.topic, 0).await?;
    let mut consumers = Vec::new();
    for group in 0..options.connections {
        let mut consumer = Consumer::open(options, format!("Group{group}"), 0).await?;
        // The first pull creates the group.
        consumer.pull(first, false).await?;
        consumers.push(consumer);
    }
    let schedule = Schedule::new(options);
    let consumers =
        tokio::spawn(join(consumers.into_iter().map(move |c| c.follow(first, schedule))));
    let producer = tokio::spawn(produce(options, schedule));
    let deliveries = async {
        producer.await??;
        consumers.await?
    };
    schedule.measure(deliveries).await
}

/// Sends each message when it is due, without waiting for earlier answers.
async fn produce(options: &'static Options, schedule: Schedule) -> Result<()> {
    let (mut reader, mut writer) = connect(options.address[0]).await?.into_split();
    let sends = tokio::spawn(async move {
        let (producer, mut ticks, mut out) = (Producer::new(options, 0), schedule.ticks(), vec![]);
        while let Some(number) = ticks.recv().await {
            producer.put(&mut out, number as i64, (&options.topic, 0), now_ms());
            if ticks.is_empty() {
                writer.write_all(&out).await?;
                out.clear();
            }
        }
        // Dropping the writer would close the connection before the last answers.
        std::io::Result::Ok(writer)
    });
    let (mut input, mut answers, mut error) = (BytesMut::new(), 0, None);
    while answers < schedule.messages && error.is_none() {
        let reading = read_frames(&mut reader, &mut input, |answer| match answer.code() {
            frame::SUCCESS => answers += 1,
            _ => error = Some(describe(answer)),
        });
        reading.await?;
    }
    sends.await??;
    error.map_or(Ok(()), |error| Err(error.into()))
}
