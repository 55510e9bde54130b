//! `rmq message browse`: show one page of the messages that match a combination of filters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::delayed::for_each;
use super::find::Finder;
use super::text_filter::TextFilter;
use crate::content::{Content, FilterArgs, JQ_HELP};
use crate::dlq::pending::Marks;
use crate::message_view::MessageView;
use rmq_admin::messages::cursor::{Cursor, Origin, Position};
use rmq_admin::messages::message::{KeyLimit, KeyQuery};
use rmq_admin::messages::unread::Unread;
use rmq_admin::{Admin, GapLog};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::report::Report;
use rmq_cli::output::view::{Column, View};
use rmq_cli::parser::show_time;
use rmq_cli::target::TargetArgs;
use rmq_cli::values::{EitherTense, local_time, or_dash};
use rmq_client::consume::pull::PullConsumer;
use rmq_node::SqlExpression;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{DEAD_LETTER_TOPIC_PREFIX, MessageQueue, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Time after which a search ends, and returns the position at which the next page continues.
const LONGEST_SEARCH: Duration = Duration::from_secs(5);
/// A page ends early when its bodies have this number of bytes.
const LARGEST_PAGE: usize = 8 << 20;
/// Limits of `--all`: its bytes, and in the console its time.
const LARGEST_DOWNLOAD: usize = 64 << 20;
const LONGEST_DOWNLOAD: Duration = Duration::from_secs(60);
/// Bytes that a message takes besides its body.
const ROW_LEN: usize = 500;
/// Most messages with a key from each broker.
const MAX_WITH_KEY: i32 = 2000;
/// A broker that returns fewer messages with a key has not reached a limit of its own.
const FEWEST_WITH_KEY: usize = 32;
/// Usual and largest number of messages on a page.
pub const USUAL_COUNT: u16 = 25;
pub const MAX_COUNT: u16 = 1000;

/// Like `list`, but page by page, as the console does
///
/// Shows the newest messages first or, with --from or --offset, the oldest ones. A search ends after
/// 5 s. Notes on standard error name the options for the pages of older and newer messages. --key
/// uses the index of the brokers, and reads the queues where the index has too many. All other
/// filters run in this process, so --sql needs no setting of the brokers.
#[derive(Debug, clap::Args)]
pub struct MessageBrowse {
    /// Name of the topic; %DLQ%GROUP for the dead letters of a consumer group
    #[arg(required_unless_present = "waiting")]
    pub topic: Option<String>,
    /// Show delayed messages that are not delivered yet, by their delivery times; 10m is then in ten minutes
    #[arg(long, conflicts_with_all = ["pending", "offset"])]
    pub waiting: bool,
    /// Hide dead letters that were resent or discarded
    #[arg(long)]
    pub pending: bool,
    /// Earliest store time: 10m (ago), yesterday, a date and time, or epoch ms
    #[arg(long, value_name = "TIME")]
    pub from: Option<EitherTense>,
    /// Show only messages stored before this time
    #[arg(long, value_name = "TIME")]
    pub until: Option<EitherTense>,
    /// Show only the queues of the broker with this name
    #[arg(long, value_name = "NAME")]
    pub broker: Option<String>,
    /// Show only queues with this id
    #[arg(long, value_name = "ID")]
    pub queue: Option<i32>,
    /// Lowest offset in each queue
    #[arg(long, value_name = "N")]
    pub offset: Option<i64>,
    #[command(flatten)]
    pub text: TextFilter,
    /// Show only messages whose properties match this SQL92 expression: "a > 5 AND b = 'x'"
    #[arg(long, value_name = "EXPR")]
    pub sql: Option<String>,
    #[command(flatten)]
    pub filter: FilterArgs,
    /// Show the page of older messages that ends at this position
    #[arg(long, value_name = "POSITION", conflicts_with = "after")]
    pub before: Option<Position>,
    /// Show the page of newer messages that begins at this position
    #[arg(long, value_name = "POSITION")]
    pub after: Option<Position>,
    /// Maximum number of messages, up to 1000
    #[arg(long, value_name = "N", default_value_t = USUAL_COUNT)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_COUNT)))]
    pub count: u16,
    /// Show the messages of all pages, up to 64 MiB
    #[arg(long, conflicts_with = "count")]
    pub all: bool,
}

impl Command for MessageBrowse {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message browse TopicTest --tag TagA --body 4711",
        "rmq message browse TopicTest --from 1h --where '.body.amount > 100'",
        "rmq message browse %DLQ%my-group --pending",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<MessagePage>("")];
    const MORE_HELP: &'static str = JQ_HELP;

    fn run(self, cli: &Cli) -> CommandResult {
        let Report { found, ending } = fetch(cli, &self)?;
        found.print(cli).and(ending)
    }
}

