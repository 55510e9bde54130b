//! Events that concern several parts of the broker: it becomes the master, a group is moved, a topic
//! or the offsets of a group are deleted. Each event has one implementation for all kinds of client.
//! The functions block on disk I/O.

use std::time::Duration;

use super::save_progress;
use crate::engine::broker::Broker;
use crate::engine::protocol::names::{QueueId, QueueOffset};

/// Longest wait until the whole log is in the consume queues.
const DISPATCH: Duration = Duration::from_secs(3);

/// Loads the state of a master and checks it against the log. Call it before messages are accepted:
/// new messages would make progress that is ahead of the log look valid.
pub fn become_master(broker: &Broker) {
    broker.store.wait_for_whole_log(DISPATCH);
    broker.transactions.forget();
    broker.timers.forget();
    broker.delay.check_against(&broker.store);
    save_progress::load(broker);
    let end = |topic: &str, queue| broker.store.max_offset(topic, queue);
    let lowered = broker.offsets.limit_to(&end);
    if lowered > 0 {
        tracing::warn!(lowered, "committed offsets were beyond the ends of their queues");
        save_offsets(broker);
    }
}

/// Saves the committed offsets after flushing the log, so that they do not pass messages whose
/// retry, dead letter or copy a power cut would remove.
pub fn save_offsets(broker: &Broker) {
    broker.offsets.save_after(&|| broker.store.flush_log());
}

/// Makes `group` receive every message of a queue from `offset` on, and no earlier one. Does not
/// block; [`save_moves`] makes the move durable.
pub fn move_group(broker: &Broker, group: &str, topic: &str, queue: QueueId, offset: QueueOffset) {
    match broker.pops.get(topic, group) {
        Some(progress) => progress.move_to(&broker.offsets, queue, offset),
        None => broker.offsets.commit(group, topic, queue, offset),
    }
}

/// Saves offsets and cursors after an operator has changed them.
pub fn save_moves(broker: &Broker) {
    save_progress::save(broker, None);
    save_offsets(broker);
}

/// Forgets the progress of all groups in `topic`. Call it before the queues are deleted, so that a
/// crash leaves no offsets for the queues of a new topic with this name.
pub fn forget_topic(broker: &Broker, topic: &str) {
    broker.pops.remove_topic(topic);
    broker.offsets.remove_topic(topic);
    save_moves(broker);
}

/// Forgets the progress of `group` in all topics.
pub fn forget_group(broker: &Broker, group: &str) {
    broker.pops.remove_group(group);
    broker.offsets.remove_group(group);
    save_moves(broker);
}
