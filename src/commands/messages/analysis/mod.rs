//! `rmq topic analyze`: show who sends to a topic, and what its messages are like.

mod frequent;
pub mod report;
mod tally;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use self::report::Analysis;
use self::tally::{Connections, Tally, canonical};
use crate::content::{Content, FilterArgs};
use crate::reading::{Pulls, Reader, Reading, selected_queues};
use rmq_admin::Admin;
use rmq_admin::messages::unread::Unread;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::{Cli, interrupted};
use rmq_cli::output::progress::Bar;
use rmq_cli::output::report::Report;
use rmq_cli::stopping::Stopping;
use rmq_cli::values::{Start, duration, time};
use rmq_client::consume::pull::PullConsumer;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::TopicName;
use rmq_util::clock::TimestampMs;

/// Length of the lists without `--top`.
pub const USUAL_TOP: u16 = 10;
/// The time that is analyzed if the user names none.
const RECENT_MS: i64 = 600_000;
/// A page of the console reads no longer than this.
const PAGE_TIME: Duration = Duration::from_secs(10);

/// Show who sends to a topic, and its sizes, hot queues, keys and tags
///
/// Reads the messages of a time range, and changes nothing. Without a range, these are the last 10
/// minutes or, if they have no messages, the whole topic. Ctrl-C shows the result so far.
///
/// A producer that is still connected has its client id and groups; the others are summed by their
/// IP addresses. Rates are over the time from the first to the last message. Sizes are those of the
/// bodies without compression. A count with `+` can be higher, because rare values were forgotten.
#[derive(Debug, clap::Args)]
#[command(mut_arg("proto", |arg| arg.hide_short_help(true)), mut_arg("type_name", |arg| arg.hide_short_help(true)))]
pub struct TopicAnalyze {
    /// Name of the topic
    pub topic: String,
    /// Analyze messages since this time, such as 1h, yesterday or first
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub from: Option<TimestampMs>,
    /// Analyze messages before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub until: Option<TimestampMs>,
    /// Analyze the messages that arrive during this time, such as 30s
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with_all = ["from", "until"])]
    pub live: Option<Duration>,
    /// jq expression by whose results to count the messages: .body.country
    #[arg(long, value_name = "EXPR")]
    pub by: Option<String>,
    /// Number of producers, values, keys, tags, queues and large messages
    #[arg(long, value_name = "N", default_value_t = USUAL_TOP)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub top: u16,
    #[command(flatten)]
    pub filter: FilterArgs,
}

impl Command for TopicAnalyze {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq topic analyze TopicTest",
        "rmq topic analyze TopicTest --from 1h --by .tag",
        "rmq topic analyze TopicTest --live 2s -o json",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<Analysis>("")];
    const MORE_HELP: &'static str = "\
--where and --by take jq expressions. Their input has the keys of `rmq consume -o json`, such as .tag, .bornHost \
and .properties.NAME. A body that is JSON, or protobuf with --proto, is a value: .body.amount.";

    fn run(self, cli: &Cli) -> CommandResult {
        let Report { found, ending } = fetch(cli, &self)?;
        found.print(cli).and(ending)
    }
}

pub fn fetch(cli: &Cli, options: &TopicAnalyze) -> CommandResult<Report<Analysis>> {
    let content = options.filter.compile_with(cli, "--by", options.by.as_deref())?;
    let topic = TopicName::from(options.topic.as_str());
    let admin = cli.read_only_admin()?;
    cli.run_to_end(async {
        let mut stopping = Stopping::listen()?;
        let mut tally = Tally::new(options.top.into());
        let consumer = Arc::new(PullConsumer::start(cli.client_config()?, TOOLS_GROUP));
        let mut counter =
            Counter { cli, admin: &admin, consumer, content: &content, tally: &mut tally };
        // Producers that end during a long analysis are known from the first list.
        let counting = async { tokio::join!(counter.count(options), connections(&admin, &topic)) };
        let (ending, mut connected) = match stopping.or(async { Ok(counting.await) }).await {
            Ok((counted, connected)) => (Ok(counted?), connected),
            Err(_) => (
                Err(interrupted().because("the result has only the messages so far")),
                Connections::new(),
            ),
        };
        if options.live.is_some() || ending.is_err() {
            connected.extend(stopping.or(async { Ok(connections(&admin, &topic).await) }).await?);
        }

        content.report(cli);
        cli.out.print_recorded_warnings();
        if tally.is_empty() && ending.is_ok() {
            cli.out.note("No messages in this time");
        }
        Ok(Report {
            found: tally.into_analysis(topic.clone(), &connected, options.by.is_some()),
            ending,
        })
    })
}

