//! Creates a backup of a running cluster.
//!
//! The order of the first steps decides what happens to a message that moves meanwhile. Offsets of
//! groups and waiting messages are read before the ends of the queues, so a message can be in a
//! backup twice, or be consumed twice after a restore, but is never missing.
//!
//! The blocks of a backup are in the order of each message group and lite topic, also across queues.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::format::{Block, Encoder, Hold};
use super::{Header, Span, Summary};
use crate::for_all;
use crate::toolkit::copy::Meter;
use crate::toolkit::copy::alignment::Landmark;
use crate::toolkit::copy::catalog::Unsettled;
use crate::toolkit::copy::merge::{QueueWindow, has_keys, len_before, next_stages};
use crate::toolkit::copy::origin::LogId;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::reading::{Walk, records};
use crate::toolkit::transfer::unsettled::OpenHalves;
use crate::toolkit::transfer::waiting::{Backlog, Waiting};
use rmq_client::consume::pull::first_offset_since;
use rmq_client::error::ClientError;
use rmq_protocol::message::properties::{property, property_values, with_properties};
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{boxed, join_all, spawn_blocking};

/// Queues with many bytes that are read at the same time.
pub(super) const QUEUES_AT_ONCE: usize = 8;
/// Bytes in the response to one pull, by default.
const LARGEST_RESPONSE: u64 = 256 << 10;
/// Limits the queues with few bytes that are read at the same time to 128.
const SMALLEST_RESPONSE: u64 = 16 << 10;
/// Blocks that wait for the thread that compresses and writes them.
pub(super) const BLOCKS_AHEAD: usize = 4;

/// What a backup contains.
#[derive(Default)]
pub struct Scope {
    /// Names of topics, in which `*` is any text. Without any: those of `earlier`, or else all.
    pub patterns: Vec<String>,
    pub from: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    /// The backup to continue.
    pub earlier: Option<Summary>,
}

/// A backup whose content is decided.
pub struct Snapshot {
    cluster: ClusterHandle,
    header: Header,
    backlogs: Vec<Backlog>,
    /// For each broker; empty if no transaction is open.
    halves: Vec<OpenHalves>,
    pub unsettled: Unsettled,
    from: Option<TimestampMs>,
    until: Option<TimestampMs>,
}

/// A complete backup, and the messages that were gone before it could read them.
pub struct Written {
    pub summary: Summary,
    /// Deleted with their log files, or damaged.
    pub expired: u64,
    /// Deleted by a purge or a retention.
    pub purged: u64,
}

impl Snapshot {
    /// Decides what the backup contains: the catalog, the waiting messages, and a span of each
    /// queue. [`Snapshot::write`] reads the messages.
    pub async fn take(cluster: ClusterHandle, scope: Scope) -> Result<Self> {
        let id = format!("{:016x}", rand::random::<u64>());
        let created = TimestampMs::now();
        let mut catalog = cluster.catalog().await?;
        catalog.check_patterns(&scope.patterns)?;
        let earlier = scope.earlier.as_ref();
        let patterns = match earlier {
            Some(earlier) if scope.patterns.is_empty() => earlier.header.patterns.clone(),
            _ => scope.patterns,
        };
        catalog.select(&patterns);
        for warning in catalog.offsets_left_out() {
            cluster.admin.warn(warning);
        }

        let mut unsettled = cluster.unsettled(&catalog).await?;
        let brokers = cluster.brokers();
        let mut halves = Vec::new();
        if !unsettled.hides_transactions && std::mem::take(&mut unsettled.transactions) > 0 {
            for broker in &brokers {
                halves.push(cluster.open_halves(broker).await?);
            }
        }
        let backlogs = join_all(brokers.iter().map(|broker| cluster.backlog(broker))).await;
        let backlogs = backlogs.into_iter().collect::<Result<_, _>>()?;
        // A broker adds a stored message to its queue later. The ends must include such messages.
        cluster.until_all_dispatched().await?;

        // The earlier span of each queue, with the last message that any earlier backup has.
        let mut known = HashMap::new();
        for (span, count) in
            earlier.iter().flat_map(|e| e.header.spans.iter().zip(&e.trailer.counts))
        {
            known.insert(&span.queue, Span { after: count.last.or(span.after), ..span.clone() });
        }

        let from = scope.from;
        let until = scope.until;
        let queues = catalog.queues();
        let ends = cluster.all_ends(queues.clone()).await?;
        let spans = for_all(queues.into_iter().zip(ends), |(queue, ends)| {
            let cluster = cluster.clone();
            let log = LogId::new(&id, &queue);
            let earlier =
                known.get(&queue).cloned().zip(earlier.map(|summary| summary.header.created));
            async move { span(&cluster, queue, log, ends, from, until, earlier).await }
        });
        let spans = spans.await.into_iter().collect::<Result<_, _>>()?;

        let previous = earlier.map(|earlier| earlier.header.id.clone());
        let header = Header {
            id,
            previous,
            created,
            patterns,
            brokers,
            missing_brokers: cluster.left_out(),
            is_from_proxy: cluster.is_behind_proxy,
            catalog,
            spans,
        };
        Ok(Self { cluster, header, backlogs, halves, unsettled, from, until })
    }

