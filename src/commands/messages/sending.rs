//! Sends the messages of `rmq produce`, and shows the results.

use std::collections::BTreeMap;
use std::time::Instant;

use super::input::{Input, Source};
use super::message_view::MessageView;
use super::payload::Payload;
use super::send_view::{SendView, Unsecured};
use super::template::{Template, has_fields, with_fields_of};
use crate::content::jsonl::Incoming;
use crate::produce::proxy_checks::UncheckedIds;
use rmq_admin::Admin;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::{Cli, interrupted};
use rmq_cli::output::progress::Bar;
use rmq_cli::output::stream::Stream;
use rmq_cli::stopping::Stopping;
use rmq_cli::values::counted;
use rmq_client::error::ClientError;
use rmq_client::produce::outgoing::{MAX_BODY_LEN, Message};
use rmq_client::produce::pipeline::Pipeline;
use rmq_client::produce::placement::{Placed, place};
use rmq_client::produce::producer::{Producer, QueueChoice, SendResult, choose};
use rmq_client::produce::transaction::{LocalState, TransactionProducer};
use rmq_client::session::route::TopicRoute;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, TopicName};

/// On a terminal, results of more messages than this are summarized.
const SHOWN_ON_TERMINAL: u64 = 20;

/// State of a running `rmq produce`.
pub struct Sending<'c> {
    cli: &'c Cli,
    template: Template,
    pub(super) sequence: Option<Sequence>,
    pub(super) unchecked: UncheckedIds,
    input: Input,
    stopping: Stopping,
    /// Whether the user has stopped the command.
    stopped: bool,
    /// Whether brokers respond to the messages. False for one-way sends.
    expects_responses: bool,
    /// Number of messages read from the input.
    taken: u64,
    /// Number of messages that are stored, or sent if no response is expected.
    stored: u64,
    unsecured: Unsecured,
    results: Stream<'c>,
    /// Whether each result is printed, instead of a summary.
    shown: bool,
    /// Whether the reader of the results has closed standard output.
    is_output_closed: bool,
    bar: Bar<'c>,
    began: Instant,
}

/// The name by which messages keep their order, with the fields of [`with_fields_of`].
pub(super) enum Sequence {
    MessageGroup(String),
    LiteTopic(String),
}

/// The broker and the queue from which a message of the input was read.
type Origin = (Option<BrokerName>, QueueId);

/// A message of the input.
struct NumberedMessage {
    message: Message,
    /// Counted from 1.
    number: u64,
    /// The queue that the options name.
    named: QueueChoice,
    origin: Option<Origin>,
    /// See [`Incoming::is_exported`].
    is_exported: bool,
}

/// Reorders the results of pipelined sends, so that they are shown in the order of the messages.
#[derive(Default)]
struct SendResults {
    /// Results that wait for those of earlier messages, by message number.
    early: BTreeMap<u64, SendResult>,
    /// Number of results that were shown.
    shown: u64,
    failure: Option<CommandError>,
}

impl<'c> Sending<'c> {
    /// Starts to read `payload`. Must be called within the Tokio runtime.
    pub fn start(cli: &'c Cli, template: Template, payload: Payload) -> CommandResult<Self> {
        Self::of(cli, template, payload.into())
    }

    pub(crate) fn of(cli: &'c Cli, template: Template, source: Source) -> CommandResult<Self> {
        let total = source.total;
        let many = total.is_none_or(|total| total > SHOWN_ON_TERMINAL);
        let shown = !(many && cli.out.sums_up());
        Ok(Self {
            cli,
            template,
            sequence: None,
            unchecked: UncheckedIds::default(),
            input: Input::of(source),
            stopping: Stopping::listen()?,
            stopped: false,
            expects_responses: true,
            taken: 0,
            stored: 0,
            unsecured: Unsecured::default(),
            results: Stream::new(&cli.out),
            shown,
            is_output_closed: false,
            bar: Bar::new(&cli.out, total, !shown || cli.out.is_piped()),
            began: Instant::now(),
        })
    }

