//! Appends the messages of one queue of the source to one queue of the target, each once and in order.
//!
//! One request is in flight at a time. Whenever its outcome is unknown or the connection is a new one,
//! the writer reads the end of the target queue before it sends again.

use std::sync::Arc;
use std::time::Duration;

use super::names::Names;
use super::origin::LogId;
use super::send::{Content, body_flags, request, send, write_properties};
use crate::engine::admin::messages::transfer::error::{CopyError, Result};
use crate::engine::admin::messages::transfer::reading::{Walk, id_of, records};
use crate::engine::admin::messages::transfer::site::{Attempts, Site};
use crate::engine::client::error::ClientError;
use crate::engine::protocol::message::batch::BatchMessage;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{MessageQueue, QueueOffset, RETRY_TOPIC_PREFIX};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::frame::Request;

/// Most messages in a request. No more can be repeated in a queue after a failure.
const BATCH_COUNT: usize = 1024;
/// Most bytes of records in a request, unless it has only one.
const BATCH_LEN: usize = 512 << 10;
/// A batch has one born time, which differs by less than this from that of its messages.
const BORN_SPREAD_MS: u64 = 1000;
/// Most records that one step of a backward search reads.
const SEARCH_STEP: i64 = 4096;
/// Time for a broker to store the last request of a connection that has ended.
const SETTLING: Duration = Duration::from_millis(200);

/// The newest copy in a queue.
#[derive(Clone, Debug)]
pub(crate) struct LastCopy {
    /// Offset of the original.
    pub(crate) offset: QueueOffset,
    pub(crate) id: String,
}

pub(crate) struct Writer {
    site: Site,
    queue: MessageQueue,
    log: LogId,
    names: Arc<Names>,
    last: Option<LastCopy>,
    /// The end of the target queue after the last request or search.
    end: QueueOffset,
    /// The connection for which `last` and `end` are known to be right.
    connection: Option<u64>,
    uses_batches: bool,
}

impl Writer {
    /// Starts after the last copy from `log` that `queue` has. `is_new` says that the queue does not
    /// exist yet.
    pub(crate) async fn open(
        site: Site,
        (log, queue): (LogId, MessageQueue),
        names: Arc<Names>,
        is_new: bool,
    ) -> Result<Self> {
        let uses_batches = !queue.topic.starts_with(RETRY_TOPIC_PREFIX);
        let (last, end, connection) = (None, QueueOffset(0), None);
        let mut writer = Self { site, queue, log, names, last, end, connection, uses_batches };
        let site = &writer.site;
        let connection =
            site.patiently(&writer.queue.broker_name, |at| connection_to(site, at)).await?;
        if !is_new {
            writer.search().await?;
        }
        writer.connection = Some(connection);
        Ok(writer)
    }

    pub(crate) fn last(&self) -> Option<&LastCopy> {
        self.last.as_ref()
    }

    pub(crate) fn log(&self) -> &LogId {
        &self.log
    }

    /// Finds the last copy, from the end of the queue backwards.
    async fn search(&mut self) -> Result<()> {
        let (min, max) = self.site.ends(&self.queue).await?;
        if max < self.end {
            return Err(CopyError::Lost(self.queue.clone()));
        }
        let (floor, mut end, mut step) = (min.max(self.end), max, 1);
        while end > floor {
            let start = end.plus(-step).max(floor);
            if let Some(found) = self.last_between(start, end).await? {
                self.last = Some(found);
                break;
            }
            (end, step) = (start, (step * 16).min(SEARCH_STEP));
        }
        self.end = max;
        Ok(())
    }

    async fn last_between(&self, start: QueueOffset, end: QueueOffset) -> Result<Option<LastCopy>> {
        let (mut walk, mut last) = (Walk::new(&self.site, &self.queue, (start, end)), None);
        while let Some(chunk) = walk.next().await? {
            let copies = records(&chunk).filter_map(|(r, _)| Some((self.log.offset_of(&r)?, r)));
            let newest = copies.last().map(|(offset, r)| LastCopy { offset, id: id_of(&r).into() });
            last = newest.or(last);
        }
        Ok(last)
    }

