//! Limits the requests of background work, so that its load on a server does not grow with the cluster.
//!
//! Each request costs an interval of time. A server gets requests at once while their costs are at most [`CREDIT`]
//! ahead of the clock; further requests wait.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::frame::Frame;
use crate::engine::protocol::request::kinds::RequestKind;
use crate::engine::protocol::version::VERSION_5;

/// Cost of a request: 25 requests a second.
const INTERVAL: Duration = Duration::from_millis(40);
/// The cost of 500 requests, so that work on a small cluster never waits.
const CREDIT: Duration = Duration::from_secs(20);
/// A request that keeps a server busy also costs this multiple of its duration, up to [`HIGHEST_COST`].
const BUSY_FACTOR: u32 = 50;
const HIGHEST_COST: Duration = Duration::from_secs(60);

/// For each address, the time until which its requests are paid.
#[derive(Default)]
pub(crate) struct RequestBudget(Mutex<HashMap<String, Instant>>);

impl RequestBudget {
    /// Waits until the server at `address` may get another request.
    pub(super) async fn admit(&self, address: &str) {
        if let Some(wait) = self.charge(address, INTERVAL).checked_sub(CREDIT) {
            tokio::time::sleep(wait).await;
        }
    }

    /// Adds the cost of a request for which the server has done much work.
    pub(super) fn note_answer(
        &self,
        address: &str,
        request: RequestKind,
        answer: &Frame,
        took: Duration,
    ) {
        let is_heavy = match request {
            // The broker compares each group with each offset.
            RequestKind::GetBrokerConsumeStats => true,
            // Apache 5 visits every slot of its timer wheel.
            RequestKind::GetBrokerRuntimeInfo => answer.version >= VERSION_5,
            _ => false,
        };
        if is_heavy {
            self.charge(address, (took * BUSY_FACTOR).min(HIGHEST_COST));
        }
    }

    /// Returns how far the costs of `address` are ahead of the clock, including `cost`.
    fn charge(&self, address: &str, cost: Duration) -> Duration {
        let now = Instant::now();
        let mut paid = self.0.lock();
        paid.retain(|_, until| *until > now);
        let until = paid.entry(address.to_owned()).or_insert(now);
        *until += cost;
        *until - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_server_gets_a_burst_and_then_a_fixed_rate() {
        let budget = RequestBudget::default();
        let began = Instant::now();
        for _ in 0..500 {
            budget.admit("a").await;
        }
        budget.admit("b").await;
        assert_eq!(began.elapsed().as_secs(), 0);
        for _ in 0..2500 {
            budget.admit("a").await;
        }
        assert_eq!(began.elapsed().as_secs(), 100);
    }
}
