//! Measures the time from the arrival of a request to its response.

use std::time::Duration;

use parking_lot::Mutex;

use rmq_protocol::grpc::shared::Code;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::monitor::histogram::Histogram;

/// Bounds of the buckets in ms, as in Apache.
pub const BOUNDS_MS: [f64; 9] = [1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1000.0, 2000.0, 3000.0];

/// A kind of request with a kind of response. Clients cannot invent further kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    Remoting(RequestCode, ResponseCode),
    /// With the name of the call.
    Grpc(&'static str, Code),
}

/// A histogram for each exchange that has happened. Frequent ones move to the front.
#[derive(Debug, Default)]
pub struct RequestTimes(Mutex<Vec<(Exchange, Histogram)>>);

impl RequestTimes {
    /// Counts `times` exchanges that have each taken `took`.
    pub fn add(&self, exchange: Exchange, took: Duration, times: u64) {
        let exchange = match exchange {
            Exchange::Remoting(request, _) if !request.is_known() => {
                Exchange::Remoting(RequestCode::Other(0), ResponseCode::RequestCodeNotSupported)
            }
            Exchange::Remoting(request, ResponseCode::Unknown(_)) => {
                Exchange::Remoting(request, ResponseCode::Unknown(0))
            }
            known => known,
        };
        let mut all = self.0.lock();
        let at = all.iter().position(|(known, _)| *known == exchange).unwrap_or_else(|| {
            all.push((exchange, Histogram::default()));
            all.len() - 1
        });
        let (_, histogram) = &mut all[at];
        histogram.add(&BOUNDS_MS, took.as_secs_f64() * 1000.0, times);
        all.swap(at, at.saturating_sub(1));
    }

    pub fn all(&self) -> Vec<(Exchange, Histogram)> {
        self.0.lock().clone()
    }
}
