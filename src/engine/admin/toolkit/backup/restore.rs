//! Restores a backup into a running cluster. A restore that is repeated sends only what is missing.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io::{self, Read};
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};

use super::create::{BLOCKS_AHEAD, QUEUES_AT_ONCE};
use super::format::{Block, Decoder, Hold};
use super::{Header, Span};
use crate::for_all;
use crate::toolkit::copy::Meter;
use crate::toolkit::copy::catalog::Catalog;
use crate::toolkit::copy::halves::Halves;
use crate::toolkit::copy::merge::key_of;
use crate::toolkit::copy::names::Names;
use crate::toolkit::copy::offsets::{Carried, Consumed, Copied};
use crate::toolkit::copy::origin::LogId;
use crate::toolkit::copy::placement::Placement;
use crate::toolkit::copy::retries::RetryQueue;
use crate::toolkit::copy::state_records::DEFAULT_NAME;
use crate::toolkit::copy::timers::Timers;
use crate::toolkit::copy::writer::Writer;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::reading::records;
use crate::toolkit::transfer::waiting::Waiting;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::names::{BrokerName, MessageQueue, PhysicalOffset, TopicName};
use rmq_util::tasks::{boxed, spawn_blocking};

/// What to restore, and how.
#[derive(Clone, Default)]
pub struct Options {
    /// Names of topics in the backup, in which `*` is any text; none for all.
    pub patterns: Vec<String>,
    pub names: Names,
    /// Whether the topics may have other messages.
    pub appends: bool,
    /// Whether [`Options::check`] has accepted the whole chain. A single file may then lack what they name.
    pub is_checked: bool,
}

impl Options {
    /// Fails if the `catalog` of a chain lacks a topic or a group that these options name.
    pub fn check(&self, mut catalog: Catalog) -> Result<()> {
        catalog.check_patterns(&self.patterns)?;
        catalog.select(&self.patterns);
        self.names.clone().complete(&mut catalog).map(drop)
    }
}

/// What a restore has done.
#[derive(Debug, Default)]
pub struct Restored {
    /// Messages that were sent.
    pub messages: u64,
    /// Messages that the target already had.
    pub present: u64,
    pub delayed: u64,
    /// Half messages that were sent.
    pub transactions: u64,
    /// Delayed messages that are due later than the target can delay them.
    pub too_late: u64,
    pub carried: Carried,
    /// The parents with lite topics whose messages are not in order in the file.
    pub disordered: BTreeSet<TopicName>,
    /// See [`Restore::left_out`].
    pub left_out: BTreeSet<TopicName>,
}

/// The state that the restore of one file passes to the restore of the next file.
#[derive(Default)]
pub struct Chain {
    /// By the queues of the target.
    writers: BTreeMap<MessageQueue, Writer>,
    consumed: Consumed,
    unfit_retry_queues: BTreeSet<RetryQueue>,
    /// The files that have unsent delayed messages, by the ids of their backups.
    files: HashMap<String, RestoredFile>,
}

/// A file of a chain whose queues are restored.
struct RestoredFile {
    /// The whole catalog of the file.
    catalog: Catalog,
    names: Arc<Names>,
    placement: Placement,
    /// The topics and brokers with delayed messages that are neither sent nor superseded.
    unsent: BTreeSet<(TopicName, BrokerName)>,
}

impl Chain {
    /// Drops the delayed messages that the backup with `header` supersedes.
    fn supersede(&mut self, header: &Header) {
        self.files.retain(|_, file| {
            let superseded = header.supersedes(&file.catalog);
            file.unsent.retain(|(topic, broker)| !superseded.includes(topic, broker));
            !file.unsent.is_empty()
        });
    }

    /// Sends the delayed and half messages of an earlier `file` that no later file covers, if it has any.
    /// Must follow the last file, so that no delivery gets between the copies in a queue.
    pub async fn send_delayed(
        &mut self,
        target: &ClusterHandle,
        file: Decoder<impl Read + Send + 'static>,
    ) -> Result<Restored> {
        let Some(RestoredFile { names, placement, unsent, .. }) = self.files.get(&file.header().id)
        else {
            return Ok(Restored::default());
        };
        let mut held = HeldMessages::new(target, placement, names);
        let (mut blocks, reading) = read(file, (), |(), _| ());
        while let Some(block) = blocks.recv().await {
            if let Block::Held(hold, _, mut messages) = block {
                messages.retain(|message| unsent.contains(&destination(message)));
                held.send(hold, &messages, &mut self.writers).await?;
            }
        }
        reading.await.map_err(io::Error::other)??;
        Ok(held.restored())
    }

