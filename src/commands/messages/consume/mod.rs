//! `rmq consume`: receive messages and print them.

mod due_retries;
mod expectation;
mod late_topics;
pub mod live_group;
mod printer;
mod probe;
mod progress;
mod retry_offsets;
mod tail;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;

use self::live_group::{GroupUse, Role, instance_name, leave_resets};
use self::printer::MessagePrinter;
use self::probe::{Probe, check_enabled, check_not_created};
use self::progress::Progress;
use self::tail::Printed;
use super::answering::Replier;
use super::message_format::{FORMAT_HELP, MessageFormat};
use super::message_view::MessageView;
use super::reading::{Reading, selected_queues};
use crate::content::{Content, ContentArgs, not_consumed};
use rmq_admin::Admin;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::{Cli, interrupted};
use rmq_cli::stopping::Stopping;
use rmq_cli::topic_patterns::{expand, is_pattern};
use rmq_cli::values::{Start, duration, end, start};
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::push::PushConsumer;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::consume::queues::offset_store::StartAt;
use rmq_client::consume::subscription::Filter;
use rmq_client::session::config::ClientConfig;
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::light::lite_queue;
use rmq_protocol::name_rules::{TOOLS_GROUP, TRACE_TOPIC};
use rmq_protocol::names::{MessageQueue, QueueId, TopicName};

