//! Checks whether a cluster has everything that another cluster or a backup has
//! (`docs/backup.md`).
//!
//! The check is independent of the tools that copy: messages are matched by id and content, never
//! by the stamps or the placement of a copy. A request that fails ends the comparison without a
//! result.
//!
//! Each message becomes a fingerprint of 32 bytes. The fingerprints of a topic are sorted, on disk
//! if they are many, and joined (`tally.rs`). The quick form first skips the ranges whose two ends
//! match (`runs.rs`).

mod fingerprint;
mod report;
mod retention;
mod runs;
mod settings;
mod side;
mod sorter;
mod tally;
mod topic;

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

pub use self::fingerprint::Identity;
pub use self::report::{Part, Row, Verdict};
pub use self::side::Recording;
use self::side::{Side, Topic};
use self::tally::TARGET;
use self::topic::Pair;
use super::copy::Meter;
use super::copy::catalog::Catalog;
use super::copy::names::Names;
use super::copy::offsets::Ahead;
use super::transfer::cluster_handle::ClusterHandle;
use super::transfer::error::Result;
use rmq_protocol::names::GroupName;
use rmq_util::clock::TimestampMs;

/// Topics that are compared at the same time.
const TOPICS_AT_ONCE: usize = 4;

pub enum Source {
    Cluster(ClusterHandle),
    Backup(Box<Recording>),
}

/// What is compared.
#[derive(Default)]
pub struct Scope {
    /// Names of topics in the source, in which `*` is any text; none for all.
    pub patterns: Vec<String>,
    pub names: Names,
    /// Groups of the target that have consumed there, besides those that have members now.
    pub moved: BTreeSet<GroupName>,
    /// Unlike `moved`, this excuses a group only in single queues.
    pub ahead: Ahead,
}

/// How much is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// The ends of the queues, and the messages that these do not account for.
    Quick,
    /// Like `Quick`, but looks only for losses, and reads a whole topic before it reports one.
    Losses,
    Full,
}

struct Comparison<'c> {
    sides: [Side; 2],
    target: &'c ClusterHandle,
    scope: Scope,
    depth: Depth,
    identity: Identity,
    now: TimestampMs,
    meter: &'c Meter,
}

/// Returns the rows, sorted by part and topic. A recording must have the same `identity`. In the
/// full form, `meter` counts the messages of both sides.
pub async fn compare(
    source: Source,
    target: &ClusterHandle,
    mut scope: Scope,
    (depth, identity): (Depth, Identity),
    meter: &Meter,
) -> Result<Vec<Row>> {
    let mut catalog = match &source {
        Source::Cluster(cluster) => cluster.catalog().await?,
        Source::Backup(recording) => recording.catalog.clone(),
    };
    catalog.check_patterns(&scope.patterns)?;
    catalog.select(&scope.patterns);
    for warning in catalog.offsets_left_out() {
        target.admin.warn(warning);
    }
    // Adds the new names of the retry and dead-letter topics of renamed groups.
    scope.names.complete(&mut catalog)?;

    let mut rows = match &source {
        Source::Cluster(cluster) if depth != Depth::Losses && !cluster.is_behind_proxy => {
            in_flight(cluster, &catalog, &scope.names).await?
        }
        _ => Vec::new(),
    };

    // The source comes first: what a running copier adds meanwhile is then not missing.
    let source = match source {
        Source::Cluster(cluster) => Side::of_cluster(&cluster, catalog, identity).await?,
        Source::Backup(recording) => Side::of_recording(*recording, catalog).await?,
    };

    let mut catalog = target.catalog().await?;
    let names = &scope.names;
    // Leave out the topics and groups that only the target has.
    if !scope.patterns.is_empty() || depth == Depth::Losses {
        let topics = source.catalog.topics.keys();
        let groups = source.catalog.groups.keys();
        let topics: BTreeSet<_> = topics.map(|name| names.topic(name)).collect();
        let groups: BTreeSet<_> = groups.map(|name| names.group(name)).collect();
        catalog.topics.retain(|name, _| topics.contains(&**name));
        catalog.groups.retain(|name, _| groups.contains(name));
    }
    for warning in catalog.offsets_left_out() {
        target.admin.warn(warning);
    }

    let sides = [source, Side::of_cluster(target, catalog, identity).await?];
    let now = TimestampMs::now();
    rows.extend(Comparison { sides, target, scope, depth, identity, now, meter }.rows().await?);
    rows.sort_by(|a, b| (a.part, &a.group, &a.topic).cmp(&(b.part, &b.group, &b.topic)));
    Ok(rows)
}

/// Returns rows for what the source may still deliver, but what cannot be compared: open transactions,
/// unacknowledged messages, and state in RocksDB.
async fn in_flight(cluster: &ClusterHandle, catalog: &Catalog, names: &Names) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for broker in cluster.brokers() {
        cluster.until_dispatched(&broker).await?;
        // An unknown topic has an empty name.
        let mut add = |topic: &str, group, count: i64, words: String| {
            if topic.is_empty() || catalog.topics.contains_key(topic) {
                let topic = if topic.is_empty() { None } else { Some(names.topic(topic).into()) };
                let mut row = Row { part: Part::InFlight, topic, group, ..Row::default() };
                row.counts.source = count.unsigned_abs();
                row.add(Verdict::Differs, format!("{words} on {broker}"));
                rows.push(row);
            }
        };

        for (topic, open) in cluster.open_transactions(&broker).await? {
            add(&topic, None, open.count, format!("{} in open transactions", open.count));
        }
        for ((topic, group), count) in cluster.unacknowledged(&broker).await? {
            let words = format!("{count} unacknowledged by {group}");
            add(&topic, Some(names.group(&group)), count, words);
        }
        for what in cluster.hidden_state(&broker).await? {
            add("", None, 0, format!("{what} cannot be seen"));
        }
    }
    Ok(rows)
}

impl Comparison<'_> {
    /// Compares the settings, and each topic of the source. For [`Depth::Losses`], skips the
    /// settings, and returns only the rows whose verdict is `Differs` or `Lacks`.
    async fn rows(&self) -> Result<Vec<Row>> {
        let [source, target] = &self.sides;
        let absent = Topic::default();
        let pairs = source.topics.iter().map(|(name, topic)| {
            let names = [&**name, self.scope.names.topic(name)];
            let topics = [topic, target.topics.get(names[TARGET]).unwrap_or(&absent)];
            Pair { all: self, names, topics }
        });

        if self.depth == Depth::Full {
            let queues = pairs.clone().flat_map(|pair| pair.topics).flat_map(|topic| &topic.queues);
            let lengths = queues.map(|queue| queue.offsets.end.abs_diff(queue.offsets.start));
            self.meter.start(lengths.fold(0, u64::saturating_add));
        }
        let mut rows = match self.depth {
            Depth::Losses => Vec::new(),
            _ => settings::compare(&self.sides, &self.scope.names),
        };

        let mut topics = stream::iter(pairs).map(Pair::compare).buffer_unordered(TOPICS_AT_ONCE);
        while let Some(of_topic) = topics.try_next().await? {
            let is_wanted = |row: &Row| self.depth != Depth::Losses || row.result > Verdict::Ahead;
            rows.extend(of_topic.into_iter().filter(is_wanted));
        }
        Ok(rows)
    }

    /// Whether `group` consumes in the target. Offsets alone cannot distinguish consuming from
    /// skipping.
    async fn has_moved(&self, group: &GroupName) -> Result<bool> {
        Ok(self.scope.moved.contains(group) || self.target.has_members(group).await?)
    }
}