    /// Returns the queues with restored retries that gRPC and POP consumers do not receive.
    pub async fn stranded_retries(&self, target: &ClusterHandle) -> Result<Vec<RetryQueue>> {
        target.with_stranded_retries(self.unfit_retry_queues.clone()).await
    }
}

/// Sends the messages that a broker is to hold back.
struct HeldMessages<'h> {
    timers: Timers<'h>,
    halves: Halves<'h>,
}

impl<'h> HeldMessages<'h> {
    fn new(target: &'h ClusterHandle, placement: &'h Placement, names: &'h Names) -> Self {
        Self {
            timers: Timers::new(target, placement, names),
            halves: Halves::new(target, placement, names),
        }
    }

    async fn send(
        &mut self,
        hold: Hold,
        messages: &[Waiting],
        writers: &mut BTreeMap<MessageQueue, Writer>,
    ) -> Result<()> {
        match hold {
            Hold::Delay => self.timers.send(messages, writers).await,
            Hold::Transaction => self.halves.send(messages, writers).await,
        }
    }

    fn restored(self) -> Restored {
        let Timers { sent: delayed, too_late, .. } = self.timers;
        Restored { delayed, too_late, transactions: self.halves.sent, ..Restored::default() }
    }
}

fn destination(Waiting { queue, .. }: &Waiting) -> (TopicName, BrokerName) {
    (queue.topic.clone(), queue.broker_name.clone())
}

/// A restore that has changed nothing yet.
pub struct Restore {
    target: ClusterHandle,
    catalog: Catalog,
    names: Arc<Names>,
    placement: Placement,
    spans: Vec<Span>,
    /// By the numbers of the restored spans.
    writers: HashMap<usize, Writer>,
    /// Retry and dead-letter topics with messages that belong to the old name of a topic.
    pub left_out: BTreeSet<TopicName>,
    /// Like `left_out`, for topics whose queues are empty. Retries can still wait for them.
    empty_left_out: BTreeSet<TopicName>,
}

impl Restore {
    /// Decides where each queue goes, and finds what an earlier attempt has restored.
    pub async fn plan(
        target: &ClusterHandle,
        header: &Header,
        options: &Options,
        chain: &mut Chain,
    ) -> Result<Self> {
        let mut catalog = header.catalog.clone();
        let mut names = options.names.clone();
        if !options.is_checked {
            options.check(catalog.clone())?;
        }
        catalog.select(&options.patterns);
        names.topics.retain(|old, _| catalog.topics.contains_key(old.as_str()));
        names.groups.retain(|old, _| catalog.groups.contains_key(old.as_str()));
        // This also removes from `catalog` the retry and dead-letter topics of groups that keep
        // their names, but consume a renamed topic.
        let (left_out, empty_left_out) =
            names.complete(&mut catalog)?.into_iter().partition(|topic| {
                header.spans.iter().any(|span| span.queue.topic == *topic && span.len() > 0)
            });

        // Restores share the placement records of the mirror with the default name.
        let placement = Placement::new(target, DEFAULT_NAME, &catalog, &names).await?;
        // The search for earlier copies must see all messages that the target has stored.
        target.until_all_dispatched().await?;
        let names = Arc::new(names);

        let mut slowest = HashMap::new();
        for group_offset in &catalog.offsets {
            let lowest = slowest.entry(&group_offset.queue).or_insert(group_offset.offset.0);
            *lowest = group_offset.offset.0.min(*lowest);
        }

        let openings = header.spans.iter().enumerate().filter_map(|(at, span)| {
            let queue = placement.queues.get(&span.queue)?.clone();
            let earlier =
                chain.writers.remove(&queue).filter(|writer| writer.target_queue.log == span.log);
            let opening = WriterOpener {
                target: target.clone(),
                names: names.clone(),
                is_new: placement.new_queues.contains(&queue),
                appends: options.appends,
                own_log: LogId::new(&header.id, &span.queue),
                slowest: slowest.get(&span.queue).copied(),
            };
            let span = span.clone();
            Some(async move { Ok((at, opening.open(&span, queue, earlier).await?)) })
        });
        let writers = for_all(openings, |open| open).await.into_iter().collect::<Result<_>>()?;

        let target = target.clone();
        let spans = header.spans.clone();
        Ok(Self { target, catalog, names, placement, spans, writers, left_out, empty_left_out })
    }