/// Receive messages as they arrive, alone or in a consumer group
///
/// Prints the body of each message on a line; -f and -o select other formats, and -o wide adds
/// topic, queue, offset and message id. Messages of one queue are printed in order. Without
/// --group, the command reads all queues and stores no offsets. With --group, it joins the consumer
/// group as a member: it shares the queues with the other members and stores offsets. With --group
/// and one of --exit-at-end, --until, --pull and --queue, the command uses the offsets of the group
/// without joining the group. --exit-at-end then also prints the retries of these topics that are due. If
/// the group has online members other than this command, it asks first, and a script needs --yes.
///
/// A consumer group continues at its stored offsets; --from applies only to queues without a stored
/// offset. There is one exception, as with Java clients: if no messages of a queue have been
/// deleted yet, a new group starts at the oldest message of the queue, whatever --from says.
///
/// --where and --select take jq expressions. Their input has the keys of -o json; a body that is
/// JSON, or protobuf with --proto, is a value: .body.amount. A consumer group also consumes the
/// messages that do not match --where or --key. --tail counts only the messages that match.
///
/// In a test, --exactly 3 --within 5s fails unless exactly three matching messages are there after 5 s, and
/// --exactly 0 fails if there is one. --count 3 --within 5s ends at the third message, so it means at least three.
///
/// With --reply, the command answers requests of `rmq produce --request` and of other clients.
///
/// After Ctrl-C, the command stores the offsets and ends with exit code 0. With --count, --idle,
/// --until or --exit-at-end, the exit code is 130, because the end was not reached. If a message cannot be
/// printed because of an error, a consumer group stops before it, and the exit code is 1. Without a group,
/// the command reports the message, continues, and does not end with 0.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("end").multiple(true).args(["within", "idle", "exit_at_end", "until"]))]
pub struct Consume {
    /// Topics to consume, or patterns such as 'Order*' for the topics that exist now
    #[arg(required = true)]
    topics: Vec<String>,
    /// Consumer group whose offsets to use
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Start position: first, last, +N after the first message, -N before the end of each queue,
    /// offset @N, a date and time, or 10m for ten minutes ago [default: first, with --group last]
    #[arg(long, value_name = "START", value_parser = start, allow_hyphen_values = true)]
    from: Option<Start>,
    /// Print the last N messages, the oldest first, and exit unless --follow is given
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=tail::MAX_MESSAGES))]
    #[arg(conflicts_with_all = ["from", "group", "until", "sql", "within"])]
    tail: Option<u32>,
    /// Print only messages with this key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Tags of the messages to consume: 'TagA || TagB'
    #[arg(long, value_name = "TAGS")]
    tag: Option<String>,
    /// SQL92 expression that selects messages by their properties: "a > 5 AND b = 'x'"
    #[arg(long, value_name = "EXPR", conflicts_with = "tag")]
    sql: Option<String>,
    #[command(flatten)]
    content: ContentArgs,
    /// Exit when no message has arrived for this time, such as 5s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    idle: Option<Duration>,
    /// Exit after this number of messages
    #[arg(long, value_name = "N", group = "expected", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Fail unless exactly this number of messages arrives; needs --within or another end
    #[arg(long, value_name = "N", group = "expected", requires = "end")]
    exactly: Option<u32>,
    /// Time in which the messages of --count or --exactly must arrive, such as 30s; waits for a new topic too
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "expected")]
    within: Option<Duration>,
    /// Exit at the current end of the queues
    #[arg(long)]
    exit_at_end: bool,
    /// Exit before this position: last, offset @N, or a time as in --from
    #[arg(long, value_name = "END", value_parser = end)]
    until: Option<Start>,
    /// Wait for new messages (the default without --tail)
    #[arg(long, conflicts_with_all = ["exit_at_end", "until"])]
    follow: bool,
    /// Receive all messages instead of a share (broadcasting mode)
    #[arg(long, requires = "group", conflicts_with_all = ["exit_at_end", "until", "pull", "queue"])]
    broadcast: bool,
    /// Lock each queue while it is consumed, so that the group consumes its messages in order
    #[arg(long, requires = "group", conflicts_with_all = ["exit_at_end", "until", "pull", "queue"])]
    orderly: bool,
    /// Reply to send to messages that request one; a format string as for -f
    #[arg(long, value_name = "FORMAT", requires = "group")]
    #[arg(conflicts_with_all = ["exit_at_end", "until", "pull", "queue"])]
    reply: Option<MessageFormat>,
    /// Reject each printed message, as an application does that fails
    #[arg(long, value_name = "HOW", value_enum, requires = "group")]
    #[arg(conflicts_with_all = ["exit_at_end", "until", "pull", "queue"])]
    #[arg(conflicts_with_all = ["broadcast", "orderly", "reply", "no_commit"])]
    reject: Option<Rejection>,
    /// Record message traces in the topic RMQ_SYS_TRACE_TOPIC
    #[arg(long, requires = "group", conflicts_with_all = ["exit_at_end", "until", "pull", "queue"])]
    trace: bool,
    /// Namespace of the topics and the consumer group
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Read without joining the consumer group
    #[arg(long)]
    pull: bool,
    /// Read only the queue with this id, on each broker that has it
    #[arg(long, value_name = "ID")]
    queue: Option<i32>,
    /// Read only this lite topic below the topic
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["group", "queue", "namespace"])]
    lite: Option<String>,
    /// Do not store offsets
    #[arg(long)]
    no_commit: bool,
    /// Output format of a message, see below
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "select")]
    format: Option<MessageFormat>,
    /// Write the exact bytes of each body, without a line end
    #[arg(long, conflicts_with_all = ["format", "select", "proto", "encoding"])]
    raw: bool,
}

/// What becomes of a rejected message.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Rejection {
    /// The group receives it again after a delay
    Retry,
    /// It becomes a dead-letter message at once
    DeadLetter,
}

impl Rejection {
    fn delay_level(self) -> i32 {
        match self {
            Self::Retry => 0,
            Self::DeadLetter => -1,
        }
    }
}

