//! The loop over the pulls of one queue, for every command that reads messages.
//!
//! Each offset of its range is delivered, rejected by the filter, or reported to `unread.rs`.

use std::time::Duration;

use super::unread::Unread;
use crate::Admin;
use rmq_client::consume::pull::{PullConsumer, PullResult};
use rmq_client::consume::subscription::Filter;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::read_ahead::ReadAhead;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_protocol::request::codes::RequestCode;

/// Maximum number of messages of a pull (`pullBatchSize`); brokers return no more.
pub const LARGEST_PULL: i32 = 32;

/// The error of a reader whose pull makes no progress before the end that the queue had.
pub(crate) fn ended_early(queue: &MessageQueue, at: QueueOffset) -> ClientError {
    let MessageQueue { topic, broker_name, queue_id } = queue;
    let problem = format!(
        "queue {queue_id} of topic {topic} has no message at offset {at}; it was deleted or has \
         lost messages"
    );
    ClientError::bad_response(RequestCode::PullMessage, broker_name, problem)
}

/// Reads a range of one queue, pull by pull. After an error, it can continue at the same offset.
pub struct QueueReader<'r> {
    /// Receives the reports about messages that cannot be read.
    admin: &'r Admin,
    consumer: &'r PullConsumer,
    queue: &'r MessageQueue,
    filter: &'r Filter,
    at: QueueOffset,
    end: QueueOffset,
    /// Messages from this offset on are left out.
    limit: QueueOffset,
    wait: Option<Duration>,
    ahead: ReadAhead,
}

impl<'r> QueueReader<'r> {
    /// Reads all messages from the offset `from` on, with one pull at a time.
    pub fn new(
        admin: &'r Admin,
        consumer: &'r PullConsumer,
        queue: &'r MessageQueue,
        from: QueueOffset,
    ) -> Self {
        let end = QueueOffset(i64::MAX);
        let ahead = ReadAhead::until(from);
        Self {
            admin,
            consumer,
            queue,
            filter: &Filter::All,
            at: from,
            end,
            limit: end,
            wait: None,
            ahead,
        }
    }

    /// Ends before the offset `end`.
    pub fn until(self, end: QueueOffset) -> Self {
        Self { end, limit: end, ..self }
    }

    /// Ends with all messages of the pull that reaches the offset `end`, as Apache's tool does.
    pub fn through(self, end: QueueOffset) -> Self {
        Self { end, ..self }
    }

    pub fn matching(self, filter: &'r Filter) -> Self {
        Self { filter, ..self }
    }

    /// Lets the broker hold a pull at the end of the queue for the time `wait`. Without it, that end is an error.
    pub fn waiting(self, wait: Option<Duration>) -> Self {
        Self { wait, ..self }
    }

    /// Pulls stored messages in advance. Call it after the end is set.
    pub fn in_advance(self) -> Self {
        Self { ahead: ReadAhead::until(self.end), ..self }
    }

    /// Exchanges the pulls in advance with `ahead`, so that a later reader of the queue can continue with them.
    pub(super) fn swap_ahead(&mut self, ahead: &mut ReadAhead) {
        std::mem::swap(&mut self.ahead, ahead);
    }

    /// The offset of the next pull.
    pub fn position(&self) -> QueueOffset {
        self.at
    }

    /// Pulls up to `count` messages. Returns `None` at the end.
    pub async fn next(&mut self, count: i32) -> Result<Option<PullResult>> {
        Ok(self.next_when(count, async {}).await?.map(|(pulled, ())| pulled))
    }

    /// Like [`QueueReader::next`], but decompresses the messages only after `capacity` is ready, and also returns
    /// its output.
    pub async fn next_when<R>(
        &mut self,
        count: i32,
        capacity: impl Future<Output = R>,
    ) -> Result<Option<(PullResult, R)>> {
        let Self { admin, consumer, queue, filter, at, limit, wait, .. } = *self;
        if at >= self.end {
            return Ok(None);
        }
        // The future is large. Boxing it keeps the tasks small that only wait for their turn.
        let pulling =
            consumer.pull_when(queue, (at, count), filter, wait, &mut self.ahead, capacity);
        let (mut pulled, capacity) = Box::pin(pulling).await?;
        if pulled.next_offset <= at && pulled.messages.is_empty() && wait.is_none() {
            return Err(ended_early(queue, at));
        }

        // An unreadable message is the last one that a pull passes.
        if pulled.next_offset > limit {
            pulled.unreadable = 0;
            pulled.next_offset = limit;
        }
        pulled.messages.retain(|message| message.queue_offset < limit);

        admin.report_slave_response(consumer, queue);
        if pulled.unreadable > 0 {
            admin.record_unread(Unread::Undecodable { queue });
        }
        if pulled.messages.first().is_none_or(|first| first.queue_offset >= pulled.min_offset) {
            let offsets = at..pulled.min_offset.min(pulled.next_offset);
            admin.record_unread(Unread::Deleted { queue, offsets });
        }
        self.at = pulled.next_offset;
        Ok(Some((pulled, capacity)))
    }
}