    /// Reads the messages and writes the backup. `meter` counts the messages. After an error, or if
    /// the future is dropped, `out` gets no trailer.
    pub async fn write(
        mut self,
        out: Box<dyn Write + Send>,
        meter: &Arc<Meter>,
    ) -> Result<Written> {
        meter.start(self.header.spans.iter().map(Span::len).sum());

        // `None` says that the backup is complete.
        let (blocks, mut received) = mpsc::channel::<Option<Block>>(BLOCKS_AHEAD);
        let header = self.header.clone();
        let has_transactions = !self.halves.is_empty();
        let mut writing = spawn_blocking(move || {
            let mut encoder = Encoder::new(out, header, has_transactions)?;
            loop {
                match received.blocking_recv().ok_or(io::ErrorKind::Interrupted)? {
                    Some(block) => encoder.write(&block)?,
                    None => return encoder.finish(),
                }
            }
        });

        let mut purged = 0;
        let written = tokio::select! {
            written = &mut writing => written,
            read = self.read(&blocks, meter) => {
                purged = read?;
                drop(blocks.send(None).await);
                writing.await
            }
        };

        let summary = written.map_err(io::Error::other)??;
        Ok(Written { expired: summary.unread().saturating_sub(purged), purged, summary })
    }

    /// Sends all blocks, and returns the number of purged messages that they lack. A closed channel is no
    /// error here: the writer reports why it has ended.
    async fn read(
        &mut self,
        blocks: &mpsc::Sender<Option<Block>>,
        meter: &Arc<Meter>,
    ) -> Result<u64> {
        // An empty span can still follow a gap since the earlier backup, which must be counted.
        let has_work = |span: &Span| span.len() > 0 || !span.gap().is_empty();
        let mut spans =
            self.header.spans.iter().cloned().enumerate().filter(|(_, span)| has_work(span));
        let mut tasks = JoinSet::<Result<SpanOutcome>>::new();
        let mut admission = SpanAdmission::default();
        let mut ordered = BTreeMap::<_, Vec<SpanReader>>::new();
        let mut purged = 0;

        loop {
            while admission.has_capacity()
                && let Some((number, span)) = spans.next()
            {
                admission.begin(number, span.len());
                let reader = SpanReader {
                    cluster: self.cluster.clone(),
                    blocks: blocks.clone(),
                    meter: meter.clone(),
                    number,
                    next: span.from,
                    first: None,
                    sent_blocks: 0,
                    largest_record: 0,
                    gaps: vec![span.gap()],
                    span,
                };
                tasks.spawn(boxed(reader.read_unordered()));
            }

            let Some(ended) = tasks.join_next().await else { break };
            match ended.map_err(io::Error::other)?? {
                SpanOutcome::Complete { number, largest_record, purged: count } => {
                    admission.end(number, largest_record);
                    purged += count;
                }
                SpanOutcome::Ordered(reader) => {
                    admission.end(reader.number, reader.largest_record);
                    ordered.entry(reader.span.queue.topic.clone()).or_default().push(*reader)
                }
            }
        }

        // Queues with message groups or lite topics are read together, topic by topic, to keep
        // their order.
        for readers in ordered.into_values() {
            purged += read_merged(&self.cluster, readers).await?;
        }

        // The delayed messages follow all spans.
        let is_wanted = |message: &Waiting| {
            let stored = Record::decode(&message.record).map(|record| record.store_timestamp).ok();
            self.header.catalog.topics.contains_key(&message.queue.topic)
                && stored >= self.from
                && (self.until.is_none() || stored < self.until)
        };
        for (number, backlog) in self.backlogs.iter_mut().enumerate() {
            while let Some(mut messages) = backlog.next().await? {
                messages.retain(is_wanted);
                drop(blocks.send(Some(Block::Held(Hold::Delay, number, messages))).await);
            }
        }
        self.read_delivered_later(blocks).await?;
        self.read_open_transactions(blocks).await?;
        Ok(purged)
    }

    async fn read_open_transactions(&mut self, blocks: &mpsc::Sender<Option<Block>>) -> Result<()> {
        // Each check stores a half message again, so the time of its send counts.
        let is_wanted = |Waiting { queue, due: sent, .. }: &Waiting| {
            self.header.catalog.topics.contains_key(&queue.topic)
                && Some(*sent) >= self.from
                && self.until.is_none_or(|until| *sent < until)
        };
        for (number, halves) in self.halves.iter_mut().enumerate() {
            while let Some(mut messages) = halves.next().await? {
                messages.retain(is_wanted);
                drop(blocks.send(Some(Block::Held(Hold::Transaction, number, messages))).await);
            }
        }
        Ok(())
    }

