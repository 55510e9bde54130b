//! Collects the statistics of the broker.
//!
//! Nothing is persisted: counting starts at zero with the process. A request only increases
//! counters, and does so once for all of its messages. Rates and percentiles are calculated from
//! samples that a task takes every second (`broker_rates.rs`, `latency.rs`). The statistics have the
//! same meaning as in Apache's `StoreStatsService`, `BrokerStats` and `BrokerStatsManager`.

pub mod broker_rates;
pub mod by_topic;
pub mod counter;
pub(super) mod events;
pub mod latency;
pub(super) mod paces;
pub(super) mod reads;
pub(super) mod requests;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::broker_rates::{Rates, Sample};
use self::by_topic::TopicCounters;
use self::counter::{Count, Counter, Measure, Period};
use self::events::Events;
use self::latency::Latencies;
use self::requests::RequestTimes;
use rmq_protocol::bodies::stats::BrokerStatsData;
use rmq_protocol::names::QueueId;
use rmq_util::clock::TimestampMs;

/// Period for which latencies are counted, in seconds.
const LATENCY_PERIOD_S: u64 = 60;

/// Totals at the last two midnights, for the daily statistics.
#[derive(Clone, Copy, Debug, Default)]
struct Day {
    yesterday_morning: u64,
    today_morning: u64,
}

/// The daily totals of stored messages, and of messages that were delivered to consumers.
#[derive(Clone, Copy, Debug, Default)]
struct Days {
    puts: Day,
    got: Day,
}

/// The statistics of a broker.
#[derive(Debug)]
pub struct Stats {
    started: TimestampMs,
    began: Instant,
    puts: Mutex<Counter>,
    /// Messages that a slave has copied from its master. As on Apache's slaves, they are part of
    /// the totals and rates, but not of the statistics of topics, queues and the broker.
    copied: Mutex<Count>,
    put_failures: AtomicU64,
    longest_put: AtomicI64,
    gets_found: AtomicU64,
    gets_missed: AtomicU64,
    got: Mutex<Counter>,
    longest_get: AtomicU64,
    latencies: Latencies,
    rates: Rates,
    days: Mutex<Days>,
    ticks: AtomicU64,
    /// Counters by topic, queue and group.
    pub(crate) by_topic: TopicCounters,
    pub(super) events: Events,
    pub(super) requests: Arc<RequestTimes>,
}

/// Totals since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Totals {
    /// Messages stored.
    pub puts: u64,
    /// Size of the stored messages in the commit log, in bytes.
    pub put_bytes: u64,
    /// Messages that could not be stored.
    pub put_failures: u64,
    /// Longest time to store a message, in ms.
    pub longest_put: i64,
    /// Messages delivered to consumers.
    pub got: u64,
    /// Longest read that found messages, in ms.
    pub longest_get: u64,
    /// Value of `puts` at 0:00 yesterday and at 0:00 today.
    pub puts_by_morning: (u64, u64),
    /// Value of `got` at 0:00 yesterday and at 0:00 today.
    pub got_by_morning: (u64, u64),
}

impl Stats {
    /// Counters at zero.
    pub fn new() -> Self {
        Self {
            started: TimestampMs::now(),
            began: Instant::now(),
            puts: Mutex::default(),
            copied: Mutex::default(),
            put_failures: AtomicU64::new(0),
            longest_put: AtomicI64::new(0),
            gets_found: AtomicU64::new(0),
            gets_missed: AtomicU64::new(0),
            got: Mutex::default(),
            longest_get: AtomicU64::new(0),
            latencies: Latencies::default(),
            rates: Rates::default(),
            days: Mutex::default(),
            ticks: AtomicU64::new(0),
            by_topic: TopicCounters::default(),
            events: Events::default(),
            requests: Arc::default(),
        }
    }

    /// When counting started.
    pub fn started(&self) -> TimestampMs {
        self.started
    }

    /// Time since counting started.
    pub fn running(&self) -> Duration {
        self.began.elapsed()
    }

    /// Counts sends that were stored in queues of `topic`.
    pub fn put(&self, topic: &str, sends: impl Iterator<Item = (QueueId, Count)>) {
        let sum = self.by_topic.stored(topic, sends);
        self.puts.lock().add(Count { calls: 0, ..sum });
    }

    /// Counts messages that a slave has copied. `bytes` is their size in the commit log.
    pub fn copied(&self, messages: u64, bytes: u64) {
        self.copied.lock().add(Count { messages, bytes, ..Count::default() });
    }

    /// All stored messages, including those copied from a master.
    fn stored(&self) -> Count {
        let mut sum = self.puts.lock().total();
        sum.add(*self.copied.lock());
        sum
    }

    /// Adds the time that it took to store `messages` messages, `ms` milliseconds for each.
    pub fn put_took(&self, ms: i64, messages: u64) {
        self.latencies.add(ms, messages);
        self.longest_put.fetch_max(ms, Ordering::Relaxed);
    }

    /// Counts messages that could not be stored.
    pub fn put_failed(&self, messages: u64) {
        self.put_failures.fetch_add(messages, Ordering::Relaxed);
    }

    /// Counts a pull that delivered messages of a queue of `topic` to `group`.
    pub fn got(&self, group: &str, topic: &str, queue: QueueId, count: Count) {
        self.gets_found.fetch_add(1, Ordering::Relaxed);
        self.longest_get.fetch_max(count.took_ms, Ordering::Relaxed);
        self.got.lock().add(Count { calls: 0, took_ms: 0, ..count });
        self.by_topic.handed_out(group, topic, queue, count);
    }