impl MessageBrowse {
    fn time(&self, time: Option<EitherTense>) -> Option<TimestampMs> {
        time.map(|time| if self.waiting { time.future } else { time.past })
    }
}

/// Returns the page that `options` select: from the delayed messages, from the index of keys, or
/// from the queues. The report ends with `Partial` if some queues could not be read.
pub fn fetch(cli: &Cli, options: &MessageBrowse) -> CommandResult<Report<MessagePage>> {
    let sql = options.sql.as_deref().map(SqlExpression::compile).transpose().map_err(|error| {
        CommandError::usage("--sql is no valid SQL92 expression").because(error)
    })?;

    for (option, time) in [("from", options.from), ("until", options.until)] {
        options.time(time).into_iter().for_each(|time| show_time(cli, option, time));
    }

    let mut search = Search::new(options, options.filter.compile(cli)?, sql);
    let topic = TopicName::from(options.topic.as_deref().unwrap_or_default());
    cli.inquire(async |admin| {
        if let Some(group) = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) {
            search.marks = Some(Marks::load(&admin, &group.into()).await?);
        }
        if options.waiting {
            return search.among_waiting(&admin).await;
        }
        if let Some(key) = &options.text.key
            && search.in_index(&admin, &topic, key).await?
        {
            return Ok(());
        }
        search.in_queues(cli, &topic).await
    })?;

    if options.all && search.is_full {
        let cause = format!("the messages have more than {} MiB", LARGEST_DOWNLOAD >> 20);
        cli.out.record_gap(&cause, "narrow the search, or use `rmq consume`");
    }
    search.content.report(cli);
    let failure = search.failure.take();
    let ending = failure.map_or(Ok(()), |error| {
        Err(CommandError::new(Kind::Partial, "the messages of some queues are missing")
            .because(error.headline))
    });
    Ok(Report { found: search.page(), ending })
}

/// Collects the matching messages that are nearest to the start of the page.
struct Search<'o> {
    options: &'o MessageBrowse,
    content: Content,
    sql: Option<SqlExpression>,
    marks: Option<Marks>,
    is_forward: bool,
    /// The messages of the page are between these positions.
    lower: Option<Position>,
    upper: Option<Position>,
    found: BTreeMap<Position, (Browsed, usize)>,
    bytes: usize,
    searched: u64,
    /// Whether a matching message did not fit into the page.
    is_full: bool,
    /// The last message of a search that ran out of time.
    stopped_at: Option<Position>,
    failure: Option<CommandError>,
}

impl<'o> Search<'o> {
    fn new(options: &'o MessageBrowse, content: Content, sql: Option<SqlExpression>) -> Self {
        let has_start = options.from.is_some() || options.offset.is_some() || options.waiting;
        let upper =
            options.before.clone().into_iter().chain(options.time(options.until).map(Position::at));
        Self {
            options,
            content,
            sql,
            marks: None,
            is_forward: options.before.is_none() && (options.after.is_some() || has_start),
            lower: options.after.clone().max(options.time(options.from).map(Position::at)),
            upper: upper.min(),
            found: BTreeMap::new(),
            bytes: 0,
            searched: 0,
            is_full: false,
            stopped_at: None,
            failure: None,
        }
    }

