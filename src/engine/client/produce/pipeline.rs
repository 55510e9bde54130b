//! Sends a stream of messages fast, and keeps their order within each queue.
//!
//! Each queue has one request in flight, because a broker can process several requests of a
//! connection at once. The messages that arrive meanwhile go into the next request as a batch.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;

use super::outgoing::Message;
use super::producer::{Producer, QueueChoice, SendResult};
use crate::error::{ClientError, Result};
use rmq_protocol::message::compression::COMPRESS_FROM_LEN;
use rmq_protocol::message::properties::property;
use rmq_protocol::names::{MessageQueue, RETRY_TOPIC_PREFIX};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::tasks::boxed;

/// Maximum number of messages without a response. A message that cannot be part of a batch counts as
/// [`SINGLE_WEIGHT`] messages.
const WINDOW: usize = 8192;
const SINGLE_WEIGHT: usize = 32;
/// No further message is accepted while the bodies without a response have this many bytes.
const WINDOW_LEN: usize = 64 << 20;
/// Limits of a batch: messages, and bytes of their bodies.
const BATCH_COUNT: usize = 512;
const BATCH_LEN: usize = 128 << 10;
/// Pauses in ms before a request is repeated that a busy broker has rejected. They add up to 30 s.
const BUSY_PAUSES_MS: [u64; 10] = [10, 40, 150, 400, 1400, 3000, 5000, 5000, 5000, 10_000];
/// Properties that brokers ignore or refuse in a batch.
const ONLY_SINGLE: [&str; 2] = [property::PRIORITY, property::LITE_TOPIC];

/// Pause after a rate limit has rejected a request. The broker usually holds such a request for longer.
const LIMIT_PAUSE: Duration = Duration::from_millis(50);

/// A message that waits to be sent.
struct Queued {
    number: u64,
    message: Message,
    /// Whether another queue may get the message if this one fails.
    may_move: bool,
    fits_batch: bool,
    is_delayed: bool,
}

impl Queued {
    /// Whether both messages would be stored in the same queue, and may share a batch.
    fn can_share_batch(&self, other: &Self) -> bool {
        let level = |queued: &Self| queued.message.property(property::DELAY).map(str::parse::<i32>);
        self.may_move == other.may_move
            && self.is_delayed == other.is_delayed
            && (!self.is_delayed || level(self) == level(other))
    }

    /// Returns the `planned` queue, or any queue if the planned broker is slow and the message may move.
    fn choice<'q>(&self, producer: &Producer, planned: &'q QueueChoice) -> &'q QueueChoice {
        match planned {
            QueueChoice::Queue(queue) if self.may_move && producer.avoids(&queue.broker_name) => {
                &QueueChoice::Any
            }
            _ => planned,
        }
    }

    fn weight(&self) -> usize {
        if self.fits_batch { 1 } else { SINGLE_WEIGHT }
    }
}

/// The outcome of the request of a queue.
pub struct SendOutcome {
    /// The stored messages by their numbers.
    pub stored: Vec<(u64, SendResult)>,
    pub error: Option<ClientError>,
}

/// The messages of a producer that have no response yet.
pub struct Pipeline {
    producer: Producer,
    /// A queue has an entry while it has messages.
    queues: HashMap<MessageQueue, VecDeque<Queued>>,
    /// Queues with messages and without a request.
    idle: Vec<MessageQueue>,
    requests: JoinSet<(MessageQueue, Vec<Queued>, SendOutcome)>,
    /// Whether batches are sent: index 0 for plain messages, index 1 for delayed messages. Cleared when a
    /// broker rejects such a batch.
    uses_batches: Arc<[AtomicBool; 2]>,
    /// Total weight of the messages, which [`WINDOW`] limits.
    weight: usize,
    /// Total length of their bodies, which [`WINDOW_LEN`] limits.
    len: usize,
}

impl Pipeline {
    pub fn new(producer: Producer) -> Self {
        // A trace describes one message.
        let uses_batches = Arc::new([producer.tracer().is_none(); 2].map(AtomicBool::new));
        let queues = HashMap::new();
        let idle = Vec::new();
        let requests = JoinSet::new();
        Self { producer, queues, idle, requests, uses_batches, weight: 0, len: 0 }
    }

