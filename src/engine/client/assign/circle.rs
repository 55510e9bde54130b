//! Round-robin strategy: the first member gets the first queue, the second member gets the second
//! queue, and so on. After the last member, the first member gets the next queue.

use rmq_protocol::names::MessageQueue;

/// Returns the queues at the positions `index`, `index + members`, `index + 2 * members` and so on.
pub(super) fn assign(queues: &[MessageQueue], members: usize, index: usize) -> Vec<MessageQueue> {
    queues.iter().skip(index).step_by(members.max(1)).cloned().collect()
}
