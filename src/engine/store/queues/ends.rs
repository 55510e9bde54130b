//! Remembers which queues exist and where each ends (`format.md`, "Ends of the queues").
//!
//! The list is saved with each checkpoint. With it, a start finds missing and shortened queues without
//! reading the log, and opens short queues without listing their folders. Apache ignores the file.

use std::fmt::Write;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::consume_queue::queue::Queue;
use super::{LastUnit, Queues};
use crate::disk::Disk;
use crate::disk::sealed::{self, Content};
use crate::error::{IoContext, StoreError};
use crate::layout;
use rmq_protocol::message::lost::Place;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// Start of the first line in version 2 of the file.
const VERSION: &str = "v2 ";

/// The ends of all queues.
pub struct QueueEnds {
    /// The list includes all records before this offset.
    pub log_end: PhysicalOffset,
    /// Whether the list has a checksum, and no other program has used the store since. If not, the list
    /// only holds while the log still ends at `log_end`.
    pub is_binding: bool,
    /// Ordered by topic and id, each once.
    queues: Vec<QueueEnd>,
}

/// The end of one queue.
#[derive(Clone)]
pub struct QueueEnd {
    topic: TopicName,
    id: QueueId,
    pub min: QueueOffset,
    pub max: QueueOffset,
    /// End of its newest record in the log.
    pub physical_end: PhysicalOffset,
}

impl QueueEnd {
    fn key(&self) -> (&str, QueueId) {
        (&self.topic, self.id)
    }

    /// The place of the last message.
    pub fn last(&self) -> Place<'_> {
        (&self.topic, self.id, self.max.plus(-1))
    }

    fn is_missing(&self, queues: &Queues) -> bool {
        queues.find(&self.topic, self.id).is_none_or(|queue| queue.max() < self.max)
            && !queues.deleted_topics.is_removed(&self.topic, self.physical_end.plus(-1))
    }
}

impl QueueEnds {
    /// Reads the list below `root`; `None` if it is missing or damaged. Without a sealed checkpoint, the
    /// list may be outdated, and is removed.
    pub fn load(disk: &dyn Disk, root: &Path, is_sealed: bool) -> Result<Option<Self>, StoreError> {
        let path = root.join(layout::QUEUE_ENDS_FILE);
        let ends = match sealed::read(disk, &path)? {
            Content::Intact(text) => Self::parse(&text, is_sealed),
            Content::Unsealed(text) if !is_sealed && !text.starts_with(VERSION) => {
                Self::parse(&text, false)
            }
            Content::Unsealed(_) | Content::Lost => None,
        };
        if !is_sealed {
            disk.remove_file(&path).or_io("remove", &path)?;
        } else if ends.is_none() {
            tracing::warn!(path = %path.display(), "the list of queues is missing or damaged, and is made again");
        }
        Ok(ends)
    }

    fn parse(text: &str, is_binding: bool) -> Option<Self> {
        let has_min = text.starts_with(VERSION);
        let mut lines = text.trim_start_matches(VERSION).lines();
        let log_end = PhysicalOffset(lines.next()?.parse().ok()?);

        let queues = lines.map(|line| {
            let (min, line) = if has_min { line.split_once(' ')? } else { ("0", line) };
            let min = QueueOffset(min.parse().ok()?);
            let mut words = line.splitn(4, ' ');
            let max = QueueOffset(words.next()?.parse().ok()?);
            let physical_end = PhysicalOffset(words.next()?.parse().ok()?);
            let id = QueueId(words.next()?.parse().ok()?);
            Some(QueueEnd { topic: words.next()?.into(), id, min, max, physical_end })
        });

        let mut queues: Vec<QueueEnd> = queues.collect::<Option<_>>()?;
        queues.sort_by(|a, b| a.key().cmp(&b.key()));
        queues.dedup_by(|a, b| a.key() == b.key());
        Some(Self { log_end, is_binding, queues })
    }

