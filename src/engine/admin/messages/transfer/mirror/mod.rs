//! Copies a cluster into another one continuously, with the offsets of its groups (`docs/moving.md`).
//!
//! A task follows each queue. The owner of the [`Mirror`] calls [`Mirror::step`] regularly, which finds
//! new topics, restarts failed tasks and translates offsets. A step waits for the target only to
//! restart a failed task, so that the lag stays current while a broker of the target is down.

mod follower;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use self::follower::{Follower, QUEUES_AT_ONCE, Shared, is_from_producer};
use super::copy::Meter;
use super::copy::catalog::Catalog;
use super::copy::names::Names;
use super::copy::offsets::Consumed;
use super::copy::origin::LogId;
use super::copy::placement::Placement;
use super::copy::timers::Timers;
use super::error::{CopyError, Result};
use super::reading::{Walk, records};
use super::site::{Site, is_temporary};
use crate::engine::admin::for_all;
use crate::engine::protocol::names::{GroupName, MessageQueue, QueueOffset};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::spawn;
use crate::engine::util::text::INPUT_LOG;

/// Interval at which topics and groups are compared.
const DISCOVER_EVERY: Duration = Duration::from_secs(5);
/// A follower that fails this often at the same offset ends the mirror.
const MAX_FAILURES: u32 = 3;
/// Longest wait for the sends in flight when the mirror stops.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

/// How far the target is behind the source.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lag {
    /// Messages that this process has copied.
    pub(crate) copied: u64,
    /// Messages that the target lacks; `None` until all queues are compared.
    pub(crate) messages: Option<u64>,
    /// Age of the oldest of them, as far as it is known.
    pub(crate) age_ms: Option<i64>,
    /// Groups whose offsets in the target are behind those in the source.
    pub(crate) groups: BTreeSet<GroupName>,
}

/// The delayed messages that [`Mirror::finish`] has copied, and those that are due too late.
pub(crate) struct Finished {
    pub(crate) delayed: u64,
    pub(crate) too_late: u64,
}

/// A follower and its task.
struct Lane {
    follower: Follower,
    task: JoinHandle<Result<()>>,
    /// How often the task has failed at this offset.
    failures: (Option<QueueOffset>, u32),
    /// The end of the source's queue when it was last asked for. A follower that cannot write does
    /// not see new messages.
    end: QueueOffset,
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) struct Mirror {
    shared: Arc<Shared>,
    /// Distinguishes the copies of several mirrors in one target.
    name: String,
    patterns: Vec<String>,
    catalog: Catalog,
    placement: Placement,
    lanes: BTreeMap<MessageQueue, Lane>,
    discovered: Instant,
    ends_asked: Instant,
    /// The offsets in the source that were translated last.
    carried: HashMap<(GroupName, MessageQueue), QueueOffset>,
    /// The ends of the source's queues for delayed messages.
    delay_ends: Vec<QueueOffset>,
}

impl Mirror {
    /// Creates the missing topics and groups, and starts to copy.
    pub(crate) async fn start(
        source: Site,
        target: Site,
        name: &str,
        patterns: &[String],
    ) -> Result<Self> {
        let addresses = |site: &Site| -> Vec<String> {
            site.brokers().iter().filter_map(|broker| site.address(broker).ok()).collect()
        };
        if let Some(both) =
            addresses(&source).into_iter().find(|at| addresses(&target).contains(at))
        {
            return Err(CopyError::SameBroker(both));
        }
        source.catalog().await?.check_patterns(patterns)?;
        let (turns, last_activity) =
            (Semaphore::new(QUEUES_AT_ONCE as usize), Mutex::new(Instant::now()));
        let mut mirror = Self {
            shared: Arc::new(Shared {
                source,
                target,
                turns,
                copied: Meter::default(),
                last_activity,
            }),
            name: format!("mirror {name}"),
            patterns: patterns.to_vec(),
            catalog: Catalog::default(),
            placement: Placement::default(),
            lanes: BTreeMap::new(),
            discovered: Instant::now(),
            ends_asked: Instant::now(),
            carried: HashMap::new(),
            delay_ends: Vec::new(),
        };
        mirror.discover(&mirror.shared.target.clone()).await?;
        mirror.shared.target.until_all_dispatched().await?;
        mirror.start_lanes();
        Ok(mirror)
    }

    /// Reads the catalog of the source, and creates what the target lacks.
    async fn discover(&mut self, target: &Site) -> Result<()> {
        let source = &self.shared.source;
        // Without a name server, the known brokers are still copied.
        drop(tokio::join!(source.refresh(), target.refresh()));
        let mut catalog = source.catalog().await?;
        catalog.select(&self.patterns);
        let placement = Placement::new(target, &catalog, &Names::default()).await?;
        placement.create(target).await?;
        // The activity of consumers is found by comparing offsets.
        catalog.offsets = std::mem::take(&mut self.catalog.offsets);
        (self.catalog, self.placement, self.discovered) = (catalog, placement, Instant::now());
        Ok(())
    }

