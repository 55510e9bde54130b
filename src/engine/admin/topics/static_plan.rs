//! Plans the changes of a static topic, and converts offsets of its segments to logical ones. There is
//! no I/O here; `static_topic.rs` reads and writes the brokers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::static_topic::{
    ChangeKind, GLOBAL_SCOPE, MappedTopic, Mapping, Segment, UNDECIDED,
};
use rmq_protocol::bodies::json::queue_map::QueueMap;
use rmq_protocol::bodies::stats::{QueueProgress, TopicOffset};
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, TopicConfig};
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// A new segment begins at a multiple of this logical offset.
const BLOCK: i64 = 10_000;
/// Prefix of the broker name under which clients see the logical queues of a scope.
const LOGICAL_BROKER: &str = "__syslo__";

/// Why a static topic cannot be changed as requested.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("it is an ordinary topic on {0}")]
    Ordinary(BrokerName),
    #[error("the mapping of {0} differs from that of the other brokers")]
    Inconsistent(BrokerName),
    #[error("logical queue {0} does not end on exactly one broker")]
    Leader(i32),
    #[error("the move of logical queue {0} is not finished")]
    Moving(i32),
    #[error("the number of queues must be more than {0} and at most {MAX_QUEUES}")]
    Queues(i32),
    #[error("no broker has it")]
    Missing,
}

/// A static topic on all its brokers, as in the files of `mqadmin updateStaticTopic`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StaticTopic {
    pub broker_config_map: BTreeMap<BrokerName, MappedTopic>,
    /// Brokers that take over a logical queue.
    pub broker_to_map_in: BTreeSet<BrokerName>,
    /// Brokers that give up a logical queue.
    pub broker_to_map_out: BTreeSet<BrokerName>,
    pub epoch: i64,
    pub topic: TopicName,
    #[serde(rename = "type")]
    pub kind: ChangeKind,
}

impl Body for StaticTopic {}

impl StaticTopic {
    fn mappings(&self) -> impl Iterator<Item = &Mapping> {
        self.broker_config_map.values().map(|hosted| &hosted.mapping_detail)
    }

    fn total_queues(&self) -> i32 {
        self.mappings().next().map_or(0, |mapping| mapping.total_queues)
    }

    /// The segments of each logical queue, from the broker on which the queue ends. Other brokers may
    /// have an old chain.
    pub(crate) fn chains(&self) -> impl Iterator<Item = (i32, &[Segment])> {
        self.mappings().flat_map(|mapping| {
            let chains = mapping.hosted_queues.iter().map(|(id, chain)| (*id, chain.as_slice()));
            chains.filter(|(_, chain)| chain.last().is_some_and(|last| last.bname == mapping.bname))
        })
    }

    /// Checks that the brokers agree, and that each logical queue ends on one of them.
    pub fn check(&self) -> Result<(), PlanError> {
        let total = self.total_queues();
        let scope = self.mappings().next().map(|mapping| &mapping.scope);
        for (name, MappedTopic { config, mapping_detail: mapping }) in &self.broker_config_map {
            if mapping.bname.is_empty() {
                return Err(PlanError::Ordinary(name.clone()));
            }
            let is_valid = mapping.bname == *name
                && [&mapping.topic, &config.topic_name] == [&self.topic; 2]
                && (0..=MAX_QUEUES).contains(&config.write_queue_nums);
            let agrees = (mapping.epoch, mapping.total_queues) == (self.epoch, total)
                && Some(&mapping.scope) == scope;
            if !is_valid || !agrees || mapping.dirty {
                return Err(PlanError::Inconsistent(name.clone()));
            }
        }

        let mut ids = BTreeSet::new();
        if let Some((id, _)) =
            self.chains().find(|(id, _)| !(0..total).contains(id) || !ids.insert(*id))
        {
            return Err(PlanError::Leader(id));
        }
        // The search ends after at most as many steps as there are chains.
        match (0..total).find(|id| !ids.contains(id)) {
            Some(id) => Err(PlanError::Leader(id)),
            None => Ok(()),
        }
    }

