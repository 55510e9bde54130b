//! Decides whether a purge record removes messages from a queue. It does no I/O.
//!
//! Purge records are applied again after each start, and on every copy of the log. By then, the queue can
//! belong to a new topic with the same name, whose messages must stay.

use rmq_protocol::names::QueueOffset;

/// A queue, and the offsets that a purge record has for it.
#[derive(Clone, Copy, Debug)]
pub struct PurgedQueue {
    /// The first offset that the purge leaves.
    pub start: QueueOffset,
    /// The offset before which the queue is purged already.
    pub purged_to: QueueOffset,
    /// The offset of the next message of the queue.
    pub end: QueueOffset,
    /// Whether the queues are still being completed from the log.
    pub is_growing: bool,
    /// Whether the queues of the topic were removed after the purge.
    pub was_removed: bool,
    /// Whether the last message to purge was stored after the purge.
    pub has_later_message: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The messages before `start` are purged.
    Applies,
    AlreadyApplied,
    /// The purge record is about an earlier topic with this name.
    EarlierTopic,
}

/// The first case that matches decides.
pub fn reach(queue: PurgedQueue) -> Reach {
    match queue {
        // A purge record never brings messages back, so the order of the records does not matter.
        PurgedQueue { start, purged_to, .. } if start <= purged_to => Reach::AlreadyApplied,
        // The purged queue had reached `start`, so a complete queue that is shorter is another one.
        PurgedQueue { start, end, is_growing: false, .. } if start > end => Reach::EarlierTopic,
        // This store knows that the queue has begun at 0 again.
        PurgedQueue { was_removed: true, .. } => Reach::EarlierTopic,
        // Apache or the master has created the topic again, and left no trace of the deletion here.
        PurgedQueue { has_later_message: true, .. } => Reach::EarlierTopic,
        // It is the queue that was purged.
        PurgedQueue { .. } => Reach::Applies,
    }
}

#[cfg(test)]
mod tests {
    use super::{PurgedQueue, QueueOffset, Reach, reach};

    const PURGED: PurgedQueue = PurgedQueue {
        start: QueueOffset(10),
        purged_to: QueueOffset(9),
        end: QueueOffset(10),
        is_growing: false,
        was_removed: false,
        has_later_message: false,
    };

    #[test]
    fn a_purge_record_is_applied_once() {
        assert_eq!(reach(PURGED), Reach::Applies);
        assert_eq!(
            reach(PurgedQueue { purged_to: QueueOffset(10), ..PURGED }),
            Reach::AlreadyApplied
        );
    }

    #[test]
    fn a_shorter_queue_is_another_one_unless_it_still_grows() {
        let shorter = PurgedQueue { end: QueueOffset(9), ..PURGED };
        assert_eq!(reach(shorter), Reach::EarlierTopic);
        assert_eq!(reach(PurgedQueue { is_growing: true, ..shorter }), Reach::Applies);
    }

    #[test]
    fn a_new_topic_with_the_same_name_is_spared() {
        assert_eq!(reach(PurgedQueue { was_removed: true, ..PURGED }), Reach::EarlierTopic);
        assert_eq!(reach(PurgedQueue { has_later_message: true, ..PURGED }), Reach::EarlierTopic);
    }
}