    /// Returns the next message. Returns `None` at the end of the input, or after
    /// the user has stopped the command.
    async fn next(&mut self) -> CommandResult<Option<NumberedMessage>> {
        if self.stopped {
            return Ok(None);
        }
        let record = tokio::select! {
            biased;
            () = self.stopping.asked() => {
                self.stopped = true;
                None
            }
            record = self.input.incoming() => record?,
        };
        record.map(|record| self.numbered(record)).transpose()
    }

    fn numbered(&mut self, incoming: Incoming) -> CommandResult<NumberedMessage> {
        self.taken += 1;
        let mut message = self.template.message(incoming.record, self.taken)?;
        message.flag = incoming.flag;
        if let Some(sequence) = &self.sequence {
            let (property, name) = match sequence {
                Sequence::MessageGroup(name) => (property::SHARDING_KEY, name),
                Sequence::LiteTopic(name) => (property::LITE_TOPIC, name),
            };
            let name = with_fields_of(name, &message, self.taken)?;
            message = message.with_property(property, &name)?;
        }

        message.check()?;
        let named = self.template.choice_for(&message, self.taken)?;
        let origin = incoming.queue.map(|id| (incoming.broker, id));
        Ok(NumberedMessage {
            message,
            number: self.taken,
            named,
            origin,
            is_exported: incoming.is_exported,
        })
    }

    /// Chooses the queue of a message. The first of these decides: an option, a queue that the user has
    /// written into the input, the lite topic or message group, the queue of an exported message.
    fn place_in(&self, route: &TopicRoute, next: NumberedMessage) -> Placed {
        let of_input = next.origin.as_ref().and_then(|origin| closest_queue(route, origin));
        let of_input = || of_input.cloned().map_or(QueueChoice::Any, QueueChoice::Queue);
        let mut named = next.named;
        if named == QueueChoice::Any && self.sequence.is_none() && !next.is_exported {
            named = of_input();
        }

        let mut placed = place(&route.data, next.message, named);
        if placed.choice == QueueChoice::Any {
            placed.choice = of_input();
        }
        placed
    }

    /// Like [`Sending::next`], with the queue of the message.
    async fn next_placed(&mut self, producer: &Producer) -> CommandResult<Option<Placed>> {
        let Some(next) = self.next().await? else { return Ok(None) };
        let route = producer.route_for_sending(&self.template.topic).await?;
        Ok(Some(self.place_in(&route, next)))
    }

    fn show(&mut self, view: SendView, messages: u64) -> CommandResult {
        self.stored += messages;
        self.unsecured.add(&view, messages);
        self.bar.set(self.stored);
        if !self.shown || self.is_output_closed {
            return Ok(());
        }
        let line = match self.cli.out.width() {
            Some(width) => view.line_within(width),
            None if self.cli.out.is_table() => view.line(),
            None => String::new(),
        };
        let printed = self.results.push(|| view, || line.into_bytes());
        self.despite_closed_output(printed)
    }

    /// Sending continues if nobody reads the results, as in `rmq produce ... | head`.
    fn despite_closed_output(&mut self, printed: CommandResult) -> CommandResult {
        self.is_output_closed |=
            printed.as_ref().is_err_and(|error| error.kind == Kind::OutputClosed);
        if self.is_output_closed { Ok(()) } else { printed }
    }

    /// Checks all messages instead of sending them, and returns their number.
    pub(super) async fn count(&mut self) -> CommandResult<u64> {
        while self.next().await?.is_some() {}
        if self.stopped { Err(interrupted()) } else { Ok(self.taken) }
    }

    /// Checks all messages for `topic` and says how many there are, instead of sending them.
    pub(super) async fn check(mut self, admin: &Admin, topic: &TopicName) -> CommandResult {
        let messages = counted(self.count().await?, "message");
        match admin.for_auxiliary_query().topic_route(topic).await {
            Ok(_) => self.cli.out.note(&format!("Would send {messages} to topic {topic}")),
            Err(ClientError::NoRoute { .. }) => self.cli.out.warn(&format!(
                "topic {topic} does not exist; a broker that allows it would create it for {messages}"
            )),
            Err(error) => return Err(error.into()),
        }
        self.results.finish()
    }