impl Command for Consume {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq consume TopicTest --exit-at-end",
        "rmq consume TopicTest --group my-group --tag 'TagA || TagB' -o jsonl",
        "rmq consume TopicTest --where '.body.amount > 100' --select .body.id --idle 5s",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MessageView>("")];
    const MORE_HELP: &'static str = FORMAT_HELP;

    fn run(mut self, cli: &Cli) -> CommandResult {
        if self.raw && !cli.out.is_table() {
            return Err(CommandError::usage("--raw cannot be combined with -o"));
        }

        self.exit_at_end |= self.tail.is_some() && !self.follow;
        if self.commits() || self.joins().is_some() {
            cli.check_writable().map_err(|error| error.hint("read without --group"))?;
        }
        self.expand_patterns(cli)?;
        let mut named = HashSet::new();
        self.topics.retain(|topic| named.insert(with_namespace(self.namespace.as_deref(), topic)));
        let filter = match (&self.tag, &self.sql) {
            (_, Some(expression)) => Filter::Sql(expression.clone()),
            (Some(tags), None) => Filter::tags(tags)?,
            (None, None) => Filter::All,
        };

        let mut content = self.content.compile(cli)?;
        content.stops_at_problems = self.commits();
        content.is_displayed &= !self.raw;
        let format = if self.raw { Some(MessageFormat::bare_body()) } else { self.format.clone() };
        let mut shown = MessagePrinter::new(cli, format, self.last_wanted(), content)?;
        shown.key.clone_from(&self.key);

        let work = async {
            let mut stopping = Stopping::listen()?;
            match self.consume(cli, filter, &mut shown, &mut stopping).await? {
                Ended::Interrupted if self.has_an_end() => {
                    shown.finish()?;
                    Err(interrupted())
                }
                _ => {
                    // All requested messages have arrived, so a missing broker does not make the
                    // result partial.
                    if shown.is_enough() {
                        cli.out.only_warn_of_gaps();
                    }
                    let arrived = shown.shown;
                    shown.finish()?;
                    stopping.or(self.check_expectation(cli, arrived)).await
                }
            }
        };
        // While the output blocks this thread, a member must follow resets and share its queues.
        if self.joins().is_some() { cli.serve(work) } else { cli.run_to_end(work) }
    }
}

/// The reason why consuming has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// `--count` is reached, or there are no more messages to read.
    Enough,
    /// The time of `--idle` or `--within` has passed.
    TimedOut,
    Interrupted,
}

impl Consume {
    /// Replaces the patterns among the topics by the topics that match them.
    fn expand_patterns(&mut self, cli: &Cli) -> CommandResult {
        if !self.topics.iter().any(|topic| is_pattern(topic)) {
            return Ok(());
        }
        if self.namespace.is_some() {
            return Err(CommandError::usage("a pattern cannot be combined with --namespace")
                .hint("write the namespace into the pattern, as in 'prod%Order*'"));
        }
        let topics = cli.look(async |admin| expand(&admin, &self.topics, None).await)?;
        self.topics = topics.iter().map(ToString::to_string).collect();
        Ok(())
    }

    /// Consumes until an option or a signal ends the command. A timeout counts as a normal end only if the
    /// topics can be read.
    async fn consume(
        &self,
        cli: &Cli,
        filter: Filter,
        shown: &mut MessagePrinter<'_>,
        stopping: &mut Stopping,
    ) -> CommandResult<Ended> {
        let mut probe =
            Probe::new(self.pull_consumer(cli)?, self.topics().collect(), self.group.is_some());
        let member = self.joins().map(|group| self.push_config(cli, group, &filter)).transpose()?;

        let preparation = async {
            self.check_before_start(cli, &mut probe).await?;
            self.confirm_group(cli, &filter, &shown.content).await
        };
        match stopping.or(preparation).await {
            Err(error) if error.kind == Kind::Interrupted => return Ok(Ended::Interrupted),
            outcome => outcome?,
        }

        let ended = match member {
            Some(mut config) => {
                // Late topics do not exist yet. Look for their queues more often than a member
                // usually does.
                if !probe.late.is_empty() {
                    config.rebalance_interval = late_topics::SEARCH_EVERY;
                    config.client.poll_namesrv_interval = late_topics::SEARCH_EVERY;
                }
                self.join(cli, config, &mut probe, shown, stopping).await?
            }
            None => self.read(cli, filter, &probe.late, shown, stopping).await?,
        };

        if ended == Ended::TimedOut {
            stopping.or(async { Ok(probe.check_at_end(&cli.read_only_admin()?).await?) }).await?;
            if let Some(group) = self.joins() {
                stopping.or(check_enabled(cli, self.client_config(cli)?, group)).await?;
            }
            if let Some(refusal) = probe.refusal {
                return Err(refusal.into());
            }
        }
        Ok(ended)
    }

