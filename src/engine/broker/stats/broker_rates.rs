//! Calculates the numbers of stored messages, reads and delivered messages per second, over the
//! last 10, 60 and 600 seconds. For this purpose, the totals are recorded every second.

use std::collections::VecDeque;
use std::time::Instant;

use parking_lot::Mutex;

use rmq_protocol::bodies::json::fastjson;
use rmq_protocol::bodies::json::fastjson::Form;

/// Length of each window, in samples.
const WINDOWS: [usize; 3] = [10, 60, 600];
/// Number of samples kept: the longest window, and the sample from which it starts.
const KEPT: usize = 601;

/// The totals at one point in time.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Time of the sample.
    pub at: Instant,
    /// Messages stored.
    pub puts: u64,
    /// Reads that found messages.
    pub found: u64,
    /// Reads that found no messages.
    pub missed: u64,
    /// Messages delivered to consumers.
    pub got: u64,
}

/// The samples of the last ten minutes.
#[derive(Debug, Default)]
pub struct Rates(Mutex<VecDeque<Sample>>);

impl Rates {
    /// Adds a sample. Must be called once per second.
    pub fn push(&self, sample: Sample) {
        let mut samples = self.0.lock();
        samples.push_back(sample);
        if samples.len() > KEPT {
            samples.pop_front();
        }
    }

    /// Growth of `total` per second, over 10, 60 and 600 seconds; `None` while there are not enough
    /// samples. Unlike in Apache, the first rate of a new broker is that of the seconds so far.
    pub fn of(&self, total: impl Fn(&Sample) -> u64) -> [Option<f64>; 3] {
        let samples = self.0.lock();
        WINDOWS.map(|window| {
            let last = samples.back()?;
            let window =
                if window == WINDOWS[0] { (samples.len() - 1).clamp(1, window) } else { window };
            let first = samples.get(samples.len().checked_sub(window + 1)?)?;
            let millis = last.at.saturating_duration_since(first.at).as_millis().max(1);
            Some(total(last).saturating_sub(total(first)) as f64 / millis as f64 * 1000.0)
        })
    }

    /// The three rates for the runtime information, which leaves rates without enough samples
    /// empty.
    pub fn text(&self, total: impl Fn(&Sample) -> u64) -> String {
        self.of(total).map(|rate| rate.map(java_double).unwrap_or_default()).join(" ")
    }

    /// The three rates for `getTotalTps`, which shows 0.0 for rates without enough samples.
    pub fn full_text(&self, total: impl Fn(&Sample) -> u64) -> String {
        self.of(total).map(|rate| java_double(rate.unwrap_or_default())).join(" ")
    }
}

/// Formats a number like Java's `Double.toString`.
pub fn java_double(value: f64) -> String {
    let text = fastjson::write(&value, Form::Compact).unwrap_or_default();
    String::from_utf8(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Rates, Sample};
    use std::time::{Duration, Instant};

    /// Shortly after its start, Apache's broker shows `"0.0  "`: a rate for 10 s, and none for the
    /// other windows. For the total it shows `"0.0 0.0 0.0"`.
    #[test]
    fn windows_without_samples_are_empty() {
        let rates = Rates::default();
        let start = Instant::now();
        let push = |second: u64, puts| {
            let at = start + Duration::from_secs(second);
            rates.push(Sample { at, puts, found: 0, missed: 0, got: 0 });
        };
        push(0, 0);
        assert_eq!(rates.text(|s| s.puts), "  ");
        push(1, 3);
        assert_eq!(rates.text(|s| s.puts), "3.0  ");
        (2..10).for_each(|second| push(second, 3));
        push(10, 15);
        assert_eq!(rates.text(|s| s.puts), "1.5  ");
        assert_eq!(rates.full_text(|s| s.puts), "1.5 0.0 0.0");
        (11..2000).for_each(|second| push(second, 15));
        assert_eq!(rates.text(|s| s.puts), "0.0 0.0 0.0");
    }
}
