//! `rmq produce`: send messages from the command line, a file or standard input.

mod delay;
mod order;
mod priority;
pub(super) mod proxy_checks;

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::input::{InputFormat, Source};
use super::input_file::InputFile;
use super::message_format::{FORMAT_HELP, MessageFormat};
use super::payload::Payload;
use super::sending::{Sending, Sequence};
use super::template::{Delivery, Template};
use crate::content::generate::Generator;
use crate::content::protobuf::ProtoArgs;
use crate::send_view::SendView;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::encoding::TextEncoding;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::table::layout::LayoutArgs;
use rmq_cli::values::{duration, future_time, pair};
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_client::produce::transaction::{LocalState, TransactionProducer};
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::message::properties::property;
use rmq_protocol::name_rules::TRACE_TOPIC;
use rmq_protocol::names::QueueId;
use rmq_util::clock::TimestampMs;

/// The value of `--file` that names standard input.
const STANDARD_INPUT: &str = "-";

/// Parses `NAME=VALUE`, or `NAME:VALUE` as other tools write a header.
fn user_property(text: &str) -> Result<(String, String), String> {
    match text.split_once(':') {
        Some((name, value)) if !text.contains('=') => {
            pair(&format!("{name}={}", value.trim_start()))
        }
        _ => pair(text),
    }
}

/// How the transaction of every message ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum End {
    /// Deliver the message to consumers
    Commit,
    /// Discard the message
    Rollback,
    /// Leave the decision to the checks of the broker
    Unknown,
}

impl From<End> for LocalState {
    fn from(end: End) -> Self {
        match end {
            End::Commit => Self::Commit,
            End::Rollback => Self::Rollback,
            End::Unknown => Self::Unknown,
        }
    }
}

