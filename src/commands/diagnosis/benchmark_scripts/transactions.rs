//! `tproducer.sh`: replaces Apache's `benchmark.TransactionProducer`.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::options::BenchmarkOptions;
use super::running::Benchmark;
use super::window::Window;
use crate::bench::running::Running;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_client::bench::load::{Limit, Load};
use rmq_client::bench::measure;
use rmq_client::bench::senders::Template;
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_client::produce::transaction::{LocalState, TransactionProducer};
use rmq_compat::options::{Opt, value};
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_util::clock::TimestampMs;

/// Maximum number of undecided messages, and of checks, that are remembered.
const REMEMBERED: usize = 200_000;

/// Shares of the transactions, from 0 to 1, that are rolled back or left undecided.
#[derive(Clone, Copy)]
struct Rates {
    rollback: f64,
    unknown: f64,
}

impl Rates {
    fn draw(self) -> LocalState {
        if rand::random::<f64>() < self.rollback {
            LocalState::Rollback
        } else if rand::random::<f64>() < self.unknown {
            LocalState::Unknown
        } else {
            LocalState::Commit
        }
    }
}

/// Counts the checks: requests in which a broker asks how a transaction ended.
#[derive(Default)]
struct Checks {
    received: AtomicU64,
    unexpected: AtomicU64,
    duplicated: AtomicU64,
    /// Ids of the messages whose transactions were left undecided.
    undecided: Mutex<HashSet<String>>,
    /// Ids of the messages in checks, and how often each had been checked before.
    seen: Mutex<HashSet<(String, String)>>,
}

impl Checks {
    fn count(&self, message: &ReceivedMessage) {
        self.received.fetch_add(1, Ordering::Relaxed);
        let id = message.message_id();
        if !self.undecided.lock().contains(&id) {
            self.unexpected.fetch_add(1, Ordering::Relaxed);
        }
        let times = message.property(property::TRANSACTION_CHECK_TIMES).unwrap_or_default();
        if !remember(&mut self.seen.lock(), (id, times.to_owned())) {
            self.duplicated.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Formats the counts since the last line, and resets them.
    fn line(&self) -> String {
        let taken = |count: &AtomicU64| count.swap(0, Ordering::Relaxed);
        format!(
            "check: {} unexpectedCheck: {} duplicatedCheck: {} ",
            taken(&self.received),
            taken(&self.unexpected),
            taken(&self.duplicated)
        )
    }
}

/// Adds `what` to `set`, and clears the set first if it is full. Returns false if `what` was in the
/// set.
fn remember<T: Eq + std::hash::Hash>(set: &mut HashSet<T>, what: T) -> bool {
    if set.len() >= REMEMBERED {
        set.clear();
    }
    set.insert(what)
}

/// Options of `tproducer.sh`, besides the shared ones.
const OPTIONS: [Opt; 8] = [
    value('w', "threadCount", "Transactions at a time, 32 by default"),
    value('s', "messageSize", "Bytes of a body, 2048 by default"),
    value('R', "sr", "Share that is rolled back, 0 by default"),
    value('U', "su", "Share that is left undecided, 0 by default"),
    value('C', "cr", "Share that a check rolls back, 0 by default"),
    value('V', "cu", "Share that a check leaves undecided, 0 by default"),
    value('b', "batchId", "Number of the run, which has no effect here"),
    value('i', "sendInterval", "Milliseconds between two messages of a thread, 0 by default"),
];

/// Runs `tproducer.sh`.
pub fn transaction_producer(cli: &Cli, words: &[String]) -> CommandResult {
    let Some(options) = BenchmarkOptions::parse(cli, "TransactionProducer", &OPTIONS, words)?
    else {
        return Ok(());
    };
    // While the record exists, `shutdown.sh` can find this process.
    let _record = Benchmark::TransactionProducer.record(cli);

    let sends = Rates { rollback: options.number('R', 0.0)?, unknown: options.number('U', 0.0)? };
    let on_check =
        Rates { rollback: options.number('C', 0.0)?, unknown: options.number('V', 0.0)? };
    let pause = Duration::from_millis(options.number('i', 0)?);
    let template = Arc::new(Template::new(options.topic(), options.body_size(2048)?));
    let window = options.number('w', 32)?;
    let load = Load { window, rate: None, warm_up: Duration::ZERO, limit: Limit::default() };
    let mut config = ProducerConfig::new(options.client(cli)?, "benchmark_transaction_producer");
    config.trace = options.trace();

    cli.serve(async {
        let mut running = Running::start()?;
        let checks = Arc::new(Checks::default());
        let counter = checks.clone();
        let producer = TransactionProducer::of(Producer::start(config), move |message| {
            counter.count(&message);
            async move { on_check.draw() }
        });
        let producer = Arc::new(producer);
        // Registers the producer, so that brokers can send checks before the first message.
        producer.producer().announce(template.topic()).await?;

let sender = producer.clone();
let request_checks = checks.clone();
        let request = move |_, _| {
let producer = sender.clone();
let template = template.clone();
let checks = request_checks.clone();
            async move {
                let state = sends.draw();
                let message = template.message(None)?;
                let sent = producer.send(&message, |half| async move {
                    if state == LocalState::Unknown {
                        remember(&mut checks.undecided.lock(), half.msg_id);
                    }
                    state
                });
                sent.await?.ended?;
                // The number of messages in this request.
                Ok(1)
            }
        };

        let mut window = Window::start(&running.live);
        let measured = running
            .watch_with(
                Duration::from_secs(1),
                |live| match window.tick(live) {
                    Some(statistics) => cli.out.text(&format!(
                        "Current Time: {} Send TPS:{:5} Max RT(ms):{:5} AVG RT(ms):{:3.1} Send Failed: {} {}",
                        TimestampMs::now().0,
                        statistics.requests_per_second,
                        live.slowest_ms.swap(0, Ordering::Relaxed),
                        statistics.average_ms,
                        statistics.end.failed + statistics.end.refused - statistics.begin.failed - statistics.begin.refused,
                        checks.line()
                    )),
                    None => Ok(()),
                },
                async |live, stop| measure::run_with_pause(load, pause, &live, request, stop).await,
            )
            .await;

        // Brokers may still check open transactions. Other members of the group respond to them.
        producer.producer().clone().shutdown().await;
        measured.map(drop)
    })
}
