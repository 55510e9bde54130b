//! Sends the messages of `rmq produce`, and shows the results.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::input::Input;
use super::message_view::MessageView;
use super::payload::Payload;
use super::send_view::SendView;
use super::template::Template;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::{Cli, interrupted};
use crate::commands::cli::stopping::Stopping;
use crate::commands::cli::values::counted;
use crate::commands::output::progress::Bar;
use crate::commands::output::stream::Stream;
use crate::engine::client::error::ClientError;
use crate::engine::client::produce::outgoing::{MAX_BODY_LEN, Message};
use crate::engine::client::produce::producer::{Producer, QueueChoice, SendResult};
use crate::engine::client::produce::transaction::{LocalState, TransactionProducer};
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::names::{MessageQueue, TopicName};
use crate::engine::util::generics::boxed;

/// Maximum number of messages in flight.
const WINDOW: usize = 256;
/// No further message is sent while the bodies in flight have this many bytes.
const WINDOW_LEN: usize = 64 << 20;
/// When there are this many locks, those without a message in flight are removed.
const MAX_LOCKS: usize = 1024;
/// On a terminal, results of more messages than this are summarized.
const SHOWN_ON_TERMINAL: u64 = 20;

/// State of a running `rmq produce`.
pub struct Sending<'c> {
    cli: &'c Cli,
    template: Template,
    input: Input,
    stopping: Stopping,
    /// Whether the user has stopped the command.
    stopped: bool,
    /// Whether brokers answer the messages.
    is_answered: bool,
    /// Number of messages read from the input.
    taken: u64,
    /// Number of messages that are stored.
    stored: u64,
    results: Stream<'c>,
    shown: bool,
    /// Whether the reader of the results has closed standard output.
    is_unread: bool,
    bar: Bar<'c>,
    began: Instant,
}

/// Keeps messages to the same queue, or with the same hash key, in order: only one of them is in
/// flight, because a broker can process several requests of a connection at once.
#[derive(Default)]
struct QueueLocks(HashMap<QueueChoice, Arc<Mutex<()>>>);

impl QueueLocks {
    fn lock_of(&mut self, queue: &QueueChoice) -> Arc<Mutex<()>> {
        if self.0.len() >= MAX_LOCKS {
            self.0.retain(|_, lock| Arc::strong_count(lock) > 1);
        }
        self.0.entry(queue.clone()).or_default().clone()
    }
}

/// Results of finished sends, which are shown in the order of the messages.
#[derive(Default)]
struct Ended {
    early: BTreeMap<u64, SendResult>,
    shown: u64,
    failure: Option<CommandError>,
}

impl<'c> Sending<'c> {
    /// Starts to read `payload`. Must be called within the Tokio runtime.
    pub fn start(cli: &'c Cli, template: Template, payload: Payload) -> CommandResult<Self> {
        let total = payload.total();
        let many = total.is_none_or(|total| total > SHOWN_ON_TERMINAL);
        let shown = !(many && cli.out.sums_up());
        Ok(Self {
            cli,
            template,
            input: Input::start(payload),
            stopping: Stopping::listen()?,
            stopped: false,
            is_answered: true,
            taken: 0,
            stored: 0,
            results: Stream::new(&cli.out),
            shown,
            is_unread: false,
            bar: Bar::new(&cli.out, total, !shown || cli.out.is_piped()),
            began: Instant::now(),
        })
    }

    /// Returns the next message and its number. Returns `None` at the end of the input, or after
    /// the user has stopped the command.
    async fn next(&mut self) -> CommandResult<Option<(Message, u64)>> {
        if self.stopped {
            return Ok(None);
        }
        let record = tokio::select! {
            biased;
            () = self.stopping.asked() => {
                self.stopped = true;
                None
            }
            record = self.input.next() => record?,
        };
        let Some(record) = record else { return Ok(None) };
        self.taken += 1;
        Ok(Some((self.template.message(record, self.taken)?, self.taken)))
    }