/// Send messages
///
/// Sends BODY once, or --count times. Without BODY, each line of standard input is a message; empty
/// lines are skipped. Messages to the same queue keep their order. The results are printed in the
/// order of the messages, and sending stops at the first failure. On a terminal, more than 20
/// results are summarized; -o wide prints all of them. A body has at most 4 MiB. If a broker stores messages
/// without the flush or the copy that it promises, sending continues, and the exit code is 4.
///
/// A single message is sent as typed. With --count, %i in BODY, --key and --property is the number of the
/// message, and %% is a percent sign. So it is in --key and --property for the lines of an input.
///
/// --input jsonl reads what `consume -o jsonl` and `dlq export` write: body or bodyHex, tag, keys,
/// properties and queueId. --input csv reads a table with a header row. With a column `body`, the
/// other columns are tag, keys or properties; without one, each row is sent as a JSON object of
/// strings. To compare one as a number, use --where '(.body.amount | tonumber) > 100' in `rmq consume`.
///
/// --generate makes --count messages from a jq expression. Its result is the body; an object with the key `body`
/// can also have `tag`, `keys` and `properties`. Besides jq, it has $i (the number of the message), uuid, random (0
/// to 1), random(MIN; MAX), one_of("a", "b"), random_time("2027-01-01T00:00:00Z"; now | todate) and now_ms.
///
/// In --hash-key, --message-group and --lite, %k, %g and %p{NAME} are the keys, the tag and a property of
/// each message, and %i is its number. -f '%k,%v' --message-group '%k' keeps the lines with one key in order.
///
/// With --transaction, each message is first stored as a half message, which consumers cannot see,
/// and then committed or rolled back. With `unknown`, the command does neither, and the broker
/// later asks the producers of --group to decide. While the command runs, it also answers such
/// questions about messages of other producers, always with the value of --transaction.
///
/// After Ctrl-C, the command sends no further messages, waits for the answers to those in flight,
/// and ends with exit code 130.
#[derive(Debug, clap::Args)]
pub struct Produce {
    /// Topic to send to; created automatically if the broker allows it
    topic: String,
    /// Body of the messages; with --count, %i is the number of the message
    body: Option<String>,
    /// Number of messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// jq expression that makes each message: '{id: $i, amount: random(1; 500)}'
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["body", "file", "size", "format", "input", "encoding"])]
    generate: Option<String>,
    /// Number that makes the random values of --generate the same in each run
    #[arg(long, value_name = "N", requires = "generate")]
    seed: Option<u64>,
    /// Messages per second [default: as many as possible]
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,
    /// File to send as one message, - for standard input; with -f or --input, file that contains the messages
    #[arg(long, value_name = "FILE", conflicts_with_all = ["body", "count"])]
    file: Option<PathBuf>,
    /// Size of the body in bytes; the text is cut or padded
    #[arg(long, value_name = "BYTES", conflicts_with = "file")]
    size: Option<usize>,
    /// Format of the messages in the input, see below
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "body")]
    format: Option<MessageFormat>,
    /// Format of the input: lines (each line is a body), jsonl or csv
    #[arg(long, value_name = "FORMAT", value_enum, hide_possible_values = true)]
    #[arg(conflicts_with_all = ["body", "format", "count", "size", "batch"])]
    input: Option<InputFormat>,
    /// Encoding of the input, such as gbk or windows-1252, to send it as UTF-8
    ///
    /// A byte order mark takes precedence. Without this option, plain lines and whole files keep their
    /// bytes, and all other text must be UTF-8.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["body", "count", "size"])]
    encoding: Option<TextEncoding>,
    #[command(flatten)]
    layout: LayoutArgs,
    #[command(flatten)]
    proto: ProtoArgs,
    /// Tag of the messages
    #[arg(long)]
    tag: Option<String>,
    /// Message key; %i is replaced as in BODY; can be repeated
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
    /// User property, which other tools call a header; %i is replaced as in BODY; can be repeated
    #[arg(long = "property", value_name = "NAME=VALUE", value_parser = user_property)]
    properties: Vec<(String, String)>,
    /// Id of the queue to send to
    #[arg(long, value_name = "ID", conflicts_with = "hash_key")]
    queue: Option<i32>,
    /// Value that selects the queue: messages with the same value go to the same queue; '%k' is
    /// the key of each message
    #[arg(long, value_name = "KEY")]
    hash_key: Option<String>,
    /// Message group of RocketMQ 5, whose messages are consumed in order; '%k' is the key of each message
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["queue", "hash_key", "delay", "at", "delay_level"])]
    #[arg(conflicts_with_all = ["batch", "oneway", "transaction", "request"])]
    message_group: Option<String>,
    /// Lite topic below TOPIC, which must have the type lite; '%k' is the key of each message
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["queue", "hash_key", "message_group", "delay", "at", "delay_level"])]
    #[arg(conflicts_with_all = ["batch", "oneway", "transaction", "request"])]
    lite: Option<String>,
    /// Priority of the messages, from 0 to the number of queues minus 1; TOPIC must have the type priority
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(conflicts_with_all = ["queue", "hash_key", "message_group", "lite", "delay", "at"])]
    #[arg(conflicts_with_all = ["delay_level", "batch", "transaction", "request"])]
    priority: Option<i32>,
    /// Delay before the delivery, such as 90s or 3d. Apache's brokers before version 5 support only
    /// their delay levels, by default 1s, 5s, 10s, 30s, 1m to 10m, 20m, 30m, 1h and 2h
    #[arg(long, value_name = "TIME", value_parser = duration)]
    delay: Option<Duration>,
    /// Time of the delivery: 10m (from now), 'tomorrow 9:00', a date and time, or epoch ms
    #[arg(long, value_name = "TIME", value_parser = future_time, conflicts_with = "delay")]
    at: Option<TimestampMs>,
    /// Delay of the delivery, as the number of a delay level of the broker
    #[arg(long, value_name = "LEVEL", conflicts_with_all = ["delay", "at"])]
    delay_level: Option<i32>,
    /// Number of messages in each request; they go to the same queue
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["delay", "at", "delay_level"])]
    batch: Option<u16>,
    /// Do not wait for the answers of the broker
    #[arg(long, conflicts_with = "batch")]
    oneway: bool,
    /// Send each message in a transaction with this result: commit, rollback or unknown
    #[arg(long, value_name = "END", value_enum, hide_possible_values = true)]
    #[arg(conflicts_with_all = ["batch", "oneway", "queue", "hash_key", "delay", "at", "delay_level"])]
    transaction: Option<End>,
    /// Wait for a reply to each message, for up to --timeout, and print the reply
    #[arg(long, conflicts_with_all = ["batch", "oneway", "transaction", "delay", "at", "delay_level"])]
    request: bool,
    /// Record message traces in the topic RMQ_SYS_TRACE_TOPIC
    #[arg(long)]
    trace: bool,
    /// Namespace of the topic and the producer group
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Producer group
    #[arg(long, value_name = "NAME", default_value = "rmq-produce")]
    group: String,
    /// Check the topic and the messages, and send nothing
    #[arg(long)]
    dry_run: bool,
}

