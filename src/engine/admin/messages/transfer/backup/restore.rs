//! Restores a backup into a running cluster. A restore that is repeated sends only what is missing.

use std::collections::HashMap;
use std::io::{self, Read};
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::create::{BLOCKS_AHEAD, QUEUES_AT_ONCE};
use super::format::{Block, Decoder};
use super::{Header, Span};
use crate::engine::admin::for_all;
use crate::engine::admin::messages::transfer::copy::Meter;
use crate::engine::admin::messages::transfer::copy::catalog::Catalog;
use crate::engine::admin::messages::transfer::copy::names::Names;
use crate::engine::admin::messages::transfer::copy::offsets::Consumed;
use crate::engine::admin::messages::transfer::copy::origin::LogId;
use crate::engine::admin::messages::transfer::copy::placement::Placement;
use crate::engine::admin::messages::transfer::copy::timers::Timers;
use crate::engine::admin::messages::transfer::copy::writer::Writer;
use crate::engine::admin::messages::transfer::error::{CopyError, Result};
use crate::engine::admin::messages::transfer::reading::records;
use crate::engine::admin::messages::transfer::site::Site;
use crate::engine::protocol::names::{GroupName, MessageQueue, TopicName};
use crate::engine::util::generics::{boxed, spawn_blocking};

/// What to restore, and how.
#[derive(Clone, Default)]
pub(crate) struct Options {
    /// Names of topics in the backup, in which `*` is any text; none for all.
    pub(crate) patterns: Vec<String>,
    pub(crate) names: Names,
    /// Whether the topics may have other messages.
    pub(crate) appends: bool,
}

/// What a restore has done.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// Messages that were sent.
    pub(crate) messages: u64,
    /// Messages that the target already had.
    pub(crate) present: u64,
    pub(crate) delayed: u64,
    /// Delayed messages that are due later than the target can delay them.
    pub(crate) too_late: u64,
    /// Groups whose offsets were not set, because they have members.
    pub(crate) online: Vec<GroupName>,
}

/// A restore that has changed nothing yet.
pub(crate) struct Restore {
    target: Site,
    catalog: Catalog,
    names: Arc<Names>,
    placement: Placement,
    /// By the numbers of the restored spans. A writer is missing while it writes.
    writers: HashMap<usize, Writer>,
    /// The log and the queue in the target, by the queues of the backup.
    logs: HashMap<MessageQueue, (LogId, MessageQueue)>,
    /// The messages in the restored spans, and how many of them the target has.
    pub(crate) total: u64,
    pub(crate) present: u64,
    /// Retry and dead-letter topics with messages that belong to the old name of a topic.
    pub(crate) left_out: Vec<TopicName>,
}

impl Restore {
    /// Decides where each queue goes, and finds what an earlier attempt has restored.
    pub(crate) async fn plan(target: &Site, header: &Header, options: &Options) -> Result<Self> {
        let (mut catalog, mut names) = (header.catalog.clone(), options.names.clone());
        catalog.check_patterns(&options.patterns)?;
        catalog.select(&options.patterns);
        let mut left_out = names.complete(&mut catalog)?;
        left_out.retain(|topic| {
            header.spans.iter().any(|span| span.queue.topic == *topic && span.len() > 0)
        });
        let placement = Placement::new(target, &catalog, &names).await?;
        target.until_all_dispatched().await?;
        let names = Arc::new(names);
        let placed = header.spans.iter().enumerate();
        let placed =
            placed.filter_map(|(at, span)| Some((at, span, placement.queues.get(&span.queue)?)));
        let opened = for_all(placed.collect::<Vec<_>>(), |(at, span, queue)| {
            let opening = Opening {
                target: target.clone(),
                names: names.clone(),
                is_new: placement.new_queues.contains(queue),
                appends: options.appends,
                own_log: LogId::new(&header.id, &span.queue),
            };
            let (span, queue) = (span.clone(), queue.clone());
            async move {
                opening.open(&span, queue.clone()).await.map(|writer| (at, span, queue, writer))
            }
        });
        let (mut writers, mut logs, mut total, mut present) =
            (HashMap::new(), HashMap::new(), 0_u64, 0_u64);
        for opened in opened.await {
            let (at, span, queue, writer) = opened?;
            let done = writer.last().map_or(0, |last| last.offset.plus(1).since(span.from).max(0));
            total = total.saturating_add(span.len());
            present = present.saturating_add(span.len().min(done as u64));
            logs.insert(span.queue, (writer.log().clone(), queue));
            writers.insert(at, writer);
        }
        let target = target.clone();
        Ok(Self { target, catalog, names, placement, writers, logs, total, present, left_out })
    }