    /// The numbers of topics and groups.
    pub fn size(&self) -> (usize, usize) {
        (self.catalog.topics.len(), self.catalog.groups.len())
    }

    /// The number of messages in the restored spans, and how many of them the target lacks.
    pub fn messages(&self) -> (u64, u64) {
        let mut total = 0_u64;
        let mut lacking = 0_u64;
        for (at, writer) in &self.writers {
            let span = &self.spans[*at];
            total = total.saturating_add(span.len());
            lacking = lacking.saturating_add(missing(span, writer));
        }
        (total, lacking)
    }

    /// Finds the messages of `file` that the target has by other means. Changes nothing.
    pub async fn search(&mut self, file: Decoder<impl Read + Send + 'static>) -> Result<()> {
        let can_find = |(at, writer): (&usize, &Writer)| {
            writer.target_queue.has_foreign() && missing(&self.spans[*at], writer) > 0
        };
        if !self.writers.iter().any(can_find) {
            return Ok(());
        }

        let (mut blocks, reading) = read(file, (), |(), _| ());
        while let Some(block) = blocks.recv().await {
            if let Block::Messages(span, bytes) = block
                && let Some(writer) = self.writers.get_mut(&span)
            {
                writer.target_queue.missing(&bytes).await?;
            }
        }
        reading.await.map_err(io::Error::other)?
    }

    /// Whether [`Restore::find_waiting_retries`] can find any.
    pub fn may_leave_out_waiting_retries(&self) -> bool {
        !self.empty_left_out.is_empty()
    }

    /// Adds the topics to `left_out` for which `file` has only waiting retries. For a dry run, because
    /// [`Restore::run`] finds them too.
    pub async fn find_waiting_retries(
        &mut self,
        file: Decoder<impl Read + Send + 'static>,
    ) -> Result<()> {
        let (mut blocks, reading) = read(file, (), |(), _| ());
        while let Some(block) = blocks.recv().await {
            if let Block::Held(_, _, messages) = block {
                self.left_out.extend(take_topics(&mut self.empty_left_out, &messages));
            }
        }
        reading.await.map_err(io::Error::other)?
    }

    /// Fails if the first copies for a queue would follow other or newer messages. Retry and
    /// dead-letter topics are exempt, because a group uses them for all its topics.
    pub fn check_vacant(&self) -> Result<()> {
        for (at, writer) in &self.writers {
            let span = &self.spans[*at];
            let target_queue = &writer.target_queue;
            let begins = target_queue.last.is_none() && missing(span, writer) > 0;
            let has_newer =
                target_queue.alignment.lock().to_target.gap(span.from.0).end < span.to.0;
            if begins
                && (has_newer || target_queue.has_foreign())
                && self.catalog.owner(&span.queue.topic).is_none()
            {
                return Err(CopyError::Occupied(self.names.topic(&span.queue.topic).into()));
            }
        }
        Ok(())
    }