impl Command for Produce {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq produce TopicTest 'hello %i' --count 10 --tag TagA --key order-%i",
        "rmq consume TopicTest --exit-at-end -o jsonl | rmq produce Copy --input jsonl",
        r#"rmq produce Orders --generate '{id: $i, country: one_of("DE", "CN")}' --count 100"#,
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<SendView>("")];
    const MORE_HELP: &'static str = FORMAT_HELP;

    fn run(self, cli: &Cli) -> CommandResult {
        if !self.dry_run {
            cli.check_writable()?;
        }
        let source = match self.rate {
            Some(rate) => self.source(cli)?.paced(rate),
            None => self.source(cli)?,
        };
        if self.at.is_some_and(|at| at < TimestampMs::now()) {
            cli.out.warn("--at is in the past, so the messages are delivered at once");
        }
        self.warn_of_split_keys(cli);

        let mut client = cli.client_config()?;
        client.namespace = self.namespace.clone();
        let mut config = ProducerConfig::new(client, self.group.as_str());
        config.send_timeout = cli.global.timeout;
        config.trace = self.trace.then(|| TRACE_TOPIC.into());

        cli.run_to_end(async {
            let topic = with_namespace(self.namespace.as_deref(), &self.topic).into();
            let delivery = delay::supported(cli, &topic, self.delivery()).await?;
            if let Some(priority) = self.priority {
                priority::check(cli, &topic, priority).await?;
            }
            if self.hash_key.is_some() || self.message_group.is_some() || self.lite.is_some() {
                order::warn_of_absent_masters(cli, &topic).await?;
            }
            let mut sending = Sending::of(cli, self.template(delivery), source)?;
            let lite = self.lite.clone().map(Sequence::LiteTopic);
            sending.sequence = self.message_group.clone().map(Sequence::MessageGroup).or(lite);
            if self.dry_run {
                return sending.check(&cli.read_only_admin()?, &topic).await;
            }

            if let Some(end) = self.transaction {
                let state = LocalState::from(end);
                let unchecked = sending.unchecked.clone();
                let producer = TransactionProducer::of(Producer::start(config), move |half| {
                    // Apache's proxy drops a commit unless a broker has checked the transaction.
                    // The command waits until all ids in `unchecked` were checked.
                    unchecked.remove(&half.message_id());
                    async move { state }
                });
                let outcome = sending.transactions(&producer, state).await;
                producer.shutdown().await;
                return sending.end(outcome);
            }

            let producer = Producer::start(config);
            let outcome = if self.oneway {
                sending.oneway(&producer).await
            } else if let Some(size) = self.batch {
                sending.batches(&producer, size.into()).await
            } else if self.request {
                sending.requests(&producer).await
            } else {
                sending.pipelined(&producer).await
            };
            producer.shutdown().await;
            sending.end(outcome)
        })
    }
}