    fn follower(&self, from: &MessageQueue, to: &MessageQueue) -> Follower {
        let (log, position) = (LogId::new(&self.name, from), Arc::default());
        Follower { shared: self.shared.clone(), from: from.clone(), to: to.clone(), log, position }
    }

    /// Makes the lanes match the placement.
    fn start_lanes(&mut self) {
        let Placement { queues, new_queues, .. } = &self.placement;
        self.lanes.retain(|from, lane| {
            let (old, new) = (&lane.follower.to, queues.get(from));
            let is_moved = new.is_some_and(|new| new != old || new_queues.contains(new));
            if is_moved {
                tracing::warn!(target: INPUT_LOG, topic = %from.topic, queue = %from.queue_id,
                    "the queues of the topic have changed, so this queue is copied again");
            }
            new.is_some() && !is_moved
        });
        self.carried.retain(|(_, queue), _| self.lanes.contains_key(queue));
        for (from, to) in queues {
            if !self.lanes.contains_key(from) {
                let follower = self.follower(from, to);
                let task = spawn(follower.clone().run(QueueOffset(i64::MAX)));
                let lane = Lane { follower, task, failures: (None, 0), end: QueueOffset(0) };
                self.lanes.insert(from.clone(), lane);
            }
        }
    }

    /// Does the periodic work, and returns the lag.
    pub(crate) async fn step(&mut self) -> Result<Lag> {
        let target = &self.shared.target.without_waiting();
        let has_failed = self.lanes.values().any(|lane| lane.task.is_finished());
        if has_failed || self.discovered.elapsed() >= DISCOVER_EVERY {
            // A follower also fails because its topic was deleted, which removes its lane here.
            match self.discover(target).await {
                Ok(()) => {
                    self.start_lanes();
                    self.restart_failed().await?;
                }
                Err(CopyError::NotCreated { failure, .. }) if failure.unreachable => {}
                Err(CopyError::Client(error)) if is_temporary(&error) => {}
                Err(error) => return Err(error),
            }
        }
        if self.ends_asked.elapsed() >= DISCOVER_EVERY {
            self.update_ends().await?;
        }
        let before = self.catalog.offsets.clone();
        self.shared.source.update_offsets(&mut self.catalog).await?;
        if before != self.catalog.offsets {
            *self.shared.last_activity.lock() = Instant::now();
        }
        let next = |queue: &MessageQueue| {
            Some(self.lanes.get(queue)?.follower.position.lock().as_ref()?.next)
        };
        let copied =
            self.lanes.keys().filter_map(|queue| Some((queue.clone(), next(queue)?))).collect();
        let groups = match self.carry_offsets(target, &copied).await {
            // A topic can be deleted at any time. The next step finds out.
            Err(CopyError::Client(error)) if !error.is_refused() => {
                if !is_temporary(&error) {
                    tracing::warn!(target: INPUT_LOG, %error, "offsets are not copied yet");
                }
                self.catalog.groups.keys().cloned().collect()
            }
            groups => groups?,
        };
        Ok(Lag { groups, ..self.lag() })
    }

    /// Asks the source for the ends of the queues whose followers are behind.
    async fn update_ends(&mut self) -> Result<()> {
        let is_behind =
            |lane: &&mut Lane| lane.follower.position.lock().is_some_and(|own| own.next < own.max);
        let behind: Vec<&mut Lane> = self.lanes.values_mut().filter(is_behind).collect();
        let queues = behind.iter().map(|lane| lane.follower.from.clone()).collect();
        for (lane, (_, end)) in behind.into_iter().zip(self.shared.source.all_ends(queues).await?) {
            lane.end = end;
        }
        self.ends_asked = Instant::now();
        Ok(())
    }

    async fn restart_failed(&mut self) -> Result<()> {
        for lane in self.lanes.values_mut().filter(|lane| lane.task.is_finished()) {
            let Err(error) = (&mut lane.task).await.map_err(io::Error::other)? else { continue };
            let at = lane.follower.position.lock().take().map(|position| position.next);
            lane.failures = (at, if at == lane.failures.0 { lane.failures.1 + 1 } else { 1 });
            let is_final = matches!(error, CopyError::Rival(_) | CopyError::OtherSource(_));
            if is_final || lane.failures.1 >= MAX_FAILURES {
                return Err(error);
            }
            tracing::warn!(target: INPUT_LOG, %error, "the queue is compared and continued");
            self.shared.target.until_dispatched(&lane.follower.to.broker_name).await?;
            self.carried.retain(|(_, queue), _| *queue != lane.follower.from);
            lane.task = spawn(lane.follower.clone().run(QueueOffset(i64::MAX)));
        }
        Ok(())
    }

