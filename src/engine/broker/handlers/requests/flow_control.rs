//! Implements flow control: if a request has waited too long, the broker rejects it with
//! SYSTEM_BUSY (`broker.md` 5.1, Apache's `BrokerFastFailure`).
//!
//! This module has no state of its own. Requests wait in two places: in the store, until the append
//! thread handles them, and in the queues of `blocking.rs`. Invariant: a request with a time limit
//! waits at most [`SHORTEST_PAUSE`] longer than this limit, even if the disk hangs. The only
//! exceptions are requests whose messages are already part of a write that hangs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::state::waiting::workers::{BlockingWorkers, Class};
use rmq_store::{FlowRules, Store};

/// Shortest pause between two checks. Apache checks every 10 ms.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
/// Longest pause between two checks, so that a changed limit takes effect soon.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// Checks waiting requests until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    loop {
        let pause = reject_overdue_requests(&broker.store, &broker.blocking, &broker.config());
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Rejects requests that have waited too long, and returns the pause until the next check.
fn reject_overdue_requests(
    store: &Store,
    lanes: &BlockingWorkers,
    config: &BrokerConfig,
) -> Duration {
    let now = Instant::now();
    let rules = rules(config);
    let appends = store.control_flow(&rules);
    let requests = lanes.reject_overdue(now, config);

    // A request that arrives after this check can wait at least as long as the shortest limit.
    let limits = [Class::Send, Class::Pull, Class::Heartbeat, Class::Transaction];
    let limits = limits.into_iter().filter_map(|class| class.queue_timeout(config));
    let mut pause = limits.chain([rules.stuck_after]).min().unwrap_or(LONGEST_PAUSE);
    for next in [appends, requests].into_iter().flatten() {
        pause = pause.min(next.saturating_duration_since(now));
    }
    pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

fn rules(config: &BrokerConfig) -> FlowRules {
    let stuck_after = config.os_page_cache_busy_time_out_mills.max(0).unsigned_abs();
    FlowRules {
        stuck_after: Duration::from_millis(stuck_after),
        gives_up: config.broker_fast_failure_enable,
    }
}
