//! Counts the messages of a topic, a queue, a group or the whole broker.
//!
//! Nothing is persisted: counting starts at zero with the process. The owner of a counter must lock
//! it. The counter records its totals every 10 s, 10 min and 1 h. From these samples, it calculates
//! the statistics for the last minute, hour and day (Apache's `StatsItem`).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rmq_protocol::bodies::stats::{BrokerStatsData, BrokerStatsItem};

/// The sums of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// Number of messages.
    pub messages: u64,
    /// Size of the messages in the commit log, in bytes.
    pub bytes: u64,
    /// Number of sends or pulls that transferred the messages.
    pub calls: u64,
    /// Total duration of the calls, in ms.
    pub took_ms: u64,
}

impl Count {
    /// A single call.
    pub fn call(messages: u64, bytes: u64) -> Self {
        Self { messages, bytes, calls: 1, took_ms: 0 }
    }

    /// Adds `more`.
    pub fn add(&mut self, more: Self) {
        self.messages += more.messages;
        self.bytes += more.bytes;
        self.calls += more.calls;
        self.took_ms += more.took_ms;
    }
}

/// Selects a field of a [`Count`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Number of messages.
    Messages,
    /// Size in bytes.
    Bytes,
    /// Duration in ms.
    Time,
}

impl Measure {
    fn of(self, count: &Count) -> u64 {
        match self {
            Self::Messages => count.messages,
            Self::Bytes => count.bytes,
            Self::Time => count.took_ms,
        }
    }
}

/// A period for which statistics are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// Sampled every 10 s.
    Minute,
    /// Sampled every 10 min.
    Hour,
    /// Sampled every hour.
    Day,
}

impl Period {
    /// All periods.
    pub const ALL: [Self; 3] = [Self::Minute, Self::Hour, Self::Day];

    /// Time between two samples, in seconds.
    pub fn pace_s(self) -> u64 {
        match self {
            Self::Minute => 10,
            Self::Hour => 600,
            Self::Day => 3600,
        }
    }

    /// Number of samples that span the period.
    fn samples(self) -> usize {
        match self {
            Self::Minute | Self::Hour => 7,
            Self::Day => 25,
        }
    }
}

type Samples = VecDeque<(Instant, Count)>;

/// A counter, with samples for each [`Period`].
#[derive(Debug, Default)]
pub struct Counter {
    total: Count,
    minute: Samples,
    hour: Samples,
    day: Samples,
}

impl Counter {
    /// Adds `more` to the total.
    pub fn add(&mut self, more: Count) {
        self.total.add(more);
    }

    /// Everything counted so far.
    pub fn total(&self) -> Count {
        self.total
    }

    /// Takes a sample. Call it every [`Period::pace_s`] seconds. The first call also adds a sample
    /// of zeros, because the counter did not exist at the previous round.
    pub fn sample(&mut self, period: Period, now: Instant) {
        let total = self.total;
        let samples = match period {
            Period::Minute => &mut self.minute,
            Period::Hour => &mut self.hour,
            Period::Day => &mut self.day,
        };
        if samples.is_empty() {
            let before = now.checked_sub(Duration::from_secs(period.pace_s()));
            samples.push_back((before.unwrap_or(now), Count::default()));
        }
        samples.push_back((now, total));
        if samples.len() > period.samples() {
            samples.pop_front();
        }
    }

    /// Sum, rate per second and average per call over `period`, or since the counter was created if
    /// that is more recent.
    pub fn over(&self, period: Period, measure: Measure) -> BrokerStatsItem {
        let samples = match period {
            Period::Minute => &self.minute,
            Period::Hour => &self.hour,
            Period::Day => &self.day,
        };
        let (Some((from, before)), Some((to, after))) = (samples.front(), samples.back()) else {
            return BrokerStatsItem::default();
        };
        let sum = measure.of(after).saturating_sub(measure.of(before));
        let calls = after.calls.saturating_sub(before.calls);
        let span = to.saturating_duration_since(*from).as_secs_f64();
        BrokerStatsItem {
            sum: i64::try_from(sum).unwrap_or(i64::MAX),
            tps: if span > 0.0 { sum as f64 / span } else { 0.0 },
            avgpt: if calls > 0 { sum as f64 / calls as f64 } else { 0.0 },
        }
    }

    /// Statistics of `measure` for each period.
    pub fn statistics(&self, measure: Measure) -> BrokerStatsData {
        // The last sample can be an hour old, so the sum of the day ends now.
        let before = self.day.front().map_or(0, |(_, count)| measure.of(count));
        let sum = i64::try_from(measure.of(&self.total).saturating_sub(before)).unwrap_or(i64::MAX);
        BrokerStatsData {
            stats_day: BrokerStatsItem { sum, ..self.over(Period::Day, measure) },
            stats_hour: self.over(Period::Hour, measure),
            stats_minute: self.over(Period::Minute, measure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Count, Counter, Measure, Period};
    use std::time::{Duration, Instant};

    #[test]
    fn a_minute_slides() {
        let mut counter = Counter::default();
        let start = Instant::now();
        assert_eq!(counter.over(Period::Minute, Measure::Messages).sum, 0);
        for second in (10..=60).step_by(10) {
            counter.add(Count::call(4, 400));
            counter.add(Count { took_ms: 3, ..Count::call(2, 200) });
            counter.sample(Period::Minute, start + Duration::from_secs(second));
        }
        let messages = counter.over(Period::Minute, Measure::Messages);
        assert_eq!((messages.sum, messages.tps, messages.avgpt), (36, 0.6, 3.0));
        let time = counter.over(Period::Minute, Measure::Time);
        assert_eq!((time.sum, time.avgpt), (18, 1.5));
        for second in (70..=120).step_by(10) {
            counter.sample(Period::Minute, start + Duration::from_secs(second));
        }
        assert_eq!(counter.over(Period::Minute, Measure::Bytes).sum, 0);
        assert_eq!(counter.total().bytes, 3600);
    }

    #[test]
    fn the_sum_of_the_day_does_not_wait_for_a_sample() {
        let mut counter = Counter::default();
        let start = Instant::now();
        counter.add(Count::call(5, 50));
        for second in (10..=120).step_by(10) {
            counter.sample(Period::Minute, start + Duration::from_secs(second));
            assert_eq!(counter.statistics(Measure::Messages).stats_day.sum, 5);
        }
    }

    #[test]
    fn a_day_has_twenty_four_hours() {
        let mut counter = Counter::default();
        let start = Instant::now();
        for hour in 1..=30 {
            counter.add(Count::call(1, 10));
            counter.sample(Period::Day, start + Duration::from_secs(hour * 3600));
        }
        let day = counter.statistics(Measure::Messages).stats_day;
        assert_eq!((day.sum, day.tps), (24, 1.0 / 3600.0));
    }
}