    /// Sends the messages that still waited at the time `until`, and were delivered since. They are
    /// in their queues, after the spans. Their born times stand in for their first store times.
    async fn read_delivered_later(&self, blocks: &mpsc::Sender<Option<Block>>) -> Result<()> {
        let Some(until) = self.until else { return Ok(()) };
        let is_wanted = |record: &Record<'_>| {
            let born = record.born_timestamp;
            was_delayed(record) && Some(born) >= self.from && born < until
        };

        for (number, broker) in self.header.brokers.iter().enumerate() {
            if self.cluster.delay_queues(broker).await?.is_empty() {
                continue;
            }
            for Span { queue, to, .. } in &self.header.spans {
                // A retry has the born time of its original, however late it was stored.
                if queue.broker_name != *broker || self.header.catalog.owner(&queue.topic).is_some()
                {
                    continue;
                }
                let (_, end) = self.cluster.ends(queue).await?;
                let mut walk = Walk::new(&self.cluster, queue, *to..end.max(*to));
                while let Some(chunk) = walk.next().await? {
                    let mut messages = Vec::new();
                    for (record, _) in records(&chunk).filter(|(record, _)| is_wanted(record)) {
                        messages.push(as_waiting(queue, record)?);
                    }
                    if !messages.is_empty() {
                        drop(blocks.send(Some(Block::Held(Hold::Delay, number, messages))).await);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Whether the broker has stored `record` at the end of a delay.
fn was_delayed(record: &Record<'_>) -> bool {
    let names = [property::TIMER_OUT_MS, property::REAL_TOPIC];
    match property_values(record.properties, names) {
        [Some(_), _] => true,
        // The message of a transaction also comes from an internal topic.
        [None, Some(_)] => record.sys_flag & sys_flag::TRANSACTION_MASK == 0,
        [None, None] => false,
    }
}

/// Turns a delivered message of `queue` into a delayed one that is due at its store time.
fn as_waiting(queue: &MessageQueue, record: Record<'_>) -> io::Result<Waiting> {
    let queue_id = queue.queue_id.to_string();
    let destination = [
        (property::REAL_TOPIC, Some(queue.topic.as_str())),
        (property::REAL_QUEUE_ID, Some(queue_id.as_str())),
    ];
    let properties = with_properties(record.properties, &destination);
    let due = record.store_timestamp;

    let mut bytes = Vec::new();
    Record { properties: &properties, ..record }.encode(&mut bytes).map_err(io::Error::other)?;
    Ok(Waiting { record: bytes.into(), queue: queue.clone(), due, level: None })
}

/// Decides how many spans are read at the same time, by the bytes that their first responses are expected to have.
struct SpanAdmission {
    /// The expected bytes of each running span, by its number.
    running: HashMap<usize, u64>,
    /// Estimated length of a record. It rises at once, and falls by half after each span.
    record_len: u64,
}

impl Default for SpanAdmission {
    fn default() -> Self {
        Self { running: HashMap::new(), record_len: LARGEST_RESPONSE }
    }
}

impl SpanAdmission {
    fn has_capacity(&self) -> bool {
        self.running.values().sum::<u64>() < QUEUES_AT_ONCE as u64 * LARGEST_RESPONSE
    }

    fn begin(&mut self, number: usize, messages: u64) {
        let expected = messages.saturating_mul(self.record_len);
        self.running.insert(number, expected.clamp(SMALLEST_RESPONSE, LARGEST_RESPONSE));
    }

    fn end(&mut self, number: usize, largest_record: usize) {
        self.running.remove(&number);
        self.record_len = (self.record_len / 2).max(largest_record as u64);
    }
}

/// Sends the blocks of one span.
struct SpanReader {
    cluster: ClusterHandle,
    blocks: mpsc::Sender<Option<Block>>,
    meter: Arc<Meter>,
    number: usize,
    span: Span,
    /// The offset after the last message that was sent.
    next: QueueOffset,
    first: Option<Landmark>,
    sent_blocks: usize,
    largest_record: usize,
    gaps: Vec<Range<QueueOffset>>,
}

enum SpanOutcome {
    Complete {
        number: usize,
        largest_record: usize,
        purged: u64,
    },
    /// The rest has message groups or lite topics, and is merged with the other queues of its topic.
    Ordered(Box<SpanReader>),
}

impl SpanReader {
    async fn read_unordered(mut self) -> Result<SpanOutcome> {
        let cluster = self.cluster.clone();
        let Span { queue, from, to, .. } = self.span.clone();
        let mut walk = Walk::new(&cluster, &queue, from..to);
        while let Some(chunk) = walk.next().await? {
            let lens = records(&chunk).map(|(_, bytes)| bytes.len());
            self.largest_record = lens.fold(self.largest_record, usize::max);
            if has_keys(&chunk) {
                return Ok(SpanOutcome::Ordered(Box::new(self)));
            }
            self.send(chunk).await;
        }
        let Self { number, largest_record, .. } = self;
        Ok(SpanOutcome::Complete { number, largest_record, purged: self.finish().await? })
    }

    async fn send(&mut self, chunk: Bytes) {
        for (record, _) in records(&chunk) {
            self.first.get_or_insert_with(|| Landmark::of(&record));
            if self.next < record.queue_offset {
                self.gaps.push(self.next..record.queue_offset);
            }
            self.next = record.queue_offset.plus(1);
        }
        self.sent_blocks += 1;
        self.meter.add(records(&chunk).count() as u64);
        drop(self.blocks.send(Some(Block::Messages(self.number, chunk))).await);
    }

    /// Returns the number of purged messages that the blocks lack.
    async fn finish(mut self) -> Result<u64> {
        self.gaps.push(self.next..self.span.to);
        if self.sent_blocks > 1
            && let Some(first) = self.first
            && first.confirm(&self.cluster, &self.span.queue).await?.is_none()
        {
            return Err(CopyError::Replaced(self.span.queue));
        }
        Ok(self.cluster.count_purged(&self.span.queue, &self.gaps).await?)
    }
}

/// Sends the remaining blocks of one topic. Returns the number of purged messages that its spans lack.
async fn read_merged(cluster: &ClusterHandle, mut readers: Vec<SpanReader>) -> Result<u64> {
    let window = |reader: &SpanReader| {
        QueueWindow::new(reader.span.queue.clone(), reader.next..reader.span.to)
    };
    let mut windows = Vec::from_iter(readers.iter().map(window));
    let mut unsent = vec![BytesMut::new(); readers.len()];
    while !windows.iter().all(QueueWindow::is_exhausted) {
        let mut keep = |position: usize, bytes: Bytes| unsent[position].extend_from_slice(&bytes);
        let stages = next_stages(cluster, &mut windows, &BTreeMap::new(), &mut keep).await?;
        for (position, end) in stages.into_iter().flatten() {
            let len = len_before(&unsent[position], end);
            readers[position].send(unsent[position].split_to(len).freeze()).await;
        }
    }

    let mut purged = 0;
    for reader in readers {
        purged += reader.finish().await?;
    }
    Ok(purged)
}

/// Decides which part of `queue` the backup has. `earlier` is its span in the earlier backup, with
/// the last message that this and all backups before it have, and the time of that backup.
async fn span(
    cluster: &ClusterHandle,
    queue: MessageQueue,
    log: LogId,
    ends: (QueueOffset, QueueOffset),
    from: Option<TimestampMs>,
    until: Option<TimestampMs>,
    earlier: Option<(Span, TimestampMs)>,
) -> Result<Span, ClientError> {
    let (min, max) = ends;
    let offset_at = async |time: Option<TimestampMs>, otherwise: QueueOffset| {
        let Some(time) = time else { return Ok(otherwise) };
        if min >= max {
            return Ok(otherwise);
        }
        let session = cluster.admin.session();
        // The search reads a message to check its store time, and needs a group for that.
        let group = TOOLS_GROUP.into();
        let search = |_| first_offset_since(session, &group, &queue, time);
        cluster.with_retry(&queue.broker_name, search).await.map(|offset| offset.clamp(min, max))
    };

    let from = offset_at(from, min).await?;
    let to = offset_at(until, max).await?;
    let mut span = Span { queue, log, from, to: to.max(from), after: None };

    let Some((earlier, created)) = earlier else { return Ok(span) };
    // A queue that ends before the earlier span was replaced, and gets a new log id.
    if earlier.to > max {
        return Ok(span);
    }
    // A topic that was deleted and created again continues after the old messages.
    if let Some(last) = earlier.after.filter(|last| last.offset < min)
        && last.offset < cluster.origin(&span.queue).await?
    {
        return Ok(span);
    }
    // On Apache, it has newer messages at the same offsets.
    if earlier.to > min {
        let last = earlier.after.filter(|last| last.offset >= min);
        let bytes = cluster.record_at(&span.queue, last.map_or(min, |last| last.offset)).await?;
        let is_old = |stored| last.map_or(stored <= created, |last| stored == last.stored);
        if !records(&bytes).next().is_some_and(|(record, _)| is_old(record.store_timestamp)) {
            return Ok(span);
        }
    }

    span.from = earlier.to.max(min);
    Ok(Span { log: earlier.log, to: to.max(span.from), after: earlier.after, ..span })
}
