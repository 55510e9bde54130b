//! The times at which a load with a fixed rate sends its messages.
//!
//! A delivery time counts from the scheduled time of the message, not from the moment of its send. A
//! server that stalls therefore delays every message that was due meanwhile (no coordinated omission).

use std::time::{Duration, Instant};

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::Options;
use super::tally::{Tally, measure};
use crate::Result;

/// Time for the consumers' first requests to reach the server.
const LEAD: Duration = Duration::from_millis(500);
/// Time after the last send at which a missing message counts as lost.
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
pub struct Schedule {
    start: Instant,
    rate: u32,
    pub messages: usize,
}

impl Schedule {
    pub fn new(options: &Options) -> Self {
        let rate = options.rate.unwrap_or(1000);
        let messages = (options.secs * f64::from(rate)).ceil() as usize;
        Self { start: Instant::now() + LEAD, rate, messages }
    }

    pub fn due(&self, number: usize) -> Instant {
        self.start + Duration::from_secs(number as u64) / self.rate
    }

    /// Yields the number of each message when it is due. A thread waits, because Tokio's timers round
    /// up to milliseconds.
    pub fn ticks(self) -> UnboundedReceiver<usize> {
        let (sender, receiver) = unbounded_channel();
        std::thread::spawn(move || {
            (0..self.messages).try_for_each(|number| {
                while let Some(left) = self.due(number).checked_duration_since(Instant::now()) {
                    std::thread::park_timeout(left);
                }
                sender.send(number)
            })
        });
        receiver
    }

    /// Measures from the first send until `deliveries` has ended.
    pub async fn measure(self, deliveries: impl Future<Output = Result<Tally>>) -> Result<Tally> {
        tokio::time::sleep_until((self.start - Duration::from_millis(5)).into()).await;
        let limit = self.due(self.messages) + PATIENCE;
        let tally = tokio::time::timeout_at(limit.into(), measure(deliveries)).await;
        tally.map_err(|_| format!("messages are missing {PATIENCE:?} after the last send"))?
    }
}
