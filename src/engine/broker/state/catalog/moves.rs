//! Remembers where the table of offsets stands among the records of moves (`move_record.rs`), and which moves
//! have no record yet.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use rmq_protocol::names::{GroupName, QueueOffset, TopicName};

/// The names whose offsets have changed other than by the progress of consumers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moved {
    DeletedGroup(GroupName),
    DeletedTopic(TopicName),
    InTopic(TopicName, GroupName),
}

#[derive(Default)]
pub struct Moves {
    /// Held while records are written, read or applied, and while a copy of the table is adopted.
    pub writing: Mutex<()>,
    /// The changes that no record has yet. `None` unless this is a master outside a failover group. Locked
    /// before the state that a move changes.
    pub unrecorded: Mutex<Option<BTreeSet<Moved>>>,
    /// The number of the first record that the table lacks. `None` if no record applies to the table, because
    /// no slave has copied it, or because Apache or an operator has written it.
    pub(super) next: Mutex<Option<QueueOffset>>,
}

impl Moves {
    /// Runs `change`, and remembers it for the next record. No report of a slave comes in between.
    pub fn make(&self, moved: impl IntoIterator<Item = Moved>, change: impl FnOnce()) {
        let mut unrecorded = self.unrecorded.lock();
        change();
        if let Some(unrecorded) = &mut *unrecorded {
            unrecorded.extend(moved);
        }
    }

    /// Runs `change` unless `group` was moved in `topic` after the last record.
    pub fn unless_moved(&self, group: &GroupName, topic: &TopicName, change: impl FnOnce()) {
        let names = [
            Moved::DeletedGroup(group.clone()),
            Moved::DeletedTopic(topic.clone()),
            Moved::InTopic(topic.clone(), group.clone()),
        ];
        let unrecorded = self.unrecorded.lock();
        if !unrecorded.iter().any(|moved| names.iter().any(|name| moved.contains(name))) {
            change();
        }
    }

    pub fn next(&self) -> Option<QueueOffset> {
        *self.next.lock()
    }
}