    /// The numbers of topics and groups.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.catalog.topics.len(), self.catalog.groups.len())
    }

    /// Restores the rest of `file`; its delayed messages only `with_delayed`. `meter` counts messages.
    pub(crate) async fn run(
        mut self,
        mut file: Decoder<impl Read + Send + 'static>,
        with_delayed: bool,
        meter: &Arc<Meter>,
    ) -> Result<Restored> {
        meter.start(self.total);
        self.placement.create(&self.target).await?;
        let (sender, mut blocks) = mpsc::channel(BLOCKS_AHEAD);
        let reading = spawn_blocking(move || -> Result<()> {
            while let Some(block) = file.next()?
                && sender.blocking_send(block).is_ok()
            {}
            Ok(())
        });
        let mut writes = Writes { idle: std::mem::take(&mut self.writers), ..Writes::default() };
        let mut timers = Timers::new(&self.target, &self.placement, &self.names);
        while let Some(block) = blocks.recv().await {
            match block {
                Block::Messages(span, bytes) => writes.start(span, bytes, meter.clone()).await?,
                Block::Delayed(_, messages) if with_delayed => {
                    // An overdue message is delivered at once, and belongs after the copies.
                    writes.finish().await?;
                    timers.send(&messages).await?;
                }
                Block::Delayed(..) => {}
            }
        }
        writes.finish().await?;
        reading.await.map_err(io::Error::other)??;
        let online = self.target.carry_offsets(self.consumed()).await?.into_iter().collect();
        let Timers { sent: delayed, too_late, .. } = timers;
        Ok(Restored {
            messages: writes.sent,
            present: writes.read - writes.sent,
            delayed,
            too_late,
            online,
        })
    }

    fn consumed(&self) -> Vec<Consumed> {
        let placed = self.catalog.offsets.iter().filter_map(|own| {
            let (log, queue) = self.logs.get(&own.queue)?.clone();
            let group = self.names.group(&own.group);
            Some(Consumed { group, queue, log, offset: own.offset, rewinds: false })
        });
        placed.collect()
    }
}

/// What is needed to open the writer of a span.
struct Opening {
    target: Site,
    names: Arc<Names>,
    is_new: bool,
    appends: bool,
    /// The log of a span that continues no other.
    own_log: LogId,
}

impl Opening {
    async fn open(self, span: &Span, queue: MessageQueue) -> Result<Writer> {
        let open = |log| {
            Writer::open(self.target.clone(), (log, queue.clone()), self.names.clone(), self.is_new)
        };
        let writer = open(span.log.clone()).await?;
        let last = writer.last().map(|last| last.offset);
        let has_gap = last < span.after.map(|after| after.offset);
        if span.len() == 0 || (last.is_some() && !has_gap) {
            return Ok(writer);
        }
        match (has_gap, self.appends) {
            (true, false) => Err(CopyError::Gap(queue.topic)),
            // Under the shared id, these copies would hide that the earlier messages are missing.
            (true, true) => open(self.own_log.clone()).await,
            (false, false) if !self.is_new => {
                let (min, max) = self.target.ends(&queue).await?;
                if min < max { Err(CopyError::Occupied(queue.topic)) } else { Ok(writer) }
            }
            (false, _) => Ok(writer),
        }
    }
}

/// Writes blocks of several queues at a time, and those of one queue in order.
#[derive(Default)]
struct Writes {
    idle: HashMap<usize, Writer>,
    busy: Vec<usize>,
    tasks: JoinSet<(usize, Writer, Result<u64>)>,
    read: u64,
    sent: u64,
}

impl Writes {
    /// Starts to write `bytes`, unless the span is not restored.
    async fn start(&mut self, span: usize, bytes: bytes::Bytes, meter: Arc<Meter>) -> Result<()> {
        while self.busy.contains(&span) || self.busy.len() >= QUEUES_AT_ONCE {
            self.finish_one().await?;
        }
        let Some(mut writer) = self.idle.remove(&span) else { return Ok(()) };
        let count = records(&bytes).count() as u64;
        self.read += count;
        self.busy.push(span);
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
            self.busy.retain(|busy| *busy != span);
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