    /// The saved end of `queue`. A queue without one had no messages then.
    pub fn of(&self, queue: &Queue) -> Option<&QueueEnd> {
        let key = (queue.topic().as_str(), queue.id());
        self.queues.binary_search_by(|end| end.key().cmp(&key)).ok().map(|at| &self.queues[at])
    }

    /// The subset of `units`, the last units found at this start, whose queue has another end than in
    /// the list.
    pub fn changed(&self, units: &[LastUnit]) -> Vec<LastUnit> {
        let is_changed = |LastUnit { queue, unit }: &&LastUnit| {
            self.of(queue).is_some_and(|end| {
                end.max != queue.max()
                    || (end.physical_end != queue.physical_end() && !unit.is_blank())
            })
        };
        units.iter().filter(is_changed).cloned().collect()
    }

    /// Finds the queues that are missing or shorter than in the list. Lets those whose records are all
    /// before `log_min` continue at their ends. Returns the offset from which the log completes the others,
    /// and those that were created after the list.
    pub fn restore(
        &self,
        queues: &Queues,
        log_min: PhysicalOffset,
    ) -> Result<PhysicalOffset, StoreError> {
        let mut from = self.log_end;
        let missing = self.queues.iter().filter(|end| end.is_missing(queues));
        for QueueEnd { topic, id, max, physical_end, .. } in missing {
            let found = queues.find(topic, *id).map(|queue| (queue.max(), queue.physical_end()));
            let (found, known) = found.unwrap_or_default();

            if known.max(*physical_end) > log_min {
                tracing::error!(%topic, queue = %id, %found, expected = %max, "a consume queue lacks entries, and is rebuilt from the commit log");
                queues.count_rebuilt(max.since(found).unsigned_abs());
                from = from.min(known);
            } else if self.is_binding && self.log_end >= log_min {
                let queue = queues.get(topic, *id);
                queues.files.continue_at(&queue, *max)?;
                queues.mark_unflushed(&queue);
            }
        }
        Ok(from.max(log_min))
    }

    /// Passes the ends that `queues` have not reached to [`awaited`]. Call it if damage keeps a
    /// recovery from completing them.
    pub fn leave_to(mut self, queues: &Queues, log_end: PhysicalOffset) {
        self.queues
            .retain(|end| self.is_binding && end.physical_end <= log_end && end.is_missing(queues));
        queues.saved_ends.get_or_init(|| self.queues);
    }
}

/// The ends that incomplete queues have yet to reach. If the last record of such a queue is destroyed,
/// nothing else shows which offsets its consumers have passed.
pub fn awaited(queues: &Queues) -> impl Iterator<Item = &QueueEnd> {
    let saved = match queues.saved_ends.get() {
        Some(saved) if queues.are_incomplete.load(Ordering::Acquire) => Some(saved),
        _ => None,
    };
    saved.into_iter().flatten().filter(|end| end.is_missing(queues))
}

/// The text of the list for `queues`, which have the units of all records before `log_end`.
pub fn text(queues: &Queues, log_end: PhysicalOffset) -> String {
    let mut all = Vec::from_iter(awaited(queues).cloned());
    all.extend(queues.all().iter().map(|queue| QueueEnd {
        topic: queue.topic().clone(),
        id: queue.id(),
        min: queue.min(),
        max: queue.max(),
        physical_end: queue.physical_end(),
    }));
    all.retain(|end| end.max > QueueOffset(0));
    // The next start then has nothing to sort.
    all.sort_by(|a, b| a.key().cmp(&b.key()).then(b.max.cmp(&a.max)));
    all.dedup_by(|a, b| a.key() == b.key());
    let mut text = format!("{VERSION}{log_end}\n");
    for QueueEnd { topic, id, min, max, physical_end } in all {
        writeln!(text, "{min} {max} {physical_end} {id} {topic}").expect("a string takes any text");
    }
    text
}
