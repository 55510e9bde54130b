//! Deletes topics. A deletion is a record in the log, and a new topic with the same name continues the offsets
//! of the queues (`store/deletions.rs`). The functions block on disk I/O.

use super::{forget_topics, removals};
use crate::Broker;
use crate::operations::policies::purge;
use crate::operations::{light, lite};
use rmq_protocol::frame::Response;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::TopicName;
use rmq_store::StoreError;

/// Maximum number of deletions that one round ends. No topic can be created during a round.
const MAX_ENDED: usize = 1024;

/// On a master: deletes the progress in `topics`, and their messages. Remove their settings first.
pub fn delete(broker: &Broker, topics: &[TopicName]) -> Result<(), Response> {
    let (light_queues, with_queues): (Vec<&str>, Vec<&str>) =
        topics.iter().map(TopicName::as_str).partition(|name| is_light_queue(name));
    // The progress goes first: the ledger counts what the groups have not read.
    forget_topics(broker, &with_queues);
    broker.tables().check_saved()?;
    purge::delete(broker, &with_queues)?;
    removals::remove(broker, &light_queues)?;

    for topic in topics {
        lite::expiry::forget_deleted(broker, topic);
        if broker.config().auto_delete_unused_stats {
            broker.stats.forget_topic(topic);
        }
    }
    light::plain::forget_deleted(broker);
    Ok(())
}

/// Removes the queues of the topics that were deleted long ago. Each copy of the log decides that for itself.
pub fn end_old(broker: &Broker) -> Result<(), StoreError> {
    let mut old = broker.store.old_deletions();
    if old.is_empty() || broker.topics.table().file.is_lost() {
        return Ok(());
    }
    // Deletions of topics that exist again can stay for long, and must not keep the others waiting.
    old.sort_by_cached_key(|deletion| broker.topics.get(&deletion.topic).is_some());
    old.truncate(MAX_ENDED);

    let exists = |topic: &str| broker.topics.get(topic).is_some();
    let removed =
        broker.topics.table().without_changes(|| broker.store.end_deletions(&old, &exists))?;
    removals::forget_positions(broker, &Vec::from_iter(removed.iter().map(TopicName::as_str)));
    Ok(())
}
