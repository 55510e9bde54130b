//! The retention of topics: a purge that moves with the clock. Only a master decides; its copies follow the notes.

use std::sync::Arc;

use super::failed::first_awaited;
use super::{follow_or_warn, notes, purge_up_to, store_notes};
use crate::engine::broker::Broker;
use crate::engine::broker::operations::policies::keeping::{
    Kept, keepers_of, kept_offsets, kept_topics, marks_are_lost,
};
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::protocol::bodies::policy::{RETENTION, retention_of};
use crate::engine::protocol::bodies::topic_config::TopicConfig;
use crate::engine::protocol::name_rules::PURGE_TOPIC;
use crate::engine::protocol::names::{QueueId, QueueOffset};
use crate::engine::store::{Purge, Purger, RETENTION_NOTES, Store, StoreError};
use crate::engine::util::clock::TimestampMs;

/// Purges the messages that have outlived the retention of their topics. After a failure, the next call tries
/// again. Blocks.
pub fn expire(broker: &Broker) {
    if let Err(error) = note_expired(broker) {
        tracing::warn!(%error, "messages outlive their retention");
    }
    follow_or_warn(broker);
}

fn note_expired(broker: &Broker) -> Result<(), NotPut> {
    let topics = broker.topics.table().select(|topic| topic.attributes.contains_key(RETENTION));
    if topics.is_empty() || marks_are_lost(broker) {
        return Ok(());
    }
    let (kept, now) = (kept_topics(broker), broker.store.trusted_now());
    let mut bodies = notes(
        broker,
        &Vec::from_iter(topics.iter().filter_map(|topic| expired(broker, &kept, topic, now))),
    );
    if bodies.is_empty() {
        return Ok(());
    }
    let (written, period) =
        (broker.store.max_offset(PURGE_TOPIC, Purger::Retention.queue()).0, RETENTION_NOTES / 4);
    if (written + bodies.len() as i64) / period > written / period {
        bodies.extend(notes(broker, &in_effect(broker)));
    }
    // After a crash, older offsets would make consumed messages look lost.
    broker.offsets.save_behind(&broker.store);
    store_notes(broker, Purger::Retention, &bodies)
}

fn expired(
    broker: &Broker,
    kept: &Kept,
    settings: &Arc<TopicConfig>,
    now: TimestampMs,
) -> Option<Purge> {
    let store = &broker.store;
    let topic = &*settings.topic_name;
    let oldest = TimestampMs(
        now.0.saturating_sub(retention_of(&settings.attributes)?.as_millis().try_into().ok()?),
    );
    let start_of = |id| {
        let by_age = first_young(store, (topic, id), oldest)
            .inspect_err(|error| tracing::warn!(%error, topic, "messages outlive their retention"))
            .ok()?;
        let unread =
            keepers_of(kept, topic).map(|group| kept_offsets(broker, (group, topic, id)).start);
        let first = store.min_offset(topic, id);
        let start = Some(unread.fold(by_age, Ord::min)).filter(|start| *start > first)?;
        Some((id, first_awaited(broker, topic, id, start))).filter(|(_, start)| *start > first)
    };
    purge_up_to(broker, settings, store.queue_ids(topic).into_iter().filter_map(start_of).collect())
        .filter(|purge| !purge.starts.is_empty())
}

/// The first message from the time `oldest` on. Most queues need no search.
fn first_young(
    store: &Store,
    (topic, id): (&str, QueueId),
    oldest: TimestampMs,
) -> Result<QueueOffset, StoreError> {
    let first = store.min_offset(topic, id);
    if store.time_at(topic, id, first)? >= Some(oldest) {
        Ok(first)
    } else {
        store.first_stored_since((topic, id), oldest)
    }
}

/// What all earlier notes say about queues, also about those of topics that no longer have a retention.
fn in_effect(broker: &Broker) -> Vec<Purge> {
    let of_topic = |topic: &Arc<TopicConfig>| {
        let queues = broker
            .store
            .queue_ids(&topic.topic_name)
            .into_iter()
            .filter_map(|id| broker.store.find_queue(&topic.topic_name, id));
        let starts = queues
            .filter(|queue| queue.purged_to() > queue.min())
            .map(|queue| (queue.id(), queue.purged_to()));
        purge_up_to(broker, topic, starts.collect()).filter(|purge| !purge.starts.is_empty())
    };
    broker.topics.snapshot().entries.values().filter_map(of_topic).collect()
}
