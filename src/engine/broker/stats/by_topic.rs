//! Counts messages by topic, queue and group, and defines the names under which
//! VIEW_BROKER_STATS_DATA (315) returns these statistics (Apache's `BrokerStatsManager`).
//!
//! Nothing is persisted: counting starts at zero with the process. A counter is created when its
//! first message is counted. A request for an unknown counter does not create the counter.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Mutex, RwLock};

use super::counter::{Count, Counter, Measure, Period};
use super::reads::{LastPull, QueueReads};
use rmq_protocol::bodies::stats::BrokerStatsData;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::monitor::histogram::Histogram;

/// Bounds of the buckets for the sizes of messages in bytes, as in Apache.
pub(crate) const SIZE_BOUNDS: [f64; 6] =
    [1024.0, 4096.0, 524_288.0, 1_048_576.0, 2_097_152.0, 4_194_304.0];

/// A counter, and one for each queue.
#[derive(Debug, Default)]
struct WithQueues {
    all: Counter,
    queues: BTreeMap<QueueId, Counter>,
    /// Of stored messages: their sizes.
    sizes: Histogram,
}

impl WithQueues {
    fn add(&mut self, queue: QueueId, count: Count) {
        self.all.add(count);
        self.queues.entry(queue).or_default().add(count);
    }

    fn sample(&mut self, period: Period, now: Instant) {
        self.all.sample(period, now);
        self.queues.values_mut().for_each(|counter| counter.sample(period, now));
    }

    fn of_queue(&self, queue: &str, measure: Measure) -> Option<BrokerStatsData> {
        let queue = QueueId(queue.parse().ok()?);
        Some(self.queues.get(&queue)?.statistics(measure))
    }
}

// Each counter has its own lock. A group of sends, or a pull, locks it only once.
type ByTopic<C> = RwLock<HashMap<TopicName, Arc<Mutex<C>>>>;
type ByGroup<C> = RwLock<HashMap<TopicName, HashMap<GroupName, Arc<Mutex<C>>>>>;

/// Counters by topic, queue and group.
#[derive(Debug, Default)]
pub struct TopicCounters {
    stored: ByTopic<WithQueues>,
    handed_out: ByGroup<WithQueues>,
    sent_back: ByGroup<Counter>,
    reads: ByGroup<BTreeMap<QueueId, QueueReads>>,
}

impl TopicCounters {
    /// Changes the record of how `group` has read a queue.
    pub(crate) fn update_reads(
        &self,
        group: &str,
        topic: &str,
        queue: QueueId,
        change: impl FnOnce(&mut QueueReads),
    ) {
        change(of_group(&self.reads, group, topic).lock().entry(queue).or_default());
    }

    pub(crate) fn last_pull(&self, group: &str, topic: &str, queue: QueueId) -> Option<LastPull> {
        found(&self.reads, group, topic)?.lock().get(&queue)?.last_pull
    }

    /// The last pull of each queue of `topic`.
    pub(crate) fn last_pulls(&self, group: &str, topic: &str) -> Vec<(QueueId, LastPull)> {
        let Some(queues) = found(&self.reads, group, topic) else { return Vec::new() };
        queues.lock().iter().filter_map(|(queue, reads)| Some((*queue, reads.last_pull?))).collect()
    }

    /// See [`QueueReads::early_pullers`].
    pub(crate) fn early_pullers(&self, group: &str, topic: &str, queue: QueueId) -> BTreeSet<u64> {
        let Some(queues) = found(&self.reads, group, topic) else { return BTreeSet::new() };
        queues.lock().get(&queue).map(|reads| reads.early_pullers.clone()).unwrap_or_default()
    }