    /// Restores the rest of `file`; delayed messages and offsets only if it `is_last`. `meter` counts
    /// messages. `watch` sees each block, with `watcher`.
    pub async fn run<W: Send + 'static>(
        mut self,
        (file, is_last): (Decoder<impl Read + Send + 'static>, bool),
        chain: &mut Chain,
        (watcher, watch): (W, Watch<W>),
        meter: &Arc<Meter>,
    ) -> Result<(Restored, W)> {
        let header = file.header().clone();
        chain.supersede(&header);
        meter.start(self.messages().0);
        self.placement.create(&self.target).await?;
        // An offset from a deleted topic would look like progress once the copies are there.
        self.target.reset_stale_offsets(self.placement.queues.values().collect()).await?;

        let (mut blocks, reading) = read(file, watcher, watch);
        let mut writes = Writes { idle: std::mem::take(&mut self.writers), ..Writes::default() };
        let mut order = LiteOrder::default();
        // A backup has all blocks of queues first, and then those of delayed messages.
        let mut block = blocks.recv().await;
        while let Some(Block::Messages(span, bytes)) = block {
            let queue = &self.spans[span].queue;
            if self.placement.queues.contains_key(queue) {
                order.check(queue, &bytes);
            }
            writes.start(span, bytes, meter.clone()).await?;
            block = blocks.recv().await;
        }
        writes.finish().await?;

        let placed = |at: usize| self.placement.queues[&self.spans[at].queue].clone();
        chain.writers.extend(writes.idle.into_iter().map(|(at, writer)| (placed(at), writer)));

        let mut held = HeldMessages::new(&self.target, &self.placement, &self.names);
        let mut unsent = BTreeSet::new();
        while let Some(current) = block {
            let Block::Held(hold, _, messages) = current else {
                return Err(io::Error::other("its blocks are not in order").into());
            };
            self.left_out.extend(take_topics(&mut self.empty_left_out, &messages));
            if is_last {
                held.send(hold, &messages, &mut chain.writers).await?;
            } else {
                unsent.extend(messages.iter().map(destination));
            }
            block = blocks.recv().await;
        }
        let watcher = reading.await.map_err(io::Error::other)??;

        self.update_chain_offsets(&header, chain);
        let carried = if is_last {
            // `None` says that this is a restore, and no mirror.
            self.target.carry_offsets(None, &chain.consumed).await?
        } else {
            Carried::default()
        };

        let held = held.restored();
        let Self { names, placement, left_out, .. } = self;
        chain.unfit_retry_queues.extend(placement.unfit_retry_queues.iter().cloned());
        if !unsent.is_empty() {
            let file = RestoredFile { catalog: header.catalog, names, placement, unsent };
            chain.files.insert(header.id, file);
        }

        let messages = writes.sent;
        let present = writes.read - writes.sent;
        let disordered = order.disordered;
        let restored = Restored { messages, present, carried, disordered, left_out, ..held };
        Ok((restored, watcher))
    }

    /// Replaces the offsets from earlier files with those of this file, in the restored queues.
    fn update_chain_offsets(&self, header: &Header, Chain { writers, consumed, .. }: &mut Chain) {
        // A backup through a proxy has no offsets.
        if !header.is_from_proxy {
            let queues: BTreeSet<_> = self.placement.queues.values().collect();
            consumed.offsets.retain(|(_, queue), _| !queues.contains(queue));
        }
        consumed.offsets.extend(self.catalog.offsets.iter().filter_map(|offset| {
            let queue = self.placement.queues.get(&offset.queue)?.clone();
            Some(((self.names.group(&offset.group), queue), offset.offset.0))
        }));

        for (source, queue) in &self.placement.queues {
            consumed.sources.insert(queue.clone(), source.clone());
        }
        consumed.groups.extend(self.catalog.groups.keys().map(|group| self.names.group(group)));
        consumed.queues.extend(writers.iter().map(|(queue, Writer { target_queue, .. })| {
            let is_outdated = target_queue.is_source && target_queue.last.is_none();
            (queue.clone(), Copied { alignment: target_queue.alignment.clone(), is_outdated })
        }));
    }
}

/// Removes the topics for which `messages` wait from `topics`, and returns them.
fn take_topics(topics: &mut BTreeSet<TopicName>, messages: &[Waiting]) -> Vec<TopicName> {
    messages.iter().filter_map(|message| topics.take(&message.queue.topic)).collect()
}

/// The number of messages in `span` that the target is not known to have.
fn missing(span: &Span, Writer { target_queue, .. }: &Writer) -> u64 {
    target_queue.alignment.lock().to_target.unmapped(span.from.0.max(target_queue.floor)..span.to.0)
}

type Watch<W> = fn(&mut W, &Block);

/// Decodes `file` on a thread, which returns `watcher` at the end.
fn read<W: Send + 'static>(
    mut file: Decoder<impl Read + Send + 'static>,
    mut watcher: W,
    watch: Watch<W>,
) -> (mpsc::Receiver<Block>, JoinHandle<Result<W>>) {
    let (sender, blocks) = mpsc::channel(BLOCKS_AHEAD);
    let reading = spawn_blocking(move || {
        while let Some(block) = file.next_block()? {
            watch(&mut watcher, &block);
            sender.blocking_send(block).map_err(|_| io::Error::from(io::ErrorKind::Interrupted))?;
        }
        Ok(watcher)
    });
    (blocks, reading)
}

/// What is needed to open the writer of a span.
struct WriterOpener {
    target: ClusterHandle,
    names: Arc<Names>,
    is_new: bool,
    appends: bool,
    /// The log of a span that continues no other.
    own_log: LogId,
    /// The lowest offset of a group in the queue.
    slowest: Option<i64>,
}