    /// Returns the topic with `total` queues. Each new queue goes to the broker that has the fewest,
    /// among `brokers` and those that know the topic.
    pub fn grown(
        &self,
        total: i32,
        brokers: &BTreeSet<BrokerName>,
        now: TimestampMs,
    ) -> Result<Self, PlanError> {
        let before = self.total_queues();
        let mut plan = self.next(ChangeKind::CreateOrUpdate, total, brokers, now)?;
        if total <= before || total > MAX_QUEUES {
            return Err(PlanError::Queues(before));
        }

        let mut queues = self.queues_of(plan.broker_config_map.keys());
        for id in before..total {
            let fewest = queues.iter_mut().min_by_key(|(_, ids)| ids.len());
            let (broker, ids) = fewest.ok_or(PlanError::Missing)?;
            ids.push(id);
            plan.append(id, Vec::new(), broker);
        }
        Ok(plan)
    }

    /// Returns the topic with its queues spread evenly over `brokers`. As few queues as possible move.
    pub fn moved(
        &self,
        brokers: &BTreeSet<BrokerName>,
        now: TimestampMs,
    ) -> Result<Self, PlanError> {
        let mut plan = self.next(ChangeKind::Remapping, self.total_queues(), brokers, now)?;
        let mut moving: BTreeMap<i32, &[Segment]> = self.chains().collect();
        let mut shares = Vec::from_iter(self.queues_of(brokers.iter()));
        if moving.is_empty() || shares.is_empty() {
            return Err(PlanError::Missing);
        }

        // The brokers that have the most queues get the remainder. Each broker keeps its queues up
        // to its quota, and the other queues fill the vacancies.
        shares.sort_by_key(|(_, ids)| std::cmp::Reverse(ids.len()));
        let per_broker = moving.len() / shares.len();
        let remainder = moving.len() % shares.len();
        let mut vacancies = Vec::new();
        for (at, (broker, ids)) in shares.iter().enumerate() {
            let quota = per_broker + usize::from(at < remainder);
            for id in ids.iter().take(quota) {
                moving.remove(id);
            }
            vacancies.extend(std::iter::repeat_n(broker, quota.saturating_sub(ids.len())));
        }

        for ((id, chain), broker) in moving.into_iter().zip(vacancies) {
            plan.broker_to_map_out.extend(chain.last().map(|last| last.bname.clone()));
            plan.broker_to_map_in.insert(broker.clone());
            plan.append(id, chain.to_vec(), broker);
        }
        Ok(plan)
    }

