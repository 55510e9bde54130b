//! `producer.sh` and `batchproducer.sh`: replace Apache's `benchmark.Producer` and
//! `benchmark.BatchProducer`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::options::BenchmarkOptions;
use super::running::Benchmark;
use super::window::{Snapshot, Statistics, Window};
use crate::bench::running::Running;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_client::bench::load::{Limit, Load};
use rmq_client::bench::measure::{self, Live};
use rmq_client::bench::senders::{Producers, Senders, Template, Way};
use rmq_compat::options::{Opt, value};
use rmq_messages::java_text::time_ms;
use rmq_util::clock::TimestampMs;

const THREADS: Opt = value('w', "threadCount", "Messages on their way at a time, 64 by default");
const SIZE: Opt = value('s', "messageSize", "Bytes of a body, 128 by default");
const KEYS: Opt = value('k', "keyEnable", "Whether messages have keys, false by default");
const TAGS: Opt = value('l', "tagCount", "Number of tags, 0 by default");
const PROPERTIES: Opt = value('p', "propertySize", "Bytes of properties, 0 by default");
/// Maximum number of messages in flight with `-y true`.
const ASYNC_WINDOW: usize = 1024;
const SECOND: Duration = Duration::from_secs(1);

/// A run of one of the two programs.
struct Run {
    heading: String,
    group: &'static str,
    mode: Way,
    window: usize,
    limit: Limit,
    template: Template,
    /// Formats a line from the statistics, the longest response time in ms, and the batch size.
    line: fn(&Statistics, u64, u64) -> String,
}

/// Runs `producer.sh`.
pub fn producer(cli: &Cli, words: &[String]) -> CommandResult {
    let specific = [
        THREADS,
        SIZE,
        KEYS,
        TAGS,
        PROPERTIES,
        value('q', "messageQuantity", "Messages to send, 0 (without end) by default"),
        value('d', "delayEnable", "Whether messages are delayed, false by default"),
        value('e', "delayLevel", "Level of the delay, 1 by default"),
        value('y', "asyncEnable", "Whether to send without waiting, false by default"),
    ];
    let Some(options) = BenchmarkOptions::parse(cli, "benchmarkProducer", &specific, words)? else {
        return Ok(());
    };
    // While the record exists, `shutdown.sh` can find this process.
    let _record = Benchmark::Producer.record(cli);

    let is_async = options.is('y');
    let delayed = options.is('d');
    let threads = if is_async { 1 } else { options.number('w', 64)? };
    let quantity: u64 = options.number('q', 0)?;
    let level: i32 = options.number('e', 1)?;
    let mut template = template(&options)?;
    template.delay_level = if delayed { level } else { 0 };

    let heading = format!(
        "{} messageQuantity: {quantity}\ndelayEnable: {delayed} delayLevel: {level}\nasyncEnable: {is_async}",
        heading(&options, &template, threads, "")
    );

    let run = Run {
        heading,
        group: "benchmark_producer",
        mode: Way::Single,
        window: if is_async { ASYNC_WINDOW } else { threads },
        limit: Limit { time: None, requests: if quantity > 0 { Some(quantity) } else { None } },
        template,
        line: |statistics, slowest, _| {
            format!(
                "Send TPS: {} Max RT(ms): {slowest} Average RT(ms): {:7.3} Send Failed: {} Response Failed: {}",
                statistics.requests_per_second,
                statistics.average_ms,
                statistics.end.failed,
                statistics.end.refused
            )
        },
    };
    run.run(cli, &options)
}