    fn is_in_range(&self, position: &Position) -> bool {
        self.lower.as_ref().is_none_or(|lower| position > lower)
            && self.upper.as_ref().is_none_or(|upper| position < upper)
    }

    fn is_read(&self, queue: &MessageQueue) -> bool {
        self.options.broker.as_deref().is_none_or(|name| queue.broker_name.as_str() == name)
            && self.options.queue.is_none_or(|id| queue.queue_id.0 == id)
    }

    fn is_handled(&self, queue: &MessageQueue, message: &ReceivedMessage) -> Option<bool> {
        self.marks.as_ref().map(|marks| !marks.is_pending(queue, message))
    }

    /// Whether `message` passes all filters. Replaces a protobuf body by its JSON.
    fn matches(&self, queue: &MessageQueue, message: &mut ReceivedMessage) -> CommandResult<bool> {
        let MessageBrowse { offset, text, pending, .. } = self.options;
        Ok(self.is_read(queue)
            && offset.is_none_or(|lowest| message.queue_offset.0 >= lowest)
            && !(*pending && self.is_handled(queue, message) == Some(true))
            && text.accepts_tag_and_key(message)
            && self.sql.as_ref().is_none_or(|sql| sql.selects(&message.properties))
            && self.content.accept(message, queue)?
            && text.accepts_body(message))
    }

    /// Adds `message` if it matches, and drops the messages that no longer fit into the page.
    fn offer(
        &mut self,
        at: Position,
        queue: &MessageQueue,
        mut message: ReceivedMessage,
    ) -> CommandResult {
        self.searched += 1;
        if !self.is_in_range(&at) || !self.matches(queue, &mut message)? {
            return Ok(());
        }

        let due = if self.options.waiting { Some(at.time) } else { None };
        let handled = self.is_handled(queue, &message);
        let row =
            Browsed { message: self.content.view(&message, queue)?, due, level: None, handled };
        let len =
            ROW_LEN + message.body.len() + row.message.displayed.as_ref().map_or(0, String::len);
        self.bytes += len;
        self.found.insert(at, (row, len));

        let (most, largest) = match self.options {
            MessageBrowse { all: true, .. } => (usize::MAX, LARGEST_DOWNLOAD),
            MessageBrowse { count, .. } => (usize::from(*count), LARGEST_PAGE),
        };
        while self.found.len() > most || (self.bytes > largest && self.found.len() > 1) {
            let last = if self.is_forward { self.found.pop_last() } else { self.found.pop_first() };
            let Some((position, (_, bytes))) = last else { break };
            self.bytes -= bytes;
            self.is_full = true;
            // A smaller message after the dropped one must not take its place.
            if self.is_forward {
                self.upper = Some(position);
            } else {
                self.lower = Some(position);
            }
        }
        Ok(())
    }

