//! Measures how fast a consumer pulls and consumes, by topic.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use rmq_protocol::bodies::groups::running_info::ConsumeStatus;
use rmq_protocol::names::TopicName;

/// Period of the rates, and length of its parts.
const MINUTE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(10));
/// Period in which failures are counted, and length of its parts.
const HOUR: (Duration, Duration) = (Duration::from_secs(3600), Duration::from_secs(600));

/// What happened in a part of a period.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    pulls: u32,
    pulled: usize,
    pull_time: Duration,
    consumed: u32,
    failed: u32,
    consume_time: Duration,
}

/// Counts of the last parts of a period.
#[derive(Debug, Default)]
struct Window(VecDeque<(Instant, Counts)>);

impl Window {
    /// Adds to the current part.
    fn add(&mut self, (period, part): (Duration, Duration), add: impl FnOnce(&mut Counts)) {
        let now = Instant::now();
        if self.0.back().is_none_or(|(began, _)| now - *began >= part) {
            self.0.push_back((now, Counts::default()));
            self.0.retain(|(began, _)| now - *began < period);
        }
        if let Some((_, counts)) = self.0.back_mut() {
            add(counts);
        }
    }

    /// The sum over the last `period`.
    fn sum(&self, period: Duration) -> Counts {
        let now = Instant::now();
        let parts = self.0.iter().filter(|(began, _)| now - *began < period);
        parts.fold(Counts::default(), |sum, (_, part)| Counts {
            pulls: sum.pulls + part.pulls,
            pulled: sum.pulled + part.pulled,
            pull_time: sum.pull_time + part.pull_time,
            consumed: sum.consumed + part.consumed,
            failed: sum.failed + part.failed,
            consume_time: sum.consume_time + part.consume_time,
        })
    }
}

/// The rates of one consumer.
#[derive(Debug, Default)]
pub struct Rates(Mutex<BTreeMap<TopicName, (Window, Window)>>);

impl Rates {
    /// Counts a pull that returned `messages`.
    pub fn pulled(&self, topic: &TopicName, messages: usize, took: Duration) {
        self.0.lock().entry(topic.clone()).or_default().0.add(MINUTE, |counts| {
            counts.pulls += 1;
            counts.pulled += messages;
            counts.pull_time += took;
        });
    }

    /// Counts a message that the application has finished, with or without success.
    pub fn consumed(&self, topic: &TopicName, is_done: bool, took: Duration) {
        let mut topics = self.0.lock();
        let (minute, hour) = topics.entry(topic.clone()).or_default();
        minute.add(MINUTE, |counts| {
            counts.consume_time += took;
            *(if is_done { &mut counts.consumed } else { &mut counts.failed }) += 1;
        });
        if !is_done {
            hour.add(HOUR, |counts| counts.failed += 1);
        }
    }

    /// The rates of the last minute, as GET_CONSUMER_RUNNING_INFO (307) returns them.
    pub fn status(&self) -> BTreeMap<TopicName, ConsumeStatus> {
        let per_second = |count: f64| count / MINUTE.0.as_secs_f64();
        let average = |time: Duration, count: u32| {
            if count == 0 { 0.0 } else { time.as_secs_f64() * 1000.0 / f64::from(count) }
        };
        let topics = self.0.lock();
        let rates = topics.iter().map(|(topic, (minute, hour))| {
            let minute = minute.sum(MINUTE.0);
            let status = ConsumeStatus {
                consume_failed_msgs: hour.sum(HOUR.0).failed.into(),
                consume_failed_tps: per_second(minute.failed.into()),
                consume_ok_tps: per_second(minute.consumed.into()),
                consume_rt: average(minute.consume_time, minute.consumed + minute.failed),
                pull_rt: average(minute.pull_time, minute.pulls),
                pull_tps: per_second(minute.pulled as f64),
            };
            (topic.clone(), status)
        });
        rates.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Rates};

    #[tokio::test(start_paused = true)]
    async fn rates_are_those_of_the_last_minute_and_failures_those_of_the_last_hour() {
        let rates = Rates::default();
        for _ in 0..60 {
            rates.pulled(&"T".into(), 20, Duration::from_millis(3));
            rates.consumed(&"T".into(), true, Duration::from_millis(1));
            rates.consumed(&"T".into(), false, Duration::from_millis(5));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let status = rates.status()["T"];
        assert!((status.pull_tps - 20.0).abs() < 4.0, "{status:?}");
        assert!((status.pull_rt - 3.0).abs() < 0.001, "{status:?}");
        assert!((status.consume_rt - 3.0).abs() < 0.001, "{status:?}");
        assert!((status.consume_ok_tps - 1.0).abs() < 0.2, "{status:?}");
        assert_eq!(status.consume_failed_msgs, 60);
        tokio::time::advance(Duration::from_secs(120)).await;
        let status = rates.status()["T"];
        assert_eq!((status.pull_tps, status.consume_failed_msgs), (0.0, 60));
    }
}
