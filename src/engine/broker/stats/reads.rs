//! Remembers how a consumer group has read a queue: who has pulled last, and with which filters.
//!
//! Nothing is persisted. The record of a queue has a fixed maximum size.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use rmq_protocol::names::QueueOffset;

const MAX_PASSES: usize = 4;
/// Maximum number of connections that are remembered for a queue that is closed to producers.
const MAX_EARLY_PULLERS: usize = 4096;
/// Longest tag expression that is remembered, in bytes.
const MAX_TAGS_LEN: usize = 128;

#[derive(Clone, Copy, Debug)]
pub struct LastPull {
    pub connection: u64,
    pub time: Instant,
    /// Where the next pull begins.
    pub next: QueueOffset,
}

/// Offsets that were read without a gap, and with one filter.
#[derive(Debug)]
struct Pass {
    offsets: Range<QueueOffset>,
    /// `None` if the filter is no short tag expression.
    tags: Option<Box<str>>,
}

#[derive(Debug, Default)]
pub struct QueueReads {
    pub last_pull: Option<LastPull>,
    /// The connections that have pulled since the queue is closed to producers.
    pub early_pullers: BTreeSet<u64>,
    /// The newest one is last.
    passes: Vec<Pass>,
}

impl QueueReads {
    pub fn record_pull(&mut self, pull: LastPull, is_writable: bool) {
        self.last_pull = Some(pull);
        if is_writable {
            self.early_pullers.clear();
            return;
        }
        self.early_pullers.insert(pull.connection);
        if self.early_pullers.len() > MAX_EARLY_PULLERS {
            // The lowest number is that of the oldest connection.
            self.early_pullers.pop_first();
        }
    }

    /// Records that `offsets` were read with the tag expression `tags`, or with another kind of
    /// filter.
    pub fn record(&mut self, offsets: Range<QueueOffset>, tags: Option<&str>) {
        let tags = tags.filter(|tags| tags.len() <= MAX_TAGS_LEN);
        let continues = |last: &Pass| {
            last.tags.as_deref() == tags
                && offsets.start <= last.offsets.end
                && offsets.end >= last.offsets.start
        };
        match self.passes.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if continues(last) => {
                last.offsets.start = last.offsets.start.min(offsets.start);
                last.offsets.end = last.offsets.end.max(offsets.end);
            }
            _ => {
                if self.passes.len() == MAX_PASSES {
                    self.passes.remove(0);
                }
                self.passes.push(Pass { offsets, tags: tags.map(Box::from) });
            }
        }
    }

    /// The tag expression of the last read that has passed `offset`, if it is known.
    pub fn tags_at(&self, offset: QueueOffset) -> Option<&str> {
        self.passes.iter().rfind(|pass| pass.offsets.contains(&offset))?.tags.as_deref()
    }

    pub fn forget_filters(&mut self) {
        self.passes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::{QueueOffset, QueueReads};

    #[test]
    fn each_offset_has_the_filter_of_its_last_read() {
        let mut reads = QueueReads::default();
        for (from, to, tags) in [
            (0, 2, Some("a")),
            (2, 4, Some("a")),
            (3, 5, Some("b")),
            (5, 6, None),
            (8, 9, Some("b")),
        ] {
            reads.record(QueueOffset(from)..QueueOffset(to), tags);
        }
        let known = [0, 2, 3, 5, 7, 8].map(|offset| reads.tags_at(QueueOffset(offset)));
        assert_eq!(known, [Some("a"), Some("a"), Some("b"), None, None, Some("b")]);
        reads.record(QueueOffset(9)..QueueOffset(10), Some("c"));
        assert_eq!(reads.tags_at(QueueOffset(0)), None, "the oldest pass is forgotten");
    }
}