/// Runs `batchproducer.sh`.
pub fn batch_producer(cli: &Cli, words: &[String]) -> CommandResult {
    let batch = value('b', "batchSize", "Messages of a request, 16 by default");
    // In this program, two of the shared options have different letters.
    let account = value('c', "accessKey", "Account");
    let secret = value('e', "secretKey", "Its secret");
    let specific = [THREADS, SIZE, KEYS, TAGS, PROPERTIES, batch, account, secret];
    let Some(options) = BenchmarkOptions::parse(cli, "benchmarkBatchProducer", &specific, words)?
    else {
        return Ok(());
    };
    // While the record exists, `shutdown.sh` can find this process.
    let _record = Benchmark::BatchProducer.record(cli);

    let threads = options.number('w', 64)?;
    let batch = options.number('b', 16)?;
    let template = template(&options)?;

    let run = Run {
        heading: heading(&options, &template, threads, &format!("batchSize: {batch} ")),
        group: "benchmark_batch_producer",
        mode: Way::Batch(batch),
        window: threads,
        limit: Limit::default(),
        template,
        line: |statistics, slowest, batch| {
            let failed = statistics.end.failed + statistics.end.refused;
            format!(
                "Send TPS: {} Send MPS: {} Max RT(ms): {slowest} Average RT(ms): {:7.3} Average Message RT(ms): \
                 {:7.3} Send Failed: {failed} Send Message Failed: {}",
                statistics.requests_per_second,
                statistics.messages_per_second,
                statistics.average_ms,
                statistics.average_message_ms,
                failed.saturating_mul(batch),
            )
        },
    };
    run.run(cli, &options)
}

/// Returns the line that both programs print first. `more` is text that only one of them has.
fn heading(options: &BenchmarkOptions, template: &Template, threads: usize, more: &str) -> String {
    format!(
        "topic: {} threadCount: {threads} messageSize: {} {more}keyEnable: {} propertySize: {} \
         tagCount: {} traceEnable: {} aclEnable: {}",
        options.topic(),
        options.text('s', "128"),
        template.keys,
        template.property_bytes,
        template.tags,
        options.is('m'),
        options.is('a'),
    )
}

fn template(options: &BenchmarkOptions) -> CommandResult<Template> {
    let mut template = Template::new(options.topic(), options.body_size(128)?);
    template.keys = options.is('k');
    template.tags = options.number('l', 0)?;
    template.property_bytes = options.number('p', 0)?;
    Ok(template)
}

impl Run {
    /// Sends until the limit is reached or a signal arrives, and prints statistics and a final
    /// line. A signal is an error only if the run has a limit.
    fn run(self, cli: &Cli, options: &BenchmarkOptions) -> CommandResult {
        let client = options.client(cli)?;
        cli.out.text(&self.heading)?;

        let load =
            Load { window: self.window, rate: None, warm_up: Duration::ZERO, limit: self.limit };
        let producers = Producers {
            group: self.group.to_owned(),
            connections: 1,
            way: self.mode,
            trace: options.trace(),
        };
        cli.serve(async {
            let mut running = Running::start()?;
            let senders = Senders::start(&client, &producers, self.template);
            senders.connect().await?;

            let request_senders = senders.clone();
            let request = move |worker, _| {
                let senders = request_senders.clone();
                async move { senders.send(worker, None).await }
            };

            let live = running.live.clone();
            let mut window = Window::start(&live);
            let line = |statistics: &Statistics| {
                (self.line)(statistics, slowest(&live), self.mode.batch() as u64)
            };
            let measured = running
                .watch_with(
                    SECOND,
                    |live| match window.tick(live) {
                        Some(statistics) => print_line(cli, &line(&statistics)),
                        None => Ok(()),
                    },
                    async |live, stop| measure::run(load, &live, request, stop).await,
                )
                .await;

            senders.shutdown().await;
            measured?;
            let total = Snapshot::at(&live);
            let end = match window.statistics() {
                // Requests can have failed since the last snapshot.
                Some(statistics) => line(&Statistics { end: total, ..statistics }),
                None => format!("Send Failed: {} Response Failed: {}", total.failed, total.refused),
            };
            let sent = total.requests + total.failed + total.refused;
            cli.out.text(&format!("[Complete] Send Total: {sent} {end}"))?;
            if self.limit.requests.is_some() { running.was_left_early() } else { Ok(()) }
        })
    }
}

fn slowest(live: &Live) -> u64 {
    live.slowest_ms.load(Ordering::Relaxed)
}

fn print_line(cli: &Cli, statistics: &str) -> CommandResult {
    cli.out.text(&format!("Current Time: {} {statistics}", time_ms(TimestampMs::now())))
}