    /// Reads the queues of `topic` from the start of the page, until the page is full, its range
    /// ends, or [`LONGEST_SEARCH`] has passed.
    async fn in_queues(&mut self, cli: &Cli, topic: &TopicName) -> CommandResult {
        let consumer = Arc::new(PullConsumer::start(cli.client_config()?, TOOLS_GROUP));
        let admin = cli.read_only_admin()?;
        let mut queues = admin.queues_for(&consumer, topic).await?;
        queues.retain(|queue| self.is_read(queue));
        if queues.is_empty() {
            return Err(CommandError::not_found(format!("topic `{topic}` has no such queue")));
        }

        let marks = self.marks.as_ref().filter(|_| self.options.pending);
        let handled = marks.map_or(0, Marks::first_pending);
        let origin = Origin {
            position: if self.is_forward { self.lower.clone() } else { self.upper.clone() },
            lowest: QueueOffset(self.options.offset.unwrap_or(0).max(handled)),
            is_forward: self.is_forward,
        };
        let (mut cursor, failure) = Cursor::open(&admin, consumer, queues, &origin).await;

        let began = Instant::now();
        let longest = match (self.options.all, cli.out.is_for_browser()) {
            (false, _) => LONGEST_SEARCH,
            (true, true) => LONGEST_DOWNLOAD,
            (true, false) => Duration::MAX,
        };
        while let Some((queue, message)) = cursor.next().await? {
            let position = Position::of(&queue, &message);
            let is_past_end = if self.is_forward {
                self.upper.as_ref().is_some_and(|upper| position >= *upper)
            } else {
                self.lower.as_ref().is_some_and(|lower| position <= *lower)
            };
            if is_past_end {
                break;
            }

            self.offer(position.clone(), &queue, message)?;
            if self.is_full || began.elapsed() > longest {
                self.stopped_at = if self.is_full { None } else { Some(position) };
                break;
            }
        }

        // A page of the console offers to continue the search.
        if self.stopped_at.is_some() && (self.options.all || !cli.out.is_for_browser()) {
            let text =
                format!("the search has stopped after {longest:?}, before the page was full");
            admin.record_unread(Unread::BeyondLimit(text));
        }

        // A queue that cannot be read fails the search only if nothing was read at all.
        match failure.map(CommandError::from) {
            Some(error) if self.searched == 0 => Err(error),
            failure => {
                self.failure = failure;
                Ok(())
            }
        }
    }

    /// Returns false, and finds nothing, if the brokers have more messages with `key` than they return, and the
    /// page may need the others.
    async fn in_index(
        &mut self,
        admin: &Admin,
        topic: &TopicName,
        key: &str,
    ) -> CommandResult<bool> {
        let query = KeyQuery {
            topic: topic.clone(),
            key: key.to_owned(),
            unique: false,
            max: MAX_WITH_KEY,
            limit: KeyLimit::Own,
            begin: self.lower.as_ref().map_or(TimestampMs(0), |at| at.time),
            end: self.upper.as_ref().map_or(TimestampMs(i64::MAX), |at| at.time),
        };

        let finder = Finder::new(admin).await?;
        let index = admin.reporting_to(GapLog::default());
        let messages =
            index.messages_by_key(&query).await.inspect_err(|_| admin.adopt_gaps(&index))?;

        // Each broker returns its newest messages, so none is missing after the oldest one of each.
        let mut oldest = BTreeMap::new();
        let range = (self.lower.clone(), self.upper.clone());
        for message in messages {
            let queue = finder.queue_of(&message).await;
            let (time, count) =
                oldest.entry(queue.broker_name.clone()).or_insert((message.store_timestamp, 0));
            *time = message.store_timestamp.min(*time);
            *count += 1;
            self.offer(Position::of(&queue, &message), &queue, message)?;
        }

        let gaps = index.take_gaps();
        let is_limited = !gaps.gaps.is_empty() && !gaps.lacks_a_broker();
        let limited = oldest.into_values().filter(|(_, count)| *count >= FEWEST_WITH_KEY);
        let Some(whole_after) = limited.map(|(time, _)| time).max().filter(|_| is_limited) else {
            admin.add_gaps(gaps);
            return Ok(true);
        };
        if self.is_full && !self.is_forward && self.found.keys().all(|at| at.time > whole_after) {
            return Ok(true);
        }

        (self.lower, self.upper) = range;
        self.found.clear();
        self.content.forget_problems();
        (self.bytes, self.searched, self.is_full) = (0, 0, false);
        Ok(false)
    }

    async fn among_waiting(&mut self, admin: &Admin) -> CommandResult {
        if let Some(topic) = &self.options.topic {
            admin.for_auxiliary_query().topic_route(&topic.as_str().into()).await?;
        }
        let all = TargetArgs::of_cluster(None);
        let mut outcome = Ok(());
        for_each(admin, &all, |waiting| {
            let queue = &waiting.queue;
            if outcome.is_err()
                || self.options.topic.as_deref().is_some_and(|topic| *topic != *queue.topic)
            {
                return;
            }
            let Ok(held) = ReceivedMessage::decode(&waiting.record) else { return };
            // Offsets repeat among the internal queues; those of the commit log do not.
            let offset = QueueOffset(held.physical_offset.0);
            let at = Position { time: waiting.due, offset, ..Position::of(queue, &held) };
            let topic = queue.topic.clone();
            let queue_id = queue.queue_id;
            outcome = self.offer(at.clone(), queue, ReceivedMessage { topic, queue_id, ..held });
            if let Some((row, _)) = self.found.get_mut(&at) {
                row.level = waiting.level;
            }
        })
        .await?;
        outcome
    }

