//! Remembers the brokers that were slow or busy, so that the producer avoids them for unordered messages.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::ClientError;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::responses::ResponseCode;

/// A broker is avoided this many times as long as its failed attempt has taken.
const PAUSE_FACTOR: u32 = 10;
/// Shortest time for which a busy broker is avoided.
const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// Until when each broker is avoided.
#[derive(Default)]
pub(super) struct SlowBrokers(Mutex<HashMap<BrokerName, Instant>>);

impl SlowBrokers {
    pub(super) fn record_failure(
        &self,
        broker: &BrokerName,
        error: &ClientError,
        waited: Duration,
    ) {
        let pause = match error {
            ClientError::Remoting(_) => waited * PAUSE_FACTOR,
            ClientError::Broker { code: ResponseCode::SystemBusy, .. }
                if !error.is_rate_limited() =>
            {
                BUSY_PAUSE.max(waited * PAUSE_FACTOR)
            }
            _ => return,
        };
        self.0.lock().insert(broker.clone(), Instant::now() + pause);
    }

    pub(super) fn contains(&self, broker: &BrokerName) -> bool {
        self.0.lock().get(broker).is_some_and(|until| Instant::now() < *until)
    }
}
