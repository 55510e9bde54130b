//! `rmq message list`: list messages of a topic by store time.

use super::scan::Scan;
use crate::content::{ContentArgs, JQ_HELP};
use crate::message_view::{MessageView, has_key};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::values::{Start, time};
use rmq_client::consume::subscription::Filter;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{QueueId, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::text::counted;

/// Show the newest messages, or search by time, key, tag or content
///
/// Shows the newest messages or, with --from, the first ones since that time. Joins no consumer
/// group and stores no offsets. A note on standard error tells if there are more messages.
/// Without --from, a search reads the whole topic; `rmq message by-key` uses an index instead.
#[derive(Debug, clap::Args)]
pub struct MessageList {
    /// Name of the topic
    topic: String,
    /// Earliest store time: 10m (ago), yesterday, a date and time, or epoch ms
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<TimestampMs>,
    /// Show only messages stored before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<TimestampMs>,
    /// Maximum number of messages
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// Show only queues with this id
    #[arg(long, value_name = "ID")]
    queue: Option<i32>,
    /// Show only messages with this key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Show only messages with one of these tags: 'TagA || TagB'
    #[arg(long, value_name = "TAGS")]
    tag: Option<String>,
    /// Show only messages whose properties match this SQL92 expression: "a > 5 AND b = 'x'"
    #[arg(long, value_name = "EXPR", conflicts_with = "tag")]
    sql: Option<String>,
    /// Show only messages whose body contains this text. Searches at most 1,000,000 messages
    #[arg(long, value_name = "TEXT")]
    body: Option<String>,
    #[command(flatten)]
    content: ContentArgs,
}

impl Command for MessageList {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message list TopicTest",
        "rmq message list TopicTest --from 10m --tag 'TagA || TagB' --count 100 -o jsonl",
        "rmq message list TopicTest --where '.body.amount > 100' --select .body.id",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MessageView>("")];
    const MORE_HELP: &'static str = JQ_HELP;

    fn run(self, cli: &Cli) -> CommandResult {
        let content = self.content.compile(cli)?;
        let most = usize::try_from(self.count).unwrap_or(usize::MAX);
        // Reads one more message than it shows, to find out whether there are more.
        let start = match self.from {
            Some(moment) => Start::At(moment),
            None if content.has_condition() || self.is_search() => Start::First,
            None => Start::Tail(i64::from(self.count) + 1),
        };

        let scan = Scan {
            topic: TopicName::from(self.topic.as_str()),
            queue: self.queue.map(QueueId),
            filter: match self.sql {
                Some(expression) => Filter::Sql(expression),
                None => self.tag.as_deref().map_or(Ok(Filter::All), Filter::tags)?,
            },
            body: self.body,
            encoding: content.encoding,
            start,
            until: self.until,
            most: if self.from.is_some() { most.saturating_add(1) } else { usize::MAX },
        };

        let accept = |queue: &_, message: &mut ReceivedMessage| {
            Ok(has_key(message, self.key.as_deref()) && content.accept(message, queue)?)
        };
        let mut found = cli.block_on(scan.list(cli, most.saturating_add(1), &accept))?;
        let more = found.len() > most;
        if self.from.is_some() {
            found.truncate(most);
        } else {
            found.drain(..found.len().saturating_sub(most));
        }

        content.print_all(cli, &found)?;
        let shown = found.len();
        if shown == 0 {
            cli.out.note(&format!("No messages found in topic {}", self.topic));
        } else if more && self.from.is_some() {
            cli.out
                .note(&format!("Showing the first {}; there are more", counted(shown, "message")));
        } else if more {
            cli.out
                .note(&format!("Showing the newest {}; there are more", counted(shown, "message")));
        }
        Ok(())
    }
}

impl MessageList {
    /// Whether a filter can reject the newest messages, so that the whole topic must be read.
    fn is_search(&self) -> bool {
        self.until.is_some()
            || [&self.key, &self.tag, &self.sql, &self.body].into_iter().any(Option::is_some)
    }
}