    /// Sends messages without waiting for the response to the previous message.
    pub async fn pipelined(&mut self, producer: &Producer) -> CommandResult {
        let mut pipeline = Pipeline::new(producer.clone());
        let mut results = SendResults::default();
        let mut is_more = true;

        loop {
            let takes = is_more && results.failure.is_none() && pipeline.has_capacity();
            tokio::select! {
                biased;
                Some(response) = pipeline.answer(), if !pipeline.is_empty() => {
                    results.early.extend(response.stored);
                    if let Some(error) = response.error {
                        results.fail(error.into());
                    }
                    let printed = self.cli.out.together(|| self.show_due(&mut results));
                    self.despite_closed_output(printed)?;
                }
                next = self.next(), if takes => match next {
                    Ok(Some(first)) => {
                        let added = self.add_ready(producer, first, &mut pipeline).await;
                        added.unwrap_or_else(|error| results.fail(error));
                    }
                    Ok(None) => is_more = false,
                    Err(error) => results.fail(error),
                },
                else => break,
            }
        }

        // Messages after a failed one may have been stored.
        for (_, result) in std::mem::take(&mut results.early) {
            self.show(result.into(), 1)?;
        }
        results.failure.map_or(Ok(()), Err)
    }

    /// Adds `first` to the pipeline, and the further messages that have been read.
    async fn add_ready(
        &mut self,
        producer: &Producer,
        first: NumberedMessage,
        pipeline: &mut Pipeline,
    ) -> CommandResult {
        let route = producer.route_for_sending(&self.template.topic).await?;
        let mut next = Some(first);
        while let Some(current) = next {
            let number = current.number;
            let Placed { message, choice } = self.place_in(&route, current);
            let round_robin = route.writable.get(number as usize % route.writable.len().max(1));
            match (&choice, round_robin) {
                (QueueChoice::Any, Some(queue)) => pipeline.push(number, message, queue, true),
                _ => {
                    let queue = choose(&route, &self.template.topic, &choice, None)?;
                    pipeline.push(number, message, &queue, false);
                }
            }

            let ready = if pipeline.has_capacity() { self.input.ready() } else { None };
            next = ready.map(|incoming| self.numbered(incoming)).transpose()?;
        }
        Ok(())
    }

    fn show_due(&mut self, results: &mut SendResults) -> CommandResult {
        while let Some(result) = results.early.remove(&(results.shown + 1)) {
            self.show(result.into(), 1)?;
            results.shown += 1;
        }
        Ok(())
    }

    /// Sends `size` messages per request. A batch ends early before a message that belongs in another queue.
    pub async fn batches(&mut self, producer: &Producer, size: usize) -> CommandResult {
        let mut next = self.next_placed(producer).await?;
        while let Some(Placed { message, choice }) = next.take() {
            let mut len = message.body.len();
            let mut batch = vec![message];
            // The producer refuses a batch with more bytes.
            while batch.len() < size
                && len <= MAX_BODY_LEN
                && let Some(placed) = self.next_placed(producer).await?
            {
                // A hash key that differs only by `%i` would end each batch after one message, so the
                // key of the first message applies to all.
                if placed.choice != choice
                    && self.template.hash_key.as_deref().is_none_or(has_fields)
                {
                    next = Some(placed);
                    break;
                }
                len += placed.message.body.len();
                batch.push(placed.message);
            }

            let result = producer.send_batch(&batch, &choice).await?;
            self.show(result.into(), u64::try_from(batch.len()).unwrap_or(u64::MAX))?;
            if next.is_none() {
                next = self.next_placed(producer).await?;
            }
        }
        Ok(())
    }

    /// Sends messages without waiting for a response.
    pub async fn oneway(&mut self, producer: &Producer) -> CommandResult {
        self.expects_responses = false;
        while let Some(Placed { message, choice }) = self.next_placed(producer).await? {
            producer.send_oneway(&message, &choice).await?;
            self.stored += 1;
            self.bar.set(self.stored);
        }
        Ok(())
    }