    /// Checks the topics and the group before the first message is requested.
    async fn check_before_start(&self, cli: &Cli, probe: &mut Probe) -> CommandResult {
        if let Some(group) = &self.group {
            check_not_created(cli, self.client_config(cli)?, group).await?;
        }
        if self.within.is_some() && !self.exit_at_end && self.until.is_none() {
            probe.find_late_topics().await?;
            for topic in &probe.late {
                cli.out.note(&format!("Topic {topic} does not exist yet; waiting"));
            }
        }

        match (self.joins(), self.idle.or(self.within)) {
            (Some(group), _) => {
                probe.check_before_joining(cli).await?;
                // Operators disable a group to pause it, so a member waits.
                if let Err(error) = check_enabled(cli, self.client_config(cli)?, group).await {
                    cli.out.warn(&format!("{}; waiting", error.headline));
                }
            }
            (None, Some(_)) => probe.find_brokers().await?,
            (None, None) => {}
        }

        // An error of `has_offsets` is ignored here. It is reported when the offsets are read for consuming.
        if let Some(group) = &self.group
            && self.from.is_some()
            && !self.broadcast
            && matches!(probe.has_offsets().await, Ok(true))
        {
            cli.out.note(&format!(
                "Group {group} continues at its stored offsets, which outrank --from; see `rmq help offset reset`"
            ));
        }
        Ok(())
    }

    /// Warns and asks if the command changes a consumer group that is in use or protected.
    async fn confirm_group(&self, cli: &Cli, filter: &Filter, content: &Content) -> CommandResult {
        let Some(group) = &self.group else { return Ok(()) };
        let role = match self.joins() {
            Some(_) if self.broadcast => Role::BroadcastMember,
            Some(_) => Role::Member,
            None if self.commits() => Role::Committer,
            None => return Ok(()),
        };
        let topics = self.topics().collect();
        let commits_unmatched = self.commits() && (content.has_condition() || self.key.is_some());
        let usage = GroupUse { group, role, topics, filter, commits_unmatched };
        usage.confirm(cli, self.client_config(cli)?).await
    }

    /// Whether the command stores the offsets of a consumer group on the brokers.
    fn commits(&self) -> bool {
        self.group.is_some() && !self.no_commit && !self.broadcast
    }

    fn pull_consumer(&self, cli: &Cli) -> CommandResult<PullConsumer> {
        let group = self.group.as_deref().unwrap_or(TOOLS_GROUP);
        Ok(PullConsumer::start(self.client_config(cli)?, group))
    }

    /// Whether an option makes the command end without Ctrl-C.
    fn has_an_end(&self) -> bool {
        self.last_wanted().is_some()
            || self.exit_at_end
            || self.until.is_some()
            || self.idle.is_some()
    }

    /// Returns the group to join as a member. Returns `None` if the queues are read without joining
    /// a group.
    fn joins(&self) -> Option<&str> {
        let reads = self.exit_at_end || self.until.is_some() || self.pull || self.queue.is_some();
        if reads { None } else { self.group.as_deref() }
    }

    fn topics(&self) -> impl Iterator<Item = TopicName> {
        self.topics.iter().map(|topic| match &self.lite {
            Some(name) => TopicName::from(lite_queue(topic, name)),
            None => TopicName::from(topic.as_str()),
        })
    }

    fn client_config(&self, cli: &Cli) -> CommandResult<ClientConfig> {
        Ok(ClientConfig { namespace: self.namespace.clone(), ..cli.client_config()? })
    }

