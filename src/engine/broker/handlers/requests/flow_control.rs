//! Implements flow control: if a request has waited too long, the broker rejects it with
//! SYSTEM_BUSY (`broker.md` 5.1, Apache's `BrokerFastFailure`).
//!
//! This module has no state of its own. Requests wait in two places: in the store, until the append
//! thread handles them, and in the queues of `blocking.rs`. Invariant: a request with a time limit
//! waits at most [`SHORTEST_PAUSE`] longer than this limit, even if the disk hangs. The only
//! exceptions are requests whose messages are already part of a write that hangs, and requests that
//! have waited because the whole process was stalled.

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
/// A check that is this late shows that the process has not run, as in a paused virtual machine.
const STALL: Duration = Duration::from_millis(100);

/// Checks waiting requests until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    loop {
        let pause = reject_overdue_requests(&broker.store, &broker.blocking, &broker.config());
        tokio::select! {
            () = sleep_until_check(pause) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Sleeps for `pause`. After a stall, all waiting requests look overdue although the broker is not
/// overloaded, so their threads first get the time to take them.
async fn sleep_until_check(pause: Duration) {
    let due = tokio::time::Instant::now() + pause;
    tokio::time::sleep_until(due).await;
    if due.elapsed() > STALL {
        tokio::time::sleep(LONGEST_PAUSE).await;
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

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_check_follows_a_stall_at_once() {
        let began = Instant::now();
        sleep_until_check(SHORTEST_PAUSE).await;
        assert_eq!(began.elapsed(), SHORTEST_PAUSE);

        let stall = Duration::from_secs(2);
        let began = Instant::now();
        tokio::join!(sleep_until_check(SHORTEST_PAUSE), advance(stall));
        assert_eq!(began.elapsed(), stall + LONGEST_PAUSE);
    }
}
