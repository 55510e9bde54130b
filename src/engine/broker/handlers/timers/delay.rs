//! Saves the progress of the delay levels, and reports it (request code 45).

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use crate::operations::timers::apache;
use rmq_protocol::bodies::Body;
use rmq_protocol::frame::{Frame, Response};
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn_blocking;

/// Pause between two checks whether the log is flushed far enough to save the progress.
const FLUSH_CHECK: Duration = Duration::from_millis(200);

/// Saves the progress every `flushDelayOffsetInterval`, after the deliveries that it includes are
/// flushed.
pub async fn keep_saved(broker: Arc<Broker>) {
    let period = broker.config().flush_delay_offset_interval.max(1).unsigned_abs();
    loop {
        tokio::time::sleep(Duration::from_millis(period)).await;
        let Some(table) = broker.delay.unsaved() else { continue };
        let reader = broker.clone();
        let for_apache = spawn_blocking(move || apache::advanced(&reader)).await;

        let end = broker.store.max_physical_offset();
        while broker.store.flushed_to() < end {
            tokio::time::sleep(FLUSH_CHECK).await;
        }

        let saver = broker.clone();
        // A panic while saving is already reported. The next round tries again.
        let saving = spawn_blocking(move || {
            saver.delay.save(table);
            if let Ok(Some(checkpoint)) = for_apache {
                apache::save(&saver, checkpoint);
            }
        });
        drop(saving.await);
    }
}

/// GET_ALL_DELAY_OFFSET (45).
pub fn all(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    Response::with_body(broker.delay.to_table().encode())
}