    pub fn has_capacity(&self) -> bool {
        self.weight < WINDOW && self.len < WINDOW_LEN
    }

    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Adds a message for `queue`. [`Pipeline::answer`] sends it.
    pub fn push(&mut self, number: u64, message: Message, queue: &MessageQueue, may_move: bool) {
        let is_delayed = property::DELAYS.iter().any(|name| message.property(name).is_some());
        let fits_batch = self.uses_batches[usize::from(is_delayed)].load(Ordering::Relaxed)
            && message.body.len() < COMPRESS_FROM_LEN
            && !message.topic.starts_with(RETRY_TOPIC_PREFIX)
            && ONLY_SINGLE.iter().all(|name| message.property(name).is_none());
        let queued = Queued { number, message, may_move, fits_batch, is_delayed };

        self.weight += queued.weight();
        self.len += queued.message.body.len();
        match self.queues.get_mut(queue) {
            Some(waiting) => waiting.push_back(queued),
            None => {
                self.queues.insert(queue.clone(), VecDeque::from([queued]));
                self.idle.push(queue.clone());
            }
        }
    }

    /// Starts the requests that are due, and waits for a response. Returns `None` if there are no
    /// messages. After an error, the messages that were not sent yet are dropped. If the future is
    /// dropped, no response is lost.
    pub async fn answer(&mut self) -> Option<SendOutcome> {
        while let Some(queue) = self.idle.pop() {
            self.start(queue);
        }

        let (queue, sent, outcome) = match self.requests.join_next().await? {
            Ok(ended) => ended,
            // Nothing aborts the tasks.
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        };

        self.weight -= sent.iter().map(Queued::weight).sum::<usize>();
        self.len -= sent.iter().map(|queued| queued.message.body.len()).sum::<usize>();
        if outcome.error.is_some() {
            self.queues.values_mut().for_each(VecDeque::clear);
        }
        self.start(queue);
        Some(outcome)
    }

    /// Sends the next messages of `queue`, or removes its entry.
    fn start(&mut self, queue: MessageQueue) {
        let Some(waiting) = self.queues.get_mut(&queue).filter(|waiting| !waiting.is_empty())
        else {
            self.queues.remove(&queue);
            return;
        };

        let first = &waiting[0];
        let mut len = 0;
        let joins = |queued: &&Queued| {
            len += queued.message.body.len();
            queued.fits_batch && queued.can_share_batch(first) && len <= BATCH_LEN
        };
        // A first message that cannot be part of a batch is sent alone.
        let count = waiting.iter().take(BATCH_COUNT).take_while(joins).count().max(1);
        let sent: Vec<Queued> = waiting.drain(..count).collect();

        let producer = self.producer.clone();
        let uses_batches = self.uses_batches.clone();
        self.requests.spawn(boxed(async move {
            let mut stored = Vec::with_capacity(sent.len());
            let choice = QueueChoice::Queue(queue.clone());
            let uses_batches = &uses_batches[usize::from(sent[0].is_delayed)];
            let error = send(&producer, &sent, &choice, uses_batches, &mut stored).await.err();
            (queue, sent, SendOutcome { stored, error })
        }));
    }
}

/// Sends `messages` as a batch if possible, and adds their results to `stored`.
///
/// If the broker rejects the batch, clears `uses_batches` and sends the messages one by one. After
/// an error, `stored` has the results of the messages before the failed request.
async fn send(
    producer: &Producer,
    messages: &[Queued],
    queue: &QueueChoice,
    uses_batches: &AtomicBool,
    stored: &mut Vec<(u64, SendResult)>,
) -> Result<()> {
    if messages.len() > 1 && uses_batches.load(Ordering::Relaxed) {
        match retry_while_busy(|| send_batch(producer, messages, queue)).await {
            Ok(batch) => {
                stored.extend(results(messages, &batch));
                return Ok(());
            }
            Err(error) if is_batch_rejection(&error) => {
                uses_batches.store(false, Ordering::Relaxed)
            }
            Err(error) => return Err(error),
        }
    }

    for queued in messages {
        stored.push((
            queued.number,
            retry_while_busy(|| send_single(producer, queued, queue)).await?,
        ));
    }
    Ok(())
}

