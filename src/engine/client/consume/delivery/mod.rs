//! Delivers messages to the application. The application acknowledges each message or requests a
//! retry.

pub mod orderly;
pub mod retries;
pub mod waiting_message;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::Instant;

use self::retries::Retries;
use self::waiting_message::{ConsumeResult, WaitingMessage};
use super::queues::process_queue::ProcessQueue;
use super::rates::Rates;
use crate::error::Result;
use crate::trace::{Consumption, Tracer};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_util::tasks::spawn;

/// Result of consuming a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The message was consumed.
    Done,
    /// The message must be delivered again.
    Retry,
}

/// A delivered message. The application must acknowledge or retry it. If the application only drops
/// this value, the committed offset of the queue stays before the message, and the message is
/// delivered again after a restart or rebalance. Until then, an orderly consumer receives no more
/// messages of that queue.
pub struct Delivery {
    /// The message. A retried message has its original topic.
    pub message: ReceivedMessage,
    process: Arc<ProcessQueue>,
    /// `None` for broadcasting consumers, which cannot retry.
    retries: Option<Arc<Retries>>,
    /// The task that waits for the result of orderly or direct consumption. `None` for all other
    /// messages.
    awaited: Option<Awaited>,
    rates: Arc<Rates>,
    began: Instant,
    /// Records the end of the consumption in the message trace. `None` if the message is not
    /// traced.
    traced: Option<Consumption>,
}

/// Sends the result of a message to the task that waits for it. Until then, no other message of the
/// queue can be consumed.
struct Awaited {
    result: oneshot::Sender<ConsumeResult>,
    consuming: OwnedMutexGuard<()>,
}

impl Awaited {
    fn send(self, result: ConsumeResult) {
        // Unlock the queue first, because the receiver may deliver the next message at once.
        drop(self.consuming);
        // Fails if the queue was released in the meantime.
        drop(self.result.send(result));
    }
}

impl Delivery {
    /// Starts to consume a message. Returns `None` if its queue was released.
    #[doc(hidden)]
    pub fn start(
        waiting: WaitingMessage,
        retries: Option<Arc<Retries>>,
        tracer: Option<&Arc<Tracer>>,
        rates: Arc<Rates>,
    ) -> Option<Self> {
        let WaitingMessage { message, process, result } = waiting;
        if process.is_dropped() {
            return None;
        }

        let awaited = match result {
            Some(result) => Some(Awaited { result, consuming: process.start_consuming()? }),
            None => None,
        };

        let traced = tracer.and_then(|tracer| tracer.consuming(&message));
        Some(Self { message, process, retries, awaited, rates, began: Instant::now(), traced })
    }

    /// The queue that the message was read from. For a retried message, a queue of the retry topic.
    pub fn queue(&self) -> &MessageQueue {
        &self.process.queue
    }

    /// Returns the offset of the first message of that queue and the offset after its last message,
    /// as the broker reported them at the last pull.
    pub fn queue_ends(&self) -> (QueueOffset, QueueOffset) {
        self.process.ends()
    }

    /// Acknowledges the message.
    pub fn ack(self) {
        self.process.remove(self.message.queue_offset);
        self.finished(true);
        if let Some(awaited) = self.awaited {
            awaited.send(ConsumeResult::Success);
        }
    }

    /// Requests that the message is delivered again. The message is sent back to the broker, which
    /// delivers it after the delay of level `delay_level`. With level 0 the broker chooses the
    /// delay by the number of attempts; a negative level makes the message a dead letter at once.
    ///
    /// Broadcasting consumers cannot retry: the message counts as consumed. For orderly consumers,
    /// this is [`Delivery::suspend`] with the pause from the settings.
    ///
    /// # Errors
    /// No broker accepted the message. It is delivered again to this consumer after 5 s.
    pub async fn retry(self, delay_level: i32) -> Result<()> {
        self.finished(false);
        let Self { message, process, retries, awaited, .. } = self;
        if let Some(awaited) = awaited {
            awaited.send(ConsumeResult::RetryAfter(None));
            return Ok(());
        }

        let Some(retries) = retries else {
            tracing::error!(id = message.message_id(), "dropped: broadcasting has no retry");
            process.remove(message.queue_offset);
            return Ok(());
        };

        match retries.send_back(&process.queue, &message, delay_level).await {
            Ok(()) => {
                process.remove(message.queue_offset);
                Ok(())
            }
            Err(error) => {
                retries.redeliver_locally(message, process);
                Err(error)
            }
        }
    }

    /// For orderly consumers: delivers this message again after `pause` (at least 10 ms, at most
    /// 30 s), before any other message of its queue. For other consumers, drops the message.
    pub fn suspend(self, pause: Duration) {
        self.finished(false);
        if let Some(awaited) = self.awaited {
            awaited.send(ConsumeResult::RetryAfter(Some(pause)));
        }
    }

    /// Records the end of the consumption.
    fn finished(&self, success: bool) {
        self.rates.consumed(&self.message.topic, success, self.began.elapsed());
        if let Some(traced) = &self.traced {
            traced.finished(&self.message, success);
        }
    }
}

/// Consumes a message in a task of its own, so that a panic cannot end the consumer. Then
/// acknowledges or retries the message.
pub async fn settle<C>(delivery: Delivery, outcome: C)
where
    C: Future<Output = Outcome> + Send + 'static,
{
    match spawn(outcome).await {
        Ok(Outcome::Done) => delivery.ack(),
        Ok(Outcome::Retry) => drop(delivery.retry(0).await),
        Err(error) => {
            tracing::error!(%error, "the handler of a message failed");
            drop(delivery.retry(0).await);
        }
    }
}
