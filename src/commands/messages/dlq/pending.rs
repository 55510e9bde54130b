//! Reads the dead letters of a group, and marks them as handled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::no_dead_letters;
use crate::content::{Content, FilterArgs};
use crate::message::scan::{Found, Scan};
use crate::message::text_filter::TextFilter;
use rmq_admin::Admin;
use rmq_admin::messages::cursor::Cursor;
use rmq_admin::messages::dead_letters::Handled;
use rmq_admin::servers::outcome::Failure;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::stream::Listing;
use rmq_cli::values::{Start, time};
use rmq_client::consume::pull::PullConsumer;
use rmq_client::error::Result;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{
    BrokerName, GroupName, MessageQueue, QueueOffset, TopicName, dead_letter_topic,
};
use rmq_util::clock::TimestampMs;
use rmq_util::text::escaping::quoted;

/// Options that select dead letters.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true).multiple(true)
    .args(["ids", "all", "condition", "from", "until", "tag", "key", "body"]))]
#[command(mut_args = with_text_filter_in_long_help)]
pub(super) struct Selection {
    /// Id of a message; can be repeated
    #[arg(long = "id", value_name = "ID", conflicts_with_all = ["all", "from", "until"])]
    ids: Vec<String>,
    /// All pending dead-letter messages of the consumer group
    #[arg(long)]
    all: bool,
    /// Only messages that became dead letters since this time, such as 2h or yesterday
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<TimestampMs>,
    /// Only messages that became dead letters before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<TimestampMs>,
    /// With --id: fail if the message was resent or discarded
    #[arg(long, requires = "ids", hide_short_help = true)]
    pending: bool,
    #[command(flatten)]
    text: TextFilter,
    #[command(flatten)]
    pub(super) filter: FilterArgs,
}

fn with_text_filter_in_long_help(option: clap::Arg) -> clap::Arg {
    let is_text_filter = ["tag", "key", "body"].contains(&option.get_id().as_str());
    if is_text_filter { option.hide_short_help(true) } else { option }
}

/// The handled letters in the queues of a group's dead-letter topic.
pub(crate) struct Marks {
    admin: Admin,
    queues: BTreeMap<MessageQueue, Handled>,
    /// The queues whose marks are not stored yet.
    changed: BTreeSet<MessageQueue>,
}

impl Marks {
    pub(crate) async fn load(admin: &Admin, group: &GroupName) -> CommandResult<Self> {
        let session = admin.session();
        let load = async || -> Result<_> {
            let route = admin.route_with_queues(&dead_letter_topic(group)).await?;
            let mut queues = BTreeMap::new();
            for queue in &route.readable {
                let ends = (session.min_offset(queue).await?, session.max_offset(queue).await?);
                queues.insert(queue.clone(), admin.handled_letters(queue, ends).await?);
            }
            Ok(queues)
        };
        let queues = load().await.map_err(|error| no_dead_letters(group, error.into()))?;
        Ok(Self { admin: admin.clone(), queues, changed: BTreeSet::new() })
    }

    pub(crate) fn is_pending(&self, queue: &MessageQueue, message: &ReceivedMessage) -> bool {
        self.queues.get(queue).is_none_or(|handled| !handled.contains(message.queue_offset))
    }

    /// A position before which no queue has a pending letter.
    pub(super) fn start(&self) -> Start {
        let first = self.queues.values().map(Handled::first_pending).min();
        first.map_or(Start::First, |offset| Start::Offset(offset.0))
    }

    /// An offset before which no queue has a pending letter.
    pub(crate) fn first_pending(&self) -> i64 {
        self.queues.values().map(|handled| handled.first_pending().0).min().unwrap_or(0)
    }

    /// Marks a letter as handled, in memory. [`Marks::store`] saves the marks on the brokers.
    pub(super) fn add(&mut self, queue: &MessageQueue, message: &ReceivedMessage) {
        if let Some(handled) = self.queues.get_mut(queue) {
            handled.add(message.queue_offset, message.store_timestamp);
            self.changed.insert(queue.clone());
        }
    }