impl WriterOpener {
    /// Returns the writer that restores `span` into `queue`. Reuses `earlier`, the writer of the
    /// previous backup. Unless the restore appends, fails if the target lacks messages of the
    /// earlier backups that `span` continues.
    async fn open(
        self,
        span: &Span,
        queue: MessageQueue,
        earlier: Option<Writer>,
    ) -> Result<Writer> {
        let open = |log| {
            Writer::open(self.target.clone(), log, queue.clone(), self.names.clone(), self.is_new)
        };
        let (mut writer, slowest) = match earlier {
            Some(writer) => (writer, None),
            None => (open(span.log.clone()).await?, self.slowest),
        };
        writer.names = self.names.clone();

        // `after` is the last message that the earlier backups have of this queue.
        let Some(after) = span.after.map(|after| after.offset.0) else { return Ok(writer) };
        let target_queue = &writer.target_queue;
        // Messages before `floor` have expired in the target, and do not count as missing.
        let lacks = |at| {
            at >= target_queue.floor && target_queue.alignment.lock().to_target.get(at).is_none()
        };
        let has_gap = span.len() > 0 && lacks(after);
        // Only the earlier files can tell whether a group needs one of the other messages.
        let is_unclear = slowest.filter(|at| *at <= after && lacks(*at)).is_some_and(|at| {
            let alignment = target_queue.alignment.lock();
            alignment.foreign(0) > alignment.foreign(alignment.limit(at))
        });

        if self.appends {
            // Under the shared id, the earlier messages could later count as expired.
            return if has_gap { open(self.own_log.clone()).await } else { Ok(writer) };
        }
        if has_gap || is_unclear {
            return Err(CopyError::Gap(queue.topic));
        }
        Ok(writer)
    }
}

/// Finds the lite topics that a backup has out of order. Earlier versions do not merge the queues.
#[derive(Default)]
struct LiteOrder {
    /// The last message of each lite topic.
    last: HashMap<BrokerName, HashMap<u64, PhysicalOffset>>,
    disordered: BTreeSet<TopicName>,
}

impl LiteOrder {
    fn check(&mut self, queue: &MessageQueue, bytes: &[u8]) {
        let last = self.last.entry(queue.broker_name.clone()).or_default();
        for (record, _) in records(bytes) {
            if property_value(record.properties, property::LITE_TOPIC).is_some()
                && let Some(key) = key_of(&record)
                && last.insert(key, record.physical_offset) > Some(record.physical_offset)
            {
                self.disordered.insert(queue.topic.clone());
            }
        }
    }
}

/// Writes several blocks at a time. Blocks that share a queue, a message group or a lite topic keep their order.
#[derive(Default)]
struct Writes {
    idle: HashMap<usize, Writer>,
    /// The keys in the blocks that are being written, by span.
    busy: HashMap<usize, HashSet<u64>>,
    tasks: JoinSet<(usize, Writer, Result<u64>)>,
    read: u64,
    sent: u64,
}

impl Writes {
    /// Starts to write `bytes`, unless the span is not restored.
    async fn start(&mut self, span: usize, bytes: bytes::Bytes, meter: Arc<Meter>) -> Result<()> {
        let keys = HashSet::from_iter(records(&bytes).filter_map(|(record, _)| key_of(&record)));
        while self.busy.contains_key(&span)
            || self.busy.len() >= QUEUES_AT_ONCE
            || self.busy.values().any(|busy| !busy.is_disjoint(&keys))
        {
            self.finish_one().await?;
        }

        let Some(mut writer) = self.idle.remove(&span) else { return Ok(()) };
        let count = records(&bytes).count() as u64;
        self.read += count;
        self.busy.insert(span, keys);
        self.tasks.spawn(boxed(async move {
            let sent = writer.write(&bytes).await;
            meter.add(count);
            (span, writer, sent)
        }));
        Ok(())
    }

    async fn finish_one(&mut self) -> Result<()> {
        if let Some(ended) = self.tasks.join_next().await {
            let (span, writer, sent) = ended.map_err(io::Error::other)?;
            self.busy.remove(&span);
            self.idle.insert(span, writer);
            self.sent += sent?;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        while !self.busy.is_empty() {
            self.finish_one().await?;
        }
        Ok(())
    }
}
