//! Reads the messages that backups have of one topic, in the order of their store times.
//!
//! A backup has its queues one after the other. The selected records are therefore copied to a temporary file, from
//! which all queues are read side by side, with a small buffer each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::format::{Block, Decoder};
use crate::toolkit::transfer::error::Result;
use crate::toolkit::transfer::reading::records;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::{MessageQueue, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Size in bytes from which records of a queue are written and read together.
const PART_LEN: usize = 32 << 10;

/// The place of some records of one queue in the temporary file.
#[derive(Clone, Copy)]
struct Part {
    start: u64,
    len: usize,
}

/// The messages of a topic that were stored within a time range.
pub struct TopicExtract {
    topic: TopicName,
    times: Range<TimestampMs>,
    file: Arc<Mutex<File>>,
    queues: BTreeMap<MessageQueue, VecDeque<Part>>,
    /// The offset and the store time of the last message of each queue in the added backups.
    last: BTreeMap<MessageQueue, (QueueOffset, TimestampMs)>,
}

impl TopicExtract {
    pub fn new(topic: TopicName, times: Range<TimestampMs>) -> io::Result<Self> {
        Ok(Self {
            topic,
            times,
            file: Arc::new(Mutex::new(tempfile::tempfile()?)),
            queues: BTreeMap::new(),
            last: BTreeMap::new(),
        })
    }

    /// Checks all of `backup`, and adds its messages. Backups must be added in their order. Blocks.
    pub fn add(&mut self, mut backup: Decoder<impl Read>) -> Result<()> {
        // A backup has a queue from its start if the backup before it lacks the queue.
        let earlier = self.last.clone();
        while let Some(block) = backup.next_block()? {
            let Block::Messages(span, bytes) = block else { continue };
            let queue = &backup.header().spans[span].queue;
            if queue.topic != self.topic {
                continue;
            }

            let mut part = Vec::new();
            let known = earlier.get(queue);
            let mut last = None;
            for (record, bytes) in records(&bytes) {
                let (offset, stored) = (record.queue_offset, record.store_timestamp);
                // A queue that was replaced has later messages at the same offsets.
                if known.is_some_and(|known| offset <= known.0 && stored <= known.1) {
                    continue;
                }
                last = Some((offset, stored));
                if self.times.contains(&stored) {
                    part.extend_from_slice(bytes);
                }
                if part.len() >= PART_LEN {
                    self.write(queue, &std::mem::take(&mut part))?;
                }
            }
            if !part.is_empty() {
                self.write(queue, &part)?;
            }
            self.last.extend(last.map(|last| (queue.clone(), last)));
        }
        Ok(())
    }

    fn write(&mut self, queue: &MessageQueue, records: &[u8]) -> io::Result<()> {
        let mut file = self.file.lock();
        let start = file.seek(SeekFrom::End(0))?;
        file.write_all(records)?;
        self.queues.entry(queue.clone()).or_default().push_back(Part { start, len: records.len() });
        Ok(())
    }

    /// Begins to read the messages. Blocks.
    pub fn read(&self) -> io::Result<ByTime> {
        let unread = |(queue, parts): (&MessageQueue, &VecDeque<Part>)| Unread {
            queue: queue.clone(),
            parts: parts.clone(),
            buffer: VecDeque::new(),
        };
        let queues = self.queues.iter().map(unread).collect();
        let mut reader = ByTime { file: self.file.clone(), queues, heads: BinaryHeap::new() };
        (0..reader.queues.len()).try_for_each(|index| reader.offer(index))?;
        Ok(reader)
    }
}

struct Unread {
    queue: MessageQueue,
    parts: VecDeque<Part>,
    buffer: VecDeque<ReceivedMessage>,
}

/// Merges the queues of a [`TopicExtract`]. The messages of each queue keep their order.
pub struct ByTime {
    file: Arc<Mutex<File>>,
    queues: Vec<Unread>,
    /// The time of the next message of each queue that has one, with the index of the queue.
    heads: BinaryHeap<Reverse<(TimestampMs, usize)>>,
}

impl ByTime {
    /// Returns the next message, or `None` after the last one. Blocks.
    pub fn next_message(&mut self) -> io::Result<Option<(MessageQueue, ReceivedMessage)>> {
        let Some(Reverse((_, index))) = self.heads.pop() else { return Ok(None) };
        let message = self.queues[index].buffer.pop_front();
        self.offer(index)?;
        Ok(message.map(|message| (self.queues[index].queue.clone(), message)))
    }

    /// Adds the next message of a queue to `heads`.
    fn offer(&mut self, index: usize) -> io::Result<()> {
        let Unread { parts, buffer, .. } = &mut self.queues[index];
        if buffer.is_empty()
            && let Some(Part { start, len }) = parts.pop_front()
        {
            let mut bytes = vec![0; len];
            let mut file = self.file.lock();
            file.seek(SeekFrom::Start(start))?;
            file.read_exact(&mut bytes)?;
            match decode_records(bytes.into()) {
                (messages, None) => buffer.extend(messages),
                (_, Some(error)) => return Err(io::Error::other(error)),
            }
        }
        self.heads.extend(buffer.front().map(|next| Reverse((next.store_timestamp, index))));
        Ok(())
    }
}