/// Repeats `attempt` while the broker responds with SYSTEM_BUSY, which means that it has stored nothing. A
/// rate limit is not a failure, so those attempts are repeated without a limit.
async fn retry_while_busy<F: Future<Output = Result<SendResult>>>(
    attempt: impl Fn() -> F,
) -> Result<SendResult> {
    let mut pauses = BUSY_PAUSES_MS.into_iter().map(Duration::from_millis);
    loop {
        match attempt().await {
            Err(error) if error.is_rate_limited() => tokio::time::sleep(LIMIT_PAUSE).await,
            Err(error) if error.response_code() == Some(ResponseCode::SystemBusy) => {
                let Some(pause) = pauses.next() else { return Err(error) };
                tracing::debug!(%error, ?pause, "the broker is busy");
                tokio::time::sleep(pause).await;
            }
            result => return result,
        }
    }
}

async fn send_single(
    producer: &Producer,
    queued: &Queued,
    queue: &QueueChoice,
) -> Result<SendResult> {
    match producer.send_to(&queued.message, queued.choice(producer, queue)).await {
        Err(error) if queued.may_move && is_queue_failure(&error) => {
            producer.send(&queued.message).await
        }
        result => result,
    }
}

async fn send_batch(
    producer: &Producer,
    messages: &[Queued],
    queue: &QueueChoice,
) -> Result<SendResult> {
    let batch = producer
        .prepared_batch(messages.iter().map(|queued| &queued.message), messages[0].is_delayed)?;
    match producer.send_prepared(&batch, messages[0].choice(producer, queue)).await {
        Err(error) if messages[0].may_move && is_queue_failure(&error) => {
            producer.send_prepared(&batch, &QueueChoice::Any).await
        }
        result => result,
    }
}

/// Splits the result of a batch.
fn results<'r>(
    messages: &'r [Queued],
    batch: &'r SendResult,
) -> impl Iterator<Item = (u64, SendResult)> + 'r {
    let mut offset_ids = batch.offset_msg_id.split(',');
    messages.iter().zip(0..).map(move |(queued, index)| {
        let result = SendResult {
            status: batch.status,
            msg_id: queued.message.unique_id().to_owned(),
            offset_msg_id: offset_ids.next().unwrap_or_default().to_owned(),
            queue: batch.queue.clone(),
            queue_offset: batch.queue_offset.plus(index),
        };
        (queued.number, result)
    })
}

/// Whether another queue may accept a message that failed with `error`.
fn is_queue_failure(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::SendFailed { .. }
            | ClientError::NoQueue { .. }
            | ClientError::NoSuchQueue { .. }
    )
}

/// Whether the messages of a batch that failed with `error` may be accepted one by one.
fn is_batch_rejection(error: &ClientError) -> bool {
    let code = error.response_code();
    matches!(code, Some(ResponseCode::MessageIllegal | ResponseCode::RequestCodeNotSupported))
        || matches!(error, ClientError::IllegalMessage { .. })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::{BUSY_PAUSES_MS, ClientError, ResponseCode, retry_while_busy};
    use rmq_protocol::bodies::policy::RATE_LIMIT;
    use rmq_protocol::request::codes::RequestCode;

    #[tokio::test(start_paused = true)]
    async fn refusals_by_a_limit_leave_all_attempts_for_a_busy_broker() {
        let attempts = Cell::new(0);
        let limited = 50;
        let refuse = || async {
            attempts.set(attempts.get() + 1);
            Err(ClientError::Broker {
                request: RequestCode::SendMessage,
                code: ResponseCode::SystemBusy,
                remark: if attempts.get() <= limited { RATE_LIMIT } else { "busy" }.to_owned(),
                broker: None,
                address: String::new(),
            })
        };
        assert!(retry_while_busy(refuse).await.is_err());
        assert_eq!(attempts.get(), limited + BUSY_PAUSES_MS.len() + 1);
    }
}