    /// Appends the records in `bytes` that come after the last copy. Returns their number.
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<u64> {
        let all: Vec<Record<'_>> = records(bytes).map(|(record, _)| record).collect();
        let (count, mut attempts) = (self.missing(&all).len(), Attempts::default());
        while !self.missing(&all).is_empty() {
            match self.attempt(&all).await {
                Ok(()) => {
                    self.site.answered(&self.queue.broker_name);
                    attempts = Attempts::default();
                }
                Err(CopyError::Client(error)) => {
                    self.connection = None;
                    self.site.wait_after(&self.queue.broker_name, error, &mut attempts).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(count as u64)
    }

    fn missing<'a, 'r>(&self, all: &'a [Record<'r>]) -> &'a [Record<'r>] {
        let last = self.last.as_ref().map(|last| last.offset);
        &all[all.partition_point(|record| Some(record.queue_offset) <= last)..]
    }

    /// Sends the next request.
    async fn attempt(&mut self, all: &[Record<'_>]) -> Result<()> {
        let address = self.site.address(&self.queue.broker_name)?;
        let connection = connection_to(&self.site, address.clone()).await?;
        if self.connection != Some(connection) {
            tokio::time::sleep(SETTLING).await;
            self.site.until_dispatched(&self.queue.broker_name).await?;
            self.search().await?;
            self.connection = Some(connection);
            return Ok(());
        }
        let batch = self.batch(self.missing(all));
        let Some(newest) = batch.last() else { return Ok(()) };
        let first = match send(&self.site, &address, &self.request(batch)?).await {
            Err(ClientError::Broker {
                code: ResponseCode::MessageIllegal | ResponseCode::RequestCodeNotSupported,
                ..
            }) if self.uses_batches => {
                self.uses_batches = false;
                return Ok(());
            }
            sent => sent?,
        };
        if first < self.end {
            return Err(CopyError::Lost(self.queue.clone()));
        }
        if first > self.end {
            self.check_others(first).await?;
        }
        self.last = Some(LastCopy { offset: newest.queue_offset, id: id_of(newest).into() });
        self.end = first.plus(batch.len() as i64);
        Ok(())
    }

    /// Fails if the messages that others have stored before `end` are copies from the same log.
    async fn check_others(&self, end: QueueOffset) -> Result<()> {
        // The newest messages may not be in the queue yet.
        let end = end.min(self.site.ends(&self.queue).await?.1);
        match self.last_between(self.end, end).await? {
            Some(_) => Err(CopyError::Rival(self.queue.clone())),
            None => Ok(()),
        }
    }

    /// The first of `missing` that can share a request.
    fn batch<'a, 'r>(&self, missing: &'a [Record<'r>]) -> &'a [Record<'r>] {
        let Some(first) = missing.first() else { return missing };
        let mut len = 0;
        let joins = |record: &&Record<'_>| {
            len += record.encoded_len();
            len <= BATCH_LEN
                && body_flags(record) == body_flags(first)
                && record.reconsume_times == first.reconsume_times
                && record.born_timestamp.since(first.born_timestamp).unsigned_abs() < BORN_SPREAD_MS
        };
        let most = if self.uses_batches { BATCH_COUNT } else { 1 };
        &missing[..missing.iter().take(most).take_while(joins).count().max(1)]
    }

    fn request(&self, batch: &[Record<'_>]) -> Result<Request> {
        let (mut text, mut body) = (String::new(), Vec::new());
        for record in batch {
            write_properties(
                &mut text,
                record,
                &self.names,
                format_args!("{}@{}", self.log, record.queue_offset),
            );
            // Even one message is sent as a batch, for which brokers never choose another queue.
            if !self.uses_batches || record.encoded_len() > BATCH_LEN {
                return Ok(request(&self.queue, record, Content::Single(&text)));
            }
            let message = BatchMessage { flag: record.flag, body: record.body, properties: &text };
            message.encode(&mut body).map_err(|limit| ClientError::IllegalMessage {
                topic: self.queue.topic.to_string(),
                problem: format!("message {}: {limit}", id_of(record)),
            })?;
        }
        Ok(request(&self.queue, &batch[0], Content::Batch(body)))
    }
}

/// Returns the id of the connection to `address`, and connects if necessary.
async fn connection_to(site: &Site, address: String) -> Result<u64, ClientError> {
    let session = site.admin.session();
    Ok(session.client.connection(&address, session.config.call_timeout).await?.id())
}
