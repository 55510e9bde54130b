//! Finds the messages that a purge or a retention has deleted. A copy that lacks them is still
//! complete.

use std::ops::Range;

use super::cluster_handle::ClusterHandle;
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::bodies::policy::{ORIGIN, PURGED_TO};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::offsets::TopicQueueHeader;
use rmq_protocol::names::{MessageQueue, QueueOffset, RETRY_TOPIC_PREFIX};
use rmq_protocol::request::codes::RequestCode;

impl ClusterHandle {
    /// The offset before which `queue` is purged; 0 on Apache.
    pub(crate) async fn purged_to(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        self.offset_field(queue, PURGED_TO).await
    }

    /// The offset before which `queue` belonged to a deleted topic of the same name; 0 on Apache.
    pub(crate) async fn origin(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        self.offset_field(queue, ORIGIN).await
    }

    /// The number of messages that the topic of `queue` has had before the first offset `min`.
    pub(crate) async fn count_before(&self, queue: &MessageQueue, min: QueueOffset) -> Result<i64> {
        Ok(if min.0 > 0 { min.since(self.origin(queue).await?).max(0) } else { 0 })
    }

    async fn offset_field(&self, queue: &MessageQueue, name: &'static str) -> Result<QueueOffset> {
        let code = RequestCode::GetMinOffset;
        let broker = &queue.broker_name;
        let header = TopicQueueHeader { topic: queue.topic.clone(), queue_id: queue.queue_id };
        let response = self.ask(broker, &Request::with_header(code, &header)).await?;
        let Some(text) = response.fields().get(name).map_err(unreadable(code, broker))? else {
            return Ok(QueueOffset(0));
        };
        text.parse()
            .map(QueueOffset)
            .map_err(|error| ClientError::bad_response(code, broker, error))
    }

    /// Counts the purged messages in `gaps`, which a read of `queue` has not returned.
    pub(crate) async fn count_purged(
        &self,
        queue: &MessageQueue,
        gaps: &[Range<QueueOffset>],
    ) -> Result<u64> {
        if gaps.iter().all(Range::is_empty) {
            return Ok(0);
        }
        let (origin, purged_to) = tokio::try_join!(self.origin(queue), self.purged_to(queue))?;

        let mut purged = 0;
        for gap in gaps {
            purged += gap.end.min(purged_to).since(gap.start.max(origin)).max(0).unsigned_abs();
            // The purge of a topic also deletes single messages from the retry topics of its
            // groups.
            if queue.topic.starts_with(RETRY_TOPIC_PREFIX) {
                purged +=
                    self.count_purged_singly(queue, gap.start.max(purged_to)..gap.end).await?;
            }
        }
        Ok(purged)
    }

    async fn count_purged_singly(
        &self,
        queue: &MessageQueue,
        mut rest: Range<QueueOffset>,
    ) -> Result<u64> {
        let mut purged = 0;
        while !rest.is_empty() {
            let read = self.read_by_units(queue, rest.clone(), &|_| true).await?;
            if read.chunk.next <= rest.start {
                break;
            }
            purged += read.purged;
            rest.start = read.chunk.next;
        }
        Ok(purged)
    }
}
