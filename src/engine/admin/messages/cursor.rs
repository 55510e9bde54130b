//! Reads the queues of a topic as one sequence in the order of store times, forwards or backwards.
//!
//! Each queue has a small buffer of messages. The next message is the first or last one of all buffers.

use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::for_all;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset};
use rmq_protocol::request::kinds::RequestKind;
use rmq_util::clock::TimestampMs;

/// Messages of the first pull from each queue. Few, because most queues add little to a page.
const FIRST_PULL: i32 = 4;
/// Most messages of a pull; brokers return no more.
const LARGEST_PULL: i32 = 32;
/// Most bytes of bodies that wait in the buffer of a queue.
const LARGEST_BUFFER: usize = 512 << 10;

/// The error of every reader whose pull makes no progress before the end that the queue had.
pub fn ended_early(queue: &MessageQueue, at: QueueOffset) -> ClientError {
    let MessageQueue { topic, broker_name, queue_id } = queue;
    let problem = format!(
        "queue {queue_id} of topic {topic} has no message at offset {at}; it was deleted or has \
         lost messages"
    );
    ClientError::bad_answer(RequestKind::PullMessage, broker_name, problem)
}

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
        let (time, offset) = (message.store_timestamp, message.queue_offset);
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
struct Unread {
    queue: MessageQueue,
    /// Offsets of the messages that are not pulled yet.
    from: QueueOffset,
    to: QueueOffset,
    /// Pulled messages, the next one first.
    buffer: VecDeque<ReceivedMessage>,
    /// Store time of the next message, if it was too large for the buffer.
    unloaded: Option<TimestampMs>,
    pull_size: i32,
}

impl Unread {
    async fn open(consumer: &PullConsumer, queue: MessageQueue, origin: &Origin) -> Result<Self> {
        let mut from = consumer.min_offset(&queue).await?.max(origin.lowest).max(QueueOffset(0));
        let mut to = consumer.max_offset(&queue).await?;
        if let Some(at) = origin.position.as_ref().filter(|_| from < to) {
            let border = match (&queue.broker_name, queue.queue_id).cmp(&(&at.broker, at.queue)) {
                std::cmp::Ordering::Equal => at.offset.plus(i64::from(origin.is_forward)),
                order => {
                    let time = TimestampMs(at.time.0.saturating_add(i64::from(order.is_lt())));
                    consumer.first_offset_since(&queue, time).await?
                }
            };
            match origin.is_forward {
                true => from = from.max(border),
                false => to = to.min(border),
            }
        }
        let mut unread = Self {
            queue,
            from,
            to,
            buffer: VecDeque::new(),
            unloaded: None,
            pull_size: FIRST_PULL,
        };
        unread.fill(consumer, origin.is_forward).await?;
        unread.unload(origin.is_forward);
        Ok(unread)
    }

    /// Drops a large buffer. Its messages are pulled again when they are next.
    fn unload(&mut self, is_forward: bool) {
        let bytes: usize = self.buffer.iter().map(|message| message.body.len()).sum();
        let Some(next) = self.buffer.front().filter(|_| bytes > LARGEST_BUFFER) else { return };
        match is_forward {
            true => self.from = next.queue_offset,
            false => self.to = next.queue_offset.plus(1),
        }
        (self.unloaded, self.pull_size) = (Some(next.store_timestamp), 1);
        self.buffer.clear();
    }

    /// Pulls until the buffer has a message, or the queue is read.
    async fn fill(&mut self, consumer: &PullConsumer, is_forward: bool) -> Result<()> {
        while self.buffer.is_empty() && self.from < self.to {
            let size = self.pull_size;
            let first = if is_forward { self.from } else { self.to.plus(-i64::from(size)) };
            let first = first.max(self.from);
            let pulled = consumer.pull(&self.queue, first, size, &Filter::All, None).await?;
            let (to, next) = (self.to, pulled.next_offset);
            let messages = pulled.messages.into_iter().filter(|m| m.queue_offset < to);
            if next <= first {
                return Err(ended_early(&self.queue, first));
            } else if is_forward {
                self.buffer.extend(messages);
                self.from = next;
            } else if next < to && size > 1 {
                // The broker has limited the size of its answer, which lacks the newest messages.
                self.pull_size = size / 2;
                continue;
            } else {
                self.buffer.extend(messages.rev());
                self.to = first;
                self.from = self.from.max(pulled.min_offset);
            }
            self.pull_size = (size * 2).min(LARGEST_PULL);
        }
        Ok(())
    }
}

/// Reads several queues.
pub struct Cursor {
    consumer: Arc<PullConsumer>,
    queues: Vec<Unread>,
    is_forward: bool,
}

impl Cursor {
    /// Finds `origin` in each queue. Leaves out the queues that fail, and returns one of their errors.
    pub async fn open(
        consumer: Arc<PullConsumer>,
        queues: Vec<MessageQueue>,
        origin: &Origin,
    ) -> (Self, Option<ClientError>) {
        let opened = for_all(queues, |queue| {
            let (consumer, origin) = (consumer.clone(), origin.clone());
            async move { Unread::open(&consumer, queue, &origin).await }
        });
        let (mut queues, mut failure) = (Vec::new(), None);
        for queue in opened.await {
            queue.map_or_else(|error| failure = Some(error), |queue| queues.push(queue));
        }
        (Self { consumer, queues, is_forward: origin.is_forward }, failure)
    }

    /// Reads all of `queues` from the offset `lowest` on.
    pub async fn forward(
        consumer: Arc<PullConsumer>,
        queues: Vec<MessageQueue>,
        lowest: QueueOffset,
    ) -> Result<Self> {
        let origin = Origin { position: None, lowest, is_forward: true };
        let (cursor, failure) = Self::open(consumer, queues, &origin).await;
        failure.map_or(Ok(cursor), Err)
    }

    /// Returns the next message, or `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<(MessageQueue, ReceivedMessage)>> {
        loop {
            let heads = self.queues.iter().enumerate().filter_map(|(at, unread)| {
                let MessageQueue { broker_name, queue_id, .. } = &unread.queue;
                let time = unread.buffer.front().map(|next| next.store_timestamp);
                Some((time.or(unread.unloaded)?, broker_name, *queue_id, at))
            });
            let Some((.., at)) = (if self.is_forward { heads.min() } else { heads.max() }) else {
                return Ok(None);
            };
            let unread = &mut self.queues[at];
            unread.unloaded = None;
            unread.fill(&self.consumer, self.is_forward).await?;
            // An unloaded message can have expired in the meantime.
            let Some(message) = unread.buffer.pop_front() else { continue };
            unread.fill(&self.consumer, self.is_forward).await?;
            unread.unload(self.is_forward);
            return Ok(Some((unread.queue.clone(), message)));
        }
    }
}
