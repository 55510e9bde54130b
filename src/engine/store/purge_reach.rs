//! Decides whether the note about a purge takes messages from a queue. It does no I/O.
//!
//! Notes are applied again after each start, and on every copy of the log. By then, the queue can
//! belong to a new topic with the same name, whose messages must stay.

use rmq_protocol::names::QueueOffset;

/// A queue, and what a note says about it.
#[derive(Clone, Copy, Debug)]
pub struct NotedQueue {
    /// The first offset that the purge leaves.
    pub start: QueueOffset,
    /// The offset before which the queue is purged already.
    pub purged_to: QueueOffset,
    /// The offset of the next message of the queue.
    pub end: QueueOffset,
    /// Whether the queues are still being completed from the log.
    pub is_growing: bool,
    /// Whether the topic was deleted after the purge.
    pub was_deleted: bool,
    /// Whether the last message to purge was stored after the purge.
    pub has_later_message: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The messages before `start` are purged.
    Takes,
    AlreadyTaken,
    /// The note is about an earlier topic with this name.
    EarlierTopic,
}

/// The first case that matches decides.
pub fn reach(queue: NotedQueue) -> Reach {
    match queue {
        // A note never brings messages back, so the order of notes does not matter.
        NotedQueue { start, purged_to, .. } if start <= purged_to => Reach::AlreadyTaken,
        // The purged queue had reached `start`, so a complete queue that is shorter is another one.
        NotedQueue { start, end, is_growing: false, .. } if start > end => Reach::EarlierTopic,
        // This store knows that the topic was deleted.
        NotedQueue { was_deleted: true, .. } => Reach::EarlierTopic,
        // Apache or the master has created the topic again, and left no trace of the deletion here.
        NotedQueue { has_later_message: true, .. } => Reach::EarlierTopic,
        // It is the queue that was purged.
        NotedQueue { .. } => Reach::Takes,
    }
}

#[cfg(test)]
mod tests {
    use super::{NotedQueue, QueueOffset, Reach, reach};

    const PURGED: NotedQueue = NotedQueue {
        start: QueueOffset(10),
        purged_to: QueueOffset(9),
        end: QueueOffset(10),
        is_growing: false,
        was_deleted: false,
        has_later_message: false,
    };

    #[test]
    fn a_note_takes_its_messages_once() {
        assert_eq!(reach(PURGED), Reach::Takes);
        assert_eq!(reach(NotedQueue { purged_to: QueueOffset(10), ..PURGED }), Reach::AlreadyTaken);
    }

    #[test]
    fn a_shorter_queue_is_another_one_unless_it_still_grows() {
        let shorter = NotedQueue { end: QueueOffset(9), ..PURGED };
        assert_eq!(reach(shorter), Reach::EarlierTopic);
        assert_eq!(reach(NotedQueue { is_growing: true, ..shorter }), Reach::Takes);
    }

    #[test]
    fn a_new_topic_with_the_same_name_is_spared() {
        assert_eq!(reach(NotedQueue { was_deleted: true, ..PURGED }), Reach::EarlierTopic);
        assert_eq!(reach(NotedQueue { has_later_message: true, ..PURGED }), Reach::EarlierTopic);
    }
}