    fn page(self) -> MessagePage {
        let MessageBrowse { before, after, from, offset, waiting, .. } = self.options;
        let first = self.found.keys().next();
        let last = self.found.keys().next_back();

        // `near` is the end of the page at which the search began. There is a next page if the search has stopped
        // early, and a previous page if it began at a position.
        let (near, far) = if self.is_forward { (first, last) } else { (last, first) };
        let onward = self.stopped_at.as_ref().or(if self.is_full { far } else { None });
        let back = before.as_ref().or(after.as_ref()).map(|start| near.unwrap_or(start));
        let (older, newer) = if self.is_forward { (back, onward) } else { (onward, back) };
        let older = older.map(Position::to_string);
        let newer = newer.map(Position::to_string);

        let mut messages: Vec<Browsed> = self.found.into_values().map(|(row, _)| row).collect();
        if from.is_none() && offset.is_none() && !waiting {
            messages.reverse();
        }
        let searched = self.searched;
        let timed_out = self.stopped_at.is_some();
        MessagePage { messages, older, newer, searched, timed_out }
    }
}

/// A page of messages.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessagePage {
    /// The messages.
    pub messages: Vec<Browsed>,
    /// Value of --before for the page of older messages; null if there is none.
    pub older: Option<String>,
    /// Value of --after for the page of newer messages; null if there is none.
    pub newer: Option<String>,
    /// Number of messages that were read.
    pub searched: u64,
    /// Whether the search ran out of time before the page was full.
    pub timed_out: bool,
}

impl MessagePage {
    fn print(&self, cli: &Cli) -> CommandResult {
        if matches!(cli.out.format(), Format::Json | Format::Yaml) {
            return cli.out.item(self, String::new);
        }
        cli.out.list(&self.messages)?;
        if self.messages.is_empty() {
            cli.out.note(&format!("No messages found among {}", self.searched));
        }
        for (text, position) in [("Older: --before", &self.older), ("Newer: --after", &self.newer)]
        {
            if let Some(position) = position {
                cli.out.note(&format!("{text} {position}"));
            }
        }
        Ok(())
    }
}

impl View for MessagePage {
    fn columns() -> Vec<Column<Self>> {
        vec![Column::number("MESSAGES", |page: &Self| page.messages.len().to_string())]
    }

    fn name(&self) -> String {
        or_dash(self.older.as_ref())
    }
}

/// A message of a page.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Browsed {
    #[serde(flatten)]
    pub message: MessageView,
    /// Time of the delivery; null without --waiting.
    pub due: Option<TimestampMs>,
    /// The delay level of a waiting message; null if it has its own delivery time.
    pub level: Option<i32>,
    /// Whether a dead letter was resent or discarded; null for other messages.
    pub handled: Option<bool>,
}

impl View for Browsed {
    const SPARE: &'static [&'static str] = &["BROKER", "KEYS", "TAG"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TIME", |r: &Self| local_time(r.due.unwrap_or(r.message.store_timestamp))),
            Column::text("BROKER", |r| r.message.broker_name.to_string()),
            Column::text("ID", |r| r.message.name()),
            Column::text("TAG", |r: &Self| or_dash(r.message.tag.as_ref())),
            Column::text("KEYS", |r: &Self| r.message.keys_text()),
            Column::text("BODY", |r| r.message.body_start()),
        ]
    }

    fn name(&self) -> String {
        self.message.name()
    }
}
