//! Reads a queue that cannot be pulled: first its entries, then each record by its position in the commit log.
//!
//! That applies to internal topics, to the dead-letter topics that Apache before 4.9.2 creates without the
//! permission to read, and to retry topics that are reserved for their groups. Before 4.7.0, Apache shows no
//! entries either.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::join_all;

use super::Session;
use crate::error::{ClientError, Result, unreadable_body};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::consume_queue::ConsumeQueueBody;
use rmq_protocol::bodies::policy::PURGED;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::query::{QueryConsumeQueueHeader, ViewMessageHeader};
use rmq_protocol::name_rules::SCHEDULE_TOPIC;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// Maximum number of entries that are read at a time.
const MAX_ENTRIES: i64 = 256;
/// Size in bytes after which no further record is requested.
const MAX_BYTES: usize = 1 << 20;

/// The records of consecutive entries.
#[derive(Default)]
pub struct EntryRecords {
    pub records: Bytes,
    /// The offset after the last entry.
    pub next: QueueOffset,
    /// Number of the entries whose messages are purged.
    pub purged: u64,
}

/// Whether a broker has rejected a pull because the topic lacks the permission to read.
pub fn is_unreadable_topic(error: &ClientError) -> bool {
    matches!(error, ClientError::Broker { code: ResponseCode::NoPermission, remark, .. }
        if remark.contains("pulling message is forbidden"))
}

/// Whether a broker has rejected a pull because it lets only the consumer group of a retry topic pull it, as
/// Apache 5.5.1 does with ACL 2.0. A tool must not pull as that group: it would take the group's pending offset
/// reset.
pub fn is_reserved_retry_topic(error: &ClientError) -> bool {
    matches!(error, ClientError::Broker { code: ResponseCode::NoPermission, remark, .. }
        if remark.contains("retry topic does not match consumer group"))
}

impl Session {
    /// Reads records from the start of `offsets`, which must exist. Skips the records for whose tag code
    /// `is_wanted` returns false.
    ///
    /// Can end before `offsets` does, at `MAX_ENTRIES` or `MAX_BYTES`. The result has the
    /// offset at which to continue.
    pub async fn read_by_entries(
        &self,
        address: &str,
        queue: &MessageQueue,
        offsets: Range<QueueOffset>,
        is_wanted: &(dyn Fn(i64) -> bool + Sync),
    ) -> Result<EntryRecords> {
        let broker = Some(&queue.broker_name);
        let header = QueryConsumeQueueHeader {
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            index: offsets.start,
            count: offsets.end.since(offsets.start).clamp(1, MAX_ENTRIES) as i32,
            consumer_group: None,
        };
        let request = Request::with_header(RequestCode::QueryConsumeQueue, &header);
        let response = match self.ask(address, broker, &request).await {
            Err(error) if error.is_unsupported() => {
                let server = self.abilities(address).await?;
                let reason = format!(
                    "{server} shows these messages only after `{}`",
                    opening_command(queue)
                );
                return Err(ClientError::unsupported(
                    RequestCode::QueryConsumeQueue,
                    address,
                    reason,
                ));
            }
            response => response?,
        };
        let body = ConsumeQueueBody::decode(response.body())
            .map_err(unreadable_body(request.code, address))?;

        let mut next = offsets.start;
        let mut len = 0;
        let mut requests = Vec::new();
        for entry in body.queue_data.iter().flatten().take(MAX_ENTRIES as usize) {
            next = next.plus(1);
            if is_wanted(entry.tags_code) {
                let header = ViewMessageHeader { offset: entry.physical_offset };
                requests.push(Request::with_header(RequestCode::ViewMessageById, &header));
                len += entry.physical_size.unsigned_abs() as usize;
            }
            if len >= MAX_BYTES {
                break;
            }
        }

        let mut records = Vec::new();
        let mut purged = 0;
        let responses =
            Vec::from_iter(requests.iter().map(|request| self.ask(address, broker, request)));
        for response in join_all(responses).await {
            match response {
                Err(ClientError::Broker { remark, .. }) if remark.ends_with(PURGED) => purged += 1,
                response => records.extend_from_slice(response?.body()),
            }
        }
        Ok(EntryRecords { records: records.into(), next, purged })
    }
}

/// The command after which `queue` can be pulled.
fn opening_command(queue: &MessageQueue) -> String {
    const USUAL_DELAY_LEVELS: i32 = 18;
    let MessageQueue { topic, broker_name, queue_id } = queue;
    if **topic != *SCHEDULE_TOPIC {
        return format!("rmq topic perm {topic} rw");
    }
    let queues = USUAL_DELAY_LEVELS.max(queue_id.0.saturating_add(1));
    format!("rmq topic create {topic} --queues {queues} --perm r --broker {broker_name} --update")
}
