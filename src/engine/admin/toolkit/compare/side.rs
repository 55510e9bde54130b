//! One side of a comparison: a cluster at one moment, or what backups have recorded.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;

use super::fingerprint::{Fingerprint, Identity};
use super::sorter::{PAGE_LEN, Sorter, Tape};
use crate::toolkit::backup::Header;
use crate::toolkit::backup::format::{Block, Hold};
use crate::toolkit::copy::catalog::Catalog;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::Result;
use crate::toolkit::transfer::reading::{Walk, records};
use crate::toolkit::transfer::waiting::Waiting;
use rmq_protocol::names::{
    BrokerName, GroupName, MessageQueue, QueueOffset, RETRY_TOPIC_PREFIX, TopicName,
};
use rmq_util::tasks::spawn_blocking;

/// The tracks of delayed messages, by their topics and brokers.
type DelayedTracks = HashMap<TopicName, BTreeMap<BrokerName, usize>>;

/// The fingerprints of a backup and of those that continue it. A backup is read only once, so it
/// can come from a pipe.
#[derive(Default)]
pub struct Recording {
    identity: Identity,
    /// For each topic and broker, that of the newest backup which covers them. The same holds for
    /// `queues` and `delayed`.
    pub(super) catalog: Catalog,
    brokers: Vec<BrokerName>,
    /// Those of the newest backup come first, in the order of its spans.
    queues: Vec<Queue>,
    delayed: DelayedTracks,
    tracks: usize,
    fingerprints: Sorter,
}

#[derive(Clone)]
pub(super) struct Queue {
    pub(super) name: MessageQueue,
    pub(super) offsets: Range<i64>,
    /// The number under which a recording has the messages of the queue.
    pub(super) track: usize,
}

impl Recording {
    pub fn new(identity: Identity) -> Self {
        Self { identity, ..Self::default() }
    }

    /// Starts the next backup. Queues that were deleted since the one before it are forgotten.
    pub fn begin(&mut self, header: &Header) {
        let mut earlier: BTreeMap<_, _> =
            self.queues.drain(..).map(|q| (q.name.clone(), q)).collect();
        for span in &header.spans {
            self.tracks += 1;
            let (track, from) = match earlier.remove(&span.queue) {
                Some(queue) if span.after.is_some() => (queue.track, queue.offsets.start),
                _ => (self.tracks, span.from.0.max(0)),
            };
            let offsets = from..span.to.0.max(from);
            self.queues.push(Queue { name: span.queue.clone(), offsets, track });
        }

        // Keep what the backup does not cover.
        let superseded = header.supersedes(&self.catalog);
        earlier.retain(|queue, _| !superseded.includes(&queue.topic, &queue.broker_name));
        self.queues.extend(earlier.into_values());
        self.delayed.retain(|topic, tracks| {
            tracks.retain(|broker, _| !superseded.includes(topic, broker));
            !tracks.is_empty()
        });
        self.catalog = header.catalog_after(std::mem::take(&mut self.catalog));
        self.brokers = header.brokers.clone();
    }

    /// Adds a block of the current backup.
    pub fn add(&mut self, block: &Block) {
        match block {
            Block::Messages(span, bytes) => {
                for (record, _) in records(bytes) {
                    let message = Fingerprint::of(&record, self.queues[*span].track, self.identity);
                    self.fingerprints.push(message.by_place());
                }
            }
            Block::Held(Hold::Delay, _, messages) => self.add_delayed(messages),
            // Its producer can decide a transaction at any moment, so it is not compared.
            Block::Held(Hold::Transaction, ..) => {}
        }
    }

    fn add_delayed(&mut self, messages: &[Waiting]) {
        for Waiting { record, queue, due, .. } in messages {
            let of_topic = self.delayed.entry(queue.topic.clone()).or_default();
            let track = *of_topic.entry(queue.broker_name.clone()).or_insert_with(|| {
                self.tracks += 1;
                self.tracks
            });
            for (record, _) in records(record) {
                let message = Fingerprint::of(&record, track, self.identity);
                self.fingerprints.push(Fingerprint { offset: due.0, ..message }.by_place());
            }
        }
    }
}

/// The queues of a topic, and the offsets of groups in them.
#[derive(Clone, Default)]
pub(super) struct Topic {
    pub(super) queues: Vec<Queue>,
    /// For each group, an entry for each queue.
    pub(super) offsets: BTreeMap<GroupName, Vec<Option<i64>>>,
}

pub(super) struct Side {
    /// `None` for a backup.
    pub(super) cluster: Option<ClusterHandle>,
    pub(super) catalog: Catalog,
    pub(super) brokers: Vec<BrokerName>,
    pub(super) topics: BTreeMap<TopicName, Topic>,
    identity: Identity,
    delayed: DelayedTracks,
    /// Sorted by place.
    recorded: Tape,
}

