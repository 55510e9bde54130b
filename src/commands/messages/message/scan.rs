//! Reads messages of a topic directly from its queues, without joining a consumer group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::reading::{Pulls, Reader, Reading, selected_queues};
use rmq_admin::messages::unread::Unread;
use rmq_cli::encoding::TextEncoding;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::progress::Bar;
use rmq_cli::values::Start;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::message::received::{MAX_LISTED_LEN, ReceivedMessage};
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{MessageQueue, QueueId, TopicName};
use rmq_util::clock::TimestampMs;

/// Limit for a search in bodies, which can take long.
const MAX_SEARCHED: usize = 1_000_000;

/// Selects the messages to read.
pub struct Scan {
    /// The topic.
    pub topic: TopicName,
    /// Only queues with this id. `None` reads all queues.
    pub queue: Option<QueueId>,
    /// Selects messages by tag or expression.
    pub filter: Filter,
    /// Only messages whose body contains this text.
    pub body: Option<String>,
    /// Encoding of the bodies in which `body` is searched.
    pub encoding: Option<TextEncoding>,
    /// Where to begin in each queue.
    pub start: Start,
    /// Only messages that were stored before this time.
    pub until: Option<TimestampMs>,
    /// Maximum number of messages from each queue.
    pub most: usize,
}

/// A message and its queue.
pub type Found = (MessageQueue, ReceivedMessage);

/// Decides about a message, and can replace its body.
pub(crate) type Condition<'c> =
    &'c dyn Fn(&MessageQueue, &mut ReceivedMessage) -> CommandResult<bool>;

impl Scan {
    /// Selects all messages of `topic`.
    pub fn all(topic: TopicName) -> Self {
        let start = Start::First;
        let most = usize::MAX;
        Self {
            topic,
            queue: None,
            filter: Filter::All,
            body: None,
            encoding: None,
            start,
            until: None,
            most,
        }
    }

    /// Calls `each` for every selected message. Messages of the same queue arrive in order.
    pub async fn run(
        &self,
        cli: &Cli,
        mut each: impl FnMut(MessageQueue, ReceivedMessage) -> CommandResult,
    ) -> CommandResult {
        self.run_where(cli, &|_, _| Ok(true), &mut each).await
    }

    /// Like [`Scan::run`], for the messages that `is_wanted` accepts.
    pub(crate) async fn run_where(
        &self,
        cli: &Cli,
        is_wanted: Condition<'_>,
        each: &mut dyn FnMut(MessageQueue, ReceivedMessage) -> CommandResult,
    ) -> CommandResult {
        self.search(cli, is_wanted, false, each).await
    }

    /// Calls `each` for every selected message that `is_wanted` accepts. A search in bodies ends
    /// after [`MAX_SEARCHED`] messages, and records that the result is incomplete. With
    /// `shows_progress`, `each` must print nothing.
    async fn search(
        &self,
        cli: &Cli,
        is_wanted: Condition<'_>,
        shows_progress: bool,
        each: &mut dyn FnMut(MessageQueue, ReceivedMessage) -> CommandResult,
    ) -> CommandResult {
        let consumer = Arc::new(PullConsumer::start(cli.client_config()?, TOOLS_GROUP));
        let admin = cli.read_only_admin()?;
        let reading = Reading {
            queue: self.queue,
            filter: self.filter.clone(),
            exit_at_end: true,
            ..Reading::all(self.topic.clone(), self.start)
        };

        let queues = selected_queues(&admin, &consumer, &reading).await?;
        // Number of messages that may still be read from each queue.
        let mut left: HashMap<MessageQueue, usize> =
            queues.iter().map(|queue| (queue.clone(), self.most)).collect();
        let mut reader = Reader::of_queues(&admin, &consumer, &reading, queues, Pulls::InAdvance);
        reader.until_positioned().await;
        let mut bar = Bar::new(&cli.out, Some(reader.total_offsets()), true);
        let mut searched = 0;

        while let Some(batch) = reader.next().await {
            let batch = batch?;
            if shows_progress {
                bar.set(reader.read_offsets());
            }
            searched += batch.messages.len();
            if self.body.is_some() && searched > MAX_SEARCHED {
                drop(bar);
                let text = format!("only the first {MAX_SEARCHED} messages were searched");
                admin.record_unread(Unread::BeyondLimit(text));
                break;
            }

            let Some(left_here) = left.get_mut(&batch.queue) else { continue };
            for mut message in batch.messages {
                if self.until.is_some_and(|until| message.store_timestamp >= until) {
                    *left_here = 0;
                }
                if *left_here > 0
                    && self.has_text(&message)
                    && is_wanted(&batch.queue, &mut message)?
                {
                    *left_here -= 1;
                    each(batch.queue.clone(), message)?;
                }
            }
            if left.values().all(|left| *left == 0) {
                break;
            }
        }
        Ok(())
    }

    fn has_text(&self, message: &ReceivedMessage) -> bool {
        let Some(wanted) = &self.body else { return true };
        let decoded = self.encoding.and_then(|encoding| encoding.decode(&message.body));
        decoded.unwrap_or_else(|| String::from_utf8_lossy(&message.body)).contains(wanted)
    }

    /// Returns at most `count` of the selected messages, sorted by store time: the first ones after a
    /// start time, otherwise the newest ones.
    ///
    /// # Errors
    /// Decompressing adds more than [`MAX_LISTED_LEN`] bytes to them.
    pub(crate) async fn list(
        &self,
        cli: &Cli,
        count: usize,
        is_wanted: Condition<'_>,
    ) -> CommandResult<Vec<Found>> {
        let mut found = BTreeMap::new();
        let mut inflated = 0;
        self.search(cli, is_wanted, true, &mut |queue, message| {
            inflated += message.inflated_len();
            found.insert((message.store_timestamp, queue, message.queue_offset), message);
            if found.len() > count {
                let keeps_first = matches!(self.start, Start::At(_));
                let surplus = if keeps_first { found.pop_last() } else { found.pop_first() };
                inflated -= surplus.map_or(0, |(_, message)| message.inflated_len());
            }
            if inflated > MAX_LISTED_LEN {
                let limit = MAX_LISTED_LEN >> 20;
                return Err(CommandError::failed("the messages are too large for one listing")
                    .because(format!("their compressed bodies grow by more than {limit} MiB"))
                    .hint("use a lower --count, or `rmq consume`, which has no such limit"));
            }
            Ok(())
        })
        .await?;
        Ok(found.into_iter().map(|((_, queue, _), message)| (queue, message)).collect())
    }

    /// Returns the selected messages, sorted by store time.
    pub async fn collect(&self, cli: &Cli) -> CommandResult<Vec<Found>> {
        let mut found = Vec::new();
        self.run(cli, |queue, message| {
            found.push((queue, message));
            Ok(())
        })
        .await?;
        found.sort_by_key(|(queue, message)| {
            (message.store_timestamp, queue.clone(), message.queue_offset)
        });
        Ok(found)
    }
}
