//! `rmq bench latency`: measure how long messages take from a producer to a consumer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::limits::{Limits, rate, size};
use super::produce::{BenchProduce, GROUP};
use super::running::Running;
use rmq_cli::command::Command;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::values::Start;
use rmq_client::bench::latencies::Latencies;
use rmq_client::bench::load::{Load, Turn};
use rmq_client::bench::measure;
use rmq_client::bench::report::{Figures, Report, Settings};
use rmq_client::bench::senders::{Producers, Senders, Template, Way};
use rmq_client::consume::pull::PullConsumer;
use rmq_messages::reading::{Reader, Reading};
use rmq_protocol::name_rules::{BENCHMARK_TOPIC, TOOLS_GROUP};
use rmq_util::tasks::spawn;
use rmq_util::text::counted;

/// Maximum number of requests in flight.
const WINDOW: usize = 64;
/// Maximum time to wait for messages that were stored but have not been received.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Length of the stamp at the beginning of each body, in bytes: the id of the run (8), and the time
/// at which the message was due (8).
const STAMP: usize = 16;

/// Measure the latency from producer to consumer
///
/// Producer and consumer run in this process, so that one clock measures both. Messages are due at
/// a fixed --rate, even if earlier ones are not stored yet. Two latencies are measured from the
/// time when a message is due: until the broker answers, and until the message arrives at the
/// consumer (end to end). The messages stay in the topic.
#[derive(Debug, clap::Args)]
pub struct BenchLatency {
    /// Topic to send to and to consume from
    #[arg(default_value = BENCHMARK_TOPIC)]
    topic: String,
    /// Size of each body in bytes, at least 16
    #[arg(long, value_name = "N", default_value = "128", value_parser = size)]
    size: usize,
    /// Messages per second
    #[arg(long, value_name = "N", default_value = "1000", value_parser = rate)]
    rate: f64,
    #[command(flatten)]
    limits: Limits,
}

impl Command for BenchLatency {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq bench latency --duration 5s",
        "rmq bench latency --rate 10000 --size 1024 --duration 5s",
        "rmq bench latency --rate 200 --count 1000 -o json",
    ];
    const EXITS: &'static [Kind] = BenchProduce::EXITS;

    fn run(self, cli: &Cli) -> CommandResult {
        // Reads the result that `--compare` names, so that an invalid file fails before the
        // measurement.
        let earlier = self.limits.earlier("latency")?;
        let load = Load {
            window: WINDOW,
            rate: Some(self.rate),
            warm_up: self.limits.warm_up,
            limit: self.limits.limit(),
        };
        let client = cli.client_config()?;
        cli.confirm_load(&self.topic)?;
        let size = self.size.max(STAMP);

        cli.serve(async {
            let mut running = Running::start()?;
            let template = Template::new(&self.topic, size);
            let producers = Producers {
                group: GROUP.to_owned(),
                connections: 1,
                way: Way::Single,
                trace: None,
            };
            let senders = Senders::start(&client, &producers, template);
            senders.connect().await?;
            // The first message creates the topic if necessary. Without the topic, the reader
            // cannot start.
            senders.send(0, None).await?;

            let stamps = Arc::new(Stamps::new(size));
            let consumer = Arc::new(PullConsumer::start(client, TOOLS_GROUP));
            let reading = Reading::all(self.topic.as_str().into(), Start::Last);
            check_right_to_pull(&consumer, &reading).await?;
            let mut reader = Reader::start(consumer, &reading).await?;
            // The reader starts at the ends of the queues. It would miss messages that are sent
            // before it knows them.
            reader.until_positioned().await;
            let arrivals = Arc::new(Mutex::new(Latencies::default()));
            let receiving = spawn(receive(reader, stamps.clone(), arrivals.clone()));

            let request_senders = senders.clone();
            let request = move |worker, slot: Turn| {
            let senders = request_senders.clone();
            let body = stamps.body(&slot);
            async move { senders.send(worker, Some(body)).await }
            };
            let measured = running
                .watch(cli, async |live, stop| measure::run(load, &live, request, stop).await)
                .await?;

            let arrived = wait_for_arrivals(measured.messages, &arrivals).await;
            receiving.abort();
            senders.shutdown().await;

            let bytes = measured.messages * size as u64;
            let settings = Settings {
                size: Some(size),
                batch: Some(1),
                connections: Some(1),
                window: Some(WINDOW),
                rate: Some(self.rate),
                warm_up_s: load.warm_up.as_secs_f64(),
                group: None,
            };
            let mut report =
                Report::new("latency", self.description(), &self.topic, settings, &measured, bytes);
            report.end_to_end = Some(Figures::from(&*arrivals.lock()));
            running.end(cli, report, earlier.as_ref())?;

            if arrived < measured.messages {
                let missing = measured.messages - arrived;
                return Err(CommandError::new(Kind::Partial, format!(
                    "{} did not arrive within {ARRIVAL_TIMEOUT:?} after the last one was stored", counted(missing, "message")
                )));
            }
            Ok(())
        })
    }
}