    /// The tag expression with which `group` has read past `offset`, if it is known.
    pub(crate) fn read_with(
        &self,
        group: &str,
        topic: &str,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Option<String> {
        found(&self.reads, group, topic)?.lock().get(&queue)?.tags_at(offset).map(str::to_owned)
    }

    /// Forgets with which filters `group` has read `topic`.
    pub(crate) fn forget_filters(&self, group: &str, topic: &str) {
        if let Some(queues) = found(&self.reads, group, topic) {
            queues.lock().values_mut().for_each(QueueReads::forget_filters);
        }
    }

    /// The sizes of the stored messages of each topic.
    pub(crate) fn sizes(&self) -> Vec<(TopicName, Histogram)> {
        self.stored
            .read()
            .iter()
            .map(|(topic, counters)| (topic.clone(), counters.lock().sizes))
            .collect()
    }

    /// Counts sends that were stored in queues of `topic`. Returns their sum.
    pub fn stored(&self, topic: &str, sends: impl Iterator<Item = (QueueId, Count)>) -> Count {
        let counters = of_topic(&self.stored, topic);
        let mut counters = counters.lock();
        let mut sum = Count::default();
        for (queue, count) in sends {
            counters.add(queue, count);
            let size = count.bytes.checked_div(count.messages).unwrap_or(0);
            counters.sizes.add(&SIZE_BOUNDS, size as f64, count.messages);
            sum.add(count);
        }
        sum
    }

    /// Counts a pull that delivered messages of a queue of `topic` to `group`.
    pub fn handed_out(&self, group: &str, topic: &str, queue: QueueId, count: Count) {
        of_group(&self.handed_out, group, topic).lock().add(queue, count);
    }

    /// Counts a message of `topic` that `group` has sent back.
    pub fn sent_back(&self, group: &str, topic: &str) {
        of_group(&self.sent_back, group, topic).lock().add(Count::call(1, 0));
    }

    /// The totals that were stored in each topic since the start.
    pub fn stored_totals(&self) -> Vec<(TopicName, Count)> {
        let topics = self.stored.read();
        topics.iter().map(|(topic, c)| (topic.clone(), c.lock().all.total())).collect()
    }

    /// The totals that were delivered from each topic to each group since the start.
    pub fn handed_out_totals(&self) -> Vec<(TopicName, GroupName, Count)> {
        let topics = self.handed_out.read();
        let mut totals = Vec::new();
        for (topic, groups) in topics.iter() {
            for (group, counter) in groups {
                totals.push((topic.clone(), group.clone(), counter.lock().all.total()));
            }
        }
        totals
    }

    /// Messages of `topic` per second that were delivered to `group` in the last minute.
    pub fn consume_tps(&self, group: &str, topic: &str) -> f64 {
        let counters = found(&self.handed_out, group, topic);
        counters.map_or(0.0, |c| c.lock().all.over(Period::Minute, Measure::Messages).tps)
    }

    /// The statistic `name` for `key`; `None` if nothing was counted or the name is unknown.
    pub fn statistics(&self, name: &str, key: &str) -> Option<BrokerStatsData> {
        let measure = match name {
            "GROUP_GET_LATENCY" => Measure::Time,
            name if name.ends_with("_SIZE") => Measure::Bytes,
            _ => Measure::Messages,
        };

        // A key joins topic, queue and group with `@`. Their order depends on the statistic.
        let mut parts = key.splitn(3, '@');
        let mut part = || parts.next();
        match name {
            "TOPIC_PUT_NUMS" | "TOPIC_PUT_SIZE" => {
                Some(self.stored.read().get(key)?.lock().all.statistics(measure))
            }
            "QUEUE_PUT_NUMS" | "QUEUE_PUT_SIZE" => {
                let topic = part()?;
                let queue = part()?;
                self.stored.read().get(topic)?.lock().of_queue(queue, measure)
            }
            "GROUP_GET_NUMS" | "GROUP_GET_SIZE" => {
                let topic = part()?;
                let group = part()?;
                Some(found(&self.handed_out, group, topic)?.lock().all.statistics(measure))
            }
            "QUEUE_GET_NUMS" | "QUEUE_GET_SIZE" => {
                let topic = part()?;
                let queue = part()?;
                let group = part()?;
                found(&self.handed_out, group, topic)?.lock().of_queue(queue, measure)
            }
            "GROUP_GET_LATENCY" => {
                let queue = part()?;
                let topic = part()?;
                let group = part()?;
                found(&self.handed_out, group, topic)?.lock().of_queue(queue, measure)
            }
            "SNDBCK_PUT_NUMS" => {
                let topic = part()?;
                let group = part()?;
                Some(found(&self.sent_back, group, topic)?.lock().statistics(measure))
            }
            _ => None,
        }
    }

    /// Takes a sample of all counters for `period`.
    pub fn sample(&self, period: Period, now: Instant) {
        self.stored.read().values().for_each(|counters| counters.lock().sample(period, now));
        let groups = self.handed_out.read();
        groups.values().flat_map(HashMap::values).for_each(|c| c.lock().sample(period, now));
        let groups = self.sent_back.read();
        groups.values().flat_map(HashMap::values).for_each(|c| c.lock().sample(period, now));
    }

    /// Removes the counters of a deleted topic.
    pub fn forget_topic(&self, topic: &str) {
        self.stored.write().remove(topic);
        self.handed_out.write().remove(topic);
        self.sent_back.write().remove(topic);
        self.reads.write().remove(topic);
    }

    /// Removes the counters of a deleted group.
    pub fn forget_group(&self, group: &str) {
        remove_group(&self.handed_out, group);
        remove_group(&self.sent_back, group);
        remove_group(&self.reads, group);
    }
}

fn remove_group<C>(table: &ByGroup<C>, group: &str) {
    for groups in table.write().values_mut() {
        groups.remove(group);
    }
}

fn of_topic<C: Default>(table: &ByTopic<C>, topic: &str) -> Arc<Mutex<C>> {
    if let Some(counter) = table.read().get(topic) {
        return counter.clone();
    }
    table.write().entry(TopicName::from(topic)).or_default().clone()
}

fn of_group<C: Default>(table: &ByGroup<C>, group: &str, topic: &str) -> Arc<Mutex<C>> {
    if let Some(counter) = found(table, group, topic) {
        return counter;
    }
    let mut groups = table.write();
    let of_topic = groups.entry(TopicName::from(topic)).or_default();
    of_topic.entry(GroupName::from(group)).or_default().clone()
}

fn found<C>(table: &ByGroup<C>, group: &str, topic: &str) -> Option<Arc<Mutex<C>>> {
    table.read().get(topic)?.get(group).cloned()
}

#[cfg(test)]
mod tests {
    use super::{Count, Instant, Period, QueueId, TopicCounters};

