//! Reads a light queue by its full name.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::operations::lite::find;
use crate::state::catalog::system_topics::plain_topic;
use rmq_protocol::bodies::topic_config::{PERM_READ, TopicConfig};
use rmq_protocol::frame::Response;
use rmq_protocol::light::{self, LightName};
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Head, LightMessage, LightQueue, ReadLimits, ReadResult, ReadStatus, StoreError};
use rmq_util::clock::TimestampMs;

/// Longest wait until the index has the dispatched messages.
const INDEX_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings that apply to the readers of `queue`, with the name under which they are counted.
pub fn settings(broker: &Broker, queue: &str) -> Result<Arc<TopicConfig>, Response> {
    let missing = |why: String| Response::refuse(ResponseCode::TopicNotExist, why);
    match light::lite_parent(queue) {
        Some(parent) => match broker.topics.get(parent).filter(|topic| topic.is_lite()) {
            Some(topic) => Ok(Arc::new(TopicConfig { read_queue_nums: 1, ..(*topic).clone() })),
            None => Err(missing(format!("{parent} is no parent of lite topics"))),
        },
        None if broker.store.light().has_plain() => {
            Ok(Arc::new(plain_topic(LIGHT_QUEUE_PREFIX, 1, PERM_READ)))
        }
        None => Err(missing(format!("{queue} needs enableLmq and enableMultiDispatch"))),
    }
}

/// Waits until the index has the messages that are dispatched now, and returns their end in the log.
pub fn await_index(broker: &Broker) -> PhysicalOffset {
    let end = broker.store.dispatched_to();
    broker.store.light().wait_until_covered(end, Instant::now() + INDEX_TIMEOUT);
    end
}

/// A light queue at one moment. One that has never had a message is empty.
pub struct OpenQueue<'b> {
    broker: &'b Broker,
    name: &'b str,
    queue: Option<LightQueue<'b>>,
}

impl<'b> OpenQueue<'b> {
    /// Includes every message that consumers of its topic can have seen, because they tell others to pull.
    /// Blocks.
    pub fn open(broker: &'b Broker, name: &'b str) -> Result<Self, Response> {
        settings(broker, name)?;
        let end = await_index(broker);
        let queue = broker.store.light().queue(light_name(name), end)?;
        Ok(Self { broker, name, queue })
    }

    /// Like [`OpenQueue::open`], but can lack the newest messages. Does not block.
    pub fn as_indexed(broker: &'b Broker, name: &'b str) -> Result<Self, StoreError> {
        let queue = broker.store.light().current_queue(light_name(name))?;
        Ok(Self { broker, name, queue })
    }

    pub fn head(&self) -> Option<Head> {
        self.queue.as_ref().map(|queue| queue.head)
    }

    /// The offset of the next message.
    pub fn end(&self) -> QueueOffset {
        self.head().map(|head| head.end).unwrap_or_default()
    }

    /// Whether the first message of the queue still exists and is recent, so that a new group begins there.
    pub fn is_young(&self) -> bool {
        let store = &self.broker.store;
        self.head().is_none_or(|head| {
            let behind = store.max_physical_offset().since(head.first_at);
            head.first_at >= store.min_physical_offset() && behind <= store.config().in_memory_bytes
        })
    }

    /// The first message from `offset` on that was not deleted with its queue. Blocks, like the methods below.
    pub fn first_from(&self, offset: QueueOffset) -> Result<Option<LightMessage>, StoreError> {
        let Some(queue) = &self.queue else { return Ok(None) };
        let store = &self.broker.store;
        queue.first(|message| message.offset >= offset && !store.is_deleted(self.name, message.at))
    }

    /// The offset of the first message.
    pub fn start(&self) -> Result<QueueOffset, StoreError> {
        Ok(self.first_from(QueueOffset(0))?.map_or(self.end(), |first| first.offset))
    }

    /// The store time of the first message from `offset` on.
    pub fn store_time(&self, offset: QueueOffset) -> Result<Option<TimestampMs>, StoreError> {
        self.first_from(offset)?.map_or(Ok(None), |first| find::store_time(self.broker, first))
    }

    /// The offset of the first message that was stored at `time` or later, or the end.
    pub fn first_stored_since(&self, time: TimestampMs) -> Result<QueueOffset, StoreError> {
        let Some(queue) = &self.queue else { return Ok(self.end()) };
        Ok(find::first_stored_since(self.broker, queue, time)?.max(self.start()?))
    }

    /// The offset of the first message at or after `at` in the commit log, or the end.
    pub fn first_written_from(&self, at: PhysicalOffset) -> Result<QueueOffset, StoreError> {
        let Some(queue) = &self.queue else { return Ok(self.end()) };
        let first = queue.first(|message| message.at >= at)?;
        Ok(first.map_or(self.end(), |message| message.offset))
    }

    /// Reads like an ordinary queue. Skips the messages that are deleted from their own topic.
    pub fn read(
        &self,
        from: QueueOffset,
        limits: &ReadLimits,
        filter: &MessageFilter,
    ) -> Result<ReadResult, StoreError> {
        let mut read = ReadResult::no_queue();
        read.min_offset = self.start()?;
        read.max_offset = self.end();
        (read.status, read.next_offset) = match from {
            _ if self.queue.is_none() => return Ok(read),
            _ if from < read.min_offset => (ReadStatus::OffsetTooSmall, read.min_offset),
            _ if from == read.max_offset => (ReadStatus::OffsetOverflowOne, from),
            _ if from > read.max_offset => (ReadStatus::OffsetOverflowBadly, read.max_offset),
            _ => (ReadStatus::NoMatchedMessage, from),
        };
        if read.status == ReadStatus::NoMatchedMessage {
            self.collect(limits, filter, &mut read)?;
        }
        Ok(read)
    }

    /// Adds the messages from `read.next_offset` on that `filter` selects, and advances that
    /// offset. The first message may exceed the limit of bytes. Fails only if no message was added.
    fn collect(
        &self,
        limits: &ReadLimits,
        filter: &MessageFilter,
        read: &mut ReadResult,
    ) -> Result<(), StoreError> {
        let (Some(queue), Some(first)) = (&self.queue, self.first_from(read.next_offset)?) else {
            return Ok(());
        };

        let max_messages = limits.max_messages.min(limits.memory_count).max(1);
        for message in queue.series(first, max_messages)?.into_iter().take(max_messages) {
            let stored = match find::read(self.broker, message.at) {
                // The inner error says that the message is deleted or lost, so it is skipped.
                Ok(stored) => stored.ok().filter(|stored| filter.selects(&stored.record)),
                Err(error) if read.records.is_empty() => return Err(error),
                Err(_) => break,
            };
            if let Some(find::Stored { record, .. }) = stored {
                let total = read.total_bytes + record.len();
                if total > limits.memory_bytes && !read.records.is_empty() {
                    break;
                }
                read.status = ReadStatus::Found;
                read.total_bytes = total;
                read.records.push(record);
            }
            read.next_offset = message.offset.plus(1);
        }
        Ok(())
    }
}

pub fn light_name(queue: &str) -> LightName<'_> {
    LightName::parse(queue).expect("the caller has seen the prefix of light queues")
}