impl Produce {
    /// Returns the source of the messages. With `--proto`, the source converts their bodies from
    /// JSON to protobuf.
    fn source(&self, cli: &Cli) -> CommandResult<Source> {
        if self.layout != LayoutArgs::default() && self.input != Some(InputFormat::Csv) {
            return Err(CommandError::usage("--header-line and --separator need --input csv"));
        }

        let schema = self.proto.load()?;
        // JSON and CSV are always text, whereas other bodies can have any bytes.
        let is_text =
            schema.is_some() || matches!(self.input, Some(InputFormat::Jsonl | InputFormat::Csv));
        let encoding =
            if is_text { Some(self.encoding.unwrap_or_default()) } else { self.encoding };
        let source = match (&self.generate, self.input) {
            (Some(code), _) => {
                let generator = Generator::new(code, self.seed.unwrap_or_else(rand::random))?;
                Source::computed(self.count.unwrap_or(1), move |number| generator.message(number))
            }
            (None, None) => self.payload(cli, encoding)?.into(),
            (None, Some(format)) => {
                let input = self.open()?.checked(None, encoding)?;
                Source::structured(format, self.layout, encoding, input.reader, input.name)
            }
        };

        Ok(match schema {
            Some(schema) => source.encoded(schema),
            None => source,
        })
    }

    /// Opens `--file`, or else standard input.
    fn open(&self) -> CommandResult<InputFile> {
        InputFile::open(self.file.as_deref().filter(|path| *path != Path::new(STANDARD_INPUT)))
    }

    /// Returns the source of the bodies without `--input`: BODY, `--file`, a filler of `--size`
    /// bytes, or else standard input.
    fn payload(&self, cli: &Cli, encoding: Option<TextEncoding>) -> CommandResult<Payload> {
        let format = self.format.clone();
        if let Some(format) = &format {
            format.check_readable().map_err(|problem| {
                CommandError::usage("this format cannot be used to read messages").because(problem)
            })?;
        }

        let count = self.count.unwrap_or(1);
        match (&self.body, &self.file) {
            (Some(body), _) => {
                Ok(Payload::Text { body: self.as_template(body), size: self.size, count })
            }
            (None, Some(_)) if format.is_none() => {
                let input = self.open()?;
                Payload::whole(input.reader, encoding, &input.name)
            }
            (None, None) if self.size.is_some() => {
                Ok(Payload::Text { body: String::new(), size: self.size, count })
            }
            (None, None) if self.count.is_some() => {
                Err(CommandError::usage("--count needs a BODY or --size"))
            }
            (None, file) => {
                if file.is_none() && Payload::stdin_is_terminal() {
                    cli.out.note("Each line is sent as a message; Ctrl-D ends the input");
                }
                let input = self.open()?.checked(format.as_ref(), encoding)?;
                Ok(Payload::records(input.reader, format, encoding, input.name))
            }
        }
    }

    /// Returns `text` as a template. The text of a single message has no placeholders.
    fn as_template(&self, text: &str) -> String {
        let is_whole_file = self.file.is_some() && self.format.is_none() && self.input.is_none();
        let is_single =
            self.body.is_some() || self.generate.is_some() || self.size.is_some() || is_whole_file;
        if is_single && self.count.is_none() { text.replace('%', "%%") } else { text.to_owned() }
    }

    fn warn_of_split_keys(&self, cli: &Cli) {
        if let Some(key) = self.keys.iter().find(|key| key.trim().contains(' ')) {
            cli.out.warn(&format!(
                "a space separates keys, so `{key}` is stored as several keys; search for one of them"
            ));
        }
    }

    fn delivery(&self) -> Delivery {
        match (self.delay, self.at, self.delay_level) {
            (Some(delay), _, _) => Delivery::After(delay),
            (_, Some(time), _) => Delivery::At(time),
            (_, _, Some(level)) => Delivery::AfterLevel(level),
            _ => Delivery::Now,
        }
    }

    fn template(&self, delivery: Delivery) -> Template {
        let named = |(name, value): &(String, String)| (name.clone(), self.as_template(value));
        let mut properties = Vec::from_iter(self.properties.iter().map(named));
        if let Some(priority) = self.priority {
            properties.push((property::PRIORITY.to_owned(), priority.to_string()));
        }
        Template {
            topic: self.topic.as_str().into(),
            tag: self.tag.clone(),
            keys: self.keys.iter().map(|key| self.as_template(key)).collect(),
            properties,
            delivery,
            queue: self.queue.map(QueueId),
            hash_key: self.hash_key.clone(),
        }
    }
}