    /// Returns the settings of a member of `group`. Fails if `--from` names an offset or a count,
    /// at which members cannot start.
    fn push_config(&self, cli: &Cli, group: &str, filter: &Filter) -> CommandResult<PushConfig> {
        let mut config = PushConfig::new(self.client_config(cli)?, group);
        config.orderly = self.orderly;
        config.trace = self.trace.then(|| TRACE_TOPIC.into());
        config.commit = !self.no_commit;
        config.stops_at_unreadable = self.commits();

        config.start_at = match self.from.unwrap_or(Start::Last) {
            Start::First => StartAt::First,
            Start::Last => StartAt::Last,
            Start::At(moment) => StartAt::Time(moment),
            Start::Skip(_) | Start::Tail(_) | Start::Offset(_) => {
                return Err(CommandError::usage(
                    "members of a consumer group cannot start at +N, -N or @N",
                )
                .hint("add --pull to use the offsets of the group without joining it"));
            }
        };

        if self.broadcast {
            config.model = MessageModel::Broadcasting;
        } else {
            config.client.instance_name = Some(instance_name());
        }
        for topic in self.topics() {
            config = config.subscribe(topic, filter.clone());
        }
        Ok(config)
    }

    /// Consumes as a member of a group.
    async fn join(
        &self,
        cli: &Cli,
        config: PushConfig,
        probe: &mut Probe,
        shown: &mut MessagePrinter<'_>,
        stopping: &mut Stopping,
    ) -> CommandResult<Ended> {
        let began = Instant::now();
        let replier = self.reply.clone().map(|text| Replier::start(&config, text));
        let mut consumer = PushConsumer::start(config).await?;
        // For each broker, a queue with a rejected message.
        let mut rejected_on = BTreeMap::new();
        let mut unreadable = consumer.watch_unreadable();

        let outcome = loop {
            let delivery = tokio::select! {
                biased;
                () = stopping.asked() => break Ok(Ended::Interrupted),
                () = expiry(self.within, began) => break Ok(Ended::TimedOut),
                delivery = consumer.next() => delivery,
                _ = unreadable.changed(), if self.commits() => {
                    break Err(not_consumed("a message").because("its body cannot be decompressed"));
                }
                () = expiry(self.idle, Instant::now()) => break Ok(Ended::TimedOut),
            };
            let Some(delivery) = delivery else { break Ok(Ended::Enough) };

            let is_printed = match shown.show(&mut delivery.message.clone(), delivery.queue()) {
                Ok(is_printed) => is_printed,
                Err(error) => break Err(error),
            };

            if is_printed && let Some(replier) = &replier {
                replier.answer(cli, &delivery, shown.shown).await;
            }
            if is_printed && let Some(rejection) = self.reject {
                rejected_on.insert(delivery.queue().broker_name.clone(), delivery.queue().clone());
                if let Err(error) = delivery.retry(rejection.delay_level()).await {
                    break Err(error.into());
                }
            } else {
                delivery.ack();
            }
            if shown.is_enough() {
                break Ok(Ended::Enough);
            }
        };

        shown.skipped = self.skipped(consumer.unreadable());
        probe.refusal = consumer.take_refusal();
        let committed = consumer.close().await;
        if let Some(replier) = replier {
            replier.end().await;
        }
        if let Some(group) = self.joins() {
            let group = with_namespace(self.namespace.as_deref(), group).into();
            retry_offsets::commit(cli, &group, rejected_on.into_values()).await;
        }
        let ended = outcome?;
        committed.map_err(|error| {
            CommandError::from(error).hint("the group will receive the last messages again")
        })?;
        Ok(ended)
    }

    /// Selects the messages to read without joining a group. The `late` topics are left out.
    fn reading(&self, filter: &Filter, late: &[TopicName]) -> Reading {
        let starts_at_end = self.group.is_some() || self.tail.is_some();
        let otherwise = if starts_at_end { Start::Last } else { Start::First };
        Reading {
            topics: self.topics().filter(|topic| !late.contains(topic)).collect(),
            queue: self.queue.map(QueueId),
            filter: filter.clone(),
            start: self.from.unwrap_or(otherwise),
            resume: self.group.is_some(),
            commits_start: self.commits(),
            exit_at_end: self.exit_at_end,
            to: self.until,
        }
    }

    /// Finds the queues of `reading`, and prepares `consumer` for their brokers.
    async fn queues(
        &self,
        admin: &Admin,
        consumer: &Arc<PullConsumer>,
        reading: &Reading,
    ) -> CommandResult<Vec<MessageQueue>> {
        let queues = selected_queues(admin, consumer, reading).await?;
        if self.group.is_some() && self.no_commit {
            leave_resets(admin, consumer, &queues).await;
        }
        Ok(queues)
    }

