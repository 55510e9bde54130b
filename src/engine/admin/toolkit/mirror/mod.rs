//! Copies a cluster into another one continuously, with the offsets of its groups (`docs/backup.md`).
//!
//! A task follows each queue. After each [`Mirror::pause`], the owner calls [`Mirror::step`], which finds
//! new topics, restarts failed tasks and translates offsets. A step does not wait for the target,
//! so that the lag stays current while a broker of the target is down.

mod deliveries;
mod finish;
mod follower;
pub(crate) mod preview;
mod sequencer;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use self::deliveries::UnsettledGroups;
use self::follower::{Follower, MirrorContext, QUEUES_AT_ONCE};
use super::copy::Meter;
use super::copy::catalog::Catalog;
use super::copy::merge::NO_END;
use super::copy::names::Names;
use super::copy::offsets::{Carried, Consumed, Copied};
use super::copy::origin::LogId;
use super::copy::placement::Placement;
use super::transfer::cluster_handle::{ClusterHandle, is_temporary};
use super::transfer::error::{CopyError, Result};
use crate::for_all;
use rmq_protocol::names::{GroupName, MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn;
use rmq_util::text::INPUT_LOG;

/// The pause between two steps grows by a second with each such number of queues, because a step visits them all.
const QUEUES_PER_SECOND: usize = 10_000;
/// Topics and groups are compared after this number of pauses.
const PAUSES_PER_DISCOVERY: u32 = 5;
/// A follower that fails this often at the same offset ends the mirror.
const MAX_FAILURES: u32 = 3;
/// Longest wait for the sends in flight when the mirror stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How far the target is behind the source.
#[derive(Clone, Debug, Default)]
pub struct Lag {
    /// Messages that this process has copied.
    pub copied: u64,
    /// Messages that the target lacks; `None` until all queues are compared.
    pub messages: Option<u64>,
    /// Age of the oldest of them, as far as it is known.
    pub age_ms: Option<i64>,
    /// Groups whose offsets in the target are behind those in the source.
    pub groups: BTreeSet<GroupName>,
}

/// The follower of one queue, and its task.
struct Worker {
    follower: Arc<Follower>,
    task: Option<JoinHandle<Result<()>>>,
    /// How often the task has failed at the offset `failed_at`.
    failures: u32,
    failed_at: Option<QueueOffset>,
    /// The end of the source's queue when it was last asked for. A follower that cannot write does
    /// not see new messages.
    end: QueueOffset,
}

impl Worker {
    fn has_failed(&self) -> bool {
        self.task.as_ref().is_some_and(JoinHandle::is_finished)
    }

    fn stop(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
        self.follower.sequencer.remove(&self.follower.from);
    }
}

pub struct Mirror {
    shared: Arc<MirrorContext>,
    /// Distinguishes the copies of several mirrors in one target.
    name: String,
    patterns: Vec<String>,
    catalog: Catalog,
    placement: Placement,
    workers: BTreeMap<MessageQueue, Worker>,
    discovered: Instant,
    ends_read_at: Instant,
    /// When a step has last reached the target.
    reached: Instant,
    /// The groups that were reported because they would repeat messages.
    repeating: BTreeSet<GroupName>,
    deliveries: UnsettledGroups,
    /// The ends of the source's queues for delayed messages; `None` until they are first read.
    delay_ends: Option<BTreeMap<MessageQueue, QueueOffset>>,
}

impl Mirror {
    /// Creates the missing topics and groups, and starts to copy. Unless the mirror `appends`, it
    /// refuses a target whose other messages would make a group repeat copies.
    pub async fn start(
        source: ClusterHandle,
        target: ClusterHandle,
        name: &str,
        patterns: &[String],
        appends: bool,
    ) -> Result<Self> {
        let mut mirror = Self::open(source, target.clone(), name, patterns, appends).await?;
        mirror.prepare(&target).await?;
        mirror.start_workers();
        mirror.reached = Instant::now();
        Ok(mirror)
    }

    /// Compares the two clusters, and makes the checks of [`Mirror::start`]. Changes nothing.
    pub async fn open(
        source: ClusterHandle,
        target: ClusterHandle,
        name: &str,
        patterns: &[String],
        appends: bool,
    ) -> Result<Self> {
        if let Some(shared) = source.shared_master(&target).await {
            return Err(CopyError::SameBroker(shared));
        }

        let permits = Semaphore::new(QUEUES_AT_ONCE as usize);
        let last_activity = Mutex::new(Instant::now());
        let mut mirror = Self {
            shared: Arc::new(MirrorContext {
                source,
                target,
                permits,
                copied: Meter::default(),
                last_activity,
                pause: Mutex::default(),
            }),
            name: name.to_owned(),
            patterns: patterns.to_vec(),
            catalog: Catalog::default(),
            placement: Placement::default(),
            workers: BTreeMap::new(),
            discovered: Instant::now(),
            ends_read_at: Instant::now(),
            reached: Instant::now(),
            repeating: BTreeSet::new(),
            deliveries: UnsettledGroups::default(),
            delay_ends: None,
        };

        let target = &mirror.shared.target.clone();
        mirror.discover(target).await?;
        mirror.catalog.check_patterns(patterns)?;

        // The search for earlier copies must see all messages that the target has stored.
        target.until_all_dispatched().await?;
        let opened = for_all(mirror.workers.values(), |Worker { follower, .. }| {
            let follower = follower.clone();
            let is_new = mirror.placement.new_queues.contains(&follower.to);
            async move {
                let state = follower.open(is_new).await?;
                *follower.state.lock().await = Some(state);
                Ok(())
            }
        });
        opened.await.into_iter().collect::<Result<()>>()?;

        if !appends {
            mirror.check_vacant().await?;
        }
        Ok(mirror)
    }

    /// Reads the catalog of the source, and gives each queue a worker. Changes nothing in the
    /// target.
    async fn discover(&mut self, target: &ClusterHandle) -> Result<()> {
        let source = &self.shared.source;
        // Without a name server, the known brokers are still copied.
        drop(tokio::join!(source.refresh(), target.refresh()));
        let mut catalog = source.catalog().await?;
        catalog.select(&self.patterns);

        let reported = self.catalog.offsets_left_out();
        for warning in catalog.offsets_left_out() {
            if !reported.contains(&warning) {
                tracing::warn!(target: INPUT_LOG, "{warning}");
            }
        }

        self.placement = Placement::new(target, &self.name, &catalog, &Names::default()).await?;
        let before = std::mem::replace(&mut self.catalog, catalog);
        self.record_activity(before.offsets != self.catalog.offsets);

        let Placement { queues, new_queues, .. } = &self.placement;
        self.workers.retain(|from, worker| {
            let old = &worker.follower.to;
            let new = queues.get(from);
            let is_gone = new.is_some_and(|new| new != old || new_queues.contains(new));
            if is_gone && worker.task.is_some() {
                tracing::warn!(target: INPUT_LOG, topic = %from.topic, queue = %from.queue_id,
                    "the target no longer has the queue, so it is copied again");
            }
            new.is_some() && !is_gone
        });

        let mut sequencers = BTreeMap::new();
        for (from, worker) in &self.workers {
            sequencers.insert(from.topic.clone(), worker.follower.sequencer.clone());
        }
        for (from, to) in queues {
            let worker = self.workers.entry(from.clone()).or_insert_with(|| {
                // The log id is in each copy, so that a restarted mirror recognizes its own copies.
                let log = LogId::new(&format!("mirror {}", self.name), from);
                let shared = self.shared.clone();
                let from = from.clone();
                let to = to.clone();
                let sequencer = sequencers.entry(from.topic.clone()).or_default().clone();
                sequencer.reset(&from);
                let follower = Arc::new(Follower {
                    shared,
                    from,
                    to,
                    log,
                    sequencer,
                    slowest: Default::default(),
                    state: Default::default(),
                    position: Default::default(),
                });
                Worker { follower, task: None, failures: 0, failed_at: None, end: QueueOffset(0) }
            });
            // The loop below lowers this to the offset of the slowest group, if the queue has one.
            worker.follower.slowest.store(i64::MAX, Ordering::Relaxed);
        }

        for group_offset in &self.catalog.offsets {
            if let Some(worker) = self.workers.get(&group_offset.queue) {
                worker.follower.slowest.fetch_min(group_offset.offset.0, Ordering::Relaxed);
            }
        }

        let secs = self.workers.len().div_ceil(QUEUES_PER_SECOND).max(1);
        *self.shared.pause.lock() = Duration::from_secs(secs as u64);
        Ok(())
    }

    /// The source and the target.
    pub fn clusters(&self) -> (&ClusterHandle, &ClusterHandle) {
        (&self.shared.source, &self.shared.target)
    }

    fn record_activity(&self, is_active: bool) {
        if is_active {
            *self.shared.last_activity.lock() = Instant::now();
        }
    }

    /// Fails if the first copies for a queue are consumed by a group, but would follow messages that
    /// are not. One offset cannot describe that.
    async fn check_vacant(&self) -> Result<()> {
        let target = &self.shared.target;
        let offsets = self.shared.target.offsets().await?;
        for consumed in self
            .catalog
            .offsets
            .iter()
            .filter(|consumed| self.catalog.owner(&consumed.queue.topic).is_none())
        {
            let Some(Worker { follower, .. }) = self.workers.get(&consumed.queue) else { continue };
            let reader = (consumed.group.clone(), follower.to.clone());
            let would_repeat = follower.state.lock().await.as_ref().is_some_and(|state| {
                let alignment = state.position.alignment.lock();
                let current = offsets.get(&reader).filter(|at| **at <= alignment.target.end);
                state.writer.target_queue.last.is_none()
                    && alignment.foreign(current.map_or(0, |at| *at)) > 0
                    && alignment.to_target.unmapped(state.position.next.0..consumed.offset.0) > 0
            });
            if would_repeat && !target.has_members(&consumed.group).await? {
                return Err(CopyError::InTheWay(follower.to.clone(), consumed.group.clone()));
            }
        }
        Ok(())
    }

    /// Prepares the target for the workers that are not running.
    async fn prepare(&mut self, target: &ClusterHandle) -> Result<()> {
        self.placement.create(target).await?;
        let waiting = self.workers.values().filter(|worker| worker.task.is_none());
        target.reset_stale_offsets(waiting.map(|worker| &worker.follower.to).collect()).await?;
        Ok(target.until_all_dispatched().await?)
    }

    fn start_workers(&mut self) {
        for Worker { follower, task, .. } in self.workers.values_mut() {
            task.get_or_insert_with(|| spawn(follower.clone().run(NO_END)));
        }
        self.discovered = Instant::now();
    }

    /// The time to wait between two steps.
    pub fn pause(&self) -> Duration {
        *self.shared.pause.lock()
    }

    fn is_due(&self, last_time: Instant) -> bool {
        last_time.elapsed() >= self.pause() * PAUSES_PER_DISCOVERY
    }

    /// Does the periodic work, and returns the lag.
    pub async fn step(&mut self) -> Result<Lag> {
        if self.is_due(self.ends_read_at) {
            self.update_ends().await?;
        }

        let groups = match self.update_target(&self.shared.target.without_waiting()).await {
            Ok(groups) => {
                self.reached = Instant::now();
                groups
            }
            Err(error)
                if !is_temporary_copy_error(&error)
                    || self.reached.elapsed() >= self.shared.target.patience =>
            {
                return Err(error);
            }
            Err(_) => self.catalog.groups.keys().cloned().collect(),
        };
        Ok(Lag { groups, ..self.lag() })
    }

    /// Follows the topics, groups and offsets of the source. Returns the groups that are behind.
    async fn update_target(&mut self, target: &ClusterHandle) -> Result<BTreeSet<GroupName>> {
        let is_stopped = |worker: &Worker| worker.task.is_none() || worker.has_failed();
        let has_new_queue =
            self.workers.values().any(|worker| worker.follower.sequencer.needs_discovery());
        self.record_activity(has_new_queue);
        if has_new_queue || self.workers.values().any(is_stopped) || self.is_due(self.discovered) {
            // A follower also fails when its topic was deleted. Discovery then removes its worker.
            self.discover(target).await?;
            self.collect_failures().await?;
            self.prepare(target).await?;
            self.start_workers();
        }

        let before = self.catalog.offsets.clone();
        self.shared.source.update_offsets(&mut self.catalog).await?;
        self.record_activity(before != self.catalog.offsets);

        let (mut behind, carried) = match self.carry_offsets(target).await {
            // A topic can be deleted at any time. Its follower or a later step finds out.
            Err(error @ (CopyError::Lost(_) | CopyError::Client(_)))
                if !is_temporary_copy_error(&error) && !is_refused(&error) =>
            {
                tracing::warn!(target: INPUT_LOG, %error, "offsets are not copied yet");
                return Ok(self.catalog.groups.keys().cloned().collect());
            }
            outcome => outcome?,
        };

        for ((group, topic), messages) in carried.repeats {
            if self.repeating.insert(group.clone()) {
                tracing::warn!(target: INPUT_LOG, %group, %topic, messages,
                    "the group would repeat messages: in the target, they follow one that it has not consumed");
            }
            behind.insert(group);
        }

        // On Apache 5, a group can have unacknowledged messages before its offset.
        behind.extend(self.deliveries.groups(&self.shared.source, &self.catalog).await?);
        behind.retain(|group| {
            self.catalog.groups.contains_key(group) && !carried.online.contains(group)
        });
        Ok(behind)
    }

    /// Asks the source for the ends of the queues whose followers are behind.
    async fn update_ends(&mut self) -> Result<()> {
        let is_behind = |worker: &&mut Worker| {
            worker.has_failed()
                || worker.follower.position.lock().as_ref().is_some_and(|at| at.next < at.max)
        };
        let behind: Vec<&mut Worker> = self.workers.values_mut().filter(is_behind).collect();
        let queues = behind.iter().map(|worker| worker.follower.from.clone()).collect();
        for (worker, (_, end)) in behind.into_iter().zip(self.shared.source.all_ends(queues).await?)
        {
            worker.end = end;
        }
        self.ends_read_at = Instant::now();
        Ok(())
    }

    /// Takes the failed tasks from their workers. Fails if another attempt is useless.
    async fn collect_failures(&mut self) -> Result<()> {
        for worker in self.workers.values_mut() {
            let Some(task) = worker.task.take_if(|task| task.is_finished()) else { continue };
            let Err(error) = task.await.map_err(io::Error::other)? else { continue };
            let at = worker.follower.position.lock().take().map(|position| position.next);
            worker.failures = if at == worker.failed_at { worker.failures + 1 } else { 1 };
            worker.failed_at = at;
            worker.end = QueueOffset(0);
            let is_final = matches!(error, CopyError::Rival(_) | CopyError::OtherSource(_));
            match error {
                CopyError::Client(error) if is_temporary(&error) => {
                    return Err(CopyError::GaveUp(error));
                }
                _ if is_final || worker.failures >= MAX_FAILURES => return Err(error),
                _ => {
                    tracing::warn!(target: INPUT_LOG, %error, "the queue is compared and continued")
                }
            }
        }
        Ok(())
    }

    /// Translates the offsets, as far as their queues are copied. Also returns the groups that are
    /// further in the source.
    async fn carry_offsets(
        &self,
        target: &ClusterHandle,
    ) -> Result<(BTreeSet<GroupName>, Carried)> {
        let mut behind = BTreeSet::new();
        let mut all = Consumed::default();
        all.groups.extend(self.catalog.groups.keys().cloned());

        let position = |worker: &Worker| {
            let position = worker.follower.position.lock().clone();
            if worker.has_failed() { None } else { position }
        };
        all.queues.extend(self.workers.values().filter_map(|worker| {
            // `is_outdated` is for a restore into the very queue that the backup was made of.
            let copied = Copied { alignment: position(worker)?.alignment, is_outdated: false };
            Some((worker.follower.to.clone(), copied))
        }));
        for (source, worker) in &self.workers {
            all.sources.insert(worker.follower.to.clone(), source.clone());
        }

        for consumed in &self.catalog.offsets {
            let Some(worker) = self.workers.get(&consumed.queue) else { continue };
            if position(worker).is_none_or(|at| at.next < consumed.offset) {
                behind.insert(consumed.group.clone());
            }
            all.offsets
                .insert((consumed.group.clone(), worker.follower.to.clone()), consumed.offset.0);
        }

        Ok((behind, target.carry_offsets(Some(&self.name), &all).await?))
    }

    fn lag(&self) -> Lag {
        let mut lag =
            Lag { copied: self.shared.copied.read().0, messages: Some(0), ..Lag::default() };
        for worker in self.workers.values() {
            let position = worker.follower.position.lock().clone();
            let behind =
                position.as_ref().map(|at| at.max.max(worker.end).since(at.next).max(0) as u64);
            lag.messages = lag.messages.zip(behind).map(|(sum, more)| sum.saturating_add(more));
            if behind > Some(0)
                && let Some(stored) = position.and_then(|position| position.stored)
            {
                lag.age_ms = lag.age_ms.max(Some(TimestampMs::now().since(stored).max(0)));
            }
        }
        lag
    }

    /// Stops the followers after their sends in flight.
    pub async fn stop(&mut self) {
        let all_permits =
            tokio::time::timeout(STOP_TIMEOUT, self.shared.permits.acquire_many(QUEUES_AT_ONCE))
                .await;
        self.workers.values_mut().for_each(Worker::stop);
        drop(all_permits);
    }
}

/// Whether a restart, a failover or less load can end `error`.
fn is_temporary_copy_error(error: &CopyError) -> bool {
    match error {
        CopyError::NotCreated { failure, .. } => failure.unreachable,
        CopyError::Client(error) => is_temporary(error),
        _ => false,
    }
}

fn is_refused(error: &CopyError) -> bool {
    matches!(error, CopyError::Client(error) if error.is_refused())
}
