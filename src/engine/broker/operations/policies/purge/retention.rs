//! Applies the retention of topics by repeated purges. Only a master decides; its copies apply its
//! state records.

use std::collections::HashMap;
use std::sync::Arc;

use super::failed::{first_awaited, first_awaited_in_lite_topics};
use super::{encode_records, follow_or_warn, purge_up_to, store_records};
use crate::Broker;
use crate::operations::policies::keeping::{
    Kept, kept_offsets, kept_topics, marked_groups_of, marks_are_lost,
};
use crate::state::appends::NotPut;
use crate::state::catalog::first_messages::{FirstByQueue, FirstMessage};
use rmq_protocol::bodies::policy::{RETENTION, retention_of};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::name_rules::PURGE_TOPIC;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{Purge, Purger, RETENTION_RECORDS, Store, StoreError};
use rmq_util::clock::TimestampMs;

/// Purges the messages that have outlived the retention of their topics. After a failure, the next call tries
/// again. Blocks.
pub fn expire(broker: &Broker) {
    if let Err(error) = record_expired(broker) {
        tracing::warn!(%error, "messages outlive their retention");
    }
    follow_or_warn(broker);
}

/// Stores the state records that purge the expired messages; the caller applies them. Stores none
/// while the marks are lost, because any unread message might have to be kept.
fn record_expired(broker: &Broker) -> Result<(), NotPut> {
    let topics = broker.topics.table().select(|topic| topic.attributes.contains_key(RETENTION));
    let mut known_firsts = broker.topics.first_messages.take();
    if topics.is_empty() || marks_are_lost(broker) {
        return Ok(());
    }

    let kept = kept_topics(broker);
    let now = broker.store.trusted_now();
    let mut purges = Vec::new();
    let mut found_firsts = HashMap::with_capacity(topics.len());
    for topic in &topics {
        let mut firsts = known_firsts.remove(&topic.topic_name).unwrap_or_default();
        purges.extend(expired(broker, &kept, topic, now, &mut firsts));
        found_firsts.insert(topic.topic_name.clone(), firsts);
    }
    broker.topics.first_messages.set(found_firsts);

    let mut bodies = encode_records(broker, &purges);
    if bodies.is_empty() {
        return Ok(());
    }

    // Only the newest state records are read, so all purges that are in effect are repeated several
    // times among them.
    let period = RETENTION_RECORDS / 4;
    let written = broker.store.max_offset(PURGE_TOPIC, Purger::Retention.queue()).0;
    if (written + bodies.len() as i64) / period > written / period {
        bodies.extend(encode_records(broker, &in_effect(broker)));
    }

    // After a crash, older offsets would make consumed messages look lost.
    broker.offsets.save_behind(&broker.store);
    store_records(broker, Purger::Retention, &bodies)
}

fn expired(
    broker: &Broker,
    kept: &Kept,
    settings: &Arc<TopicConfig>,
    now: TimestampMs,
    firsts: &mut FirstByQueue,
) -> Option<Purge> {
    let topic = &*settings.topic_name;
    let retention_ms = i64::try_from(retention_of(&settings.attributes)?.as_millis()).ok()?;
    let oldest = TimestampMs(now.0.saturating_sub(retention_ms));

    let mut starts = Vec::new();
    for id in broker.store.queue_ids(topic) {
        match first_spared(broker, kept, topic, id, oldest, firsts) {
            Ok(Some(start)) => starts.push((id, start)),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, topic, "messages outlive their retention"),
        }
    }
    purge_up_to(broker, settings, starts).filter(|purge| !purge.starts.is_empty())
}

/// The first message of a queue that its retention keeps; `None` if it keeps all.
fn first_spared(
    broker: &Broker,
    kept: &Kept,
    topic: &str,
    id: QueueId,
    oldest: TimestampMs,
    firsts: &mut FirstByQueue,
) -> Result<Option<QueueOffset>, StoreError> {
    // Young messages stay. Most queues have no others, and need no search.
    if is_empty_or_young(&broker.store, topic, id, oldest, firsts)? {
        return Ok(None);
    }
    let mut start = broker.store.first_stored_since((topic, id), oldest)?;
    // Messages that a marked group has not read stay.
    for group in marked_groups_of(kept, topic) {
        start = start.min(kept_offsets(broker, (group, topic, id)).start);
    }
    // Messages that wait for their next attempt stay.
    let first = broker.store.min_offset(topic, id);
    if start > first {
        start = first_awaited_in_lite_topics(broker, topic, id, start)?;
        start = first_awaited(broker, topic, id, start);
    }
    Ok((start > first).then_some(start))
}

/// Whether a queue has no message from before the time `oldest`. Updates its entry in `firsts`.
fn is_empty_or_young(
    store: &Store,
    topic: &str,
    id: QueueId,
    oldest: TimestampMs,
    firsts: &mut FirstByQueue,
) -> Result<bool, StoreError> {
    let offset = store.min_offset(topic, id);
    // An old entry is read again, because its queue may have been removed and created anew.
    if firsts.get(&id).is_some_and(|first| first.offset == offset && first.stored >= oldest) {
        return Ok(true);
    }
    if offset >= store.max_offset(topic, id) {
        return Ok(true);
    }

    let Some(stored) = store.time_at(topic, id, offset)? else { return Ok(false) };
    firsts.insert(id, FirstMessage { offset, stored });
    Ok(stored >= oldest)
}

/// The purges that are in effect for all queues, also in topics that no longer have a retention.
fn in_effect(broker: &Broker) -> Vec<Purge> {
    let store = &broker.store;
    let of_topic = |topic: &Arc<TopicConfig>| {
        let name = &topic.topic_name;
        let queues = store.queue_ids(name).into_iter().filter_map(|id| store.find_queue(name, id));
        let purged = queues.filter(|queue| queue.purged_to() > queue.min());
        let starts = purged.map(|queue| (queue.id(), queue.purged_to())).collect();
        purge_up_to(broker, topic, starts).filter(|purge| !purge.starts.is_empty())
    };
    broker.topics.snapshot().entries.values().filter_map(of_topic).collect()
}
