//! Reads the messages of `rmq produce` on a separate thread. While this thread waits for input, the
//! command can still finish sends in progress and react to Ctrl-C.
//!
//! The command takes all messages that were read at once, so that the threads seldom wake each other.

use std::collections::VecDeque;
use std::io::Read;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use super::message_format::Record;
use super::payload::Payload;
use crate::content::jsonl::{Incoming, Objects};
use crate::content::protobuf::Schema;
use crate::content::spreadsheet::Sheet;
use rmq_cli::encoding::TextEncoding;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::lines::Lines;
use rmq_cli::table::layout::LayoutArgs;

/// Most messages that wait for the command.
const MAX_QUEUED: usize = 2048;
/// No further message is read while the waiting bodies have this many bytes.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// Bytes of stack of the thread, which runs jq expressions.
const STACK: usize = 8 << 20;
/// With a rate, the thread catches up on delays up to this length, because a thread often sleeps too long.
const MAX_CATCH_UP: Duration = Duration::from_millis(20);
/// Computed messages are collected for this time. Waking the command costs more than computing one.
const COLLECTING: Duration = Duration::from_millis(1);

/// A structured format of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum InputFormat {
    /// One JSON object per line
    Jsonl,
    /// A table with a header row
    Csv,
    /// One body per line
    Lines,
}

/// Reads the message with the given number, and sets the input line that errors about this message refer to.
type Next = Box<dyn FnMut(u64, &mut u64) -> CommandResult<Option<Incoming>> + Send>;

/// Where messages come from.
pub(crate) struct Source {
    next: Next,
    /// The number of messages, if it is known.
    pub(crate) total: Option<u64>,
    /// Time between two messages; `None` without a rate.
    interval: Option<Duration>,
    /// Whether the next message always follows without a wait for input.
    is_computed: bool,
}

impl From<Payload> for Source {
    fn from(mut payload: Payload) -> Self {
        let total = payload.total();
        let mut line = 1;
        let next =
            move |number, _: &mut u64| Ok(payload.next_at(number, &mut line)?.map(Into::into));
        Self { next: Box::new(next), total, interval: None, is_computed: false }
    }
}

impl Source {
    /// Gets each message from `next`, which is called with its number, and may block.
    pub(crate) fn from_fn(
        total: Option<u64>,
        mut next: impl FnMut(u64) -> CommandResult<Option<Incoming>> + Send + 'static,
    ) -> Self {
        let next = move |number, _: &mut u64| {
            if total.is_some_and(|total| number > total) { Ok(None) } else { next(number) }
        };
        Self { next: Box::new(next), total, interval: None, is_computed: false }
    }

    /// Like [`Source::from_fn`], for a function that never blocks.
    pub(crate) fn computed(
        total: u64,
        mut next: impl FnMut(u64) -> CommandResult<Incoming> + Send + 'static,
    ) -> Self {
        Self {
            is_computed: true,
            ..Self::from_fn(Some(total), move |number| next(number).map(Some))
        }
    }

    /// Reads `input`, which errors call `name`. Only plain lines can do without `encoding`.
    pub(crate) fn structured(
        format: InputFormat,
        layout: LayoutArgs,
        encoding: Option<TextEncoding>,
        input: Box<dyn Read + Send>,
        name: String,
    ) -> Self {
        let source = name.clone();
        let failed = move |number: u64, line: u64, problem: String| {
            CommandError::failed(format!("cannot read message {number} from {source}"))
                .because(format!("line {}: {problem}", line.max(1)))
        };

        let next: Next = match format {
            InputFormat::Lines => return Payload::records(input, None, encoding, name).into(),
            InputFormat::Jsonl => {
                let mut lines = Lines::new(input, encoding);
                let mut objects = Objects::default();
                Box::new(move |number, line| {
                    objects.read(&mut lines, line).map_err(|problem| failed(number, *line, problem))
                })
            }
            InputFormat::Csv => {
                // Opening the sheet blocks on the input, so it happens on the reading thread.
                let mut input = Some(input);
                let mut sheet = None;
                Box::new(move |number, line| {
                    let mut read = || {
                        if let Some(input) = input.take() {
                            sheet = Some(Sheet::open(
                                input,
                                layout,
                                encoding.unwrap_or_default(),
                                line,
                            )?);
                        }
                        sheet.as_mut().map_or(Ok(None), |sheet| sheet.read(line))
                    };
                    read().map_err(|problem| failed(number, *line, problem))
                })
            }
        };
        Self { next, total: None, interval: None, is_computed: false }
    }

    /// Limits the source to `rate` messages a second. It does not catch up after the input was slower.
    pub(crate) fn paced(self, rate: NonZeroU32) -> Self {
        Self { interval: Some(Duration::from_secs(1) / rate.get()), ..self }
    }

    /// Converts the bodies from JSON to protobuf.
    pub(crate) fn encoded(mut self, schema: Schema) -> Self {
        let next = move |number, line: &mut u64| {
            let Some(mut message) = (self.next)(number, line)? else { return Ok(None) };
            if !message.is_binary {
                message.record.body = schema.encode(&message.record.body).map_err(|problem| {
                    let place = if *line > 0 { format!("line {line}: ") } else { String::new() };
                    CommandError::failed(format!("cannot encode message {number}"))
                        .because(place + &problem)
                })?;
            }
            Ok(Some(message))
        };
        Self {
            next: Box::new(next),
            total: self.total,
            interval: self.interval,
            is_computed: self.is_computed,
        }
    }
}