/// Receives the messages of a side.
pub(super) type Sink<'s> = &'s (dyn Fn(Fingerprint) + Sync);

impl Side {
    /// Reads the delayed messages and then the ends of the queues, so that a message which is
    /// delivered meanwhile is seen at least once.
    pub(super) async fn of_cluster(
        cluster: &ClusterHandle,
        catalog: Catalog,
        by: Identity,
    ) -> Result<Self> {
        let mut recording = Recording { brokers: cluster.brokers(), ..Recording::new(by) };
        for broker in cluster.brokers() {
            let mut backlog = cluster.backlog(&broker).await?;
            while let Some(mut messages) = backlog.next().await? {
                messages.retain(|message| catalog.topics.contains_key(&message.queue.topic));
                recording.add_delayed(&messages);
            }
            cluster.until_dispatched(&broker).await?;
        }

        let names = catalog.queues();
        let ends = cluster.all_ends(names.clone()).await?;
        assert_eq!(names.len(), ends.len());
        for (name, (min, max)) in names.into_iter().zip(ends) {
            recording.queues.push(Queue { name, offsets: min.0..max.0, track: 0 });
        }
        Ok(Self { cluster: Some(cluster.clone()), ..Self::of_recording(recording, catalog).await? })
    }

    /// The part of `recording` that `catalog` has.
    pub(super) async fn of_recording(recording: Recording, catalog: Catalog) -> Result<Self> {
        let Recording { identity, brokers, queues, delayed, fingerprints, .. } = recording;
        let mut topics = BTreeMap::<_, Topic>::new();
        let mut numbers = HashMap::new();
        for queue in
            queues.into_iter().filter(|queue| catalog.topics.contains_key(&queue.name.topic))
        {
            let topic = topics.entry(queue.name.topic.clone()).or_default();
            numbers.insert(queue.name.clone(), topic.queues.len());
            topic.queues.push(queue);
        }

        for consumed in &catalog.offsets {
            if let Some((topic, at)) =
                topics.get_mut(&consumed.queue.topic).zip(numbers.get(&consumed.queue))
            {
                let offsets = topic.offsets.entry(consumed.group.clone()).or_default();
                offsets.resize(topic.queues.len(), None);
                offsets[*at] = Some(consumed.offset.0);
            }
        }

        // A group reads its retries from the start, also before it has an offset for them.
        for (name, topic) in &mut topics {
            if name.starts_with(RETRY_TOPIC_PREFIX)
                && let Some((group, _)) = catalog.owner(name)
                && catalog.groups.contains_key(group)
                && topic.queues.iter().any(|queue| !queue.offsets.is_empty())
            {
                topic.offsets.entry(group.into()).or_default().resize(topic.queues.len(), None);
            }
        }

        // Sorting can use the disk, so it runs on a thread that may block.
        let recorded = spawn_blocking(move || fingerprints.sorted()?.into_tape());
        let recorded = recorded.await.map_err(io::Error::other)??;
        Ok(Self { cluster: None, catalog, brokers, topics, identity, delayed, recorded })
    }

    /// Reads the messages that `queue` has at these offsets.
    pub(super) async fn read(&self, queue: &Queue, part: Range<i64>, sink: Sink<'_>) -> Result<()> {
        let Some(cluster) = &self.cluster else {
            return self.replay(queue.track, part, sink).await;
        };
        let mut walk =
            Walk::new(cluster, &queue.name, QueueOffset(part.start)..QueueOffset(part.end));
        while let Some(chunk) = walk.next().await? {
            for (record, _) in records(&chunk).filter(|(r, _)| part.contains(&r.queue_offset.0)) {
                sink(Fingerprint::of(&record, 0, self.identity));
            }
        }
        Ok(())
    }

    pub(super) fn has_delayed(&self, topic: &str) -> bool {
        self.delayed.contains_key(topic)
    }

    pub(super) async fn read_delayed(&self, topic: &str, sink: Sink<'_>) -> Result<()> {
        for track in self.delayed.get(topic).into_iter().flat_map(BTreeMap::values) {
            self.replay(*track, 0..i64::MAX, sink).await?;
        }
        Ok(())
    }

    async fn replay(&self, track: usize, part: Range<i64>, sink: Sink<'_>) -> Result<()> {
        let rank = |offset| self.recorded.rank(Fingerprint::lowest(track, offset).by_place());
        let mut rest = rank(part.start)?..rank(part.end)?;
        while !rest.is_empty() {
            let page = self.recorded.take(&mut rest, PAGE_LEN)?;
            page.into_iter().map(Fingerprint::from_place).for_each(sink);
            // Lets Ctrl-C interrupt a long replay.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
