//! Remembers where each queue ended at a clean shutdown.
//!
//! With this list, the next start finds missing or changed queues without reading the log, if the log
//! still ends at the same offset. It also opens short queues without listing their folders. Apache has
//! no such file and ignores it.
//! The first line contains the end of the log. Each further line describes a queue: its end offset,
//! the log offset at which its newest record ends, its id and its topic.

use std::fmt::Write as _;
use std::path::Path;

use super::consume_queue::queue::Queue;
use super::{LastUnit, Queues};
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use crate::engine::store::disk::Disk;
use crate::engine::store::error::{IoContext, StoreError};
use crate::engine::store::layout;
use crate::engine::util::generics::SortIndirect;

/// The ends of all queues.
pub struct QueueEnds {
    /// End of the log.
    pub log_end: PhysicalOffset,
    /// Ordered by topic and id, each once.
    queues: Vec<QueueEnd>,
}

/// The end of one queue.
pub struct QueueEnd {
    topic: TopicName,
    id: QueueId,
    pub max: QueueOffset,
    /// End of its newest record in the log.
    pub physical_end: PhysicalOffset,
}

impl QueueEnd {
    fn of(queue: &Queue) -> Self {
        let (topic, id) = (queue.topic().clone(), queue.id());
        Self { topic, id, max: queue.max(), physical_end: queue.physical_end() }
    }

    fn key(&self) -> (&str, QueueId) {
        (&self.topic, self.id)
    }
}

impl QueueEnds {
    /// Reads the file that [`save`] wrote below `root` and removes it, since it is valid for one
    /// start only. `None` if it is missing or incomplete.
    pub fn take(disk: &dyn Disk, root: &Path) -> Result<Option<Self>, StoreError> {
        let path = root.join(layout::QUEUE_ENDS_FILE);
        let Some(bytes) = disk.read(&path).or_io("read", &path)? else { return Ok(None) };
        disk.remove_file(&path).or_io("remove", &path)?;
        Ok(std::str::from_utf8(&bytes).ok().and_then(Self::parse))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let log_end = PhysicalOffset(lines.next()?.parse().ok()?);
        let queues = lines.map(|line| {
            let mut words = line.splitn(4, ' ');
            let max = QueueOffset(words.next()?.parse().ok()?);
            let physical_end = PhysicalOffset(words.next()?.parse().ok()?);
            let id = QueueId(words.next()?.parse().ok()?);
            Some(QueueEnd { topic: words.next()?.into(), id, max, physical_end })
        });
        let mut queues: Vec<QueueEnd> = queues.collect::<Option<_>>()?;
        queues.order_by(|a, b| a.key().cmp(&b.key()));
        queues.dedup_by(|a, b| a.key() == b.key());
        Some(Self { log_end, queues })
    }

    /// The saved end of `queue`. A queue without one had no messages, or was created later by another
    /// broker version.
    pub fn of(&self, queue: &Queue) -> Option<&QueueEnd> {
        let key = (queue.topic().as_str(), queue.id());
        self.queues.binary_search_by(|end| end.key().cmp(&key)).ok().map(|at| &self.queues[at])
    }

    /// Compares the list with `units`, the last units found at this start. Returns those whose queue has
    /// another end, and whether all queues in the list still have units.
    pub fn compare(&self, units: &[LastUnit]) -> (Vec<LastUnit>, bool) {
        let (mut changed, mut found) = (Vec::new(), 0);
        for last in units {
            let queue = &last.queue;
            let Some(end) = self.of(queue) else { continue };
            found += 1;
            if (end.max, end.physical_end) != (queue.max(), queue.physical_end()) {
                changed.push(last.clone());
            }
        }
        (changed, found >= self.queues.len())
    }
}

/// Writes the ends of `queues` below `root`, durably. `log_end` is the end of the log.
pub fn save(
    disk: &dyn Disk,
    root: &Path,
    queues: &Queues,
    log_end: PhysicalOffset,
) -> Result<(), StoreError> {
    let mut text = format!("{log_end}\n");
    // Queues without messages are left out: they may have no files, and would seem lost.
    let all = queues.all();
    let with_messages = all.iter().filter(|queue| queue.max() > queue.min());
    let mut ends: Vec<QueueEnd> = with_messages.map(|queue| QueueEnd::of(queue)).collect();
    // The next start then has nothing to sort.
    ends.order_by(|a, b| a.key().cmp(&b.key()));
    for QueueEnd { topic, id, max, physical_end } in ends {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{max} {physical_end} {id} {topic}");
    }
    let path = root.join(layout::QUEUE_ENDS_FILE);
    let scratch = root.join(format!("{}{}", layout::QUEUE_ENDS_FILE, layout::UNFINISHED));
    disk.replace(&path, &scratch, text.as_bytes()).or_io("write", &path)
}
