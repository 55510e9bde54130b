//! Prints the batches of a reader, and commits the offsets that a consumer group has reached by that.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::printer::MessagePrinter;
use crate::content::not_consumed;
use crate::reading::Batch;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_client::consume::pull::PullConsumer;
use rmq_protocol::names::{MessageQueue, QueueOffset};

/// Interval at which progress is stored while reading (`persistConsumerOffsetInterval`).
const COMMIT_EVERY: Duration = Duration::from_secs(5);

/// The offset that was reached in each queue, stored as the progress of the group.
pub(super) struct Progress<'c> {
    consumer: &'c PullConsumer,
    /// Whether the offsets are committed on the brokers.
    is_stored: bool,
    reached: HashMap<MessageQueue, QueueOffset>,
    /// For some queues: the first message that the group must still get.
    limits: HashMap<MessageQueue, QueueOffset>,
    last_commit: Instant,
}

impl<'c> Progress<'c> {
    pub(super) fn new(consumer: &'c PullConsumer, is_stored: bool) -> Self {
        Self {
            consumer,
            is_stored,
            reached: HashMap::new(),
            limits: HashMap::new(),
            last_commit: Instant::now(),
        }
    }

    /// Keeps the offset of the group in `queue` from passing the message at `offset`.
    pub(super) fn stay_before(&mut self, queue: &MessageQueue, offset: QueueOffset) {
        self.limits.entry(queue.clone()).or_insert(offset);
    }

    /// Prints `batch`. Messages count as consumed only after they were written.
    pub(super) fn print(
        &mut self,
        mut batch: Batch,
        shown: &mut MessagePrinter<'_>,
    ) -> CommandResult {
        let (next, ending) = shown.cli.out.together(|| {
            for message in &mut batch.messages {
                match shown.show(message, &batch.queue) {
                    Err(error) => return Ok((message.queue_offset, Err(error))),
                    Ok(_) if shown.is_enough() => {
                        return Ok((message.queue_offset.plus(1), Ok(())));
                    }
                    Ok(_) => {}
                }
            }
            Ok(match batch.unreadable {
                Some(offset) if self.is_stored => {
                    let message = format!("message {offset} of queue {}", batch.queue.short());
                    (offset, Err(not_consumed(&message).because("its body cannot be decompressed")))
                }
                _ => (batch.next, Ok(())),
            })
        })?;

        if self.is_stored {
            let next = self.limits.get(&batch.queue).map_or(next, |limit| next.min(*limit));
            self.reached.insert(batch.queue, next);
        }
        ending
    }

    pub(super) async fn store_if_due(&mut self) -> CommandResult {
        if self.last_commit.elapsed() >= COMMIT_EVERY { self.store().await } else { Ok(()) }
    }

    /// Commits the reached offsets, and reads each back to check that the broker has kept it.
    pub(super) async fn store(&mut self) -> CommandResult {
        self.last_commit = Instant::now();
        for (queue, offset) in self.reached.drain() {
            self.consumer.commit(&queue, offset).await?;
            if self.consumer.committed(&queue).await? < Some(offset) {
                let headline = format!(
                    "{} has accepted offset {offset} for queue {}, but has not kept it",
                    queue.broker_name, queue.queue_id
                );
                return Err(CommandError::failed(headline)
                    .because("the group will receive these messages again"));
            }
        }
        Ok(())
    }
}
