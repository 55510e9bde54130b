//! Removes queues, so that their offsets begin at 0 again. The functions block on disk I/O.
//!
//! A removal has no record in the log, and reaches the copies with the table of topics. It remains for light
//! queues, for queues that no deletion has ended, and for the deletions of a master of version 0.1.4.

use std::collections::BTreeSet;

use super::forget_topics;
use crate::Broker;
use crate::operations::progress::is_built_in;
use rmq_protocol::frame::Response;
use rmq_protocol::names::{PhysicalOffset, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::StoreError;

/// Removes the progress in `topics`, and their queues.
pub fn remove(broker: &Broker, topics: &[&str]) -> Result<(), Response> {
    if topics.is_empty() {
        return Ok(());
    }
    // Saved before the queues go, so that a crash leaves no offsets for a new topic of the same name.
    forget_topics(broker, topics);
    forget_positions(broker, topics);
    broker.tables().check_saved()?;
    broker.store.remove_topics(topics).map_err(|error| {
        tracing::error!(%error, "removing queues");
        let remark = format!("the queues are not removed; try again: {}", error.without_paths());
        Response::refuse(ResponseCode::ServiceNotAvailable, remark)
    })
}

/// Forgets what refers to the offsets of `topics`, whose queues are removed.
pub(super) fn forget_positions(broker: &Broker, topics: &[&str]) {
    let names = BTreeSet::from_iter(topics.iter().copied());
    if !names.is_empty() {
        broker.offsets.losses.queues_removed(&names);
        broker.offsets.fences.forget_queues(&|topic| names.contains(topic));
        broker.loss_counter().publish();
    }
}

/// On a disk that ignores letter case: removes the queues of deleted topics whose folders the `new` topics need.
pub fn make_room_for(broker: &Broker, new: &[&TopicName]) -> Result<(), Response> {
    let mut in_the_way = broker.topics.folders_like(new);
    in_the_way.retain(|topic| broker.topics.get(topic).is_none() && broker.store.is_vacant(topic));
    remove(broker, &Vec::from_iter(in_the_way.iter().map(TopicName::as_str)))
}

/// On a follower: repeats the `removals` of its leader. The list also has earlier ones, after which the topic
/// may exist again.
pub fn follow_leader(
    broker: &Broker,
    removals: &[(&str, PhysicalOffset)],
) -> Result<(), StoreError> {
    let offsets = &broker.offsets;
    for topic in new_among(broker, removals) {
        let mut groups = offsets.groups_of(topic);
        groups.retain(|group| !is_built_in(group));
        let committed = Vec::from_iter(groups.iter().map(|group| offsets.of_group(group, topic)));
        forget_topics(broker, &[topic]);
        forget_positions(broker, &[topic]);

        // Running members keep their positions, and would skip the messages of a new topic.
        for (group, queues) in groups.iter().zip(committed) {
            for (queue, offset) in queues {
                offsets.fences.open_check((group, topic, queue), QueueOffset(0), offset);
            }
        }
        offsets.save_behind(&broker.store);
    }
    broker.store.repeat_removals(removals)
}

/// Like [`follow_leader`] on a slave. If a topic exists again, the copy of the master's offsets does not remove
/// those of the old one, so they are moved to the start.
pub fn follow_master(
    broker: &Broker,
    removals: &[(&str, PhysicalOffset)],
) -> Result<(), StoreError> {
    let Broker { offsets, store, .. } = broker;
    let new = new_among(broker, removals);
    for topic in &new {
        for queue in store.queue_ids(topic) {
            offsets.restart_queue(topic, queue);
        }
    }
    if !new.is_empty() {
        // Saved before the removal, which a restarted slave would not repeat.
        offsets.save_behind(store);
    }
    store.repeat_removals(removals)
}

fn new_among<'r>(broker: &Broker, removals: &[(&'r str, PhysicalOffset)]) -> Vec<&'r str> {
    let store = &broker.store;
    let is_new = |(topic, end): &&(&str, PhysicalOffset)| {
        *end > store.min_physical_offset() && !store.is_deleted(topic, end.plus(-1))
    };
    removals.iter().filter(is_new).map(|(topic, _)| *topic).collect()
}