    /// Translates the offsets that have changed, as far as their queues are `copied`. Returns the
    /// groups that are further in the source.
    async fn carry_offsets(
        &mut self,
        target: &Site,
        copied: &HashMap<MessageQueue, QueueOffset>,
    ) -> Result<BTreeSet<GroupName>> {
        let (mut behind, mut changed, mut keys) = (BTreeSet::new(), Vec::new(), Vec::new());
        for own in &self.catalog.offsets {
            let Some(to) = self.placement.queues.get(&own.queue) else { continue };
            let offset = copied.get(&own.queue).map(|next| own.offset.min(*next));
            behind.extend((offset != Some(own.offset)).then(|| own.group.clone()));
            let key = (own.group.clone(), own.queue.clone());
            let last = self.carried.get(&key).copied();
            if let Some(offset) = offset.filter(|offset| Some(*offset) != last) {
                let (log, rewinds) = (LogId::new(&self.name, &own.queue), Some(own.offset) < last);
                changed.push(Consumed {
                    group: own.group.clone(),
                    queue: to.clone(),
                    log,
                    offset,
                    rewinds,
                });
                keys.push((key, offset));
            }
        }
        // A group with members in the target has moved, and keeps its own offsets there.
        let online = target.carry_offsets(changed).await?;
        self.carried.extend(keys);
        behind.retain(|group| self.catalog.groups.contains_key(group) && !online.contains(group));
        Ok(behind)
    }

    fn lag(&self) -> Lag {
        let mut lag =
            Lag { copied: self.shared.copied.read().0, messages: Some(0), ..Lag::default() };
        for lane in self.lanes.values() {
            let position = *lane.follower.position.lock();
            let behind = position.map(|own| own.max.max(lane.end).since(own.next).max(0) as u64);
            lag.messages = lag.messages.zip(behind).map(|(sum, own)| sum.saturating_add(own));
            let stored = position.and_then(|own| own.stored).filter(|_| behind > Some(0));
            lag.age_ms =
                lag.age_ms.max(stored.map(|stored| TimestampMs::now().since(stored).max(0)));
        }
        lag
    }

    /// Returns what the mirror has to wait for before it can finish; `None` if the source has been
    /// quiet for the time `idle` and everything is copied.
    pub(crate) async fn obstacle(
        &mut self,
        lag: &Lag,
        idle: Duration,
    ) -> Result<Option<&'static str>> {
        let (source, mut ends, mut open) = (&self.shared.source, Vec::new(), 0);
        for broker in source.brokers() {
            open += source.open_transactions(&broker).await?.len();
            // With --topic, the delays and transactions of other topics count too.
            ends.extend(source.delay_queues(&broker).await?.iter().map(|part| part.ends.1));
        }
        if std::mem::replace(&mut self.delay_ends, ends) != self.delay_ends {
            *self.shared.last_activity.lock() = Instant::now();
        }
        let is_quiet = self.shared.last_activity.lock().elapsed() >= idle;
        Ok(match (lag.messages, is_quiet) {
            (None, _) | (Some(1..), false) => Some("the remaining messages"),
            (_, false) => Some("the clients of the source to stop"),
            _ if open > 0 => Some("open transactions"),
            _ => None,
        })
    }

    /// Stops the followers after their sends in flight.
    pub(crate) async fn stop(&mut self) {
        let all_turns =
            tokio::time::timeout(STOP_PATIENCE, self.shared.turns.acquire_many(QUEUES_AT_ONCE))
                .await;
        self.lanes.clear();
        drop(all_turns);
    }

    /// Compares each queue again, and copies its rest, the delayed messages and the offsets.
    pub(crate) async fn finish(&mut self) -> Result<(Lag, Finished)> {
        self.stop().await;
        let Shared { source, target, .. } = &*self.shared.clone();
        self.discover(target).await?;
        tokio::try_join!(source.until_all_dispatched(), target.until_all_dispatched())?;
        // This order repeats a message that is delivered meanwhile, as in a backup.
        source.update_offsets(&mut self.catalog).await?;
        let mut backlogs = Vec::new();
        for broker in source.brokers() {
            backlogs.push(source.backlog(&broker).await?);
        }
        let queues: Vec<MessageQueue> = self.placement.queues.keys().cloned().collect();
        let ends: Vec<QueueOffset> =
            source.all_ends(queues.clone()).await?.iter().map(|own| own.1).collect();
        let rests = self.placement.queues.iter().zip(&ends).collect::<Vec<_>>();
        let rests = for_all(rests, |((from, to), end)| self.follower(from, to).run(*end));
        rests.await.into_iter().collect::<Result<()>>()?;
        self.carried.clear();
        self.carry_offsets(target, &queues.iter().cloned().zip(ends.iter().copied()).collect())
            .await?;
        let names = Names::default();
        let mut timers = Timers::new(target, &self.placement, &names);
        for mut backlog in backlogs {
            while let Some(messages) = backlog.next().await? {
                timers.send(&messages).await?;
            }
        }
        for ((queue, end), (_, max)) in
            queues.iter().zip(ends).zip(source.all_ends(queues.clone()).await?)
        {
            let mut walk = Walk::new(source, queue, (end, max));
            while let Some(chunk) = walk.next().await? {
                if records(&chunk).any(|(record, _)| is_from_producer(&record)) {
                    return Err(CopyError::NotQuiet(queue.clone()));
                }
            }
        }
        Ok((self.lag(), Finished { delayed: timers.sent, too_late: timers.too_late }))
    }
}