    /// Reads the queues without joining a group. With `--group`, continues at the offsets of the
    /// group and stores its progress.
    async fn read(
        &self,
        cli: &Cli,
        filter: Filter,
        late: &[TopicName],
        shown: &mut MessagePrinter<'_>,
        stopping: &mut Stopping,
    ) -> CommandResult<Ended> {
        let began = Instant::now();
        let reading = self.reading(&filter, late);
        let consumer = Arc::new(self.pull_consumer(cli)?);
        let admin = cli.read_only_admin()?;
        let mut progress = Progress::new(&consumer, self.commits());

        let start = async {
            let queues = self.queues(&admin, &consumer, &reading).await?;
            let (all, has_tail) = (queues.clone(), self.tail.is_some());
            let reader = late_topics::read(&admin, &consumer, reading, all, late, has_tail);
            Ok((reader.await, queues))
        };
        let (mut reader, queues) = match stopping.or(start).await {
            Err(error) if error.kind == Kind::Interrupted => return Ok(Ended::Interrupted),
            started => started?,
        };
        self.print_warnings(cli);

        // The reader already has its start position, so no message is lost between the tail and the reader.
        let mut printed = Printed::default();
        if let Some(count) = self.tail {
            let tail = self.print_tail(&admin, &consumer, queues, &filter, count, shown);
            match stopping.or(tail).await {
                Err(error) if error.kind == Kind::Interrupted => return Ok(Ended::Interrupted),
                outcome => printed = outcome?,
            }
            if shown.is_enough() {
                return Ok(Ended::Enough);
            }
        }

        let mut last_message_at = Instant::now();
        let mut outcome = loop {
            let batch = tokio::select! {
                biased;
                () = stopping.asked() => break Ok(Ended::Interrupted),
                () = expiry(self.within, began) => break Ok(Ended::TimedOut),
                batch = reader.next() => batch,
                () = expiry(self.idle, last_message_at) => break Ok(Ended::TimedOut),
            };

            self.print_warnings(cli);
            let has_messages = matches!(&batch, Some(Ok(batch)) if !batch.messages.is_empty());
            match batch {
                None => break Ok(Ended::Enough),
                Some(Err(error)) => break Err(error.into()),
                Some(Ok(batch)) => match progress.print(printed.removed_from(batch), shown) {
                    Err(error) => break Err(error),
                    Ok(()) if shown.is_enough() => break Ok(Ended::Enough),
                    Ok(()) => progress.store_if_due().await?,
                },
            }

            // Restart the idle time after printing, so that a slow consumer of the output does not use it up.
            if has_messages {
                last_message_at = Instant::now();
            }
        };

        if matches!(outcome, Ok(Ended::Enough)) && !shown.is_enough() {
            let retries = self.print_due_retries(&admin, &consumer, shown, &mut progress);
            outcome = match stopping.or(retries).await {
                Err(error) if error.kind == Kind::Interrupted => Ok(Ended::Interrupted),
                printed => printed.map(|()| Ended::Enough),
            };
        }

        shown.skipped = self.skipped(consumer.unreadable());
        progress.store().await?;
        outcome
    }

    /// How many of the `unreadable` messages were skipped. A group stops before such a message.
    fn skipped(&self, unreadable: u64) -> u64 {
        if self.commits() { 0 } else { unreadable }
    }

    /// Without an end, the command promises no complete result, so its gaps are warnings too.
    fn print_warnings(&self, cli: &Cli) {
        if self.has_an_end() {
            cli.out.print_recorded_warnings()
        } else {
            cli.out.only_warn_of_gaps()
        }
    }
}

/// Waits until `limit` has passed since `start`. Without a limit, waits forever.
async fn expiry(limit: Option<Duration>, start: Instant) {
    match limit.map(|limit| limit.saturating_sub(start.elapsed())) {
        // A timer would not be ready at once, and further messages would always come first.
        Some(Duration::ZERO) => {}
        Some(left) => tokio::time::sleep(left).await,
        None => std::future::pending().await,
    }
}