/// Reads messages into a tally.
struct Counter<'c> {
    cli: &'c Cli,
    admin: &'c Admin,
    consumer: Arc<PullConsumer>,
    content: &'c Content,
    tally: &'c mut Tally,
}

impl Counter<'_> {
    async fn count(&mut self, options: &TopicAnalyze) -> CommandResult {
        let start = match (options.live, options.from, options.until) {
            (Some(_), ..) => Start::Last,
            (None, Some(from), _) => Start::At(from),
            (None, None, Some(_)) => Start::First,
            (None, None, None) => Start::At(TimestampMs(TimestampMs::now().0 - RECENT_MS)),
        };
        let mut reading = Reading {
            exit_at_end: options.live.is_none(),
            to: options.until.map(Start::At),
            ..Reading::all(options.topic.as_str().into(), start)
        };
        let queues = selected_queues(self.admin, &self.consumer, &reading).await?;
        let mut reader = Reader::of_queues(
            self.admin,
            &self.consumer,
            &reading,
            queues.clone(),
            Pulls::InAdvance,
        );
        reader.until_positioned().await;

        let is_default =
            options.live.is_none() && options.from.is_none() && options.until.is_none();
        if is_default && reader.total_offsets() == 0 {
            reading.start = Start::First;
            reader =
                Reader::of_queues(self.admin, &self.consumer, &reading, queues, Pulls::InAdvance);
            reader.until_positioned().await;
        }

        let limit = options.live.or(self.cli.out.is_for_browser().then_some(PAGE_TIME));
        let total = options.live.is_none().then(|| reader.total_offsets());
        match tokio::time::timeout(limit.unwrap_or(Duration::MAX), self.read(&mut reader, total))
            .await
        {
            Ok(counted) => return counted,
            Err(_) if options.live.is_some() => {}
            Err(_) => {
                let text = format!(
                    "only {} of {} messages were analyzed",
                    reader.read_offsets(),
                    reader.total_offsets()
                );
                self.admin.record_unread(Unread::BeyondLimit(text));
            }
        }
        Ok(())
    }

    async fn read(&mut self, reader: &mut Reader, total: Option<u64>) -> CommandResult {
        let mut bar = Bar::new(&self.cli.out, total, true);
        while let Some(batch) = reader.next().await {
            let batch = batch?;
            for mut message in batch.messages {
                let bytes = message.body.len() as u64;
                if self.content.accept(&mut message, &batch.queue)? {
                    let values = self.content.selected_texts(&message, &batch.queue)?;
                    self.tally.add(&batch.queue, &message, bytes, &values);
                }
            }
            bar.set(reader.read_offsets());
        }
        Ok(())
    }
}

/// The producers that are connected to the masters of `topic`, as far as they can be listed. They only name the
/// addresses in the messages, so a failure is no gap.
async fn connections(admin: &Admin, topic: &TopicName) -> Connections {
    let mut connected = Connections::new();
    let Ok(view) = admin.for_auxiliary_query().view_of_topic(topic).await else { return connected };
    let masters = view.masters().present();
    for table in join_all(masters.iter().map(|master| admin.producers_of(&master.address))).await {
        let table =
            table.inspect_err(|error| tracing::debug!(%error, "the producers are not named"));
        // Each Java client has such a producer besides its own.
        for (group, producers) in table
            .into_iter()
            .flat_map(|table| table.data)
            .filter(|(group, _)| **group != *"CLIENT_INNER_PRODUCER")
        {
            for producer in producers {
                let Ok(address) = producer.address().parse() else { continue };
                let (_, groups) =
                    connected.entry(canonical(address)).or_insert((producer.client_id, Vec::new()));
                if !groups.contains(&group) {
                    groups.push(group.clone());
                }
            }
        }
    }
    connected
}