/// Messages that are read from a [`Payload`].
pub struct Input {
    shared: Arc<InputQueue>,
    taken: VecDeque<Incoming>,
}

#[derive(Default)]
struct InputQueue {
    state: Mutex<InputState>,
    has_capacity: Condvar,
    has_messages: Notify,
}

#[derive(Default)]
struct InputState {
    messages: VecDeque<Incoming>,
    /// Total size of the bodies in `messages`.
    len: usize,
    /// Whether the command was woken for `messages`.
    is_announced: bool,
    /// Set by the thread at the end of the input, or by the command when it needs no more messages.
    end: Option<CommandResult>,
}

impl InputState {
    fn is_full(&self) -> bool {
        self.messages.len() >= MAX_QUEUED || self.len >= MAX_QUEUED_BYTES
    }
}

// Programs rely on these traits. No code of the caller runs while the shared state is locked.
impl std::panic::UnwindSafe for Input {}
impl std::panic::RefUnwindSafe for Input {}

impl Input {
    /// Starts reading `payload`, until its end or the first error.
    pub fn start(payload: Payload) -> Self {
        Self::of(payload.into())
    }

    pub(crate) fn of(source: Source) -> Self {
        let shared = Arc::new(InputQueue::default());
        let queue = shared.clone();
        if let Err(error) =
            std::thread::Builder::new().stack_size(STACK).spawn(move || queue.fill(source))
        {
            shared.put(
                Err(CommandError::io("starting the thread that reads the messages", &error)),
                true,
            );
        }
        Self { shared, taken: VecDeque::new() }
    }

    /// Returns the next message, or `None` at the end. If the future is dropped, no message is
    /// lost.
    pub async fn next(&mut self) -> CommandResult<Option<Record>> {
        Ok(self.incoming().await?.map(|message| message.record))
    }

    /// Like [`Input::next`], with the queue that the input names.
    pub(crate) async fn incoming(&mut self) -> CommandResult<Option<Incoming>> {
        while self.taken.is_empty() {
            let notified = self.shared.has_messages.notified();
            {
                let mut state = self.shared.state.lock();
                if !state.messages.is_empty() {
                    std::mem::swap(&mut state.messages, &mut self.taken);
                    state.len = 0;
                    state.is_announced = false;
                    self.shared.has_capacity.notify_one();
                    break;
                }
                if let Some(end) = &mut state.end {
                    return std::mem::replace(end, Ok(())).map(|()| None);
                }
            }
            notified.await;
        }
        Ok(self.taken.pop_front())
    }

    /// Returns the next message if that needs no waiting.
    pub(crate) fn ready(&mut self) -> Option<Incoming> {
        self.taken.pop_front()
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        self.shared.state.lock().end = Some(Ok(()));
        self.shared.has_capacity.notify_one();
    }
}

impl InputQueue {
    /// Reads `source` at its pace, until its end or until the command needs no more messages.
    fn fill(&self, mut source: Source) {
        let mut line = 0;
        let mut due = Instant::now();
        let mut first_read = None;
        let mut woken = Instant::now();
        for number in 1.. {
            let read = (source.next)(number, &mut line);
            match (&read, source.interval) {
                (Ok(Some(Incoming { after_first: Some(time), .. })), _) => {
                    self.pause_until(*first_read.get_or_insert_with(Instant::now) + *time);
                }
                (Ok(Some(_)), Some(interval)) => {
                    if due.elapsed() > MAX_CATCH_UP {
                        due = Instant::now();
                    }
                    self.pause_until(due);
                    due += interval;
                }
                _ => {}
            }
            let collects = source.is_computed && source.interval.is_none();
            let wakes = !collects || woken.elapsed() >= COLLECTING;
            if collects && wakes {
                woken = Instant::now();
            }
            if !self.put(read, wakes) {
                return;
            }
        }
    }

    /// Waits until `due`, or until the command needs no more messages.
    fn pause_until(&self, due: Instant) {
        self.has_capacity.wait_while_until(
            &mut self.state.lock(),
            |state| state.end.is_none(),
            due,
        );
    }

    /// Passes the result of a read to the command, and waits for free capacity. Returns whether to continue reading.
    /// Unless it `wakes` the command, that happens only at the end, or when the queue is full.
    fn put(&self, read: CommandResult<Option<Incoming>>, wakes: bool) -> bool {
        let mut state = self.state.lock();
        match read {
            Ok(Some(message)) => {
                state.len += message.record.body.len();
                state.messages.push_back(message);
            }
            end => state.end = Some(end.map(drop)),
        }

        if !state.is_announced && (wakes || state.is_full() || state.end.is_some()) {
            state.is_announced = true;
            self.has_messages.notify_one();
        }

        self.has_capacity.wait_while(&mut state, |state| state.end.is_none() && state.is_full());
        state.end.is_none()
    }
}
