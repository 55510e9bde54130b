//! Reads the queues of a topic as one sequence in the order of store times, forwards or backwards.
//!
//! Each queue has a small buffer of messages. The next message is the first or last one of all buffers.

use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::queue_reader::{LARGEST_PULL, QueueReader};
use super::unread::Unread;
use crate::{Admin, for_all};
use rmq_client::consume::pull::PullConsumer;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::read_ahead::ReadAhead;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Messages of the first pull from each queue. Few, because most queues add little to a page.
const FIRST_PULL: i32 = 4;
/// Bytes of bodies from which the buffer of a queue is large.
const LARGE_BUFFER: usize = 512 << 10;
/// Maximum number of bytes of bodies in the large buffers of all queues.
const MAX_BUFFERED: usize = 16 << 20;

/// Place of a message among those of all queues. As text: `TIME:BROKER:QUEUE:OFFSET`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub time: TimestampMs,
    pub broker: BrokerName,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

impl Position {
    pub fn of(queue: &MessageQueue, message: &ReceivedMessage) -> Self {
        let time = message.store_timestamp;
        let offset = message.queue_offset;
        Self { time, broker: queue.broker_name.clone(), queue: message.queue_id, offset }
    }

    /// The position before all messages that were stored at `time`.
    pub fn at(time: TimestampMs) -> Self {
        Self { time, broker: BrokerName::default(), queue: QueueId(-1), offset: QueueOffset(0) }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}:{}", self.time.0, self.broker, self.queue.0, self.offset.0)
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let parsed = || {
            let (time, rest) = text.split_once(':')?;
            let (rest, offset) = rest.rsplit_once(':')?;
            let (broker, queue) = rest.rsplit_once(':')?;
            Some(Self {
                time: TimestampMs(time.parse().ok()?),
                broker: broker.into(),
                queue: QueueId(queue.parse().ok()?),
                offset: QueueOffset(offset.parse().ok()?),
            })
        };
        parsed().ok_or_else(|| "expected TIME:BROKER:QUEUE:OFFSET, as a page prints it".to_owned())
    }
}

/// Where reading begins, and its direction.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Reading begins next to this position; without one, at an end of the queues.
    pub position: Option<Position>,
    /// Messages with a lower offset are left out.
    pub lowest: QueueOffset,
    pub is_forward: bool,
}

/// The unread part of one queue.
struct QueueRest {
    queue: MessageQueue,
    /// Offsets of the messages that are not pulled yet.
    from: QueueOffset,
    to: QueueOffset,
    /// Pulled messages, the next one first.
    buffer: VecDeque<ReceivedMessage>,
    /// Store time of the next message, if it was too large for the buffer.
    unloaded: Option<TimestampMs>,
    pull_size: i32,
    /// The permits that a large buffer holds of [`CursorContext::budget`].
    budget: Option<OwnedSemaphorePermit>,
    ahead: ReadAhead,
}

/// What all queues of a cursor share.
#[derive(Clone)]
struct CursorContext {
    admin: Admin,
    consumer: Arc<PullConsumer>,
    is_forward: bool,
    /// Has a permit for each byte that large buffers may hold.
    budget: Arc<Semaphore>,
}

impl CursorContext {
    fn reader<'r>(&'r self, queue: &'r MessageQueue, from: QueueOffset) -> QueueReader<'r> {
        QueueReader::new(&self.admin, &self.consumer, queue, from)
    }
}

impl QueueRest {
    /// Finds the offsets that remain to be read in `queue` from `origin` on, and pulls the first
    /// messages. The message at the position of `origin` is left out.
    async fn open(source: &CursorContext, queue: MessageQueue, origin: &Origin) -> Result<Self> {
        let consumer = &source.consumer;
        let (min, mut to) =
            tokio::try_join!(consumer.min_offset(&queue), consumer.max_offset(&queue))?;
        source.admin.report_slave_response(consumer, &queue);
        let mut from = min.max(origin.lowest).max(QueueOffset(0));
        if from < to
            && let Some(at) = &origin.position
        {
            // Messages of the same time are ordered by broker and queue.
            let border = match (&queue.broker_name, queue.queue_id).cmp(&(&at.broker, at.queue)) {
                std::cmp::Ordering::Equal => at.offset.plus(i64::from(origin.is_forward)),
                order => {
                    let time = TimestampMs(at.time.0.saturating_add(i64::from(order.is_lt())));
                    consumer.first_offset_since(&queue, time).await?
                }
            };
            if origin.is_forward {
                from = from.max(border);
            } else {
                to = to.min(border);
            }
        }

        let mut rest = Self {
            queue,
            from,
            to,
            buffer: VecDeque::new(),
            unloaded: None,
            pull_size: FIRST_PULL,
            budget: None,
            ahead: ReadAhead::until(from),
        };
        rest.fill(source).await?;
        rest.limit_buffer(source);
        Ok(rest)
    }

