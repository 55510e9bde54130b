//! `rmq bench produce`: measure how many messages brokers store per second, and how long each send
//! takes.

use super::limits::{Limits, rate, size};
use super::running::Running;
use rmq_cli::command::Command;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_client::bench::load::Load;
use rmq_client::bench::measure;
use rmq_client::bench::report::{Report, Settings};
use rmq_client::bench::senders::{Producers, Senders, Template, Way};
use rmq_client::produce::outgoing::MAX_BODY_LEN;
use rmq_protocol::name_rules::BENCHMARK_TOPIC;

/// Group of the producers; the same as in Apache's benchmark.
pub const GROUP: &str = "benchmark_producer";

/// Maximum number of requests in flight. Each of them has its own task.
const MAX_IN_FLIGHT: usize = 1 << 20;

/// Measure the throughput and latency of producers
///
/// Without --rate, the command measures the maximum throughput: each connection always has --window
/// requests in flight. With --rate, it measures the latency under load: requests are due at a fixed
/// pace, even if earlier ones are not answered yet, and the latency of a request starts when it is
/// due. Messages are neither retried nor compressed. They stay in the topic.
#[derive(Debug, clap::Args)]
pub struct BenchProduce {
    /// Topic to send to
    #[arg(default_value = BENCHMARK_TOPIC)]
    topic: String,
    /// Size of each body in bytes
    #[arg(long, value_name = "N", default_value = "128", value_parser = size)]
    size: usize,
    /// Number of connections to each broker
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = positive_count)]
    connections: usize,
    /// Maximum number of requests in flight on each connection
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = positive_count)]
    window: usize,
    /// Requests per second over all connections [default: as many as possible]
    #[arg(long, value_name = "N", value_parser = rate)]
    rate: Option<f64>,
    /// Number of messages in each request
    #[arg(long, value_name = "N", conflicts_with = "transaction", value_parser = positive_count)]
    batch: Option<usize>,
    /// Send each message in a transaction and commit it
    #[arg(long)]
    transaction: bool,
    #[command(flatten)]
    limits: Limits,
}

/// Parses a number of connections, requests or messages, from 1 to 65536.
fn positive_count(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| (1..=65536).contains(count));
    count.ok_or_else(|| "expected a number from 1 to 65536".to_owned())
}

impl Command for BenchProduce {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq bench produce --duration 5s",
        "rmq bench produce --rate 5000 --size 1024 -o json > before.json",
        "rmq bench produce --batch 32 --connections 2 --window 8 --count 20000",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];

    fn run(self, cli: &Cli) -> CommandResult {
        // Reads the result that `--compare` names, so that an invalid file fails before the
        // measurement.
        let earlier = self.limits.earlier("produce")?;
        self.check()?;
        let mode = match (self.batch, self.transaction) {
            (Some(size), _) => Way::Batch(size),
            (None, true) => Way::Transaction,
            (None, false) => Way::Single,
        };

        let load = Load {
            window: self.connections * self.window,
            rate: self.rate,
            warm_up: self.limits.warm_up,
            limit: self.limits.limit(),
        };
        let client = cli.client_config()?;
        cli.confirm_load(&self.topic)?;
        cli.serve(async {
            let mut running = Running::start()?;
            let template = Template::new(&self.topic, self.size);
            let producers = Producers {
                group: GROUP.to_owned(),
                connections: self.connections,
                way: mode,
                trace: None,
            };
            let senders = Senders::start(&client, &producers, template);
            senders.connect().await?;

            let request_senders = senders.clone();
            // The number of the worker selects the connection. `None` keeps the body of the
            // template.
            let request = move |worker, _| {
                let senders = request_senders.clone();
                async move { senders.send(worker, None).await }
            };
            let measured = running
                .watch(cli, async |live, stop| measure::run(load, &live, request, stop).await)
                .await?;

            senders.shutdown().await;
            let bytes = measured.messages * self.size as u64;
            let report = Report::new(
                "produce",
                self.description(),
                &self.topic,
                self.settings(load),
                &measured,
                bytes,
            );
            running.end(cli, report, earlier.as_ref())
        })
    }
}

impl BenchProduce {
    /// Rejects options that ask for too many concurrent requests, or for requests that are too
    /// long.
    fn check(&self) -> CommandResult {
        let requests = self.connections * self.window;
        if requests > MAX_IN_FLIGHT {
            return Err(CommandError::usage(format!("{requests} requests in flight are too many"))
                .because(format!("--connections times --window must be at most {MAX_IN_FLIGHT}"))
                .hint("use fewer --connections or a smaller --window"));
        }
        let bytes = self.batch.unwrap_or(1) * self.size;
        if bytes > MAX_BODY_LEN {
            return Err(CommandError::usage(format!("a batch of {bytes} bytes is too large"))
                .because(format!("a request can have at most {MAX_BODY_LEN} bytes"))
                .hint("use a smaller --batch or a smaller --size"));
        }
        Ok(())
    }

    fn settings(&self, load: Load) -> Settings {
        Settings {
            size: Some(self.size),
            batch: Some(self.batch.unwrap_or(1)),
            connections: Some(self.connections),
            window: Some(load.window),
            rate: self.rate,
            warm_up_s: load.warm_up.as_secs_f64(),
            group: None,
        }
    }

    fn description(&self) -> String {
        let Self { size, connections, window, .. } = self;
        let what = match (self.batch, self.transaction) {
            (Some(batch), _) => format!("batches of {batch} messages of {size} bytes"),
            (None, true) => format!("transactions of one message of {size} bytes"),
            (None, false) => format!("messages of {size} bytes"),
        };
        let (pace, from) = match self.rate {
            Some(rate) => (format!("{rate} requests per second"), "from when a request is due"),
            None => ("as many requests as possible".to_owned(), "from when a request is sent"),
        };
        format!(
            "{what}, {pace}, {connections} connections with a window of {window}; latency {from} to the broker's answer"
        )
    }
}