    /// Counts a message of `topic` that `group` has sent back.
    pub fn sent_back(&self, group: &str, topic: &str) {
        self.by_topic.sent_back(group, topic);
    }

    /// Counts a pull that found no messages.
    pub fn missed(&self) {
        self.gets_missed.fetch_add(1, Ordering::Relaxed);
    }

    /// Messages of `topic` per second that were delivered to `group` in the last minute.
    pub fn consume_tps(&self, group: &str, topic: &str) -> f64 {
        self.by_topic.consume_tps(group, topic)
    }

    /// The statistic `name` for `key`, as in VIEW_BROKER_STATS_DATA (315). The key for statistics
    /// of the whole broker is the name of its `cluster`. `None` if nothing was counted.
    pub fn statistics(&self, cluster: &str, name: &str, key: &str) -> Option<BrokerStatsData> {
        let whole = match name {
            "BROKER_PUT_NUMS" => &self.puts,
            "BROKER_GET_NUMS" => &self.got,
            _ => return self.by_topic.statistics(name, key),
        };
        let whole = whole.lock();
        let is_counted = key == cluster && whole.total() != Count::default();
        is_counted.then(|| whole.statistics(Measure::Messages))
    }

    /// Removes the counters of a deleted topic.
    pub fn forget_topic(&self, topic: &str) {
        self.by_topic.forget_topic(topic);
        self.events.forget_topic(topic);
    }

    /// Removes the counters of a deleted group.
    pub fn forget_group(&self, group: &str) {
        self.by_topic.forget_group(group);
        self.events.forget_group(group);
    }

    /// The current totals.
    pub fn totals(&self) -> Totals {
        let Days { puts, got } = *self.days.lock();
        let stored = self.stored();
        Totals {
            puts: stored.messages,
            put_bytes: stored.bytes,
            put_failures: self.put_failures.load(Ordering::Relaxed),
            longest_put: self.longest_put.load(Ordering::Relaxed),
            got: self.got.lock().total().messages,
            longest_get: self.longest_get.load(Ordering::Relaxed),
            puts_by_morning: (puts.yesterday_morning, puts.today_morning),
            got_by_morning: (got.yesterday_morning, got.today_morning),
        }
    }

    /// Rates over the last 10, 60 and 600 seconds.
    pub fn rates(&self) -> &Rates {
        &self.rates
    }

    /// Distribution of the time that it took to store messages.
    pub fn latencies(&self) -> &Latencies {
        &self.latencies
    }

    /// Takes the samples that are due at `now`. Must be called once per second.
    pub fn tick(&self, now: Instant) {
        self.rates.push(Sample {
            at: now,
            puts: self.stored().messages,
            found: self.gets_found.load(Ordering::Relaxed),
            missed: self.gets_missed.load(Ordering::Relaxed),
            got: self.got.lock().total().messages,
        });
        let tick = self.ticks.fetch_add(1, Ordering::Relaxed) + 1;
        if tick.is_multiple_of(LATENCY_PERIOD_S) {
            self.latencies.start_anew();
        }
        for period in Period::ALL {
            if tick.is_multiple_of(period.pace_s()) {
                self.puts.lock().sample(period, now);
                self.got.lock().sample(period, now);
                self.by_topic.sample(period, now);
            }
        }
    }

    /// Starts a new day in the daily statistics.
    pub fn midnight(&self) {
        let puts = self.stored().messages;
        let got = self.got.lock().total().messages;
        let mut days = self.days.lock();
        let next =
            |day: Day, total| Day { yesterday_morning: day.today_morning, today_morning: total };
        *days = Days { puts: next(days.puts, puts), got: next(days.got, got) };
    }
}

impl Default for Stats {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Count, QueueId, Stats};

    #[test]
    fn days_roll_over() {
        let stats = Stats::new();
        let put = |stats: &Stats, messages, bytes| {
            stats.put("t", [(QueueId(0), Count::call(messages, bytes))].into_iter());
        };
        put(&stats, 3, 300);
        stats.midnight();
        put(&stats, 2, 200);
        stats.midnight();
        put(&stats, 1, 100);
        let totals = stats.totals();
        assert_eq!((totals.puts, totals.put_bytes), (6, 600));
        assert_eq!(totals.puts_by_morning, (3, 5));
        assert_eq!(stats.statistics("c", "TOPIC_PUT_NUMS", "t").unwrap().stats_minute.sum, 0);
    }

    #[test]
    fn a_groups_rate_is_that_of_the_last_minute() {
        let stats = Stats::new();
        let start = Instant::now();
        assert_eq!(stats.consume_tps("g", "t"), 0.0);
        for second in 1..=20 {
            stats.got("g", "t", QueueId(0), Count::call(5, 500));
            stats.tick(start + Duration::from_secs(second));
        }
        assert_eq!(stats.consume_tps("g", "t"), 5.0);
        assert_eq!(stats.statistics("c", "BROKER_GET_NUMS", "c").unwrap().stats_minute.sum, 100);
        assert_eq!(stats.statistics("c", "BROKER_GET_NUMS", "t"), None);
        assert_eq!(stats.statistics("c", "BROKER_PUT_NUMS", "c"), None);
        stats.forget_group("g");
        assert_eq!(stats.consume_tps("g", "t"), 0.0);
    }
}
