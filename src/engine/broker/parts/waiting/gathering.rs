//! Decides when a request for messages waits a moment, so that its answer carries more of them.
//!
//! A consumer that keeps up finds at most one new message when it asks, and is answered at once. A consumer
//! that finds a few spends its time on round trips, and so does the broker. One that finds many gains nothing
//! by waiting.

use std::time::Duration;

/// Fewest waiting messages that show a busy queue. A single one can have arrived by chance.
const FEWEST: i64 = 2;
/// Longest pause, whatever `gatherMessagesMillis` says.
const LONGEST: Duration = Duration::from_millis(100);

/// A request for messages, as it arrives.
#[derive(Clone, Copy, Debug)]
pub struct Arriving {
    /// Most messages that the answer may carry.
    pub wanted: i64,
    /// Messages that the consumer could get now.
    pub waiting: i64,
}

impl Arriving {
    /// How long the request waits before it is served. `setting_ms` is `gatherMessagesMillis`.
    pub fn pause(self, setting_ms: u64) -> Option<Duration> {
        let is_worth_it = setting_ms > 0 && (FEWEST..self.wanted / 2).contains(&self.waiting);
        is_worth_it.then(|| Duration::from_millis(setting_ms).min(LONGEST))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_finds_a_few_messages_waits() {
        let waits = |waiting| Arriving { wanted: 32, waiting }.pause(1).is_some();
        let waiting: Vec<i64> = (-1..40).filter(|waiting| waits(*waiting)).collect();
        assert_eq!(waiting, Vec::from_iter(2..16));
        assert_eq!(Arriving { wanted: 1, waiting: 2 }.pause(1), None);
    }

    #[test]
    fn the_setting_switches_the_pause_off_and_is_bounded() {
        let busy = Arriving { wanted: 32, waiting: 3 };
        assert_eq!(busy.pause(0), None);
        assert_eq!(busy.pause(u64::MAX), Some(LONGEST));
    }
}