    /// The logical queues that end on each of `brokers`.
    fn queues_of<'b>(
        &self,
        brokers: impl Iterator<Item = &'b BrokerName>,
    ) -> BTreeMap<BrokerName, Vec<i32>> {
        let mut queues: BTreeMap<_, _> = brokers.map(|name| (name.clone(), Vec::new())).collect();
        for (id, chain) in self.chains() {
            if let Some(ids) = chain.last().and_then(|last| queues.get_mut(&last.bname)) {
                ids.push(id);
            }
        }
        queues
    }

    /// Returns a copy with a new epoch, which also includes `brokers`.
    fn next(
        &self,
        kind: ChangeKind,
        total: i32,
        brokers: &BTreeSet<BrokerName>,
        now: TimestampMs,
    ) -> Result<Self, PlanError> {
        self.check()?;
        if let Some((id, _)) = self.moves().next() {
            return Err(PlanError::Moving(id));
        }

        let epoch = self.epoch.saturating_add(1000).max(now.0);
        let broker_config_map = self.broker_config_map.clone();
        let topic = self.topic.clone();
        let mut plan = Self { broker_config_map, epoch, topic, kind, ..Self::default() };

        plan.include(brokers.iter());
        for hosted in plan.broker_config_map.values_mut() {
            hosted.mapping_detail.epoch = epoch;
            hosted.mapping_detail.total_queues = total;
        }
        Ok(plan)
    }

    /// Adds those of `brokers` that do not know the topic, without queues.
    pub(super) fn include<'b>(&mut self, brokers: impl Iterator<Item = &'b BrokerName>) {
        let scope = self.mappings().next().map_or(GLOBAL_SCOPE, |mapping| &mapping.scope);
        let empty = Mapping {
            epoch: self.epoch,
            scope: scope.to_owned(),
            topic: self.topic.clone(),
            total_queues: self.total_queues(),
            ..Mapping::default()
        };
        for name in brokers {
            self.broker_config_map.entry(name.clone()).or_insert_with(|| MappedTopic {
                config: TopicConfig::new(empty.topic.clone(), 0),
                mapping_detail: Mapping { bname: name.clone(), ..empty.clone() },
            });
        }
    }

    /// Continues the logical queue `id` in a new queue of `broker`.
    fn append(&mut self, id: i32, mut chain: Vec<Segment>, broker: &BrokerName) {
        let Some(MappedTopic { config, .. }) = self.broker_config_map.get_mut(broker) else {
            return;
        };

        chain.push(Segment {
            bname: broker.clone(),
            end_offset: UNDECIDED,
            generation: chain.last().map_or(0, |last| last.generation.saturating_add(1)),
            logic_offset: if chain.is_empty() { 0 } else { UNDECIDED },
            queue_id: QueueId(config.write_queue_nums),
            start_offset: 0,
            time_of_end: UNDECIDED,
            time_of_start: UNDECIDED,
        });

        config.write_queue_nums += 1;
        config.read_queue_nums = config.read_queue_nums.max(config.write_queue_nums);
        self.put_chain(id, &chain);
    }

    /// Gives `chain` to the brokers of its last two segments.
    fn put_chain(&mut self, id: i32, chain: &[Segment]) {
        for segment in chain.iter().rev().take(2) {
            if let Some(hosted) = self.broker_config_map.get_mut(&segment.bname) {
                hosted.mapping_detail.hosted_queues.insert(id, chain.to_vec());
            }
        }
    }

    /// The logical queues whose last segment has no logical offset yet, each with the segment before.
    pub(super) fn moves(&self) -> impl Iterator<Item = (i32, &Segment)> {
        self.chains().filter_map(|(id, chain)| match chain {
            [.., old, new] if new.logic_offset < 0 => Some((id, old)),
            _ => None,
        })
    }

    /// Lets the last segment of the queue `id` begin after the logical offset `end`. The gap of at least
    /// half a block is for messages that the old broker was still storing.
    pub(super) fn finish_move(&mut self, id: i32, end: QueueOffset) {
        let chain = self.chains().find(|(queue_id, _)| *queue_id == id);
        let mut chain = chain.map(|(_, chain)| chain.to_vec()).unwrap_or_default();
        if let Some(new) = chain.last_mut() {
            new.logic_offset = end.0.saturating_add(BLOCK + BLOCK / 2) / BLOCK * BLOCK;
        }
        self.put_chain(id, &chain);
    }

    fn logical_queue(&self, id: i32) -> MessageQueue {
        let scope = match self.mappings().next().map(|mapping| mapping.scope.as_str()) {
            Some(GLOBAL_SCOPE) | None => "global__",
            Some(scope) => scope,
        };
        let broker_name = format!("{LOGICAL_BROKER}{scope}").into();
        MessageQueue { topic: self.topic.clone(), broker_name, queue_id: QueueId(id) }
    }

    /// Returns the ends of the logical queues, given those of the segments.
    pub fn logical_ends(&self, ends: &QueueMap<TopicOffset>) -> QueueMap<TopicOffset> {
        let of_chain = |(id, chain): (i32, &[Segment])| {
            let mut begun = chain.iter().filter(|segment| segment.logic_offset >= 0);
            let first = begun.next()?;
            let last = begun.next_back().unwrap_or(first);
            let newest = ends.get(&last.queue(&self.topic))?;
            let offsets = TopicOffset {
                min_offset: first.logical(ends.get(&first.queue(&self.topic))?.min_offset),
                max_offset: last.logical(newest.max_offset),
                ..*newest
            };
            Some((self.logical_queue(id), offsets))
        };
        self.chains().filter_map(of_chain).collect()
    }

    /// Returns the progress of a group in the logical queues, given that in the segments. Brokers store
    /// the logical offset of a group, and report -1 for segments that it has not read.
    pub fn logical_progress(&self, progress: &QueueMap<QueueProgress>) -> QueueMap<QueueProgress> {
        let of_chain = |(id, chain): (i32, &[Segment])| {
            let newest_first = || {
                let segments = chain.iter().rev();
                segments.filter_map(|part| Some((part, progress.get(&part.queue(&self.topic))?)))
            };
            let (last, end) = newest_first().find(|(segment, _)| segment.logic_offset >= 0)?;
            let (_, read) = newest_first().find(|(_, read)| read.consumer_offset.0 >= 0)?;
            let broker_offset = last.logical(end.broker_offset);
            let row =
                QueueProgress { broker_offset, pull_offset: Some(read.consumer_offset), ..*read };
            Some((self.logical_queue(id), row))
        };
        self.chains().filter_map(of_chain).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        BTreeSet, BrokerName, PlanError, QueueOffset, StaticTopic, TimestampMs, TopicOffset,
    };
    use rmq_protocol::bodies::Body;

    const NOW: TimestampMs = TimestampMs(5000);

    fn brokers(names: &str) -> BTreeSet<BrokerName> {
        names.split(' ').map(BrokerName::from).collect()
    }

    fn topic(queues: i32, names: &str) -> StaticTopic {
        let none = StaticTopic { topic: "T".into(), ..StaticTopic::default() };
        none.grown(queues, &brokers(names), NOW).unwrap()
    }

    /// Each logical queue as its segments: broker, queue and logical offset.
    fn layout(topic: &StaticTopic) -> Vec<String> {
        assert_eq!(topic.check(), Ok(()));
        let mut chains: Vec<_> = topic.chains().collect();
        chains.sort_by_key(|(id, _)| *id);
        let text = |s: &super::Segment| format!("{}{}@{}", s.bname, s.queue_id, s.logic_offset);
        let texts = |chain: &[_]| chain.iter().map(text).collect::<Vec<_>>().join(" ");
        chains.into_iter().map(|(_, chain)| texts(chain)).collect()
    }

    #[test]
    fn new_queues_go_to_the_brokers_with_the_fewest() {
        let small = topic(3, "a b");
        assert_eq!(layout(&small), ["a0@0", "b0@0", "a1@0"]);
        let large = small.grown(5, &brokers("c"), NOW).unwrap();
        assert_eq!(layout(&large), ["a0@0", "b0@0", "a1@0", "c0@0", "b1@0"]);
        assert!(large.epoch > small.epoch);
        for total in [-1, 3, i32::MAX] {
            assert_eq!(small.grown(total, &brokers("a"), NOW).err(), Some(PlanError::Queues(3)));
        }
    }

    #[test]
    fn a_moved_queue_continues_after_a_gap() {
        let mut moved = topic(3, "a").moved(&brokers("a b"), NOW).unwrap();
        assert_eq!(layout(&moved), ["a0@0", "a1@0", "a2@0 b0@-1"]);
        assert_eq!(
            (&moved.broker_to_map_in, &moved.broker_to_map_out),
            (&brokers("b"), &brokers("a"))
        );
        assert_eq!(moved.moved(&brokers("a"), NOW).err(), Some(PlanError::Moving(2)));
        for (end, begin) in [(0, 10_000), (4999, 10_000), (5000, 20_000)] {
            moved.finish_move(2, QueueOffset(end));
            assert_eq!(layout(&moved)[2], format!("a2@0 b0@{begin}"));
        }
        let ends = |min, max| TopicOffset {
            min_offset: QueueOffset(min),
            max_offset: QueueOffset(max),
            ..TopicOffset::default()
        };
        let (_, chain) = moved.chains().find(|(id, _)| *id == 2).unwrap();
        let queues = chain.iter().map(|segment| segment.queue(&moved.topic));
        let logical = moved.logical_ends(&queues.zip([ends(7, 5000), ends(0, 3)]).collect());
        assert_eq!(Vec::from_iter(logical.values().copied()), [ends(7, 20_003)]);
        let back = moved.moved(&brokers("a"), NOW).unwrap();
        assert_eq!(layout(&back)[2], "a2@0 b0@20000 a3@-1");
    }

    #[test]
    fn brokers_that_disagree_are_named() {
        let text = String::from_utf8(topic(2, "a b").encode()).unwrap();
        for (from, to, error) in [
            (r#""bname":"b","dirty":false"#, r#""dirty":false"#, PlanError::Ordinary("b".into())),
            (r#""b","dirty":false"#, r#""b","dirty":true"#, PlanError::Inconsistent("b".into())),
            (r#""hostedQueues":{1:"#, r#""hostedQueues":{0:"#, PlanError::Leader(0)),
            (r#""totalQueues":2"#, r#""totalQueues":2000000000"#, PlanError::Leader(2)),
        ] {
            let changed = StaticTopic::decode(text.replace(from, to).as_bytes()).unwrap();
            assert_eq!(changed.check(), Err(error));
        }
    }
}
