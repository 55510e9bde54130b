//! Sends messages with the remoting protocol, with a fixed number of requests in flight.

use std::collections::HashMap;
use std::fmt::Arguments;
use std::time::Instant;

use super::connection::{Connection, describe};
use super::tally::{Tally, join, measure};
use super::{Options, QUEUES, now_ms};
use crate::Result;
use crate::wire::frame::{self, put_request};

/// Encodes the sends of one connection.
pub struct Producer {
    is_batch: bool,
    body: Vec<u8>,
    /// The part of the message ids that is the same for all sends.
    id_prefix: String,
}

impl Producer {
    pub fn new(options: &Options, connection: usize) -> Self {
        let (size, is_batch) = (options.size, options.batch > 1);
        let mut body = vec![b'x'; size];
        if is_batch {
            let (total, size) = ((22 + size as u32).to_be_bytes(), (size as u32).to_be_bytes());
            body = [&total[..], &[0; 12], &size, &body, &[0; 2]].concat().repeat(options.batch);
        }
        Self { is_batch, body, id_prefix: format!("{:012X}{connection:04X}", now_ms()) }
    }

    pub fn id(&self, opaque: i64) -> String {
        format!("{}{opaque:016X}", self.id_prefix)
    }

    pub fn put(&self, out: &mut Vec<u8>, opaque: i64, queue: (&str, usize), born_ms: u64) {
        self.put_with(out, opaque, queue, born_ms, (0, format_args!("")));
    }

    /// Like [`Producer::put`], with system flags and further properties.
    pub fn put_with(
        &self,
        out: &mut Vec<u8>,
        opaque: i64,
        (topic, queue): (&str, usize),
        born_ms: u64,
        (flags, properties): (u8, Arguments),
    ) {
        let Self { is_batch, body, id_prefix } = self;
        let fields = format_args!(
            "\"a\":\"loadgen\",\"b\":\"{topic}\",\"c\":\"TBW102\",\"d\":\"4\",\"e\":\"{queue}\",\
             \"f\":\"{flags}\",\"g\":\"{born_ms}\",\"h\":\"0\",\
             \"i\":\"UNIQ_KEY\\u0001{id_prefix}{opaque:016X}\\u0002WAIT\\u0001true\\u0002{properties}\",\
             \"j\":\"0\",\"k\":\"false\",\"m\":\"{is_batch}\""
        );
        let code = if *is_batch { frame::SEND_BATCH } else { frame::SEND };
        put_request(out, code, opaque, fields, body);
    }
}

pub async fn run(options: &'static Options) -> Result<Tally> {
    let topics: &[String] = options.topic_names().leak();
    let mut admin = Connection::open(options).await?;
    // Many topics are created by their first sends.
    if let [topic] = topics {
        admin.create_topic(topic).await?;
    }
    let before = admin.stored(options).await?;
    let mut tasks = Vec::new();
    for number in 0..options.connections {
        tasks.push(send(options, topics, Connection::open(options).await?, number));
    }
    let mut tally = measure(join(tasks)).await?;
    tally.check_stored(admin.growth(options, before, tally.messages).await?);
    Ok(tally)
}

async fn send(
    options: &Options,
    topics: &[String],
    mut connection: Connection,
    number: usize,
) -> Result<Tally> {
    let (producer, deadline) = (Producer::new(options, number), options.deadline());
    let mut requests = 0..options.count.div_ceil(options.batch * options.connections);
    let (mut tally, mut in_flight) = (Tally::default(), HashMap::new());
    loop {
        let (now, born_ms) = (Instant::now(), now_ms());
        let room = if now < deadline { options.window - in_flight.len() } else { 0 };
        for request in requests.by_ref().take(room) {
            let turn = request * options.connections + number;
            let queue = (topics[turn % topics.len()].as_str(), turn / topics.len() % QUEUES);
            producer.put(&mut connection.out, request as i64, queue, born_ms);
            in_flight.insert(request as i64, now);
        }
        if in_flight.is_empty() {
            return Ok(tally);
        }
        let mut arrived = None;
        let exchange = connection.exchange(|answer| match in_flight.remove(&answer.opaque()) {
            Some(sent) if answer.code() == frame::SUCCESS => {
                tally.record(options.batch, *arrived.get_or_insert_with(Instant::now) - sent);
            }
            _ => tally.fail(|| describe(answer)),
        });
        exchange.await?;
    }
}