    /// Drops a large buffer that exceeds the remaining budget. Its messages are pulled again when
    /// they are next.
    fn limit_buffer(&mut self, source: &CursorContext) {
        self.budget = None;
        let bytes = body_bytes(&self.buffer);
        let Some(next) = self.buffer.front() else { return };
        if bytes <= LARGE_BUFFER {
            return;
        }

        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.budget = source.budget.clone().try_acquire_many_owned(permits).ok();
        if self.budget.is_some() {
            return;
        }

        if source.is_forward {
            self.from = next.queue_offset;
            self.ahead = ReadAhead::until(self.from);
        } else {
            self.to = next.queue_offset.plus(1);
        }
        self.unloaded = Some(next.store_timestamp);
        self.pull_size = 1;
        self.buffer.clear();
    }

    /// Pulls until the buffer has a message, or the queue is read.
    async fn fill(&mut self, source: &CursorContext) -> Result<()> {
        while self.buffer.is_empty() && self.from < self.to {
            if source.is_forward {
                let mut reader = source.reader(&self.queue, self.from).until(self.to);
                reader.swap_ahead(&mut self.ahead);
                let pulled = reader.next(self.pull_size).await?;
                reader.swap_ahead(&mut self.ahead);
                self.buffer.extend(pulled.into_iter().flat_map(|pulled| pulled.messages));
                self.from = reader.position();
            } else {
                self.fill_backwards(source).await?;
            }
            if body_bytes(&self.buffer) <= LARGE_BUFFER {
                self.pull_size = (self.pull_size * 2).min(LARGEST_PULL);
            }
        }
        Ok(())
    }

    /// Reads the newest unread messages. That takes several pulls if the broker limits their size.
    async fn fill_backwards(&mut self, source: &CursorContext) -> Result<()> {
        let mut first = self.to.plus(-i64::from(self.pull_size)).max(self.from);
        let mut reader = source.reader(&self.queue, first).until(self.to);
        loop {
            let next = reader.position();
            let Some(pulled) = reader.next(self.to.since(next) as i32).await? else { break };
            if body_bytes(&self.buffer) > MAX_BUFFERED / 4 {
                // The older messages are pulled again later.
                self.buffer.clear();
                first = next;
                self.pull_size = 1;
            }
            if next < pulled.min_offset {
                // The broker has deleted all older messages too.
                source.admin.record_unread(Unread::Deleted {
                    queue: &self.queue,
                    offsets: self.from..first,
                });
                self.from = pulled.min_offset;
            }
            for message in pulled.messages {
                self.buffer.push_front(message);
            }
        }
        self.to = first;
        Ok(())
    }
}

fn body_bytes(messages: &VecDeque<ReceivedMessage>) -> usize {
    messages.iter().map(|message| message.body.len()).sum()
}

/// Reads several queues.
pub struct Cursor {
    source: CursorContext,
    queues: Vec<QueueRest>,
}

impl Cursor {
    /// Finds `origin` in each queue. Leaves out the queues that fail, and returns one of their errors.
    /// Messages that cannot be read are reported to `admin`.
    pub async fn open(
        admin: &Admin,
        consumer: Arc<PullConsumer>,
        queues: Vec<MessageQueue>,
        origin: &Origin,
    ) -> (Self, Option<ClientError>) {
        let budget = Arc::new(Semaphore::new(MAX_BUFFERED));
        let source =
            CursorContext { admin: admin.clone(), consumer, is_forward: origin.is_forward, budget };
        let opened = for_all(queues, |queue| {
            let source = source.clone();
            let origin = origin.clone();
            async move { QueueRest::open(&source, queue, &origin).await }
        });

        let mut queues = Vec::new();
        let mut failure = None;
        for queue in opened.await {
            match queue {
                Ok(queue) => queues.push(queue),
                Err(error) => failure = Some(error),
            }
        }
        (Self { source, queues }, failure)
    }

    /// Reads all of `queues` from the offset `lowest` on.
    pub async fn forward(
        admin: &Admin,
        consumer: Arc<PullConsumer>,
        queues: Vec<MessageQueue>,
        lowest: QueueOffset,
    ) -> Result<Self> {
        let origin = Origin { position: None, lowest, is_forward: true };
        let (cursor, failure) = Self::open(admin, consumer, queues, &origin).await;
        failure.map_or(Ok(cursor), Err)
    }

    /// Lets a forward cursor pull in advance. For a caller that reads many messages.
    pub fn in_advance(mut self) -> Self {
        for unread in &mut self.queues {
            unread.ahead = ReadAhead::until(unread.to);
            unread.pull_size = LARGEST_PULL;
        }
        self
    }

    /// Returns the next message, or `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<(MessageQueue, ReceivedMessage)>> {
        loop {
            let heads = self.queues.iter().enumerate().filter_map(|(at, unread)| {
                let MessageQueue { broker_name, queue_id, .. } = &unread.queue;
                let time = unread.buffer.front().map(|next| next.store_timestamp);
                Some((time.or(unread.unloaded)?, broker_name, *queue_id, at))
            });
            let Some((.., at)) = (if self.source.is_forward { heads.min() } else { heads.max() })
            else {
                return Ok(None);
            };

            let unread = &mut self.queues[at];
            unread.unloaded = None;
            unread.fill(&self.source).await?;
            // An unloaded message can have expired in the meantime.
            let Some(message) = unread.buffer.pop_front() else { continue };
            unread.fill(&self.source).await?;
            unread.limit_buffer(&self.source);
            return Ok(Some((unread.queue.clone(), message)));
        }
    }
}
