//! Does what an application does: each request is a write of its own, each message has a tag and a key,
//! and a consumer reads at the same time. The load ends when it has read every accepted message.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::connection::{Connection, describe};
use super::sends::Producer;
use super::tally::{Tally, join, measure};
use super::{Options, QUEUES, now_ms, pulls};
use crate::Result;
use crate::wire::frame::{self, Frame, put_oneway};

/// Time after the last send at which a missing message counts as lost.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Messages {
    Plain,
    /// With the first delay level, of one second
    Delayed,
    /// Each in a transaction that is committed at once
    Transactions,
}

pub async fn run(options: &'static Options) -> Result<Tally> {
    Connection::open(options).await?.create_topic(&options.topic).await?;
    let (counter, mut consumed) = watch::channel(0);
    let consumers = tokio::spawn(pulls::count_arrivals(options, counter).await?);
    let mut producers = Vec::new();
    for number in 0..options.connections {
        producers.push(produce(options, Connection::open(options).await?, number));
    }
    measure(async {
        let tally = join(producers).await?;
        let all = async { consumed.wait_for(|count| *count >= tally.messages).await.is_ok() };
        match tokio::time::timeout(PATIENCE, all).await {
            Ok(true) => Ok(tally),
            // The consumers end only with an error.
            Ok(false) => consumers.await?,
            Err(_) => Err(format!("messages are missing {PATIENCE:?} after the last send").into()),
        }
    })
    .await
}

async fn produce(options: &Options, mut connection: Connection, number: usize) -> Result<Tally> {
    let (producer, began, deadline) =
        (Producer::new(options, number), Instant::now(), options.deadline());
    // With a fixed rate, the time of a send counts from the moment at which it is due.
    let pace = options.rate.map(|rate| Duration::from_secs(options.connections as u64) / rate);
    let due = |request: i64| pace.map_or_else(Instant::now, |pace| began + pace * request as u32);
    let mut next = 0;
    let (mut tally, mut in_flight, mut halves) = (Tally::default(), HashMap::new(), Vec::new());
    loop {
        while in_flight.len() < options.window && due(next) <= Instant::now().min(deadline) {
            put_send(&mut connection.out, options, &producer, next);
            in_flight.insert(next, due(next));
            next += 1;
            connection.flush().await?;
        }
        let is_over = due(next) > deadline;
        if is_over && in_flight.is_empty() {
            return Ok(tally);
        }
        let has_room = !is_over && in_flight.len() < options.window;
        let exchange = connection.exchange(|answer| {
            match (in_flight.remove(&answer.opaque()), answer.code()) {
                (Some(sent), frame::SUCCESS) => {
                    tally.record(1, sent.elapsed());
                    if options.messages == Messages::Transactions {
                        halves.push((answer.opaque(), offsets_of(answer)));
                    }
                }
                (Some(_), frame::BUSY) => tally.rejected += 1,
                _ => tally.fail(|| describe(answer)),
            }
        });
        if has_room {
            tokio::time::timeout_at(due(next).into(), exchange).await.unwrap_or(Ok(()))?;
        } else {
            exchange.await?;
        }
        for (request, offsets) in halves.drain(..) {
            let offsets = offsets.ok_or("an answer lacks the offsets of its message")?;
            put_commit(&mut connection.out, &producer.id(request), offsets);
            connection.flush().await?;
        }
    }
}

fn put_send(out: &mut Vec<u8>, options: &Options, producer: &Producer, request: i64) {
    let (flags, more) = match options.messages {
        Messages::Plain => (0, ""),
        Messages::Delayed => (0, r"DELAY\u00011\u0002"),
        Messages::Transactions => (4, r"TRAN_MSG\u0001true\u0002PGROUP\u0001loadgen\u0002"),
    };
    let (queue, id) = ((&*options.topic, request as usize % QUEUES), producer.id(request));
    let properties = format_args!(r"TAGS\u0001paid\u0002KEYS\u0001order-{id}\u0002{more}");
    producer.put_with(out, request, queue, now_ms(), (flags, properties));
}

/// The offsets of a stored message in its queue and in the log. The second one ends its id.
fn offsets_of(answer: &Frame) -> Option<(i64, i64)> {
    let (_, id) = std::str::from_utf8(answer.header).ok()?.split_once("\"msgId\":\"")?;
    Some((answer.number("\"queueOffset\":")?, i64::from_str_radix(id.get(16..32)?, 16).ok()?))
}

fn put_commit(out: &mut Vec<u8>, id: &str, (in_queue, in_log): (i64, i64)) {
    let fields = format_args!(
        "\"producerGroup\":\"loadgen\",\"tranStateTableOffset\":\"{in_queue}\",\"commitLogOffset\":\"{in_log}\",\
         \"commitOrRollback\":\"8\",\"fromTransactionCheck\":\"false\",\"msgId\":\"{id}\""
    );
    put_oneway(out, frame::END_TRANSACTION, fields);
}