    /// Sends each message in a transaction that ends with `state`.
    pub async fn transactions(
        &mut self,
        producer: &TransactionProducer,
        state: LocalState,
    ) -> CommandResult {
        // Registers the producer. Brokers can then ask about other half messages of the group
        // before the first message is sent.
        producer.producer().announce(&self.template.topic).await?;

        while let Some(Placed { message, choice }) = self.next_placed(producer.producer()).await? {
            let sent = producer.send_to(&message, &choice, |_| async move { state }).await?;
            self.show(SendView::in_transaction(sent.half.clone(), sent.state), 1)?;
            sent.ended?;
            // Apache's proxy drops a commit unless a broker has checked the transaction. Such
            // messages are recorded here, and their checks are awaited at the end.
            if state == LocalState::Commit {
                self.unchecked.add(producer, &sent.half).await?;
            }
            if sent.state != state {
                return Err(CommandError::failed(
                    "the half message was not stored safely, and was rolled back",
                ));
            }
        }

        if self.stopped {
            return Ok(());
        }
        self.stopping.or(self.unchecked.wait(self.cli)).await
    }

    /// Sends each message and waits for the reply to it.
    pub async fn requests(&mut self, producer: &Producer) -> CommandResult {
        while let Some(Placed { message, choice }) = self.next_placed(producer).await? {
            let timeout = self.cli.global.timeout;
            let reply = tokio::select! {
                reply = producer.request(&message, &choice, timeout) => reply?,
                () = self.stopping.asked() => {
                    self.stopped = true;
                    return Ok(());
                }
            };
            self.stored += 1;
            self.bar.set(self.stored);
            self.show_reply(&reply)?;
        }
        Ok(())
    }

    fn show_reply(&mut self, reply: &ReceivedMessage) -> CommandResult {
        let line = || [&reply.body[..], b"\n"].concat();
        let queue = MessageQueue {
            topic: reply.topic.clone(),
            queue_id: reply.queue_id,
            ..MessageQueue::default()
        };
        let printed = self.results.push(|| MessageView::new(reply, &queue), line);
        self.despite_closed_output(printed)
    }

    /// Ends the printed results, or prints a summary. Returns the error with which the command
    /// ends.
    pub fn end(self, outcome: CommandResult) -> CommandResult {
        drop(self.bar);
        let seconds = self.began.elapsed().as_secs_f64();
        if self.taken == 0 && outcome.is_ok() && !self.stopped {
            self.cli.out.warn("no messages were sent, because the input is empty");
        } else if !self.expects_responses && outcome.is_ok() {
            self.cli.out.note(&format!("sent {}; nobody was asked to answer", self.taken));
        } else if !self.shown && self.expects_responses {
            let rate = f64::from(u32::try_from(self.stored).unwrap_or(u32::MAX)) / seconds;
            self.cli.out.note(&format!(
                "Stored {} in {seconds:.2} s ({rate:.0} per second)",
                counted(self.stored, "message")
            ));
        }

        if self.shown && self.expects_responses {
            self.results
                .finish()
                .or_else(|e| if e.kind == Kind::OutputClosed { Ok(()) } else { Err(e) })?;
        }

        if outcome.is_ok() && !self.stopped {
            return self.unsecured.conclude();
        }
        let rest = match self.taken {
            1 => "the first message was sent; continue after it".to_owned(),
            taken => format!("the first {taken} messages were sent; continue after them"),
        };
        let outcome =
            if self.stopped { outcome.and(Err(interrupted().hint(rest))) } else { outcome };
        outcome.map_err(|error| match (error.kind, self.stored) {
            (Kind::OutputClosed | Kind::Interrupted, _) | (_, 0) => error,
            (_, stored) => {
                let were = if stored == 1 { "message was" } else { "messages were" };
                let done = if self.expects_responses { "stored" } else { "sent" };
                let headline = format!("{stored} {were} {done}, then: {}", error.headline);
                CommandError { kind: Kind::Partial, headline, ..error }
            }
        })
    }
}

impl SendResults {
    /// Keeps the first failure.
    fn fail(&mut self, error: CommandError) {
        self.failure.get_or_insert(error);
    }
}

/// Returns the queue of `route` that is most like `origin`. Messages of one origin get one queue.
fn closest_queue<'r>(route: &'r TopicRoute, (broker, id): &Origin) -> Option<&'r MessageQueue> {
    let mut with_id = route.writable.iter().filter(|queue| queue.queue_id == *id);
    let same = with_id.clone().find(|queue| Some(&queue.broker_name) == broker.as_ref());
    let by_position = || route.writable.get((id.0 as usize).checked_rem(route.writable.len())?);
    same.or_else(|| with_id.next()).or_else(by_position)
}