    fn show(&mut self, view: SendView, messages: u64) -> CommandResult {
        self.stored += messages;
        self.bar.set(self.stored);
        if !self.shown || self.is_unread {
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
        self.is_unread |= printed.as_ref().is_err_and(|error| error.kind == Kind::OutputClosed);
        if self.is_unread { Ok(()) } else { printed }
    }

    /// Sends messages without waiting for the answer to the previous one.
    pub async fn pipelined(&mut self, producer: &Producer) -> CommandResult {
        let topic = self.template.topic.clone();
        let mut locks = QueueLocks::default();
        let mut sends: JoinSet<(u64, usize, Result<SendResult, ClientError>)> = JoinSet::new();
        let mut ended = Ended::default();
        let (mut is_more, mut in_flight) = (true, 0);
        loop {
            let takes = is_more
                && ended.failure.is_none()
                && sends.len() < WINDOW
                && in_flight < WINDOW_LEN;
            tokio::select! {
                biased;
                Some(outcome) = sends.join_next(), if !sends.is_empty() => {
                    in_flight -= outcome.as_ref().map_or(0, |(_, len, _)| *len);
                    match outcome {
                        Ok((number, _, Ok(result))) => drop(ended.early.insert(number, result)),
                        Ok((_, _, Err(error))) => ended.fail(error.into()),
                        Err(error) => {
                            ended.fail(CommandError::failed("a message could not be sent").because(error));
                        }
                    }
                    self.show_due(&mut ended)?;
                }
                next = self.next(), if takes => match next {
                    Ok(Some((message, number))) => {
                        let choice = self.template.choice(number);
                        let may_move = choice == QueueChoice::Any;
                        let queue = match choice {
                            QueueChoice::Any => round_robin(producer, &topic, number).await?,
                            chosen => chosen,
                        };
                        let (lock, producer) = (locks.lock_of(&queue), producer.clone());
                        let len = message.body.len();
                        in_flight += len;
                        sends.spawn(boxed(async move {
                            // Tasks start in the order of the messages, and the lock is granted in
                            // the order of requests.
                            let _guard = lock.lock().await;
                            (number, len, send(&producer, &message, &queue, may_move).await)
                        }));
                    }
                    Ok(None) => is_more = false,
                    Err(error) => ended.fail(error),
                },
                else => break,
            }
        }
        // Messages after a failed one may have been stored.
        for (_, result) in std::mem::take(&mut ended.early) {
            self.show(result.into(), 1)?;
        }
        ended.failure.map_or(Ok(()), Err)
    }

    fn show_due(&mut self, ended: &mut Ended) -> CommandResult {
        while let Some(result) = ended.early.remove(&(ended.shown + 1)) {
            self.show(result.into(), 1)?;
            ended.shown += 1;
        }
        Ok(())
    }

    /// Sends `size` messages per request.
    pub async fn batches(&mut self, producer: &Producer, size: usize) -> CommandResult {
        loop {
            let mut batch = Vec::with_capacity(size);
            let (mut first, mut len) = (0, 0);
            // The producer refuses a batch with more bytes.
            while batch.len() < size
                && len <= MAX_BODY_LEN
                && let Some((message, number)) = self.next().await?
            {
                first = if batch.is_empty() { number } else { first };
                len += message.body.len();
                batch.push(message);
            }
            if batch.is_empty() {
                return Ok(());
            }
            let result = producer.send_batch(&batch, &self.template.choice(first)).await?;
            self.show(result.into(), u64::try_from(batch.len()).unwrap_or(u64::MAX))?;
        }
    }

    /// Sends messages without waiting for an answer.
    pub async fn oneway(&mut self, producer: &Producer) -> CommandResult {
        self.is_answered = false;
        while let Some((message, number)) = self.next().await? {
            producer.send_oneway(&message, &self.template.choice(number)).await?;
            self.bar.set(number);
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
        while let Some((message, _)) = self.next().await? {
            let sent = producer.send(&message, |_| async move { state }).await?;
            self.show(SendView::in_transaction(sent.half, sent.state), 1)?;
            sent.ended?;
            if sent.state != state {
                return Err(CommandError::failed(
                    "the half message was not stored safely, and was rolled back",
                ));
            }
        }
        Ok(())
    }

    /// Sends each message and waits for the reply to it.
    pub async fn requests(&mut self, producer: &Producer) -> CommandResult {
        while let Some((message, number)) = self.next().await? {
            let choice = self.template.choice(number);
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
        } else if !self.is_answered && outcome.is_ok() {
            self.cli.out.note(&format!("sent {}; nobody was asked to answer", self.taken));
        } else if !self.shown {
            let rate = f64::from(u32::try_from(self.stored).unwrap_or(u32::MAX)) / seconds;
            self.cli.out.note(&format!(
                "Stored {} in {seconds:.2} s ({rate:.0} per second)",
                counted(usize::try_from(self.stored).unwrap_or(usize::MAX), "message")
            ));
        }
        if self.shown && self.is_answered {
            self.results
                .finish()
                .or_else(|e| if e.kind == Kind::OutputClosed { Ok(()) } else { Err(e) })?;
        }
        let outcome = if self.stopped { outcome.and(Err(interrupted())) } else { outcome };
        outcome.map_err(|error| match (error.kind, self.stored) {
            (Kind::OutputClosed | Kind::Interrupted, _) | (_, 0) => error,
            (_, stored) => {
                let headline = format!("{stored} messages were stored, then: {}", error.headline);
                CommandError { kind: Kind::Partial, headline, ..error }
            }
        })
    }
}

impl Ended {
    /// Keeps the first failure.
    fn fail(&mut self, error: CommandError) {
        self.failure.get_or_insert(error);
    }
}

/// Returns the queue for the message with this number, one queue after another.
async fn round_robin(
    producer: &Producer,
    topic: &TopicName,
    number: u64,
) -> CommandResult<QueueChoice> {
    let queues = producer.queues(topic).await?;
    let count = u64::try_from(queues.len()).unwrap_or(u64::MAX);
    let at = number.checked_rem(count).and_then(|at| usize::try_from(at).ok());
    Ok(at.and_then(|at| queues.into_iter().nth(at)).map_or(QueueChoice::Any, QueueChoice::Queue))
}

/// Sends to `queue`. If that fails and `may_move` is set, sends to another queue.
async fn send(
    producer: &Producer,
    message: &Message,
    queue: &QueueChoice,
    may_move: bool,
) -> Result<SendResult, ClientError> {
    match producer.send_to(message, queue).await {
        Err(ClientError::SendFailed { .. } | ClientError::NoQueue { .. }) if may_move => {
            producer.send(message).await
        }
        outcome => outcome,
    }
}
