//! Asks the store for light queues when the broker has a use for them. The functions block.

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use crate::state::waiting::long_poll::Wakeups;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::PhysicalOffset;
use rmq_store::Store;

/// Longest wait for the index. Afterwards, sends to light queues are refused until it has caught up.
const CATCH_UP: Duration = Duration::from_secs(3);

/// Configures which light queues the store keeps, and whom it wakes for their messages. Call it once.
pub fn begin(broker: &Broker, pulls: Wakeups) {
    let config = broker.config();
    let index = broker.store.light();
    if config.enable_lmq && config.enable_multi_dispatch {
        index.include_plain();
    }
    let lite_groups = broker.lite.news.clone();
    index.on_new_messages(Box::new(move |queues| {
        lite_groups.notify_one();
        pulls.arrived_in_light_queues(queues);
    }));
    keep(broker);
}

/// Lets the store keep the plain light queues, and those of all parent topics.
pub fn keep(broker: &Broker) {
    let store = &broker.store;
    let end = store.dispatched_to();
    let parents = broker.topics.table().select(TopicConfig::is_lite);
    let oldest = |parent: &Arc<TopicConfig>| oldest_in(store, &parent.topic_name).unwrap_or(end);
    let from = if store.light().has_plain() {
        Some(store.min_physical_offset())
    } else {
        parents.iter().map(oldest).min()
    };

    let Some(from) = from else { return };
    let was_kept = store.light().is_kept();
    match store.keep_light_queues(from) {
        Ok(()) if !was_kept => broker.lite.news.notify_one(),
        Ok(()) => {}
        Err(error) => tracing::warn!(%error, "light queues are not served yet"),
    }
}

/// Like [`keep`], and waits until messages can be sent to them.
pub fn keep_and_wait(broker: &Broker) {
    keep(broker);
    broker.store.light().wait_until_current(CATCH_UP);
}

/// The log offset of the oldest message of `topic`. One that cannot be looked up counts as the first of the log.
fn oldest_in(store: &Store, topic: &str) -> Option<PhysicalOffset> {
    let in_queues = store.queue_ids(topic).into_iter().filter_map(|id| {
        match store.units(topic, id, store.min_offset(topic, id), 1).as_deref() {
            Ok([]) => None,
            Ok([unit, ..]) => Some(unit.physical_offset),
            Err(_) => Some(store.min_physical_offset()),
        }
    });
    in_queues.min()
}