    #[test]
    fn every_name_finds_its_counter() {
        let counters = TopicCounters::default();
        let sends = [(0, 1, 100), (1, 2, 200), (0, 1, 50)];
        let sends = sends.map(|(queue, n, bytes)| (QueueId(queue), Count::call(n, bytes)));
        assert_eq!(counters.stored("t", sends.into_iter()).messages, 4);
        let pull = Count { took_ms: 7, ..Count::call(3, 250) };
        counters.handed_out("g", "t", QueueId(1), pull);
        counters.sent_back("g", "t");
        counters.sample(Period::Minute, Instant::now());
        let sum = |name: &str, key: &str| {
            counters.statistics(name, key).map(|statistics| statistics.stats_minute.sum)
        };
        for (name, key, expected) in [
            ("TOPIC_PUT_NUMS", "t", Some(4)),
            ("TOPIC_PUT_SIZE", "t", Some(350)),
            ("QUEUE_PUT_NUMS", "t@0", Some(2)),
            ("QUEUE_PUT_SIZE", "t@1", Some(200)),
            ("GROUP_GET_NUMS", "t@g", Some(3)),
            ("GROUP_GET_SIZE", "t@g", Some(250)),
            ("QUEUE_GET_NUMS", "t@1@g", Some(3)),
            ("QUEUE_GET_SIZE", "t@1@g", Some(250)),
            ("GROUP_GET_LATENCY", "1@t@g", Some(7)),
            ("SNDBCK_PUT_NUMS", "t@g", Some(1)),
            ("TOPIC_PUT_NUMS", "t@0", None),
            ("QUEUE_PUT_NUMS", "t@2", None),
            ("GROUP_GET_NUMS", "t", None),
            ("QUEUE_GET_NUMS", "t@x@g", None),
            ("GROUP_GET_FROM_DISK_NUMS", "t@g", None),
        ] {
            assert_eq!(sum(name, key), expected, "{name} {key}");
        }
        counters.forget_group("g");
        assert_eq!(counters.statistics("GROUP_GET_NUMS", "t@g"), None);
    }
}
