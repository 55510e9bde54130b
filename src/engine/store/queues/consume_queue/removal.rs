//! While the folders of a deleted topic are removed, prevents new queues of a topic with the same
//! name from creating files.
//!
//! Only one topic is removed at a time. The dispatch thread waits only if it has to create the
//! first file of a queue of this topic.

use parking_lot::{Condvar, Mutex};

use super::queue::Queue;
use rmq_protocol::names::TopicName;

/// The topic that is being removed, if any.
#[derive(Default)]
pub struct Removal {
    topic: Mutex<Option<TopicName>>,
    changed: Condvar,
}

/// A removal in progress. It ends when this value is dropped.
pub struct RemovalGuard<'a>(&'a Removal);

impl Removal {
    /// Starts the removal of `topic`. Blocks while another topic is being removed.
    pub fn begin(&self, topic: &str) -> RemovalGuard<'_> {
        let mut removed = self.topic.lock();
        while removed.is_some() {
            self.changed.wait(&mut removed);
        }
        *removed = Some(TopicName::from(topic));
        RemovalGuard(self)
    }

    /// Blocks while the topic of `queue` is being removed, unless the queue is deleted too.
    pub fn wait(&self, queue: &Queue) {
        let mut removed = self.topic.lock();
        while removed.as_ref() == Some(queue.topic()) && !queue.is_retired() {
            self.changed.wait(&mut removed);
        }
    }

    /// Makes waiting threads check again whether their queue is deleted.
    pub fn wake(&self) {
        // Taking the lock ensures that no thread is between its check and its wait.
        drop(self.topic.lock());
        self.changed.notify_all();
    }
}

impl Drop for RemovalGuard<'_> {
    fn drop(&mut self) {
        *self.0.topic.lock() = None;
        self.0.changed.notify_all();
    }
}