    pub(super) fn add_all(&mut self, chosen: &SelectedLetters) {
        for (queue, letters) in &chosen.queues {
            self.queues.entry(queue.clone()).or_default().add_all(letters);
            self.changed.insert(queue.clone());
        }
    }

    /// Fails if this account could not mark the `chosen` letters. A second run would then send them again.
    pub(super) async fn check_storable(&self, chosen: &SelectedLetters) -> CommandResult {
        const HEADLINE: &str = "the messages cannot be marked as handled, so nothing was sent";
        for (queue, letters) in &chosen.queues {
            let Some(handled) = self.queues.get(queue) else { continue };
            stored(self.admin.rehearse_storing(queue, handled, letters).await, HEADLINE)?;
        }
        Ok(())
    }

    pub(super) async fn store(&mut self) -> CommandResult {
        const HEADLINE: &str = "some of the handled messages still count as pending";
        for (queue, handled) in self.queues.iter_mut() {
            if !self.changed.contains(queue) {
                continue;
            }
            stored(self.admin.store_handled(queue, handled).await, HEADLINE)?;
            self.changed.remove(queue);
        }
        Ok(())
    }
}

/// Turns each failure of storing marks into an error with this `headline`.
fn stored(result: Result<Option<Failure>>, headline: &str) -> CommandResult {
    match result {
        Ok(None) => Ok(()),
        Ok(Some(failure)) => {
            let kind = if failure.refused { Kind::Refused } else { Kind::Failed };
            Err(CommandError::new(kind, headline).because(failure.message))
        }
        Err(error) => {
            let error = CommandError::from(error);
            Err(CommandError { headline: headline.into(), cause: Some(error.headline), ..error })
        }
    }
}

/// Selected letters. Only ranges of their offsets are kept, and the letters are read again.
#[derive(Default)]
pub(super) struct SelectedLetters {
    pub(super) count: usize,
    /// The brokers of the letters, with the topics from which they were consumed.
    pub(super) sources: BTreeSet<(BrokerName, TopicName)>,
    pub(super) has_lite_messages: bool,
    queues: BTreeMap<MessageQueue, Handled>,
    lowest: Option<QueueOffset>,
    cursor: Option<Cursor>,
}

impl SelectedLetters {
    pub(super) fn add(&mut self, group: &str, queue: MessageQueue, letter: ReceivedMessage) {
        self.count += 1;
        self.has_lite_messages |= letter.property(property::LITE_TOPIC).is_some();
        self.sources.insert((queue.broker_name.clone(), letter.consumed_topic(group).into()));
        self.lowest = self.lowest.into_iter().chain([letter.queue_offset]).min();
        self.queues.entry(queue).or_default().add(letter.queue_offset, letter.store_timestamp);
    }

    /// Asks `question` before a change on the brokers of the letters.
    pub(super) async fn confirm(&self, cli: &Cli, admin: &Admin, question: &str) -> CommandResult {
        let mut brokers = admin.for_auxiliary_query().view().await?.present();
        brokers.retain(|broker| self.queues.keys().any(|queue| queue.broker_name == broker.name));
        cli.confirm_on(&brokers, Some(question))
    }

    /// Reads the next of the `count` letters, oldest first.
    pub(super) async fn next(&mut self, cli: &Cli) -> CommandResult<Found> {
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => {
                let consumer = Arc::new(PullConsumer::start(cli.client_config()?, TOOLS_GROUP));
                let queues = self.queues.keys().cloned().collect();
                none.insert(
                    Cursor::forward(
                        &cli.read_only_admin()?,
                        consumer,
                        queues,
                        self.lowest.unwrap_or_default(),
                    )
                    .await?,
                )
            }
        };

        while let Some((queue, letter)) = cursor.next().await? {
            if self.queues[&queue].contains(letter.queue_offset) {
                return Ok((queue, letter));
            }
        }
        Err(CommandError::failed("some of the selected messages have expired meanwhile"))
    }

    /// Fails if `edits` fails for one of the letters. Reading then begins again.
    pub(super) async fn check(&mut self, cli: &Cli, edits: &Content) -> CommandResult {
        for _ in (0..self.count).take_while(|_| edits.has_select()) {
            let (queue, letter) = self.next(cli).await?;
            edits.edit_of(&letter, &queue)?;
        }
        self.cursor = None;
        Ok(())
    }

    /// Prints the letters as they are after `edits`.
    pub(super) async fn print(mut self, cli: &Cli, edits: &Content) -> CommandResult {
        let mut listing = Listing::new(&cli.out);
        for _ in 0..self.count {
            let (queue, letter) = self.next(cli).await?;
            listing
                .push(edits.edit_of(&letter, &queue)?.view(&letter, &queue), letter.body.len())?;
        }
        listing.finish()
    }
}

