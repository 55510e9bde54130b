//! The task that maintains the light queues of a broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{index, plain};
use crate::Broker;
use crate::operations::lite::expiry;
use rmq_util::tasks::spawn_blocking;

/// Pause between two checks for parent topics that a broker has copied from its master.
const TOPICS_PERIOD: Duration = Duration::from_secs(2);

/// Keeps the index of the light queues, and ends idle names, until the task is aborted. For every role.
pub async fn run(broker: Arc<Broker>) {
    let began = Instant::now();
    let mut last_expiry = Instant::now();
    loop {
        let config = Arc::clone(&broker.config());
        let period = Duration::from_millis(config.lite_ttl_check_interval.max(100));
        tokio::time::sleep(period.min(TOPICS_PERIOD)).await;

        let is_due = last_expiry.elapsed() >= period;
        if is_due {
            last_expiry = Instant::now();
        }
        // After a long stop, producers and consumers get time to return.
        let may_expire = began.elapsed() >= Duration::from_millis(config.min_lite_ttl);

        let broker = broker.clone();
        let round = spawn_blocking(move || {
            // Starts the index as soon as this broker has light queues or a parent of lite topics.
            index::keep(&broker);
            broker.lite.members.lock().expire();
            let is_master = *broker.pops.is_ready.borrow();
            if is_master {
                // Plain light queues accept messages only after the index has caught up.
                plain::open(&broker);
            }
            if is_due {
                expiry::expire(&broker, may_expire);
                plain::forget_deleted(&broker);
            }
            if is_due && is_master {
                // It fails only while the index is catching up.
                drop(plain::forget_expired_lite(&broker));
            }
        });
        // A panic is already reported. The next round tries again.
        drop(round.await);
    }
}
