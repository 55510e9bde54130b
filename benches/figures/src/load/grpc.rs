//! The loads with gRPC clients. As in the SDKs, each message is acknowledged by a call of its own.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::Options;
use super::connection::Connection;
use super::grpc_client::Client;
use super::schedule::Schedule;
use super::tally::{Tally, join, measure};
use crate::Result;

/// Messages in each call that fills a topic.
const FILL_BATCH: usize = 32;

/// Returns `window` handles for each connection.
async fn clients(options: &'static Options, subscribe: bool) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for _ in 0..options.connections {
        let mut client = Client::open(options).await?;
        if subscribe {
            // The registration must last until the process ends.
            std::mem::forget(client.subscribe().await?);
        }
        clients.extend(std::iter::repeat_n(client, options.window));
    }
    Ok(clients)
}

/// Creates the topic and its group. Returns the connection and the number of stored messages.
pub async fn prepare(options: &Options) -> Result<(Connection, usize)> {
    let mut admin = Connection::open(options).await?;
    admin.create_topic(&options.topic).await?;
    admin.create_group(&options.topic).await?;
    let stored = admin.stored(options).await?;
    Ok((admin, stored))
}

pub async fn send(options: &'static Options) -> Result<Tally> {
    let (mut admin, before) = prepare(options).await?;
    let tasks = clients(options, false).await?.into_iter().map(move |mut client| async move {
        let (mut tally, deadline) = (Tally::default(), options.deadline());
        while let sent = Instant::now()
            && sent < deadline
        {
            match client.send(0, 1).await?.finish().await {
                Ok(_) => tally.record(1, sent.elapsed()),
                Err(error) => tally.fail(|| error.to_string()),
            }
        }
        Ok(tally)
    });
    let mut tally = measure(join(tasks)).await?;
    tally.check_stored(admin.growth(options, before, tally.messages).await?);
    Ok(tally)
}

/// Measures how fast a new group consumes a new topic. A time is that of a receive.
pub async fn receive(options: &'static Options) -> Result<Tally> {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let (mut admin, before) = prepare(options).await?;
    let calls = options.count.div_ceil(FILL_BATCH);
    let producer = Client::open(options).await?;
    let fill = std::iter::repeat_n(producer, 8).map(move |mut client| async move {
        while CALLS.fetch_add(1, Ordering::Relaxed) < calls {
            client.send(0, FILL_BATCH).await?.finish().await?;
        }
        Ok(Tally::default())
    });
    join(fill).await?;
    admin.growth(options, before, calls * FILL_BATCH).await?;
    let consumers = clients(options, true).await?;
    measure(consume(consumers, calls * FILL_BATCH, None)).await
}

/// Measures the time from a producer to the consumer that gets the message.
pub async fn deliver(options: &'static Options) -> Result<Tally> {
    prepare(options).await?;
    let mut producer = Client::open(options).await?;
    let consumers = clients(options, true).await?;
    let schedule = Schedule::new(options);
    let consumers = tokio::spawn(consume(consumers, schedule.messages, Some(schedule)));
    let deliveries = async {
        let (mut ticks, mut sends) = (schedule.ticks(), JoinSet::new());
        while let Some(number) = ticks.recv().await {
            let call = producer.send(number, 1).await?;
            sends.spawn(async { call.finish().await.map(drop) });
        }
        sends.join_all().await.into_iter().collect::<Result<()>>()?;
        consumers.await?
    };
    schedule.measure(deliveries).await
}

/// Runs the consumers until they have acknowledged `count` messages.
async fn consume(clients: Vec<Client>, count: usize, schedule: Option<Schedule>) -> Result<Tally> {
    let (sender, mut results) = unbounded_channel();
    for client in clients {
        tokio::spawn(run_consumer(client, schedule, sender.clone()));
    }
    let mut sum = Tally::default();
    while sum.messages < count {
        sum.add(results.recv().await.ok_or("the consumers have ended")??);
    }
    Ok(sum)
}

async fn run_consumer(
    mut client: Client,
    schedule: Option<Schedule>,
    results: UnboundedSender<Result<Tally>>,
) {
    while results.send(consume_once(&mut client, schedule).await).is_ok() {}
}

async fn consume_once(client: &mut Client, schedule: Option<Schedule>) -> Result<Tally> {
    let (mut tally, mut calls, asked) = (Tally::default(), Vec::new(), Instant::now());
    let deliveries = client.receive().await?;
    let now = Instant::now();
    for delivery in deliveries {
        tally.record(1, now - schedule.map_or(asked, |schedule| schedule.due(delivery.number)));
        let call = client.acknowledge(delivery).await?;
        if client.options.serial {
            call.finish().await?;
        } else {
            calls.push(call);
        }
    }
    for call in calls {
        call.finish().await?;
    }
    Ok(tally)
}
