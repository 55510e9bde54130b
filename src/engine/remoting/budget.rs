//! Limits the requests of background work, so that its load on a server does not grow with the cluster.
//!
//! Each request costs an interval of time. Requests to a server are sent at once while their total cost is at
//! most [`CREDIT`] ahead of the clock; further requests wait.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::version::VERSION_5;

/// Cost of a request: 25 requests a second.
const INTERVAL: Duration = Duration::from_millis(40);
/// The cost of 500 requests, so that work on a small cluster never waits.
const CREDIT: Duration = Duration::from_secs(20);
/// A request that keeps a server busy also costs this multiple of its duration, up to a limit.
const BUSY_FACTOR: u32 = 50;
const MAX_COST_OF_GROUP_STATS: Duration = Duration::from_secs(60);
/// Each diagnosis requests the statistics of each broker, and all alerts wait for its end.
const MAX_COST_OF_BROKER_STATS: Duration = CREDIT;

/// For each address, the time until which its requests are paid.
#[derive(Default)]
pub struct RequestBudget(Mutex<HashMap<String, Instant>>);

impl RequestBudget {
    /// Waits until the server at `address` may get another request.
    pub(super) async fn admit(&self, address: &str) {
        if let Some(wait) = self.charge(address, INTERVAL).checked_sub(CREDIT) {
            tokio::time::sleep(wait).await;
        }
    }

    /// Adds the cost of a request for which the server has done much work.
    pub(super) fn record_response(
        &self,
        address: &str,
        request: RequestCode,
        response: &Frame,
        took: Duration,
    ) {
        let highest_cost = match request {
            // The broker compares each group with each offset.
            RequestCode::GetBrokerConsumeStats => MAX_COST_OF_GROUP_STATS,
            // Apache 5 visits every slot of its timer wheel.
            RequestCode::GetBrokerRuntimeInfo if response.version >= VERSION_5 => {
                MAX_COST_OF_BROKER_STATS
            }
            _ => return,
        };
        self.charge(address, (took * BUSY_FACTOR).min(highest_cost));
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
    use bytes::BytesMut;

    use super::*;
    use rmq_protocol::frame::Request;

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

    #[tokio::test(start_paused = true)]
    async fn one_slow_response_with_broker_statistics_delays_no_diagnosis() {
        let request = RequestCode::GetBrokerRuntimeInfo;
        let mut bytes = BytesMut::from(&Request::of(request).encode(1, false)[..]);
        let mut answer = Frame::take(&mut bytes).unwrap().unwrap();
        answer.version = VERSION_5;
        let budget = RequestBudget::default();
        let began = Instant::now();

        budget.record_response("a", request, &answer, Duration::from_secs(3));
        budget.admit("a").await;
        assert_eq!(began.elapsed().as_secs(), 0);

        // A broker that stays slow is asked less often.
        budget.record_response("a", request, &answer, Duration::from_secs(3));
        budget.admit("a").await;
        assert_eq!(began.elapsed().as_secs(), 20);
    }
}