impl BenchLatency {
    fn description(&self) -> String {
        format!(
            "messages of {} bytes, {} per second on one connection; latency from when a message is due to the broker's answer, and end to end to its arrival",
            self.size.max(STAMP),
            self.rate
        )
    }
}

/// Writes the time at which a message was due into its body, and reads it again on arrival.
struct Stamps {
    run: u64,
    began: Instant,
    size: usize,
}

impl Stamps {
    fn new(size: usize) -> Self {
        Self { run: rand::random(), began: Instant::now(), size }
    }

    fn body(&self, slot: &Turn) -> Bytes {
        // Messages of the warm-up get `u64::MAX`, which `age` ignores.
        let since = slot.from.saturating_duration_since(self.began).as_nanos();
        let due = if slot.counts { u64::try_from(since).unwrap_or(u64::MAX) } else { u64::MAX };
        let mut body = Vec::with_capacity(self.size);
        body.extend_from_slice(&self.run.to_be_bytes());
        body.extend_from_slice(&due.to_be_bytes());
        body.resize(self.size, b'x');
        body.into()
    }

    /// Returns the time since the message with this `body` was due. Returns `None` for messages of
    /// the warm-up and of other runs.
    fn age(&self, body: &[u8], now: Instant) -> Option<Duration> {
        let (run, rest) = body.split_first_chunk::<8>()?;
        let (due, _) = rest.split_first_chunk::<8>()?;
        let due = u64::from_be_bytes(*due);
        if u64::from_be_bytes(*run) != self.run || due == u64::MAX {
            return None;
        }
        let due = self.began.checked_add(Duration::from_nanos(due))?;
        Some(now.saturating_duration_since(due))
    }
}

/// Pulls once. An account that may not pull would otherwise fail only after the measurement.
async fn check_right_to_pull(consumer: &PullConsumer, reading: &Reading) -> CommandResult {
    if let Some(queue) = consumer.queues(&reading.topics[0]).await?.first() {
        let end = consumer.max_offset(queue).await?;
        consumer.pull(queue, end, 1, &reading.filter, None).await?;
    }
    Ok(())
}

async fn receive(mut reader: Reader, stamps: Arc<Stamps>, arrivals: Arc<Mutex<Latencies>>) {
    while let Some(batch) = reader.next().await {
        let now = Instant::now();
        match batch {
            Ok(batch) => {
                let mut arrivals = arrivals.lock();
                for message in &batch.messages {
                    if let Some(age) = stamps.age(&message.body, now) {
                        arrivals.record(age);
                    }
                }
            }
            Err(error) => tracing::error!(%error, "a queue cannot be read any more"),
        }
    }
}

/// Waits until `messages` have arrived, but not longer than [`ARRIVAL_TIMEOUT`]. Returns how many have
/// arrived.
async fn wait_for_arrivals(messages: u64, arrivals: &Mutex<Latencies>) -> u64 {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    let until = Instant::now() + ARRIVAL_TIMEOUT;
    loop {
        let arrived = arrivals.lock().count();
        if arrived >= messages || Instant::now() >= until {
            return arrived;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