impl Selection {
    fn matches(
        &self,
        content: &Content,
        queue: &MessageQueue,
        letter: &ReceivedMessage,
    ) -> CommandResult<bool> {
        let is_accepted = self.text.accepts_tag_and_key(letter);
        if !is_accepted || !(content.has_condition() || self.text.body.is_some()) {
            return Ok(is_accepted);
        }
        let mut decoded = letter.clone();
        Ok(content.accept(&mut decoded, queue)? && self.text.accepts_body(&decoded))
    }

    /// Returns the selected letters. `with_handled` adds those that were resent or discarded.
    ///
    /// # Errors
    /// The group has no dead letter with one of the given ids.
    pub(super) async fn find(
        &self,
        cli: &Cli,
        admin: &Admin,
        group: &GroupName,
        with_handled: bool,
    ) -> CommandResult<(SelectedLetters, Marks)> {
        let content = self.filter.compile(cli)?;
        // After a preview, its letters take the place of the times and the expression.
        let shown = cli.plan.shown::<BTreeMap<MessageQueue, Handled>>();
        let marks = Marks::load(admin, group).await?;

        let has_id = |message: &ReceivedMessage, id: &String| {
            message.message_id() == *id || message.offset_message_id() == *id
        };
        let reads_all = with_handled || !self.ids.is_empty();
        let start = if reads_all { Start::First } else { marks.start() };
        let scan = Scan {
            start: self.from.filter(|_| shown.is_none()).map_or(start, Start::At),
            until: self.until.filter(|_| shown.is_none()),
            ..Scan::all(dead_letter_topic(group))
        };
        let is_wanted = |queue: &MessageQueue, message: &mut ReceivedMessage| {
            Ok((reads_all || marks.is_pending(queue, message))
                && (self.ids.is_empty() || self.ids.iter().any(|id| has_id(message, id)))
                && match &shown {
                    Some(shown) => {
                        shown.get(queue).is_some_and(|it| it.contains(message.queue_offset))
                    }
                    None => self.matches(&content, queue, message)?,
                })
        };

        // Letters selected by id are collected first, because an id can match several of them.
        let mut chosen = SelectedLetters::default();
        let mut found = Vec::new();
        let mut keep = |queue, letter| {
            if self.ids.is_empty() {
                chosen.add(group, queue, letter)
            } else {
                found.push((queue, letter))
            }
            Ok(())
        };
        scan.run_where(cli, &is_wanted, &mut keep).await?;
        content.report(cli);

        for id in &self.ids {
            // A message that has failed again has several letters. Prefer the pending letters.
            let is_pending = |(queue, m): &Found| has_id(m, id) && marks.is_pending(queue, m);
            if found.iter().any(is_pending) && !with_handled {
                found.retain(|entry @ (_, message)| !has_id(message, id) || is_pending(entry));
            } else if !found.iter().any(|(_, message)| has_id(message, id)) {
                let headline =
                    format!("consumer group `{group}` has no dead-letter message `{id}`");
                let hint = format!("rmq dlq list {}", quoted(group));
                return Err(CommandError::not_found(headline).hint(hint));
            } else if self.pending && !found.iter().any(is_pending) {
                return Err(CommandError::failed(format!(
                    "message `{id}` was already resent or discarded"
                )));
            }
        }

        for (queue, letter) in found {
            chosen.add(group, queue, letter);
        }
        cli.plan.rely_on("the pending dead letters", chosen.count.to_string())?;
        cli.plan.show(chosen.queues.clone());
        if chosen.count == 0 {
            cli.out.note("No pending dead-letter messages are selected");
        }
        Ok((chosen, marks))
    }
}
